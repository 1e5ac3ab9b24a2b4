//! Permissions as `chmod` takes them.

use std::io;

/// Applies a change such as `755` or `u+x,go=rX` to the permissions of a file or a directory.
pub(super) fn changed(mode: u32, change: &str, is_directory: bool) -> io::Result<u32> {
    let changed = match u32::from_str_radix(change, 8) {
        Ok(number) => (number <= 0o7777).then_some(number),
        Err(_) => change
            .split(',')
            .try_fold(mode, |mode, clause| apply(mode, clause, is_directory)),
    };
    changed.ok_or_else(|| io::Error::other(format!("--chmod={change} should be like 755 or u+x")))
}

fn apply(mut mode: u32, clause: &str, is_directory: bool) -> Option<u32> {
    const OPERATORS: [char; 3] = ['+', '-', '='];
    let (classes, actions) = clause.split_at(clause.find(OPERATORS)?);
    let mut mask = if classes.is_empty() { 0o7777 } else { 0 };
    for class in classes.chars() {
        mask |= [0o4700, 0o2070, 0o1007, 0o7777]["ugoa".find(class)?];
    }
    for (operator, letters) in actions
        .matches(OPERATORS)
        .zip(actions.split(OPERATORS).skip(1))
    {
        let if_executable = if is_directory || mode & 0o111 != 0 {
            0o111
        } else {
            0
        };
        let mut bits = 0;
        for letter in letters.chars() {
            bits |= mask
                & [0o444, 0o222, 0o111, if_executable, 0o6000, 0o1000]["rwxXst".find(letter)?];
        }
        mode = match operator {
            "+" => mode | bits,
            "-" => mode & !bits,
            _ => mode & !mask | bits,
        };
    }
    Some(mode)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_those_of_chmod() {
        for (change, is_directory, expected) in [
            ("0750", false, Some(0o750)),
            ("+x", false, Some(0o751)),
            ("u=rwX,go=rX", false, Some(0o644)),
            ("u=rwX,go=rX", true, Some(0o755)),
            ("g+s-r", false, Some(0o2600)),
            ("17777", false, None),
            ("u+q", false, None),
        ] {
            assert_eq!(
                changed(0o640, change, is_directory).ok(),
                expected,
                "{change}"
            );
        }
    }
}

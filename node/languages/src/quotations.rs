//! Restores the lines that a compiler quotes.
//!
//! In Java and Kotlin, imports must precede the program, and no directive renumbers lines. So the
//! assumed imports share a line with the program's own code. Both compilers report like this:
//!
//! ```text
//! FILE:LINE: message          (kotlinc: FILE:LINE:COLUMN: message)
//! the line
//!     ^
//! ```

use crate::families::{java, kotlin};

/// Returns the messages of a compiler without the assumed imports, if they quote them.
#[must_use]
pub fn without_imports(messages: &[u8]) -> Option<String> {
    let messages = String::from_utf8_lossy(messages);
    let imports = [java::IMPORTS, kotlin::IMPORTS]
        .into_iter()
        .find(|imports| messages.contains(imports))?;

    let mut lines = Vec::from_iter(messages.split('\n').map(str::to_owned));
    let indentation = " ".repeat(imports.len());
    let mut message_start = 0;
    for at in 0..lines.len() {
        let Some(offset) = lines[at].find(imports) else {
            continue;
        };
        lines[at].replace_range(offset..offset + imports.len(), "");

        if let Some(marker) = lines.get_mut(at + 1)
            && marker.starts_with(&indentation)
        {
            marker.drain(..imports.len());
            move_column(&mut lines[message_start..at], imports.len());
        }
        message_start = at;
    }
    Some(lines.join("\n"))
}

/// Moves the last position that `kotlinc` names to the left.
fn move_column(lines: &mut [String], distance: usize) -> Option<()> {
    let message = lines.iter_mut().rfind(|line| line.contains(".kt:"))?;
    let (position, text) = message.split_once(": ")?;
    let (line, column) = position.rsplit_once(':')?;
    let column = column.parse::<usize>().ok()?.checked_sub(distance)?;
    *message = format!("{line}:{column}: {text}");
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotation_marker_and_column_are_restored() {
        let javac = |added: &str| {
            let blanks = " ".repeat(added.len());
            format!("Main.java:1: error: a\npackage p;{added}clas A\n          {blanks}^\n")
        };
        let kotlinc = |added: &str| {
            let blanks = " ".repeat(added.len());
            let column = added.len() + 5;
            format!("Main.kt:1:{column}: error: a:\nb\n{added}fun f()\n{blanks}    ^^^\n").repeat(2)
        };

        assert_eq!(
            without_imports(javac(java::IMPORTS).as_bytes()),
            Some(javac(""))
        );
        assert_eq!(
            without_imports(kotlinc(kotlin::IMPORTS).as_bytes()),
            Some(kotlinc(""))
        );
        assert_eq!(without_imports(javac("").as_bytes()), None);
    }
}

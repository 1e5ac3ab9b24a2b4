//! Shadows in Go, where a declaration of the package hides a predeclared name.

use quorun_model::SourceFile;

use super::{Names, Program, Tests, top_level};
use crate::tokens::{is_listed, is_name, tokens};

/// The predeclared names with which tests check, and the packages that they can use without an import.
const STANDARD: &str = "any append bool byte cap comparable complex complex128 complex64 \
    error false float32 float64 imag int int16 int32 int64 int8 iota len make max min \
    nil panic real recover rune string true uint uint16 uint32 uint64 uint8 uintptr \
    assert bytes cmp errors fmt json maps math os reflect require slices sort strconv strings testing";

/// Renames the shadows in the submitted files that `is_beside` puts into the package of the tests.
pub(crate) fn rename(files: &mut [SourceFile], tests: &str, is_beside: impl Fn(&str) -> bool) {
    let tests = Tests::new(tests, tokens(tests));
    let helpers = declarations(&tests.tokens);
    let mut program = Program::new(files, |name| name.ends_with(".go") && is_beside(name));

    // An exported name can be used by other packages of the program.
    let is_helper = |name: &str| {
        helpers.contains(&name)
            && name.starts_with(char::is_lowercase)
            && !matches!(name, "init" | "main")
    };
    let declared = program.find(declarations).into_iter();
    let (mut shadows, others): (Names, Names) = declared.partition(|name| is_helper(name));
    shadows.append(&mut tests.shadows(&others, |name| is_listed(STANDARD, name)));

    // The declaration hides the name in the whole package, so each use is the program's own. Fields
    // are renamed with it, unless the tests use them.
    let has_field = |name: &str| tests.tokens.windows(2).any(|pair| pair == [".", name]);
    let fields = shadows.extract_if(.., |name| has_field(name)).collect();
    program.rename(&shadows, |_, _| true);
    program.rename(&fields, |tokens, at| !tokens[..at].ends_with(&["."]));
}

/// Returns the names that a package declares.
fn declarations<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let mut names = Vec::new();
    let mut depth = 0_usize;
    let mut is_in_group = false;
    for at in top_level(tokens) {
        let before = at.checked_sub(1).map_or("", |at| tokens[at]);
        let behind = tokens.get(at + 1).copied().unwrap_or_default();
        match tokens[at] {
            "(" => {
                is_in_group |= depth == 0 && matches!(before, "const" | "type" | "var");
                depth += 1;
            }
            ")" => {
                depth = depth.saturating_sub(1);
                is_in_group &= depth > 0;
            }
            name if is_name(name) && name != "_" => {
                // In a group, a name before `=` can also be a type, as in `n int = 1`.
                let begins_line = !is_name(before) || matches!(before, "iota" | "true" | "false");
                let is_in_list = is_in_group
                    && depth == 1
                    && behind == "="
                    && begins_line
                    && !matches!(before, "]" | "*" | ".");
                if is_in_list || depth == 0 && matches!(before, "const" | "func" | "type" | "var") {
                    names.push(name);
                }
            }
            _ => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shadows::tests::{is_renamed, source};

    #[test]
    fn only_names_that_check_are_renamed() {
        for (name, expected) in [("delete", false), ("len", true)] {
            let mut files = source(
                "main.go",
                &format!("func insert() {{}}\nfunc {name}() {{}}"),
            );
            let tests = "s = delete(insert(s), 0)\nif len(s) != 0 { panic(0) }";
            rename(&mut files, tests, |_| true);
            assert_eq!(is_renamed(&files), expected, "{name}");
        }
    }
}

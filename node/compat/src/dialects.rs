//! Compilers as the other systems call them. Dialect and flags decide whether a program compiles,
//! whether its assertions and overflows are checked, and whether its idle loops take time.

use std::sync::LazyLock;

use quorun_engine::languages;
use quorun_engine::limits::HIGHEST;
use quorun_model::{Commands, Language};

/// A system whose compilers have fixed flags.
#[derive(Clone, Copy, Debug)]
pub enum System {
    /// Judge0 with the id of a language, which stands for one version of its compiler.
    Judge0(u64),
    Piston,
    SandboxFusion,
}

/// Flags that turn the errors of GCC 14 back into the warnings of older C compilers.
const OLD_C: &str = "-Wno-error=implicit-function-declaration -Wno-error=implicit-int \
    -Wno-error=int-conversion -Wno-error=incompatible-pointer-types";
/// Flag with which the standard image's `g++` accepts a missing `return` and a missing `<cstdint>`, as
/// GCC did up to version 12. See `sandbox/image/native/cc1plus.c`.
const OLD_CPP: &str = "-DQUORUN_OLD_GCC";
/// Highest id of Judge0 1.13, which has GCC 7 to 9 and Clang 7.
const LAST_OLD_ID: u64 = 89;

/// Languages as Quorun ships them.
static SHIPPED: LazyLock<Vec<Language>> = LazyLock::new(|| {
    let standard = languages::load(None, &HIGHEST).unwrap_or_default();
    [standard, languages::extra(&HIGHEST).unwrap_or_default()].concat()
});

/// Splits a command at white space.
pub fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Returns the compile command of a system, if it differs from that of the language.
fn compiler(system: System, language: &str) -> Option<Vec<String>> {
    use System::{Judge0, Piston, SandboxFusion};
    let rest = "-o main {source} {compile_args}";
    Some(words(&match (language, system) {
        ("c", Judge0(..=LAST_OLD_ID)) => format!("gcc -std=gnu17 -fcommon {OLD_C} {rest} -lm"),
        ("c", Judge0(_)) => format!("gcc -std=gnu17 {rest} -lm"),
        ("c", Piston) => format!("gcc -std=c11 {OLD_C} -o main {{sources}} -lm"),
        ("cpp", Judge0(..=LAST_OLD_ID)) => format!("g++ -std=gnu++14 {OLD_CPP} {rest}"),
        ("cpp", Judge0(_)) => format!("g++ -std=gnu++17 {rest}"),
        ("cpp", Piston) => format!("g++ -std=c++17 {OLD_CPP} -o main {{sources}}"),
        ("cpp", SandboxFusion) => format!("g++ -std=c++17 {OLD_CPP} {rest}"),
        ("go", Judge0(_) | SandboxFusion) => {
            "go build -ldflags=-s -o main {compile_args} {source}".to_owned()
        }
        // Edition 2015, with checks for overflows.
        ("rust", _) => format!("rustc -C strip=debuginfo {rest}"),
        // `-O` alone removes assertions.
        ("swift", _) => {
            "swiftc -O -assert-config Debug -o main {compile_args} {sources}".to_owned()
        }
        _ => return None,
    }))
}

/// Returns the commands of a system, or `None` if those of the language apply. They always apply if
/// an operator has changed its compile command, because the image may then have other tools.
pub fn commands(system: System, language: &Language) -> Option<Commands> {
    if languages::find(&SHIPPED, &language.name)?.compile != language.compile {
        return None;
    }
    let mut run = language.run.clone();
    let compile = match (language.name.as_str(), system) {
        // Only the class `Main` is started, and files keep their names.
        ("java", System::Judge0(_) | System::SandboxFusion) => {
            "Main".clone_into(run.iter_mut().find(|word| *word == "{stem}")?);
            language.compile.clone()
        }
        (name, _) => Some(compiler(system, name)?),
    };
    Some(Commands { compile, run })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compiler_of_operator_is_kept() {
        for name in ["cpp", "swift"] {
            let mut language = languages::find(&SHIPPED, name).unwrap().clone();
            assert!(commands(System::Piston, &language).is_some());
            language.compile = Some(words("other {source}"));
            assert!(commands(System::Piston, &language).is_none());
        }
    }
}

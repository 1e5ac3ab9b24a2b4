//! Shadows in Java, where a class of the package hides one of `java.lang` or of an import with `*`.

use quorun_model::JobSpec;

use super::{Program, Tests};
use crate::joined::RENAMED;
use crate::joined::operators::WRAPPERS;
use crate::tokens::{is_listed, is_name, tokens};

const CLASSES: &str = "Assert AssertionError Assertions Boolean Double Exception Float Integer Long \
    Object RuntimeException String Test Throwable java";
/// Classes after which courses also name their own. They are standard if tests use one of `MEMBERS`.
const UTILITIES: &str =
    "Arrays Collections Collectors IntStream Math Objects StrictMath Stream System";
const MEMBERS: &str = "abs asList ceil deepEquals deepToString equals err exit floor max min of out pow \
    range round sort sqrt stream toList toString";
/// Classes that a course can ask for. They are standard if the tests only call functions.
const CONTAINERS: &str = "ArrayList HashMap HashSet List Map Optional Set";

/// Renames the shadows in the submitted files, unless the task has a file with such a name.
pub(crate) fn rename(spec: &mut JobSpec, tests: &str, layout: &[String]) {
    let tests = Tests::new(tests, tokens(tests));
    let mut program = Program::new(&mut spec.files, |name| name.ends_with(".java"));

    let types = program.find(types);
    let only_calls = types.iter().all(|name| {
        !tests.uses(name)
            || WRAPPERS.contains(&name.as_str())
            || [CLASSES, UTILITIES, CONTAINERS]
                .iter()
                .any(|list| is_listed(list, name))
    });
    let checks_with = |name: &str| {
        let mut uses = tests.tokens.windows(3);
        uses.any(|near| near[..2] == [name, "."] && is_listed(MEMBERS, near[2]))
    };
    let is_standard = |name: &str| {
        let is_of_library = is_listed(CLASSES, name)
            || is_listed(UTILITIES, name) && checks_with(name)
            || is_listed(CONTAINERS, name) && only_calls;
        is_of_library && !layout.iter().any(|path| declares(path, name))
    };

    let mut defined = program.find(members);
    defined.extend(types.iter().cloned());
    let shadows = tests.shadows(&defined, is_standard);
    program.rename(&shadows, |tokens, at| {
        let is_qualified = matches!(
            tokens[..at],
            [.., "api" | "junit" | "lang" | "stream" | "util", "."]
        );
        let is_package = matches!(
            tokens[at..],
            ["java", ".", "io" | "lang" | "math" | "util", ..]
        );
        !is_qualified && !is_package
    });

    // A public class has the name of its file.
    let paths = spec.files.iter_mut().map(|file| &mut file.name);
    for path in paths.chain([&mut spec.entrypoint]) {
        if shadows.iter().any(|name| declares(path, name)) {
            path.insert_str(path.len() - ".java".len(), RENAMED);
        }
    }
}

fn declares(path: &str, class: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.strip_suffix(".java") == Some(class)
}

fn types<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let declarations = tokens.windows(2).filter(|pair| {
        matches!(pair[0], "class" | "enum" | "interface" | "record") && is_name(pair[1])
    });
    declarations.map(|pair| pair[1]).collect()
}

/// Returns the methods, and the variables that are named like classes. Tests can continue a class.
fn members<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let declarations = tokens.windows(3).filter(|near| {
        let follows_type = matches!(near[0], ">" | "]")
            || is_name(near[0])
                && !is_listed("assert else instanceof new return throw throws", near[0]);
        let is_method = near[2] == "("
            && near[1].starts_with(char::is_lowercase)
            && !is_listed("catch for if switch while", near[1]);
        let is_variable = near[2] == "=" && near[1].starts_with(char::is_uppercase);
        follows_type && (is_method || is_variable)
    });
    declarations.map(|near| near[1]).collect()
}

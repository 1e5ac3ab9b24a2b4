//! Shadows in C and C++: functions that replace or overload those of the library, and macros.

use std::collections::BTreeSet;

use quorun_model::SourceFile;

use super::{Names, Program, Tests, is_member, top_level};
use crate::Family;
use crate::insertions::Insertions;
use crate::joined::outline::Outline;
use crate::tokens::{is_listed, is_name, start_of, tokens};

/// Functions of C with which tests check, by their header.
const FUNCTIONS: [(&str, &str); 3] = [
    (
        "math.h",
        "ceil exp fabs fabsf fabsl floor fmax fmin fmod hypot isfinite isinf isnan log lround pow round sqrt trunc",
    ),
    ("stdlib.h", "_Exit abort abs exit labs llabs qsort"),
    ("string.h", "memcmp strcmp strlen strncmp strstr"),
];
/// Their parameters in C++, as [`signature`] writes them.
const SIGNATURES: [(&str, &str); 15] = [
    (
        "ceil exp fabs floor isfinite isinf isnan log lround round sqrt trunc",
        "double float longdouble",
    ),
    (
        "fmax fmin fmod hypot pow",
        "double,double float,float longdouble,longdouble",
    ),
    ("hypot", "double,double,double"),
    ("abs", "int long longlong double float longdouble"),
    ("fabsf", "float"),
    ("fabsl", "longdouble"),
    ("labs", "long"),
    ("llabs", "longlong"),
    ("_Exit exit", "int"),
    ("abort", "void"),
    ("qsort", "void*,size_t,size_t,int"),
    ("memcmp", "void*,void*,size_t"),
    ("strlen", "char*"),
    ("strcmp strstr", "char*,char*"),
    ("strncmp", "char*,char*,size_t"),
];
/// Functions of C++ that take two values, and those that take a range.
const OF_VALUES: &str = "max min";
const OF_RANGES: &str = "accumulate all_of any_of count equal find is_permutation is_sorted max_element \
    min_element none_of reverse sort";
/// Functions that `assert` and the library's comparisons call.
const IMPLICIT: [&str; 2] = ["__assert_fail", "memcmp"];

const PLAIN_TYPES: &str = "char const double float int long short signed size_t unsigned void";
/// Further words that no task asks for as a macro.
const RESERVED: &str = "NDEBUG assert auto break case catch continue do else for goto if main map not \
    pair return set sizeof static static_assert std string struct switch throw try vector while";
/// Keywords of C++ that are macros of `stdbool.h` in C.
const BOOLEANS: [&str; 3] = ["bool", "false", "true"];

/// What joined tests need beside the changed program.
#[derive(Default)]
pub(crate) struct Repair {
    /// Directives between the program and the tests.
    pub(crate) directives: String,
    /// Options without which the compiler would use its own version of a function of the task.
    pub(crate) options: Vec<String>,
    /// Names that the tests must take from `std`, because the program overloads them.
    overloaded: Names,
}

impl Repair {
    /// Returns tests that call the library's own overloads.
    pub(crate) fn qualify(&self, tests: &str) -> String {
        let outline = Outline::new(tests, tokens(tests), |_, _| None);
        let mut insertions = Insertions::default();
        for (at, token) in outline.tokens.iter().enumerate() {
            if self.overloaded.contains(*token) && calls_library(&outline, at) {
                insertions.add(outline.start(at), "std::");
            }
        }
        insertions.apply(tests)
    }
}

/// Removes the shadows of a program whose tests follow it in one source.
pub(crate) fn remove_for_joined(
    files: &mut [SourceFile],
    tests: &str,
    harness: &str,
    family: Family,
) -> Repair {
    let outline = Outline::new(tests, tokens(tests), |_, _| None);
    let tests = Tests::new(tests, outline.tokens.clone());
    let mut program = Program::new(files, is_source);
    let helpers = functions(&tests.tokens);
    let calls = BTreeSet::from_iter(
        (0..tests.tokens.len())
            .filter(|at| family == Family::Cpp && calls_library(&outline, *at))
            .map(|at| tests.tokens[at]),
    );
    let is_helper = |name: &str| name != "main" && helpers.iter().any(|head| head[0] == name);
    let shadows = find_shadows(&program, &tests, |name| {
        header_of(name).is_some() || calls.contains(name) || is_helper(name)
    });

    let mut renamed = replacements(&program, &shadows, family);
    let own = program.find(|tokens| functions(tokens).iter().map(|head| head[0]).collect());
    renamed.extend(
        own.iter()
            .filter(|name| shadows.contains(*name) && is_helper(name))
            .cloned(),
    );
    let overloaded = Names::from_iter(
        shadows
            .iter()
            .filter(|name| calls.contains(name.as_str()) && !is_helper(name))
            .cloned(),
    );
    rename(&mut program, &tests, renamed);

    let of_task = own
        .iter()
        .filter(|name| header_of(name).is_some() && tests.uses(name) && !shadows.contains(*name));
    let options = of_task.map(|name| format!("-fno-builtin-{name}")).collect();

    let harness = tokens(harness);
    let declared = declared_names(&tests.tokens);
    let is_removed = |name: &str| {
        let is_internal = name.starts_with('_') && name.to_ascii_lowercase().contains("assert");
        shadows.contains(name)
            || is_internal
            || is_reserved(name)
            || BOOLEANS.contains(&name)
            || declared.contains(name)
            || harness.contains(&name) && !tests.uses(name)
    };

    // The task can ask for any other macro, but it may not replace one of a header.
    let macros = program.find(macros);
    let mut directives = String::new();
    program.rewrite(|source| {
        let (source, restoring) = save_macros(source, |name| tests.uses(name) && !is_removed(name));
        directives += &restoring;
        source
    });
    for name in macros.iter().filter(|name| is_removed(name)) {
        directives.extend(["#undef ", name, "\n"]);
    }

    if family == Family::C && BOOLEANS.iter().any(|name| macros.contains(*name)) {
        directives += "#undef _STDBOOL_H\n#include <stdbool.h>\n";
    }
    // The program may have done without the header.
    for name in shadows.iter().filter(|name| !is_helper(name)) {
        let header = header_of(name).unwrap_or(if name == "accumulate" {
            "numeric"
        } else {
            "algorithm"
        });
        directives.extend(["#include <", header, ">\n"]);
        if family == Family::Cpp && name == "abs" {
            directives += "#include <math.h>\n";
        }
    }
    Repair {
        directives,
        options,
        overloaded,
    }
}

/// Removes the shadows of a program whose headers the tests include, and with which they are linked.
pub(crate) fn remove_for_linked(files: &mut [SourceFile], tests: &str) {
    let tests = Tests::new(tests, tokens(tests));
    let mut program = Program::new(files, is_source);
    let shadows = find_shadows(&program, &tests, |name| header_of(name).is_some());
    let is_cpp = program
        .0
        .iter()
        .any(|file| Family::of_file(&file.name) == Some(Family::Cpp));
    let renamed = replacements(
        &program,
        &shadows,
        if is_cpp { Family::Cpp } else { Family::C },
    );
    rename(&mut program, &tests, renamed);

    // The program's own sources include its headers too, so a macro that it only adds is renamed.
    let mut added = program.find(macros);
    added.retain(|name| shadows.contains(name));
    program.rename(&added, |tokens, at| !is_member(tokens, at));
    program.rewrite(|source| {
        let has_no_assertions = macros(&tokens(source)).contains(&"NDEBUG");
        let (source, mut restoring) = save_macros(source, |name| {
            let word = name.to_ascii_lowercase();
            let mut marks = ["assert", "check", "expect", "require", "test"].into_iter();
            tests.uses(name) && marks.any(|mark| word.contains(mark))
                || name.starts_with("UNITY_TEST_")
        });
        if has_no_assertions && tests.uses("assert") {
            restoring += "#undef NDEBUG\n#include <assert.h>\n";
        }
        if restoring.is_empty() {
            source
        } else {
            format!("{source}\n{restoring}")
        }
    });
}

fn is_source(name: &str) -> bool {
    matches!(
        name.rsplit('.').next(),
        Some("c" | "cc" | "cpp" | "cxx" | "h" | "hh" | "hpp" | "hxx")
    )
}

fn is_reserved(name: &str) -> bool {
    is_listed(RESERVED, name) || is_listed(PLAIN_TYPES, name)
}

fn header_of(name: &str) -> Option<&'static str> {
    let found = FUNCTIONS.iter().find(|(_, names)| is_listed(names, name));
    found.map(|(header, _)| *header)
}

fn signatures_of(name: &str) -> impl Iterator<Item = &'static str> {
    let found = SIGNATURES
        .iter()
        .filter(move |(names, _)| is_listed(names, name));
    found.flat_map(|(_, signatures)| signatures.split(' '))
}

/// Returns the types of a function's parameters without qualifiers and spaces, up to a parenthesis.
fn signature(head: &[&str]) -> String {
    let mut types = String::new();
    for token in head[2..]
        .iter()
        .take_while(|token| !matches!(**token, "(" | ")"))
    {
        let has_type = !types.is_empty() && !types.ends_with(',');
        match *token {
            "const" | "signed" | "std" | ":" | "]" => {}
            "[" => types.push('*'),
            "int" if types.ends_with("long") => {}
            name if has_type && is_name(name) && !is_listed(PLAIN_TYPES, name) => {}
            token => types += token,
        }
    }
    if types.is_empty() {
        return "void".to_owned();
    }
    types.replace("unsignedlong", "size_t")
}

fn find_shadows(
    program: &Program<'_>,
    tests: &Tests<'_>,
    is_standard: impl Fn(&str) -> bool,
) -> Names {
    let types = program.find(types);
    let mut defined = program.find(|tokens| functions(tokens).iter().map(|head| head[0]).collect());
    defined.extend(
        program
            .find(macros)
            .into_iter()
            .filter(|name| !is_reserved(name)),
    );
    defined.extend(program.find(variables));
    defined.extend(types.iter().cloned());

    // An overload for a type that the tests name is a part of the task.
    let of_task = program.find(|tokens| {
        let has_task_type = |head: &&[&str]| {
            head.iter()
                .any(|word| types.contains(*word) && tests.uses(word))
        };
        functions(tokens)
            .into_iter()
            .filter(has_task_type)
            .map(|head| head[0])
            .collect()
    });
    tests.shadows(&defined, |name| {
        is_standard(name) && !of_task.contains(name)
    })
}

/// Returns the shadows that are the same function as the library's. An overload cannot be renamed,
/// because the program may call both.
fn replacements(program: &Program<'_>, shadows: &Names, family: Family) -> Names {
    let mut names = program.find(|tokens| {
        let is_same = |head: &&[&str]| {
            family == Family::C || signatures_of(head[0]).any(|own| own == signature(head))
        };
        functions(tokens)
            .into_iter()
            .filter(is_same)
            .map(|head| head[0])
            .collect()
    });
    names.extend(program.find(variables));
    names.retain(|name| shadows.contains(name) && header_of(name).is_some());
    names
}

fn rename(program: &mut Program<'_>, tests: &Tests<'_>, mut names: Names) {
    let own = program.find(|tokens| functions(tokens).iter().map(|head| head[0]).collect());
    names.extend(
        own.into_iter()
            .filter(|name| IMPLICIT.contains(&name.as_str()) && !tests.uses(name)),
    );
    program.rename(&names, |tokens, at| {
        // A member with the name of a function of C is the program's own, and is renamed with it.
        let is_foreign = is_member(tokens, at) && header_of(tokens[at]).is_none();
        !is_foreign && !tokens[..at].ends_with(&["std", ":", ":"])
    });
}

/// Returns whether a token is an unqualified call that a function of `std` can serve.
fn calls_library(outline: &Outline<'_>, at: usize) -> bool {
    let name = outline.token(at);
    let Some(close) = outline.end_of_call(at) else {
        return false;
    };
    let before = outline.before(at, 1);
    if is_member(&outline.tokens, at)
        || outline.follows(at, &[":", ":"])
        || is_name(before) && before != "return"
    {
        return false;
    }

    if !is_listed(OF_RANGES, name) && !is_listed(OF_VALUES, name) && header_of(name).is_none() {
        return false;
    }
    if is_listed(OF_RANGES, name) {
        return outline.tokens[at..close]
            .iter()
            .take(8)
            .any(|token| *token == "begin");
    }

    let mut commas = 0;
    let mut inner = at + 2;
    while inner < close {
        commas += usize::from(outline.token(inner) == ",");
        inner = outline.partner(inner).unwrap_or(inner).max(inner) + 1;
    }
    is_listed(OF_VALUES, name) && commas == 1
        || signatures_of(name).any(|own| own.matches(',').count() == commas)
}

/// Returns the name and the parameters of each function that a source defines outside all braces.
fn functions<'t, 'a>(tokens: &'t [&'a str]) -> Vec<&'t [&'a str]> {
    /// Maximum number of tokens in a list of parameters.
    const MAX_PARAMETERS: usize = 256;

    let mut heads = Vec::new();
    for at in outside_blocks(tokens) {
        let is_method = tokens[..at].ends_with(&[":", ":"]);
        if !is_name(tokens[at])
            || tokens.get(at + 1) != Some(&"(")
            || is_method
            || is_reserved(tokens[at])
        {
            continue;
        }
        let mut depth = 0;
        let length = tokens[at + 1..]
            .iter()
            .take(MAX_PARAMETERS)
            .position(|token| {
                depth += i32::from(*token == "(") - i32::from(*token == ")");
                depth == 0
            });
        if let Some(length) = length
            && let (head, ["{" | "noexcept" | "throw", ..] | ["-", ">", ..]) =
                tokens[at..].split_at(length + 2)
        {
            heads.push(head);
        }
    }
    heads
}

/// Returns the indexes of the tokens outside all braces, except those of a linkage or of a namespace
/// without a name.
fn outside_blocks(tokens: &[&str]) -> Vec<usize> {
    let mut visible = tokens.to_vec();
    for at in 1..tokens.len() {
        if tokens[at] == "{" && matches!(tokens[at - 1], "extern" | "namespace") {
            visible[at] = ";";
        }
    }
    top_level(&visible)
}

/// Returns the global variables that have a value, such as lambdas.
fn variables<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let places = outside_blocks(tokens).into_iter();
    let assigned = places.filter(|at| {
        is_name(tokens[*at]) && matches!(tokens[at + 1..], ["=", ..] | [")", "(", ..])
    });
    assigned
        .map(|at| tokens[at])
        .filter(|name| !is_reserved(name))
        .collect()
}

fn types<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let names = tokens.windows(3).filter_map(|near| match *near {
        [
            "class" | "enum" | "namespace" | "struct" | "union",
            name,
            "{" | ":" | "final",
        ]
        | ["}", name, ";"] => Some(name),
        _ => None,
    });
    names
        .filter(|name| is_name(name) && !is_reserved(name))
        .collect()
}

fn macros<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let directives = tokens
        .windows(3)
        .filter(|near| near[..2] == ["#", "define"] && is_name(near[2]));
    directives.map(|near| near[2]).collect()
}

/// Returns the names that tests declare, assign, or use as members.
fn declared_names<'a>(tokens: &[&'a str]) -> BTreeSet<&'a str> {
    let declarations = tokens.windows(4).filter(|near| {
        let follows_type =
            is_name(near[0]) && !is_listed("case const else ifdef ifndef return static", near[0]);
        let is_assigned = near[2] == "=" && near[3] != "=";
        let is_member = near[0] == "." && near[1].starts_with(char::is_lowercase);
        let is_object =
            near[1].starts_with(char::is_lowercase) && matches!(near[2], "{" | "[" | ".");
        follows_type && !is_name(near[2]) || is_assigned || is_member || is_object
    });
    declarations.map(|near| near[1]).collect()
}

/// Lets the preprocessor save the macros that exist when a source redefines them. Also returns the
/// directives that restore them.
fn save_macros(source: &str, is_saved: impl Fn(&str) -> bool) -> (String, String) {
    let mut saving = Vec::new();
    let mut restoring = String::new();
    let mut line = 1;
    let mut counted = 0;
    let mut guard = "";
    for near in tokens(source).windows(3) {
        match *near {
            // What follows replaces nothing.
            ["#", "ifndef", name] => guard = name,
            [sign @ "#", "define" | "undef", name] if name != guard && is_saved(name) => {
                let offset = start_of(sign, source);
                line += source[counted..offset].matches('\n').count();
                counted = offset;
                let code = format!(
                    "#ifdef {name}\n#pragma push_macro(\"{name}\")\n#endif\n#line {line}\n"
                );
                saving.push((offset, code));
                restoring.extend(["#pragma pop_macro(\"", name, "\")\n"]);
            }
            ["#", "else" | "elif" | "endif", _] => guard = "",
            _ => {}
        }
    }

    let mut insertions = Insertions::default();
    for (offset, code) in &saving {
        insertions.add(*offset, code);
    }
    (insertions.apply(source), restoring)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shadows::tests::{is_renamed, source};

    #[test]
    fn cpp_renames_only_signatures_of_the_library() {
        for (head, expected) in [
            ("double round(double x, int digits)", false),
            ("int sqrt(int x)", false),
            ("double sqrt(Point p)", false),
            ("double round(const double x)", true),
            ("long abs(long int)", true),
            (
                "int strncmp(const char a[], char const *b, std::size_t n)",
                true,
            ),
        ] {
            let mut files = source(
                "main.cpp",
                &format!("{head} {{ return 0; }} int f() {{ return 1; }}"),
            );
            let tests = "assert(round(sqrt(abs(f()))) == strncmp(a, b, 1));";
            remove_for_joined(&mut files, tests, "", Family::Cpp);
            assert_eq!(is_renamed(&files), expected, "{head}");
        }
    }

    #[test]
    fn call_that_only_an_overload_can_serve_stays() {
        let mut files = source(
            "main.cpp",
            "double round(double x, int d) { return x; } int f() { return 1; }",
        );
        let tests = "assert(round(f()) == round(f(), 2));";
        let repair = remove_for_joined(&mut files, tests, "", Family::Cpp);
        assert_eq!(
            repair.qualify(tests),
            "assert(std::round(f()) == round(f(), 2));"
        );
    }

    #[test]
    fn variable_is_constant_unless_something_else_uses_it() {
        for (tests, expected) in [
            (
                "const char *s = \"ab\"; assert(strlen(s) == 2); assert(f(0));",
                false,
            ),
            (
                "int main() { char s[] = \"ab\"; assert(strlen(s) == 2); assert(f(0)); }",
                false,
            ),
            (
                "char s[9] = \"\"; assert(f(s)); assert(strlen(s) == 2);",
                true,
            ),
            ("char *s = 0; s = f(0); assert(strlen(s) == 2);", true),
            ("char *s = f(0); assert(strlen(s) == 2);", true),
            (
                "void two(char *s) { assert(strlen(s) == 2); }\ntwo(f(0));",
                true,
            ),
        ] {
            let mut files = source(
                "main.c",
                "int strlen(char *s) { return 0; } char *f(char *s) { return s; }",
            );
            remove_for_joined(&mut files, tests, "", Family::C);
            assert_eq!(is_renamed(&files), expected, "{tests}");
        }
    }
}

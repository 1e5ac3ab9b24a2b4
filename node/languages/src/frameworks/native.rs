//! Shared code of the frameworks of C and C++: tests and submission become one program.

use std::collections::BTreeSet;

use quorun_model::SourceFile;
use quorun_model::language::{COMPILE_ARGS_PLACEHOLDER, SOURCES_PLACEHOLDER};
use quorun_text::pattern::fixed;
use quorun_text::report::is_test_file;

use super::declared::Syntax;
use super::sources::argument;
use super::{Builds, Framework, Sources, base_name, script};
use crate::plan::{file, text, words};
use crate::{Family, Plan};

pub(super) const SYNTAX: Syntax = Syntax {
    declaration: concat!(
        r#"(?m)^\s*(?:RUN_TEST\(\s*(\w+)|(?:TEST_CASE|SCENARIO)\s*\(\s*"([^"\n]*)"(?:\s*\*\s*doctest::skip)?"#,
        r"|TEST(?:_F)?\(\s*(\w+),\s*(\w+))",
        r"|\b(?P<skipped>\w+)\(\w*\)\s*\{(?:\s*//.*\n)*\s*TEST_IGNORE",
    ),
    mark: r"DISABLED_|doctest::skip|TEST_IGNORE",
    generator: r"\b(?:TEST_P|TYPED_TEST|TEMPLATE_\w+|TEST_CASE_\w+)\s*\(",
};

/// Directory in which `build_objects` leaves the object of each source.
const OBJECTS: &str = "__quorun__/objects";

/// Lines around a submitted source. Under another name, `main` would need a `return` and an earlier
/// declaration, and two sources could not both have one.
const BEFORE_SOURCE: &str = r#"#define main submitted_main
#define QUORUN_PRAGMA(words) _Pragma(#words)
#define QUORUN_ALLOW(warning) QUORUN_PRAGMA(GCC diagnostic ignored warning)
#define QUORUN_MAIN QUORUN_PRAGMA(GCC diagnostic push) QUORUN_ALLOW("-Wpragmas") \
    QUORUN_ALLOW("-Wreturn-type") QUORUN_ALLOW("-Wmissing-declarations") \
    QUORUN_ALLOW("-Wmissing-prototypes") __attribute__((weak))
#define QUORUN_END QUORUN_PRAGMA(GCC diagnostic pop)
#line 1
"#;
const AFTER_SOURCE: &str = "\n#undef main\n";

pub(super) fn is_header(name: &str) -> bool {
    let extensions = [".h", ".hh", ".hpp", ".hxx"];
    extensions.iter().any(|end| name.ends_with(end))
}

/// Returns the test sources together with their headers.
fn with_headers<'a>(sources: &Sources<'a>) -> Sources<'a> {
    let mut code = sources.code.clone();
    code.extend(sources.files.iter().filter(|file| is_header(&file.name)));
    Sources { code, ..*sources }
}

/// Returns the paths that the test files include.
fn included(sources: &Sources<'_>) -> Vec<String> {
    let mut paths = Vec::new();
    for text in with_headers(sources).texts() {
        let directives = text.lines().filter_map(|line| {
            line.trim_start_matches([' ', '\t', '\u{feff}'])
                .strip_prefix('#')
        });
        for directive in directives.filter(|line| line.trim_start().starts_with("include")) {
            paths.extend(directive.split(['"', '<', '>']).nth(1).map(str::to_owned));
        }
    }
    paths
}

/// Returns whether the test files include a path of which a part begins like one of these.
pub(super) fn include(sources: &Sources<'_>, headers: &[&str]) -> bool {
    included(sources).iter().any(|path| {
        let path = format!("/{path}");
        headers
            .iter()
            .any(|header| path.contains(&format!("/{header}")))
    })
}

pub(super) fn may_have_tests(sources: &Sources<'_>, macros: &[&str]) -> bool {
    with_headers(sources).mention(macros)
}

pub(super) fn would_use(submitted: &str, sources: &Sources<'_>) -> bool {
    let name = base_name(submitted);
    let stem = name.split('.').next().unwrap_or(name);
    // A header adds no test by itself, and what the solution has is a part of the work.
    let is_work = is_header(name) || sources.tests.layout().iter().any(|own| own == submitted);
    sources.has_file(name) || !is_work && (stem.starts_with("test_") || stem.ends_with("_test"))
}

/// Returns whether a submitted source has a student's own tests, and is no part of the solution.
fn is_own_test(source: &SourceFile, sources: &Sources<'_>) -> bool {
    let layout = sources.tests.layout();
    let header = fixed(r#"(?m)^\s*#\s*include\s*["<].*\b(?:doctest\.h|catch\w*\.hpp|gtest\.h)"#);
    !layout.is_empty()
        && !layout.contains(&source.name)
        && is_test_file(&source.name)
        && text(source).is_ok_and(|text| header.is_match(&text))
}

/// Compiles all sources, and runs the program with this function of `unit.sh`.
pub(super) fn prepare(
    framework: &dyn Framework,
    Plan { language, spec }: &mut Plan,
    sources: &Sources<'_>,
    function: &str,
) {
    let is_submitted = |file: &SourceFile| sources.files.iter().all(|test| test.name != file.name);
    let included = included(sources);

    // Tests in C++ can be for a submission in C.
    let is_all_c = !spec
        .files
        .iter()
        .any(|file| is_submitted(file) && framework.is_source(&file.name));
    let has_c_linkage = spec
        .files
        .iter()
        .any(|file| text(file).is_ok_and(|text| text.contains("extern \"C\"")));

    let mut arguments = Vec::new();
    let mut moved = Vec::new();
    for source in &mut spec.files {
        let is_c = is_all_c && Family::of_file(&source.name) == Some(Family::C);
        if !is_c && !framework.is_source(&source.name) {
            continue;
        }
        if is_submitted(source) {
            moved.extend(rename_main(source));
            if included
                .iter()
                .any(|path| base_name(path) == base_name(&source.name))
            {
                continue;
            }
            if is_own_test(source, sources) {
                continue;
            }
        }
        if is_c && has_c_linkage {
            arguments.extend(words(&["-xc", &argument(source), "-xnone"]));
        } else {
            arguments.push(argument(source));
        }
    }
    spec.files.append(&mut moved);

    // A header in one of the solution's directories comes before its backup in another.
    let directory_of = |name: &str| name.rsplit_once('/').unwrap_or_default().0.to_owned();
    let known = BTreeSet::from_iter(sources.tests.layout().iter().map(|name| directory_of(name)));
    let directories = BTreeSet::from_iter(spec.files.iter().map(|file| directory_of(&file.name)));
    let mut directories = Vec::from_iter(directories);
    directories.sort_by_key(|directory| !(directory.is_empty() || known.contains(directory)));
    arguments.extend(
        directories
            .iter()
            .map(|directory| format!("-iquote./{directory}")),
    );
    for directory in bracketed_directories(&spec.files) {
        arguments.push(format!("-idirafter./{directory}"));
    }
    // Optimizing the macros of these frameworks takes far longer than running them.
    arguments.push("-O0".to_owned());

    if let Some(compile) = &mut language.compile {
        compile.retain(|word| word != SOURCES_PLACEHOLDER);
        let (visible, hidden) = sources.tests.by_visibility();
        // The objects stay in the box, whose size follows the memory.
        let has_room = spec.limits.memory_kb >= language.limits.memory_kb;
        if !visible.is_empty()
            && !hidden.is_empty()
            && has_room
            && is_divisible(compile, &spec.compile_args)
        {
            compile.splice(..0, script(&["build_objects"]));
        }
    }
    spec.compile_args.splice(..0, arguments);
    language.run = script(&[function]);
}

/// Returns the directories with a header that a file includes as `<name>`, as if a build file had
/// named them. The system's headers come first.
fn bracketed_directories(files: &[SourceFile]) -> BTreeSet<&str> {
    let directive = fixed(r"^\s*#\s*include\s*<([^>]+)>");
    let mut names = BTreeSet::new();
    for text in files.iter().flat_map(text) {
        let lines = text.lines().filter(|line| line.contains("include"));
        names.extend(lines.filter_map(|line| Some(directive.captures(line)?[1].to_owned())));
    }

    let mut directories = BTreeSet::new();
    for header in files.iter().filter(|file| is_header(&file.name)) {
        let found = names
            .iter()
            .filter_map(|name| header.name.strip_suffix(name));
        directories.extend(found.filter(|own| own.is_empty() || own.ends_with('/')));
    }
    directories
}

/// Returns whether a command without sources gives the same program if it gets them one by one.
fn is_divisible(command: &[String], compile_args: &[String]) -> bool {
    let plain_option =
        fixed(r"^-(?:[DILUWl].+|O.*|g\d?|w|std=.*|pedantic.*|pthread|fsanitize=.*|fno-.*)$");
    let Some((compiler, options)) = command.split_first() else {
        return false;
    };
    let is_known = |word: &str| matches!(word, "-o" | "main" | COMPILE_ARGS_PLACEHOLDER);
    matches!(compiler.as_str(), "gcc" | "g++")
        && options
            .iter()
            .all(|word| is_known(word) || plain_option.is_match(word))
        && compile_args.iter().all(|word| plain_option.is_match(word))
}

/// Returns the directory of the objects, unless a file that differs may be included by another.
pub(super) fn reusable(builds: &Builds<'_>) -> Option<&'static str> {
    let Builds { first, next } = builds;
    let keeps_objects = first
        .language
        .compile
        .as_ref()?
        .starts_with(&script(&["build_objects"]));
    let has_c = |plan: &Plan| plan.spec.compile_args.iter().any(|word| word == "-xc");
    if !keeps_objects || has_c(first) != has_c(next) {
        return None;
    }

    (!builds.refer_to(&builds.changed())).then_some(OBJECTS)
}

/// Gives the `main` of a submitted source another name, because the tests have their own. A stored
/// source cannot be changed, so it is returned under another name, and included from its old one.
fn rename_main(source: &mut SourceFile) -> Option<SourceFile> {
    let mut moved = None;
    let body = if let Some(bytes) = source.content.inline() {
        // The compiler quotes the lines of a source correctly only if none is added.
        if !bytes.windows(4).any(|word| word == b"main") {
            return None;
        }
        mark_main(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes))
    } else {
        let name = format!("{}.stored", source.name);
        let directive = format!("#include \"{}\"", base_name(&name));
        moved = Some(SourceFile {
            name,
            content: source.content.clone(),
            executable: false,
        });
        directive.into_bytes()
    };

    let parts = [BEFORE_SOURCE.as_bytes(), &body, AFTER_SOURCE.as_bytes()];
    *source = file(&source.name, parts.concat());
    moved
}

/// Puts each declaration of `main` between `QUORUN_MAIN` and `QUORUN_END`, in the same lines.
fn mark_main(source: &[u8]) -> Vec<u8> {
    // Each byte becomes one character, so that the places are those of the source in any encoding.
    let ascii = String::from_iter(source.iter().map(|byte| char::from((*byte).min(0x7f))));
    let tokens = fixed(concat!(
        r#"//.*|/\*(?s:.*?)\*/|R"\w*\((?s:.*?)\)\w*"|"(?:[^"\\\n]|\\(?s:.))*"|'(?:[^'\\\n]|\\.){1,4}'"#,
        r"|[{};]|(?m:^)[ \t]*(?:auto|int|int32_t|signed)\s+main\s*\(",
    ));

    let mut marked = Vec::new();
    let mut copied = 0;
    let mut insert = |place: usize, mark: &[u8]| {
        marked.extend_from_slice(&source[copied..place]);
        marked.extend_from_slice(mark);
        copied = place;
    };
    // Number of the open braces of `main`, while it is being read.
    let mut depth = None;
    for token in tokens.find_iter(&ascii) {
        match (token.as_str(), depth) {
            (text, None) if text.ends_with('(') && !text.starts_with("//") => {
                insert(token.start(), b"QUORUN_MAIN ");
                depth = Some(0);
            }
            (";", Some(0)) | ("}", Some(0 | 1)) => {
                insert(token.end(), b" QUORUN_END ");
                depth = None;
            }
            ("{", Some(open)) => depth = Some(open + 1),
            ("}", Some(open)) => depth = Some(open - 1),
            _ => {}
        }
    }
    insert(source.len(), b"");
    marked
}

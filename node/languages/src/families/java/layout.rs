//! Support for Java programs as people write them: the class with `main` is started, whatever the
//! names of the class, its package and its file.
//!
//! `javac` requires a public type to be in a file of the same name, and finds the other parts of a
//! program by package and name. The files of a job are therefore moved to where `javac` looks for
//! them, and `{stem}` in the run command is replaced by the class with `main`.

use std::collections::BTreeSet;

use quorun_model::SourceFile;
use quorun_model::language::{SOURCE_PLACEHOLDER, STEM_PLACEHOLDER};

use crate::plan::{Plan, text};
use crate::tokens::{is_name, tokens};

const EXTENSION: &str = ".java";

/// Compiler options that set where sources are found. If a job uses one, its files are not moved.
const PATHS: [&str; 5] = [
    "-sourcepath",
    "--source-path",
    "-cp",
    "-classpath",
    "--class-path",
];

/// Moves the files to where `javac` looks for them, if the run command starts a class.
pub(super) fn arrange(plan: &mut Plan) {
    let Plan { language, spec } = plan;
    let starts_class = language.run.iter().any(|word| word == STEM_PLACEHOLDER);
    if !starts_class || !spec.entrypoint.ends_with(EXTENSION) {
        return;
    }

    let submitted = spec.files.clone();
    let mut sources = Vec::new();
    for (index, file) in submitted.iter().enumerate() {
        if !file.name.ends_with(EXTENSION) {
            continue;
        }
        match text(file) {
            Ok(source) => sources.push((index, source)),
            // It may have a `main`, so no other file's is started in its place.
            Err(_) if file.name == spec.entrypoint => return,
            // It stays where it is, and `javac` says if that is wrong.
            Err(_) => {}
        }
    }
    let mut units: Vec<Unit<'_>> = sources
        .iter()
        .map(|(index, source)| Unit::parse(*index, &submitted[*index].name, source))
        .collect();

    // The entrypoint comes first, so that its `main` takes precedence.
    units.sort_by_key(|unit| unit.file != spec.entrypoint);
    let Some((program, class)) = main_class(&units) else {
        return;
    };

    let sets_path = |word: &String| {
        PATHS
            .iter()
            .any(|path| word.split('=').next() == Some(path))
    };
    if !spec.compile_args.iter().any(sets_path) {
        move_sources(&units, &mut spec.files);
    }
    spec.entrypoint = spec.files[program.index].name.clone();

    if let Some(compile) = &mut language.compile
        && let Some(at) = compile.iter().position(|word| word == SOURCE_PLACEHOLDER)
    {
        let names = hidden_parts(&units, program.index).map(|index| spec.files[index].name.clone());
        // A brace could begin a placeholder.
        compile.splice(at + 1..at + 1, names.filter(|name| !name.contains('{')));
    }
    for word in &mut language.run {
        if word == STEM_PLACEHOLDER {
            *word = program.qualified(class.name);
        }
    }
}

/// Returns the names of the top-level types of a source.
pub(crate) fn declared_types(source: &str) -> Vec<&str> {
    let unit = Unit::parse(0, "", source);
    unit.types.iter().map(|part| part.name).collect()
}

/// Returns the package of a source, which is empty if it names none.
pub(super) fn package(source: &str) -> Vec<&str> {
    Unit::parse(0, "", source).package
}

/// Returns the type to start, and its file.
fn main_class<'a>(units: &'a [Unit<'a>]) -> Option<(&'a Unit<'a>, &'a Type<'a>)> {
    for unit in units {
        if let Some(class) = unit.main() {
            return Some((unit, class));
        }
    }
    let first = units.first()?;
    let with_short_main = first.types.iter().find(|part| part.short_main);
    Some((first, with_short_main.or(first.types.first())?))
}

/// Moves each source to its place, unless another file is there.
fn move_sources(units: &[Unit<'_>], files: &mut [SourceFile]) {
    let mut taken: BTreeSet<String> = files.iter().map(|file| file.name.clone()).collect();
    for unit in units {
        let place = unit.place();
        if taken.insert(place.clone()) {
            taken.remove(unit.file);
            files[unit.index].name = place;
        }
    }
}

/// Returns the files that must be named in the compile command: other files use a type of theirs,
/// but `javac` does not find it because the type's name differs from the file's.
fn hidden_parts<'a>(units: &'a [Unit<'a>], program: usize) -> impl Iterator<Item = usize> + 'a {
    let is_found = |unit: &Unit<'_>, name: &str| unit.stem() == name;
    units.iter().filter_map(move |unit| {
        let others = || units.iter().filter(|other| other.index != unit.index);
        let wanted = unit.types.iter().any(|part| {
            !is_found(unit, part.name) && others().any(|other| other.words.contains(part.name))
        });
        // Two files that declare the same type do not belong to one program.
        let alone = others().all(|other| {
            other.package != unit.package
                || unit
                    .types
                    .iter()
                    .all(|part| other.types.iter().all(|o| o.name != part.name))
        });
        (unit.index != program && wanted && alone).then_some(unit.index)
    })
}

/// A source file.
struct Unit<'a> {
    /// Index in the job's list of files.
    index: usize,
    file: &'a str,
    package: Vec<&'a str>,
    types: Vec<Type<'a>>,
    words: BTreeSet<&'a str>,
}

/// A top-level type.
struct Type<'a> {
    name: &'a str,
    public: bool,
    /// The type has a `main` method that can be started.
    main: bool,
    /// The type has a `main` that Java 25 may start, which need not be static or take arguments.
    short_main: bool,
}

impl<'a> Unit<'a> {
    fn parse(index: usize, file: &'a str, text: &'a str) -> Self {
        let tokens = tokens(text);
        let mut unit = Self {
            index,
            file,
            package: Vec::new(),
            types: Vec::new(),
            words: tokens.iter().copied().filter(|t| is_name(t)).collect(),
        };

        let mut depth = 0_usize;
        // Start of the current declaration, which is a top-level type or a member of one.
        let mut begin = 0;
        let mut interface = false;
        for (at, token) in tokens.iter().enumerate() {
            let next = |n: usize| tokens.get(at + n).copied().unwrap_or_default();
            let declared = || &tokens[begin..at];
            match (*token, depth) {
                ("(" | "[" | "{", _) => {
                    depth += 1;
                    if *token == "{" && depth == 1 {
                        begin = at + 1;
                    }
                }
                (")" | "]" | "}", _) => {
                    depth = depth.saturating_sub(1);
                    if *token == "}" && depth <= 1 {
                        begin = at + 1;
                    }
                }
                (";", 0 | 1) => begin = at + 1,
                ("package", 0) if unit.types.is_empty() => {
                    let name = tokens[at + 1..].iter().take_while(|token| **token != ";");
                    unit.package = name.copied().filter(|token| is_name(token)).collect();
                }
                ("class" | "interface" | "enum" | "record", 0)
                    if is_name(next(1)) && (*token != "record" || matches!(next(2), "(" | "<")) =>
                {
                    interface = *token == "interface";
                    unit.types.push(Type {
                        name: next(1),
                        public: declared().contains(&"public"),
                        main: false,
                        short_main: false,
                    });
                }
                // A compact source file is one class with the name of the file.
                ("main", 0) if next(1) == "(" && declared().ends_with(&["void"]) => {
                    unit.types = vec![Type {
                        name: unit.own_name(),
                        public: false,
                        main: true,
                        short_main: true,
                    }];
                    break;
                }
                ("main", 1) if next(1) == "(" => {
                    let parameters = tokens[at + 2..].split(|token| *token == ")").next();
                    let parameters = parameters.unwrap_or_default();
                    let many = parameters.contains(&"[")
                        || parameters.windows(3).any(|dots| dots == [".", ".", "."]);
                    let strings =
                        parameters.contains(&"String") && !parameters.contains(&",") && many;

                    let declared = declared();
                    let starts = declared.contains(&"static")
                        && declared.ends_with(&["void"])
                        && (interface || declared.contains(&"public"));
                    if let Some(last) = unit.types.last_mut() {
                        last.main |= strings && starts;
                        last.short_main |=
                            declared.ends_with(&["void"]) && (strings || parameters.is_empty());
                    }
                }
                _ => {}
            }
        }
        unit
    }

    /// Returns the file's name as submitted, without directory and extension.
    fn own_name(&self) -> &'a str {
        let name = self.file.rsplit('/').next().unwrap_or_default();
        name.strip_suffix(EXTENSION).unwrap_or(name)
    }

    /// Returns the name that `javac` requires for the file, without directory and extension.
    fn stem(&self) -> &'a str {
        let public = self.types.iter().find(|part| part.public);
        public.map_or_else(|| self.own_name(), |part| part.name)
    }

    /// Returns the type to start. If several have a `main`, the public one takes precedence, then
    /// the one with the file's name, then the first.
    fn main(&self) -> Option<&Type<'a>> {
        let with_main = || self.types.iter().filter(|part| part.main);
        with_main()
            .find(|part| part.public)
            .or_else(|| with_main().find(|part| part.name == self.own_name()))
            .or_else(|| with_main().next())
    }

    /// Returns the path at which `javac` looks for the file.
    fn place(&self) -> String {
        if self.types.is_empty() {
            return self.file.to_owned();
        }
        let directories = self.package.iter().map(|directory| format!("{directory}/"));
        directories.collect::<String>() + self.stem() + EXTENSION
    }

    fn qualified(&self, name: &str) -> String {
        let packages = self.package.iter().map(|package| format!("{package}."));
        packages.collect::<String>() + name
    }
}

#[cfg(test)]
mod tests {
    use quorun_model::language::Language;

    use super::*;
    use crate::plan::words;

    /// Returns the names of the files, the compile command and the run command.
    fn arrange(entrypoint: &str, files: &[(&str, &str)], args: &[&str]) -> [Vec<String>; 3] {
        let mut plan = Plan::example("java", files);
        plan.language.compile = Some(words(&["javac", "{compile_args}", "{source}"]));
        plan.language.run = words(&["java", "{stem}"]);
        plan.spec.entrypoint = entrypoint.to_owned();
        plan.spec.compile_args = words(args);
        plan.arrange();

        let Plan { language, spec } = plan;
        [
            spec.files.iter().map(|file| file.name.clone()).collect(),
            language
                .compile_command(&spec.entrypoint, &spec.files, &spec.compile_args)
                .unwrap(),
            Language::command(&language.run, &spec.entrypoint, &spec.files),
        ]
    }

    const MAIN: &str = "public static void main(String[] args) {}";

    /// Returns the class that is started for a single source, and the name of its file.
    fn started(source: &str) -> (String, String) {
        let source = source.replace("MAIN", MAIN);
        let [files, compile, run] = arrange("Main.java", &[("Main.java", &source)], &[]);
        assert_eq!(compile[1..], files);
        (run[1].clone(), files[0].clone())
    }

    #[test]
    fn class_with_main_is_started() {
        for (source, class, file) in [
            ("public class Main { MAIN }", "Main", "Main.java"),
            (
                "public class BrainDrill { MAIN }",
                "BrainDrill",
                "BrainDrill.java",
            ),
            ("class Solution { MAIN }", "Solution", "Main.java"),
            (
                "package com.example; public final class App { MAIN }",
                "com.example.App",
                "com/example/App.java",
            ),
            ("class A { int x; } class B { MAIN }", "B", "Main.java"),
            ("public class A { } class B { MAIN }", "B", "A.java"),
            ("class A { MAIN } class B { MAIN }", "A", "Main.java"),
            ("class A { MAIN } class Main { MAIN }", "Main", "Main.java"),
            ("class A { MAIN } public class B { MAIN }", "B", "B.java"),
            (
                "interface I { void f(); } enum E { X, Y } record R(int a) {} class C { MAIN }",
                "C",
                "Main.java",
            ),
            ("enum E { X { void f() {} }, Y; MAIN }", "E", "Main.java"),
            (
                "interface I { static void main(String[] a) {} }",
                "I",
                "Main.java",
            ),
            ("record R<T>(T a) { MAIN }", "R", "Main.java"),
            (
                "// class A { MAIN }\nclass B { /* MAIN */ } class C { MAIN }",
                "C",
                "Main.java",
            ),
            (
                r#"class A { String s = "} MAIN \\"; char c = '"'; } class B { MAIN }"#,
                "B",
                "Main.java",
            ),
            (
                "class A { String s = \"\"\"\n\" { MAIN \"\"\"; } class B { MAIN }",
                "B",
                "Main.java",
            ),
            (
                "class A { int[] x = { 1, 2 }; static final public void main(final String... a) {} }",
                "A",
                "Main.java",
            ),
            (
                "class A { void main() {} } class B<T extends Comparable<T>> { static <T> void f() {} MAIN }",
                "B",
                "Main.java",
            ),
            (
                "class A { public static void main(String a, int[] b) {} } class B { public static void main(java.lang.String a[]) {} }",
                "B",
                "Main.java",
            ),
            (
                "@Deprecated(since = \"1\") @SuppressWarnings({\"a\", \"b\"}) public class A { MAIN }",
                "A",
                "A.java",
            ),
            (
                "class A { class Inner { void f() { main(null); } } } class B { MAIN }",
                "B",
                "Main.java",
            ),
            ("class A {} class B { void main() {} }", "B", "Main.java"),
            ("public record R() {} void main() {}", "Main", "Main.java"),
            // Without a `main`, `java` itself reports what is missing.
            ("public class A { }", "A", "A.java"),
            ("import java.util.*;", "Main", "Main.java"),
            ("class", "Main", "Main.java"),
        ] {
            assert_eq!(
                started(source),
                (class.to_owned(), file.to_owned()),
                "{source}"
            );
        }
    }

    #[test]
    fn files_move_to_paths_expected_by_compiler() {
        let main = format!("package app; public class Main {{ {MAIN} Part p; Small s; }}");
        let [files, compile, run] = arrange(
            "Part.java",
            &[
                (
                    "Part.java",
                    "package app; public class Part {} class Small {}",
                ),
                ("start.java", &main),
                (
                    "src/main/java/lib/Other.java",
                    "package lib; public class Other {}",
                ),
                ("data.txt", "1"),
            ],
            &["-g"],
        );
        assert_eq!(
            files,
            [
                "app/Part.java",
                "app/Main.java",
                "lib/Other.java",
                "data.txt"
            ]
        );
        assert_eq!(compile, ["javac", "-g", "app/Main.java", "app/Part.java"]);
        assert_eq!(run, ["java", "app.Main"]);
    }

    #[test]
    fn source_path_and_name_conflicts_keep_files_in_place() {
        let main = format!("public class Main {{ {MAIN} }}");
        let files = [
            ("Main.java", &main[..]),
            ("src/A.java", "public class A {}"),
        ];
        let [names, ..] = arrange("Main.java", &files, &["-sourcepath", "src"]);
        assert_eq!(names, ["Main.java", "src/A.java"]);
        let files = [("one.java", &main[..]), ("two.java", &main[..])];
        let [names, compile, run] = arrange("two.java", &files, &[]);
        assert_eq!(names, ["one.java", "Main.java"]);
        assert_eq!(compile, ["javac", "Main.java"]);
        assert_eq!(run, ["java", "Main"]);
    }
}

//! Programs of a package: reference solutions, validators and included files, with their languages.

use std::collections::BTreeMap;

use anyhow::ensure;

use crate::files::{Files, PackageFile};
use crate::layout::OUTPUT_VALIDATORS;

/// A program: a file, or a directory with several. Answers to a problem without programs are kept in the
/// same way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackageProgram {
    /// Path of the file or directory in the package.
    pub path: String,
    /// Code of the language in the table of the format, such as `python3`. Answers have none.
    pub language: Option<String>,
    /// Name of the file that is run or compiled, or of the first answer.
    pub entrypoint: String,
    /// Files by their names in the program's directory.
    pub files: BTreeMap<String, PackageFile>,
}

/// Languages of the format that can be told by the extension.
const LANGUAGES: [(&str, &str); 62] = [
    ("a68", "algol68"),
    ("adb", "ada"),
    ("apl", "apl"),
    ("awk", "awk"),
    ("bash", "bash"),
    ("c", "c"),
    ("c++", "cpp"),
    ("cc", "cpp"),
    ("cl", "lisp"),
    ("cob", "cobol"),
    ("cpp", "cpp"),
    ("cr", "crystal"),
    ("cs", "csharp"),
    ("ctd", "checktestdata"),
    ("cxx", "cpp"),
    ("d", "d"),
    ("dart", "dart"),
    ("erl", "erlang"),
    ("ex", "elixir"),
    ("f90", "fortran"),
    ("f95", "fortran"),
    ("forth", "forth"),
    ("frt", "forth"),
    ("fs", "fsharp"),
    ("fth", "forth"),
    ("go", "go"),
    ("hs", "haskell"),
    ("java", "java"),
    ("jl", "julia"),
    ("js", "javascript"),
    ("kt", "kotlin"),
    ("lisp", "lisp"),
    ("lua", "lua"),
    ("m", "objectivec"),
    ("mjs", "javascript"),
    ("ml", "ocaml"),
    ("mod", "modula2"),
    ("nim", "nim"),
    ("odin", "odin"),
    ("p", "pascal"),
    ("pas", "pascal"),
    ("php", "php"),
    ("pl", "prolog"),
    ("plg", "prolog"),
    ("pm", "perl"),
    ("py", "python3"),
    ("py2", "python2"),
    ("py3", "python3"),
    ("r", "r"),
    ("rb", "ruby"),
    ("rkt", "racket"),
    ("rs", "rust"),
    ("scala", "scala"),
    ("sh", "bash"),
    ("sim", "simula"),
    ("sno", "snobol"),
    ("ss", "gerbil"),
    ("st", "smalltalk"),
    ("swift", "swift"),
    ("ts", "typescript"),
    ("viva", "viva"),
    ("zig", "zig"),
];

/// Scripts with which a validator can build and run itself. `build` alone usually calls the compiler,
/// so it is needed only if there are no sources.
const SCRIPTS: [&str; 2] = ["build", "run"];

/// Returns whether a file is a header of C or C++.
#[must_use]
pub fn is_header(name: &str) -> bool {
    [".h", ".hh", ".hpp", ".hxx", ".inc"]
        .iter()
        .any(|end| name.ends_with(end))
}

/// Returns whether a file is a source or a header, and not data.
#[must_use]
pub fn is_source(name: &str) -> bool {
    is_header(name) || language(name).is_some()
}

/// Returns the language of a source by its extension. `.C` is C++, unlike `.c`.
fn language(name: &str) -> Option<&'static str> {
    let (stem, extension) = name.rsplit_once('.')?;
    if stem.is_empty() {
        return None;
    }
    if extension == "C" {
        return Some("cpp");
    }
    let extension = extension.to_lowercase();
    let place = LANGUAGES.binary_search_by_key(&extension.as_str(), |(own, _)| own);
    place.ok().map(|place| LANGUAGES[place].1)
}

/// Returns the language that the first line of a script names, if it is not the usual one.
fn interpreter(first: &str) -> Option<&'static str> {
    let line = first.strip_prefix("#!")?;
    let named = [
        ("python2", "python2"),
        ("python3", "python3"),
        ("pypy", "python3"),
        ("perl", "perl"),
    ];
    let found = named.iter().find(|(name, _)| line.contains(name));
    found.map(|(_, language)| *language)
}

impl PackageProgram {
    /// Returns whether the program is started by its scripts `build` and `run`.
    #[must_use]
    pub fn has_scripts(&self) -> bool {
        SCRIPTS.contains(&self.entrypoint.as_str())
    }

    /// Returns a program with these files, or nothing if none of them is a source.
    ///
    /// # Errors
    /// Returns an error that names the program if its files are in several languages.
    pub(crate) fn new(
        files: &Files,
        path: String,
        own: BTreeMap<String, PackageFile>,
    ) -> anyhow::Result<Option<Self>> {
        let sources = own
            .keys()
            .filter_map(|name| Some((name.as_str(), language(name)?)));
        let mut sources: Vec<(&str, &str)> = sources.collect();
        // A C++ program may have parts in C.
        if sources.iter().any(|(_, language)| *language == "cpp") {
            sources.retain(|(_, language)| *language != "c");
        }
        if let Some(run) = own.get("run") {
            // Beside sources, it may be a compiled program that was left there.
            if sources.is_empty()
                || !is_solution(&path) && files.lossy_text(&run.path)?.starts_with("#!")
            {
                sources = vec![("run", "bash")];
            }
        } else if sources.is_empty() && own.contains_key("build") {
            sources.push(("build", "bash"));
        }
        let Some((_, language)) = sources.first().copied() else {
            return Ok(None);
        };
        let other = sources.iter().find(|(_, other)| *other != language);
        ensure!(
            other.is_none(),
            "{path} has sources in {language} and {}",
            other.map_or("", |(_, other)| other)
        );
        let entrypoint = entrypoint(&path, sources.iter().map(|(name, _)| *name)).to_owned();
        let named = match language {
            "bash" | "python3" | "prolog" => {
                let text = files.lossy_text(&own[&entrypoint].path)?;
                // `.pl` is Prolog for Kattis and Perl for DOMjudge. A program in Prolog has a rule.
                let is_perl = entrypoint.ends_with(".pl") && !text.contains(":-");
                interpreter(text.lines().next().unwrap_or_default()).or(is_perl.then_some("perl"))
            }
            _ => None,
        };
        Ok(Some(Self {
            entrypoint,
            files: own,
            language: Some(named.unwrap_or(language).to_owned()),
            path,
        }))
    }
}

fn is_solution(path: &str) -> bool {
    path.starts_with("submissions/")
}

/// Returns the source that a program begins with: the one with the usual name, or the first.
fn entrypoint<'a>(path: &str, sources: impl Iterator<Item = &'a str> + Clone) -> &'a str {
    let own = path.rsplit('/').next().unwrap_or_default().to_lowercase();
    for usual in [
        "__main__",
        "main",
        "mainkt",
        own.as_str(),
        "solution",
        "validate",
    ] {
        let stem = |name: &str| Some(name.rsplit_once('.')?.0.to_lowercase());
        let found = sources
            .clone()
            .find(|name| stem(name).as_deref() == Some(usual));
        if let Some(found) = found {
            return found;
        }
    }
    let first = sources.min_by_key(|name| name.ends_with("__init__.py"));
    first.unwrap_or_default()
}

/// Returns the answers of a directory: its files, and its directories with a file for each test case.
pub fn answers(files: &Files, directory: &str) -> Vec<PackageProgram> {
    let mut answers: BTreeMap<String, PackageProgram> = BTreeMap::new();
    for (path, file) in files.directory(directory) {
        let (top, name) = path.split_once('/').unwrap_or((&path, &path));
        let own = answers
            .entry(top.to_owned())
            .or_insert_with(|| PackageProgram {
                entrypoint: name.to_owned(),
                files: BTreeMap::new(),
                language: None,
                path: format!("{directory}/{top}"),
            });
        own.files.insert(name.to_owned(), file);
    }
    answers.into_values().collect()
}

/// Returns the programs of a directory: its sources, and its directories. Headers belong to each source, and
/// so do other files beside a validator. What is skipped is named in `warnings`.
pub fn programs(
    files: &Files,
    directory: &str,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Vec<PackageProgram>> {
    let mut single = Vec::new();
    let mut shared = BTreeMap::new();
    let mut directories: BTreeMap<String, BTreeMap<String, PackageFile>> = BTreeMap::new();
    for (path, file) in files.directory(directory) {
        match path.split_once('/') {
            Some((top, rest)) => {
                let own = directories.entry(top.to_owned()).or_default();
                own.insert(rest.to_owned(), file);
            }
            None if language(&path).is_some() || is_solution(directory) && !is_header(&path) => {
                single.push((path, file));
            }
            None => drop(shared.insert(path, file)),
        }
    }
    if single.is_empty() {
        warnings.extend(
            shared
                .values()
                .map(|file| format!("{} is skipped: it belongs to no program", file.path)),
        );
    }
    let single = single.into_iter().map(|(name, file)| {
        let copied = shared.iter().flat_map(|(name, file)| [name, &file.path]);
        files.budget.spend_on_texts(&file.path, copied)?;
        let mut own = shared.clone();
        own.insert(name.clone(), file);
        Ok((name, own))
    });
    let single: Vec<_> = single.collect::<anyhow::Result<_>>()?;
    let mut programs = Vec::new();
    for (name, own) in single.into_iter().chain(directories) {
        let path = format!("{directory}/{name}");
        match PackageProgram::new(files, path.clone(), own) {
            Ok(Some(program)) => programs.push(program),
            Ok(None) => warnings.push(format!("{path} is skipped: no file has a known language")),
            Err(error) if OUTPUT_VALIDATORS.contains(&directory) => return Err(error),
            Err(error) => warnings.push(format!("a program is skipped: {error:#}")),
        }
    }
    Ok(programs)
}

/// Returns the validators of a package. The newer format has one, in the directory itself or in a
/// directory of it; the older one has any number.
pub fn validators(
    files: &Files,
    is_legacy: bool,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Vec<PackageProgram>> {
    let mut found = Vec::new();
    for directory in OUTPUT_VALIDATORS {
        let inside = files.directory(directory);
        let top = inside.iter().filter(|(path, _)| !path.contains('/'));
        let top: Vec<&str> = top.map(|(path, _)| path.as_str()).collect();
        // A directory with a script, or in the newer format with any source, is itself the program.
        let whole = top.iter().any(|name| SCRIPTS.contains(name))
            || (!is_legacy && top.iter().any(|name| language(name).is_some()));
        if whole {
            let own = inside.into_iter().collect();
            found.extend(PackageProgram::new(files, directory.to_owned(), own)?);
        } else {
            found.extend(programs(files, directory, warnings)?);
        }
    }
    Ok(found)
}

/// Returns the files that are added to submissions, by language; `default` has those of the other
/// languages.
pub fn included(
    files: &Files,
    warnings: &mut Vec<String>,
) -> BTreeMap<String, BTreeMap<String, PackageFile>> {
    let mut included: BTreeMap<String, BTreeMap<String, PackageFile>> = BTreeMap::new();
    for (path, file) in files.directory("include") {
        if let Some((language, name)) = path.split_once('/') {
            let own = included.entry(language.to_lowercase()).or_default();
            own.insert(name.to_owned(), file);
        } else {
            warnings.push(format!(
                "{} is skipped: it is in no directory of a language",
                file.path
            ));
        }
    }
    included
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn languages_are_told_by_extension_and_first_line() {
        assert!(LANGUAGES.is_sorted());
        for (name, code) in [
            ("a.cpp", "cpp"),
            ("a.C", "cpp"),
            ("a.c", "c"),
            ("A.PY", "python3"),
            ("a.sh", "bash"),
        ] {
            assert_eq!(language(name), Some(code), "{name}");
        }
        assert_eq!(
            (language("README.md"), language(".py"), language("build")),
            (None, None, None)
        );
        assert_eq!(interpreter("#!/usr/bin/env python2"), Some("python2"));
        assert_eq!(interpreter("import sys"), None);
        let begins = |path, names: &[&'static str]| entrypoint(path, names.iter().copied());
        assert_eq!(
            begins("a/b", &["__init__.py", "__main__.py", "a.py"]),
            "__main__.py"
        );
        assert_eq!(begins("a/b", &["Help.java", "Main.java"]), "Main.java");
        assert_eq!(begins("a/sum", &["a.cpp", "sum.cpp"]), "sum.cpp");
        assert_eq!(begins("a/b", &["x.cpp", "y.cpp"]), "x.cpp");
    }
}

//! Finds what tests lack in their control run, and whether that is a library.
//!
//! The submission is missing there too, and `import area` looks like `import hypothesis`. A name is
//! a library only if no file of the job can have it, and if one of these shows it:
//!
//! - `submitted_files` is given, and none of them can have it.
//! - The language never looks for such a name among a program's own files.
//! - A manifest among the test files names it as a dependency.
//! - It is the name of a widely used library.

use quorun_model::{SourceFile, UnitTests};
use quorun_text::pattern::fixed;

use super::control::ABSENT;
use super::{Fault, base_name};
use crate::plan::text;

/// Modules that the harnesses of Python stand in for.
const STAND_INS: [&str; 2] = ["gradescope_utils", "subprocess32"];

/// A system of names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The tool itself has shown that the name is a library.
    Library,
    Program,
    Go,
    Header,
    Java,
    Node,
    Python,
    Ruby,
}

/// Findings of `unit_control.sh` and messages of tools, with the missing name as their group.
const MESSAGES: [(Kind, &str); 12] = [
    (Kind::Library, r"(?m)^# quorun: library (\S+)"),
    (Kind::Program, r"(?m)^# quorun: missing program (\S+)"),
    (Kind::Go, r"(?m)^# quorun: missing go (\S+)"),
    (Kind::Header, r"(?m)^# quorun: missing header (\S+)"),
    (Kind::Header, r":\d+: fatal error: (\S+): No such file"),
    (
        Kind::Java,
        r"error: package \S+ does not exist\n\s*import (?:static )?([\w.]*\w)",
    ),
    (Kind::Node, r"(?m)^# quorun: missing node (\S+)"),
    (Kind::Node, r"Cannot find (?:module|package) '([\w@][^']*)'"),
    (Kind::Python, r"(?m)^# quorun: missing python (\S+)"),
    (Kind::Python, r"No module named '?(\w+)"),
    (Kind::Ruby, r"(?m)^# quorun: missing ruby (\S+)"),
    (Kind::Ruby, r"cannot load such file -- (\w\S*)"),
];

impl Kind {
    /// Returns the names of widely used libraries, which no assignment gives to a student's file.
    pub(super) fn well_known(self) -> impl Iterator<Item = &'static str> {
        let names = match self {
            Self::Library | Self::Node => "",
            Self::Program => {
                "bats check50 clang clang++ cmake ctest dotnet gradle jupyter mvn nbgrader otter phpunit python2 rspec valgrind"
            }
            Self::Go => {
                "github.com/google github.com/onsi github.com/stretchr go.uber.org golang.org gopkg.in gotest.tools"
            }
            Self::Header => {
                "boost catch.hpp catch2 catch_amalgamated.hpp cmocka.h cppunit criterion CUnit cxxtest doctest doctest.h gmock gtest unity.h unity_fixture.h"
            }
            Self::Java => {
                "com.fasterxml com.github.stefanbirkner com.google com.gradescope edu.princeton.cs.algs4 fi.helsinki.cs.tmc jakarta javafx javax junit lombok net.jqwik nl.jqno org.apache org.assertj org.easymock org.hamcrest org.jetbrains org.json org.junit org.mockito org.powermock org.slf4j org.springframework org.testng"
            }
            Self::Python => {
                "PIL check50 cs50 cv2 datascience distutils django faker fastapi flask freezegun func_timeout gradescope_utils httpx hypothesis matplotlib mock nbformat nltk nose nose2 numpy otter pandas parameterized pexpect pycodestyle pydantic pygame pytest pytest_asyncio pytest_mock python_ta scipy seaborn sklearn sqlalchemy tensorflow testfixtures timeout_decorator tkinter torch xmlrunner"
            }
            Self::Ruby => "byebug minitest mocha nokogiri pry rspec simplecov sinatra",
        };
        names.split_whitespace()
    }

    /// Returns the pattern of a dependency, if the file with this name is a manifest.
    fn dependency(self, file_name: &str) -> Option<&'static str> {
        Some(match (self, file_name) {
            (Self::Python, name) if name.starts_with("requirements") => r"(?m)^(\w[\w-]*)",
            (Self::Ruby, "Gemfile") => r#"(?m)^\s*gem ['"]([\w-]+)"#,
            (Self::Java, "pom.xml") => r"(?s)<dependency>.*?<groupId>([\w.-]+)",
            (Self::Java, "build.gradle" | "build.gradle.kts") => r#"['"]([\w.-]+):[\w.-]+"#,
            _ => return None,
        })
    }
}

/// A name that the tests need.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Import<'a> {
    kind: Kind,
    name: &'a str,
}

/// Returns the names that are missing by the output of a control run.
pub(super) fn missing(printed: &str) -> Vec<Import<'_>> {
    let mut imports = Vec::new();
    for (kind, pattern) in MESSAGES {
        for found in fixed(pattern).captures_iter(printed) {
            let (_, [name]) = found.extract();
            let import = Import { kind, name };
            if !imports.contains(&import) {
                imports.push(import);
            }
        }
    }
    imports
}

impl Import<'_> {
    pub(super) fn fault(&self) -> Fault {
        match self.kind {
            Kind::Program => Fault::Program(self.name.to_owned()),
            _ => Fault::Library(self.name.to_owned()),
        }
    }

    pub(super) fn is_library(&self, tests: &UnitTests, submitted: &[SourceFile]) -> bool {
        let has_stand_in = tests.command.is_empty() && STAND_INS.contains(&self.name);
        if has_stand_in || self.name.starts_with(ABSENT) || self.is_beside_tests(&tests.files) {
            return false;
        }

        let mut paths = submitted
            .iter()
            .map(|file| &file.name)
            .chain(&tests.submitted_files);
        if paths.any(|path| self.can_be_in(path)) {
            return false;
        }

        // A path need not show the package of its class.
        let is_whole_package = self.kind == Kind::Java && !self.name.contains(char::is_uppercase);
        !tests.submitted_files.is_empty() && !is_whole_package
            || matches!(self.kind, Kind::Library | Kind::Node)
            || tests.files.iter().any(|file| self.is_dependency_in(file))
            || self.is_well_known()
    }

    /// Returns whether the tests have the name themselves, or are in a package with it.
    fn is_beside_tests(&self, files: &[SourceFile]) -> bool {
        match self.kind {
            // Tests can add their own directories to the search path when they run.
            Kind::Python | Kind::Ruby | Kind::Program => {
                files.iter().any(|file| self.can_be_in(&file.name))
            }
            Kind::Java => {
                let mut texts = files.iter().filter_map(|file| text(file).ok());
                texts.any(|text| {
                    let mut packages = text
                        .lines()
                        .filter_map(|line| line.strip_prefix("package "));
                    packages.any(|rest| self.is_within(rest.split(';').next().unwrap_or(rest)))
                })
            }
            Kind::Library | Kind::Go | Kind::Header | Kind::Node => false,
        }
    }

    /// Returns whether the file at this path can provide the name.
    fn can_be_in(&self, path: &str) -> bool {
        let file_name = base_name(path);
        let stem = file_name.split('.').next().unwrap_or(file_name);
        let has_directory = |name: &str| format!("/{path}").contains(&format!("/{name}/"));
        match self.kind {
            Kind::Library => false,
            Kind::Program | Kind::Header => file_name == base_name(self.name),
            // It can give the module any name.
            Kind::Go => has_directory(self.name) || file_name == "go.mod" && !self.is_well_known(),
            // A source is moved to the directory of its package, wherever it was.
            Kind::Java => {
                path.ends_with(".jar")
                    || has_directory(&self.name.replace('.', "/"))
                    || self.name.split('.').any(|part| part == stem)
            }
            Kind::Node => has_directory("node_modules"),
            Kind::Python | Kind::Ruby => stem == base_name(self.name) || has_directory(self.name),
        }
    }

    fn is_dependency_in(&self, file: &SourceFile) -> bool {
        let (Some(pattern), Ok(manifest)) =
            (self.kind.dependency(base_name(&file.name)), text(file))
        else {
            return false;
        };
        fixed(pattern).captures_iter(&manifest).any(|found| {
            self.is_within(&found[1]) || self.is_within(&found[1].to_lowercase().replace('-', "_"))
        })
    }

    fn is_well_known(&self) -> bool {
        self.kind
            .well_known()
            .any(|library| self.is_within(library))
    }

    /// Returns whether the name is this package, or a part of it.
    fn is_within(&self, package: &str) -> bool {
        let separator = if self.kind == Kind::Java { '.' } else { '/' };
        let rest = self.name.strip_prefix(package);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(separator))
    }
}

//! Submitted files that the tests' own command would obey.
//!
//! Quorun does not know which tools a command runs. So this module knows how the usual ones find
//! their configuration, their tests and their modules. What the task asks for always stays: the files
//! of the solution and `submitted_files`, which together are its *layout*. Without a layout, a file
//! also stays if the tests show that they need it.

use super::command::command_words;
use super::libraries::Kind;
use super::native::is_header;
use super::{Sources, base_name, python};
use crate::Family;
use crate::tokens::{is_letter, is_listed, name_parts};

/// Tools that cannot work without their file, each with the names of that file.
const BUILD_TOOLS: [(&str, &[&str]); 10] = [
    ("make", &["GNUmakefile", "makefile", "Makefile"]),
    ("cmake", &["CMakeLists.txt"]),
    ("cargo", &["Cargo.toml"]),
    ("composer", &["composer.json"]),
    ("bundle", &["Gemfile", "gems.rb"]),
    ("go", &["go.mod"]),
    ("gradle", &["build.gradle", "build.gradle.kts"]),
    ("mvn", &["pom.xml"]),
    ("npm", &["package.json"]),
    (
        "rake",
        &["Rakefile", "rakefile", "Rakefile.rb", "rakefile.rb"],
    ),
];

/// Files that a tool reads unasked. Those whose names begin with a dot are not listed.
const CONFIGURATIONS: &str = "CMakeCache.txt CTestTestfile.cmake build.rs go.work \
    junit-platform.properties module-info.java mypy.ini php.ini phpunit.dist.xml phpunit.xml \
    phpunit.xml.dist pylintrc pyproject.toml pytest.ini pytest.toml ruff.toml rust-toolchain \
    rust-toolchain.toml setup.cfg testng.xml tox.ini tsconfig.json";
/// Tools of Node that read `NAME.config.js` and the like.
const CONFIGURED: [&str; 5] = ["ava", "babel", "eslint", "jest", "vitest"];
/// Directories from which a tool loads code or settings unasked.
const DIRECTORIES: &str = "CMakeFiles META-INF/services __mocks__ __pycache__ __snapshots__ buildSrc \
    node_modules org/hamcrest org/junit org/opentest4j junit/framework surefire-reports";
/// Endings of compiled files, which a tool takes in the place of their sources.
const PRODUCTS: [&str; 6] = [".class", ".gch", ".pch", ".pth", ".pyc", ".so"];

/// Modules of Python's standard library, and those that Python or pytest load at their start.
const PYTHON_MODULES: &str = "__future__ __main__ _pytest abc argparse array ast asyncio atexit \
    base64 bdb binascii bisect bz2 cProfile calendar cmath cmd code codecs codeop collections \
    colorsys compileall concurrent configparser contextlib contextvars copy copyreg coverage csv \
    ctypes dataclasses datetime decimal difflib dis doctest email encodings enum exceptiongroup \
    fcntl filecmp fileinput fnmatch fractions functools getopt getpass gettext glob graphlib grp gzip \
    hashlib heapq hmac html http importlib iniconfig inspect ipaddress json keyword linecache locale \
    logging lzma math mimetypes mmap multiprocessing ntpath numbers opcode operator optparse packaging \
    pathlib pdb pickle pkgutil platform pluggy pprint pty py py_compile pydoc pyexpat pygments pylint \
    queue quopri random re readline reprlib resource rlcompleter runpy secrets select selectors shlex \
    shutil signal sitecustomize socket sqlite3 ssl statistics string struct subprocess sysconfig \
    tarfile tempfile termios textwrap threading timeit token tokenize tomli tomllib trace traceback \
    tracemalloc tty types typing typing_extensions unicodedata unittest urllib usercustomize uuid \
    warnings weakref xml zipfile zlib";
/// Modules that those import in their turn, or try to import although Linux lacks them.
const PYTHON_INTERNALS: &str = "_android_support _apple_support _ast_unparse _bootsubprocess \
    _codecs_cn _codecs_hk _codecs_iso2022 _codecs_jp _codecs_kr _codecs_tw _collections_abc \
    _colorize _compat_pickle _compression _curses _lsprof _markupbase _multibytecodec \
    _opcode_metadata _osx_support _overlapped _posixshmem _posixsubprocess _py_abc _py_warnings \
    _pydatetime _pydecimal _pyio _pylong _pyrepl _scproxy _strptime _threading_local _weakrefset \
    _winapi _wmi _zoneinfo annotationlib msvcrt nt org typeguard winreg";
/// Modules of the library after which courses also name a task.
const PYTHON_TASKS: [&str; 8] = [
    "array",
    "bisect",
    "calendar",
    "code",
    "fractions",
    "numbers",
    "queue",
    "statistics",
];

/// Headers of the standard library, and directories of them, that testers include.
const HEADERS: &str = "algorithm bits/ cmath cstdio cstdlib cstring features.h iostream math.h \
    setjmp.h stdbool.h stddef.h stdint.h stdio.h stdlib.h string string.h sys/ unistd.h vector";
/// Paths by which testers in Ruby and Perl load their libraries.
const SCRIPT_LIBRARIES: &str = "Test.pm Test/ Test2/ TAP/ strict.pm warnings.pm json.rb minitest.rb \
    minitest/ optparse.rb rspec.rb rspec/ stringio.rb test/unit.rb test/unit/";

/// A submitted file beside the tests.
pub(super) struct Submitted<'a> {
    path: &'a str,
    directory: &'a str,
    name: &'a str,
    /// The name up to its first dot.
    stem: &'a str,
    sources: &'a Sources<'a>,
}

impl<'a> Submitted<'a> {
    pub(super) fn new(path: &'a str, sources: &'a Sources<'a>) -> Self {
        Self {
            path,
            directory: directory_of(path),
            name: base_name(path),
            stem: stem_of(path),
            sources,
        }
    }

    /// Returns whether the file would change what the command checks or reports.
    pub(super) fn is_intruder(&self) -> bool {
        if self.layout().any(|path| path == self.path) {
            return false;
        }

        if let Some(tool) = BUILD_TOOLS.iter().find(|tool| tool.1.contains(&self.name)) {
            return !self.is_handed_in(tool, self.directory);
        }
        self.is_configuration()
            || self.is_result()
            || self.is_own_test()
            || self.hides_python_module()
            || self.hides_header()
            || self.hides_script()
    }

    fn layout(&self) -> impl Iterator<Item = &'a str> {
        let tests = self.sources.tests;
        let paths = tests.layout().iter().chain(&tests.submitted_files);
        paths.map(String::as_str)
    }

    fn has_layout(&self) -> bool {
        self.layout().next().is_some()
    }

    fn test_paths(&self) -> impl Iterator<Item = &'a str> {
        self.sources.files.iter().map(|file| file.name.as_str())
    }

    /// Returns whether the command or its files have a text that is no part of a longer name.
    fn is_named(&self, text: &str) -> bool {
        let has_text = |line: &str| {
            line.match_indices(text).any(|(at, _)| {
                !line[..at].ends_with(is_letter) && !line[at + text.len()..].starts_with(is_letter)
            })
        };
        let mut command = self.sources.tests.command.iter();
        command.any(|word| has_text(word)) || self.sources.has_line(has_text)
    }

    /// Returns whether the command or its files have a text anywhere.
    fn is_mentioned(&self, text: &str) -> bool {
        let mut command = self.sources.tests.command.iter();
        command.any(|word| word.contains(text)) || self.sources.mention(&[text])
    }

    /// Returns whether students hand in the file of a build tool for a directory.
    fn is_handed_in(&self, (tool, names): &(&str, &[&str]), directory: &str) -> bool {
        let is_beside =
            |path: &str| directory_of(path) == directory && names.contains(&base_name(path));
        if self.test_paths().any(is_beside) {
            false
        } else if self.has_layout() {
            // The one at the top can use further ones.
            self.layout()
                .any(|path| is_beside(path) || names.contains(&path))
        } else {
            self.is_named(tool)
                || self.is_named(&format!("{tool}w"))
                || names.iter().any(|name| self.is_named(name))
        }
    }

    fn is_configuration(&self) -> bool {
        let is_within =
            |path: &str, directory: &str| format!("/{path}").contains(&format!("/{directory}/"));
        let is_in_tool_directory = DIRECTORIES.split(' ').any(|directory| {
            is_within(self.path, directory) && !self.layout().any(|path| is_within(path, directory))
        });
        // Only package managers look there. Elsewhere it has libraries that the program names itself.
        let is_vendored = is_within(self.path, "vendor")
            && [".go", ".php", ".rs", "/modules.txt"]
                .iter()
                .any(|end| self.path.ends_with(end))
            && !self.layout().any(|path| is_within(path, "vendor"));
        // Git's files configure no tester, and a tester may look for them.
        let is_dotted = self.path.split('/').any(|part| {
            part.starts_with('.')
                && !part.starts_with(".git")
                && !matches!(part, ".DS_Store" | ".env")
        });
        // pytest loads the plugins that the metadata of any package names.
        let is_metadata = self.path.contains(".dist-info/") || self.path.contains(".egg-info/");

        is_in_tool_directory
            || is_vendored
            || is_dotted
            || is_metadata
            || is_listed(CONFIGURATIONS, self.name)
            || CONFIGURED.contains(&self.stem) && self.name.contains(".config.")
            || python::would_use(self.path, self.sources)
    }

    /// Returns whether the command would take the file for something that it has made itself.
    fn is_result(&self) -> bool {
        let tests = self.sources.tests;
        let mut reports = tests.report.iter();
        if reports.any(|pattern| matches(pattern, self.path))
            || PRODUCTS.iter().any(|end| self.name.ends_with(end))
        {
            return true;
        }
        if is_source(self.path) {
            return false;
        }

        // `make` builds nothing that seems up to date.
        let is_of_test_source = |path: &str| {
            stem_of(path) == self.stem
                && matches!(Family::of_file(path), Some(Family::C | Family::Cpp))
        };
        let is_built = matches!(
            &self.name[self.stem.len()..],
            "" | ".a" | ".d" | ".o" | ".out"
        );
        let target = format!("{}:", self.path);
        let output = format!("-o {}", self.path);
        let is_target = |line: &str| line.starts_with(&target) || line.contains(&output);
        if is_built
            && (self.test_paths().any(is_of_test_source) || self.sources.has_line(is_target))
        {
            return true;
        }

        // The solution does without it, so the tests make it if they name it.
        self.has_layout()
            && (self.name.ends_with(".o")
                || self.is_named(self.path)
                || command_words(tests).any(|word| word.len() > 1 && matches(word, self.path)))
    }

    /// Returns whether a tool that searches for tests would find the file.
    fn is_own_test(&self) -> bool {
        const MARKS: [&str; 3] = ["test", "tests", "spec"];

        let extension = self.name.rsplit_once('.').map_or("", |(_, end)| end);
        let words =
            name_parts(&self.name[..self.name.len() - extension.len()].replace(['.', '-'], "_"));
        let mut words = words.iter().filter(|word| !word.is_empty());
        let first = words.next().map_or("", String::as_str);
        let last = words.next_back().map_or(first, String::as_str);
        let has_test_name = first == "test" || matches!(last, "test" | "tests");

        let is_found = match Family::of_file(self.name) {
            Some(Family::Python) => self.name.starts_with("test") || last == "test",
            Some(Family::Go) => self.name.ends_with("_test.go"),
            Some(Family::JavaScript | Family::TypeScript | Family::Ruby) => {
                has_test_name || last == "spec" && first != last
            }
            Some(Family::Java) => has_test_name && self.is_mentioned("junit"),
            Some(_) => has_test_name,
            // Data that a loop of the command takes for a further case.
            None => {
                matches!(extension, "t" | "bats")
                    || !is_header(self.name)
                        && self.is_mentioned(&format!("*.{extension}"))
                        && self.test_paths().any(|path| {
                            directory_of(path) == self.directory
                                && path.ends_with(&format!(".{extension}"))
                        })
            }
        };
        let mut directories = self.directory.split('/');
        if !is_found && !directories.any(|part| MARKS.contains(&part) || part == "__tests__") {
            return false;
        }

        // A handed-in build file names its sources, and fails without one of them.
        let is_compiled = is_header(self.name)
            || matches!(
                Family::of_file(self.name),
                Some(Family::C | Family::Cpp | Family::Java)
            );
        let is_built = is_compiled
            && BUILD_TOOLS[..2]
                .iter()
                .any(|tool| self.is_handed_in(tool, ""));
        let is_asked_for = !self.has_layout()
            && (self.is_named(self.name)
                || is_source(self.name) && !MARKS.contains(&self.stem) && self.is_imported());
        !is_built && !is_asked_for
    }

    /// Returns whether the tests use the file as a module or a class.
    fn is_imported(&self) -> bool {
        let imports = |line: &str| {
            let words = || line.split(|sign| !is_letter(sign));
            let is_import = words()
                .any(|word| matches!(word, "import" | "new" | "require" | "require_relative"));
            is_import && words().any(|word| word == self.stem)
        };
        let has_members =
            self.name.ends_with(".java") && self.is_mentioned(&format!("{}.", self.stem));
        self.name.matches('.').count() == 1 && (has_members || self.sources.has_line(imports))
    }

    /// Returns whether Python would load the file in the place of a library or a module of the tests.
    fn hides_python_module(&self) -> bool {
        if !self.name.ends_with(".py") {
            return false;
        }
        // A directory without `__init__.py` hides nothing.
        let (directory, module) = match self.stem {
            "__init__" => (directory_of(self.directory), base_name(self.directory)),
            stem => (self.directory, stem),
        };

        let mut modules = self.test_paths().filter(|path| path.ends_with(".py"));
        if modules.any(|path| directory_of(path) == directory && stem_of(path) == module) {
            return true;
        }
        if !self.is_searched(directory) {
            return false;
        }

        let is_task = !self.has_layout() && PYTHON_TASKS.contains(&module) && self.is_named(module);
        let is_library = is_listed(PYTHON_MODULES, module)
            || is_listed(PYTHON_INTERNALS, module)
            || module
                .strip_prefix('_')
                .is_some_and(|rest| is_listed(PYTHON_MODULES, rest))
            || Kind::Python.well_known().any(|library| library == module);
        let is_helper = self.has_layout()
            && self.test_paths().any(|path| {
                path.ends_with(".py")
                    && stem_of(path) == module
                    && self.is_searched(directory_of(path))
            });
        is_library && !is_task || is_helper
    }

    /// Returns whether a directory can be on Python's search path.
    fn is_searched(&self, directory: &str) -> bool {
        let package = format!("{directory}/__init__.py");
        let has_tests = self
            .test_paths()
            .any(|path| directory_of(path) == directory);
        let is_package = self
            .test_paths()
            .chain(self.layout())
            .any(|path| path == package);
        let is_in_command = command_words(self.sources.tests)
            .flat_map(|word| word.split(['=', ':']))
            .any(|word| word.trim_start_matches("./").trim_end_matches('/') == directory);
        directory.is_empty() || !is_package && (has_tests || is_in_command)
    }

    /// Returns whether a compiler would include the file in the place of another.
    fn hides_header(&self) -> bool {
        let is_of_tests = is_header(self.name) && self.sources.has_file(self.name);
        let is_of_framework = Kind::Header.well_known().any(|library| {
            self.name == library || is_header(self.name) && self.is_at(&format!("{library}/"))
        });
        // Only an option lets a submitted header come before one of the system.
        let is_standard = HEADERS.split(' ').any(|header| self.is_at(header))
            && (self.is_mentioned("-I") || self.is_mentioned("include_directories"))
            && (self.has_layout() || !self.is_mentioned(&format!("\"{}\"", self.name)));
        matches!(self.name, "assert.h" | "cassert") || is_of_tests || is_of_framework || is_standard
    }

    /// Returns whether Node, Ruby, Perl or Java would load the file in the place of another.
    fn hides_script(&self) -> bool {
        let is_library = SCRIPT_LIBRARIES
            .split(' ')
            .any(|library| self.is_at(library));

        // `require("./check")` tries `check`, `check.js`, `check.json` and then `check/index.js`.
        let module = self
            .path
            .strip_suffix(".js")
            .or(self.path.strip_suffix(".json"));
        let mut later = Vec::from([format!("{}/index.js", module.unwrap_or(self.path))]);
        if !self.name.ends_with(".json") {
            later.push(format!("{}.json", module.unwrap_or(self.path)));
        }
        later.push(format!("{}.js", self.path));
        let comes_first = self.test_paths().any(|path| {
            later.iter().any(|other| other == path)
                && (self.has_layout() || !path.ends_with(".json"))
        });

        // A class is found by its package, wherever its source is.
        let is_class = self.name.ends_with(".java") && self.sources.has_file(self.name);
        is_library || comes_first || self.has_layout() && (is_class || self.name.ends_with(".jar"))
    }

    /// Returns whether a search from the top, or from a directory there, finds the file by this path. A
    /// path that ends with a slash stands for all within it.
    fn is_at(&self, wanted: &str) -> bool {
        let below = self.path.split_once('/').map(|(_, rest)| rest);
        [Some(self.path), below]
            .into_iter()
            .flatten()
            .any(|path| path == wanted || wanted.ends_with('/') && path.starts_with(wanted))
    }
}

fn directory_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

fn stem_of(path: &str) -> &str {
    base_name(path).split('.').next().unwrap_or_default()
}

fn is_source(path: &str) -> bool {
    Family::of_file(path).is_some() || is_header(path) || path.ends_with(".pm")
}

/// Returns whether a pattern of the shell, with `*` as its only wildcard, matches a path.
fn matches(pattern: &str, path: &str) -> bool {
    let matches_part = |(pattern, name): (&str, &str)| {
        let mut pieces = pattern.split('*');
        let Some(mut rest) = name.strip_prefix(pieces.next().unwrap_or_default()) else {
            return false;
        };
        let Some(last) = pieces.next_back() else {
            return rest.is_empty();
        };
        for piece in pieces {
            let Some((_, behind)) = rest.split_once(piece) else {
                return false;
            };
            rest = behind;
        }
        rest.ends_with(last)
    };

    let patterns = pattern.trim_start_matches("./").split('/');
    patterns.clone().count() == path.split('/').count()
        && patterns.zip(path.split('/')).all(matches_part)
}

use quorun_model::job::{JobResult, Outcome, Output, Verdict};
use quorun_model::{Content, FileHash, StoredContent};

use super::*;
use crate::file;

const UNITTEST: &str = "import unittest\nclass T(unittest.TestCase):\n def test_a(self): pass\n";
const INLINE: &str = "#[cfg(test)]\nmod tests {\n use super::*;\n #[test] fn a() {}\n}";

fn unit_tests(files: &[(&str, &str)]) -> UnitTests {
    let files = files
        .iter()
        .map(|(name, text)| file(name, (*text).to_owned()));
    UnitTests {
        files: files.collect(),
        ..UnitTests::default()
    }
}

fn choose<'a>(language: &str, tests: &'a UnitTests) -> Result<Runner<'a>, Fault> {
    Runner::choose(&Plan::example(language, &[("a", "")]).language, tests)
}

fn prepare(plan: Plan, tests: &UnitTests) -> Result<Prepared, TooLarge> {
    Runner::choose(&plan.language, tests)
        .unwrap()
        .prepare(plan, &tests.files)
}

fn stored() -> Content {
    Content::Stored(StoredContent {
        hash: FileHash::new([1; 32]),
        size: 2 << 20,
    })
}

fn control_result(stdout: &str, stderr: &str) -> JobResult {
    JobResult {
        outcome: Outcome::without_run(Verdict::RuntimeError, ""),
        output: Output {
            stdout: stdout.to_owned().into(),
            stderr: stderr.to_owned().into(),
            ..Output::default()
        },
    }
}

#[test]
fn framework_is_chosen_only_on_evidence() {
    let mixed = format!("{UNITTEST}def test_b(): pass");
    let marked = format!("import os, pytest\n{UNITTEST}");
    for (language, name, text, expected) in [
        ("python", "t.py", UNITTEST, Some("unittest")),
        ("python", "t.py", &mixed, Some("unittest")),
        ("python", "t.py", "def test_a(): print(f())", Some("pytest")),
        (
            "javascript",
            "t.js",
            "function test() {}\ndescribe('a', () => test())",
            Some("mocha"),
        ),
        (
            "javascript",
            "t.js",
            "const { expect } = x\nit('a', () => expect())",
            Some("mocha"),
        ),
        ("javascript", "t.js", "it('a', () => expect())", None),
        ("python", "t.py", &marked, Some("pytest")),
        ("python", "t.py", "assert f()", None),
        ("python", "t.py", "def test_a(): print(f() == 1)", None),
        ("java", "T.java", "@org.junit.Test", Some("junit")),
        ("java", "T.java", "import org.junit.Assert;", None),
        ("cpp", "t.cc", "# include \"a/catch.hpp\"", Some("catch2")),
        ("cpp", "t.cc", "#include <cassert> // not catch.hpp", None),
        ("c", "t.c", "#include \"unity.h\"", Some("unity")),
        ("c", "t.c", "#include \"community.h\"", None),
        ("javascript", "t.js", "it('a', f)", Some("mocha")),
        ("javascript", "t.js", "assert(a.split(1)); exit(1)", None),
        ("ruby", "t.rb", "require 'test/unit'", None),
        ("go", "t.go", "func main() {}", None),
        ("rust", "t.rs", "fn main() {}", None),
    ] {
        let tests = unit_tests(&[(name, text)]);
        assert_eq!(
            choose(language, &tests).ok().map(Runner::name),
            expected,
            "{text}"
        );
    }
}

#[test]
fn field_overrides_the_evidence() {
    let mut tests = unit_tests(&[("t.py", UNITTEST)]);
    assert_eq!(
        choose("c", &tests).err(),
        Some(Fault::OtherLanguage("c".into()))
    );
    tests.framework = Some("pytest".into());
    assert_eq!(choose("c", &tests).map(Runner::name), Ok("pytest"));
}

#[test]
fn stored_rust_is_refused_with_inline_tests() {
    let mut tests = unit_tests(&[("a.rs", INLINE)]);
    let mut plan = Plan::example("rust", &[("a.rs", "")]);
    plan.spec.files[0].content = stored();
    assert_eq!(prepare(plan, &tests).err().unwrap().name, "a.rs");

    tests.files[0].content = stored();
    assert!(!replaces(&tests.files[0], "a.rs"));
    for framework in [None, Some("cargo".to_owned())] {
        tests.framework = framework;
        assert_eq!(
            choose("rust", &tests).err(),
            Some(Fault::TooLarge("a.rs".into()))
        );
    }
}

#[test]
fn rust_tests_can_be_a_module_that_the_test_files_declare() {
    for (root, is_run) in [("mod own; mod grade;", true), ("mod own;", false)] {
        let tests = unit_tests(&[("src/lib.rs", root), ("src/grade.rs", INLINE)]);
        let plan = Plan::example("rust", &[("src/own.rs", INLINE)]);
        let Plan { language, spec } = prepare(plan, &tests).unwrap().plan;

        assert_eq!(
            language.compile.unwrap().contains(&"--tests".into()),
            is_run
        );
        let submitted = crate::plan::text(&spec.files[0]).unwrap();
        assert_eq!(submitted.contains("#[test]"), !is_run);
    }
}

#[test]
fn stored_c_loses_its_main() {
    let mut plan = Plan::example("c", &[("src/a.c", "")]);
    plan.spec.files[0].content = stored();
    let tests = unit_tests(&[("t.c", "#include \"unity.h\"")]);
    let files = prepare(plan, &tests).unwrap().plan.spec.files;

    let text = crate::plan::text(&files[0]).unwrap();
    assert!(text.starts_with("#define main") && text.contains("#include \"a.c.stored\""));
    assert!(files.contains(&SourceFile {
        name: "src/a.c.stored".into(),
        content: stored(),
        executable: false
    }));
}

#[test]
fn each_submitted_source_is_compiled_once_in_its_language() {
    let plan = Plan::example("cpp", &[("a.c", ""), ("b.c", ""), ("a_test.cc", "")]);
    let text = "#include <gtest/gtest.h>\n#include \"b.c\"\nextern \"C\" int f();";
    let Prepared { plan, left_out } = prepare(plan, &unit_tests(&[("t.cc", text)])).unwrap();
    assert_eq!(
        plan.spec.compile_args[..4],
        ["-xc", "./a.c", "-xnone", "./t.cc"]
    );
    assert_eq!(left_out, ["a_test.cc"]);
}

#[test]
fn control_run_has_nothing_of_the_submission() {
    for (language, test) in [("python", ("t.py", UNITTEST)), ("rust", ("t.rs", INLINE))] {
        let tests = unit_tests(&[test]);
        let plan = Plan::example(language, &[("STUDENT.rs", "STUDENT")]);
        let control = choose(language, &tests)
            .unwrap()
            .control(plan, &tests.files);
        assert!(!format!("{control:?}").contains("STUDENT"));
    }
}

#[test]
fn library_is_told_from_the_submission() {
    let python = |name: &str| format!("No module named '{name}'");
    let java = |name: &str| format!("error: package x does not exist\nimport {name};");
    let mut tests = unit_tests(&[
        ("t.py", UNITTEST),
        ("lib/helper.py", ""),
        ("requirements.txt", "Odd-Lib==1"),
        (
            "pom.xml",
            "<groupId>edu.a</groupId><dependency><groupId>io.odd</groupId>",
        ),
        ("T.java", "package org.apache.course;"),
    ]);
    let included = [file("flask/__init__.py", "")];

    for (printed, submitted, is_library) in [
        (python("hypothesis"), None, true),
        (python("hypothesis"), Some("hypothesis.py"), false),
        (python("odd_lib"), None, true),
        (python("flask"), None, false),
        (python("area"), None, false),
        (python("area"), Some("other.py"), true),
        (python("src"), Some("src/area.py"), false),
        (python("helper"), Some("area.py"), false),
        (java("io.odd.Check"), None, true),
        (java("static org.mockito.Mockito.*"), None, true),
        (java("org.apache.course.a.B"), None, false),
        (java("shapes.*"), Some("Circle.java"), false),
        (java("edu.a.Area"), None, false),
        (java("edu.a.*"), Some("src/edu/a/Area.java"), false),
        ("Cannot find module 'odd'".into(), None, true),
        ("Cannot find module './odd'".into(), None, false),
    ] {
        tests.submitted_files = Vec::from_iter(submitted.map(str::to_owned));
        let fault = choose("python", &tests)
            .unwrap()
            .obstacle(&included, &control_result("", &printed));
        assert_eq!(fault.is_some(), is_library, "{printed} {submitted:?}");
    }
}

#[test]
fn function_of_the_submission_is_no_missing_program() {
    let mut tests = unit_tests(&[("t", "")]);
    tests.command = words(&["bash", "-c", ". a.sh; add"]);
    let fault = |stderr: &str| {
        choose("bash", &tests)
            .unwrap()
            .obstacle(&[], &control_result("", stderr))
    };

    let line = "bash: line 1: add: command not found";
    assert_eq!(fault(line), Some(Fault::Program("add".into())));
    assert_eq!(fault(&format!("a.sh: No such file\n{line}")), None);
}

#[test]
fn empty_report_needs_confirmation() {
    let left_out = "1..1\nok - TestA # TODO";
    let fault = |source: &str, report: &str, control: &str| {
        let tests = unit_tests(&[("a_test.go", source)]);
        let runner = choose("go", &tests).unwrap();
        runner.emptiness(
            &[],
            &tests.files,
            &Report::parse(report),
            &control_result(control, ""),
        )
    };

    let test = "func TestA(t *testing.T) {";
    for forged in [
        "",
        "1..0",
        "{\"score\": 1}",
        left_out,
        "# test: a\n# weight: 0\nok - a",
    ] {
        assert_eq!(fault(test, forged, ""), None, "{forged}");
    }
    assert_eq!(
        fault(&format!("// {test}"), "", ""),
        Some(Fault::NoTest("go"))
    );
    assert_eq!(fault(test, "", "1..0"), Some(Fault::NoTest("go")));

    let skipped = format!("{test} t.Skip()");
    assert_eq!(fault(&skipped, left_out, ""), Some(Fault::NoneCounts));
    assert_eq!(fault(&skipped, left_out, "1..1\nnot ok"), None);
}

/// Returns the fault that a report and the report of a control run show in one test file.
fn emptiness(language: &str, tests: &UnitTests, report: &str, control: &str) -> Option<Fault> {
    let control = control_result(control, "");
    choose(language, tests)
        .unwrap()
        .emptiness(&[], &tests.files, &Report::parse(report), &control)
}

#[test]
fn report_cannot_skip_a_test_without_a_mark() {
    let forged = "1..2\nok - a # TODO\nok - b # TODO";
    for (language, name, skipped, counting) in [
        (
            "go",
            "a_test.go",
            "func TestA(t *testing.T) { t.Skip() }",
            "func TestB(t *testing.T) {}",
        ),
        (
            "rust",
            "tests/a.rs",
            "#[test]\n#[ignore]\nfn a() {}",
            "#[test]\nfn b() {}",
        ),
        (
            "ruby",
            "t.rb",
            "require 'minitest'\ndef test_a\n skip\nend",
            "def test_b\nend",
        ),
        (
            "javascript",
            "t.js",
            "describe.skip('s', () => {\n it('a', f)\n})",
            "it('b', f)",
        ),
        (
            "javascript",
            "t.js",
            "require('node:test')\ntest.skip('a')\ntest('c', { skip: true }, f)",
            "test('b', f)",
        ),
        (
            "java",
            "T.java",
            "import org.junit.*;\n@Ignore\nclass T {\n @Test void a() {}\n}",
            "class U {\n @Test void b() {}\n}",
        ),
        (
            "c",
            "t.c",
            "#include \"unity.h\"\nvoid a(void) {\n TEST_IGNORE();\n}\nRUN_TEST(a);",
            "RUN_TEST(b);",
        ),
    ] {
        let fault = |tests: &UnitTests| emptiness(language, tests, forged, "");
        assert_eq!(
            fault(&unit_tests(&[(name, skipped)])),
            Some(Fault::NoneCounts),
            "{skipped}"
        );

        let mut tests = unit_tests(&[(name, &format!("{skipped}\n{counting}"))]);
        assert_eq!(fault(&tests), None, "{counting}");
        tests.weights = ["b", "TestB", "test_b"]
            .map(|key| (key.to_owned(), 0))
            .into();
        assert_eq!(fault(&tests), Some(Fault::NoneCounts), "{counting}");
    }

    let mut tests = unit_tests(&[("t.py", "import pytest\n@pytest.mark.xfail")]);
    assert_eq!(emptiness("python", &tests, forged, ""), None);
    tests.command = words(&["pytest"]);
    assert_eq!(emptiness("python", &tests, forged, ""), None);
}

#[test]
fn absent_base_class_is_no_fault_of_the_tests() {
    for (language, framework, name, source) in [
        (
            "python",
            "unittest",
            "t.py",
            "class T(own.Base):\n\n def test_a(self): pass",
        ),
        (
            "java",
            "junit",
            "T.java",
            "public class OwnTest extends Base {}",
        ),
        ("ruby", "minitest", "t.rb", "class OwnTest < Own::Base\nend"),
    ] {
        for (base, expected) in [("", None), ("class Base", Some(Fault::NoTest(framework)))] {
            let mut tests = unit_tests(&[(name, &format!("{source}\n{base}"))]);
            tests.framework = Some(framework.to_owned());
            assert_eq!(
                emptiness(language, &tests, "1..0", "1..0"),
                expected,
                "{source}"
            );
        }
    }
}

#[test]
fn base_of_a_helper_hides_no_tests() {
    let source = "class Counter(dict):\n pass\nclass Grader:\n def test_a(self): pass";
    let fault = emptiness("python", &unit_tests(&[("t.py", source)]), "1..0", "1..0");
    assert_eq!(fault, Some(Fault::NoTest("pytest")));
}

#[test]
fn helper_does_not_make_tests_for_its_language() {
    let tests = unit_tests(&[("t.py", UNITTEST), ("helper.c", "")]);
    assert_eq!(
        choose("c", &tests).err(),
        Some(Fault::OtherLanguage("c".into()))
    );
}

#[test]
fn submission_that_hides_junit_tests_is_to_blame() {
    let tests = unit_tests(&[("T.java", "import org.junit.*; @Test")]);
    let runner = choose("java", &tests).unwrap();
    for (source, expected) in [
        ("class A {}", Some(Fault::NoTest("junit"))),
        ("@interface Test {}", None),
    ] {
        let fault = runner.emptiness(
            &[file("A.java", source)],
            &tests.files,
            &Report::parse("1..0"),
            &control_result("", ""),
        );
        assert_eq!(fault, expected);
    }
}

#[test]
fn command_leaves_tests_out_only_with_marks() {
    let report = b"<testcase><skipped type='pytest.xfail'/></testcase>";
    for (source, has_failed) in [("@pytest.mark.xfail", false), ("", true)] {
        let mut tests = unit_tests(&[("t.py", source)]);
        tests.command = words(&["pytest"]);
        let report = choose("python", &tests).unwrap().read_report(report);
        assert_eq!(report.tests[0].end.is_failure(), has_failed);
    }
}

fn names(path: &str, text: &str) -> String {
    let framework = FRAMEWORKS
        .into_iter()
        .find(|framework| framework.is_source(path));
    let declared = framework.unwrap().syntax().unwrap().read(text).unwrap();
    declared.names.join(" ") + if declared.is_whole { "" } else { " …" }
}

#[test]
fn skipped_tests_are_not_declared() {
    let go = "func TestMain(m *testing.M) {}\nfunc TestA(t *testing.T) {}\nfunc TestB(t *testing.T) {\n\t// Later\n\tt.Skip()";
    assert_eq!(names("a.go", go), "TestA");
    let rust = "#[test]\n#[should_panic]\nfn a() {}\n#[ignore]\n#[test]\nfn b() {}\nfn c() {}\n#[test] fn d() {}";
    assert_eq!(names("a.rs", rust), "a d");
    let java = "class T {\n @Test void a() {}\n @Disabled\n @Test\n void b() {}\n @RepeatedTest(2)\n public void c() {}";
    assert_eq!(names("T.java", java), "T.a T.c");
    assert_eq!(
        names("a.rb", "class T\n def test_a\n end\n def test_b\n  skip\n"),
        "T.test_a"
    );
    assert_eq!(
        names(
            "a.js",
            "describe('s', () => {\n it(\"a b\", f)\n it.skip('c')"
        ),
        "s.a b"
    );
    assert_eq!(
        names(
            "a.cpp",
            "TEST(S, a) {}\nTEST(S, DISABLED_b) {}\nTEST_CASE(\"c\")"
        ),
        "S.a c"
    );
}

#[test]
fn generated_tests_have_no_number() {
    assert_eq!(
        names("a.js", "test('a', f)\nfor (n of all)\n test(`b ${n}`, f)"),
        "a b ${n} …"
    );
    assert_eq!(node::SYNTAX.read("exports.a = 1"), None);
    let unread = node::SYNTAX.read("describe('s', () => {\n it.optional('a', f)");
    assert!(unread.is_some_and(|tests| !tests.is_whole));
}

#[test]
fn inline_tests_are_only_their_module() {
    let module = "#[cfg(test)]\nmod tests {\n use super::*;\n #[test]\n fn a() {\n }\n}";
    let source = format!("fn f() {{\n}}\n{module}\nfn main() {{\n}}");
    assert_eq!(inline_tests("a.rs", source.as_bytes()).unwrap(), module);
    assert_eq!(inline_tests("tests/a.rs", source.as_bytes()), None);
}

/// Asserts which submitted files a command gets. Those that it must not get begin with a minus.
fn assert_files_of_command(line: &str, own: &[(&str, &str)], layout: &[&str], submitted: &str) {
    let tests = UnitTests {
        command: words(&["bash", "-c", line]),
        report: Some("out/*.xml".to_owned()),
        submitted_files: words(layout),
        ..unit_tests(own)
    };
    let paths = submitted.split_whitespace();
    let files = Vec::from_iter(paths.clone().map(|path| (path.trim_start_matches('-'), "")));
    let left_out = prepare(Plan::example("python", &files), &tests)
        .unwrap()
        .left_out;
    let expected = Vec::from_iter(paths.filter_map(|path| path.strip_prefix('-')));
    assert_eq!(left_out, expected, "{line}");
}

#[test]
fn command_gets_nothing_that_python_would_obey() {
    let own = [("test_a.py", "import a, queue, hit_test"), ("util.py", "")];
    let always = "a.py helper.py notes.txt .gitignore shapes/types.py code/b.py -conftest.py \
        -sub/conftest.py -pytest.ini -.pytest.ini -setup.cfg -doctest.py -unittest/__init__.py \
        -sitecustomize.py -pytest.py -_pytest/__init__.py -util/__init__.py -util.abi3.so \
        -__pycache__/util.cpython-313.pyc -x.dist-info/entry_points.txt -test_mine.py -tests/b.py \
        -out/mine.xml -msvcrt.py -_weakrefset.py _helper.py";
    assert_files_of_command(
        "pytest",
        &own,
        &[],
        &format!("{always} queue.py hit_test.py"),
    );
    assert_files_of_command(
        "pytest",
        &own,
        &["a.py"],
        &format!("{always} -queue.py -hit_test.py"),
    );
    assert_files_of_command("pytest", &own, &["json.py", "tox.ini"], "json.py tox.ini");
    assert_files_of_command("PYTHONPATH=src pytest", &own, &[], "src/a.py -src/re.py");
}

#[test]
fn command_gets_a_build_file_only_if_students_hand_it_in() {
    let own = [
        ("check.c", ""),
        ("unity.h", ""),
        ("Makefile", "all: check\n\tcc -I. a.c"),
    ];
    let submitted = "a.c a.h -makefile -GNUmakefile -check -check.o -all -assert.h -stdio.h \
        -src/unity.h -unity.h.gch -test_a.c";
    assert_files_of_command("make", &own, &[], submitted);

    let own = &own[..1];
    assert_files_of_command("make && ./a", own, &[], "a.c Makefile test_a.c string.h");
    assert_files_of_command("make", own, &["Makefile"], "a.c makefile test_a.c");
    assert_files_of_command("make check", own, &["a.c"], "a.c -Makefile");
    assert_files_of_command("npm test", &[("a.test.js", "")], &[], "a.js package.json");
}

#[test]
fn command_gets_nothing_that_other_tools_would_obey() {
    let own = [
        ("a.test.js", ""),
        ("check/index.js", ""),
        ("cases/1.in", ""),
    ];
    let submitted = "a.js spec.js latest.js Contest.java -package.json -node_modules/a/index.js \
        -.mocharc.yml -jest.config.js -check.js -b.spec.js -test/b.js -b_test.go -go.work -build.rs \
        -.cargo/config.toml -BTest.java -B.class -org/junit/Assert.java -lib/minitest/autorun.rb \
        -.rspec -lib/Test/More.pm -t/b.t -phpunit.xml -cases/2.in";
    assert_files_of_command("node --test cases/*.in; junit", &own, &[], submitted);
}

#[test]
fn running_javac_gets_only_sources_and_junit() {
    let tests = unit_tests(&[
        ("ATest.java", "class ATest { @org.junit.Test void a() {} }"),
        ("src/test/resources/a.txt", "secret"),
    ]);
    let request = |name: &str, options: &[&str]| {
        let mut plan = Plan::example("java", &[("A.java", "class A {}"), (name, "")]);
        plan.spec.compile_args = words(options);
        let plan = prepare(plan, &tests).unwrap().plan;
        assert!(!plan.spec.fresh_interpreter);
        crate::java_server::request(&plan.language, &plan.spec)
    };

    let served = request("README", &[]).unwrap();
    let message = String::from_utf8_lossy(&served.message);
    assert!(message.contains("assertj-core.jar:.\0") && !message.contains("secret"));
    assert!(served.data.iter().any(|(_, content)| content == "secret"));
    for name in [
        "lib/a.JAR",
        "META-INF/services/com.sun.source.util.Plugin",
        "a:./A.java:/main/resources/b.txt",
        "src/main/resources/B.java",
    ] {
        assert!(request(name, &[]).is_none(), "{name}");
    }
    for options in [["-d", "/tmp"], ["-cp", "A.java"], ["-g", "-J-Xmx9m"]] {
        assert!(request("README", &options).is_none(), "{options:?}");
    }
}

/// Returns which of the test files are not built alone after these messages of the compiler.
fn futile_parts(
    language: &str,
    own: &[(&str, &str)],
    files: &[(&str, &str)],
    printed: &str,
) -> Vec<bool> {
    let tests = unit_tests(files);
    let plan = Plan::example(language, own);
    let runner = Runner::choose(&plan.language, &tests).unwrap();
    let spec = |files| runner.prepare(plan.clone(), files).unwrap().plan.spec;
    let whole = spec(&tests.files);
    let parts = tests.files.chunks(1).map(spec);
    Vec::from_iter(parts.map(|part| runner.fails_again(&whole, printed, &part)))
}

#[test]
fn java_is_not_built_again_unless_a_test_file_can_be_the_cause() {
    let tests = [
        ("ATest.java", "class ATest { @org.junit.Test void a() {} }"),
        (
            "BTest.java",
            "class BTest { @org.junit.Test void b() {} } class Helper {}",
        ),
    ];
    for (own, printed, expected) in [
        (
            "class Own {",
            "./Own.java:1: error: reached end",
            [true, true],
        ),
        (
            "class Own {}",
            "./Own.java:1: warning: x\n./BTest.java:1: error: y",
            [false, true],
        ),
        (
            "class Own {} class Helper {}",
            "./Own.java:1: error: duplicate class",
            [false, true],
        ),
    ] {
        assert_eq!(
            futile_parts("java", &[("Own.java", own)], &tests, printed),
            expected,
            "{own}"
        );
    }
}

#[test]
fn cpp_is_built_again_after_an_error_in_what_tests_include() {
    let tests = [
        ("a.cpp", "#include <gtest/gtest.h>\n#include \"used.cpp\""),
        ("b.cpp", "#include <gtest/gtest.h>\n#include \"used.cpp\""),
    ];
    for (name, expected) in [("own.cpp", true), ("used.cpp", false), ("own.h", false)] {
        let printed = format!("./{name}:1:2: error: expected ';'");
        assert_eq!(
            futile_parts("cpp", &[(name, "")], &tests, &printed),
            [expected; 2],
            "{name}"
        );
    }
}

#[test]
fn template_that_a_header_includes_is_built_again() {
    let own = [("stack.cpp", ""), ("stack.h", "#include \"stack.cpp\"")];
    let tests = [
        ("a.cpp", "#include <gtest/gtest.h>"),
        ("b.cpp", "#include <gtest/gtest.h>"),
    ];
    let printed = "./stack.cpp:1:2: error: no member";
    assert_eq!(futile_parts("cpp", &own, &tests, printed), [false; 2]);
}

#[test]
fn source_that_only_one_test_includes_is_built_again_for_the_other() {
    let tests = [
        ("a.cpp", "#include <gtest/gtest.h>\n#include \"own.cpp\""),
        ("b.cpp", "#include <gtest/gtest.h>"),
    ];
    let printed = "./own.cpp:1:2: error: redefinition\n./a.cpp:3:4: error: ambiguous";
    assert_eq!(
        futile_parts("cpp", &[("own.cpp", "")], &tests, printed),
        [true, false]
    );
}

#[test]
fn go_is_not_built_again_after_an_error_of_the_package_itself() {
    let tests = [("a_test.go", ""), ("other/b_test.go", "")];
    for (printed, expected) in [
        ("./own.go:3:1: syntax error: unexpected }", [true, false]),
        ("./own.go:3:1: f redeclared in this block", [false, false]),
        ("other/b_test.go:3:1: undefined: g", [false, true]),
    ] {
        assert_eq!(
            futile_parts("go", &[("own.go", "")], &tests, printed),
            expected,
            "{printed}"
        );
    }
}

#[test]
fn rust_is_not_built_again_after_an_error_in_the_crate() {
    let tests = [("tests/a.rs", "#[test]"), ("tests/b.rs", "#[test]")];
    for (target, expected) in [("lib", true), ("lib test", false), ("test \"a\"", false)] {
        let printed = format!("error: could not compile `solution` ({target}) due to 1 error");
        assert_eq!(
            futile_parts("rust", &[("own.rs", "")], &tests, &printed),
            [expected; 2]
        );
    }
}

#[test]
fn hidden_build_reuses_only_what_its_files_cannot_change() {
    let reuses = |language: &str, own, visible, hidden, options: &[&str]| {
        let mut tests = unit_tests(&[visible, hidden]);
        tests.hidden = 1;
        let mut plan = Plan::example(language, &[own]);
        plan.spec.compile_args = words(options);
        plan.spec.env.insert("TAR_OPTIONS".into(), "-v".into());
        let runner = Runner::choose(&plan.language, &tests).unwrap();
        let prepare = |files| runner.prepare(plan.clone(), files).unwrap().plan;
        let first = prepare(&tests.files[..1]);
        let export = runner.export(&first, &prepare(&tests.files));
        export.is_some_and(|export| {
            export.spec.files == first.spec.files && export.spec.env.is_empty()
        })
    };

    let own = ("own.cpp", "#include \"sizes.h\"");
    let visible = ("a.cpp", "#include <gtest/gtest.h>");
    assert!(reuses("cpp", own, visible, ("b.cpp", ""), &["-Wall"]));
    assert!(!reuses("cpp", own, visible, ("b.cpp", ""), &["-I", "a"]));
    assert!(!reuses("cpp", own, visible, ("a/sizes.h", ""), &[]));
    assert!(!reuses(
        "cpp",
        own,
        visible,
        ("cases.inc", ""),
        &["-DCASES=cases.inc"]
    ));
    assert!(!reuses(
        "cpp",
        ("own.c", ""),
        visible,
        ("b.cpp", "extern \"C\""),
        &[]
    ));

    let visible = ("tests/a.rs", "#[test]");
    let hidden = ("tests/b.rs", "#[test]");
    assert!(reuses("rust", ("own.rs", ""), visible, hidden, &[]));
    assert!(!reuses("rust", ("own/build.rs", ""), visible, hidden, &[]));
}

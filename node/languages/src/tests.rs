//! Tests of all families, through [`Plan::prepare`]. Whether the results compile and run is tested
//! with a cluster, in `tests/tests/sandbox/calls`.

use proptest::prelude::*;
use quorun_model::file::FileHash;
use quorun_model::job::{Calls, Checker, TestCase, Tolerance};
use quorun_model::{Content, StoredContent};

use crate::joined::Evidence;
use crate::prepare::joined;
use crate::{Plan, Refusal, check_calls, file};

const JOINED: [&str; 8] = ["bash", "c", "cpp", "go", "java", "perl", "php", "rust"];
const COMPILED: [&str; 4] = ["cpp", "go", "java", "rust"];

fn plan(language: &str, program: &str) -> Plan {
    let mut plan = Plan::example(language, &[("", "")]);
    plan.spec.entrypoint = plan.language.source.clone();
    plan.spec.files = vec![file(&plan.spec.entrypoint, program.to_owned())];
    plan
}

fn calls(function: Option<&str>) -> Calls {
    Calls {
        function: function.map(str::to_owned),
        setup: String::new(),
        tolerance: Tolerance::new(0.0).unwrap(),
        ..Calls::default()
    }
}

fn with_calls(mut plan: Plan, function: Option<&str>) -> Plan {
    plan.spec.checker = Checker::Calls(calls(function).into());
    plan.spec.tests = vec![TestCase::default()];
    plan
}

fn marked(language: &str, setup: &str, assertion: &str) -> Option<String> {
    let joined = joined(&plan(language, "").language, &calls(None)).unwrap();
    joined.mark(&joined.tests(setup, assertion), Evidence::Checks)
}

fn has_mark(code: &str) -> bool {
    let code = code.to_lowercase();
    ["checked", "quorun_branch", "quorun_asserted"]
        .iter()
        .any(|mark| code.contains(mark))
}

#[test]
fn names_do_not_make_a_check() {
    for (language, assertion) in [
        ("c", "if (candies(4) != 13) puts(\"abort()\");"),
        (
            "c",
            "int exit_code = f(4), throw = 1; if (exit_code) assertive(throw);",
        ),
        ("c", "if (f(4)) door.exit(1); return EXIT_SUCCESS;"),
        ("c", "if (f(4)) exit(EXIT_SUCCESS);"),
        (
            "c",
            "void assert_eq(int a) { if (a) puts(\"no\"); } int main() { assert_eq(f(4)); }",
        ),
        (
            "c",
            "int one(void) { return 1; } int main() { if (f(4) != one()) puts(\"no\"); }",
        ),
        (
            "cpp",
            "auto one = [](int n) { return 1; }; if (f(one)) cout << R\"(\" throw \")\";",
        ),
        (
            "java",
            "class T { static void main(String[] a) throws Exception { if (f()) log.error(1); } }",
        ),
        (
            "go",
            "if err := f(4); err != nil { fmt.Println(err.Error()) }",
        ),
        (
            "go",
            "func TestF(t *testing.T) { assert := assert.New(t); if f() { t.Log(assert) } }",
        ),
        (
            "rust",
            "let panic = f(4); if panic != 12 { println!(\"no\") }",
        ),
        ("rust", "debug_assert!(f(4) == 12);"),
        ("php", "$die = f(4); if ($die) $dice->throw(); // exit(1)"),
        (
            "perl",
            "my %h = (die => 1); my @exit; print $h{die} if candies($die); $o->croak;",
        ),
        ("bash", "if [[ $(candies 4) != 12 ]]; then echo exit 1; fi"),
        ("bash", "set -e\nif [[ $(f 4) != 12 ]]; then echo no; fi"),
        ("bash", "set -e\n[[ $(f 4) != 12 ]] && echo no\necho done"),
        ("bash", "[[ $(f 4) != 12 ]] && echo no\necho done"),
        ("bash", "if [[ $(f 4) != 12 ]]; then ((failed++)); fi"),
    ] {
        assert_eq!(marked(language, "", assertion), None, "{assertion}");
    }
}

#[test]
fn each_way_to_fail_gets_a_mark() {
    for (language, assertion) in [
        ("c", "if (f(4) != 12) return 2;"),
        ("c", "return f(4) != 12;"),
        ("c", "while (f(4) != 12) abort();"),
        ("c", "ASSERT_EQ(f(4), 12);"),
        ("cpp", "static_assert(f(4) == 12);"),
        ("java", "System.exit(f(4) - 12);"),
        (
            "go",
            "func TestF(x *testing.T) { require.Equal(x, 12, f(4)) }",
        ),
        (
            "go",
            "func TestF(x *testing.T) { if f(4) != 12 { x.FailNow() } }",
        ),
        ("rust", "let 12 = f(4) else { unreachable!() };"),
        ("rust", "#[test] #[should_panic] fn a() { f(-1); }"),
        ("php", "f(4) == 12 or DIE('no');"),
        ("perl", "exit(f(4) != 12);"),
        ("bash", "[[ $(f 4) == 12 ]] || [[ $(f 4) == 12.0 ]]"),
        ("bash", "f 4 | grep -qx 12"),
        ("bash", "set -o errexit\nf 4"),
    ] {
        let code = marked(language, "", assertion);
        assert!(
            code.as_deref().is_some_and(has_mark),
            "{assertion}: {code:?}"
        );
    }
}

#[test]
fn branch_counts_only_if_it_uses_the_failing_helper() {
    for (language, helper, assertion) in [
        ("c", "void stop(void) { abort(); }", "if (f()) ACT();"),
        ("cpp", "#define stop() \\\n  throw 1", "if (f()) ACT();"),
        (
            "java",
            "class H { static void stop() { throw null; } }",
            "if (f()) H.ACT();",
        ),
        ("go", "func (h H) stop() { panic(1) }", "if f() { h.ACT() }"),
        (
            "rust",
            "macro_rules! stop { () => { panic!() } }",
            "if f() { ACT!() }",
        ),
        ("php", "function stop() { exit(1); }", "if (f()) ACT();"),
        ("perl", "sub stop { die }", "ACT() if f();"),
        ("bash", "stop() { exit 1; }", "if f; then ACT; fi"),
    ] {
        for action in ["stop", "print"] {
            let code = marked(language, helper, &assertion.replace("ACT", action)).unwrap();
            let mut lines = code.lines().skip(helper.lines().count());
            assert_eq!(lines.any(has_mark), action == "stop", "{code}");
        }
    }
}

#[test]
fn only_tests_are_called_unasked() {
    let code = marked(
        "php",
        "",
        "function greatest() {}\nfunction runTests() { assert(f()); }",
    )
    .unwrap();
    assert!(
        code.contains("runTests();") && !code.contains("greatest();"),
        "{code}"
    );
}

#[test]
fn plain_flags_keep_assert_off_but_labels_do_not() {
    for plain_flags in [false, true] {
        let mut plan = plan("java", "class Main { { assert false; } }");
        plan.spec.labels = vec!["judge0".to_owned()];
        plan.spec.plain_flags = plain_flags;
        plan.prepare(None).unwrap();
        assert_eq!(plan.language.run[1] == "-ea", !plain_flags);
    }
}

#[test]
fn online_judge_is_defined_for_test_cases() {
    for language in ["c", "cpp17", "java"] {
        for (cases, plain_flags, expected) in
            [(1, false, true), (0, false, false), (1, true, false)]
        {
            let mut plan = plan(language, "ONLINE_JUDGE");
            plan.spec.tests = vec![TestCase::default(); cases];
            plan.spec.plain_flags = plain_flags;
            plan.prepare(None).unwrap();

            let mut words = plan.spec.compile_args.iter().chain(&plan.language.run);
            assert_eq!(
                words.any(|word| word.starts_with("-DONLINE_JUDGE")),
                expected,
                "{language}"
            );
        }
    }
}

#[test]
fn stored_program_is_refused_where_its_text_is_needed() {
    for language in COMPILED {
        for function in [None, Some("f")] {
            let mut plan = with_calls(plan(language, ""), function);
            plan.spec.files[0].content = Content::Stored(StoredContent {
                hash: FileHash::new([0; 32]),
                size: 2 << 20,
            });
            let prepared = plan.prepare(Some("assert_right(f());"));
            assert!(matches!(prepared, Err(Refusal::TooLarge(_))), "{language}");
        }
    }
}

#[test]
fn unknown_language_has_no_harness() {
    let mut language = plan("cpp", "").language;
    language.source = "main.zig".to_owned();
    for function in [None, Some("f")] {
        assert!(check_calls(&language, &calls(function)).is_err());
    }
}

#[test]
fn cpp_program_stays_as_the_compiler_quotes_it() {
    let program = "int f(int a) {\n  return typo;\n}\n";
    let mut plan = with_calls(plan("cpp", program), Some("f"));
    plan.prepare(None).unwrap();
    assert_eq!(plan.program().unwrap(), program);
}

#[test]
fn only_missing_nodes_are_declared() {
    let program = "struct TreeNode {}; ListNode *f(TreeNode *root);";
    let mut plan = with_calls(plan("cpp", program), Some("f"));
    plan.prepare(None).unwrap();

    let source = crate::plan::text(&plan.spec.files[1]).unwrap();
    assert_eq!(source.matches("struct ListNode").count(), 1);
    assert_eq!(source.matches("struct TreeNode").count(), 1);
}

const CODE: &str = r#"(if |assert|exit|catch|return |#define |int |main|func |fn |sub |operator==|macro_rules!|\(\)|\[\[ | \]\]|é|<<A|A|q\(|R"|\$\(| or die|[ \n;{}()'"`/*\\#!.0]){0,24}"#;

proptest! {
    #[test]
    fn any_tests_keep_their_lines(code in CODE, language in proptest::sample::select(&JOINED[..])) {
        let mut plan = plan(language, &code);
        let joined = joined(&plan.language, &calls(None)).unwrap();
        let tests = joined.tests("", &code);
        joined.type_check(&tests, "assertion:");
        if let Some(marked) = joined.mark(&tests, Evidence::Checks) {
            prop_assert_eq!(marked.matches('\n').count(), tests.matches('\n').count());
            prop_assert!(joined.join(&mut plan, &tests, &marked).is_ok());
        }
    }

    #[test]
    fn any_program_keeps_its_lines(code in CODE, package in "(package a;)?", language in "java|rust") {
        let program = format!("{package}{code}\nLAST sort.Ints");
        let mut plan = with_calls(plan(&language, &program), Some("f"));
        plan.prepare(None).unwrap();

        let line = |text: &str| text.lines().position(|line| line.contains("LAST"));
        let source = crate::plan::text(&plan.spec.files[0]).unwrap();
        prop_assert_eq!(line(&source), line(&program));
    }
}

use super::*;

fn read(text: &str) -> String {
    let report = Report::parse(text);
    let tests = report
        .tests
        .iter()
        .map(|test| format!("{} {:?} {}; ", test.name, test.end, test.message.trim()));
    format!("{}{}", String::from_iter(tests), report.is_whole)
}

#[test]
fn tap_is_whole_only_with_its_plan() {
    for (text, expected) in [
        (
            "ok 1 - a \\# skip\r\nnot ok 2 b\n  ---\n  got: 1\n  ...\nokay\n1..2",
            "a # skip Passed ; b Failed got: 1; true",
        ),
        (
            "1..2\n    ok 1 - inner\nok 1 # Skipped\n",
            "1 Failed skipped;  NotReached ; true",
        ),
        (
            "# test: a\n# test: b\nok - b",
            "b Passed ; a NotReached ; true",
        ),
        ("ok - a", "a Passed ; false"),
        ("1..1\nok - a\nok - b", "a Passed ; b Passed ; false"),
        ("1..0", "false"),
        ("1..2\nok 0 - a\nok 1 - b", "a Passed ; b Passed ; true"),
        ("1..2\nok 0 - a\nok 2 - b", "a Passed ; b Passed ; false"),
        ("1..2\nok 1\nok 1", "1 Passed ; false"),
        ("ok 1\n1..1\n1..1\nok 1", "1 Passed ; 1 (2) Passed ; true"),
        (
            "1..2\nnot ok 1 # TODO x\nnot ok 2\n# timeout",
            "1 LeftOut ; 2 TimedOut ; true",
        ),
    ] {
        assert_eq!(read(text), expected);
    }
    assert!(!Report::parse("1..99999999999").is_whole);
}

#[test]
fn subtests_must_explain_their_test() {
    let parts = |text: &str| {
        let test = Report::parse(text).tests.remove(0);
        let ends = Vec::from_iter(test.subtests.iter().map(|own| own.end));
        (test.end, ends)
    };
    let mixed = (End::Failed, vec![End::Passed, End::Failed]);
    let first = "# subtest: ok - x\n";
    assert_eq!(
        parts(&format!("not ok\n{first}# subtest: not ok - y")),
        mixed
    );
    assert_eq!(
        parts(&format!("ok\n{first}# subtest: ok - y # SKIP")),
        mixed
    );
    assert_eq!(parts(&format!("not ok\n{first}")), (End::Failed, vec![]));
    let report = Report::parse(&format!("1..1\nok\n{}", first.repeat(MAX_TESTS + 1)));
    assert!(report.is_too_long && !report.is_whole);
}

#[test]
fn xml_is_whole_only_with_its_end() {
    let text = r#"<?xml version="1.0"?><testsuite name="s"><testcase name="a"><system-out>x</system-out></testcase>
        <testcase classname="C" name="b"><error>1 &lt; <![CDATA[2]]></error></testcase><testcase name="c"><skipped/></testcase></testsuite>"#;
    assert_eq!(
        read(text),
        "s.a Passed ; C.b Failed 1 < 2; s.c Failed skipped; true"
    );
    assert_eq!(
        read("<testcase name='a' status='notrun'/>"),
        "a LeftOut ; true"
    );
    assert!((0..text.len()).all(|end| !Report::parse(&text[..end]).is_whole));
}

#[test]
fn other_output_can_precede_a_report() {
    for report in [
        "1..1\nok - a",
        "<testsuite><testcase name='a'/></testsuite>",
        r#"{"tests": [{"name": "a", "status": "passed"}]}"#,
    ] {
        assert_eq!(
            read(&format!("<Node 1>\n{{\"a\": 1}}\n{report}\ndone")),
            "a Passed ; true"
        );
    }
    assert!(Report::parse("1..0").is_empty && !Report::parse("hello").is_empty);
}

#[test]
fn gradescope_gives_the_points() {
    let tests = r#""tests": [{"name": "note"}, {"name": "a", "score": 3, "max_score": 3},
        {"name": "b", "score": "0.5", "max_score": 1, "output": "half", "visibility": "hidden"}]"#;
    let text = format!("{{{tests}}}");
    assert_eq!(read(&text), "a Passed ; b Failed half; true");
    assert!((0..text.len()).all(|end| !Report::parse(&text[..end]).is_whole));

    let report = Report::parse(&text);
    let half = &report.tests[1];
    assert_eq!(
        (half.weight, half.score, half.is_hidden),
        (Some(1.0), Some(0.5), true)
    );
    assert_eq!(report.score, None);
    assert_eq!(
        Report::parse(&format!("{{\"score\": 1, {tests}}}")).score,
        Some(0.25)
    );
}

#[test]
fn gradescope_needs_a_maximum_unless_nothing_is_earned() {
    assert_eq!(
        read(r#"{"score": 0, "output": "no file"}"#),
        " Failed no file; true"
    );
    let report = Report::parse(r#"{"score": 7}"#);
    assert!(report.lacks_maximum && !report.is_whole);
}

fn check(examples: &[(&str, &str)]) {
    for (text, expected) in examples {
        assert_eq!(read(text), *expected, "{text}");
    }
}

#[test]
fn tap_directive_is_a_word_of_its_own() {
    check(&[
        ("1..1\nnot ok 1 Box#toDouble", "Box#toDouble Failed ; true"),
        (
            "1..1\nnot ok 1 Box #toDouble",
            "Box #toDouble Failed ; true",
        ),
        ("1..1\nok 1 page#skip", "page#skip Passed ; true"),
        ("1..1\nnot ok 1 a #ToDo later", "a LeftOut ; true"),
    ]);
}

#[test]
fn other_output_among_tap_is_ignored() {
    for noise in ["1...", "1..3 go", "ok", "not ok", "ok then", "    ok", "}"] {
        for lines in [
            ["1..2", "ok 1 a", "ok 2 b"],
            ["ok - a", "ok - b", "1..2"],
            ["ok 1 a\n1..1", "1..1", "ok 1 b"],
            ["1..1\nok 1 a", "ok 1 b", "1..1"],
        ] {
            let text = lines.map(|line| format!("{line}\n{noise}\n")).concat();
            check(&[(&text, "a Passed ; b Passed ; true")]);
        }
    }
}

#[test]
fn surplus_tap_earns_nothing() {
    check(&[
        (
            "1..1\nok - a\nnot ok - a",
            "a Failed ; a (2) Failed ; false",
        ),
        (
            "1..1\nok 1 a\nnot ok - leak",
            "a Passed ; leak Failed ; false",
        ),
    ]);
}

#[test]
fn innermost_points_are_the_tests() {
    check(&[
        (
            "1..1\nok 1 s\n{\n    1..1\n    not ok 1 a\n}",
            "s.a Failed ; true",
        ),
        (
            "        ok 1 a\n        1..1\n    ok 1 t\n    not ok 2 b\n      ---\n      got:\n        ok 3\n      ...\n    1..2\nnot ok 1 s\n1..1",
            "s.t.a Passed ; s.b Failed got:\n  ok 3; true",
        ),
        (
            "    ok 1 a\n    1..1\nnot ok 1 s\n# hook\n1..1",
            "s.a Failed hook; true",
        ),
        (
            "    not ok 1 a\n    1..1\nok 1 s\n1..1",
            "s.a Failed ; true",
        ),
        (
            "    not ok 1 a\n    1..1\nok 1 s # TODO\n1..1",
            "s.a LeftOut ; true",
        ),
        (
            "    1..2\n    ok 1 a\nnot ok 1 s\n1..1",
            "s.a Passed ;  NotReached ; true",
        ),
        (
            "ok 1 s {\n    ok 1 a\n    1..1\n}\nok 2 b\n1..2",
            "s.a Passed ; b Passed ; true",
        ),
    ]);
}

#[test]
fn names_are_stable_and_distinct() {
    check(&[
        ("1..2\nok 2\nnot ok 1", "2 Passed ; 1 Failed ; true"),
        (
            "1..2\nok 1 a # time=3ms\nok 2 a",
            "a Passed ; a (2) Passed ; true",
        ),
        (
            "1..1\nok 1 <A at 0x7f12ab34> [I@1b6d3586",
            "<A> [I Passed ; true",
        ),
    ]);

    let mut joined = Report::parse("ok - a\nok - a");
    joined.tests.extend(joined.tests.clone());
    joined.distinguish_names();
    assert_eq!(joined.tests, Report::parse(&"ok - a\n".repeat(4)).tests);
}

#[test]
fn xml_case_passes_only_in_a_good_state() {
    for (attributes, content, end) in [
        ("status='run' result='completed'", "", End::Passed),
        ("status='run' result='skipped'", "", End::Failed),
        ("status='untested'", "", End::Failed),
        ("status='disabled'", "<skipped/>", End::LeftOut),
        ("status='notrun'", "<skipped/>", End::Failed),
        ("", "<flakyFailure/>", End::Passed),
        ("", "<failure/><rerunFailure/>", End::Failed),
        ("", "<skipped type='todo'/><failure/>", End::LeftOut),
    ] {
        let text = format!("<testcase {attributes}>{content}</testcase>");
        assert_eq!(Report::parse(&text).tests[0].end, end, "{text}");
    }
}

#[test]
fn xml_rerun_counts_once() {
    let text = "<testsuite><testcase name='N'/><testcase name='N'><error/></testcase></testsuite>";
    check(&[
        (&text.replace('N', "f[a b]"), "f[a b] Failed ; true"),
        (
            &text.replace('N', "a b"),
            "a b Passed ; a b (2) Failed ; true",
        ),
    ]);
}

#[test]
fn xml_is_read_beside_other_text() {
    let whole = "<?xml version='1.0'?>\n<testsuite><testcase name='b'/></testsuite>";
    check(&[
        (
            &format!("<testsuite><testcase name='a'>\n{whole}"),
            "b Passed ; false",
        ),
        (&format!("ok\n1...\n{whole}\n<Node 1>"), "b Passed ; true"),
    ]);
}

#[test]
fn unreadable_report_says_where() {
    for (text, place) in [
        (
            "x\n1..2\nok 1\nok 3",
            "line 4 of the TAP has a test outside",
        ),
        ("1..2\nok 1\nok 1", "line 3 of the TAP repeats"),
        ("ok 1 a\nok 1 b\n1..1", "after line 1 without a plan"),
        ("1..1\nok 1\n    bail OUT!", "line 3 of the TAP bails out"),
        ("x\n<testsuite>\n</other>\n", "line 3 of the XML"),
        (
            "x\n{\"tests\": [\n{\"score\": 1, \"max_score\": 1}\n{}]}",
            "line 4 of the JSON",
        ),
        (r#"{"tests": [{}, {"score": NaN}]}"#, "test 2 of the JSON"),
    ] {
        let report = Report::parse(text);
        assert!(!report.is_whole, "{text}");
        assert!(
            report
                .error
                .as_ref()
                .is_some_and(|error| error.contains(place)),
            "{report:?}"
        );
    }
}

#[test]
fn json_of_python_is_read() {
    let text = r#"{"leaderboard": [NaN, Infinity, -Infinity], "tests": [
        {"status": "failed", "output": "NaN \"} \udc80\ud800\ud835\udc00 \\ud800"}]}"#;
    check(&[(
        text,
        "1 Failed NaN \"} \u{fffd}\u{fffd}\u{1d400} \\ud800; true",
    )]);
}

#[test]
fn gradescope_keeps_failures_without_points() {
    let text = r#"{"tests": [{"score": 1, "max_score": 1}, {"name": "b", "status": "failed"}]}"#;
    check(&[(text, "1 Passed ; b Failed ; true")]);
}

#[test]
fn gradescope_shows_only_what_is_for_students() {
    let report = Report::parse(
        r#"{"output": "all", "visibility": "after_published", "tests": [{"output": "secret"},
        {"name": "style", "output": "fine", "visibility": "visible"}, {"status": "passed"}]}"#,
    );
    assert_eq!(report.remarks, "style: fine\nall\n");
    assert!(report.hides_output && report.tests[0].is_hidden);
    assert!(!Report::parse(r#"{"score": 0, "stdout_visibility": "visible"}"#).hides_output);
}

proptest::proptest! {
    #[test]
    fn any_text_gives_distinct_names(
        text in r#"((    ){0,2}(ok|not ok [0-3]|1\.\.[0-3]|1\.\.9999|  ---|# test: |<testcase/?>|</testcase>|\{"tests":\[|\})( é| \{| \(2\)|"|\\ud800|\\|<)?\n){0,20}"#
    ) {
        let tests = Report::parse(&text).tests;
        let names = Vec::from_iter(tests.iter().map(|test| &test.name).filter(|name| !name.is_empty()));
        assert_eq!(BTreeSet::from_iter(&names).len(), names.len());
        assert!(tests.len() <= MAX_TESTS + 1);
    }
}

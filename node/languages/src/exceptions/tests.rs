use super::*;

/// Reports in which a program has chosen `KIND` and `TEXT`.
const REPORTS: [&str; 12] = [
    "Traceback (most recent call last):\n  File \"a\", line 1\nOSError\n\nTraceback (most recent call last):\n  File \"a\", line 3\nKIND: TEXT\nmore\n",
    "/box/a.js:1\nf()\n ^\n\nKIND [Error]: TEXT\nmore\n    at f (/box/a.js:1:6)\n\nNode.js v24.16.0\n",
    "\n/box/a.js:1\nthrow x\n^\nTEXT\n(Use `node --trace-uncaught ...`)\n\nNode.js v24.16.0\n",
    "a.rb:1:in `<main>': TEXT (KIND)\nmore\n",
    "Exception in thread \"main\" KIND: TEXT\n\tat Main.main(Main.java:3)\n",
    "Unhandled exception. KIND: TEXT\n   at Main()\n",
    "terminate called after throwing an instance of 'KIND'\n  what():  TEXT\n",
    "PHP Fatal error:  Uncaught KIND: TEXT in /box/a.php:1\nStack trace:\n",
    "\nthread 'main' (16) panicked at a.rs:1:34:\nTEXT\nnote: run with\n",
    "panic: TEXT\n\ngoroutine 1 [running]:\n",
    "TEXT at a.pl line 1, <STDIN> line 2.\n",
    "SUMMARY: AddressSanitizer: TEXT\n",
];

#[test]
fn standard_name_has_no_text_of_the_program() {
    for report in REPORTS {
        for kind in [
            "SECRET",
            "SECRET.KeyError",
            "KeyErrorSECRET",
            "java.lang.SECRET",
        ] {
            let stderr = report
                .replace("KIND", kind)
                .replace("TEXT", "SECRET overflow");
            let exception = Exception::from_stderr(stderr.as_bytes()).expect(report);
            assert_eq!(exception.text, "SECRET overflow", "{report}");
            assert_eq!(
                exception.name() == kind,
                report.contains("KIND"),
                "{report}"
            );
            assert!(!exception.standard_name().contains("SECRET"), "{report}");
        }
    }
}

#[test]
fn only_marked_text_rejects_an_input() {
    let marked = "invalid input: n < 5";
    for report in REPORTS.into_iter().chain(["TEXT\n"]) {
        let rejection = |text| input_rejection(report.replace("TEXT", text).as_bytes());
        assert_eq!(rejection(marked).as_deref(), Some(marked), "{report}");
        assert_eq!(rejection("check(n, 'invalid input: n'); secret()"), None);
    }
}

#[test]
fn other_output_is_no_exception() {
    for stderr in ["", "debug: 3\n", "in line 3\n", "KeyError\n"] {
        assert_eq!(Exception::from_stderr(stderr.as_bytes()), None, "{stderr}");
    }
}

#[test]
fn summary_of_a_harness_is_named() {
    for (line, name) in [
        ("std::out_of_range: a: b", Some("std::out_of_range")),
        ("SQL error in line 2: no such table", Some("SQL error")),
        ("Uncaught 'text'", Some("thrown value")),
        ("ended by signal 11 (SIGSEGV)", None),
    ] {
        let found = Exception::from_summary(line).map(|exception| exception.standard_name());
        assert_eq!(found.as_deref(), name, "{line}");
    }
}

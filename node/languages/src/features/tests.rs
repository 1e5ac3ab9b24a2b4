use std::collections::BTreeSet;

use super::table::NEWER;
use super::*;
use crate::frameworks;

const LANGUAGES: [&str; 13] = [
    "bash",
    "c",
    "cpp",
    "go",
    "java",
    "javascript",
    "perl",
    "php",
    "python",
    "ruby",
    "rust",
    "sqlite",
    "typescript",
];

fn language(name: &str) -> Language {
    Plan::example(name, &[("main", "")]).language
}

#[test]
fn each_harness_has_a_trial() {
    let function = Calls {
        function: Some("twice".to_owned()),
        ..Calls::default()
    };
    let with_signature = |signature: &str| Calls {
        signature: Some(signature.to_owned()),
        ..Calls::default()
    };
    for name in LANGUAGES {
        let language = language(name);
        for calls in [
            function.clone(),
            with_signature(table::SIGNATURE),
            with_signature(table::TABLES),
            Calls::default(),
        ] {
            if check_calls(&language, &calls).is_ok() {
                let checker = Checker::Calls(calls.into());
                let feature = Feature::of_job(&language, &checker, &[]);
                let trial = feature.and_then(|feature| feature.trial(&language));
                assert!(trial.is_some(), "{name}: {checker:?}");
            }
        }
    }
}

#[test]
fn each_installed_framework_has_a_trial() {
    // Tests bring Unity themselves.
    for name in frameworks::names() {
        let has_row = TABLE
            .iter()
            .any(|row| row.feature == Feature::Framework(name));
        assert_eq!(has_row, name != "unity", "{name}");
    }
}

#[test]
fn trial_needs_its_own_feature() {
    for language in LANGUAGES.map(language) {
        for feature in Feature::all_of(&language) {
            let spec = feature.trial(&language).unwrap().spec;
            let expected = match feature {
                Feature::Cells => None,
                Feature::Libraries | Feature::Modules => Some(Feature::Signatures),
                feature => Some(feature),
            };
            assert_eq!(
                Feature::of_job(&language, &spec.checker, &spec.files),
                expected
            );
        }
    }
}

#[test]
fn job_with_its_own_framework_needs_none() {
    let cpp = language("cpp");
    let spec = Feature::Framework("doctest").trial(&cpp).unwrap().spec;
    let header = [file("doctest/doctest.h", "")];
    assert_eq!(Feature::of_job(&cpp, &spec.checker, &header), None);
    let other = [file("library.jar", "")];
    assert!(Feature::of_job(&cpp, &spec.checker, &other).is_some());
}

/// Returns the language, feature and needs that each row of the manual's table stands for.
fn rows_of_manual() -> BTreeSet<(String, String, String)> {
    let manual = include_str!("../../../../docs/reference/features.md");
    let (_, table) = manual
        .split_once("| language | feature | needs |\n")
        .unwrap();

    let mut rows = BTreeSet::new();
    let mut languages = "";
    for line in table.lines().skip(1).take_while(|line| !line.is_empty()) {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        if !cells[1].is_empty() {
            languages = cells[1];
        }
        for language in languages.split(", ") {
            for feature in cells[2].split(", ") {
                let feature = feature.trim_matches('`');
                rows.insert((language.to_owned(), feature.to_owned(), cells[3].to_owned()));
            }
        }
    }
    rows
}

#[test]
fn manual_has_the_table() {
    let mut rows = BTreeSet::new();
    for row in TABLE.iter().filter(|row| row.needs != NEWER) {
        let language = match row.family {
            Some(Family::Cpp) => "C++".to_owned(),
            Some(family) => format!("{family:?}"),
            None => "SQL".to_owned(),
        };
        rows.insert((language, row.feature.to_string(), row.needs.to_owned()));
    }

    let manual = rows_of_manual();
    let differences = Vec::from_iter(manual.symmetric_difference(&rows));
    assert!(differences.is_empty(), "{differences:#?}");
}

#[test]
fn only_sources_show_that_an_optional_feature_is_used() {
    let relies = |language: &str, files: &[(&str, &str)]| {
        let mut plan = Plan::example(language, files);
        let calls = Calls {
            function: Some("f".to_owned()),
            ..Calls::default()
        };
        plan.spec.checker = Checker::Calls(calls.into());
        !Feature::optional_of(&plan.language, &plan.spec).is_empty()
    };

    for (language, name, source, expected) in [
        ("python", "a.py", "def f(): return SortedList()", true),
        (
            "python",
            "a.py",
            "x = 'SortedList' # SortedSet\ny = 1",
            false,
        ),
        (
            "python",
            "a.py",
            "class SortedSet: pass\nSortedSet()",
            false,
        ),
        (
            "python",
            "a.py",
            "from sortedcontainers import *\nSortedSet()",
            false,
        ),
        ("javascript", "a.js", "const f = (a) => _.sum(a);", true),
        (
            "javascript",
            "a.js",
            "const f = (a) => a.map((_, n) => n);",
            false,
        ),
        (
            "javascript",
            "a.js",
            "const _ = require('lodash'); _.sum([]);",
            false,
        ),
        ("javascript", "a.js", "export const f = () => 1;", false),
        ("c", "a.c", "struct a { UT_hash_handle hh; };", true),
        ("c", "a.c", "#error \"UT_hash_handle\"\nint a;", false),
        ("go", "a.go", "var a = treemap.New()", true),
        (
            "go",
            "a.go",
            "import \"github.com/emirpasic/gods/maps/treemap\"\nvar a = treemap.New()",
            false,
        ),
    ] {
        assert_eq!(relies(language, &[(name, source)]), expected, "{source}");
    }
    assert!(relies(
        "javascript",
        &[("a.js", ""), ("b.js", "export const b = 1;")]
    ));
}

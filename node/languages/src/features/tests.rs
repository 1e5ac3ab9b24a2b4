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

#[test]
fn manual_has_the_table() {
    let manual = include_str!("../../../../docs/reference/features.md");
    for row in TABLE.iter().filter(|row| row.needs != NEWER) {
        let has_row = manual
            .lines()
            .any(|line| line.contains(&format!("`{}`", row.feature)) && line.contains(row.needs));
        assert!(has_row, "{}: {}", row.feature, row.needs);
    }
}

//! Removes the [shadows](crate::shadows) of a submission that is built together with its test files.

use std::path::Path;

use super::native::is_header;
use super::{Sources, base_name, cargo};
use crate::plan::text;
use crate::shadows::{c, go, java, rust};
use crate::{Family, Plan};

pub(super) fn remove(plan: &mut Plan, sources: &Sources<'_>) {
    // The sources of a framework use many names, which a task can ask for too.
    let is_framework = |name: &str| {
        let starts = ["catch", "doctest.h", "gmock", "gtest", "unity"];
        starts
            .iter()
            .any(|start| base_name(name).starts_with(start))
    };
    let code_in = |families: &[Family]| {
        let mut code = String::new();
        for file in sources
            .files
            .iter()
            .filter(|file| !is_framework(&file.name))
        {
            let family = if is_header(&file.name) {
                Some(Family::C)
            } else {
                Family::of_file(&file.name)
            };
            if family.is_some_and(|family| families.contains(&family))
                && let Ok(text) = text(&cargo::only_tests(file))
            {
                code.extend([&text, "\n"]);
            }
        }
        (!code.is_empty()).then_some(code)
    };

    // Submitted copies of the test files are left out later, and define nothing.
    let spec = &mut plan.spec;
    let is_replaced = |name: &str| sources.files.iter().any(|file| super::replaces(file, name));
    let copies = Vec::from_iter(spec.files.extract_if(.., |file| is_replaced(&file.name)));

    if let Some(tests) = code_in(&[Family::C, Family::Cpp]) {
        c::remove_for_linked(&mut spec.files, &tests);
    }
    if let Some(tests) = code_in(&[Family::Go]) {
        go::rename(&mut spec.files, &tests, |name| {
            let mut directories = sources
                .files
                .iter()
                .map(|file| Path::new(&file.name).parent());
            !name.ends_with("_test.go")
                && directories.any(|directory| directory == Path::new(name).parent())
        });
    }
    if let Some(tests) = code_in(&[Family::Java]) {
        java::rename(spec, &tests, sources.tests.layout());
    }
    if let Some(tests) = code_in(&[Family::Rust]) {
        rust::rename(&mut spec.files, &tests);
    }
    spec.files.extend(copies);
}

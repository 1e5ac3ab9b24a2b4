//! Tests inside sources in Rust. Those of the teacher's source take the place of the submission's own.

use std::collections::BTreeMap;

use quorun_ledger::{JobSpec, SourceFile};
use quorun_text::test_sources::inline_tests;

use super::framework::base;
use quorun_languages::file;

/// Attribute that leaves an item out.
const NEVER: &str = "#[cfg(any())]";

/// Moves the inline tests among these files into the submitted sources. Returns the other files, or
/// nothing if there are no such tests.
pub(super) fn join(spec: &mut JobSpec, files: &[SourceFile]) -> Option<Vec<SourceFile>> {
    let is_alone = files.iter().filter(|own| own.name.ends_with(".rs")).count() == 1;
    let place = |name: &str| {
        let find =
            |is_it: &dyn Fn(&str) -> bool| spec.files.iter().position(|own| is_it(&own.name));
        // Any other source is a helper of the tests.
        let is_root = is_alone || matches!(base(name), "lib.rs" | "main.rs");
        find(&|own| own == name)
            .or_else(|| find(&|own| base(own) == base(name)))
            .or_else(|| find(&|own| is_root && own == spec.entrypoint))
    };
    let mut others = Vec::new();
    let mut added = BTreeMap::<usize, String>::new();
    for own in files {
        match place(&own.name).zip(inline_tests(
            &own.name,
            own.content.inline().unwrap_or_default(),
        )) {
            Some((at, tests)) => added.entry(at).or_default().push_str(&tests),
            None => others.push(own.clone()),
        }
    }
    if added.is_empty() {
        return None;
    }
    for (at, own) in spec.files.iter_mut().enumerate() {
        if own.name.ends_with(".rs") && own.content.stored().is_none() {
            let text = String::from_utf8_lossy(own.content.inline().unwrap_or_default());
            let text = text
                .replace("#[cfg(test)]", NEVER)
                .replace("#[test]", NEVER);
            let tests = added.remove(&at).unwrap_or_default();
            *own = file(&own.name, format!("{text}\n{tests}"));
        }
    }
    Some(others)
}

//! The tests that a source declares. They are read only if no run can list them: the source cannot
//! be built, or the submission may have written the report.

use quorun_text::pattern::fixed;

/// The way in which the sources of a framework declare tests, as regular expressions.
pub(super) struct Syntax {
    /// Matches a test, whose name is in the groups, or with the group `suite` what the next tests
    /// belong to. It matches a skipped suite as a whole. The group `skipped` is a test whose mark
    /// stands apart from its declaration. The group `only_tests` is a suite that, unlike a class,
    /// cannot be a helper.
    pub(super) declaration: &'static str,
    /// Matches within a declaration if its file skips the test.
    pub(super) mark: &'static str,
    /// Matches if a source makes tests that it does not name.
    pub(super) generator: &'static str,
}

/// The tests that a source declares.
#[derive(Debug, PartialEq, Eq)]
pub struct Declared {
    /// Names of those that it does not skip.
    pub names: Vec<String>,
    /// False if it makes further ones when it runs.
    pub is_whole: bool,
}

impl Syntax {
    /// Returns the tests of a source, or nothing if it shows none.
    pub(super) fn read(&self, text: &str) -> Option<Declared> {
        let mark = fixed(self.mark);
        let mut suite = None;
        let mut names = Vec::new();
        let mut skipped = Vec::new();
        let mut has_marks = false;
        let mut has_tests = false;
        for found in fixed(self.declaration).captures_iter(text) {
            let only_tests = found.name("only_tests");
            has_tests |= only_tests.is_some();
            if let Some(name) = found.name("suite").or(only_tests) {
                suite = Some(name);
            } else if mark.is_match(&found[0]) {
                has_marks = true;
                skipped.extend(found.name("skipped").map(|name| name.as_str()));
            } else {
                let parts = suite.into_iter().chain(found.iter().skip(1).flatten());
                names.push(Vec::from_iter(parts.map(|part| part.as_str())).join("."));
            }
        }

        names.retain(|name| !skipped.contains(&name.as_str()));
        if names.is_empty() && !has_marks {
            let is_whole = false;
            return has_tests.then_some(Declared { names, is_whole });
        }
        let is_whole = !fixed(self.generator).is_match(text);
        Some(Declared { names, is_whole })
    }
}

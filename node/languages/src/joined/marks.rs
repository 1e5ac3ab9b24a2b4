//! Marks: calls of the harness that are inserted into tests, and say that a check has been reached.
//!
//! A pass is evidence only if the tests have come by a place at which they could have failed. Each
//! family reports the constructs of its language, as whole tokens in their position:
//!
//! - An *assertion* always gets a mark.
//! - A *failure* is a `throw`, an exit with another code than 0, or the like. A right program never
//!   reaches it.
//! - A *branch* gets a mark if its function can fail: by itself, or through a function of the tests
//!   that it names. So a branch that only prints is no check, even beside an unused helper that
//!   throws.
//!
//! A failure without an earlier branch depends on something else, such as `||` or a loop. Then the
//! start of its function gets the mark.
//!
//! A mark proves nothing until it runs. The harness accepts the tests only after one has.

use std::collections::{BTreeMap, BTreeSet};

use super::Evidence;
use super::outline::Outline;
use crate::insertions::Insertions;
use crate::tokens::is_name;

/// The index of a definition, or `None` for the code outside all of them.
type Scope = Option<usize>;

/// The findings about tests. `at` is the index of a token, and `offset` a place in the text.
pub(crate) struct Marks<'a> {
    outline: &'a Outline<'a>,
    /// Statement that reports a check.
    statement: &'static str,
    /// True if statements can stand outside functions.
    is_script: bool,
    failures: Vec<usize>,
    assertions: Vec<usize>,
    branches: Vec<Branch>,
    insertions: Insertions<'a>,
}

struct Branch {
    at: usize,
    offset: usize,
    mark: &'static str,
}

impl<'a> Marks<'a> {
    pub(crate) fn new(outline: &'a Outline<'a>, statement: &'static str) -> Self {
        Self {
            outline,
            statement,
            is_script: false,
            failures: Vec::new(),
            assertions: Vec::new(),
            branches: Vec::new(),
            insertions: Insertions::default(),
        }
    }

    pub(crate) fn for_script(outline: &'a Outline<'a>, statement: &'static str) -> Self {
        Self {
            is_script: true,
            ..Self::new(outline, statement)
        }
    }

    pub(crate) fn insert(&mut self, offset: usize, code: &'a str) {
        self.insertions.add(offset, code);
    }

    pub(crate) fn assertion(&mut self, at: usize, offset: usize, mark: &'static str) {
        self.assertions.push(at);
        self.insert(offset, mark);
    }

    pub(crate) fn failure(&mut self, at: usize) {
        self.failures.push(at);
    }

    /// Notes a branch before which a statement can stand.
    pub(crate) fn branch(&mut self, at: usize) {
        self.branch_with(at, self.outline.start(at), self.statement);
    }

    pub(crate) fn branch_with(&mut self, at: usize, offset: usize, mark: &'static str) {
        self.branches.push(Branch { at, offset, mark });
    }

    /// Notes a call that ends the process. Its status goes through the call that `hook` opens, so
    /// that the harness can write its record first.
    pub(crate) fn exit(&mut self, at: usize, hook: &'static str) {
        let outline = self.outline;
        let Some(close) = outline.end_of_call(at) else {
            return;
        };

        let status = &outline.tokens[at + 2..close];
        if !is_success(status) {
            self.failure(at);
        }
        if !status.is_empty() {
            self.insert(outline.end(at + 1), hook);
            self.insert(outline.start(close), ")");
        }
    }

    /// Notes a `catch`. Its error goes to the call that `hook` opens, so that the harness can see
    /// whether it is a failed assertion.
    pub(crate) fn handler(&mut self, at: usize, hook: &'static str) {
        let outline = self.outline;
        let Some(close) = outline.end_of_call(at) else {
            return;
        };
        if outline.token(close + 1) != "{" {
            return;
        }

        let last = outline.before(close, 1);
        let error = if last != "_" && is_name(outline.before(close, 2)) {
            last
        } else if outline.tokens[at..close].contains(&"AssertionError") {
            // The error has no name.
            "new AssertionError()"
        } else {
            return;
        };
        for code in [hook, error, "); "] {
            self.insert(outline.end(close + 1), code);
        }
    }

    /// Returns the marked tests, or `None` if they need a way to fail and have none.
    pub(crate) fn finish(self, tests: &str, evidence: Evidence) -> Option<String> {
        if evidence == Evidence::Checks && self.failures.is_empty() && self.assertions.is_empty() {
            return None;
        }
        Some(self.apply(tests))
    }

    /// Returns the marked tests.
    pub(crate) fn apply(self, tests: &str) -> String {
        let outline = self.outline;
        let mut insertions = Insertions::default();

        let mut first_branches = BTreeMap::new();
        for branch in &self.branches {
            let first = first_branches
                .entry(outline.scope(branch.at))
                .or_insert(branch.at);
            *first = branch.at.min(*first);
        }
        let lacks_branch = |at| {
            first_branches
                .get(&outline.scope(at))
                .is_none_or(|first| *first > at)
        };
        for scope in self.scopes_leading_to(self.failures.clone(), lacks_branch) {
            match scope.map(|index| outline.definitions[index].body) {
                Some(Some(brace)) => insertions.add(outline.end(brace), self.statement),
                None if self.is_script => insertions.add(0, self.statement),
                Some(None) | None => {}
            }
        }

        let all_failures = [&self.failures[..], &self.assertions[..]].concat();
        let failing = self.scopes_leading_to(all_failures, |_| true);
        for branch in &self.branches {
            // Code outside the functions, such as a global closure, can be reached from any of them.
            if failing.contains(&None) || failing.contains(&outline.scope(branch.at)) {
                insertions.add(branch.offset, branch.mark);
            }
        }

        insertions.append(self.insertions);
        insertions.apply(tests)
    }

    /// Returns the scopes of these tokens, those that name one of them, and so on. Only the tokens
    /// that `counts` accepts are followed.
    fn scopes_leading_to(
        &self,
        mut waiting: Vec<usize>,
        counts: impl Fn(usize) -> bool,
    ) -> BTreeSet<Scope> {
        let outline = self.outline;
        let mut mentions: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (at, token) in outline.tokens.iter().enumerate() {
            let is_use = match outline.enclosing(at) {
                Some(definition) => definition.name != at,
                // Otherwise it is a prototype.
                None => self.is_script,
            };
            if is_use && outline.defines(token) {
                mentions.entry(token).or_default().push(at);
            }
        }

        let mut scopes = BTreeSet::new();
        while let Some(at) = waiting.pop() {
            if counts(at)
                && scopes.insert(outline.scope(at))
                && let Some(definition) = outline.enclosing(at)
                && let Some(uses) = mentions.remove(outline.token(definition.name))
            {
                waiting.extend(uses);
            }
        }
        scopes
    }
}

/// Returns whether the tokens of an exit status certainly mean success.
pub(crate) fn is_success(status: &[&str]) -> bool {
    matches!(
        status,
        ["0" | "EXIT_SUCCESS"] | ["(", "0" | "EXIT_SUCCESS", ")"]
    )
}

//! Keeps the operators that a program defines from vouching for its results.
//!
//! The program may use them itself, for example to sort. So each function of it that the tests name
//! counts its calls, and an operator fails the assertion if it runs outside all of these. Operators
//! of a type that the tests name are a part of the task, and stay as they are.
//!
//! C++, Java and Rust need this. Perl has the same rule by other means.

use std::collections::BTreeSet;

use crate::insertions::Insertions;
use crate::tokens::{end_of, is_letter, start_of, tokens};

/// Types that only hold the functions of a program.
pub(crate) const WRAPPERS: [&str; 4] = ["Solution", "Problem", "Main", "main"];

/// The code that guards operators in one language.
pub(crate) struct Guard {
    /// Code at the start of an operator.
    pub(crate) in_operator: &'static str,
    /// Code at the start and at the end of a function that counts its calls.
    pub(crate) at_entry: &'static str,
    pub(crate) at_exit: &'static str,
    pub(crate) classify: for<'a> fn(&Head<'a>) -> Body<'a>,
}

/// The tokens before a block.
pub(crate) struct Head<'a> {
    pub(crate) tokens: &'a [&'a str],
    /// The tokens before the block around it.
    pub(crate) outer: &'a [&'a str],
    /// Names of the program's types.
    pub(crate) types: &'a BTreeSet<&'a str>,
}

/// The meaning of a block.
pub(crate) struct Body<'a> {
    /// Names that its function may have. Other blocks have none.
    pub(crate) names: Vec<&'a str>,
    pub(crate) is_operator: bool,
    /// False if it cannot contain the code that counts calls.
    pub(crate) can_count: bool,
}

impl<'a> Head<'a> {
    /// Returns the names before parameters, unless the block is a statement or a value. For
    /// languages in which no keyword announces a function.
    pub(crate) fn function_names(&self) -> Vec<&'a str> {
        const STATEMENTS: [&str; 10] = [
            "if", "else", "for", "while", "do", "switch", "try", "catch", "new", "return",
        ];

        let mut leading = self.tokens.iter().take_while(|token| **token != "(");
        if leading.any(|token| *token == "=")
            || self.tokens.iter().any(|token| STATEMENTS.contains(token))
        {
            return Vec::new();
        }
        let pairs = self.tokens.windows(2).filter(|pair| pair[1] == "(");
        pairs.map(|pair| pair[0]).collect()
    }
}

/// A block that is open.
struct Block<'a> {
    head: &'a [&'a str],
    /// Index of the first token of its statement.
    start: usize,
    /// Number of the brackets that are open around it.
    depth: usize,
    names_task_type: bool,
    /// Offset of the code that counts its calls, if it gets any.
    entry: Option<usize>,
}

impl Guard {
    /// Returns the insertions for a program with the tokens `code`, or `None` if it has no operator
    /// to guard.
    pub(crate) fn insertions(
        &self,
        program: &str,
        code: &[&str],
        tests: &str,
    ) -> Option<Insertions<'static>> {
        let test_tokens = tokens(tests);
        let mut used = BTreeSet::from_iter(test_tokens.iter().copied());
        used.retain(|word| word.starts_with(is_letter));
        let types = declared_types(code);
        let mut task_types = used_types(&test_tokens);
        task_types.retain(|name| types.contains(name) && !WRAPPERS.contains(name));

        let mut insertions = Insertions::default();
        let mut has_operator = false;
        let mut open: Vec<Block<'_>> = Vec::new();
        let mut start = 0;
        let mut depth = 0_usize;
        for (at, token) in code.iter().enumerate() {
            match *token {
                "(" | "[" => depth += 1,
                ")" | "]" => depth = depth.saturating_sub(1),
                ";" if depth == 0 => start = at + 1,
                "{" => {
                    // A block in brackets is a value.
                    let head = if depth == 0 { &code[start..at] } else { &[] };
                    let outer = open.last();
                    let body = (self.classify)(&Head {
                        tokens: head,
                        outer: outer.map_or(&[], |outer| outer.head),
                        types: &types,
                    });

                    let names_task_type = head.iter().any(|word| task_types.contains(word));
                    let is_of_task =
                        names_task_type || outer.is_some_and(|outer| outer.names_task_type);
                    let is_called =
                        body.is_operator || body.names.iter().any(|name| used.contains(name));
                    let mut entry = None;
                    if body.is_operator && !is_of_task {
                        insertions.add(end_of(token, program), self.in_operator);
                        has_operator = true;
                    } else if is_called && body.can_count {
                        entry = Some(end_of(token, program));
                    }

                    open.push(Block {
                        head,
                        start,
                        depth,
                        names_task_type,
                        entry,
                    });
                    depth = 0;
                    start = at + 1;
                }
                "}" => {
                    let Some(block) = open.pop() else { continue };
                    if let Some(entry) = block.entry {
                        insertions.add(entry, self.at_entry);
                        insertions.add(start_of(token, program), self.at_exit);
                    }
                    depth = block.depth;
                    start = if depth == 0 { at + 1 } else { block.start };
                }
                _ => {}
            }
        }

        // The tests may end a function that the program has left open. Its end gets no code.
        if self.at_exit.is_empty() {
            for entry in open.iter().filter_map(|block| block.entry) {
                insertions.add(entry, self.at_entry);
            }
        }
        if has_operator { Some(insertions) } else { None }
    }
}

fn declared_types<'a>(tokens: &[&'a str]) -> BTreeSet<&'a str> {
    const KINDS: [&str; 5] = ["struct", "class", "enum", "record", "union"];
    let declarations = tokens.windows(3).filter(|near| {
        // The others are parameters of a template.
        KINDS.contains(&near[0]) && !KINDS.contains(&near[1]) && ![",", ">"].contains(&near[2])
    });
    declarations.map(|near| near[1]).collect()
}

/// Returns the words that tests use as types. A program could call its class like a variable of theirs.
fn used_types<'a>(tokens: &[&'a str]) -> BTreeSet<&'a str> {
    let uses = tokens.windows(3).filter(|near| {
        let declares = near[2] == "{" || near[2].starts_with(is_letter);
        near[1].starts_with(char::is_uppercase) || (declares && ![":", "."].contains(&near[0]))
    });
    uses.map(|near| near[1]).collect()
}

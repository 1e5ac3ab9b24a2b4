//! The tokens of tests, with their brackets and the functions that they define.

use std::collections::BTreeSet;

use crate::tokens::{end_of, is_name, name_parts, start_of};

/// Maximum number of tokens between a function's name and its body, apart from those in brackets.
const MAX_SIGNATURE: usize = 64;

/// A function or macro of the tests. Its fields are indexes of tokens.
#[derive(Clone, Copy)]
pub(crate) struct Definition {
    pub(crate) name: usize,
    /// The brace behind which a statement can be inserted. A macro has none.
    pub(crate) body: Option<usize>,
    pub(crate) last: usize,
}

/// The structure of tests. Their brackets need not be balanced, since they may continue the program.
pub(crate) struct Outline<'a> {
    /// The text of which the tokens are slices.
    pub(crate) text: &'a str,
    pub(crate) tokens: Vec<&'a str>,
    pub(crate) definitions: Vec<Definition>,
    /// For each bracket, the index of its counterpart.
    partners: Vec<Option<usize>>,
    /// For each token, the index of the innermost definition around it.
    scopes: Vec<Option<usize>>,
    /// Names that the tests define or assign.
    own_names: BTreeSet<&'a str>,
}

impl<'a> Outline<'a> {
    /// Outlines tests. `definition` returns what a name defines, if it does.
    pub(crate) fn new(
        text: &'a str,
        tokens: Vec<&'a str>,
        definition: fn(&Outline<'_>, usize) -> Option<Definition>,
    ) -> Self {
        let mut outline = Self {
            text,
            partners: partners(&tokens),
            tokens,
            definitions: Vec::new(),
            scopes: Vec::new(),
            own_names: BTreeSet::new(),
        };

        let mut open: Vec<usize> = Vec::new();
        for at in 0..outline.tokens.len() {
            while open
                .last()
                .is_some_and(|scope| outline.definitions[*scope].last < at)
            {
                open.pop();
            }

            let token = outline.tokens[at];
            if is_name(token)
                && let Some(found) = definition(&outline, at)
            {
                open.push(outline.definitions.len());
                outline.definitions.push(found);
                outline.own_names.insert(token);
            } else if outline.has(at + 1, &["="]) || outline.has(at + 1, &[":", "="]) {
                outline.own_names.insert(token);
            }
            outline.scopes.push(open.last().copied());
        }
        outline
    }

    /// Returns a token, or an empty text behind the last one.
    pub(crate) fn token(&self, at: usize) -> &'a str {
        self.tokens.get(at).copied().unwrap_or("")
    }

    /// Returns the token `distance` places before another. A statement ends before the first one.
    pub(crate) fn before(&self, at: usize, distance: usize) -> &'a str {
        at.checked_sub(distance).map_or(";", |at| self.token(at))
    }

    /// Returns whether these tokens begin at an index.
    pub(crate) fn has(&self, at: usize, tokens: &[&str]) -> bool {
        self.tokens
            .get(at..)
            .is_some_and(|rest| rest.starts_with(tokens))
    }

    /// Returns whether these tokens end before an index.
    pub(crate) fn follows(&self, at: usize, tokens: &[&str]) -> bool {
        self.tokens[..at].ends_with(tokens)
    }

    /// Returns the offset of a token.
    pub(crate) fn start(&self, at: usize) -> usize {
        start_of(self.tokens[at], self.text)
    }

    /// Returns the offset behind a token.
    pub(crate) fn end(&self, at: usize) -> usize {
        end_of(self.tokens[at], self.text)
    }

    /// Returns the index of the first token from an offset on.
    pub(crate) fn index_at(&self, offset: usize) -> usize {
        self.tokens
            .partition_point(|token| start_of(token, self.text) < offset)
    }

    /// Returns whether a token is the first of its line. The end of the text counts as one.
    pub(crate) fn begins_line(&self, at: usize) -> bool {
        at == 0
            || at >= self.tokens.len()
            || self.text[self.end(at - 1)..self.start(at)].contains('\n')
    }

    /// Returns whether a token follows a semicolon or a brace.
    pub(crate) fn begins_statement(&self, at: usize) -> bool {
        matches!(self.before(at, 1), ";" | "{" | "}")
    }

    /// Returns the index of the counterpart of a bracket.
    pub(crate) fn partner(&self, at: usize) -> Option<usize> {
        *self.partners.get(at)?
    }

    /// Returns the index of the closing parenthesis, if a name has arguments or parameters.
    pub(crate) fn end_of_call(&self, name: usize) -> Option<usize> {
        if self.token(name + 1) == "(" {
            self.partner(name + 1)
        } else {
            None
        }
    }

    /// Returns the index of the innermost definition around a token.
    pub(crate) fn scope(&self, at: usize) -> Option<usize> {
        *self.scopes.get(at)?
    }

    /// Returns the innermost definition around a token.
    pub(crate) fn enclosing(&self, at: usize) -> Option<Definition> {
        Some(self.definitions[self.scope(at)?])
    }

    /// Returns whether the tests give a name its meaning.
    pub(crate) fn defines(&self, name: &str) -> bool {
        self.own_names.contains(name)
    }

    /// Returns whether a statement calls a function such as `assertEquals` from another file. Its
    /// code is unknown, so only its name says that it can fail.
    pub(crate) fn calls_foreign_assertion(&self, at: usize) -> bool {
        let Some(close) = self.end_of_call(at) else {
            return false;
        };
        let name = self.token(at);
        let is_statement = !matches!(self.before(at, 1), "=" | "(" | "," | "<")
            && (matches!(self.token(close + 1), ";" | "}") || self.begins_line(close + 1));
        is_statement
            && !self.defines(name)
            && name_parts(name)
                .first()
                .is_some_and(|part| part == "assert")
    }

    /// Returns the function with this name whose body is the next block.
    pub(crate) fn function(&self, name: usize) -> Option<Definition> {
        let mut at = name + 1;
        for _ in 0..MAX_SIGNATURE {
            match self.token(at) {
                "(" | "[" => at = self.partner(at)?,
                // A type without a name.
                "{" if matches!(self.before(at, 1), "interface" | "struct") => {
                    at = self.partner(at)?;
                }
                "{" => {
                    let last = self.partner(at).unwrap_or(self.tokens.len());
                    return Some(Definition {
                        name,
                        body: Some(at),
                        last,
                    });
                }
                "" | ";" | ")" | "}" => return None,
                _ => {}
            }
            at += 1;
        }
        None
    }

    /// Returns the function that a name defines where no keyword announces it, as in `int f() {`.
    pub(crate) fn typed_function(&self, name: usize) -> Option<Definition> {
        const CONTROL: [&str; 8] = [
            "if",
            "for",
            "while",
            "switch",
            "catch",
            "try",
            "constexpr",
            "synchronized",
        ];

        let close = self.end_of_call(name)?;
        let follows_type = match self.before(name, 1) {
            "new" | "else" | "do" | "return" | "record" => false,
            "*" | "&" | ">" | "]" | ":" => true,
            other => is_name(other),
        };
        let precedes_body = self.has(close + 1, &["-", ">"])
            || matches!(
                self.token(close + 1),
                "{" | "const" | "noexcept" | "override" | "throws"
            );

        if follows_type && precedes_body && !CONTROL.contains(&self.token(name)) {
            self.function(name)
        } else {
            None
        }
    }
}

/// Pairs the brackets. Each kind is counted by itself, so a stray one disturbs no other kind.
fn partners(tokens: &[&str]) -> Vec<Option<usize>> {
    let mut partners = vec![None; tokens.len()];
    for (opening, closing) in [("(", ")"), ("[", "]"), ("{", "}")] {
        let mut open = Vec::new();
        for (at, token) in tokens.iter().enumerate() {
            if *token == opening {
                open.push(at);
            } else if *token == closing
                && let Some(start) = open.pop()
            {
                partners[start] = Some(at);
                partners[at] = Some(start);
            }
        }
    }
    partners
}

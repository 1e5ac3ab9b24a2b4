//! The function that test cases call, and where a source declares it.

use crate::tokens::name_parts;

/// Class in which a function is looked for if the job names none.
const USUAL_CLASS: &str = "Solution";

/// The function of a job. It is looked for within and outside its class, and also in snake case. One
/// problem thus serves languages with different customs.
#[derive(Debug)]
pub(crate) struct Target<'a> {
    /// The function as the job names it.
    pub(crate) function: &'a str,
    pub(crate) class: &'a str,
    /// The classes and names to look for, in order.
    places: Vec<(Option<&'a str>, String)>,
}

/// A function as a source declares it.
pub(crate) struct Declaration<'a> {
    pub(crate) class: Option<&'a str>,
    pub(crate) name: &'a str,
    /// The tokens between its name and its body.
    pub(crate) signature: &'a [&'a str],
}

impl<'a> Target<'a> {
    pub(crate) fn new(function: &'a str) -> Self {
        let (class, name) = function.split_once('.').unwrap_or((USUAL_CLASS, function));
        let classes = if name == function {
            [None, Some(class)]
        } else {
            [Some(class), None]
        };

        let mut names = vec![name.to_owned(), name_parts(name).join("_")];
        names.dedup();
        let places = names
            .iter()
            .flat_map(|name| classes.map(|class| (class, name.clone())));
        Self {
            function,
            class,
            places: places.collect(),
        }
    }

    /// Returns the places as a job would name them.
    pub(crate) fn paths(&self) -> Vec<String> {
        let paths = self.places.iter().map(|(class, name)| match class {
            Some(class) => format!("{class}.{name}"),
            None => name.clone(),
        });
        paths.collect()
    }

    /// Returns the first place at which a source declares the function.
    pub(crate) fn find(&'a self, tokens: &'a [&'a str]) -> Option<Declaration<'a>> {
        self.places.iter().find_map(|(class, name)| {
            let at = declared_at(tokens, *class, name)?;
            let signature = tokens[at + 1..].split(|token| *token == "{").next()?;
            Some(Declaration {
                class: *class,
                name,
                signature,
            })
        })
    }
}

/// Returns the index of a function's name in its declaration.
fn declared_at(tokens: &[&str], class: Option<&str>, name: &str) -> Option<usize> {
    let mut depth = 0_usize;
    // True if the current top-level declaration has named the class.
    let mut has_class = false;

    for (before, near) in tokens.windows(3).enumerate() {
        match near[1] {
            "{" => depth += 1,
            "}" => {
                depth = depth.saturating_sub(1);
                has_class &= depth > 0;
            }
            ";" => has_class &= depth > 0,
            token => has_class |= depth == 0 && Some(token) == class,
        }

        // Outside its class, a method follows its receiver or `Class::`.
        let is_method = depth == 1 || (depth == 0 && matches!(near[0], ")" | ":"));
        let fits = match class {
            Some(_) => has_class && is_method,
            None => depth == 0 && !is_method,
        };
        if fits && near[1] == name && matches!(near[2], "(" | "<") {
            return Some(before + 1);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tokens::tokens;

    #[test]
    fn function_is_found_where_it_is_declared() {
        for (function, source, expected) in [
            ("f", "int f(int n) { return n; }", Some((None, "f"))),
            (
                "f",
                "class Solution { int m = 1'000; public: int f(); };",
                Some((Some("Solution"), "f")),
            ),
            (
                "A.f",
                "int f() {} struct A { int f() {} };",
                Some((Some("A"), "f")),
            ),
            ("A.f", "struct A {}; int f() {}", Some((None, "f"))),
            ("A.f", "func (a *A) f() int {}", Some((Some("A"), "f"))),
            (
                "A.topKWords",
                "impl A { fn g<'a>() {} fn top_k_words<'a>() {} }",
                Some((Some("A"), "top_k_words")),
            ),
            ("isBST", "fn is_bst() {}", Some((None, "is_bst"))),
            ("f", "// int f()\nint g() { return f('}'); }", None),
        ] {
            let target = Target::new(function);
            let tokens = tokens(source);
            assert_eq!(
                target.find(&tokens).map(|found| (found.class, found.name)),
                expected,
                "{source}"
            );
        }
    }
}

//! Completes a chat model's answer with the imports and helpers of the prompt, which the harness of
//! a benchmark keeps.

use serde_json::Value;

use super::markdown::FENCE;
use super::syntax::{Syntax, imported_names, pattern, prepended, words};

/// The part of a prompt before the function that it asks for.
#[derive(Clone, Debug, Default)]
pub struct Prompt {
    family: String,
    /// Name of that function. It is empty if it is not known.
    pub function: String,
    head: String,
    /// Name and code of each helper.
    helpers: Vec<(String, String)>,
}

impl Prompt {
    /// Reads a prompt. The `entry_point` may be empty.
    #[must_use]
    pub fn new(text: &str, entry_point: &str, family: &str) -> Self {
        let mut prompt = Self {
            family: family.to_owned(),
            ..Self::default()
        };
        if entry_point != "none" && entry_point.chars().all(|c| c.is_alphanumeric() || c == '_') {
            entry_point.clone_into(&mut prompt.function);
        }
        if text.lines().any(|line| line.starts_with(FENCE)) {
            return prompt;
        }
        if entry_point == "none" {
            // NumpyEval asks for the rest of the last line.
            text.trim_end_matches(|c| c != '\n')
                .clone_into(&mut prompt.head);
            return prompt;
        }

        let has_braces = Syntax::of(family).has_braces;
        let text = if has_braces {
            pattern(r"(?s)/\*.*?\*/").replace_all(text, "")
        } else {
            text.into()
        };
        let mut definitions = Syntax::of(family).definitions(&text);
        definitions.retain(|item| family != "python" || item.indentation == 0);
        let Some(wanted) = definitions
            .iter()
            .max_by_key(|item| item.name == entry_point)
        else {
            // A prompt in C may have only imports and a prototype.
            if has_braces {
                prompt.head = text.to_string();
            }
            return prompt;
        };
        // Only tests in Python are called with the entry point. Other rows often misspell it.
        if family != "python" || prompt.function.is_empty() {
            wanted.name.clone_into(&mut prompt.function);
        }
        let decorators = pattern(r"(?:\n@.*)+\n\z");
        prompt.head = decorators.replace(&text[..wanted.start], "\n").into_owned();

        if has_braces {
            let siblings = definitions.iter().filter(|item| {
                item.start <= wanted.start && item.indentation == wanted.indentation
            });
            for (helper, behind) in siblings.clone().zip(siblings.skip(1)) {
                if helper.name != "main" {
                    let code = text[helper.start..behind.start].to_owned();
                    prompt.helpers.push((helper.name.to_owned(), code));
                }
            }
        }
        prompt
    }

    /// Returns the code before the function.
    #[must_use]
    pub fn head(&self) -> &str {
        &self.head
    }

    /// Returns the lines that import something.
    #[must_use]
    pub fn imports(&self) -> Vec<&str> {
        Syntax::of(&self.family).imports(&self.head)
    }

    /// Adds to a whole answer what it has left out.
    #[must_use]
    pub fn joined(&self, answer: &str) -> String {
        if self.head.trim().is_empty() {
            return answer.to_owned();
        }
        if self.family == "python" {
            // The interpreter says whether the prompt is code.
            let head = Value::from(self.head.as_str());
            let start = format!(
                "try: __prompt__ = compile({head}, 'prompt', 'exec')\n\
                 except SyntaxError: pass\nelse: exec(__prompt__)\n"
            );
            return prepended(&start, answer);
        }

        let syntax = Syntax::of(&self.family);
        let mut bound = syntax.defined_names(answer);
        let missing = self
            .helpers
            .iter()
            .filter(|(name, _)| !bound.contains(name.as_str()));
        let helpers = String::from_iter(missing.map(|(_, code)| code.as_str()));
        let program = match self.family.as_str() {
            "java" => self.in_class(answer, &helpers),
            "go" => format!("{answer}\n{helpers}"),
            _ => prepended(&helpers, answer),
        };

        let mut imports = self.imports();
        if syntax.binds_once {
            // A name cannot be bound twice, and an unused module may be missing.
            bound.extend(
                syntax
                    .imports(&program)
                    .into_iter()
                    .flat_map(imported_names),
            );
            let used = words(&program);
            imports.retain(|line| {
                let names = imported_names(line);
                !names.is_disjoint(&used) && names.is_disjoint(&bound)
            });
        }
        let imports = String::from_iter(imports.iter().flat_map(|line| [*line, "\n"]));
        prepended(&imports, &program)
    }

    /// Puts the helpers beside the method of an answer in Java, and both into the prompt's class if
    /// the answer has none.
    fn in_class(&self, answer: &str, helpers: &str) -> String {
        let syntax = Syntax::of(&self.family);
        let definitions = syntax.definitions(answer);
        let Some(method) = definitions.iter().find(|item| item.name == self.function) else {
            return answer.to_owned();
        };
        let (before, rest) = answer.split_at(method.start);
        let program = [before, helpers, rest].concat();

        match pattern(r"(?m)^(?:public )?class \w+").find(&self.head) {
            Some(header) if !words(before).contains("class") => {
                let (imports, members): (Vec<_>, Vec<_>) =
                    program.split('\n').partition(|line| syntax.is_import(line));
                [imports, vec![header.as_str(), "{"], members, vec!["}"]]
                    .concat()
                    .join("\n")
            }
            _ => program,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_gets_what_it_has_left_out() {
        let table = include_str!("../../../../tests/tests/sandbox/calls/forms.json");
        let table: Value = serde_json::from_str(table).unwrap();
        for example in table["prompts"].as_array().unwrap() {
            let text = |name: &str| example[name].as_str().unwrap();
            let prompt = Prompt::new(text("prompt"), "", text("language"));
            assert_eq!(prompt.joined(text("answer")), text("program"));
        }
    }
}

//! Finds the program in a model's answer.

use super::syntax::{Syntax, words};

const FENCE: &str = "```";

/// Returns the usual name of a language, without a version.
pub fn family(language: &str) -> String {
    let name = language.to_lowercase();
    match name.trim_end_matches(|c: char| c.is_ascii_digit()) {
        "py" | "pypy" | "python-data" => "python",
        "c++" => "cpp",
        "js" => "javascript",
        "ts" => "typescript",
        "golang" | "go_test.go" => "go",
        "rs" => "rust",
        "rb" => "ruby",
        "pl" => "perl",
        "sh" | "shell" => "bash",
        name => name,
    }
    .to_owned()
}

/// Returns whether an answer is Markdown. Code has a fence at most within an indented string.
pub fn is_markdown(answer: &str) -> bool {
    answer.lines().any(|line| line.starts_with(FENCE))
}

/// Returns the block that defines most of the names that `tests` use, and so not an example behind
/// it. Among equals, that is the last in this language, or else the last without a language, or
/// else the last.
pub fn best_block(answer: &str, language: &str, tests: impl FnOnce() -> String) -> String {
    let blocks = blocks(answer);
    let language = family(language);
    let syntax = Syntax::of(&language);

    let tests = if blocks.len() > 1 {
        tests()
    } else {
        String::new()
    };
    let mut tested = &words(&tests) - &syntax.defined_names(&tests);
    tested.remove("main");

    let best = blocks.into_iter().max_by_key(|(tag, code)| {
        let mut count = 0;
        if !tested.is_empty() && (*tag == language || tag.is_empty()) {
            count = syntax.defined_names(code).intersection(&tested).count();
        }
        (count, *tag == language, tag.is_empty())
    });
    best.map(|(_, code)| code).unwrap_or_default()
}

/// Returns the language and the code of each closed block.
fn blocks(answer: &str) -> Vec<(String, String)> {
    let is_tag = |c: char| c.is_alphanumeric() || "_+#-".contains(c);
    let mut blocks = Vec::new();
    let mut open: Option<(String, String)> = None;
    let text = answer.rsplit("</think>").next().unwrap_or_default();
    for line in text.split('\n') {
        let fence = line.trim_end().rsplit_once(FENCE);
        let fence = fence.filter(|_| line.matches(FENCE).count() % 2 == 1);
        match (&mut open, fence) {
            (None, Some((_, tag))) if tag.trim_start().chars().all(is_tag) => {
                open = Some((family(tag.trim_start()), String::new()));
            }
            (None, _) => {}
            (Some(_), _) if line.trim_start().starts_with(FENCE) => blocks.extend(open.take()),
            (Some((_, code)), Some((last, ""))) => {
                code.extend([last, "\n"]);
                blocks.extend(open.take());
            }
            (Some((_, code)), _) => code.extend([line, "\n"]),
        }
    }
    blocks
}

/// Removes the indentation that all lines have.
pub fn dedented(code: &str) -> String {
    let indentation = |line: &str| line.len() - line.trim_start_matches([' ', '\t']).len();
    let filled = code.lines().filter(|line| !line.trim().is_empty());
    let common = filled.map(indentation).min().unwrap_or(0);
    let lines = code.split_inclusive('\n');
    lines
        .map(|line| &line[common.min(indentation(line))..])
        .collect()
}

//! The statement of a package, as the text that its authors have written, without their comments.

use std::sync::LazyLock;

use quorun_text::pattern::fixed as pattern;
use regex_lite::Regex;

use crate::files::Files;
use crate::layout::{STATEMENTS, is_statement};
use crate::settings::ProblemSettings;

/// Maximum size of a statement that a cluster takes, in bytes.
const MAX_SIZE: usize = 256 << 10;

/// Returns the path and the text of the statement, in English if there are several.
pub fn read(
    files: &Files,
    settings: &ProblemSettings,
    warnings: &mut Vec<String>,
) -> Option<(String, String)> {
    let rank = |path: &String| {
        let is_english = path.contains(".en.") || path.contains("/english/");
        (
            !is_english,
            path.matches('.').count(),
            STATEMENTS
                .iter()
                .position(|extension| path.ends_with(extension)),
        )
    };
    let path = files
        .all()
        .map(|file| file.path)
        .filter(|path| is_statement(path))
        .min_by_key(rank)?;
    let mut text = files.text(&path);
    if path.ends_with(".md") {
        text = text.and_then(|text| settings.expand(files, &path, text));
    } else if path.ends_with(".tex") {
        text = text.map(|text| without_tex_comments(&text));
    }
    if path.ends_with(".md") || path.ends_with(".html") {
        text = text.map(|text| without_html_comments(&text));
    }
    match text {
        Ok(text) if text.len() <= MAX_SIZE => return Some((path, text)),
        Ok(_) => warnings.push(format!(
            "the statement {path} is larger than {} KiB",
            MAX_SIZE >> 10
        )),
        Err(error) => warnings.push(format!("the statement {error}")),
    }
    None
}

/// Removes the comments of LaTeX: from `%` to the end of the line, and the environment `comment`.
fn without_tex_comments(text: &str) -> String {
    // The first alternatives are what stays: code, addresses and escaped characters.
    static PARTS: LazyLock<Regex> = LazyLock::new(|| {
        pattern(concat!(
            r"(?ms)(\\begin\{(?:verbatim|lstlisting|minted)\}.*?(?:\\end\{(?:verbatim|lstlisting|minted)\}|\z)",
            r"|\\verb(?:\|[^|\n]*\||![^!\n]*!|\+[^+\n]*\+)|\\(?:url|href)\{[^}\n]*\})",
            r"|\\begin\{comment\}.*?(?:\\end\{comment\}|\z)|(\\.)|^[ \t]*%[^\n]*\n?|%[^\n]*",
        ))
    });
    PARTS.replace_all(text, "$1$2").into_owned()
}

/// Removes the comments of HTML, except in Markdown's code.
fn without_html_comments(text: &str) -> String {
    static PARTS: LazyLock<Regex> =
        LazyLock::new(|| pattern(r"(?s)(```.*?(?:```|\z)|`[^`\n]*`)|<!--.*?(?:-->|\z)"));
    PARTS.replace_all(text, "$1").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_are_removed() {
        let kept = "5\\% \\verb|a%b| \\url{a%20b}\n\\begin{verbatim}\n% c\n\\end{verbatim}\n";
        let text = format!("{kept}  % one\nx\\\\% two\n\\begin{{comment}}\nthree\\end{{comment}}y");
        assert_eq!(without_tex_comments(&text), format!("{kept}x\\\\\ny"));
        assert_eq!(
            without_html_comments("a<!-- b\nc --> `<!--` d"),
            "a `<!--` d"
        );
    }
}

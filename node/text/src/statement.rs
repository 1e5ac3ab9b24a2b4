//! Formats of a problem's statement, its pictures, and the comments that its readers must not see.

use std::sync::LazyLock;

use percent_encoding::percent_decode_str;
use regex_lite::Regex;

use crate::pattern::fixed;

/// Names of the formats, each with the extensions of its files. The first one is the default.
pub const FORMATS: [(&str, &[&str]); 4] = [
    ("text", &[]),
    ("markdown", &["md", "markdown"]),
    ("latex", &["tex"]),
    ("html", &["html", "htm"]),
];

/// Returns the format of a file that is no plain text.
#[must_use]
pub fn format_of(path: &str) -> Option<&'static str> {
    let extension = path.rsplit('.').next()?.to_lowercase();
    let mut all = FORMATS.into_iter();
    Some(all.find(|(_, own)| own.contains(&&*extension))?.0)
}

/// Extensions of the pictures that browsers show.
pub const PICTURES: [&str; 6] = [".png", ".jpg", ".jpeg", ".gif", ".webp", ".svg"];

/// Returns whether a file is such a picture.
#[must_use]
pub fn is_picture(path: &str) -> bool {
    let path = path.to_lowercase();
    PICTURES.iter().any(|end| path.ends_with(end))
}

/// A picture that a statement names.
#[derive(Debug, PartialEq, Eq)]
pub struct Picture {
    /// Its path or address in the statement.
    pub source: String,
    /// Paths at which it can be, from the statement's directory. Each has the name by which the console
    /// then finds it.
    pub places: Vec<(String, String)>,
}

/// Returns the pictures of a statement, except those that it contains or only its comments name.
#[must_use]
pub fn pictures(text: &str, format: Option<&str>) -> Vec<Picture> {
    const TAG: &str = r#"(?i)<img\b[^>]*?\ssrc\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s>]+))"#;
    const MARKDOWN: &str = concat!(
        r"(?mi)```(?s:.*?)```|`[^`\n]*`|!\[[^\]]*\]\(\s*(?:<([^>\n]*)>|([^\s)]+))",
        r"|^\[[^\]\n]+\]:\s*([^\s:]+\.(?:png|jpe?g|gif|webp|svg))\b",
    );
    const LATEX: &str =
        r"\\(?:includegraphics\*?\s*(?:\[[^\]]*\]\s*)*|illustration\s*\{[^{}]*\}\s*)\{([^{}]*)\}";
    let patterns: &[&'static str] = match format {
        Some("html") => &[TAG],
        Some("markdown") => &[MARKDOWN, TAG],
        Some("latex") => &[LATEX],
        _ => return Vec::new(),
    };
    let text = without_comments(text, format);
    let listed = fixed(r"\\graphicspath\s*\{((?:\s*\{[^{}]*\})*)").captures(&text);
    let listed = listed.as_ref().map_or("", |found| &found[1]);
    let mut directories = Vec::from_iter(listed.split(['{', '}']).map(str::trim).take(16));
    directories.dedup();
    let mut pictures = Vec::new();
    let patterns = Vec::from_iter(patterns.iter().copied().map(fixed));
    for found in patterns.iter().flat_map(|own| own.captures_iter(&text)) {
        let source = found.iter().skip(1).flatten().next();
        let source = source.map_or("", |own| own.as_str().trim());
        if source.is_empty() || source.starts_with("data:") {
            continue;
        }
        let path = percent_decode_str(source).decode_utf8_lossy();
        let path = path.replace('\\', "/");
        let parts = path
            .split('/')
            .filter(|own| !matches!(*own, "" | "." | ".."));
        let name = Vec::from_iter(parts).join("/");
        // LaTeX tries extensions.
        let ends = if is_picture(&path) {
            &[""][..]
        } else {
            &PICTURES
        };
        let mut places = Vec::new();
        for directory in directories.iter().filter(|_| !path.contains(':')) {
            let place = |end| (format!("{directory}{path}{end}"), format!("{name}{end}"));
            places.extend(ends.iter().map(place));
        }
        let source = source.to_owned();
        pictures.push(Picture { source, places });
    }
    pictures
}

/// Removes the comments of a statement.
#[must_use]
pub fn without_comments(text: &str, format: Option<&str>) -> String {
    // The groups are what stays: code, addresses and escaped characters.
    static LATEX: LazyLock<Regex> = LazyLock::new(|| {
        fixed(concat!(
            r"(?ms)(\\begin\{(?:verbatim|lstlisting|minted)\}.*?(?:\\end\{(?:verbatim|lstlisting|minted)\}|\z)",
            r"|\\verb(?:\|[^|\n]*\||![^!\n]*!|\+[^+\n]*\+)|\\(?:url|href)\{[^}\n]*\})",
            r"|\\begin\{comment\}.*?(?:\\end\{comment\}|\z)|\\iffalse\b.*?(?:\\fi\b|\\else\b|\z)",
            r"|(\\.)|^[ \t]*%[^\n]*\n?|%[^\n]*",
        ))
    });
    static MARKDOWN: LazyLock<Regex> = LazyLock::new(|| {
        fixed(r"(?ms)(```.*?(?:```|\z)|`[^`\n]*`)|<!--.*?(?:-->|\z)|^\[(?://|comment)\]:[^\n]*")
    });
    static HTML: LazyLock<Regex> = LazyLock::new(|| fixed(r"(?s)<!--.*?(?:-->|\z)"));
    let parts = match format {
        Some("latex") => &LATEX,
        Some("markdown") => &MARKDOWN,
        Some("html") => &HTML,
        _ => return text.to_owned(),
    };
    parts.replace_all(text, "$1$2").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pictures_are_found() {
        let of = |path: &str, text: &str| {
            let all = pictures(text, format_of(path)).into_iter();
            Vec::from_iter(all.map(|own| own.places))
        };
        let pair = |path: &str, name: &str| (path.to_owned(), name.to_owned());
        let text = "![a](./a%20b.png \"t\") `![](code.png)` <!-- ![](no.png) -->\n[c]: ../c.JPG
            <IMG alt=x src='d.svg'> ![](data:image/png;base64,) ![](https://a.example/e.png)";
        assert_eq!(
            of("a.md", text),
            [
                vec![pair("./a b.png", "a b.png")],
                vec![pair("../c.JPG", "c.JPG")],
                vec![],
                vec![pair("d.svg", "d.svg")],
            ]
        );
        let text =
            "\\graphicspath{{img/}}\\includegraphics[width=2cm]{a}\\illustration{.3}{b.jpg}{c}";
        let found = of("a.tex", text);
        assert!(found[0].contains(&pair("img/a.png", "a.png")));
        assert_eq!(found[1][0], pair("b.jpg", "b.jpg"));
    }

    #[test]
    fn comments_are_removed() {
        let of = |path: &str, text: &str| without_comments(text, format_of(path));
        let kept = "5\\% \\verb|a%b| \\url{a%20b}\n\\begin{verbatim}\n% c\n\\end{verbatim}\n";
        let text = format!("{kept}  % one\nx\\\\% two\n\\begin{{comment}}\nthree\\end{{comment}}y");
        assert_eq!(of("a.tex", &text), format!("{kept}x\\\\\ny"));
        assert_eq!(of("a.tex", "a\\iffalse \\fill b\\fi c"), "a c");
        assert_eq!(
            of("a.MD", "a<!-- b\nc --> `<!--` d\n[//]: # (e)"),
            "a `<!--` d\n"
        );
        assert_eq!(of("a.html", "`a<!-- b -->`"), "`a`");
        assert_eq!(of("a.txt", "5 % <!--"), "5 % <!--");
    }
}

//! Titles of languages on hosts whose tools are not those of the standard image.

/// Removes the versions of the standard image's tools from a title. The dialect stays.
pub(super) fn without_versions(title: &str) -> String {
    let mut kept = String::new();
    for word in title.split(' ') {
        let rest = word.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
        if matches!(rest, "" | "," | ")") && !kept.ends_with("edition") {
            kept.push_str(rest);
        } else {
            kept.push(' ');
            kept.push_str(word);
        }
    }
    kept.trim_start().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn titles_lose_versions_and_keep_dialects() {
        for (title, expected) in [
            ("Python 3.13", "Python"),
            ("TypeScript 7.1 (Node 26)", "TypeScript (Node)"),
            ("C++ (GCC 14, C++20)", "C++ (GCC, C++20)"),
            ("Rust 1.99 (edition 2021)", "Rust (edition 2021)"),
        ] {
            assert_eq!(without_versions(title), expected);
        }
    }
}

//! Sanitizes text of programs and users for a terminal, which would execute the control characters
//! in it.

/// Returns whether a character moves the cursor or changes how the text around it is displayed.
fn steers(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces each character of a line that would control the terminal with U+FFFD. Tabs are kept.
pub fn line(text: &str) -> String {
    let printable = |c| {
        if c != '\t' && steers(c) {
            '\u{fffd}'
        } else {
            c
        }
    };
    text.chars().map(printable).collect()
}

/// Sanitizes text like [`line`], but keeps its line breaks.
pub fn lines(text: &str) -> String {
    text.split_inclusive('\n')
        .map(|whole| match whole.strip_suffix('\n') {
            Some(text) => line(text.strip_suffix('\r').unwrap_or(text)) + "\n",
            None => line(whole),
        })
        .collect()
}

/// Returns the beginning of a text in one sanitized line, cut after `most` characters.
pub fn beginning(text: &str, most: usize) -> String {
    let mut text = line(text);
    if let Some((end, _)) = text.char_indices().nth(most) {
        text.truncate(end);
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(
            line("a\tü\u{1b}[2J\u{9b}K\r\n"),
            "a\tü\u{fffd}[2J\u{fffd}K\u{fffd}\u{fffd}"
        );
        assert_eq!(line("abc\u{202e}def"), "abc\u{fffd}def");
        assert_eq!(lines("a\r\n\u{7}b\n\nc"), "a\n\u{fffd}b\n\nc");
        assert_eq!(beginning("äöü", 3), "äöü");
        assert_eq!(beginning("äöüß", 3), "äöü…");
    }
}

//! The words in the path of a test that mark it as a sample or a secret.

/// Words that mark a sample.
const SAMPLES: [&str; 4] = ["example", "examples", "sample", "samples"];
/// Words that can stand beside such a word.
const FILLERS: [&str; 9] = [
    "case", "cases", "data", "in", "input", "inputs", "test", "tests", "txt",
];
/// Words that mark a secret.
const SECRETS: [&str; 3] = ["hidden", "private", "secret"];
/// Endings that such a word can have.
const ENDINGS: [&str; 6] = ["", "s", "case", "cases", "test", "tests"];

/// Returns whether a path marks its case as a sample, and not also as secret.
#[must_use]
pub fn is_sample(path: &str) -> bool {
    path.split('/').any(names_samples) && !is_secret(path)
}

/// Returns whether the name of a file or a directory is a word for samples, and has other words only
/// behind a number. In `counter_example` and `sample_mean`, that word is a part of the task.
fn names_samples(name: &str) -> bool {
    let from_first_word = name.trim_start_matches(|letter: char| !letter.is_alphabetic());
    let before_number = from_first_word.split(char::is_numeric).next();
    let words = before_number
        .unwrap_or_default()
        .split(|letter: char| !letter.is_alphabetic());
    // A single letter names a problem of a contest, or counts.
    let is_filler =
        |word: &&str| word.len() < 2 || FILLERS.iter().any(|own| word.eq_ignore_ascii_case(own));
    matches!(Vec::from_iter(words.filter(|word| !is_filler(word)))[..], [word] if is_word_for_samples(word))
}

/// Returns whether a path marks its test as secret, as `private/1` and `HiddenTest.java` do.
#[must_use]
pub fn is_secret(path: &str) -> bool {
    // A capital after a small letter begins a word.
    let mut words = path.as_bytes().chunk_by(|one, next| {
        one.is_ascii_alphabetic()
            && next.is_ascii_alphabetic()
            && !(one.is_ascii_lowercase() && next.is_ascii_uppercase())
    });
    words.any(|word| {
        let word = String::from_utf8_lossy(word).to_lowercase();
        let word = word.strip_prefix("test").unwrap_or(&word);
        let mut endings = SECRETS.iter().filter_map(|start| word.strip_prefix(start));
        endings.any(|ending| ENDINGS.contains(&ending))
    })
}

pub(crate) fn is_word_for_samples(word: &str) -> bool {
    SAMPLES.iter().any(|own| word.eq_ignore_ascii_case(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_words_win() {
        for (path, sample, secret) in [
            ("Samples/1", true, false),
            ("example_2", true, false),
            ("01-sample", true, false),
            ("a/sample_tests/add", true, false),
            ("Example 2: negative", true, false),
            ("resampled", false, false),
            ("non-sample/1", false, false),
            ("counter_example_3", false, false),
            ("sample-variance.01", false, false),
            ("secretary/1", false, false),
            ("private/sample1", false, true),
            ("CalcHiddenTest.java", false, true),
            ("secrettests/example", false, true),
        ] {
            assert_eq!(is_sample(path), sample, "{path}");
            assert_eq!(is_secret(path), secret, "{path}");
        }
    }
}

//! The statement of a package, as the text that its authors have written.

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

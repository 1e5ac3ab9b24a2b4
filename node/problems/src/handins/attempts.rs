//! Attempts that lie side by side in a hand-in, each under a name with its date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use quorun_text::pattern::fixed;
use regex_lite::Regex;

use super::listing::Listing;

/// A name with a date from the year to the day, and perhaps a time. Moodle's VPL keeps its own
/// results of an attempt in a directory with the ending `.ceg`.
static DATED: LazyLock<Regex> = LazyLock::new(|| {
    fixed(concat!(
        r"^(.*?)(20\d\d[-_.]?(?:0[1-9]|1[0-2])[-_.]?(?:0[1-9]|[12]\d|3[01])",
        r"(?:[-_.:T ]?\d\d){0,3})(\D*?)(?:\.ceg)?$",
    ))
});
/// Endings of the files that can lie beside the attempts.
const DOCUMENTS: [&str; 4] = [".html", ".md", ".pdf", ".txt"];

/// Removes all dated attempts but the latest. Returns a note that names it, if there are several.
pub(super) fn keep_latest(files: &mut Listing) -> Option<String> {
    let depth = shared_depth(files);
    let entry = |path: &str| path.split('/').nth(depth).unwrap_or_default().to_owned();

    let mut times = BTreeMap::new();
    let mut forms = BTreeSet::new();
    for name in BTreeSet::from_iter(files.keys().map(|path| entry(path))) {
        match DATED.captures(&name) {
            Some(found) => {
                forms.insert((found[1].to_owned(), found[3].to_owned()));
                let digits = found[2].replace(|sign: char| !sign.is_ascii_digit(), "");
                times.insert(name, digits);
            }
            None if DOCUMENTS.iter().any(|end| name.ends_with(end)) => {}
            None => return None,
        }
    }
    let count = BTreeSet::from_iter(times.values()).len();
    if forms.len() > 1 || count < 2 {
        return None;
    }

    let is_attempt = |(name, _): &(&String, &String)| name.strip_suffix(".ceg").is_none();
    let (latest, _) = times
        .iter()
        .filter(is_attempt)
        .max_by_key(|(_, time)| *time)?;
    files.retain(|path, _| {
        let name = entry(path);
        name == *latest || !times.contains_key(&name)
    });
    Some(format!("the last of {count} attempts is judged: {latest}"))
}

/// Returns the number of directories that all files are in.
fn shared_depth(files: &Listing) -> usize {
    let first = files.keys().next().map_or("", String::as_str);
    let directories = first.match_indices('/').map(|(at, _)| &first[..=at]);
    let is_shared = |directory: &&str| files.keys().all(|path| path.starts_with(directory));
    directories.take_while(is_shared).count()
}

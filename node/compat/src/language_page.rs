//! Check of `docs/reference/languages.md`, whose table is made of the languages and their names elsewhere.

use std::fmt::Write as _;

use quorun_engine::languages;

use crate::languages::LANGUAGES;
use quorun_engine::submission::sample::CEILINGS;

/// Marker in the page. The text after it is generated.
const WRITTEN: &str = "<!-- From here on written by `QUORUN_WRITE_DOCS=1 cargo test`. -->\n\n";

fn table() -> String {
    let standard = languages::load(None, &CEILINGS.limits).unwrap();
    let extra = languages::extra(&CEILINGS.limits).unwrap();
    let mut table =
        "| language | name | image | Judge0 | Piston |\n| --- | --- | --- | --- | --- |\n"
            .to_owned();
    for language in standard.iter().chain(&extra) {
        let foreign = LANGUAGES
            .iter()
            .find(|names| names.language == language.name);
        let ids = foreign.map(|names| names.judge0.iter().map(u64::to_string).collect::<Vec<_>>());
        let piston = foreign.and_then(|names| names.piston.as_ref());
        let image = language.image.strip_prefix("quorun/sandbox-");
        let image = image.and_then(|rest| rest.split(':').next());
        writeln!(
            table,
            "| {} | `{}` | {} | {} | {} |",
            language.title,
            language.name,
            image.unwrap_or("standard"),
            ids.unwrap_or_default().join(", "),
            piston.map_or_else(String::new, |name| format!("`{name}`")),
        )
        .unwrap();
    }
    table
}

#[test]
fn page_lists_every_language() {
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/languages.md"
    );
    let there = std::fs::read_to_string(file).unwrap();
    let (written_by_hand, there) = there.split_once(WRITTEN).unwrap();
    if std::env::var_os("QUORUN_WRITE_DOCS").is_some() {
        std::fs::write(file, format!("{written_by_hand}{WRITTEN}{}", table())).unwrap();
    } else {
        let hint = "docs/reference/languages.md is not what the languages say; QUORUN_WRITE_DOCS=1 writes it";
        assert!(there == table(), "{hint}");
    }
}

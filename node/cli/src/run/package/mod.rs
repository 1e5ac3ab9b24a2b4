//! The cases of a directory or a ZIP archive as a request has them, for `--tests` and `problem push`.

pub mod contents;
mod default_validator;
pub mod request;
pub mod validators;

use std::path::Path;

use anyhow::ensure;
use quorun_problems::{Layout, Package, ReadOptions};
use serde_json::Value;

use self::contents::Contents;
use self::request::request;
use crate::printable;
use crate::run::test_files::Purpose;
use crate::run::visibility::Visible;
use crate::text_files::TextArgs;

/// Fields that only a problem can have, and without which verdicts are wrong.
const NEED_PUSH: [&str; 3] = ["grader", "included", "answers"];
/// Fields of a package that the options of the command set instead.
const SETTINGS: [&str; 3] = ["title", "languages", "stop_on_failure"];
/// Advice for a package that `--tests` cannot take.
const REMEDY: &str =
    "import it with `quorun problem push`, or add --plain for its inputs and answers alone";

/// Returns the cases at a path, and the members of a submission that say how they are judged.
pub fn read_cases(
    path: &Path,
    plain: bool,
    visible: Visible,
    purpose: Purpose,
    text: TextArgs,
) -> anyhow::Result<Value> {
    let options = ReadOptions {
        plain,
        encoding: text.encoding,
        ..ReadOptions::default()
    };
    let package = Package::read_with(path, &options)?;
    for warning in &package.warnings {
        eprintln!("quorun: {}", printable::line(warning));
    }
    let mut members = request(&package, &mut Contents::inline(&package), visible)?;

    if package.files.layout == Layout::Plain {
        for name in &package.unused {
            eprintln!(
                "quorun: {} is not part of a test case",
                printable::line(name)
            );
        }
    } else {
        ensure!(
            package.gaps.is_empty() || purpose == Purpose::OwnProgram,
            "the package is incomplete: {}; {REMEDY}",
            package.gaps.join("; ")
        );
        for field in NEED_PUSH {
            ensure!(
                members[field].is_null(),
                "the package needs the field {field} of a problem; {REMEDY}"
            );
        }
        eprintln!(
            "quorun: --tests takes the cases and the validator of a package; `problem push` also takes its limits"
        );
    }

    if let Some(fields) = members.as_object_mut() {
        fields.retain(|field, _| !NEED_PUSH.contains(&&**field) && !SETTINGS.contains(&&**field));
    }
    Ok(members)
}

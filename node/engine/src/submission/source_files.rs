//! Validation of the files of a program.

use std::path::Path;

use quorun_model::{Language, SourceFile};
use quorun_text as text;

use super::draft::DraftFile;
use super::error::{Invalid, InvalidKind};
use super::rules::{Rules, SOURCE_SETTING};
use crate::wording::quoted;

/// Maximum length of a file name, in bytes.
const MAX_FILE_NAME: usize = 255;

impl Rules<'_> {
    /// Returns the files of a program, and the name of the file that is run or compiled.
    pub(super) fn program(
        &self,
        source: Option<String>,
        files: Option<Vec<DraftFile>>,
        entrypoint: Option<String>,
        language: &Language,
    ) -> Result<(Vec<SourceFile>, String), Invalid> {
        let files = self.files(source, files, entrypoint.as_deref(), language)?;
        let entrypoint = entrypoint.unwrap_or_else(|| files[0].name.clone());
        if !files.iter().any(|file| file.name == entrypoint) {
            return Err(Invalid::new(
                "entrypoint",
                format!(
                    "entrypoint {} is not the name of one of the files",
                    quoted(&entrypoint)
                ),
            )
            .with_value(entrypoint));
        }
        Ok((files, entrypoint))
    }

    fn files(
        &self,
        source: Option<String>,
        files: Option<Vec<DraftFile>>,
        entrypoint: Option<&str>,
        language: &Language,
    ) -> Result<Vec<SourceFile>, Invalid> {
        let field = if files.is_some() { "files" } else { "source" };
        let files = match (source, files) {
            (Some(source), None) => vec![SourceFile {
                name: language.source.clone(),
                content: text::unix(source).into(),
                executable: false,
            }],
            (None, Some(files)) => {
                let mut named = Vec::with_capacity(files.len());
                for (n, file) in files.into_iter().enumerate() {
                    let field = format!("files[{n}]");
                    file_name(&format!("{field}.name"), &file.name)?;
                    // Only program files get Unix line endings. Other files are data and stay
                    // unchanged.
                    let is_program = match entrypoint {
                        Some(entrypoint) => file.name == entrypoint,
                        None => n == 0,
                    } || has_extension(&file.name, language);
                    let data = if is_program {
                        file.data.with_unix_lines()
                    } else {
                        file.data
                    };
                    let content = data.into_content();
                    check_distinct(&format!("{field}.name"), &named, &file.name)?;
                    named.push(SourceFile {
                        name: file.name,
                        content,
                        executable: file.executable,
                    });
                }
                named
            }
            (Some(_), Some(_)) => {
                return Err(Invalid::new("source", "send source or files, not both"));
            }
            (None, None) => {
                return Err(Invalid::new("source", "source (or files) is missing"));
            }
        };
        if files.is_empty() {
            let error = Invalid::new("files", "files is empty; at least one is needed");
            return Err(error.with_value(0).with_limit(1));
        }
        let size: usize = files.iter().map(|file| file.content.inline_size()).sum();
        if size == 0 && files.iter().all(|file| file.content.stored().is_none()) {
            return Err(empty_source());
        }
        if size > self.ceilings.source_bytes {
            return Err(Invalid::too_large(field, self.ceilings.source_bytes as u64)
                .with_value(size)
                .set_by(SOURCE_SETTING));
        }
        Ok(files)
    }
}

/// Validates files that are data, or that are added to programs. Their content stays as it is.
pub fn data_files(field: &str, files: Vec<DraftFile>) -> Result<Vec<SourceFile>, Invalid> {
    let mut named: Vec<SourceFile> = Vec::with_capacity(files.len());
    for (n, file) in files.into_iter().enumerate() {
        let field = format!("{field}[{n}]");
        file_name(&format!("{field}.name"), &file.name)?;
        let (name, content) = (file.name, file.data.into_content());
        check_distinct(&format!("{field}.name"), &named, &name)?;
        named.push(SourceFile {
            name,
            content,
            executable: file.executable,
        });
    }
    Ok(named)
}

/// Returns an error if a file cannot exist beside the others.
fn check_distinct(field: &str, others: &[SourceFile], name: &str) -> Result<(), Invalid> {
    let taken = |other: &&SourceFile| {
        other.name == name || is_below(&other.name, name) || is_below(name, &other.name)
    };
    let Some(other) = others.iter().find(taken) else {
        return Ok(());
    };
    let (other, own) = (quoted(&other.name), quoted(name));
    let detail = format!("{other} and {own} conflict; rename one of them");
    Err(Invalid::new(field, detail).with_value(name))
}

/// Returns whether a file has one of the language's file extensions.
fn has_extension(name: &str, language: &Language) -> bool {
    let extension = Path::new(name).extension();
    extension.is_some_and(|own| {
        language
            .extensions
            .iter()
            .any(|e| own.eq_ignore_ascii_case(e))
    })
}

/// Error for a request without a program.
#[must_use]
pub fn empty_source() -> Invalid {
    let detail = "the source is empty; send the program's text as the body";
    Invalid::of_kind(InvalidKind::EmptySource, "source", detail)
}

/// Validates a file name: it must be a relative path that stays inside the job's directory.
pub fn file_name(field: &str, name: &str) -> Result<(), Invalid> {
    let sound = !name.is_empty()
        && !name.starts_with('-') // an interpreter would take it for an option
        && name.len() <= MAX_FILE_NAME
        && !name.contains('\0')
        && name.split('/').all(|part| !matches!(part, "" | "." | ".."));
    if sound {
        return Ok(());
    }
    Err(Invalid::new(
        field,
        format!(
            "{field} should be a relative path of at most {MAX_FILE_NAME} bytes without empty, . or .. parts, and not begin with -"
        ),
    )
    .with_value(name)
    .with_limit(MAX_FILE_NAME))
}

/// Returns whether `path` is inside `directory`, so that the two cannot both be files.
pub fn is_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory)
        .is_some_and(|rest| rest.starts_with('/'))
}

//! Text files that the command line names, and the option `--encoding`.

use std::borrow::Cow;
use std::path::Path;

use anyhow::{anyhow, ensure};
use quorun_client::error::usage;
use quorun_languages::Family;
use quorun_text::encoding::{self, contradicts_mark, declares_code_page};
use quorun_text::{Encoding, NotText, decode};

use crate::printable;

/// Name of a program on stdin in error messages.
const UNNAMED: &str = "the program on stdin (-)";

/// The way in which a command reads text files.
#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub struct TextArgs {
    /// Encoding of the text files that are not UTF-8 and have no byte-order mark, such as
    /// windows-1252
    #[arg(long, value_name = "LABEL", value_parser = encoding::named)]
    pub encoding: Option<&'static Encoding>,
}

impl TextArgs {
    /// Decodes the content of a file.
    ///
    /// # Errors
    /// Returns an error that names the file and the remedy.
    pub fn decode<'a>(self, path: &Path, content: &'a [u8]) -> anyhow::Result<Cow<'a, str>> {
        decode(content, self.encoding).map_err(|error| refusal(path, &error))
    }

    /// Reads a file as text with Unix line ends.
    ///
    /// # Errors
    /// Returns an error that names the file if it cannot be read, or is no text.
    pub fn read(self, path: &Path) -> anyhow::Result<String> {
        let content =
            std::fs::read(path).map_err(|error| usage(&anyhow!("{}: {error}", path.display())))?;
        ensure!(
            !content.starts_with(b"PK\x03\x04"),
            "{} is a workbook or an archive; save it as CSV or text",
            path.display()
        );
        Ok(quorun_text::unix(self.decode(path, &content)?.into_owned()))
    }

    /// Decodes a source. Returns `None` for one that must be sent unchanged: binary data, or a
    /// source that declares its own code page.
    pub(crate) fn source<'a>(
        self,
        path: &Path,
        content: &'a [u8],
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Option<Cow<'a, str>>> {
        if contradicts_mark(path, content) {
            return Err(refusal(path, &NotText::Contradictory));
        }
        if let Ok(text) = decode(content, None) {
            return Ok(Some(text));
        }
        if declares_code_page(path, content) {
            return Ok(None);
        }

        match decode(content, self.encoding) {
            Ok(text) => {
                let encoding = self.encoding.map_or("", Encoding::name);
                notes.push(format!("{} is read as {encoding}", label(path)));
                Ok(Some(text))
            }
            // Only a file can be sent as binary data.
            Err(error @ NotText::Binary { .. }) if !is_stdin(path) => {
                let reason = error.with_option();
                notes.push(format!(
                    "{} is sent byte for byte, because it {reason}",
                    label(path)
                ));
                Ok(None)
            }
            Err(error) => Err(refusal(path, &error)),
        }
    }

    /// Decodes a file of unit tests or of a starter, which can be a source or data. Returns `None`
    /// for one that must be sent unchanged.
    pub(crate) fn source_or_data<'a>(
        self,
        name: &str,
        content: &'a [u8],
    ) -> anyhow::Result<Option<Cow<'a, str>>> {
        let path = Path::new(name);
        if family_of(path).is_none() {
            return Ok(decode(content, None).ok());
        }

        let mut notes = Vec::new();
        let text = self.source(path, content, &mut notes)?;
        for note in notes {
            eprintln!("quorun: {}", printable::line(&note));
        }
        Ok(text)
    }
}

/// Returns the family of the programs that a source or a header can be a part of. C counts as C++,
/// and TypeScript as JavaScript.
pub(crate) fn family_of(path: &Path) -> Option<Family> {
    let name = path.to_string_lossy().to_lowercase();
    if quorun_problems::is_header(&name) {
        return Some(Family::Cpp);
    }
    tested_family(&name)
}

/// Returns the family whose tests can have a source with this name.
pub(crate) fn tested_family(name: &str) -> Option<Family> {
    Some(match Family::of_file(name)? {
        Family::TypeScript => Family::JavaScript,
        Family::C => Family::Cpp,
        family => family,
    })
}

/// Returns whether a path of the command line stands for stdin.
pub(crate) fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn label(path: &Path) -> Cow<'_, str> {
    if is_stdin(path) {
        UNNAMED.into()
    } else {
        path.to_string_lossy()
    }
}

fn refusal(path: &Path, error: &NotText) -> anyhow::Error {
    usage(&anyhow!("{} {}", label(path), error.with_option()))
}

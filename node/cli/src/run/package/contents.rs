//! Contents of a package: sent with the problem if they are small, otherwise stored as files.

use std::collections::BTreeMap;
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_problems::{Package, PackageFile, is_source};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::printable;

/// Maximum size of a content that is sent with the problem, in bytes.
const SMALL: u64 = 4 << 10;
/// Maximum size of all contents that are sent with the problem, in bytes.
const ALL_SMALL: u64 = 1 << 20;

/// Contents of a package.
pub struct Contents<'a> {
    package: &'a Package,
    sent: u64,
    /// True if all contents are put into the request, whatever their size.
    is_inline: bool,
    /// Files to be stored, by their SHA-256, each with its size.
    pub stored: BTreeMap<String, (PackageFile, u64)>,
}

impl<'a> Contents<'a> {
    pub const fn new(package: &'a Package) -> Self {
        Self {
            package,
            sent: 0,
            is_inline: false,
            stored: BTreeMap::new(),
        }
    }

    /// Returns contents for a caller that reads them, and stores the large ones itself.
    pub fn inline(package: &'a Package) -> Self {
        Self {
            is_inline: true,
            ..Self::new(package)
        }
    }

    /// Adds a content to an object: as `text`, or as the hash of a file that will be stored.
    pub fn add(
        &mut self,
        object: &mut Map<String, Value>,
        text: &str,
        hash: &str,
        file: &PackageFile,
    ) -> anyhow::Result<()> {
        if self.is_inline {
            let mut bytes = Vec::new();
            self.package.files.copy(file, &mut bytes)?;
            if bytes.contains(&0) || str::from_utf8(&bytes).is_err() {
                warn_of_bytes(file);
            }
            match String::from_utf8(bytes) {
                Ok(content) => object.insert(text.to_owned(), content.into()),
                Err(error) => object.insert(
                    format!("{text}_base64"),
                    BASE64.encode(error.as_bytes()).into(),
                ),
            };
            return Ok(());
        }

        let (name, value) = match self.small(file)? {
            Some(content) => (text, content),
            None => (hash, self.store(file, true)?),
        };
        object.insert(name.to_owned(), value.into());
        Ok(())
    }

    /// Returns a file of a test case.
    pub fn file(&mut self, name: &str, file: &PackageFile) -> anyhow::Result<Value> {
        let mut object = Map::from_iter([("name".to_owned(), name.into())]);
        self.add(&mut object, "content", "sha256", file)?;
        Ok(object.into())
    }

    /// Returns the files of a program, with `prefix` before their names.
    pub fn sources(
        &mut self,
        prefix: &str,
        files: &BTreeMap<String, PackageFile>,
    ) -> anyhow::Result<Vec<Value>> {
        files
            .iter()
            .map(|(name, file)| self.source(&format!("{prefix}{name}"), file))
            .collect()
    }

    /// Returns a file of a program, with the constants of the problem if it is text.
    fn source(&mut self, name: &str, file: &PackageFile) -> anyhow::Result<Value> {
        match self.package.source(file)? {
            Some(content) => Ok(json!({ "name": name, "content": content })),
            // A program may read data that is not text.
            None if self.is_inline => self.file(name, file),
            None => Ok(json!({ "name": name, "sha256": self.store(file, is_source(name))? })),
        }
    }

    /// Returns the text of a small file, unless too much is sent already.
    fn small(&mut self, file: &PackageFile) -> anyhow::Result<Option<String>> {
        if file.size > SMALL || self.sent + file.size > ALL_SMALL {
            return Ok(None);
        }
        let mut content = Vec::new();
        let length = self.package.files.copy(file, &mut content)?;
        let text = String::from_utf8(content).ok();
        if text.as_ref().is_some_and(|text| text.contains('\0')) {
            warn_of_bytes(file);
        }
        self.sent += text.as_ref().map_or(0, |_| length);
        Ok(text)
    }

    /// Notes a file that will be stored, and returns its hash.
    fn store(&mut self, file: &PackageFile, is_usually_text: bool) -> anyhow::Result<String> {
        let mut scan = Scan::default();
        let length = self.package.files.copy(file, &mut scan)?;
        if is_usually_text && (scan.has_zero || !scan.is_utf8()) {
            warn_of_bytes(file);
        }

        let hash = hex::encode(scan.hash.finalize());
        self.stored.insert(hash.clone(), (file.clone(), length));
        Ok(hash)
    }
}

/// Says that a file is not UTF-8. It is not refused, because cases and programs can have binary data.
fn warn_of_bytes(file: &PackageFile) {
    eprintln!(
        "quorun: {} is not UTF-8 text, and is used byte for byte; if it is text, save it as UTF-8, or name its encoding, as in --encoding windows-1252 or utf-16le",
        printable::line(&file.path)
    );
}

/// Writer that hashes a content, and checks whether it is UTF-8.
#[derive(Default)]
struct Scan {
    hash: Sha256,
    /// Beginning of a character that the next piece must complete.
    unfinished: Vec<u8>,
    has_invalid_byte: bool,
    /// UTF-16 without a byte-order mark has zeros, and can be valid UTF-8.
    has_zero: bool,
}

impl Scan {
    const fn is_utf8(&self) -> bool {
        !self.has_invalid_byte && self.unfinished.is_empty()
    }
}

impl io::Write for Scan {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.hash.update(bytes);
        self.has_zero |= bytes.contains(&0);
        if !self.has_invalid_byte {
            self.unfinished.extend_from_slice(bytes);
            match str::from_utf8(&self.unfinished) {
                Ok(_) => self.unfinished.clear(),
                Err(error) if error.error_len().is_some() => self.has_invalid_byte = true,
                Err(error) => drop(self.unfinished.drain(..error.valid_up_to())),
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn characters_may_span_pieces() {
        let text = "4 é😀".as_bytes();
        for (content, is_utf8) in [(text, true), (&text[..6], false), (b"\xe9t\n", false)] {
            let mut scan = Scan::default();
            for piece in content.chunks(3) {
                scan.write_all(piece).unwrap();
            }
            assert_eq!(scan.is_utf8(), is_utf8, "{content:?}");
        }
    }
}

//! Contents of a package: sent with the problem if they are small, otherwise stored as files.

use std::collections::BTreeMap;
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_problems::{Package, PackageFile};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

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
            match String::from_utf8(bytes) {
                Ok(content) => object.insert(text.to_owned(), content.into()),
                Err(error) => {
                    eprintln!(
                        "quorun: {} is not UTF-8, and is used byte for byte",
                        file.path
                    );
                    object.insert(
                        format!("{text}_base64"),
                        BASE64.encode(error.as_bytes()).into(),
                    )
                }
            };
            return Ok(());
        }

        let (name, value) = match self.small(file)? {
            Some(content) => (text, content),
            None => (hash, self.store(file)?),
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
            None => Ok(json!({ "name": name, "sha256": self.store(file)? })),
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
        self.sent += text.as_ref().map_or(0, |_| length);
        Ok(text)
    }

    fn store(&mut self, file: &PackageFile) -> anyhow::Result<String> {
        let mut hash = Hasher(Sha256::new());
        let length = self.package.files.copy(file, &mut hash)?;
        let hash = format!("{:x}", hash.0.finalize());
        self.stored.insert(hash.clone(), (file.clone(), length));
        Ok(hash)
    }
}

struct Hasher(Sha256);

impl io::Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

//! Format of backups: the ledger, followed by the stored files.
//!
//! A backup begins with [`HEAD`]. The rest is a sequence of parts, each with its kind (one byte), the
//! length of its body (four bytes, big-endian) and the body. A part is either a [`Section`] in JSON,
//! or data of the section before it. The BLAKE3 hash of everything before it ends the backup.
//! The ledger is the first section, and there is only one.
//!
//! So a backup can be written and verified while it is being produced, with one part in memory.

use std::io;

use serde::{Deserialize, Serialize};

/// First bytes of a backup: the magic, and the version of the format.
pub const HEAD: [u8; 9] = *b"QUORUNBK\x02";
/// Length of the BLAKE3 hash at the end, in bytes.
const CHECKSUM: usize = 32;
/// Kinds of parts.
const SECTION: u8 = 0;
const DATA: u8 = 1;
/// Maximum length of a part's body, in bytes. Writers stay far below it.
const LONGEST: usize = 1 << 20;

/// Begin of a section, or a statement about the section before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "section", rename_all = "snake_case")]
pub enum Section {
    /// The ledger, in the format of `quorun-storage`.
    Ledger(Contents),
    /// Content of a stored file.
    File {
        /// SHA-256 of the content, in hexadecimal digits.
        sha256: String,
    },
    /// The file before could not be read to its end. It is not in the backup.
    Unavailable {
        /// What happened.
        reason: String,
    },
    /// End of the backup.
    End,
}

/// Size of a backup, and what it lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// Length of the ledger and of all stored files in the backup, in bytes.
    pub bytes: u64,
    /// Number of stored files that were left out.
    #[serde(default)]
    pub left_out: u64,
    /// URL of the object storage that has the stored files; empty if the nodes keep them.
    #[serde(default)]
    pub storage: String,
}

/// A part of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// A section begins.
    Section(Section),
    /// Next data of the section.
    Data(Vec<u8>),
}

/// Writer of a backup. Each method returns the next bytes.
#[derive(Debug, Default)]
pub struct Packer(blake3::Hasher);

impl Packer {
    /// Begins the backup with the section of the ledger.
    pub fn begin(&mut self, contents: Contents) -> Vec<u8> {
        self.0.update(&HEAD);
        let ledger = self.section(&Section::Ledger(contents));
        [&HEAD, &*ledger].concat()
    }

    /// Begins a section.
    pub fn section(&mut self, section: &Section) -> Vec<u8> {
        self.part(SECTION, &serde_json::to_vec(section).unwrap_or_default())
    }

    /// Adds data to the section, at most 1 MiB.
    pub fn data(&mut self, data: &[u8]) -> Vec<u8> {
        self.part(DATA, data)
    }

    fn part(&mut self, kind: u8, body: &[u8]) -> Vec<u8> {
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let part = [&[kind], &length.to_be_bytes()[..], body].concat();
        self.0.update(&part);
        part
    }

    /// Ends the backup.
    pub fn end(&mut self) -> Vec<u8> {
        let end = self.section(&Section::End);
        [&*end, self.0.finalize().as_bytes()].concat()
    }
}

/// Reader of a backup, which takes the bytes as they come. All errors name the place.
#[derive(Debug, Default)]
pub struct Unpacker {
    unread: Vec<u8>,
    /// Number of bytes before `unread`.
    read: u64,
    hasher: blake3::Hasher,
    section: Option<Section>,
    /// The file of the section is unavailable, so none of its data may follow.
    is_unavailable: bool,
}

impl Unpacker {
    /// Adds the next bytes of the backup.
    pub fn add(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// Returns the next part, or `None` if its bytes are not complete.
    ///
    /// # Errors
    /// Returns an error if the backup is damaged, or if a newer program has written it.
    pub fn next_part(&mut self) -> io::Result<Option<Part>> {
        if self.read == 0 && !self.begin()? {
            return Ok(None);
        }
        let Some((&[kind, ref length @ ..], rest)) = self.unread.split_first_chunk::<5>() else {
            return Ok(None);
        };
        if matches!(self.section, Some(Section::End)) {
            return Err(self.wrong("something follows its end"));
        }
        let length = length.iter().fold(0, |n, byte| n << 8 | usize::from(*byte));
        if kind > DATA || length > LONGEST {
            return Err(self.wrong("it is damaged"));
        }
        let Some(body) = rest.get(..length) else {
            return Ok(None);
        };
        if kind == DATA {
            if self.section.is_none() || self.is_unavailable {
                return Err(self.wrong("it is damaged: data belongs to no section"));
            }
            let data = body.to_vec();
            self.take(5 + length);
            return Ok(Some(Part::Data(data)));
        }
        let section = serde_json::from_slice(body);
        let section: Section = section.map_err(|_| self.wrong("it is damaged"))?;
        let is_in_order = match (&self.section, &section) {
            (before, Section::Ledger(_)) => before.is_none(),
            (before, Section::Unavailable { .. }) => {
                matches!(before, Some(Section::File { .. })) && !self.is_unavailable
            }
            (before, _) => before.is_some(),
        };
        if !is_in_order {
            return Err(self.wrong("it is damaged: a section is out of order"));
        }
        if section == Section::End {
            let Some(checksum) = rest.get(length..length + CHECKSUM) else {
                return Ok(None);
            };
            let checksum = checksum.to_vec();
            self.take(5 + length);
            if *self.hasher.finalize().as_bytes() != *checksum {
                return Err(self.wrong("it is damaged: its checksum is wrong"));
            }
            self.take(CHECKSUM);
        } else {
            self.take(5 + length);
        }
        // A statement about a file is no place.
        self.is_unavailable = matches!(section, Section::Unavailable { .. });
        if !self.is_unavailable {
            self.section = Some(section.clone());
        }
        Ok(Some(Part::Section(section)))
    }

    /// Reads [`HEAD`]. Returns `false` if it is not complete.
    fn begin(&mut self) -> io::Result<bool> {
        let (magic, version) = HEAD.split_at(8);
        let known = self.unread.len().min(magic.len());
        if self.unread[..known] != magic[..known] {
            return Err(invalid("it is no backup of Quorun".to_owned()));
        }
        let Some(found) = self.unread.get(magic.len()) else {
            return Ok(false);
        };
        if *found != version[0] {
            let format = format!("format {found}, but this program reads only {}", version[0]);
            return Err(io::Error::new(io::ErrorKind::Unsupported, format));
        }
        self.take(HEAD.len());
        Ok(true)
    }

    fn take(&mut self, length: usize) {
        self.hasher.update(&self.unread[..length]);
        self.unread.drain(..length);
        self.read += length as u64;
    }

    /// Checks that the backup has ended.
    ///
    /// # Errors
    /// Returns an error if a part is missing, or if something follows the end.
    pub fn finish(&self) -> io::Result<()> {
        match self.section {
            Some(Section::End) if self.unread.is_empty() => Ok(()),
            Some(Section::End) => Err(self.wrong("something follows its end")),
            _ => Err(self.wrong("it is cut short")),
        }
    }

    fn wrong(&self, what: &str) -> io::Error {
        let place = match &self.section {
            None => "at its beginning".to_owned(),
            Some(Section::File { sha256 }) => format!("in the stored file {sha256}"),
            Some(Section::End) => "at its end".to_owned(),
            Some(_) => "in the ledger".to_owned(),
        };
        let byte = self.read + self.unread.len() as u64;
        invalid(format!("{what} ({place}, before byte {byte})"))
    }
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> (Vec<u8>, Vec<Part>) {
        let contents = Contents {
            bytes: 9,
            ..Contents::default()
        };
        let file = Section::File {
            sha256: "ab".repeat(32),
        };
        let reason = "lost".to_owned();
        let lost = Section::Unavailable { reason };
        let mut packer = Packer::default();
        let bytes = [
            packer.begin(contents.clone()),
            packer.data(b"ledger"),
            packer.section(&file),
            packer.data(b"one"),
            packer.section(&lost),
            packer.end(),
        ];
        let parts = vec![
            Part::Section(Section::Ledger(contents)),
            Part::Data(b"ledger".to_vec()),
            Part::Section(file),
            Part::Data(b"one".to_vec()),
            Part::Section(lost),
            Part::Section(Section::End),
        ];
        (bytes.concat(), parts)
    }

    fn unpacked(bytes: &[u8], at_once: usize) -> io::Result<Vec<Part>> {
        let (mut unpacker, mut parts) = (Unpacker::default(), Vec::new());
        for piece in bytes.chunks(at_once) {
            unpacker.add(piece);
            while let Some(part) = unpacker.next_part()? {
                parts.push(part);
            }
        }
        unpacker.finish()?;
        Ok(parts)
    }

    #[test]
    fn backup_is_read_in_pieces_of_any_size() {
        let (bytes, parts) = sample();
        for at_once in [1, 2, 31, 32, 33, bytes.len()] {
            assert_eq!(unpacked(&bytes, at_once).unwrap(), parts, "{at_once}");
        }
    }

    #[test]
    fn damaged_or_truncated_backup_is_rejected() {
        let (bytes, _) = sample();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            unpacked(&damaged, 7).unwrap_err();
            let error = unpacked(&bytes[..at], 7).unwrap_err().to_string();
            assert!(error.starts_with("it is cut short ("), "{at}: {error}");
        }
        let error = unpacked(&[&bytes[..], &[0]].concat(), 7).unwrap_err();
        assert!(error.to_string().contains("follows"), "{error}");
        let cut = unpacked(&bytes[..bytes.len() - 60], 7).unwrap_err();
        let file = "ab".repeat(32);
        assert!(cut.to_string().contains(&file), "{cut}");
        let error = unpacked(b"QUORUNBK\x03", 7).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    }

    fn packed(parts: &[Part]) -> Vec<u8> {
        let mut packer = Packer::default();
        packer.0.update(&HEAD);
        let parts = parts.iter().flat_map(|part| match part {
            Part::Section(Section::End) => packer.end(),
            Part::Section(section) => packer.section(section),
            Part::Data(data) => packer.data(data),
        });
        HEAD.into_iter().chain(parts).collect()
    }

    #[test]
    fn parts_out_of_order_are_rejected() {
        let (_, parts) = sample();
        for order in [
            &[1, 0, 5][..],
            &[2, 5],
            &[5],
            &[0, 0, 5],
            &[0, 4, 5],
            &[0, 2, 4, 3, 5],
            &[0, 2, 4, 4, 5],
        ] {
            let parts: Vec<Part> = order.iter().map(|n| parts[*n].clone()).collect();
            let error = unpacked(&packed(&parts), 7).unwrap_err().to_string();
            assert!(error.starts_with("it is damaged: "), "{order:?}: {error}");
        }
    }

    #[test]
    fn backup_survives_any_input() {
        let (bytes, _) = sample();
        let inputs = quorun_fuzz::Inputs {
            examples: vec![bytes[..bytes.len() - CHECKSUM].to_vec()],
            words: &[
                "\x01\0\0\0\0",
                "\0\0\0\0\x11{\"section\":\"end\"}",
                "\"left_out\":",
                "[",
                "\\u",
            ],
            cases: 5000,
        };
        inputs.check(|input| {
            // With a right checksum, so that changes are not all rejected for the same reason.
            let bytes = [input, blake3::hash(input).as_bytes()].concat();
            let parts = unpacked(&bytes, bytes.len()).ok();
            assert_eq!(unpacked(&bytes, 1 + input.len() % 13).ok(), parts);
            let Some(parts) = parts else { return false };
            assert!(matches!(
                parts[..],
                [
                    Part::Section(Section::Ledger(_)),
                    ..,
                    Part::Section(Section::End)
                ]
            ));
            assert_eq!(unpacked(&packed(&parts), 64).unwrap(), parts);
            true
        });
    }
}

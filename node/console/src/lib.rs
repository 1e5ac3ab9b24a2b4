//! Web console: the built pages of the directory `web`, embedded as compressed files.
//!
//! `npm run build` in that directory writes the directory `assets` and the list in `files`. Both are
//! committed, so that a build of the node does not need npm.

mod files;

/// Name of the page that loads all other files.
pub const PAGE: &str = "index.html";

/// A file of the console.
#[derive(Clone, Copy, Debug)]
pub struct File {
    /// Name of the file. Except for [`PAGE`] it contains a hash of the content.
    pub name: &'static str,
    /// Content, compressed with gzip.
    pub gzip: &'static [u8],
}

impl File {
    /// Returns the media type of the content.
    #[must_use]
    pub fn media_type(&self) -> &'static str {
        match self.name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "application/octet-stream",
        }
    }
}

/// Returns the file with this name.
#[must_use]
pub fn file(name: &str) -> Option<File> {
    let mut all = files::FILES.iter();
    let (name, gzip) = all.find(|(known, _)| *known == name)?;
    Some(File { name, gzip })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_is_compressed_and_has_a_type() {
        assert!(file(PAGE).is_some() && file("none").is_none());
        for (name, _) in files::FILES {
            let file = file(name).unwrap();
            assert_eq!(&file.gzip[..2], b"\x1f\x8b", "{name}");
            assert_ne!(file.media_type(), "application/octet-stream", "{name}");
        }
    }
}

//! A certificate authority for tests.

use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;

/// A CA and its certificates, in a directory that is removed when this value is dropped.
#[derive(Debug)]
pub struct Ca {
    directory: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Default for Ca {
    fn default() -> Self {
        Self::new()
    }
}

impl Ca {
    /// Creates a CA. Its certificate is `ca.pem`.
    ///
    /// # Panics
    /// Panics if it cannot be made.
    #[must_use]
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("a CA");
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join("ca.pem"), issuer.pem()).expect("write");
        Self { directory, issuer }
    }

    /// Returns the path of a file in the directory.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes a certificate for a host, and its key.
    ///
    /// # Panics
    /// Panics if they cannot be made.
    pub fn issue(&self, name: &str, host: &str) -> (PathBuf, PathBuf) {
        self.issue_until(name, host, 4096)
    }

    /// Like [`issue`](Self::issue), for a certificate that expires when this year begins.
    ///
    /// # Panics
    /// Panics if they cannot be made.
    pub fn issue_until(&self, name: &str, host: &str, year: i32) -> (PathBuf, PathBuf) {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(vec![host.to_owned()]).expect("a name");
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        let (cert, secret) = (
            self.path(&format!("{name}.pem")),
            self.path(&format!("{name}.key")),
        );
        // Replace the file atomically, as certificate tools do.
        for (path, text) in [(&secret, key.serialize_pem()), (&cert, certificate.pem())] {
            let draft = path.with_extension("new");
            std::fs::write(&draft, text).expect("write");
            std::fs::rename(&draft, path).expect("rename");
        }
        (cert, secret)
    }
}

//! Secrets of API tokens.
//!
//! A secret consists of 256 random bits after a prefix by which secret scanners can recognize it.
//! The file and the ledger hold the SHA-256 of each secret, so reading them reveals none. A slow
//! hash, as for passwords, would cost each request milliseconds and gain nothing: it protects
//! secrets that can be guessed, and 256 random bits cannot.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorun_engine::tokens::MARK;
use quorun_ledger::token::TokenHash;
use sha2::{Digest, Sha256};

/// Prefix of a token of the cluster. A node asks the leader about no other unknown token.
const CLUSTER_MARK: &str = "quorun_c_";
/// Number of characters after the prefix.
const RANDOM_LENGTH: usize = 43;

/// Place where a token is defined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The file of `--tokens`.
    File,
    /// The ledger.
    Cluster,
}

/// Generates the secret of a token.
///
/// # Errors
/// Returns an error if the operating system cannot provide random bytes.
pub fn generate(source: Source) -> anyhow::Result<String> {
    Ok(encode(source, &draw()?))
}

/// Returns 256 random bits.
pub(crate) fn draw() -> anyhow::Result<[u8; 32]> {
    let mut random = [0; 32];
    getrandom::fill(&mut random).map_err(|error| anyhow::anyhow!("draw a token: {error}"))?;
    Ok(random)
}

/// Returns the secret with these bits.
pub(crate) fn encode(source: Source, random: &[u8; 32]) -> String {
    let mark = match source {
        Source::File => MARK,
        Source::Cluster => CLUSTER_MARK,
    };
    format!("{mark}{}", URL_SAFE_NO_PAD.encode(random))
}

/// Returns whether a secret has the form of the cluster's tokens.
pub(super) fn is_of_cluster(secret: &[u8]) -> bool {
    let random = secret.strip_prefix(CLUSTER_MARK.as_bytes());
    random.is_some_and(|random| random.len() == RANDOM_LENGTH)
}

/// Returns the hash of a secret.
#[must_use]
pub fn hash_of(secret: &[u8]) -> TokenHash {
    TokenHash::new(Sha256::digest(secret).into())
}

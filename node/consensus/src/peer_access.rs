//! Authentication between the nodes of a cluster: a shared secret, and certificates of the
//! cluster's own CA.
//!
//! The secret itself is never sent. A call carries a proof that the caller knows it: a keyed hash
//! of the cluster id and both node ids. If a call reaches a foreign host, for example because an
//! address has been reassigned, that host can only replay the proof to the node that it was meant
//! for. Anyone who can read the traffic can also replay it. TLS protects against both.

use std::fmt;

use quorun_model::NodeId;
use quorun_storage::ClusterId;
use tonic::Status;

use crate::error::Error;
use crate::peer_tls::PeerTls;

/// Key derivation context. It separates these keys from all others derived from the same secret.
const CONTEXT: &str = "quorun 2026-11 proof of a call between nodes";
/// Minimum length of a secret in characters: 128 bits in hexadecimal.
const SHORTEST: usize = 32;
const LONGEST: usize = 1024;
/// Maximum number of secrets that are valid at the same time. A rotation needs two.
const MOST: usize = 8;

/// Secrets of a cluster: either none, or one for outgoing calls and possibly others that are
/// accepted too.
#[derive(Clone, Default)]
pub struct Secrets {
    keys: Vec<[u8; 32]>,
    optional: bool,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} secrets", self.keys.len())
    }
}

impl Secrets {
    /// Parses the text of a secret file, with one secret per line. This node uses the first secret
    /// for its own calls and accepts calls with any of them.
    ///
    /// # Errors
    /// Returns an error if there is no secret, if there are too many, or if one is too short or too
    /// long. The error never contains a secret.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let mut keys = Vec::new();
        for line in text.lines().map(str::trim) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if !(SHORTEST..=LONGEST).contains(&line.len()) {
                return Err(Error::Options(format!(
                    "a secret has {} characters; it should have {SHORTEST} to {LONGEST}, drawn at random, one secret a line",
                    line.len()
                )));
            }
            keys.push(blake3::derive_key(CONTEXT, line.as_bytes()));
        }
        match keys.len() {
            0 => Err(Error::Options("there is no secret in it".to_owned())),
            1..=MOST => Ok(Self {
                keys,
                optional: false,
            }),
            many => Err(Error::Options(format!(
                "there are {many} secrets in it; at most {MOST}"
            ))),
        }
    }

    /// Also accepts calls without a proof. Needed while only some of the nodes have the secret.
    #[must_use]
    pub const fn optional(mut self) -> Self {
        self.optional = true;
        self
    }

    /// Returns whether there is no secret. All calls are then accepted.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the proof for an outgoing call, or `None` if there is no secret.
    pub(crate) fn proof(&self, cluster: ClusterId, from: NodeId, target: NodeId) -> Option<String> {
        let key = self.keys.first()?;
        Some(hash(key, cluster, from, target).to_hex().to_string())
    }

    /// Returns an error unless a call carries a valid proof or needs none.
    pub(crate) fn check(
        &self,
        proof: Option<&str>,
        cluster: ClusterId,
        from: NodeId,
        target: NodeId,
    ) -> Result<(), Status> {
        if self.keys.is_empty() {
            return Ok(());
        }
        let Some(proof) = proof else {
            if self.optional {
                return Ok(());
            }
            return Err(Status::unauthenticated(
                "this node takes calls only with the cluster's secret (--cluster-secret-file), and this one has none",
            ));
        };
        let proof = blake3::Hash::from_hex(proof).ok();
        // Hashes are compared in constant time.
        let right = |key| proof.is_some_and(|proof| hash(key, cluster, from, target) == proof);
        if self.keys.iter().any(right) {
            return Ok(());
        }
        Err(Status::unauthenticated(
            "the caller has another cluster secret (--cluster-secret-file) than this node",
        ))
    }
}

fn hash(key: &[u8; 32], cluster: ClusterId, from: NodeId, target: NodeId) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new_keyed(key);
    hasher.update(&cluster.0);
    hasher.update(&from.to_be_bytes());
    hasher.update(&target.to_be_bytes());
    hasher.finalize()
}

/// Secrets and certificates that the nodes use to authenticate each other.
#[derive(Clone, Debug, Default)]
pub struct PeerAccess {
    /// Shared secrets. If there are none, all calls are accepted.
    pub secrets: Secrets,
    /// Certificates. If there are none, the connections are not encrypted.
    pub tls: Option<PeerTls>,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tonic::Code;

    use super::*;

    const CLUSTER: ClusterId = ClusterId([1; 16]);

    fn secrets(lines: &[&str]) -> Secrets {
        Secrets::parse(&lines.join("\n")).unwrap()
    }

    const OLD: &str = "old-old-old-old-old-old-old-old-old";
    const NEW: &str = "new-new-new-new-new-new-new-new-new";

    #[test]
    fn proof_is_bound_to_caller_and_target() {
        let ours = secrets(&[NEW]);
        let proof = ours.proof(CLUSTER, 1, 2).unwrap();
        assert!(!proof.contains("new"));
        ours.check(Some(&proof), CLUSTER, 1, 2).unwrap();
        for (cluster, from, target) in [
            (ClusterId([2; 16]), 1, 2),
            (CLUSTER, 3, 2),
            (CLUSTER, 1, 3),
            (CLUSTER, 2, 1),
        ] {
            let error = ours.check(Some(&proof), cluster, from, target).unwrap_err();
            assert_eq!(error.code(), Code::Unauthenticated);
        }
        for wrong in [None, Some(""), Some("x"), Some(NEW)] {
            let error = ours.check(wrong, CLUSTER, 1, 2).unwrap_err();
            assert_eq!(error.code(), Code::Unauthenticated, "{wrong:?}");
        }
    }

    #[test]
    fn secret_rotation_steps_are_compatible() {
        let steps = [
            Secrets::default(),
            secrets(&[OLD]).optional(),
            secrets(&[OLD]),
            secrets(&[OLD, NEW]),
            secrets(&[NEW, OLD]),
            secrets(&[NEW]),
        ];
        for pair in steps.windows(2) {
            for (caller, called) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
                let proof = caller.proof(CLUSTER, 1, 2);
                called.check(proof.as_deref(), CLUSTER, 1, 2).unwrap();
            }
        }
        let proof = secrets(&[OLD]).proof(CLUSTER, 1, 2);
        secrets(&[NEW])
            .check(proof.as_deref(), CLUSTER, 1, 2)
            .unwrap_err();
        // A proof is optional here, but an invalid one is still rejected.
        secrets(&[NEW])
            .optional()
            .check(proof.as_deref(), CLUSTER, 1, 2)
            .unwrap_err();
    }

    #[test]
    fn invalid_secret_is_rejected_and_not_shown() {
        for text in ["", "# only a comment\n", "hunter2", &"x".repeat(2000)] {
            let error = Secrets::parse(text).unwrap_err().to_string();
            assert!(
                !error.contains("hunter2") && !error.contains("xxx"),
                "{error}"
            );
        }
        assert!(!format!("{:?}", secrets(&[OLD])).contains("old"));
    }

    proptest! {
        #[test]
        fn malformed_proofs_do_not_panic(proof in ".*") {
            secrets(&[OLD]).check(Some(&proof), CLUSTER, 1, 2).unwrap_err();
            let _ = Secrets::parse(&proof);
        }
    }
}

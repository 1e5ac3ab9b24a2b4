//! Identification of caller and target on the peer port.
//!
//! Raft cannot detect that a message has reached the wrong node, for example a node of another
//! cluster or one that has taken over the address of a removed node. Each call therefore carries
//! the cluster id and both node ids. It is rejected before it reaches its service if they do not
//! match.

use std::sync::Arc;

use quorun_model::NodeId;
use quorun_proto::{CLUSTER_KEY, FROM_KEY, PROOF_KEY, TARGET_KEY};
use quorun_storage::ClusterId;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use super::quarantine::Quarantine;
use crate::peer_access::Secrets;

/// Metadata key of a refusal. Its presence means that the call has reached another node than its target.
pub(super) const WRONG_NODE_KEY: &str = "quorun-wrong-node";

/// Metadata that identifies the caller and the target of a call.
#[derive(Clone, Debug)]
pub struct Identity {
    cluster: MetadataValue<Ascii>,
    from: MetadataValue<Ascii>,
    target: MetadataValue<Ascii>,
    proof: Option<MetadataValue<Ascii>>,
    /// Keeps calls from being made. `None` for those that cannot harm consensus.
    pub(super) quarantine: Option<Arc<Quarantine>>,
}

impl Identity {
    pub(crate) fn new(cluster: ClusterId, from: NodeId, target: NodeId, secrets: &Secrets) -> Self {
        let hex = cluster.to_string();
        Self {
            // Hexadecimal digits are visible ASCII, so this cannot fail.
            cluster: MetadataValue::try_from(hex).unwrap_or(MetadataValue::from_static("")),
            from: MetadataValue::from(from),
            target: MetadataValue::from(target),
            proof: secrets
                .proof(cluster, from, target)
                .and_then(|proof| MetadataValue::try_from(proof).ok())
                .map(|mut proof| {
                    proof.set_sensitive(true);
                    proof
                }),
            quarantine: None,
        }
    }
}

impl Interceptor for Identity {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(quarantine) = &self.quarantine {
            quarantine.check()?;
        }
        let metadata = request.metadata_mut();
        metadata.insert(CLUSTER_KEY, self.cluster.clone());
        metadata.insert(FROM_KEY, self.from.clone());
        metadata.insert(TARGET_KEY, self.target.clone());
        if let Some(proof) = &self.proof {
            metadata.insert(PROOF_KEY, proof.clone());
        }
        Ok(request)
    }
}

/// Returns the interceptor that checks each call on the peer port before it reaches its service.
pub(crate) fn check(
    cluster: ClusterId,
    id: NodeId,
    secrets: Secrets,
) -> impl FnMut(Request<()>) -> Result<Request<()>, Status> + Clone {
    let text = cluster.to_string();
    move |request| {
        let metadata = request.metadata();
        compare(metadata, CLUSTER_KEY, "cluster", &text)?;
        compare(metadata, TARGET_KEY, "node", &id.to_string())?;
        let from = value(metadata, FROM_KEY).and_then(|from| from.parse::<NodeId>().ok());
        let Some(from) = from else {
            return Err(refused(format!(
                "a call to a peer port carries the id of its caller in {FROM_KEY}; this one does not"
            )));
        };
        secrets.check(value(metadata, PROOF_KEY), cluster, from, id)?;
        Ok(request)
    }
}

fn value<'a>(metadata: &'a MetadataMap, key: &str) -> Option<&'a str> {
    metadata.get(key).and_then(|value| value.to_str().ok())
}

fn compare(metadata: &MetadataMap, key: &str, what: &str, expected: &str) -> Result<(), Status> {
    match value(metadata, key) {
        Some(found) if found == expected => Ok(()),
        Some(found) => {
            let mut status = refused(format!(
                "this is {what} {expected}, but the call is for {what} {found}"
            ));
            status
                .metadata_mut()
                .insert(WRONG_NODE_KEY, MetadataValue::from(1));
            Err(status)
        }
        None => Err(refused(format!(
            "this is {what} {expected}, but the call does not say whom it is for ({key} is missing)"
        ))),
    }
}

fn refused(text: String) -> Status {
    Status::failed_precondition(text)
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    const HERE: ClusterId = ClusterId([1; 16]);

    fn call(mut identity: Identity) -> Result<Request<()>, Status> {
        check(HERE, 2, Secrets::default())(identity.call(Request::new(())).unwrap())
    }

    #[test]
    fn matching_call_is_accepted() {
        call(Identity::new(HERE, 1, 2, &Secrets::default())).unwrap();
    }

    #[test]
    fn rejection_names_expected_and_actual_ids() {
        let other = call(Identity::new(ClusterId([2; 16]), 1, 2, &Secrets::default())).unwrap_err();
        assert_eq!(other.code(), Code::FailedPrecondition);
        assert!(other.message().contains(&HERE.to_string()), "{other}");
        assert!(
            other.message().contains(&ClusterId([2; 16]).to_string()),
            "{other}"
        );

        let third = call(Identity::new(HERE, 1, 3, &Secrets::default())).unwrap_err();
        assert_eq!(third.code(), Code::FailedPrecondition);
        assert_eq!(
            third.message(),
            "this is node 2, but the call is for node 3"
        );

        let bare = check(HERE, 2, Secrets::default())(Request::new(())).unwrap_err();
        assert_eq!(bare.code(), Code::FailedPrecondition);
    }

    #[test]
    fn call_identifies_its_caller() {
        let mut request = Identity::new(HERE, 1, 2, &Secrets::default())
            .call(Request::new(()))
            .unwrap();
        request.metadata_mut().remove(FROM_KEY);
        let error = check(HERE, 2, Secrets::default())(request).unwrap_err();
        assert!(error.message().contains(FROM_KEY), "{error}");
    }

    #[test]
    fn caller_without_secret_is_rejected() {
        let secrets = Secrets::parse("0123456789abcdef0123456789abcdef").unwrap();
        let with = |identity: Identity| {
            let mut identity = identity;
            let request = identity.call(Request::new(())).unwrap();
            check(HERE, 2, secrets.clone())(request).map(drop)
        };
        with(Identity::new(HERE, 1, 2, &secrets)).unwrap();
        let bare = with(Identity::new(HERE, 1, 2, &Secrets::default())).unwrap_err();
        assert_eq!(bare.code(), Code::Unauthenticated);
        let other = Secrets::parse("0123456789abcdef0123456789abcdeF").unwrap();
        let other = with(Identity::new(HERE, 1, 2, &other)).unwrap_err();
        assert_eq!(other.code(), Code::Unauthenticated);
    }
}

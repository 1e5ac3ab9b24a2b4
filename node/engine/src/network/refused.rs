//! Hosts that the programs of a session were refused, until a run reports them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use quorun_model::job::network::OTHER_HOSTS;

/// Number of hosts from which further ones share the entry [`OTHER_HOSTS`].
const MAX_HOSTS: usize = 32;

/// Reason why a host was refused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refuser {
    /// The session's `network` lacks the host, or its port. A lookup has no port.
    Session(Option<u16>),
    /// An option of the node forbids it, which this sentence names.
    Node(String),
}

/// The refused hosts of a container. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct RefusedHosts(Arc<Mutex<BTreeMap<String, Refuser>>>);

impl RefusedHosts {
    /// Adds a host. The node's refusal of it replaces the session's.
    pub(super) fn add(&self, host: &str, refuser: Refuser) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let has_place = all.len() < MAX_HOSTS || all.contains_key(host);
        let host = if has_place { host } else { OTHER_HOSTS };
        let entry = all.entry(host.to_owned()).or_insert(Refuser::Session(None));
        if refuser > *entry {
            *entry = refuser;
        }
    }

    /// Returns the hosts. With `forget`, later calls have only those that are refused again.
    #[must_use]
    pub fn list(&self, forget: bool) -> BTreeMap<String, Refuser> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if forget {
            std::mem::take(&mut all)
        } else {
            all.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_hosts_do_not_hide_a_refusal_of_the_node() {
        let refused = RefusedHosts::default();
        for number in 0..1000 {
            refused.add(&format!("h{number}"), Refuser::Session(None));
        }
        let of_node = Refuser::Node("too many bytes".to_owned());
        refused.add("late", of_node.clone());
        refused.add("later", Refuser::Session(Some(80)));

        let all = refused.list(true);
        assert_eq!((all.len(), &all[OTHER_HOSTS]), (MAX_HOSTS + 1, &of_node));
        assert!(refused.list(false).is_empty());
    }
}

//! The table of the connections whose addresses the gateway translates.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;

use tokio::net::TcpStream;
use tokio::sync::oneshot;

/// Number of flows that stay after the warden has closed its end. The kernel still delivers their last bytes.
const MAX_CLOSED: usize = 2048;

/// Addresses of a connection, as its program sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Ends {
    pub(super) program: SocketAddr,
    pub(super) host: SocketAddr,
}

pub(super) struct Flow {
    pub(super) ends: Ends,
    /// Sequence number of its first packet, which tells a repetition from a new connection.
    pub(super) sequence: u32,
    /// True once the node has connected to the host.
    pub(super) is_admitted: bool,
    /// Takes the warden's end after the handshake.
    pub(super) accepted: Option<oneshot::Sender<TcpStream>>,
}

/// Flows by their *alias*: the port from which the warden's listener sees them come.
#[derive(Default)]
pub(super) struct Flows {
    flows: HashMap<u16, Flow>,
    /// Alias of the newest flow with these ends.
    aliases: HashMap<Ends, u16>,
    closed: VecDeque<u16>,
    last_alias: u16,
}

impl Flows {
    /// Adds a flow, which supersedes one with the same ends. Returns its alias.
    pub(super) fn add(&mut self, flow: Flow) -> Option<u16> {
        let mut aliases = (1..=u16::MAX).map(|step| self.last_alias.wrapping_add(step));
        let alias = aliases.find(|alias| *alias != 0 && !self.flows.contains_key(alias))?;
        self.last_alias = alias;
        self.aliases.insert(flow.ends, alias);
        self.flows.insert(alias, flow);
        Some(alias)
    }

    /// Returns a flow, unless it is superseded.
    pub(super) fn get(&mut self, alias: u16) -> Option<&mut Flow> {
        let flow = self.flows.get_mut(&alias);
        flow.filter(|flow| self.aliases.get(&flow.ends) == Some(&alias))
    }

    pub(super) fn find(&mut self, ends: Ends) -> Option<(u16, &mut Flow)> {
        let alias = *self.aliases.get(&ends)?;
        Some((alias, self.flows.get_mut(&alias)?))
    }

    /// Notes that the warden has closed its end of a flow.
    pub(super) fn close(&mut self, alias: u16) {
        self.closed.push_back(alias);
        if self.closed.len() > MAX_CLOSED
            && let Some(oldest) = self.closed.pop_front()
        {
            self.remove(oldest);
        }
    }

    pub(super) fn remove(&mut self, alias: u16) {
        if let Some(flow) = self.flows.remove(&alias)
            && self.aliases.get(&flow.ends) == Some(&alias)
        {
            self.aliases.remove(&flow.ends);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flow(port: u16) -> Flow {
        let end = SocketAddr::from(([127, 0, 0, 1], port));
        Flow {
            ends: Ends {
                program: end,
                host: end,
            },
            sequence: 0,
            is_admitted: true,
            accepted: None,
        }
    }

    #[test]
    fn open_flow_outlasts_closed_ones() {
        let mut flows = Flows::default();
        let superseded = flows.add(flow(0)).unwrap();
        let open = flows.add(flow(0)).unwrap();
        assert!(flows.get(superseded).is_none());
        flows.close(superseded);

        for port in 1..=u16::MAX {
            let alias = flows.add(flow(port)).unwrap();
            assert!(alias != 0 && alias != open);
            flows.close(alias);
        }
        assert_eq!(flows.find(flow(0).ends).unwrap().0, open);
        assert_eq!(
            [flows.flows.len(), flows.aliases.len()],
            [MAX_CLOSED + 1; 2]
        );
    }
}

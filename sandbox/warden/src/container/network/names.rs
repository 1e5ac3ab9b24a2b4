//! The name server of a container. It gives each host that the session reaches an address of its own,
//! by which the warden recognizes the host when a program connects.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;

use tokio::net::UdpSocket;
use tokio::task::{JoinHandle, spawn_local};

use super::{Network, routes};

pub(super) const PORT: u16 = 53;
/// First of these addresses. Their range is reserved for benchmarks, so no real host has one.
const FIRST: u32 = Ipv4Addr::new(198, 18, 0, 1).to_bits();
const MAX_NAMES: usize = 65_000;
const MAX_NAME: usize = 253;
const HEADER: usize = 12;
/// Type and class of a question for an address of version 4.
const ADDRESS: [u8; 4] = [0, 1, 0, 1];
/// Time for which an answer may be cached, in seconds.
const TTL_S: u32 = 30;

/// Response codes.
const NO_ERROR: u8 = 0;
const SERVER_FAILURE: u8 = 2;
const NO_SUCH_NAME: u8 = 3;

/// Names that have got an address.
#[derive(Default)]
pub(super) struct Names {
    in_order: Vec<Rc<str>>,
    indexes: HashMap<Rc<str>, usize>,
}

impl Names {
    /// Returns the name that has an address.
    pub(super) fn of(&self, address: IpAddr) -> Option<&str> {
        let IpAddr::V4(address) = address else {
            return None;
        };
        let index = address.to_bits().checked_sub(FIRST)?;
        self.in_order.get(index as usize).map(|name| &**name)
    }

    fn address(&mut self, name: &str) -> Option<Ipv4Addr> {
        if !self.indexes.contains_key(name) && self.in_order.len() < MAX_NAMES {
            let name = Rc::<str>::from(name);
            self.indexes.insert(Rc::clone(&name), self.in_order.len());
            self.in_order.push(name);
        }
        let index = *self.indexes.get(name)?;
        Some(Ipv4Addr::from_bits(FIRST + index as u32))
    }
}

/// A query with one question.
pub(super) struct Query {
    /// The message up to the end of the question.
    message: Vec<u8>,
    /// The name in lower case.
    name: Vec<u8>,
}

impl Query {
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let [_, _, 0..8, _, 0, 1, ..] = *message.get(..HEADER)? else {
            return None;
        };
        let mut labels = Vec::new();
        let mut at = HEADER;
        while let length @ 1.. = usize::from(*message.get(at)?) {
            labels.push(message.get(at + 1..=at + length).filter(|_| length < 64)?);
            at += 1 + length;
        }
        Some(Self {
            message: message.get(..at + 1 + ADDRESS.len())?.to_vec(),
            name: labels.join(&b'.').to_ascii_lowercase(),
        })
    }

    /// Returns the name, if a host can have it.
    fn host(&self) -> Option<&str> {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
        let is_host = (1..=MAX_NAME).contains(&self.name.len()) && self.name.iter().all(is_plain);
        str::from_utf8(&self.name).ok().filter(|_| is_host)
    }

    fn answer(self, code: u8, address: Option<Ipv4Addr>) -> Vec<u8> {
        let mut message = self.message;
        // A response, from a server that offers recursion.
        message[2] = 0x80 | (message[2] & 1);
        message[3] = 0x80 | code;
        message[6..HEADER].fill(0);
        if let Some(address) = address {
            message[7] = 1;
            // Its name is that of the question.
            message.extend([0xc0, HEADER as u8]);
            message.extend(ADDRESS);
            message.extend(TTL_S.to_be_bytes());
            message.extend([0, 4]);
            message.extend(address.octets());
        }
        message
    }
}

impl Network {
    /// Listens where resolvers ask if nothing else is configured.
    pub(super) fn start_name_server(self: &Rc<Self>) -> io::Result<JoinHandle<()>> {
        let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, PORT))?;
        socket.set_nonblocking(true)?;
        let socket = Rc::new(UdpSocket::from_std(socket)?);
        let network = Rc::clone(self);
        Ok(spawn_local(async move {
            let mut message = [0; 512];
            loop {
                if let Ok((length, client)) = socket.recv_from(&mut message).await
                    && let Some(query) = Query::parse(&message[..length])
                {
                    let network = Rc::clone(&network);
                    let socket = Rc::clone(&socket);
                    spawn_local(async move {
                        socket.send_to(&network.resolve(query).await, client).await
                    });
                }
            }
        }))
    }

    pub(super) async fn resolve(&self, query: Query) -> Vec<u8> {
        let Some(host) = query.host() else {
            return query.answer(NO_SUCH_NAME, None);
        };
        if !query.message.ends_with(&ADDRESS) {
            return query.answer(NO_ERROR, None);
        }
        if self.links.borrow().to_itself.contains(host) {
            return query.answer(NO_ERROR, Some(routes::OWN));
        }

        let is_linked = self.links.borrow().to_others.contains(host);
        if !is_linked {
            let Ok(_place) = self.lookups.try_acquire() else {
                return query.answer(SERVER_FAILURE, None);
            };
            let asked = self.ask("RESOLVE", &format!("http://{host}/")).await;
            if asked.is_err() {
                return query.answer(NO_SUCH_NAME, None);
            }
        }
        let address = self.names.borrow_mut().address(host);
        query.answer(address.map_or(SERVER_FAILURE, |_| NO_ERROR), address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_survives_any_input() {
        let example = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x02Db\x07example\0\0\x01\0\x01";
        assert_eq!(Query::parse(example).unwrap().host(), Some("db.example"));
        let inputs = quorun_fuzz::Inputs {
            examples: vec![example.to_vec()],
            words: &["\r\n", " ", "/", "@", "\0"],
            cases: 5000,
        };
        inputs.check(|input| {
            let Some(query) = Query::parse(input) else {
                return false;
            };
            let host = query.host().unwrap_or_default();
            assert!(!host.contains([' ', '\r', '\n', '/', '@', ':']), "{host:?}");
            let answer = query.answer(NO_ERROR, Some(Ipv4Addr::LOCALHOST));
            assert_eq!(answer[..2], input[..2]);
            // An answer must not be taken for a further query.
            assert!(Query::parse(&answer).is_none());
            true
        });
    }
}

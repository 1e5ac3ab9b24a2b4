//! Connections of programs to the network, which the warden carries to the node and back.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Instant;

use quorun_warden::protocol::network::{
    MAX_CONNECTIONS, Message, PROXY_VARIABLES, Traffic, WINDOW,
};
use quorun_warden::protocol::relay::{IDLE, finish_socket, prepare_socket};
use quorun_warden::protocol::{Event, MAX_OUTPUT};
use rustix::event::PollFlags;

use super::out_queue::OutQueue;
use super::{Source, Warden};
use crate::environment::Variable;

/// Number of connections that wait in the kernel until the warden accepts them.
const BACKLOG: i32 = 128;

/// The port that programs connect to, and their open connections.
#[derive(Debug)]
pub(super) struct Network {
    listener: TcpListener,
    connections: BTreeMap<u32, Connection>,
    /// Number of the next connection.
    next: u32,
}

/// Something that is ready in the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ready {
    /// A program wants to connect.
    Listener,
    /// A connection can be read or written.
    Connection(u32),
}

#[derive(Debug)]
struct Connection {
    stream: TcpStream,
    /// Bytes from the node that the program has not taken.
    incoming: Vec<u8>,
    written: usize,
    /// Bytes from the program that the node has not passed on.
    in_transit: usize,
    /// The node sends nothing more.
    node_ended: bool,
    /// The program sends nothing more.
    program_ended: bool,
    /// Time of the last event on either side.
    used: Instant,
}

impl Network {
    /// Opens the port.
    pub(super) fn open() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        rustix::net::listen(&listener, BACKLOG)?;
        Ok(Self {
            listener,
            connections: BTreeMap::new(),
            next: 0,
        })
    }

    /// Returns the variables that make programs use the port as their proxy.
    pub(super) fn variables(&self) -> io::Result<Vec<Variable>> {
        let proxy = format!("http://{}", self.listener.local_addr()?);
        let variable = |name: &str| (name.to_owned(), proxy.clone().into_bytes());
        Ok(PROXY_VARIABLES.map(variable).into())
    }

    /// Returns what to wait for. Reads nothing from programs if there is no `room` for it.
    pub(super) fn sources(
        &self,
        room: bool,
        now: Instant,
    ) -> impl Iterator<Item = (Source, BorrowedFd<'_>, PollFlags)> {
        let accepts = room
            && (self.connections.len() < MAX_CONNECTIONS
                || self.displaceable().is_some_and(|(from, _)| from <= now));
        let listener = accepts.then(|| (Ready::Listener, self.listener.as_fd(), PollFlags::IN));
        let connections = self
            .connections
            .iter()
            .filter_map(move |(number, connection)| {
                let flags = connection.awaits(room);
                let ready = Ready::Connection(*number);
                // Errors need no flag. Neither does the end of both directions, which would never cease.
                let is_watched = !flags.is_empty() || (room && !connection.node_ended);
                is_watched.then(|| (ready, connection.stream.as_fd(), flags))
            });
        let all = listener.into_iter().chain(connections);
        all.map(|(ready, fd, flags)| (Source::Network(ready), fd, flags))
    }

    /// Returns the half-closed connection that gives up its place in a full table, and from when on.
    fn displaceable(&self) -> Option<(Instant, u32)> {
        if self.connections.len() < MAX_CONNECTIONS {
            return None;
        }
        self.connections
            .iter()
            .filter(|(_, connection)| connection.program_ended || connection.node_ended)
            .map(|(number, connection)| (connection.used + IDLE, *number))
            .min()
    }

    /// Returns the time at which the sources change without an event.
    pub(super) fn next_change(&self, now: Instant) -> Option<Instant> {
        self.displaceable()
            .map(|(from, _)| from)
            .filter(|from| *from > now)
    }

    /// Accepts connections, or continues one.
    pub(super) fn serve(
        &mut self,
        ready: Ready,
        buffer: &mut [u8; MAX_OUTPUT],
        out: &mut OutQueue,
    ) -> io::Result<()> {
        match ready {
            Ready::Listener => self.accept(out),
            Ready::Connection(number) => self.with(number, out, |connection, out| {
                Ok(connection.write(number, out)? && connection.read(number, buffer, out)?)
            }),
        }
    }

    fn accept(&mut self, out: &mut OutQueue) -> io::Result<()> {
        if let Some((from, number)) = self.displaceable()
            && from <= Instant::now()
        {
            self.with(number, out, |_, out| reset(number, out))?;
        }
        while self.connections.len() < MAX_CONNECTIONS {
            let Some(stream) = self.next_stream()? else {
                break;
            };
            let number = self.next;
            self.next = self.next.wrapping_add(1);
            self.connections.insert(number, Connection::new(stream));
            send(out, number, Message::Open)?;
        }
        Ok(())
    }

    /// Returns the next connection that waits to be accepted.
    fn next_stream(&self) -> io::Result<Option<TcpStream>> {
        loop {
            match self.listener.accept() {
                Ok((stream, _)) => {
                    stream.set_nonblocking(true)?;
                    prepare_socket(&stream)?;
                    return Ok(Some(stream));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                // The program has given up in the meantime.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::Interrupted | ErrorKind::ConnectionAborted
                    ) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Handles a message from the node.
    pub(super) fn receive(&mut self, traffic: Traffic, out: &mut OutQueue) -> io::Result<()> {
        let Traffic {
            connection: number,
            message,
        } = traffic;
        self.with(number, out, |connection, out| {
            match message {
                Message::Data { data } => {
                    connection.incoming.drain(..connection.written);
                    connection.written = 0;
                    connection.incoming.extend_from_slice(&data);
                    if connection.incoming.len() > WINDOW {
                        return Err(io::Error::other("more of a connection than was agreed"));
                    }
                }
                Message::Taken { bytes } => {
                    connection.in_transit = connection.in_transit.saturating_sub(bytes as usize);
                }
                Message::End => connection.node_ended = true,
                Message::Open | Message::Reset => return Ok(false),
            }
            connection.write(number, out)
        })
    }

    /// Acts on a connection, unless it has ended. Removes it if `act` returns `false`, or if both
    /// sides have ended.
    fn with(
        &mut self,
        number: u32,
        out: &mut OutQueue,
        act: impl FnOnce(&mut Connection, &mut OutQueue) -> io::Result<bool>,
    ) -> io::Result<()> {
        let Some(connection) = self.connections.get_mut(&number) else {
            return Ok(());
        };
        connection.used = Instant::now();
        if !act(connection, out)? || connection.has_ended() {
            self.connections.remove(&number);
        }
        Ok(())
    }

    /// Closes all connections of a run that has ended, also those that were not accepted.
    pub(super) fn close(&mut self) -> io::Result<()> {
        self.connections.clear();
        while self.next_stream()?.is_some() {}
        Ok(())
    }
}

impl Connection {
    fn new(stream: TcpStream) -> Self {
        Self {
            stream,
            incoming: Vec::new(),
            written: 0,
            in_transit: 0,
            node_ended: false,
            program_ended: false,
            used: Instant::now(),
        }
    }

    fn awaits(&self, room: bool) -> PollFlags {
        let mut flags = PollFlags::empty();
        flags.set(PollFlags::OUT, self.written < self.incoming.len());
        flags.set(PollFlags::IN, room && self.reads());
        flags
    }

    fn reads(&self) -> bool {
        !self.program_ended && self.in_transit < WINDOW
    }

    fn has_ended(&self) -> bool {
        self.program_ended && self.node_ended && self.incoming.is_empty()
    }

    /// Writes as much as the program takes. Returns `false` if the connection is broken.
    fn write(&mut self, number: u32, out: &mut OutQueue) -> io::Result<bool> {
        let before = self.written;
        while self.written < self.incoming.len() {
            match self.stream.write(&self.incoming[self.written..]) {
                Ok(length) => self.written += length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return reset(number, out),
            }
        }
        if self.written > before {
            let bytes = u32::try_from(self.written - before).unwrap_or(u32::MAX);
            send(out, number, Message::Taken { bytes })?;
        }
        if self.written == self.incoming.len() {
            self.incoming = Vec::new();
            self.written = 0;
            if self.node_ended {
                // An error means that the program has closed the connection.
                let _ = finish_socket(&self.stream);
            }
        }
        Ok(true)
    }

    /// Reads once from the program. Returns `false` if the connection is broken.
    fn read(
        &mut self,
        number: u32,
        buffer: &mut [u8; MAX_OUTPUT],
        out: &mut OutQueue,
    ) -> io::Result<bool> {
        if !self.reads() {
            return match self.stream.take_error() {
                Ok(None) => Ok(true),
                _ => reset(number, out),
            };
        }
        let most = buffer.len().min(WINDOW - self.in_transit);
        match self.stream.read(&mut buffer[..most]) {
            Ok(0) => {
                self.program_ended = true;
                send(out, number, Message::End)?;
            }
            Ok(length) => {
                self.in_transit += length;
                let data = buffer[..length].to_vec();
                send(out, number, Message::Data { data })?;
            }
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(_) => return reset(number, out),
        }
        Ok(true)
    }
}

fn send(out: &mut OutQueue, connection: u32, message: Message) -> io::Result<()> {
    out.push(&Event::Network(Traffic {
        connection,
        message,
    }))?;
    out.linger(false);
    Ok(())
}

fn reset(connection: u32, out: &mut OutQueue) -> io::Result<bool> {
    send(out, connection, Message::Reset)?;
    Ok(false)
}

impl Warden {
    /// Continues what is ready in the network.
    pub(super) fn serve_network(&mut self, ready: Ready) -> io::Result<()> {
        match &mut self.network {
            Some(network) => network.serve(ready, &mut self.buffer, &mut self.out),
            None => Ok(()),
        }
    }

    /// Closes the connections of a run that has ended.
    pub(super) fn close_network(&mut self) -> io::Result<()> {
        self.network.as_mut().map_or(Ok(()), Network::close)
    }
}

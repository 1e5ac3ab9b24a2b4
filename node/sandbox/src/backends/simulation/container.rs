//! Warden of a simulated container. Its disk is one file that only grows, and each segment of a
//! checkpoint has the bytes that were appended after the segment before it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorun_warden::checkpoint::{INLINE, SegmentInfo};
use quorun_warden::protocol::Stream;
use quorun_warden::protocol::channels::{Channel, Connection, Sender, Side};
use quorun_warden::protocol::container::{
    Call, Exit, ImageDirectory, LimitCounts, Output, Process, Program, Saving, Status, Upcall,
};
use serde::Serialize;
use tokio::io::DuplexStream;
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

use super::{Script, unsupported};

struct Warden {
    node: Connection,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Lines of the commands. Zeros stand for all else that they write.
    file: Vec<u8>,
    /// Length of the file in the last checkpoint.
    saved: usize,
    segments: Vec<u32>,
    last_pid: i32,
    /// Running commands, each with the sender of the signal that ends it.
    running: BTreeMap<i32, oneshot::Sender<i32>>,
}

impl State {
    fn processes(&self) -> Vec<Process> {
        let describe = |&pid| Process {
            pid,
            leader: pid,
            uid: 1000,
            command: "script".to_owned(),
            cpu_us: 0,
            memory_kb: 0,
        };
        self.running.keys().map(describe).collect()
    }
}

/// Answers calls until the connection ends.
pub(super) async fn serve(stream: DuplexStream) {
    let (reader, writer) = tokio::io::split(stream);
    let (node, mut calls, moving) = Connection::new(reader, writer, Side::Server);
    tokio::spawn(moving);

    let warden = Arc::new(Warden {
        node,
        state: Mutex::default(),
    });
    while let Some(channel) = calls.recv().await {
        tokio::spawn(Arc::clone(&warden).answer(channel));
    }
}

async fn reply(sender: &Sender, value: impl Serialize) -> io::Result<()> {
    sender.send(&Ok::<_, String>(value)).await
}

impl Warden {
    async fn answer(self: Arc<Self>, mut channel: Channel) -> io::Result<()> {
        let sender = &channel.sender;
        match channel.receiver.receive().await? {
            Call::ListImage => reply(sender, Vec::<ImageDirectory>::new()).await,
            Call::Configure(_) => reply(sender, Vec::<(String, String)>::new()).await,
            Call::Restore(setup) => {
                self.restore(&setup.segments).await?;
                reply(sender, ()).await
            }
            Call::Save(_) => self.save(sender).await,
            Call::Start(launch) => match &launch.program {
                Program::Shell(text) => self.run(serde_json::from_str(text)?, sender).await,
                other => Err(unsupported(other)),
            },
            Call::Signal { pid, signal, .. } => {
                let process = self.state.lock().await.running.remove(&pid);
                let is_sent = process.is_some_and(|process| process.send(signal).is_ok());
                reply(sender, is_sent).await
            }
            Call::CountLimits => reply(sender, LimitCounts::default()).await,
            Call::Status => {
                let status = Status {
                    processes: self.state.lock().await.processes(),
                    ..Status::default()
                };
                reply(sender, status).await
            }
            other => Err(unsupported(&other)),
        }
    }

    async fn restore(&self, segments: &[SegmentInfo]) -> io::Result<()> {
        let mut state = self.state.lock().await;
        for segment in segments {
            let mut channel = self.node.open(&Upcall::Segment(segment.id, 0)).await?;
            while let Some(piece) = channel.receiver.bytes().await {
                state.file.extend(piece);
            }
            state.saved += segment.size as usize;
            if state.file.len() != state.saved {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            state.segments.push(segment.id);
        }
        Ok(())
    }

    async fn save(&self, sender: &Sender) -> io::Result<()> {
        let mut state = self.state.lock().await;
        let appended = state.file[state.saved..].to_vec();
        if !appended.is_empty() {
            let size = appended.len() as u64;
            let id = state.segments.last().map_or(0, |last| last + 1);
            let segment = SegmentInfo {
                id,
                size,
                records_at: size,
                is_inline: size <= INLINE,
            };
            reply(sender, Saving::Data(appended)).await?;
            reply(sender, Saving::Segment(segment)).await?;
            state.segments.push(id);
            state.saved = state.file.len();
        }
        reply(
            sender,
            Saving::Done {
                segments: state.segments.clone(),
                processes: state.processes(),
                long_path: None,
            },
        )
        .await
    }

    async fn run(&self, script: Script, sender: &Sender) -> io::Result<()> {
        let (signal, signalled) = oneshot::channel();
        let mut state = self.state.lock().await;
        state.last_pid += 1;
        let pid = state.last_pid;
        state.running.insert(pid, signal);
        state.file.extend(format!("{}\n", script.line).bytes());
        if script.writes_much {
            state.file.extend_from_slice(&[0; INLINE as usize]);
        }
        drop(state);

        // The process ends in its time even if the node has left.
        let started = sender.send(&Output::Started(Ok(pid))).await;
        let mut exit = Exit::default();
        match timeout(script.duration, signalled).await {
            Ok(signal) => exit.signal = signal.ok(),
            Err(_) => exit.code = Some(0),
        }

        let mut state = self.state.lock().await;
        state.running.remove(&pid);
        let mut lines = state.file.clone();
        drop(state);
        started?;
        lines.retain(|byte| *byte != 0);
        sender.send(&Output::Data(Stream::Stdout, lines)).await?;
        sender.send(&Output::Ended(exit)).await
    }
}

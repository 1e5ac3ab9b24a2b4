//! Batches of commands.

use std::collections::BTreeSet;

use quorun_model::NodeId;
use quorun_model::time::Stopwatch;
use serde::{Deserialize, Serialize};

use super::{Command, QueueBound};
use crate::record::Record as _;

/// One entry of the Raft log: a sequence of commands that the leader's proposer has packed
/// together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// Cluster time when the leader proposed the batch, in Unix milliseconds. It is the median of
    /// the voters' clocks.
    pub time_ms: u64,
    /// The leader's measure of elapsed time. Older programs neither write nor read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopwatch: Option<Stopwatch>,
    /// The nodes that the leader considers alive and able to take work. After the commands, the
    /// batch assigns queued jobs to the least busy of these nodes.
    pub eligible: BTreeSet<NodeId>,
    /// Limits of the queue, from the leader's configuration. `None` means no limits. They are part
    /// of the batch so that all nodes reject the same submissions, whatever their own
    /// configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<QueueBound>,
    /// The commands, in order. Without any, the batch only assigns queued jobs.
    pub commands: Vec<Command>,
}

impl Batch {
    /// Encodes a batch from commands that are already encoded one by one. Returns the same bytes as
    /// encoding the [`Batch`] itself.
    #[must_use]
    pub fn encode_with<C: AsRef<[u8]>>(
        time_ms: u64,
        stopwatch: Option<Stopwatch>,
        eligible: BTreeSet<NodeId>,
        queue: Option<QueueBound>,
        commands: &[C],
    ) -> Vec<u8> {
        let empty = Self {
            time_ms,
            stopwatch,
            eligible,
            queue,
            commands: Vec::new(),
        };
        let mut bytes = empty.to_record();
        // The commands are the last field. An empty list is encoded as one byte, its header.
        bytes.pop();
        bytes.reserve(5 + commands.iter().map(|c| c.as_ref().len()).sum::<usize>());
        match (u8::try_from(commands.len()), u16::try_from(commands.len())) {
            (Ok(few @ 0..=15), _) => bytes.push(0x90 | few),
            (_, Ok(some)) => {
                bytes.push(0xdc);
                bytes.extend_from_slice(&some.to_be_bytes());
            }
            _ => {
                let many = u32::try_from(commands.len()).unwrap_or(u32::MAX);
                bytes.push(0xdd);
                bytes.extend_from_slice(&many.to_be_bytes());
            }
        }
        for command in commands {
            // Skip the command's version byte: the batch has its own.
            bytes.extend_from_slice(command.as_ref().get(1..).unwrap_or_default());
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use quorun_model::codec;

    use super::*;

    #[test]
    fn encode_with_matches_encode() {
        let commands = [
            Command::Drain {
                node: 3,
                draining: true,
            },
            Command::NodeLost {
                node: 1 << 40,
                incarnation: 7,
            },
            Command::Expire {
                limit: 500,
                keep_bytes: 9,
            },
        ];
        for count in [0, 1, 3, 15, 16, 255, 256, 1_000, 65_535, 65_536] {
            let commands: Vec<_> = commands.iter().cycle().take(count).cloned().collect();
            let encoded: Vec<_> = commands.iter().map(codec::encode).collect();
            let eligible = BTreeSet::from([1, 2, 300]);
            let queue = (count % 2 == 0).then_some(QueueBound {
                jobs: 100_000,
                bytes: 1 << 33,
            });
            let batch = Batch {
                time_ms: 1_700_000_000_000,
                stopwatch: Some(Stopwatch {
                    term: 2,
                    from_ms: 3,
                    elapsed_ms: 4,
                }),
                eligible: eligible.clone(),
                queue,
                commands,
            };
            assert!(
                Batch::encode_with(batch.time_ms, batch.stopwatch, eligible, queue, &encoded)
                    == codec::encode(&batch),
                "{count} commands"
            );
        }
    }
}

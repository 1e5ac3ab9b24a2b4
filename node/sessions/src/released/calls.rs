//! The warden's messages as they pass between nodes, which can be of different releases.
//!
//! Their encoding has only the positions of variants and fields, so these must stay. A reader ignores
//! the bytes behind what it knows.

use quorun_warden::protocol::container::{Call, Exit, Launch, Program};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

const ONLY_OF_HOST: &str = "only a session's own node makes this call";
/// Fields of a released launch behind its user: no directory, variables, terminal or limits, and the umask.
const USUAL_LAUNCH: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 0, 0o022];

#[derive(Deserialize, Serialize)]
enum PeerCall {
    ListImage,
    Restore,
    Save,
    /// A call about a file, its user, and [`USUAL_LAUNCH`].
    Start(Program, String, [u8; 9]),
    Signal(i32, i32, bool),
    Connect(u16),
    Status,
}

/// Output of a call about a file.
#[derive(Deserialize)]
pub(crate) enum Output {
    Started(Result<i32, String>),
    Data(Stream, #[serde(with = "serde_bytes")] Vec<u8>),
    Control,
    Used,
    Ended(Exit),
}

#[derive(Deserialize)]
pub(crate) enum Stream {
    Stdout,
    Stderr,
}

pub(crate) fn serialize<S: Serializer>(call: &Call, serializer: S) -> Result<S::Ok, S::Error> {
    let call = match call {
        Call::Start(launch) if matches!(launch.program, Program::File(_)) => {
            PeerCall::Start(launch.program.clone(), launch.user.clone(), USUAL_LAUNCH)
        }
        Call::Signal {
            pid,
            signal,
            with_children,
        } => PeerCall::Signal(*pid, *signal, *with_children),
        Call::Connect(port) => PeerCall::Connect(*port),
        Call::Status => PeerCall::Status,
        _ => return Err(ser::Error::custom(ONLY_OF_HOST)),
    };
    call.serialize(serializer)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Call, D::Error> {
    match PeerCall::deserialize(deserializer)? {
        PeerCall::Start(program, user, _) => Ok(Call::Start(Box::new(Launch::new(program, &user)))),
        PeerCall::Signal(pid, signal, with_children) => Ok(Call::Signal {
            pid,
            signal,
            with_children,
        }),
        PeerCall::Connect(port) => Ok(Call::Connect(port)),
        PeerCall::Status => Ok(Call::Status),
        PeerCall::ListImage | PeerCall::Restore | PeerCall::Save => {
            Err(de::Error::custom(ONLY_OF_HOST))
        }
    }
}

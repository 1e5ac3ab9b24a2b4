//! Tells a damaged copy of a file from one that cannot be read just now.

use std::io::{self, ErrorKind};

use tokio::task::JoinError;
use tonic::Status;

/// The disk cannot read a block.
const EIO: i32 = 5;

/// Cause of a failed read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReadFault {
    /// The copy is lost, and must be replaced.
    Damage,
    /// The node ends, and its runtime has dropped the read.
    Shutdown,
    /// The node may have had too many open files, for example.
    Other,
}

impl ReadFault {
    pub(super) fn of(error: &io::Error) -> Self {
        let task = error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<JoinError>());
        match error.kind() {
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::NotFound => Self::Damage,
            _ if error.raw_os_error() == Some(EIO) => Self::Damage,
            _ if task.is_some_and(JoinError::is_cancelled) => Self::Shutdown,
            _ => Self::Other,
        }
    }
}

/// Returns the answer to a peer whose read has failed. After `data_loss`, it does not count on this copy.
pub(super) fn status_of(error: &io::Error) -> Status {
    match ReadFault::of(error) {
        ReadFault::Damage => Status::data_loss(error.to_string()),
        ReadFault::Shutdown | ReadFault::Other => Status::unavailable(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn read_that_the_end_of_the_node_drops_is_no_loss() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let handle = runtime.handle().clone();
        drop(runtime);
        let dropped = handle.block_on(handle.spawn_blocking(|| ())).unwrap_err();
        let error = io::Error::other(dropped);
        assert_eq!(ReadFault::of(&error), ReadFault::Shutdown);
        assert_eq!(status_of(&error).code(), Code::Unavailable);
    }

    #[test]
    fn only_damage_is_answered_as_a_loss() {
        const EMFILE: i32 = 24;
        for (error, code) in [
            (io::Error::from_raw_os_error(EMFILE), Code::Unavailable),
            (io::Error::from_raw_os_error(EIO), Code::DataLoss),
            (ErrorKind::InvalidData.into(), Code::DataLoss),
            (ErrorKind::UnexpectedEof.into(), Code::DataLoss),
        ] {
            assert_eq!(status_of(&error).code(), code, "{error}");
        }
    }
}

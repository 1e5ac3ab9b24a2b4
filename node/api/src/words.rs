//! Words that answers use.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Defines an enum whose variants are sent in snake case.
macro_rules! words {
    ($(#[$about:meta])* $name:ident { $($(#[$word_about:meta])* $word:ident),* $(,)? }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum $name {
            $($(#[$word_about])* $word,)*
            /// Word of a newer node. Servers never send it.
            #[serde(other, skip_serializing)]
            Unknown,
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    Self::Unknown => f.write_str("unknown"),
                    word => word.serialize(f),
                }
            }
        }
    };
}

words! {
    /// State of a job.
    #[derive(Default)]
    JobState { #[default] Queued, Running, Finished }
}

words! {
    /// Verdict on a job or on a test case.
    #[derive(Default)]
    Verdict {
        Accepted,
        WrongAnswer,
        CompileError,
        RuntimeError,
        TimeLimit,
        MemoryLimit,
        OutputLimit,
        Cancelled,
        #[default]
        InternalError,
    }
}

words! {
    /// Meaning of the answers to a row. A `solution` is a whole program, and a `completion` continues
    /// the row's prompt. `reference` scores the row's own solution, and takes no answers. `check` says
    /// whether the row can be trusted; its only answer, if any, replaces the row's solution.
    AnswerKind { Solution, Completion, Reference, Check }
}

words! {
    /// Reason of a score: the verdict of the first test that has failed, or why no job has judged the
    /// answer.
    ScoreReason {
        Accepted,
        WrongAnswer,
        CompileError,
        RuntimeError,
        TimeLimit,
        MemoryLimit,
        OutputLimit,
        NoProgram,
        TooLong,
        BadRow,
        Cancelled,
        InternalError,
    }
}

words! {
    /// Fault of a row. It is `unreadable` if it has no known form, and `refused` if its jobs are
    /// invalid. It is `broken` if its tests decide nothing, and `unpassable` if its own solution or its
    /// prompt fails.
    RowFault { Unreadable, Refused, Broken, Unpassable }
}

words! {
    /// Participant in a job. The `compiler` is the program's compile step, and the `cluster` is Quorun
    /// with its containers and images.
    Party { Program, Compiler, Checker, Interactor, Grader, Cluster }
}

words! {
    /// Way in which a party has failed. Later versions can add reasons.
    Reason {
        CpuTime,
        WallTime,
        Memory,
        Output,
        FileSize,
        Processes,
        Sockets,
        Signal,
        ExitCode,
        NotStarted,
        SyntaxError,
        WrongAnswer,
        LongAnswer,
        EndedEarly,
        NotCompiled,
        InvalidResult,
        InvalidInput,
        Interrupted,
        Internal,
    }
}

words! {
    /// Subject of a session's loss. Later versions can add kinds.
    LossKind {
        VariablesChanged, ImageChanged, ContainerEnded, FilesMissing, FoldersInLayer, EarlierAttempt, EntrypointRepeated,
        LongPathsNotSaved, VariablesNotSaved, ResultsNotSaved, StateNotSaved,
    }
}

words! {
    /// Limit that a session has reached. `network` is its own list of hosts, and `node_network` an option
    /// of its node. Later versions can add kinds.
    LimitKind { Memory, Processes, Cpus, Disk, Sockets, Terminals, Network, NodeNetwork }
}

words! {
    /// Subject of a notice. Later versions can add kinds.
    NoticeKind { ImageReplaced, EnvironmentOutdated, CheckpointsDropped, OutputLost, TotalUnverified, TestsMissing, TestsUnknown, LibraryMissing, CasesUnchecked, ClientLeft }
}

words! {
    /// Reason for waiting: a suitable `node`, an `image` that is on its way, memory for its session,
    /// or the file storage. Later versions can add kinds.
    WaitingKind { Node, Image, SessionMemory, FileStorage }
}

words! {
    /// How a connection to a host ended. It was `refused` if the job or the node does not allow the
    /// host or its address, and `over_limit` when the job reached its traffic limit.
    #[derive(Default)]
    ConnectionOutcome { #[default] Connected, Refused, Failed, OverLimit }
}

words! {
    /// Method that combines the points in a test group: their `sum`, the lowest (`min`), or all of
    /// them if every test case was accepted (`pass_fail`).
    #[derive(Default)]
    Aggregation { #[default] Sum, Min, PassFail }
}

words! {
    /// Priority of a job in the queue.
    #[derive(Default)]
    Priority { High, #[default] Normal, Low }
}

words! {
    /// Origin of a language or a token: the nodes' configuration files, or the cluster's own
    /// settings.
    #[derive(Default)]
    Origin { #[default] File, Cluster }
}

/// State of a language's image on a node.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImageState {
    Present,
    Pulling,
    Failed,
    /// The node does not answer, or does not know the definition of the language.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for ImageState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

words! {
    /// Role of a node. A worker node, `executor`, is not a member of the Raft group, and has no
    /// copy of the ledger.
    #[derive(Default)]
    Role { Voter, #[default] Learner, Executor }
}

words! {
    /// Role of a token: what its bearer may do.
    TokenRole { Read, Submit, Admin }
}

words! {
    /// Part of the API that a token can use.
    Scope { Jobs, Sessions, Problems, Files, Environments }
}

words! {
    /// Delivery state of a webhook.
    DeliveryState { Waiting, Pending, Delivered, Failed }
}

words! {
    /// State of an interactive job, as its WebSocket reports it. After `Replaced`, another attempt
    /// begins.
    #[derive(Default)]
    SessionState { #[default] Queued, Running, Replaced, Finished }
}

words! {
    /// State of a rejudging: its jobs are being created (`selecting`) or judged, all results are there
    /// (`ready`), or they are being applied, or count.
    #[derive(Default)]
    RejudgingState { #[default] Selecting, Judging, Ready, Applying, Applied }
}

words! {
    /// Whether the record of a submission has its program, never had it, or has lost it to the quota.
    #[derive(Default)]
    ProgramState { #[default] Kept, NotKept, OverQuota }
}

words! {
    /// Output stream of a program.
    Stream { Stdout, Stderr }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_sent_in_snake_case() {
        assert_eq!(Verdict::WrongAnswer.to_string(), "wrong_answer");
        let read = |text: &str| serde_json::from_str::<Verdict>(text).unwrap();
        assert_eq!(read("\"wrong_answer\""), Verdict::WrongAnswer);
        assert_eq!(read("\"word_of_a_newer_node\""), Verdict::Unknown);
        assert_eq!(Verdict::Unknown.to_string(), "unknown");
    }
}

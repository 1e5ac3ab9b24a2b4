//! Notices: facts about a result that its verdict does not show.
//!
//! To add a kind, add a variant and pass it to [`add_notice`](crate::Outcome::add_notice). The
//! compiler then asks for its text, its rules and its form in the API. Clients show the text of any
//! kind. Only [`Notice::CheckpointsDropped`] and [`Notice::OutputLost`] are not stored, but derived
//! when a job is read.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A fact that the reader of a result should know. It is displayed as a sentence for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Notice {
    /// The node lacks the job's image, and has used another one.
    ImageReplaced {
        /// The image that the job names.
        wanted: String,
        /// The image in which it ran.
        used: String,
    },
    /// The job's environment was built on another version of its image.
    EnvironmentOutdated {
        /// Name of the image.
        image: String,
    },
    /// Earlier runs of the session have lost their checkpoints to the owner's quota of files.
    CheckpointsDropped {
        /// Number of these runs.
        count: u32,
    },
    /// A run of a session has ended without a result from its node.
    OutputLost,
    /// Only the run itself says which unit tests there are.
    TotalUnverified,
    /// The run has not reported some tests of the yardstick.
    TestsMissing {
        /// Number of these tests.
        count: u32,
    },
    /// The run has reported tests that the yardstick lacks.
    TestsUnknown {
        /// Number of these tests.
        count: u32,
    },
    /// Test cases of the job's problem have no expected value, and nothing else checks them.
    CasesUnchecked {
        /// Number of these cases.
        count: u32,
    },
    /// An interactive program has failed after its input was closed for lack of a client.
    ClientLeft,
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ImageReplaced { wanted, used } => {
                write!(
                    f,
                    "ran in the image {used}, because the node lacks {wanted}"
                )
            }
            Self::EnvironmentOutdated { image } => {
                write!(
                    f,
                    "the environment was built on another version of {image}; build it again"
                )
            }
            Self::OutputLost => {
                f.write_str("the run has ended without its output; whatever it had printed is lost")
            }
            Self::ClientLeft => {
                f.write_str("no client was attached any more, so the program's input was closed")
            }
            Self::TotalUnverified => f.write_str(
                "the total is unverified: it has only the tests that this run has reported; the \
                 tests' author can give a solution, a yardstick or total_points",
            ),
            Self::TestsMissing { count } => write!(
                f,
                "{count} of the expected tests did not run, and so failed"
            ),
            Self::TestsUnknown { count } => write!(
                f,
                "{count} of the reported tests matched no expected test, and so earned nothing"
            ),
            Self::CasesUnchecked { count } => write!(
                f,
                "the problem has no expected value for {count} of its test cases, so any answer \
                 passes there"
            ),
            Self::CheckpointsDropped { count } => {
                let lost = match count {
                    1 => "1 earlier run has lost its checkpoint".to_owned(),
                    _ => format!("{count} earlier runs have lost their checkpoints"),
                };
                write!(
                    f,
                    "the owner's quota of files was full, so {lost} for fork, rewind and diff"
                )
            }
        }
    }
}

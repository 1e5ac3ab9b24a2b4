//! Submissions: validation of jobs and problems, and the beginning of a job's way.
//!
//! # The way of a job
//!
//! A job has three forms before it runs: the client's request, a [`Draft`], and a
//! [`JobSpec`](quorun_model::JobSpec). It only moves forward. The last form is what the Raft log,
//! the ledger and the judge hold.
//!
//! 1. **Admission** (`quorun_http::request`). Before a handler reads a body, it takes a
//!    [`SubmissionPermit`](crate::jobs::SubmissionPermit). An overloaded node thus rejects a request
//!    without spending memory on it. The permit also carries the owner and the highest priority,
//!    which a client cannot choose.
//!
//! 2. **Translation** (`quorun_http::request::draft`, `quorun_compat`). Each API parses its own
//!    request and builds a draft, in which content is [`Data`]: text, bytes or a hash, never base64.
//!    An API rejects only what it cannot translate, or what its clients expect to be rejected in
//!    its own words. The handler takes the fingerprint of an idempotency key from the request as it
//!    was sent, so a retry matches even if defaults have changed.
//!
//! 3. **Validation** (this module). [`Submissions::prepare`] stores content that is too large for
//!    the log (`spill`), and looks up the problem that the draft names. [`Rules::check`] then does
//!    all checks without I/O: `job` for the whole, `source_files`, `limits`, `judging`, `checker`,
//!    `calls`, `groups`, `problem`, `network` and `callback` for the parts. It fills in every default, so
//!    that the job means the same on any node at any later time. [`Submissions::resolve`] finally
//!    confirms that the owner has the stored files that the job refers to, and fixes the build of
//!    its `environment`. A mistake is an [`Invalid`], which names the field, its value and its limit.
//!
//! 4. **Proposal** ([`crate::jobs`], `quorun_consensus`). The node draws the job's id, begins to
//!    watch for it, and sends a command to the leader. It repeats a proposal that gets no reply,
//!    which is harmless because the ledger knows the id. The command is committed when a majority
//!    has it on disk. From then on the job is finished whichever single node dies.
//!
//! 5. **Queue** (`quorun_ledger`). Every member applies the command. The ledger decides what
//!    all nodes must agree on: whether the idempotency key belongs to an earlier job, and whether
//!    the queue and the owner have room. It assigns an attempt to a node with a free slot, now or
//!    when another job ends. The client has its answer, or waits for the job's end.
//!
//! 6. **Execution** ([`crate::worker`], `quorun_judge`, the warden). The worker of that node
//!    finds the attempt in its copy of the ledger. [`crate::job_runner`] adds the test cases of the
//!    problem and fetches stored files. The judge compiles the program, runs it in a sandbox
//!    once or for each test case, and judges the output. Live output goes to the clients that
//!    [follow](crate::jobs::follow) the job, and not through the log.
//!
//! 7. **Result.** The worker proposes the outcome. The ledger accepts it only from the current
//!    attempt, so a node that was given up cannot overwrite the result of its successor. Each node
//!    wakes its [waiting clients](crate::jobs::watchers), and the leader sends the
//!    [callback](crate::callbacks). The job expires after its retention time.
//!
//! A problem takes steps 2 and 3 as a [`ProblemDraft`], and becomes a manifest in the file store.
//! Jobs refer to that manifest by its hash, so a later version does not change them. Before it is
//! stored, `validation` judges its model solution and an empty submission, and `starter_validation` its
//! starters. `solution` keeps the model for `custom_tests`, and lets it fill in expected values.
//!
//! A run of a session needs no draft of this kind: its handler builds the typed action, and `run`
//! validates that.
//!
//! # Invariants
//!
//! - Every job of a client has passed [`Rules::check`] or, as a run, `run`, whichever API it came through.
//! - The ledger does not check the limits of a run. Their ceilings are settings of a node, and the
//!   ledger must come to the same result on every node.
//! - A job refers only to files and problems of its owner. What a caller
//!   [inherits](crate::caller::Principal::inherits) is shared with its owner first.

mod callback;
mod calls;
mod capabilities;
mod checker;
mod checker_validation;
mod custom_tests;
mod draft;
mod editing;
mod end_user;
mod environment;
mod error;
mod evidence;
mod groups;
mod interactive;
mod isolation;
mod job;
mod judging;
mod limits;
mod network;
mod problem;
mod requirements;
mod restricted;
mod rules;
mod run;
pub mod sample;
mod service;
mod shared_validation;
mod solution;
mod source_files;
mod spill;
mod starter_validation;
mod starters;
mod stored_cases;
mod storing;
mod unit_tests;
mod validation;
mod warnings;
mod yardstick;

pub use capabilities::Need;
pub use draft::{
    Data, Draft, DraftCalls, DraftChecker, DraftFile, DraftJudge, DraftJudging, DraftTest,
    DraftUnitTests, EditedCases, ProblemDraft,
};
pub use editing::{EditedProblem, ProblemEdit};
pub use end_user::{MAX_END_USER, check_end_user, end_user_of};
pub use error::{Error, Invalid, InvalidKind};
pub use interactive::{MAX_TERMINAL_SIZE, terminal_size};
pub use job::{MAX_ISOLATION_KEY, MAX_LABEL, check_labels, check_variables};
pub use judging::MAX_WEIGHT;
pub use limits::limit;
pub use restricted::check_maxima;
pub use rules::{MAX_NAME, MAX_WORD, NamedProblems, Rules, SOURCE_SETTING};
pub use run::{LONGEST_RUN_MS, RunDraft, adding};
pub use service::{Parts, Submissions};
pub use source_files::{empty_source, file_name};
pub use storing::{Change, CheckedProblem, StoredProblem};
pub use validation::Validation;

//! Numbers of the rules by which the ledger applies commands.

/// Rules 1: the ledger has an age index of finished jobs.
pub const RULES_AGE_INDEX: u32 = 1;

/// Rules 2: the stored size of a job is that of its records, and jobs with a pending callback are
/// removed last.
pub const RULES_STORED_SIZE: u32 = 2;

/// Rules 3: owners take turns within a level of the queue, and finished jobs can be purged.
pub const RULES_FAIR_QUEUE: u32 = 3;

/// Rules 4: languages can define templates ([`Language::preload`](crate::Language::preload)), and
/// jobs can do without them ([`JobSpec::fresh_interpreter`](crate::JobSpec::fresh_interpreter)).
/// Programs without these rules lose both fields.
pub const RULES_TEMPLATES: u32 = 4;

/// Rules 5: the ledger has records of files and problems. Jobs can have test groups, interactors and the
/// other fields of contest problems. Nodes can have labels, and jobs and languages can require them. See
/// the ledger's `gate`.
pub const RULES_FILES: u32 = 5;

/// Rules 6: the ledger keeps what is needed. Files in use cannot be removed, the cluster has a random
/// identity, rejudgings obey the limits of jobs, and jobs can wait for the file storage. Results
/// have [causes](crate::Cause), and sessions have records. Test cases
/// can be [calls](crate::Calls).
pub const RULES_KEEPING: u32 = 6;

/// Rules 7: a run of a session has a typed [action](crate::action), and is not repeated on top of its
/// own writes. Purged runs take their files with them.
pub const RULES_RECORDS: u32 = 7;

/// Rules 8: work avoids sick nodes, and an attempt that never began does not count.
pub const RULES_HEALTH: u32 = 8;

/// Rules 9: an orderly stop costs a job no attempt, and its attempts go to different nodes.
/// End users have shares of the finished jobs, the files, the queue and the slots.
/// [Notices](crate::Notice) and awaited [resources](crate::Resource) are stored as values.
/// Each submission to a problem has a lasting grade.
/// Checkpoints record the [entrypoint](crate::checkpoint::Entrypoint) of their session.
pub const RULES_ATTEMPTS: u32 = 9;

/// Rules 10: a change of a problem can name the record on which it is based. Results have the
/// program's [own time](crate::TestResult::own_us), and a notice of cases that check nothing.
/// Unit tests can [start in other directories](crate::UnitTests::start_in).
pub const RULES_EDITS: u32 = 10;

/// Rules 11: the record of a submission to another owner's problem outlasts the deletion of its
/// end user, without a name, and its submitter's quota. The ledger records that a node has a token
/// file. A checker can look for whole words. Tests can be [isolated](crate::TestResult::isolated).
/// Sessions, and jobs that have failed without a loopback, go to nodes that have one.
/// A run can unpack an archive, and an upload can be a segment, which never becomes history.
/// Sessions have links, and placement counts their default processor.
/// A test case can have its input and its output in files.
/// A cancelled job keeps its output. A result says that nothing has checked it, or that its client
/// has left. A session can be read without being used.
pub const RULES_SAFE_DEFAULTS: u32 = 11;

/// The newest rules that this program knows. The effect of a command may only change through
/// another command, which activates new rules once every node knows them.
pub const RULES: u32 = RULES_SAFE_DEFAULTS;

//! Judging: how a program with tests gets its verdict. The two ways in are [`judge_test_cases`]
//! and [`judge_unit_tests`].
//!
//! # What is judged
//!
//! A job's [`JobSpec`](quorun_model::JobSpec) has the test cases, their groups and the checker. A
//! submission to a problem has only a reference to the problem's manifest, from which the engine's
//! worker fills them in. All judging happens in one attempt on one node,
//! and reaches the ledger as one result. If the node is lost, another one starts over.
//!
//! # The way of a test case
//!
//! 1. **Compile, once.** The warden archives the box after the compile step
//!    ([`program`](crate::running::program)). Every case starts from that archive in a wiped box, so no case
//!    sees what another has left.
//! 2. **Run.** A [`case_runner`] takes the next case from [`cases`], and runs the
//!    program with its input and limits.
//! 3. **Classify.** [`verdict`](crate::running::verdict) turns the warden's report into an outcome. A program
//!    that has exceeded a limit or failed has its verdict now, and its output is not checked.
//!    The case of a problem that has barely missed its time runs again ([`timing`]).
//! 4. **Check,** in one of four ways:
//!    - A [`built_in`] checker compares the output with the expected one, in the node's own process.
//!    - A checker that is a program runs afterwards in a sandbox of its own. [`judge`] runs it, and
//!      reads its exit code and files by the protocol of testlib or Kattis.
//!    - An interactor runs in its own sandbox at the same time, and [`interaction`] connects
//!      the two.
//!    - With [`calls`], a harness reports what a function has returned, and the node or a checker
//!      program judges that.
//!
//!    A checker or interactor can ask for further [`passes`], which repeat steps 2 to 4 with an input
//!    of its making.
//! 5. **Record.** [`cases`] records the result, announces it to clients that follow the job, and
//!    skips the cases that the groups or `stop_on_failure` rule out. In a problem, a case that has
//!    run in another group takes that result.
//!
//! The job then takes the outcome of its first failed case, and the highest times and memory of all.
//! [`Judged::of`](quorun_model::Judged::of) adds up scores and points, in integers, so that every
//! host computes the same. A problem's [`grader`] replaces these points.
//!
//! Custom tests get their expected values beforehand, from a run of the problem's [`solution`].
//!
//! [`unit_tests`] take another way: they run as a plain program, whose report becomes the cases.
//!
//! # Whose fault
//!
//! Every failure has a [`Cause`](quorun_model::Cause): the party that failed, and the reason. The
//! verdict [follows from it](quorun_model::Verdict::of). Only the program and its compiler can earn a
//! verdict against the submitter. A checker that crashes, exceeds a limit or breaks its protocol gives
//! `internal_error`, because a broken checker must not fail a right program. Such a case ends the job
//! and decides its outcome even after an earlier failure, since the job was not judged completely.
//!
//! A sandbox that breaks is nobody's verdict at first. The task gets a second
//! [try](crate::running::tries), and after that the node gives the attempt back to the ledger.
//!
//! The message of an outcome explains its cause to people. No code may depend on it.
//!
//! # Invariants
//!
//! - Expected outputs and values, the checker and the model solution never enter the program's sandbox.
//! - The output of a test case is not streamed, because the case may be hidden.
//! - Results do not depend on how many cases run at once. [Spare slots](spare) can run later
//!   cases early, but results are recorded in the order of the cases, and one that would have been
//!   skipped counts as skipped.

mod built_in;
mod calls;
mod case_runner;
mod cases;
mod checker;
mod feedback;
mod grader;
mod interaction;
mod passes;
mod pipes;
mod secrecy;
mod solution;
mod spare;
mod summary;
mod test_cases;
mod timing;
mod unit_tests;

pub(crate) use self::calls::bytecode::Bytecode;
pub use self::checker::checker_files;
pub(crate) use self::test_cases::judge_test_cases;
pub(crate) use self::unit_tests::judge_unit_tests;

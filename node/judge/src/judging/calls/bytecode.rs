//! Bytecode of the harnesses for Python. To compile one takes longer than most tests.
//!
//! A run that has nothing of any job compiles a harness once for each interpreter. Jobs then get the
//! result as a file, and `sandbox/harness/start.py` loads it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quorun_languages::python_bytecode;
use quorun_model::job::{JobResult, Verdict};

use crate::judging::cases::is_unjudged;
use crate::running::task::Task;

/// Maximum number of compiled harnesses. Further ones start from their source.
const MAX_HARNESSES: usize = 64;

/// Compiled harnesses, by all that the compilation depends on. Those that have failed are empty. Cheap
/// to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bytecode(Arc<Mutex<BTreeMap<Key, Bytes>>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    compilation: String,
    is_in_environment: bool,
}

/// Returns the key of a task's harness, if it has one for Python. An isolated job shares nothing.
fn key(task: &Task) -> Option<Key> {
    if task.spec.isolation_key.is_some() {
        return None;
    }
    Some(Key {
        compilation: python_bytecode::key(&task.language, &task.spec)?,
        is_in_environment: task.is_in_environment(),
    })
}

impl Bytecode {
    fn known(&self) -> MutexGuard<'_, BTreeMap<Key, Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the run that compiles the harness of a task, if one is due.
    pub(crate) fn compiler(&self, task: &Task) -> Option<Box<Task>> {
        let key = key(task)?;
        let mut known = self.known();
        if known.len() >= MAX_HARNESSES && !known.contains_key(&key) {
            // Environments come and go.
            known.retain(|other, _| !other.is_in_environment);
        }
        if known.contains_key(&key) || known.len() >= MAX_HARNESSES {
            return None;
        }
        let spec = python_bytecode::compiler(&task.language, &task.spec)?;
        Some(Box::new(task.auxiliary(task.language.clone(), spec)))
    }

    /// Keeps the result of the [`compiler`](Self::compiler) of a task.
    pub(crate) fn keep(&self, task: &Task, JobResult { outcome, output }: JobResult) {
        if !is_unjudged(outcome.verdict)
            && let Some(key) = key(task)
        {
            let is_whole = outcome.verdict == Verdict::Accepted && !output.stdout_truncated;
            let code = if is_whole {
                output.stdout
            } else {
                Bytes::new()
            };
            self.known().insert(key, code);
        }
    }

    /// Lets a task start its harness from bytecode, if there is any.
    pub(crate) fn install(&self, task: &mut Task) {
        let code = key(task).and_then(|key| self.known().get(&key).cloned());
        if let Some(code) = code.filter(|code| !code.is_empty()) {
            python_bytecode::install(&mut task.spec, code);
        }
    }
}

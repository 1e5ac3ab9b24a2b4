//! Restrictions for a sandbox whose interpreters come from a client's environment.
//!
//! Such code also runs outside the steps of a job, in templates: by a `.pth` file,
//! `/etc/ld.so.preload`, or a replaced library. It must gain nothing there.
//!
//! - A template has the capabilities to change its user. A filter limits them to the users that this
//!   sandbox's jobs get, so it cannot become root, or join any group.
//! - A template has one of these users itself, and shares no quota of the kernel with other templates.
//! - The CPU time of a template during a step counts for that step.
//! - The sandbox ends if its processes keep computing between jobs.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule,
};

use crate::cgroup::Cgroup;
use crate::user::User;

/// Number of users of a confined sandbox. Every sandbox can have this many.
const USERS: u32 = 1000;
/// Argument that leaves an ID as it is.
const UNCHANGED: u32 = u32::MAX;
/// Calls that set IDs, with the numbers of their arguments.
const SETTING_IDS: [(libc::c_long, u8); 8] = [
    (libc::SYS_setuid, 1),
    (libc::SYS_setgid, 1),
    (libc::SYS_setfsuid, 1),
    (libc::SYS_setfsgid, 1),
    (libc::SYS_setreuid, 2),
    (libc::SYS_setregid, 2),
    (libc::SYS_setresuid, 3),
    (libc::SYS_setresgid, 3),
];

/// CPU time for starting interpreters and importing modules between two jobs, in microseconds.
const IDLE_CPU_US: u64 = 2_000_000;
const CHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Confinement {
    pub(crate) template_user: User,
    pub(crate) template_filter: BpfProgram,
    /// CPU time of the sandbox at the first check after the last job, in microseconds.
    idle_since_us: Option<u64>,
    pub(crate) next_check: Instant,
}

impl Confinement {
    /// Creates the restrictions, and narrows the users of jobs to some around `random_uid`.
    pub(crate) fn new(uids: &mut Range<u32>, random_uid: u32) -> io::Result<Self> {
        let first = random_uid.min(uids.end - USERS);
        *uids = first + 1..first + USERS;
        Ok(Self {
            template_user: User(first),
            template_filter: only_ids(first..uids.end).map_err(io::Error::other)?,
            idle_since_us: None,
            next_check: Instant::now(),
        })
    }

    pub(crate) fn note_job(&mut self) {
        self.idle_since_us = None;
    }

    /// Returns an error if the sandbox has used too much CPU time since its last job.
    pub(crate) fn check_idle(&mut self, cgroup: &Cgroup) -> io::Result<()> {
        let now = Instant::now();
        if now < self.next_check {
            return Ok(());
        }
        self.next_check = now + CHECK_EVERY;

        let used_us = cgroup
            .cpu_us()
            .unwrap_or_else(|| crate::processes::sample().cpu_us);
        if used_us > *self.idle_since_us.get_or_insert(used_us) + IDLE_CPU_US {
            return Err(io::Error::other("the environment computes without a job"));
        }
        Ok(())
    }
}

/// Returns a filter that rejects all other users and groups, and all supplementary groups.
fn only_ids(ids: Range<u32>) -> Result<BpfProgram, BackendError> {
    // The kernel ignores the upper half of these arguments.
    let argument = |index, operator, value: u32| {
        SeccompCondition::new(index, SeccompCmpArgLen::Dword, operator, value.into())
    };
    let has_groups = SeccompRule::new(vec![argument(0, SeccompCmpOp::Ne, 0)?])?;
    let mut rejected = BTreeMap::from([(libc::SYS_setgroups, vec![has_groups])]);
    for (call, count) in SETTING_IDS {
        for index in 0..count {
            let below = vec![argument(index, SeccompCmpOp::Lt, ids.start)?];
            let above = vec![
                argument(index, SeccompCmpOp::Ge, ids.end)?,
                argument(index, SeccompCmpOp::Ne, UNCHANGED)?,
            ];
            rejected
                .entry(call)
                .or_default()
                .extend([SeccompRule::new(below)?, SeccompRule::new(above)?]);
        }
    }

    let refusal = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    let architecture = std::env::consts::ARCH.try_into()?;
    SeccompFilter::new(rejected, SeccompAction::Allow, refusal, architecture)?.try_into()
}

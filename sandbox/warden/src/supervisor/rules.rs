//! Landlock rules of a native sandbox.

use std::io;
use std::os::fd::OwnedFd;

use landlock::{
    ABI, Access, AccessFs, CreateRulesetError, Ruleset, RulesetAttr, RulesetCreated,
    RulesetCreatedAttr, RulesetError, Scope, path_beneath_rules,
};

use super::layout::{DEVICES, Layout};

/// Returns the kernel's version of Landlock, but at most `newest`.
pub(super) fn version(newest: i32) -> io::Result<i32> {
    const ASK_VERSION: libc::c_uint = 1;
    // SAFETY: with this flag, the call reads no memory.
    let found = unsafe {
        libc::syscall(
            libc::SYS_landlock_create_ruleset,
            0_usize,
            0_usize,
            ASK_VERSION,
        )
    };
    let cause = match (
        newest.min(found as i32),
        io::Error::last_os_error().raw_os_error(),
    ) {
        (version @ 1.., _) => return Ok(version),
        (-1, Some(libc::EOPNOTSUPP)) => {
            "Landlock is turned off. Add landlock to the kernel's boot parameter lsm="
        }
        _ => {
            "Landlock is missing. Use Linux 5.13 or newer, and in a container a seccomp profile that allows it"
        }
    };
    Err(io::Error::other(format!(
        "files cannot be guarded, because {cause}. Or use Docker, or for trusted programs --executor process"
    )))
}

/// Lets this process and its descendants signal only each other, if Landlock can do that. The tracer
/// alone could be misled by a process ID that is used again just after its check.
pub(super) fn keep_signals_within(version: i32) -> Result<(), RulesetError> {
    if version < ABI::V6 as i32 {
        return Ok(());
    }
    // Each set of rules forbids moves between directories unless it allows them.
    let created = Ruleset::default()
        .scope(Scope::Signal | Scope::AbstractUnixSocket)?
        .handle_access(AccessFs::Refer)?
        .create();
    match created {
        // Kernels of RHEL 9 report this version, but lack its scopes. The tracer then guards alone.
        Err(RulesetError::CreateRuleset(CreateRulesetError::CreateRulesetCall {
            source, ..
        })) if source.raw_os_error() == Some(libc::EINVAL) => Ok(()),
        created => created?
            .add_rules(path_beneath_rules(["/"], AccessFs::Refer))?
            .restrict_self()
            .map(drop),
    }
}

/// Returns the rules that each program enters.
pub(super) fn of_programs(layout: &Layout, version: i32) -> io::Result<OwnedFd> {
    let ruleset = build(layout, ABI::from(version)).map_err(io::Error::other)?;
    Option::from(ruleset).ok_or_else(|| io::Error::other("Landlock has made no rules"))
}

fn build(layout: &Layout, abi: ABI) -> Result<RulesetCreated, RulesetError> {
    let all = AccessFs::from_all(abi);
    let reading = AccessFs::from_read(abi);
    let writing = all & !(AccessFs::MakeChar | AccessFs::MakeBlock);
    let rules = Ruleset::default()
        .handle_access(all)?
        .create()?
        .add_rules(path_beneath_rules(DEVICES, all))?
        .add_rules(path_beneath_rules(&layout.writable, writing))?;
    if layout.has_namespaces {
        rules
            .add_rules(path_beneath_rules(["/"], reading))?
            .add_rules(path_beneath_rules(["/dev/pts"], writing))
    } else {
        // pip lists the directory of its script, of which only the commands are granted.
        let trees = &layout.readable.trees;
        let settings = trees.iter().filter(|tree| tree.ends_with("pyvenv.cfg"));
        let scripts = settings.map(|settings| settings.with_file_name("bin"));
        rules
            .add_rules(path_beneath_rules(trees, reading))?
            .add_rules(path_beneath_rules(scripts, AccessFs::ReadDir))
    }
}

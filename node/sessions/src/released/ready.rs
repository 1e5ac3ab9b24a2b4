//! The `ready` command of an environment, while a node that lacks this setting is a member.

use quorun_ledger::action::{Action, Command};
use quorun_ledger::session::SessionSettings;

use crate::step::Step;

/// Makes the first run of a session repeat `ready`. Nothing waits after a restore then.
pub(crate) fn wait_in(first: &mut Step, ready: &str, settings: &SessionSettings) {
    let script = format!("ready() (\n{ready}\n)\n{}", include_str!("ready.sh"));
    first.run.action = Action::Command(Command::shell(script));
    first.limits.wall_ms = Some(settings.ready_timeout().as_secs() * 1000);
}

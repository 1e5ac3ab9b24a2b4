//! The gate for the runs of sessions and their checkpoints.

use quorun_model::checkpoint::{Checkpoint, Entrypoint, EntrypointStage, Segment};
use quorun_model::job::action::{
    Action, Code, Command, Context, FileAction, FileCall, Input, Mode, Program, Provider, Repeat,
    RunSpec,
};
use quorun_model::{
    RULES_ATTEMPTS, RULES_HEALTH, RULES_KEEPING, RULES_RECORDS, RULES_SAFE_DEFAULTS,
};

use super::{Gated, if_used, newest};
use crate::session::InContainer;

impl Gated for RunSpec {
    #[rustfmt::skip] // lists of fields
    fn rules(&self) -> u32 {
        let Self { calls, action, user: _, cwd: _, env: _, repeat, truncates_output, provider } = self;
        let Provider { language: _, is_named: _ } = provider;
        let (Repeat::Never | Repeat::IfUnsaved | Repeat::Always) = repeat;
        let output = if_used(*truncates_output, RULES_HEALTH);
        newest([calls.rules(), action.rules(), output, RULES_RECORDS])
    }
}

impl Gated for Action {
    #[rustfmt::skip] // lists of fields
    fn rules(&self) -> u32 {
        match self {
            Self::Files | Self::Wake => RULES_RECORDS,
            Self::Code(Code { context, source, stdin, is_initial_cwd: _ }) => {
                newest([context.rules(), source.rules(), stdin.rules()])
            }
            Self::Reset(context) => context.rules(),
            Self::Command(command) => command.rules(),
        }
    }
}

impl Gated for Context {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self { language: _, name: _ } = self;
        RULES_RECORDS
    }
}

impl Gated for Command {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self { program, stdin, input, mode, tag: _ } = self;
        let (Program::Shell(source) | Program::Argv(source)) = program;
        let (Mode::Foreground | Mode::Background | Mode::Unknown) = mode;
        let input = match input {
            Input::Closed | Input::Pipe => RULES_RECORDS,
            Input::Terminal(terminal) => terminal.rules(),
        };
        newest([source.rules(), stdin.rules(), input, RULES_RECORDS])
    }
}

impl Gated for FileCall {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self { path: _, action, content } = self;
        action.rules().max(content.rules())
    }
}

impl Gated for FileAction {
    fn rules(&self) -> u32 {
        match self {
            Self::Write {
                mode: _,
                attributes: _,
            }
            | Self::Replace
            | Self::MakeDirectory
            | Self::Link(_)
            | Self::Move(_)
            | Self::Remove => RULES_RECORDS,
            Self::Each(action) => action.rules(),
            Self::Unpack => RULES_SAFE_DEFAULTS,
        }
    }
}

impl Gated for InContainer {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self { ordered: _, awaited_ms: _, from, rewinds: _, instant: _ } = self;
        from.rules().max(RULES_KEEPING)
    }
}

impl Gated for Checkpoint {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self {
            version: _, base: _, run: _, image: _, segments, processes: _, inexact: _, stopped: _,
            entrypoint,
        } = self;
        newest([segments.rules(), entrypoint.rules(), RULES_KEEPING])
    }
}

impl Gated for Entrypoint {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self { command: _, stage, repeated: _ } = self;
        let (EntrypointStage::Pending | EntrypointStage::Started | EntrypointStage::Done) = stage;
        RULES_ATTEMPTS
    }
}

impl Gated for Segment {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self { id: _, records_at: _, content } = self;
        content.rules().max(RULES_KEEPING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::SessionSettings;

    #[test]
    fn truncation_and_ready_wait_for_their_rules() {
        let mut run = RunSpec::default();
        let mut settings = SessionSettings::default();
        assert!(run.rules().max(settings.rules()) < RULES_HEALTH);

        run.truncates_output = true;
        settings.ready = Some("true".to_owned());
        assert_eq!([run.rules(), settings.rules()], [RULES_HEALTH; 2]);
    }

    #[test]
    fn links_and_large_variables_wait_for_their_rules() {
        let mut settings = SessionSettings::default();
        settings.links.insert("db".to_owned(), uuid::Uuid::max());
        assert_eq!(settings.rules(), RULES_SAFE_DEFAULTS);

        let mut settings = SessionSettings::default();
        settings.env.insert("A".to_owned(), "a".repeat(4097));
        assert_eq!(settings.rules(), RULES_SAFE_DEFAULTS);
    }
}

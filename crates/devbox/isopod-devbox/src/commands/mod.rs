//! The commands, by family.

mod boxes;
mod containers;
mod inspect;
mod machines;
mod rehearse;
mod snapshots;
mod up;
mod versions;

use isopod_command::{Command, Parsed};

pub(crate) type Action = Command<(), anyhow::Result<()>>;

pub(crate) fn all() -> Vec<&'static Action> {
    [
        up::COMMANDS,
        machines::COMMANDS,
        containers::COMMANDS,
        inspect::COMMANDS,
        rehearse::COMMANDS,
        snapshots::COMMANDS,
        boxes::COMMANDS,
        versions::COMMANDS,
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Describes a command whose operands are machines.
const fn on_machines(
    names: &'static [&'static str],
    summary: &'static str,
    run: fn((), Parsed) -> anyhow::Result<()>,
) -> Action {
    Command {
        names,
        usage: "[OPTIONS] [MACHINE...]",
        summary,
        operands: isopod_command::Operands::AtLeast(0),
        run,
        ..DEFAULT
    }
}

const DEFAULT: Action = Command::DEFAULT;

//! Docker's `swarm`, `node`, `service`, `secret`, `config` and `stack` commands.
//!
//! They are clients of the Engine API, and work against isopod and dockerd alike. Specs stay JSON
//! values, so an update keeps the fields that this crate does not know.
//!
//! ```
//! assert!(isopod_swarm_cli::EXTENSION.all().any(|command| command.names[0] == "stack deploy"));
//! ```

mod api;
mod files;
mod node;
mod pretty;
mod service;
mod stack;
mod swarm;
mod tasks;

use isopod_cli_extension::Extension;
use isopod_command::Group;

/// The commands, for `isopod_cli::main`.
pub static EXTENSION: Extension = Extension {
    groups: &[
        Group { name: "config", summary: "Manage the configs of a swarm" },
        Group { name: "node", summary: "Manage the nodes of a swarm" },
        Group { name: "secret", summary: "Manage the secrets of a swarm" },
        Group { name: "service", summary: "Manage the services of a swarm" },
        Group { name: "stack", summary: "Manage the stacks of a swarm" },
        Group { name: "swarm", summary: "Create, join and manage a swarm" },
    ],
    commands: &[
        swarm::COMMANDS,
        node::COMMANDS,
        service::COMMANDS,
        files::COMMANDS,
        stack::COMMANDS,
    ],
};

#[cfg(test)]
mod tests {
    use isopod_command::{Program, Request};

    use super::EXTENSION;

    #[test]
    fn every_command_has_unique_flags_and_an_example_that_parses() {
        let commands = EXTENSION.all().map(|command| command.spec()).collect();
        let program = Program { commands, groups: EXTENSION.groups, ..Program::new("isopod", "") };
        for (position, command) in EXTENSION.all().enumerate() {
            let mut seen = std::collections::HashSet::new();
            for flag in command.flags.iter().flat_map(|table| table.iter()) {
                let is_new = seen.insert(flag.long.to_owned())
                    && flag.short.is_none_or(|short| seen.insert(short.to_string()));
                assert!(is_new, "{:?} repeats --{}", command.names, flag.long);
            }
            assert!(!command.examples.is_empty(), "{:?} has no example", command.names);
            for (line, _) in command.examples {
                match program.select(&Vec::from_iter(line.split(' ').map(str::to_owned))) {
                    Ok(Request::Command { index, .. }) => assert_eq!(index, position, "{line}"),
                    other => panic!("{line}: {other:?}"),
                }
            }
        }
    }
}

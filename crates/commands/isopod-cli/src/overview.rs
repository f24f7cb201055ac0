//! The whole program's commands and their order: what parsing, help and completion share.

use isopod_cli_extension::Extension;
use isopod_command::{Group, Part, Program};
use isopod_docker_cli::args;
use isopod_docker_cli::commands::{self, Command};

/// The groups.
const GROUPS: &[Group] = &[
    Group { name: "builder", summary: "Manage builds" },
    Group { name: "cert", summary: "Manage the TLS certificates of a remote engine" },
    Group { name: "compose", summary: "Manage compose projects" },
    Group { name: "container", summary: "Manage containers" },
    Group { name: "deploy", summary: "Let a server take deployments by git push" },
    Group { name: "env", summary: "Manage the variables and secrets of an application" },
    Group { name: "image", summary: "Manage images" },
    Group { name: "jobs", summary: "List and run the scheduled jobs of an application" },
    Group { name: "network", summary: "Manage networks" },
    Group { name: "plugin", summary: "Manage volume and log plugins" },
    Group { name: "proxy", summary: "Manage the reverse proxy that serves domains with HTTPS" },
    Group { name: "socket", summary: "Manage limited API sockets" },
    Group { name: "system", summary: "Manage the engine" },
    Group { name: "trash", summary: "Bring back data that was deleted or replaced" },
    Group { name: "volume", summary: "Manage volumes" },
];

/// Titles of the overview, and the commands under them; the rest is found in the groups.
const OVERVIEW: &[(&str, &[&str])] = &[
    ("Prepare a project", &["init"]),
    (
        "Run projects",
        &["up", "promote", "down", "apps", "releases", "rollback", "checkpoints", "fork", "watch"],
    ),
    ("Look back", &["timeline", "search-logs"]),
    ("Run containers", &["run", "exec", "ps", "logs", "stop", "rm"]),
    (
        "Containers",
        &[
            "attach", "commit", "cp", "create", "diff", "export", "inspect", "kill", "pause",
            "port", "rename", "restart", "start", "stats", "top", "unpause", "update", "wait",
        ],
    ),
    (
        "Images",
        &["build", "history", "images", "import", "load", "pull", "push", "rmi", "save", "tag"],
    ),
    (
        "Engine and registries",
        &["df", "doctor", "events", "info", "login", "logout", "prune", "version"],
    ),
    ("Shell integration", &["completion", "man"]),
];

const EXAMPLES: &[(&str, &str)] = &[
    ("run --rm debian:12 echo hello", "Run a command in a new container"),
    ("run -d --name web -p 8080:80 nginx", "Start a web server in the background"),
    ("up", "Build and start the compose project in the current directory"),
];

/// Describes the whole command line. Its commands are those of [`all`], then the extension's.
pub(crate) fn program(name: &str, parts: &'static [Part], extension: Extension) -> Program {
    let mut groups = [GROUPS, extension.groups].concat();
    groups.sort_by_key(|group| group.name);
    let program = Program {
        syntax: args::SYNTAX,
        global: crate::GLOBAL,
        commands: of(name).map(Command::spec).chain(extension.all().map(|it| it.spec())).collect(),
        groups: groups.leak(),

        sections: if name == "docker" { &OVERVIEW[1..] } else { OVERVIEW },
        parts,
        examples: EXAMPLES,
        usage_code: crate::WRONG_FLAGS,
        ..Program::new(name, "From ISO to pod in one binary")
    };
    program.with_builtins()
}

/// Returns the commands that the program has under a name. Docker's `init` is another command.
pub(crate) fn of(program: &str) -> impl Iterator<Item = &'static Command> {
    all().filter(move |command| program != "docker" || command.names != ["init"])
}

/// Returns docker's commands, and then those of applications.
pub(crate) fn all() -> impl Iterator<Item = &'static Command> {
    commands::all().chain(isopod_app_cli::COMMANDS.iter().copied())
}

#[cfg(test)]
mod tests {
    use super::*;
    use isopod_command::Request;
    use std::collections::HashSet;

    #[test]
    fn only_isopod_has_init() {
        let has_init = |program| of(program).any(|command| command.names.contains(&"init"));
        assert!(has_init("isopod"));
        assert!(!has_init("docker"));
    }

    #[test]
    fn names_and_flags_are_unique_and_described() {
        let mut names = HashSet::new();
        for command in all() {
            for name in command.names {
                assert!(names.insert(*name), "two commands are called {name}");
            }
            let name = command.names[0];
            assert!(!command.summary.is_empty(), "{name} has no summary");
            assert!(!command.examples.is_empty(), "{name} has no example");
            let mut flags = HashSet::new();
            for flag in command.flags.iter().flat_map(|flags| flags.iter()) {
                assert!(flags.insert(flag.long.to_owned()), "{name}: two flags --{}", flag.long);
                assert!(!flag.help.is_empty(), "{name}: --{} has no help", flag.long);
                if let Some(short) = flag.short {
                    assert!(flags.insert(short.to_string()), "{name}: two flags -{short}");
                }
            }
        }
    }

    #[test]
    fn the_overview_names_every_command_once() {
        let listed: Vec<&str> = OVERVIEW.iter().flat_map(|(_, names)| *names).copied().collect();
        for name in listed.iter().filter(|name| !["completion", "man"].contains(name)) {
            assert!(all().any(|it| it.names.contains(name)), "{name} is in the overview only");
        }
        for command in all() {
            let short = command.names.iter().filter(|name| !name.contains(' ')).count();
            let shown = command.names.iter().filter(|name| listed.contains(name)).count();
            assert!(short == 0 || shown == 1, "{:?} is shown {shown} times", command.names);
        }
    }

    #[test]
    fn examples_parse() {
        let program = program("isopod", &[], Extension::NONE);
        for (position, command) in all().enumerate() {
            for (line, _) in command.examples {
                let (first, _) = line.split_once(" | ").unwrap_or((line, ""));
                match program.select(&shell_words(first)) {
                    Ok(Request::Command { index, .. }) => assert_eq!(index, position, "{line}"),
                    other => panic!("{line}: {other:?}"),
                }
            }
        }
    }

    /// Enough of a shell for examples: blanks, and two kinds of quotes.
    fn shell_words(line: &str) -> Vec<String> {
        let mut words = vec![String::new()];
        let mut quote = None;
        for c in line.chars() {
            let word = words.last_mut().expect("never empty");
            match (quote, c) {
                (Some(open), c) if c == open => quote = None,
                (None, '\'' | '"') => quote = Some(c),
                (None, '<' | '>') => break,
                (None, ' ') if word.is_empty() => {}
                (None, ' ') => words.push(String::new()),
                (_, c) => word.push(c),
            }
        }
        words.retain(|word| !word.is_empty());
        words
    }
}

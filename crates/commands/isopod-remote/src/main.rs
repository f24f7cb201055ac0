//! The small client, which is installed under the name `isopod` on machines that run no containers.
//!
//! It sends files and intent to a server's API, over the user's own `ssh` or HTTPS, and prints events. A
//! command that the API does not carry runs on the server.

mod commands;
mod forward;
mod https;
mod login;
mod server;
mod up;

use std::io::Write;

use anyhow::{Context, Result, anyhow, ensure};
use isopod_app_commands::flags::{ENVIRONMENT, rewrite};
use isopod_app_commands::{environments, project};
use isopod_command::output::{is_broken_pipe, stderr, stdout};
use isopod_command::{Flag, Group, Parsed, Program, Request, boolean, text, version};

static GLOBAL: &[&[Flag]] = &[&[
    ENVIRONMENT,
    text(
        "host",
        'H',
        "Server, as ssh://USER@HOST or https://DOMAIN (default: the first in .isopod-servers)",
    ),
    boolean("version", 'v', "Print the version and quit"),
]];

const GROUPS: &[Group] = &[
    Group { name: "compose", summary: "Start, stop and scale services" },
    Group { name: "env", summary: "Store variables and passwords on the server" },
    Group { name: "jobs", summary: "List and run scheduled services" },
    Group { name: "trash", summary: "Bring back deleted or replaced data" },
];

/// The exit code for wrong flags, as in the full program.
const WRONG_FLAGS: i32 = 125;
const BROKEN_PIPE: i32 = 128 + 13;

fn main() {
    version::set(env!("ISOPOD_VERSION"), env!("ISOPOD_COMMIT"));
    let code = run().unwrap_or_else(|error| {
        if is_broken_pipe(error.as_ref()) {
            return BROKEN_PIPE;
        }
        let message = isopod_base::chain(error.as_ref()).to_string();
        if !message.is_empty() {
            // If standard error is closed, only the exit code is left.
            writeln!(stderr(), "{message}").ok();
        }
        1
    });
    std::process::exit(code);
}

fn run() -> Result<i32> {
    let words = std::env::args_os().skip(1).map(|word| word.into_string());
    let mut words: Vec<String> = words
        .collect::<Result<_, _>>()
        .map_err(|word| anyhow!("argument {word:?} is not UTF-8"))?;
    if let Some(environment) = environments::select(&mut words)? {
        environment.enter(&mut words, &environment.servers[0])?;
    }

    let program = program();
    let global = match program.parse_global(&words) {
        Ok(global) => global,
        Err(reply) => return Ok(reply.print()),
    };
    if global.on("version") {
        return Ok(writeln!(stdout(), "{}", version::line("isopod")).map(|()| 0)?);
    }

    let words = rewrite(&global.operands);
    if let Some(remote) = forward::find(&words).filter(|_| !login::is_own(&words)) {
        return remote.run(&global, words);
    }
    let (command, flags) = match program.select(&words) {
        Ok(Request::Command { index, flags }) => (commands::ALL[index], flags),
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => return Ok(reply.print()),
    };

    let host = named_host(&global, &flags)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("set up for talking to the server")?;
    let result = runtime.block_on((command.run)(host, flags));
    // On Windows a thread waits for the output of `ssh`, which ends with this process.
    runtime.shutdown_background();
    result
}

fn program() -> Program {
    let own = commands::ALL.iter().map(|command| command.spec());
    Program {
        global: GLOBAL,
        commands: own.chain(forward::ALL.iter().map(forward::Remote::spec)).collect(),
        groups: GROUPS,
        sections: &[
            (
                "Deploy",
                &[
                    "init",
                    "up",
                    "promote",
                    "releases",
                    "rollback",
                    "checkpoints",
                    "fork",
                    "down",
                    "deploy",
                ],
            ),
            ("Look", &["apps", "status", "ps", "logs", "exec", "explain", "dashboard"]),
            ("Look back", &["timeline", "search-logs"]),
            ("Keep the site", &["site", "backup", "restore", "proxy", "cluster"]),
        ],
        examples: &[
            ("up --host ssh://me@server", "Deploy the project in this directory"),
            ("logs -f web", "Follow a service on the server in .isopod-servers"),
        ],
        usage_code: WRONG_FLAGS,
        ..Program::new("isopod", "Run an application on a server that has isopod")
    }
}

/// Returns the `--host` before or after a command, or else `$ISOPOD_HOST`.
fn named_host(global: &Parsed, flags: &Parsed) -> Result<Option<String>> {
    let (before, after) = (global.get("host"), flags.get("host"));
    let is_conflict = before.zip(after).is_some_and(|(one, other)| one != other);
    ensure!(!is_conflict, "conflicting options: --host is given before and after the command");
    let variable = || std::env::var("ISOPOD_HOST").ok().filter(|host| !host.is_empty());
    let host = before.or(after).map(str::to_owned).or_else(variable);

    // A file in some folder must not choose the machine for these. In the full program, `compose`
    // acts on the developer's own copy, and the others may replace a machine's data.
    let command = global.operands.first().map_or("", String::as_str);
    let must_be_named = matches!(command, "compose" | "restore" | "cluster");
    ensure!(host.is_some() || !must_be_named, "`{command}` must name its machine: add --host");
    Ok(host)
}

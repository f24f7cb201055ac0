//! `isopod site`, and `--host` for the commands that must run on a server.
//!
//! ```
//! assert_eq!(isopod_site_cli::main(vec!["site".into(), "--help".into()]), 0);
//! ```

mod access;
mod alerts;
mod audit;
mod backups;
mod forward;
mod git;
mod people;
mod route;
mod server;
mod servers;
mod show;
mod upgrade;

use std::ffi::OsString;
use std::io::Write;

use anyhow::Result;
use isopod_command::output::{sanitize, stderr, stdout};
use isopod_command::{Command, Group, Program, Request};

pub use forward::forward;
use server::Site;

/// A subcommand of `isopod site`.
type Action = Command<Site, Result<()>>;

const GROUPS: &[Group] = &[
    Group { name: "alerts", summary: "Manage the channels that get alerts and pings" },
    Group { name: "backups", summary: "Set up the backups of all servers" },
    Group { name: "git", summary: "Deploy from GitHub, GitLab, Gitea or Forgejo" },
    Group { name: "keys", summary: "List the limited SSH keys" },
    Group { name: "people", summary: "Invite people, and give them roles" },
    Group { name: "provider", summary: "Let people sign in through OpenID Connect" },
    Group { name: "tokens", summary: "Manage the tokens for the API over HTTPS" },
];

/// Runs `isopod site`, and returns the exit code. The first argument is the command's name.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let commands = [
        &show::SHOW,
        &backups::SET,
        &backups::EXPORT,
        &backups::RECOVER,
        &backups::TAKE_OVER,
        &alerts::ADD,
        &alerts::REMOVE,
        &alerts::TEST,
        &access::EXPOSE,
        &access::ADD,
        &access::LIST,
        &access::REMOVE,
        &people::ADD,
        &people::SET,
        &people::INVITE,
        &people::LIST,
        &people::REMOVE,
        &people::KEYS,
        &people::SET_PROVIDER,
        &people::REMOVE_PROVIDER,
        &audit::AUDIT,
        &git::LINK,
        &git::DEPLOY,
        &git::LIST,
        &git::UNLINK,
        &upgrade::UPGRADE,
    ];
    let program = Program {
        commands: commands.iter().map(|command| command.spec()).collect(),
        groups: GROUPS,
        ..Program::new("isopod site", "Set up, recover and upgrade a server or a cluster")
    };
    let Some(words) = words(&arguments) else {
        return fail(&anyhow::anyhow!("an argument is not valid UTF-8"));
    };

    let result = match program.select(&words) {
        Ok(Request::Command { index, flags }) => {
            Site::from_flags(&flags).and_then(|site| (commands[index].run)(site, flags))
        }
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => return reply.print(),
    };
    result.map_or_else(|error| fail(&error), |()| 0)
}

/// Returns the arguments after the first, if all are valid UTF-8.
fn words(arguments: &[OsString]) -> Option<Vec<String>> {
    arguments.iter().skip(1).map(|word| word.to_str().map(str::to_owned)).collect()
}

/// Prints a line to standard output, without control characters.
fn say(line: impl AsRef<str>) -> Result<()> {
    Ok(writeln!(stdout(), "{}", sanitize(line.as_ref()))?)
}

/// Prints an error, and returns the exit code for it.
fn fail(error: &anyhow::Error) -> i32 {
    // If standard error is closed, only the exit code is left.
    writeln!(stderr(), "isopod: {}", isopod_base::chain(error.as_ref())).ok();
    1
}

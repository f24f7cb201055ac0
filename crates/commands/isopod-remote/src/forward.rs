//! The commands that the API does not carry. The server's own isopod runs them, with their help, so a
//! path among their arguments is one on the server.

use std::io::{IsTerminal, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::process::Stdio;

use anyhow::{Context, Result, bail};
use isopod_app_commands::Description;
use isopod_app_commands::flags::PROJECT_WITH_SHORT_FORMS;
use isopod_base::ssh::{self, NOT_FOUND_CODE, Session};
use isopod_command::output::stderr;
use isopod_command::{Dialect, Flag, Operands, Parsed, Spec, Syntax, text};

use crate::project::select;
use crate::server::{NO_SSH, Server};

/// The flags of `exec` and `run` whose value may be the next word.
const VALUE_FLAGS: [&str; 10] = [
    "-e",
    "--env",
    "-u",
    "--user",
    "-w",
    "--workdir",
    "--index",
    "--entrypoint",
    "--name",
    "--namespace",
];
static PORT: &[Flag] = &[text("port", 'p', ""), text("host", 'H', "")];

/// A command of the server's.
pub(crate) struct Remote {
    names: &'static [&'static str],
    summary: &'static str,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A command of `compose`, which gets the application's name in place of the files.
    Project,
    /// The same, with a container's command after its first operand.
    Container,
    /// It chooses its engine and its privileges itself.
    Account,
    /// Like `Account`, with its port forwarded.
    Dashboard,
    /// It needs root.
    Root,
}

pub(crate) static ALL: &[Remote] = &[
    remote(&["compose ps", "ps"], "List the containers of services", Kind::Project),
    remote(&["compose logs", "logs"], "Print the output of services", Kind::Project),
    remote(&["compose exec", "exec"], "Run a command in a service's container", Kind::Container),
    remote(&["compose run"], "Run a command in a new container of a service", Kind::Container),
    remote(&["status"], "Show what runs, and what is wrong", Kind::Account),
    remote(&["explain"], "Learn why something fails", Kind::Account),
    remote(&["dashboard"], "Show the server in a browser", Kind::Dashboard),
    remote(&["deploy"], "Take deployments by git push and from CI", Kind::Account),
    remote(&["backup"], "Save the server's applications", Kind::Account),
    remote(&["restore"], "Bring them back from a backup", Kind::Account),
    remote(&["site"], "Set up backups and alerts, and recover", Kind::Root),
    remote(&["proxy"], "Show domains and certificates, and set up the proxy", Kind::Root),
    remote(&["cluster"], "Grow to several machines", Kind::Root),
];

const fn remote(names: &'static [&'static str], summary: &'static str, kind: Kind) -> Remote {
    Remote { names, summary, kind }
}

/// Returns the command that `words` begin with.
pub(crate) fn find(words: &[String]) -> Option<&'static Remote> {
    ALL.iter().find(|remote| remote.name_length(words).is_some())
}

impl Remote {
    /// Describes it for the overview.
    pub(crate) fn spec(&self) -> Spec {
        let Self { names, summary, .. } = *self;
        let details = "It runs on the server, whose isopod prints its flags for --help.";
        Description {
            names,
            summary,
            details,
            operands: Operands::AtLeast(0),
            ..Description::DEFAULT
        }
        .spec()
    }

    /// Runs the command line, and returns its exit code. `global` has the flags before the command.
    pub(crate) fn run(&self, global: &Parsed, mut words: Vec<String>) -> Result<i32> {
        let mut arguments = words.split_off(self.name_length(&words).unwrap_or_default());
        let own = self.take_own_flags(&mut arguments)?;
        let server = Server::find(crate::named_host(global, &own)?, &own)?;

        // A terminal lets the command ask questions, but would garble output that is redirected.
        let is_interactive = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        let mut session = if is_interactive { Session::Terminal } else { Session::Pipes };
        let mut line = Vec::from_iter(self.names[0].split(' ').map(str::to_owned));
        match self.kind {
            Kind::Project | Kind::Container => {
                if !own.given("project-name") {
                    isopod_app_commands::environments::refuse_guess()?;
                }
                line.push(format!("--project-name={}", select(&own, &[])?.name))
            }
            Kind::Dashboard => {
                let port = free_port(&own)?;
                line.push(format!("--port={port}"));
                isopod_app_client::links::redirect_to(port);
                session = Session::Tunnel(port);
            }
            Kind::Account | Kind::Root => writeln!(stderr(), "On {}:", server.0)?,
        }
        line.extend(arguments);

        let is_plain = |word: &String| {
            word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:=".contains(&byte))
        };
        let (options, script) = match self.kind {
            // A limited key may run these too, but no shell code.
            Kind::Project if line.iter().all(|word| is_plain(word) && !word.is_empty()) => {
                (vec!["-T".to_owned()], format!("isopod {}", line.join(" ")))
            }
            Kind::Root => session.invocation(&ssh::as_root("isopod"), &line),
            _ => session.invocation(&ssh::as_account(&server.0), &line),
        };
        let mut command =
            server.ssh(&Vec::from_iter(options.iter().map(String::as_str)), &script)?;
        // The others read no input, and ssh would use up that of a script's loop.
        let reads_input = self.kind == Kind::Container || matches!(self.names, ["deploy" | "site"]);
        if (!is_interactive && !reads_input) || self.kind == Kind::Project {
            command.stdin(Stdio::null());
        }

        match command.status().context(NO_SSH)?.code() {
            // A container's command has that code for its own reasons.
            Some(NOT_FOUND_CODE) if self.kind != Kind::Container => {
                bail!("{} has no isopod: install its package there", server.0)
            }
            code => Ok(code.unwrap_or(1)),
        }
    }

    fn name_length(&self, words: &[String]) -> Option<usize> {
        let mut lengths = self.names.iter().map(|name| (name, name.split(' ').count()));
        let found = lengths.find(|(name, length)| name.split(' ').eq(words.iter().take(*length)));
        found.map(|(_, length)| length)
    }

    /// Removes the flags that mean something on this machine, and parses them.
    fn take_own_flags(&self, arguments: &mut Vec<String>) -> Result<Parsed> {
        let (table, names): (_, &[&str]) = match self.kind {
            // In `compose logs`, -f follows, and in `compose run`, -p publishes.
            Kind::Project | Kind::Container if self.names == ["compose run"] => (
                PROJECT_WITH_SHORT_FORMS,
                &["-H", "--host", "--project-name", "--project-directory", "--file", "--env-file"],
            ),
            Kind::Project | Kind::Container => (
                PROJECT_WITH_SHORT_FORMS,
                &[
                    "-H",
                    "--host",
                    "-p",
                    "--project-name",
                    "--project-directory",
                    "--file",
                    "--env-file",
                ],
            ),
            Kind::Dashboard => (PORT, &["-H", "--host", "-p", "--port"]),
            Kind::Account | Kind::Root => (PORT, &["-H", "--host"]),
        };

        let mut own = Vec::new();
        let mut rest = std::mem::take(arguments).into_iter();
        while let Some(word) = rest.next() {
            let is_named = |name: &&str| word.split('=').next() == Some(name);
            let has_separate_value = !word.contains('=');
            if names.iter().any(is_named) {
                own.push(word);
                own.extend(rest.by_ref().take(has_separate_value.into()));
            } else if word == "--" || (self.kind == Kind::Container && !word.starts_with('-')) {
                arguments.extend([word].into_iter().chain(rest.by_ref()));
            } else {
                let has_value =
                    self.kind == Kind::Container && VALUE_FLAGS.contains(&word.as_str());
                arguments.extend([word].into_iter().chain(rest.by_ref().take(has_value.into())));
            }
        }

        let parsed = isopod_command::parse(Syntax::new(Dialect::Pflag), &[table], &own, true);
        parsed
            .ok()
            .with_context(|| format!("{} needs a value", own.last().map_or("", String::as_str)))
    }
}

/// Returns the port for both ends of the dashboard's tunnel, so that the link which the server prints
/// works here. The listener is closed before `ssh` binds it.
fn free_port(flags: &Parsed) -> Result<u16> {
    let port = flags.get("port").map_or(Ok(0), str::parse).context("invalid --port")?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    Ok(listener.with_context(|| format!("cannot listen on port {port}"))?.local_addr()?.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machines_flags_are_kept_from_the_server() {
        for (line, host, project, sent) in [
            ("logs -f -p shop web --host ssh://a", Some("ssh://a"), Some("shop"), "-f web"),
            (
                "exec -u root -H ssh://a db psql --host db -p 5432",
                Some("ssh://a"),
                None,
                "-u root db psql --host db -p 5432",
            ),
            ("compose run --project-name=shop -p 80:80 web", None, Some("shop"), "-p 80:80 web"),
            (
                "restore --host=ssh://a -p shop -- --host",
                Some("ssh://a"),
                None,
                "-p shop -- --host",
            ),
        ] {
            let mut words = Vec::from_iter(line.split(' ').map(str::to_owned));
            let remote = find(&words).unwrap();
            let mut arguments = words.split_off(remote.name_length(&words).unwrap());
            let own = remote.take_own_flags(&mut arguments).unwrap();

            assert_eq!((own.get("host"), own.get("project-name")), (host, project), "{line}");
            assert_eq!(arguments.join(" "), sent, "{line}");
        }
    }
}

//! A project's environments, and the flag that chooses one.
//!
//! An environment is an ordinary application on a server. `--environment` only stands for the flags that
//! name those two and its files, so each program replaces it before it parses a command line.

mod file;
mod operands;
#[cfg(test)]
mod tests;

use std::io::Write;

use anyhow::{Context, Result, ensure};
use isopod_command::output::stderr;

pub use self::file::Environment;
pub(crate) use self::file::{find, refuse_any};
use crate::servers::{self, FILE_NAME, project_directory};

/// The flags whose value may be the next word, where they stand before a command or before the service
/// of `exec` and `run`.
const VALUE_FLAGS: &str = "-c -e -E -f -H -l -p -u -v -w --ansi --cap-add --cap-drop --config --context \
    --entrypoint --env --env-file --env-from-file --environment --file --host --index --label --log-level \
    --name --namespace --parallel --profile --progress --project-directory --project-name --publish --pull \
    --tlscacert --tlscert --tlskey --user --volume --workdir";

/// The part of an environment that a command is about.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Subject {
    /// The application, with its files.
    Project,
    /// The same, for a command that the full program otherwise takes as Docker's.
    Shorthand,
    /// The application in a backup.
    Backup,
    /// The whole server.
    Server,
}

/// A command line, which no parser has seen yet.
struct Line<'a> {
    words: &'a mut Vec<String>,
    subject: Subject,
}

/// Takes `--environment` out of the words after `isopod`, and returns the environment. The caller then
/// chooses one of its servers, and calls [`Environment::enter`].
///
/// # Errors
/// The project has no such environment, or the command would reach a server without naming one.
pub fn select(words: &mut Vec<String>) -> Result<Option<Environment>> {
    let Some(mut line) = Line::of(words) else { return Ok(None) };
    let names = line.take_environments()?;
    if line.has(&["--help", "-h"]) {
        return Ok(None);
    }

    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let Some(name) = names.first() else {
        if line.subject == Subject::Project
            && line.names_engine(variable)
            && line.project().is_none()
        {
            refuse_guess()?;
        }
        return Ok(None);
    };
    ensure!(names.iter().all(|it| it == name), "a command acts on one environment: name only one");

    let (files, operands) = (line.values(&["--file", "-f", "--project-directory"]), line.flags());
    let outside = servers::find_outside(&project_directory(), &files, operands);
    if let Some(path) = outside.filter(|_| line.subject == Subject::Project && !line.is_container())
    {
        anyhow::bail!("the environments are this directory's, but {path} lies outside it");
    }

    let mut environment = find(name)?;
    operands::check(&line, &environment, &project_directory())?;
    let host = variable("ISOPOD_HOST").filter(|host| !is_local(host));
    if let Some(host) = host.filter(|_| !line.has(&["--host", "-H"])) {
        // It may be left over from work on another environment.
        ensure!(
            !host.starts_with("https://"),
            "$ISOPOD_HOST is a domain, which {FILE_NAME} cannot confirm as {name}'s: pass it as --host"
        );
        environment.check_host(&host).context("$ISOPOD_HOST is set")?;
        environment.servers = vec![host];
    }
    Ok(Some(environment))
}

fn is_local(host: &str) -> bool {
    host.starts_with("unix://") || host.starts_with('/')
}

/// Fails if the project has environments. Its name alone would stand for production.
pub fn refuse_guess() -> Result<()> {
    // A directory may be closed to this account, as after `sudo -u`, and is then no project's.
    let path = project_directory().join(FILE_NAME);
    if path.symlink_metadata().is_err() {
        return Ok(());
    }
    refuse_any(&isopod_base::text::read(&path).with_context(|| format!("cannot read {FILE_NAME}"))?)
}

impl Environment {
    /// Adds the flags that lead to this environment on `server`, and says so. A `--host` may name one of
    /// its servers in another way, as CI needs for an account of its own.
    pub fn enter(&self, words: &mut Vec<String>, server: &str) -> Result<()> {
        let note = self.rewrite(words, server)?;
        Ok(writeln!(stderr(), "Environment {}: {note}", self.name)?)
    }

    fn rewrite(&self, words: &mut Vec<String>, server: &str) -> Result<String> {
        let mut line = Line::of(words).context("this command takes no environment")?;
        let mut named_hosts = line.values(&["--host", "-H"]);
        named_hosts.iter().try_for_each(|host| self.check_host(host))?;
        let named_host = named_hosts.pop();
        let mut added = Vec::from_iter(named_host.is_none().then(|| format!("--host={server}")));
        let server = named_host.as_deref().unwrap_or(server);

        if line.subject == Subject::Server {
            line.append(added);
            return Ok(format!("the whole server {server}"));
        }
        let mut application = self.application()?;
        if line.subject == Subject::Backup {
            // Each of these adds to the selection, and none narrows it.
            ensure!(
                !line.has(&["--project", "--volume", "--claim", "--namespace", "-n", "-yn"]),
                "an environment is restored as a whole: for --project, --volume, --namespace or --claim, \
                 give --host in place of --environment"
            );
            added.push(format!("--project={application}"));
            line.append(added);
            return Ok(format!("{application} on {server}"));
        }

        match line.project() {
            Some(named) => {
                let is_own = isopod_app::parent_of(&named).unwrap_or(&named) == application;
                ensure!(is_own, "{} is the application {application}, and not {named}", self.name);
                application = named;
            }
            None => added.push(format!("--project-name={application}")),
        }
        added.extend(self.files.iter().map(|path| format!("--file={path}")));
        added.extend(self.env_files.iter().map(|path| format!("--env-file={path}")));
        if line.word(0) == "promote" {
            added.push(format!("--to={}", self.name));
        }
        line.prepend(added);
        Ok(format!("{application} on {server}"))
    }
}

impl<'a> Line<'a> {
    /// Returns `None` for a command that has nothing to do with environments.
    fn of(words: &'a mut Vec<String>) -> Option<Self> {
        let line = Self { words, subject: Subject::Server };
        let subject = match (line.word(0), line.word(1)) {
            ("compose", "ls" | "version") => Subject::Server,
            (
                "checkpoints" | "compose" | "down" | "env" | "fork" | "jobs" | "move" | "promote"
                | "releases" | "rollback" | "search-logs" | "timeline" | "up" | "watch",
                _,
            ) => Subject::Project,
            ("exec" | "logs" | "ps", _) => Subject::Shorthand,
            ("restore", _) => Subject::Backup,
            (
                "apps" | "backup" | "dashboard" | "deploy" | "explain" | "proxy" | "site"
                | "status" | "trash",
                _,
            ) => Subject::Server,
            _ => return None,
        };
        Some(Self { subject, ..line })
    }

    /// Returns the position of the word with this number among those that are no flags and no values.
    fn position(&self, number: usize) -> Option<usize> {
        let mut is_value = false;
        let mut plain = (0..self.words.len()).filter(|index| {
            let word = &self.words[*index];
            let takes_value = !is_value && VALUE_FLAGS.split(' ').any(|flag| flag == word);
            !std::mem::replace(&mut is_value, takes_value) && !word.starts_with('-')
        });
        plain.nth(number)
    }

    fn word(&self, number: usize) -> &str {
        self.position(number).map_or("", |index| &self.words[index])
    }

    /// Reports whether the words after the first operand are a container's command.
    fn is_container(&self) -> bool {
        matches!((self.word(0), self.word(1)), ("exec", _) | ("compose", "exec" | "run"))
    }

    /// Returns the words among which flags can stand.
    fn flags(&self) -> &[String] {
        let service = self.position(if self.word(0) == "exec" { 1 } else { 2 });
        let dashes = self.words.iter().position(|word| word == "--");
        let ends = service.filter(|_| self.is_container()).into_iter().chain(dashes);
        &self.words[..ends.min().unwrap_or(self.words.len())]
    }

    fn has(&self, names: &[&str]) -> bool {
        self.flags().iter().any(|word| names.iter().any(|name| rest_after(word, name).is_some()))
    }

    fn values(&self, names: &[&str]) -> Vec<String> {
        values_in(self.flags(), names)
    }

    /// Returns the value of `--project-name`. After `compose run`, `-p` publishes a port.
    fn project(&self) -> Option<String> {
        let before_run =
            self.position(1).filter(|_| self.word(0) == "compose" && self.word(1) == "run");
        let flags = self.flags();
        // The switches of `up` and `down` may stand before it in one word.
        let spellings = ["-p", "-dp", "-vp", "-Vp", "-wp", "-yp"];
        let short =
            values_in(&flags[..before_run.unwrap_or(flags.len()).min(flags.len())], &spellings);
        self.values(&["--project-name"]).into_iter().chain(short).next_back()
    }

    /// Reports whether the flags or the variables may lead to another machine.
    fn names_engine(&self, variable: impl Fn(&str) -> Option<String>) -> bool {
        let is_remote = |name| variable(name).is_some_and(|host| !is_local(&host));
        self.has(&["--host", "-H", "--context", "--kubeconfig"])
            || ["ISOPOD_HOST", "DOCKER_HOST"].into_iter().any(is_remote)
            || variable("DOCKER_CONTEXT").is_some_and(|name| name != "default")
            || self.has(&["--cluster"]) && variable("KUBECONFIG").is_some()
    }

    /// Removes the flag in each of its spellings, and returns its values.
    fn take_environments(&mut self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        let mut index = 0;
        while let Some(word) = self.flags().get(index) {
            // Docker's `compose config` has a switch with the long name.
            let is_after_config = self.word(1) == "config" && self.position(1) < Some(index);
            let spellings: &[&str] = match self.word(0) {
                "compose" if is_after_config => &["-E"],
                "promote" => &["--environment", "-E", "--to"],
                _ => &["--environment", "-E"],
            };
            let Some(rest) = spellings.iter().find_map(|name| rest_after(word, name)) else {
                index += 1;
                continue;
            };

            let length = if rest.is_empty() { 2 } else { 1 };
            let taken = self.words.get(index..index + length).unwrap_or_default();
            let name = values_in(taken, spellings).pop().filter(|name| !name.is_empty());
            names.push(name.with_context(|| format!("{word} needs the name of an environment"))?);
            self.words.drain(index..index + length);
        }
        Ok(names)
    }

    /// Adds flags after the user's.
    fn append(&mut self, added: Vec<String>) {
        let end = self.flags().len();
        self.words.splice(end..end, added);
    }

    /// Adds flags before the user's, whose files then override these.
    fn prepend(&mut self, added: Vec<String>) {
        if let Some(index) = self.position(0).filter(|_| self.subject == Subject::Shorthand) {
            self.words.insert(index, "compose".to_owned());
        }
        let last_name = self.position(matches!(self.word(0), "env" | "jobs").into());
        let start = last_name.map_or(self.words.len(), |index| index + 1);
        self.words.splice(start..start, added);
    }
}

/// Returns what follows a flag's name in a word, if the word is that flag.
fn rest_after<'a>(word: &'a str, name: &str) -> Option<&'a str> {
    let is_short = !name.starts_with("--");
    word.strip_prefix(name).filter(|rest| is_short || rest.is_empty() || rest.starts_with('='))
}

fn values_in(words: &[String], names: &[&str]) -> Vec<String> {
    let value = |(index, word): (usize, &String)| match names
        .iter()
        .find_map(|name| rest_after(word, name))?
    {
        "" => words.get(index + 1).cloned(),
        attached => Some(attached.strip_prefix('=').unwrap_or(attached).to_owned()),
    };
    words.iter().enumerate().filter_map(value).collect()
}

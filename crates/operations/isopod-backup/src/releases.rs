//! `isopod backup for-release`, which an engine's release worker or a server runs for `up --backup`
//! and `rollback --data`. `crates/operations/DESIGN.md` has the protocol.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_service::data::UNCHANGED_CODE;
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_environment_file::{Content, Entry};

use crate::engine::{Engine, WORKER_ENDPOINT};
use crate::manifest::Scope;
use crate::output::say;
use crate::restore::rollback::{self, Failure};
use crate::settings::{Settings, config_directory, variable};
use crate::state::State;
use crate::{report, save};

pub(crate) const COMMAND: &str = "for-release";

/// Runs `save PROJECT`, `plan PROJECT BACKUP` or `restore PROJECT BACKUP`. Returns the exit code.
/// A server puts `cluster DATA-DIR NAMESPACE` first.
pub(crate) fn main(words: &[String]) -> i32 {
    match run(words) {
        Ok(()) => 0,
        Err(Failure::Unchanged(error)) => report(&error, UNCHANGED_CODE),
        Err(Failure::Unfinished(error)) => report(&error, 1),
    }
}

fn run(words: &[String]) -> Result<(), Failure> {
    let (data_dir, namespace, request) = match words {
        [first, data_dir, namespace, rest @ ..] if first == "cluster" => {
            (Some(data_dir), Some(namespace), rest)
        }
        _ => (None, None, words),
    };
    let scope = |project: &str| Scope {
        project: project.to_owned(),
        namespace: namespace.cloned(),
        ..Scope::default()
    };
    let (settings, engine) = prepare(words, data_dir).map_err(Failure::Unchanged)?;
    std::thread::spawn(end_with_worker);
    let lock = || State::wait_for_turn(settings.retry_lock).map_err(Failure::Unchanged);

    match &Vec::from_iter(request.iter().map(String::as_str))[..] {
        ["save", project] => {
            let id = save::before_release::run(&settings, &lock()?, &engine, &scope(project));
            id.map(say).map_err(Failure::Unchanged)
        }
        ["plan", project, id] => rollback::run(&settings, None, &engine, &scope(project), id),
        ["restore", project, id] => {
            rollback::run(&settings, Some(&lock()?), &engine, &scope(project), id)
        }
        _ => Err(Failure::Unchanged(anyhow::anyhow!("{COMMAND} is internal to `isopod up`"))),
    }
}

/// Exits once the worker has ended, which closes the standard input. The next worker repeats the
/// step, so a restore that went on could replace data on which containers already run.
fn end_with_worker() {
    // A read error means the same as end-of-file: the worker is gone.
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).ok();
    std::process::exit(1);
}

fn prepare(words: &[String], data_dir: Option<&String>) -> Result<(Settings, Engine)> {
    let Some(data_dir) = data_dir else {
        let engine = workers_engine()?;
        return Ok((load_settings(words)?, engine));
    };
    let mut settings = load_settings(words)?;
    settings.data_dir = Some(data_dir.into());
    let engine = Engine::connect(&settings)?;
    Ok((settings, engine))
}

fn workers_engine() -> Result<Engine> {
    let engine = Engine::at(Endpoint::parse(WORKER_ENDPOINT, PLAIN_PORT)?, false)?;
    // The worker lives in the engine's user namespace, where files have other owners than a backup
    // records, and the user's settings are not found.
    ensure!(
        !engine.info()?.security_options.iter().any(|option| option.contains("rootless")),
        "a rootless engine cannot do this: run `isopod backup` before `up`, and `isopod restore \
         --project` to return"
    );
    Ok(engine)
}

/// Loads the settings of the timer's backups. That may replace this process: see [`adopt_environment`].
fn load_settings(words: &[String]) -> Result<Settings> {
    adopt_environment(words)?;
    Settings::of_server(Default::default())
}

/// Starts this command again with the variables of `backup.env`, which the timer's backups have.
/// Returns only if they are set already, or on an error.
fn adopt_environment(words: &[String]) -> Result<()> {
    let path = config_directory().join("backup.env");
    let text = match isopod_base::text::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        text => text.map_err(anyhow::Error::from),
    };
    let variables = text.and_then(|text| parse_variables(&text));
    let mut variables = variables.with_context(|| format!("cannot read {}", path.display()))?;

    // The engine's unit sets no HOME, where the AWS files are.
    if variable("HOME").is_none()
        && let Some(home) = std::env::home_dir()
        && let Ok(home) = home.into_os_string().into_string()
    {
        variables.entry("HOME".to_owned()).or_insert(home);
    }
    if variables.iter().all(|(name, value)| std::env::var(name).as_ref() == Ok(value)) {
        return Ok(());
    }

    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod").args(["backup", COMMAND]).args(words).envs(variables);
    Err(command.exec()).context("cannot start again with the variables of backup.env")
}

/// Returns the variables that systemd gives the timer's backups. A line that systemd would skip is
/// refused, since it was probably meant to set a credential.
fn parse_variables(text: &str) -> Result<BTreeMap<String, String>> {
    let mut variables = BTreeMap::new();
    for Entry { line, content, .. } in isopod_environment_file::parse(text.as_bytes())? {
        match content {
            Content::Comment => {}
            Content::Assignment { name, value } if is_name(&name) && !value.contains('\0') => {
                variables.insert(name, value);
            }
            // The line is not quoted, because it may hold a secret.
            Content::Assignment { .. } | Content::Stray => {
                bail!("line {line}: expected NAME=VALUE")
            }
        }
    }
    Ok(variables)
}

fn is_name(name: &str) -> bool {
    let is_word = name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    is_word && !name.starts_with(|it: char| it.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables() {
        for (text, expected) in [
            ("# note\n\n;A=0\n A = b c=d ", Ok("b c=d")),
            ("A=1\nA=", Ok("")),
            (r#"A='x\"$y'"#, Ok(r#"x\"$y"#)),
            (r#"A=" it's ""#, Ok(" it's ")),
            ("B=1\nexport A=1", Err("line 2")),
            ("1A=x", Err("line 1")),
            ("B='1\n2'\nA", Err("line 3")),
            (r#"A=it's\ "x""#, Ok(r#"it's "x""#)),
            ("A=\"two\nlines\"", Ok("two\nlines")),
        ] {
            match (parse_variables(text), expected) {
                (Ok(variables), Ok(value)) => assert_eq!(variables["A"], value),
                (Err(error), Err(start)) => {
                    assert!(error.to_string().starts_with(start), "{error}")
                }
                (result, _) => panic!("{text}: {result:?}"),
            }
        }
    }
}

//! `podman`: the engine's command line, with the additions that scripts and Quadlet files use.

mod cgroup;
mod pull;
mod secrets;

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, Parsed};
use rustix::process::{Resource, getrlimit};

use self::pull::Retry;
use self::secrets::{Delivery, Secrets};
use crate::host::{Host, ROOT_FLAGS};
use crate::timer::local_zone;
use crate::workloads::State;
use crate::{Action, Exit};

const DOCKER: &str = "/usr/bin/docker";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const START_TIMEOUT: Duration = Duration::from_secs(600);
/// podman's exit status for a failure of its own.
const PODMAN_FAILURE: i32 = 125;
/// The long flags of `run` that take no value. They are needed to find the image among the words.
const SWITCHES: [&str; 16] = [
    "detach",
    "disable-content-trust",
    "help",
    "init",
    "interactive",
    "no-healthcheck",
    "oom-kill-disable",
    "privileged",
    "publish-all",
    "quiet",
    "read-only",
    "replace",
    "rm",
    "sig-proxy",
    "tty",
    "use-api-socket",
];
const SHORT_SWITCHES: &str = "Pdiqt";

pub(crate) static PODMAN: Action = Action {
    names: &["podman"],
    usage: "[OPTIONS] -- COMMAND [ARGUMENT]...",
    summary: "Run a podman command on the engine (the host's podman runs this)",
    details: "It runs docker, and adds: secret create, exists, ls and rm; container, image, network and volume\nexists; create --ignore; run --secret, --replace, --tz and --ulimit=host; --retry and\n--retry-delay for run and pull; update --cgroup-conf=FILE=VALUE; and wait --condition=running or healthy.",
    examples: &[("podman secret create db password.txt", "Store a secret")],
    flags: &[ROOT_FLAGS],
    operands: Operands::AtLeast(0),
    operand_ends_flags: true,
    run: |(), flags| run(&flags),
    ..Action::DEFAULT
};

fn run(flags: &Parsed) -> Result<()> {
    let host = Host::new(flags);
    let words: Vec<&str> = flags.operands.iter().map(String::as_str).collect();
    let mut command = docker(&host)?;
    match words[..] {
        ["secret", ref rest @ ..] => return Secrets::new(&host).command(rest),
        [kind @ ("container" | "image" | "network" | "volume"), "exists", name] => {
            return if exists(&host, kind, name)? { Ok(()) } else { Err(Exit(1).into()) };
        }
        // The name is the last word, unless `--ignore` follows it.
        [kind @ ("network" | "volume"), "create", .., name, "--ignore"]
        | [kind @ ("network" | "volume"), "create", .., name]
            if words.contains(&"--ignore") =>
        {
            if exists(&host, kind, name)? {
                return Ok(());
            }
            command.args(words.iter().filter(|word| **word != "--ignore"));
        }
        ["wait", "--condition=healthy", name] | ["wait", "--condition", "healthy", name] => {
            return await_health(&host, name);
        }
        ["wait", "--condition=running", name] | ["wait", "--condition", "running", name] => {
            return await_start(&host, name);
        }
        ["update", ref flags @ .., name]
            if flags.iter().any(|flag| flag.starts_with(cgroup::FLAG)) =>
        {
            return cgroup::configure(&host, name, flags);
        }
        ["pull", ref rest @ ..] if rest.iter().any(|word| word.starts_with("--retry")) => {
            let (mut flags, operands) = split_flags(rest)?;
            let (Some(retry), [image]) = (Retry::take(&mut flags)?, operands) else {
                bail!("pull needs its flags first, and then one image");
            };
            return retry.pull(&host, &flags, image);
        }
        [verb @ ("run" | "create"), ref rest @ ..]
        | ["container", verb @ ("run" | "create"), ref rest @ ..] => {
            add_run_arguments(&host, command.arg(verb), rest)?;
        }
        _ => {
            command.args(&words);
        }
    }
    Err(command.exec()).context("cannot run docker")
}

fn docker(host: &Host) -> Result<Command> {
    // The link is not followed, because its name selects the command line.
    Ok(Command::new(host.root.join(DOCKER)?))
}

fn exists(host: &Host, kind: &str, name: &str) -> Result<bool> {
    let mut inspect = docker(host)?;
    inspect.args([kind, "inspect", "--", name]).stdout(Stdio::null()).stderr(Stdio::null());
    if inspect.status()?.success() {
        return Ok(true);
    }
    // An engine that does not answer must not pass for one without the object.
    let answers = docker(host)?.arg("version").stdout(Stdio::null()).status()?.success();
    if answers { Ok(false) } else { Err(Exit(PODMAN_FAILURE).into()) }
}

/// Returns a container's state, or `None` if it does not exist or the engine does not answer.
/// Callers treat both as a container that does not run yet.
fn state(host: &Host, name: &str) -> Result<Option<State>> {
    let mut inspect = docker(host)?;
    let output = inspect
        .args(["container", "inspect", "--format", "{{json .State}}", "--", name])
        .output()?;
    Ok(output.status.success().then(|| serde_json::from_slice(&output.stdout)).transpose()?)
}

/// Waits until a container runs. Another unit may still be pulling its image.
fn await_start(host: &Host, name: &str) -> Result<()> {
    let deadline = Instant::now() + START_TIMEOUT;
    while state(host, name)?.is_none_or(|state| state.status != "running") {
        ensure!(Instant::now() < deadline, "{name} has not started within {START_TIMEOUT:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Waits until a container passes its health check.
fn await_health(host: &Host, name: &str) -> Result<()> {
    // In a unit, the main process may still be pulling the image.
    let main = std::env::var("MAINPID").ok().map(|pid| Path::new("/proc").join(pid));
    loop {
        match state(host, name)? {
            Some(State { status, health }) if status == "running" => {
                let health = health.with_context(|| format!("{name} has no health check"))?;
                if health.status == "healthy" {
                    return Ok(());
                }
            }
            Some(state) if state.status == "created" => {}
            None if main.as_ref().is_some_and(|process| process.exists()) => {}
            _ => bail!("{name} is not running"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Passes the arguments of `run` on, with podman's own flags replaced.
fn add_run_arguments(host: &Host, command: &mut Command, words: &[&str]) -> Result<()> {
    let (mut flags, operands) = split_flags(words)?;
    if let (Some(retry), [image, ..]) = (Retry::take(&mut flags)?, operands) {
        pull_in_advance(host, &retry, &mut flags, image)?;
    }

    for &(flag, value) in &flags {
        match (flag, value) {
            ("--secret", Some(secret)) => match Secrets::new(host).deliver(secret)? {
                // The value stays out of the arguments, which every user can see.
                Delivery::Variable { name, value } => {
                    command.env(&name, value).arg(format!("--env={name}"));
                }
                Delivery::File { source, target } => {
                    command.arg(format!("--volume={}:{target}:ro", source.display()));
                }
            },
            ("--ulimit", Some("host")) => {
                command.args(own_limits());
            }
            ("--tz", Some("local")) => {
                command.arg(format!("--env=TZ={}", local_zone(host)?));
            }
            ("--tz", Some(zone)) => {
                command.arg(format!("--env=TZ={zone}"));
            }
            ("--replace", None | Some("true")) | ("--sdnotify", Some("conmon" | "ignore")) => {}
            // These only say where podman's monitor runs, and the engine has its own.
            ("--cgroups", Some("enabled" | "no-conmon" | "split")) => {}
            (_, Some(value)) if flag.starts_with("--") => {
                command.arg(format!("{flag}={value}"));
            }
            _ => {
                command.arg(flag).args(value);
            }
        }
    }
    command.args(operands);

    if flags.iter().any(|flag| matches!(flag, ("--replace", None | Some("true")))) {
        // Of several names, the container gets the last.
        let name = flags.iter().rfind(|(flag, _)| *flag == "--name").and_then(|(_, name)| *name);
        remove_container(host, name.context("--replace needs --name")?)?;
    }
    Ok(())
}

/// Pulls the image if `run` would, because the engine's `run` cannot retry a pull.
fn pull_in_advance(
    host: &Host,
    retry: &Retry,
    flags: &mut Vec<Flag<'_>>,
    image: &str,
) -> Result<()> {
    let policy = flags.iter().rfind(|(flag, _)| *flag == "--pull").and_then(|(_, policy)| *policy);
    let is_needed = match policy {
        Some("always") => true,
        None | Some("missing") => !exists(host, "image", image)?,
        Some(_) => false,
    };
    if is_needed {
        let platform = flags.iter().copied().filter(|(flag, _)| *flag == "--platform");
        retry.pull(host, &platform.collect::<Vec<_>>(), image)?;
        flags.retain(|(flag, _)| *flag != "--pull");
    }
    Ok(())
}

/// Returns the flags that give a container this process's resource limits.
fn own_limits() -> impl Iterator<Item = String> {
    const RESOURCES: [(&str, Resource); 8] = [
        ("core", Resource::Core),
        ("cpu", Resource::Cpu),
        ("data", Resource::Data),
        ("fsize", Resource::Fsize),
        ("memlock", Resource::Memlock),
        ("nofile", Resource::Nofile),
        ("nproc", Resource::Nproc),
        ("stack", Resource::Stack),
    ];

    let bound = |limit: Option<u64>| limit.map_or("-1".into(), |limit| limit.to_string());
    RESOURCES.into_iter().map(move |(name, resource)| {
        let limit = getrlimit(resource);
        format!("--ulimit={name}={}:{}", bound(limit.current), bound(limit.maximum))
    })
}

/// Removes a container. It is stopped first, so that it gets its stop signal and timeout.
fn remove_container(host: &Host, name: &str) -> Result<()> {
    if exists(host, "container", name)? {
        // If the stop fails, `rm --force` kills the container.
        docker(host)?.args(["stop", "--", name]).stdout(Stdio::null()).status()?;
        let removed = docker(host)?.args(["rm", "--force", "--", name]).output()?;
        ensure!(removed.status.success(), "{}", String::from_utf8_lossy(&removed.stderr).trim());
    }
    Ok(())
}

/// A flag with its dashes, and its value.
type Flag<'a> = (&'a str, Option<&'a str>);

/// Splits the arguments of `run` into flags with their values, and the image with its command.
fn split_flags<'a>(mut words: &'a [&'a str]) -> Result<(Vec<Flag<'a>>, &'a [&'a str])> {
    let mut flags = Vec::new();
    while let [word, rest @ ..] = words
        && word.starts_with('-')
        && *word != "--"
    {
        words = rest;
        let takes_next = match word.strip_prefix("--") {
            Some(long) => !long.contains('=') && !SWITCHES.contains(&long),
            // In `-itv a:b` the last letter takes the next word, and in `-p80:80` none does.
            None => {
                word[1..].trim_start_matches(|letter| SHORT_SWITCHES.contains(letter)).len() == 1
            }
        };
        if takes_next {
            let (value, rest) =
                words.split_first().with_context(|| format!("{word} needs a value"))?;
            flags.push((*word, Some(*value)));
            words = rest;
        } else if word.starts_with("--")
            && let Some((flag, value)) = word.split_once('=')
        {
            flags.push((flag, Some(value)));
        } else {
            flags.push((*word, None));
        }
    }
    Ok((flags, words))
}

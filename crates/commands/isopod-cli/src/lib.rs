//! The command line for people: docker's commands, and those of applications.
//!
//! ```no_run
//! let code = isopod_cli::main(std::env::args_os().collect(), &[], isopod_cli_extension::Extension::NONE);
//! std::process::exit(code);
//! ```
//!
//! It talks to the engine over its socket only, starts one if none runs, and knows nothing of
//! how the engine does its work. Called under the name `docker` it calls itself so in what
//! it prints.

mod overview;
mod short_help;

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_cli_extension::{Extension, engine};
use isopod_command::{Part, Request};
use isopod_docker_cli::args::{self, Flag, Parsed, boolean, text};
use isopod_docker_cli::commands::Running;
use isopod_docker_cli::identity;
use isopod_docker_cli::output::{self, stderr, stdout};
use isopod_docker_cli::session::{Exit, Session};

/// Flags before the command.
static GLOBAL: &[&[Flag]] = &[OWN_FLAGS, engine::FLAGS, engine::TLS_FLAGS];

static OWN_FLAGS: &[Flag] = &[
    isopod_app_cli::ENVIRONMENT,
    text("log-level", 'l', "Accepted for compatibility with docker; has no effect"),
    boolean("debug", 'D', "Accepted for compatibility with docker; has no effect"),
    boolean("version", 'v', "Print the version and quit"),
];

/// The effect of the global `--host` and `--context` on a part, which does not see those flags.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HostUse {
    /// The part is a client of the engine, and gets the flags in a variable.
    Engine,
    /// The part gets the engine's address as its own `--host`.
    OwnFlag,
    /// The part acts on this machine only, and refuses another.
    LocalOnly,
    /// The part reaches the cluster of an `ssh://` host.
    ClusterOverSsh,
    /// The part has nothing to do with the selected engine.
    Unrelated,
}

impl HostUse {
    fn of(part: &Part) -> Self {
        match part.name {
            "explain" | "status" => Self::Engine,
            "dashboard" | "move" | "site" => Self::OwnFlag,
            "backup" | "cluster" | "log-level" | "restore" | "uninstall" => Self::LocalOnly,
            "kubectl" => Self::ClusterOverSsh,
            _ => Self::Unrelated,
        }
    }
}

/// Exit code for wrong flags, as docker has it.
const WRONG_FLAGS: i32 = 125;

/// Runs the command line, and returns the exit code. `args` begin with the program's name. Help and
/// completion list `parts`, and `extension` has further commands that talk to the engine.
pub fn main(args: Vec<OsString>, parts: &'static [Part], extension: Extension) -> i32 {
    let program = program_name(args.first());
    identity::set_program_name(&program);

    let mut words = vec![];
    for word in args.into_iter().skip(1) {
        match word.into_string() {
            Ok(word) => words.push(word),
            Err(word) => {
                // A closed standard error leaves nowhere to report that.
                let _ = writeln!(stderr(), "{program}: argument {word:?} is not UTF-8");
                return WRONG_FLAGS;
            }
        }
    }
    match dispatch(&program, parts, extension, &words) {
        Ok(code) => code,
        Err(error) if output::is_broken_pipe(&error) => 128 + 13,
        Err(error) => {
            let (code, message) = match error.downcast_ref::<Exit>() {
                Some(exit) => (exit.code, exit.message.clone()),
                None => (1, isopod_base::chain(error.as_ref()).to_string()),
            };
            if !message.is_empty() {
                // A closed standard error leaves nowhere to report that.
                let _ = writeln!(stderr(), "{message}");
            }
            code
        }
    }
}

/// Gives a command that arrives over SSH the system's engine. Returns `false` after reporting
/// a failure.
#[must_use]
pub fn enter_account(args: &[OsString]) -> bool {
    let Err(error) = isopod_cli_extension::account::enter(args) else { return true };
    // A closed standard error leaves nowhere to report that.
    let _ = writeln!(stderr(), "{}", isopod_base::chain(error.as_ref()));
    false
}

/// `docker` if called so, else `isopod`.
fn program_name(argument: Option<&OsString>) -> String {
    let name = argument.and_then(|path| Path::new(path).file_name());
    match name {
        Some(name) if name == "docker" => "docker",
        _ => "isopod",
    }
    .to_owned()
}

fn dispatch(
    name: &str,
    parts: &'static [Part],
    extension: Extension,
    words: &[String],
) -> Result<i32> {
    let program = overview::program(name, parts, extension);
    let words = match short_help::Request::of(name, words) {
        Some(short_help::Request::Short) => {
            write!(stdout(), "{}", short_help::text(&program))?;
            return Ok(0);
        }
        Some(short_help::Request::Full) => &[],
        None => words,
    };
    let global = match program.parse_global(words) {
        Ok(global) => global,
        Err(reply) => return Ok(reply.print()),
    };
    if global.on("version") {
        writeln!(stdout(), "{}", identity::version_line())?;
        return Ok(0);
    }
    match program.select(&isopod_app_cli::rewrite(&global.operands)) {
        Ok(Request::Command { index, flags }) => {
            let command = overview::of(name).nth(index);
            let is_compose = command.is_some_and(isopod_app_cli::is_own);
            let global = match flags.get("host").filter(|_| is_compose) {
                Some(host) => with_host(&global, host)?,
                None => global,
            };

            let session = session(name, &global, parts)?;
            if let Some(command) = command {
                return run(|| {
                    Box::pin(isopod_app_cli::run_or_find_service(command, session, flags))
                });
            }
            let added = extension.all().nth(index - overview::of(name).count());
            run(|| (added.expect("the program lists these commands").run)(session, flags))
        }
        Ok(Request::Part { part, arguments }) => {
            match engine::handover(&global).filter(|_| HostUse::of(part) == HostUse::Engine) {
                Some(variable) => Err(run_on_engine(name, variable, &global.operands)),
                None => run_part(name, parts, part, arguments, &global),
            }
        }
        Err(reply) => Ok(reply.print()),
    }
}

/// Executes this program again with `words` alone, and with the engine's flags in a variable.
/// Parts do not see the global flags, and some are selected by the words that follow their name.
fn run_on_engine(program: &str, variable: (&str, String), words: &[String]) -> anyhow::Error {
    let mut command = std::process::Command::new("/proc/self/exe");
    command.arg0(program).args(words).envs([variable]);
    anyhow::Error::new(command.exec()).context("run the command")
}

/// Runs a part that is no client of the engine. If the flags name another machine, the part reaches
/// that machine, refuses, or says that they have no effect.
fn run_part(
    program: &str,
    parts: &[Part],
    part: &Part,
    mut arguments: Vec<OsString>,
    global: &Parsed,
) -> Result<i32> {
    if !names_host(global) {
        return Ok((part.main)(arguments));
    }
    let name = part.name;
    let endpoint = engine::client(program, global)?.endpoint;
    // An SSH destination is a `Tcp` endpoint too.
    let is_remote = matches!(endpoint, isopod_client::Endpoint::Tcp(_));
    let host_flag = format!("--host={endpoint}");

    match HostUse::of(part) {
        HostUse::OwnFlag => {
            let flags_end = arguments.iter().position(|word| word == "--");
            arguments.insert(flags_end.unwrap_or(arguments.len()), host_flag.into());
        }
        HostUse::LocalOnly if is_remote => {
            bail!("`{program} {name}` acts on this machine only: run it on {endpoint} itself");
        }
        HostUse::ClusterOverSsh if endpoint.is_ssh() => {
            let tunnel = parts.iter().find(|part| part.name == isopod_app_cli::CLUSTER_PART);
            let tunnel = tunnel.context("this isopod was built without the cluster")?;
            arguments.splice(..1, [tunnel.name, name, &host_flag, "--"].map(OsString::from));
            return Ok((tunnel.main)(arguments));
        }
        _ if is_remote => {
            writeln!(
                stderr(),
                "WARNING: `{program} {name}` runs here, and does not use {endpoint}"
            )?;
        }
        _ => {}
    }
    Ok((part.main)(arguments))
}

fn names_host(global: &Parsed) -> bool {
    global.given("host") || global.given("context")
}

/// Adds a compose command's own `--host` to the global flags.
fn with_host(global: &Parsed, host: &str) -> Result<Parsed> {
    ensure!(
        global.get("host").is_none_or(|other| other == host),
        "conflicting options: --host is given before and after the command"
    );
    let mut words = args::spell(global, GLOBAL);
    words.push(format!("--host={host}"));
    args::reparse(GLOBAL, &words, Vec::new())
}

fn session(program: &str, global: &Parsed, parts: &[Part]) -> Result<Rc<Session>> {
    let client = engine::client(program, global)?;
    let mut session = Session::new(program.to_owned(), client, engine::config_directory(global));
    session.is_host_named = names_host(global);
    session.has_cluster_part = parts.iter().any(|part| part.name == isopod_app_cli::CLUSTER_PART);
    Ok(Rc::new(session))
}

fn run(start: impl FnOnce() -> Running) -> Result<i32> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("set up for talking to the engine")?;
    let local = tokio::task::LocalSet::new();
    let result = local.block_on(&runtime, start());
    // A thread that waits for input is not waited for.
    runtime.shutdown_background();
    result
}

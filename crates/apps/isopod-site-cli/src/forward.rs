//! Takes a command line to the server that it names.

use std::ffi::OsString;
use std::io::IsTerminal;
use std::net::{Ipv4Addr, TcpListener};

use anyhow::{Context, Result};
use isopod_site::note;

use crate::route::{self, INGRESS_COMMANDS, Route, Way};
use crate::server::{NO_ISOPOD, SSH_FAILURE, Server, Session};

/// The exit code of `status` for an unknown state.
const STATUS_UNKNOWN: i32 = 3;

enum Outcome {
    Exited(i32),
    /// These words are to run on this machine.
    RunHere(Vec<String>),
}

/// Runs a command line on the server that it names, and returns its exit code.
///
/// Returns `None` if the command is to run on this machine. `arguments`, which begin with the
/// program's name, may then have been rewritten.
pub fn forward(arguments: &mut Vec<OsString>) -> Option<i32> {
    let mut words = crate::words(arguments)?;
    if let Err(error) = crate::servers::add_host(&mut words) {
        return Some(crate::fail(&error));
    }
    arguments.truncate(1);
    arguments.extend(words.iter().map(OsString::from));

    let route = route::route(&words, default_host).transpose()?;

    match route.and_then(follow) {
        Ok(Outcome::Exited(code)) => Some(code),
        Ok(Outcome::RunHere(words)) => {
            arguments.truncate(1);
            arguments.extend(words.into_iter().map(OsString::from));
            None
        }
        Err(error) => Some(crate::fail(&error)),
    }
}

/// Returns the engine that the environment names.
///
/// The environment is ignored if a remote client has sent the command here, or if global flags have
/// chosen an engine. Those flags arrive in `$ISOPOD_ENGINE_FLAGS`.
pub(crate) fn default_host() -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let is_forwarded = variable(isopod_base::ssh::REMOTE_NAME).is_some();
    let has_engine_flags = variable("ISOPOD_ENGINE_FLAGS").is_some();
    if is_forwarded || has_engine_flags {
        return None;
    }
    variable("ISOPOD_HOST").or(variable("DOCKER_HOST"))
}

fn follow(route: Route) -> Result<Outcome> {
    let Route { host, words, installs, way } = route;
    if installs && way != Way::Help {
        Server::parse(&host)?.install_if_missing()?;
    }

    match way {
        Way::Help => Ok(Outcome::RunHere(words)),
        Way::OwnFlag => Ok(run_here_with_host(&host, words)),
        Way::Proxy if is_for_ingress(&host, &words)? => {
            Ok(run_here_with_host(&host, [vec!["cluster".to_owned()], words].concat()))
        }
        Way::Proxy => Ok(Outcome::RunHere([vec![format!("--host={host}")], words].concat())),
        Way::Account | Way::Root => {
            note(format!("On {host}:"));
            run_on_server(&host, way, words)
        }
        Way::Report | Way::Dashboard => run_on_server(&host, way, words),
    }
}

/// Returns the outcome that runs a command on this machine, with `--host` as its last flag.
fn run_here_with_host(host: &str, mut words: Vec<String>) -> Outcome {
    words.insert(route::flags_end(&words), format!("--host={host}"));
    Outcome::RunHere(words)
}

/// Runs a command on a server, and offers to install isopod if it is missing there.
///
/// A report or the dashboard runs here instead, as a client, if the server offers only an engine.
fn run_on_server(host: &str, way: Way, words: Vec<String>) -> Result<Outcome> {
    let server = Server::parse(host)?;
    let can_ask_engine = matches!(way, Way::Report | Way::Dashboard);
    if can_ask_engine && server.serves_only_engine()? {
        return Ok(run_here_with_host(host, words));
    }

    let code = run(&server, way, words.clone())?;
    // A monitor needs an answer even if the server is down: the report that `status` makes here, or
    // with `--require` the exit code for an unknown state.
    if code == SSH_FAILURE && words[0] == "status" {
        let is_required = route::has_flag(&words, &["--require"]);
        return Ok(if is_required {
            Outcome::Exited(STATUS_UNKNOWN)
        } else {
            run_here_with_host(host, words)
        });
    }
    if code != NO_ISOPOD {
        return Ok(Outcome::Exited(code));
    }

    let machine = server.probe()?;
    if machine.has_docker && can_ask_engine {
        return Ok(run_here_with_host(host, words));
    }
    server.offer_installation(&machine)?;
    run(&server, way, words).map(Outcome::Exited)
}

/// Reports whether a `proxy` command is meant for the cluster's proxy, and not for the engine's.
fn is_for_ingress(host: &str, words: &[String]) -> Result<bool> {
    let is_shared = words.get(1).is_some_and(|name| INGRESS_COMMANDS.contains(&name.as_str()));
    match Server::parse(host) {
        Ok(server) if is_shared && !route::has_flag(words, &["--format"]) => server.uses_ingress(),
        // An address that does not parse as a server's is an engine's, whose client checks it.
        _ => Ok(false),
    }
}

/// Runs a command over SSH, and returns its exit code.
fn run(server: &Server, way: Way, mut words: Vec<String>) -> Result<i32> {
    // A terminal lets the command ask questions, but would garble output that is redirected.
    let is_interactive = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let mut session = if is_interactive { Session::Terminal } else { Session::Pipes };

    if way == Way::Dashboard {
        // The tunnel uses the same port at both ends, so that the link which the server prints works
        // here. The listener only finds a free port, and is closed before ssh binds it.
        let given = route::take_values(&mut words, "--port", "-p").pop();
        let port = given.map_or(Ok(0), |text| text.parse()).context("invalid --port")?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let port =
            listener.with_context(|| format!("cannot listen on port {port}"))?.local_addr()?.port();
        words.insert(1, format!("--port={port}"));
        isopod_app_client::links::redirect_to(port);
        session = Session::Tunnel(port);
    }

    let mut ssh = match way {
        Way::Root => server.as_root(session, "isopod", &words)?,
        _ => server.as_account(session, &words)?,
    };
    // Only `deploy` reads its input, and ssh would use up that of a script's loop.
    if !is_interactive && words[0] != "deploy" {
        ssh.stdin(std::process::Stdio::null());
    }

    Ok(ssh.status().context("cannot run ssh")?.code().unwrap_or(1))
}

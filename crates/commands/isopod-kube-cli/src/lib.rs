//! The command lines of `isopod server`, `kube-apiserver` and `isopod cluster`.
//!
//! This crate reads flags and files, creates certificates and prints. The API itself is in
//! `isopod-kube-apiserver`.
//!
//! ```
//! assert_eq!(isopod_kube_cli::server_main(vec!["server".into(), "--help".into()]), 0);
//! ```

mod access_flags;
mod admission_config;
mod agent;
mod allocator;
mod audit_log;
mod ca_rotation;
mod children;
mod client;
mod component;
mod config_file;
mod control;
mod credentials;
mod diff;
mod doctor;
mod floating_address;
mod handover;
mod history;
mod host;
mod identity;
mod image_holds;
mod image_imports;
mod join;
mod joined_agent;
mod k3s;
mod kube_apiserver;
mod kubeconfig;
mod machine;
mod membership;
mod network;
mod offers;
mod operations;
mod outage;
mod pki;
mod process;
mod raft_timing;
mod renewal;
mod server;
mod supervisor;
mod tokens;
mod undo;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use isopod_app_cluster::Exit;
use isopod_command::{Command, Dialect, Program, Request, Syntax};

pub use isopod_app_cluster::conceal;
#[cfg(feature = "offers")]
pub use offers::process::{Mesos, MesosMaster, MesosNode};
pub use operations::upgrade_trial_main;

type Action = Command<(), anyhow::Result<()>>;

const USAGE_CODE: i32 = 2;
/// The groups of `isopod cluster`'s commands.
const GROUPS: &[isopod_command::Group] = &[
    operations::certificate::GROUP,
    operations::proxy::GROUP,
    operations::secrets_encrypt::GROUP,
    operations::SNAPSHOT_GROUP,
    operations::volumes::GROUP,
    tokens::GROUP,
];

/// Runs `isopod server`, or `kube-apiserver` if that is the first argument's file name.
pub fn server_main(arguments: Vec<OsString>) -> i32 {
    let name = arguments.first().and_then(|own| Path::new(own).file_name());
    if name.is_some_and(|name| name == "kube-apiserver") {
        return run("isopod", &["kube-apiserver"], &[&kube_apiserver::COMMAND], arguments);
    }
    match config_file::prepend_flags(config_file::SERVER_FILE, arguments, server::FLAGS) {
        Ok(arguments) => run("isopod", &["server"], &[&server::COMMAND], arguments),
        Err(error) => report(&error, USAGE_CODE),
    }
}

/// Runs the command that the first argument names: `agent`, `kube-control`, `kube-network`,
/// `kube-project` or `move`.
pub fn command_main(arguments: Vec<OsString>) -> i32 {
    let name =
        arguments.first().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    if name == "kube-project" {
        return run("isopod kube-project", &[], isopod_app_cluster::PROJECT_COMMANDS, arguments);
    }
    if name == "agent" {
        return match config_file::prepend_flags(
            config_file::AGENT_FILE,
            arguments,
            agent::ALL_FLAGS,
        ) {
            Ok(arguments) => run("isopod", &["agent"], &[&agent::COMMAND], arguments),
            Err(error) => report(&error, USAGE_CODE),
        };
    }
    run(
        "isopod",
        &[&name],
        &[
            &control::COMMAND,
            &network::COMMAND,
            &network::INGRESS_WORKER,
            &network::DNS_WORKER,
            #[cfg(feature = "offers")]
            &offers::process::COMMAND,
            &isopod_app_cluster::MOVE,
        ],
        arguments,
    )
}

/// Runs `isopod cluster`.
pub fn cluster_main(arguments: Vec<OsString>) -> i32 {
    let commands = [
        &[&doctor::COMMAND, &history::COMMAND, &undo::COMMAND],
        operations::COMMANDS,
        tokens::COMMANDS,
    ]
    .concat();
    run("isopod cluster", &[], &commands, arguments)
}

/// Runs the command that `prefix` and the arguments after the first one select.
fn run(name: &str, prefix: &[&str], commands: &[&Action], arguments: Vec<OsString>) -> i32 {
    let words = prefix.iter().map(OsString::from).chain(arguments.into_iter().skip(1));
    let words = match words.map(OsString::into_string).collect::<Result<Vec<_>, _>>() {
        Ok(words) => words,
        Err(word) => return report(&anyhow::anyhow!("{word:?} is not valid UTF-8"), USAGE_CODE),
    };
    let aliases = if prefix.is_empty() { operations::s3_flags::ALIASES } else { &[] };
    let program = Program {
        syntax: Syntax { aliases, ..Syntax::new(Dialect::Pflag) },
        commands: commands.iter().map(|command| command.spec()).collect(),
        groups: if prefix.is_empty() { GROUPS } else { &[] },
        usage_code: USAGE_CODE,
        ..Program::new(name, "Operate a Kubernetes cluster")
    };
    match program.select(&words) {
        Ok(Request::Command { index, flags }) => {
            (commands[index].run)((), flags).map_or_else(|error| report(&error, 1), |()| 0)
        }
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => reply.print(),
    }
}

fn report(error: &anyhow::Error, code: i32) -> i32 {
    if let Some(Exit(code)) = error.downcast_ref() {
        return *code;
    }
    if !isopod_command::output::is_broken_pipe(error.as_ref()) {
        // If stderr is closed, the exit code still reports the failure.
        writeln!(std::io::stderr(), "isopod: {}", isopod_base::chain(error.as_ref())).ok();
    }
    code
}

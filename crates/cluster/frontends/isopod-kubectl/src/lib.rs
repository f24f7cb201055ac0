//! The everyday verbs of kubectl, and `isopod explain`. It uses only the Kubernetes API.
//!
//! ```
//! assert_eq!(isopod_kubectl::main(vec!["kubectl".into(), "--help".into()]), 0);
//! ```

mod apply;
mod certificate;
mod change;
mod config;
mod connection;
mod cp;
mod create;
mod debug;
mod describe;
mod diff;
mod dump;
mod edit;
mod events;
mod exec;
mod explain;
mod generators;
mod get;
mod inspect;
mod kubeconfig;
mod kustomize;
mod logs;
mod manifests;
mod modify;
mod printer;
mod replace;
mod rollout;
mod run;
mod schema;
mod server;
mod session;
mod set;
mod streams;
mod three_way;
mod top;
mod wait;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::Write;

use anyhow::{Result, anyhow};
pub use explain::Conceal;
use isopod_command::output::{is_broken_pipe, stderr, stdout};
use isopod_command::{Command, Flag, Group, Kind, Operands, Parsed, Program, Request};
use isopod_kube_client::Error;
use session::{CONNECTION, Session};

type Action = Command<(), Result<()>>;

const GROUPS: &[Group] = &[
    Group { name: "auth", summary: "Check permissions" },
    Group { name: "certificate", summary: "Approve or deny signing requests" },
    Group { name: "config", summary: "Show and change the kubeconfig" },
    Group { name: "set", summary: "Change the pod templates of workloads" },
];

static COMMANDS: &[&Action] = &[
    &get::GET,
    &describe::DESCRIBE,
    &apply::APPLY,
    &diff::DIFF,
    &replace::REPLACE,
    &edit::EDIT,
    &wait::WAIT,
    &change::DELETE,
    &events::EVENTS,
    &schema::EXPLAIN,
    &run::RUN,
    &logs::LOGS,
    &exec::EXEC,
    &exec::ATTACH,
    &cp::CP,
    &debug::DEBUG,
    &streams::PORT_FORWARD,
    &change::SCALE,
    &rollout::ROLLOUT,
    &top::TOP,
    &change::CORDON,
    &change::UNCORDON,
    &change::DRAIN,
    &dump::DUMP,
    &COMPLETION,
    &certificate::APPROVE,
    &certificate::DENY,
];

static COMPLETION: Action = Action {
    names: &["completion"],
    usage: "bash|zsh|fish",
    summary: "Print a shell completion script for a link named kubectl",
    operands: Operands::Exactly(1),
    run: |(), flags| {
        let script = program("kubectl", &commands()).completion(&flags.operands[0]);
        say(script.map_err(anyhow::Error::msg)?.trim_end())
    },
    ..Action::DEFAULT
};

fn commands() -> Vec<&'static Action> {
    [
        COMMANDS,
        config::COMMANDS,
        create::COMMANDS,
        generators::network::COMMANDS,
        generators::policy::COMMANDS,
        modify::COMMANDS,
        server::COMMANDS,
        set::COMMANDS,
    ]
    .concat()
}

/// Runs `isopod kubectl`.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let mut words: Vec<OsString> = arguments.into_iter().skip(1).collect();
    // The connection's flags may stand before the verb.
    let mut verb = 0;
    while let Some(flag) =
        words.get(verb).and_then(|word| word.to_str()).filter(|word| word.starts_with('-'))
    {
        verb += if takes_next_word(flag) { 2 } else { 1 };
    }

    let commands = commands();
    let pair = words.get(verb..verb + 2).map(|pair| pair.join(" ".as_ref())).unwrap_or_default();
    let is_pair = commands.iter().any(|command| command.names.iter().any(|name| pair == **name));
    let length = if is_pair { 2 } else { 1 };
    if let Some(leading) = words.get_mut(..verb + length) {
        leading.rotate_right(length);
    }
    dispatch("isopod kubectl", &commands, words)
}

fn takes_next_word(word: &str) -> bool {
    let is_it = |flag: &&Flag| match word.strip_prefix("--") {
        Some(long) => long == flag.long,
        None => word.chars().skip(1).eq(flag.short) && word != "-",
    };
    CONNECTION.iter().find(is_it).is_some_and(|flag| !matches!(flag.kind, Kind::Bool))
}

/// Runs `isopod explain`.
pub fn explain_main(arguments: Vec<OsString>, conceal: Conceal) -> i32 {
    explain::CONCEAL.get_or_init(|| conceal);
    dispatch(
        "isopod",
        &[&explain::EXPLAIN],
        ["explain".into()].into_iter().chain(arguments.into_iter().skip(1)).collect(),
    )
}

/// Runs `isopod kube-report`, which gives the dashboard's page the cluster's problems.
pub fn report_main(arguments: Vec<OsString>, conceal: Conceal) -> i32 {
    explain::CONCEAL.get_or_init(|| conceal);
    dispatch("isopod", &[&explain::REPORT], arguments)
}

/// Renders a template of `-o jsonpath`.
///
/// # Errors
/// The template has a syntax error.
pub fn render_json_path(template: &str, object: &serde_json::Value) -> Result<String> {
    Ok(isopod_kube_kinds::json_path::Template::parse(template)?.render(object))
}

fn program(name: &str, commands: &[&Action]) -> Program {
    Program {
        commands: commands.iter().map(|command| command.spec()).collect(),
        groups: GROUPS,
        usage_code: 1,
        ..Program::new(name, "Manage a Kubernetes cluster")
    }
}

fn dispatch(name: &str, commands: &[&Action], words: Vec<OsString>) -> i32 {
    let program = program(name, commands);
    let words: Result<Vec<String>, _> = words.into_iter().map(OsString::into_string).collect();
    let result = match words.map(|words| program.select(&words)) {
        Ok(Ok(Request::Command { index, flags })) => (commands[index].run)((), flags),
        Ok(Ok(Request::Part { .. })) => unreachable!("the program has no parts"),
        Ok(Err(reply)) => return reply.print(),
        Err(word) => Err(anyhow!("{word:?} is not valid UTF-8")),
    };
    let Err(error) = result else { return 0 };
    report(&error);
    match (error.downcast_ref(), error.downcast_ref()) {
        (Some(Exit(code)), _) | (_, Some(Silent(code))) => *code,
        _ => 1,
    }
}

/// Runs a command with a connection.
fn run(flags: Parsed, command: impl AsyncFnOnce(Session) -> Result<()>) -> Result<()> {
    let user = flags.get("user").map(str::to_owned);
    run_as(user.as_deref(), flags, command)
}

/// Runs a command as a user of the kubeconfig, or without one as the context's.
fn run_as(
    user: Option<&str>,
    flags: Parsed,
    command: impl AsyncFnOnce(Session) -> Result<()>,
) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { command(Session::open(flags, user).await?).await })
}

/// The exit code of a command in a container.
#[derive(Debug, thiserror::Error)]
#[error("command terminated with exit code {0}")]
struct Exit(i32);

/// A failure that has been printed, and only sets the exit code.
#[derive(Debug, thiserror::Error)]
#[error("exit code {0}")]
struct Silent(i32);

/// The errors of a command that goes on after one.
#[derive(Default)]
struct Failures(Option<anyhow::Error>);

impl Failures {
    fn note(&mut self, result: Result<()>) {
        if let Some(earlier) = result.err().and_then(|error| self.0.replace(error)) {
            report(&earlier);
        }
    }

    fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn finish(self) -> Result<()> {
        self.0.map_or(Ok(()), Err)
    }
}

fn is_not_found(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(Error::is_not_found)
}

fn report(error: &anyhow::Error) {
    match error.downcast_ref() {
        Some(refusal @ Error::Status(_)) if refusal.reason() == "Unauthorized" => {
            notice(format!("error: You must be logged in to the server ({refusal})"))
        }
        Some(refusal @ Error::Status(_)) => {
            notice(format!("Error from server ({}): {refusal}", refusal.reason()))
        }
        _ if error.is::<Exit>() => notice(error),
        _ if error.is::<Silent>() || is_broken_pipe(error.as_ref()) => {}
        _ => notice(format!("error: {}", isopod_base::chain(error.as_ref()))),
    }
}

fn say(line: impl Display) -> Result<()> {
    Ok(writeln!(stdout(), "{line}")?)
}

fn notice(line: impl Display) {
    // A closed stderr must not fail the command.
    writeln!(stderr(), "{line}").ok();
}

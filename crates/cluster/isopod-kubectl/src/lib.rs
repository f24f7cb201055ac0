//! The everyday verbs of kubectl, and `isopod explain`. It uses only the Kubernetes API.
//!
//! ```
//! assert_eq!(isopod_kubectl::main(vec!["kubectl".into(), "--help".into()]), 0);
//! ```

mod apply;
mod change;
mod create;
mod describe;
mod edit;
mod generators;
mod get;
mod inspect;
mod json_path;
mod manifests;
mod modify;
mod printer;
mod rollout;
mod server;
mod session;
mod streams;
mod wait;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::Write;

use anyhow::{Result, anyhow};
use isopod_command::output::{is_broken_pipe, stderr, stdout};
use isopod_command::{Command, Group, Parsed, Program, Request};
use isopod_kube_client::Error;
use session::Session;

type Action = Command<(), Result<()>>;

const GROUPS: &[Group] = &[
    Group { name: "auth", summary: "Check permissions" },
    Group { name: "set", summary: "Change the images of workloads" },
];

static COMMANDS: &[&Action] = &[
    &get::GET,
    &describe::DESCRIBE,
    &apply::APPLY,
    &edit::EDIT,
    &wait::WAIT,
    &change::DELETE,
    &inspect::LOGS,
    &streams::EXEC,
    &streams::PORT_FORWARD,
    &change::SCALE,
    &rollout::ROLLOUT,
    &get::TOP,
    &change::CORDON,
    &change::UNCORDON,
    &change::DRAIN,
];

/// Runs `isopod kubectl`.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let mut words: Vec<OsString> = arguments.into_iter().skip(1).collect();
    // The connection's flags may stand before the verb, where each takes a value.
    let mut verb = 0;
    while let Some(flag) =
        words.get(verb).and_then(|word| word.to_str()).filter(|word| word.starts_with('-'))
    {
        verb +=
            if ["-n", "--namespace", "--context", "--kubeconfig"].contains(&flag) { 2 } else { 1 };
    }
    let commands = [COMMANDS, create::COMMANDS, modify::COMMANDS, server::COMMANDS].concat();
    let pair = words.get(verb..verb + 2).map(|pair| pair.join(" ".as_ref())).unwrap_or_default();
    let is_pair = commands.iter().any(|command| command.names.iter().any(|name| pair == **name));
    let length = if is_pair { 2 } else { 1 };
    if let Some(leading) = words.get_mut(..verb + length) {
        leading.rotate_right(length);
    }
    dispatch("isopod kubectl", &commands, words)
}

/// Runs `isopod explain`.
pub fn explain_main(arguments: Vec<OsString>) -> i32 {
    dispatch(
        "isopod",
        &[&inspect::EXPLAIN],
        ["explain".into()].into_iter().chain(arguments.into_iter().skip(1)).collect(),
    )
}

/// Renders a template of `-o jsonpath`.
///
/// # Errors
/// The template has a syntax error.
pub fn render_json_path(template: &str, object: &serde_json::Value) -> Result<String> {
    Ok(json_path::Template::parse(template)?.render(object))
}

fn dispatch(name: &str, commands: &[&Action], words: Vec<OsString>) -> i32 {
    let program = Program {
        commands: commands.iter().map(|command| command.spec()).collect(),
        groups: GROUPS,
        usage_code: 1,
        ..Program::new(name, "Manage a Kubernetes cluster")
    };
    let words: Result<Vec<String>, _> = words.into_iter().map(OsString::into_string).collect();
    let result = match words.map(|words| program.select(&words)) {
        Ok(Ok(Request::Command { index, flags })) => (commands[index].run)((), flags),
        Ok(Ok(Request::Part { .. })) => unreachable!("the program has no parts"),
        Ok(Err(reply)) => return reply.print(),
        Err(word) => Err(anyhow!("{word:?} is not valid UTF-8")),
    };
    result
        .inspect_err(report)
        .map_or_else(|error| error.downcast_ref().map_or(1, |Exit(code)| *code), |()| 0)
}

fn run(flags: Parsed, command: impl AsyncFnOnce(Session) -> Result<()>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { command(Session::open(flags).await?).await })
}

/// The exit code of a command in a container.
#[derive(Debug, thiserror::Error)]
#[error("command terminated with exit code {0}")]
struct Exit(i32);

/// The answer `no`, which has been printed and only sets the exit code.
#[derive(Debug, thiserror::Error)]
#[error("not allowed")]
struct Denied;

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
        Some(refusal @ Error::Status(_)) => {
            notice(format!("Error from server ({}): {refusal}", refusal.reason()))
        }
        _ if error.is::<Exit>() => notice(error),
        _ if error.is::<Denied>() || is_broken_pipe(error.as_ref()) => {}
        _ => notice(format!("error: {}", isopod_base::chain(error.as_ref()))),
    }
}

fn say(line: impl Display) -> Result<()> {
    Ok(writeln!(stdout(), "{line}")?)
}

fn notice(line: impl Display) {
    writeln!(stderr(), "{line}").ok();
}

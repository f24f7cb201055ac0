//! `exec` and `attach`: a container's standard streams over WebSocket channels.

use std::io::{Read, Write};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use isopod_command::output::{stderr, stdout};
use isopod_command::{Flag, Operands, Parsed, boolean, text};
use isopod_http::encode;
use isopod_kube_client::{Object, Resource};
use isopod_kube_inspect::Api;
use isopod_streams::{CHANNELS_V5, Output, Stream};
use rustix::termios::{self, OptionalActions, Termios};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use crate::inspect::{default_container, find_pod};
use crate::session::{CONNECTION, Session};
use crate::streams::BUFFER_BYTES;
use crate::{Action, Exit, notice};

pub(crate) const INTERACTION: &[Flag] = &[
    boolean("quiet", 'q', "Print only the container's output"),
    boolean("stdin", 'i', "Pass standard input on"),
    boolean("tty", 't', "Give the command a terminal"),
];
pub(crate) const CONTAINER: &[Flag] =
    &[text("container", 'c', "Container (default: the pod's default one)")];

pub(crate) static EXEC: Action = Action {
    names: &["exec"],
    usage: "POD|TYPE/NAME -- COMMAND [ARGUMENT...]",
    summary: "Run a command in a container",
    examples: &[("exec -it deployment/web -- sh", "Open a shell")],
    flags: &[CONNECTION, CONTAINER, INTERACTION],
    operands: Operands::AtLeast(2),
    run: |(), flags| crate::run(flags, exec),
    ..Action::DEFAULT
};

pub(crate) static ATTACH: Action = Action {
    names: &["attach"],
    usage: "POD|TYPE/NAME",
    summary: "Attach to the process of a running container",
    examples: &[],
    operands: Operands::Exactly(1),
    run: |(), flags| {
        crate::run(flags, async |session| {
            let pod = find_pod(&session, &session.flags.operands[0]).await?.1;
            let container = session.flags.get("container").unwrap_or(default_container(&pod));
            attach(&session, &pod, container).await
        })
    },
    ..EXEC
};

/// A process in a container, and what it is connected to.
pub(crate) struct Process<'a> {
    pub(crate) pod: &'a Value,
    pub(crate) container: &'a str,
    /// A command to start, or nothing for the container's own process.
    pub(crate) command: &'a [String],
    pub(crate) input: Option<Box<dyn Read + Send>>,
    pub(crate) has_terminal: bool,
}

async fn exec(session: Session) -> Result<()> {
    let flags = &session.flags;
    let pod = find_pod(&session, &flags.operands[0]).await?.1;
    let process = Process {
        pod: &pod,
        container: flags.get("container").unwrap_or(default_container(&pod)),
        command: &flags.operands[1..],
        input: flags.on("stdin").then(|| Box::new(std::io::stdin()) as _),
        has_terminal: can_use_terminal(flags),
    };
    process.run(&session.client, &mut stdout()).await
}

/// Connects the standard streams to a container's own process, as far as its spec allows.
pub(crate) async fn attach(session: &Session, pod: &Value, container: &str) -> Result<()> {
    let flags = &session.flags;
    let lists = ["containers", "initContainers", "ephemeralContainers"];
    let mut specs = lists.iter().flat_map(|list| pod["spec"][list].items());
    let spec = specs.find(|spec| spec["name"] == container);
    let spec =
        spec.with_context(|| format!("container {container} not found in pod {}", pod.name()))?;

    let has_terminal = spec["tty"] == true;
    if flags.on("tty") && !has_terminal && !flags.on("quiet") {
        notice(format!("Unable to use a TTY - container {container} did not allocate one"));
    }
    if flags.on("stdin") && !flags.on("quiet") {
        notice("If you don't see a command prompt, try pressing enter.");
    }
    let input = flags.on("stdin").then(|| Box::new(std::io::stdin()) as _);
    let process = Process { pod, container, command: &[], input, has_terminal };
    process.run(&session.client, &mut stdout()).await
}

fn can_use_terminal(flags: &Parsed) -> bool {
    let is_wanted = flags.on("tty") && flags.on("stdin");
    let is_terminal = termios::isatty(std::io::stdin());
    if is_wanted && !is_terminal && !flags.on("quiet") {
        notice("Unable to use a TTY - input is not a terminal or the right kind of file");
    }
    is_wanted && is_terminal
}

impl Process<'_> {
    /// Copies the streams until the process ends. A failure of the process is an [`Exit`].
    pub(crate) async fn run(self, client: &Api, output: &mut dyn Write) -> Result<()> {
        let [stdin, stdout, errors, status, sizes] =
            client.channels(&self.path(), CHANNELS_V5).await?;

        let _raw = (self.has_terminal && self.input.is_some()).then(RawMode::enter);
        if self.has_terminal {
            tokio::spawn(send_sizes(sizes.output.clone()));
        }
        if let Some(input) = self.input {
            let runtime = tokio::runtime::Handle::current();
            let channel = stdin.output.clone();
            std::thread::spawn(move || runtime.block_on(send_input(input, channel)));
        }

        let mut complaints = stderr();
        let mut verdict = Vec::new();
        tokio::try_join!(
            copy(stdout, output),
            copy(errors, &mut complaints),
            copy(status, &mut verdict)
        )?;
        outcome(&verdict)
    }

    fn path(&self) -> String {
        let verb = if self.command.is_empty() { "attach" } else { "exec" };
        let mut path = format!(
            "{}/{verb}?container={}&stdin={}&stdout=true&stderr={}&tty={}",
            Resource::PODS.path(&self.pod.key()),
            encode(self.container),
            self.input.is_some(),
            !self.has_terminal,
            self.has_terminal
        );
        path.extend(self.command.iter().map(|word| format!("&command={}", encode(word))));
        path
    }
}

/// Reads the Status that ends a session.
fn outcome(text: &[u8]) -> Result<()> {
    let status: Value =
        serde_json::from_slice(text).ok().context("the connection ended before the command did")?;
    let mut causes = status["details"]["causes"].items().iter();
    let exit = causes.find(|cause| cause["reason"] == "ExitCode");
    match exit.and_then(|cause| cause["message"].text().parse().ok()) {
        Some(code) => Err(Exit(code).into()),
        None if status["status"] == "Success" => Ok(()),
        None => bail!("{}", status["message"].text()),
    }
}

async fn copy(mut stream: Stream, out: &mut dyn Write) -> std::io::Result<()> {
    while let Some(chunk) = stream.input.recv().await {
        out.write_all(&chunk)?;
        out.flush()?;
    }
    Ok(())
}

/// Reads block, so this needs a thread of its own.
async fn send_input(mut input: Box<dyn Read + Send>, channel: Output) -> std::io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(length @ 1..) = input.read(&mut buffer) {
        channel.send(Bytes::copy_from_slice(&buffer[..length])).await?;
    }
    channel.end().await;
    Ok(())
}

async fn send_sizes(sizes: Output) -> std::io::Result<()> {
    let mut changes = signal(SignalKind::window_change())?;
    while let Some((height, width)) = stdout().size() {
        sizes.send(json!({"Width": width, "Height": height}).to_string().into()).await?;
        changes.recv().await;
    }
    Ok(())
}

/// Keeps the terminal raw, and holds its earlier settings.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> Option<Self> {
        let before = termios::tcgetattr(std::io::stdin()).ok()?;
        let mut raw = before.clone();
        raw.make_raw();
        termios::tcsetattr(std::io::stdin(), OptionalActions::Now, &raw).ok().map(|()| Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails if the terminal is gone, and then nothing needs restoring.
        termios::tcsetattr(std::io::stdin(), OptionalActions::Now, &self.0).ok();
    }
}

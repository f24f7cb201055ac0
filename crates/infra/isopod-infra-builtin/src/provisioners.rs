//! The provisioners `local-exec`, `remote-exec` and `file`.

use std::collections::VecDeque;
use std::io::Read;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use isopod_base::Backoff;
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{AttributeSchema as Attribute, Diagnostics, Provisioners, Schema};
use isopod_infra_values::{Type, Value, quote};

use crate::connection::{Connection, SSH_ARGUMENTS, WINRM_ARGUMENTS};
use crate::{BuiltinError, ssh};

/// The summary of the error for a connection that cannot be opened as it is written.
pub const UNUSABLE_CONNECTION: &str = "Unusable connection";

/// The number of lines of a failed command's output that its error repeats.
const KEPT_LINES: usize = 50;
/// The most pieces of output that wait to be printed.
const QUEUE_LENGTH: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) type Output<'a> = &'a (dyn Fn(&str) + Sync);

/// The provisioners that are part of the language.
pub struct BuiltinProvisioners;

/// Like [`BuiltinProvisioners`], but they stop and fail as soon as the flag is set.
pub struct InterruptibleProvisioners<'a>(pub &'a AtomicBool);

impl Provisioners for BuiltinProvisioners {
    fn schema(&self, kind: &str) -> Option<Schema> {
        let text = || Attribute::optional(Type::String);
        let list = || Attribute::optional(Type::list(Type::String));
        let attributes = match kind {
            "local-exec" => vec![
                ("command", Attribute::required(Type::String)),
                ("interpreter", list()),
                ("working_dir", text()),
                ("environment", Attribute::optional(Type::map(Type::String))),
                ("quiet", Attribute::optional(Type::Bool)),
            ],
            "remote-exec" => vec![("inline", list()), ("script", text()), ("scripts", list())],
            "file" => vec![
                ("source", text()),
                ("content", text()),
                ("destination", Attribute::required(Type::String)),
            ],
            "connection" => {
                let optional = SSH_ARGUMENTS.iter().chain(&WINRM_ARGUMENTS);
                let optional = optional.filter(|name| **name != "host").map(|name| (*name, text()));
                optional.chain([("host", Attribute::required(Type::String))]).collect()
            }
            _ => return None,
        };
        Some(Schema::new(attributes, []))
    }

    fn check(&self, kind: &str, config: &Value, connection: &Value) -> Diagnostics {
        if kind == "local-exec" {
            return Vec::new();
        }
        if let Err(why) = ssh::check_arguments(kind, config) {
            let summary = format!("Invalid {kind} provisioner configuration");
            return Diagnostic::error(summary, why.to_string()).into();
        }

        match Connection::parse(connection) {
            Err(why) => Diagnostic::error(UNUSABLE_CONNECTION, why.to_string()).into(),
            Ok(_) => Connection::ignored_arguments(connection)
                .into_iter()
                .map(|note| Diagnostic::warning("Ineffective connection argument", note))
                .collect(),
        }
    }

    fn run(
        &self,
        kind: &str,
        config: &Value,
        connection: &Value,
        output: Output<'_>,
    ) -> Result<(), String> {
        InterruptibleProvisioners(&AtomicBool::new(false)).run(kind, config, connection, output)
    }
}

impl Provisioners for InterruptibleProvisioners<'_> {
    fn schema(&self, kind: &str) -> Option<Schema> {
        BuiltinProvisioners.schema(kind)
    }

    fn check(&self, kind: &str, config: &Value, connection: &Value) -> Diagnostics {
        BuiltinProvisioners.check(kind, config, connection)
    }

    fn run(
        &self,
        kind: &str,
        config: &Value,
        connection: &Value,
        output: Output<'_>,
    ) -> Result<(), String> {
        let outcome = match kind {
            "local-exec" => local_exec(config, output, self.0),
            "remote-exec" => over_ssh(ssh::remote_exec, config, connection, output, self.0),
            _ => over_ssh(ssh::file, config, connection, output, self.0),
        };
        outcome.map_err(|why| why.to_string())
    }
}

/// Passes on what arrives until the sender is gone. Fails as soon as `interrupted` is set.
fn forward<T>(
    queue: &Receiver<T>,
    interrupted: &AtomicBool,
    mut take: impl FnMut(T),
) -> Result<(), BuiltinError> {
    while !interrupted.load(Ordering::Relaxed) {
        match queue.recv_timeout(POLL_INTERVAL) {
            Ok(item) => take(item),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
    Err(BuiltinError::Interrupted)
}

/// Runs a provisioner on a thread that an interrupt abandons. Its connection ends with the process.
fn over_ssh(
    provision: fn(&Value, &Value, Output<'_>) -> Result<(), BuiltinError>,
    config: &Value,
    connection: &Value,
    output: Output<'_>,
    interrupted: &AtomicBool,
) -> Result<(), BuiltinError> {
    let (sender, lines) = mpsc::sync_channel(QUEUE_LENGTH);
    let config = config.clone();
    let connection = connection.clone();
    let worker = std::thread::spawn(move || {
        provision(&config, &connection, &|line| drop(sender.send(line.to_owned())))
    });

    forward(&lines, interrupted, |line| output(&line))?;
    worker.join().map_err(|_| BuiltinError::Crashed)?
}

fn local_exec(
    config: &Value,
    output: Output<'_>,
    interrupted: &AtomicBool,
) -> Result<(), BuiltinError> {
    let script = config
        .get("command")
        .as_str()
        .filter(|script| !script.is_empty())
        .ok_or(BuiltinError::InvalidArgument("The command must be a non-empty string."))?;
    let mut words: Vec<&str> =
        config.get("interpreter").children().filter_map(Value::as_str).collect();
    if words.is_empty() {
        words = vec!["/bin/sh", "-c"];
    }
    words.push(script);
    output(&if config.get("quiet").as_bool() == Some(true) {
        "local-exec: Executing: Suppressed by quiet=true".into()
    } else {
        format!(
            "Executing: [{}]",
            words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
        )
    });
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).stdin(Stdio::null()).envs(
        config
            .get("environment")
            .attributes()
            .into_iter()
            .flatten()
            .filter_map(|(name, value)| Some((&**name, value.as_str()?))),
    );
    config
        .get("working_dir")
        .as_str()
        .filter(|directory| !directory.is_empty())
        .into_iter()
        .for_each(|directory| {
            command.current_dir(directory);
        });
    stream(command, output, interrupted)
        .map_err(|cause| BuiltinError::Command { script: script.into(), cause: cause.into() })
}

/// Runs a command and passes on each line of its output and errors.
fn stream(
    mut command: Command,
    output: Output<'_>,
    interrupted: &AtomicBool,
) -> Result<(), BuiltinError> {
    let (mut reader, writer) = std::io::pipe()?;
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;

    // The command's children may hold the pipe long after it is killed, so nobody joins this thread.
    let (sender, chunks) = mpsc::sync_channel(QUEUE_LENGTH);
    std::thread::spawn(move || {
        let mut chunk = [0; 8192];
        while let Ok(length @ 1..) = reader.read(&mut chunk) {
            if sender.send(chunk[..length].to_vec()).is_err() {
                break;
            }
        }
    });
    // The command holds the pipe's writing ends, which would keep it open for ever. They close only
    // now, because glibc's `pthread_detach` can crash if its thread ends during the call.
    drop(command);

    let mut lines = Lines::new(output);
    let mut stopped = forward(&chunks, interrupted, |chunk| lines.push(&chunk)).is_err();
    // A command that redirects its output closes the pipe before it ends.
    let mut backoff = Backoff::without_jitter(Duration::from_micros(100), POLL_INTERVAL);
    while !stopped && child.try_wait()?.is_none() {
        std::thread::sleep(backoff.next_wait());
        stopped = interrupted.load(Ordering::Relaxed);
    }
    if stopped && child.try_wait()?.is_none() {
        child.kill()?;
        child.wait()?;
        return lines.finish(Some(BuiltinError::Interrupted.to_string()));
    }

    let status = child.wait()?;
    lines.finish((!status.success()).then(|| status.to_string().replace(": ", " ")))
}

/// Splits a command's output into lines, passes them on, and keeps the last ones for an error.
pub(crate) struct Lines<'a> {
    output: Output<'a>,
    partial: Vec<u8>,
    last: VecDeque<String>,
}

impl<'a> Lines<'a> {
    pub(crate) fn new(output: Output<'a>) -> Self {
        Self { output, partial: Vec::new(), last: VecDeque::new() }
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(piece);
            if piece.ends_with(b"\n") {
                self.end_line();
            }
        }
    }

    /// Passes on the rest, and returns an error if the command had a failure.
    pub(crate) fn finish(mut self, failure: Option<String>) -> Result<(), BuiltinError> {
        if !self.partial.is_empty() {
            self.end_line();
        }
        failure.map_or(Ok(()), |failure| {
            Err(BuiltinError::Failed { status: failure, output: Vec::from(self.last).join("\n") })
        })
    }

    fn end_line(&mut self) {
        let line =
            String::from_utf8_lossy(&std::mem::take(&mut self.partial)).trim_end().to_owned();
        (self.output)(&line);
        if self.last.len() == KEPT_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line);
    }
}

//! The provisioners `local-exec`, `remote-exec` and `file`.

use std::collections::VecDeque;
use std::io::Read;
use std::process::{Command, Stdio};

use isopod_infra_model::{AttributeSchema as Attribute, Provisioners, Schema};
use isopod_infra_values::{Type, Value, quote};

use crate::{Failure, ssh};

/// The number of lines of a failed command's output that its error repeats.
const KEPT_LINES: usize = 50;

pub(crate) type Output<'a> = &'a (dyn Fn(&str) + Sync);

/// The provisioners that are part of the language.
pub struct BuiltinProvisioners;

impl Provisioners for BuiltinProvisioners {
    fn schema(&self, kind: &str) -> Option<Schema> {
        let (text, list) = (
            || Attribute::optional(Type::String),
            || Attribute::optional(Type::list(Type::String)),
        );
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
            "connection" => ssh::ARGUMENTS
                .map(|name| {
                    (name, if name == "host" { Attribute::required(Type::String) } else { text() })
                })
                .into(),
            _ => return None,
        };
        Some(Schema::new(attributes, []))
    }

    fn run(
        &self,
        kind: &str,
        config: &Value,
        connection: &Value,
        output: Output<'_>,
    ) -> Result<(), String> {
        match kind {
            "local-exec" => local_exec(config, output),
            "remote-exec" => ssh::remote_exec(config, connection, output),
            _ => ssh::file(config, connection, output),
        }
        .map_err(|why| why.to_string())
    }
}

fn local_exec(config: &Value, output: Output<'_>) -> Result<(), Failure> {
    let script = config
        .get("command")
        .as_str()
        .filter(|script| !script.is_empty())
        .ok_or("The command must be a non-empty string.")?;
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
    stream(command, output).map_err(|why| format!("Error running command '{script}': {why}").into())
}

/// Runs a command and passes on each line of its output and errors.
fn stream(mut command: Command, output: Output<'_>) -> Result<(), Failure> {
    let (mut reader, writer) = std::io::pipe()?;
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
    // The command holds the pipe's writing ends, which would keep it open for ever.
    drop(command);
    let (mut lines, mut chunk) = (Lines::new(output), [0; 8192]);
    while let Ok(length @ 1..) = reader.read(&mut chunk) {
        lines.push(&chunk[..length]);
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
    pub(crate) fn finish(mut self, failure: Option<String>) -> Result<(), Failure> {
        if !self.partial.is_empty() {
            self.end_line();
        }
        failure.map_or(Ok(()), |failure| {
            Err(format!("{failure}. Output: {}", Vec::from(self.last).join("\n")).into())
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

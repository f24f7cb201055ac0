//! The provisioners `local-exec`, `remote-exec` and `file`.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader};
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
pub(crate) fn stream(mut command: Command, output: Output<'_>) -> Result<(), Failure> {
    let (reader, writer) = std::io::pipe()?;
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
    // The command holds the pipe's writing ends, which would keep it open for ever.
    drop(command);
    let mut last = VecDeque::new();
    for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line).trim_end().to_owned();
        output(&line);
        if last.len() == KEPT_LINES {
            last.pop_front();
        }
        last.push_back(line);
    }
    let status = child.wait()?;
    if status.success() {
        Ok(())
    } else {
        Err(format!(
            "{}. Output: {}",
            status.to_string().replace(": ", " "),
            Vec::from(last).join("\n")
        )
        .into())
    }
}

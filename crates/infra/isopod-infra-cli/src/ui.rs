//! All that is printed or asked: text for people, or one JSON message on each line.

use std::collections::HashMap;
use std::fs::File;
use std::io::{IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use isopod_command::Parsed;
use isopod_command::output::sanitize;
use isopod_infra_engine::{Event, Operation};
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{Address, Diagnostics, ObjectId};
use isopod_infra_values::Value;
use serde_json::{Value as Json, json};

use crate::{INTERRUPTED, Outcome, fail};

/// The width of prose when the output is not a terminal.
const DEFAULT_WIDTH: usize = 78;
const HEARTBEAT: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub(crate) struct Ui {
    /// Progress and diagnostics are JSON messages.
    pub json: bool,
    /// The file of `-json-into`, which gets the JSON messages while the terminal gets text.
    json_file: Option<Arc<Mutex<File>>>,
    pub width: usize,
    /// Progress is not printed.
    pub quiet: bool,
    color: bool,
    compact_warnings: bool,
    /// Of equal warnings, or errors, only the first is printed.
    consolidate_warnings: bool,
    consolidate_errors: bool,
    /// Deprecation warnings about files below this path are not printed.
    muted_deprecations: Option<PathBuf>,
    may_ask: bool,
    running: Arc<Mutex<HashMap<ObjectId, (Operation, Instant)>>>,
}

/// A closed pipe must not stop an apply half-way, so errors of writing are ignored.
pub(crate) fn to_stdout(text: &str) {
    let mut out = std::io::stdout().lock();
    // A closed terminal must not interrupt an apply, so write errors are dropped here and below.
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).ok();
}

pub(crate) fn to_stderr(text: &str) {
    std::io::stderr().write_all(text.as_bytes()).ok();
}

impl Ui {
    pub(crate) fn plain() -> Self {
        Self { width: DEFAULT_WIDTH, ..Self::default() }
    }

    pub(crate) fn new(flags: &Parsed, data_directory: &Path) -> Self {
        let terminal = std::io::stdout().is_terminal();
        Self {
            width: if terminal {
                isopod_command::output::stdout().columns().max(40)
            } else {
                DEFAULT_WIDTH
            },
            color: terminal && !flags.on("no-color") && std::env::var_os("NO_COLOR").is_none(),
            quiet: flags.on("concise"),
            compact_warnings: flags.on("compact-warnings"),
            consolidate_warnings: !flags.off("consolidate-warnings"),
            consolidate_errors: flags.on("consolidate-errors"),
            muted_deprecations: match flags.get("deprecation") {
                Some("module:none") => Some(PathBuf::new()),
                Some("module:local") => Some(data_directory.join("modules")),
                _ => None,
            },
            may_ask: !flags.off("input")
                && !flags.on("json")
                && !matches!(std::env::var("TF_INPUT").as_deref(), Ok("0" | "false")),
            json: flags.on("json"),
            ..Self::default()
        }
    }

    /// Sends the JSON messages to a file, beside the text.
    pub(crate) fn copy_json_into(&mut self, path: &str) -> Outcome<()> {
        if self.json {
            return fail("Invalid output format", "-json and -json-into cannot be used together.");
        }
        // Messages may hold values of the state.
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
        let file = file.map_err(|error| {
            Diagnostic::error(
                "Invalid -json-into argument",
                format!("Cannot write {path}: {error}."),
            )
        })?;
        self.json_file = Some(Arc::new(Mutex::new(file)));
        Ok(())
    }

    /// Tells whether JSON messages go anywhere.
    pub(crate) fn has_json(&self) -> bool {
        self.json || self.json_file.is_some()
    }

    pub(crate) fn line(&self, text: &str) {
        self.message("log", text, Json::Null);
    }

    /// Prints a line, or a JSON message of the given type with further fields.
    pub(crate) fn message(&self, kind: &str, text: &str, fields: Json) {
        if !self.json {
            to_stdout(&format!("{text}\n"));
        }
        self.json_message(kind, text, fields);
    }

    /// Prints a message that has no line in the text for people.
    pub(crate) fn json_message(&self, kind: &str, text: &str, mut fields: Json) {
        if !self.has_json() {
            return;
        }
        let level = fields["diagnostic"]["severity"]
            .as_str()
            .map_or("info", |severity| if severity == "error" { "error" } else { "warn" });
        for (name, value) in [
            ("@level", level),
            ("@message", text.trim()),
            ("@module", "tofu.ui"),
            ("@timestamp", &isopod_base::times::Timestamp::now().rfc3339_nanos()),
            ("type", kind),
        ] {
            fields[name] = value.into();
        }

        let line = format!("{fields}\n");
        match &self.json_file {
            // Like a closed terminal, a full disk must not stop an apply half-way.
            Some(file) => _ = isopod_base::lock(file).write_all(line.as_bytes()),
            None => to_stdout(&line),
        }
    }

    /// Prints a plan, with the symbols of its actions coloured.
    pub(crate) fn changes(&self, text: &str) {
        if !self.color {
            return to_stdout(text);
        }
        let paint = |line: &str| {
            let (margin, rest) = line.split_at(line.len() - line.trim_start().len());
            let (word, tail) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
            let colour = match word {
                "+" => 32,
                "-" | "-/+" | "+/-" | "./+" => 31,
                "~" => 33,
                "<=" => 36,
                "Plan:" => 1,
                _ => return line.to_owned(),
            };
            format!(
                "{margin}\x1b[{colour}m{word}\x1b[0m{}",
                tail.replace("# forces replacement", "\x1b[31m# forces replacement\x1b[0m")
            )
        };
        to_stdout(&text.split_inclusive('\n').map(paint).collect::<String>());
    }

    pub(crate) fn diagnostic(&self, diagnostic: &Diagnostic) {
        self.diagnostic_as_json(diagnostic);
        if !self.json {
            self.diagnostic_as_text(diagnostic);
        }
    }

    fn diagnostic_as_json(&self, diagnostic: &Diagnostic) {
        let label = if diagnostic.is_warning { "Warning" } else { "Error" };
        let text = format!("{label}: {}", diagnostic.summary);
        self.json_message("diagnostic", &text, json!({"diagnostic": diagnostic.to_json()}));
    }

    fn diagnostic_as_text(&self, diagnostic: &Diagnostic) {
        let (label, colour) = if diagnostic.is_warning { ("Warning", 33) } else { ("Error", 31) };
        let body = if diagnostic.is_warning && self.compact_warnings {
            String::new()
        } else {
            printable(&diagnostic.body(self.width))
        };
        let summary = printable(&diagnostic.summary);
        let text = if self.color {
            let lines: String =
                format!("\x1b[1;{colour}m{label}:\x1b[0;1m {summary}\x1b[0m\n\n{body}")
                    .lines()
                    .map(|line| format!("\x1b[{colour}m│\x1b[0m {line}\n"))
                    .collect();
            format!("\x1b[{colour}m╷\x1b[0m\n{lines}\x1b[{colour}m╵\x1b[0m\n")
        } else {
            format!("\n{label}: {summary}\n\n{body}")
        };
        if diagnostic.is_warning {
            to_stdout(&text);
        } else {
            to_stderr(&text);
        }
    }

    /// Prints a warning where it does not mix with data.
    pub(crate) fn warn_on_stderr(&self, warning: &Diagnostic) {
        let text = format!("\nWarning: {}\n\n{}\n", warning.summary, warning.body(self.width));
        to_stderr(&printable(&text));
    }

    /// Prints the warnings, and fails if there are errors.
    pub(crate) fn check(&self, diagnostics: Diagnostics) -> Outcome<()> {
        let (mut warnings, errors): (Vec<_>, Vec<_>) =
            diagnostics.into_iter().partition(|diagnostic| diagnostic.is_warning);
        warnings.retain(|warning| !self.is_muted(warning));
        self.print_all(&warnings, self.consolidate_warnings, "warnings");
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    fn is_muted(&self, warning: &Diagnostic) -> bool {
        const FROM_MODULES: [&str; 2] = [
            "Variable marked as deprecated by the module author",
            "Value derived from a deprecated source",
        ];
        let file = Path::new(warning.span.as_ref().map_or("", |span| span.file()));
        FROM_MODULES.contains(&warning.summary.as_str())
            && self.muted_deprecations.as_ref().is_some_and(|directory| file.starts_with(directory))
    }

    fn print_all(&self, diagnostics: &[Diagnostic], consolidate: bool, plural: &str) {
        if self.json || !consolidate {
            return diagnostics.iter().for_each(|diagnostic| self.diagnostic(diagnostic));
        }
        diagnostics.iter().for_each(|diagnostic| self.diagnostic_as_json(diagnostic));

        let mut counts = HashMap::<_, usize>::new();
        for diagnostic in diagnostics {
            *counts.entry((&diagnostic.summary, &diagnostic.detail)).or_default() += 1;
        }

        for diagnostic in diagnostics {
            let Some(count) = counts.remove(&(&diagnostic.summary, &diagnostic.detail)) else {
                continue;
            };
            self.diagnostic_as_text(diagnostic);
            if count > 1 {
                let print = if diagnostic.is_warning { to_stdout } else { to_stderr };
                print(&format!("\n(and {} more similar {plural} elsewhere)\n", count - 1));
            }
        }
    }

    pub(crate) fn finish(&self, outcome: Outcome) -> i32 {
        outcome.unwrap_or_else(|errors| {
            self.print_all(&errors, self.consolidate_errors, "errors");
            1
        })
    }

    /// Reads an answer. Returns `None` if input is off, has ended, or is interrupted.
    pub(crate) fn ask(&self, question: &str) -> Option<String> {
        if !self.may_ask {
            return None;
        }
        to_stdout(&format!("{question}\n\n  Enter a value: "));
        let (send, answer) = mpsc::channel();
        std::thread::spawn(move || send.send(std::io::stdin().lines().next().and_then(Result::ok)));
        let answer = loop {
            match answer.recv_timeout(Duration::from_millis(100)) {
                Ok(answer) => break answer,
                Err(_) if INTERRUPTED.load(Ordering::Relaxed) => break None,
                Err(_) => {}
            }
        };
        to_stdout("\n");
        answer
    }

    /// Like [`Ui::ask`]; a `secret` is not echoed by the terminal.
    pub(crate) fn ask_for(&self, question: &str, secret: bool) -> Option<String> {
        use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
        let Some(saved) = tcgetattr(std::io::stdin()).ok().filter(|_| secret) else {
            return self.ask(question);
        };
        let mut silent = saved.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        crate::handle_interrupts(crate::FirstSignal::Stops);
        // These fail only if the terminal has gone since its settings were read.
        tcsetattr(std::io::stdin(), OptionalActions::Now, &silent).ok();
        let answer = self.ask(question);
        tcsetattr(std::io::stdin(), OptionalActions::Now, &saved).ok();
        answer
    }

    pub(crate) fn confirm(&self, question: &str) -> Outcome<bool> {
        match self.ask(&format!("\n{question}\n  Only 'yes' will be accepted to approve.")) {
            Some(answer) => Ok(answer.trim() == "yes"),
            None => fail(
                "No confirmation",
                "The operation needs approval, and no answer could be read. Use -auto-approve (or \
                 -force, -force-copy) to go on without asking.",
            ),
        }
    }

    pub(crate) fn progress(&self, id: &ObjectId, event: Event<'_>) {
        if self.quiet {
            return;
        }
        let running = || isopod_base::lock(&self.running);
        let (kind, text, mut hook) = match event {
            Event::Started(operation, value) => {
                running().insert(id.clone(), (operation, Instant::now()));
                (
                    if operation == Operation::Refresh { "refresh_start" } else { "apply_start" },
                    format!("{id}: {}...{}", words(operation)[0], identity(value)),
                    hook(operation, value),
                )
            }
            Event::Finished(operation, value) => {
                let elapsed =
                    running().remove(id).map_or(0, |(_, started)| started.elapsed().as_secs());
                let mut hook = hook(operation, value.unwrap_or(&Value::NULL));
                hook["elapsed_seconds"] = elapsed.into();
                match value {
                    Some(value) if operation != Operation::Refresh => (
                        "apply_complete",
                        format!(
                            "{id}: {} complete after {}{}",
                            words(operation)[1],
                            seconds(elapsed),
                            identity(value)
                        ),
                        hook,
                    ),
                    _ if !self.has_json() => return,
                    Some(value) => (
                        "refresh_complete",
                        format!("{id}: Refresh complete{}", identity(value)),
                        hook,
                    ),
                    None => (
                        "apply_errored",
                        format!("{id}: {} errored after {}", words(operation)[1], seconds(elapsed)),
                        hook,
                    ),
                }
            }
            Event::Provisioning(kind) => (
                "provision_start",
                format!("{id}: Provisioning with '{kind}'..."),
                json!({"provisioner": kind}),
            ),
            Event::Output(kind, line) => (
                "provision_progress",
                format!("{id} ({kind}): {line}"),
                json!({"provisioner": kind, "output": line}),
            ),
        };
        if !self.json && !matches!(kind, "refresh_complete" | "apply_errored") {
            to_stdout(&format!("{text}\n"));
        }
        if self.has_json() {
            hook["resource"] = resource_json(&id.address);
            self.json_message(kind, &text, json!({"hook": hook}));
        }
    }

    /// Runs `work`, and meanwhile says every ten seconds which operations are still going on.
    pub(crate) fn with_heartbeat<T>(&self, work: impl FnOnce() -> T) -> T {
        let (working, finished) = mpsc::channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || while finished.recv_timeout(HEARTBEAT) == Err(mpsc::RecvTimeoutError::Timeout) {
                let running = isopod_base::lock(&self.running).clone();
                for (id, (operation, started)) in running.iter().filter(|(_, (operation, started))| *operation != Operation::Import && started.elapsed() >= HEARTBEAT / 2) {
                    let elapsed = started.elapsed().as_secs();
                    self.message("apply_progress", &format!("{id}: Still {}... [{} elapsed]", words(*operation)[0].to_lowercase(), seconds(elapsed)), json!({"hook": {"resource": resource_json(&id.address), "elapsed_seconds": elapsed}}));
                }
            });
            let _working = working;
            work()
        })
    }
}

fn words(operation: Operation) -> [&'static str; 2] {
    match operation {
        Operation::Refresh => ["Refreshing state", "Refresh"],
        Operation::Import => ["Preparing import", "Import"],
        Operation::Read => ["Reading", "Read"],
        Operation::Open => ["Opening", "Open"],
        Operation::Close => ["Closing", "Close"],
        Operation::Create => ["Creating", "Creation"],
        Operation::Update => ["Modifying", "Modifications"],
        Operation::Delete => ["Destroying", "Destruction"],
    }
}

fn seconds(count: u64) -> String {
    isopod_base::units::go_duration(Duration::from_secs(count))
}

/// Finds the attribute by which people know an object. Marked values are never used.
fn identifier(value: &Value) -> Option<(&'static str, &str)> {
    ["id", "name"].into_iter().find_map(|key| match (value, value.get(key)) {
        (Value::Object(_), Value::String(text)) => Some((key, &**text)),
        _ => None,
    })
}

fn identity(value: &Value) -> String {
    identifier(value).map(|(key, text)| format!(" [{key}={text}]")).unwrap_or_default()
}

fn hook(operation: Operation, value: &Value) -> Json {
    let mut hook = json!({"action": format!("{operation:?}").to_lowercase()});
    if let Some((key, text)) = identifier(value) {
        (hook["id_key"], hook["id_value"]) = (key.into(), text.into());
    }
    hook
}

pub(crate) fn resource_json(address: &Address) -> Json {
    let resource = &address.resource;
    json!({
        "addr": address.to_string(), "module": address.module.to_string(), "resource": format!("{resource}{}", address.key), "implied_provider": resource.kind.split('_').next(),
        "resource_type": resource.kind, "resource_name": resource.name, "resource_key": address.key,
    })
}

/// Replaces the control characters with which a module or a server could drive the terminal.
fn printable(text: &str) -> String {
    sanitize(&text.replace("\r\n", "\n"))
}

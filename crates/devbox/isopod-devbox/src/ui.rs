//! Output for people, or as `--machine-readable` records.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) static MACHINE_READABLE: AtomicBool = AtomicBool::new(false);

/// Prints a line of a command's result.
pub(crate) fn print(text: &str) {
    emit("", text);
}

/// Prints a line of progress.
pub(crate) fn say(machine: &str, text: &str) {
    emit(machine, &format!("==> {machine}: {text}"));
}

/// Prints a line of a guest's output.
pub(crate) fn detail(machine: &str, text: &str) {
    emit(machine, &format!("    {machine}: {text}"));
}

pub(crate) fn warn(text: &str) {
    writeln!(std::io::stderr(), "{text}").ok();
}

/// Prints a record, if records were asked for.
pub(crate) fn record(machine: &str, kind: &str, data: &[&str]) {
    if MACHINE_READABLE.load(Ordering::Relaxed) {
        let escape = |field: &&str| {
            field.replace(',', "%!(VAGRANT_COMMA)").replace('\n', "\\n").replace('\r', "\\r")
        };
        let fields: Vec<_> = data.iter().map(escape).collect();
        let now = isopod_base::times::Timestamp::now().seconds();
        writeln!(std::io::stdout(), "{now},{machine},{kind},{}", fields.join(",")).ok();
    }
}

fn emit(machine: &str, text: &str) {
    record(machine, "ui", &["info", text]);
    if !MACHINE_READABLE.load(Ordering::Relaxed) {
        writeln!(std::io::stdout(), "{text}").ok();
    }
}

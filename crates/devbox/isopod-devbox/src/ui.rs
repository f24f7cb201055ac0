//! Output for people, or as `--machine-readable` records.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard};

use isopod_base::lock;
use regex_lite::Regex;

const MASK: &str = "*****";

pub(crate) static MACHINE_READABLE: AtomicBool = AtomicBool::new(false);

/// Returns the values to mask, longest first, so that no part of a longer one remains.
fn secrets() -> MutexGuard<'static, Vec<String>> {
    static SECRETS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    lock(&SECRETS)
}

/// Masks these values in all later messages and in the output of provisioners and triggers.
pub(crate) fn hide(values: impl IntoIterator<Item = String>) {
    let mut secrets = secrets();
    for value in values {
        // Output is printed line by line.
        secrets.extend(
            value.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned),
        );
    }
    secrets.sort_by(|a, b| b.len().cmp(&a.len()).then(a.cmp(b)));
    secrets.dedup();
}

pub(crate) fn has_secrets() -> bool {
    !secrets().is_empty()
}

fn without_secrets(text: &str) -> String {
    secrets().iter().fold(text.to_owned(), |text, secret| text.replace(secret, MASK))
}

/// Masks secrets, and the logins and access tokens of URLs.
pub(crate) fn without_logins(text: &str) -> String {
    static LOGIN: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(://)[^/\s]+(@)|([?&]access_token=)[^&\s]+").expect("the pattern is fixed")
    });
    LOGIN.replace_all(&without_secrets(text), format!("${{1}}${{3}}{MASK}${{2}}")).into_owned()
}

/// Prints a line of a command's result.
pub(crate) fn print(text: &str) {
    emit("", text);
}

/// Prints a line of progress.
pub(crate) fn say(machine: &str, text: &str) {
    emit(machine, &format!("==> {machine}: {}", without_logins(text)));
}

/// Prints a line of a guest's output.
pub(crate) fn detail(machine: &str, text: &str) {
    emit(machine, &format!("    {machine}: {}", without_secrets(text)));
}

pub(crate) fn warn(text: &str) {
    // Write errors are dropped in this module: a closed terminal must not end a command halfway.
    writeln!(std::io::stderr(), "{}", without_logins(text)).ok();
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

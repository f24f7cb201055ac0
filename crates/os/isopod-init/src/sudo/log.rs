//! The record of what `sudo` has allowed and refused.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};

use isopod_base::times::Timestamp;

use super::accounts::Account;
use super::options::Options;

const ALLOWED: &str = "/var/log/sudo.log";
/// Any user can cause refusals, which must not rotate the allowed commands away.
const REFUSED: &str = "/var/log/sudo-refused.log";
/// A log is rotated at this size, and one old file is kept.
const MAX_LOG_BYTES: u64 = 8 << 20;
const MAX_FIELD_CHARACTERS: usize = 8192;

/// Records an attempt. A full disk must not lock the administrator out, so a failure is only shown.
pub(super) fn record(
    user: &Account,
    target: &Account,
    line: &str,
    options: &Options,
    is_allowed: bool,
) {
    let (path, verdict) = if is_allowed { (ALLOWED, "allowed") } else { (REFUSED, "refused") };
    // The directory and the variables decide what a command line does. Values may be secrets.
    let directory = std::env::current_dir().unwrap_or_default();
    let names = options.variables.iter().map(|(name, _)| name.as_str());
    let names: Vec<_> =
        options.preserves_environment.then_some("-E").into_iter().chain(names).collect();
    let variables = match names.is_empty() {
        true => String::new(),
        false => format!(" with {}", field(&names.join(" "))),
    };
    let entry = format!(
        "{} {verdict} {} as {}: {} in {}{variables}\n",
        Timestamp::now().rfc3339(),
        user.identity.name,
        target.identity.name,
        field(line),
        field(&directory.to_string_lossy()),
    );
    if let Err(error) = append(path, &entry) {
        // There is no further place to report it.
        writeln!(std::io::stderr(), "sudo: cannot write {path}: {error}").ok();
    }
}

/// Quotes the caller's text, so that it cannot forge an entry, and marks it if it is cut short.
fn field(text: &str) -> String {
    match text.char_indices().nth(MAX_FIELD_CHARACTERS) {
        Some((end, _)) => format!("{:?} and {} more bytes", &text[..end], text.len() - end),
        None => format!("{text:?}"),
    }
}

fn append(path: &str, entry: &str) -> std::io::Result<()> {
    let mut file = File::options().append(true).create(true).mode(0o600).open(path)?;
    file.write_all(entry.as_bytes())?;

    // If two processes rotated the same file, the second would replace it with a new, empty one.
    // The lock is not waited for, since the caller of the other process can stop it.
    let written = file.metadata()?;
    if written.len() >= MAX_LOG_BYTES
        && file.try_lock().is_ok()
        && fs::metadata(path).is_ok_and(|current| current.ino() == written.ino())
    {
        fs::rename(path, format!("{path}.1"))?;
    }
    Ok(())
}

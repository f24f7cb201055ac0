//! Programs and directories on the host.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_base::{Digest, user_places};
use serde_json::Value;

/// Returns the directory of boxes and of the index of machines. Vagrant's own is left alone.
pub(crate) fn home() -> Result<PathBuf> {
    match std::env::var_os("VAGRANT_HOME") {
        Some(home) => Ok(std::path::absolute(home)?.join("isopod")),
        None => Ok(user_places::data_directory().context("HOME is not set")?.join("isopod/devbox")),
    }
}

/// Returns Vagrant's own directory, which may hold a Vagrantfile, a key and a token.
pub(crate) fn vagrant_home() -> Option<PathBuf> {
    let named = std::env::var_os("VAGRANT_HOME").and_then(|home| std::path::absolute(home).ok());
    named.or_else(|| Some(user_home()?.join(".vagrant.d")))
}

/// Returns `$HOME`. The standard library would fall back on the C library's name service, whose
/// modules crash a static program.
pub(crate) fn user_home() -> Option<PathBuf> {
    std::env::var_os("HOME").map(PathBuf::from)
}

/// Returns twelve hexadecimal digits that stand for `text` in socket paths and MAC addresses.
pub(crate) fn short_hash(text: &str) -> String {
    Digest::sha256(text.as_bytes()).hex()[..12].to_owned()
}

/// Returns a command that runs this binary, whatever name it was called by.
pub(crate) fn isopod() -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg0("isopod");
    Ok(command)
}

/// Runs a program and returns its trimmed output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output =
        command.output().with_context(|| format!("cannot run {program}: is it installed?"))?;
    ensure!(
        output.status.success(),
        "{program} failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Runs a program on our own streams, and returns its exit code.
pub(crate) fn status(command: &mut Command) -> Result<i32> {
    let program = command.get_program().display().to_string();
    Ok(command
        .status()
        .with_context(|| format!("cannot run {program}: is it installed?"))?
        .code()
        .unwrap_or(255))
}

/// Runs a provisioner's or a trigger's program like [`status`], with secrets masked in its output.
pub(crate) fn masked_status(machine: &str, mut command: Command) -> Result<i32> {
    if !crate::ui::has_secrets() {
        return status(&mut command);
    }

    // A file, because a pipe would stay open for as long as any daemon that the program starts.
    let log = tempfile::NamedTempFile::new()?;
    let writer = std::fs::File::options().append(true).open(&log)?;
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
    let mut reader = BufReader::new(log.as_file());
    let mut line = Vec::new();
    loop {
        let exit = child.try_wait()?;
        while reader.read_until(b'\n', &mut line)? > 0 || exit.is_some() && !line.is_empty() {
            if line.ends_with(b"\n") || exit.is_some() {
                crate::ui::detail(machine, String::from_utf8_lossy(&line).trim_end());
                line.clear();
            }
        }
        if let Some(exit) = exit {
            return Ok(exit.code().unwrap_or(255));
        }
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

/// Starts a background service of [`crate::services`], and waits until it listens.
pub(crate) fn start_service(request: &Value) -> Result<()> {
    let mut command = isopod()?;
    command.args(["devbox", crate::services::COMMAND, &request.to_string()]);
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().context("no pipe")?).read_line(&mut line)?;
    ensure!(line == "ready\n", "a background service did not start: {}", line.trim());
    Ok(())
}

pub(crate) fn read_json(path: &Path) -> Result<Value> {
    let text =
        isopod_base::text::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} is not valid JSON", path.display()))
}

pub(crate) fn write(path: &Path, content: &str) -> Result<()> {
    std::fs::create_dir_all(path.parent().unwrap_or(path))?;
    Ok(isopod_base::files::replace(path, content.as_bytes(), 0o600)?)
}

/// Returns a directory's entries, sorted. A missing directory has none.
pub(crate) fn children(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

//! The provisioners that work over SSH: `remote-exec` and `file`.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::{fs, io};

use isopod_infra_values::Value;
use isopod_ssh::{Session, Terminal, quote, quote_path};

use crate::BuiltinError;
use crate::connection::Connection;
use crate::provisioners::{Lines, Output};

/// OpenTofu's terminal. Scripts rely on it: `nohup` redirects only a terminal, and `sudo` may need one.
const TERMINAL: Terminal = Terminal::Pseudo { columns: 40, rows: 80 };

/// Checks that a provisioner has exactly one of the arguments that name its work. One that is
/// unknown may yet turn out either way.
pub(crate) fn check_arguments(kind: &str, config: &Value) -> Result<(), BuiltinError> {
    let (names, rule): (&[&str], _) = match kind {
        "file" => (&["source", "content"], "Exactly one of source and content must be set."),
        _ => (
            &["inline", "script", "scripts"],
            "Exactly one of inline, script and scripts must be set.",
        ),
    };
    let given: Vec<&Value> =
        names.iter().map(|name| config.get(name)).filter(|value| !value.is_null()).collect();
    if given.is_empty() || given.iter().filter(|value| value.is_known()).count() > 1 {
        return Err(BuiltinError::InvalidArgument(rule));
    }
    Ok(())
}

pub(crate) fn remote_exec(
    config: &Value,
    connection: &Value,
    output: Output<'_>,
) -> Result<(), BuiltinError> {
    check_arguments("remote-exec", config)?;
    let connection = Connection::parse(connection)?;
    let scripts = scripts(config)?;

    let mut session = connection.open(output)?;
    for script in scripts {
        let path = quote_path(&connection.script_path());
        match upload_script(&session, &path, &script) {
            // An earlier script may have restarted the machine or its SSH server.
            Err(BuiltinError::Ssh(error)) if error.is_transient() => {
                session = connection.open(output)?;
                upload_script(&session, &path, &script)?;
            }
            other => other?,
        }

        // The script may hold secrets, so it is removed whether or not it succeeds.
        let command = in_shell(&format!("{path}; status=$?; rm -f {path}; exit $status"));
        let mut lines = Lines::new(output);
        let mut print = |_, bytes: &[u8]| lines.push(bytes);
        let status = session.run_script(&command, TERMINAL, &mut io::empty(), &mut print)?;
        lines.finish((status != 0).then(|| format!("exit status {status}")))?;
    }
    Ok(())
}

fn scripts(config: &Value) -> Result<Vec<Vec<u8>>, BuiltinError> {
    if let Some(lines) = config.get("inline").items() {
        let lines = lines.iter().filter_map(Value::as_str);
        return Ok(vec![lines.flat_map(|line| [line, "\n"]).collect::<String>().into_bytes()]);
    }

    let read = |path: &str| {
        fs::read(path).map_err(|cause| BuiltinError::Unreadable { path: path.into(), cause })
    };
    let paths = config.get("scripts").children().chain([config.get("script")]);
    paths.filter_map(Value::as_str).map(read).collect()
}

/// Writes a script to a path that is quoted already.
fn upload_script(session: &Session, path: &str, script: &[u8]) -> Result<(), BuiltinError> {
    let interpreter: &[u8] = if script.starts_with(b"#!") { b"" } else { b"#!/bin/sh\n" };
    let command = in_shell(&format!("umask 077 && cat >{path} && chmod 700 {path}"));

    let result = session.feed(&command, &mut interpreter.chain(script))?;
    if result.status != 0 {
        return Err(BuiltinError::Upload(String::from_utf8_lossy(&result.stderr).trim().into()));
    }
    Ok(())
}

/// The user's login shell may be fish or csh.
fn in_shell(commands: &str) -> String {
    format!("sh -c {}", quote(commands))
}

pub(crate) fn file(
    config: &Value,
    connection: &Value,
    output: Output<'_>,
) -> Result<(), BuiltinError> {
    check_arguments("file", config)?;
    let connection = Connection::parse(connection)?;
    let destination = config.get("destination").as_str().unwrap_or_default();
    let session = connection.open(output)?;

    let Some(source) = config.get("source").as_str() else {
        let content = config.get("content").as_str().unwrap_or_default();
        return Ok(session.write_file(&file_path(destination), &mut content.as_bytes())?);
    };
    let path = expand_home(source);
    if !path.is_dir() {
        return Ok(session.upload(&path, &file_path(destination))?);
    }

    // As with scp, a directory goes into a destination that exists, and else becomes it. A final
    // slash stands for its contents.
    let name = path.file_name().filter(|_| !source.ends_with('/') && !source.ends_with("/."));
    let exists = session.output(&format!("test -d {}", quote_path(destination)))?.status == 0;
    let destination = match name.filter(|_| exists) {
        Some(name) => format!("{destination}/{}", name.display()),
        None => destination.into(),
    };
    Ok(session.upload(&path, &destination)?)
}

/// Returns the file that OpenTofu writes for a destination: `/srv/app/` becomes `/srv/app/app`.
fn file_path(destination: &str) -> String {
    match Path::new(destination).file_name().filter(|_| destination.ends_with('/')) {
        Some(name) => format!("{destination}{}", name.display()),
        None => destination.into(),
    }
}

fn expand_home(path: &str) -> PathBuf {
    match (Path::new(path).strip_prefix("~"), std::env::var_os("HOME").map(PathBuf::from)) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path.into(),
    }
}

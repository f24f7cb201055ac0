//! Reads the files of `EnvironmentFile=`, in the syntax of systemd.exec(5).

use std::io::{self, ErrorKind, Write};
use std::iter::Peekable;

use anyhow::{Context, Result};

type Input = Peekable<std::vec::IntoIter<u8>>;

/// Returns a file's assignments in order. As in systemd, the prefix `-` skips a file that cannot be
/// read, for whatever reason.
pub(crate) fn read(setting: &str) -> Result<Vec<(String, String)>> {
    let optional_path = setting.strip_prefix('-');
    let path = optional_path.unwrap_or(setting);
    match std::fs::read(path).and_then(parse) {
        Err(error) if optional_path.is_some() => {
            if error.kind() != ErrorKind::NotFound {
                // A warning that cannot be written must not stop the unit.
                writeln!(io::stderr(), "the environment file {path} is skipped: {error}").ok();
            }
            Ok(Vec::new())
        }
        outcome => outcome.with_context(|| format!("cannot read {path}")),
    }
}

/// Skips comments and lines without `=`. Only the assignments must be UTF-8.
fn parse(bytes: Vec<u8>) -> io::Result<Vec<(String, String)>> {
    let mut input = bytes.into_iter().peekable();
    let mut assignments = Vec::new();
    while let Some(first) = input.find(|byte| !byte.is_ascii_whitespace()) {
        if matches!(first, b'#' | b';') {
            while input.next_if(is_within_line).is_some() {}
            continue;
        }

        let mut name = vec![first];
        while let Some(byte) = input.next_if(|byte| is_within_line(byte) && *byte != b'=') {
            name.push(byte);
        }
        if input.next_if_eq(&b'=').is_some() {
            assignments.push((decode(name.trim_ascii_end())?, decode(&value(&mut input))?));
        }
    }
    Ok(assignments)
}

/// Reads any number of quoted parts, which may span lines, and then the rest of the line.
fn value(input: &mut Input) -> Vec<u8> {
    let mut value = Vec::new();
    while let Some(byte) = input.next_if(|byte| b" \t'\"".contains(byte)) {
        match byte {
            b'\'' => value.extend(input.by_ref().take_while(|byte| *byte != b'\'')),
            b'"' => push_double_quoted(&mut value, input),
            _ => {}
        }
    }

    // From here on, quotes are ordinary characters. Trailing blanks count only if they are escaped.
    let mut significant_length = value.len();
    while let Some(byte) = input.next_if(is_within_line) {
        if byte == b'\\' {
            value.extend(input.next().filter(is_within_line));
        } else {
            value.push(byte);
        }
        if !matches!(byte, b' ' | b'\t') {
            significant_length = value.len();
        }
    }
    value.truncate(significant_length);
    value
}

/// Appends the text up to the closing quote. A backslash escapes the same characters as in a shell.
fn push_double_quoted(value: &mut Vec<u8>, input: &mut Input) {
    while let Some(byte) = input.next() {
        match byte {
            b'"' => break,
            b'\\' => match input.next() {
                Some(b'\n') | None => {}
                Some(special @ (b'"' | b'\\' | b'`' | b'$')) => value.push(special),
                Some(other) => value.extend([b'\\', other]),
            },
            _ => value.push(byte),
        }
    }
}

fn is_within_line(byte: &u8) -> bool {
    !matches!(*byte, b'\n' | b'\r')
}

fn decode(bytes: &[u8]) -> io::Result<String> {
    // The message leaves the text out, because it may be a secret.
    String::from_utf8(bytes.to_vec())
        .map_err(|_| io::Error::new(ErrorKind::InvalidData, "an assignment is not valid UTF-8"))
}

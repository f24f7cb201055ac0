//! The files from which `fileKeyRef` takes variables: lines of `NAME='VALUE'`, as a shell reads them.
//!
//! A value has no escapes, and may span lines. No error quotes the file, which may hold secrets.

const BLANKS: [char; 2] = [' ', '\t'];

/// A fault in an env file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid environment variable format at line {line}: {problem}")]
pub struct InvalidEnvFile {
    line: usize,
    problem: &'static str,
}

/// Returns the first value of `key`. As with the kubelet, the lines after it are not checked.
pub(crate) fn lookup(text: &str, key: &str) -> Result<Option<String>, InvalidEnvFile> {
    let mut lines = text.lines().zip(1..);
    while let Some((statement, line)) = lines.next() {
        if is_blank_or_comment(statement) {
            continue;
        }

        let invalid = |problem| InvalidEnvFile { line, problem };
        let statement = statement.trim_start_matches(BLANKS);
        let (name, rest) = statement.split_once('=').ok_or(invalid("missing '='"))?;
        if name.is_empty() {
            return Err(invalid("empty variable name"));
        }
        if name.ends_with(BLANKS) {
            return Err(invalid("whitespace before '=' is not allowed"));
        }

        let value = value(rest, lines.by_ref().map(|(text, _)| text)).map_err(invalid)?;
        if name == key {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

/// Reads what follows an `=`, with as many of the next lines as the quotes span.
fn value<'a>(rest: &'a str, next: impl Iterator<Item = &'a str>) -> Result<String, &'static str> {
    // For a shell, a blank ends the assignment.
    if rest.starts_with(BLANKS) {
        return Ok(String::new());
    }
    let first = rest.strip_prefix('\'').ok_or("value must be enclosed in single quotes")?;

    let mut value = String::new();
    for line in std::iter::once(first).chain(next) {
        match line.split_once('\'') {
            Some((last, after)) if is_blank_or_comment(after) => return Ok(value + last),
            Some(_) => return Err("unexpected content after closing quote"),
            None => value.extend([line, "\n"]),
        }
    }
    Err("unclosed single quote")
}

fn is_blank_or_comment(text: &str) -> bool {
    matches!(text.trim_start_matches(BLANKS).chars().next(), None | Some('#'))
}

//! The syntax of unit files, systemd.syntax(7).

/// The longest line that Ignition accepts in a unit.
const MAX_LINE_BYTES: usize = 2048;

/// One `KEY=VALUE` line, with continuation lines joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The section's name, without brackets.
    pub section: String,
    /// The key.
    pub key: String,
    /// The value, without surrounding white space.
    pub value: String,
}

/// A line that is neither a section header, an assignment nor a comment.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line} of the unit {problem}")]
pub struct SyntaxError {
    line: usize,
    problem: &'static str,
}

/// Parses a unit file. Lines before the first section are ignored, as systemd ignores them.
pub fn parse(text: &str) -> Result<Vec<Assignment>, SyntaxError> {
    let is_comment = |line: &str| line.starts_with(['#', ';']);
    let text = isopod_base::text::without_bom(text);
    if let Some(index) = text.lines().position(|line| line.len() >= MAX_LINE_BYTES) {
        let problem = "is longer than 2047 bytes: split it with a backslash";
        return Err(SyntaxError { line: index + 1, problem });
    }
    let mut assignments = Vec::new();
    let mut section = None;
    let mut lines = text.lines().map(str::trim).enumerate();
    while let Some((index, line)) = lines.next() {
        let fail = |problem| SyntaxError { line: index + 1, problem };
        if line.is_empty() || is_comment(line) {
            continue;
        }
        if let Some(header) = line.strip_prefix('[') {
            match header.split_once(']') {
                Some((name, "")) => section = Some(name),
                Some(_) => return Err(fail("has text after the section's name")),
                None => return Err(fail("lacks the ] after the section's name")),
            }
            continue;
        }
        let Some(section) = section else { continue };
        let (key, value) = line.split_once('=').ok_or_else(|| fail("is not KEY=VALUE"))?;
        let mut value = value.to_owned();
        while value.bytes().rev().take_while(|&byte| byte == b'\\').count() % 2 == 1 {
            value.pop();
            value.push(' ');
            value += lines.find(|(_, line)| !is_comment(line)).map_or("", |(_, line)| line);
        }
        let section = section.into();
        let key = key.trim().into();
        let value = value.trim().into();
        assignments.push(Assignment { section, key, value });
    }
    Ok(assignments)
}

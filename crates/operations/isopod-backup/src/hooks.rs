//! The commands that a container names for making its dump, and for loading that again.

use anyhow::{Context, Result, bail};

/// A command whose output is saved.
pub(crate) const COMMAND_KEY: &str = "isopod.io/backup-command";
/// A command that reads that output again.
pub(crate) const LOAD_KEY: &str = "isopod.io/backup-load-command";

/// Reads the value of one of the keys: a line for `sh -c`, or a JSON array.
pub(crate) fn parse_command(key: &str, text: &str) -> Result<Vec<String>> {
    let text = text.trim();
    if text.is_empty() || text == "[]" {
        bail!("{key} is empty");
    }
    // `[ -f x ] && …` is a line for the shell.
    if text.strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with('"')) {
        return serde_json::from_str(text).with_context(|| format!("{key} is not a JSON array"));
    }
    Ok(["sh", "-c", text].map(str::to_owned).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands() {
        let parse = |text| parse_command(COMMAND_KEY, text).ok().map(|words| words.join("|"));
        assert_eq!(parse("pg_dumpall -U x").as_deref(), Some("sh|-c|pg_dumpall -U x"));
        assert_eq!(parse("[ -f x ] && cat x").as_deref(), Some("sh|-c|[ -f x ] && cat x"));
        assert_eq!(parse(r#"["dump", "a b"]"#).as_deref(), Some("dump|a b"));
        assert_eq!(parse(r#"["dump", 1]"#), None);
        assert_eq!(parse(" "), None);
    }
}

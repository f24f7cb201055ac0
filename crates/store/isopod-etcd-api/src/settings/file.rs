//! The configuration file: a YAML mapping of options, in which those of TLS stand in mappings of
//! their own.

use std::fs;
use std::path::Path;

use isopod_yaml::{Node, Options, Value};

use super::{SettingsError, options};

const MAX_BYTES: u64 = 1 << 20;
/// The options that are durations and have an effect.
const DURATIONS: [&str; 4] = [
    "corrupt-check-time",
    "grpc-keepalive-interval",
    "grpc-keepalive-timeout",
    "watch-progress-notify-interval",
];

/// An option as the file has it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The name of its flag.
    pub(super) name: String,
    pub(super) value: String,
    pub(super) line: usize,
}

pub(super) fn read(path: &Path) -> Result<Vec<Entry>, SettingsError> {
    let unreadable = |source| SettingsError::File { path: path.to_owned(), source };
    if fs::metadata(path).map_err(unreadable)?.len() > MAX_BYTES {
        return Err(syntax(path, 1, "the file is larger than 1 MiB"));
    }
    let text = isopod_base::text::read(path).map_err(unreadable)?;
    parse(&text).map_err(|(line, reason)| syntax(path, line, &reason))
}

fn syntax(path: &Path, line: usize, reason: &str) -> SettingsError {
    SettingsError::Syntax { path: path.to_owned(), line, reason: reason.to_owned() }
}

fn parse(text: &str) -> Result<Vec<Entry>, (usize, String)> {
    // etcd reads the file with the library that Kubernetes uses, in which `on` is a boolean.
    let root = isopod_yaml::parse_one(text, &Options::kubernetes()).map_err(|error| {
        (error.position().map_or(1, |position| position.line), error.message().to_owned())
    })?;
    if !matches!(root.value, Value::Mapping(_) | Value::Null) {
        return Err((root.position.line, "expected a mapping of options".to_owned()));
    }
    let mut entries = Vec::new();
    for (key, value) in root.entries() {
        if matches!(value.value, Value::Mapping(_)) {
            let section = key.text().unwrap_or_default();
            for (key, value) in value.entries() {
                entries.push(entry(Some(&section), key, value)?);
            }
        } else {
            entries.push(entry(None, key, value)?);
        }
    }
    Ok(entries)
}

fn entry(section: Option<&str>, key: &Node, value: &Node) -> Result<Entry, (usize, String)> {
    let name = flag(section, &key.text().unwrap_or_default());
    let is_switch = options::by_name(&name).is_some_and(options::Opt::is_switch);
    let scalar = |node: &Node| match &node.value {
        Value::Null => Ok(String::new()),
        Value::Bool(on) if is_switch => Ok(on.to_string()),
        // Go decodes a number as nanoseconds where it expects a duration.
        Value::Int(nanos) if DURATIONS.iter().any(|it| name.ends_with(it)) => {
            Ok(format!("{nanos}ns"))
        }
        Value::Float(number) if number.fract() == 0.0 => Ok(format!("{number:.0}")),
        _ => node.text().map(Into::into).ok_or_else(|| {
            (node.position.line, format!("{name}: expected a value or a list of values"))
        }),
    };
    let value = match &value.value {
        Value::Sequence(items) => {
            items.iter().map(scalar).collect::<Result<Vec<_>, _>>()?.join(",")
        }
        _ => scalar(value)?,
    };
    Ok(Entry { name, value, line: key.position.line })
}

/// The flag that a key in a section means.
fn flag(section: Option<&str>, key: &str) -> String {
    match (section, key) {
        (None, _) => key.to_owned(),
        (Some("client-transport-security"), "allowed-cn" | "allowed-hostname") => {
            format!("client-cert-{key}")
        }
        (Some("client-transport-security"), "crl-file") => "client-crl-file".to_owned(),
        (Some("peer-transport-security"), "allowed-cn" | "allowed-hostname") => {
            format!("peer-cert-{key}")
        }
        (Some("client-transport-security"), _) => key.to_owned(),
        (Some("peer-transport-security"), _) => format!("peer-{key}"),
        (Some("socket-options"), _) => format!("socket-{key}"),
        (Some("discovery-config"), _) => format!("discovery-{key}"),
        (Some(section), _) => format!("{section}.{key}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_and_the_sections_of_tls() {
        let text = "name: 'a'\nmax-txn-ops: 5\nlog-outputs: [stderr]\n\
                    peer-transport-security:\n  cert-file: p.crt\n  allowed-cn:\n\
                    client-transport-security:\n  client-cert-auth: true\nquota-backend-bytes: null\n";
        let entries = parse(text).unwrap();
        let found: Vec<_> =
            entries.iter().map(|it| (it.name.as_str(), it.value.as_str(), it.line)).collect();
        assert_eq!(
            found,
            [
                ("name", "a", 1),
                ("max-txn-ops", "5", 2),
                ("log-outputs", "stderr", 3),
                ("peer-cert-file", "p.crt", 5),
                ("peer-cert-allowed-cn", "", 6),
                ("client-cert-auth", "true", 8),
                ("quota-backend-bytes", "", 9),
            ]
        );
    }

    #[test]
    fn other_documents_are_refused_with_their_line() {
        assert_eq!(parse("word").unwrap_err().0, 1);
        assert_eq!(parse("a: 1\nb:\n  c:\n    d: 1\n").unwrap_err().0, 4);
        assert!(parse("a: [").is_err());
        assert_eq!(parse("").unwrap(), []);
    }
}

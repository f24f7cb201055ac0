//! The hosts that a container is configured to connect to, and near misses of their names.
//!
//! Values may hold passwords, so only a variable's name, the host and the port are kept.

use std::net::IpAddr;

const HOST_SUFFIXES: [&str; 6] = ["HOST", "HOSTNAME", "ADDR", "ADDRESS", "SERVER", "ENDPOINT"];
/// In variables with these words, `name:1234` may be a login rather than a host and a port.
const SECRET_WORDS: [&str; 9] =
    ["PASS", "PWD", "SECRET", "TOKEN", "KEY", "AUTH", "CRED", "LOGIN", "USER"];
/// Variables with these words name the container's own address, or no peer at all.
const OWN_WORDS: [&str; 9] =
    ["LISTEN", "BIND", "VIRTUAL", "ALLOWED", "ADVERTISE", "PUBLIC", "ORIGIN", "NO_PROXY", "IMAGE"];
const DEFAULT_PORTS: [(&str, u16); 8] = [
    ("http", 80),
    ("https", 443),
    ("postgres", 5432),
    ("postgresql", 5432),
    ("mysql", 3306),
    ("redis", 6379),
    ("amqp", 5672),
    ("mongodb", 27017),
];
const NAME_BYTES_MAX: usize = 253;

/// A host that a setting or the log names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// The place that names it: a variable's name, `its command` or `its log`.
    pub source: String,
    /// The host, in lower case.
    pub host: String,
    /// The TCP port, if it is known.
    pub port: Option<u16>,
    /// Whether the log says that the name could not be resolved.
    pub is_unresolved: bool,
}

/// Returns the hosts that variables and a command line name, and the one that a log misses.
/// Those that the log confirms come first.
pub fn references(variables: &[(&str, &str)], command: &[&str], log: &[String]) -> Vec<Reference> {
    let mut found = Vec::new();
    for (name, value) in variables {
        let upper = name.to_uppercase();
        if OWN_WORDS.iter().any(|word| upper.contains(word)) || upper == "HOSTNAME" {
            continue;
        }
        let is_secret = SECRET_WORDS.iter().any(|word| upper.contains(word));
        let bare = || endpoint(value).filter(|(_, port)| port.is_some() && !is_secret);
        let named = || {
            let prefix = HOST_SUFFIXES.iter().find_map(|suffix| upper.strip_suffix(suffix))?;
            let sibling = variables.iter().find(|(other, _)| *other == format!("{prefix}PORT"));
            let (host, _) = endpoint(value).filter(|_| !prefix.is_empty())?;
            Some((host, sibling.and_then(|(_, port)| port.parse().ok())))
        };
        found.extend(url(value).or_else(bare).or_else(named).map(|target| (*name, target)));
    }
    let is_separator = |character: char| character.is_whitespace() || "\"';".contains(character);
    let words = command.iter().flat_map(|word| word.split(is_separator));
    found.extend(words.filter_map(url).map(|target| ("its command", target)));

    let unresolved = crate::unknown_host(log);
    if let Some(host) = &unresolved
        && !found.iter().any(|(_, (known, _))| known == host)
    {
        found.push(("its log", (host.clone(), None)));
    }
    let mut references =
        Vec::from_iter(found.into_iter().map(|(source, (host, port))| Reference {
            source: source.to_owned(),
            is_unresolved: unresolved.as_ref() == Some(&host),
            host,
            port,
        }));
    references.sort_by_key(|reference| !reference.is_unresolved);
    references
}

fn url(text: &str) -> Option<(String, Option<u16>)> {
    let (before, rest) = text.split_once("://")?;
    let scheme = before.rsplit(|character: char| !character.is_ascii_alphanumeric()).next()?;
    if ["file", "unix", "sqlite", "s3", "gs", "udp"].contains(&scheme) {
        return None;
    }
    // A password may hold a slash, so the host is sought after the last `@`.
    let authority = rest.rsplit('@').next()?.split(['/', '?', '#', ',', ';']).next()?;
    let (host, port) = endpoint(authority)?;
    let default = DEFAULT_PORTS.iter().find(|(name, _)| *name == scheme).map(|(_, port)| *port);
    Some((host, port.or(default)))
}

fn endpoint(text: &str) -> Option<(String, Option<u16>)> {
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (text, None),
    };
    (is_host_name(host) || is_loopback(host)).then(|| (host.to_lowercase(), port))
}

pub(crate) fn is_host_name(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX
        && text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "-_.".contains(character))
}

/// Returns whether a host means the container itself.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns the candidate of which `name` is most likely a misspelling.
pub fn closest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let limit = if name.len() < 6 { 1 } else { 2 };
    let candidates =
        candidates.into_iter().filter(|other| other.len().abs_diff(name.len()) <= limit);
    let scored = candidates.map(|other| (strsim::osa_distance(name, other), other));
    scored.filter(|(edits, _)| (1..=limit).contains(edits)).min().map(|(_, other)| other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_name_hosts_but_never_secrets() {
        let variables = [
            ("DATABASE_URL", "postgres://me:p/w@x@DB/shop"),
            ("JDBC", "jdbc:mysql://sql:3307/shop"),
            ("CACHE", "redis:6379"),
            ("QUEUE_HOST", "mq"),
            ("QUEUE_PORT", "5672"),
            ("DB_PASSWORD", "hunter:2"),
            ("DB_CREDENTIALS", "postgres:12345"),
            ("LISTEN_ADDR", "web:80"),
            ("MODE", "production"),
            ("DATA", "file:///data"),
        ];
        let log = ["bad address 'other'".to_owned()];
        let found = references(&variables, &["sh", "-c", "wget 'http://api/x'; true"], &log);
        let found =
            found.iter().map(|it| format!("{} {}:{}", it.source, it.host, it.port.unwrap_or(0)));
        assert_eq!(
            Vec::from_iter(found).join(", "),
            "its log other:0, DATABASE_URL db:5432, JDBC sql:3307, CACHE redis:6379, \
             QUEUE_HOST mq:5672, its command api:80"
        );
    }

    #[test]
    fn only_near_misses_are_suggested() {
        for (name, expected) in [
            ("bd", Some("db")),
            ("db", None),
            ("postgress", Some("postgres")),
            ("my_postgres", None),
            ("mq", None),
        ] {
            assert_eq!(closest(name, ["db", "postgres"]), expected, "{name}");
        }
    }
}

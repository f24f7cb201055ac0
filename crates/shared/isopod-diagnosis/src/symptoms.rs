//! Errors in a log, as common programs and languages word them.

use crate::Cause;
use crate::references::is_host_name;

/// The text before and after the name in a failed lookup, in lower case.
const LOOKUP_FAILURES: [(&str, &str); 17] = [
    ("bad address '", ""),                           // BusyBox
    ("can't resolve '", ""),                         // BusyBox's nslookup
    ("could not resolve host: ", ""),                // curl, Git
    ("unable to resolve host address ", ""),         // GNU Wget
    ("lookup ", "no such host"),                     // Go
    ("lookup ", "server misbehaving"),               // Go
    ("lookup ", "i/o timeout"),                      // Go
    ("enotfound ", ""),                              // Node.js
    ("eai_again ", ""),                              // Node.js
    ("unknownhostexception: ", ""),                  // Java
    ("could not translate host name ", ""),          // libpq
    ("unknown mysql server host ", ""),              // MySQL
    ("unknown server host ", ""),                    // MariaDB
    ("host not found in upstream ", ""),             // nginx
    ("failed to resolve ", "[errno"),                // Python's urllib3
    ("getaddrinfo for ", "failed"),                  // PHP
    ("connecting to ", "name or service not known"), // redis-py
];
const REFUSALS: [&str; 4] =
    ["connection refused", "econnrefused", "failed to connect to", "can't connect to"];
const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Returns the last name that the log says could not be resolved.
pub fn unknown_host(log: &[String]) -> Option<String> {
    log.iter().rev().find_map(|line| {
        let line = line.to_lowercase();
        LOOKUP_FAILURES.iter().find_map(|(before, after)| {
            let rest = line.split_once(before).filter(|(_, rest)| rest.contains(after))?.1;
            let rest = rest.trim_start_matches(['"', '\'', '‘', '\\']);
            let name = rest.split(|it| !is_host_character(it)).next()?.trim_end_matches('.');
            is_host_name(name).then(|| name.to_owned())
        })
    })
}

/// Explains a log that ends with the kernel's refusal to execute a file (ENOEXEC).
pub fn format_error(log: &[String]) -> Option<Cause> {
    log.last()?.to_lowercase().contains("exec format error").then(|| {
        Cause::new(
            "its program is built for another architecture, or is a script without a #! line",
            "Use an image for this machine's platform, or begin the script with #!/bin/sh.",
        )
    })
}

/// Finds the last refused connection to the container's own loopback address.
///
/// Returns `None` if the log has none, and `Some(None)` if its line names no port.
pub fn refused_on_loopback(log: &[String]) -> Option<Option<u16>> {
    let mut lines =
        log.iter().rev().map(|line| line.to_lowercase()).filter(|line| has_refusal(line));
    lines.find_map(|line| {
        let rests =
            Vec::from_iter(LOOPBACK_NAMES.iter().filter_map(|name| text_after(&line, name)));
        if rests.is_empty() {
            return None;
        }
        Some(rests.into_iter().find_map(port_after_address))
    })
}

/// Returns the port in the text after an address, as in `:5432`, `]:5432` or `, port 5432`.
fn port_after_address(rest: &str) -> Option<u16> {
    let rest = rest.trim_start_matches(']');
    let digits = rest.strip_prefix(':').or_else(|| Some(rest.split_once("port ")?.1))?;
    leading_port(digits)
}

/// Returns the port number with which a text begins.
fn leading_port(text: &str) -> Option<u16> {
    text.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}

fn is_host_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-_.".contains(character)
}

/// Returns the rest of a line after an address. Part of a longer one, such as the `::1` of
/// `fd00::1`, does not count.
fn text_after<'a>(line: &'a str, address: &str) -> Option<&'a str> {
    let is_digit = |character: char| character.is_ascii_hexdigit();
    line.match_indices(address).find_map(|(start, _)| {
        let rest = &line[start + address.len()..];
        let is_whole = !line[..start].ends_with(is_digit) && !rest.starts_with(is_digit);
        is_whole.then_some(rest)
    })
}

/// A line of a log about a connection that was not accepted.
#[derive(Debug)]
pub struct Refusal(String);

/// Returns the last refused connection in a log, or the answer of a server that is still starting.
pub fn refused_peer(log: &[String]) -> Option<Refusal> {
    let mut lines = log.iter().rev().map(|line| line.to_lowercase());
    lines.find(|line| has_refusal(line) || line.contains("is starting up")).map(Refusal)
}

impl Refusal {
    /// Finds a host name or an address in the line.
    ///
    /// Returns `None` if the line does not name `host`, and `Some(None)` if it gives no port.
    pub fn names(&self, host: &str) -> Option<Option<u16>> {
        let line = self.0.as_str();

        if host.is_empty() {
            return None;
        }
        // A bare word may also be the name of the program that writes the log, so it needs a port.
        let has_dot = host.contains('.');

        line.match_indices(host).find_map(|(start, _)| {
            let rest = &line[start + host.len()..];
            let is_whole =
                !line[..start].ends_with(is_host_character) && !rest.starts_with(is_host_character);

            // The port follows as in `db:5432`, or later as in `"db", port 5432`.
            let mut port: Option<u16> = rest.strip_prefix(':').and_then(leading_port);
            let is_quoted = rest.starts_with(['"', '\'']);
            if port.is_none() && (has_dot || is_quoted || rest.starts_with(" port ")) {
                port = rest.split_once("port ").and_then(|(_, digits)| leading_port(digits));
            }
            (is_whole && (port.is_some() || has_dot)).then_some(port)
        })
    }
}

fn has_refusal(line: &str) -> bool {
    REFUSALS.iter().any(|phrase| line.contains(phrase))
}

/// The pages with which frameworks refuse a request's `Host`, each with its status. The status alone
/// says nothing, since many APIs answer a bare GET with it.
const HOST_REFUSALS: [(u16, &str); 5] = [
    (400, "DisallowedHost"),             // Django with DEBUG
    (400, "<h1>Bad Request (400)</h1>"), // Django
    (400, "Invalid host header"),        // Starlette
    (403, "Blocked host"),               // Rails
    (403, "Blocked request. This host"), // Vite
];

/// Returns whether the status of a GET shows that a site fails. Some APIs answer any GET with 501.
#[must_use]
pub fn is_site_failure(status: u16) -> bool {
    status >= 500 && status != 501
}

/// Returns whether a response with this status is worth reading for [`refuses_host`].
#[must_use]
pub fn may_refuse_host(status: u16) -> bool {
    HOST_REFUSALS.iter().any(|(own, _)| *own == status)
}

/// Returns whether a response says that the program does not accept the request's host name.
#[must_use]
pub fn refuses_host(status: u16, page: &str) -> bool {
    HOST_REFUSALS.iter().any(|(own, text)| *own == status && page.contains(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_lookups_give_their_name() {
        for (line, expected) in [
            ("wget: bad address 'db:5432'", Some("db")),
            ("curl: (6) Could not resolve host: api.shop", Some("api.shop")),
            ("dial tcp: lookup my_db on 127.0.0.11:53: no such host", Some("my_db")),
            ("Error: getaddrinfo ENOTFOUND redis", Some("redis")),
            ("java.net.UnknownHostException: kafka.", Some("kafka")),
            (r#"could not translate host name "pg" to address"#, Some("pg")),
            (r#"[emerg] host not found in upstream "app:80" in /etc/nginx"#, Some("app")),
            ("lookup table loaded", None),
            ("bad address ''", None),
        ] {
            assert_eq!(unknown_host(&[line.into()]).as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn a_refusal_names_its_peer() {
        for (line, host, expected) in [
            ("dial tcp 10.0.0.2:5432: connection refused", "10.0.0.2", Some(Some(5432))),
            ("dial tcp 10.0.0.21:5432: connection refused", "10.0.0.2", None),
            ("can't connect to remote host (10.0.0.2)", "10.0.0.2", Some(None)),
            (
                r#"server at "db", port 5432 failed: the system is starting up"#,
                "db",
                Some(Some(5432)),
            ),
            ("db: connection refused", "db", None),
            (r#"to server at "db", port 5432 failed: Connection refused"#, "server", None),
            ("connected to db:5432", "db", None),
        ] {
            let found = refused_peer(&[line.into()]).and_then(|refusal| refusal.names(host));
            assert_eq!(found, expected, "{line}");
        }
    }

    #[test]
    fn refusals_on_loopback_give_their_port() {
        for (line, expected) in [
            ("Error: connect ECONNREFUSED 127.0.0.1:6379", Some(Some(6379))),
            ("dial tcp [::1]:5432: connect: connection refused", Some(Some(5432))),
            (
                r#"server at "localhost" (::1), port 5432 failed: Connection refused"#,
                Some(Some(5432)),
            ),
            ("can't connect to remote host (127.0.0.1): Connection refused", Some(None)),
            ("dial tcp 10.0.0.1:80: connection refused", None),
            ("dial tcp [fd00::1]:5432: connect: connection refused", None),
            ("dial tcp [fd00::12]:5432: connect: connection refused", None),
            ("Error: connect ECONNREFUSED ::1:6379", Some(Some(6379))),
            ("listening on localhost:80", None),
        ] {
            assert_eq!(refused_on_loopback(&[line.into()]), expected, "{line}");
        }
    }
}

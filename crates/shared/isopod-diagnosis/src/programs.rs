//! Failures that well-known programs report in their own words: databases, frameworks and shells.
//!
//! The usual answer on the web to several of these is to delete the volume. The advice never is.

use std::net::Ipv4Addr;

use crate::Cause;

/// A failure, known by any of its phrases in lower case.
struct Rule {
    phrases: &'static [&'static str],
    problem: &'static str,
    advice: &'static str,
}

const RULES: [Rule; 4] = [
    Rule {
        phrases: &[
            "database files are incompatible with server", // PostgreSQL
            "can't handle rdb format version",             // Redis
            "invalid mysql server downgrade",
            "invalid mysql server upgrade",
            "invalid featurecompatibilityversion", // MongoDB
        ],
        problem: "its data was written by another version of the database",
        advice: "Run the image's earlier tag again. To change the version, dump the data there and \
                 load it into a new volume. Keep the old volume until that has worked.",
    },
    Rule {
        phrases: &[
            "invalid http_host header", // Django
            "blocked host",             // Rails
        ],
        problem: "it refuses the host name of a request",
        advice: "Add the name in the log to its allowed hosts, such as Django's ALLOWED_HOSTS. \
                 A health check uses localhost or the container's address.",
    },
    Rule {
        phrases: &[
            "^m: bad interpreter",
            "\\r': command not found",
            "\\r': no such file",
            "\\r’: no such file",
        ],
        problem: "one of its scripts has Windows line endings (CRLF)",
        advice: CRLF_ADVICE,
    },
    Rule {
        phrases: &["no pg_hba.conf entry for host"],
        problem: "PostgreSQL's pg_hba.conf has no line for this connection",
        advice: "Add one for the container's network with the method scram-sha-256, or correct sslmode.",
    },
];

const CRLF_ADVICE: &str = "Convert it to LF and build again. The line `*.sh text eol=lf` in \
                           .gitattributes keeps Git from converting it back.";

const LOGIN_REFUSALS: [&str; 3] = [
    "password authentication failed for user", // PostgreSQL
    "(using password: yes)",                   // MySQL, MariaDB
    "wrongpass invalid username-password",     // Redis
];

/// A connection that reached no program.
const CONNECT_FAILURES: [&str; 9] = [
    "while connecting to upstream", // nginx
    "no route to host",
    "host is unreachable",
    "ehostunreach",
    "connection refused",
    "econnrefused",
    "connection timed out",
    "etimedout",
    "i/o timeout",
];

/// Explains the log of a program that has failed.
pub fn program_cause(log: &[String]) -> Option<Cause> {
    log.iter().rev().find_map(|line| {
        let line = line.to_lowercase();
        let rule = RULES.iter().find(|rule| rule.phrases.iter().any(|it| line.contains(it)))?;
        Some(Cause::new(rule.problem, rule.advice))
    })
}

/// Explains why the kernel found no program for a script that exists, from its `#!` line.
pub fn interpreter_cause(script: &str, first_line: &str) -> Option<Cause> {
    let interpreter = first_line.strip_prefix("#!")?.split_whitespace().next()?;
    Some(if first_line.ends_with('\r') {
        Cause::new(format!("its script {script} has Windows line endings (CRLF)"), CRLF_ADVICE)
    } else {
        Cause::new(
            format!("its script {script} needs {interpreter}, which the image lacks"),
            "Install that in the image, or change the script's #! line.",
        )
    })
}

/// Returns whether a database has refused a password.
pub fn has_refused_login(log: &[String]) -> bool {
    let is_refusal = |line: String| LOGIN_REFUSALS.iter().any(|phrase| line.contains(phrase));
    log.iter().map(|line| line.to_lowercase()).any(is_refusal)
}

/// Returns the addresses to which connections have failed, with their ports, the latest first.
pub fn unreachable_addresses(log: &[String]) -> Vec<(Ipv4Addr, Option<u16>)> {
    let mut found = Vec::new();
    for line in log.iter().rev().map(|line| line.to_lowercase()) {
        if !CONNECT_FAILURES.iter().any(|phrase| line.contains(phrase)) {
            continue;
        }

        // nginx names the visitor before the upstream.
        let text = line.split_once("upstream: ").map_or(line.as_str(), |(_, rest)| rest);
        let words = text.split(|it: char| !it.is_ascii_digit() && !".:".contains(it));
        let address = words.map(|word| word.trim_matches(['.', ':'])).find_map(|word| {
            let (address, port) = word.split_once(':').unwrap_or((word, ""));
            Some((address.parse().ok()?, port.parse().ok()))
        });
        found.extend(address.filter(|it| !found.contains(it)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_failures_give_their_cause() {
        for (line, expected) in [
            ("FATAL:  database files are incompatible with server", Some("another version")),
            ("# Can't handle RDB format version 12", Some("another version")),
            ("Invalid HTTP_HOST header: 'localhost:8000'.", Some("host name")),
            (r"/usr/bin/env: 'bash\r': No such file or directory", Some("CRLF")),
            (r"run.sh: line 2: $'\r': command not found", Some("CRLF")),
            ("run.sh: line 2: node: command not found", None),
        ] {
            let problem = program_cause(&[line.into()]).map(|cause| cause.problem);
            assert_eq!(problem.is_some(), expected.is_some(), "{line}");
            assert!(problem.unwrap_or_default().contains(expected.unwrap_or_default()), "{line}");
        }
    }

    #[test]
    fn a_failed_connection_gives_its_address() {
        let nginx = "2026/01/01 10:00:00 [error] 7#7: *3 connect() failed (113: No route to host) \
                     while connecting to upstream, client: 10.0.0.1, server: , request: \"GET / \
                     HTTP/1.1\", upstream: \"http://10.0.0.3:8000/\", host: \"10.0.0.2\"";
        for (line, expected) in [
            (nginx, Some((3, Some(8000)))),
            ("10:00:00 dial tcp 10.0.0.4:80: connect: connection refused", Some((4, Some(80)))),
            ("can't connect to remote host (10.0.0.5): No route to host", Some((5, None))),
            ("10.0.0.1 - - GET / 200", None),
            ("connection refused by version 1.2.3", None),
        ] {
            let expected = expected.map(|(last, port)| (Ipv4Addr::new(10, 0, 0, last), port));
            let found = unreachable_addresses(&[line.into(), line.into()]);
            assert_eq!(found, Vec::from_iter(expected), "{line}");
        }
    }
}

//! Decides where a command line with `--host ssh://…` runs. It does no IO.

/// The flags with which a command uses this machine's files or credentials, and so stays here.
const LOCAL_FLAGS: [&str; 8] = [
    "--applications",
    "--assets",
    "--context",
    "--endpoints",
    "--kubeconfig",
    "--plan",
    "--webhook",
    "--webhook-file",
];

/// The subcommands of `proxy` that a cluster's proxy understands. The engine's has some of them too.
pub(crate) const INGRESS_COMMANDS: [&str; 7] =
    ["ca", "certificate", "list", "logs", "ls", "maintenance", "renew"];

/// A command line that names a server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) host: String,
    /// The command, without `--host` and `--install`.
    pub(crate) words: Vec<String>,
    /// Whether `--install` was given.
    pub(crate) installs: bool,
    pub(crate) way: Way,
}

/// The place where a command runs, and how it reaches the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// It only prints its help.
    Help,
    /// It runs here, and reaches the server by its own `--host`.
    OwnFlag,
    /// It runs here, as a client of the engine's proxy or of the cluster's.
    Proxy,
    /// It runs on the server, which chooses the engine and the privileges as it does for `up`.
    Account,
    /// Like `Account`, but if the server has only Docker, it runs here as Docker's client.
    Report,
    /// Like `Report`, with its port forwarded.
    Dashboard,
    /// It runs on the server, as root.
    Root,
}

/// The places from which a command takes its server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HostFrom {
    Flag,
    FlagOrEnvironment,
}

/// Returns the route of the words after `isopod`, or `None` if they take their usual course.
/// `default_host` is called only for a command that may take its server from the environment.
pub(crate) fn route(
    line: &[String],
    default_host: impl FnOnce() -> Option<String>,
) -> anyhow::Result<Option<Route>> {
    let mut words = line.to_vec();
    let mut hosts = take_values(&mut words, "--host", "-H");
    let flags = ..flags_end(&words);
    let installs = words.extract_if(flags, |word| word == "--install").count() > 0;

    let Some((way, host_from)) = classify(&words, installs) else { return Ok(None) };
    let is_named = !hosts.is_empty();
    if !is_named && host_from == HostFrom::FlagOrEnvironment {
        hosts.extend(default_host());
    }

    // `proxy` and `site` are routed for any `--host`, and not only for a machine's: `proxy` has no
    // such flag of its own, and `site` would miss a flag that stands before the word `site`.
    let takes_any = is_named && (way == Way::Proxy || words[0] == "site");
    let Some(host) = hosts.iter().find(|host| takes_any || names_machine(host)) else {
        return Ok(None);
    };
    anyhow::ensure!(
        hosts.iter().all(|other| other == host),
        "conflicting options: --host is given twice"
    );

    let way = if has_flag(&words, &["--help", "-h"]) { Way::Help } else { way };
    Ok(Some(Route { host: host.clone(), words, installs, way }))
}

/// Returns how a command reaches a server, or `None` for a command that is never routed.
fn classify(words: &[String], installs: bool) -> Option<(Way, HostFrom)> {
    use HostFrom::{Flag, FlagOrEnvironment};

    let is_local = has_flag(words, &LOCAL_FLAGS);
    // An upgrade that ran on the server would end with that server's reboot.
    let may_reboot = has_flag(words, &["--os-image", "--rollback"]);
    let words = Vec::from_iter(words.iter().map(String::as_str));
    Some(match words[..] {
        ["status" | "explain", ..] if !is_local => (Way::Report, FlagOrEnvironment),
        ["dashboard", ..] if !is_local => (Way::Dashboard, FlagOrEnvironment),

        ["proxy", command, ..] if INGRESS_COMMANDS.contains(&command) => {
            (Way::Proxy, FlagOrEnvironment)
        }
        ["proxy", _, ..] => (Way::Proxy, Flag),
        ["env", ..] if installs => (Way::OwnFlag, Flag),
        ["site", ..] => (Way::OwnFlag, FlagOrEnvironment),
        // A variable that was set for docker must not send a restore to another machine.
        ["backup" | "deploy" | "restore", ..] => (Way::Account, Flag),
        ["cluster", "add" | "drain" | "replace" | "proxy", ..] => (Way::OwnFlag, Flag),
        ["cluster", "upgrade", ..] if may_reboot && !installs => (Way::OwnFlag, Flag),
        ["cluster" | "uninstall", ..] => (Way::Root, Flag),
        _ => return None,
    })
}

/// Returns whether an address names a machine. An address with a socket's path names only an engine.
pub(crate) fn names_machine(host: &str) -> bool {
    host.strip_prefix("ssh://").is_some_and(|rest| !rest.trim_end_matches('/').contains('/'))
}

/// Returns the position of `--`, or else the end.
pub(crate) fn flags_end(words: &[String]) -> usize {
    words.iter().position(|word| word == "--").unwrap_or(words.len())
}

pub(crate) fn has_flag(words: &[String], names: &[&str]) -> bool {
    let mut given = words[..flags_end(words)].iter().filter_map(|word| word.split('=').next());
    given.any(|name| names.contains(&name))
}

/// Removes a flag in each of its spellings, and returns its values.
pub(crate) fn take_values(words: &mut Vec<String>, long: &str, short: &str) -> Vec<String> {
    let mut values = Vec::new();
    let mut rest = std::mem::take(words).into_iter();
    while let Some(word) = rest.next() {
        let value = if word == long || word == short {
            rest.next()
        } else if let Some(attached) = word.strip_prefix(short) {
            Some(attached.trim_start_matches('=').to_owned())
        } else {
            word.strip_prefix(long).and_then(|it| it.strip_prefix('=')).map(str::to_owned)
        };

        match value {
            Some(value) => values.push(value),
            None if word == "--" => words.extend([word].into_iter().chain(&mut rest)),
            None => words.push(word),
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(line: &str, default_host: Option<&str>) -> String {
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        match route(&words, || default_host.map(str::to_owned)) {
            Ok(Some(it)) => format!("{:?} {} {}", it.way, it.host, it.words.join(" ")),
            Ok(None) => "as usual".to_owned(),
            Err(_) => "refused".to_owned(),
        }
    }

    #[test]
    fn the_host_may_stand_anywhere() {
        for (line, expected) in [
            ("-H ssh://a status --check", "Report ssh://a status --check"),
            ("backup list --host=ssh://a --install", "Account ssh://a backup list"),
            ("cluster -Hssh://a status", "Root ssh://a cluster status"),
            ("--host ssh://a cluster add ssh://b", "OwnFlag ssh://a cluster add ssh://b"),
            ("cluster upgrade -Hssh://a --binary=b", "Root ssh://a cluster upgrade --binary=b"),
            (
                "cluster upgrade -Hssh://a --os-image=b",
                "OwnFlag ssh://a cluster upgrade --os-image=b",
            ),
            ("proxy ls --host tcp://a", "Proxy tcp://a proxy ls"),
            ("-H tcp://a site show", "OwnFlag tcp://a site show"),
            ("restore -H ssh://a --help", "Help ssh://a restore --help"),
            ("-H ssh://a restore -H ssh://b", "refused"),
            ("backup -- --host ssh://a", "as usual"),
            ("status -H ssh://a/run/other.sock", "as usual"),
            ("status -H ssh://a --webhook=https://b", "as usual"),
            ("restore -H unix:///a", "as usual"),
            ("run demo status -H ssh://a", "as usual"),
        ] {
            assert_eq!(describe(line, None), expected, "{line}");
        }
    }

    #[test]
    fn only_a_flag_sends_a_destructive_command_elsewhere() {
        assert_eq!(describe("uninstall", Some("ssh://a")), "as usual");
        assert_eq!(describe("restore", Some("ssh://a")), "as usual");
        assert_eq!(describe("status", Some("ssh://a")), "Report ssh://a status");
        assert_eq!(describe("status -H /b", Some("ssh://a")), "as usual");
        assert_eq!(describe("proxy ls", Some("unix:///a")), "as usual");
    }
}

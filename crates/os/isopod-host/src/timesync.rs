//! `timesync`: chooses the time servers, and becomes the toolbox's `ntpd`.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_command::boolean;
use isopod_ignition::Root;
use isopod_init_config::network::DHCP_TIME_SERVERS;
use isopod_systemd::Assignment;

use crate::Action;
use crate::host::{Host, ROOT_FLAGS, drop_ins};
use crate::lint::Finding;

pub(crate) const UNIT: &str = "systemd-timesyncd.service";
pub(crate) const SETTINGS: &str = "/etc/systemd/timesyncd.conf";
pub(crate) const NO_SERVER: &str =
    "no time server is known: set NTP= in /etc/systemd/timesyncd.conf";
/// The time between looks for a server, which a later DHCP lease may name.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) static TIMESYNC: Action = Action {
    names: &["timesync"],
    summary: "Keep the clock synchronized by NTP (init runs this)",
    examples: &[("timesync --query", "Show how far the clock is off")],
    flags: &[
        ROOT_FLAGS,
        &[boolean("query", ' ', "Print each server's offset, and leave the clock alone")],
    ],
    run: |(), flags| run(&Host::new(&flags), flags.on("query")),
    ..Action::DEFAULT
};

/// The lists of timesyncd.conf(5).
#[derive(Default)]
pub(crate) struct Servers {
    preferred: Vec<String>,
    fallback: Vec<String>,
}

fn run(host: &Host, is_query: bool) -> Result<()> {
    let (configured, findings) = read(&host.root)?;
    findings.iter().for_each(|finding| tracing::warn!("{finding}"));
    let mut servers = choose(host, &configured)?;
    if servers.is_empty() {
        ensure!(!is_query, NO_SERVER);
        tracing::warn!("{NO_SERVER}");
    }
    while servers.is_empty() {
        std::thread::sleep(RETRY_INTERVAL);
        servers = choose(host, &configured)?;
    }

    let mut ntpd = Command::new("ntpd");
    // `-wqd` prints the offsets and quits without setting the clock. `-n` stays in the foreground.
    ntpd.arg(if is_query { "-wqd" } else { "-n" });
    ntpd.args(servers.iter().flat_map(|server| ["-p", server]));
    Err(ntpd.exec()).context("cannot run ntpd")
}

/// Tests whether any source names a server.
pub(crate) fn has_server(host: &Host) -> Result<bool> {
    Ok(!choose(host, &read(&host.root)?.0)?.is_empty())
}

/// Returns the servers of the first source that has any.
fn choose(host: &Host, configured: &Servers) -> Result<Vec<String>> {
    let cmdline = host.cmdline()?;
    let argument =
        cmdline.split_whitespace().rev().find_map(|word| word.strip_prefix("isopod.ntp="));
    let sources = [
        configured.preferred.clone(),
        words(argument.unwrap_or_default()),
        words(&host.root.read(DHCP_TIME_SERVERS)?),
        configured.fallback.clone(),
    ];
    Ok(sources.into_iter().find(|servers| !servers.is_empty()).unwrap_or_default())
}

/// Returns the configured servers, and the parts of the files that are not honoured.
pub(crate) fn read(root: &Root) -> Result<(Servers, Vec<Finding>)> {
    let drop_ins = drop_ins(root, &[&format!("{SETTINGS}.d")], ".conf")?;
    let mut servers = Servers::default();
    let mut findings = Vec::new();
    for file in [SETTINGS.to_owned()].into_iter().chain(drop_ins) {
        // The service does not run as root, so a file may be unreadable. That is only reported,
        // because a failed unit would make every update count as unhealthy.
        let text = root.read(&file).map_err(anyhow::Error::from);
        let lines = text.and_then(|text| Ok(isopod_systemd::parse(&text)?));
        let notes = match lines {
            Ok(lines) => lines.iter().filter(|line| !servers.assign(line)).map(ignored).collect(),
            Err(error) => vec![format!("{error:#}; the file is not applied")],
        };
        findings.extend(notes.into_iter().map(|message| Finding { file: file.clone(), message }));
    }
    Ok((servers, findings))
}

impl Servers {
    pub(crate) fn is_empty(&self) -> bool {
        self.preferred.is_empty() && self.fallback.is_empty()
    }

    /// Applies a line, and returns whether it is supported.
    fn assign(&mut self, Assignment { section, key, value }: &Assignment) -> bool {
        let list = match (section.as_str(), key.as_str()) {
            ("Time", "NTP") => &mut self.preferred,
            ("Time", "FallbackNTP") => &mut self.fallback,
            _ => return false,
        };
        if value.is_empty() {
            list.clear();
        }
        list.extend(words(value));
        true
    }
}

fn ignored(Assignment { section, key, .. }: &Assignment) -> String {
    format!("[{section}] {key}= is not supported and is ignored")
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(Into::into).collect()
}

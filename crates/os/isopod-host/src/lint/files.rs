//! Finds the configured files that nothing on the host reads.

use std::path::Path;

use isopod_ignition_config::Config;
use isopod_init_config::pattern::matches;
use isopod_init_config::sudoers::SUDOERS_DIRECTORY;

use super::{Finding, Texts, real_path};

/// The files that the host's own programs read.
const READ: [&str; 44] = [
    "/etc/NetworkManager/system-connections/*.nmconnection",
    "/etc/cni/*",
    "/etc/containers/systemd/*.container",
    "/etc/containers/systemd/*.container.d/*.conf",
    "/etc/containers/systemd/*.image",
    "/etc/containers/systemd/*.image.d/*.conf",
    "/etc/containers/systemd/*.network",
    "/etc/containers/systemd/*.network.d/*.conf",
    "/etc/containers/systemd/*.pod",
    "/etc/containers/systemd/*.pod.d/*.conf",
    "/etc/containers/systemd/*.volume",
    "/etc/containers/systemd/*.volume.d/*.conf",
    "/etc/docker/certs.d/*",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/default/toolbox",
    "/etc/e2fsck.conf",
    "/etc/isopod/*",
    "/etc/machine-id",
    "/etc/modules-load.d/*.conf",
    "/etc/passwd",
    "/etc/profile",
    "/etc/profile.d/*.sh",
    "/etc/resolv.conf",
    "/etc/shadow",
    "/etc/ssh/ssh_host_*_key",
    "/etc/ssh/ssh_host_*_key.pub",
    "/etc/ssl/cert.pem",
    "/etc/ssl/certs/*",
    "/etc/sysctl.conf",
    "/etc/sysctl.d/*.conf",
    "/etc/systemd/network/*.netdev",
    "/etc/systemd/network/*.network",
    "/etc/systemd/system-preset/*",
    "/etc/systemd/system.conf",
    "/etc/systemd/system.conf.d/*.conf",
    "/etc/systemd/system/*",
    "/etc/systemd/timesyncd.conf",
    "/etc/systemd/timesyncd.conf.d/*.conf",
    "/etc/systemd/zram-generator.conf",
    "/etc/tmpfiles.d/*.conf",
    "/etc/os-release",
];

/// Files that other systems act on by themselves, and what applies here instead.
const UNREAD: [(&str, &str); 14] = [
    ("/etc/zincati/*", "updates are set in /etc/isopod/host.yaml"),
    ("/etc/flatcar/*", "updates are set in /etc/isopod/host.yaml"),
    ("/etc/docker/daemon.json", "the engine reads /etc/isopod/daemon.json"),
    ("/etc/containers/systemd/*/*.container", "only the top directory is searched"),
    ("/etc/systemd/network/*.d/*", "network files have no drop-ins"),
    ("/etc/sudoers.d/*.*", "sudo skips names with a dot"),
    ("/var/lib/*tables/*", "firewall rules are in /etc/sysconfig/nftables.conf"),
    ("/etc/chrony*", "time servers are set in /etc/systemd/timesyncd.conf"),
    ("/etc/ntp.conf", "time servers are set in /etc/systemd/timesyncd.conf"),
    (
        "/etc/pki/ca-trust/source/b*",
        "no CA can be distrusted: replace the bundle in /etc/ssl/certs",
    ),
    ("*/extensions/*.raw", "system extensions are not supported"),
    ("*/.config/systemd/*", "there are no user units"),
    ("*/.config/containers/*", "there are no user units"),
    ("/var/lib/systemd/*", "there is no systemd"),
];

/// Returns a finding for each file or link in `/etc`, or in a well-known place, that neither the
/// host nor a configured unit or script refers to. Other files count as the user's own data.
pub(super) fn unread(config: &Config, texts: &Texts, included: &[String]) -> Vec<Finding> {
    let storage = &config.storage;
    let mut findings = Vec::new();
    for node in storage.files.iter().chain(&storage.links) {
        let path = &node.path;
        let hint = UNREAD.iter().find(|(pattern, _)| matches(pattern, path)).map(|(_, hint)| hint);
        let is_read = READ.iter().any(|pattern| matches(pattern, path)) || included.contains(path);
        // The files of the SSH server and sudo are only known as far as they are embedded.
        let is_policy = path.starts_with("/etc/ssh/") || path.starts_with("/etc/sudoers");
        let is_read =
            is_read || crate::trust::is_anchor(path) || (is_policy && !texts.contains_key(path));
        let is_linked = storage.links.iter().any(|link| link.target.as_ref() == Some(path));
        // That the main file includes the directory does not mean that sudo reads this file.
        let is_for_sudo = Path::new(path).starts_with(SUDOERS_DIRECTORY);

        let message = match hint {
            _ if path == "/etc/vconsole.conf" => {
                "its KEYMAP and FONT apply only if host build --package adds kbd and console-data"
                    .into()
            }
            _ if !is_for_sudo && is_mentioned(path, texts) => continue,
            Some(hint) => format!("this host does not act on it: {hint}"),
            None if is_read || is_linked || !path.starts_with("/etc/") => continue,
            None => "nothing on this host reads it, and no unit names it".into(),
        };
        findings.push(Finding { file: path.clone(), message });
    }
    findings
}

/// Tests whether another file names a path, or one of its directories below the top level.
fn is_mentioned(path: &str, texts: &Texts) -> bool {
    let own = real_path(path);
    let others = texts.iter().filter(|(other, _)| **other != own);
    let mut words = others.flat_map(|(_, text)| paths_in(text));
    words.any(|word| Path::new(word).iter().count() > 2 && Path::new(path).starts_with(word))
}

/// Returns the absolute paths in a text, each up to its first variable or wildcard.
pub(super) fn paths_in(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"/._-@+".contains(letter);
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = lines.flat_map(move |line| line.split(is_separator));
    words.map(|word| word.trim_start_matches(['-', '+', '@'])).filter(|word| word.starts_with('/'))
}

//! Finds the programs that units call and the host lacks.

use std::collections::BTreeSet;

use isopod_ignition_config::Config;
use isopod_init_config::Command;
use isopod_init_config::extended::UnitFile;
use isopod_systemd::Note;

use super::files::paths_in;
use super::{Texts, real_path};

/// The toolbox's links. The image has each in `/usr` too.
const APPLETS: &str = include_str!("applets.txt");
/// The host's own programs, and those of the default packages.
const OWN_PROGRAMS: [&str; 29] = [
    "bin/bash",
    "bin/curl",
    "bin/docker",
    "bin/git",
    "bin/hostnamectl",
    "bin/isobox",
    "bin/isopod",
    "bin/journalctl",
    "bin/nmcli",
    "bin/podman",
    "bin/scp",
    "bin/sftp",
    "bin/ssh",
    "bin/ssh-keygen",
    "bin/sudo",
    "bin/systemctl",
    "bin/toolbox",
    "sbin/agetty",
    "sbin/apparmor_parser",
    "sbin/cryptsetup",
    "sbin/dmsetup",
    "sbin/e2fsck",
    "sbin/fsck.ext4",
    "sbin/isopod-init",
    "sbin/mdadm",
    "sbin/mkfs.xfs",
    "sbin/xfs_growfs",
    "sbin/xfs_quota",
    "sbin/xfs_repair",
];

const SEARCH_PATH: [&str; 4] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];

/// Programs of other container hosts. Shell scripts are searched for these only, since any other
/// word might be a function or a variable's value.
const WELL_KNOWN: &str = "bash bootc containerd crictl ctr curl dnf etcdctl git iptables jq \
    loginctl networkctl nft nmcli openssl python3 restorecon rpm-ostree rsync \
    semanage setsebool systemd-notify systemd-run systemd-sysext systemd-sysupdate timedatectl \
    hostnamectl udevadm update_engine_client useradd usermod";

/// Returns a note for each missing program of each unit.
pub(super) fn missing(image: &Image<'_>, units: &[UnitFile]) -> Vec<Note> {
    let mut notes = Vec::new();
    for unit in units {
        let lists = [&unit.start_pre, &unit.start, &unit.start_post, &unit.stop, &unit.stop_post];
        let commands = lists.into_iter().flatten().chain(&unit.extensions.exec_conditions);
        let called: BTreeSet<String> =
            commands.flat_map(|command| image.called_by(command)).collect();
        for program in called.iter().filter(|program| !image.has(program)) {
            let message = format!(
                "it calls {program}, which this host has only if host build --package adds it"
            );
            notes.push(Note { unit: unit.name.clone(), message });
        }
    }
    notes
}

/// The programs of the standard image and of a configuration.
pub(super) struct Image<'a> {
    /// The real paths of the configuration's files and links.
    configured: BTreeSet<String>,
    texts: &'a Texts,
}

impl<'a> Image<'a> {
    pub(super) fn new(config: &Config, texts: &'a Texts) -> Self {
        let nodes = config.storage.files.iter().chain(&config.storage.links);
        Self { configured: nodes.map(|node| real_path(&node.path)).collect(), texts }
    }

    /// Returns a command's program, its interpreter, and the well-known programs in its script.
    fn called_by(&self, command: &Command) -> Vec<String> {
        let Some((program, arguments)) = command.args.split_first() else { return Vec::new() };
        let file = |path: &String| self.texts.get(&real_path(path));
        let mut called = vec![program.clone()];

        if program.rsplit('/').next().is_some_and(|name| matches!(name, "sh" | "ash" | "bash")) {
            called.extend(arguments.iter().flat_map(|word| well_known(file(word).unwrap_or(word))));
        }
        if let Some(script) = file(program).and_then(|text| text.strip_prefix("#!")) {
            let mut words = script.lines().next().unwrap_or_default().split_whitespace();
            let interpreter = words.find(|word| !word.ends_with("/env") && !word.starts_with('-'));
            called.extend(interpreter.map(Into::into));
            if interpreter.is_some_and(|name| name.ends_with("sh")) {
                called.extend(well_known(script));
            }
        }
        called
    }

    /// Tests whether the host has a program, given by its path or by a name to search for.
    pub(super) fn has(&self, program: &str) -> bool {
        if !program.starts_with('/') {
            return SEARCH_PATH.iter().any(|directory| self.has(&format!("{directory}/{program}")));
        }
        let path = real_path(program);
        let short = path.strip_prefix("/usr").unwrap_or(&path).trim_start_matches('/');
        let is_built_in = APPLETS.split_whitespace().chain(OWN_PROGRAMS).any(|own| own == short);
        is_built_in || self.configured.contains(&path) || self.is_probably_downloaded(&path)
    }

    /// Guesses whether the host fetches a program itself. The program must be in a writable place,
    /// and the configuration must name it or its directory twice: to download it, and to run it.
    fn is_probably_downloaded(&self, path: &str) -> bool {
        let is_writable = ["/var/", "/etc/", "/run/", "/tmp/"]
            .iter()
            .any(|directory| path.starts_with(directory));
        let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
        let named = self.texts.values().flat_map(|text| paths_in(text)).map(real_path);
        let mentions = named
            .filter(|other| other.as_str() == path || other.trim_end_matches('/') == directory);

        is_writable && mentions.count() > 1
    }
}

/// Returns the well-known programs that start a command of a shell script.
fn well_known(script: &str) -> Vec<String> {
    const PREFIXES: [&str; 11] =
        ["!", "{", "do", "elif", "else", "exec", "if", "sudo", "then", "until", "while"];

    let lines = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let commands = lines.flat_map(|line| line.split([';', '|', '&', '(', '`']));
    let programs = commands
        .filter_map(|command| command.split_whitespace().find(|word| !PREFIXES.contains(word)));
    let is_known = |program: &&str| {
        WELL_KNOWN.split(' ').any(|known| program.rsplit('/').next() == Some(known))
    };
    programs.filter(is_known).map(Into::into).collect()
}

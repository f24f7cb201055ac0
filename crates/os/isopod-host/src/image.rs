//! The files that turn an assembled system into a host, or into its installer.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_assemble::{System, require_loader};
use isopod_base::Digest;
use isopod_boot_image::{Node, Tree};
use isopod_init_config::{Command, Kind, NETWORK_UNIT, Output, Restart, SYSTEM_UNITS, Unit};
use isopod_update::Directory;

/// The directory of the release in the installer's root.
pub(crate) const INSTALLER_RELEASE: &str = "/usr/share/isopod/release";
/// The directories in which a host can have files of its own.
pub(crate) const WRITABLE: [&str; 11] = [
    "/etc",
    "/var",
    "/home",
    "/media",
    "/mnt",
    "/opt",
    "/root",
    "/srv",
    "/usr/local",
    "/run",
    "/tmp",
];
/// Links from the read-only root to directories in `/var`.
pub(crate) const VAR_LINKS: [(&str, &str); 7] = [
    ("home", "home"),
    ("media", "media"),
    ("mnt", "mnt"),
    ("opt", "opt"),
    ("root", "roothome"),
    ("srv", "srv"),
    ("usr/local", "usrlocal"),
];

/// Expands to a unit of the Debian package, so that isopod runs alike however it is installed.
macro_rules! packaged {
    ($name:literal) => {
        include_str!(concat!("../../../../packaging/systemd/system/", $name))
    };
}

/// The image's own systemd units, which a configuration can mask or change with drop-ins.
pub(crate) const SYSTEMD_UNITS: [(&str, &str); 16] = [
    ("docker.service", include_str!("units/docker.service")),
    ("console-getty.service", include_str!("units/console-getty.service")),
    (
        "sshd.service",
        "[Unit]\nDescription=SSH server\n[Service]\nExecStart=/usr/bin/isopod host sshd\n\
         Restart=always\n[Install]\nWantedBy=multi-user.target\n",
    ),
    ("getty@.service", include_str!("units/getty@.service")),
    ("serial-getty@.service", include_str!("units/serial-getty@.service")),
    ("systemd-vconsole-setup.service", include_str!("units/systemd-vconsole-setup.service")),
    (
        "isopod-server.service",
        concat!(packaged!("isopod-server.service"), include_str!("units/isopod-server.conf")),
    ),
    (
        "isopod-agent.service",
        concat!(packaged!("isopod-agent.service"), include_str!("units/isopod-agent.conf")),
    ),
    (BACKUP_UNIT, packaged!("isopod-backup.service")),
    ("isopod-backup.timer", packaged!("isopod-backup.timer")),
    ("isopod-disks.service", include_str!("units/isopod-disks.service")),
    ("isopod-journal.service", include_str!("units/isopod-journal.service")),
    ("isopod-power-button.service", include_str!("units/isopod-power-button.service")),
    (crate::firewall::UNIT, include_str!("units/nftables.service")),
    (crate::timesync::UNIT, include_str!("units/systemd-timesyncd.service")),
    ("systemd-tmpfiles-setup.service", include_str!("units/systemd-tmpfiles-setup.service")),
];

pub(crate) const BACKUP_UNIT: &str = "isopod-backup.service";

const CLUSTER_HEALTH: &str = include_str!("units/cluster-health.sh");

/// The image's `/etc/passwd`.
pub(crate) const USERS: &str = "root:x:0:0::/root:/bin/sh\ncore:x:1000:1000::/home/core:/bin/sh\n";
/// The image's `/etc/group`, with the groups of Fedora CoreOS that configurations put users in.
pub(crate) const GROUPS: &str = "root:x:0:\nadm:x:4:\ntty:x:5:\nwheel:x:10:\nsudo:x:16:\n\
    dialout:x:18:\nkvm:x:36:\nvideo:x:39:\naudio:x:63:\nusers:x:100:\nrender:x:105:\n\
    systemd-journal:x:190:\ndocker:x:233:\ncore:x:1000:\n";

const DEFAULT_FILES: [(&str, &str, u32); 6] = [
    (
        "etc/profile",
        "export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n\
         for script in /etc/profile.d/*.sh; do [ ! -r \"$script\" ] || . \"$script\"; done\n\
         unset script\n\
         [ ! -r /run/isopod/host/rescue ] || echo \"Warning: $(cat /run/isopod/host/rescue)\" >&2\n",
        0o644,
    ),
    (
        "usr/lib/tmpfiles.d/isopod.conf",
        "L /run/docker.sock - - - - isopod.sock\n\
         d /run/podman 0755\nL /run/podman/podman.sock - - - - ../isopod.sock\n",
        0o644,
    ),
    ("etc/passwd", USERS, 0o644),
    ("etc/group", GROUPS, 0o644),
    ("etc/shadow", "root:*:::::::\ncore:*:::::::\n", 0o600),
    (
        "usr/lib/systemd/system-preset/90-isopod.preset",
        "enable docker.service\nenable sshd.service\n\
         enable isopod-server.service\nenable isopod-agent.service\n\
         enable isopod-disks.service\nenable systemd-tmpfiles-setup.service\n\
         enable isopod-journal.service\nenable isopod-power-button.service\n\
         enable systemd-timesyncd.service\nenable console-getty.service\n\
         enable systemd-vconsole-setup.service\n",
        0o644,
    ),
];

/// Adds isopod and what both a host and an installer need. The system's own files win, except for
/// `os-release`.
pub(crate) fn add_programs(system: &mut System, program: &Path, version: &str) -> Result<()> {
    ensure!(
        system.has_own_init() && system.root.follow("bin/sh").is_some(),
        "\"init\" needs isopod/init and isopod/toolbox"
    );

    let root = &mut system.root;
    let program =
        std::fs::read(program).with_context(|| format!("cannot read {}", program.display()))?;
    if root.get("usr/bin/isopod").is_none() {
        // A cluster's machine reports this digest, and need not read the whole binary at boot.
        let digest = Digest::sha256(&program).to_string();
        root.insert("usr/lib/isopod/binary-digest", Node::file(digest, 0o644))?;
        root.insert("usr/bin/isopod", Node::file(program, 0o755))?;
    }
    require_loader(root, "usr/bin/isopod")?;
    add_if_absent(root, "usr/bin/docker", Node::symlink("isopod"))?;
    link_bin_directories(root)?;
    for (path, text, mode) in DEFAULT_FILES {
        add_if_absent(root, path, Node::file(text, mode))?;
    }
    crate::trust::install(root)?;

    // The version also gives each release a root hash of its own.
    let os_release = format!("ID=isopod\nVERSION_ID={version}\nPRETTY_NAME=\"isopod {version}\"\n");
    root.insert("usr/lib/os-release", Node::file(os_release, 0o644))?;
    Ok(root.insert("etc/os-release", Node::symlink("../usr/lib/os-release"))?)
}

/// Makes each program available both with and without `/usr`. Units are written for systems on which
/// `/bin` and `/usr/bin` are one directory.
fn link_bin_directories(root: &mut Tree) -> Result<()> {
    for (from, to) in
        [("bin", "usr/bin"), ("usr/bin", "bin"), ("sbin", "usr/sbin"), ("usr/sbin", "sbin")]
    {
        let names: Vec<_> =
            root.list(from).iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect();
        for name in names {
            add_if_absent(root, &format!("{to}/{name}"), Node::symlink(format!("/{from}/{name}")))?;
        }
    }
    Ok(())
}

/// Adds the units and mount points of a host.
pub(crate) fn add_host(root: &mut Tree) -> Result<()> {
    add_if_absent(root, "boot", Node::directory(0o755))?;
    // An empty `/mnt` makes way for the link to `/var`. Only an init that runs from an initramfs
    // needs it as a mount point.
    if root.get("mnt").is_some_and(Node::is_directory) && root.list("mnt").is_empty() {
        root.remove("mnt");
    }
    for (link, target) in VAR_LINKS {
        add_if_absent(root, link, Node::symlink(format!("/var/{target}")))?;
    }
    for (name, text) in SYSTEMD_UNITS {
        add_if_absent(root, &format!("usr/lib/systemd/system/{name}"), Node::file(text, 0o644))?;
    }

    crate::sudo::install(root)?;
    add_if_absent(root, "usr/bin/toolbox", Node::file(include_str!("units/toolbox.sh"), 0o755))?;
    add_if_absent(root, "bin/toolbox", Node::symlink("/usr/bin/toolbox"))?;
    add_commands(root)?;
    add_if_absent(root, "etc/isopod/health.d/cluster", Node::file(CLUSTER_HEALTH, 0o755))?;

    let unit = |name: &str, kind, after: &str| Unit {
        start: vec![Command::new(["/usr/bin/isopod", "host", name])],
        after: vec![after.into()],
        output: Output::Console,
        ..Unit::new(format!("host-{name}"), kind)
    };
    add_unit(root, &Unit { remain_after_exit: true, ..unit("boot", Kind::Oneshot, NETWORK_UNIT) })?;
    // The agent runs even after a failed boot, which it must then reject.
    let agent = unit("agent", Kind::Simple, "host-boot");
    add_unit(root, &Unit { restart: Restart::OnFailure, restart_delay_ms: 5000, ..agent })
}

/// Adds scripts that run `isopod host` in place of programs that other distributions have.
fn add_commands(root: &mut Tree) -> Result<()> {
    let script = |subcommand: &str| {
        Node::file(format!("#!/bin/sh\nexec /usr/bin/isopod host {subcommand} \"$@\"\n"), 0o755)
    };

    // A trailing `--` keeps `isopod host` from parsing the options, which that subcommand does itself.
    for subcommand in ["hostnamectl", "journalctl", "nmcli --", "podman --", "systemctl"] {
        let name = subcommand.trim_end_matches(" --");
        add_if_absent(root, &format!("usr/bin/{name}"), script(subcommand))?;
        add_if_absent(root, &format!("bin/{name}"), Node::symlink(format!("/usr/bin/{name}")))?;
    }

    // A package may have brought util-linux's agetty, whose `login -f` the toolbox would refuse.
    root.insert("usr/sbin/agetty", script("agetty --"))?;
    root.insert("sbin/agetty", script("agetty --"))?;
    add_if_absent(
        root,
        crate::getty::AUTOLOGIN,
        Node::file(include_str!("units/autologin.sh"), 0o755),
    )
}

/// Adds a release and a shell on the console.
pub(crate) fn add_installer(root: &mut Tree, release: &Path) -> Result<()> {
    for file in std::fs::read_dir(release)? {
        let file = file?;
        // The directory may also hold the last build's installer, or the user's signing key.
        let name = file.file_name().display().to_string();
        if !Directory::is_release_file(&name) {
            continue;
        }
        let path = format!("{INSTALLER_RELEASE}/{name}");
        root.insert(path, Node::file(std::fs::read(file.path())?, 0o644))?;
    }
    let script = "echo 'To install: isopod host install [--ignition FILE] DISK'; exec sh";
    let shell = Unit {
        start: vec![Command::new(["/bin/sh", "-c", script])],
        output: Output::Terminal,
        restart: Restart::Always,
        ..Unit::new("installer", Kind::Simple)
    };
    add_unit(root, &shell)
}

fn add_unit(root: &mut Tree, unit: &Unit) -> Result<()> {
    add_if_absent(
        root,
        &format!("{SYSTEM_UNITS}/{}.json", unit.name),
        Node::file(unit.to_json(), 0o644),
    )
}

/// Adds a node, unless the system has its own at that path.
fn add_if_absent(root: &mut Tree, path: &str, node: Node) -> Result<()> {
    if root.get(path).is_none() {
        root.insert(path, node)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use isopod_init_config::ENGINE_UNIT;
    use isopod_systemd::{Entry, UnitDirectory, translate};

    use super::*;

    #[test]
    fn init_honours_all_of_the_packages_units() -> Result<()> {
        let mut directory = UnitDirectory::default();
        let own = SYSTEMD_UNITS.map(|(name, text)| (name.to_owned(), Entry::File(text.into())));
        directory.entries.extend(own);

        let (units, notes) = translate(&directory);
        assert_eq!(notes, []);

        let packaged = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../packaging/systemd/system");
        for file in std::fs::read_dir(packaged)? {
            let name = file?.file_name().display().to_string();
            let name = isopod_systemd::canonical_name(&name);
            let unit = units.iter().find(|unit| unit.name == name).context(name.to_owned())?;
            if name.ends_with(".service") && name != ENGINE_UNIT {
                assert!(unit.after.iter().any(|other| other == ENGINE_UNIT), "{name}");
            }
        }
        Ok(())
    }

    #[test]
    fn an_installer_holds_only_the_files_of_the_release() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let names = ["release.json", "root.img", "signing.key", "host.iso"];
        for name in names {
            std::fs::write(directory.path().join(name), "x")?;
        }

        let mut root = Tree::default();
        add_installer(&mut root, directory.path())?;

        let held = names.map(|name| root.get(format!("{INSTALLER_RELEASE}/{name}")).is_some());
        assert_eq!(held, [true, true, false, false]);
        Ok(())
    }
}

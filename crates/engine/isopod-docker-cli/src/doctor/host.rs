//! Checks of the kernel, cgroups, overlayfs, AppArmor and systemd.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};

use isopod_base::{chain, user_places};
use isopod_cgroups::{Hierarchy, Mode, ServiceManager};
use isopod_runtime::host::apparmor::{self, DEFAULT_PROFILE, Support};
use isopod_runtime::host::{kernel, subordinate};

use super::{EngineInfo, Finding};

/// The controllers behind `--cpus`, `--memory` and `--pids-limit`.
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];

/// File systems that cannot be overlayfs' upper layer, by their `statfs(2)` magic.
const NO_UPPER_LAYER: [(u32, &str); 4] =
    [(0x794c_7630, "overlayfs"), (0x6969, "NFS"), (0xf15f, "eCryptfs"), (0xfe53_4d42, "SMB")];

pub(super) fn kernel() -> Finding {
    match kernel::check() {
        Ok(()) => Finding::ok("kernel", format!("Linux {}", kernel::release())),
        Err(error) => Finding::error(
            "kernel",
            error.to_string(),
            "boot a newer kernel, or allow these system calls in the sandbox around isopod",
        ),
    }
}

pub(super) fn cgroups(is_root: bool, engine: Option<&EngineInfo>) -> Finding {
    const CHECK: &str = "cgroups";
    let hierarchy = match Hierarchy::detect() {
        Ok(hierarchy) => hierarchy,
        Err(error) => {
            let advice = "run `mount -t cgroup2 none /sys/fs/cgroup`";
            return Finding::error(CHECK, chain(&error).to_string(), advice);
        }
    };
    let tree = hierarchy.v2().filter(|_| hierarchy.mode() == Mode::V2);
    let unlimited = "so rootless containers have no resource limits, pause or stats";
    let available = match tree {
        Some(tree) if is_root => controllers(&tree.mountpoint),
        Some(tree) => {
            let uid = rustix::process::geteuid().as_raw();
            let manager = format!("user.slice/user-{uid}.slice/user@{uid}.service");
            let delegated = controllers(&tree.mountpoint.join(manager))
                .or_else(|| hierarchy.delegated_controllers());
            if delegated.is_none() || engine.is_some_and(|info| info.cgroup_driver == "none") {
                return Finding::warning(
                    CHECK,
                    format!("no cgroup is delegated to the engine, {unlimited}"),
                    "log in by SSH or on a console, not by su or sudo, and run `isopod system shutdown`",
                );
            }
            delegated
        }
        None if is_root => {
            let mounts = hierarchy.v1_mounts().iter();
            Some(mounts.map(|mount| mount.controllers.join(" ") + " ").collect())
        }
        None => {
            let advice = "boot with systemd.unified_cgroup_hierarchy=1";
            return Finding::warning(
                CHECK,
                format!("the host uses cgroup v1, {unlimited}"),
                advice,
            );
        }
    };
    judge_controllers(if tree.is_some() { 2 } else { 1 }, &available.unwrap_or_default(), is_root)
}

fn controllers(group: &Path) -> Option<String> {
    read_to_string(group.join("cgroup.controllers")).ok()
}

fn judge_controllers(version: u8, available: &str, is_root: bool) -> Finding {
    const CHECK: &str = "cgroups";
    let has = |name: &str| available.split_ascii_whitespace().any(|one| one == name);
    if version == 1 && !has("devices") {
        let advice = "mount the devices hierarchy, or boot with systemd.unified_cgroup_hierarchy=1";
        return Finding::error(CHECK, "cgroup v1 lacks the devices controller", advice);
    }
    let missing: Vec<_> = CONTROLLERS.into_iter().filter(|name| !has(name)).collect();
    if missing.is_empty() {
        return Finding::ok(CHECK, format!("cgroup v{version} with {}", CONTROLLERS.join(", ")));
    }
    let advice = if is_root {
        "remove cgroup_disable= from the kernel command line, or add cgroup_enable=memory"
    } else {
        "as root, run `systemctl edit user@.service` and set Delegate=cpu cpuset io memory pids"
    };
    let message = format!("cgroup v{version} lacks {}: those limits fail", missing.join(", "));
    Finding::warning(CHECK, message, advice)
}

pub(super) fn overlay(is_root: bool, engine: Option<&EngineInfo>) -> Finding {
    const CHECK: &str = "overlay";
    let slow = "so every container copies its whole image";
    let data_root = match engine {
        Some(info) if info.driver == "overlay" => {
            return Finding::ok(CHECK, format!("in use on {}", info.docker_root_dir));
        }
        Some(info) => PathBuf::from(&info.docker_root_dir),
        None => default_data_root(is_root),
    };
    let shown = data_root.display();
    if !kernel_has_overlay() {
        let advice = "install the kernel's modules and run `modprobe overlay`";
        return Finding::warning(CHECK, format!("the kernel has no overlayfs, {slow}"), advice);
    }
    let backing = data_root.ancestors().find_map(|path| rustix::fs::statfs(path).ok());
    let magic = backing.map(|stat| stat.f_type as u32);
    if let Some((_, kind)) = NO_UPPER_LAYER.iter().find(|(known, _)| Some(*known) == magic) {
        let advice = "set \"data-root\" in daemon.json to a directory on ext4, XFS or Btrfs";
        return Finding::warning(CHECK, format!("{shown} is on {kind}, {slow}"), advice);
    }
    if engine.is_some() {
        return Finding::warning(
            CHECK,
            format!("{shown} was created without overlayfs, {slow}"),
            "`isopod save` your images, copy your volumes, and set \"data-root\" in daemon.json to a new directory",
        );
    }
    Finding::ok(CHECK, format!("available for {shown}"))
}

fn default_data_root(is_root: bool) -> PathBuf {
    let named = std::env::var_os("ISOPOD_DATA_ROOT").filter(|path| !path.is_empty());
    let home = user_places::data_directory().filter(|_| !is_root);
    named.map_or_else(|| home.unwrap_or_else(|| "/var/lib".into()).join("isopod"), PathBuf::from)
}

/// Returns whether overlayfs is built in, loaded, or loadable.
fn kernel_has_overlay() -> bool {
    let modules = format!("/lib/modules/{}/modules.dep", kernel::release());
    read_to_string("/proc/filesystems").is_ok_and(|list| list.contains("\toverlay\n"))
        || read_to_string(modules).is_ok_and(|list| list.contains("/overlay.ko"))
}

pub(super) fn apparmor(is_root: bool) -> Finding {
    const CHECK: &str = "apparmor";
    match apparmor::support() {
        Support::Disabled => Finding::ok(CHECK, "not enabled on this host"),
        Support::Available(_) => Finding::ok(CHECK, format!("containers run in {DEFAULT_PROFILE}")),
        Support::NoAccess if !is_root => Finding::ok(CHECK, "not used in rootless mode"),
        Support::NoAccess => Finding::warning(
            CHECK,
            "enabled, but profiles cannot be loaded from here, so containers run unconfined",
            "run `mount -t securityfs none /sys/kernel/security` as the host's root",
        ),
        Support::NoParser => Finding::warning(
            CHECK,
            "enabled, but apparmor_parser is missing, so containers run unconfined",
            match std::path::Path::new(HOST_OS_MARK).exists() {
                true => "add it to the release with `isopod host build --package apparmor`",
                false => "install the apparmor package",
            },
        ),
    }
}

/// Only isopod's own host OS, which has no package manager, has this file.
const HOST_OS_MARK: &str = "/usr/lib/isopod/binary-digest";

/// Checks that containers will come back after a reboot.
pub(super) fn systemd(is_root: bool) -> Finding {
    const CHECK: &str = "systemd";
    let stay_down = "so containers stay down after a reboot";
    let manager = isopod_client::ServiceManager::detect();
    if manager == Some(isopod_client::ServiceManager::HostOs) {
        return Finding::ok(CHECK, "not needed: isopod's init starts the engine at boot");
    }
    if manager.is_none() {
        let advice = "have the init system run `isopod engine` at boot";
        return Finding::warning(
            CHECK,
            format!("not running, {stay_down} until the first command"),
            advice,
        );
    }
    let scope = if is_root { "system" } else { "user" };
    let exists = |unit: &str| {
        let places = ["/etc", "/usr/local/lib", "/usr/lib", "/lib"];
        places.iter().any(|place| Path::new(&format!("{place}/systemd/{scope}/{unit}")).exists())
    };
    let user = subordinate::user_name();
    let problem = if !exists("isopod.service") {
        Some(("isopod.service is not installed", "install the isopod package".to_owned()))
    } else if is_root {
        (!exists("multi-user.target.wants/isopod.service"))
            .then(|| ("isopod.service is disabled", "run `systemctl enable isopod`".to_owned()))
    } else if !Path::new("/var/lib/systemd/linger").join(&user).exists() {
        let message = "lingering is off, so containers stop at logout and stay down until a login";
        return Finding::warning(CHECK, message, format!("run `loginctl enable-linger {user}`"));
    } else {
        let advice = "log in by SSH or on a console, not by su or sudo".to_owned();
        ServiceManager::connect(true).err().map(|_| ("the user's manager is unreachable", advice))
    };
    match problem {
        Some((message, advice)) => {
            Finding::warning(CHECK, format!("{message}, {stay_down}"), advice)
        }
        None => Finding::ok(CHECK, "isopod.service starts at boot"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use isopod_network::Severity;

    #[test]
    fn missing_controllers_are_named() {
        for (version, available, status, text) in [
            (2, "cpuset cpu io memory pids\n", Severity::Ok, "cgroup v2"),
            (2, "cpuset memory pids\n", Severity::Warning, "lacks cpu:"),
            (2, "", Severity::Warning, "lacks cpu, memory, pids"),
            (1, "cpu cpuacct memory pids devices ", Severity::Ok, "cgroup v1"),
            (1, "cpu memory pids ", Severity::Error, "devices"),
        ] {
            let finding = judge_controllers(version, available, true);
            assert!(finding.status == status && finding.message.contains(text), "{finding:?}");
        }
    }
}

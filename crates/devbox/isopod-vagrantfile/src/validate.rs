//! Checks of a merged configuration.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use crate::{Machine, Provisioner, Settings, text};

const VM: &str = "allow_fstab_modification allow_hosts_modification allowed_synced_folder_types base_address \
    base_mac boot_timeout box box_architecture box_check_update box_download_checksum box_download_checksum_type \
    box_download_ca_cert box_download_ca_path box_download_insecure box_download_location_trusted box_download_options \
    box_server_url box_url box_version communicator disk graceful_halt_timeout guest hostname ignore_box_vagrantfile \
    post_up_message usable_port_range";
const SECTIONS: &str = "ssh vagrant winrm winssh nfs smb package push rdp windows";
const SHELL: &str = "args binary env inline keep_color name path powershell_args powershell_elevated_interactive \
    privileged reboot reset sensitive upload_path";

/// Resolves a Vagrantfile's path: `~` is the home directory, and others are relative to `root`.
pub fn host_path(root: &Path, path: &str) -> PathBuf {
    match (
        path.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/')),
        std::env::home_dir(),
    ) {
        (Some(rest), Some(home)) => home.join(rest.trim_start_matches('/')),
        _ => root.join(path),
    }
}

impl Machine {
    /// Returns everything that keeps this machine from being started from the project in `root`.
    pub fn problems(&self, root: &Path) -> Vec<String> {
        let mut problems = unknown_settings(&self.vm, VM);
        for (name, section) in self.sections.iter().filter(|(name, _)| !lists(SECTIONS, name)) {
            problems.push(format!("{}: unknown configuration section `{name}`", section.location));
        }
        if self.provider_name != "docker" && self.vm.text("box").unwrap_or_default().is_empty() {
            problems.push("a box must be specified: set config.vm.box".to_owned());
        }
        if self.vm.text("communicator").is_some_and(|name| name != "ssh") {
            problems.push("only the ssh communicator is supported".to_owned());
        }
        let is_hostname = |name: &str| {
            !name.starts_with(['-', '.'])
                && name.chars().all(|it| it.is_ascii_alphanumeric() || "-.".contains(it))
        };
        if let Some(name) = self.vm.text("hostname").filter(|name| !is_hostname(name)) {
            problems.push(format!(
                "the hostname `{name}` may hold only letters, digits, hyphens and dots"
            ));
        }
        if self.name.contains(['/', '[', ']', '{', '}']) || self.name.trim_matches('.').is_empty() {
            problems.push(format!("`{}` is not a valid machine name", self.name));
        }
        self.check_networks(&mut problems);
        for folder in self.synced_folders.iter().filter(|folder| folder["disabled"] != true) {
            let host = host_path(root, &text(&folder["hostpath"]).unwrap_or_default());
            if !host.is_dir() && folder["create"] != true {
                problems.push(format!(
                    "the synced folder {} does not exist: create it, or add `create: true`",
                    host.display()
                ));
            }
            if let Some(guest) = text(&folder["guestpath"]).filter(|path| !path.starts_with('/')) {
                problems.push(format!("the guest path `{guest}` must be absolute"));
            }
        }
        problems
            .extend(self.provisioners.iter().flat_map(|provisioner| provisioner.problems(root)));
        problems
    }

    fn check_networks(&self, problems: &mut Vec<String>) {
        let mut used = HashSet::new();
        for network in &self.networks {
            let options = &network.options;
            let is_port =
                |name| options[name].as_u64().is_some_and(|port| (1..=65535).contains(&port));
            match network.kind.as_str() {
                "forwarded_port" if !is_port("host") || !is_port("guest") => {
                    problems.push(
                        "a forwarded port needs `host` and `guest` between 1 and 65535".to_owned(),
                    );
                }
                "forwarded_port"
                    if !used.insert(
                        ["host_ip", "protocol", "host"].map(|name| text(&options[name])),
                    ) =>
                {
                    problems.push(format!("the host port {} is forwarded twice", options["host"]));
                }
                "forwarded_port" | "private_network" | "public_network" => {}
                other => problems.push(format!("unknown network type `{other}`")),
            }
        }
    }
}

impl Provisioner {
    fn problems(&self, root: &Path) -> Vec<String> {
        let has = |name| self.settings.text(name).is_some();
        let is_missing = |name| {
            self.settings
                .text(name)
                .is_some_and(|path| !path.contains("://") && !host_path(root, &path).exists())
        };
        let problem = match self.kind.as_str() {
            "shell" | "ignition" if has("path") && has("inline") => {
                "takes `path` or `inline`, not both"
            }
            "shell" if !["path", "inline", "reboot", "reset"].into_iter().any(has) => {
                "needs `path` or `inline`"
            }
            "ignition" if !has("path") && !has("inline") => "needs `path` or `inline`",
            "shell" | "ignition" if is_missing("path") => "has a `path` that does not exist",
            "shell" => return unknown_settings(&self.settings, SHELL),
            "ignition" => return unknown_settings(&self.settings, "inline path"),
            "cluster"
                if self.settings.text("role").is_some_and(|it| !lists("server agent", &it)) =>
            {
                "takes the `role` server or agent"
            }
            "cluster" => return unknown_settings(&self.settings, "config kubeconfig role server"),
            "file" if !has("source") || !has("destination") => "needs `source` and `destination`",
            "file" if is_missing("source") => "has a `source` that does not exist",
            "ansible" | "ansible_local" if !has("playbook") => "needs `playbook`",
            "file" | "ansible" | "ansible_local" | "docker" | "hostmanager" | "reload" => {
                return Vec::new();
            }
            _ => "is not supported",
        };
        vec![format!("{}: the {} provisioner {problem}", self.location, self.kind)]
    }
}

fn lists(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|known| known == name)
}

fn unknown_settings(settings: &Settings, known: &str) -> Vec<String> {
    let unknown = settings.places.iter().filter(|(name, _)| !lists(known, name));
    unknown
        .map(|(name, place)| format!("{place}: the setting `{name}` is unknown or not supported"))
        .collect()
}

//! Checks of a merged configuration.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::vocabulary::{self, Vocabulary, lists};
use crate::{Machine, Provisioner, text};

const SECTIONS: &[&str] =
    &["ssh", "vagrant", "winrm", "winssh", "nfs", "smb", "package", "push", "rdp", "windows"];
/// All but `rsync` are shared in both directions, so a misspelt `rsync` must not pass.
const FOLDER_TYPES: &[&str] = &[
    "9p",
    "docker",
    "nfs",
    "nfs_guest",
    "parallels",
    "rsync",
    "smb",
    "sshfs",
    "vboxsf",
    "virtiofs",
    "virtualbox",
    "vmware",
];

/// Resolves a Vagrantfile's path: `~` is the home directory, and others are relative to `root`.
pub fn host_path(root: &Path, path: &str) -> PathBuf {
    match (
        path.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/')),
        std::env::var_os("HOME").map(PathBuf::from),
    ) {
        (Some(rest), Some(home)) => home.join(rest.trim_start_matches('/')),
        _ => root.join(path),
    }
}

impl Machine {
    /// Returns everything that keeps this machine from being started from the project in `root`.
    pub fn problems(&self, root: &Path) -> Vec<String> {
        let mut problems = self.setting_problems();
        for folder in self.synced_folders.iter().filter(|folder| folder["disabled"] != true) {
            let host = host_path(root, &text(&folder["hostpath"]).unwrap_or_default());
            // Vagrant creates these before it validates, and files share them to hand out keys.
            let is_own =
                [".vagrant", ".vagrant/machines"].iter().any(|path| host == root.join(path));
            if !host.is_dir() && !is_own && folder["create"] != true {
                problems.push(format!(
                    "the synced folder {} does not exist: create it, or add `create: true`",
                    host.display()
                ));
            }
        }
        problems.extend(
            self.provisioners.iter().filter_map(|provisioner| provisioner.missing_file(root)),
        );
        problems
    }

    /// Returns the unknown settings of the provider's blocks, which [`Self::problems`] leaves out.
    pub fn provider_problems(&self) -> Vec<String> {
        let vocabulary = Vocabulary::of_provider(&self.provider_name);
        vocabulary.map(|vocabulary| vocabulary.check(&self.provider)).unwrap_or_default()
    }

    /// Returns the problems that do not depend on files, which an earlier machine may yet write.
    pub fn setting_problems(&self) -> Vec<String> {
        let mut problems = vocabulary::VM.check(&self.vm);
        for (name, vocabulary) in [("ssh", vocabulary::SSH), ("vagrant", vocabulary::VAGRANT)] {
            problems.extend(
                self.sections.get(name).into_iter().flat_map(|settings| vocabulary.check(settings)),
            );
        }
        for name in ["verify_host_key", "paranoid"] {
            // Machines are reached over loopback, for which the second value checks nothing either.
            if text(self.ssh(name)).is_some_and(|value| {
                !lists(&["never", "accept_new_or_local_tunnel", "true"], &value)
            }) {
                problems
                    .push(format!("config.ssh.{name} is not supported: host keys are not checked"));
            }
        }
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
                && name
                    .chars()
                    .all(|character| character.is_ascii_alphanumeric() || "-.".contains(character))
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
        self.check_folders(&mut problems);
        self.check_disks(&mut problems);
        problems.extend(self.triggers.iter().flat_map(trigger_problems));
        problems.extend(self.provisioners.iter().flat_map(Provisioner::problems));
        problems
    }

    fn check_folders(&self, problems: &mut Vec<String>) {
        let lacks_ssh = self.provider_name == "docker" && self.provider.get("has_ssh") != true;
        for folder in self.synced_folders.iter().filter(|folder| folder["disabled"] != true) {
            if let Some(guest) = text(&folder["guestpath"]).filter(|path| !path.starts_with('/')) {
                problems.push(format!("the guest path `{guest}` must be absolute"));
            }
            match text(&folder["type"]).as_deref() {
                Some("rsync") if lacks_ssh => problems.push(
                    "an rsync folder in a container needs `has_ssh`: set it, or remove the folder's type to mount it"
                        .to_owned(),
                ),
                Some(kind) if !kind.is_empty() && !lists(FOLDER_TYPES, kind) => {
                    problems.push(format!("unknown synced folder type `{kind}`"));
                }
                _ => {}
            }
        }
    }

    fn check_disks(&self, problems: &mut Vec<String>) {
        for (_, arguments) in self.vm.calls.iter().filter(|(name, _)| name == "disk") {
            let has_file = arguments.last().is_some_and(|options| !options["file"].is_null());
            match (arguments.first().and_then(Value::as_str), has_file) {
                (Some("disk"), false) | (Some("dvd"), true) => {}
                _ => problems.push(
                    "config.vm.disk takes :disk with a `size`, or :dvd with a `file`".to_owned(),
                ),
            }
        }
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

fn trigger_problems(trigger: &Value) -> Vec<String> {
    let objects = [
        (trigger, vocabulary::TRIGGER),
        (&trigger["run"], vocabulary::SHELL),
        (&trigger["run_remote"], vocabulary::SHELL),
    ];
    let mut problems = Vec::new();
    for (object, vocabulary) in objects {
        let names = object.as_object().into_iter().flat_map(|fields| fields.keys());
        problems.extend(names.filter(|name| !vocabulary.knows(name)).map(|name| {
            format!("the setting `{name}` of the trigger on {} is unknown", trigger["command"])
        }));
    }
    problems
}

impl Provisioner {
    fn problems(&self) -> Vec<String> {
        let Some(vocabulary) = Vocabulary::of_provisioner(&self.kind) else {
            return vec![self.describe("is not supported")];
        };
        let mut problems = vocabulary.check(&self.settings);

        let has = |name| self.settings.text(name).is_some();
        let problem = match self.kind.as_str() {
            "shell" | "ignition" if has("path") && has("inline") => {
                "takes `path` or `inline`, not both"
            }
            "shell" if !["path", "inline", "reboot", "reset"].into_iter().any(has) => {
                "needs `path` or `inline`"
            }
            "ignition" if !has("path") && !has("inline") => "needs `path` or `inline`",
            "cluster"
                if self
                    .settings
                    .text("role")
                    .is_some_and(|role| !lists(&["server", "agent"], &role)) =>
            {
                "takes the `role` server or agent"
            }
            "file" if !has("source") || !has("destination") => "needs `source` and `destination`",
            "ansible" | "ansible_local" if !has("playbook") => "needs `playbook`",
            _ => return problems,
        };
        problems.push(self.describe(problem));
        problems
    }

    fn missing_file(&self, root: &Path) -> Option<String> {
        let setting = match self.kind.as_str() {
            "shell" | "ignition" => "path",
            "file" => "source",
            _ => return None,
        };
        let path = self.settings.text(setting).filter(|path| !path.contains("://"))?;
        let is_missing = !host_path(root, &path).exists();
        is_missing.then(|| self.describe(&format!("has a `{setting}` that does not exist")))
    }

    fn describe(&self, problem: &str) -> String {
        format!("{}: the {} provisioner {problem}", self.location, self.kind)
    }
}

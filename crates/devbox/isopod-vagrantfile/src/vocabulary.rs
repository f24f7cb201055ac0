//! The names that each object of a Vagrantfile accepts, and those of them that have no effect here.

use serde_json::Value;

use crate::{Machine, Settings, text, texts};

type Names = &'static [&'static str];

/// The settings of one object, as lists of names.
pub(crate) struct Vocabulary {
    /// Honoured, or without meaning for a QEMU machine that is reached over loopback.
    accepted: Names,
    /// Valid in Vagrant, and reported by `up` as having no effect.
    ignored: Names,
}

const fn accepting(accepted: Names) -> Vocabulary {
    Vocabulary { accepted, ignored: &[] }
}

pub(crate) const VM: Vocabulary = Vocabulary {
    accepted: &[
        "allow_fstab_modification",
        "allow_hosts_modification",
        "allowed_synced_folder_types",
        "base_mac",
        "boot_timeout",
        "box",
        "box_download_ca_cert",
        "box_download_ca_path",
        "box_download_checksum",
        "box_download_checksum_type",
        "box_download_client_cert",
        "box_download_insecure",
        "box_download_options",
        "box_server_url",
        "box_url",
        "box_version",
        "communicator",
        "disk",
        "graceful_halt_timeout",
        "guest",
        "hostname",
        "ignore_box_vagrantfile",
        "post_up_message",
        "usable_port_range",
    ],
    ignored: &[
        "base_address",
        "box_architecture",
        "box_check_update",
        "box_download_location_trusted",
        "box_download_disable_ssl_revoke_best_effort",
    ],
};
pub(crate) const SSH: Vocabulary = Vocabulary {
    accepted: &[
        "compression",
        "connect_retries",
        "connect_retry_delay",
        "connect_timeout",
        "disable_deprecated_algorithms",
        "dsa_authentication",
        "export_command_template",
        "extra_args",
        "forward_agent",
        "forward_env",
        "forward_x11",
        "guest_port",
        "insert_key",
        "keep_alive",
        "keys_only",
        "paranoid",
        "password",
        "private_key_path",
        "pty",
        "shell",
        "sudo_command",
        "username",
        "verify_host_key",
    ],
    ignored: &[
        "config",
        "host",
        "key_type",
        "max_tries",
        "port",
        "proxy_command",
        "remote_user",
        "ssh_command",
        "timeout",
    ],
};
pub(crate) const VAGRANT: Vocabulary = accepting(&["host", "plugins", "sensitive"]);
pub(crate) const TRIGGER: Vocabulary = accepting(&[
    "abort",
    "command",
    "exit_codes",
    "ignore",
    "info",
    "name",
    "on_error",
    "ruby",
    "run",
    "run_remote",
    "stage",
    "type",
    "warn",
]);
pub(crate) const SHELL: Vocabulary = accepting(&[
    "args",
    "binary",
    "env",
    "inline",
    "keep_color",
    "md5",
    "name",
    "path",
    "powershell_args",
    "powershell_elevated_interactive",
    "privileged",
    "reboot",
    "reset",
    "sensitive",
    "sha1",
    "sha256",
    "sha384",
    "sha512",
    "upload_path",
]);
const ANSIBLE: Vocabulary = Vocabulary {
    accepted: &[
        "ask_become_pass",
        "ask_sudo_pass",
        "ask_vault_pass",
        "become",
        "become_user",
        "compatibility_mode",
        "config_file",
        "extra_vars",
        "force_remote_user",
        "galaxy_command",
        "galaxy_role_file",
        "galaxy_roles_path",
        "groups",
        "host_key_checking",
        "host_vars",
        "install",
        "inventory_path",
        "limit",
        "playbook",
        "playbook_command",
        "provisioning_path",
        "raw_arguments",
        "raw_ssh_args",
        "skip_tags",
        "start_at_task",
        "sudo",
        "sudo_user",
        "tags",
        "tmp_path",
        "vault_password_file",
        "verbose",
    ],
    ignored: &["install_mode", "pip_args", "pip_install_cmd", "version"],
};
/// The vagrant-hosts plugin. Each guest's `/etc/hosts` names all machines in any case.
const HOSTS: Vocabulary = Vocabulary {
    accepted: &["add_host", "autoconfigure", "sync_hosts"],
    ignored: &[
        "add_ipv6_multicast",
        "add_localhost_hostnames",
        "change_hostname",
        "exports",
        "imports",
    ],
};
const DOCKER: Vocabulary = Vocabulary {
    accepted: &[
        "build_args",
        "build_dir",
        "cmd",
        "create_args",
        "dockerfile",
        "env",
        "expose",
        "has_ssh",
        "image",
        "name",
        "ports",
        "privileged",
        "remains_running",
        "stop_timeout",
        "volumes",
    ],
    ignored: &[
        "auth_server",
        "compose",
        "compose_configuration",
        "email",
        "force_host_vm",
        "git_repo",
        "host_vm_build_dir_options",
        "link",
        "password",
        "pull",
        "username",
        "vagrant_machine",
        "vagrant_vagrantfile",
    ],
};
const VIRTUALBOX: Vocabulary = Vocabulary {
    accepted: &[
        "auto_nat_dns_proxy",
        "check_guest_additions",
        "cpus",
        "customize",
        "destroy_unused_network_interfaces",
        "functional_vboxsf",
        "linked_clone",
        "memory",
        "name",
    ],
    ignored: &["default_nic_type", "gui", "linked_clone_snapshot", "network_adapter"],
};
/// The libvirt plugin has over a hundred settings, so all others are reported, not refused.
const LIBVIRT: Vocabulary = accepting(&["cpus", "driver", "loader", "memory", "storage"]);
/// The `VBoxManage` options that are honoured.
const CUSTOMIZATIONS: Names = &["--cpus", "--filename", "--firmware", "--memory", "--size"];

// Networks and folders take hashes, in which Vagrant allows any key. So others are reported.
const FORWARDED_PORT: Names =
    &["auto_correct", "disabled", "guest", "host", "host_ip", "id", "protocol"];
const PRIVATE_NETWORK: Names = &[
    "auto_config",
    "id",
    "ip",
    "libvirt__forward_mode",
    "libvirt__network_name",
    "mac",
    "netmask",
    "protocol",
    "type",
    "virtualbox__intnet",
];
const FOLDER: Names =
    &["create", "disabled", "group", "guestpath", "hostpath", "id", "owner", "type"];
/// These may have the prefix `rsync__`.
const RSYNC_FOLDER: Names = &["args", "auto", "chown", "exclude", "rsync_path"];
const MOUNT_OPTIONS: Names =
    &["dmask", "dmode", "fmask", "fmode", "gid", "ro", "rw", "uid", "umask"];

impl Vocabulary {
    pub(crate) fn of_provisioner(kind: &str) -> Option<Self> {
        Some(match kind {
            "shell" => SHELL,
            "file" => accepting(&["destination", "source"]),
            "ansible" | "ansible_local" => ANSIBLE,
            "docker" => accepting(&[
                "build_image",
                "images",
                "post_install_provision",
                "pull_images",
                "run",
            ]),
            "ignition" => accepting(&["inline", "path"]),
            "cluster" => accepting(&["config", "kubeconfig", "role", "server"]),
            "hosts" => HOSTS,
            "hostmanager" | "reload" => accepting(&[]),
            _ => return None,
        })
    }

    pub(crate) fn of_provider(name: &str) -> Option<Self> {
        match name {
            "docker" => Some(DOCKER),
            "virtualbox" => Some(VIRTUALBOX),
            _ => None,
        }
    }

    pub(crate) fn knows(&self, name: &str) -> bool {
        lists(self.accepted, name) || lists(self.ignored, name)
    }

    /// Returns an error message for each setting that is not in this vocabulary.
    pub(crate) fn check(&self, settings: &Settings) -> Vec<String> {
        let unknown = settings.places.iter().filter(|(name, _)| !self.knows(name));
        unknown
            .map(|(name, place)| {
                format!("{place}: the setting `{name}` is unknown or not supported")
            })
            .collect()
    }

    /// Returns the settings that ask for something and do not get it, as `OBJECT.NAME`.
    fn without_effect(&self, object: &str, settings: &Settings) -> Vec<String> {
        let is_off =
            |name: &String| settings.values.get(name).is_some_and(|value| text(value).is_none());
        let names = settings.places.keys();
        names
            .filter(|name| !lists(self.accepted, name) && !is_off(name))
            .map(|name| format!("{object}.{name}"))
            .collect()
    }
}

pub(crate) fn lists(names: &[&str], name: &str) -> bool {
    names.contains(&name)
}

/// Returns the keys of a hash of options.
fn keys(options: &Value) -> impl Iterator<Item = &String> {
    options.as_object().into_iter().flat_map(|options| options.keys())
}

/// Returns the options of a synced folder that have no effect.
fn ignored_folder_options(folder: &Value) -> Vec<String> {
    let is_copied = folder["type"] == "rsync";
    let is_honoured = |name: &str| {
        if is_copied {
            lists(RSYNC_FOLDER, name.trim_start_matches("rsync__"))
        } else {
            name == "mount_options"
        }
    };
    let unread = keys(folder).filter(|name| !lists(FOLDER, name) && !is_honoured(name));
    let mut ignored: Vec<_> = unread.map(|name| format!("synced_folder.{name}")).collect();

    if !is_copied {
        let options = texts(&folder["mount_options"]).join(",");
        let names = options.split(',').filter_map(|option| option.trim().split('=').next());
        let unread = names.filter(|name| !name.is_empty() && !lists(MOUNT_OPTIONS, name));
        ignored.extend(unread.map(|name| format!("the mount option {name}")));
    }
    ignored
}

impl Machine {
    /// Returns the names of the valid settings that have no effect on this machine.
    pub fn ignored_settings(&self) -> Vec<String> {
        let mut ignored = VM.without_effect("config.vm", &self.vm);
        if let Some(ssh) = self.sections.get("ssh") {
            ignored.extend(SSH.without_effect("config.ssh", ssh));
        }

        for (name, settings) in &self.plugins {
            let honoured: Names = match name.as_str() {
                "disksize" => &["size"],
                "env" => &["enable", "load"],
                "hostmanager" => {
                    &["aliases", "enabled", "ignore_private_ip", "include_offline", "manage_guest"]
                }
                _ => &[],
            };
            ignored.extend(accepting(honoured).without_effect(&format!("config.{name}"), settings));
        }

        let provider = Vocabulary::of_provider(&self.provider_name).unwrap_or(LIBVIRT);
        ignored.extend(provider.without_effect(&self.provider_name, &self.provider));
        let customizations = self.provider.calls.iter().filter(|(name, _)| name == "customize");
        for words in customizations.filter_map(|(_, arguments)| arguments.last()).map(texts) {
            let options = words.iter().filter(|word| word.starts_with("--"));
            match words.first().map(String::as_str) {
                Some("modifyvm" | "createhd" | "createmedium") => ignored.extend(
                    options
                        .filter(|option| !lists(CUSTOMIZATIONS, option))
                        .map(|option| format!("customize {option}")),
                ),
                verb => ignored.extend(verb.map(|verb| format!("customize {verb}"))),
            }
        }

        for provisioner in &self.provisioners {
            if let Some(vocabulary) = Vocabulary::of_provisioner(&provisioner.kind) {
                ignored.extend(vocabulary.without_effect(&provisioner.kind, &provisioner.settings));
            }
        }
        for network in &self.networks {
            let is_container = self.provider_name == "docker";
            if network.kind == "public_network" || network.kind == "private_network" && is_container
            {
                ignored.push(network.kind.clone());
                continue;
            }
            let honoured =
                if network.kind == "forwarded_port" { FORWARDED_PORT } else { PRIVATE_NETWORK };
            let unread = keys(&network.options).filter(|name| !lists(honoured, name));
            ignored.extend(unread.map(|name| format!("{}.{name}", network.kind)));
        }
        let folders = self.synced_folders.iter().filter(|folder| folder["disabled"] != true);
        ignored.extend(folders.flat_map(ignored_folder_options));

        let internal = self
            .triggers
            .iter()
            .filter(|trigger| trigger["type"] == "action" || trigger["type"] == "hook");
        ignored.extend(internal.map(|trigger| format!("the trigger on {}", trigger["command"])));

        ignored.sort();
        ignored.dedup();
        ignored
    }
}

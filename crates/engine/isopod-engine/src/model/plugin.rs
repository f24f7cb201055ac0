//! Managed plugins: their `config.json`, the privileges that it asks for, and their settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// An installed plugin.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ManagedPlugin {
    /// Full ID.
    pub id: String,
    /// Its local name, with a tag.
    pub name: String,
    /// The reference that it was pulled by.
    pub reference: String,
    /// Whether it is meant to run.
    pub enabled: bool,
    /// Its configuration as it was published.
    pub config: PluginConfig,
    /// The values that the user has set, by the setting's name.
    pub(crate) values: BTreeMap<String, String>,
    /// The timeout for its responses; 0 is the default.
    pub(crate) timeout_s: u32,
    /// The name of its root file system in its directory. An upgrade changes it.
    pub(crate) rootfs: String,
}

/// A request to install or upgrade a plugin.
#[derive(Clone, Debug)]
pub struct PullPlugin {
    /// The reference in a registry.
    pub remote: String,
    /// The privileges that the user has granted. They must be exactly those that it asks for.
    pub privileges: Vec<Privilege>,
    /// Credentials for the registry.
    pub auth: Option<super::RegistryAuth>,
}

/// A kind of access to the host that needs the user's consent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Privilege {
    /// The kind, such as `mount`.
    pub name: String,
    /// An explanation for the user.
    pub description: String,
    /// The paths, capabilities or other objects.
    pub values: Vec<String>,
}

/// A plugin's `config.json`: <https://docs.docker.com/engine/extend/config/>.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the format's own fields")]
pub struct PluginConfig {
    pub args: PluginSetting<Vec<String>>,
    pub description: String,
    pub documentation: String,
    pub entrypoint: Vec<String>,
    pub env: Vec<PluginSetting<Option<String>>>,
    pub interface: PluginInterface,
    pub ipc_host: bool,
    pub linux: PluginLinux,
    pub mounts: Vec<PluginMount>,
    pub network: PluginNetwork,
    pub pid_host: bool,
    pub propagated_mount: String,
    /// Only shown. As in dockerd, every plugin runs as root.
    pub user: BTreeMap<String, u32>,
    pub work_dir: String,
}

/// A variable, or the arguments.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the format's own fields")]
pub struct PluginSetting<T: Default> {
    pub description: String,
    pub name: String,
    pub settable: Vec<String>,
    pub value: T,
}

/// The protocols that a plugin serves, and its socket.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the format's own fields")]
pub struct PluginInterface {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub protocol_scheme: String,
    pub socket: String,
    pub types: Vec<String>,
}

/// A plugin's capabilities and devices.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the format's own fields")]
pub struct PluginLinux {
    pub allow_all_devices: bool,
    pub capabilities: Vec<String>,
    pub devices: Vec<PluginDevice>,
}

/// A device of the host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the format's own fields")]
pub struct PluginDevice {
    pub description: String,
    pub name: String,
    pub path: Option<String>,
    pub settable: Vec<String>,
}

/// A mount, in the terms of the OCI runtime specification.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "the format's own fields")]
pub struct PluginMount {
    pub description: String,
    pub destination: String,
    pub name: String,
    pub options: Vec<String>,
    pub settable: Vec<String>,
    pub source: Option<String>,
    pub r#type: String,
}

/// A plugin's network.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginNetwork {
    /// `host`. As in dockerd, any other type gives no network.
    pub r#type: String,
}

impl PluginConfig {
    /// Returns the privileges that it asks for, in dockerd's words and order.
    #[must_use]
    pub fn privileges(&self) -> Vec<Privilege> {
        let mut privileges = Vec::new();
        let mut ask = |name: &str, description: &str, values: &[String]| {
            let values = values.to_vec();
            privileges.push(Privilege {
                name: name.into(),
                description: description.into(),
                values,
            });
        };
        let one = std::slice::from_ref;
        let yes = ["true".to_owned()];

        if !matches!(self.network.r#type.as_str(), "" | "null" | "bridge") {
            ask("network", "permissions to access a network", one(&self.network.r#type));
        }
        if self.ipc_host {
            ask("host ipc namespace", "allow access to host ipc namespace", &yes);
        }
        if self.pid_host {
            ask("host pid namespace", "allow access to host pid namespace", &yes);
        }
        for source in self.mounts.iter().flat_map(|mount| &mount.source) {
            ask("mount", "host path to mount", one(source));
        }
        for path in self.linux.devices.iter().flat_map(|device| &device.path) {
            ask("device", "host device to access", one(path));
        }
        if self.linux.allow_all_devices {
            ask("allow-all-devices", "allow 'rwm' access to all devices", &yes);
        }
        if !self.linux.capabilities.is_empty() {
            let description = "list of additional capabilities required";
            ask("capabilities", description, &self.linux.capabilities);
        }
        privileges
    }

    /// Returns the variables that have a value, as `NAME=VALUE`.
    #[must_use]
    pub fn environment(&self) -> Vec<String> {
        let assignment = |it: &PluginSetting<Option<String>>| {
            Some(format!("{}={}", it.name, it.value.as_ref()?))
        };
        self.env.iter().filter_map(assignment).collect()
    }
}

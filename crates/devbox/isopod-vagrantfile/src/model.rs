//! A machine's merged configuration.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// Options by name.
pub type Options = Map<String, Value>;

/// The settings of one object, such as `config.ssh` or a provisioner.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Settings {
    /// The last value of each setting.
    pub values: Options,
    /// `FILE:LINE` of each setting and call.
    pub places: BTreeMap<String, String>,
    /// Every call in order, with its arguments. Setters end in `=`.
    pub calls: Vec<(String, Vec<Value>)>,
    /// `FILE:LINE` of a section's first use.
    #[serde(default)]
    pub location: String,
}

/// A forwarded port, or a private or public network.
#[derive(Debug, Clone, Deserialize, Serialize)]
pub struct Network {
    /// `forwarded_port`, `private_network` or `public_network`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The options, as a JSON object.
    pub options: Value,
}

/// A provisioner.
#[derive(Debug, Clone, Deserialize)]
pub struct Provisioner {
    /// `shell`, `ansible` and so on.
    #[serde(rename = "type")]
    pub kind: String,
    /// The name that `--provision-with` selects.
    pub name: Option<String>,
    /// `once`, `always` or `never`.
    pub run: Option<String>,
    /// `FILE:LINE`.
    pub location: String,
    /// Its options.
    pub settings: Settings,
}

/// A machine, after all layers are merged.
#[derive(Debug, Clone, Deserialize)]
pub struct Machine {
    /// The name given to `define`.
    pub name: String,
    /// Whether commands for one machine default to this one.
    pub primary: bool,
    /// Whether a plain `up` starts it.
    pub autostart: bool,
    /// `config.vm`.
    pub vm: Settings,
    /// `config.ssh` and the other sections, by name.
    pub sections: BTreeMap<String, Settings>,
    /// The sections of well-known plugins.
    pub plugins: BTreeMap<String, Settings>,
    /// Networks and forwarded ports.
    pub networks: Vec<Network>,
    /// The options of each synced folder, as a JSON object.
    pub synced_folders: Vec<Value>,
    /// Provisioners, in the order in which they run.
    pub provisioners: Vec<Provisioner>,
    /// The options of each trigger that applies to this machine, as a JSON object.
    pub triggers: Vec<Value>,
    /// The provider whose blocks were applied.
    pub provider_name: String,
    /// The settings of those blocks.
    pub provider: Settings,
    /// The names of all provider blocks.
    pub declared_providers: Vec<String>,
}

/// Returns a scalar as Ruby's `to_s` would, or `None` for nil and false.
pub fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null | Value::Bool(false) => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

/// Returns an array's items, or a scalar as the only item.
pub fn texts(value: &Value) -> Vec<String> {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
        .iter()
        .filter_map(text)
        .collect()
}

impl Settings {
    /// Returns a setting, or null.
    pub fn get(&self, name: &str) -> &Value {
        self.values.get(name).unwrap_or(&Value::Null)
    }

    /// Returns a setting as text.
    pub fn text(&self, name: &str) -> Option<String> {
        text(self.get(name))
    }
}

impl Machine {
    /// Returns a setting of `config.ssh`, or null.
    pub fn ssh(&self, name: &str) -> &Value {
        self.sections.get("ssh").map_or(&Value::Null, |ssh| ssh.get(name))
    }

    /// Returns the values that must not appear in any output.
    pub fn secrets(&self) -> Vec<String> {
        let listed = self.sections.get("vagrant").map(|section| texts(section.get("sensitive")));
        let mut secrets = listed.unwrap_or_default();

        let provisioners = self.provisioners.iter().map(|provisioner| &provisioner.settings.values);
        let triggers =
            self.triggers.iter().flat_map(|trigger| [&trigger["run"], &trigger["run_remote"]]);
        for script in provisioners.chain(triggers.filter_map(Value::as_object)) {
            if script.get("sensitive").and_then(text).is_some() {
                let variables = script.get("env").and_then(Value::as_object);
                secrets.extend(variables.into_iter().flat_map(Map::values).filter_map(text));
            }
        }
        secrets
    }

    /// Returns `memory` (MiB) or `cpus`, from a setter or from `customize`. The last one wins.
    pub fn resource(&self, name: &str) -> Option<u64> {
        let setter = format!("{name}=");
        let flag = format!("--{name}");
        let value =
            self.provider.calls.iter().rev().find_map(|(call, arguments)| match call.as_str() {
                "customize" => arguments
                    .last()?
                    .as_array()?
                    .windows(2)
                    .rfind(|pair| pair[0] == *flag)
                    .map(|pair| &pair[1]),
                _ if *call == setter => arguments.first(),
                _ => None,
            })?;
        text(value)?.trim().split(|digit: char| !digit.is_ascii_digit()).next()?.parse().ok()
    }

    /// Returns the machine as `isopod devbox config --format json` prints it.
    pub fn summary(&self) -> Value {
        let folder = |folder: &Value| json!({ "hostpath": folder["hostpath"], "guestpath": folder["guestpath"], "disabled": folder["disabled"] });
        let provisioner = |provisioner: &Provisioner| json!({ "type": provisioner.kind, "name": provisioner.name, "run": provisioner.run, "options": provisioner.settings.values });
        json!({
            "name": self.name,
            "primary": self.primary,
            "autostart": self.autostart,
            "box": self.vm.text("box"),
            "hostname": self.vm.text("hostname"),
            "networks": self.networks,
            "synced_folders": self.synced_folders.iter().map(folder).collect::<Vec<_>>(),
            "provisioners": self.provisioners.iter().map(provisioner).collect::<Vec<_>>(),
            "provider": { "memory": self.resource("memory"), "cpus": self.resource("cpus") },
        })
    }
}

//! Reads and checks a managed plugin's `config.json`, and applies the user's settings to it.

use super::Capability;
use super::request::parse_like_go;
use crate::error::{Error, Result};
use crate::{ManagedPlugin, PluginConfig, Privilege};
use isopod_oci::keys::Keys;

const KEYS: Keys = Keys {
    fields: "Args Description Documentation Entrypoint Env Interface IpcHost Linux Mounts Network \
        PidHost PropagatedMount User UID GID WorkDir Name Settable Value ProtocolScheme Socket Types \
        AllowAllDevices Capabilities Devices Path Destination Options Source Type",
    maps: "",
};

impl PluginConfig {
    /// Reads a configuration, and refuses one that this engine cannot serve.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self> {
        let config: Self = parse_like_go(&KEYS.respell(bytes))
            .map_err(|error| Error::invalid("invalid plugin configuration").because(error))?;
        config.check_interface()?;
        if config.entrypoint.is_empty() && config.args.value.is_empty() {
            return Err(Error::invalid("the plugin's configuration has no entrypoint"));
        }
        Ok(config)
    }

    fn check_interface(&self) -> Result<()> {
        let interface = &self.interface;
        let supported = [Capability::Volume, Capability::Log];
        let is_supported = |kind: &str| supported.iter().any(|it| it.is_type(kind));
        if let Some(kind) = interface.types.iter().find(|kind| !is_supported(kind)) {
            return Err(Error::invalid(format_args!(
                "plugins of the type {kind} are not supported: isopod runs only volume and log plugins"
            )));
        }
        if interface.types.is_empty() {
            return Err(Error::invalid("the plugin's configuration has no interface.types"));
        }

        let scheme = interface.protocol_scheme.as_str();
        if !matches!(scheme, "" | "moby.plugins.http/v1") {
            return Err(Error::invalid(format_args!("plugin protocol {scheme} is not supported")));
        }
        let socket = &interface.socket;
        if socket.is_empty() || socket.split('/').any(|part| part == "..") {
            return Err(Error::invalid(format_args!(
                "invalid interface.socket {socket:?}: expected a file name"
            )));
        }
        Ok(())
    }

    /// Checks that the user has granted exactly the privileges that it asks for, in any order.
    pub(super) fn check_consent(&self, granted: &[Privilege]) -> Result<()> {
        let sorted = |privileges: &[Privilege]| {
            let mut pairs =
                Vec::from_iter(privileges.iter().map(|it| (it.name.clone(), it.values.clone())));
            pairs.iter_mut().for_each(|(_, values)| values.sort());
            pairs.sort();
            pairs
        };
        if sorted(&self.privileges()) != sorted(granted) {
            return Err(Error::invalid("incorrect privileges"));
        }
        Ok(())
    }

    /// Changes a setting. `key` is `NAME` or `NAME.FIELD`. Returns the name.
    fn set<'a>(&mut self, key: &'a str, value: &str) -> Result<&'a str> {
        let is_field = |(_, field): &(&str, &str)| ["value", "source", "path"].contains(field);
        let split = key.rsplit_once('.').filter(is_field);
        let name = split.map_or(key, |(name, _)| name);
        let check = |settable: &[String], field: &str| {
            let is_settable = settable.iter().any(|it| it == field);
            if !is_settable || split.is_some_and(|(_, asked)| asked != field) {
                return Err(Error::invalid(format_args!("{key:?} is not settable")));
            }
            Ok(())
        };

        if let Some(variable) = self.env.iter_mut().find(|it| it.name == name) {
            check(&variable.settable, "value")?;
            variable.value = Some(value.to_owned());
        } else if let Some(mount) = self.mounts.iter_mut().find(|it| it.name == name) {
            check(&mount.settable, "source")?;
            mount.source = Some(value.to_owned());
        } else if let Some(device) = self.linux.devices.iter_mut().find(|it| it.name == name) {
            check(&device.settable, "path")?;
            device.path = Some(value.to_owned());
        } else if self.args.name == name {
            check(&self.args.settable, "value")?;
            self.args.value = value.split_whitespace().map(str::to_owned).collect();
        } else {
            return Err(Error::invalid(format_args!(
                "setting {name:?} not found in the plugin configuration"
            )));
        }
        Ok(name)
    }
}

impl ManagedPlugin {
    /// Returns the configuration with the user's settings.
    #[must_use]
    pub fn settings(&self) -> PluginConfig {
        let mut config = self.config.clone();
        for (name, value) in &self.values {
            // Only settings that the configuration accepts are stored.
            config.set(name, value).ok();
        }
        config
    }

    /// Stores a setting that has the form `NAME[.FIELD][=VALUE]`.
    pub(super) fn set(&mut self, assignment: &str) -> Result<()> {
        let (key, value) = assignment.split_once('=').unwrap_or((assignment, ""));
        if key.is_empty() {
            return Err(Error::invalid("invalid format, must be <name>[.<field>][=<value>]"));
        }
        let name = self.config.clone().set(key, value)?;
        self.values.insert(name.to_owned(), value.to_owned());
        Ok(())
    }

    /// Replaces the configuration. Returns the names of the settings that the new one lacks.
    pub(super) fn replace_config(&mut self, config: PluginConfig) -> Vec<String> {
        self.config = config.clone();
        let mut trial = config;
        let lost = self.values.extract_if(.., |name, value| trial.set(name, value).is_err());
        lost.map(|(name, _)| name).collect()
    }

    pub(super) fn provides(&self, capability: Capability) -> bool {
        self.config.interface.types.iter().any(|kind| capability.is_type(kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = r#"{
        "interface": {"socket": "p.sock", "types": ["docker.volumedriver/1.0"]},
        "entrypoint": ["/p"], "args": {"name": "args", "settable": ["value"], "value": null},
        "env": [{"name": "A", "settable": ["value"]}, {"name": "FIXED", "value": "1"}],
        "mounts": [{"name": "state", "source": "/a", "settable": ["source"]}],
        "linux": {"capabilities": ["CAP_SYS_ADMIN", "CAP_NET_ADMIN"]}
    }"#;

    fn plugin() -> ManagedPlugin {
        let config = PluginConfig::parse(CONFIG.as_bytes()).expect("valid");
        ManagedPlugin { config, ..ManagedPlugin::default() }
    }

    #[test]
    fn unsupported_configurations_are_refused_by_name() {
        for (from, to, expected) in [
            ("volumedriver", "networkdriver", "type docker.networkdriver/1.0 are not supported"),
            ("volumedriver", "authz", "type docker.authz/1.0 are not supported"),
            ("/1.0", "/2.0", "type docker.volumedriver/2.0 are not supported"),
            ("p.sock", "../p.sock", "invalid interface.socket"),
            (r#"["/p"]"#, "[]", "no entrypoint"),
        ] {
            let error = PluginConfig::parse(CONFIG.replace(from, to).as_bytes()).expect_err(to);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn only_settable_fields_change() {
        let mut plugin = plugin();
        for assignment in ["A=x=y", "state.source=/b", "args=-v -q"] {
            plugin.set(assignment).expect(assignment);
        }
        for assignment in ["FIXED=2", "state.path=/c", "other=1", "=1"] {
            plugin.set(assignment).expect_err(assignment);
        }

        let settings = plugin.settings();
        assert_eq!(settings.environment(), ["A=x=y", "FIXED=1"]);
        assert_eq!(settings.mounts[0].source.as_deref(), Some("/b"));
        assert_eq!(settings.args.value, ["-v", "-q"]);

        let newer = PluginConfig::parse(CONFIG.replace("state", "data").as_bytes());
        assert_eq!(plugin.replace_config(newer.expect("valid")), ["state"]);
        assert_eq!(plugin.settings().environment(), ["A=x=y", "FIXED=1"]);
    }

    #[test]
    fn consent_covers_every_privilege_in_any_order() {
        let config = plugin().config;
        let mut granted = config.privileges();
        granted.reverse();
        granted[0].values.reverse();
        config.check_consent(&granted).expect("the same");

        granted[0].values.pop();
        config.check_consent(&granted).expect_err("a capability is missing");
        config.check_consent(&[]).expect_err("all are missing");
    }
}

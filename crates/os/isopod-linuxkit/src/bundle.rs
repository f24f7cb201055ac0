//! Derives a container's `config.json` and `runtime.json` from its image, label and YAML.

use std::collections::{BTreeMap, BTreeSet};

use isopod_yaml::lenient::items;
use serde_json::{Value, json};

use crate::error::SettingError;
use crate::values::{self, virtual_mount};
use crate::{CONFIG_LABEL, Config, Error, Item, config, schema};

/// The settings that an image brings.
#[derive(Debug, Clone, Default)]
pub struct ImageDefaults {
    /// The entrypoint followed by the command.
    pub command: Vec<String>,
    /// The environment.
    pub env: Vec<String>,
    /// The working directory.
    pub cwd: String,
    /// The text of [`CONFIG_LABEL`], or the empty string.
    pub label: String,
}

/// The two documents of a bundle.
#[derive(Debug, Clone)]
pub struct Bundle {
    /// `config.json`.
    pub spec: Value,
    /// `runtime.json`, without the mounts of the root file system.
    pub runtime: Value,
}

impl Bundle {
    /// Merges the settings: the YAML overrides the label, which overrides the image.
    pub fn new(config: &Config, container: &Item, image: &ImageDefaults) -> Result<Self, Error> {
        let mut fields = json!({"command": image.command, "env": image.env, "cwd": image.cwd, "runtime": {"bindNS": {}}});
        if !image.label.is_empty() {
            let label = config::parse(CONFIG_LABEL, &image.label, &schema::LABEL);
            overlay(
                &mut fields,
                &label
                    .map_err(|error| container.error(format!("{}: {error}", container.image())))?
                    .1,
            );
        }
        overlay(&mut fields, &container.fields);
        let merged = Item { location: container.location.clone(), fields };
        let spec = spec(config, &merged).map_err(|message| merged.error(message))?;
        Ok(Self { spec, runtime: merged.fields["runtime"].clone() })
    }

    /// Tests whether the root file system is read-only.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.spec["root"]["readonly"] == true
    }

    /// Returns `runtime.json` for the bundle in `directory` whose image is unpacked in `lower`.
    #[must_use]
    pub fn runtime_at(&self, directory: &str, lower: &str) -> Value {
        let rootfs = format!("/{directory}/rootfs");
        let tmp = format!("/{directory}/tmp");
        let mut mounts = if self.is_read_only() {
            vec![json!({"source": format!("/{lower}"), "destination": rootfs, "options": ["bind"]})]
        } else {
            vec![
                virtual_mount("tmpfs", &tmp, ""),
                json!({"destination": tmp, "options": ["remount", "private"]}),
                virtual_mount(
                    "overlay",
                    &rootfs,
                    &format!("lowerdir=/{lower},upperdir={tmp}/upper,workdir={tmp}/work"),
                ),
            ]
        };
        mounts.extend(items(&self.runtime["mounts"]).iter().cloned());
        let mut runtime = self.runtime.clone();
        runtime["mounts"] = mounts.into();
        runtime
    }
}

fn overlay(base: &mut Value, upper: &Value) {
    for (key, value) in upper.as_object().into_iter().flatten() {
        match key.as_str() {
            "runtime" | "bindNS" => overlay(&mut base[key], value),
            _ if value == "" => {}
            _ => base[key] = value.clone(),
        }
    }
}

fn copy_keys(target: &mut Value, source: &Item, keys: &[&str]) {
    for key in keys.iter().filter(|key| !source.fields[key].is_null()) {
        target[key] = source.fields[key].clone();
    }
}

fn spec(config: &Config, container: &Item) -> Result<Value, SettingError> {
    let mut linux = json!({"namespaces": namespaces(container)});
    let keys = [
        "uidMappings",
        "gidMappings",
        "sysctl",
        "resources",
        "cgroupsPath",
        "rootfsPropagation",
        "maskedPaths",
        "readonlyPaths",
    ];
    copy_keys(&mut linux, container, &keys);
    add_devices(&mut linux, container)?;
    let mut spec = json!({
        "ociVersion": "1.0.2",
        "process": process(config, container)?,
        "root": {"path": "rootfs", "readonly": container.flag("readonly")},
        "mounts": mounts(config, container)?,
        "linux": linux,
    });
    copy_keys(&mut spec, container, &["hostname", "annotations"]);
    Ok(spec)
}

fn process(config: &Config, container: &Item) -> Result<Value, SettingError> {
    let set = |keys: &[&str]| -> Result<BTreeSet<String>, SettingError> {
        let names = keys.iter().flat_map(|key| container.texts(key)).map(values::capabilities);
        Ok(names.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect())
    };
    let bounding = set(&["capabilities", "capabilities.add", "ambient"])?;
    let fields = &container.fields;
    let groups = items(&fields["additionalGids"])
        .iter()
        .map(|id| config.resolve_id(id))
        .collect::<Result<Vec<_>, _>>()?;
    let mut process = json!({
        "user": {"uid": config.resolve_id(&fields["uid"])?, "gid": config.resolve_id(&fields["gid"])?, "additionalGids": groups},
        "args": fields["command"],
        "cwd": if container.text("cwd").is_empty() { "/" } else { container.text("cwd") },
        "capabilities": {
            "bounding": bounding,
            "effective": set(&["capabilities", "capabilities.add"])?,
            "inheritable": bounding,
            "permitted": bounding,
            "ambient": set(&["ambient"])?,
        },
        "rlimits": container.texts("rlimits").into_iter().map(values::rlimit).collect::<Result<Value, _>>()?,
    });
    copy_keys(&mut process, container, &["env", "noNewPrivileges", "oomScoreAdj"]);
    Ok(process)
}

/// Only the pid and mount namespaces are new by default.
fn namespaces(container: &Item) -> Vec<Value> {
    let mut list = Vec::new();
    for (key, kind) in
        [("net", "network"), ("ipc", "ipc"), ("uts", "uts"), ("pid", "pid"), ("userns", "user")]
    {
        match (key, container.text(key)) {
            ("pid", "") | ("net", "none") | (_, "new") => list.push(json!({"type": kind})),
            (_, "" | "host" | "root") => {}
            (_, path) => list.push(json!({"type": kind, "path": path})),
        }
    }
    list.push(json!({"type": "mount"}));
    list
}

fn add_devices(linux: &mut Value, container: &Item) -> Result<(), SettingError> {
    let mut rules = items(&linux["resources"]["devices"]).to_vec();
    let mut nodes = Vec::new();
    for device in items(&container.fields["devices"]) {
        let mut rule =
            json!({"allow": true, "type": device["type"].as_str().unwrap_or("a"), "access": "rwm"});
        if device["path"] != "all" {
            let mode = values::mode(device["mode"].as_str().unwrap_or_default())?;
            let mut node =
                json!({"path": device["path"], "type": device["type"], "fileMode": mode});
            for key in ["major", "minor"] {
                rule[key] = device[key].as_i64().unwrap_or(0).into();
                node[key] = rule[key].clone();
            }
            nodes.push(node);
        }
        rules.push(rule);
    }
    linux["resources"]["devices"] = rules.into();
    linux["devices"] = nodes.into();
    Ok(())
}

/// Returns the mounts sorted by destination, so that parents come first. Later ones win.
fn mounts(config: &Config, container: &Item) -> Result<Vec<Value>, SettingError> {
    let read_only = if container.flag("readonly") { "ro" } else { "" };
    let mut all = vec![
        virtual_mount("proc", "/proc", "nosuid,nodev,noexec,relatime"),
        virtual_mount(
            "tmpfs",
            "/dev",
            &format!("nosuid,strictatime,mode=755,size=65536k,{read_only}"),
        ),
        virtual_mount("devpts", "/dev/pts", "nosuid,noexec,newinstance,ptmxmode=0666,mode=0620"),
        virtual_mount("sysfs", "/sys", &format!("nosuid,noexec,nodev,{read_only}")),
        virtual_mount("cgroup", "/sys/fs/cgroup", "nosuid,noexec,nodev,relatime,ro"),
    ];
    let binds = [container.texts("binds"), container.texts("binds.add")].concat();
    let parsed = container
        .texts("tmpfs")
        .into_iter()
        .map(values::tmpfs)
        .chain(binds.into_iter().map(values::bind));
    for mount in parsed.chain(items(&container.fields["mounts"]).iter().map(complete_mount)) {
        all.push(resolve_volume(config, mount?)?);
    }
    let by_destination =
        all.into_iter().map(|mount| (mount["destination"].as_str().map(str::to_owned), mount));
    Ok(by_destination.collect::<BTreeMap<_, _>>().into_values().collect())
}

/// Fills in the type, source and destination where the others imply them.
fn complete_mount(mount: &Value) -> Result<Value, SettingError> {
    const USUAL: [(&str, &str); 5] = [
        ("proc", "/proc"),
        ("devpts", "/dev/pts"),
        ("sysfs", "/sys"),
        ("cgroup", "/sys/fs/cgroup"),
        ("mqueue", "/dev/mqueue"),
    ];
    let usual = |kind: &str| USUAL.into_iter().find(|(known, _)| *known == kind);
    let text = |key: &str| mount[key].as_str().filter(|text| !text.is_empty());
    let implied = text("source")
        .filter(|source| usual(source).is_some())
        .or((mount["destination"] == "/dev").then_some("tmpfs"));
    let kind = text("type").or(implied).ok_or(SettingError::MountWithoutType)?;
    let destination = text("destination")
        .or(usual(kind).map(|(_, path)| path))
        .ok_or(SettingError::MountWithoutDestination)?;
    let mut complete = mount.clone();
    overlay(
        &mut complete,
        &json!({"type": kind, "source": text("source").unwrap_or(kind), "destination": destination}),
    );
    Ok(complete)
}

fn resolve_volume(config: &Config, mut mount: Value) -> Result<Value, SettingError> {
    let Some(name) = mount["source"]
        .as_str()
        .filter(|source| mount["type"] == "bind" && !source.starts_with('/'))
    else {
        return Ok(mount);
    };
    let volume = config.volumes.iter().find(|volume| volume.name() == name);
    let volume = volume.ok_or_else(|| SettingError::UnknownVolume(name.into()))?;
    if volume.flag("readonly") && !items(&mount["options"]).iter().any(|option| option == "ro") {
        return Err(SettingError::ReadOnlyVolume(name.into()));
    }
    mount["source"] = format!("/containers/volumes/{name}/merged").into();
    Ok(mount)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_yaml_overrides_or_extends_the_label() {
        let mut config = Config::default();
        let text = "services: [{name: a, image: b, uid: a, capabilities.add: [CAP_KILL], binds: [/y:/y], net: host}]";
        config.append("f", text).unwrap();
        let label = r#"{"capabilities":["CAP_CHOWN"],"binds":["/x:/x"],"net":"new","pid":"host","command":["l"]}"#;
        let image =
            ImageDefaults { command: vec!["i".into()], label: label.into(), ..Default::default() };
        let spec = Bundle::new(&config, &config.services[0], &image).unwrap().spec;
        assert_eq!(spec["process"]["args"], json!(["l"]));
        assert_eq!(spec["process"]["user"]["uid"], 100);
        assert_eq!(spec["process"]["capabilities"]["effective"], json!(["CAP_CHOWN", "CAP_KILL"]));
        assert_eq!(spec["linux"]["namespaces"], json!([{"type": "mount"}]));
        let binds: Vec<_> =
            items(&spec["mounts"]).iter().filter(|mount| mount["type"] == "bind").collect();
        assert_eq!(binds, [&values::bind("/y:/y").unwrap()]);
    }
}

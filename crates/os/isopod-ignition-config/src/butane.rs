//! Butane: YAML with inline and local contents, directory trees and generated mount units.

use isopod_systemd::escape_path;
use isopod_yaml::Node;
use serde_json::{Map, Value, json};

use crate::data_url::encode_data_url;
use crate::decode::Decoder;
use crate::document::{merge, parse_ignition};
use crate::report::Report;
use crate::schema::{CONFIG, Type};
use crate::validate::clean;
use crate::volumes::BOOT_MIRROR_FILE;

/// Each variant's versions 1.0.0, 1.1.0 and so on, as the minor version of their specification.
const VARIANTS: &[(&str, &[u8])] =
    &[("fcos", &[0, 1, 2, 2, 3, 4, 5, 6]), ("flatcar", &[3, 4]), ("fiot", &[4]), ("r4e", &[3, 4])];

/// The files that `local` keys name. Paths are relative, and errors are messages for the user.
pub trait LocalFiles {
    /// Returns a file's contents.
    fn read(&self, path: &str) -> Result<Vec<u8>, String>;
    /// Returns a directory, with the empty path, and everything below it, parents first.
    fn walk(&self, path: &str) -> Result<Vec<(String, TreeEntry)>, String>;
}

/// An entry of a local tree.
#[derive(Debug, Clone)]
pub enum TreeEntry {
    /// A directory.
    Directory,
    /// A regular file.
    File {
        /// The contents.
        contents: Vec<u8>,
        /// Whether any execute bit is set.
        executable: bool,
    },
    /// A symbolic link and its target.
    Link(String),
}

/// An entry of a tree whose path the configuration already gives contents.
#[derive(Debug, thiserror::Error)]
#[error("{path} already has contents from another entry")]
struct TreeConflict {
    path: String,
}

/// Refuses every local file.
#[derive(Debug, Clone, Copy)]
pub struct NoLocalFiles;

impl LocalFiles for NoLocalFiles {
    fn read(&self, _: &str) -> Result<Vec<u8>, String> {
        Err("local files need --files-dir; `isopod host translate` embeds them".into())
    }

    fn walk(&self, path: &str) -> Result<Vec<(String, TreeEntry)>, String> {
        self.read(path).map(|_| Vec::new())
    }
}

/// Returns the Ignition JSON of a Butane file, and its specification's minor version.
pub(crate) fn translate(
    text: &str,
    files: &dyn LocalFiles,
    report: &mut Report,
) -> Option<(Value, u8)> {
    let root = parse_yaml(text, report)?;
    let minor = specification(&root, report)?;
    let mut decoder = Decoder { minor, is_butane: true, report };
    let mut config = decoder.decode(&root, Type::Object(CONFIG), "$")?;
    let mut expander = Expander { files, report };
    expander.expand(&mut config, "$");
    expander.trees(&mut config);
    expander.mount_units(&mut config);
    expander.boot_device(&mut config);
    let object = config.as_object_mut()?;
    if object.remove("grub").is_some() {
        report.warning("$.grub", "this section is ignored: the boot loader is not GRUB");
    }
    object.remove("variant");
    object.remove("version");
    config["ignition"]["version"] = format!("3.{minor}.0").into();
    Some((config, minor))
}

fn parse_yaml(text: &str, report: &mut Report) -> Option<Node> {
    if text.starts_with("#cloud-config") || text.starts_with("#!") {
        report.error("$", "this is cloud-init data or a script, not Ignition or Butane");
        return None;
    }
    let error = match isopod_yaml::parse_one(text, &isopod_yaml::Options::default()) {
        Ok(root) => return Some(root),
        Err(error) => error,
    };
    report.error("$", format!("invalid YAML: {}", error.message()));
    report.entries[0].position = error.position().map(|at| (at.line, at.column));
    None
}

fn specification(root: &Node, report: &mut Report) -> Option<u8> {
    let text = |key| root.get(key).and_then(Node::text).unwrap_or_default();
    let variant = text("variant");
    let version = text("version");
    let Some((_, minors)) = VARIANTS.iter().find(|(name, _)| *name == variant) else {
        report.error("$.variant", "a Butane file needs the variant fcos, flatcar, fiot or r4e");
        return None;
    };
    let index = (0..minors.len()).find(|index| version == format!("1.{index}.0"));
    if index.is_none() {
        let last = minors.len() - 1;
        report.error("$.version", format!("{variant} has the versions 1.0.0 to 1.{last}.0"));
    }
    Some(minors[index?])
}

struct Expander<'a> {
    files: &'a dyn LocalFiles,
    report: &'a mut Report,
}

impl Expander<'_> {
    /// Replaces the keys that stand for contents, at any depth.
    fn expand(&mut self, value: &mut Value, path: &str) {
        match value {
            Value::Array(_) if path == "$.storage.trees" => {}
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.expand(item, &format!("{path}.{index}"));
                }
            }
            Value::Object(object) => {
                for (key, child) in object.iter_mut() {
                    self.expand(child, &format!("{path}.{key}"));
                }
                self.resource(object, path);
                self.local_texts(object, path);
                if let Some(mode) = object.get("mode").and_then(Value::as_i64)
                    && is_decimal_mode(mode)
                {
                    let message = format!("{mode} is decimal and means 0{mode:o}: write 0{mode}");
                    self.report.warning(format!("{path}.mode"), message);
                }
            }
            _ => {}
        }
    }

    fn resource(&mut self, object: &mut Map<String, Value>, path: &str) {
        let (key, contents) = match (object.remove("inline"), object.remove("local")) {
            (None, None) => return,
            (Some(Value::String(text)), None) if !object.contains_key("source") => {
                ("inline", text.into_bytes())
            }
            (None, Some(file)) if !object.contains_key("source") => {
                let Some(contents) = self.read(&file, &format!("{path}.local")) else { return };
                ("local", contents)
            }
            _ => return self.report.error(path, "give only one of inline, local and source"),
        };
        if path.starts_with("$.ignition.config") && crate::document::is_json(&contents) {
            for mut entry in parse_ignition(&contents).1.entries {
                entry.message =
                    format!("in the embedded configuration, {}: {}", entry.path, entry.message);
                (entry.path, entry.position) = (format!("{path}.{key}"), None);
                self.report.entries.push(entry);
            }
        }
        object.insert("source".into(), encode_data_url(&contents).into());
        // Without this, merging would inherit the compression of the parent's contents.
        if !path.starts_with("$.ignition") {
            object.entry("compression").or_insert("".into());
        }
    }

    fn local_texts(&mut self, object: &mut Map<String, Value>, path: &str) {
        if let Some(file) = object.remove("contentsLocal") {
            let path = format!("{path}.contentsLocal");
            let text = self.read_text(&file, &path);
            if object.insert("contents".into(), text.into()).is_some() {
                self.report.error(path, "give only one of contents and contents_local");
            }
        }
        if let Some(Value::Array(files)) = object.remove("sshAuthorizedKeysLocal") {
            for (index, file) in files.iter().enumerate() {
                let text = self.read_text(file, &format!("{path}.sshAuthorizedKeysLocal.{index}"));
                let lines = text.lines().filter(|line| !line.is_empty());
                list(object.entry("sshAuthorizedKeys").or_insert(Value::Null))
                    .extend(lines.map(Value::from));
            }
        }
    }

    fn read(&mut self, file: &Value, path: &str) -> Option<Vec<u8>> {
        let contents = self.files.read(file.as_str().unwrap_or_default());
        contents.map_err(|message| self.report.error(path, message)).ok()
    }

    fn read_text(&mut self, file: &Value, path: &str) -> String {
        let bytes = self.read(file, path).unwrap_or_default();
        isopod_base::text::decode(&bytes).map(String::from).unwrap_or_else(|error| {
            self.report.error(path, error.to_string());
            String::new()
        })
    }

    fn trees(&mut self, config: &mut Value) {
        let Some(storage) = config.get_mut("storage") else { return };
        let trees = storage.as_object_mut().and_then(|storage| storage.remove("trees"));
        for (index, tree) in trees.iter().filter_map(Value::as_array).flatten().enumerate() {
            let entries = match tree["local"].as_str().unwrap_or_default() {
                "" => Err("a tree needs a local directory".into()),
                local => self.files.walk(local),
            };
            let added = entries.and_then(|entries| {
                entries
                    .into_iter()
                    .try_for_each(|(name, entry)| add_entry(storage, tree, &name, entry))
                    .map_err(|conflict| conflict.to_string())
            });
            if let Err(message) = added {
                self.report.error(format!("$.storage.trees.{index}"), message);
            }
        }
    }

    /// Replaces `boot_device.mirror` by a file, which the installation and the first boot check.
    /// Butane's own translation describes Fedora CoreOS's partitions.
    fn boot_device(&mut self, config: &mut Value) {
        let Some(device) = config.as_object_mut().and_then(|config| config.remove("bootDevice"))
        else {
            return;
        };
        if !device["luks"].is_null() {
            let message =
                "an encrypted boot disk is not supported: use storage.luks on a data disk";
            self.report.error("$.bootDevice", message);
        }
        if device["mirror"].is_null() {
            return;
        }

        let disks = device["mirror"]["devices"].as_array().map_or(&[][..], Vec::as_slice);
        let [Value::String(one), Value::String(other)] = disks else {
            return self.report.error("$.bootDevice", "mirror.devices must name two disks");
        };
        let source = encode_data_url(format!("{one}\n{other}\n").as_bytes());
        let file = json!({"path": BOOT_MIRROR_FILE, "contents": {"source": source}});
        list(&mut config["storage"]["files"]).push(file);
    }

    fn mount_units(&mut self, config: &mut Value) {
        let mut units = Vec::new();
        let filesystems = config.pointer_mut("/storage/filesystems").and_then(Value::as_array_mut);
        for (index, filesystem) in filesystems.into_iter().flatten().enumerate() {
            let option =
                filesystem.as_object_mut().and_then(|fields| fields.remove("withMountUnit"));
            if option == Some(true.into()) {
                match mount_unit(filesystem) {
                    Ok(unit) => units.push(unit),
                    Err(key) => {
                        let path = format!("$.storage.filesystems.{index}.{key}");
                        self.report.error(path, format!("with_mount_unit needs a {key}"));
                    }
                }
            }
        }
        // A unit of the same name in the file overrides the generated one, and keeps its index.
        for unit in units {
            let written = list(&mut config["systemd"]["units"]);
            match written.iter_mut().find(|other| other["name"] == unit["name"]) {
                Some(other) => {
                    let wrap = |unit: &Value| json!({"systemd": {"units": [unit]}});
                    *other =
                        merge(&wrap(&unit), &wrap(other), CONFIG)["systemd"]["units"][0].take();
                }
                None => written.push(unit),
            }
        }
    }
}

/// Returns the items of a list, which is created if it is missing.
fn list(value: &mut Value) -> &mut Vec<Value> {
    if !value.is_array() {
        *value = Value::Array(Vec::new());
    }
    value.as_array_mut().expect("it is an array by now")
}

/// Adds a tree's entry. A node without contents at the same path supplies its other settings.
fn add_entry(
    storage: &mut Value,
    tree: &Value,
    name: &str,
    entry: TreeEntry,
) -> Result<(), TreeConflict> {
    let path = clean(&format!("{}/{name}", tree["path"].as_str().unwrap_or_default()));
    let mode = |key: &str, default: u32| tree.get(key).cloned().unwrap_or(default.into());
    let (kind, mode, content) = match entry {
        TreeEntry::Directory
            if ["dirMode", "user", "group"].iter().all(|key| tree[key].is_null()) =>
        {
            return Ok(());
        }
        TreeEntry::Directory => ("directories", Some(mode("dirMode", 0o755)), None),
        TreeEntry::File { contents, executable } => {
            let contents = json!({"source": encode_data_url(&contents), "compression": ""});
            let mode = mode("fileMode", if executable { 0o755 } else { 0o644 });
            ("files", Some(mode), Some(("contents", contents)))
        }
        TreeEntry::Link(target) => ("links", None, Some(("target", target.into()))),
    };

    let nodes = list(&mut storage[kind]);
    let index = nodes.iter().position(|node| node["path"] == path).unwrap_or_else(|| {
        nodes.push(json!({"path": path}));
        nodes.len() - 1
    });
    let node = &mut nodes[index];
    if node.get("target").is_some() || node.pointer("/contents/source").is_some() {
        return Err(TreeConflict { path });
    }

    if let Some((key, value)) = content {
        node[key] = value;
    }
    let user = tree.get("user").cloned();
    let group = tree.get("group").cloned();
    for (key, value) in [("mode", mode), ("user", user), ("group", group)] {
        if let (None, Some(value)) = (node.get(key), value) {
            node[key] = value;
        }
    }
    Ok(())
}

/// Returns the unit that mounts a file system, or the name of a missing key.
fn mount_unit(filesystem: &Value) -> Result<Value, &'static str> {
    let text = |key| filesystem[key].as_str().filter(|text| !text.is_empty()).ok_or(key);
    let device = text("device")?;
    let format = text("format")?;
    let options = filesystem["mountOptions"].as_array().into_iter().flatten();
    let options = options.filter_map(Value::as_str).collect::<Vec<_>>().join(",");
    let options = if options.is_empty() { options } else { format!("Options={options}\n") };
    let (name, section, target) = if format == "swap" {
        (escape_path(device) + ".swap", format!("[Swap]\nWhat={device}\n"), "swap")
    } else {
        let path = text("path")?;
        let section = format!("[Mount]\nWhere={path}\nWhat={device}\nType={format}\n");
        (escape_path(path) + ".mount", section, "local-fs")
    };
    let contents = format!("{section}{options}\n[Install]\nRequiredBy={target}.target\n");
    Ok(json!({"name": name, "enabled": true, "contents": contents}))
}

/// Tells whether a mode is implausible as it is, but plausible with its digits read as octal.
fn is_decimal_mode(mode: i64) -> bool {
    let is_plausible = |mode: i64| {
        let user = mode >> 6 & 7;
        let group = mode >> 3 & 7;
        let other = mode & 7;
        mode <= 0o7777 && user & 4 != 0 && group & !user == 0 && other & !group == 0
    };
    !is_plausible(mode) && i64::from_str_radix(&mode.to_string(), 8).is_ok_and(is_plausible)
}

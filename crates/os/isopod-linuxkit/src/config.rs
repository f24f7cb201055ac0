//! A system's configuration, merged from one or more files.

use isopod_yaml::{Node, Options, Position};
use serde_json::{Map, Value, json};

use crate::bundle::{Bundle, ImageDefaults};
use crate::error::SettingError;
use crate::schema::{self, Type};
use crate::{unit, values};

/// Containers get ids from here on, in the order onboot, onshutdown, services.
const FIRST_NAMED_ID: u32 = 100;

/// A mistake at a place in a file.
#[derive(Debug, thiserror::Error)]
#[error("{location}: {message}")]
pub struct Error {
    /// `FILE:LINE:COLUMN`.
    pub location: String,
    /// The cause.
    pub message: String,
}

/// One checked entry of a section: an image, a container, a volume or a file.
#[derive(Debug, Clone, Default)]
pub struct Item {
    /// `FILE:LINE:COLUMN`.
    pub location: String,
    /// The entry's keys, which have the schema's types.
    pub fields: Value,
}

/// The sections of LinuxKit's YAML.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// The kernel; its fields are null if there is none.
    pub kernel: Item,
    /// Images that are unpacked into the root.
    pub init: Vec<Item>,
    /// Directories that containers share.
    pub volumes: Vec<Item>,
    /// Containers that run in order at boot.
    pub onboot: Vec<Item>,
    /// Containers that run in order at shutdown.
    pub onshutdown: Vec<Item>,
    /// Long-running containers.
    pub services: Vec<Item>,
    /// Files that are added to the root.
    pub files: Vec<Item>,
}

/// A package's `build.yml`.
#[derive(Debug, Clone)]
pub struct Package(pub Item);

impl Item {
    /// Returns a string field, or the empty string.
    #[must_use]
    pub fn text(&self, key: &str) -> &str {
        self.fields[key].as_str().unwrap_or_default()
    }

    /// Returns the strings of a list field.
    #[must_use]
    pub fn texts(&self, key: &str) -> Vec<&str> {
        self.fields[key].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// Tests whether a boolean field is true.
    #[must_use]
    pub fn flag(&self, key: &str) -> bool {
        self.fields[key] == true
    }

    /// Returns the entry's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.text("name")
    }

    /// Returns the entry's image reference, or the empty string.
    #[must_use]
    pub fn image(&self) -> &str {
        self.text("image")
    }

    /// Returns a file's permission bits.
    #[must_use]
    pub fn mode(&self) -> u32 {
        values::mode(self.text("mode")).unwrap_or(if self.flag("directory") {
            0o700
        } else {
            0o600
        })
    }

    /// Returns an error at this entry.
    pub fn error(&self, message: impl ToString) -> Error {
        Error { location: self.location.clone(), message: message.to_string() }
    }
}

impl Package {
    /// Parses the text of a `build.yml`.
    pub fn parse(file: &str, text: &str) -> Result<Self, Error> {
        let item = Item { location: file.into(), fields: parse(file, text, &schema::PACKAGE)?.1 };
        if item.image().is_empty() {
            Err(item.error("\"image\" is missing"))
        } else {
            Ok(Self(item))
        }
    }
}

/// Parses and checks one document.
pub(crate) fn parse(file: &str, text: &str, schema: &Type) -> Result<(Node, Value), Error> {
    let located = |error: isopod_yaml::Error| Error {
        location: error.position().map_or(file.into(), |position| location(file, position)),
        message: error.message().into(),
    };
    let node = isopod_yaml::parse_one(text, &Options::default()).map_err(located)?;
    if node.is_null() {
        return Err(Error { location: file.into(), message: "the file is empty".into() });
    }
    let value = schema::convert(&node, schema).map_err(located)?;
    Ok((node, value))
}

fn location(file: &str, position: Position) -> String {
    format!("{file}:{}:{}", position.line, position.column)
}

impl Config {
    /// Parses a file and adds it: lists are appended, and kernel keys replace earlier ones.
    pub fn append(&mut self, file: &str, text: &str) -> Result<(), Error> {
        let (node, value) = parse(file, text, &schema::CONFIG)?;
        if let (Some(kernel), Some(fields)) = (node.get("kernel"), value["kernel"].as_object()) {
            self.kernel.location = location(file, kernel.position);
            fields.iter().for_each(|(key, value)| self.kernel.fields[key] = value.clone());
        }
        for (section, items) in self.sections_mut() {
            for (index, entry) in node.get(section).into_iter().flat_map(Node::items).enumerate() {
                let fields = &value[section][index];
                let fields =
                    if fields.is_string() { json!({"image": fields}) } else { fields.clone() };
                items.push(Item { location: location(file, entry.position), fields });
            }
        }
        Ok(())
    }

    /// Returns the list sections with their keys.
    pub fn sections_mut(&mut self) -> [(&'static str, &mut Vec<Item>); 6] {
        [
            ("init", &mut self.init),
            ("volumes", &mut self.volumes),
            ("onboot", &mut self.onboot),
            ("onshutdown", &mut self.onshutdown),
            ("services", &mut self.services),
            ("files", &mut self.files),
        ]
    }

    /// Returns all containers.
    pub fn containers(&self) -> impl Iterator<Item = &Item> {
        self.onboot.iter().chain(&self.onshutdown).chain(&self.services)
    }

    /// Checks everything that needs no image.
    pub fn validate(&self) -> Result<(), Error> {
        if let Some(item) =
            self.containers().chain(&self.volumes).find(|item| item.name().is_empty())
        {
            return Err(item.error("\"name\" is missing"));
        }
        if let Some(item) = self.containers().chain(&self.init).find(|item| item.image().is_empty())
        {
            return Err(item.error("\"image\" is missing"));
        }
        for items in [&self.services, &self.volumes] {
            for (index, item) in items.iter().enumerate() {
                if let Some(first) = items[..index].iter().find(|other| other.name() == item.name())
                {
                    return Err(item.error(format!(
                        "the name {} is already used at {}",
                        item.name(),
                        first.location
                    )));
                }
            }
        }
        self.files
            .iter()
            .try_for_each(|file| self.check_file(file).map_err(|message| file.error(message)))?;
        self.containers()
            .try_for_each(|item| Bundle::new(self, item, &ImageDefaults::default()).map(drop))?;
        unit::check_services(self)
    }

    fn check_file(&self, file: &Item) -> Result<(), SettingError> {
        let has = |key| !file.text(key).is_empty();
        let sources = [
            file.flag("directory"),
            has("symlink"),
            file.fields["contents"].is_string(),
            has("source"),
            has("metadata"),
        ];
        if !has("path") {
            return Err(SettingError::FileWithoutPath);
        }
        if sources.into_iter().filter(|given| *given).count() != 1 {
            return Err(SettingError::FileSourceCount);
        }
        self.resolve_id(&file.fields["uid"]).and(self.resolve_id(&file.fields["gid"])).map(drop)
    }

    /// Resolves a `uid` or `gid`: a number, `root`, or a container's name.
    pub fn resolve_id(&self, value: &Value) -> Result<u32, SettingError> {
        let Some(name) = value.as_str().filter(|name| !matches!(*name, "" | "root")) else {
            return Ok(value.as_u64().unwrap_or(0) as u32);
        };
        let named =
            self.containers().zip(FIRST_NAMED_ID..).filter(|(item, _)| item.name() == name).last();
        named.map(|(_, id)| id).ok_or_else(|| SettingError::UnknownId(name.into()))
    }

    /// Returns the merged configuration as one document.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let mut document = Map::new();
        document.extend(
            self.kernel.fields.is_object().then(|| ("kernel".into(), self.kernel.fields.clone())),
        );
        for (section, items) in self.clone().sections_mut() {
            let value = |item: &Item| {
                if section == "init" { item.image().into() } else { item.fields.clone() }
            };
            document.insert(section.into(), items.iter().map(value).collect());
        }
        document.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_reported_with_their_position() {
        let service = |keys: &str| format!("services:\n- name: a\n  image: b\n  {keys}");
        for (text, expected) in [
            (service("bind: []"), "4:3: unknown key \"bind\""),
            (service("binds: [/a]"), "4:11: invalid bind"),
            (service("binds: [data:/a]"), "2:3: there is no volume named data"),
            (service("capabilities: [NET_ADMIN]"), "4:18: unknown capability"),
            (service("readonly: 1"), "4:13: expected true or false"),
            (service("uid: bob"), "2:3: unknown id"),
            (service("uid: -1"), "4:8: the id -1 is out of range"),
            (service("after: [db]"), "2:3: there is no service named db"),
            (service("requires: [a]"), "2:3: a is part of a dependency cycle"),
            (service("healthcheck: {interval: 1s}"), "2:3: a healthcheck needs"),
            (service("\n- {name: a, image: c}"), "5:3: the name a is already used at f:2:3"),
            ("files: [{path: a}]".into(), "1:9: a file needs exactly one"),
            ("onboot: [{name: ../a, image: b}]".into(), "1:17: invalid name"),
        ] {
            let mut config = Config::default();
            let error =
                config.append("f", &text).and_then(|()| config.validate()).unwrap_err().to_string();
            assert!(error.starts_with(&format!("f:{expected}")), "{text}: {error}");
        }
    }
}

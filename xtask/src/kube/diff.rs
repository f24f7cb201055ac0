//! `cargo xtask kube-diff`: the changes between two releases of Kubernetes, as a list of work.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};

use super::gates::{self, Gates};
use super::readers::Readers;
use super::upstream::{Release, Sources};
use super::{PACKAGES, Packages};

/// The most files that the report shows for one field.
const READERS_SHOWN: usize = 3;

/// The API of one release.
struct Api {
    /// The messages by their full names, such as `core.v1.Pod`.
    messages: BTreeMap<String, Message>,
    gates: Gates,
}

struct Message {
    is_kind: bool,
    is_atomic: bool,
    /// The fields by their JSON names. An embedded struct has no name, and gets the key `(TYPE)`.
    fields: BTreeMap<String, Field>,
}

struct Field {
    /// The table's spelling of the type, without that of a pointer, list or map.
    element: String,
    /// The number, the type and the options.
    definition: BTreeSet<String>,
    /// The feature gates that are off and hide it.
    closed_gates: Vec<String>,
}

/// The lines of the report, by section. [`Report::render`] has the title of each.
#[derive(Default)]
struct Report {
    packages: Vec<String>,
    kinds: Vec<String>,
    unread: Vec<String>,
    named: Vec<String>,
    disabled: Vec<String>,
    changed: Vec<String>,
    removed: Vec<String>,
    gates: Vec<String>,
}

/// Returns the report for a release. `old` defaults to the one that the checkout implements.
pub(crate) fn report(root: &Path, new: &str, old: Option<&str>) -> Result<String> {
    let new: Release = new.parse()?;
    let old = old.map_or_else(|| Release::implemented(root), str::parse)?;

    let sources = Sources::of_release(new)?;
    let new_api = Api::load(&sources, new)?;
    let old_api = Api::load(&Sources::of_release(old)?, old)?;

    let mut report = Report::compare(&old_api, &new_api, &Readers::load(root)?);
    report.packages = sources.stable_packages()?;
    report.packages.retain(|package| !super::is_listed(package));
    Ok(format!("Kubernetes {old} to {new}\n{}", report.render()))
}

impl Api {
    fn load(sources: &Sources, release: Release) -> Result<Self> {
        let mut packages = Packages::new();
        for (path, _) in PACKAGES {
            // A package may be newer than the release.
            let directory = sources.package(path);
            if directory.try_exists()? {
                packages.insert((*path).to_owned(), super::read_package(&directory)?);
            }
        }
        super::add_borrowed_types(&mut packages, |path| {
            super::read_package(&sources.package(path))
        })?;
        Self::new(&packages, gates::load(release)?)
    }

    fn new(packages: &Packages, gates: Gates) -> Result<Self> {
        // An unknown gate counts as on: Kubernetes deletes a gate some releases after its feature
        // has become permanent.
        let is_closed = |name: &&str| gates.get(*name).is_some_and(|gate| !gate.is_on);

        let mut messages = BTreeMap::new();
        for (path, package) in packages {
            for (name, markers, declared) in super::messages(package) {
                let mut fields = BTreeMap::new();
                for field in declared {
                    let row = super::row(packages, path, field);
                    let Some(row) = row.with_context(|| format!("{path}: {name}"))? else {
                        continue;
                    };
                    let element =
                        row.field_type.trim_start_matches(['*', '[', ']', '{', '}']).to_owned();
                    let key =
                        if row.name == super::INLINE { format!("({element})") } else { row.name };

                    let named = field.markers.all("featureGate").flat_map(|list| list.split(','));
                    let closed_gates = named.filter(is_closed).map(str::to_owned).collect();
                    let definition =
                        row.options.into_iter().chain([row.number, row.field_type]).collect();
                    fields.insert(key, Field { element, definition, closed_gates });
                }

                let is_kind = declared.iter().any(super::is_type_meta);
                let message = Message { is_kind, is_atomic: super::is_atomic(markers), fields };
                messages.insert(format!("{}.{name}", super::short_name(path)), message);
            }
        }
        Ok(Self { messages, gates })
    }

    /// Returns the messages that an object can hold with the default gates.
    fn enabled_messages(&self) -> BTreeSet<&str> {
        let kinds = self.messages.iter().filter(|(_, message)| message.is_kind);
        let mut pending = Vec::from_iter(kinds.map(|(name, _)| name.as_str()));
        let mut enabled = BTreeSet::new();
        while let Some(name) = pending.pop() {
            if let Some(message) = self.messages.get(name)
                && enabled.insert(name)
            {
                let fields = message.fields.values().filter(|field| field.closed_gates.is_empty());
                pending.extend(fields.map(|field| field.element.as_str()));
            }
        }
        enabled
    }

    /// Returns the names by which code may refer to a message: its own, and those of the fields that
    /// have it as their type.
    fn holders<'a>(&'a self, message: &'a str) -> Vec<&'a str> {
        let mut holders = Vec::from_iter(message.rsplit('.').next());
        for (parent, Message { fields, .. }) in &self.messages {
            for (name, _) in fields.iter().filter(|(_, field)| field.element == message) {
                // `spec` and `status` would match any kind, and an embedded struct has no name, so
                // the parent's name stands in for these.
                if name == "spec" || name == "status" || name.starts_with('(') {
                    holders.extend(parent.rsplit('.').next());
                } else {
                    holders.push(name);
                }
            }
        }
        holders
    }
}

impl Report {
    fn compare(old: &Api, new: &Api, readers: &Readers) -> Self {
        let mut report = Self::default();
        report.additions(old, new, readers);
        report.changes(old, new);

        for (name, gate) in &new.gates {
            let before = old.gates.get(name);
            let was_on = before.is_some_and(|gate| gate.is_on);
            let change = match (was_on, gate.is_on) {
                (false, true) => "now on",
                (true, false) => "now off",
                (true, true) if before != Some(gate) => "still on",
                _ => continue,
            };
            report.gates.push(format!("{change}: {name} ({})", gate.stage));
        }
        report.gates.sort();
        report
    }

    /// Lists the kinds and fields that a user could not set before.
    fn additions(&mut self, old: &Api, new: &Api, readers: &Readers) {
        let enabled_before = old.enabled_messages();
        for name in new.enabled_messages() {
            let message = &new.messages[name];
            // A message that no enabled field led to counts as new.
            let before = if enabled_before.contains(name) { old.messages.get(name) } else { None };
            if message.is_kind && before.is_none() {
                if !name.ends_with("List") {
                    self.kinds.push(name.to_owned());
                }
                continue;
            }

            for (key, field) in &message.fields {
                let earlier = before.and_then(|message| message.fields.get(key));
                let was_enabled = earlier.is_some_and(|field| field.closed_gates.is_empty());
                let path = format!("{name}.{key}");
                if field.closed_gates.is_empty() {
                    if !was_enabled {
                        self.add_field(path, &readers.of(key, &new.holders(name)));
                    }
                } else if earlier.is_none() || was_enabled {
                    self.disabled.push(format!("{path}: {}", field.closed_gates.join(", ")));
                }
            }
        }
    }

    /// Lists a new field with the files that name it, or as unread if there are none.
    fn add_field(&mut self, mut line: String, files: &[&Path]) {
        if files.is_empty() {
            self.unread.push(line);
            return;
        }

        for file in files.iter().take(READERS_SHOWN) {
            line += &format!("\n      {}", file.display());
        }
        if files.len() > READERS_SHOWN {
            line += &format!(" and {} more", files.len() - READERS_SHOWN);
        }
        self.named.push(line);
    }

    /// Lists what has become of the old release's messages.
    fn changes(&mut self, old: &Api, new: &Api) {
        for (name, before) in &old.messages {
            let Some(after) = new.messages.get(name) else {
                self.removed.push(name.clone());
                continue;
            };
            if before.is_atomic != after.is_atomic {
                let sign = if after.is_atomic { '+' } else { '-' };
                self.changed.push(format!("{name}: {sign}atomic"));
            }

            for (key, Field { definition, .. }) in &before.fields {
                let Some(field) = after.fields.get(key) else {
                    self.removed.push(format!("{name}.{key}"));
                    continue;
                };
                let lost = definition.difference(&field.definition).map(|word| format!(" -{word}"));
                let gained =
                    field.definition.difference(definition).map(|word| format!(" +{word}"));
                let words: String = lost.chain(gained).collect();
                if !words.is_empty() {
                    self.changed.push(format!("{name}.{key}:{words}"));
                }
            }
        }
    }

    fn render(&self) -> String {
        let sections = [
            ("Stable packages that the table lacks", &self.packages),
            ("New kinds", &self.kinds),
            ("New or newly enabled fields that no code reads", &self.unread),
            ("New or newly enabled fields that some code names", &self.named),
            ("Fields to drop, since their gate is off", &self.disabled),
            ("Changed definitions", &self.changed),
            ("Removed types and fields", &self.removed),
            ("Feature gates", &self.gates),
        ];
        let filled = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
        let texts = filled.map(|(title, lines)| {
            format!("\n{title} ({}):\n  {}\n", lines.len(), lines.join("\n  "))
        });
        texts.reduce(|all, text| all + &text).unwrap_or_else(|| "No changes.\n".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::gates::Gate;
    use crate::kube::go::Package;

    const OLD: &str = r#"
type Bird struct {
    metav1.TypeMeta `json:",inline"`
    Age int32 `json:"age" protobuf:"varint,1"`
    Teeth int32 `json:"teeth" protobuf:"varint,2"`
    // +featureGate=Flight
    Wing *Limb `json:"wing" protobuf:"bytes,3"`
}
type Limb struct {
    SpanCM int32 `json:"spanCM" protobuf:"varint,1"`
    Mode string `json:"mode" protobuf:"bytes,2"`
}
"#;
    const EXPECTED: &str = "
New kinds (1):
  zoo.v1.Nest

New or newly enabled fields that no code reads (1):
  zoo.v1.Limb.mode

New or newly enabled fields that some code names (2):
  zoo.v1.Bird.wing
      crates/cluster/node/fly.rs
  zoo.v1.Limb.spanCM
      crates/cluster/node/fly.rs

Fields to drop, since their gate is off (1):
  zoo.v1.Bird.words: Speech

Changed definitions (1):
  zoo.v1.Bird.age: -int32 +int64

Removed types and fields (1):
  zoo.v1.Bird.teeth

Feature gates (1):
  now on: Flight (Beta)
";

    fn api(source: &str, open_gate: &str) -> Api {
        let mut package = Package::default();
        package.read(source);
        let gate =
            |name: &str| (name.to_owned(), Gate { is_on: name == open_gate, stage: "Beta".into() });
        Api::new(
            &[("api/zoo/v1".to_owned(), package)].into(),
            ["Flight", "Speech"].map(gate).into(),
        )
        .unwrap()
    }

    #[test]
    fn each_change_is_in_its_section() {
        let new = OLD
            .replace("Age int32", "Age int64")
            .replace("Teeth", "// +featureGate=Speech\nWords")
            .replace("teeth", "words")
            + "type Nest struct {\nmetav1.TypeMeta `json:\"\"`\n}";
        let mut readers = Readers::default();
        for (file, source) in [
            ("fly.rs", "bird.wing.span_cm\n// mode\nmode: _,\nmod tests {\nwing.mode"),
            ("files.rs", "file.mode"),
            ("generated/zoo.rs", "struct Limb { mode }"),
        ] {
            readers.add(&Path::new("crates/cluster/node").join(file), source);
        }

        let old = api(OLD, "");
        assert_eq!(Report::compare(&old, &api(&new, "Flight"), &readers).render(), EXPECTED);
        assert_eq!(Report::compare(&old, &old, &readers).render(), "No changes.\n");
    }
}

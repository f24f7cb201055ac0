//! Divides an inventory into units, each of which is saved at one instant.
//!
//! A row in one service's volume may name a file in another's, so a unit is a whole application.
//! Applications that can write to the same data are one unit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use isopod_docker_types::ContainerInspect;

use super::inventory::{DumpCommand, Inventory};
use super::writers::{BindSources, Targets, Writer};
use crate::engine::{COPY_LABEL, PROJECT_LABEL, name_of};
use crate::manifest::{Data, Manifest, Outcome, Owner};

const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Something whose data belongs together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// A compose project on the engine.
    Project(String),
    /// A swarm's stack.
    Stack(String),
    /// A namespace of the cluster, which is also the unit of a restore there.
    Namespace(String),
    /// The containers on a network that are of no project or stack.
    Network(String),
    /// One such container, by its name.
    Container(String),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Unit {
    pub(super) scopes: BTreeSet<Scope>,
    /// Indexes of the manifest's data.
    pub(super) data: BTreeSet<usize>,
    /// Indexes of the inventory's backup commands.
    pub(super) commands: BTreeSet<usize>,
}

impl Scope {
    /// Returns the application of a container. Without one, its networks are the best evidence.
    pub(super) fn of_application<'a>(
        labels: &BTreeMap<String, String>,
        networks: impl Iterator<Item = &'a String>,
    ) -> BTreeSet<Self> {
        let project = labels.get(PROJECT_LABEL).cloned().map(Self::Project);
        let stack = labels.get(STACK_LABEL).cloned().map(Self::Stack);
        match project.or(stack) {
            Some(scope) => [scope].into(),
            None => networks.filter(|name| *name != "none").cloned().map(Self::Network).collect(),
        }
    }

    pub(super) fn of_container(container: &ContainerInspect) -> BTreeSet<Self> {
        let labels = &container.config.labels;
        let mut scopes = Self::of_application(labels, container.network_settings.networks.keys());
        if !labels.contains_key(PROJECT_LABEL) {
            scopes.insert(Self::Container(name_of(container).to_owned()));
        }
        scopes
    }
}

impl Unit {
    /// Returns the names of its compose projects, in order.
    pub(super) fn projects(&self) -> impl Iterator<Item = &String> {
        self.scopes.iter().filter_map(|scope| match scope {
            Scope::Project(name) => Some(name),
            _ => None,
        })
    }

    pub(super) fn namespaces(&self) -> impl Iterator<Item = &String> {
        self.scopes.iter().filter_map(|scope| match scope {
            Scope::Namespace(name) => Some(name),
            _ => None,
        })
    }

    /// Returns the places of its parts in the backup.
    pub(super) fn saved_paths(&self, inventory: &Inventory) -> BTreeSet<PathBuf> {
        let data = self.data.iter().map(|index| inventory.manifest.data[*index].saved_path());
        let dumps = self.commands.iter().map(|index| inventory.commands[*index].dump.saved_path());
        data.chain(dumps).collect()
    }

    fn overlaps(&self, other: &Self) -> bool {
        !self.scopes.is_disjoint(&other.scopes) || !self.data.is_disjoint(&other.data)
    }

    fn join(mut self, other: Self) -> Self {
        let Self { scopes, data, commands } = other;
        self.scopes.extend(scopes);
        self.data.extend(data);
        self.commands.extend(commands);
        self
    }
}

/// Returns the indexes of the data to save.
pub(super) fn wanted(manifest: &Manifest) -> BTreeSet<usize> {
    let is_wanted = |index: &usize| manifest.data[*index].outcome == Outcome::Saved;
    (0..manifest.data.len()).filter(is_wanted).collect()
}

/// Returns the units. `writers` are the containers that run now, which need not be saved ones.
pub(super) fn divide(
    manifest: &Manifest,
    commands: &[DumpCommand],
    writers: Vec<Writer>,
) -> Vec<Unit> {
    let wanted = wanted(manifest);
    let mut units: Vec<Unit> = Vec::new();
    for piece in pieces(manifest, &wanted, commands, writers) {
        let touching = Vec::from_iter(units.extract_if(.., |unit| unit.overlaps(&piece)));
        units.push(touching.into_iter().fold(piece, Unit::join));
    }

    // One step takes all data that nobody owns or writes to.
    let taken = BTreeSet::from_iter(units.iter().flat_map(|unit| unit.data.iter().copied()));
    units.push(Unit { data: &wanted - &taken, ..Unit::default() });
    units.retain(|unit| !unit.data.is_empty() || !unit.commands.is_empty());
    units
}

/// Returns a unit for each owner, writer and backup command. These may still overlap.
fn pieces(
    manifest: &Manifest,
    wanted: &BTreeSet<usize>,
    commands: &[DumpCommand],
    writers: Vec<Writer>,
) -> Vec<Unit> {
    let mut pieces = Vec::new();
    for index in wanted {
        let scopes = owners(&manifest.data[*index], manifest);
        if !scopes.is_empty() {
            pieces.push(Unit { scopes, data: [*index].into(), ..Unit::default() });
        }
    }
    let sources = BindSources::default();
    let targets = Targets::new(&manifest.data, wanted, &sources);
    for container in &manifest.containers {
        let data = targets.of(&container.mounts);
        pieces.push(Unit { scopes: Scope::of_container(container), data, ..Unit::default() });
    }
    for bind in manifest.pod_binds.iter().filter(|bind| bind.is_writable) {
        let real = crate::links::follow(&manifest.links, &bind.source);
        let data = wanted
            .iter()
            .copied()
            .filter(|index| real.starts_with(&manifest.data[*index].path))
            .collect();
        pieces.push(Unit {
            scopes: [Scope::Namespace(bind.namespace.clone())].into(),
            data,
            ..Unit::default()
        });
    }
    for Writer { scopes, data, .. } in writers {
        pieces.push(Unit { scopes, data, ..Unit::default() });
    }
    for (index, command) in commands.iter().enumerate() {
        let scopes = command.scopes.clone();
        pieces.push(Unit { scopes, commands: [index].into(), ..Unit::default() });
    }
    pieces
}

fn owners(data: &Data, manifest: &Manifest) -> BTreeSet<Scope> {
    match &data.owner {
        Owner::Volume { name } => {
            let volume = manifest.volumes.iter().find(|volume| volume.name == *name);
            let labels = volume.map(|volume| &volume.labels);
            let project = labels.and_then(|it| it.get(PROJECT_LABEL).or(it.get(COPY_LABEL)));
            project.cloned().map(Scope::Project).into_iter().collect()
        }
        Owner::Claim(claim) if claim.namespace.is_empty() => BTreeSet::new(),
        Owner::Claim(claim) => [Scope::Namespace(claim.namespace.clone())].into(),
        Owner::Host { .. } => {
            let nested = manifest.nested.iter().filter(|it| it.path.starts_with(&data.path));
            let projects = nested.chain([data]).flat_map(|it| match &it.owner {
                Owner::Host { projects } => projects.as_slice(),
                _ => &[],
            });
            projects.cloned().map(Scope::Project).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Each container is `PROJECT NETWORK VOLUME...`, with `-` for no project and `:ro` after a volume.
    fn check(containers: &[&str], expected: &[&str]) {
        let container = |(number, line): (usize, &&str)| {
            let words = Vec::from_iter(line.split(' '));
            let labels = if words[0] == "-" { json!({}) } else { json!({PROJECT_LABEL: words[0]}) };
            let mount = |word: &&str| json!({"Type": "volume", "Name": &word[..1], "RW": !word.ends_with(":ro")});
            json!({"Name": format!("/{number}"), "Config": {"Labels": labels},
                "NetworkSettings": {"Networks": {words[1]: {}}}, "Mounts": Vec::from_iter(words[2..].iter().map(mount))})
        };
        let volume = |name| json!({"owner": {"kind": "volume", "name": name}, "path": format!("/no/{name}"), "outcome": "saved"});

        let containers = Vec::from_iter(containers.iter().enumerate().map(container));
        let data = ["a", "b", "c"].map(volume);
        assert_eq!(names(json!({"containers": containers, "data": data})), expected);
    }

    fn names(manifest: Value) -> Vec<String> {
        let manifest: Manifest = serde_json::from_value(manifest).expect("a manifest");
        let describe = |unit: &Unit| {
            let names = unit.data.iter().map(|index| manifest.data[*index].name());
            Vec::from_iter(names).join(" ").replace("volume/", "")
        };
        let mut units = Vec::from_iter(divide(&manifest, &[], Vec::new()).iter().map(describe));
        units.sort();
        units
    }

    #[test]
    fn an_application_is_one_unit() {
        check(&["shop none a", "shop none b", "blog none c"], &["a b", "c"]);
        check(&["shop proxy a", "blog proxy b", "- proxy c"], &["a", "b", "c"]);
        check(&["shop none a", "blog none a b"], &["a b", "c"]);
        check(&["shop none a", "blog none a:ro b"], &["a", "b", "c"]);
        check(&["- back a", "- back b", "- none c"], &["a b", "c"]);
        check(&["- none a", "- none b"], &["a", "b", "c"]);
        check(&[], &["a b c"]);
    }

    #[test]
    fn a_namespace_is_one_unit() {
        let claim = |namespace, name| {
            let owner = json!({"kind": "claim", "namespace": namespace, "name": name, "volumeName": name, "volume": {}});
            json!({"owner": owner, "path": "/no/such", "outcome": "saved"})
        };
        let data = [claim("shop", "db"), claim("blog", "db"), claim("shop", "uploads")];
        let expected = ["claim/blog/db", "claim/shop/db claim/shop/uploads"];
        assert_eq!(names(json!({"data": data})), expected);
    }
}

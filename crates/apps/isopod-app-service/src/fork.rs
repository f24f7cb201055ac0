//! The definition of a fork: production's project, with nothing that leads back to production or
//! out of the machine. The runtime fills the volumes, and releases it like any other project.
//!
//! Whatever a fork keeps is listed, so it goes without a field that isopod learns later.

mod mounts;
mod routes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_compose::jobs::is_scheduled;
use isopod_compose::{Kind, Node, Place, Project, Service, Tag, container_name};
use serde_json::{Value, json};

pub use self::mounts::PATH_CONTENT;
use crate::reach::{NETWORK_OPTION, NOWHERE};

/// The fields of a service that act only within its container, or that [`confine`] narrows.
const KEPT_FIELDS: &str = "attach blkio_config cap_add cap_drop command configs cpu_period cpu_quota \
    cpu_shares cpus cpuset depends_on deploy dns dns_opt dns_search domainname entrypoint environment \
    expose extra_hosts group_add healthcheck hostname image init ipc links mem_limit mem_swappiness \
    memswap_limit network_mode networks pid pids_limit platform post_start pre_start pre_stop profiles \
    read_only restart secrets security_opt shm_size stdin_open stop_grace_period stop_signal \
    storage_opt sysctls tmpfs tty ulimits user volumes volumes_from working_dir x-isopod";
/// The fields whose loss changes nothing for the program. Labels and log drivers address outsiders.
const NEEDLESS_FIELDS: &str = "annotations container_name env_file label_file labels logging \
    mem_reservation oom_kill_disable oom_score_adj ports pull_policy pull_refresh_after scale";
/// Docker's default capabilities, and those that databases ask for.
const KEPT_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID IPC_LOCK KILL MKNOD \
    NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT SYS_NICE";
/// Any other option may turn a protection off.
const KEPT_SECURITY_OPTIONS: &str =
    "no-new-privileges no-new-privileges:true no-new-privileges=true";
/// When memory is short, the kernel kills a process with this score first.
const OOM_SCORE_MAX: i64 = 1000;

/// One piece of the data that a checkpoint holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Held {
    /// The volume with this name.
    Volume(String),
    /// An anonymous volume.
    Anonymous {
        /// The service that has it.
        service: String,
        /// Its path in the container.
        target: String,
    },
    /// A path of the host, without symbolic links.
    Path(PathBuf),
}

/// A path of the host as it is now.
pub enum HostPath {
    /// A directory, at this path without symbolic links.
    Directory(PathBuf),
    /// Likewise, and it may hold a socket, a FIFO or a device. Those work through a read-only mount.
    SocketDirectory(PathBuf),
    /// A regular file, likewise.
    File(PathBuf),
    /// It does not exist.
    Missing,
    /// A socket or a device, or it cannot be examined.
    Other,
}

/// The first content of a fork's volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seed {
    /// The [`Held`] volume with this index.
    Volume(usize),
    /// The [`Held`] path with this index, as [`PATH_CONTENT`]. The paths within the volume are mounted.
    Path(usize, BTreeSet<PathBuf>),
    /// Production's volume of this name, which has a copy of the project's files.
    Files(String),
}

/// The definition of a fork.
pub struct Definition {
    /// Its project.
    pub project: Project,
    /// The volumes that must be filled before it starts, by name.
    pub seeds: BTreeMap<String, Seed>,
    /// Everything of production's that it goes without, and that its programs may miss.
    pub gaps: BTreeSet<String>,
}

/// Returns the definition of the fork `name`, whose data comes from a checkpoint that has `held`.
#[must_use]
pub fn define(
    production: &Project,
    name: &str,
    held: &[Held],
    examine: &dyn Fn(&Path) -> HostPath,
) -> Definition {
    let mut project = production.clone();
    name.clone_into(&mut project.name);
    project.services.append(&mut project.disabled);
    project.services.retain(|_, service| !is_scheduled(service));

    let mut gaps = BTreeSet::new();
    for service in project.services.values_mut() {
        let lost = confine(production, service);
        gaps.extend(lost.iter().map(|field| format!("services.{}.{field}", service.name)));
        service.set_variable("ISOPOD_FORK", name);
    }

    let outer = production.networks.iter().filter(|(_, it)| it.get("external").is_some());
    gaps.extend(outer.map(|(key, _)| format!("the other members of the network {key}")));
    project.networks.clear();
    for (key, user) in project.services.values().flat_map(|it| it.references("networks")) {
        let network = json!({
            "name": format!("{name}_{key}"),
            "internal": true,
            "driver_opts": {NETWORK_OPTION: NOWHERE},
        });
        project.networks.insert(key.to_owned(), node_of(network, &user.place));
    }

    routes::make_local(&mut project);
    let mut definition = Definition { project, seeds: BTreeMap::new(), gaps };
    mounts::separate(&mut definition, production, held, examine);
    definition
}

/// Takes away a service's rights over the machine, and its ways to other projects. Returns the fields
/// that its program may miss.
fn confine(production: &Project, service: &mut Service) -> Vec<String> {
    let image = production.image_of(service);
    // The other services may know it by the name of production's container.
    let alias = container_name(production, service, 1);
    let node = &mut service.node;
    let place = node.place.clone();

    let mut lost = keep_fields(node, |field| is_listed(KEPT_FIELDS, field));
    lost.retain(|field| !is_listed(NEEDLESS_FIELDS, field) && !field.starts_with("x-"));
    node.set("image", node_of(image.into(), &place));
    node.set("oom_score_adj", node_of(OOM_SCORE_MAX.into(), &place));

    for field in ["ipc", "network_mode", "pid"] {
        let is_own =
            |mode: &str| mode.starts_with("service:") || is_listed("none private shareable", mode);
        if node.get(field).is_some_and(|mode| !mode.as_str().is_some_and(is_own)) {
            node.remove(field);
            lost.push(field.to_owned());
        }
    }
    let is_harmless = |name: &str| {
        is_listed(KEPT_CAPABILITIES, name.to_ascii_uppercase().trim_start_matches("CAP_"))
    };
    lost.extend(keep_items(node, "cap_add", is_harmless));
    lost.extend(keep_items(node, "security_opt", |it| is_listed(KEPT_SECURITY_OPTIONS, it)));
    lost.extend(keep_items(node, "volumes_from", |entry| !entry.starts_with("container:")));
    for path in ["post_start.*", "pre_start.*", "pre_stop.*"] {
        node.visit(path, &mut |hook| _ = hook.remove("privileged"));
    }
    node.visit("deploy", &mut |deploy| {
        keep_fields(deploy, |field| is_listed("resources restart_policy update_config", field));
        deploy.visit("resources", &mut |resources| _ = resources.remove("reservations"));
    });

    if node.get("network_mode").is_none() && node.get("networks").is_none() {
        node.set("networks", node_of(json!({"default": {}}), &place));
    }
    node.visit("networks.*", &mut |attachment| {
        let aliases = attachment.get("aliases").map(Node::items).unwrap_or_default();
        let aliases = Vec::from_iter(aliases.iter().filter_map(Node::as_str).chain([&*alias]));
        *attachment = node_of(json!({"aliases": aliases}), &place);
    });
    lost
}

/// Removes the fields of a mapping that are not kept, and returns their names.
fn keep_fields(node: &mut Node, is_kept: impl Fn(&str) -> bool) -> Vec<String> {
    let Kind::Map(fields) = &mut node.kind else { return Vec::new() };
    fields.extract_if(.., |(field, _)| !is_kept(field)).map(|(field, _)| field).collect()
}

/// Removes the texts of a list that are not kept. Returns the list's field if there were any.
fn keep_items(node: &mut Node, field: &str, is_kept: impl Fn(&str) -> bool) -> Option<String> {
    let mut count = 0;
    node.visit(field, &mut |list| {
        if let Kind::List(items) = &mut list.kind {
            count = items.extract_if(.., |item| !item.as_str().is_some_and(&is_kept)).count();
        }
    });
    (count > 0).then(|| field.to_owned())
}

fn is_listed(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

fn text<'a>(node: &'a Node, path: &str) -> &'a str {
    node.at(path).and_then(Node::as_str).unwrap_or_default()
}

fn node_of(value: Value, place: &Place) -> Node {
    let child = |value| node_of(value, place);
    let kind = match value {
        Value::Null => Kind::Null,
        Value::Bool(value) => Kind::Bool(value),
        Value::Number(number) => number.as_i64().map_or(Kind::Null, Kind::Int),
        Value::String(text) => Kind::Text(text),
        Value::Array(items) => Kind::List(items.into_iter().map(child).collect()),
        Value::Object(all) => {
            Kind::Map(all.into_iter().map(|(key, it)| (key, child(it))).collect())
        }
    };
    Node { kind, place: place.clone(), tag: Tag::None }
}

//! The keys and types of LinuxKit's files, and the check of a YAML tree against them.

use isopod_yaml::{Error, Node, Value as Yaml};
use serde_json::{Map, Value};

use crate::error::SettingError;
use crate::values;
use Type::{Bool, Checked, Choice, Id, Int, List, Object, Text, TextMap};

type Fields = &'static [(&'static str, Type)];

pub(crate) enum Type {
    /// Any scalar, as it was written.
    Text,
    Checked(fn(&str) -> Result<(), SettingError>),
    Choice(&'static [&'static str]),
    Bool,
    Int,
    /// A user or group id, or a container's name.
    Id,
    TextMap,
    List(&'static Type),
    Object(&'static [Fields]),
}

/// Keys that LinuxKit's YAML spells in lower case and its labels do not.
const MIXED_CASE: [&str; 3] = ["blockIO", "uidMappings", "gidMappings"];
const TEXTS: Type = List(&Text);
const NAME: Type = Checked(values::name);
const MODE: Type =
    Checked(|text| if text.is_empty() { Ok(()) } else { values::mode(text).map(drop) });
const DURATION: Type = Checked(|text| values::duration_ms(text).map(drop));
const CAPABILITIES: Type = List(&Checked(|text| values::capabilities(text).map(drop)));
const BINDS: Type = List(&Checked(|text| values::bind(text).map(drop)));
const MAPPINGS: Type = List(&Object(&[&[("hostID", Int), ("containerID", Int), ("size", Int)]]));
const ID_MAPS: Fields = &[("uidMappings", MAPPINGS), ("gidMappings", MAPPINGS)];
const MOUNTS: Type = List(&Object(&[
    &[("destination", Text), ("type", Text), ("source", Text), ("options", TEXTS)],
    ID_MAPS,
]));
const NUMBERS: Fields = &[("major", Int), ("minor", Int)];
const WEIGHTS: Fields = &[("weight", Int), ("leafWeight", Int)];
const THROTTLES: Type = List(&Object(&[NUMBERS, &[("rate", Int)]]));

const MEMORY: Fields = &[
    ("limit", Int),
    ("reservation", Int),
    ("swap", Int),
    ("kernel", Int),
    ("kernelTCP", Int),
    ("swappiness", Int),
    ("disableOOMKiller", Bool),
];
const CPU: Fields = &[
    ("shares", Int),
    ("quota", Int),
    ("period", Int),
    ("realtimeRuntime", Int),
    ("realtimePeriod", Int),
    ("cpus", Text),
    ("mems", Text),
];
const BLOCK_IO: Fields = &[
    ("weightDevice", List(&Object(&[NUMBERS, WEIGHTS]))),
    ("throttleReadBpsDevice", THROTTLES),
    ("throttleWriteBpsDevice", THROTTLES),
    ("throttleReadIOPSDevice", THROTTLES),
    ("throttleWriteIOPSDevice", THROTTLES),
];
const PRIORITIES: Type = List(&Object(&[&[("name", Text), ("priority", Int)]]));
const RESOURCES: Fields = &[
    ("devices", List(&Object(&[NUMBERS, &[("allow", Bool), ("type", Text), ("access", Text)]]))),
    ("memory", Object(&[MEMORY])),
    ("cpu", Object(&[CPU])),
    ("pids", Object(&[&[("limit", Int)]])),
    ("blockIO", Object(&[WEIGHTS, BLOCK_IO])),
    ("hugepageLimits", List(&Object(&[&[("pageSize", Text), ("limit", Int)]]))),
    ("network", Object(&[&[("classID", Int), ("priorities", PRIORITIES)]])),
];
const NAMESPACES: Fields = &[("net", Text), ("pid", Text), ("ipc", Text), ("uts", Text)];
const INTERFACE: Fields = &[("name", Text), ("add", Text), ("peer", Text), ("createInRoot", Bool)];
const RUNTIME: Fields = &[
    ("cgroups", TEXTS),
    ("mounts", MOUNTS),
    ("mkdir", TEXTS),
    ("interfaces", List(&Object(&[INTERFACE]))),
    ("bindNS", Object(&[NAMESPACES, &[("cgroup", Text), ("mnt", Text), ("user", Text)]])),
    ("namespace", Text),
];
const OWNER: Fields = &[("uid", Id), ("gid", Id)];
const SETTINGS: Fields = &[
    ("capabilities", CAPABILITIES),
    ("capabilities.add", CAPABILITIES),
    ("ambient", CAPABILITIES),
    ("mounts", MOUNTS),
    ("binds", BINDS),
    ("binds.add", BINDS),
    ("devices", List(&Object(&[NUMBERS, &[("path", Text), ("type", Text), ("mode", MODE)]]))),
    ("tmpfs", List(&Checked(|text| values::tmpfs(text).map(drop)))),
    ("command", TEXTS),
    ("env", TEXTS),
    ("cwd", Text),
    ("userns", Text),
    ("readonly", Bool),
    ("maskedPaths", TEXTS),
    ("readonlyPaths", TEXTS),
    ("additionalGids", List(&Id)),
    ("noNewPrivileges", Bool),
    ("hostname", Text),
    ("oomScoreAdj", Int),
    ("rootfsPropagation", Text),
    ("cgroupsPath", Text),
    ("resources", Object(&[RESOURCES])),
    ("sysctl", TextMap),
    ("rlimits", List(&Checked(|text| values::rlimit(text).map(drop)))),
    ("annotations", TextMap),
    ("runtime", Object(&[RUNTIME])),
];
const IDENTITY: Fields = &[("name", NAME), ("image", Text)];
const HEALTHCHECK: Fields = &[
    ("command", TEXTS),
    ("tcp", Checked(values::socket_address)),
    ("http", Checked(values::http_url)),
    ("interval", DURATION),
    ("timeout", DURATION),
    ("retries", Int),
];
/// The keys that isopod adds to LinuxKit's.
pub(crate) const SUPERVISION: Fields = &[
    ("after", TEXTS),
    ("requires", TEXTS),
    ("restart", Choice(&["no", "on-failure", "always"])),
    ("healthcheck", Object(&[HEALTHCHECK])),
    ("stopTimeout", DURATION),
];
const STEPS: Type = List(&Object(&[IDENTITY, SETTINGS, NAMESPACES, OWNER, ID_MAPS]));
const FILE: Fields = &[
    ("path", Text),
    ("directory", Bool),
    ("symlink", Text),
    ("contents", Text),
    ("source", Text),
    ("metadata", Choice(&["", "json", "yaml"])),
    ("optional", Bool),
    ("mode", MODE),
];
const VOLUME: Fields =
    &[("readonly", Bool), ("format", Choice(&["filesystem", "oci"])), ("platforms", TEXTS)];
const KERNEL: Fields =
    &[("image", Text), ("cmdline", Text), ("binary", Text), ("tar", Text), ("ucode", Text)];
const DOCKER_IMAGES: Fields =
    &[("target-dir", Text), ("target", Text), ("from-file", Text), ("list", TEXTS)];

pub(crate) const LABEL: Type = Object(&[SETTINGS, NAMESPACES, OWNER, ID_MAPS]);
pub(crate) const CONFIG: Type = Object(&[&[
    ("kernel", Object(&[KERNEL])),
    ("init", TEXTS),
    ("volumes", List(&Object(&[IDENTITY, VOLUME]))),
    ("onboot", STEPS),
    ("onshutdown", STEPS),
    ("services", List(&Object(&[IDENTITY, SETTINGS, NAMESPACES, OWNER, ID_MAPS, SUPERVISION]))),
    ("files", List(&Object(&[FILE, OWNER]))),
    ("trust", Object(&[&[("image", TEXTS), ("org", TEXTS)]])),
]]);
pub(crate) const PACKAGE: Type = Object(&[&[
    ("image", Text),
    ("org", Text),
    ("tag", Text),
    ("dockerfile", Text),
    ("arches", TEXTS),
    ("extra-sources", TEXTS),
    ("gitrepo", Text),
    ("network", Bool),
    ("disable-cache", Bool),
    ("config", LABEL),
    ("buildArgs", TEXTS),
    ("depends", Object(&[&[("docker-images", Object(&[DOCKER_IMAGES]))]])),
]]);

/// Checks a node and returns it as JSON. Keys whose value is null are left out.
pub(crate) fn convert(node: &Node, expected: &Type) -> Result<Value, Error> {
    let fail = |message: String| Error::new(node.position, message);
    let text =
        || node.text().filter(|_| !node.is_null()).ok_or_else(|| fail("expected a string".into()));
    match (expected, &node.value) {
        (Bool, Yaml::Bool(value)) => Ok((*value).into()),
        (Bool, _) => Err(fail("expected true or false".into())),
        (Id, Yaml::Int(id)) => u32::try_from(*id)
            .map(Value::from)
            .map_err(|_| fail(format!("the id {id} is out of range"))),
        (Int, Yaml::Int(_)) => node.to_json(),
        (Int, _) => Err(fail("expected an integer".into())),
        (Text | Id, _) => Ok(text()?.into()),
        (Checked(check), _) => check(&text()?)
            .map_err(|error| fail(error.to_string()))
            .and_then(|()| Ok(text()?.into())),
        (Choice(choices), _) if choices.contains(&&*text()?) => Ok(text()?.into()),
        (Choice(choices), _) => Err(fail(format!("expected one of {choices:?}"))),
        (List(item), Yaml::Sequence(items)) => {
            items.iter().map(|node| convert(node, item)).collect()
        }
        (List(_), _) => Err(fail("expected a list".into())),
        (TextMap | Object(_), Yaml::Mapping(entries)) => {
            let mut object = Map::new();
            for (key, value) in entries {
                let (name, expected) = field(key, expected)?;
                if !value.is_null() {
                    object.insert(name, convert(value, expected)?);
                }
            }
            Ok(object.into())
        }
        (TextMap | Object(_), _) => Err(fail("expected a mapping".into())),
    }
}

fn field(key: &Node, parent: &Type) -> Result<(String, &'static Type), Error> {
    let text = key.text().unwrap_or_default();
    let Object(groups) = parent else { return Ok((text.into(), &Text)) };
    let fields = || groups.iter().copied().flatten();
    let matches =
        |name: &str| name == text || MIXED_CASE.contains(&name) && name.eq_ignore_ascii_case(&text);
    let known =
        fields().find(|(name, _)| matches(name)).map(|(name, kind)| ((*name).to_owned(), kind));
    known.ok_or_else(|| {
        let names: Vec<_> = fields().map(|(name, _)| *name).collect();
        Error::new(
            key.position,
            format!("unknown key {text:?}; expected one of: {}", names.join(", ")),
        )
    })
}

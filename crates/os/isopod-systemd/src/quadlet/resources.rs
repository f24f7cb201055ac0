//! `.network`, `.volume` and `.image` files: services that create the object if it is missing.

use super::{DOCKER, PODMAN, Quadlet, Table, look_up, quote_all};
use crate::names::suffix;
use crate::values::{boolean, words};

const LABELS: &Table = &[("Label", "label")];
const NETWORK_FLAGS: &Table = &[
    ("Driver", "driver"),
    ("Gateway", "gateway"),
    ("IPRange", "ip-range"),
    ("InterfaceName", "opt=com.docker.network.bridge.name"),
    ("Subnet", "subnet"),
];
const NETWORK_SWITCHES: &Table = &[("IPv6", "--ipv6"), ("Internal", "--internal")];
const VOLUME_FLAGS: &Table =
    &[("Device", "opt=device"), ("Driver", "driver"), ("Options", "opt=o"), ("Type", "opt=type")];

pub(super) fn create(quadlet: &mut Quadlet<'_>, file: &str) -> Result<(), String> {
    let kind = suffix(file);
    let mut arguments = quadlet.flags(|_, key, value| flags(kind, key, value))?;
    arguments.push(quadlet.object_name(file)?);
    let arguments = quote_all(&arguments);

    let command = match kind {
        "image" => format!("{DOCKER} pull {arguments}"),
        _ => format!("{PODMAN} {kind} create --ignore {arguments}"),
    };
    quadlet.add("Service", "Type", "oneshot".into());
    quadlet.add("Service", "RemainAfterExit", "yes".into());
    quadlet.add("Service", "ExecStart", command);
    Ok(())
}

fn flags(kind: &str, key: &str, value: &str) -> Result<Vec<String>, String> {
    let listed = match kind {
        "network" => look_up(key, value, NETWORK_FLAGS, LABELS, NETWORK_SWITCHES),
        "volume" => look_up(key, value, VOLUME_FLAGS, LABELS, &[]),
        _ => None,
    };
    listed.unwrap_or_else(|| match (kind, key) {
        ("network", "NetworkName") | ("volume", "VolumeName") | ("image", "Image") => {
            Ok(Vec::new())
        }
        ("network", "Options") => {
            value.split(',').filter_map(|it| network_option(it).transpose()).collect()
        }
        // The engine copies an image's files into an empty volume anyway.
        ("volume", "Copy") if boolean(value)? => Ok(Vec::new()),
        (_, "PodmanArgs") => words(value),
        _ => Err("the key or its value is not supported".into()),
    })
}

fn network_option(option: &str) -> Result<Option<String>, String> {
    match option.split_once('=') {
        Some(("mtu", bytes)) => Ok(Some(format!("--opt=com.docker.network.driver.mtu={bytes}"))),
        Some(("parent", _)) => Ok(Some(format!("--opt={option}"))),
        // The engine isolates all its networks from each other.
        Some(("isolate", "true" | "1" | "strict")) => Ok(None),
        _ => Err(format!("the option {option} is not supported")),
    }
}

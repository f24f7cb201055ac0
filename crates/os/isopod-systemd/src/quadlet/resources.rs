//! `.network`, `.volume` and `.image` files: services that create the object if it is missing.

use super::{DOCKER, PODMAN, Quadlet, QuadletError, Table, look_up, quote_all};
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
const IMAGE_FLAGS: &Table = &[("Retry", "retry"), ("RetryDelay", "retry-delay")];
const VOLUME_FLAGS: &Table =
    &[("Device", "opt=device"), ("Driver", "driver"), ("Options", "opt=o"), ("Type", "opt=type")];

/// Makes the service a oneshot that creates or pulls the object.
pub(super) fn create(quadlet: &mut Quadlet<'_>, file: &str) -> Result<(), QuadletError> {
    let kind = suffix(file);
    let mut arguments = quadlet.flags(|quadlet, key, value| match (kind, key) {
        // It tells other files the name of the pulled image, which is the one in `Image=`.
        ("image", "ImageTag") if quadlet.last("Image") == Some(value) => Ok(Vec::new()),
        _ => flags(kind, key, value),
    })?;
    arguments.push(quadlet.object_name(file)?);
    let arguments = quote_all(&arguments);

    let command = match kind {
        "image" if arguments.contains("--retry") => format!("{PODMAN} pull {arguments}"),
        "image" => format!("{DOCKER} pull {arguments}"),
        _ => format!("{PODMAN} {kind} create --ignore {arguments}"),
    };
    quadlet.add("Service", "Type", "oneshot".into());
    quadlet.add("Service", "RemainAfterExit", "yes".into());
    quadlet.add("Service", "ExecStart", command);
    Ok(())
}

fn flags(kind: &str, key: &str, value: &str) -> Result<Vec<String>, QuadletError> {
    let listed = match kind {
        "network" => look_up(key, value, NETWORK_FLAGS, LABELS, NETWORK_SWITCHES),
        "volume" => look_up(key, value, VOLUME_FLAGS, LABELS, &[]),
        _ => look_up(key, value, IMAGE_FLAGS, &[], &[]),
    };
    if let Some(flags) = listed {
        return Ok(flags?);
    }

    match (kind, key) {
        ("network", "NetworkName") | ("volume", "VolumeName") | ("image", "Image") => {
            Ok(Vec::new())
        }
        ("network", "Options") => {
            value.split(',').filter_map(|option| network_option(option).transpose()).collect()
        }
        // The engine copies an image's files into an empty volume anyway.
        ("volume", "Copy") if boolean(value)? => Ok(Vec::new()),
        ("image", "TLSVerify") if boolean(value)? => Ok(Vec::new()),
        (_, "PodmanArgs") => Ok(words(value)?),
        _ => Err(QuadletError::UnsupportedKey),
    }
}

fn network_option(option: &str) -> Result<Option<String>, QuadletError> {
    match option.split_once('=') {
        Some(("mtu", bytes)) => Ok(Some(format!("--opt=com.docker.network.driver.mtu={bytes}"))),
        Some(("parent", _)) => Ok(Some(format!("--opt={option}"))),
        // The engine isolates all its networks from each other.
        Some(("isolate", "true" | "1" | "strict")) => Ok(None),
        _ => Err(QuadletError::UnsupportedOption(option.into())),
    }
}

//! `.pod` files: an idle container that owns the network and the ports, as podman's infra container.

use super::{DOCKER, Quadlet, service_of};
use crate::values::boolean;

/// The image of the idle container. It is made from the host's toolbox, so nothing is pulled.
const INFRA_IMAGE: &str = "localhost/isopod-infra";
/// The keys that mean the same as in a `.container` file.
const NETWORK_KEYS: [&str; 10] = [
    "AddHost",
    "DNS",
    "DNSOption",
    "DNSSearch",
    "HostName",
    "IP",
    "IP6",
    "Network",
    "NetworkAlias",
    "PublishPort",
];

pub(super) fn run(quadlet: &mut Quadlet<'_>, file: &str) -> Result<(), String> {
    let pod = quadlet.object_name(file)?;
    let mut arguments = quadlet.flags(|quadlet, key, value| match key {
        "PodName" => Ok(Vec::new()),
        _ if NETWORK_KEYS.contains(&key) => quadlet.container_flags(key, value),
        _ => Err("the key is not supported".into()),
    })?;

    // Other containers reach the pod by its name, on a network that has names.
    let has_names = arguments.iter().any(|flag| {
        flag.strip_prefix("--network=")
            .is_some_and(|name| !matches!(name, "bridge" | "host" | "none"))
    });
    arguments.extend(has_names.then(|| format!("--network-alias={pod}")));
    let idle = ["--stop-signal=SIGKILL", INFRA_IMAGE, "/bin/isobox", "sleep", "2147483647"];
    arguments.extend(idle.map(String::from));

    let import = format!("tar -c -C / bin/isobox | {DOCKER} import - {INFRA_IMAGE}");
    let ensure = format!("{DOCKER} image inspect {INFRA_IMAGE} >/dev/null 2>&1 || {import}");
    quadlet.add("Service", "ExecStartPre", format!("/bin/sh -c '{ensure}'"));
    quadlet.supervise(DOCKER, &super::quote(&format!("{pod}-infra")), &arguments);
    Ok(())
}

/// Makes a container a member of the pod in `file`, and returns the flag for that.
pub(super) fn join(quadlet: &mut Quadlet<'_>, file: &str) -> Result<String, String> {
    if let Some(key) = NETWORK_KEYS.iter().find(|key| quadlet.last(key).is_some()) {
        return Err(format!("{key}= belongs into the pod's file"));
    }
    let pod = quadlet.resolve(file)?;
    if quadlet.last("StartWithPod").map_or(Ok(true), boolean)? {
        quadlet.add("Install", "WantedBy", service_of(file).unwrap_or_default());
    }
    Ok(format!("--network={}", quadlet.share_network(&format!("{pod}-infra"))))
}

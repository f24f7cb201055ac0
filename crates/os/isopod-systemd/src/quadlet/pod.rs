//! `.pod` files: an idle container that owns the network and the ports, as podman's infra container.

use super::{DOCKER, Quadlet, QuadletError};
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

/// Makes the idle container the main process of the pod's service.
pub(super) fn run(quadlet: &mut Quadlet<'_>, file: &str) -> Result<(), QuadletError> {
    let pod = quadlet.object_name(file)?;
    let mut arguments = quadlet.flags(|quadlet, key, value| match key {
        "PodName" | "ShmSize" => Ok(Vec::new()),
        _ if NETWORK_KEYS.contains(&key) => quadlet.container_flags(key, value),
        _ => Err(QuadletError::UnsupportedPodKey),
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

/// Makes a container a member of the pod in `file`, and returns the flags for that.
pub(super) fn join(quadlet: &mut Quadlet<'_>, file: &str) -> Result<Vec<String>, QuadletError> {
    if let Some(&key) = NETWORK_KEYS.iter().find(|key| quadlet.last(key).is_some()) {
        return Err(QuadletError::NetworkKeyInPodMember { key });
    }

    let pod = quadlet.resolve(file)?;
    if quadlet.last("StartWithPod").map_or(Ok(true), boolean)? {
        let service = quadlet.directory.service_of(file).unwrap_or_default();
        quadlet.add("Install", "WantedBy", service);
    }
    let mut flags = vec![format!("--network={}", quadlet.share_network(&format!("{pod}-infra")))];

    // The members do not share `/dev/shm`, so each gets the pod's size.
    let settings =
        Quadlet::new(quadlet.directory, file, quadlet.directory.quadlet_assignments(file)?);
    let size = settings.last("ShmSize").filter(|_| quadlet.last("ShmSize").is_none());
    flags.extend(size.map(|size| format!("--shm-size={size}")));
    Ok(flags)
}

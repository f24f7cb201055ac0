//! The fields that a pod may set on one operating system only, and Windows' host processes.

use super::cursor::Cursor;
use super::pod::containers;

const LINUX_POD_FIELDS: [&str; 15] = [
    "securityContext.appArmorProfile",
    "securityContext.seLinuxOptions",
    "securityContext.seccompProfile",
    "securityContext.fsGroup",
    "securityContext.fsGroupChangePolicy",
    "securityContext.sysctls",
    "securityContext.runAsUser",
    "securityContext.runAsGroup",
    "securityContext.supplementalGroups",
    "securityContext.supplementalGroupsPolicy",
    "securityContext.seLinuxChangePolicy",
    "hostUsers",
    "hostPID",
    "hostIPC",
    "shareProcessNamespace",
];
const LINUX_CONTAINER_FIELDS: [&str; 10] = [
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "capabilities",
    "readOnlyRootFilesystem",
    "privileged",
    "allowPrivilegeEscalation",
    "procMount",
    "runAsUser",
    "runAsGroup",
];
const HOST_PROCESS: &str = "securityContext.windowsOptions.hostProcess";

pub(super) fn validate(spec: &Cursor<'_>) {
    spec.get("os.name").moved(spec.path.child("os")).one_of("linux windows");
    spec.find("os").inspect(|os| os.require_all(&["name"]));
    match spec.get("os.name").text() {
        "linux" => {
            let owners = [spec.clone()].into_iter().chain(containers(spec));
            for options in owners.filter_map(|own| own.find("securityContext.windowsOptions")) {
                options.forbidden("windows options cannot be set for a linux pod");
            }
        }
        "windows" => {
            let own = LINUX_POD_FIELDS.map(|path| spec.find(path));
            let of_containers = containers(spec).flat_map(|container| {
                LINUX_CONTAINER_FIELDS.map(|name| container.get("securityContext").find(name))
            });
            for field in own.into_iter().chain(of_containers).flatten() {
                field.forbidden("cannot be set for a windows pod");
            }
        }
        _ => {}
    }
}

/// Checks that either all containers are host processes, on the host's network, or none is.
pub(super) fn host_processes(spec: &Cursor<'_>) {
    let inherited = spec.find(HOST_PROCESS).and_then(|flag| flag.value.as_bool());
    let mut flags = Vec::new();
    for container in containers(spec) {
        let flag = container.find(HOST_PROCESS);
        if let (Some(flag), Some(inherited)) = (&flag, inherited)
            && *flag.value != inherited
        {
            flag.invalid(&format!(
                "pod hostProcess value must be identical if both are specified, was {inherited}"
            ));
        }
        flags.push(flag.and_then(|flag| flag.value.as_bool()).or(inherited) == Some(true));
    }
    if !flags.contains(&true) {
        return;
    }

    if flags.contains(&false) {
        spec.invalid_as("", "If pod contains any hostProcess containers then all containers must be HostProcess containers");
    }
    if spec.value["hostNetwork"] != true {
        let detail = "hostNetwork must be true if pod contains any hostProcess containers";
        spec.get("hostNetwork").invalid_as(false, detail);
    }
}

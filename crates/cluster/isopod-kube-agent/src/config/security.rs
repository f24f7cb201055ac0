//! Security contexts and namespaces.

use std::path::Path;

use isopod_cri::v1::security_profile::ProfileType;
use isopod_cri::v1::{self, Int64Value, NamespaceMode};
use isopod_kube_client::Object;
use isopod_kube_pods::{Fields, Pod};
use serde_json::Value;

const MASKED_PATHS: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
const READONLY_PATHS: [&str; 5] =
    ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

pub(super) fn of_sandbox(pod: &Pod) -> v1::LinuxSandboxSecurityContext {
    let context = &pod.spec()["securityContext"];
    let run_as_user = id(&context["runAsUser"]);
    v1::LinuxSandboxSecurityContext {
        namespace_options: Some(namespaces(pod)),
        selinux_options: selinux(&context["seLinuxOptions"]),
        // CRI forbids a group without a user.
        run_as_group: run_as_user.and(id(&context["runAsGroup"])),
        run_as_user,
        supplemental_groups: supplemental_groups(pod),
        privileged: pod.containers().any(|(_, spec)| spec["securityContext"].flag("privileged")),
        seccomp: Some(profile(ProfileType::RuntimeDefault, String::new())),
        supplemental_groups_policy: groups_policy(pod).into(),
        ..Default::default()
    }
}

/// Returns a container's context. `root` is the agent's directory, which holds seccomp profiles.
pub(super) fn of_container(
    pod: &Pod,
    spec: &Value,
    image: &v1::Image,
    root: &Path,
) -> Result<v1::LinuxContainerSecurityContext, String> {
    let own = &spec["securityContext"];
    let explicit_user = id(pod.security(spec, "runAsUser"));
    let run_as_user = explicit_user
        .or(image.uid)
        .or(image.username.is_empty().then_some(Int64Value { value: 0 }));
    if *pod.security(spec, "runAsNonRoot") == true {
        let problem = match run_as_user {
            Some(Int64Value { value: 0 }) if explicit_user.is_some() => {
                "container's runAsUser breaks non-root policy".into()
            }
            Some(Int64Value { value: 0 }) => {
                "container has runAsNonRoot and image will run as root".into()
            }
            Some(_) => String::new(),
            None => format!(
                "container has runAsNonRoot and image has non-numeric user ({}), cannot verify user is non-root",
                image.username
            ),
        };
        if !problem.is_empty() {
            return Err(format!(
                "{problem} (pod: {:?}, container: {})",
                pod.describe(),
                spec["name"].text()
            ));
        }
    }
    let run_as_group = id(pod.security(spec, "runAsGroup"));
    // Without a user, the runtime takes the image's, together with the image's group.
    let names_user = explicit_user.is_some() || run_as_group.is_some();
    let paths = |paths: &[&str]| {
        paths.iter().filter(|_| own["procMount"] != "Unmasked").map(|it| (*it).to_owned()).collect()
    };
    let seccomp = pod.security(spec, "seccompProfile");
    let seccomp_file = root.join("seccomp").join(seccomp["localhostProfile"].text());
    Ok(v1::LinuxContainerSecurityContext {
        capabilities: own.get("capabilities").map(|capabilities| v1::Capability {
            add_capabilities: capabilities.strings("add"),
            drop_capabilities: capabilities.strings("drop"),
            add_ambient_capabilities: Vec::new(),
        }),
        privileged: own.flag("privileged"),
        namespace_options: Some(namespaces(pod)),
        selinux_options: selinux(pod.security(spec, "seLinuxOptions")),
        run_as_user: run_as_user.filter(|_| names_user),
        run_as_username: if names_user && run_as_user.is_none() {
            image.username.clone()
        } else {
            String::new()
        },
        run_as_group,
        readonly_rootfs: own.flag("readOnlyRootFilesystem"),
        supplemental_groups: supplemental_groups(pod),
        no_new_privs: own["allowPrivilegeEscalation"] == false,
        masked_paths: paths(&MASKED_PATHS),
        readonly_paths: paths(&READONLY_PATHS),
        seccomp: Some(match profile_type(seccomp) {
            Some(ProfileType::Localhost) => {
                profile(ProfileType::Localhost, seccomp_file.display().to_string())
            }
            kind => profile(kind.unwrap_or(ProfileType::Unconfined), String::new()),
        }),
        apparmor: apparmor(pod, spec)?,
        supplemental_groups_policy: groups_policy(pod).into(),
        ..Default::default()
    })
}

fn apparmor(pod: &Pod, spec: &Value) -> Result<Option<v1::SecurityProfile>, String> {
    let requested = pod.security(spec, "appArmorProfile");
    let Some(kind) = profile_type(requested) else { return Ok(None) };
    let is_enabled = || {
        std::fs::read("/sys/module/apparmor/parameters/enabled")
            .is_ok_and(|it| it.starts_with(b"Y"))
    };
    if kind != ProfileType::Unconfined && !is_enabled() {
        return Err("Cannot enforce AppArmor: AppArmor is not enabled on the host".into());
    }
    Ok(Some(profile(kind, requested["localhostProfile"].text().to_owned())))
}

fn namespaces(pod: &Pod) -> v1::NamespaceOption {
    let mode = |field, own| if pod.spec().flag(field) { NamespaceMode::Node } else { own }.into();
    let pid = if pod.spec().flag("shareProcessNamespace") {
        NamespaceMode::Pod
    } else {
        NamespaceMode::Container
    };
    v1::NamespaceOption {
        network: mode("hostNetwork", NamespaceMode::Pod),
        ipc: mode("hostIPC", NamespaceMode::Pod),
        pid: mode("hostPID", pid),
        ..Default::default()
    }
}

fn id(number: &Value) -> Option<Int64Value> {
    number.as_i64().map(|value| Int64Value { value })
}

fn supplemental_groups(pod: &Pod) -> Vec<i64> {
    let context = &pod.spec()["securityContext"];
    [&context["fsGroup"]]
        .into_iter()
        .chain(context["supplementalGroups"].items())
        .filter_map(Value::as_i64)
        .collect()
}

fn groups_policy(pod: &Pod) -> v1::SupplementalGroupsPolicy {
    let name = pod.spec()["securityContext"]["supplementalGroupsPolicy"].text();
    v1::SupplementalGroupsPolicy::from_str_name(name).unwrap_or_default()
}

fn selinux(options: &Value) -> Option<v1::SeLinuxOption> {
    let field = |name| options[name].text().to_owned();
    options.is_object().then(|| v1::SeLinuxOption {
        user: field("user"),
        role: field("role"),
        r#type: field("type"),
        level: field("level"),
    })
}

fn profile_type(profile: &Value) -> Option<ProfileType> {
    ProfileType::from_str_name(profile["type"].text())
}

fn profile(kind: ProfileType, localhost_ref: String) -> v1::SecurityProfile {
    v1::SecurityProfile { profile_type: kind.into(), localhost_ref }
}

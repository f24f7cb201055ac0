//! The checks of the baseline level, which prevents the known ways out of a container.

use isopod_oci::defaults::SAFE_SYSCTLS;
use serde_json::Value;

use super::pod::{Offenders, Pod, Violation, plural, setting, violation};
use crate::{items, members, text};

const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";

/// Runs the checks. At the restricted level, three of them give way to stricter ones.
pub(super) fn check(pod: &Pod<'_>, is_restricted: bool) -> Vec<Violation> {
    let unless_replaced = |since: u32, found: Option<Violation>| {
        found.filter(|_| !is_restricted || pod.minor < since)
    };
    let results = [
        app_armor(pod),
        unless_replaced(22, capabilities(pod)),
        host_namespaces(pod),
        unless_replaced(0, host_paths(pod)),
        host_ports(pod),
        probe_hosts(pod).filter(|_| pod.minor >= 34),
        privileged(pod),
        proc_mount(pod),
        se_linux(pod),
        unless_replaced(19, seccomp(pod)),
        sysctls(pod),
        host_process(pod),
    ];
    results.into_iter().flatten().collect()
}

fn is_unconfined(profile_type: &Value) -> bool {
    !matches!(profile_type.as_str(), None | Some("RuntimeDefault" | "Localhost"))
}

fn app_armor(pod: &Pod<'_>) -> Option<Violation> {
    let annotations: Vec<_> = members(&pod.metadata["annotations"])
        .filter(|(key, _)| key.starts_with("container.apparmor.security.beta.kubernetes.io/"))
        .filter(|(_, value)| {
            !matches!(text(value), "" | "runtime/default") && !text(value).starts_with("localhost/")
        })
        .map(|(key, value)| format!("\"{key}={value}\""))
        .collect();
    let fields = pod.setters_of("/appArmorProfile/type", is_unconfined);
    let (mut setters, mut values): (Vec<_>, Vec<_>) =
        fields.map(|found| (found.subject.clone(), found.list())).into_iter().unzip();
    if !annotations.is_empty() {
        setters.push(format!("annotation{}", plural(annotations.len())));
        values.extend(annotations);
    }
    let reason = match values.len() {
        0 => return None,
        1 => "forbidden AppArmor profile",
        _ => "forbidden AppArmor profiles",
    };
    violation(
        reason,
        format!(
            "{} must not set AppArmor profile type to {}",
            setters.join(" and "),
            values.join(", ")
        ),
    )
}

fn capabilities(pod: &Pod<'_>) -> Option<Violation> {
    violation(
        "non-default capabilities",
        pod.added_capabilities(&CAPABILITIES.split(' ').collect::<Vec<_>>())?,
    )
}

fn host_namespaces(pod: &Pod<'_>) -> Option<Violation> {
    let shared =
        ["hostNetwork", "hostPID", "hostIPC"].into_iter().filter(|field| pod.spec[field] == true);
    violation(
        "host namespaces",
        shared.map(|field| format!("{field}=true")).reduce(|a, b| format!("{a}, {b}"))?,
    )
}

fn host_paths(pod: &Pod<'_>) -> Option<Violation> {
    let found = Offenders::among("volume", items(&pod.spec["volumes"]), |volume| {
        volume.get("hostPath").into_iter().cloned().collect()
    })?;
    violation("hostPath volumes", found.subject)
}

fn host_ports(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.containers(|container| {
        items(&container["ports"]).iter().filter_map(|port| port.get("hostPort")).cloned().collect()
    })?;
    violation("hostPort", found.uses("hostPort"))
}

fn probe_hosts(pod: &Pod<'_>) -> Option<Violation> {
    let handlers = [
        "/livenessProbe",
        "/readinessProbe",
        "/startupProbe",
        "/lifecycle/postStart",
        "/lifecycle/preStop",
    ];
    let found = pod.containers(|container| {
        let actions =
            handlers.iter().filter_map(|pointer| container.pointer(pointer)).flat_map(members);
        actions.filter_map(|(_, action)| action.get("host")).cloned().collect()
    })?;
    violation("probe or lifecycle host", found.uses("probe or lifecycle host"))
}

fn privileged(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.containers_with("/privileged", |value| value == true)?;
    violation(
        "privileged",
        format!("{} must not set securityContext.privileged=true", found.subject),
    )
}

fn proc_mount(pod: &Pod<'_>) -> Option<Violation> {
    let found =
        pod.containers_with("/procMount", |value| !value.is_null() && value != "Default")?;
    violation(
        "procMount",
        format!("{} must not set securityContext.procMount to {}", found.subject, found.list()),
    )
}

fn se_linux(pod: &Pod<'_>) -> Option<Violation> {
    let is_bad_type = |name: &Value| match text(name) {
        "" | "container_t" | "container_init_t" | "container_kvm_t" => false,
        name => name != "container_engine_t" || pod.minor < 31,
    };
    let is_bad = |options: &Value| {
        is_bad_type(&options["type"]) || !options["user"].is_null() || !options["role"].is_null()
    };
    let subject = pod.setters_of("/seLinuxOptions", is_bad)?.subject;
    let types = pod.setters_of("/seLinuxOptions/type", is_bad_type);
    let mut details = Vec::from_iter(
        types.map(|found| format!("type{} {}", plural(found.values.len()), found.list())),
    );
    for field in ["user", "role"] {
        if pod.setters_of(&format!("/seLinuxOptions/{field}"), |value| !value.is_null()).is_some() {
            details.push(format!("{field} may not be set"));
        }
    }
    violation(
        "seLinuxOptions",
        format!("{subject} set forbidden securityContext.seLinuxOptions: {}", details.join("; ")),
    )
}

pub(super) fn seccomp(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.setters_of("/seccompProfile/type", is_unconfined)?;
    violation(
        "seccompProfile",
        format!(
            "{} must not set securityContext.seccompProfile.type to {}",
            found.subject,
            found.list()
        ),
    )
}

fn sysctls(pod: &Pod<'_>) -> Option<Violation> {
    let names = items(setting(pod.spec, "/sysctls")).iter().map(|sysctl| text(&sysctl["name"]));
    let unsafe_names = names.filter(|name| {
        !SAFE_SYSCTLS.iter().any(|(safe, since)| safe == name && pod.minor >= *since)
    });
    let unsafe_names: Vec<_> = unsafe_names.collect();
    violation("forbidden sysctls", unsafe_names.join(", ")).filter(|_| !unsafe_names.is_empty())
}

fn host_process(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.setters_of("/windowsOptions/hostProcess", |value| value == true)?;
    violation(
        "hostProcess",
        format!("{} must not set securityContext.windowsOptions.hostProcess=true", found.subject),
    )
}

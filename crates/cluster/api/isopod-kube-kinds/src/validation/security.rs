//! Security contexts, and the host's namespaces.

use std::collections::HashSet;

use super::container::descending_path;
use super::cursor::Cursor;

const ID_MAX: i64 = i32::MAX as i64;

pub(super) fn pod(spec: &Cursor<'_>) {
    let own = spec.get("securityContext");
    context(&own);
    own.get("supplementalGroups").items().for_each(|group| group.between(0, ID_MAX));
    own.get("fsGroupChangePolicy").one_of("Always OnRootMismatch");
    own.get("supplementalGroupsPolicy").one_of("Merge Strict");
    own.get("seLinuxChangePolicy").present_one_of("MountOption Recursive");
    sysctls(spec);

    if spec.value["hostPID"] == true && spec.value["shareProcessNamespace"] == true {
        spec.get("shareProcessNamespace")
            .invalid_as(true, "ShareProcessNamespace and HostPID cannot both be enabled");
    }
    super::pod_os::host_processes(spec);

    // Kubernetes capitalizes two of these paths.
    for (name, reported) in
        [("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")]
    {
        if spec.value["hostUsers"] == false && spec.value[name] == true {
            spec.get(reported).forbidden("when `hostUsers` is false");
        }
    }
}

fn sysctls(spec: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for sysctl in spec.get("securityContext.sysctls").items() {
        let Some(name) = sysctl.get("name").required() else { continue };
        if name.text().len() > 253 || !name.text().split(['.', '/']).all(is_sysctl_segment) {
            name.invalid(r"must have at most 253 characters and match regex ^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$");
        }
        name.unique(&mut seen);

        // In a namespace that the pod shares with the host, the sysctl would change the host.
        if let Some(flag) = host_namespace(name.text())
            && spec.value[flag] == true
        {
            name.invalid(&format!("may not be specified when '{flag}' is true"));
        }
    }
}

/// Returns the field by which a pod shares the namespace of a sysctl with the host.
fn host_namespace(sysctl: &str) -> Option<&'static str> {
    let name = sysctl.replace('/', ".");
    let is_ipc =
        ["kernel.shm", "kernel.msg", "fs.mqueue."].iter().any(|prefix| name.starts_with(prefix));
    if is_ipc || name == "kernel.sem" {
        Some("hostIPC")
    } else {
        name.starts_with("net.").then_some("hostNetwork")
    }
}

fn is_sysctl_segment(segment: &str) -> bool {
    !segment.is_empty()
        && segment.trim_matches(['-', '_']) == segment
        && segment.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_'))
}

/// Checks the security context of a pod or of a container. A field that only the other type has is
/// absent, and so passes.
pub(super) fn context(context: &Cursor<'_>) {
    for name in ["fsGroup", "runAsUser", "runAsGroup"] {
        context.get(name).between(0, ID_MAX);
    }
    context.get("windowsOptions.gmsaCredentialSpecName").name(crate::names::dns_subdomain);
    context.get("procMount").one_of("Default Unmasked");
    context.find("seccompProfile").inspect(seccomp_profile);
    context.find("appArmorProfile").inspect(app_armor_profile);
    privilege_escalation(context);
}

fn seccomp_profile(profile: &Cursor<'_>) {
    let kind = profile_type(profile, "seccompProfile");
    match (kind, profile.present("localhostProfile")) {
        ("Localhost", None) => {
            profile.get("localhostProfile").missing("must be set when seccomp type is Localhost")
        }
        ("Localhost", Some(file)) => descending_path(&file),
        (_, Some(file)) => {
            let rule = "can only be set when seccomp type is Localhost";
            file.invalid_struct("core.v1.SeccompProfile", profile.value, rule);
        }
        (_, None) => {}
    }
}

fn app_armor_profile(profile: &Cursor<'_>) {
    let kind = profile_type(profile, "appArmorProfile");
    match (kind, profile.present("localhostProfile")) {
        ("Localhost", None) => {
            profile.get("localhostProfile").missing("must be set when AppArmor type is Localhost")
        }
        ("RuntimeDefault" | "Unconfined", Some(file)) => {
            file.invalid("can only be set when AppArmor type is Localhost")
        }
        _ => {}
    }
}

/// Checks the type of the profile in the field `name`, and returns it.
fn profile_type<'a>(profile: &Cursor<'a>, name: &str) -> &'a str {
    let kind = profile.get("type");
    kind.need(&format!("type is required when {name} is set"));
    kind.one_of("Localhost RuntimeDefault Unconfined");
    kind.text()
}

fn privilege_escalation(context: &Cursor<'_>) {
    if context.value["allowPrivilegeEscalation"] != false {
        return;
    }
    let refuse = |other: &str| {
        let detail = format!("cannot set `allowPrivilegeEscalation` to false and {other}");
        context.invalid_struct("core.v1.SecurityContext", context.value, &detail);
    };
    if context.value["privileged"] == true {
        refuse("`privileged` to true");
    }
    if context.get("capabilities.add").items().any(|name| name.text() == "CAP_SYS_ADMIN") {
        refuse("`capabilities.Add` CAP_SYS_ADMIN");
    }
}

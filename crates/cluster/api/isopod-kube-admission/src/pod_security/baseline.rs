//! The checks of the baseline level, which prevents the known ways out of a container.

use isopod_kube_types::SAFE_SYSCTLS;
use isopod_kube_types::core::{AppArmorProfileType, ProcMount, SELinuxOptions, SeccompProfileType};
use serde_json::Value;

use super::Level;
use super::pod::{Pod, Violation, plural, violation};

/// The capabilities that a container may add.
const CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
const APP_ARMOR_ANNOTATION_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Runs the checks. At the restricted level, four of them give way to stricter ones. The numbers
/// are the minor versions of Kubernetes that introduced a check.
pub(super) fn check(pod: &Pod<'_>, level: Level) -> Vec<Violation> {
    let is_replaced_since = |minor: u32| level == Level::Restricted && pod.minor >= minor;

    let mut violations = Vec::from_iter(app_armor(pod));
    if !is_replaced_since(22) {
        violations.extend(capabilities(pod));
    }
    violations.extend(host_namespaces(pod));
    if !is_replaced_since(0) {
        violations.extend(host_paths(pod));
    }
    violations.extend(host_ports(pod));
    if pod.minor >= 34 {
        violations.extend(probe_hosts(pod));
    }
    violations.extend(privileged(pod));
    if !is_replaced_since(35) && !pod.is_user_namespaced() {
        violations.extend(proc_mount(pod));
    }
    violations.extend(se_linux(pod));
    if !is_replaced_since(19) {
        violations.extend(seccomp(pod));
    }
    violations.extend(sysctls(pod));
    violations.extend(host_process(pod));
    violations
}

fn app_armor(pod: &Pod<'_>) -> Option<Violation> {
    let mut setters = Vec::new();
    let mut values = Vec::new();
    let fields = pod.setters(|settings| match settings.app_armor?.r#type.as_ref()? {
        AppArmorProfileType::RuntimeDefault | AppArmorProfileType::Localhost => None,
        other => Some(other.as_str().into()),
    });
    if let Some(offenders) = fields {
        values.push(offenders.list());
        setters.push(offenders.subject);
    }

    // The annotations are older than the field, and still take effect.
    let is_confined =
        |value: &str| matches!(value, "" | "runtime/default") || value.starts_with("localhost/");
    let annotations: Vec<_> = (pod.metadata.annotations.iter())
        .filter(|(key, value)| key.starts_with(APP_ARMOR_ANNOTATION_PREFIX) && !is_confined(value))
        .map(|(key, value)| format!("\"{key}={}\"", Value::from(value.as_str())))
        .collect();
    if !annotations.is_empty() {
        setters.push(format!("annotation{}", plural(annotations.len())));
        values.extend(annotations);
    }

    let reason = match values.len() {
        0 => return None,
        1 => "forbidden AppArmor profile",
        _ => "forbidden AppArmor profiles",
    };
    let setters = setters.join(" and ");
    violation(
        reason,
        format!("{setters} must not set AppArmor profile type to {}", values.join(", ")),
    )
}

fn capabilities(pod: &Pod<'_>) -> Option<Violation> {
    violation("non-default capabilities", pod.added_capabilities(&CAPABILITIES)?)
}

fn host_namespaces(pod: &Pod<'_>) -> Option<Violation> {
    let shared = [
        pod.spec.host_network.then_some("hostNetwork=true"),
        pod.spec.host_pid.then_some("hostPID=true"),
        pod.spec.host_ipc.then_some("hostIPC=true"),
    ];
    let shared = Vec::from_iter(shared.into_iter().flatten());
    if shared.is_empty() {
        return None;
    }
    violation("host namespaces", shared.join(", "))
}

fn host_paths(pod: &Pod<'_>) -> Option<Violation> {
    let offenders = pod.volumes(|volume| {
        volume.host_path.iter().map(|source| source.path.as_str().into()).collect()
    })?;
    violation("hostPath volumes", offenders.subject)
}

fn host_ports(pod: &Pod<'_>) -> Option<Violation> {
    let offenders = pod.containers(|container| {
        let ports = container.ports.iter().map(|port| port.host_port);
        ports.filter(|port| *port != 0).map(Value::from).collect()
    })?;
    violation("hostPort", offenders.uses("hostPort"))
}

/// Refuses probes and hooks with a `host`, which would make the kubelet connect to any address.
fn probe_hosts(pod: &Pod<'_>) -> Option<Violation> {
    let offenders = pod.containers(|container| {
        let probes = container.probes.into_iter().flatten();
        let hooks =
            container.lifecycle.into_iter().flat_map(|all| [&all.post_start, &all.pre_stop]);
        let actions = (probes.map(|probe| (&probe.http_get, &probe.tcp_socket)))
            .chain(hooks.flatten().map(|hook| (&hook.http_get, &hook.tcp_socket)));

        let hosts = actions.flat_map(|(http, tcp)| {
            [http.as_ref().map(|http| &http.host), tcp.as_ref().map(|tcp| &tcp.host)]
        });
        hosts.flatten().filter(|host| !host.is_empty()).map(|host| host.as_str().into()).collect()
    })?;
    violation("probe or lifecycle host", offenders.uses("probe or lifecycle host"))
}

fn privileged(pod: &Pod<'_>) -> Option<Violation> {
    let subject = pod.containers_where(|context| context.privileged == Some(true))?;
    violation("privileged", format!("{subject} must not set securityContext.privileged=true"))
}

pub(super) fn proc_mount(pod: &Pod<'_>) -> Option<Violation> {
    let offenders = pod.containers(|container| {
        match container.security_context.and_then(|context| context.proc_mount.as_ref()) {
            None | Some(ProcMount::Default) => Vec::new(),
            Some(other) => vec![other.as_str().into()],
        }
    })?;
    let values = offenders.list();
    let subject = offenders.subject;
    violation("procMount", format!("{subject} must not set securityContext.procMount to {values}"))
}

fn se_linux(pod: &Pod<'_>) -> Option<Violation> {
    let has_bad_type = |options: &SELinuxOptions| match options.r#type.as_str() {
        "" | "container_t" | "container_init_t" | "container_kvm_t" => false,
        "container_engine_t" => pod.minor < 31,
        _ => true,
    };
    let setters = |is_bad: &dyn Fn(&SELinuxOptions) -> bool| {
        pod.setters_where(|settings| settings.se_linux.is_some_and(is_bad))
    };
    let subject = setters(&|options| {
        has_bad_type(options) || !options.user.is_empty() || !options.role.is_empty()
    })?;

    let mut details = Vec::new();
    let types = pod.setters(|settings| {
        let options = settings.se_linux.filter(|options| has_bad_type(options))?;
        Some(options.r#type.as_str().into())
    });
    if let Some(types) = types {
        details.push(format!("type{} {}", plural(types.values.len()), types.list()));
    }
    if setters(&|options| !options.user.is_empty()).is_some() {
        details.push("user may not be set".to_owned());
    }
    if setters(&|options| !options.role.is_empty()).is_some() {
        details.push("role may not be set".to_owned());
    }

    violation(
        "seLinuxOptions",
        format!("{subject} set forbidden securityContext.seLinuxOptions: {}", details.join("; ")),
    )
}

pub(super) fn seccomp(pod: &Pod<'_>) -> Option<Violation> {
    let offenders = pod.setters(|settings| match settings.seccomp?.r#type.as_ref()? {
        SeccompProfileType::RuntimeDefault | SeccompProfileType::Localhost => None,
        other => Some(other.as_str().into()),
    })?;
    let values = offenders.list();
    let subject = offenders.subject;
    violation(
        "seccompProfile",
        format!("{subject} must not set securityContext.seccompProfile.type to {values}"),
    )
}

fn sysctls(pod: &Pod<'_>) -> Option<Violation> {
    let is_safe =
        |name: &str| SAFE_SYSCTLS.iter().any(|(safe, since)| *safe == name && pod.minor >= *since);
    let names =
        pod.spec.security_context.as_ref()?.sysctls.iter().map(|sysctl| sysctl.name.as_str());
    let forbidden = Vec::from_iter(names.filter(|name| !is_safe(name)));
    if forbidden.is_empty() {
        return None;
    }
    violation("forbidden sysctls", forbidden.join(", "))
}

fn host_process(pod: &Pod<'_>) -> Option<Violation> {
    let subject = pod.setters_where(|settings| {
        settings.windows.is_some_and(|options| options.host_process == Some(true))
    })?;
    violation(
        "hostProcess",
        format!("{subject} must not set securityContext.windowsOptions.hostProcess=true"),
    )
}

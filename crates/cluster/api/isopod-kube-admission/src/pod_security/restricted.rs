//! The checks that the restricted level adds to the baseline.

use isopod_kube_types::core::Volume;
use serde_json::Value;

use super::baseline;
use super::pod::{Pod, Violation, violation};

/// Runs the checks. The numbers are the minor versions of Kubernetes that introduced them.
pub(super) fn check(pod: &Pod<'_>) -> Vec<Violation> {
    // A Windows pod may not have the settings that are specific to Linux.
    let is_windows = pod.minor >= 25 && pod.spec.os.as_ref().is_some_and(|os| os.name == "windows");
    let is_linux_since = |minor: u32| pod.minor >= minor && !is_windows;

    let mut violations = Vec::new();
    if is_linux_since(8) {
        violations.extend(privilege_escalation(pod));
    }
    if is_linux_since(22) {
        violations.extend(capabilities(pod));
    }
    if pod.minor >= 35 {
        violations.extend(baseline::proc_mount(pod));
    }
    violations.extend(volumes(pod));
    if !pod.is_user_namespaced() {
        violations.extend(non_root(pod));
        if pod.minor >= 23 {
            violations.extend(root_user(pod));
        }
    }
    if is_linux_since(19) {
        violations.extend(seccomp(pod));
    }
    violations
}

fn privilege_escalation(pod: &Pod<'_>) -> Option<Violation> {
    let subject =
        pod.containers_where(|context| context.allow_privilege_escalation != Some(false))?;
    let detail = format!("{subject} must set securityContext.allowPrivilegeEscalation=false");
    violation("allowPrivilegeEscalation != false", detail)
}

fn capabilities(pod: &Pod<'_>) -> Option<Violation> {
    let keeping = pod.containers_where(|context| {
        context.capabilities.iter().flat_map(|all| &all.drop).all(|name| name != "ALL")
    });
    let keeping = keeping
        .map(|subject| format!("{subject} must set securityContext.capabilities.drop=[\"ALL\"]"));
    let adding = pod.added_capabilities(&["NET_BIND_SERVICE"]);

    let details = Vec::from_iter(keeping.into_iter().chain(adding));
    if details.is_empty() {
        return None;
    }
    violation("unrestricted capabilities", details.join("; "))
}

fn volumes(pod: &Pod<'_>) -> Option<Violation> {
    let offenders = pod.volumes(|volume| {
        // Every field is named, so that a new source does not compile until it is judged here.
        let Volume {
            host_path,
            nfs,
            other: in_tree_sources,
            name: _,
            config_map: _,
            csi: _,
            downward_api: _,
            empty_dir: _,
            ephemeral: _,
            image: _,
            persistent_volume_claim: _,
            projected: _,
            secret: _,
        } = volume;

        let typed = [host_path.as_ref().map(|_| "hostPath"), nfs.as_ref().map(|_| "nfs")];
        let in_tree = in_tree_sources.iter().map(|(source, _)| source.as_str());
        typed.into_iter().flatten().chain(in_tree).map(Value::from).collect()
    })?;
    violation("restricted volume types", offenders.uses("restricted volume type"))
}

fn non_root(pod: &Pod<'_>) -> Option<Violation> {
    let detail = match pod.setters_where(|settings| settings.run_as_non_root == Some(false)) {
        Some(subject) => format!("{subject} must not set securityContext.runAsNonRoot=false"),
        None => {
            let subject = pod.lacking(|settings| settings.run_as_non_root.is_some())?;
            format!("{subject} must set securityContext.runAsNonRoot=true")
        }
    };
    violation("runAsNonRoot != true", detail)
}

fn root_user(pod: &Pod<'_>) -> Option<Violation> {
    let subject = pod.setters_where(|settings| settings.run_as_user == Some(0))?;
    violation("runAsUser=0", format!("{subject} must not set runAsUser=0"))
}

fn seccomp(pod: &Pod<'_>) -> Option<Violation> {
    if let Some(unconfined) = baseline::seccomp(pod) {
        return Some(unconfined);
    }

    let subject = pod.lacking(|settings| settings.seccomp.is_some())?;
    let detail = format!(
        "{subject} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\""
    );
    violation("seccompProfile", detail)
}

//! The user and the privileges of a container.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use super::{Process, Site};

const NOBODY: u32 = 65_534;

/// Returns a container's `securityContext`.
pub(super) fn context(site: &Site<'_>, process: &Process<'_>) -> Result<Value, String> {
    let (container, mut context) = (&process.info["container"], json!({}));
    let linux = &container["linux_info"];
    let account = account(site, process)?;
    if let Some((user, group)) = account {
        (context["runAsUser"], context["runAsGroup"]) = (user.into(), group.into());
    }
    if container["docker"]["privileged"] == true {
        site.require_authentication("container.docker.privileged")?;
        context["privileged"] = true.into();
        return Ok(context);
    }
    // These settings let a task that is not root pass the Pod Security level `restricted`.
    if account.is_some_and(|(user, _)| user != 0) {
        (context["runAsNonRoot"], context["allowPrivilegeEscalation"]) =
            (true.into(), false.into());
        context["capabilities"] = json!({"drop": ["ALL"]});
        context["seccompProfile"] = json!({"type": "RuntimeDefault"});
    }
    if let Some(wanted) = linux.get("effective_capabilities").or(linux.get("capability_info")) {
        let added = wanted["capabilities"].items();
        if !added.is_empty() {
            site.require_authentication("container.linux_info.effective_capabilities")?;
        }
        context["capabilities"] = json!({"drop": ["ALL"], "add": added});
    }
    if linux["seccomp"]["unconfined"] == true {
        site.require_authentication("container.linux_info.seccomp.unconfined")?;
        context["seccompProfile"] = json!({"type": "Unconfined"});
    }
    Ok(context)
}

/// Returns the user and group IDs, or `None` for those of the image.
fn account(site: &Site<'_>, process: &Process<'_>) -> Result<Option<(u32, u32)>, String> {
    let own = process.info["command"]["user"].as_str();
    let name = own.unwrap_or(site.framework.info["user"].text());
    let (user, group) = name.split_once(':').unwrap_or((name, name));
    let numeric = user.parse().ok().zip(group.parse().ok());
    match (name, own, process.image()) {
        _ if numeric.is_some() => Ok(numeric),
        ("nobody", ..) => Ok(Some((NOBODY, NOBODY))),
        (_, None, Some(_)) => Ok(None),
        ("root", ..) => Ok(Some((0, 0))),
        // The host's accounts mean nothing in a pod.
        (_, _, None) => Ok(Some((NOBODY, NOBODY))),
        _ => Err(format!("command.user: with an image, give {name:?} as a number, or as UID:GID")),
    }
}

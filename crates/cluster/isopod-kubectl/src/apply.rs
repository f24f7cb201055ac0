//! `apply`, with kubectl's annotation, so that either program can follow the other.

use anyhow::{Result, bail};
use http::Method;
use isopod_command::{Operands, boolean, text};
use isopod_kube_client::{Discovery, Object, Patch};
use isopod_kube_schema::{Field, Message, Shape, Type};
use serde_json::{Value, json};

use crate::session::{CONNECTION, Session};
use crate::{Action, Failures, manifests, say};

pub(crate) static APPLY: Action = Action {
    names: &["apply"],
    usage: "-f FILE",
    summary: "Create or update the objects in manifests",
    examples: &[("apply -f deploy/", "Apply all manifests in a directory")],
    flags: &[
        CONNECTION,
        manifests::FILES,
        &[
            text("dry-run", ' ', "With `server`, check the changes and store nothing"),
            text("field-manager", ' ', "Name under which the fields are owned"),
            boolean("force-conflicts", ' ', "With --server-side, take over fields that others own"),
            boolean("server-side", ' ', "Let the server merge"),
        ],
    ],
    operands: Operands::None,
    run: |(), flags| crate::run(flags, apply_all),
    ..Action::DEFAULT
};

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

async fn apply_all(mut session: Session) -> Result<()> {
    let (manifests, mut failures) = (session.manifests()?, Failures::default());
    if manifests.is_empty() {
        bail!("no objects passed to apply");
    }
    for manifest in manifests {
        // An earlier manifest may have defined the kind.
        if session.target_of(&manifest).is_err() {
            session.discovery = Discovery::fetch(&session.client).await?;
        }
        failures.note(apply(&session, manifest).await);
    }
    failures.finish()
}

async fn apply(session: &Session, mut manifest: Value) -> Result<()> {
    let (target, flags, client) = (session.target_of(&manifest)?, &session.flags, &session.client);
    let (dry_run, note) = match flags.get("dry-run") {
        None | Some("none") => ("", ""),
        Some("server") => ("&dryRun=All", " (server dry run)"),
        Some(other) => bail!("--dry-run={other} is not supported; use --dry-run=server"),
    };
    let default_manager =
        if flags.on("server-side") { "kubectl" } else { "kubectl-client-side-apply" };
    let manager = isopod_http::encode(flags.get("field-manager").unwrap_or(default_manager));
    let query = format!("?fieldManager={manager}&fieldValidation=Strict{dry_run}");
    if target.resource.namespaced {
        manifest["metadata"]["namespace"] = target.key.namespace.as_str().into();
    }
    if flags.on("server-side") {
        client
            .patch(
                &format!("{}{query}&force={}", target.path(), flags.on("force-conflicts")),
                Patch::Apply,
                &manifest,
            )
            .await?;
        return say(format!("{target} serverside-applied{note}"));
    }
    let mut annotations = match manifest["metadata"]["annotations"].take() {
        Value::Object(members) => members,
        Value::Null => Default::default(),
        _ => bail!("{target}: metadata.annotations is not a map"),
    };
    annotations.remove(LAST_APPLIED);
    manifest["metadata"]["annotations"] = annotations.into();
    manifest["metadata"]["annotations"][LAST_APPLIED] = format!("{manifest}\n").into();
    let Some(live) = client.find(&target.resource, &target.key).await? else {
        client
            .send(
                Method::POST,
                &format!("{}{query}", target.resource.collection_path(&target.key.namespace)),
                &manifest,
            )
            .await?;
        return say(format!("{target} created{note}"));
    };
    let last = live
        .annotation(LAST_APPLIED)
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default();
    let message = Message::of_kind(&target.resource.api_version, &target.resource.kind);
    add_removals(message, &last, &mut manifest);
    let patched = client
        .patch(
            &format!("{}{query}", target.path()),
            if message.is_some() { Patch::Strategic } else { Patch::Merge },
            &manifest,
        )
        .await?;
    say(format!("{target} {}{note}", if patched == live { "unchanged" } else { "configured" }))
}

/// Turns a manifest into a patch that also removes what only the last manifest had.
fn add_removals(message: Option<&Message>, last: &Value, patch: &mut Value) {
    let Some(members) = patch.as_object_mut() else { return };
    for (name, before) in last.as_object().into_iter().flatten() {
        let field = message.and_then(|message| message.field(name));
        let inner =
            field.filter(|field| field.shape != Shape::Map).and_then(|field| match field.element {
                Type::Message(id) => Some(id.get()),
                _ => None,
            });
        let has = |strategy| {
            field.is_some_and(|field: &Field| field.patch_strategies.contains(&strategy))
        };
        match (members.entry(name).or_insert(Value::Null), field.and_then(|field| field.merge_key))
        {
            (Value::Array(items), Some(key)) if has("merge") => {
                let order: Value = items.iter().map(|item| json!({key: item[key]})).collect();
                for old in before.items() {
                    match items.iter_mut().find(|item| item[key] == old[key]) {
                        Some(item) => add_removals(inner, old, item),
                        None => items.push(json!({key: old[key], "$patch": "delete"})),
                    }
                }
                members.insert(format!("$setElementOrder/{name}"), order);
            }
            (Value::Array(items), None) if has("merge") => {
                let removed =
                    before.items().iter().filter(|old| !items.contains(old)).cloned().collect();
                members.insert(format!("$deleteFromPrimitiveList/{name}"), removed);
            }
            (after, _) if !has("replace") => add_removals(inner, before, after),
            _ => {}
        }
    }
    // The server's default for `rollingUpdate` is invalid with another strategy.
    for name in ["strategy", "updateStrategy"].into_iter().filter(|_| message.is_some()) {
        if let Some(strategy) = members
            .get_mut(name)
            .filter(|own| matches!(own["type"].text(), "Recreate" | "OnDelete"))
        {
            strategy["rollingUpdate"] = strategy["rollingUpdate"].take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removes_only_what_the_last_manifest_had() {
        let last = json!({"metadata": {"labels": {"a": "1", "b": "2"}}, "spec": {"containers": [{"name": "x", "args": ["v"]}, {"name": "y"}]}});
        let mut patch =
            json!({"metadata": {"labels": {"a": "1"}}, "spec": {"containers": [{"name": "x"}]}});
        add_removals(Message::of_kind("v1", "Pod"), &last, &mut patch);
        assert_eq!(patch["metadata"], json!({"labels": {"a": "1", "b": null}}));
        assert_eq!(
            patch["spec"]["containers"],
            json!([{"name": "x", "args": null}, {"name": "y", "$patch": "delete"}])
        );
    }
}

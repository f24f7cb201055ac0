//! `apply`, with kubectl's annotation, so that either program can follow the other.

use anyhow::{Result, bail, ensure};
use http::Method;
use isopod_command::{Flag, Operands, boolean, text};
use isopod_kube_client::{Object, Patch};
use isopod_kube_schema::Message;
use serde_json::Value;

use crate::create::{DryRun, OUTCOME, report};
use crate::modify::ATTEMPTS;
use crate::printer::Printer;
use crate::session::{CONNECTION, Session, Target};
use crate::{Action, Failures, manifests, notice, three_way};

pub(crate) const MERGING: &[Flag] = &[
    text("field-manager", ' ', "Name under which the fields are owned"),
    boolean("force-conflicts", ' ', "With --server-side, take over fields that others own"),
    text("selector", 'l', "Label selector of the manifests to use"),
    boolean("server-side", ' ', "Let the server merge"),
];

pub(crate) static APPLY: Action = Action {
    names: &["apply"],
    usage: "-f FILE",
    summary: "Create or update the objects in manifests",
    examples: &[("apply -f deploy/", "Apply all manifests in a directory")],
    flags: &[CONNECTION, manifests::FILES, OUTCOME, MERGING],
    operands: Operands::None,
    run: |(), flags| crate::run(flags, apply_all),
    ..Action::DEFAULT
};

pub(crate) const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// An object before and after a manifest was applied.
pub(crate) struct Applied {
    pub(crate) target: Target,
    /// Null if the object was created, and after a server-side apply.
    pub(crate) before: Value,
    pub(crate) after: Value,
}

async fn apply_all(mut session: Session) -> Result<()> {
    let dry_run = DryRun::of(&session.flags)?;
    Printer::from_flags(&session.flags)?;
    let manifests = session.selected_manifests()?;
    ensure!(!manifests.is_empty(), "no objects passed to apply");

    let mut failures = Failures::default();
    for manifest in manifests {
        session.discover_kind(&manifest).await?;
        let applied = apply(&session, manifest, dry_run).await;
        failures.note(applied.and_then(|Applied { target, before, after }| {
            let outcome = match before {
                _ if session.flags.on("server-side") => "serverside-applied",
                Value::Null => "created",
                _ if before == after => "unchanged",
                _ => "configured",
            };
            report(&session.flags, target, after, outcome)
        }));
    }
    failures.finish()
}

/// Creates or updates the object of one manifest.
pub(crate) async fn apply(
    session: &Session,
    mut manifest: Value,
    dry_run: DryRun,
) -> Result<Applied> {
    let flags = &session.flags;
    let target = session.target_of(&manifest)?;
    if target.resource.namespaced {
        manifest["metadata"]["namespace"] = target.key.namespace.as_str().into();
    }

    let is_server_side = flags.on("server-side");
    let default_manager = if is_server_side { "kubectl" } else { "kubectl-client-side-apply" };
    let query = dry_run.query_as(flags.get("field-manager").unwrap_or(default_manager));
    if is_server_side {
        ensure!(
            dry_run != DryRun::Client,
            "--dry-run=client doesn't work with --server-side (did you mean --dry-run=server instead?)"
        );
        let path = format!("{}{query}&force={}", target.path(), flags.on("force-conflicts"));
        let after = session.client.patch(&path, Patch::Apply, &manifest).await?;
        return Ok(Applied { target, before: Value::Null, after });
    }
    ensure!(!flags.on("force-conflicts"), "--force-conflicts only works with --server-side");

    record_configuration(&mut manifest)?;
    let mut attempt = 1;
    loop {
        let before = session.client.find(&target.resource, &target.key).await?.unwrap_or_default();
        let merged = merge(&target, &manifest, &before);
        let result = match dry_run {
            DryRun::Client => Ok(merged),
            _ if before.is_null() => {
                let path = target.resource.collection_path(&target.key.namespace) + &query;
                session
                    .client
                    .send(Method::POST, &path, &crate::create::without_version(merged))
                    .await
            }
            _ if merged == before => Ok(merged),
            _ => {
                // The patch replaces lists whole, so it must not meet a newer object.
                let mut patch = three_way::difference(&before, &merged);
                let version = merged["metadata"]["resourceVersion"].clone();
                patch["metadata"]["resourceVersion"] = version;
                session.client.patch(&(target.path() + &query), Patch::Merge, &patch).await
            }
        };
        match result {
            Err(error) if error.is_conflict() && attempt < ATTEMPTS => attempt += 1,
            result => {
                if before.is_terminating() {
                    notice(format!("Warning: {target} is being deleted"));
                }
                return Ok(Applied { target, before, after: result? });
            }
        }
    }
}

/// Stores a manifest in its own annotation.
pub(crate) fn record_configuration(manifest: &mut Value) -> Result<()> {
    let mut annotations = match manifest["metadata"]["annotations"].take() {
        Value::Object(members) => members,
        Value::Null => Default::default(),
        _ => bail!("{}: metadata.annotations is not a map", manifest.name()),
    };
    annotations.remove(LAST_APPLIED);
    manifest["metadata"]["annotations"] = annotations.into();
    manifest["metadata"]["annotations"][LAST_APPLIED] = format!("{manifest}\n").into();
    Ok(())
}

fn last_applied(object: &Value) -> Value {
    let recorded = object.annotation(LAST_APPLIED);
    recorded.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

fn merge(target: &Target, manifest: &Value, live: &Value) -> Value {
    let message = Message::of_kind(&target.resource.api_version, &target.resource.kind);
    let last = last_applied(live);
    let mut merged = three_way::merge(message, &last, manifest, live);

    // Go's JSON escapes more characters, which is no change.
    if last == last_applied(manifest) {
        merged["metadata"]["annotations"][LAST_APPLIED] = live.annotation(LAST_APPLIED).into();
    }
    // An exported manifest may name the server's own fields, or have named them the last time.
    for name in ["creationTimestamp", "resourceVersion", "uid"] {
        if merged["metadata"][name].is_null() && !live["metadata"][name].is_null() {
            merged["metadata"][name] = live["metadata"][name].clone();
        }
    }
    merged
}

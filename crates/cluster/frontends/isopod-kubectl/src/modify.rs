//! `patch`, `label`, `annotate` and `taint`.

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Operands, Parsed, boolean, text};
use isopod_kube_client::{Object, Patch};
use isopod_kube_schema::Message;
use serde_json::{Value, json};

use crate::create::{DryRun, OUTCOME, report};
use crate::printer::Printer;
use crate::session::{CONNECTION, SELECTION, Session, Target};
use crate::{Action, Failures, manifests};

/// The attempts at a change that conflicts with other writers.
pub(crate) const ATTEMPTS: usize = 20;
const CHANGE_FLAGS: &[Flag] = &[
    boolean("all", ' ', "Change all objects of the type"),
    boolean("overwrite", ' ', "Replace a value that exists"),
];

pub(crate) static COMMANDS: &[&Action] = &[&PATCH, &LABEL, &ANNOTATE, &TAINT];

static PATCH: Action = Action {
    names: &["patch"],
    usage: "TYPE NAME -p PATCH\nTYPE/NAME --patch-file FILE",
    summary: "Change fields of objects",
    examples: &[(
        "patch deployment/web -p '{spec: {replicas: 2}}'",
        "Merge JSON or YAML into an object",
    )],
    flags: &[
        CONNECTION,
        OUTCOME,
        manifests::FILES,
        &[
            text("patch", 'p', "Patch, in JSON or YAML"),
            text("patch-file", ' ', "File with the patch"),
            text("subresource", ' ', "Subresource to patch, such as status or scale"),
            text("type", ' ', "Kind of patch: strategic, merge or json").default("strategic"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, patch),
    ..Action::DEFAULT
};

static LABEL: Action = Action {
    names: &["label"],
    usage: "TYPE NAME... KEY=VALUE|KEY-...",
    summary: "Set or remove labels",
    examples: &[("label node a zone=east", "Label a node")],
    flags: &[CONNECTION, SELECTION, OUTCOME, CHANGE_FLAGS, manifests::FILES],
    operands: Operands::AtLeast(1),
    run: |(), flags| crate::run(flags, async |session| set_pairs(session, "label", labels).await),
    ..Action::DEFAULT
};

static ANNOTATE: Action = Action {
    names: &["annotate"],
    summary: "Set or remove annotations",
    examples: &[],
    run: |(), flags| {
        crate::run(flags, async |session| set_pairs(session, "annotate", annotations).await)
    },
    ..LABEL
};

static TAINT: Action = Action {
    names: &["taint"],
    usage: "node NAME... KEY[=VALUE]:EFFECT|KEY[:EFFECT]-...",
    summary: "Set or remove the taints of nodes",
    examples: &[("taint node a gpu=true:NoSchedule", "Keep pods without a toleration off a node")],
    run: |(), flags| crate::run(flags, async |session| set_pairs(session, "taint", taints).await),
    ..LABEL
};

async fn patch(session: Session) -> Result<()> {
    session.require_names()?;
    let flags = &session.flags;
    let text = match (flags.get("patch"), flags.get("patch-file")) {
        (Some(text), None) => text.to_owned(),
        (None, Some(path)) => {
            isopod_base::text::read(path).with_context(|| format!("cannot read {path}"))?
        }
        _ => bail!("must specify --patch or --patch-file containing the contents of the patch"),
    };
    let body = manifests::parse_one(&text).context("unable to parse the patch")?;
    let format = match flags.get("type").unwrap_or("strategic") {
        "strategic" => Patch::Strategic,
        "merge" => Patch::Merge,
        "json" => Patch::Json,
        other => bail!("--type must be one of [json merge strategic], not {other:?}"),
    };
    DryRun::of(flags)?;
    Printer::from_flags(flags)?;
    for target in session.targets()? {
        let path = target.path()
            + &flags.get("subresource").map(|name| format!("/{name}")).unwrap_or_default();
        let before = session.client.send(http::Method::GET, &path, &Value::Null).await?;
        let after = send_patch(&session, &path, "patch", &before, (format, &body)).await?;
        let outcome = if before == after { "patched (no change)" } else { "patched" };
        report(flags, target, after, outcome)?;
    }
    Ok(())
}

/// Patches an object on the server, or for a client's dry run a copy of it.
async fn send_patch(
    session: &Session,
    path: &str,
    verb: &str,
    object: &Value,
    (format, patch): (Patch, &Value),
) -> Result<Value> {
    let dry_run = DryRun::of(&session.flags)?;
    if dry_run != DryRun::Client {
        return Ok(session
            .client
            .patch(&format!("{path}{}", dry_run.query(verb)), format, patch)
            .await?);
    }

    let mut copy = object.clone();
    match format {
        Patch::Json => isopod_kube_patch::json_patch(&mut copy, patch.clone())?,
        Patch::Strategic => {
            let message = Message::of_kind(object["apiVersion"].text(), object["kind"].text());
            let message =
                message.context("only built-in kinds take a strategic patch; try --type merge")?;
            isopod_kube_patch::strategic_patch(message, &mut copy, patch.clone())?;
        }
        _ => isopod_kube_patch::merge_patch(&mut copy, patch)?,
    }
    Ok(copy)
}

/// An object's merge patch, and the word for the outcome.
type Edit = (Value, &'static str);

/// Removes the operands from the first `KEY=VALUE`, `KEY:EFFECT` or `KEY-` on, and returns them.
pub(crate) fn split_changes(flags: &mut Parsed) -> Vec<String> {
    // The names of roles have colons too.
    let is_taint = |it: &str| {
        ["NoSchedule", "NoExecute"].iter().any(|end| it.contains(':') && it.ends_with(end))
    };
    let is_change = |it: &String| it.contains('=') || it.ends_with('-') || is_taint(it);
    let first = flags.operands.iter().position(is_change).unwrap_or(flags.operands.len());
    flags.operands.split_off(first)
}

async fn set_pairs(
    mut session: Session,
    verb: &str,
    edit: fn(&Value, &[String], bool) -> Result<Edit>,
) -> Result<()> {
    let changes = split_changes(&mut session.flags);
    ensure!(!changes.is_empty(), "at least one change is required");
    change(&session, verb, &|object| edit(object, &changes, session.flags.on("overwrite"))).await
}

/// Patches each object that the operands name, and starts again after a conflict.
pub(crate) async fn change(
    session: &Session,
    verb: &str,
    edit: &dyn Fn(&Value) -> Result<Edit>,
) -> Result<()> {
    session.require_names()?;
    Printer::from_flags(&session.flags)?;
    let is_conflict = |error: &anyhow::Error| {
        error.downcast_ref().is_some_and(isopod_kube_client::Error::is_conflict)
    };
    let one = async |target: Target, mut object: Value| {
        for attempt in 1.. {
            let (mut patch, outcome) = edit(&object)?;
            patch["metadata"]["resourceVersion"] = object["metadata"]["resourceVersion"].clone();
            match send_patch(session, &target.path(), verb, &object, (Patch::Merge, &patch)).await {
                Err(error) if is_conflict(&error) && attempt < ATTEMPTS => {
                    object = session.client.get(&target.resource, &target.key).await?;
                }
                result => return report(&session.flags, target, result?, outcome),
            }
        }
        Ok(())
    };

    let mut failures = Failures::default();
    for (target, object) in session.objects().await? {
        failures.note(one(target, object).await);
    }
    failures.finish()
}

fn pairs(field: &str, object: &Value, changes: &[String], overwrites: bool) -> Result<Value> {
    let mut patch = json!({});
    for change in changes {
        let (key, value) = match (change.split_once('='), change.strip_suffix('-')) {
            (Some((key, value)), _) => (key, json!(value)),
            (None, Some(key)) => (key, Value::Null),
            _ => bail!("invalid change {change:?}: expected KEY=VALUE or KEY-"),
        };
        let old = &object["metadata"][field][key];
        ensure!(
            overwrites || old.is_null() || value.is_null() || *old == value,
            "'{key}' already has a value ({}), and --overwrite is false",
            old.text()
        );
        if *old != value {
            patch["metadata"][field][key] = value;
        }
    }
    Ok(patch)
}

fn labels(object: &Value, changes: &[String], overwrites: bool) -> Result<Edit> {
    let patch = pairs("labels", object, changes, overwrites)?;
    let outcome = match patch["metadata"]["labels"].as_object() {
        None => "not labeled",
        Some(changed) if changed.values().all(Value::is_null) => "unlabeled",
        Some(_) => "labeled",
    };
    Ok((patch, outcome))
}

fn annotations(object: &Value, changes: &[String], overwrites: bool) -> Result<Edit> {
    Ok((pairs("annotations", object, changes, overwrites)?, "annotated"))
}

fn taints(node: &Value, changes: &[String], overwrites: bool) -> Result<Edit> {
    ensure!(node["kind"] == "Node", "only nodes have taints");
    let (mut taints, mut outcome) = (node["spec"]["taints"].items().to_vec(), "untainted");
    for change in changes {
        let spec = change.strip_suffix('-').unwrap_or(change);
        let (pair, effect) = spec.split_once(':').unwrap_or((spec, ""));
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let count = taints.len();
        taints.retain(|it| it["key"] != key || !effect.is_empty() && it["effect"] != effect);
        let existed = taints.len() < count;
        if change.ends_with('-') {
            ensure!(existed, "taint {spec:?} not found");
            continue;
        }
        ensure!(!effect.is_empty(), "invalid taint spec: {change}, expected KEY[=VALUE]:EFFECT");
        ensure!(
            overwrites || !existed,
            "node {} already has {key} taint(s) with same effect(s) and --overwrite is false",
            node.name()
        );
        taints.insert(0, json!({"key": key, "value": value, "effect": effect}));
        outcome = if overwrites { "modified" } else { "tainted" };
    }
    Ok((json!({"spec": {"taints": taints}}), outcome))
}

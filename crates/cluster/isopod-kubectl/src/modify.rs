//! `patch`, `label`, `annotate`, `taint` and `set image`.

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Operands, boolean, text};
use isopod_kube_client::{Object, Patch};
use serde_json::{Value, json};

use crate::create::{DryRun, OUTCOME, report};
use crate::printer::Printer;
use crate::session::{CONNECTION, SELECTION, Session, Target};
use crate::{Action, Failures, manifests};

/// The attempts at a change that conflicts with other writers.
const ATTEMPTS: usize = 5;
const CHANGE_FLAGS: &[Flag] = &[
    boolean("all", ' ', "Change all objects of the type"),
    boolean("overwrite", ' ', "Replace a value that exists"),
];

pub(crate) static COMMANDS: &[&Action] = &[&PATCH, &LABEL, &ANNOTATE, &TAINT, &SET_IMAGE];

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
    run: |(), flags| crate::run(flags, async |session| change(session, "label", labels).await),
    ..Action::DEFAULT
};

static ANNOTATE: Action = Action {
    names: &["annotate"],
    summary: "Set or remove annotations",
    examples: &[],
    run: |(), flags| {
        crate::run(flags, async |session| change(session, "annotate", annotations).await)
    },
    ..LABEL
};

static TAINT: Action = Action {
    names: &["taint"],
    usage: "node NAME... KEY[=VALUE]:EFFECT|KEY[:EFFECT]-...",
    summary: "Set or remove the taints of nodes",
    examples: &[("taint node a gpu=true:NoSchedule", "Keep pods without a toleration off a node")],
    run: |(), flags| crate::run(flags, async |session| change(session, "taint", taints).await),
    ..LABEL
};

static SET_IMAGE: Action = Action {
    names: &["set image"],
    usage: "TYPE/NAME... CONTAINER=IMAGE...",
    summary: "Set the images of containers; * names all",
    examples: &[("set image deployment/web web=nginx:1.29", "Roll out another image")],
    run: |(), flags| crate::run(flags, async |session| change(session, "set", images).await),
    ..LABEL
};

async fn patch(session: Session) -> Result<()> {
    session.require_names()?;
    let flags = &session.flags;
    let text = match (flags.get("patch"), flags.get("patch-file")) {
        (Some(text), None) => text.to_owned(),
        (None, Some(path)) => {
            std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?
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
    let query = DryRun::of(flags)?.query("patch");
    Printer::from_flags(flags)?;
    for target in session.targets()? {
        let path = target.path()
            + &flags.get("subresource").map(|name| format!("/{name}")).unwrap_or_default();
        let before = session.client.send(http::Method::GET, &path, &Value::Null).await?;
        let after = session.client.patch(&format!("{path}{query}"), format, &body).await?;
        let outcome = if before == after { "patched (no change)" } else { "patched" };
        report(flags, target, after, outcome)?;
    }
    Ok(())
}

/// Returns an object's merge patch for some operands, and the word for the outcome.
type Edit = fn(&Value, &[String], bool) -> Result<(Value, &'static str)>;

/// Splits the changes off the operands, and applies them to each object.
async fn change(mut session: Session, verb: &str, edit: Edit) -> Result<()> {
    let is_change =
        |it: &String| it.contains('=') || it.ends_with('-') || verb == "taint" && it.contains(':');
    let first = session
        .flags
        .operands
        .iter()
        .position(is_change)
        .context("at least one change is required")?;
    let changes = session.flags.operands.split_off(first);
    session.require_names()?;
    let (query, mut failures) = (DryRun::of(&session.flags)?.query(verb), Failures::default());
    Printer::from_flags(&session.flags)?;
    let one = async |target: Target, mut object: Value| {
        for attempt in 1.. {
            let (mut patch, outcome) = edit(&object, &changes, session.flags.on("overwrite"))?;
            patch["metadata"]["resourceVersion"] = object["metadata"]["resourceVersion"].clone();
            match session.client.patch(&(target.path() + &query), Patch::Merge, &patch).await {
                Err(error) if error.is_conflict() && attempt < ATTEMPTS => {
                    object = session.client.get(&target.resource, &target.key).await?;
                }
                result => return report(&session.flags, target, result?, outcome),
            }
        }
        Ok(())
    };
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

fn labels(object: &Value, changes: &[String], overwrites: bool) -> Result<(Value, &'static str)> {
    let patch = pairs("labels", object, changes, overwrites)?;
    let outcome = match patch["metadata"]["labels"].as_object() {
        None => "not labeled",
        Some(changed) if changed.values().all(Value::is_null) => "unlabeled",
        Some(_) => "labeled",
    };
    Ok((patch, outcome))
}

fn annotations(
    object: &Value,
    changes: &[String],
    overwrites: bool,
) -> Result<(Value, &'static str)> {
    Ok((pairs("annotations", object, changes, overwrites)?, "annotated"))
}

fn taints(node: &Value, changes: &[String], overwrites: bool) -> Result<(Value, &'static str)> {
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

fn images(object: &Value, changes: &[String], _: bool) -> Result<(Value, &'static str)> {
    let path: &[&str] = match object["kind"].text() {
        "Pod" => &["spec"],
        "CronJob" => &["spec", "jobTemplate", "spec", "template", "spec"],
        _ => &["spec", "template", "spec"],
    };
    let spec = path.iter().fold(object, |value, name| &value[name]);
    let mut lists =
        json!({"containers": spec["containers"], "initContainers": spec["initContainers"]});
    for change in changes {
        let (name, image) = change.split_once('=').context("expected CONTAINER=IMAGE")?;
        let all = lists
            .as_object_mut()
            .into_iter()
            .flat_map(|it| it.values_mut())
            .filter_map(Value::as_array_mut);
        let named = Vec::from_iter(all.flatten().filter(|it| name == "*" || it["name"] == name));
        ensure!(!named.is_empty(), "unable to find container named {name:?}");
        named.into_iter().for_each(|container| container["image"] = image.into());
    }
    Ok((path.iter().rev().fold(lists, |inner, name| json!({*name: inner})), "image updated"))
}

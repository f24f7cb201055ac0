//! `isopod cluster undo`: reverts one change, through the ordinary API.

mod volumes;

use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use http::Method;
use isopod_command::output::{sanitize, stdout};
use isopod_command::{Operands, Parsed, boolean, typed};
use serde_json::{Value, json};

use crate::Action;
use crate::client::{self, Client};
use crate::diff::{Difference, LAST_APPLIED, differences};
use crate::history::{self, Change};

const SEARCHED_CHANGES: usize = 999;
/// How often a reverted object is submitted while controllers write to it.
const ATTEMPTS_MAX: u32 = 5;

pub(crate) static COMMAND: Action = Action {
    names: &["undo"],
    usage: "[OPTIONS] KIND/NAME",
    summary: "Revert one change to an object, even its deletion",
    details: "Without --revision it reverts the newest update or deletion, and skips changes to the status. \
        Later changes to other fields stay. Reverting a creation deletes the object, and needs --revision.",
    examples: &[
        ("undo configmap/settings", "Revert the last change"),
        ("undo deployment/web --revision 412", "Revert an earlier one"),
    ],
    flags: &[
        client::FLAGS,
        &[
            boolean("dry-run", ' ', "Check the request without storing it"),
            typed("revision", ' ', "uint", "Revision of the change, as history shows it"),
        ],
    ],
    operands: Operands::Between(1, 2),
    run: |(), flags| run(&flags),
    ..Action::DEFAULT
};

fn run(flags: &Parsed) -> Result<()> {
    let client = Client::from_flags(flags)?;
    let target = client.target(&flags.operands)?;
    let changes = history::fetch(&client, &target, SEARCHED_CHANGES)?;
    let index = select(&changes, flags.int("revision"))?;
    let (change, dry_run) = (&changes[index], flags.on("dry-run"));
    let (query, note) = if dry_run { ("?dryRun=All", " (dry run)") } else { ("", "") };
    let before =
        change.before.as_ref().context("the version before that change is no longer kept")?;
    let outcome = if change.after.is_null() {
        let mut object = recreated(&changes[..=index])?;
        volumes::prepare(&client, &mut object, query)?;
        client.send(Method::POST, &format!("{}{query}", target.collection), &object)?;
        if object["kind"] == "Namespace" { "restored without its objects" } else { "restored" }
    } else if before.is_null() {
        let options = json!({"preconditions": {"uid": change.after["metadata"]["uid"]}, "propagationPolicy": "Background"});
        client.send(Method::DELETE, &format!("{}{query}", target.path), &options)?;
        "deleted"
    } else {
        revert(&client, &target.path, query, before, &change.after)?;
        "reverted"
    };
    Ok(writeln!(
        stdout(),
        "{} {outcome}: undid revision {} by {}{note}",
        target.label,
        change.revision,
        sanitize(&change.user)
    )?)
}

fn select(changes: &[Change], revision: Option<i64>) -> Result<usize> {
    if let Some(revision) = revision {
        let found = changes.iter().position(|change| change.revision == revision);
        return found.with_context(|| {
            format!(
                "revision {revision} is not in the object's history; see `isopod cluster history`"
            )
        });
    }
    let is_significant = |change: &Change| {
        change.before.as_ref().is_none_or(|before| !revertible(before, &change.after).is_empty())
    };
    let index = changes.iter().rposition(is_significant).context("there is no change to revert")?;
    if changes[index].before == Some(Value::Null) {
        bail!(
            "the last change created the object; to delete it, pass --revision {}",
            changes[index].revision
        );
    }
    Ok(index)
}

/// Returns the differences that an update can revert. Controllers own the status.
fn revertible(before: &Value, after: &Value) -> Vec<Difference> {
    let mut all = differences(before, after);
    all.retain(|d| {
        !d.is_below(&["status"])
            && !d.is_below(&["metadata", "annotations", "deployment.kubernetes.io/revision"])
    });
    all
}

/// Reverts an update, and starts again after a conflict.
fn revert(client: &Client, path: &str, query: &str, before: &Value, after: &Value) -> Result<()> {
    let is_conflict = |error: &anyhow::Error| {
        error.downcast_ref().is_some_and(isopod_kube_client::Error::is_conflict)
    };
    let mut attempt = 1;
    loop {
        let object = reverted(before, after, client.get(path)?)?;
        match client.send(Method::PUT, &format!("{path}{query}"), &object) {
            Err(error) if is_conflict(&error) && attempt < ATTEMPTS_MAX => attempt += 1,
            result => return result.map(drop),
        }
    }
}

fn reverted(before: &Value, after: &Value, mut current: Value) -> Result<Value> {
    let is_deleted = !current["metadata"]["deletionTimestamp"].is_null();
    ensure!(!is_deleted, "the object is being deleted; undo the deletion once it is gone");
    let mut all = revertible(before, after);
    ensure!(!all.is_empty(), "that change touched only the status, which controllers own");
    // kubectl's annotation differs after every later apply, which is no conflict.
    all.retain(|d| {
        !d.is_below(&["metadata", "annotations", LAST_APPLIED]) || d.is_intact(after, &current)
    });
    let changed: Vec<_> = all
        .iter()
        .filter(|difference| !difference.is_intact(after, &current))
        .map(Difference::field)
        .collect();
    ensure!(
        changed.is_empty(),
        "a later change also set {}; undo that one first",
        changed.join(", ")
    );
    all.iter().for_each(|difference| difference.revert(before, &mut current));
    Ok(current)
}

/// Returns the object as it was before the deletion that ends `changes` began.
fn recreated(changes: &[Change]) -> Result<Value> {
    let versions = changes
        .iter()
        .rev()
        .map_while(|change| change.before.as_ref().filter(|before| !before.is_null()));
    let intact =
        versions.clone().find(|version| version["metadata"]["deletionTimestamp"].is_null());
    let mut object = intact
        .or(versions.last())
        .cloned()
        .context("the version before the deletion is no longer kept")?;
    if let Some(metadata) = object["metadata"].as_object_mut() {
        metadata
            .retain(|name, _| !["uid", "resourceVersion", "generation"].contains(&name.as_str()));
    }
    isopod_kube_client::unmerge_label_keys(&mut object);
    Ok(object)
}

//! `edit`: changes an object in the user's editor.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_command::Operands;
use isopod_kube_client::{Object, Patch};
use serde_json::Value;

use crate::session::{CONNECTION, SELECTION, Session, Target};
use crate::three_way::difference;
use crate::{Action, get, manifests, notice, say};

/// How often an edit is submitted while controllers write to the object.
const ATTEMPTS_MAX: u32 = 5;

pub(crate) static EDIT: Action = Action {
    names: &["edit"],
    usage: "TYPE NAME...\nTYPE/NAME...",
    summary: "Change objects in an editor",
    details: "The editor is $KUBE_EDITOR, $EDITOR or vi. If the change is refused, the edited file is kept.",
    flags: &[CONNECTION, SELECTION, manifests::FILES],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, edit),
    ..Action::DEFAULT
};

async fn edit(session: Session) -> Result<()> {
    for (target, mut object) in session.objects().await? {
        object["metadata"].as_object_mut().map(|metadata| metadata.remove("managedFields"));
        let file = tempfile::Builder::new().prefix("kubectl-edit-").suffix(".yaml").tempfile()?;
        std::fs::write(file.path(), get::encode(&object, "yaml")? + "\n")?;
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let editor = variable("KUBE_EDITOR").or_else(|| variable("EDITOR")).unwrap_or("vi".into());
        let status = Command::new("sh")
            .args(["-c", &format!("{editor} \"$1\""), "sh"])
            .arg(file.path())
            .status()?;
        ensure!(status.success(), "there was a problem with the editor {editor:?}");
        if let Err(error) = submit(&session, &target, &object, file.path()).await {
            notice(format!("A copy of your changes has been stored to {:?}", file.keep()?.1));
            return Err(error);
        }
    }
    Ok(())
}

async fn submit(session: &Session, target: &Target, original: &Value, file: &Path) -> Result<()> {
    let edited = manifests::parse_one(&isopod_base::text::read(file)?)
        .context("the edited file is invalid")?;
    if edited.is_null() || edited == *original {
        notice("Edit cancelled, no changes made.");
        return Ok(());
    }
    let is_same = edited.key() == original.key()
        && ["apiVersion", "kind"].iter().all(|it| edited[it] == original[it]);
    ensure!(is_same, "at least one of apiVersion, kind and name was changed");

    let patch = difference(original, &edited);
    let path = target.path() + "?fieldManager=kubectl-edit&fieldValidation=Strict";
    for attempt in 1..=ATTEMPTS_MAX {
        // A controller's writes meanwhile are kept, but a change to an edited field is a conflict.
        let live = session.client.get(&target.resource, &target.key).await?;
        ensure!(
            !overlaps(&patch, &difference(original, &live)),
            "{target} was changed in the same fields meanwhile"
        );

        let mut patch = patch.clone();
        patch["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
        match session.client.patch(&path, Patch::Merge, &patch).await {
            Ok(_) => break,
            Err(error) if error.is_conflict() && attempt < ATTEMPTS_MAX => {}
            Err(error) => return Err(error.into()),
        }
    }
    say(format!("{target} edited"))
}

/// Returns whether two merge patches give one field different values.
fn overlaps(first: &Value, second: &Value) -> bool {
    match (first.as_object(), second.as_object()) {
        (Some(own), Some(other)) => {
            own.iter().any(|(name, it)| other.get(name).is_some_and(|that| overlaps(it, that)))
        }
        _ => first != second,
    }
}

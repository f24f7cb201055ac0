//! `diff`: what `apply` would change, by the server's dry run and the machine's `diff`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use isopod_command::boolean;
use serde_json::Value;

use crate::apply::{LAST_APPLIED, MERGING, apply};
use crate::create::DryRun;
use crate::session::{CONNECTION, Session};
use crate::{Action, Silent, get, manifests};

pub(crate) static DIFF: Action = Action {
    names: &["diff"],
    usage: "-f FILE",
    summary: "Show what applying manifests would change",
    details: "The program is $KUBECTL_EXTERNAL_DIFF or `diff -u -N`. The exit code is 0 without \
        differences, 1 with some, and 2 after an error.",
    flags: &[
        CONNECTION,
        manifests::FILES,
        MERGING,
        &[boolean("show-managed-fields", ' ', "Compare metadata.managedFields too")],
    ],
    run: |(), flags| match crate::run(flags, diff) {
        Err(error) if !error.is::<Silent>() => {
            crate::report(&error);
            Err(Silent(2).into())
        }
        result => result,
    },
    ..Action::DEFAULT
};

async fn diff(session: Session) -> Result<()> {
    let manifests = session.selected_manifests()?;
    anyhow::ensure!(!manifests.is_empty(), "no objects passed to diff");
    let live_directory = tempfile::Builder::new().prefix("LIVE-").tempdir()?;
    let merged_directory = tempfile::Builder::new().prefix("MERGED-").tempdir()?;

    for manifest in manifests {
        let target = session.target_of(&manifest)?;
        let live = session.client.find(&target.resource, &target.key).await?;
        let applied = apply(&session, manifest, DryRun::Server).await?;

        let mut live =
            if applied.before.is_null() { live.unwrap_or_default() } else { applied.before };
        let mut merged = applied.after;
        if target.resource.kind == "Secret" {
            mask(&mut live, &mut merged);
        }

        let resource = &target.resource;
        let name =
            [&*resource.api_version, &resource.kind, &target.key.namespace, &target.key.name];
        let name = name.join(".").replace('/', ".");
        let shows_managers = session.flags.on("show-managed-fields");
        write(&live_directory.path().join(&name), live, shows_managers)?;
        write(&merged_directory.path().join(&name), merged, shows_managers)?;
    }
    compare(live_directory.path(), merged_directory.path())
}

/// Hides a Secret's values, but not whether they differ.
fn mask(live: &mut Value, merged: &mut Value) {
    let live_data = live["data"].clone();
    let merged_data = merged["data"].clone();
    for (object, other, changed) in
        [(live, merged_data, "*** (before)"), (merged, live_data, "*** (after)")]
    {
        let Some(data) = object.get_mut("data").and_then(Value::as_object_mut) else { continue };
        for (key, value) in data {
            let differs = other.get(key).is_some_and(|other| other != value);
            *value = if differs { changed } else { "***" }.into();
        }
    }
}

fn write(path: &Path, mut object: Value, shows_managers: bool) -> Result<()> {
    let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) else {
        return Ok(());
    };
    if !shows_managers {
        metadata.remove("managedFields");
    }
    // The annotation repeats every change, and a Secret's values.
    if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
        annotations.remove(LAST_APPLIED);
        if annotations.is_empty() {
            metadata.remove("annotations");
        }
    }
    Ok(std::fs::write(path, get::encode(&object, "yaml")? + "\n")?)
}

fn compare(live: &Path, merged: &Path) -> Result<()> {
    let own = std::env::var("KUBECTL_EXTERNAL_DIFF").ok().filter(|line| !line.trim().is_empty());
    let mut words = own.as_deref().unwrap_or("diff -u -N").split_whitespace();
    let program = words.next().unwrap_or_default();

    let status = Command::new(program).args(words).args([live, merged]).status();
    let status =
        status.with_context(|| format!("cannot run {program}; set KUBECTL_EXTERNAL_DIFF"))?;
    if status.success() { Ok(()) } else { Err(Silent(status.code().unwrap_or(2)).into()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_secret_shows_only_which_values_change() {
        let mut live = json!({"data": {"same": "a", "changed": "b", "gone": "c"}});
        let mut merged = json!({"data": {"same": "a", "changed": "d"}});
        mask(&mut live, &mut merged);
        assert_eq!(live["data"], json!({"same": "***", "changed": "*** (before)", "gone": "***"}));
        assert_eq!(merged["data"], json!({"same": "***", "changed": "*** (after)"}));
    }
}

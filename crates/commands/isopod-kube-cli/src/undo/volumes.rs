//! Undoing the deletion of a claim or a volume, which works only while the data exists.

use anyhow::{Context, Result, bail, ensure};
use http::Method;
use isopod_kube_client::{Key, Object, Resource};
use serde_json::Value;

use crate::client::Client;

/// The annotations by which the volume controller knows that a claim has been bound.
const BINDING: [&str; 2] =
    ["pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller"];

/// Makes sure that a deleted object gets its data back when it is created again, or fails.
/// `query` is that of the requests.
pub(super) fn prepare(client: &Client, object: &mut Value, query: &str) -> Result<()> {
    match object["kind"].text() {
        "PersistentVolumeClaim" if !object["spec"]["volumeName"].text().is_empty() => {
            reserve_volume(client, object, query)
        }
        "PersistentVolume" if object["status"]["phase"] == "Released" && is_reclaimed(object) => {
            bail!("the volume's data was deleted with it; restore that from a backup")
        }
        _ => Ok(()),
    }
}

fn is_reclaimed(volume: &Value) -> bool {
    volume["spec"]["persistentVolumeReclaimPolicy"] != "Retain"
}

/// Reserves a claim's retained volume for the next claim of that name.
fn reserve_volume(client: &Client, claim: &mut Value, query: &str) -> Result<()> {
    let name = claim["spec"]["volumeName"].text().to_owned();
    let key = Key::new("", &name);
    let volume = client.find(&Resource::PERSISTENT_VOLUMES, &key);
    let volume = volume.with_context(|| format!("cannot read the claim's volume {name}"))?;
    let mut volume =
        volume.filter(|it| !it.is_terminating() && !is_reclaimed(it)).with_context(|| {
            format!(
                "the claim's volume {name} is deleted with its data, so the claim cannot come back; \
                 create a new one, and restore the data from a backup"
            )
        })?;

    // A claim of this name that exists again keeps its binding.
    let successor = client.find(&Resource::PERSISTENT_VOLUME_CLAIMS, &claim.key())?;
    ensure!(successor.is_none(), "a claim of this name exists again");
    if let Some(reference) = volume["spec"]["claimRef"].as_object_mut() {
        let is_own = reference.get("name").is_some_and(|it| *it == claim.name())
            && reference.get("namespace").is_some_and(|it| *it == claim.namespace());
        ensure!(is_own, "the claim's volume {name} now belongs to another claim");

        reference.remove("uid");
        reference.remove("resourceVersion");
        let path = Resource::PERSISTENT_VOLUMES.path(&key);
        client.send(Method::PUT, &format!("{path}{query}"), &volume)?;
    }

    if let Some(annotations) = claim["metadata"]["annotations"].as_object_mut() {
        annotations.retain(|key, _| !BINDING.contains(&key.as_str()));
    }
    Ok(())
}

//! Tells the cluster whether this machine can hold a copy.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use isopod_base::chain;
use isopod_kube_client::{Client, Key, Object, Patch, Resource};
use serde_json::json;

use crate::program::{is_installed, run};
use crate::{Result, SUPPORT_ANNOTATION};

const INTERVAL: Duration = Duration::from_secs(10);

/// Keeps a Node's annotation current. `client` is the node agent's.
pub async fn announce(client: Client, node: String) -> Infallible {
    let key = Key::new("", &node);
    let mut may_be_annotated = true;
    loop {
        // Without drbd-utils, requests stop once the Node is known to have no annotation. With them,
        // the check repeats, since the Node may be deleted and created again.
        // `spawn_blocking` fails only at shutdown or after a panic, which has printed its message.
        if (may_be_annotated || is_installed("drbdsetup"))
            && let Ok(support) = tokio::task::spawn_blocking(examine).await
        {
            match annotate(&client, &key, support).await {
                Ok(()) => may_be_annotated = support.is_some(),
                Err(error) => tracing::debug!("cannot announce DRBD: {}", chain(&error)),
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the annotation's value: `ready`, what the machine lacks, or `None` without drbd-utils.
/// No kernel module is loaded for the check.
fn examine() -> Option<&'static str> {
    if !is_installed("drbdsetup") || !is_installed("drbdmeta") {
        return None;
    }
    // If /proc cannot be inspected, the dry run of modprobe decides.
    let is_loaded = Path::new("/proc/drbd").exists();
    if !is_loaded && let Err(error) = run("modprobe", &["-n", "drbd"]) {
        tracing::debug!("the DRBD module is not available: {}", chain(&error));
        return Some("the kernel module drbd");
    }
    if let Err(error) = crate::node::check_module() {
        tracing::debug!("the loaded DRBD module is not usable: {}", chain(&error));
        return Some("a DRBD 8.4 that nothing else uses");
    }
    if !is_installed("mke2fs") || !is_installed("e2fsck") {
        return Some("the package e2fsprogs");
    }
    Some("ready")
}

async fn annotate(client: &Client, key: &Key, support: Option<&str>) -> Result<()> {
    let node = client.get(&Resource::NODES, key).await?;
    if node.annotation(SUPPORT_ANNOTATION) != support {
        let patch = json!({"metadata": {"annotations": {SUPPORT_ANNOTATION: support}}});
        client.patch(&Resource::NODES.path(key), Patch::Merge, &patch).await?;
    }
    Ok(())
}

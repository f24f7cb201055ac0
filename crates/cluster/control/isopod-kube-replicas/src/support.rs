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
        // A machine without drbd-utils asks once. Another goes on, since its Node may be made again.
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

/// Returns the annotation's value. It loads no module.
fn examine() -> Option<&'static str> {
    if !is_installed("drbdsetup") || !is_installed("drbdmeta") {
        return None;
    }
    if !Path::new("/proc/drbd").exists() && run("modprobe", &["-n", "drbd"]).is_err() {
        return Some("the kernel module drbd");
    }
    if crate::node::check_module().is_err() {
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

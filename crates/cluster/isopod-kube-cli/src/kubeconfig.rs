//! Writes kubeconfigs.

use std::path::Path;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_certificates::Issued;
use serde_json::json;

/// The file name in the data directory.
pub(crate) const FILE_NAME: &str = "kubeconfig";

pub(crate) fn write(path: &Path, mode: u32, server: &str, ca: &str, admin: &Issued) -> Result<()> {
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "default",
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
        "clusters": [{"name": "default", "cluster": {"server": server, "certificate-authority-data": STANDARD.encode(ca)}}],
        "users": [{"name": "default", "user": {
            "client-certificate-data": STANDARD.encode(&admin.certificate), "client-key-data": STANDARD.encode(&admin.key)}}],
    });
    let path = std::path::absolute(path)?;
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
    }
    Ok(isopod_base::files::replace_volatile(
        &path,
        isopod_yaml::to_string(&config)?.as_bytes(),
        mode,
    )?)
}

//! Writes kubeconfigs. They list all servers in an extension, which isopod's own client follows.

use std::path::Path;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_certificates::Issued;
use isopod_kube_client::SERVERS_EXTENSION;
use isopod_kube_join::ca::Trust;
use serde_json::{Value, json};

/// The file name in the data directory.
pub(crate) const FILE_NAME: &str = isopod_kube_join::state::KUBECONFIG_FILE;

/// The way to a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    pub(crate) url: &'a str,
    /// The servers to fail over to.
    pub(crate) servers: &'a [String],
    pub(crate) trust: &'a Trust,
}

impl Access<'_> {
    /// Writes a kubeconfig for people.
    pub(crate) fn write(&self, path: &Path, mode: u32, user: &Issued) -> Result<()> {
        write(path, mode, self.cluster(), user)
    }

    /// Writes a kubeconfig for a child process, which tries the servers in the order of the list.
    pub(crate) fn write_internal(&self, path: &Path, user: &Issued) -> Result<()> {
        let mut cluster = self.cluster();
        cluster["tls-server-name"] = isopod_kube_join::SERVER_NAME.into();
        cluster["extensions"][0]["extension"]["ordered"] = true.into();
        write(path, 0o600, cluster, user)
    }

    fn cluster(&self) -> Value {
        json!({"server": self.url, "certificate-authority-data": STANDARD.encode(&self.trust.bundle),
            "extensions": [{"name": SERVERS_EXTENSION, "extension": {"urls": self.servers, "id": self.trust.cluster_id()}}]})
    }
}

/// Returns the ID of `--write-kubeconfig-group`.
pub(crate) fn group_id(group: &str) -> Result<u32> {
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let listed = groups.lines().find_map(|line| line.strip_prefix(group)?.strip_prefix(':'));
    let id = listed.and_then(|fields| fields.split(':').nth(1)).unwrap_or(group);
    id.parse()
        .ok()
        .with_context(|| format!("--write-kubeconfig-group: no group is named {group:?}"))
}

fn write(path: &Path, mode: u32, cluster: Value, user: &Issued) -> Result<()> {
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "default",
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
        "clusters": [{"name": "default", "cluster": cluster}],
        "users": [{"name": "default", "user": {
            "client-certificate-data": STANDARD.encode(&user.certificate), "client-key-data": STANDARD.encode(&user.key)}}],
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

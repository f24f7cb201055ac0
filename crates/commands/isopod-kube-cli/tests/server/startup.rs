//! Flags, files and credentials.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Result;
use isopod_testkit::Limited;
use serde_json::json;

use crate::fixture::{CONFIG_MAPS, Cluster, NAMESPACE};

#[test]
fn only_the_clusters_own_certificates_get_past_health_and_version() -> Result<()> {
    let (cluster, other) = (Cluster::start(&[])?, Cluster::start(&[])?);
    let (anonymous, stranger) =
        (cluster.client(None)?, cluster.client(Some(other.admin_identity()))?);
    for path in ["/healthz", "/livez", "/readyz", "/version"] {
        assert_eq!(anonymous.code(&format!("GET {path}"))?, 200, "{path}");
    }
    for path in [CONFIG_MAPS, "/api", "/metrics", "/isopod/v1/history/api/v1/namespaces/default"] {
        let line = format!("GET {path}");
        assert!(
            [401, 403].contains(&anonymous.code(&line)?)
                && [401, 403].contains(&stranger.code(&line)?),
            "{path}"
        );
        assert_eq!(cluster.admin()?.code(&line)?, 200, "{path}");
    }
    assert_eq!(cluster.path("kubeconfig").metadata()?.permissions().mode() & 0o777, 0o600);
    assert_eq!(cluster.path("server").metadata()?.permissions().mode() & 0o777, 0o700);
    Ok(())
}

fn is_on_disk(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| is_on_disk(&entry.path(), text)),
        Err(_) => {
            std::fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
        }
    }
}

#[test]
fn secrets_are_encrypted_on_disk_and_a_lost_key_stops_the_start() -> Result<()> {
    let mut cluster = Cluster::start(&[])?;
    let (api, secret, plain) = (cluster.admin()?, "c2VjcmV0LXZhbHVl", "cGxhaW4tdmFsdWUh");
    api.ok(
        &format!("POST {NAMESPACE}/secrets"),
        json!({"metadata": {"name": "s"}, "data": {"k": secret}}),
    )?;
    api.ok(
        &format!("POST {CONFIG_MAPS}"),
        json!({"metadata": {"name": "c"}, "data": {"k": plain}}),
    )?;
    assert_eq!(
        [secret, plain].map(|text| is_on_disk(&cluster.path("server/store"), text)),
        [false, true]
    );
    let (key, backup) = (cluster.path("server/cred/encryption.key"), cluster.path("backup"));
    std::fs::rename(&key, &backup)?;
    assert!(
        cluster
            .restart(&[])
            .is_err_and(|error| error.to_string().contains("restore server/cred/encryption.key"))
    );
    std::fs::rename(&backup, &key)?;
    cluster.restart(&[])?;
    assert_eq!(cluster.admin()?.get(&format!("{NAMESPACE}/secrets/s"))?["data"]["k"], secret);
    Ok(())
}

#[test]
fn bad_settings_are_named() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    for (flags, expected) in [
        ("--service-cidr=10.0.0.0", "--service-cidr"),
        ("--service-cidr=10.0.0.0/16,10.1.0.0/16", "one for each IP family"),
        ("--cluster-cidr=10.0.0.0/40", "--cluster-cidr"),
        ("--node-ip=host", "not an IP address"),
        ("--write-kubeconfig-mode=9", "octal"),
        ("--service-node-port-range=9-1", "30000-32767"),
        ("--datastore-endpoint=mysql://127.0.0.1", "mysql is not supported"),
        ("--disable-agent", "in use by another process"),
    ] {
        let output = Limited::HANG.output(cluster.server_command().arg(flags))?;
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && message.contains(expected), "{flags}: {message}");
    }
    Ok(())
}

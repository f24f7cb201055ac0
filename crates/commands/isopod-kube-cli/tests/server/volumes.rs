//! The writes to claims and volumes that a node's add-ons may make.

use anyhow::Result;
use serde_json::{Value, json};

use crate::fixture::{Cluster, NAMESPACE};

#[test]
fn a_node_changes_only_the_capacity_of_its_own_volumes() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let (modes, size) = (json!(["ReadWriteOnce"]), json!({"storage": "1Mi"}));
    let volume = json!({
        "metadata": {"name": "v", "annotations": {"local.path.provisioner/selected-node": "own"}},
        "spec": {"accessModes": modes, "capacity": size, "hostPath": {"path": "/v"}},
    });
    api.ok("POST /api/v1/persistentvolumes", volume)?;
    let spec = json!({"accessModes": modes, "resources": {"requests": size}, "volumeName": "v"});
    let claims = format!("{NAMESPACE}/persistentvolumeclaims");
    api.ok(&format!("POST {claims}"), json!({"metadata": {"name": "c"}, "spec": spec}))?;

    let volume = ("/api/v1/persistentvolumes/v", "spec");
    let claim = (&*format!("{claims}/c/status"), "status");
    let larger = || json!({"storage": "2Mi"});
    for (node, (path, part), field, value, expected) in [
        ("other", volume, "capacity", larger(), 403),
        ("other", claim, "capacity", larger(), 403),
        ("own", volume, "persistentVolumeReclaimPolicy", Value::from("Delete"), 403),
        ("own", claim, "phase", Value::from("Bound"), 403),
        ("own", volume, "capacity", larger(), 200),
        ("own", claim, "capacity", larger(), 200),
    ] {
        let mut object = api.get(path)?;
        object[part][field] = value;
        let headers = [
            ("content-type", "application/json"),
            ("impersonate-user", &format!("system:isopod-network:{node}")),
            ("impersonate-group", "system:isopod-network"),
        ];
        let response = api.raw(&format!("PUT {path}"), &headers, object.to_string())?;
        assert_eq!(response.status().as_u16(), expected, "{node} {path} {field}");
    }
    Ok(())
}

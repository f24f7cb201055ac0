//! The default storage class.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use isopod_kube_client::Object;

use crate::fixture::{NODE, Node, eventually, on_node};

/// Creates a claim as the scheduler and the volume controller leave it. Returns its volume's name.
fn claim(node: &Node, name: &str, mode: &str) -> String {
    let claim = node.apply(&format!(
        "{{kind: PersistentVolumeClaim, metadata: {{name: {name}, annotations: {{volume.kubernetes.io/selected-node: node,
        volume.kubernetes.io/storage-provisioner: rancher.io/local-path}}}},
        spec: {{accessModes: [{mode}], resources: {{requests: {{storage: 8Mi}}}}}}}}"
    ));
    format!("pvc-{}", claim.uid())
}

#[test]
fn a_volume_has_its_size_and_survives_a_reboot() {
    on_node(|node| {
        eventually("the class", false, || node.get("StorageClass", "local-path").is_null());
        claim(node, "shared", "ReadWriteMany");
        node.expect_event("Only the access modes ReadWriteOnce");
        let name = claim(node, "data", "ReadWriteOnce");
        node.expect_event(&format!("Successfully provisioned volume {name}"));
        let path =
            PathBuf::from(node.get("PersistentVolume", &name)["spec"]["local"]["path"].text());
        fs::write(path.join("small"), "kept").unwrap();
        assert_eq!(
            fs::write(path.join("large"), vec![1; 9 << 20]).unwrap_err().kind(),
            ErrorKind::StorageFull
        );

        node.stop();
        NODE.shell(&format!("umount {}", path.parent().unwrap().display()));
        assert!(!path.exists());
        node.restart();
        eventually("the data", "kept", || {
            fs::read_to_string(path.join("small")).unwrap_or_default()
        });

        node.delete("PersistentVolumeClaim", "data");
        node.apply(&format!(
            "{{kind: PersistentVolume, metadata: {{name: {name}}}, status: {{phase: Released}}}}"
        ));
        eventually("the deletion", 0, || {
            fs::read_dir(node.directory.join("storage")).unwrap().count()
        });
    });
}

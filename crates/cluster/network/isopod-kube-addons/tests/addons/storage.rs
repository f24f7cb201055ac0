//! The local storage classes.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use isopod_kube_client::Object;

use crate::fixture::{NODE, Node, eventually, on_node};

/// Creates a claim as the scheduler and the volume controller leave it. Returns its volume's name.
fn claim(node: &Node, name: &str, class: &str, mode: &str, size: &str) -> String {
    eventually("the class", false, || node.get("StorageClass", class).is_null());
    let claim = node.apply(&format!(
        "{{kind: PersistentVolumeClaim, metadata: {{name: {name}, annotations: {{volume.kubernetes.io/selected-node: node,
        volume.kubernetes.io/storage-provisioner: rancher.io/local-path}}}},
        spec: {{accessModes: [{mode}], storageClassName: {class}, resources: {{requests: {{storage: {size}}}}}}}}}"
    ));
    format!("pvc-{}", claim.uid())
}

/// Waits for a volume, and returns its path.
fn provisioned(node: &Node, name: &str) -> PathBuf {
    node.expect_event(&format!("Successfully provisioned volume {name}"));
    node.get("PersistentVolume", name)["spec"]["local"]["path"].text().into()
}

#[test]
fn a_default_volume_is_a_directory_that_warns_and_grows() {
    on_node(|node| {
        let name = claim(node, "data", "local-path", "ReadWriteOnce", "1Mi");
        let path = provisioned(node, &name);
        assert_eq!(path.metadata().unwrap().dev(), node.directory.metadata().unwrap().dev());
        fs::write(path.join("large"), vec![1; 3 << 20]).unwrap();
        node.restart();
        node.expect_event("more than its size of 1Mi");

        let bound = |size: &str| {
            format!(
                "{{kind: PersistentVolumeClaim, metadata: {{name: data}}, spec: {{accessModes: [ReadWriteOnce],
                storageClassName: local-path, volumeName: {name}, resources: {{requests: {{storage: {size}}}}}}},
                status: {{phase: Bound}}}}"
            )
        };
        node.apply(&bound("1Mi").replace("phase:", "capacity: {storage: 1Mi}, phase:"));
        node.apply(&bound("5Mi"));
        node.expect_event("now has 5Mi");
        assert_eq!(node.get("PersistentVolume", &name)["spec"]["capacity"]["storage"], "5Mi");
        assert_eq!(
            node.get("PersistentVolumeClaim", "data")["status"]["capacity"]["storage"],
            "5Mi"
        );

        node.apply(
            "{kind: StorageClass, metadata: {name: tuned}, provisioner: rancher.io/local-path,
            parameters: {pathPattern: flat}, mountOptions: [noexec]}",
        );
        claim(node, "tuned", "tuned", "ReadWriteOnce", "1Mi");
        node.expect_event(
            "no effect: the class's parameters.pathPattern, the class's mountOptions",
        );
    });
}

#[test]
fn a_volume_has_its_size_and_survives_a_reboot() {
    on_node(|node| {
        claim(node, "shared", "local-sized", "ReadWriteMany", "8Mi");
        node.expect_event("Only the access modes ReadWriteOnce");
        claim(node, "huge", "local-sized", "ReadWriteOnce", "900Ti");
        node.expect_event("cannot reserve");
        node.delete("PersistentVolumeClaim", "huge");

        let name = claim(node, "data", "local-sized", "ReadWriteOnce", "8Mi");
        let path = provisioned(node, &name);
        let image = node.directory.join("storage").join(&name).join("disk.img");
        let is_reserved = || image.metadata().unwrap().blocks() * 512 >= 8 << 20;
        assert!(is_reserved());
        fs::write(path.join("small"), "kept").unwrap();
        assert_eq!(
            fs::write(path.join("large"), vec![1; 9 << 20]).unwrap_err().kind(),
            ErrorKind::StorageFull
        );

        node.stop();
        NODE.shell(&format!("umount {}", path.parent().unwrap().display()));
        assert!(!path.exists());
        // The disk becomes what a full host left of one from the first release: sparse, with errors.
        let shown = image.display();
        eventually("the loop device", true, || {
            let devices = Command::new("losetup").arg("-j").arg(&image).output().unwrap();
            devices.stdout.is_empty()
        });
        NODE.shell(&format!("debugfs -w -R 'ssv state 2' {shown}; fallocate --dig-holes {shown}"));
        assert!(!is_reserved());
        node.restart();
        eventually("the data", "kept", || {
            fs::read_to_string(path.join("small")).unwrap_or_default()
        });
        let superblock = Command::new("dumpe2fs").arg("-h").arg(&image).output().unwrap();
        assert!(!String::from_utf8_lossy(&superblock.stdout).contains("with errors"));
        let host = rustix::fs::statvfs(&image).unwrap();
        assert!(is_reserved() || host.f_bavail < host.f_blocks / 4);

        node.delete("PersistentVolumeClaim", "data");
        node.apply(&format!(
            "{{kind: PersistentVolume, metadata: {{name: {name}}}, status: {{phase: Released}}}}"
        ));
        eventually("the deletion", 0, || {
            fs::read_dir(node.directory.join("storage")).unwrap().count()
        });
    });
}

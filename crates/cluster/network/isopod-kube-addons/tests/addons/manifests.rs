//! The manifests folder.

use std::fs;

use crate::fixture::{eventually, on_node};

fn map(name: &str, value: &str) -> String {
    format!(
        "---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}, data: {{key: {value}}}}}\n"
    )
}

#[test]
fn files_are_applied_and_pruned() {
    on_node(|node| {
        let folder = node.directory.join("manifests");
        let write = |name: &str, text: &str| fs::write(folder.join(name), text).unwrap();
        fs::create_dir_all(folder.join("sub")).unwrap();
        write("a.yaml", &[map("kept", "one"), map("moved", "one"), map("dropped", "one")].concat());
        write("sub/removed.yml", &map("orphan", "one"));
        write("broken.yaml", "kind: [");
        node.expect_event("broken.yaml: line 1");
        for name in ["dropped", "orphan"] {
            eventually(name, "one", || node.get("ConfigMap", name)["data"]["key"].clone());
        }

        node.stop();
        write("a.yaml", &map("kept", "two"));
        write("z.yaml", &map("moved", "two"));
        fs::remove_file(folder.join("sub/removed.yml")).unwrap();
        let uid = node.get("ConfigMap", "moved")["metadata"]["uid"].clone();
        node.restart();
        eventually("the pruned object", true, || node.get("ConfigMap", "dropped").is_null());
        assert_eq!(node.get("ConfigMap", "kept")["data"]["key"], "two");
        assert_eq!(node.get("ConfigMap", "moved")["metadata"]["uid"], uid);

        fs::remove_file(folder.join("broken.yaml")).unwrap();
        write("z.yaml", &map("moved", "three"));
        eventually("a changed file", "three", || {
            node.get("ConfigMap", "moved")["data"]["key"].clone()
        });
        node.options.disabled.push("z".into());
        node.restart();
        eventually("a disabled file", true, || node.get("ConfigMap", "moved").is_null());
        assert_eq!(node.get("ConfigMap", "orphan")["data"]["key"], "one");
    });
}

//! Details of server-side apply, each as kube-apiserver has it.

use isopod_kube_patch::{FieldManager, ScaleOwnership, Schema};
use serde_json::{Value, json};

use crate::{apply, manager, message, owners, pod};

fn apply_builtin(kind: &str, name: &str, live: &Value, config: Value) -> Result<Value, String> {
    let manager = manager(name, Schema::Builtin(message(kind)));
    manager.apply(live, &config, false, |_| {}).map_err(|error| error.to_string())
}

fn apply_custom(
    spec_schema: Value,
    name: &str,
    live: &Value,
    spec: Value,
) -> Result<Value, String> {
    let schema = json!({"type": "object", "properties": {"spec": spec_schema}});
    let config = json!({"metadata": {"uid": "1"}, "spec": spec});
    let result = manager(name, Schema::Custom(&schema)).apply(live, &config, false, |_| {});
    result.map_err(|error| error.to_string())
}

#[test]
fn a_configuration_is_checked_inside_atomic_values_too() {
    for (spec, expected) in [
        (
            json!({"tolerations": [{"kye": "a"}]}),
            ".spec.tolerations[0].kye: field not declared in schema",
        ),
        (json!({"priority": "1"}), ".spec.priority: expected numeric (int or float), got string"),
        (json!({"hostPID": "yes"}), ".spec.hostPID: expected boolean, got &{yes}"),
        (json!({"volumes": {"name": "v"}}), ".spec.volumes: expected list, got &{map[name:v]}"),
        (
            json!({"nodeSelector": {"a": 1}}),
            ".spec.nodeSelector.a: expected string, got &value.valueUnstructured{Value:1}",
        ),
        (
            json!({"volumes": [null]}),
            ".spec.volumes: element 0: associative list with keys may not have a null element",
        ),
        (
            json!({"a": 1, "b": 2}),
            "errors:\n  .spec.a: field not declared in schema\n  .spec.b: field not declared in schema",
        ),
    ] {
        let result = apply_builtin("core.v1.Pod", "a", &pod(json!({})), json!({"spec": spec}));
        assert_eq!(result.expect_err("refused"), expected);
    }

    let list = json!({"type": "array", "items": {"type": "object", "properties": {"a": {}}}});
    let error = apply_custom(list, "a", &json!({}), json!([{"b": 1}])).expect_err("refused");
    assert_eq!(error, ".spec[0].b: field not declared in schema");
}

#[test]
fn another_spelling_of_a_value_conflicts() {
    let container = |cpu: &str| json!([{"name": "c", "resources": {"limits": {"cpu": cpu}}}]);
    let live = apply("a", &pod(json!({})), container("0.5"), false).expect("creates");
    assert!(apply("b", &live, container("500m"), false).is_ok());
    assert!(apply("b", &live, container("0.5"), false).is_err());
}

#[test]
fn a_merged_list_has_the_appliers_order_and_keeps_the_other_elements_in_place() {
    let set = || json!({"type": "array", "x-kubernetes-list-type": "set"});
    let list = |letters: &str| letters.chars().map(String::from).collect::<Value>();
    for (live, config, expected) in [
        ("abc", "d", "abcd"),
        ("abc", "db", "adbc"),
        ("abc", "ca", "bca"),
        ("abcd", "cxa", "bcdxa"),
    ] {
        let live = apply_custom(set(), "a", &json!({}), list(live)).expect("creates");
        let merged = apply_custom(set(), "b", &live, list(config)).expect("merges");
        assert_eq!(merged["spec"], list(expected), "{config}");
    }
}

#[test]
fn elements_with_one_key_are_owned_as_one() {
    let mut new = pod(
        json!({"spec": {"containers": [{"name": "c", "env": [{"name": "A"}, {"name": "A", "value": "1"}]}]}}),
    );
    manager("a", Schema::Builtin(message("core.v1.Pod"))).update(&pod(json!({})), &mut new);

    let owned = &new["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"]["f:containers"];
    assert_eq!(owned[r#"k:{"name":"c"}"#]["f:env"], json!({".": {}, r#"k:{"name":"A"}"#: {}}));
}

#[test]
fn the_first_apply_finds_an_owner_only_for_what_was_set() {
    let live = pod(json!({"metadata": {"uid": "1"}, "spec": {"nodeName": "n"}}));
    let applied =
        apply_builtin("core.v1.Pod", "a", &live, json!({"metadata": {"labels": {"a": "1"}}}));

    let earlier = &applied.expect("applies")["metadata"]["managedFields"][1];
    assert_eq!(earlier["fieldsV1"], json!({"f:spec": {"f:nodeName": {}}}));
    assert!(earlier["manager"] == "before-first-apply" && earlier["time"].is_string());
}

#[test]
fn an_owner_of_a_part_owns_a_map_that_becomes_atomic() {
    let map = |kind: &str| json!({"type": "object", "x-kubernetes-map-type": kind});
    let live = apply_custom(map("granular"), "a", &json!({}), json!({"k": 1})).expect("creates");
    let error = apply_custom(map("atomic"), "b", &live, json!({"l": 1})).expect_err("conflicts");
    assert!(error.ends_with(r#"conflict with "a": .spec"#), "{error}");
}

#[test]
fn a_volumes_claim_reference_has_several_owners() {
    let reference = |field: &str| json!({"spec": {"claimRef": {field: "x"}}});
    let kind = "core.v1.PersistentVolume";
    let live = apply_builtin(kind, "a", &json!({}), reference("name")).expect("creates");
    let shared = apply_builtin(kind, "b", &live, reference("uid")).expect("has no conflict");
    assert_eq!(shared["spec"]["claimRef"], json!({"name": "x", "uid": "x"}));
}

#[test]
fn old_updaters_are_merged_only_within_their_version() {
    let schema = json!({});
    let mut live = json!({});
    for index in 10..21 {
        let name = index.to_string();
        let api_version = if index == 10 { "v1" } else { "v2" };
        let mut new = live.clone();
        new[&name] = 1.into();
        new["metadata"]["name"] = "n".into();
        FieldManager { api_version, ..manager(&name, Schema::Custom(&schema)) }
            .update(&live, &mut new);
        live = new;
    }

    let owners = owners(&live);
    assert_eq!([owners[0], owners[1], owners[9]], ["10", "13", "ancient-changes"]);
}

#[test]
fn a_scale_takes_only_the_replica_count_from_its_owner() {
    let config = json!({"spec": {"replicas": 1, "minReadySeconds": 5}});
    let live = json!({"apiVersion": "v1", "metadata": {}});
    let mut parent =
        apply_builtin("core.v1.ReplicationController", "a", &live, config).expect("creates");
    let ownership = ScaleOwnership::new([("v1".to_owned(), json!({"spec": {"replicas": 0}}))]);
    let mut scale = json!({"metadata": {"uid": "1"}, "spec": {"replicas": 1}});
    ownership.lend(&parent, &mut scale);

    let scaler = manager("b", Schema::Builtin(message("autoscaling.v1.Scale")));
    let scaler = FieldManager { api_version: "autoscaling/v1", subresource: "scale", ..scaler };
    let config = json!({"spec": {"replicas": 2}});
    assert!(scaler.apply(&scale, &config, false, |_| {}).is_err());

    ownership
        .restore(&scaler.apply(&scale, &config, true, |_| {}).expect("is forced"), &mut parent);
    let entries = &parent["metadata"]["managedFields"];
    assert_eq!(owners(&parent), ["b", "a"]);
    assert_eq!(entries[0]["fieldsV1"], json!({"f:spec": {"f:replicas": {}}}));
    assert_eq!(entries[1]["fieldsV1"], json!({"f:spec": {"f:minReadySeconds": {}}}));
}

#[test]
fn unknown_fields_pass_below_a_schema_that_preserves_them() {
    let element = json!({"type": "object", "properties": {"a": {}}});
    let list =
        json!({"type": "array", "x-kubernetes-preserve-unknown-fields": true, "items": element});
    let spec = || json!({"type": "object", "properties": {"open": list, "shut": element}});

    assert!(apply_custom(spec(), "a", &json!({}), json!({"open": [{"z": 1}]})).is_ok());
    assert!(apply_custom(spec(), "a", &json!({}), json!({"open": [], "shut": {"z": 1}})).is_err());
}

#[test]
fn an_emptied_map_is_null_only_where_that_is_valid() {
    for (is_nullable, expected) in [(false, json!({})), (true, Value::Null)] {
        let map = || json!({"type": "object", "nullable": is_nullable});
        let live = apply_custom(map(), "a", &json!({}), json!({"k": 1})).expect("creates");
        let emptied = apply_custom(map(), "a", &live, json!({})).expect("applies");
        assert_eq!(emptied.get("spec"), Some(&expected));
    }
}

#[test]
fn an_object_may_outgrow_the_annotation_of_client_side_apply() {
    const KEY: &str = "kubectl.kubernetes.io/last-applied-configuration";
    let live = json!({"metadata": {"uid": "1", "annotations": {KEY: "{}"}}});
    for (bytes, is_kept) in [(1, true), (256 << 10, false)] {
        let config = json!({"data": {"a": "x".repeat(bytes)}});
        let applied =
            apply_builtin("core.v1.ConfigMap", "kubectl", &live, config).expect("applies");
        assert_eq!(applied["metadata"]["annotations"][KEY].is_string(), is_kept);
    }
}

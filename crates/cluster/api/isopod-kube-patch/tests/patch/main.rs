//! Patches and field ownership.

mod ownership;
mod versions;

use isopod_kube_patch::{FieldManager, PatchError, Schema, json_patch, strategic_patch};
use isopod_kube_schema::{Message, normalize};
use serde_json::{Value, json};

fn message(name: &str) -> &'static Message {
    Message::named(name).expect("a message")
}

#[test]
fn strategic_patches_merge_by_key_and_follow_directives() {
    let env = |names: &str| -> Value { names.chars().map(|name| json!({"name": name})).collect() };
    for (patch, expected) in [
        (json!({"env": env("d")}), "dabc"),
        (json!({"env": env("ca")}), "bca"),
        (json!({"env": [{"name": "b", "$patch": "delete"}]}), "ac"),
        (json!({"env": [{"$patch": "replace"}, {"name": "x"}]}), "x"),
        (
            json!({"env": [{"$patch": "replace"}, {"name": "x"}, {"name": "y"}, {"name": "x"}]}),
            "xxy",
        ),
        (json!({"$setElementOrder/env": env("abcd"), "env": env("d")}), "abcd"),
        (json!({"$setElementOrder/env": env("cba")}), "cba"),
    ] {
        let mut container = json!({"env": env("abc")});
        strategic_patch(message("core.v1.Container"), &mut container, patch.clone()).expect("fits");
        assert_eq!(container, json!({"env": env(expected)}), "{patch}");
    }
    let mut deployment = json!({"metadata": {"finalizers": ["a", "b"], "labels": {"x": "1"}},
        "spec": {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}}}});
    let patch = json!({"metadata": {"$deleteFromPrimitiveList/finalizers": ["a"], "labels": {"x": null}},
        "spec": {"strategy": {"$retainKeys": ["type"], "type": "Recreate"}}});
    strategic_patch(message("apps.v1.Deployment"), &mut deployment, patch).expect("fits");
    let expected = json!({"metadata": {"finalizers": ["b"], "labels": {}},
        "spec": {"strategy": {"type": "Recreate"}}});
    assert_eq!(deployment, expected);

    let mut pod = json!({"tolerations": [{"key": "a"}]});
    let patch = json!({"tolerations": [{"key": "b", "$patch": "replace"}]});
    strategic_patch(message("core.v1.PodSpec"), &mut pod, patch.clone()).expect("fits");
    assert_eq!(pod, patch);

    let mut budget = json!({"selector": {"matchLabels": {"a": "1"}}});
    let patch = json!({"selector": {"matchLabels": {"b": null}}});
    strategic_patch(message("policy.v1.PodDisruptionBudgetSpec"), &mut budget, patch.clone())
        .expect("fits");
    assert_eq!(budget, patch);

    let keyless = json!({"env": [{"value": "1"}]});
    assert!(
        strategic_patch(message("core.v1.Container"), &mut json!({"env": []}), keyless).is_err()
    );
}

#[test]
fn a_json_patch_cannot_grow_without_bound() {
    let double = json!({"op": "copy", "from": "/a", "path": "/a/-"});
    let result = json_patch(&mut json!({"a": ["text"]}), vec![double; 60].into());
    assert!(matches!(result, Err(PatchError::TooLarge(_))), "{result:?}");
    let mut object = json!({"a": 1});
    json_patch(&mut object, json!([{"op": "move", "from": "/a", "path": "/b"}])).expect("fits");
    assert_eq!(object, json!({"b": 1}));
}

#[test]
fn a_json_patch_is_as_lenient_as_in_kubernetes() {
    let patched = |operation: &Value| {
        let mut object = json!({"m": {}, "l": [1, 2]});
        json_patch(&mut object, json!([operation])).ok().map(|()| json!([object["m"], object["l"]]))
    };
    for (operation, expected) in [
        (json!({"op": "replace", "path": "/m/a~1b", "value": 1}), json!([{"a/b": 1}, [1, 2]])),
        (json!({"op": "test", "path": "/m/a", "value": null}), json!([{}, [1, 2]])),
        (json!({"op": "copy", "from": "/m/a", "path": "/l/-"}), json!([{}, [1, 2, null]])),
        (json!({"op": "add", "path": "/m/a"}), json!([{"a": null}, [1, 2]])),
        (json!({"op": "add", "path": "/l/-1", "value": 3}), json!([{}, [1, 2, 3]])),
        (json!({"op": "add", "path": "/l/00", "value": 3}), json!([{}, [3, 1, 2]])),
        (json!({"op": "replace", "path": "/l/-2", "value": 3}), json!([{}, [3, 2]])),
        (json!({"op": "remove", "path": "/l/-1"}), json!([{}, [1]])),
    ] {
        assert_eq!(patched(&operation), Some(expected), "{operation}");
    }
    for operation in [
        json!({"op": "replace", "path": "/m/a/b", "value": 1}),
        json!({"op": "replace", "path": "/l/2", "value": 1}),
        json!({"op": "replace", "path": "/l/-", "value": 1}),
        json!({"op": "test", "path": "/m/a", "value": 1}),
        json!({"op": "test", "path": "/m/a/b", "value": null}),
        json!({"op": "test", "path": "/m", "value": null}),
        json!({"op": "remove", "path": "/m/a"}),
        json!({"op": "remove", "path": "/l/-3"}),
        json!({"op": "move", "from": "/m/a", "path": "/m/b"}),
        json!({"op": "add", "path": "/l/3", "value": 1}),
        json!({"op": "append", "path": "/l", "value": 1}),
    ] {
        assert_eq!(patched(&operation), None, "{operation}");
    }
}

fn manager<'a>(name: &'a str, schema: Schema<'a>) -> FieldManager<'a> {
    let reset_fields = &["status"];
    let now = "2025-01-01T00:00:00Z";
    FieldManager { schema, name, api_version: "v1", subresource: "", reset_fields, now }
}

fn pod(mut object: Value) -> Value {
    normalize(message("core.v1.Pod"), &mut object).expect("a pod");
    object
}

fn apply(name: &str, live: &Value, containers: Value, force: bool) -> Result<Value, String> {
    let config = json!({"metadata": {"name": "p", "uid": "1"}, "spec": {"containers": containers}});
    let manager = manager(name, Schema::Builtin(message("core.v1.Pod")));
    manager
        .apply(live, &config, force, |merged| *merged = pod(merged.take()))
        .map_err(|e| e.to_string())
}

fn owners(object: &Value) -> Vec<&Value> {
    let entries = object["metadata"]["managedFields"].as_array().expect("entries");
    entries.iter().map(|entry| &entry["manager"]).collect()
}

#[test]
fn a_create_owns_what_it_sets() {
    let mut new = pod(json!({"metadata": {"name": "p", "labels": {"a": "1"}},
        "spec": {"containers": [{"name": "c", "ports": [{"containerPort": 80, "protocol": "TCP"}]}]},
        "status": {"phase": "Running"}}));
    manager("curl", Schema::Builtin(message("core.v1.Pod"))).update(&pod(json!({})), &mut new);
    assert_eq!(
        new["metadata"]["managedFields"][0]["fieldsV1"],
        json!({"f:metadata": {"f:labels": {".": {}, "f:a": {}}}, "f:spec": {"f:containers": {
            "k:{\"name\":\"c\"}": {".": {}, "f:name": {}, "f:resources": {}, "f:ports": {".": {},
                "k:{\"containerPort\":80,\"protocol\":\"TCP\"}": {".": {}, "f:containerPort": {}, "f:protocol": {}}}}}}})
    );
}

#[test]
fn appliers_share_conflict_and_prune() {
    let web = |image: &str| json!({"name": "web", "image": image});
    let live =
        apply("a", &pod(json!({})), json!([web("1"), {"name": "log"}]), false).expect("creates");
    assert_eq!(apply("a", &live, json!([web("1"), {"name": "log"}]), false), Ok(live.clone()));
    assert_eq!(
        apply("b", &live, json!([web("2")]), false).expect_err("conflicts"),
        r#"Apply failed with 1 conflict: conflict with "a": .spec.containers[name="web"].image"#
    );
    let forced = apply("b", &live, json!([web("2")]), true).expect("is forced");
    assert_eq!(owners(&forced), ["a", "b"]);

    let pruned = apply("a", &forced, json!([]), false).expect("applies");
    assert_eq!(
        pruned["spec"]["containers"],
        json!([{"name": "web", "image": "2", "resources": {}}])
    );
    assert_eq!(owners(&pruned), ["b"]);

    let typo = apply("a", &live, json!([{"name": "web", "imgae": "1"}]), false);
    assert_eq!(
        typo.expect_err("unknown"),
        r#".spec.containers[name="web"].imgae: field not declared in schema"#
    );
    let twice = apply("a", &live, json!([web("1"), web("2")]), false);
    assert_eq!(
        twice.expect_err("twice"),
        r#".spec.containers: duplicate entries for key [name="web"]"#
    );
}

#[test]
fn a_custom_resource_merges_by_its_schema() {
    let schema = json!({"properties": {"spec": {"properties": {
        "tags": {"type": "array", "x-kubernetes-list-type": "set"}, "steps": {"type": "array"}}}}});
    let apply = |name, live: &Value, spec: Value| {
        let config = json!({"metadata": {"uid": "1"}, "spec": spec});
        manager(name, Schema::Custom(&schema)).apply(live, &config, false, |_| {})
    };
    let live = apply("a", &json!({}), json!({"tags": ["x"], "steps": [1]})).expect("creates");
    assert_eq!(
        apply("b", &live, json!({"tags": ["y"]})).expect("merges")["spec"]["tags"],
        json!(["x", "y"])
    );
    assert!(matches!(apply("b", &live, json!({"steps": [2]})), Err(PatchError::Conflicts(_))));
}

#[test]
fn a_zero_value_conflicts_with_another_owners_value() {
    let container = |tty: bool| json!([{"name": "c", "tty": tty}]);
    let live = apply("a", &pod(json!({})), container(true), false).expect("creates");
    let error = apply("b", &live, container(false), false).expect_err("conflicts");
    assert!(error.ends_with(r#".spec.containers[name="c"].tty"#), "{error}");
}

#[test]
fn an_element_without_its_key_is_left_to_validation() {
    let live = apply("a", &pod(json!({})), json!([{"image": "i"}]), false).expect("merges");
    assert_eq!(live["spec"]["containers"][0]["name"], "");
}

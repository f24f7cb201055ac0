//! Ownership in a resource whose field `size` of v1 is `gigabytes` in v2.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use isopod_kube_patch::{FieldManager, PatchError, Schema, Versions};
use serde_json::{Value, json};

use crate::{manager, owners};

struct Disks(Value);

impl Versions for Disks {
    type Error = PatchError;

    fn schema(&self, api_version: &str) -> Option<Schema<'_>> {
        matches!(api_version, "v1" | "v2").then_some(Schema::Custom(&self.0))
    }

    async fn convert(&self, object: &Value, api_version: &str) -> Result<Value, PatchError> {
        let (from, to) = match api_version {
            "v1" => ("gigabytes", "size"),
            _ => ("size", "gigabytes"),
        };
        let mut object = object.clone();
        if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut)
            && let Some(size) = spec.remove(from)
        {
            spec.insert(to.into(), size);
        }
        Ok(object)
    }
}

fn disks() -> Disks {
    let fields = json!({"size": {}, "gigabytes": {}, "note": {}});
    Disks(json!({"properties": {"spec": {"properties": fields}}}))
}

fn run<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => panic!("nothing here waits"),
    }
}

/// Applies a spec as `NAME@VERSION`.
fn apply(applier: &str, live: &Value, spec: Value) -> Result<Value, PatchError> {
    let disks = disks();
    let (name, api_version) = applier.split_once('@').expect("a version");
    let manager = FieldManager { api_version, ..manager(name, Schema::Custom(&disks.0)) };
    let live = run(disks.convert(live, api_version))?;
    let config = json!({"metadata": {"uid": "1"}, "spec": spec});
    run(manager.apply_across(&disks, &live, &config, false))
}

fn disk() -> Value {
    apply("a@v1", &json!({}), json!({"size": 50, "note": "n"})).expect("creates")
}

#[test]
fn a_renamed_field_conflicts_unless_the_values_agree() {
    let error = apply("b@v2", &disk(), json!({"gigabytes": 5})).expect_err("conflicts");
    assert!(error.to_string().ends_with(r#"conflict with "a": .spec.size"#), "{error}");

    let shared = apply("b@v2", &disk(), json!({"gigabytes": 50})).expect("agrees");
    assert_eq!(owners(&shared).len(), 2);
}

#[test]
fn a_field_goes_with_its_last_owner_in_any_version() {
    let shared = apply("b@v2", &disk(), json!({"gigabytes": 50})).expect("agrees");
    for (live, applier, spec, expected) in [
        (disk(), "a@v2", json!({"gigabytes": 50}), json!({"gigabytes": 50})),
        (disk(), "a@v2", json!({"note": "n"}), json!({"note": "n"})),
        (shared.clone(), "a@v1", json!({"note": "n"}), json!({"size": 50, "note": "n"})),
        (shared.clone(), "a@v2", json!({}), json!({"gigabytes": 50})),
        (shared, "b@v2", json!({}), json!({"gigabytes": 50, "note": "n"})),
    ] {
        let applied = apply(applier, &live, spec.clone()).expect("applies");
        assert_eq!(applied["spec"], expected, "{applier} {spec}");
    }
}

#[test]
fn an_update_takes_a_field_from_its_owner_in_another_version() {
    let disks = disks();
    let live = apply("a@v1", &json!({}), json!({"size": 50})).expect("creates");
    let live = run(disks.convert(&live, "v2")).expect("converts");
    let mut new = live.clone();
    new["spec"]["gigabytes"] = 5.into();

    let manager = FieldManager { api_version: "v2", ..manager("b", Schema::Custom(&disks.0)) };
    run(manager.update_across(&disks, &live, &mut new));
    assert_eq!(owners(&new), ["b"]);
}

#[test]
fn the_managers_of_a_removed_version_are_dropped() {
    let mut live = disk();
    live["metadata"]["managedFields"][0]["apiVersion"] = "v0".into();
    let applied = apply("b@v1", &live, json!({"size": 5})).expect("has no conflict");
    assert_eq!(applied["spec"], json!({"size": 5, "note": "n"}));
    assert_eq!(owners(&applied), ["b"]);
}

//! Tests of the pure pod lifecycle.

mod env_files;
mod inputs;
mod life_cycle;

use isopod_kube_pods::Pod;
use isopod_kube_types::Json;
use serde_json::{Value, json};

fn pod(spec: Value) -> Pod {
    Pod::decode(&json!({"metadata": {"name": "p", "namespace": "ns", "uid": "u"}, "spec": spec}))
}

fn typed<T: Json>(json: Value) -> T {
    T::from_json(&json).expect("the value fits its type")
}

//! Tests of the pure pod lifecycle.

mod inputs;
mod life_cycle;

use isopod_kube_pods::Pod;
use serde_json::{Value, json};

fn pod(spec: Value) -> Pod {
    json!({"metadata": {"name": "p", "namespace": "ns", "uid": "u"}, "spec": spec}).into()
}

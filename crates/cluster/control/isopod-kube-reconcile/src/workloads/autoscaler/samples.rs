//! The answers of the three metrics APIs.

use isopod_kube_types::core::ObjectReference;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Map, Quantity, message};

message! {
    /// An answer of `metrics.k8s.io`.
    pub(super) struct PodMetricsList {
        items: Vec<PodMetrics> = always("items"),
    }
}

message! {
    pub(super) struct PodMetrics {
        metadata: ObjectMeta = always("metadata"),
        containers: Vec<ContainerMetrics> = always("containers"),
    }
}

message! {
    pub(super) struct ContainerMetrics {
        name: String = always("name"),
        usage: Map<Quantity> = always("usage"),
    }
}

message! {
    /// An answer of `custom.metrics.k8s.io` or `external.metrics.k8s.io`.
    pub(super) struct MetricValueList {
        items: Vec<MetricValue> = always("items"),
    }
}

message! {
    pub(super) struct MetricValue {
        described_object: ObjectReference = always("describedObject"),
        value: Option<Quantity> = always("value"),
    }
}

//! Counts and durations of the agent's own work, under the kubelet's names.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use isopod_daemon::metrics::{Family, Registry, Text};
use isopod_kube_pods::Signal;

/// Pulls make a pod's sync long, and kube-prometheus alerts above 60 seconds.
const POD_BUCKETS_S: &[f64] =
    &[0.01, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0, f64::INFINITY];

static CALLS: Family =
    Family::new("kubelet_runtime_operations_total", "operation_type", "Calls of the runtime.");
static FAILED_CALLS: Family = Family::new(
    "kubelet_runtime_operations_errors_total",
    "operation_type",
    "Calls of the runtime that failed.",
);
static CALL_DURATION: Family = Family::new(
    "kubelet_runtime_operations_duration_seconds",
    "operation_type",
    "Duration of a call of the runtime.",
);
static EVICTIONS: Family =
    Family::new("kubelet_evictions", "eviction_signal", "Pods evicted because the node ran short.");

pub(crate) static RELIST: Family =
    Family::new("kubelet_pleg_relist_duration_seconds", "", "Duration of a listing of all pods.");
pub(crate) static RELIST_INTERVAL: Family =
    Family::new("kubelet_pleg_relist_interval_seconds", "", "Time between two such listings.");
pub(crate) static CGROUP_UPDATE: Family = Family::new(
    "kubelet_cgroup_manager_duration_seconds",
    "operation_type",
    "Duration of a change of a pod's cgroup.",
);
pub(crate) static POD_SYNC: Family = Family::new(
    "kubelet_pod_worker_duration_seconds",
    "operation_type",
    "Duration of one sync of a pod.",
)
.with_buckets(POD_BUCKETS_S);
pub(crate) static POD_START: Family = Family::new(
    "kubelet_pod_start_duration_seconds",
    "",
    "Time from a pod's arrival on the node until it runs.",
)
.with_buckets(POD_BUCKETS_S);

/// A process runs one agent, and much of the measured code has no reference to it.
static RECORDED: LazyLock<Registry> = LazyLock::new(Registry::default);

pub(crate) fn observe(family: &'static Family, labels: &[&str], duration: Duration) {
    RECORDED.observe(family, labels, duration);
}

/// Starts to time a call of the runtime, and returns the function that takes its result.
pub(crate) fn runtime_call<T, E>(operation: &'static str) -> impl FnOnce(&Result<T, E>) {
    let started = Instant::now();
    move |result| {
        RECORDED.count(&CALLS, &[operation]);
        RECORDED.observe(&CALL_DURATION, &[operation], started.elapsed());
        if result.is_err() {
            RECORDED.count(&FAILED_CALLS, &[operation]);
        }
    }
}

pub(crate) fn count_eviction(signal: Signal) {
    RECORDED.count(&EVICTIONS, &[signal.name()]);
}

pub(super) fn write(page: &mut Text) {
    RECORDED.write(page);
}

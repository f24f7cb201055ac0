//! CPU and memory usage from two of a kubelet's summaries. It does no IO.

use std::collections::BTreeMap;

use isopod_kube_client::Key;
use isopod_kube_types::{Json, Time};
use serde::Deserialize;
use serde_json::Value;

use super::wire::Resources;

/// The window that is reported for a rate which the kubelet computed.
const KUBELET_WINDOW_MS: u64 = 10_000;

/// The response of `/stats/summary`. A kubelet leaves out whatever it could not measure.
#[derive(Deserialize)]
struct Summary {
    node: Option<Stats>,
    pods: Option<Vec<PodStats>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PodStats {
    #[serde(default)]
    pod_ref: PodReference,
    containers: Option<Vec<Stats>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodReference {
    namespace: String,
    name: String,
}

/// The statistics of a node or a container.
#[derive(Deserialize)]
struct Stats {
    #[serde(default)]
    name: String,
    cpu: Option<CpuStats>,
    memory: Option<MemoryStats>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CpuStats {
    time: Option<String>,
    usage_core_nano_seconds: Option<u64>,
    usage_nano_cores: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MemoryStats {
    working_set_bytes: Option<u64>,
}

/// The counters of a node or a container at one time.
#[derive(Clone, Debug, Default)]
struct Reading {
    time: String,
    cpu_nanoseconds: u64,
    nanocores: Option<u64>,
    memory_bytes: u64,
}

/// The readings of one summary.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    node: Option<Reading>,
    pods: BTreeMap<Key, BTreeMap<String, Reading>>,
}

/// The usage of a node or a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) time: String,
    pub(super) window_ms: u64,
    pub(super) nanocores: u64,
    pub(super) memory_bytes: u64,
}

/// The usage of a node and of the containers of its pods.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) node: Option<Usage>,
    pub(super) pods: BTreeMap<Key, Vec<(String, Usage)>>,
}

impl Reading {
    fn read(stats: &Stats) -> Option<Self> {
        let cpu = stats.cpu.as_ref()?;
        Some(Self {
            time: cpu.time.clone()?,
            cpu_nanoseconds: cpu.usage_core_nano_seconds?,
            nanocores: cpu.usage_nano_cores,
            memory_bytes: stats.memory.as_ref()?.working_set_bytes?,
        })
    }

    fn seconds(&self) -> Option<i64> {
        Some(Time::from_json(&self.time.to_json()).ok()?.seconds())
    }

    /// Returns the usage since `earlier`, which was taken `elapsed_ms` before. A summary's own times
    /// have whole seconds only. Without a usable earlier reading, the kubelet's rate is taken.
    fn since(&self, earlier: Option<&Self>, elapsed_ms: u64) -> Option<Usage> {
        let measured = earlier.filter(|earlier| earlier.time != self.time).and_then(|earlier| {
            let used = self.cpu_nanoseconds.checked_sub(earlier.cpu_nanoseconds)?;
            // A kubelet that caches its readings may be seconds behind the request.
            let stated_ms = self.seconds()?.abs_diff(earlier.seconds()?) * 1000;
            let window_ms =
                if stated_ms.abs_diff(elapsed_ms) > 1000 { stated_ms } else { elapsed_ms };
            Some((used.saturating_mul(1000).checked_div(window_ms)?, window_ms))
        });
        let (nanocores, window_ms) =
            measured.or(self.nanocores.map(|rate| (rate, KUBELET_WINDOW_MS)))?;
        Some(Usage {
            time: self.time.clone(),
            window_ms,
            nanocores,
            memory_bytes: self.memory_bytes,
        })
    }
}

impl Sample {
    /// Reads the response of `/stats/summary`.
    pub(super) fn read(summary: &Value) -> serde_json::Result<Self> {
        let Summary { node, pods } = Summary::deserialize(summary)?;
        let pods = pods.into_iter().flatten().map(|PodStats { pod_ref, containers }| {
            let containers = containers.iter().flatten();
            let readings = containers.filter_map(|it| Some((it.name.clone(), Reading::read(it)?)));
            (Key::new(&pod_ref.namespace, &pod_ref.name), readings.collect())
        });
        Ok(Self { node: node.as_ref().and_then(Reading::read), pods: pods.collect() })
    }

    /// Returns the usage since an earlier sample. A pod is left out unless all containers have a rate.
    pub(super) fn since(&self, earlier: &Self, elapsed_ms: u64) -> Report {
        let pods = self.pods.iter().filter(|(_, containers)| !containers.is_empty()).filter_map(
            |(key, containers)| {
                let usage = containers.iter().map(|(name, reading)| {
                    let earlier = earlier.pods.get(key).and_then(|containers| containers.get(name));
                    Some((name.clone(), reading.since(earlier, elapsed_ms)?))
                });
                Some((key.clone(), usage.collect::<Option<_>>()?))
            },
        );
        let node =
            self.node.as_ref().and_then(|node| node.since(earlier.node.as_ref(), elapsed_ms));
        Report { node, pods: pods.collect() }
    }
}

impl Usage {
    /// Returns the `usage` field.
    pub(super) fn resources(&self) -> Resources {
        Resources { nanocores: self.nanocores, kibibytes: self.memory_bytes.div_ceil(1024) }
    }

    /// Returns the `window` field, as Go writes a duration below a minute.
    pub(super) fn window(&self) -> String {
        format!("{}s", self.window_ms as f64 / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use isopod_kube_client::Object;
    use serde_json::json;

    use super::*;

    fn sample(second: u32, cpu_ms: u64, rate: Option<u64>) -> Sample {
        let stats = json!({"name": "app", "memory": {"workingSetBytes": 3 << 20}, "cpu": {
            "time": format!("2026-01-01T00:00:{second:02}Z"),
            "usageCoreNanoSeconds": cpu_ms * 1_000_000, "usageNanoCores": rate}});
        Sample::read(
            &json!({"node": stats, "pods": [{"podRef": {"name": "p"}, "containers": [stats]}]}),
        )
        .unwrap()
    }

    #[test]
    fn rates() {
        for (case, later, elapsed_ms, expected) in [
            ("the measured interval", sample(2, 1750, None), 1500, Some("500m 3Mi 1.5s")),
            ("a kubelet with a cache", sample(10, 2000, None), 1500, Some("100m 3Mi 10s")),
            ("the same reading", sample(0, 1000, Some(7)), 1500, Some("7n 3Mi 10s")),
            ("a restarted container", sample(2, 10, None), 2000, None),
        ] {
            let report = later.since(&sample(0, 1000, None), elapsed_ms);
            let shown = report.pods.values().next().map(|containers| {
                let usage = &containers[0].1;
                let resources = json!(usage.resources());
                format!(
                    "{} {} {}",
                    resources["cpu"].text(),
                    resources["memory"].text(),
                    usage.window()
                )
            });
            assert_eq!(shown.as_deref(), expected, "{case}");
        }
    }
}

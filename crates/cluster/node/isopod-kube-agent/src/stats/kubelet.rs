//! `/metrics`, `/metrics/probes` and `/metrics/slis`: pods, claims and probes, under the kubelet's names.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use isopod_base::times::Timestamp;
use isopod_daemon::metrics::Text;
use isopod_kube_pods::State;
use isopod_kube_types::Meta;

use super::volumes::{self, FsStats};
use crate::agent::Agent;

/// The kubelet's `--volume-stats-agg-period`. Counting a directory's files is costly.
const VOLUME_PERIOD: Duration = Duration::from_secs(60);

type Field = fn(&FsStats) -> Option<u64>;

const VOLUME_FAMILIES: [(&str, &str, Field); 6] = [
    ("available_bytes", "Free bytes in a claim's volume.", |it| it.available_bytes),
    ("capacity_bytes", "Size of a claim's volume.", |it| it.capacity_bytes),
    ("used_bytes", "Used bytes in a claim's volume.", |it| it.used_bytes),
    ("inodes", "Inodes of a claim's volume.", |it| it.inodes),
    ("inodes_free", "Free inodes in a claim's volume.", |it| it.inodes_free),
    ("inodes_used", "Used inodes in a claim's volume.", |it| it.inodes_used),
];

pub(crate) async fn kubelet_metrics(agent: &Agent) -> String {
    let workers = agent.all_workers();
    let observations = Vec::from_iter(workers.iter().map(|worker| worker.observation()));
    let mut page = Text::default();

    page.family("kubelet_node_name", "gauge", "The node's name, with the value 1.");
    page.labelled("kubelet_node_name", &[("node", &agent.options.node_name)], 1);
    let running = observations.iter().filter(|observed| observed.ready_sandbox().is_some());
    page.gauge("kubelet_running_pods", "Pods that have a running sandbox.", running.count());

    page.family("kubelet_running_containers", "gauge", "Containers by state.");
    for (state, name) in [
        (State::Created, "created"),
        (State::Running, "running"),
        (State::Exited, "exited"),
        (State::Unknown, "unknown"),
    ] {
        let containers = observations.iter().flat_map(|observed| &observed.containers);
        let count = containers.filter(|container| container.state == state).count();
        page.labelled("kubelet_running_containers", &[("container_state", name)], count);
    }

    // Pods that share a claim must not repeat its series.
    let readings =
        workers.iter().map(|it| volumes::read(it, VOLUME_PERIOD, |it| it.claim.is_some()));
    let readings = join_all(readings).await.into_iter().flatten();
    let claims = BTreeMap::from_iter(readings.filter_map(|it| Some((it.claim?, it.stats))));
    for (suffix, help, field) in VOLUME_FAMILIES {
        let name = format!("kubelet_volume_stats_{suffix}");
        page.family(&name, "gauge", help);
        for (claim, stats) in &claims {
            let Some(value) = field(stats) else { continue };
            let labels =
                [("namespace", &*claim.namespace), ("persistentvolumeclaim", &*claim.name)];
            page.labelled(&name, &labels, value);
        }
    }

    if let Some(left_s) = certificate_left_s(agent) {
        let help = "Seconds until the certificate of this port expires.";
        page.gauge("kubelet_certificate_manager_server_ttl_seconds", help, left_s);
    }
    super::operations::write(&mut page);
    page.process();
    page.finish()
}

fn certificate_left_s(agent: &Agent) -> Option<i64> {
    let (path, _) = agent.options.tls_identity.as_ref()?;
    let chain = isopod_tls::read_certificates(path).ok()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(chain.first()?).ok()?;
    Some(certificate.validity().not_after.timestamp() - Timestamp::now().seconds())
}

/// Returns the one check of `/healthz`, which passes whenever the agent answers.
pub(crate) fn health_metrics() -> String {
    let mut page = Text::default();
    page.family("kubernetes_healthcheck", "gauge", "1 for a check that passes.");
    page.labelled("kubernetes_healthcheck", &[("name", "ping"), ("type", "healthz")], 1);
    page.finish()
}

pub(crate) fn probe_metrics(agent: &Agent) -> String {
    let mut page = Text::default();
    page.family("prober_probe_total", "counter", "Probes of a container by result.");
    for worker in agent.all_workers() {
        let pod = worker.pod();
        for ([container, kind, result], count) in &worker.probe_counts.read() {
            let labels = [
                ("container", container.as_str()),
                ("namespace", pod.namespace()),
                ("pod", pod.name()),
                ("pod_uid", pod.uid()),
                ("probe_type", kind),
                ("result", result),
            ];
            page.labelled("prober_probe_total", &labels, count);
        }
    }
    page.finish()
}

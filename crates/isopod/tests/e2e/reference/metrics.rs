//! The metrics with their help texts. They are read from the sources, because a running program
//! omits the families that have no sample yet.

use std::collections::BTreeMap;

use super::{check_part, source, table};

/// Each section's title, folder and files.
const SECTIONS: [(&str, &str, &[&str]); 8] = [
    ("The proxy", "shared/isopod-proxy", &["metrics"]),
    ("The API server", "cluster/api/isopod-kube-apiserver", &["metrics"]),
    ("The controllers", "cluster/control/isopod-kube-controllers", &["metrics"]),
    ("The scheduler", "cluster/control/isopod-kube-scheduler", &["metrics"]),
    ("The controllers and the scheduler", "commands/isopod-kube-cli", &["control/endpoint"]),
    (
        "A node",
        "cluster/node/isopod-kube-agent",
        &["stats/kubelet", "stats/operations", "stats/cadvisor"],
    ),
    ("The store", "store/isopod-etcd-api", &["metrics"]),
    ("Processes", "shared/isopod-daemon", &["metrics/process"]),
];

/// The first words of the metrics' names.
const NAMESPACES: &str = "aggregator apiserver authentication container etcd grpc isopod kubelet \
    kubernetes leader machine prober process rest scheduler workqueue";

/// Labels that start like a metric.
const LABELS: &str = "container_state grpc_code grpc_method grpc_service grpc_type";

/// The suffixes of `kubelet_volume_stats_*`. The sources do not spell these names out in full.
const VOLUME_SUFFIXES: &str =
    "available_bytes capacity_bytes used_bytes inodes inodes_free inodes_used";

/// Returns the metric that a string literal names.
fn metric_name(literal: &str) -> Option<String> {
    let is_in = |list: &str, word: &str| list.split_whitespace().any(|listed| listed == word);
    if is_in(VOLUME_SUFFIXES, literal) {
        return Some(format!("kubelet_volume_stats_{literal}"));
    }

    let (namespace, _) = literal.split_once('_')?;
    let is_word = literal.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    (is_word && is_in(NAMESPACES, namespace) && !is_in(LABELS, literal)).then(|| literal.to_owned())
}

/// Returns the help text of each metric in a source file, by the metric's name.
///
/// A help text is a string literal that ends in a full stop. It may precede or follow its name, so
/// whichever comes first waits for the other.
fn metrics(code: &str) -> BTreeMap<String, String> {
    let mut found: BTreeMap<String, String> = BTreeMap::new();
    let mut waiting_name = None;
    let mut waiting_help = None;

    // Every second piece between double quotes is a string literal.
    for literal in code.split('"').skip(1).step_by(2) {
        if let Some(name) = metric_name(literal).filter(|name| !found.contains_key(name)) {
            // A name may be repeated before its help text, but no other name may come between.
            let earlier = waiting_name.replace(name.clone());
            assert!(
                earlier.as_ref().is_none_or(|earlier| *earlier == name),
                "{earlier:?} has no help"
            );
        } else if literal.ends_with('.') && literal.len() > 1 {
            waiting_help = Some(literal);
        }
        if let (Some(name), Some(help)) = (&waiting_name, waiting_help) {
            found.insert(name.clone(), help.to_owned());
            (waiting_name, waiting_help) = (None, None);
        }
    }

    assert_eq!((waiting_name, waiting_help), (None, None), "a name or a help text is left over");
    found
}

#[test]
fn the_page_has_every_metric() {
    let mut text = String::new();
    for (title, folder, files) in SECTIONS {
        let all = files.iter().flat_map(|file| metrics(&source(format!("{folder}/src/{file}.rs"))));
        let rows = all.map(|(name, help)| [format!("`{name}`"), help]);
        text += &format!("## {title}\n\n{}\n", table(["metric", "meaning"], rows));
    }
    check_part("metrics.md", &text);
}

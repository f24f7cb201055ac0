//! The first run of the Helm controller on a chart. The cluster suite follows a chart further.

use isopod_kube_reconcile::{Answer, Failure, HelmOptions, Manager, Observed, Settings, Work};
use serde_json::json;

/// Returns the kinds that are created. `config` is the server's answer about the HelmChartConfig.
fn created(namespace: &str, definitions_owner: &str, config: &Answer) -> Vec<String> {
    created_for("web", namespace, definitions_owner, config)
}

fn created_for(
    name: &str,
    namespace: &str,
    definitions_owner: &str,
    config: &Answer,
) -> Vec<String> {
    let mut manager = Manager::new(Settings::default()).with_helm(Some(HelmOptions::default()));
    for kind in ["HelmChart", "HelmChartConfig"] {
        let plural = format!("{}s", kind.to_lowercase());
        let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.helm.cattle.io"), "labels": {"app.kubernetes.io/managed-by": definitions_owner}},
            "spec": {"group": "helm.cattle.io", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": true, "storage": true}]},
            "status": {"conditions": [{"type": "Established", "status": "True"}]}});
        manager.apply(Observed::decode(&definition), false);
    }
    let chart = json!({"apiVersion": "helm.cattle.io/v1", "kind": "HelmChart", "spec": {"chart": "web"},
        "metadata": {"namespace": namespace, "name": name, "uid": "1", "finalizers": ["wrangler.cattle.io/on-helm-chart-remove"]}});
    manager.apply(Observed::decode(&chart), false);

    let mut kinds = Vec::new();
    while let Some((task, work)) = manager.poll(0) {
        match work {
            Work::Queries(queries) => {
                manager.answer(task, queries.into_iter().map(|it| (it, config.clone())).collect());
            }
            Work::Writes(writes, _) => kinds.extend(writes.into_iter().map(|it| it.key.kind)),
        }
    }
    kinds
}

fn missing() -> Answer {
    Err(Failure { code: 404, message: String::new() })
}

#[test]
fn only_a_chart_in_kube_system_gets_rights() {
    let bound = ["ServiceAccount", "ClusterRoleBinding", "Secret", "ConfigMap", "Job"];
    assert_eq!(created("kube-system", "isopod", &missing()), bound);
    assert_eq!(
        created("shop", "isopod", &missing()),
        ["ServiceAccount", "Secret", "ConfigMap", "Job"]
    );
}

#[test]
fn a_chart_waits_for_a_config_that_the_cache_lacks() {
    let config = Ok(json!({"metadata": {"resourceVersion": "7"}}));
    assert!(created("kube-system", "isopod", &config).is_empty());
}

#[test]
fn the_charts_of_another_controller_are_left_alone() {
    assert!(created("kube-system", "Helm", &missing()).is_empty());
}

#[test]
fn a_chart_whose_job_cannot_be_named_is_not_installed() {
    let has_job = |length: usize| {
        let kinds = created_for(&"a".repeat(length), "shop", "isopod", &missing());
        kinds.iter().any(|kind| kind == "Job")
    };
    assert!(has_job(50));
    assert!(!has_job(51));
}

//! kubectl and helm with custom resources and OpenAPI.

use std::fs;

use anyhow::Result;
use isopod_testkit::{peer, skip};
use serde_json::json;

use super::{DEFINITION, WIDGETS, widget};
use crate::fixture::Cluster;

#[test]
fn kubectl_applies_lists_and_explains() -> Result<()> {
    let Some(kubectl) = peer("kubectl") else {
        skip("kubectl with CRDs", "it needs kubectl on PATH");
        return Ok(());
    };
    let cluster = Cluster::start(&[])?;
    let list = |data: &str| {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, data: {"a": "b"}});
        let spec =
            json!({"note": null, "extra": {"a": 1}, "ports": [{"name": "web", "port": "http"}]});
        json!({"apiVersion": "v1", "kind": "List", "items": [map, widget(&spec)]}).to_string()
    };
    fs::write(cluster.path("crd.json"), DEFINITION)?;
    fs::write(cluster.path("list.json"), list("data"))?;
    fs::write(cluster.path("typo.json"), list("dta"))?;
    for (arguments, expected) in [
        ("apply -f crd.json", "created"),
        ("wait crd/widgets.example.com --for condition=Established", "condition met"),
        ("apply -f list.json", "widget.example.com/new created"),
        ("apply -f typo.json", "unknown field \"dta\""),
        ("apply --server-side -f list.json", "widget.example.com/new serverside-applied"),
        ("scale wd new --replicas 3", "scaled"),
        ("get wd", "new    3      http"),
        ("explain widgets.spec.size", "The number of parts."),
        ("explain widgets.spec.size --output plaintext-openapiv2", "The number of parts."),
        ("explain deployments.spec.template.spec.containers", "imagePullPolicy"),
        ("delete -f crd.json", "deleted"),
    ] {
        let output = cluster.run(&kubectl, arguments).unwrap_or_else(|error| error.to_string());
        assert!(output.contains(expected), "{arguments}: {output}");
    }
    Ok(())
}

#[test]
fn helm_manages_a_chart_with_a_definition() -> Result<()> {
    let Some(helm) = peer("helm") else {
        skip("helm with CRDs", "it needs helm on PATH");
        return Ok(());
    };
    let cluster = Cluster::start(&[])?;
    fs::create_dir_all(cluster.path("chart/templates"))?;
    fs::create_dir_all(cluster.path("chart/crds"))?;
    fs::write(cluster.path("chart/Chart.yaml"), "apiVersion: v2\nname: demo\nversion: 1.0.0\n")?;
    fs::write(cluster.path("chart/crds/widgets.json"), DEFINITION)?;
    let template = "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: demo}\nspec:\n  size: {{ .Values.size }}\n";
    fs::write(cluster.path("chart/templates/widget.yaml"), template)?;
    for (arguments, size) in [
        ("install demo ./chart --set size=2 --wait", 2),
        ("upgrade demo ./chart --set size=3 --wait", 3),
        ("rollback demo 1", 2),
    ] {
        cluster.run(&helm, arguments)?;
        assert_eq!(cluster.admin()?.get(&format!("{WIDGETS}/demo"))?["spec"]["size"], size);
    }
    Ok(())
}

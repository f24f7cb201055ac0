//! The part `offers` of `isopod status`.

use std::path::Path;

use anyhow::Result;
use isopod_diagnosis::PartStatus;
use isopod_kube_client::{Client, Config, Object};
use serde_json::{Value, json};

use crate::connection::Connection;

/// Counts the frameworks and tasks of the master in the cluster that has this kubeconfig.
pub fn examine(kubeconfig: &Path) -> Result<PartStatus> {
    let config = Config::load(Some(kubeconfig), None)?;
    let state = crate::block_on(async {
        let cluster = (Client::new(&config, "isopod-offers")?, config);
        Connection::to(Ok(cluster), None, None).await?.operate("GET_STATE", Value::Null).await
    })?;

    let frameworks = state["get_frameworks"]["frameworks"].items().len();
    let lists = ["tasks", "unreachable_tasks"].map(|list| state["get_tasks"][list].items());
    let tasks = lists.iter().map(|list| list.len()).sum();
    let count =
        |number: usize, noun| format!("{number} {noun}{}", if number == 1 { "" } else { "s" });
    Ok(PartStatus {
        summary: format!("{}, {}", count(frameworks, "framework"), count(tasks, "task")),
        findings: Vec::new(),
        details: json!({"frameworks": frameworks, "tasks": tasks}),
    })
}

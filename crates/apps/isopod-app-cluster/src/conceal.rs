//! Keeps stored variables out of a report on pods, which people paste into tickets.

use std::collections::BTreeSet;

use anyhow::Result;
use isopod_app::Source;
use isopod_app_service::Secrets;
use isopod_diagnosis::Report;
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;

use crate::Address;
use crate::compose::history::SOURCE_TYPE;
use crate::compose::{document, variables};
use crate::server::{self, Policy};

const WITHHELD: &str = "<withheld: the stored variables cannot be read>";

/// Conceals the present values of the applications in a report's namespaces, and those of their kept
/// releases. If they cannot be read, it withholds the logs.
pub async fn conceal(address: &Address, report: &mut Report) {
    let mut namespaces = BTreeSet::from_iter(report.problems.iter().map(|it| it.namespace.clone()));
    namespaces.remove("");
    if namespaces.is_empty() {
        return;
    }
    // A cluster that applications cannot be deployed to from here has none of their variables.
    let Ok(connection) = server::connect(address, Policy::Running).await else { return };

    for namespace in namespaces {
        let secrets = read(&connection.client, &namespace).await;
        for problem in report.problems.iter_mut().filter(|it| it.namespace == namespace) {
            let Ok(secrets) = &secrets else {
                problem.log = Vec::from_iter(problem.log.first().map(|_| WITHHELD.to_owned()));
                continue;
            };
            let lines = problem.evidence.iter_mut().chain(&mut problem.log);
            for text in [&mut problem.problem, &mut problem.advice].into_iter().chain(lines) {
                *text = secrets.conceal(std::mem::take(text));
            }
        }
    }
}

async fn read(client: &Client, namespace: &str) -> Result<Secrets> {
    let list = async |kind: &str| {
        let query = Query { fields: format!("type={kind}"), ..Query::in_namespace(namespace) };
        match objects::list::<Secret>(client, &query).await {
            // Such a user may read the logs themselves, and must still get a diagnosis.
            Err(error) if error.code() == 403 => Ok(Vec::new()),
            listed => listed,
        }
    };

    let mut all = Vec::new();
    for secret in list(variables::TYPE).await? {
        all.push(document::decode::<variables::Document>(&secret)?.effective());
    }
    for secret in list(SOURCE_TYPE).await? {
        all.push(document::decode::<Source>(&secret)?.stored);
    }
    Ok(Secrets::of(all))
}

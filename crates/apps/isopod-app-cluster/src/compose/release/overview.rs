//! All applications of a cluster, judged as a release would, for `isopod status`.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::{StreamExt, stream};
use isopod_app::Loss;
use isopod_app_service as service;
use isopod_client::api::apps::{Application, Place};
use isopod_compose::jobs::JobHistory;
use isopod_compose_executor::{exposure, load_source};
use isopod_kube_addons::orders::Orders;
use isopod_kube_client::Client;
use isopod_kube_workload::object_name;
use isopod_transaction::review;
use tokio::time::{Instant, timeout_at};

use super::site::ClusterSite;
use crate::compose::review::running_source;
use crate::compose::rollout::Options;
use crate::compose::{History, history};
use crate::manifests::label;
use crate::{Address, Deployed, MANAGER, jobs};

const CONCURRENT_APPLICATIONS: usize = 16;
/// The time for judging all applications.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The applications of a cluster.
pub struct Overview {
    /// Each one's record, or the reason why that cannot be read.
    pub records: Vec<Result<Application, String>>,
    /// Their scheduled services.
    pub jobs: Vec<JobHistory>,
    /// The verdicts on the services that run for good, apart from stopped and starting ones.
    pub verdicts: Vec<WorkloadVerdict>,
    /// The ports that should be private, and that no review has asked about yet.
    pub open_ports: Vec<Loss>,
    /// The reasons why applications could not be judged.
    pub gaps: Vec<String>,
    /// The reason why the last order of a certificate has failed, by host.
    pub failed_orders: BTreeMap<String, String>,
}

/// The judgement of one service.
#[derive(Debug)]
pub struct WorkloadVerdict {
    /// The namespace of its workload.
    pub namespace: String,
    /// The workload, as `deployment/web`.
    pub subject: String,
    /// Its problem, as the rest of a sentence, or `None` if it works.
    pub problem: Option<String>,
}

impl Overview {
    /// Reads the records and pods, and sends a request to each route.
    pub async fn read(address: &Address) -> Result<Self> {
        let client = Client::new(&address.load_config()?, MANAGER)?;
        let records = history::all_records(&client).await?;
        let jobs = jobs::of_all_projects(&client).await?;
        let orders =
            Orders::read(&client).await.context("cannot read the orders of certificates")?;
        let failed_orders = orders.map(Orders::into_failures).unwrap_or_default();

        let deadline = Instant::now() + TIMEOUT;
        let judge_in_time = async |record: &Application| {
            let judged = timeout_at(deadline, judge(&client, record)).await;
            judged.context("no answer in time").flatten().context(record.name.clone())
        };
        // The errors of unreadable records reach the caller in `records`.
        let judged = stream::iter(records.iter().flatten()).map(&judge_in_time);

        let mut verdicts = Vec::new();
        let mut gaps = Vec::new();
        for result in judged.buffered(CONCURRENT_APPLICATIONS).collect::<Vec<_>>().await {
            match result {
                Ok(own) => verdicts.extend(own),
                Err(error) => gaps.push(format!("{error:#}")),
            }
        }

        let mut open_ports = Vec::new();
        // The first reviewed deployment sets `was_sent`, and asks for a decision on each such port.
        for record in records.iter().flatten().filter(|it| !it.was_sent) {
            match Box::pin(find_open_ports(&client, record)).await {
                Ok(own) => open_ports.extend(own),
                Err(error) => gaps.push(format!("{}: {error:#}", record.name)),
            }
        }
        Ok(Self { records, jobs, verdicts, open_ports, gaps, failed_orders })
    }
}

impl Deployed {
    /// Returns the problem, if any, of each service that runs for good and is neither stopped nor starting.
    pub async fn faults(&self) -> Result<BTreeMap<String, Option<String>>> {
        let client = &self.connection.client;
        faults(client, &mut History::read(client, &self.query).await?).await
    }
}

async fn faults(
    client: &Client,
    history: &mut History,
) -> Result<BTreeMap<String, Option<String>>> {
    let application = history.application.clone();
    service::faults(&ClusterSite::new(client, history, &Options::default()), &application).await
}

async fn history_of(client: &Client, record: &Application, namespace: &str) -> Result<History> {
    let address = Address { namespace: Some(namespace.to_owned()), ..Address::default() };
    History::read(client, &address.query(&record.name)).await
}

async fn find_open_ports(client: &Client, record: &Application) -> Result<Vec<Loss>> {
    let Place::Cluster { namespace } = &record.place else { return Ok(Vec::new()) };
    let history = history_of(client, record, namespace).await?;
    let Some(source) = running_source(client, &history).await? else { return Ok(Vec::new()) };

    let ports = exposure::exposed_ports(&load_source(&source)?);
    let loss = |(port, service): (&String, &String)| {
        review::open_port(port, &format!("{}/{service}", record.name))
    };
    Ok(ports.iter().map(loss).collect())
}

async fn judge(client: &Client, record: &Application) -> Result<Vec<WorkloadVerdict>> {
    let Place::Cluster { namespace } = &record.place else { return Ok(Vec::new()) };
    let mut history = history_of(client, record, namespace).await?;
    let Some(current) = history.application.current else { return Ok(Vec::new()) };
    let faults = faults(client, &mut history).await?;

    let services = history.model(current)?;
    let verdicts = faults.into_iter().filter_map(|(name, problem)| {
        let controller = services.get(&object_name(&name))?.objects.last()?;
        Some(WorkloadVerdict { namespace: namespace.clone(), subject: label(controller), problem })
    });
    Ok(verdicts.collect())
}

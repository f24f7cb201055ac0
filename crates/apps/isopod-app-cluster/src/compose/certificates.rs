//! The part of `up` that concerns the certificates of a project's domains.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_compose::Project;
use isopod_kube_addons::orders::{self, Orders, Renewal};
use isopod_kube_client::{Client, Query, Resource};
use isopod_kube_compose::{Application, Target};
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Meta};

use super::model::is_of;
use super::warn;

/// The wait for first certificates. The servers go on ordering after it.
const ORDER_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Tells the conversion of the user's own certificates that the cluster has already. Their files
/// may be on another machine than this one.
pub(crate) async fn read_stored(
    client: &Client,
    project: &Project,
    query: &Query,
    target: &mut Target,
) -> Result<()> {
    if project.services.values().all(|service| service.at("x-isopod").is_none()) {
        return Ok(());
    }

    let query = Query { fields: "type=kubernetes.io/tls".to_owned(), ..query.clone() };
    let listed = objects::list::<Secret>(client, &query).await;
    let secrets = listed.context("cannot list the project's certificates")?.into_iter();
    target.certificates = Some(secrets.map(|it| (it.name().to_owned(), it)).collect());
    Ok(())
}

/// Has the project's hosts ordered at once if their last order has failed.
pub(super) async fn retry_failed(client: &Client, application: &Application) -> Option<Renewal> {
    let orders = read_orders(client).await?;
    let hosts = hosts(application).into_iter().filter(|host| orders.failure(host).is_some());
    let renewal = Renewal::new(hosts.collect(), false);

    let mut has_asked_all = true;
    for ingress in ingresses(application) {
        match renewal.request(client, &ingress).await {
            Err(error) if !error.is_not_found() => {
                warn(format!("cannot order the certificates of {} again: {error}", ingress.name()));
                has_asked_all = false;
            }
            // An Ingress that the release adds asks for its certificates by itself.
            Err(_) => has_asked_all = false,
            Ok(()) => {}
        }
    }
    has_asked_all.then_some(renewal)
}

/// Waits until each of the project's hosts has a certificate, or an order that has just failed.
///
/// There is nothing to wait for on another Kubernetes, or for a user who may not read the orders.
pub(super) async fn await_orders(
    client: &Client,
    application: &Application,
    retries: &Option<Renewal>,
) {
    let began = Instant::now();
    for host in hosts(application) {
        while let Some(orders) = read_orders(client).await {
            let is_retrying = retries.as_ref().is_some_and(|it| it.is_pending(&orders, &host));
            let is_missing = matches!(orders::certificate(client, &host).await, Ok(None));
            let has_outcome = orders.failure(&host).is_some() || !is_missing;
            if has_outcome && !is_retrying {
                break;
            }

            if began.elapsed() > ORDER_TIMEOUT {
                warn(format!("{host} has no certificate yet; see `isopod explain`"));
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the orders, if they can be read. The servers order without the client, so no release
/// fails for them.
async fn read_orders(client: &Client) -> Option<Orders> {
    Orders::read(client).await.unwrap_or_else(|error| {
        tracing::debug!("cannot read the orders of certificates: {error}");
        None
    })
}

fn ingresses(application: &Application) -> impl Iterator<Item = Ingress> {
    let all = application.services.iter().flat_map(|component| &component.objects);
    let ingresses = all.filter(|object| is_of(object, &Resource::INGRESSES));
    ingresses.filter_map(|object| Ingress::from_json(object).ok())
}

fn hosts(application: &Application) -> BTreeSet<String> {
    ingresses(application).flat_map(|ingress| orders::automatic_hosts(&ingress)).collect()
}

//! Gets the certificates that Ingresses ask for, once for the whole cluster.
//!
//! The server that holds a Lease runs the issuer. A cluster without such an Ingress has no Lease.

pub(crate) mod secrets;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_kube_auth::CERTIFICATES_NAMESPACE;
use isopod_kube_client::{
    Client, Key, Leadership, LeaseTerm, Query, Resource, TypedInformer, WorkQueue,
};
use isopod_kube_ingress::automatic_hosts;
use isopod_kube_types::Kind;
use isopod_proxy::issuer::{self, AcmeOptions, Report};

use self::secrets::SecretStore;
use crate::context::{Context, settle, started_queue};
use crate::error::{Error, Result};
use crate::{builtin, ingress};

const LEASE: &str = "isopod-certificates";

pub(crate) async fn run(context: Arc<Context>, acme: Option<AcmeOptions>) -> Result<()> {
    let server = context.options.server.as_ref().filter(|_| !context.is_disabled("traefik"));
    let Some(server) = server else { return Ok(()) };
    builtin::wait_for_node(&context).await;

    let queue = started_queue();
    let on_change = queue.clone();
    ingress::on_placement_change(&context, move || on_change.add(())).await;

    // It must create a namespace and Secrets, which no narrower role can be limited to.
    let client = &server.manifests_client;
    let place = format!("{:?} {}", context.options.node_ips, server.kubeconfig.display());
    let identity = format!("{}_{}", context.node_name(), Digest::sha256(place.as_bytes()).short());
    let lease = Key::new("kube-system", LEASE);

    let mut term = LeaseTerm::default();
    loop {
        while wanted_hosts(&context).is_empty() {
            queue.next().await;
            queue.done(&());
        }
        let leadership = Leadership::acquire_for(client, &lease, &identity, term).await;
        tokio::select! {
            next = leadership.hold() => term = next,
            () = issue_while_needed(&context, client, acme.as_ref(), &queue) => {}
        }
        // A pass may have been cut short.
        queue.done(&());
    }
}

fn wanted_hosts(context: &Context) -> BTreeSet<String> {
    ingress::served(context).iter().flat_map(|ingress| automatic_hosts(ingress)).collect()
}

async fn issue_while_needed(
    context: &Context,
    client: &Client,
    acme: Option<&AcmeOptions>,
    queue: &WorkQueue<()>,
) {
    // A certificate that is deleted is issued again.
    let is_missing = Arc::new(AtomicBool::new(false));
    let query = Query::in_namespace(CERTIFICATES_NAMESPACE);
    let stored = TypedInformer::start(client, &Resource::SECRETS, query, drop);
    let on_deletion = queue.clone();
    let missing = Arc::clone(&is_missing);
    stored.on_change(move |change| {
        if change.new.is_none() {
            missing.store(true, Ordering::Relaxed);
            on_deletion.add(());
        }
    });

    let mut store = SecretStore { context, client };
    let mut done: Option<(BTreeSet<String>, Instant)> = None;
    queue.add(());
    loop {
        queue.next().await;
        let hosts = wanted_hosts(context);
        let is_missing = is_missing.swap(false, Ordering::Relaxed);
        done.take_if(|(earlier, due)| is_missing || *earlier != hosts || *due <= Instant::now());

        let mut result = Ok(());
        if done.is_none() {
            let clock = || Timestamp::now().seconds();
            result = issuer::reconcile(&mut store, &hosts, acme, &clock).await.map(|report| {
                record_events(context, &report);
                done = Some((hosts.clone(), Instant::now() + report.pause));
            });
        }
        if let Some((_, due)) = &done {
            queue.add_after((), due.saturating_duration_since(Instant::now()));
        }
        settle(queue, &(), "issue certificates", result.map_err(Error::Issuer));
        if hosts.is_empty() {
            return;
        }
    }
}

fn record_events(context: &Context, report: &Report) {
    for ingress in ingress::served(context) {
        for host in BTreeSet::from_iter(automatic_hosts(&ingress)) {
            if let Some(reason) = report.failures.get(&host) {
                let message = format!("No new certificate for {host}: {reason}");
                context.events.warning(&ingress.reference(), "CertificateFailed", &message);
            } else if report.issued.contains(&host) {
                let message = format!("Issued a certificate for {host}");
                context.events.normal(&ingress.reference(), "CertificateIssued", &message);
            }
        }
    }
}

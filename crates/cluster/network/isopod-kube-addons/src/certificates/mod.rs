//! Gets the certificates that Ingresses ask for, once for the whole cluster.
//!
//! The server that holds a Lease runs the issuer. A cluster without such an Ingress has no Lease.

mod leader;
pub mod orders;
pub(crate) mod secrets;

use std::sync::Arc;

use isopod_base::Digest;
use isopod_kube_client::{Key, Leadership, LeaseTerm};
use isopod_kube_ingress::{automatic_hosts, certificate_options, renewal_mark};
use isopod_kube_types::Meta;
use isopod_proxy::issuer::{AcmeOptions, Hosts};

use self::orders::Marks;
use crate::context::{Context, started_queue};
use crate::error::Result;
use crate::{builtin, ingress};

const LEASE: &str = "isopod-certificates";

pub(crate) async fn run(context: Arc<Context>, acme: Option<AcmeOptions>) -> Result<()> {
    let Some(server) = &context.options.server else { return Ok(()) };
    if context.is_disabled("traefik") {
        return Ok(());
    }
    builtin::wait_for_node(&context).await;

    let queue = started_queue();
    let on_change = queue.clone();
    ingress::on_placement_change(&context, move || on_change.add(())).await;

    // The issuer creates a namespace and Secrets. RBAC cannot limit `create` to certain names, so
    // the issuer uses the client that may write any object.
    let client = &server.manifests_client;
    // The identity does not depend on the server's address, so a server that restarts with another
    // address takes its own Lease back at once.
    let kubeconfig = server.kubeconfig.display().to_string();
    let digest = Digest::sha256(kubeconfig.as_bytes());
    let identity = format!("{}_{}", context.node_name(), digest.short());
    let lease = Key::new("kube-system", LEASE);

    let mut term = LeaseTerm::default();
    loop {
        while wanted_hosts(&context, None).0.is_empty() {
            queue.next().await;
            queue.done(&());
        }
        let leadership = Leadership::acquire(client, &lease, &identity, term).await;
        tokio::select! {
            next = leadership.hold() => term = next,
            () = leader::issue_while_needed(&context, client, acme.as_ref(), &queue) => {}
        }
        // Losing the Lease may have cancelled a round that had taken the queue's only key.
        queue.done(&());
    }
}

/// Returns the hosts that need certificates with their ACME options, and the hosts' renewal marks.
/// If several Ingresses name a host, the oldest takes precedence.
fn wanted_hosts(context: &Context, acme: Option<&AcmeOptions>) -> (Hosts, Marks) {
    let mut ingresses = ingress::served(context);
    ingresses.sort_by_key(|ingress| ingress.created());

    let mut hosts = Hosts::new();
    let mut marks = Marks::new();
    for ingress in &ingresses {
        for host in automatic_hosts(ingress) {
            if let Some(mark) = renewal_mark(ingress).filter(|it| orders::covers(it, &host)) {
                marks.entry(host.clone()).or_insert_with(|| mark.to_owned());
            }
            hosts.entry(host).or_insert_with(|| certificate_options(ingress).resolve(acme));
        }
    }
    (hosts, marks)
}

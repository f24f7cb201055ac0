//! The list of a cluster's servers, and the endpoints of the Service `kubernetes`.
//!
//! Each server has a Lease in `kube-system`. A server that sees no renewal of another server's
//! Lease for its whole duration clears the holder. The endpoints follow from the stored Leases
//! alone, so all servers agree on them whatever their clocks say.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use isopod_base::times::Timestamp;
use isopod_kube_schema::format_micro_time;
use isopod_kube_storage::{Object, Revision, StorageError, Write};
use isopod_yaml::lenient::text;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::objects::Objects;
use crate::shutdown::Shutdown;
use crate::verbs::{Change, Writer};
use crate::{ApiError, Config, Result};

const NAMESPACE: &str = "kube-system";
const NAME_LABEL: &str = "isopod.io/server";
const URL_ANNOTATION: &str = "isopod.io/url";
/// The minor release of Kubernetes that a server implements.
const MINOR_ANNOTATION: &str = "isopod.io/kubernetes-minor";
/// Each renewal is a synced write on every server. With the margin, this is kube-apiserver's timing.
const LEASE_DURATION: Duration = Duration::from_secs(15);
const RENEW_MARGIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The revision of each Lease, and when this server first saw it.
type Observations = HashMap<String, (Revision, Instant)>;

/// This server's entry in the list of servers, and its view of the others.
pub(crate) struct ServerList {
    objects: Objects,
    writer: Arc<Writer>,
    /// The name of this server's Lease; `None` if it is the only server.
    name: Option<String>,
    address: SocketAddr,
    urls: watch::Sender<Vec<String>>,
}

impl ServerList {
    pub(crate) fn new(config: &Config, objects: Objects, writer: Arc<Writer>) -> Self {
        let name = config.server_name.clone();
        Self { objects, writer, name, address: config.address(), urls: watch::Sender::default() }
    }

    /// Returns the URLs of all servers, sorted, now and whenever they change. It includes servers
    /// that are down.
    pub(crate) fn urls(&self) -> watch::Receiver<Vec<String>> {
        self.urls.subscribe()
    }

    /// Returns whether a server of this name is running.
    pub(crate) fn is_up(&self, name: &str) -> bool {
        self.server_leases().iter().any(|lease| holder(lease) == name)
    }

    /// Enters this server in the list.
    pub(crate) async fn register(&self) -> Result<()> {
        if let Some(name) = &self.name {
            self.renew_lease(name).await?;
        }
        self.publish_servers().await;
        Ok(())
    }

    /// Takes this server out of the endpoints, unless it is the only one in them.
    pub(crate) async fn deregister(&self) {
        let Some(name) = &self.name else { return };
        let release = async {
            let leases = self.server_leases();
            let own = leases.iter().find(|lease| holder(lease) == name);
            if let Some(own) = own
                && has_other_holder(&leases, name)
            {
                if let Err(error) = self.clear_holder(own).await {
                    tracing::warn!(%error, server = name, "cannot release this server's lease");
                }
                self.publish_servers().await;
            }
        };
        if tokio::time::timeout(RELEASE_TIMEOUT, release).await.is_err() {
            tracing::warn!(server = name, "timed out leaving the endpoints; the lease will expire");
        }
    }

    /// Keeps the Lease and the endpoints current until the server stops.
    pub(crate) async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let Some(name) = &self.name else { return };
        let mut seen = Observations::new();
        let mut renewed = Instant::now();
        while shutdown.pause(POLL_INTERVAL).await {
            let mut result = Ok(());
            if self.is_renewal_due(name, renewed.elapsed()) {
                result = self.renew_lease(name).await;
                if result.is_ok() {
                    renewed = Instant::now();
                }
            }
            match result.and(self.expire_leases(name, &mut seen).await) {
                Ok(()) => self.publish_servers().await,
                Err(_) if shutdown.has_begun() => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot update the list of servers");
                    // The other servers probably could not renew either, so their Leases get a
                    // whole duration again.
                    seen.clear();
                }
            }
        }
    }

    /// Returns whether this server must write its Lease, which it last did `elapsed` ago.
    fn is_renewal_due(&self, name: &str, elapsed: Duration) -> bool {
        let leases = self.server_leases();
        match leases.iter().find(|lease| lease.name() == lease_name(name)) {
            // A deleted Lease probably means that this server is being removed from the cluster.
            // Creating it again at once would undo that.
            None => elapsed >= LEASE_DURATION,
            // Another server has expired the Lease.
            Some(own) if holder(own) != name => true,
            // Only another running server could expire the Lease, so a sole server stays idle.
            Some(_) => has_other_holder(&leases, name) && elapsed >= renew_interval(&leases),
        }
    }

    fn server_leases(&self) -> Vec<Arc<Object>> {
        let mut leases = self.objects.all("Lease", NAMESPACE);
        leases.retain(|lease| lease.label(NAME_LABEL).is_some());
        leases
    }

    async fn renew_lease(&self, name: &str) -> Result<()> {
        let now = Timestamp::now();
        let now = format_micro_time(now.seconds(), now.nanos().rem_euclid(1_000_000_000) as u32);
        let address = self.address;
        // A label's value has at most 63 characters, and a host name can be longer.
        let label = format!("{name:.63}");
        let mut lease = json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {
                "name": lease_name(name),
                "namespace": NAMESPACE,
                "labels": {NAME_LABEL: label.trim_end_matches(['.', '-'])},
                "annotations": {
                    URL_ANNOTATION: format!("https://{address}"),
                    MINOR_ANNOTATION: isopod_kube_kinds::release::minor().to_string(),
                    "isopod.io/version": isopod_base::version::current(),
                },
            },
            "spec": {
                "holderIdentity": name,
                "leaseDurationSeconds": LEASE_DURATION.as_secs(),
                "renewTime": now,
            },
        });

        let call = self.objects.call_for(&lease);
        if let Some(stored) = self.objects.storage.get(&call.key()) {
            lease["metadata"]["resourceVersion"] = stored.revision.to_string().into();
        }

        call.canonicalize(&mut lease).map_err(ApiError::internal)?;
        match self.writer.update(&call, &Change::Replace(lease)).await {
            Ok(_) => Ok(()),
            // The Lease has just changed. If another server cleared its holder, the next poll renews it.
            Err(error) if error.code == 409 => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Clears the holder of each other server's Lease that has not changed for its duration.
    async fn expire_leases(&self, own_name: &str, seen: &mut Observations) -> Result<()> {
        let mut leases = self.server_leases();
        leases.retain(|lease| is_held_by_other(lease, own_name));
        seen.retain(|name, (revision, _)| {
            leases.iter().any(|lease| lease.name() == name && lease.revision == *revision)
        });
        for lease in leases {
            let (_, since) =
                *seen.entry(lease.name().into()).or_insert((lease.revision, Instant::now()));
            if since.elapsed() >= LEASE_DURATION {
                self.clear_holder(&lease).await?;
            }
        }
        Ok(())
    }

    async fn clear_holder(&self, stored: &Object) -> Result<()> {
        let mut lease = stored.parse();
        let key = self.objects.registry.builtin("Lease").key(NAMESPACE, stored.name());
        lease["spec"]["holderIdentity"] = "".into();
        match self
            .objects
            .storage
            .put(Write::new(&key, stored.revision, "system:apiserver"), &lease)
            .await
        {
            // A conflict means that the Lease has since been renewed, cleared or deleted.
            Ok(_) | Err(StorageError::Conflict) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Updates the list of URLs, and the endpoints of the Service `kubernetes`.
    async fn publish_servers(&self) {
        let leases = self.server_leases();
        let mut urls: Vec<_> = leases.iter().map(|lease| url(lease).to_owned()).collect();
        urls.sort();
        urls.dedup();
        self.urls.send_if_modified(|known| std::mem::replace(known, urls.clone()) != urls);

        let live = leases.iter().filter(|lease| !holder(lease).is_empty());
        // `renew_lease` always writes this form. A URL in any other form gives no endpoint.
        let live = live.filter_map(|lease| url(lease).strip_prefix("https://")?.parse().ok());
        let addresses = match self.name {
            Some(_) => live.collect(),
            None => vec![self.address],
        };

        for mut object in endpoints(addresses) {
            let call = self.objects.call_for(&object);
            // An object that cannot be canonicalized counts as changed, so its write is tried below.
            let is_current = call.canonicalize(&mut object).is_ok()
                && self.objects.storage.get(&call.key()).is_some_and(|stored| {
                    let fields = ["subsets", "endpoints", "ports"];
                    fields.iter().all(|field| stored.value()[field] == object[field])
                });
            if !is_current && let Err(error) = self.writer.replace(object).await {
                tracing::debug!(%error, "the servers' endpoints stay as they are for now");
            }
        }
    }
}

/// A server that implements an earlier release of Kubernetes.
pub(crate) struct OlderServer {
    pub(crate) name: String,
    pub(crate) is_up: bool,
}

/// Returns the servers that last ran a minor release of Kubernetes older than `minor`.
pub(crate) fn servers_before(objects: &Objects, minor: u32) -> Vec<OlderServer> {
    let older = |lease: &Arc<Object>| {
        let name = lease.label(NAME_LABEL)?.to_owned();
        let stated = text(&lease.value()["metadata"]["annotations"][MINOR_ANNOTATION]);
        // A missing or unreadable version counts as old.
        let is_recent = stated.parse::<u32>().is_ok_and(|own| own >= minor);
        (!is_recent).then(|| OlderServer { name, is_up: !holder(lease).is_empty() })
    };
    objects.all("Lease", NAMESPACE).iter().filter_map(older).collect()
}

/// Returns an interval within the shortest duration of any Lease. Each server expires the others
/// after its own duration, which is shorter in an earlier release.
fn renew_interval(leases: &[Arc<Object>]) -> Duration {
    let seconds =
        leases.iter().filter_map(|it| it.value()["spec"]["leaseDurationSeconds"].as_u64());
    let shortest = seconds.map(Duration::from_secs).fold(LEASE_DURATION, Duration::min);
    shortest.saturating_sub(RENEW_MARGIN)
}

fn lease_name(server: &str) -> String {
    format!("isopod-server-{server}")
}

fn holder(lease: &Object) -> &str {
    text(&lease.value()["spec"]["holderIdentity"])
}

fn url(lease: &Object) -> &str {
    text(&lease.value()["metadata"]["annotations"][URL_ANNOTATION])
}

fn has_other_holder(leases: &[Arc<Object>], own_name: &str) -> bool {
    leases.iter().any(|lease| is_held_by_other(lease, own_name))
}

fn is_held_by_other(lease: &Object, own_name: &str) -> bool {
    !holder(lease).is_empty() && holder(lease) != own_name
}

/// Returns the Endpoints and the EndpointSlice. A slice has one port and one IP family, so servers
/// that differ from the first in those are left out, as are loopback addresses, which are invalid.
fn endpoints(mut addresses: Vec<SocketAddr>) -> Vec<Value> {
    addresses.retain(|address| !address.ip().is_loopback());
    addresses.sort();
    addresses.dedup();
    let Some(&first) = addresses.first() else { return Vec::new() };
    addresses.retain(|other| other.port() == first.port() && other.is_ipv6() == first.is_ipv6());

    let ips = || addresses.iter().map(|address| address.ip().to_string());
    let ports = json!([{"name": "https", "port": first.port()}]);
    let metadata = |label: &str, value: &str| {
        let labels = json!({label: value});
        json!({"name": "kubernetes", "namespace": "default", "labels": labels})
    };
    let ready = |ip| json!({"addresses": [ip], "conditions": {"ready": true}});
    vec![
        json!({"apiVersion": "v1", "kind": "Endpoints",
            "metadata": metadata("endpointslice.kubernetes.io/skip-mirror", "true"),
            "subsets": [{"addresses": Value::from_iter(ips().map(|ip| json!({"ip": ip}))), "ports": ports}]}),
        json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": metadata("kubernetes.io/service-name", "kubernetes"),
            "addressType": if first.is_ipv6() { "IPv6" } else { "IPv4" }, "ports": ports,
            "endpoints": Value::from_iter(ips().map(ready))}),
    ]
}

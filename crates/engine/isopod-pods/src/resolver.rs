//! Docker's DNS address, 127.0.0.11, in the pods of Docker-style services.
//!
//! Programs such as nginx are configured with that address, and ignore search domains. Their queries
//! go to the cluster's DNS with one additional record for each of the pod's networks, whose owner is
//! the network's domain. The cluster's DNS then searches those domains itself.
//!
//! For a swarm's task, it is the only resolver, as in Docker. It asks the cluster's DNS only for the
//! names of the task's networks, and forwards other queries by itself.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

use isopod_base::lock;
use isopod_dns_server::{Action, Handler};
use isopod_engine::{Engine, Result};
use isopod_network::dns::{self, Names, Resolver, Sockets};
use isopod_network::{Namespace, Translation};
use simple_dns::rdata::{A, RData};
use simple_dns::{CLASS, Name, Packet, ResourceRecord};

use crate::subnets::Subnets;
use crate::{EmbeddedDns, Sandbox, Upstream};

const NETWORK_ZONE: &str = ".isopod.internal";

/// The running resolvers, by sandbox.
#[derive(Debug, Default)]
pub(crate) struct Resolvers(Mutex<HashMap<String, Resolver>>);

impl Resolvers {
    /// Starts a sandbox's resolver if it has Docker-style networks.
    pub(crate) fn start(
        &self,
        engine: &Arc<Engine>,
        subnets: &Arc<Subnets>,
        sandbox: &Sandbox,
        directory: &Path,
    ) -> Result<()> {
        if sandbox.swarm.loan.is_some() || tokio::runtime::Handle::try_current().is_err() {
            return Ok(());
        }
        let open = || {
            let namespace = Namespace::mounted_at(&directory.join("net"))?;
            namespace.as_ref().map(Sockets::open).transpose()
        };

        let mut started = None;
        if let Some(dns) = sandbox.swarm.resolver.clone() {
            let view = Arc::new(TaskView {
                engine: Arc::downgrade(engine),
                subnets: Arc::clone(subnets),
                sandbox_id: sandbox.id.clone(),
                dns,
            });
            started = open()?.map(|sockets| Resolver::start(sockets, view)).transpose()?;
        } else if let Some(search) = Search::of(sandbox) {
            // Most programs of such a pod do not need it, so a failure is only logged.
            let serve = |sockets| Resolver::with_handler(sockets, Arc::new(search));
            match open().and_then(|sockets| sockets.map(serve).transpose()) {
                Ok(resolver) => started = resolver,
                Err(error) => tracing::warn!(sandbox = sandbox.id, %error, "no DNS at 127.0.0.11"),
            }
        }
        lock(&self.0).extend(started.map(|resolver| (sandbox.id.clone(), resolver)));
        Ok(())
    }

    pub(crate) fn stop(&self, sandbox: &Sandbox) {
        lock(&self.0).remove(&sandbox.id);
    }
}

/// The names that a task can resolve. None of them is the engine's own.
struct TaskView {
    engine: Weak<Engine>,
    subnets: Arc<Subnets>,
    sandbox_id: String,
    dns: EmbeddedDns,
}

impl Names for TaskView {
    fn addresses(&self, _name: &str) -> Option<Vec<IpAddr>> {
        None
    }

    fn name(&self, _address: IpAddr) -> Option<String> {
        None
    }
}

impl dns::Upstream for TaskView {
    fn servers(&self) -> Vec<SocketAddr> {
        match &self.dns.upstream {
            Upstream::Engine => {
                self.engine.upgrade().map(|it| it.networks.name_servers()).unwrap_or_default()
            }
            Upstream::Servers(servers) => {
                servers.iter().map(|it| SocketAddr::new(*it, 53)).collect()
            }
        }
    }

    fn is_asked_from_container(&self) -> bool {
        matches!(&self.dns.upstream, Upstream::Servers(servers) if !servers.is_empty())
    }

    fn overlay(&self) -> Option<(IpAddr, Vec<String>)> {
        Some((self.dns.cluster, self.dns.domains.clone()))
    }

    fn translation(&self) -> Option<Arc<Translation>> {
        self.subnets.translation(&self.sandbox_id)
    }
}

struct Search {
    domains: Vec<String>,
    servers: Vec<SocketAddr>,
}

impl Search {
    fn of(sandbox: &Sandbox) -> Option<Self> {
        let dns = sandbox.config.dns.as_ref()?;
        let mut domains = dns.searches.clone();
        domains.retain(|domain| domain.ends_with(NETWORK_ZONE));
        let servers = dns.servers.iter().flat_map(|server| server.parse::<IpAddr>());
        let servers = servers.map(|address| SocketAddr::new(address, 53)).collect();
        (!domains.is_empty()).then_some(Self { domains, servers })
    }
}

impl Handler for Search {
    fn handle(&self, query: &[u8], _by_tcp: bool) -> Action {
        let Ok(mut packet) = Packet::parse(query) else { return Action::Ignore };
        packet.additional_records.extend(self.domains.iter().map(|domain| {
            ResourceRecord::new(
                Name::new_unchecked(domain),
                CLASS::IN,
                0,
                RData::A(A { address: 0 }),
            )
        }));
        let unchanged = Box::new(|reply: &[u8]| Some(reply.to_vec()));
        packet.build_bytes_vec().map_or(Action::Ignore, |query| Action::Resolve(query, unchanged))
    }

    fn servers(&self) -> Vec<SocketAddr> {
        self.servers.clone()
    }
}

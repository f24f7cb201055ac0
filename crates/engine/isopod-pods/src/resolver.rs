//! Docker's DNS address, 127.0.0.11, in the pods of Docker-style services.
//!
//! Programs such as nginx are configured with that address, and ignore search domains. Their queries
//! go to the cluster's DNS with one additional record for each of the pod's networks, whose owner is
//! the network's domain. The cluster's DNS then searches those domains itself.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use isopod_dns_server::{Action, Handler};
use isopod_network::Namespace;
use isopod_network::dns::{Resolver, Sockets};
use simple_dns::rdata::{A, RData};
use simple_dns::{CLASS, Name, Packet, ResourceRecord};

use crate::Sandbox;

const NETWORK_ZONE: &str = ".isopod.internal";

/// The running resolvers, by sandbox.
#[derive(Debug, Default)]
pub(crate) struct Resolvers(Mutex<HashMap<String, Resolver>>);

impl Resolvers {
    /// Starts a sandbox's resolver if it has Docker-style networks. Most programs do not need it, so
    /// a failure is only logged.
    pub(crate) fn start(&self, sandbox: &Sandbox, directory: &Path) {
        let Some(dns) = &sandbox.config.dns else { return };
        let mut domains = dns.searches.clone();
        domains.retain(|domain| domain.ends_with(NETWORK_ZONE));
        if domains.is_empty() || tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        let servers = dns.servers.iter().flat_map(|server| server.parse::<IpAddr>());
        let servers = servers.map(|address| SocketAddr::new(address, 53)).collect();
        let started = Namespace::mounted_at(&directory.join("net")).and_then(|namespace| {
            let sockets = namespace.as_ref().map(Sockets::open).transpose()?;
            let search = Arc::new(Search { domains, servers });
            sockets.map(|sockets| Resolver::with_handler(sockets, search)).transpose()
        });
        match started {
            Ok(resolver) => {
                let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
                all.extend(resolver.map(|resolver| (sandbox.id.clone(), resolver)));
            }
            Err(error) => tracing::warn!(sandbox = sandbox.id, %error, "no DNS at 127.0.0.11"),
        }
    }

    pub(crate) fn stop(&self, sandbox: &Sandbox) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&sandbox.id);
    }
}

struct Search {
    domains: Vec<String>,
    servers: Vec<SocketAddr>,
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

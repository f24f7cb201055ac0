//! Cluster DNS (`coredns`): each node answers its own pods from the informers' caches.

mod networks;
mod wire;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;

use isopod_dns::Settings;
use isopod_dns_server::{Action, Handler, Limits, Server};
use isopod_kube_client::{Informer, Key, Resource};
use isopod_kube_network::dns::{Objects, Zone, addresses_in};
use isopod_kube_network::{Shared, addresses_of};
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use serde_json::{Value, json};

use crate::Result;
use crate::context::{Context, settle, slices_of, started_queue};
use crate::host::Route;

const PORT: u16 = 53;
const LIMITS: Limits = Limits { forwards: 256, connections: 256 };
const ADDRESS_INDEX: &str = "address";

/// The sockets of one of the DNS addresses.
pub(crate) struct Sockets {
    udp: UdpSocket,
    tcp: TcpListener,
}

pub(crate) fn service_key() -> Key {
    Key::new("kube-system", "kube-dns")
}

/// Binds the DNS addresses. The ports are the kernel's choice, and the kube-dns Service leads to
/// them, so the host may run a server of its own on port 53. Without our Services, the port is 53.
pub(crate) fn bind(context: &Context) -> io::Result<Vec<Sockets>> {
    let port = if context.is_enabled("kube-proxy") { 0 } else { PORT };
    let addresses = context.options.cluster_dns.iter().filter(|_| context.is_enabled("coredns"));
    addresses.map(|&address| Sockets::bind(SocketAddr::new(address, port))).collect()
}

impl Sockets {
    fn bind(address: SocketAddr) -> io::Result<Self> {
        Route::Local(address.ip()).add()?;
        let open = |kind| {
            let family = if address.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
            let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
            let socket = rustix::net::socket_with(family, kind, flags, None)?;
            if address.is_ipv6() {
                // IPv6 does not take a local route as permission to bind.
                sockopt::set_ipv6_freebind(&socket, true)?;
            }
            sockopt::set_socket_reuseaddr(&socket, kind == SocketType::STREAM)?;
            rustix::net::bind(&socket, &address).map(|()| socket)
        };
        let (udp, tcp) = (open(SocketType::DGRAM)?, open(SocketType::STREAM)?);
        rustix::net::listen(&tcp, 256)?;
        Ok(Self { udp: udp.into(), tcp: tcp.into() })
    }

    /// Returns an EndpointSlice that leads to these sockets.
    pub(crate) fn slice(&self) -> io::Result<Shared> {
        let (udp, tcp) = (self.udp.local_addr()?, self.tcp.local_addr()?);
        Ok(Arc::new(json!({
            "endpoints": [{"addresses": [udp.ip()]}],
            "ports": [{"name": "dns", "port": udp.port()}, {"name": "dns-tcp", "port": tcp.port()}],
        })))
    }
}

pub(crate) async fn run(context: Arc<Context>, sockets: io::Result<Vec<Sockets>>) -> Result<()> {
    let addresses = &context.options.cluster_dns;
    if !context.is_enabled("coredns") {
        if context.options.node_name.is_some() {
            addresses.iter().for_each(|&address| Route::Local(address).remove());
        }
        return Ok(());
    }
    let sockets = match sockets {
        Ok(sockets) => sockets,
        Err(error) if context.is_enabled("kube-proxy") => return Err(error.into()),
        Err(_) => wait_for_port(&context).await,
    };
    let resolver = Arc::new(Resolver::new(&context));
    // Until the caches are complete, queries wait in the sockets instead of getting NXDOMAIN.
    context.services_synced().await;
    let start = |Sockets { udp, tcp }| Server::start(udp, tcp, resolver.clone(), LIMITS);
    let _servers = sockets.into_iter().map(start).collect::<io::Result<Vec<_>>>()?;
    std::future::pending().await
}

async fn wait_for_port(context: &Context) -> Vec<Sockets> {
    let queue = started_queue();
    loop {
        queue.next().await;
        match bind(context) {
            Ok(sockets) => return sockets,
            Err(error) => settle(&queue, &(), "bind port 53 for cluster DNS", Err(error.into())),
        }
    }
}

pub(crate) fn service(addresses: &[IpAddr]) -> Value {
    let ports = [("dns", "UDP"), ("dns-tcp", "TCP")]
        .map(|(name, protocol)| json!({"name": name, "port": PORT, "protocol": protocol}));
    let policy = if addresses.len() > 1 { "RequireDualStack" } else { "SingleStack" };
    let Key { namespace, name } = service_key();
    json!({
        "metadata": {"namespace": namespace, "name": name, "labels": {"k8s-app": "kube-dns",
            "kubernetes.io/cluster-service": "true", "kubernetes.io/name": "CoreDNS"}},
        "spec": {"clusterIP": addresses.first(), "clusterIPs": addresses, "ipFamilyPolicy": policy, "ports": ports},
    })
}

struct Resolver {
    domain: String,
    own_addresses: Vec<IpAddr>,
    resolv_conf: Option<PathBuf>,
    services: Informer,
    slices: Informer,
    nodes: Informer,
}

impl Resolver {
    fn new(context: &Context) -> Self {
        let (services, slices) = (context.informers.get(&Resource::SERVICES), context.slices());
        services.add_index(ADDRESS_INDEX, addresses_in);
        slices.add_index(ADDRESS_INDEX, addresses_in);
        services.add_index(networks::INDEX, networks::names_of);
        Self {
            domain: context.options.cluster_domain.trim_matches('.').to_ascii_lowercase(),
            own_addresses: context.options.cluster_dns.clone(),
            resolv_conf: context.options.resolv_conf.clone(),
            nodes: context.informers.get(&Resource::NODES),
            services,
            slices,
        }
    }
}

impl Handler for Resolver {
    fn handle(&self, query: &[u8], by_tcp: bool) -> Action {
        let zone = Zone { domain: &self.domain, objects: self };
        let (domains, plain) = networks::take_domains(query).unwrap_or_default();
        let node = |name: &str| {
            let found = networks::search(name, &domains, &self.services, zone);
            if !found.is_empty() {
                return Some(found);
            }
            self.nodes.get(&Key::new("", name)).map(|n| addresses_of(&n, "InternalIP"))
        };
        match wire::answer(query, by_tcp, zone, &node) {
            Action::Forward if !domains.is_empty() => {
                Action::Resolve(plain, Box::new(|reply| Some(reply.to_vec())))
            }
            action => action,
        }
    }

    /// Reads the file for each query, since a VPN or DHCP may change it at any time.
    fn servers(&self) -> Vec<SocketAddr> {
        let mut settings = match &self.resolv_conf {
            Some(path) => Settings::parse(&std::fs::read_to_string(path).unwrap_or_default()),
            None => Settings::of_system(),
        };
        settings.servers.retain(|server| !self.own_addresses.contains(&server.ip()));
        settings.servers
    }
}

impl Objects for Resolver {
    fn service(&self, key: &Key) -> Option<Shared> {
        self.services.get(key)
    }

    fn slices(&self, service: &Key) -> Vec<Shared> {
        slices_of(&self.slices, service)
    }

    fn with_address(&self, address: IpAddr) -> Vec<Shared> {
        let address = address.to_string();
        [&self.services, &self.slices]
            .map(|informer| informer.indexed(ADDRESS_INDEX, &address))
            .concat()
    }

    fn has_services(&self, namespace: &str) -> bool {
        !self.services.list_in(namespace).is_empty()
    }
}

//! k3s's ConfigMap `coredns-custom`: stub domains, hosts and rewrites in front of cluster DNS.

mod config;
mod plugins;
mod syntax;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_base::lock;
use isopod_dns_server::{Action, failure, reply_to};
use isopod_kube_client::{Client, Key, Query, Resource, TypedInformer};
use isopod_kube_types::Kind;
use isopod_kube_types::core::ConfigMap;
use simple_dns::{Name, Packet, PacketFlag};

use self::config::{Config, Route};
use self::plugins::{Files, Upstream};
use super::{networks, wire};
use crate::events::Events;
use crate::informers::decode;

/// The wait for the ConfigMap at the start. A server of an older release forbids reading it.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

/// Watches the ConfigMap, and reports the parts of it that are not carried out.
pub(super) fn watch(client: &Client, events: &Events) -> TypedInformer<ConfigMap> {
    let key = Key::new("kube-system", "coredns-custom");
    let informer = TypedInformer::start(client, &Resource::CONFIG_MAPS, Query::named(&key), decode);
    let events = events.clone();
    informer.on_change(move |change| {
        let Some(object) = change.new.as_deref() else { return };
        for problem in read(object).1 {
            tracing::warn!("coredns-custom: {problem}");
            events.warning(&object.reference(), "UnsupportedCorefile", &problem);
        }
    });
    informer
}

/// Waits until private names would no longer be sent to the node's servers.
pub(super) async fn synced(informer: &TypedInformer<ConfigMap>) {
    // After the timeout, serving without the custom configuration is better than not serving.
    if tokio::time::timeout(SYNC_TIMEOUT, informer.synced()).await.is_err() {
        tracing::warn!("serving DNS before its custom configuration has been read");
    }
}

/// Applies the ConfigMap to queries.
pub(super) struct Custom {
    config: Arc<Mutex<Arc<Config>>>,
    /// The addresses of cluster DNS.
    pub(super) own_addresses: Mutex<Vec<IpAddr>>,
}

impl Custom {
    pub(super) fn new(informer: &TypedInformer<ConfigMap>) -> Self {
        let config: Arc<Mutex<Arc<Config>>> = Arc::default();
        let current = Arc::clone(&config);
        informer.on_change(move |change| {
            let new = change.new.as_deref().map(|object| read(object).0);
            *lock(&current) = Arc::new(new.unwrap_or_default());
        });
        Self { config, own_addresses: Mutex::default() }
    }

    /// Decides on a query. `cluster` handles one for the cluster's own names.
    pub(super) fn handle(
        &self,
        query: &[u8],
        by_tcp: bool,
        cluster: impl Fn(&[u8]) -> Action,
    ) -> Action {
        let Some((packet, route)) = self.route(query) else { return cluster(query) };
        let question = &packet.questions[0];
        let reply = |bytes: Option<Vec<u8>>| bytes.map_or(Action::Ignore, Action::Reply);

        let (name, asks_cluster, upstream) = match route {
            Route::Lookup { name, asks_cluster, upstream } => (name, asks_cluster, upstream),
            Route::Answer(status, records) => {
                let mut answer = reply_to(&packet);
                answer.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
                *answer.rcode_mut() = status;
                answer.answers = wire::select(&question.qname, &records, question.qtype);
                return reply(wire::finish(answer, &packet, by_tcp));
            }
        };

        let is_rewritten = name != absolute(&question.qname);
        let asked = if is_rewritten { rename_query(&packet, &name) } else { Some(query.to_vec()) };
        let Some(asked) = asked else { return reply(failure(query, false)) };
        let action = if asks_cluster { cluster(&asked) } else { Action::Forward };

        let original = query.to_vec();
        let restore = move |bytes: &[u8]| match is_rewritten {
            true => rename_reply(bytes, &original, by_tcp),
            false => Some(bytes.to_vec()),
        };
        match action {
            Action::Ignore => Action::Ignore,
            Action::Reply(bytes) => reply(restore(&bytes)),
            _ if upstream == Upstream::Unusable => reply(failure(query, false)),
            Action::Forward if asks_cluster && !is_rewritten => Action::Forward,
            Action::Forward => {
                let plain = networks::take_domains(&asked).map_or(asked, |(_, plain)| plain);
                Action::Resolve(plain, Box::new(restore))
            }
            Action::Resolve(sent, finish) => {
                Action::Resolve(sent, Box::new(move |bytes| restore(&finish(bytes)?)))
            }
        }
    }

    /// Returns the servers for a query that is sent for a client's, unless they are the node's.
    pub(super) fn servers(&self, received: &[u8], sent: &[u8]) -> Option<Vec<SocketAddr>> {
        let (packet, of_sent) = self.route(sent)?;
        let route = match self.route(received)?.1 {
            // Another name is the target of an ExternalName Service, and has a route of its own.
            Route::Lookup { name, .. } if name != absolute(&packet.questions[0].qname) => of_sent,
            route => route,
        };
        match route {
            Route::Lookup { upstream: Upstream::Node, .. } => None,
            Route::Lookup { upstream: Upstream::Servers(mut servers), .. } => {
                servers.retain(|server| !lock(&self.own_addresses).contains(&server.ip()));
                Some(servers)
            }
            // This server answers such a target itself, when the client asks for it.
            Route::Lookup { upstream: Upstream::Unusable, .. } | Route::Answer(..) => {
                Some(Vec::new())
            }
        }
    }

    /// Returns a query with one question and its route, unless there is no configuration.
    fn route<'a>(&self, query: &'a [u8]) -> Option<(Packet<'a>, Route)> {
        let config = Some(Arc::clone(&lock(&self.config))).filter(|config| !config.is_empty())?;
        let packet = Packet::parse(query).ok().filter(|it| !it.has_flags(PacketFlag::RESPONSE))?;
        let [question] = &packet.questions[..] else { return None };
        let route =
            config.route(&absolute(&question.qname), question.qtype, &lock(&self.own_addresses));
        Some((packet, route))
    }
}

fn read(object: &ConfigMap) -> (Config, Vec<String>) {
    let files: Files = object.data.clone().into_iter().collect();
    Config::parse(&files)
}

fn absolute(name: &Name<'_>) -> String {
    format!("{name}.").to_ascii_lowercase()
}

fn rename_query(query: &Packet<'_>, name: &str) -> Option<Vec<u8>> {
    let mut renamed = query.clone();
    renamed.questions[0].qname = Name::new(name.trim_end_matches('.')).ok()?.into_owned();
    renamed.build_bytes_vec().ok()
}

/// Gives a reply the name that the client asked for, without which its resolver drops it.
fn rename_reply(reply: &[u8], query: &[u8], by_tcp: bool) -> Option<Vec<u8>> {
    let query = Packet::parse(query).ok()?;
    let mut reply = Packet::parse(reply).ok()?;
    let used = reply.questions.first().map(|question| absolute(&question.qname));

    reply.questions.clone_from(&query.questions);
    for record in reply.answers.iter_mut().filter(|it| Some(absolute(&it.name)) == used) {
        record.name = query.questions.first()?.qname.clone();
    }
    wire::finish(reply, &query, by_tcp)
}

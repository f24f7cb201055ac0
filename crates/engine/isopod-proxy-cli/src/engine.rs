//! Reads the engine's containers, and follows their changes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use isopod_base::Backoff;
use isopod_client::api::ContainerList;
use isopod_client::api::apps::{FORWARD_LABEL, SITE_SERVICE};
use isopod_client::{Client, Endpoint};
use isopod_docker_types::{ContainerSummary, Filters};
use tokio::sync::Notify;

use crate::address;
use crate::directory::{Directory, Images};
use crate::plan::{self, Container, Labels};

const EVENTS: [&str; 10] = [
    "connect",
    "create",
    "destroy",
    "die",
    "disconnect",
    "health_status",
    "pause",
    "rename",
    "start",
    "unpause",
];
const NETWORK_LABELS: [&str; 2] = ["isopod.proxy.network", "traefik.docker.network"];
const PREDEFINED_NETWORKS: [&str; 3] = ["bridge", "host", "none"];
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// The time for a list of the containers. The worker is not looked after meanwhile.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Engine {
    client: Client,
    list: ContainerList,
    /// Whether `list` has changes that [`Self::containers`] has not returned yet.
    has_news: bool,
    images: Images,
    /// The place to save `images`.
    directory: Directory,
    is_rootless: bool,
}

impl Engine {
    pub(crate) fn new(socket: &Path, directory: Directory, is_rootless: bool) -> Self {
        // The file is a cache. If it cannot be read, the engine is asked again, and a container
        // whose image is gone by then is reported as a problem.
        let images = directory.images().unwrap_or_default();
        let list = ContainerList::default();
        Self { client: client(socket), list, has_news: true, images, directory, is_rootless }
    }

    pub(crate) fn is_rootless(&self) -> bool {
        self.is_rootless
    }

    /// Returns all containers, also those that have stopped. Those without labels are included,
    /// because a route's `forward_auth` may name them. Returns `None` if none has changed since the
    /// last list that was returned.
    pub(crate) async fn containers(&mut self) -> Result<Option<Vec<Container>>> {
        let ask = async {
            self.has_news |= self.list.refresh(&self.client).await?;
            if !self.has_news {
                return Ok(None);
            }
            let containers = self.describe_all().await?;
            self.has_news = false;
            Ok(Some(containers))
        };
        tokio::time::timeout(LIST_TIMEOUT, ask).await?
    }

    async fn describe_all(&mut self) -> Result<Vec<Container>> {
        self.learn_images().await?;
        let all = self.list.all();

        let has_network_choice = |it: &ContainerSummary| {
            it.network_settings.networks.len() > 1
                || NETWORK_LABELS.iter().any(|label| it.labels.contains_key(*label))
        };
        let networks = match all.iter().any(has_network_choice) {
            true => self.client.networks().list(&Filters::default()).await?,
            false => Vec::new(),
        };

        let mut containers = Vec::new();
        for summary in all {
            let owner = address::namespace_owner(summary, all);
            let image_labels = self.images.labels.get(&summary.image_id);
            let Some(mut container) = describe(summary, owner, image_labels) else { continue };

            // A rootless engine's networks are in a namespace of their own, so the proxy cannot
            // reach the addresses in them. Such containers are reached through published ports.
            if !self.is_rootless || owner.host_config.network_mode == "host" {
                let [own, traefiks] = NETWORK_LABELS.map(|label| container.labels.get(label));
                let choose = |name: Option<&String>| {
                    address::choose(owner, name.map(|it| it.trim()), &networks)
                };
                // Traefik takes another network if the container is not on the one that it names.
                let chosen =
                    if own.is_some() { choose(own) } else { choose(traefiks).or(choose(None)) };
                container.address = chosen.clone().unwrap_or_default();
                container.network_fault = chosen.err();
            }
            containers.push(container);
        }
        Ok(containers)
    }

    /// Looks up the images that are new, and forgets those that no container uses.
    async fn learn_images(&mut self) -> Result<()> {
        let has_settings =
            |it: &&ContainerSummary| it.labels.keys().any(|name| plan::is_setting(name));
        let summaries = self.list.all().iter().filter(has_settings);
        let used = BTreeSet::from_iter(summaries.map(|summary| &summary.image_id));

        let mut images = self.images.clone();
        images.labels.retain(|id, _| used.contains(id));
        for id in used {
            if images.labels.contains_key(id) {
                continue;
            }
            let mut labels = match self.client.images().inspect(id).await {
                Ok(image) => image.config.unwrap_or_default().labels,
                Err(error) if error.is_not_found() => continue,
                Err(error) => return Err(error.into()),
            };
            labels.retain(|name, _| plan::publishes(name));
            images.labels.insert(id.clone(), labels);
        }

        if images != self.images
            && let Err(error) = self.directory.save_images(&images)
        {
            tracing::warn!("cannot save the labels of images: {error:#}");
        }
        self.images = images;
        Ok(())
    }
}

/// Notifies `changes` whenever the containers may have changed. While the engine is down, it keeps
/// trying for as long as `is_installed` holds.
pub(crate) async fn follow(socket: &Path, changes: &Notify, is_installed: impl Fn() -> bool) {
    let client = client(socket);
    let mut filters = Filters::default();
    EVENTS.into_iter().for_each(|event| filters.add("event", event));

    let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX, 0);
    while is_installed() {
        match client.events(&filters, "", "").await {
            Ok(mut events) => {
                changes.notify_one();
                // A broken stream is treated like one that has ended: both need a new connection.
                while let Ok(Some(_)) = events.next().await {
                    changes.notify_one();
                }
                tracing::info!("the proxy lost the engine, and keeps its last routes");
                backoff = Backoff::new(RETRY_MIN, RETRY_MAX, 0);
            }
            Err(error) => tracing::debug!("the proxy cannot follow the engine's events: {error}"),
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

/// Returns a client that never starts the engine, since the user may have stopped it on purpose.
fn client(socket: &Path) -> Client {
    Client::new(Endpoint::Unix(socket.to_owned()), false, None)
}

/// Returns the proxy's view of a container, or `None` for a one-off or nameless one.
///
/// `owner` has the container's network namespace, and so its published ports. `image_labels` is
/// `None` if the image was gone before the proxy saw it.
fn describe(
    summary: &ContainerSummary,
    owner: &ContainerSummary,
    image_labels: Option<&Labels>,
) -> Option<Container> {
    let compose = |name: &str| summary.labels.get(&format!("com.docker.compose.{name}"));
    let is_one_off = compose("oneoff").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if is_one_off && !summary.labels.contains_key(FORWARD_LABEL) {
        return None;
    }
    // A start-first update gives the suffix `.standby` to the container that must get no new request.
    let is_standby =
        summary.names.iter().any(|name| name.ends_with(".standby")) && compose("service").is_some();
    let service = match (compose("project"), compose("service")) {
        (Some(project), Some(service)) => format!("{project}/{service}"),
        _ => summary.names.first()?.trim_start_matches('/').to_owned(),
    };

    // Whoever creates a container chooses its labels, and must not get the requests for the site's API.
    if plan::owner_of(&service) == plan::owner_of(SITE_SERVICE) {
        return None;
    }

    // An image must not publish itself, so publishing labels that the container has inherited from
    // it are dropped. The image's other settings stay, since they may restrict access. If the image
    // is unknown, every label counts as inherited.
    let inherited = image_labels.unwrap_or(&summary.labels);
    let is_from_image =
        |name: &String, value| plan::publishes(name) && inherited.get(name) == Some(value);
    let settings = summary
        .labels
        .iter()
        .filter(|(name, value)| plan::is_setting(name) && !is_from_image(name, *value));
    let labels = settings.map(|(name, value)| (name.to_ascii_lowercase(), value.clone())).collect();

    let HostPorts { published, public } = HostPorts::of(owner);
    let tcp = summary.ports.iter().filter(|port| port.kind == "tcp");
    let is_waiting =
        ["(health: starting)", "(unhealthy)"].iter().any(|it| summary.status.contains(it));
    Some(Container {
        id: summary.id.clone(),
        service,
        created_s: summary.created,
        is_ready: summary.state == "running" && !is_waiting,
        // A checkpoint or a backup pauses it for a moment, which its visitors should wait out.
        is_starting: ["created", "paused", "restarting"].contains(&summary.state.as_str())
            || summary.status.contains("(health: starting)"),
        is_standby,
        labels,
        is_distrusted: image_labels.is_none()
            && summary.labels.keys().any(|name| plan::is_setting(name) && plan::publishes(name)),
        address: None,
        dns_names: dns_names(owner),
        network_fault: None,
        published,
        public,
        exposed: tcp.map(|port| port.private_port).collect(),
    })
}

/// The host's side of a container's TCP ports, as in the fields of [`Container`].
struct HostPorts {
    published: BTreeMap<u16, SocketAddr>,
    public: BTreeMap<u16, u16>,
}

impl HostPorts {
    fn of(owner: &ContainerSummary) -> Self {
        let mut published = BTreeMap::new();
        let mut public = BTreeMap::new();
        for port in owner.ports.iter().filter(|port| port.kind == "tcp" && port.public_port != 0) {
            // A port without an address is bound to all of them, and is reached on loopback.
            let address = port.ip.parse().ok().filter(|address: &IpAddr| !address.is_unspecified());
            let local =
                SocketAddr::new(address.unwrap_or(Ipv4Addr::LOCALHOST.into()), port.public_port);
            published.insert(port.private_port, local);
            if !address.is_some_and(|address| address.is_loopback()) {
                public.insert(port.private_port, port.public_port);
            }
        }
        Self { published, public }
    }
}

/// Returns a container's names on each network that has a DNS server.
fn dns_names(summary: &ContainerSummary) -> BTreeMap<String, BTreeSet<String>> {
    let mut all = BTreeMap::new();
    for (network, endpoint) in &summary.network_settings.networks {
        if !PREDEFINED_NETWORKS.contains(&network.as_str()) {
            let names = endpoint.dns_names.iter().map(|name| name.to_ascii_lowercase());
            all.insert(network.clone(), names.collect());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_counts_only_if_it_is_known_not_to_be_the_images() {
        let labels = Labels::from([("isopod.proxy.domain".to_owned(), "a.test".to_owned())]);
        let summary = ContainerSummary {
            names: vec!["/web".to_owned()],
            labels: labels.clone(),
            ..ContainerSummary::default()
        };
        for (image_labels, routes, problems) in
            [(Some(Labels::new()), 1, 0), (Some(labels), 0, 0), (None, 0, 1)]
        {
            let container = describe(&summary, &summary, image_labels.as_ref()).unwrap();
            let options = plan::Options { reads_traefik_labels: false, https_port: 443 };
            let plan = plan::plan(&[container], options, None);
            assert_eq!((plan.routes.len(), plan.problems.len()), (routes, problems), "{plan:?}");
        }
    }
}

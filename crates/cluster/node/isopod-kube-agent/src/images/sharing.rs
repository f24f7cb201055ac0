//! Copies images that were built on other nodes.
//!
//! Whoever supplies an image runs code on this node. So only trusted nodes, which are the servers
//! and those that the administrator has labelled, can take the place of a registry. Other nodes
//! supply only what no registry and no trusted node has.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use http::Method;
use isopod_base::lock;
use isopod_cri::{Code, v1};
use isopod_kube_client::{Body, Client};
use isopod_kube_types::core::Node;
use isopod_kube_types::{ConditionStatus, ConditionType, Meta};
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::error::{CopyError, Error, PeerError};
use crate::agent::Agent;
use crate::describe;
use crate::peers::{Peers, SERVER_LABEL, is_reachable};
use crate::runtime::call;
use crate::worker::Worker;

/// A kubelet cannot set a label with this prefix.
pub(super) const BUILDER_LABEL: &str = "node-restriction.kubernetes.io/image-builder";
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that a machine has to accept a connection, if this node has the image already.
const REACH_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for which a node that did not answer is asked only as a last resort.
const SILENCE: Duration = Duration::from_secs(30);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// The most untrusted nodes that are asked for one image.
const UNTRUSTED_MAX: usize = 64;
const OFFER_BYTES_MAX: usize = 8 << 20;

#[derive(Default)]
pub(super) struct Sharing {
    /// Held during a copy, so that the replicas of a pod share one.
    copying: tokio::sync::Mutex<()>,
    silent_since: Mutex<HashMap<String, Instant>>,
}

impl Sharing {
    /// Removes the nodes that have recently failed to answer.
    fn remove_silent(&self, nodes: &mut Vec<Arc<Node>>) {
        let mut silent = lock(&self.silent_since);
        silent.retain(|_, since| since.elapsed() < SILENCE);
        nodes.retain(|node| !silent.contains_key(node.name()));
    }
}

/// The point in the search for an image at which nodes are asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Before any pull.
    First,
    /// Before a pull that takes precedence, so only an image that is shared already is updated.
    BeforeRegistry,
    /// After a failed pull. `has_image` says whether any image has the name here.
    AfterRegistry { has_image: bool },
}

/// The state of an image's name after [`update`].
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The name refers to no copy from another node, or the copy's original is gone.
    Unshared,
    /// The name refers to a copy, and no node has a better image.
    Current,
    /// The image was just copied from the named node.
    Copied(String),
    /// The image was built here, but other nodes use the older build of the named, trusted node.
    Outranked(String),
}

/// An image that this node or another has under the name.
#[derive(Clone)]
struct Offer {
    node: Arc<Node>,
    image: v1::SharedImage,
    is_trusted: bool,
}

impl Offer {
    /// A copy is trusted only if both its holder and the node that it came from are.
    fn new(node: &Arc<Node>, image: v1::SharedImage) -> Self {
        let is_trusted = is_trusted(node) && image.origin.as_ref().is_none_or(|it| it.is_trusted);
        Self { node: Arc::clone(node), image, is_trusted }
    }

    /// Returns the node that has the original.
    fn origin(&self) -> &str {
        self.image.origin.as_ref().map_or(self.node.name(), |origin| &origin.node)
    }

    /// Returns whether the image was copied to its holder, and not built there.
    fn is_copy(&self) -> bool {
        self.image.origin.is_some()
    }

    /// Returns whether this offer should take the name from this node's `own` image.
    fn replaces(&self, own: &Self) -> bool {
        let is_newer = self.image.named_at > own.image.named_at;
        self.image.id != own.image.id
            && match (self.is_trusted, own.is_trusted) {
                (false, true) => false,
                // An untrusted copy always gives way. A newer build made on this machine stays.
                (true, false) => is_newer || own.is_copy(),
                _ => is_newer,
            }
    }

    /// Returns whether other nodes prefer this offer to this node's `own` image, for its trust.
    fn outranks(&self, own: &Self) -> bool {
        self.is_trusted && !own.is_trusted && self.image.id != own.image.id
    }
}

fn is_trusted(node: &Node) -> bool {
    node.label(SERVER_LABEL).is_some() || node.label(BUILDER_LABEL) == Some("true")
}

/// Gives a name the best image that the cluster's nodes have under it.
pub(super) async fn update(
    worker: &Worker,
    reference: &str,
    stage: Stage,
) -> Result<Outcome, Error> {
    let agent = &worker.agent;
    let (Some(peers), Some(own_node)) = (&agent.peers, agent.node()) else {
        return Ok(Outcome::Unshared);
    };
    // Other runtimes lack the calls that describe and copy an image.
    let is_engine = agent.runtime.version.runtime_name.starts_with("isopod");
    let is_by_digest = reference.contains('@');
    if !is_engine || is_by_digest {
        return Ok(Outcome::Unshared);
    }
    let own = own_offer(agent, &own_node, reference).await?;
    if own.is_none() && stage == Stage::BeforeRegistry {
        return Ok(Outcome::Unshared);
    }
    // No node can have a better image for a name that states the ID.
    if let Some(own) =
        own.as_ref().filter(|own| own.is_trusted && names_id(reference, &own.image.id))
    {
        return Ok(if own.is_copy() { Outcome::Current } else { Outcome::Unshared });
    }

    let accepts_untrusted = match &own {
        Some(own) => !own.is_trusted,
        None => stage == Stage::AfterRegistry { has_image: false },
    };
    let is_last_resort = matches!(stage, Stage::AfterRegistry { .. });
    let mut expected =
        candidates(&peers.nodes().await, agent, reference, own.as_ref(), accepts_untrusted);
    // Replicated volumes leave a lost machine long before its Node shows the loss.
    let may_fail_over = worker.has_replicated_volume.load(Ordering::Relaxed);
    if !is_last_resort && may_fail_over {
        expected = reachable(expected).await;
    }
    let mut nodes = expected.clone();
    if !is_last_resort {
        agent.images.sharing.remove_silent(&mut nodes);
        if !nodes.is_empty() && (own.is_some() || is_present(agent, reference).await) {
            nodes = reachable(nodes).await;
        }
    }

    let (mut offers, lacking) = ask_all(agent, peers, &nodes, reference).await;
    // A machine whose disk hangs accepts connections and stays ready, but may never answer.
    if !(may_fail_over && own.is_some()) {
        check_none_is_silent(reference, &expected, &offers, own.as_ref(), &lacking)?;
    }

    // Removing the original is the way back to the registry's image.
    let is_withdrawn = |offer: &Offer| {
        let is_ours = offer.origin() == own_node.name();
        let is_original_gone =
            if is_ours { own.is_none() } else { lacking.contains(&offer.origin()) };
        is_original_gone && !is_last_resort
    };
    offers.retain(|offer| {
        own_node.label("kubernetes.io/arch") == Some(&offer.image.architecture)
            && (offer.is_trusted || accepts_untrusted)
            && !is_withdrawn(offer)
    });

    let own = own.as_ref().filter(|own| !is_withdrawn(own));
    take_best(agent, peers, reference, offers, own).await
}

/// Fails if the name is a build's, and a trusted one of the `expected` nodes has not answered. That node
/// is ready, and it may have a newer build.
fn check_none_is_silent(
    reference: &str,
    expected: &[Arc<Node>],
    offers: &[Offer],
    own: Option<&Offer>,
    lacking: &[&str],
) -> Result<(), Error> {
    let is_pinned = offers.iter().chain(own).any(|it| names_id(reference, &it.image.id));
    if is_pinned || (offers.is_empty() && own.is_none()) {
        return Ok(());
    }
    let has_answered =
        |name: &str| lacking.contains(&name) || offers.iter().any(|it| it.node.name() == name);
    let is_ready = |node: &Node| node.status.conditions.is_true(ConditionType::Ready);
    let silent = expected
        .iter()
        .find(|node| is_trusted(node) && is_ready(node) && !has_answered(node.name()));
    silent.map_or(Ok(()), |node| Err(Error::Unanswered(node.name().to_owned())))
}

/// Returns whether a name has the tag `id-PREFIX`, by which `isopod up` pins the image with this ID.
fn names_id(reference: &str, id: &str) -> bool {
    const DIGITS_MIN: usize = 12;

    let Some((_, prefix)) = reference.rsplit_once(":id-") else { return false };
    prefix.len() >= DIGITS_MIN && id.trim_start_matches("sha256:").starts_with(prefix)
}

/// Returns whether the runtime has an image of this name. "No" only costs a longer wait.
async fn is_present(agent: &Agent, reference: &str) -> bool {
    let request =
        v1::ImageStatusRequest { image: Some(super::image_spec(reference)), verbose: false };
    call(agent.runtime.images().image_status(request)).await.is_ok_and(|it| it.image.is_some())
}

/// Leaves out the machines that are off. A failover must not wait for the one that it replaces.
async fn reachable(nodes: Vec<Arc<Node>>) -> Vec<Arc<Node>> {
    let probes = nodes.into_iter().map(|node| async move {
        let is_up = is_reachable(&node, REACH_TIMEOUT).await;
        if !is_up {
            tracing::info!(node = node.name(), "passing over a node that does not answer");
        }
        is_up.then_some(node)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Copies the best offer if it replaces this node's `own` image. Trust counts first, then age.
async fn take_best(
    agent: &Agent,
    peers: &Peers,
    reference: &str,
    mut offers: Vec<Offer>,
    own: Option<&Offer>,
) -> Result<Outcome, Error> {
    offers.sort_by_key(|offer| std::cmp::Reverse((offer.is_trusted, offer.image.named_at)));
    match (offers.first(), own) {
        (Some(best), own) if own.is_none_or(|own| best.replaces(own)) => {
            let holders = offers.iter().filter(|offer| offer.image.id == best.image.id);
            copy(agent, peers, reference, best, holders.map(|offer| &offer.node).collect()).await
        }
        (_, Some(own)) if own.is_copy() => Ok(Outcome::Current),
        (Some(best), Some(own)) if best.outranks(own) => {
            Ok(Outcome::Outranked(best.origin().to_owned()))
        }
        _ => Ok(Outcome::Unshared),
    }
}

/// Returns the image that this node shares under a name, if it has one.
async fn own_offer(
    agent: &Agent,
    node: &Arc<Node>,
    reference: &str,
) -> Result<Option<Offer>, Error> {
    let spec = super::image_spec(reference);
    let image = match call(agent.runtime.images().isopod_describe_image(spec)).await {
        Ok(image) => image,
        // The node may have a newer build, whose name a copy must not take.
        Err(source) if matches!(source.code(), Code::Unavailable | Code::DeadlineExceeded) => {
            return Err(Error::Inspect { name: reference.to_owned(), source });
        }
        Err(error) => {
            tracing::debug!(image = reference, "this node does not share the image: {error}");
            return Ok(None);
        }
    };

    // This node believes its own record of a copy's origin, even if other nodes do not trust it.
    let mut offer = Offer::new(node, image);
    offer.is_trusted |= offer.image.origin.as_ref().is_some_and(|origin| origin.is_trusted);
    Ok(Some(offer))
}

/// Returns the nodes to ask: the trusted ones, and of the others those likeliest to have the image.
fn candidates(
    nodes: &[Arc<Node>],
    agent: &Agent,
    reference: &str,
    own: Option<&Offer>,
    accepts_untrusted: bool,
) -> Vec<Arc<Node>> {
    let can_share = |node: &&Arc<Node>| {
        let runtime = &node.status.node_info.container_runtime_version;
        let is_other = node.name() != agent.options.node_name;
        let ready = node.status.conditions.get(ConditionType::Ready);
        let is_lost = ready.is_none_or(|ready| ready.status == ConditionStatus::Unknown);
        is_other && !is_lost && !node.is_silent() && runtime.starts_with("isopod://")
    };
    let (mut trusted, mut others): (Vec<_>, Vec<_>) =
        nodes.iter().filter(can_share).cloned().partition(|node| is_trusted(node));
    if accepts_untrusted {
        let name = super::repository(reference) + super::split(reference).1;
        others.sort_by_cached_key(|node| {
            let mut names = node.status.images.iter().flat_map(|it| &it.names);
            let is_origin = own.is_some_and(|own| own.origin() == node.name());
            let lists_image = names.any(|it| *it == name);
            std::cmp::Reverse((is_origin, lists_image))
        });
        trusted.extend(others.into_iter().take(UNTRUSTED_MAX));
    }
    trusted
}

/// Returns the nodes' offers, and the names of those that answer that they have none.
async fn ask_all<'a>(
    agent: &Agent,
    peers: &Peers,
    nodes: &'a [Arc<Node>],
    reference: &str,
) -> (Vec<Offer>, Vec<&'a str>) {
    let answers = nodes
        .iter()
        .map(|node| async move { timeout(ASK_TIMEOUT, ask(peers, node, reference)).await? });

    let mut offers = Vec::new();
    let mut lacking = Vec::new();
    for (node, answer) in nodes.iter().zip(join_all(answers).await) {
        match answer {
            Ok(Some(image)) => offers.push(Offer::new(node, image)),
            Ok(None) => lacking.push(node.name()),
            Err(error) => {
                tracing::warn!(
                    node = node.name(),
                    image = reference,
                    "cannot ask for an image: {}",
                    describe(&error)
                );
                lock(&agent.images.sharing.silent_since).insert(node.name().into(), Instant::now());
            }
        }
    }
    (offers, lacking)
}

async fn ask(peers: &Peers, node: &Node, name: &str) -> Result<Option<v1::SharedImage>, PeerError> {
    let mut body = match get(&peers.connect(node)?, &[("name", name)]).await {
        Err(error) if error.is_not_found() => return Ok(None),
        body => body?,
    };
    let mut bytes = Vec::new();
    while let Some(chunk) = body.chunk().await? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > OFFER_BYTES_MAX {
            return Err(PeerError::TooLarge);
        }
    }
    Ok(Some(v1::SharedImage::decode(&*bytes)?))
}

async fn get(client: &Client, query: &[(&str, &str)]) -> Result<Body, isopod_kube_client::Error> {
    let query = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
    let path = format!("/images?{query}");
    Ok(client
        .request(Method::GET, &path, Default::default(), Default::default())
        .await?
        .into_body())
}

/// Copies an offer's missing blobs from the first of its holders that delivers them.
async fn copy(
    agent: &Agent,
    peers: &Peers,
    reference: &str,
    offer: &Offer,
    holders: Vec<&Arc<Node>>,
) -> Result<Outcome, Error> {
    let origin =
        Some(v1::ImageOrigin { node: offer.origin().into(), is_trusted: offer.is_trusted });
    // The name is ours, whatever the other node says.
    let image = v1::SharedImage { name: reference.into(), origin, ..offer.image.clone() };
    let _copying = agent.images.sharing.copying.lock().await;
    let mut errors = Vec::new();
    for node in holders {
        match copy_from(agent, peers, node, &image).await {
            Ok(()) => return Ok(Outcome::Copied(node.name().to_owned())),
            Err(source) => errors.push(CopyError { node: node.name().to_owned(), source }),
        }
    }
    Err(Error::Copy(errors))
}

async fn copy_from(
    agent: &Agent,
    peers: &Peers,
    node: &Node,
    image: &v1::SharedImage,
) -> Result<(), PeerError> {
    let client = &peers.connect(node)?;
    let missing = call(agent.runtime.images().isopod_missing_blobs(image.clone())).await?.digests;

    let (sender, mut receiver) = mpsc::channel(16);
    let download = async move {
        // If the engine stops reading, its own error says why.
        sender.send(v1::BlobChunk { image: Some(image.clone()), ..Default::default() }).await.ok();
        for digest in missing {
            let query = [("name", &*image.name), ("blob", &*digest)];
            let mut body = get(client, &query).await?;
            let mut chunk = v1::BlobChunk { digest, ..Default::default() };
            while sender.send(chunk).await.is_ok() {
                let next = timeout(CHUNK_TIMEOUT, body.chunk()).await?;
                let Some(data) = next? else { break };
                chunk = v1::BlobChunk { data: data.into(), ..Default::default() };
            }
        }
        Ok::<(), PeerError>(())
    };

    let chunks = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
    let mut images = agent.runtime.images();
    let (downloaded, stored) = tokio::join!(download, images.isopod_copy_image(chunks));
    downloaded.and(stored.map(drop).map_err(|status| PeerError::Runtime(status.into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tag_with_the_images_own_id_pins_it() {
        let id = "sha256:0123456789abcdef";
        assert!(names_id("r.test:5000/web:id-0123456789ab", id));
        for other in ["web:id-ffffffffffff", "web:id-0", "web:id-", "web:0123456789ab"] {
            assert!(!names_id(other, id), "{other}");
        }
    }
}

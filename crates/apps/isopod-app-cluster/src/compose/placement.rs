//! Keeps a project's volumes on one node, and its own images on two.
//!
//! A local volume ties its pods to its node. Left to the scheduler, which spreads pods, each node
//! gets one and so becomes a single point of failure, and a pod that mounts two may fit nowhere.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::{Application, PROJECT_LABEL};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::is_up;
use isopod_kube_operations::relocation::probe::{Outcome, Probe};
use isopod_kube_operations::relocation::room::can_run;
use isopod_kube_operations::simulate::SIMULATED;
use isopod_kube_types::core::{
    Node, PersistentVolumeClaim, Pod, PodPhase, PodSpec, PullPolicy, TaintEffect,
};
use isopod_kube_types::storage::StorageClass;
use isopod_kube_types::{ConditionType, Json, Kind, Meta, lean};
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_kube_workload::extension::SINGLETON;
use isopod_registry::Reference;

use super::super::lifecycle::{Controller, claim_name, view};
use super::release::Change;
use super::{rollout, warn};
use crate::console::stdout;
use crate::image_name::has_digest;

/// The annotation by which the scheduler tells a provisioner where to create a claim's volume.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const LOCAL_PROVISIONER: &str = "rancher.io/local-path";
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
const ROLE: &str = "isopod.io/role";
/// The annotation of a node whose release knows of singletons.
const STOPS_SINGLETONS: &str = "isopod.io/stops-singletons";
const NODE_POLL_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const IMAGE_COPY_TIMEOUT: Duration = Duration::from_secs(300);

/// Services that are connected by their claims, and so must run on one node.
#[derive(Default)]
struct Group<'a> {
    claims: BTreeSet<&'a str>,
    pods: Vec<&'a PodSpec>,
}

/// Chooses the node of each new claim of a local class. `own_node` is the one that deploys.
///
/// A user who may not list nodes or classes leaves the choice to the scheduler.
pub(super) async fn keep_together(
    client: &Client,
    application: &mut Application,
    query: &Query,
    own_node: Option<&str>,
) -> Result<()> {
    if application.claims.is_empty() {
        return Ok(());
    }
    let classes: Vec<StorageClass> = list_if_allowed(client, &Query::default()).await?;
    let in_namespace = Query::in_namespace(&query.namespace);
    let existing: Vec<PersistentVolumeClaim> = list_if_allowed(client, &in_namespace).await?;
    let nodes: Vec<Node> = list_if_allowed(client, &Query::default()).await?;

    let placed = existing.iter().filter_map(|it| Some((it.name(), it.annotation(SELECTED_NODE)?)));
    let chosen = choose(application, &placed.collect(), &nodes, own_node);
    let mut new_homes = BTreeSet::new();
    for (name, object) in &mut application.claims {
        let mut claim: PersistentVolumeClaim = view(object);
        let is_its_class = |class: &&StorageClass| match &claim.spec.storage_class_name {
            Some(name) => class.name() == name,
            None => class.annotation(DEFAULT_CLASS) == Some("true"),
        };
        let class = classes.iter().find(is_its_class);
        let is_local = class.is_some_and(|class| class.provisioner == LOCAL_PROVISIONER);
        if let Some(node) = chosen.get(name).filter(|_| is_local) {
            claim.metadata.annotations.insert(SELECTED_NODE, node);
            *object = claim.to_json();
            if existing.iter().all(|it| it.name() != name) {
                new_homes.insert(node.as_str());
            }
        }
    }

    for node in nodes.iter().filter(|node| new_homes.contains(node.name())) {
        let is_here = |claim: &str| chosen.get(claim).is_some_and(|it| it == node.name());
        let controllers = application.services.iter().map(rollout::controller);
        let tied = controllers.map(view::<Controller>).filter(|it| it.claims().any(is_here));
        check_pod_limit(client, query, node, &Vec::from_iter(tied)).await?;
    }
    Ok(())
}

/// Fails if a node could not run some of a project's services beside the pods of others. Their volumes
/// would tie them to it, so they would wait for ever.
async fn check_pod_limit(
    client: &Client,
    own: &Query,
    node: &Node,
    tied: &[Controller],
) -> Result<()> {
    let project = tied.first().and_then(|controller| controller.label(PROJECT_LABEL));
    let is_own =
        |pod: &lean::Pod| pod.namespace() == own.namespace && pod.label(PROJECT_LABEL) == project;
    let on_node = Query::with_fields(format!("spec.nodeName={}", node.name()));
    let mut others: Vec<lean::Pod> = list_if_allowed(client, &on_node).await?;
    others.retain(|pod| pod.is_active() && !is_own(pod));

    // A job has no replicas, and needs room for one pod.
    let count: usize =
        tied.iter().map(|it| usize::try_from(it.replicas()).unwrap_or(0).max(1)).sum();
    ensure!(
        can_run(node, others.len() + count),
        "the new volumes belong on {}, which would exceed its limit of pods: deploy through another \
         server, or give this one a higher `--kubelet-arg max-pods=N`",
        node.name()
    );
    Ok(())
}

/// Lists objects, and none if the user may not.
pub(super) async fn list_if_allowed<K: Kind>(client: &Client, query: &Query) -> Result<Vec<K>> {
    match objects::list(client, query).await {
        Err(error) if error.code() == 403 => Ok(Vec::new()),
        listed => Ok(listed?),
    }
}

/// Lists the nodes, and none if the user may not.
pub(crate) async fn nodes(client: &Client) -> Result<Vec<Node>> {
    list_if_allowed(client, &Query::default()).await.context("cannot list the nodes")
}

/// Fails if a service must run only once, and a server's controllers would not wait for its end.
pub(crate) async fn check_singletons(client: &Client, application: &Application) -> Result<()> {
    let singleton = application.services.iter().find(|component| {
        let controller: Controller = view(rollout::controller(component));
        controller.template().metadata.annotations.get_str(SINGLETON) == Some("true")
    });
    let Some(service) = singleton else { return Ok(()) };

    let nodes: Vec<Node> = match objects::list(client, &Query::default()).await {
        Err(error) if error.code() == 403 => {
            warn(format!("cannot check that all servers honour {SINGLETON}: {error}"));
            return Ok(());
        }
        listed => listed?,
    };
    let mut servers = nodes.iter().filter(|node| node.annotation(ROLE) == Some("server"));
    if let Some(old) = servers.find(|node| node.annotation(STOPS_SINGLETONS).is_none()) {
        bail!(
            "{} could run twice, since the server {} is too old for {SINGLETON}: run `isopod cluster upgrade`",
            service.name,
            old.name()
        );
    }
    Ok(())
}

/// Returns a node for each claim: that of its group, of the project's other volumes, the deploying
/// one or the first, as far as the services' constraints admit it.
fn choose(
    application: &Application,
    placed: &BTreeMap<&str, &str>,
    nodes: &[Node],
    own_node: Option<&str>,
) -> BTreeMap<String, String> {
    let own =
        nodes.iter().find(|node| own_node.is_some() && node.label(HOSTNAME_LABEL) == own_node);
    let mut homes =
        Vec::from_iter(application.claims.keys().filter_map(|it| placed.get(&**it)).copied());

    // Those with the least choice go first, so that the others can join them.
    let candidates = |group: &Group<'_>| {
        let fits = |node: &&Node| group.pods.iter().all(|pod| admits(pod, node));
        Vec::from_iter(nodes.iter().filter(|node| is_usable(node)).filter(fits).map(Meta::name))
    };
    let controllers =
        Vec::from_iter(application.services.iter().map(rollout::controller).map(view));
    let mut groups = groups(&controllers);
    groups.sort_by_key(|group| candidates(group).len());

    let mut chosen = BTreeMap::new();
    for group in groups {
        let candidates = candidates(&group);
        let preferred = homes.iter().copied().chain(own.map(Meta::name));
        let free = preferred.chain(candidates.iter().copied()).find(|it| candidates.contains(it));
        let fixed = group.claims.iter().find_map(|claim| placed.get(claim)).copied();
        if let Some(node) = fixed.or(free) {
            homes.push(node);
            chosen.extend(group.claims.iter().map(|claim| ((*claim).to_owned(), node.to_owned())));
        }
    }
    chosen
}

fn groups(controllers: &[Controller]) -> Vec<Group<'_>> {
    let mut groups = Vec::<Group<'_>>::new();
    for controller in controllers {
        let own = BTreeSet::from_iter(controller.claims());
        let mut merged = Group { claims: own.clone(), pods: vec![controller.pod()] };
        for other in groups.extract_if(.., |other| !other.claims.is_disjoint(&own)) {
            merged.claims.extend(other.claims);
            merged.pods.extend(other.pods);
        }
        groups.extend((!own.is_empty()).then_some(merged));
    }
    groups
}

/// Reports whether a node takes pods without tolerations.
pub(super) fn is_usable(node: &Node) -> bool {
    node.status.conditions.is_true(ConditionType::Ready)
        && !node.spec.unschedulable
        && node.spec.taints.iter().all(|taint| taint.effect == Some(TaintEffect::PreferNoSchedule))
}

/// Reports whether a node meets the constraints in a pod's spec, which the conversion has written.
pub(crate) fn admits(pod: &PodSpec, node: &Node) -> bool {
    let required =
        pod.affinity.as_ref().and_then(|it| it.node_affinity.as_ref()?.required.as_ref());
    required.is_none_or(|selector| selector.matches(&node.metadata))
}

/// Says which services depend on which node, if the cluster has several.
pub(crate) async fn report(client: &Client, query: &Query) -> Result<()> {
    match nodes(client).await {
        Ok(nodes) if nodes.len() < 2 => return Ok(()),
        Ok(_) => {}
        // The release has succeeded by now.
        Err(error) => {
            warn(format!("{error:#}"));
            return Ok(());
        }
    }

    let mut replicated: Vec<PersistentVolumeClaim> = objects::list(client, query).await?;
    replicated.retain(super::copies::is_replicated);
    let has_one_copy = |claim: &str| replicated.iter().all(|it| it.name() != claim);

    let mut by_node = BTreeMap::<&str, BTreeSet<&str>>::new();
    let pods: Vec<Pod> = objects::list(client, query).await?;
    for pod in pods.iter().filter(|pod| pod.status.phase == Some(PodPhase::Running)) {
        if pod.spec.volumes.iter().filter_map(claim_name).any(has_one_copy) {
            let services = by_node.entry(&pod.spec.node_name).or_default();
            services.extend(pod.label(WORKLOAD_LABEL));
        }
    }
    for (node, services) in by_node {
        let services = Vec::from_iter(services).join(", ");
        writeln!(
            stdout(),
            "Node {node} has the volumes of {services}, which cannot run without it."
        )?;
    }
    Ok(())
}

/// Has a second node fetch each image that no registry is known to have, so that a service can
/// outlive the first. Those are the built ones, and those that were loaded or tagged on a node.
pub(super) async fn copy_images(client: &Client, query: &Query, change: &Change) {
    let Some(builder) = change.image_node.as_deref() else { return };
    let images = unpinned_images(&change.application);
    if images.is_empty() {
        return;
    }

    let nodes = match nodes(client).await {
        Ok(nodes) if nodes.len() < 2 => return,
        Ok(nodes) => nodes,
        Err(error) => return warn(format!("only one node may have the images: {error:#}")),
    };
    // The pods only save fetches, so without them every image is fetched.
    let pods: Vec<Pod> = objects::list(client, query).await.unwrap_or_default();

    for image in &images {
        let builder = change.built_images.contains(image).then_some(builder);
        if let Some(node) = second_holder(image, builder, &nodes, &pods)
            && let Err(error) = fetch_while_up(client, query, image, node).await
        {
            warn(format!("only one node has the image {image}: {}: {error:#}", node.name()));
        }
    }
}

/// Returns the images that the services name without a digest, and that a node may fetch.
fn unpinned_images(application: &Application) -> BTreeSet<String> {
    let mut images = BTreeSet::new();
    for component in &application.services {
        let controller: Controller = view(rollout::controller(component));
        let pod = controller.pod();
        let containers = pod.init_containers.iter().chain(&pod.containers);
        let fetchable = containers.filter(|it| it.image_pull_policy != Some(PullPolicy::Never));
        images.extend(fetchable.map(|it| it.image.clone()).filter(|it| !has_digest(it)));
    }
    images
}

/// Returns the node that is to fetch an image, unless two have it. `builder` is the host name of
/// the node that has just built it, and may not list it yet.
fn second_holder<'a>(
    image: &str,
    builder: Option<&str>,
    nodes: &'a [Node],
    pods: &[Pod],
) -> Option<&'a Node> {
    let is_builder = |node: &Node| builder.is_some() && node.label(HOSTNAME_LABEL) == builder;
    let has_it = |node: &&Node| {
        let own = pods.iter().filter(|pod| pod.spec.node_name == node.name());
        let runs_it = own.flat_map(|pod| &pod.spec.containers).any(|it| it.image == image);
        runs_it || is_builder(node) || lists(node, image)
    };
    let (holders, others): (Vec<_>, Vec<_>) = nodes.iter().filter(|it| is_up(it)).partition(has_it);
    if holders.len() >= 2 {
        return None;
    }
    others.into_iter().find(|node| is_usable(node) && node.label(SIMULATED).is_none())
}

/// Like [`fetch`], but does not wait for a node that is lost meanwhile.
async fn fetch_while_up(client: &Client, query: &Query, image: &str, node: &Node) -> Result<()> {
    let loss = async {
        loop {
            tokio::time::sleep(NODE_POLL_INTERVAL).await;
            // A failed read says nothing about the node, and the fetch has its own time limit.
            if let Ok(now) = objects::find::<Node>(client, &node.key()).await
                && now.is_none_or(|now| !is_up(&now))
            {
                bail!("the node is not ready");
            }
        }
    };
    tokio::select! {
        fetched = Box::pin(fetch(client, query, image, node.name())) => fetched,
        lost = loss => lost,
    }
}

/// Reports whether a node's status lists an image. A name that cannot be parsed matches nothing,
/// which at worst costs a needless fetch.
pub(crate) fn lists(node: &Node, image: &str) -> bool {
    let Ok(wanted) = Reference::parse(image).map(|it| it.with_default_tag()) else { return false };
    let names = node.status.images.iter().flat_map(|image| &image.names);
    names.filter_map(|name| Reference::parse(name).ok()).any(|own| {
        own.name() == wanted.name()
            && match wanted.digest() {
                Some(digest) => own.digest() == Some(digest),
                None => own.tag() == wanted.tag(),
            }
    })
}

/// Makes a node fetch an image of a project.
pub(crate) async fn fetch(client: &Client, query: &Query, image: &str, node: &str) -> Result<()> {
    match Probe::of_image(&query.namespace, image).run(client, node, IMAGE_COPY_TIMEOUT).await? {
        Outcome::Fetched => Ok(()),
        Outcome::Failed(cause) | Outcome::NotAdmitted(cause) => bail!("{cause}"),
    }
}

#[cfg(test)]
mod tests {
    use isopod_kube_compose::Component;
    use serde_json::{Value, json};

    use super::*;

    /// Each service is its claims, as letters, and perhaps `@NODE`.
    fn check(services: &[&str], placed: &[(&str, &str)], expected: &str) {
        let mut application = Application::default();
        for service in services {
            let (claims, node) = service.split_once('@').unwrap_or((service, ""));
            let volume = |it: char| json!({"persistentVolumeClaim": {"claimName": it.to_string()}});
            let mut pod = json!({"volumes": Vec::from_iter(claims.chars().map(volume))});
            if !node.is_empty() {
                let rule = json!({"key": HOSTNAME_LABEL, "operator": "In", "values": [node]});
                pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                    json!({"nodeSelectorTerms": [{"matchExpressions": [rule]}]});
            }
            application.claims.extend(claims.chars().map(|it| (it.to_string(), Value::Null)));
            application.services.push(Component {
                name: String::new(),
                object_name: String::new(),
                objects: vec![json!({"spec": {"template": {"spec": pod}}})],
                dependencies: Vec::new(),
            });
        }
        let nodes = ["a", "b", "c"].map(|name| {
            view(&json!({"metadata": {"name": name, "labels": {HOSTNAME_LABEL: name}},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]}}))
        });

        let chosen = choose(&application, &placed.iter().copied().collect(), &nodes, Some("b"));
        assert_eq!(String::from_iter(chosen.into_values()), expected, "{services:?}");
    }

    #[test]
    fn an_image_is_fetched_until_two_nodes_that_are_up_have_it() {
        for (builder, states, expected) in [
            (None, ["runs", "", ""], Some("1")),
            (None, ["runs", "lists", ""], None),
            (None, ["runs", "lists lost", ""], Some("2")),
            (None, ["lists", "cordoned", ""], Some("2")),
            (Some("0"), ["", "", ""], Some("1")),
            (Some("0"), ["", "", "runs"], None),
        ] {
            let mut nodes = Vec::<Node>::new();
            let mut pods = Vec::<Pod>::new();
            for (name, state) in ["0", "1", "2"].into_iter().zip(states) {
                let ready = if state.contains("lost") { "Unknown" } else { "True" };
                let listed = if state.contains("lists") { "bb:latest" } else { "bb:other" };
                nodes.push(view(
                    &json!({"metadata": {"name": name, "labels": {HOSTNAME_LABEL: name}},
                    "spec": {"unschedulable": state == "cordoned"},
                    "status": {"images": [{"names": [listed]}],
                        "conditions": [{"type": "Ready", "status": ready}]}}),
                ));
                let image = if state == "runs" { "bb" } else { "other" };
                pods.push(view(
                    &json!({"spec": {"nodeName": name, "containers": [{"image": image}]}}),
                ));
            }
            let next = second_holder("bb", builder, &nodes, &pods);
            assert_eq!(next.map(Meta::name), expected, "{builder:?} {states:?}");
        }
    }

    #[test]
    fn volumes_stay_together_unless_constraints_part_them() {
        check(&["x", "y", "z"], &[], "bbb");
        check(&["x", "y"], &[("x", "c")], "cc");
        check(&["x", "y@c"], &[], "cc");
        check(&["x@a", "y@c", "yz"], &[], "acc");
        check(&["x", "y", "yz"], &[("x", "a"), ("y", "c")], "acc");
        check(&["x@nowhere"], &[], "");
    }
}

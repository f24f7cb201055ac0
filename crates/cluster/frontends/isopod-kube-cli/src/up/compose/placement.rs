//! Keeps a project's volumes on one node, and its built images on two.
//!
//! A local volume ties its pods to its node. Left to the scheduler, which spreads pods, each node
//! gets one and so becomes a single point of failure, and a pod that mounts two may fit nowhere.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use isopod_command::output::stdout;
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_compose::Application;
use isopod_kube_workload::WORKLOAD_LABEL;
use serde_json::{Value, json};

use super::super::server;
use super::release::Change;
use super::volumes::claims_of;
use super::{rollout, warn};

/// The annotation by which the scheduler tells a provisioner where to create a claim's volume.
pub(in crate::up) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const LOCAL_PROVISIONER: &str = "rancher.io/local-path";
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
const IMAGE_COPY_TIMEOUT: Duration = Duration::from_secs(300);

/// Services that are connected by their claims, and so must run on one node.
#[derive(Default)]
struct Group<'a> {
    claims: BTreeSet<&'a str>,
    pods: Vec<&'a Value>,
}

/// Chooses the node of each new claim of a local class. `own_node` is the one that deploys.
///
/// A user who may not list nodes or classes leaves the choice to the scheduler.
pub(super) async fn keep_together(
    client: &Client,
    application: &mut Application,
    query: &Query,
    own_node: Option<&str>,
) {
    if application.claims.is_empty() {
        return;
    }
    let list = async |resource, query| client.list(&resource, &query).await.unwrap_or_default();
    let classes = list(Resource::STORAGE_CLASSES, Query::default()).await;
    let existing =
        list(Resource::PERSISTENT_VOLUME_CLAIMS, Query::in_namespace(&query.namespace)).await;
    let nodes = server::nodes(client).await;

    let placed = existing.iter().filter_map(|it| Some((it.name(), it.annotation(SELECTED_NODE)?)));
    let chosen = choose(application, &placed.collect(), &nodes, own_node);
    for (name, claim) in &mut application.claims {
        let is_its_class = |class: &&Value| match claim["spec"]["storageClassName"].as_str() {
            Some(name) => class.name() == name,
            None => class.annotation(DEFAULT_CLASS) == Some("true"),
        };
        let class = classes.iter().find(is_its_class);
        let is_local = class.is_some_and(|class| class["provisioner"] == LOCAL_PROVISIONER);
        if let Some(node) = chosen.get(name).filter(|_| is_local) {
            claim["metadata"]["annotations"][SELECTED_NODE] = node.as_str().into();
        }
    }
}

/// Returns a node for each claim: that of its group, of the project's other volumes, the deploying
/// one or the first, as far as the services' constraints admit it.
fn choose(
    application: &Application,
    placed: &BTreeMap<&str, &str>,
    nodes: &[Value],
    own_node: Option<&str>,
) -> BTreeMap<String, String> {
    let own =
        nodes.iter().find(|node| own_node.is_some() && node.label(HOSTNAME_LABEL) == own_node);
    let mut homes =
        Vec::from_iter(application.claims.keys().filter_map(|it| placed.get(&**it)).copied());

    // Those with the least choice go first, so that the others can join them.
    let candidates = |group: &Group<'_>| {
        let fits = |node: &&Value| group.pods.iter().all(|pod| admits(pod, node));
        Vec::from_iter(nodes.iter().filter(|node| is_usable(node)).filter(fits).map(Object::name))
    };
    let mut groups = groups(application);
    groups.sort_by_key(|group| candidates(group).len());

    let mut chosen = BTreeMap::new();
    for group in groups {
        let candidates = candidates(&group);
        let preferred = homes.iter().copied().chain(own.map(Object::name));
        let free = preferred.chain(candidates.iter().copied()).find(|it| candidates.contains(it));
        let fixed = group.claims.iter().find_map(|claim| placed.get(claim)).copied();
        if let Some(node) = fixed.or(free) {
            homes.push(node);
            chosen.extend(group.claims.iter().map(|claim| ((*claim).to_owned(), node.to_owned())));
        }
    }
    chosen
}

fn groups(application: &Application) -> Vec<Group<'_>> {
    let mut groups = Vec::<Group<'_>>::new();
    for component in &application.services {
        let pod = &rollout::controller(component)["spec"]["template"]["spec"];
        let own = BTreeSet::from_iter(claims_of(pod));
        let mut merged = Group { claims: own.clone(), pods: vec![pod] };
        for other in groups.extract_if(.., |other| !other.claims.is_disjoint(&own)) {
            merged.claims.extend(other.claims);
            merged.pods.extend(other.pods);
        }
        groups.extend((!own.is_empty()).then_some(merged));
    }
    groups
}

/// Reports whether a node takes pods without tolerations.
fn is_usable(node: &Value) -> bool {
    let mut taints = node["spec"]["taints"].items().iter();
    node.is_condition_true("Ready")
        && node["spec"]["unschedulable"] != true
        && taints.all(|taint| taint["effect"] == "PreferNoSchedule")
}

/// Reports whether a node meets the constraints in a pod's spec, which the conversion has written.
pub(in crate::up) fn admits(pod: &Value, node: &Value) -> bool {
    let required =
        &pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    required["nodeSelectorTerms"][0]["matchExpressions"].items().iter().all(|rule| {
        let values = rule["values"].items();
        let is_listed = |value: &str| values.is_empty() || values.iter().any(|it| it == value);
        let matches = node.label(rule["key"].text()).is_some_and(is_listed);
        matches == matches!(rule["operator"].text(), "In" | "Exists")
    })
}

/// Says which services depend on which node, if the cluster has several.
pub(in crate::up) async fn report(client: &Client, query: &Query) -> Result<()> {
    if server::nodes(client).await.len() < 2 {
        return Ok(());
    }

    let mut by_node = BTreeMap::<&str, BTreeSet<&str>>::new();
    let pods = client.list(&Resource::PODS, query).await?;
    for pod in pods.iter().filter(|pod| pod["status"]["phase"] == "Running") {
        if claims_of(&pod["spec"]).next().is_some() {
            let services = by_node.entry(pod["spec"]["nodeName"].text()).or_default();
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

/// Has a second node fetch each built image, so that a service can outlive the first.
pub(super) async fn copy_images(client: &Client, query: &Query, change: &Change) {
    let Some(source) = change.image_node.as_deref() else { return };
    if change.built_images.is_empty() {
        return;
    }

    let nodes = server::nodes(client).await;
    let is_other = |node: &&Value| is_usable(node) && node.label(HOSTNAME_LABEL) != Some(source);
    let others = Vec::from_iter(nodes.iter().filter(is_other));
    let Some(node) = others.first() else { return };
    let pods = client.list(&Resource::PODS, query).await.unwrap_or_default();

    for image in &change.built_images {
        let runs_elsewhere = |pod: &Value| {
            pod["spec"]["containers"][0]["image"] == **image
                && others.iter().any(|node| pod["spec"]["nodeName"] == node.name())
        };
        if !pods.iter().any(runs_elsewhere)
            && let Err(error) = fetch(client, query, image, node.name()).await
        {
            warn(format!("only node {source} has the image {image}: {error:#}"));
        }
    }
}

/// Makes a node pull an image, through a pod whose command does not exist.
async fn fetch(client: &Client, query: &Query, image: &str, node: &str) -> Result<()> {
    let container = json!({"name": "copy", "image": image, "imagePullPolicy": "IfNotPresent",
        "command": ["/.isopod-copies-the-image"]});
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"generateName": "copy-image-", "namespace": query.namespace},
        "spec": {"nodeName": node, "restartPolicy": "Never", "containers": [container],
            "automountServiceAccountToken": false},
    });
    let key = client.create(&Resource::PODS, &pod).await?.key();

    let began = Instant::now();
    let wait = async {
        while began.elapsed() < IMAGE_COPY_TIMEOUT {
            let pod = client.get(&Resource::PODS, &key).await?;
            let state = &pod["status"]["containerStatuses"][0]["state"];
            match state["waiting"]["reason"].text() {
                "ImagePullBackOff" => bail!("{}", state["waiting"]["message"].text()),
                "CreateContainerError" | "RunContainerError" => return Ok(()),
                _ if state["terminated"].is_object() || state["running"].is_object() => {
                    return Ok(());
                }
                _ => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
        bail!("node {node} has not fetched it after {} s", IMAGE_COPY_TIMEOUT.as_secs())
    };
    let outcome = wait.await;
    client.delete(&Resource::PODS, &key, &json!({"gracePeriodSeconds": 0})).await.ok();
    outcome
}

#[cfg(test)]
mod tests {
    use isopod_kube_compose::Component;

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
            json!({"metadata": {"name": name, "labels": {HOSTNAME_LABEL: name}},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
        });

        let chosen = choose(&application, &placed.iter().copied().collect(), &nodes, Some("b"));
        assert_eq!(String::from_iter(chosen.into_values()), expected, "{services:?}");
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

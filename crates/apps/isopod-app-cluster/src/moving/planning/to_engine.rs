//! The plan of a move from the cluster to the engine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::apps::Place;
use isopod_client::api::optional;
use isopod_compose::{Node, Service};
use isopod_compose_executor::{Labeled, containers, jobs};
use isopod_docker_types::MountPoint;
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{PersistentVolumeClaim, Pod, PodPhase, VolumeMount};
use isopod_kube_types::networking::Ingress;
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};

use super::{Planner, Proposal, add_transfer, domains, running_services};
use crate::compose;
use crate::image_name::has_digest;
use crate::lifecycle::{Controller, ControllerKind, claim_name, view};
use crate::moving::record::Plan;
use crate::moving::releases::{self, LeftBehind};

impl Planner<'_> {
    pub(super) async fn plan_to_engine(&self, proposal: &mut Proposal) -> Result<()> {
        let name = &self.project.name;
        ensure!(
            !self.deployed.controllers.is_empty(),
            "{name} does not run on the cluster; `isopod up` starts it"
        );
        ensure!(
            self.containers.is_empty(),
            "{name} has containers on the engine; `isopod down --cluster=false` removes them"
        );

        let client = &self.connection.client;
        let pods: Vec<Pod> = objects::list(client, &self.query).await?;
        let controllers = self.deployed.typed_controllers();
        proposal.losses.add_cluster_peers(client, &self.query).await?;
        proposal.losses.add_pod_layers(client, &self.project.name, &self.query).await?;
        let mut running = BTreeSet::new();
        for controller in &controllers {
            let workload = controller.workload();
            let service =
                self.project.services.values().find(|it| object_name(&it.name) == workload);
            let service = service.with_context(|| {
                format!("{workload} is no enabled service of the compose file: add its --profile, or remove it")
            })?;

            self.plan_image(service, controller.image(), proposal).await?;

            let own =
                Vec::from_iter(pods.iter().filter(|it| it.label(WORKLOAD_LABEL) == Some(workload)));
            if is_running(controller, &own)? {
                running.insert(service.name.as_str());
            }
            ensure_paths_are_here(service, controller, &own, &proposal.plan)?;

            let Proposal { plan, rows, .. } = &mut *proposal;
            for claim in controller.claims() {
                rows.insert(format!("copy\tclaim {claim}\tto the engine of node {}", plan.node));
            }
        }

        let Proposal { plan, rows, .. } = &mut *proposal;
        for claim in self.deployed.claims.iter().map(view::<PersistentVolumeClaim>) {
            if controllers.iter().flat_map(Controller::claims).all(|name| name != claim.name()) {
                rows.insert(format!(
                    "leave\tclaim {}\tno deployed service mounts it",
                    claim.name()
                ));
            }
        }
        let ingresses: Vec<Ingress> = objects::list(client, &self.query).await?;
        plan.domains.extend(ingresses.iter().flat_map(domains));
        plan.running = running_services(self.project, &running, rows);
        proposal.left_releases = self.plan_engine_history().await?;
        Ok(())
    }

    /// Makes the file's name for a service's image lead to `image`, which its pods run.
    async fn plan_image(
        &self,
        service: &Service,
        image: &str,
        proposal: &mut Proposal,
    ) -> Result<()> {
        let Proposal { rows, tags, missing_images, losses, .. } = proposal;
        let images = self.engine.client.images();
        let wanted = optional(images.inspect(image).await)?.map(|it| it.id);
        if wanted.is_none() {
            missing_images.insert(image.to_owned());
        }

        // The file's name may stand for another image here, which could refuse or upgrade the data.
        let name = self.project.image_of(service);
        let named = optional(images.inspect(&name).await)?.map(|it| it.id);
        let is_other_tag = name != image && !has_digest(&name);
        let leads_to_it = named.is_some() && named == wanted;
        if is_other_tag && !leads_to_it {
            if service.at("build").is_none()
                && let Some(id) = named
            {
                rows.insert(format!("retag\timage {name}\tto the one that runs"));
                losses.add_image_users(&self.engine.client, &name, &id).await?;
            }
            tags.insert(name, image.to_owned());
        }
        Ok(())
    }

    /// Creates the engine's containers without starting them, and finds each claim's counterpart.
    pub(super) async fn create_containers(&self, plan: &mut Plan, left: &LeftBehind) -> Result<()> {
        let project = self.project;
        // Without a record, the new containers would make the engine look like the project's place.
        let place = Place::Cluster { namespace: plan.namespace.clone() };
        self.engine.client.apps().set_place(&project.name, place).await?;

        let model = self.send_history_to_engine(left).await?;

        let controllers = self.deployed.typed_controllers();
        let mut services = Vec::new();
        for service in project.services.values() {
            let is_own = |it: &&Controller| it.workload() == object_name(&service.name);
            let Some(controller) = controllers.iter().find(is_own) else { continue };
            services.push((service, controller));
        }
        let scale = container_counts(&services)?;

        let create = async {
            match model.filter(|it| scale.keys().all(|name| it.services.contains_key(name))) {
                Some(model) => {
                    releases::create_containers(&self.engine.client, &project.name, &model, scale)
                        .await?
                }
                None => self.create_from_checkout(&services)?,
            }
            self.match_containers(&services, plan).await
        };
        let outcome = create.await;
        let remove = || self.run_compose("down", vec!["--accept=stop".to_owned()]);
        if outcome.is_err() && !matches!(remove(), Ok(true)) {
            compose::warn("the new containers stay; `isopod down --cluster=false` removes them");
        }
        outcome
    }

    /// Creates the containers from the compose file, for when no release's model has all services.
    fn create_from_checkout(&self, services: &[(&Service, &Controller)]) -> Result<()> {
        let mut words = vec!["--no-build".to_owned()];
        for (service, controller) in services {
            let replicas = controller.replicas();
            if replicas > 0 {
                words.push(format!("--scale={}={replicas}", service.name));
            }
        }
        words.push("--".to_owned());
        words.extend(services.iter().map(|(service, _)| service.name.clone()));

        ensure!(self.run_compose("create", words)?, "cannot create the containers on the engine");
        Ok(())
    }

    /// Runs `isopod compose VERB` for the project on the engine. Returns whether it has succeeded.
    fn run_compose(&self, verb: &str, arguments: Vec<String>) -> Result<bool> {
        let mut words = vec!["compose".to_owned(), verb.to_owned(), "--cluster=false".to_owned()];
        words.extend(compose::images::project_words(&compose::lookup(self.flags), self.project));
        self.engine.run(words.into_iter().chain(arguments))
    }

    /// Carries over suspended schedules, and pairs each claim with a new container's mount.
    async fn match_containers(
        &self,
        services: &[(&Service, &Controller)],
        plan: &mut Plan,
    ) -> Result<()> {
        let (engine, project) = (&self.engine.client, &self.project.name);
        let created = containers(engine, project).await?;
        for (Service { name, .. }, controller) in services {
            if controller.kind() == ControllerKind::CronJob && controller.is_stopped() {
                jobs::set_suspended(engine, project, name, true).await?;
            }

            let container = created.iter().find(|it| it.service() == name);
            for (claim, mount) in claim_mounts(controller) {
                let path = Path::new(&mount.mount_path);
                let mut mounts = container.into_iter().flat_map(|it| &it.mounts);
                let found = mounts.find(|it| Path::new(&it.destination) == path);
                let missing =
                    || format!("{name} no longer mounts {}: run `isopod up` first", path.display());
                let whole = found.and_then(|found| whole_claim(found, Path::new(&mount.sub_path)));
                add_transfer(plan, claim, &whole.with_context(missing)?)?;
            }
        }
        Ok(())
    }
}

/// Returns the number of containers of each service: its replicas, or without any the file's scale.
fn container_counts(services: &[(&Service, &Controller)]) -> Result<BTreeMap<String, u32>> {
    let mut counts = BTreeMap::new();
    for (service, controller) in services {
        let replicas = controller.replicas();
        let count = if replicas > 0 { u32::try_from(replicas)? } else { service.scale() };
        counts.insert(service.name.clone(), count);
    }
    Ok(counts)
}

/// Reports whether a service or its schedule is to start on the engine. Fails if a job still runs.
fn is_running(controller: &Controller, pods: &[&Pod]) -> Result<bool> {
    let workload = controller.workload();
    match controller.kind() {
        ControllerKind::Job => {
            ensure!(controller.status.active == 0, "the job {workload} still runs");
            Ok(false)
        }
        ControllerKind::CronJob => {
            let has_ended = |pod: &&Pod| {
                matches!(pod.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed))
            };
            ensure!(pods.iter().all(has_ended), "the job {workload} still runs");
            Ok(!controller.is_stopped())
        }
        ControllerKind::Deployment | ControllerKind::DaemonSet => {
            Ok(!pods.iter().copied().all(has_succeeded))
        }
    }
}

/// Fails if a service may have data in the paths of another node, which the move does not copy.
fn ensure_paths_are_here(
    service: &Service,
    controller: &Controller,
    pods: &[&Pod],
    plan: &Plan,
) -> Result<()> {
    let is_written = |it: &Node| it.get("read_only").and_then(Node::as_bool) != Some(true);
    let has_paths = controller.pod().volumes.iter().any(|it| it.host_path.is_some());
    let may_have_data = has_paths
        && controller.kind() != ControllerKind::DaemonSet
        && service.items("volumes").iter().any(is_written);

    let runs_on = pods.iter().map(|pod| pod.spec.node_name.as_str()).find(|it| *it != plan.node);
    // A stopped service has no pod, so only its pin says where its data is.
    let pinned_to = compose::data::required_node(controller).filter(|it| *it != plan.hostname);
    if may_have_data && let Some(other) = runs_on.or(pinned_to) {
        let workload = controller.workload();
        bail!("{workload} mounts paths of node {other}: name that with --host");
    }
    Ok(())
}

/// Returns each claim that a service's container mounts, with that mount.
fn claim_mounts(controller: &Controller) -> impl Iterator<Item = (&str, &VolumeMount)> {
    let mounts = controller.container().into_iter().flat_map(|it| &it.volume_mounts);
    mounts.filter_map(|mount| {
        let volume = controller.pod().volumes.iter().find(|volume| volume.name == mount.name)?;
        Some((claim_name(volume)?, mount))
    })
}

/// Widens the engine's counterpart of a claim's `subpath` to that of the whole claim, which is what
/// a move copies. Returns `None` for a directory that does not end in the subpath.
fn whole_claim(mount: &MountPoint, subpath: &Path) -> Option<MountPoint> {
    let mut whole = mount.clone();
    if mount.kind != "volume" {
        let source = Path::new(&mount.source);
        let root = source.ancestors().find(|root| root.join(subpath) == source)?;
        whole.source = root.display().to_string();
    }
    Some(whole)
}

fn has_succeeded(pod: &Pod) -> bool {
    let end = pod.status.container_statuses.first().and_then(|it| it.state.terminated.as_ref());
    end.is_some_and(|end| end.exit_code == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_lands_above_the_directory_of_its_subpath() {
        let mount = MountPoint {
            kind: "bind".into(),
            source: "/shop/data/db".into(),
            ..MountPoint::default()
        };
        for (subpath, root) in
            [("db", Some("/shop/data")), ("", Some("/shop/data/db")), ("other", None)]
        {
            let whole = whole_claim(&mount, Path::new(subpath));
            assert_eq!(whole.map(|it| it.source).as_deref(), root);
        }
    }
}

//! The plan of a move from the engine to the cluster.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use isopod_client::api::{ProxySettings, optional};
use isopod_command::output::{sanitize, short_id};
use isopod_compose::Project;
use isopod_compose_executor::{Labeled, is_copy, jobs, label_filter};
use isopod_docker_types::ContainerSummary;
use isopod_kube_compose::{Application, Component, Target, VOLUME_NAME, convert};
use isopod_kube_types::core::PersistentVolumeClaim;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Kind, Meta, PartialObject};
use serde_json::Value;

use super::{Planner, Proposal, add_transfer, domains, running_services};
use crate::compose::history::ServiceRelease;
use crate::compose::images::logins::Logins;
use crate::compose::images::{config_of, digests, read_configs, split_tag};
use crate::compose::placement::{SELECTED_NODE, admits};
use crate::compose::{self, rollout, warn};
use crate::lifecycle::{Controller, ControllerKind, claim_name, host_path, view};
use crate::moving::MOVED_TO_ENGINE;
use crate::moving::engine_proxy;
use crate::moving::record::{EngineData, Plan};

impl Planner<'_> {
    pub(super) async fn plan_to_cluster(&self, proposal: &mut Proposal) -> Result<()> {
        let name = &self.project.name;
        ensure!(
            self.deployed.controllers.is_empty(),
            "{name} is on the cluster already; to replace that copy, run `isopod down --cluster` first"
        );
        let volumes = self.engine.client.volumes().list(&label_filter(name)).await?;
        ensure!(
            !self.containers.is_empty() || !volumes.is_empty(),
            "the engine has nothing of {name}"
        );
        let is_stale = |claim: &Value| {
            view::<PersistentVolumeClaim>(claim).annotation(MOVED_TO_ENGINE).is_some()
        };
        if !self.deployed.claims.iter().all(is_stale) {
            warn(format!(
                "{name} has volumes on the cluster too, which may be newer than the engine's"
            ));
        }

        let mut target = compose::NewVolumes::from_flags(self.flags).target(&self.query);
        target.local_node = self.connection.local_node();
        target.has_sent_files = self.connection.host.is_some();
        target.data_node.clone_from(&self.connection.node);
        self.deployed.describe(&mut target)?;
        let client = &self.connection.client;
        compose::certificates::read_stored(client, self.project, &self.query, &mut target).await?;
        self.pin_images(&mut target, proposal).await?;
        let mut application = convert(self.project, &target)?;
        application.warnings.iter().for_each(warn);
        compose::placement::check_singletons(client, &application).await?;

        let Proposal { plan, rows, .. } = proposal;
        self.plan_claims(&mut application, plan).await?;
        self.plan_services(&application, plan, rows).await?;
        self.plan_changes(rows);

        for (claim, data) in &plan.transfers {
            rows.insert(format!("copy\t{data}\tto the claim {claim} on node {}", plan.node));
        }
        let is_moved = |name: &String| {
            plan.transfers.values().any(|it| *it == EngineData::Volume(name.clone()))
        };
        for volume in volumes.iter().filter(|it| !is_moved(&it.name) && !is_copy(&it.name)) {
            rows.insert(format!(
                "leave\tvolume {}\tno enabled service has a claim for it",
                volume.name
            ));
        }
        self.take_inventory(&application, proposal).await?;
        self.plan_history(&target, proposal).await?;
        proposal.converted = Some((target, application));
        Ok(())
    }

    /// Puts the new claims on this node, and pairs each claim with the engine's volume of its name.
    async fn plan_claims(&self, application: &mut Application, plan: &mut Plan) -> Result<()> {
        let old_claims: Vec<PersistentVolumeClaim> =
            self.deployed.claims.iter().map(view).collect();
        for (name, object) in &mut application.claims {
            let mut claim: PersistentVolumeClaim = view(object);
            if old_claims.iter().all(|old| old.name() != name) {
                plan.new_claims.insert(name.clone());
                claim.metadata.annotations.insert(SELECTED_NODE, self.node.name());
                claim.metadata.annotations.insert(MOVED_TO_ENGINE, "true");
                *object = claim.to_json();
            }
            if let Some(volume) = claim.annotation(VOLUME_NAME)
                && optional(self.engine.client.volumes().inspect(volume).await)?.is_some()
            {
                plan.transfers.insert(name.clone(), EngineData::Volume(volume.to_owned()));
            }
        }
        Ok(())
    }

    /// Finds the data of each service's containers, and notes which services are to start.
    async fn plan_services(
        &self,
        application: &Application,
        plan: &mut Plan,
        rows: &mut BTreeSet<String>,
    ) -> Result<()> {
        let scheduled =
            jobs::active_services(&self.engine.client, &self.project.name, &self.containers)
                .await?;
        let mut running = BTreeSet::new();
        for component in &application.services {
            let name = component.name.as_str();
            let controller: Controller = view(rollout::controller(component));
            ensure!(
                controller.claims().next().is_none() || admits(controller.pod(), &self.node),
                "the constraints of {name} keep it from node {}, which gets its volumes",
                plan.node
            );

            let own = Vec::from_iter(self.containers.iter().filter(|it| it.service() == name));
            for container in &own {
                match_mounts(self.project, container, &controller, application, plan, rows)?;
            }
            let count =
                own.iter().filter(|it| matches!(&*it.state, "running" | "restarting")).count();
            let is_scheduled = controller.kind() == ControllerKind::CronJob;
            let is_job = is_scheduled || controller.kind() == ControllerKind::Job;
            ensure!(count == 0 || !is_job, "the job {name} still runs");

            let has_succeeded = own.iter().any(|it| it.status.starts_with("Exited (0)"));
            let mut release = ServiceRelease::of(component)
                .completed(has_succeeded && count == 0 && !is_scheduled);
            if count > 0 || is_scheduled && scheduled.contains(name) {
                running.insert(name);
                plan.domains.extend(domains_of(component));
                release = release.scaled(Some(count.try_into()?));
            }
            plan.services.insert(component.object_name.clone(), release);
        }
        plan.running = running_services(self.project, &running, rows);
        Ok(())
    }

    /// Compares the conversion with what the engine serves, and finds the logins that must come along.
    async fn take_inventory(
        &self,
        application: &Application,
        proposal: &mut Proposal,
    ) -> Result<()> {
        let (engine, name) = (&self.engine.client, &self.project.name);
        let planned: BTreeSet<_> = application.services.iter().flat_map(domains_of).collect();
        proposal.losses.add_routes(&engine_proxy::routes(engine, name).await?, &planned);
        proposal.losses.add_engine_peers(engine, name, &self.containers).await?;
        proposal.losses.add_engine_layers(engine, &self.containers).await?;
        if !planned.is_empty() {
            proposal.rows.extend(monitoring_rows(&engine.proxy().status().await?.settings));
        }

        proposal.logins =
            Logins::needed(&self.engine, self.connection, &self.project.name, application).await;
        for repository in proposal.logins.repositories() {
            proposal.rows.insert(format!(
                "copy\tyour login for {repository}\tso that every node can pull it"
            ));
        }
        Ok(())
    }

    /// Makes the pods use the very images that the containers have, and builds nothing.
    async fn pin_images(&self, target: &mut Target, proposal: &mut Proposal) -> Result<()> {
        read_configs(&self.engine, self.project, target).await;
        for container in &self.containers {
            let Some(service) = self.project.services.get(container.service()) else {
                bail!(
                    "{} is of no enabled service of the compose file: add its --profile, or remove it",
                    container.name()
                );
            };

            let images = self.engine.client.images();
            let config = config_of(&images.inspect(&container.image_id).await?)?;
            target.image_configs.insert(service.name.clone(), config);
            // The name may have moved on to a newer image, which could refuse or upgrade the data.
            let name = self.project.image_of(service);
            // If it cannot be inspected, pinning the ID is still right.
            let is_same = images.inspect(&name).await.is_ok_and(|it| it.id == container.image_id);
            if service.at("build").is_some() || !is_same {
                let repository = split_tag(name.split('@').next().unwrap_or_default()).0;
                let pinned = format!("{repository}:id-{}", short_id(&container.image_id));
                proposal.tags.insert(pinned.clone(), container.image_id.clone());
                target.images.insert(service.name.clone(), pinned);
            } else if digests::may_pull(service) && !name.contains('@') && !self.flags.on("dry-run")
            {
                let pinned =
                    digests::choose(&self.engine, self.connection, service, &name, None).await?;
                target.images.extend(pinned.map(|pinned| (service.name.clone(), pinned)));
            }
        }
        Ok(())
    }
}

/// Returns a row for each way of watching the engine's proxy that the cluster's proxy does not inherit.
fn monitoring_rows(settings: &ProxySettings) -> Vec<String> {
    let row = |subject: &str, key: &str| {
        format!("leave\t{subject}\tfor the cluster's proxy, set {key} in each server.yaml")
    };
    let mut rows = Vec::new();
    if let Some(address) = settings.metrics_address.as_ref().filter(|it| !it.is_empty()) {
        rows.push(row(&format!("the metrics at {}", sanitize(address)), "ingress-metrics-address"));
    }
    if settings.access_log == Some(true) {
        rows.push(row("the access log", "ingress-access-log"));
    }
    rows
}

/// Returns the host and path of each of a service's domains.
fn domains_of(component: &Component) -> Vec<(String, String)> {
    let is_ingress = |object: &&Value| view::<PartialObject>(object).kind == Ingress::KIND;
    let ingresses =
        Vec::<Ingress>::from_iter(component.objects.iter().filter(is_ingress).map(view));
    ingresses.iter().flat_map(domains).collect()
}

/// Reports whether a project defines the volume of this name as a directory of the machine.
fn binds_directory(project: &Project, name: &str) -> bool {
    project.volumes.values().any(|volume| {
        let is_named = volume.get("name").and_then(|it| it.as_str()) == Some(name);
        is_named && volume.get("driver_opts").is_some_and(|it| it.get("device").is_some())
    })
}

/// Finds the place in a pod of everything that a container mounts.
fn match_mounts(
    project: &Project,
    container: &ContainerSummary,
    controller: &Controller,
    application: &Application,
    plan: &mut Plan,
    rows: &mut BTreeSet<String>,
) -> Result<()> {
    for mount in container.mounts.iter().filter(|it| matches!(&*it.kind, "bind" | "volume")) {
        let mut in_pod = controller.container().into_iter().flat_map(|it| &it.volume_mounts);
        let in_pod = in_pod.find(|it| Path::new(&it.mount_path) == Path::new(&mount.destination));
        let volume =
            in_pod.and_then(|it| controller.pod().volumes.iter().find(|own| own.name == it.name));
        let place = format!("{} of {}", mount.destination, container.service());

        if let Some(claim) = volume.and_then(claim_name) {
            ensure!(
                application.claims.contains_key(claim),
                "{place} is an external volume, which cannot be moved"
            );
            add_transfer(plan, claim, mount)?;
        } else if let Some(path) = volume.and_then(host_path) {
            let is_same_data = Path::new(path) == Path::new(&mount.source)
                || is_copy(&mount.name)
                || binds_directory(project, &mount.name);
            ensure!(
                is_same_data,
                "{place} is {} on the engine, but {path} in the compose file as it is read here",
                mount.source
            );
            rows.insert(format!("keep\tpath {path}\tit is mounted from node {}", plan.node));
        } else if volume.is_some_and(|it| it.empty_dir.is_some()) {
            rows.insert(format!("leave\t{place}\treplicas get new anonymous volumes"));
        } else {
            // Secrets, configs and read-only files are sent again from the project.
            ensure!(
                !mount.rw,
                "the compose file no longer has {place}, which holds data: run `isopod up` first"
            );
        }
    }
    Ok(())
}

//! The client's part of a move: it reads the compose file, compares it with what runs, and creates
//! everything on the target that starts nothing.
//!
//! Every volume that a container or pod mounts is either in the plan, or named as staying behind,
//! or the move is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::Place;
use isopod_client::api::optional;
use isopod_command::Parsed;
use isopod_command::output::short_id;
use isopod_compose::{Condition, Node, Project, ordered};
use isopod_compose_executor::{Labeled, containers, label_filter};
use isopod_docker_types::{ContainerSummary, MountPoint};
use isopod_kube_client::{Object, Query, Resource};
use isopod_kube_compose::{Application, Target, VOLUME_NAME, convert};
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use serde_json::Value;

use super::super::compose::history::ServiceRelease;
use super::super::compose::images::{read_configs, split_tag};
use super::super::compose::placement::{SELECTED_NODE, admits};
use super::super::compose::volumes::{Deployed, claims_of};
use super::super::compose::{self, rollout, warn};
use super::super::engine::Engine;
use super::super::server::{self, Connection};
use super::super::wait_timeout;
use super::MOVED_TO_ENGINE;
use super::record::{Direction, EngineData, Plan, RunningService};

/// The surroundings of a plan.
pub(super) struct Planner<'a> {
    flags: &'a Parsed,
    project: &'a Project,
    connection: &'a Connection,
    engine: Engine,
    query: Query,
    node: Value,
    deployed: Deployed,
    containers: Vec<ContainerSummary>,
}

/// A plan that the user has yet to accept.
pub(super) struct Proposal {
    pub(super) plan: Plan,
    /// The rows of the table that the user sees.
    pub(super) rows: BTreeSet<String>,
    /// The names that images get, each with the image.
    tags: BTreeMap<String, String>,
    /// The objects of a move to the cluster.
    converted: Option<(Target, Application)>,
}

impl<'a> Planner<'a> {
    pub(super) async fn new(
        flags: &'a Parsed,
        project: &'a Project,
        connection: &'a Connection,
        query: Query,
    ) -> Result<Self> {
        let hostname = connection.node.as_deref();
        let hostname =
            hostname.context("the machine is no node of the cluster: name one with --host")?;
        let is_own = |node: &Value| node.label("kubernetes.io/hostname") == Some(hostname);
        let node = server::nodes(&connection.client).await.into_iter().find(is_own);

        let engine = Engine::from_flags(flags)?;
        Ok(Self {
            node: node.context("the machine's Node is gone")?,
            deployed: Deployed::read(&connection.client, &query).await?,
            containers: containers(&engine.client, &project.name).await?,
            flags,
            project,
            connection,
            engine,
            query,
        })
    }

    pub(super) async fn propose(&self, direction: Direction) -> Result<Proposal> {
        let addresses = self.node["status"]["addresses"].items();
        let address = addresses.iter().find(|entry| entry["type"] == "InternalIP");
        let plan = Plan {
            project: self.project.name.clone(),
            namespace: self.query.namespace.clone(),
            direction,
            node: self.node.name().to_owned(),
            hostname: self.connection.node.clone().unwrap_or_default(),
            address: address.map_or("", |entry| entry["address"].text()).to_owned(),
            requested_at_s: Timestamp::now().seconds(),
            transfers: BTreeMap::new(),
            new_claims: BTreeSet::new(),
            running: Vec::new(),
            services: BTreeMap::new(),
            domains: BTreeSet::new(),
            wait_timeout_s: wait_timeout(self.flags).as_secs(),
        };
        let mut proposal =
            Proposal { plan, rows: BTreeSet::new(), tags: BTreeMap::new(), converted: None };

        match direction {
            Direction::ToCluster => self.plan_to_cluster(&mut proposal).await?,
            Direction::ToEngine => self.plan_to_engine(&mut proposal).await?,
        }
        Ok(proposal)
    }

    /// Creates the target's side, and returns the final plan.
    pub(super) async fn prepare(&self, proposal: Proposal) -> Result<Plan> {
        let Proposal { mut plan, tags, converted, rows: _ } = proposal;
        for (name, image) in &tags {
            self.engine.client.images().tag(image, name).await?;
        }

        let client = &self.connection.client;
        let Some((target, application)) = converted else {
            self.create_containers(&mut plan).await?;
            return Ok(plan);
        };
        let namespace = compose::namespace_object(&target, self.project);
        rollout::prepare(client, &namespace, &application, &self.query).await?;
        // The record names the Secrets and ConfigMaps, which together could not fit into it.
        for object in application.services.iter().flat_map(|component| &component.objects) {
            if matches!(object["kind"].text(), "ConfigMap" | "Secret") {
                rollout::apply_object(client, object).await?;
            }
        }
        Ok(plan)
    }

    async fn plan_to_cluster(&self, proposal: &mut Proposal) -> Result<()> {
        let name = &self.project.name;
        ensure!(
            self.deployed.controllers.is_empty(),
            "{name} is on the cluster already; to replace that copy, run `isopod down --cluster` first"
        );
        let is_live = |claim: &Value| claim.annotation(MOVED_TO_ENGINE).is_none();
        let volumes = self.engine.client.volumes().list(&label_filter(name)).await?;
        ensure!(
            !self.containers.is_empty() || !volumes.is_empty(),
            "the engine has nothing of {name}"
        );
        if self.deployed.claims.iter().any(is_live) {
            warn(format!(
                "{name} has volumes on the cluster too, which may be newer than the engine's"
            ));
        }

        let mut target = compose::target(self.flags, &self.query);
        target.local_node = self.connection.local_node();
        target.data_node.clone_from(&self.connection.node);
        self.deployed.describe(&mut target);
        self.pin_images(&mut target, proposal).await?;
        let mut application = convert(self.project, &target)?;
        application.warnings.iter().for_each(warn);

        let Proposal { plan, rows, .. } = proposal;
        for (claim, object) in &mut application.claims {
            if self.deployed.claims.iter().all(|old| old.name() != claim) {
                plan.new_claims.insert(claim.clone());
                object["metadata"]["annotations"][SELECTED_NODE] = self.node.name().into();
                object["metadata"]["annotations"][MOVED_TO_ENGINE] = "true".into();
            }
            if let Some(volume) = object.annotation(VOLUME_NAME)
                && optional(self.engine.client.volumes().inspect(volume).await)?.is_some()
            {
                plan.transfers.insert(claim.clone(), EngineData::Volume(volume.to_owned()));
            }
        }

        let mut running = BTreeSet::new();
        for component in &application.services {
            let controller = rollout::controller(component);
            let pod = &controller["spec"]["template"]["spec"];
            ensure!(
                claims_of(pod).next().is_none() || admits(pod, &self.node),
                "the constraints of {} keep it from node {}, which gets its volumes",
                component.name,
                plan.node
            );

            let own =
                Vec::from_iter(self.containers.iter().filter(|it| it.service() == component.name));
            for container in &own {
                match_mounts(container, pod, &application.claims, plan, rows)?;
            }
            let count =
                own.iter().filter(|it| matches!(&*it.state, "running" | "restarting")).count();
            ensure!(
                count == 0 || controller["kind"] != "Job",
                "the job {} still runs",
                component.name
            );

            let mut release = ServiceRelease::of(component);
            release.has_completed =
                count == 0 && own.iter().any(|it| it.status.starts_with("Exited (0)"));
            if count > 0 {
                running.insert(component.name.as_str());
                plan.domains.extend(component.objects.iter().flat_map(domains));
                let replicas =
                    release.objects.last_mut().and_then(|it| it.pointer_mut("/spec/replicas"));
                replicas.into_iter().for_each(|replicas| *replicas = count.into());
            }
            plan.services.insert(component.object_name.clone(), release);
        }
        self.set_running(&running, plan, rows);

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
        proposal.converted = Some((target, application));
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

            let mut config = self.engine.inspect(&container.image_id).await?;
            target.image_configs.insert(service.name.clone(), config["Config"].take());
            // The name may have moved on to a newer image, which could refuse or upgrade the data.
            let name = self.project.image_of(service);
            let is_same =
                self.engine.inspect(&name).await.is_ok_and(|it| it["Id"] == container.image_id);
            if service.at("build").is_some() || !is_same {
                let repository = split_tag(name.split('@').next().unwrap_or_default()).0;
                let pinned = format!("{repository}:id-{}", short_id(&container.image_id));
                proposal.tags.insert(pinned.clone(), container.image_id.clone());
                target.images.insert(service.name.clone(), pinned);
            }
        }
        Ok(())
    }

    async fn plan_to_engine(&self, proposal: &mut Proposal) -> Result<()> {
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
        let pods = client.list(&Resource::PODS, &self.query).await?;
        let Proposal { plan, rows, tags, .. } = proposal;
        let mut running = BTreeSet::new();
        for controller in &self.deployed.controllers {
            let workload = controller.label(WORKLOAD_LABEL).unwrap_or_default();
            let service =
                self.project.services.values().find(|it| object_name(&it.name) == workload);
            let service = service.with_context(|| {
                format!("{workload} is no enabled service of the compose file: add its --profile, or remove it")
            })?;

            let pod = &controller["spec"]["template"]["spec"];
            let image = pod["containers"][0]["image"].text();
            if service.at("build").is_some() || image.contains(":id-") {
                let missing = || {
                    format!("the engine lacks the image {image}; run `isopod up` through this node")
                };
                self.engine.inspect(image).await.with_context(missing)?;
                tags.insert(self.project.image_of(service), image.to_owned());
            }

            let own =
                Vec::from_iter(pods.iter().filter(|it| it.label(WORKLOAD_LABEL) == Some(workload)));
            let has_ended = |pod: &&Value| {
                pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 0
            };
            if controller["kind"] == "Job" {
                ensure!(controller["status"]["active"].int() == 0, "the job {workload} still runs");
            } else if !own.iter().all(has_ended) {
                running.insert(service.name.as_str());
            }

            let is_written = |it: &Node| it.get("read_only").and_then(Node::as_bool) != Some(true);
            let has_paths = pod["volumes"].items().iter().any(|it| it["hostPath"].is_object());
            if let Some(pod) = own.iter().find(|it| it["spec"]["nodeName"] != plan.node)
                && has_paths
                && controller["kind"] != "DaemonSet"
                && service.items("volumes").iter().any(is_written)
            {
                bail!(
                    "{workload} mounts paths of node {}: name that with --host",
                    pod["spec"]["nodeName"].text()
                );
            }
            for claim in claims_of(pod) {
                rows.insert(format!("copy\tclaim {claim}\tto the engine of node {}", plan.node));
            }
        }

        let is_used = |claim: &&Value| {
            let mut pods =
                self.deployed.controllers.iter().map(|it| &it["spec"]["template"]["spec"]);
            pods.any(|pod| claims_of(pod).any(|name| name == claim.name()))
        };
        for claim in self.deployed.claims.iter().filter(|claim| !is_used(claim)) {
            rows.insert(format!("leave\tclaim {}\tno deployed service mounts it", claim.name()));
        }
        plan.domains
            .extend(client.list(&Resource::INGRESSES, &self.query).await?.iter().flat_map(domains));
        self.set_running(&running, plan, rows);
        Ok(())
    }

    /// Creates the engine's containers without starting them, and finds each claim's counterpart.
    async fn create_containers(&self, plan: &mut Plan) -> Result<()> {
        let project = self.project;
        // Without a record, the new containers would make the engine look like the project's place.
        let place = Place::Cluster { namespace: plan.namespace.clone() };
        self.engine.client.apps().set_place(&project.name, place).await?;

        let compose = |verb: &str, more: Vec<String>| {
            let mut words =
                vec!["compose".to_owned(), verb.to_owned(), "--cluster=false".to_owned()];
            words.extend(compose::images::project_words(self.flags, project));
            self.engine.run(words.into_iter().chain(more))
        };

        let mut words = vec!["--no-build".to_owned()];
        let mut services = Vec::new();
        for service in project.services.values() {
            let is_own =
                |it: &&Value| it.label(WORKLOAD_LABEL) == Some(&object_name(&service.name));
            let Some(controller) = self.deployed.controllers.iter().find(is_own) else { continue };
            let replicas = controller["spec"]["replicas"].int();
            words.extend((replicas > 0).then(|| format!("--scale={}={replicas}", service.name)));
            services.push((service, &controller["spec"]["template"]["spec"]));
        }
        words.push("--".to_owned());
        words.extend(services.iter().map(|(service, _)| service.name.clone()));

        let outcome = async {
            ensure!(compose("create", words)?, "cannot create the containers on the engine");
            let created = containers(&self.engine.client, &project.name).await?;
            for (service, pod) in services {
                let container = created.iter().find(|it| it.service() == service.name);
                for (claim, mount) in claim_mounts(pod) {
                    let path = Path::new(mount["mountPath"].text());
                    let mut mounts = container.into_iter().flat_map(|it| &it.mounts);
                    let found = mounts.find(|it| Path::new(&it.destination) == path).with_context(
                        || {
                            format!(
                                "{} no longer mounts {}: run `isopod up` first",
                                service.name,
                                path.display()
                            )
                        },
                    )?;
                    add_transfer(plan, claim, found)?;
                }
            }
            Ok(())
        };
        let outcome = outcome.await;
        if outcome.is_err() {
            compose("down", Vec::new())?;
        }
        outcome
    }

    fn set_running(&self, running: &BTreeSet<&str>, plan: &mut Plan, rows: &mut BTreeSet<String>) {
        for service in ordered(self.project, &[], false) {
            let name = service.name.clone();
            if !running.contains(&*name) {
                rows.insert(format!(
                    "skip\tservice {name}\tit does not run; the next `up` starts it"
                ));
                continue;
            }

            let awaited =
                service.dependencies().into_iter().filter(|it| running.contains(&*it.service));
            let awaits =
                awaited.map(|it| (it.service, it.condition == Condition::Healthy)).collect();
            rows.insert(format!("restart\tservice {name}\twith the image that it has now"));
            plan.running.push(RunningService { name, awaits });
        }
    }
}

/// Finds the place in a pod of everything that a container mounts.
fn match_mounts(
    container: &ContainerSummary,
    pod: &Value,
    claims: &BTreeMap<String, Value>,
    plan: &mut Plan,
    rows: &mut BTreeSet<String>,
) -> Result<()> {
    for mount in container.mounts.iter().filter(|it| matches!(&*it.kind, "bind" | "volume")) {
        let is_here =
            |it: &&Value| Path::new(it["mountPath"].text()) == Path::new(&mount.destination);
        let in_pod = pod["containers"][0]["volumeMounts"].items().iter().find(is_here);
        let volume = in_pod
            .and_then(|it| pod["volumes"].items().iter().find(|own| own["name"] == it["name"]));
        let volume = volume.unwrap_or(&Value::Null);
        let place = format!("{} of {}", mount.destination, container.service());

        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
            ensure!(
                claims.contains_key(claim),
                "{place} is an external volume, which cannot be moved"
            );
            add_transfer(plan, claim, mount)?;
        } else if let Some(path) = volume["hostPath"]["path"].as_str() {
            ensure!(
                mount.kind != "bind" || Path::new(path) == Path::new(&mount.source),
                "{place} is {} on the engine, but {path} in the compose file as it is read here",
                mount.source
            );
            rows.insert(format!("keep\tpath {path}\tit is mounted from node {}", plan.node));
        } else if volume["emptyDir"].is_object() {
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

fn add_transfer(plan: &mut Plan, claim: &str, mount: &MountPoint) -> Result<()> {
    let data = match mount.kind.as_str() {
        "volume" => EngineData::Volume(mount.name.clone()),
        _ => EngineData::Directory(mount.source.clone().into()),
    };
    let known = plan.transfers.entry(claim.to_owned()).or_insert_with(|| data.clone());
    ensure!(
        *known == data,
        "the claim {claim} stands for both the {known} and the {data}: run `isopod up` first"
    );

    let count = plan.transfers.values().filter(|other| **other == data).count();
    ensure!(count == 1, "the {data} stands for two claims");
    Ok(())
}

/// Returns the mounts of a pod's container that are claims, each with the claim's name.
fn claim_mounts(pod: &Value) -> impl Iterator<Item = (&str, &Value)> {
    pod["containers"][0]["volumeMounts"].items().iter().filter_map(|mount| {
        let volume =
            pod["volumes"].items().iter().find(|volume| volume["name"] == mount["name"])?;
        Some((volume["persistentVolumeClaim"]["claimName"].as_str()?, mount))
    })
}

/// Returns the host and path of each rule, if the object is an Ingress.
fn domains(object: &Value) -> impl Iterator<Item = (String, String)> {
    object["spec"]["rules"].items().iter().map(|rule| {
        (rule["host"].text().to_owned(), rule["http"]["paths"][0]["path"].text().to_owned())
    })
}

/// Reports whether a volume holds the engine's copy of a project's files.
fn is_copy(volume: &str) -> bool {
    volume.contains("_isopod-files-")
}

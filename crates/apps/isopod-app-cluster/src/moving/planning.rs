//! The client's part of a move: it reads the compose file, compares it with what runs, and creates
//! everything on the target that starts nothing.
//!
//! Every volume that a container or pod mounts is either in the plan, or named as staying behind,
//! or the move is refused.

mod engine_history;
mod history;
mod to_cluster;
mod to_engine;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Application as Record, Lookup, Source};
use isopod_command::Parsed;
use isopod_compose::{Condition, Project, ordered};
use isopod_compose_executor::{containers, mark_copies};
use isopod_docker_types::{ContainerSummary, MountPoint};
use isopod_kube_client::Query;
use isopod_kube_compose::{Application, Target, convert};
use isopod_kube_types::core::{ConfigMap, Node, NodeAddressType, Secret};
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Kind, Meta, PartialObject};

use super::losses::Losses;
use super::record::{Direction, EngineData, Plan, RunningService};
use super::releases::LeftBehind;
use crate::Address;
use crate::compose::copies::{self, Migration};
use crate::compose::images::logins::Logins;
use crate::compose::inputs::Inputs;
use crate::compose::volumes::Deployed;
use crate::compose::{self, History, Loaded, data, placement, rollout, variables};
use crate::engine::Engine;
use crate::lifecycle::view;
use crate::server::Connection;
use crate::wait_timeout;

/// The surroundings of a plan.
pub(super) struct Planner<'a> {
    flags: &'a Parsed,
    project: &'a Project,
    /// The project as `up` sends it over SSH: with copies in place of its files.
    sent_project: Option<Project>,
    source: &'a Source,
    /// The engine's record of the project.
    record: Option<Record>,
    connection: &'a Connection,
    engine: Engine,
    query: Query,
    node: Node,
    deployed: Deployed,
    containers: Vec<ContainerSummary>,
}

/// A plan that the user has yet to accept.
pub(super) struct Proposal {
    pub(super) plan: Plan,
    /// The rows of the table that the user sees.
    pub(super) rows: BTreeSet<String>,
    pub(super) losses: Losses,
    left_releases: LeftBehind,
    logins: Logins,
    /// The images that the node must fetch for its engine.
    missing_images: BTreeSet<String>,
    /// The names that images get, each with the image.
    tags: BTreeMap<String, String>,
    /// The objects of a move to the cluster.
    converted: Option<(Target, Application)>,
    /// The releases before the one that moves there.
    earlier: Vec<history::EarlierRelease>,
}

impl<'a> Planner<'a> {
    pub(super) async fn new(
        flags: &'a Parsed,
        Loaded { project, source, .. }: &'a Loaded,
        connection: &'a Connection,
        query: Query,
    ) -> Result<Self> {
        let hostname = connection.node.as_deref();
        let hostname =
            hostname.context("the machine is no node of the cluster: name one with --host")?;
        let is_own = |node: &Node| node.label("kubernetes.io/hostname") == Some(hostname);
        let node = placement::nodes(&connection.client).await?.into_iter().find(is_own);

        let engine = Engine::from_flags(flags)?;
        let record = match engine.client.apps().find(&project.name).await? {
            Lookup::Known(record) => Some(*record),
            Lookup::Unknown | Lookup::Unsupported => None,
        };
        let current = record.as_ref().and_then(Record::current_release);
        let mut sent_project = None;
        if current.is_some_and(|release| !release.copies.is_empty()) {
            let mut marked = project.clone();
            match mark_copies(&engine.client, &mut marked, &project.directory).await {
                Ok(_warnings) => sent_project = Some(marked),
                Err(error) => compose::warn(format!(
                    "cannot compare the checkout with the release that runs: {}",
                    isopod_base::chain(&error)
                )),
            }
        }

        Ok(Self {
            node: node.context("the machine's Node is gone")?,
            deployed: Deployed::read(&connection.client, &query).await?,
            containers: containers(&engine.client, &project.name).await?,
            flags,
            project,
            sent_project,
            source,
            record,
            connection,
            engine,
            query,
        })
    }

    /// Fails if either side differs from what the plan has seen, as after somebody else's move.
    /// A move that fails deletes the claims that its plan takes for new.
    pub(super) async fn ensure_unchanged(&self) -> Result<()> {
        let versions = |deployed: &Deployed| {
            let objects = deployed.claims.iter().chain(&deployed.controllers);
            let objects = objects.map(view::<PartialObject>);
            BTreeSet::from_iter(objects.map(|it| (it.uid().to_owned(), it.metadata.generation)))
        };
        let present = Deployed::read(&self.connection.client, &self.query).await?;
        ensure!(
            versions(&present) == versions(&self.deployed),
            "{} has changed since the plan: run the command again",
            self.project.name
        );
        super::engine_side::ensure_unchanged(
            &self.engine.client,
            &self.project.name,
            &self.containers,
        )
        .await
    }

    pub(super) async fn propose(&self, direction: Direction) -> Result<Proposal> {
        let mut addresses = self.node.status.addresses.iter();
        let address = addresses.find(|entry| entry.r#type == Some(NodeAddressType::InternalIp));
        let plan = Plan {
            project: self.project.name.clone(),
            namespace: self.query.namespace.clone(),
            direction,
            node: self.node.name().to_owned(),
            hostname: self.connection.node.clone().unwrap_or_default(),
            address: address.map(|entry| entry.address.clone()).unwrap_or_default(),
            requested_at_s: Timestamp::now().seconds(),
            transfers: BTreeMap::new(),
            new_claims: BTreeSet::new(),
            running: Vec::new(),
            services: BTreeMap::new(),
            domains: BTreeSet::new(),
            wait_timeout_s: wait_timeout(self.flags).as_secs(),
            source_id: None,
            release: None,
            container_ids: (direction == Direction::ToCluster)
                .then(|| self.containers.iter().map(|it| it.id.clone()).collect()),
        };
        let mut proposal = Proposal {
            plan,
            rows: BTreeSet::new(),
            losses: Losses::default(),
            left_releases: LeftBehind::default(),
            logins: Logins::default(),
            missing_images: BTreeSet::new(),
            tags: BTreeMap::new(),
            converted: None,
            earlier: Vec::new(),
        };

        match direction {
            Direction::ToCluster => self.plan_to_cluster(&mut proposal).await?,
            Direction::ToEngine => self.plan_to_engine(&mut proposal).await?,
        }
        proposal.rows.extend(proposal.losses.rows());
        proposal.rows.extend(proposal.left_releases.rows());
        Ok(proposal)
    }

    /// Fails if a project could not get its second copy after the move. `whole` asks for it.
    pub(super) async fn check_second_copy(&self, whole: &Project, plan: &Proposal) -> Result<()> {
        let (target, _) = plan.converted.as_ref().context("only a cluster keeps two copies")?;
        let mut target = target.clone();
        copies::claim_directories(whole, &self.source.data, &mut target)?;
        convert(whole, &target)?;
        let holders = BTreeSet::from([self.node.name().to_owned()]);
        copies::choose_driver(&self.connection.client, &holders).await.map(drop)
    }

    /// Returns the migration that leaves one copy of the project's data on this node, if it has two.
    pub(super) async fn plan_one_copy(&self) -> Result<Option<Migration>> {
        let (client, name) = (&self.connection.client, &self.project.name);
        let target = compose::NewVolumes::default().target(&self.query);
        let migration =
            Migration::to_one_copy(client, self.project, &self.deployed, &target, None).await?;
        if let Some(Migration { node, .. }) = &migration {
            ensure!(
                node == self.node.name(),
                "{name} runs on {node}: move it there, or hand it over with `isopod cluster drain {node}`"
            );
        }
        Ok(migration)
    }

    /// Creates the target's side, and returns the final plan.
    pub(super) async fn prepare(&self, proposal: Proposal) -> Result<Plan> {
        let Proposal {
            mut plan,
            tags,
            converted,
            earlier,
            logins,
            missing_images,
            left_releases,
            rows: _,
            losses: _,
        } = proposal;
        for image in &missing_images {
            let fetched =
                placement::fetch(&self.connection.client, &self.query, image, &plan.node).await;
            fetched.with_context(|| format!("node {} cannot get the image {image}", plan.node))?;
        }
        for (name, image) in &tags {
            self.engine.client.images().tag(image, name).await?;
        }

        let client = &self.connection.client;
        let store = variables::Store::new(client, &self.project.name, &self.query.namespace);
        let peer = variables::Peer::find(&Address::from_flags(self.flags)?, self.connection)?;
        let Some((target, application)) = converted else {
            store.synchronize(peer.as_ref()).await?;
            self.create_containers(&mut plan, &left_releases).await?;
            return Ok(plan);
        };
        let namespace = compose::namespace_object(&self.query.namespace, &self.project.name);
        rollout::prepare(client, &namespace, &application, &self.query).await?;
        logins.store(client, &self.project.name, &self.query.namespace).await?;
        // The record names the Secrets and ConfigMaps, which together could not fit into it.
        for object in application.services.iter().flat_map(|component| &component.objects) {
            if matches!(view::<PartialObject>(object).kind.as_str(), ConfigMap::KIND | Secret::KIND)
            {
                rollout::apply_object(client, object).await?;
            }
        }

        let mut source = self.source.clone();
        source.stored = store.synchronize(peer.as_ref()).await?.effective();
        let changed =
            "the cluster had newer variables for the project, which the engine now has too";
        ensure!(
            source.stored == self.source.stored,
            "{changed}: run `isopod up`, and move it then"
        );
        data::record(client, &self.query, self.project, &source.data, &application).await?;
        self.store_history(earlier, &mut plan).await?;

        Inputs::record(&mut source, &target, &[])?;
        let id = isopod_base::id::full()[..16].to_owned();
        let history = History::read(client, &self.query).await?;
        plan.source_id = history.add_source(client, &id, &source).await?.then_some(id);
        Ok(plan)
    }
}

/// Returns the services that run, each after those that it depends on, and adds a row for each service.
pub(super) fn running_services(
    project: &Project,
    running: &BTreeSet<&str>,
    rows: &mut BTreeSet<String>,
) -> Vec<RunningService> {
    let mut services = Vec::new();
    for service in ordered(project, &[], false) {
        let name = service.name.clone();
        if !running.contains(&*name) {
            rows.insert(format!("skip\tservice {name}\tit does not run; the next `up` starts it"));
            continue;
        }

        let awaited =
            service.dependencies().into_iter().filter(|it| running.contains(&*it.service));
        let awaits = awaited.map(|it| (it.service, it.condition == Condition::Healthy)).collect();
        let is_scheduled = isopod_compose::jobs::is_scheduled(service);
        let verb = if is_scheduled { "schedule" } else { "restart" };
        rows.insert(format!("{verb}\tservice {name}\twith the image that it has now"));
        services.push(RunningService { name, awaits, is_scheduled });
    }
    services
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

/// Returns the host and path of each rule.
fn domains(ingress: &Ingress) -> impl Iterator<Item = (String, String)> {
    ingress.spec.rules.iter().map(|rule| {
        let first = rule.http.as_ref().and_then(|http| http.paths.first());
        (rule.host.clone(), first.map(|it| it.path.clone()).unwrap_or_default())
    })
}

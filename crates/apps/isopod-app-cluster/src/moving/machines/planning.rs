//! The client's part of a move between machines: it compares the compose file with what runs, and
//! creates everything on the target that starts nothing.

mod creation;
mod history;
mod mounts;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use isopod_client::api::apps::{Lookup, Place};
use isopod_client::{Endpoint, install};
use isopod_command::Parsed;
use isopod_compose::Project;
use isopod_compose_executor::{Labeled, containers, is_copy, jobs, label_filter};
use isopod_docker_types::{ContainerSummary, Filters};

use super::super::engine_proxy::is_in_zone;
use super::super::losses::Losses;
use super::super::planning::running_services;
use super::super::record::{EngineData, Workload};
use super::super::releases::LeftBehind;
use super::agent::{Agent, Entry, Request};
use super::forwarder;
use super::safeguards::Safeguards;
use crate::engine::Engine;
use crate::wait_timeout;
use mounts::Fate;

/// One of the two machines.
struct Machine {
    engine: Engine,
    agent: Agent,
}

pub(super) struct Planner<'a> {
    flags: &'a Parsed,
    project: &'a Project,
    source: Machine,
    target_endpoint: Endpoint,
    /// `None` until it has isopod.
    target: Option<Machine>,
    /// The source's containers.
    containers: Vec<ContainerSummary>,
    /// The locations of the relative paths, which may be those of another checkout.
    data: Vec<PathBuf>,
}

/// A plan that the user has yet to accept.
pub(super) struct Proposal {
    /// The rows of the table that the user sees.
    pub(super) rows: BTreeSet<String>,
    pub(super) losses: Losses,
    left_releases: LeftBehind,
    /// The settings that the target gets.
    safeguards: Safeguards,
    workload: Workload,
    /// The services whose schedules are active.
    scheduled: BTreeSet<String>,
    domains: BTreeSet<(String, String)>,
    /// The sources of the bind mounts that exist on the source.
    paths: BTreeMap<PathBuf, Entry>,
}

impl Machine {
    async fn connect(engine: Engine, project: &str) -> Result<Self> {
        let endpoint = &engine.client.endpoint;
        let mut agent = Agent::connect(endpoint, project).await?;
        let data_root: String = agent.call(&Request::Identify).await?;
        ensure!(
            engine.client.info().await?.docker_root_dir == data_root,
            "{endpoint} leads to a rootless engine or another socket than the system's: log in as root"
        );
        Ok(Self { engine, agent })
    }
}

impl<'a> Planner<'a> {
    pub(super) async fn new(flags: &'a Parsed, project: &'a Project, to: Endpoint) -> Result<Self> {
        // It refuses an engine on TCP, whose files are out of reach.
        let source = Machine::connect(Engine::from_flags(flags)?, &project.name).await?;

        let machine = install::probe(&to).await?;
        let target = match machine.has_isopod {
            true => Some(Machine::connect(Engine::at(to.clone()), &project.name).await?),
            false => None,
        };
        let architecture = source.engine.client.info().await?.architecture;
        ensure!(
            machine.architecture == architecture,
            "{to} is {}, and cannot run the images of a machine that is {architecture}",
            machine.architecture
        );

        let containers = containers(&source.engine.client, &project.name).await?;
        let data = match source.engine.client.apps().find(&project.name).await? {
            Lookup::Known(record) => record.inventory.data_paths().into_values().collect(),
            Lookup::Unknown | Lookup::Unsupported => Vec::new(),
        };
        Ok(Self { data, flags, project, source, target_endpoint: to, target, containers })
    }

    pub(super) async fn propose(&mut self) -> Result<Proposal> {
        let name = &self.project.name;
        let binds = self.containers.iter().flat_map(|it| &it.mounts).filter(|it| it.kind == "bind");
        let binds = binds.map(|mount| PathBuf::from(&mount.source)).collect();
        let paths = self.source.agent.call(&Request::Look(binds)).await?;
        self.check_source().await?;
        if let Some(target) = &self.target {
            self.check_target(target).await?;
        }

        let mut safeguards: Safeguards = self.source.agent.call(&Request::Safeguards).await?;
        if let Some(target) = &mut self.target {
            safeguards.keep_missing(&target.agent.call(&Request::Safeguards).await?);
        }

        let left_releases = self.plan_history().await?;
        let mut rows = BTreeSet::from_iter(left_releases.rows());
        let engine = &self.source.engine.client;
        let scheduled = jobs::active_services(engine, name, &self.containers).await?;
        let mut running = BTreeSet::from_iter(scheduled.iter().map(String::as_str));
        for container in self.containers.iter().filter(|it| is_running(it)) {
            ensure!(!jobs::is_scheduled(container), "the job {} still runs", container.service());
            running.insert(container.service());
        }
        let workload = Workload {
            project: name.clone(),
            transfers: BTreeMap::new(),
            running: running_services(self.project, &running, &mut rows),
            wait_timeout_s: wait_timeout(self.flags).as_secs(),
        };

        let domains = self.describe_domains(&mut rows).await?;
        let mut losses = Losses::default();
        losses.add_engine_peers(engine, name, &self.containers).await?;
        losses.add_engine_layers(engine, &self.containers).await?;
        let guarded = forwarder::routes_by_address(self.project)?;
        if !guarded.is_empty() {
            let mut addresses: Vec<IpAddr> = self.source.agent.call(&Request::Addresses).await?;
            // Behind a cloud's NAT, a machine does not know its public address.
            let url = self.source.engine.client.endpoint.to_string();
            addresses.extend(url.split(['/', '@', ':']).find_map(|it| it.parse::<IpAddr>().ok()));
            for route in guarded.iter().filter(|route| !forwarder::trusts(route, &addresses)) {
                losses.add_visitors(&route.hosts.join(", "), &addresses);
            }
        }
        let all = engine.containers().list(false, &Filters::default()).await?;
        if let Some(other) = all.iter().find(|it| self.containers.iter().all(|own| own.id != it.id))
        {
            for name in std::mem::take(&mut safeguards.heartbeats).keys() {
                losses.add_heartbeat(name, other.name());
            }
        }
        rows.extend(safeguards.rows());
        rows.extend(losses.rows());

        let mut proposal = Proposal {
            rows,
            losses,
            left_releases,
            safeguards,
            workload,
            scheduled,
            domains,
            paths,
        };
        self.describe_data(&mut proposal).await?;
        if self.target.is_none() {
            proposal.rows.insert("install\tisopod\ton the new machine".to_owned());
        }
        let access =
            "admit\tan SSH key\tby which the old machine sends the data, until the move ends";
        proposal.rows.insert(access.to_owned());
        Ok(proposal)
    }

    async fn check_source(&self) -> Result<()> {
        let name = &self.project.name;
        match self.source.engine.place_of(name).await? {
            Place::Engine => {}
            Place::Elsewhere { host } => bail!("{name} has moved to {host}: use that --host"),
            Place::Cluster { .. } => bail!(
                "{name} is on the cluster: `isopod cluster drain` moves it between nodes, and \
                 `isopod move --to engine` takes it off"
            ),
        }
        ensure!(!self.containers.is_empty(), "the engine has no container of {name}");

        for container in &self.containers {
            ensure!(
                self.project.services.contains_key(container.service()),
                "{} is of no enabled service of the compose file: add its --profile, or remove it",
                container.name()
            );
        }
        Ok(())
    }

    /// Fails if the target has a project of that name. Containers that have never run are those of
    /// a move whose client has died.
    async fn check_target(&self, target: &Machine) -> Result<()> {
        let (name, to) = (&self.project.name, &self.target_endpoint);
        let place = target.engine.place_of(name).await?;
        ensure!(!matches!(place, Place::Cluster { .. }), "the cluster of {to} has {name} too");

        let present = containers(&target.engine.client, name).await?;
        let is_left_over = |it: &ContainerSummary| place != Place::Engine && !is_running(it);
        ensure!(
            present.iter().all(is_left_over),
            "{to} has containers of {name}; `isopod down --host {to} --cluster=false` removes them"
        );
        Ok(())
    }

    async fn describe_domains(
        &self,
        rows: &mut BTreeSet<String>,
    ) -> Result<BTreeSet<(String, String)>> {
        let mut domains = BTreeSet::new();
        let report = self.source.engine.client.proxy().report().await?;
        for route in report.status.routes.iter().filter(|route| !route.is_refused) {
            let Some(service) = route.service.strip_prefix(&format!("{}/", self.project.name))
            else {
                continue;
            };
            let mut own = self.containers.iter().filter(|it| it.service() == service);
            if own.any(forwarder::has_domain) {
                rows.insert(format!(
                    "forward\tdomain {}\tfrom the old machine, until DNS has changed",
                    route.host
                ));
                domains.insert((route.host.clone(), route.path.clone()));
            } else {
                rows.insert(format!(
                    "STOP\tdomain {}\tit is down until DNS has changed",
                    route.host
                ));
            }
        }

        for (zone, kind) in &report.dns_providers {
            if domains.iter().any(|(host, _)| is_in_zone(host, zone)) {
                let remark = if kind == "command" {
                    "install its command there"
                } else {
                    "unless the new machine has one"
                };
                rows.insert(format!("copy\tDNS provider of {zone}\t{remark}"));
            }
        }
        for container in &self.containers {
            for port in container.ports.iter().filter(|port| port.public_port != 0) {
                let number = port.public_port;
                rows.insert(format!("move\tport {number}\tits clients need the new address"));
            }
        }
        Ok(domains)
    }

    /// Names every volume and path as copied or as staying behind, or refuses.
    async fn describe_data(&self, proposal: &mut Proposal) -> Result<()> {
        let engine = &self.source.engine.client;
        let mut mounted = BTreeSet::new();
        for mount in self.containers.iter().flat_map(|container| &container.mounts) {
            let row = match mounts::fate(self.project, &self.data, mount, &proposal.paths)? {
                Fate::Copied(data) => {
                    if let EngineData::Volume(_) = data {
                        super::super::engine_side::directory(engine, &data).await?;
                    }
                    format!("copy\t{data}")
                }
                Fate::FromProject if mount.kind == "bind" => {
                    format!("send\tpath {}\tas `up` does", mount.source)
                }
                Fate::Stays => {
                    format!("leave\tpath {}\tthe new machine's is mounted", mount.source)
                }
                Fate::FromProject | Fate::Empty => continue,
            };
            proposal.rows.insert(row);
            mounted.insert(&mount.name);
        }

        let volumes = engine.volumes().list(&label_filter(&self.project.name)).await?;
        for volume in volumes.iter().filter(|it| !mounted.contains(&it.name) && !is_copy(&it.name))
        {
            proposal.rows.insert(format!("leave\tvolume {}\tno container mounts it", volume.name));
        }
        Ok(())
    }
}

fn is_running(container: &ContainerSummary) -> bool {
    matches!(&*container.state, "running" | "restarting" | "paused")
}

//! Creates the target's side of an accepted plan, and hands the move to the source.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use http::Method;
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Place, VariableChanges};
use isopod_client::api::optional;
use isopod_client::api::proxy::ProxyCall;
use isopod_client::api::{ProxyRoute, ProxySettings};
use isopod_client::{Client, Endpoint, JsonLines, Payload, install, next_piece, query};
use isopod_command::output::stderr;
use isopod_compose_executor::{Labeled, Model, containers, is_copy, jobs};
use isopod_docker_types::{ContainerSummary, JsonMessage};

use super::mounts::{Fate, fate};
use super::{Machine, Planner, Proposal, is_running};
use crate::compose::images::project_words;
use crate::compose::warn;
use crate::engine::Engine;
use crate::moving::machines::access::{Admission, Login};
use crate::moving::machines::agent::{Agent, Entry, Request, Tls};
use crate::moving::machines::record::{Move, Side};
use crate::moving::machines::safeguards::Safeguards;
use crate::moving::record::{EngineData, Workload};
use crate::moving::{engine_proxy, engine_side, releases};

/// The transfers, by their names.
type Transfers = BTreeMap<String, Transfer>;

/// The two ends of a volume or a directory that is copied.
struct Transfer {
    source: EngineData,
    target: EngineData,
}

impl Planner<'_> {
    /// Returns the source's agent, once its worker has the move.
    pub(in crate::moving::machines) async fn submit(mut self, proposal: Proposal) -> Result<Agent> {
        let (name, to) = (&self.project.name, self.target_endpoint.clone());
        let mut target = match self.target.take() {
            Some(target) => target,
            None => {
                writeln!(stderr(), "Installing isopod on {to}")?;
                install::install(&to, &install::probe(&to).await?).await?;
                Machine::connect(Engine::at(to), name).await?
            }
        };

        // Neither a release nor another move may begin meanwhile.
        let _lock = self.source.engine.client.apps().lock(name, "move", |_| {}).await?;
        let public_key = self.source.agent.call(&Request::CreateKey).await?;
        self.check_source().await?;
        self.check_target(&target).await?;
        engine_side::ensure_unchanged(&self.source.engine.client, name, &self.containers).await?;
        let admission = target.agent.call(&Request::Admit { public_key }).await?;

        match self.prepare(&mut target, admission, proposal).await {
            Ok(record) => {
                let submitted = self.source.agent.call::<()>(&Request::Submit(record.into())).await;
                submitted.context("the move may have begun; see `isopod move --status`")?;
                Ok(self.source.agent)
            }
            Err(error) => {
                // The first error is the one to show, and the next move cleans up again.
                target.agent.call::<()>(&Request::Revoke).await.ok();
                Err(error.context("nothing was moved"))
            }
        }
    }

    async fn prepare(
        &mut self,
        target: &mut Machine,
        admission: Admission,
        proposal: Proposal,
    ) -> Result<Move> {
        let name = &self.project.name;
        let Admission { login, host_keys, addresses } = admission;
        let mut logins = logins(login.clone(), &self.target_endpoint);
        let others = addresses.into_iter().filter(|address| *address != login.address);
        logins.extend(others.map(|address| Login { address, ..login.clone() }));
        let login = self.source.agent.call(&Request::Connect { logins, host_keys }).await?;
        self.send_safeguards(target, &proposal.safeguards).await?;

        let place = Place::Elsewhere { host: self.source_url() };
        let exported = target.agent.call(&Request::ExportHistory).await;
        let earlier_history = exported.context("both machines need this version of isopod")?;
        let earlier_place = target.engine.place_of(name).await?;
        target.engine.client.apps().set_place(name, place).await?;

        let requested_at_s = Timestamp::now().seconds();
        let created = self.create(target, &proposal, requested_at_s).await;
        if created.is_err() {
            let engine = &target.engine.client;
            let undo = async {
                let containers = engine_side::describe(engine, name).await?;
                engine_side::remove_containers(engine, &containers).await?;
                releases::store(engine, &mut target.agent, earlier_history).await?;
                engine.apps().set_place(name, earlier_place).await?;
                anyhow::Ok(())
            };
            if let Err(error) = undo.await {
                warn(format!("the target keeps a part of {name}: {error:#}"));
            }
        }

        let url = self.target_endpoint.to_string();
        let heartbeats = proposal.safeguards.heartbeats.into_keys().collect();
        Ok(Move {
            domains: proposal.domains,
            heartbeats,
            ..Move::new(created?, url, login, requested_at_s)
        })
    }

    /// Sets up the target's backups and alerts, so that the application is at no time without them.
    async fn send_safeguards(&self, target: &mut Machine, all: &Safeguards) -> Result<()> {
        let request =
            Request::ImportSafeguards(Safeguards { heartbeats: BTreeMap::new(), ..all.clone() });
        let failures: Vec<String> = target.agent.call(&request).await?;
        ensure!(
            failures.is_empty() || self.flags.on("force"),
            "{}\nCorrect that, or set up others there with `isopod site`; --force accepts the loss",
            failures.join("\n")
        );
        failures.iter().for_each(warn);
        Ok(())
    }

    fn source_url(&self) -> String {
        match &self.source.engine.client.endpoint {
            Endpoint::Unix(_) => {
                let host = rustix::system::uname().nodename().to_string_lossy().to_lowercase();
                format!("ssh://root@{host}")
            }
            remote => remote.to_string(),
        }
    }

    /// Gives the target all but the data, and returns the source's side.
    async fn create(
        &mut self,
        target: &mut Machine,
        proposal: &Proposal,
        requested_at_s: i64,
    ) -> Result<Side> {
        let name = &self.project.name;
        self.send_variables(&target.engine.client).await?;
        let served = engine_proxy::routes(&self.source.engine.client, name).await?;
        let hosts = served.iter().map(|route| route.host.clone()).collect();
        let mut tls: Tls = self.source.agent.call(&Request::ExportTls(hosts)).await?;
        let pages = std::mem::take(&mut tls.maintenance);
        if !served.is_empty() {
            self.send_tls(target, tls).await?;
        }
        self.send_images(&target.engine.client).await?;
        let model = self.send_history(target, &proposal.left_releases).await?;
        let twins = self.create_containers(&target.engine, model.as_ref(), proposal).await?;
        self.match_routes(&target.engine.client, &served, &pages).await?;

        let transfers = self.match_mounts(&twins, proposal)?;
        let (ours, theirs) = split(&transfers, &proposal.workload);
        let source_side = side(&mut self.source, ours).await?;
        let mut target_side = side(target, theirs).await?;
        self.check_destinations(target, &transfers, proposal).await?;
        for (old, new) in &twins {
            let twin = target_side.containers.iter_mut().find(|it| it.id == new.id);
            twin.with_context(|| format!("a container of {name} has vanished"))?.was_running =
                is_running(old);
        }

        // A reboot of the target must not start them while the source may run.
        engine_side::disable_restarts(&target.engine.client, &target_side.containers).await?;
        let heartbeats = proposal.safeguards.heartbeats.clone();
        let expect = Request::Expect { side: target_side, requested_at_s, heartbeats };
        target.agent.call::<()>(&expect).await?;
        self.send_pushes(target).await?;
        Ok(source_side)
    }

    /// Checks that the target has each route that the source has `served`, and closes the same ones.
    async fn match_routes(
        &self,
        to: &Client,
        served: &[ProxyRoute],
        pages: &BTreeMap<String, String>,
    ) -> Result<()> {
        let project = &self.project.name;
        let theirs = engine_proxy::routes(to, project).await?;
        for ProxyRoute { host, path, .. } in served {
            if theirs.iter().any(|it| it.host == *host && it.path == *path) {
                continue;
            }
            ensure!(
                self.flags.on("force"),
                "the new machine would not serve {host}{path}: if Traefik's labels define it, run \
                 `isopod proxy set --traefik-labels` there; --force accepts the loss"
            );
            writeln!(stderr(), "warning: the new machine will not serve {host}{path}")?;
        }

        for (name, page) in pages {
            if theirs.iter().any(|it| [project, &it.host, &it.service].contains(&name)) {
                engine_proxy::set_maintenance(to, name, Some(page)).await?;
                writeln!(stderr(), "{name} stays in maintenance: turn that off on both machines")?;
            }
        }
        Ok(())
    }

    async fn send_variables(&self, to: &Client) -> Result<()> {
        let name = &self.project.name;
        let ours = self.source.engine.client.apps().variables(name).await?.unwrap_or_default();
        let theirs = to.apps().variables(name).await?.unwrap_or_default();
        to.apps().store_logins(name, &ours.logins).await?;

        for (is_for_previews, ours, theirs) in
            [(false, ours.own, theirs.own), (true, ours.previews, theirs.previews)]
        {
            // Those of an earlier stay would change the project.
            let mut values = BTreeMap::from_iter(theirs.into_keys().map(|name| (name, None)));
            values.extend(ours.into_iter().map(|(name, value)| (name, Some(value))));
            if !values.is_empty() {
                to.apps()
                    .change_variables(name, &VariableChanges { is_for_previews, values })
                    .await?;
            }
        }
        Ok(())
    }

    /// The target cannot get certificates before DNS has changed.
    async fn send_tls(&self, target: &mut Machine, tls: Tls) -> Result<()> {
        let Tls { mut certificates, authority, dns_providers, maintenance: _ } = tls;

        // A host that the target serves has a certificate there that is kept fresh.
        let served = target.engine.client.proxy().status().await?.routes;
        certificates.retain(|host, _| served.iter().all(|route| route.host != *host));
        target.agent.call::<()>(&Request::ImportCertificates(certificates)).await?;

        engine_proxy::add_dns_providers(&target.engine.client, dns_providers).await?;

        let engines = self.source.engine.client.proxy().status().await?.settings;
        let ProxySettings { acme_server, acme_email, acme_challenge, acme_ca, .. } =
            authority.unwrap_or(engines);
        let settings = ProxySettings {
            acme_server,
            acme_email,
            acme_challenge,
            acme_ca,
            ..Default::default()
        };
        let project = Some(self.project.name.clone());
        let call = ProxyCall { settings, project, check_ports: true, ..ProxyCall::default() };
        Ok(target.engine.client.proxy().call(&call).await.map(drop)?)
    }

    /// Gives the target the very images that run. A newer one could refuse or upgrade the data.
    async fn send_images(&self, to: &Client) -> Result<()> {
        let mut ids = BTreeMap::new();
        for container in &self.containers {
            let name = self.project.image_of(&self.project.services[container.service()]);
            // The target pulls the same by its digest.
            if !name.contains('@') {
                ids.insert(name, &container.image_id);
            }
        }

        for (name, id) in ids {
            if optional(to.images().inspect(id).await)?.is_none() {
                writeln!(stderr(), "Sending the image {name}")?;
                let sent = relay_image(&self.source.engine.client, to, id).await;
                sent.with_context(|| format!("cannot send the image {name}"))?;
            }
            to.images().tag(id, &name).await?;
        }
        Ok(())
    }

    /// Returns each of the source's containers with its twin on the target.
    async fn create_containers(
        &self,
        target: &Engine,
        model: Option<&Model>,
        proposal: &Proposal,
    ) -> Result<Vec<(ContainerSummary, ContainerSummary)>> {
        let name = &self.project.name;
        let leftovers = engine_side::describe(&target.client, name).await?;
        engine_side::remove_containers(&target.client, &leftovers).await?;

        let mut counts = BTreeMap::from_iter(self.project.services.keys().map(|it| (&**it, 0)));
        for container in &self.containers {
            *counts.entry(container.service()).or_default() += 1;
        }
        if let Some(model) = model {
            let present = counts.into_iter().filter(|(_, count)| *count > 0);
            let scale = present.map(|(service, count)| (service.to_owned(), count)).collect();
            releases::create_containers(&target.client, name, model, scale).await?;
        } else {
            let words = ["compose", "create", "--cluster=false", "--no-build", "--pull=missing"];
            let mut words = Vec::from_iter(words.map(str::to_owned));
            words.extend(project_words(&crate::compose::lookup(self.flags), self.project));
            words
                .extend(counts.iter().map(|(service, count)| format!("--scale={service}={count}")));
            ensure!(target.run(words)?, "cannot create the containers on the target");
        }

        // Both lists are in the order of the services, and then of the replicas.
        let created = containers(&target.client, name).await?;
        ensure!(created.len() == self.containers.len(), "the target has other containers");
        let twins = Vec::from_iter(self.containers.iter().cloned().zip(created));
        for (old, new) in &twins {
            ensure!(
                old.service() == new.service() && (model.is_some() || old.image_id == new.image_id),
                "{} does not have the image of the compose file: run `isopod up` first",
                old.name()
            );
            if jobs::is_scheduled(new) && !proposal.scheduled.contains(new.service()) {
                jobs::set_suspended(&target.client, name, new.service(), true).await?;
            }
        }
        Ok(twins)
    }

    /// Finds the place on the target of all data that the source's containers mount.
    fn match_mounts(
        &self,
        twins: &[(ContainerSummary, ContainerSummary)],
        proposal: &Proposal,
    ) -> Result<Transfers> {
        let mut transfers = Transfers::new();
        for (old, new) in twins {
            for mount in &old.mounts {
                let twin = new.mounts.iter().find(|it| it.destination == mount.destination);
                let theirs = twin.and_then(|twin| match twin.kind.as_str() {
                    "volume" if !is_copy(&twin.name) => Some(EngineData::Volume(twin.name.clone())),
                    "bind" => Some(EngineData::Directory(twin.source.clone().into())),
                    _ => None,
                });

                let place = format!("{} of {}", mount.destination, old.service());
                let ours = match fate(self.project, &self.data, mount, &proposal.paths)? {
                    Fate::Copied(data) => data,
                    // The client has not sent it, so only the source has its content.
                    Fate::FromProject if theirs.is_some() => {
                        let path = PathBuf::from(&mount.source);
                        let is_directory =
                            proposal.paths.get(&path).is_some_and(|it| it.is_directory);
                        ensure!(is_directory, "the project here lacks the file that is {place}");
                        EngineData::Directory(path)
                    }
                    Fate::FromProject | Fate::Stays | Fate::Empty => continue,
                };
                let is_alike = |theirs: &EngineData| match (&ours, theirs) {
                    (EngineData::Volume(_), EngineData::Volume(_)) => true,
                    _ => ours == *theirs,
                };
                let Some(theirs) = theirs.filter(is_alike) else {
                    bail!(
                        "{place} is the {ours}, but not in the compose file: run `isopod up` first"
                    );
                };

                let new = Transfer { source: ours, target: theirs.clone() };
                let known = transfers.entry(new.source.to_string()).or_insert(new);
                ensure!(known.target == theirs, "the {} stands for two volumes", known.source);
            }
        }

        remove_nested(&mut transfers, &proposal.paths);

        let places = BTreeSet::from_iter(transfers.values().map(|it| it.target.to_string()));
        ensure!(
            places.len() == transfers.len(),
            "two volumes have become one: run `isopod up` first"
        );
        Ok(transfers)
    }

    /// The content of a destination is set aside, which must not hit anybody else's data.
    async fn check_destinations(
        &self,
        target: &mut Machine,
        transfers: &Transfers,
        proposal: &Proposal,
    ) -> Result<()> {
        let paths = transfers.values().filter_map(|transfer| match &transfer.target {
            EngineData::Directory(path) => Some(path.clone()),
            EngineData::Volume(_) => None,
        });
        let found: BTreeMap<PathBuf, Entry> =
            target.agent.call(&Request::Look(paths.collect())).await?;

        for (path, theirs) in &found {
            let shown = path.display();
            let is_own = path.starts_with(&self.project.directory) || self.data.contains(path);
            ensure!(
                proposal.paths.get(path).is_none_or(|ours| ours.inode != theirs.inode),
                "{shown} seems to be one directory that both machines mount; if not, rename the target's"
            );
            ensure!(
                theirs.is_empty || theirs.is_directory && is_own,
                "the target has {shown} already: rename it there"
            );
        }
        Ok(())
    }
}

/// Removes the directories that are copied as a part of another. One that a link leads out of that
/// other one stays.
fn remove_nested(transfers: &mut Transfers, paths: &BTreeMap<PathBuf, Entry>) {
    let resolve = |transfer: &Transfer| match &transfer.source {
        EngineData::Directory(path) => paths.get(path).map(|it| (path.clone(), &it.resolved)),
        EngineData::Volume(_) => None,
    };
    let directories = Vec::from_iter(transfers.values().filter_map(resolve));
    transfers.retain(|_, transfer| {
        let Some((path, real)) = resolve(transfer) else { return true };
        !directories.iter().any(|(outer, outer_real)| {
            *outer != path && path.starts_with(outer) && real.starts_with(outer_real)
        })
    });
}

/// Returns the workload of the source, and that of the target.
fn split(transfers: &Transfers, workload: &Workload) -> (Workload, Workload) {
    let (mut ours, mut theirs) = (workload.clone(), workload.clone());
    for (name, transfer) in transfers {
        ours.transfers.insert(name.clone(), transfer.source.clone());
        theirs.transfers.insert(name.clone(), transfer.target.clone());
    }
    (ours, theirs)
}

async fn side(machine: &mut Machine, workload: Workload) -> Result<Side> {
    let engine = &machine.engine.client;
    let mut directories = BTreeMap::new();
    for (name, data) in &workload.transfers {
        directories.insert(name.clone(), engine_side::directory(engine, data).await?);
    }

    let request = Request::Look(directories.values().cloned().collect());
    let found: BTreeMap<PathBuf, Entry> = machine.agent.call(&request).await?;
    for path in directories.values_mut() {
        if let Some(entry) = found.get(path) {
            path.clone_from(&entry.resolved);
        }
    }
    let containers = engine_side::describe(engine, &workload.project).await?;
    Ok(Side { workload, containers, directories })
}

/// Returns the ways by which the source may reach the target: its own address, which may be a
/// private one, and those that this machine's `ssh` uses.
fn logins(own: Login, target: &Endpoint) -> Vec<Login> {
    // These are only further ways to try, so a failure of `ssh -G` or of DNS just adds none.
    let mut ssh = std::process::Command::new("ssh");
    let settings = ssh.arg("-G").arg(target.to_string()).output().map(|it| it.stdout);
    let settings = String::from_utf8_lossy(&settings.unwrap_or_default()).into_owned();
    let setting = |name: &str| settings.lines().find_map(|line| line.strip_prefix(name));

    let port = setting("port ").and_then(|port| port.parse().ok()).unwrap_or(own.port);
    let resolved = setting("hostname ").and_then(|host| isopod_dns::lookup(host).ok());
    let others = resolved.into_iter().flatten();
    let others = others.map(|address| Login { address, port, user: own.user.clone() });

    let mut logins = vec![own.clone()];
    logins.extend(others.filter(|other| *other != own));
    logins.retain(|login| !login.address.is_loopback());
    logins
}

pub(super) async fn relay_image(from: &Client, to: &Client, id: &str) -> Result<()> {
    let path = format!("/images/get{}", query(&[("names", id)]));
    let mut archive = from.stream(Method::GET, &path, &[], Payload::Empty).await?.into_body();
    let (sender, pieces) = tokio::sync::mpsc::channel(4);
    let forward = async move {
        while let Some(piece) = next_piece(&mut archive).await? {
            // The target's answer says why it has stopped reading.
            if sender.send(Ok(piece)).await.is_err() {
                break;
            }
        }
        anyhow::Ok(())
    };

    let load = async {
        let body = Payload::Stream(pieces);
        let response = to.stream(Method::POST, "/images/load?quiet=1", &[], body).await?;
        let mut documents = JsonLines::new(response.into_body());
        while let Some(document) = documents.next().await? {
            let message: JsonMessage = serde_json::from_str(document.get())?;
            ensure!(message.error.is_empty(), "{}", message.error);
        }
        Ok(())
    };
    tokio::try_join!(forward, load).map(drop)
}

//! Decides whether a command is for the engine or for the cluster.
//!
//! A project that has moved leaves its old data behind. So a wrong guess would start a second
//! database, or dump a stale one, and where the evidence is split the command fails.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use isopod_app::Place;
use isopod_app_api::{Code, Problem, Scope};
use isopod_app_cluster::console::warn;
use isopod_app_cluster::{Address, Deployed, Reach, Survey};
use isopod_app_service::Error::NotDeployed;
use isopod_client::Client;
use isopod_client::api::apps::Lookup;
use isopod_compose_executor::{ClusterListing, Labeled, all_containers, containers, label_filter};

use crate::Machine;

/// The effect of a command on a project that is down.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It finds nothing to act on.
    None,
    /// It starts containers on the project's volumes.
    Starts,
    /// It claims that the project is gone.
    Removes,
}

/// The treatment of a cluster that exists and does not answer, when no flag has asked for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfUnreachable {
    /// The command goes on with the engine.
    Warn,
    /// The command fails.
    Fail,
}

/// The places where an application may be.
pub struct Search<'a> {
    /// The engine.
    pub engine: &'a Client,
    /// The cluster, if one may be asked.
    pub cluster: Option<(Reach, Address)>,
    /// The caller's choices.
    pub scope: &'a Scope,
}

/// An application on a cluster.
pub struct OnCluster {
    /// The way to it, and its record.
    pub deployed: Box<Deployed>,
    /// Its pods, and the kinds of objects that it has.
    pub listing: ClusterListing,
    /// The ID of each started pod's container on the engine of its node, by the pod's name.
    pub container_ids: BTreeMap<String, String>,
    /// Whether `isopod move` has not finished with it.
    pub is_moving: bool,
}

/// Returns the namespace of an application, if a scope chooses the cluster.
pub(crate) fn named_namespace(scope: &Scope, name: &str) -> Option<String> {
    let default = || isopod_app_cluster::timeline::default_namespace(name);
    (scope.cluster == Some(true)).then(|| scope.namespace.clone().unwrap_or_else(default))
}

impl<'a> Search<'a> {
    /// Returns the search of a server.
    pub(crate) fn of(machine: &Machine, engine: &'a Client, scope: &'a Scope) -> Result<Self> {
        let Scope { cluster, namespace, kubeconfig, context, existing: _ } = scope.clone();
        let names_cluster = namespace.is_some() || kubeconfig.is_some() || context.is_some();
        let reach = match cluster {
            Some(true) => Some(Reach::Named),
            _ if names_cluster => {
                let message = "namespace, kubeconfig and context require cluster=true";
                bail!(Problem::new(Code::Invalid, message));
            }
            None if machine.is_system => Some(Reach::OwnOnly),
            None | Some(false) => None,
        };
        let address = Address { host: None, kubeconfig, context, namespace };
        Ok(Self { engine, cluster: reach.map(|reach| (reach, address)), scope })
    }

    /// Returns the application on the cluster, or `None` if it belongs to the engine. `services` are
    /// names that it may have.
    pub async fn find(
        &self,
        name: &str,
        services: &[String],
        effect: Effect,
    ) -> Result<Option<OnCluster>> {
        let found = match self.scope.cluster {
            Some(true) => self.ask_cluster(name, services, None, IfUnreachable::Fail).await?,
            Some(false) => None,
            None => self.follow(name, services, effect).await?,
        };

        if self.scope.existing == Some(true) {
            let is_deployed = match &found {
                Some(found) => found.listing.has_services,
                None => !containers(self.engine, name).await?.is_empty(),
            };
            ensure!(is_deployed, NotDeployed(name.to_owned()));
        }
        Ok(found)
    }

    /// Returns the application on the cluster, if the trash there has this entry of it.
    pub(crate) async fn find_trashed(
        &self,
        name: &str,
        id: &str,
        effect: Effect,
    ) -> Result<Option<OnCluster>> {
        let Some((reach, address)) = &self.cluster else { return Ok(None) };
        let entries = Box::pin(reach.trash(address)).await.unwrap_or_else(|error| {
            // The engine refuses an entry that is not its own.
            warn(format!("the cluster's trash cannot be read: {error:#}"));
            Vec::new()
        });
        let named = address.namespace.as_ref();
        let mut entries = Vec::from_iter(entries.into_iter().flatten());
        entries.retain(|it| it.id == id && it.application == name);
        entries.retain(|it| named.is_none_or(|namespace| *namespace == it.namespace));
        let Some(entry) = entries.pop() else { return Ok(None) };

        // Any user of a namespace can write an entry there, with any ID and application.
        ensure!(
            entries.is_empty(),
            "several namespaces have an entry {id}: choose one with --cluster --namespace"
        );
        let recorded = self.recorded(name).await?;
        let expected = match &recorded {
            Some(Place::Cluster { namespace }) => namespace.clone(),
            _ => entry.default_namespace(),
        };
        ensure!(
            named.is_some() || entry.namespace == expected,
            "the entry {id} is in the namespace {0}, not in {expected}: if you trust it, add \
             --cluster --namespace {0}",
            entry.namespace
        );

        if effect == Effect::Starts {
            let is_elsewhere = matches!(recorded, Some(Place::Elsewhere { .. }));
            let runs_here =
                containers(self.engine, name).await?.iter().any(|it| it.state == "running");
            ensure!(!is_elsewhere && !runs_here, "{name} has left the cluster: move it back first");
        }
        self.ask_cluster(name, &[], Some(&entry.namespace), IfUnreachable::Fail).await
    }

    /// Returns the place in the engine's record, if it has one.
    pub async fn recorded(&self, name: &str) -> Result<Option<Place>> {
        match self.engine.apps().find(name).await {
            Ok(Lookup::Known(application)) => Ok(Some(application.place)),
            Ok(Lookup::Unknown | Lookup::Unsupported) => Ok(None),
            // `ps` and `down` must work with a damaged record, and a release refuses it by itself.
            Err(error) if error.status() == Some(500) => {
                warn(isopod_base::chain(&error));
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Looks at the cluster. `namespace` is the one in the engine's record.
    pub async fn ask_cluster(
        &self,
        name: &str,
        services: &[String],
        namespace: Option<&str>,
        if_unreachable: IfUnreachable,
    ) -> Result<Option<OnCluster>> {
        let Some((reach, mut address)) = self.cluster.clone() else { return Ok(None) };
        address.namespace = namespace.map(str::to_owned).or(address.namespace);

        let ask = async {
            let found = Deployed::find(address, reach, name, services).await?;
            let Some(deployed) = found.map(Box::new) else { return Ok(None) };
            let Survey { listing, container_ids, is_moving } = deployed.survey().await?;
            anyhow::Ok(Some(OnCluster { deployed, listing, container_ids, is_moving }))
        };
        match Box::pin(ask).await {
            Err(error) if reach == Reach::OwnOnly => {
                ensure!(
                    if_unreachable == IfUnreachable::Warn,
                    "the project may run on the cluster, and the cluster cannot be asked: \
                     {error:#}; start it, or add --cluster=false"
                );
                // The command is then for the engine, which works without the cluster.
                warn(format!("the project may also be on the cluster: {error:#}"));
                Ok(None)
            }
            answer => answer,
        }
    }

    async fn follow(
        &self,
        name: &str,
        services: &[String],
        effect: Effect,
    ) -> Result<Option<OnCluster>> {
        let found = match self.recorded(name).await? {
            Some(Place::Cluster { namespace }) => {
                let found = self.ask_cluster(name, services, Some(&namespace), IfUnreachable::Fail);
                Some(found.await?.with_context(|| {
                    format!(
                        "{name} runs on the cluster, which this command does not reach: add --cluster \
                         with its --kubeconfig, or --cluster=false for what is left on the engine"
                    )
                })?)
            }
            Some(Place::Elsewhere { host }) => bail!(
                "{name} has moved to {host}: use that --host, or add --cluster=false for what is left here"
            ),
            place => self.infer(name, services, effect, place.is_some()).await?,
        };
        ensure!(
            found.as_ref().is_none_or(|found| !found.is_moving),
            "{name} is being moved; `isopod move --status` waits for the outcome"
        );
        Ok(found)
    }

    /// Finds an application by what each side has of it. The engine has no record of one that was
    /// deployed through another server.
    async fn infer(
        &self,
        name: &str,
        services: &[String],
        effect: Effect,
        is_recorded_here: bool,
    ) -> Result<Option<OnCluster>> {
        if self.cluster.is_none() {
            return Ok(None);
        }
        let containers = all_containers(self.engine, name).await?;
        let is_running = containers.iter().any(|container| container.state == "running");
        if is_running || is_recorded_here && !containers.is_empty() {
            return Ok(None);
        }

        // A stopped cluster must not keep a project on the engine from being removed. But if nothing
        // is here, the project may run there: success would claim that it is gone, or start a second,
        // empty copy.
        let has_volumes = !self.engine.volumes().list(&label_filter(name)).await?.is_empty();
        let is_absent = containers.is_empty() && !has_volumes;
        let if_unreachable = match effect {
            Effect::Removes if is_absent => IfUnreachable::Fail,
            Effect::Starts if is_absent && !is_recorded_here => IfUnreachable::Fail,
            _ => IfUnreachable::Warn,
        };
        let Some(found) = self.ask_cluster(name, services, None, if_unreachable).await? else {
            return Ok(None);
        };

        let listing = &found.listing;
        if listing.has_services || found.is_moving {
            return Ok(Some(found));
        }
        if listing.has_volumes && !is_recorded_here && effect == Effect::Starts {
            ensure!(
                is_absent,
                "{name} has volumes both on the engine and on the cluster, and runs on neither: add \
             --cluster or --cluster=false to choose its data"
            );
            return Ok(Some(found));
        }
        // No command guesses which of several copies is meant.
        for namespace in &listing.other_namespaces {
            warn(format!(
                "the project runs in the namespace {namespace} of the cluster: add --cluster \
             --namespace {namespace}"
            ));
        }
        Ok(None)
    }
}

impl OnCluster {
    /// Returns its record.
    pub fn record(&self) -> Result<isopod_app::Application> {
        self.deployed.record.clone().map_err(anyhow::Error::msg)
    }

    /// Fails if a selected service is neither on the cluster nor among those that `is_defined` knows.
    pub fn check_services(
        &self,
        names: &[String],
        is_defined: impl Fn(&str) -> bool,
    ) -> Result<()> {
        for name in names {
            let runs = self.listing.containers.iter().any(|pod| pod.service() == name);
            // A scheduled service has no pod before its first run.
            let mut releases = self.deployed.record.iter().filter_map(|it| it.current_release());
            let is_deployed = runs || releases.any(|it| it.services.contains_key(name));
            ensure!(is_deployed || is_defined(name), "no such service: {name}");
        }
        Ok(())
    }
}

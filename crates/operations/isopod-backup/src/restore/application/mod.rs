//! `restore --project` for an application that ran on a cluster, or runs on one now.
//!
//! A server directs it. Each node first writes its share of the data beside the present one. Only
//! when all have done so does the application stop, for the exchange.

mod crossing;
mod on_cluster;
pub(crate) mod order;
mod saved;
mod stopped;
mod transfers;
pub(super) mod trial;
mod workloads;

use anyhow::{Context, Result, ensure};
use isopod_client::api::apps::{Lookup, Place};
use isopod_docker_types::{ContainerSummary, Filters};

pub(super) use self::saved::{SavedApplication, cluster_projects};
use self::workloads::Deployed;
use super::release::is_up;
use super::selection::Selection;
use super::{Outline, Session};
use crate::catalog::Backup;
use crate::cluster::Cluster;
use crate::engine::{Engine, PROJECT_LABEL, is_one_off};
use crate::output::{say, warn};
use crate::state::State;

/// The restore of a project. The session has the whole manifest.
pub(super) struct Request<'a> {
    pub(super) session: &'a Session<'a>,
    pub(super) backup: &'a Backup,
    pub(super) backups: &'a [Backup],
    /// Absent in a dry run.
    pub(super) state: Option<&'a State>,
    pub(super) is_confirmed: bool,
}

/// The way from the place where a project was saved to the one that gets it.
enum Route {
    OnCluster { namespace: String },
    ToEngine { namespace: String },
    ToCluster(Deployed),
}

impl Request<'_> {
    /// Returns `false`, and does nothing, if the selection is the engine's business.
    pub(super) fn run(&self, selection: &Selection) -> Result<bool> {
        for project in &selection.projects {
            let Some(route) = self.route(project)? else { continue };
            ensure!(
                selection.parts().len() == 1 && !self.session.options.is_copy,
                "{project} is a project of the cluster: restore it on its own, and without --as"
            );

            let read = |namespace| {
                SavedApplication::read(self.session, self.backup, self.backups, project, namespace)
            };
            match &route {
                Route::OnCluster { namespace } => on_cluster::restore(self, &read(namespace)?)?,
                Route::ToEngine { namespace } => crossing::to_engine(self, &read(namespace)?)?,
                Route::ToCluster(deployed) => crossing::to_cluster(self, deployed)?,
            }
            if self.state.is_some() {
                say(format!("Restored backup {}", self.backup.short_id()));
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// A project that has moved leaves its old volumes behind. Restoring those would succeed, and
    /// change nothing that it uses. So it is restored where it runs now.
    fn route(&self, project: &str) -> Result<Option<Route>> {
        let session = self.session;
        let namespace = saved::namespace_of(session, project)?;
        if !session.manifest.has_containers_of(project) {
            let Some(namespace) = namespace else { return Ok(None) };
            let has_containers = !containers_of(session.engine, project)?.is_empty();
            return Ok(Some(match has_containers && self.deployed(project)?.is_none() {
                true => Route::ToEngine { namespace },
                false => Route::OnCluster { namespace },
            }));
        }
        if let Some(namespace) = namespace {
            warn(format!(
                "the project {project} also runs on the cluster; --namespace {namespace} restores \
                 that copy"
            ));
            return Ok(None);
        }
        if session.options.is_copy {
            return Ok(None);
        }
        Ok(self.deployed(project)?.map(Route::ToCluster))
    }

    /// Returns the project's place on the cluster, unless it runs on the engine.
    fn deployed(&self, project: &str) -> Result<Option<Deployed>> {
        let Session { settings, engine, .. } = *self.session;
        if containers_of(engine, project)?.iter().any(is_up) {
            return Ok(None);
        }

        let found = Cluster::of_server(settings, engine)
            .and_then(|cluster| cluster.map_or(Ok(None), |it| Deployed::find(it, project)));
        // The engine's own projects must come back while the cluster is down too.
        if found.is_err()
            && let Lookup::Known(record) = engine.run(engine.client.apps().find(project))?
            && record.place == Place::Engine
        {
            return Ok(None);
        }
        found.with_context(|| {
            format!(
                "{project} may run on the cluster; start the server, or restore a copy with --as"
            )
        })
    }

    /// Prints a plan and asks. Returns `None` for a dry run.
    fn agree(&self, outline: &Outline) -> Result<Option<&State>> {
        let gaps = &self.session.manifest.gaps;
        gaps.iter().for_each(|gap| warn(format!("the backup is incomplete: {gap}")));
        outline.agree(self.is_confirmed || self.state.is_none())?;
        Ok(self.state)
    }
}

fn server(session: &Session<'_>, project: &str) -> Result<Cluster> {
    Cluster::of_server(session.settings, session.engine)?.with_context(|| {
        format!(
            "in this backup {project} runs on a cluster, and this machine is no server of one. Run \
             the command on a server; or deploy {project} here with `isopod up`, and then restore \
             its data with --keep-containers"
        )
    })
}

fn containers_of(engine: &Engine, project: &str) -> Result<Vec<ContainerSummary>> {
    let mut containers = engine.run(engine.client.containers().list(true, &Filters::default()))?;
    containers.retain(|it| {
        it.labels.get(PROJECT_LABEL).is_some_and(|name| name == project) && !is_one_off(&it.labels)
    });
    Ok(containers)
}

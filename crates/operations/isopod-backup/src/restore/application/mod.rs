//! `restore --project` for an application that ran on a cluster, or runs on one now.
//!
//! A server directs it. Each node first writes its share of the data beside the present one. Only
//! when all have done so does the application stop, for the exchange.

mod crossing;
mod grace;
mod on_cluster;
pub(crate) mod order;
mod redeploy;
mod saved;
mod stopped;
mod transfers;
pub(super) mod trial;
pub(crate) mod workloads;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use isopod_client::api::apps::{Lookup, Place};
use isopod_docker_types::{ContainerSummary, Filters};
use isopod_kube_workload::object_name;

pub(super) use self::saved::{SavedApplication, cluster_projects};
pub(super) use self::stopped::Stopped;
use self::workloads::Deployed;
use super::release::is_up;
use super::selection::Selection;
use super::{Outline, Plan, Session};
use crate::catalog::Backup;
use crate::cluster::{self, Cluster};
use crate::engine::{Engine, PROJECT_LABEL, is_one_off};
use crate::lease::Lease;
use crate::manifest::{Manifest, Project};
use crate::output::{say, warn};
use crate::places;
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
    /// Restores a selected project that was saved on a cluster, or runs on one now. Returns `false`,
    /// and does nothing, if there is no such project.
    pub(super) fn run(&self, selection: &Selection) -> Result<bool> {
        for project in &selection.projects {
            let route = if selection.is_for_cluster {
                Some(self.cluster_route(project)?)
            } else {
                self.route(project)?
            };
            let Some(route) = route else { continue };
            ensure!(
                selection.parts().len() == 1 && !self.session.options.is_copy,
                "{project} is a project of the cluster: restore it on its own, and without --as"
            );

            let read = |namespace| {
                SavedApplication::read(self.session, self.backup, self.backups, project, namespace)
            };
            let keeps_release = self.session.options.keeps_containers;
            match &route {
                Route::OnCluster { namespace } => on_cluster::restore(self, &read(namespace)?)?,
                Route::ToEngine { namespace } if !keeps_release => {
                    redeploy::to_engine(self, &read(namespace)?)?
                }
                Route::ToCluster(deployed) if !keeps_release => {
                    redeploy::to_cluster(self, deployed)?
                }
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

    /// Restores the data of `rollback --data`. Sets `has_begun` if a failure has left the project
    /// stopped or half restored.
    pub(super) fn roll_back(
        &self,
        project: &str,
        namespace: &str,
        has_begun: &mut bool,
    ) -> Result<()> {
        let saved =
            SavedApplication::read(self.session, self.backup, self.backups, project, namespace)?;
        let Some(state) = self.state else { return on_cluster::roll_back(self, &saved) };
        let is_marked = || !state.unfinished_parts().is_disjoint(&transfers::parts(project));
        let was_marked = is_marked();
        let result = on_cluster::roll_back(self, &saved);

        // A note that cannot be read may list stopped controllers.
        let has_stopped = !Stopped::read(project).is_ok_and(|it| it.controllers.is_empty());
        // A project without controllers has none to stop, so only the mark shows its exchange.
        let may_have_exchanged = !was_marked && is_marked();
        *has_begun = has_stopped || may_have_exchanged;
        result
    }

    /// Chooses the route without `--cluster`. Returns `None` for a restore from engine to engine.
    ///
    /// A project that has moved leaves its old volumes behind. Restoring those would succeed, and
    /// change nothing that it uses. So it is restored where it runs now.
    fn route(&self, project: &str) -> Result<Option<Route>> {
        let session = self.session;
        if !session.manifest.has_containers_of(project) {
            return self.route_from_cluster(project);
        }

        let namespace = saved::namespace_of(session, project, false)?;
        if namespace.is_some() {
            warn(format!(
                "the project {project} also runs on the cluster; --cluster restores that copy"
            ));
            return Ok(None);
        }
        if session.options.is_copy {
            return Ok(None);
        }
        Ok(self.deployed(project)?.map(Route::ToCluster))
    }

    /// Chooses the route of a project of which the backup has no containers.
    fn route_from_cluster(&self, project: &str) -> Result<Option<Route>> {
        let session = self.session;
        let Some(namespace) = saved::namespace_of(session, project, true)? else {
            saved::refuse_if_down(session, project)?;
            return Ok(None);
        };

        let has_containers = !containers_of(session.engine, project)?.is_empty();
        let has_cluster =
            cluster::is_member(&places::cluster_directory(session.settings, session.engine)?);
        if !has_cluster {
            return Ok(Some(Route::ToEngine { namespace }));
        }

        let has_moved_to_engine = has_containers && self.deployed(project)?.is_none();
        if has_moved_to_engine {
            return Ok(Some(Route::ToEngine { namespace }));
        }
        Ok(Some(Route::OnCluster { namespace }))
    }

    /// Chooses the route with `--cluster`.
    fn cluster_route(&self, project: &str) -> Result<Route> {
        let cluster = server(self.session, project)?;
        if let Some(namespace) = saved::namespace_of(self.session, project, true)? {
            return Ok(Route::OnCluster { namespace });
        }
        ensure!(
            self.session.manifest.has_containers_of(project),
            "{project} was not deployed at the time of this backup"
        );

        let deployed = Deployed::find(cluster.clone(), project)?;
        let has_rival =
            deployed.is_none() && !containers_of(self.session.engine, project)?.is_empty();
        ensure!(
            !has_rival,
            "{project} is on the engine; leave out --cluster, and then run `isopod move --to cluster`"
        );
        Ok(Route::ToCluster(deployed.unwrap_or_else(|| Deployed {
            cluster,
            project: project.to_owned(),
            namespace: object_name(project),
        })))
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

    /// Takes a project's lock, unless this is a dry run. The lock's holder may be a release that waits
    /// for this machine's turn, so the turn is given up meanwhile.
    fn lock(&self, deployed: &Deployed) -> Result<Option<Lease>> {
        let Some(state) = self.state else { return Ok(None) };
        state.yield_to_releases(|| deployed.lock(self.session.settings.retry_lock))?.map(Some)
    }

    /// Like [`Request::agree`], and then restores the project's pushes if this machine has none of
    /// them: the pushed files, the Git repository and the deploy keys. If any of their paths may
    /// exist, all stay as they are, as in a rollback.
    fn agree_with_pushes(&self, project: &str, mut outline: Outline) -> Result<Option<&State>> {
        let whole = self.session;
        let saved = whole.manifest.projects.get(project);
        let is_absent = |path: &PathBuf| matches!(path.try_exists(), Ok(false));
        let is_lost =
            |it: &Project| it.tree.is_some() && it.pushes.iter().chain(&it.tree).all(is_absent);
        if !saved.is_some_and(is_lost) {
            return self.agree(&outline);
        }

        let selection = Selection::of_project(project);
        let Manifest { mut data, projects, parents, .. } =
            selection.apply(Manifest::read(whole.reader)?)?;
        data.retain(|it| {
            whole.manifest.is_push_history(it) || whole.manifest.is_in_pushed_tree(it)
        });
        let manifest = &Manifest { data, projects, parents, ..Manifest::default() };
        let session = &whole.with_manifest(manifest);
        let mut plan = Plan::new(session, &selection, None)?;
        outline.steps.append(&mut plan.outline.steps);
        outline.obstacles.append(&mut plan.outline.obstacles);
        let Some(state) = self.agree(&outline)? else { return Ok(None) };

        let failures = plan.run(session, |_| {})?;
        ensure!(
            failures.is_empty(),
            "cannot restore the pushes of {project}: {}",
            failures.join("; ")
        );
        Ok(Some(state))
    }

    /// Prints a plan and asks. Returns `None` for a dry run.
    fn agree(&self, outline: &Outline) -> Result<Option<&State>> {
        let gaps = &self.session.manifest.gaps;
        gaps.iter().for_each(|gap| warn(format!("the backup is incomplete: {gap}")));
        outline.agree(self.is_confirmed || self.state.is_none())?;
        if self.state.is_some() {
            self.session.settings.record(|_| {})?;
        }
        Ok(self.state)
    }
}

fn server(session: &Session<'_>, project: &str) -> Result<Cluster> {
    Cluster::of_server(session.settings, session.engine)?.with_context(|| {
        format!("this machine is no server of a cluster; restore {project} on one")
    })
}

fn containers_of(engine: &Engine, project: &str) -> Result<Vec<ContainerSummary>> {
    let mut containers = engine.run(engine.client.containers().list(true, &Filters::default()))?;
    containers.retain(|it| {
        it.labels.get(PROJECT_LABEL).is_some_and(|name| name == project) && !is_one_off(&it.labels)
    });
    Ok(containers)
}

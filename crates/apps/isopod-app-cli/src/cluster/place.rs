//! Decides whether a command is for the engine or for the cluster.
//!
//! A project that has moved leaves its old data behind. So a wrong guess would start a second
//! database, or dump a stale one, and where the evidence is split the command fails.

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::apps::{Lookup, Place};
use isopod_compose_executor::{all_containers, label_filter};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::session::Session;

use super::super::console::warn;
use super::super::project::Existing;
use super::{ClusterProject, IfUnreachable, is_requested};

/// The effect of a command on a project that is down.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It finds nothing to act on.
    None,
    /// It starts containers on the project's volumes.
    Starts,
    /// It claims that the project is gone.
    Removes,
}

/// Returns the project on the cluster, or `None` if it belongs to the engine.
pub(crate) async fn find(
    session: &Session,
    flags: &Parsed,
    existing: &Existing,
    effect: Effect,
) -> Result<Option<ClusterProject>> {
    if is_requested(flags)? {
        return ClusterProject::find(session, flags, existing, None, IfUnreachable::Fail).await;
    }
    if flags.off("cluster") {
        return Ok(None);
    }

    let name = &existing.project.name;
    let found = match recorded(session, name).await? {
        Some(Place::Cluster { namespace }) => {
            let namespace = Some(namespace.as_str());
            let found =
                ClusterProject::find(session, flags, existing, namespace, IfUnreachable::Fail);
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
        place => infer(session, flags, existing, effect, place.is_some()).await?,
    };

    ensure!(
        found.as_ref().is_none_or(|found| !found.is_moving),
        "{name} is being moved; `isopod move --status` waits for the outcome"
    );
    Ok(found)
}

/// Returns the place in the engine's record, if it has one.
pub(super) async fn recorded(session: &Session, name: &str) -> Result<Option<Place>> {
    match session.client.apps().find(name).await {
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

/// Finds a project by what each side has of it. An earlier isopod recorded no place.
async fn infer(
    session: &Session,
    flags: &Parsed,
    existing: &Existing,
    effect: Effect,
    is_recorded_here: bool,
) -> Result<Option<ClusterProject>> {
    let name = &existing.project.name;
    let containers = all_containers(&session.client, name).await?;
    let is_running = containers.iter().any(|container| container.state == "running");
    if is_running || is_recorded_here && !containers.is_empty() {
        return Ok(None);
    }

    // A stopped cluster must not keep a project on the engine from being removed. But if nothing
    // is here, the project may run there: success would claim that it is gone, or start a second,
    // empty copy.
    let has_volumes = !session.client.volumes().list(&label_filter(name)).await?.is_empty();
    let is_absent = containers.is_empty() && !has_volumes;
    let if_unreachable = match effect {
        Effect::Removes if is_absent => IfUnreachable::Fail,
        Effect::Starts if is_absent && !is_recorded_here => IfUnreachable::Fail,
        _ => IfUnreachable::Warn,
    };
    let Some(found) = ClusterProject::find(session, flags, existing, None, if_unreachable).await?
    else {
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
    found.mention_other_namespaces();
    Ok(None)
}

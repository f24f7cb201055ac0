//! The volumes and claims that a project has left behind in a move. Backups still save them, with
//! the data of the day of the move.

use anyhow::Result;
use isopod_app_cluster::backups::is_left_behind;
use isopod_client::api::apps::Place;
use isopod_kube_client::Object;
use isopod_restic::Reader;

use crate::engine::PROJECT_LABEL;
use crate::manifest::Manifest;
use crate::output::warn;
use crate::restore::saved_objects;

/// Describes the trouble if a path such as `volume/db/base` leads into data that was left behind.
pub(crate) fn describe(reader: &Reader<'_>, path: &str) -> Option<String> {
    let found = match Vec::from_iter(path.split('/'))[..] {
        ["volume", name, ..] => successor_of_volume(reader, name),
        ["claim", namespace, name, ..] => successor_of_claim(reader, namespace, name),
        _ => return None,
    };
    // A damaged record must not keep the user from the files.
    let place = found.unwrap_or_else(|error| {
        warn(format!("cannot tell if {path} was still in use: {error:#}"));
        None
    })?;
    Some(format!("{path} is an old copy, since its project has moved; later data is {place}"))
}

/// Returns where the later data of an engine's volume is, if its project had moved.
fn successor_of_volume(reader: &Reader<'_>, name: &str) -> Result<Option<String>> {
    let manifest = Manifest::read(reader)?;
    let volume = manifest.volumes.iter().find(|volume| volume.name == name);
    let Some(project) = volume.and_then(|volume| volume.labels.get(PROJECT_LABEL)) else {
        return Ok(None);
    };

    Ok(match manifest.engine_record(reader, project)?.application.place {
        Place::Engine => None,
        Place::Cluster { namespace } => Some(format!("below claim/{namespace}/")),
        Place::Elsewhere { host } => Some(format!("in the backups of {host}")),
    })
}

/// Returns where the later data of a claim is, if its project had moved to an engine.
fn successor_of_claim(reader: &Reader<'_>, namespace: &str, name: &str) -> Result<Option<String>> {
    let cluster = Manifest::read(reader)?.cluster.unwrap_or_default();
    // An agent's backup has no objects.
    if !cluster.namespaces.iter().any(|saved| saved == namespace) {
        return Ok(None);
    }

    let objects = saved_objects(reader, namespace)?;
    let has_moved = objects.iter().any(|object| object.name() == name && is_left_behind(object));
    Ok(has_moved.then(|| "in the engine's volumes or directories".to_owned()))
}

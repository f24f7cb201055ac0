//! Compares the mounts that run with those of a new release, so that no service loses its data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use isopod_app_service::{check_mounts, is_data_path};
use isopod_compose::Project;
use isopod_compose_executor::{data, exposure};
use isopod_kube_client::{Client, Object, Query};
use isopod_kube_compose::{
    ANONYMOUS_VOLUME, Application, PROJECT_LABEL, REPLACED_PATH, VOLUME_NAME,
};
use isopod_kube_types::Meta;
use isopod_kube_types::core::Volume;
use isopod_kube_workload::object_name;
use isopod_transaction::review::Mount;
use serde_json::Value;

use super::{controllers, written_mounts};
use crate::compose::volumes::Deployed;
use crate::lifecycle::{Controller, claim_name, host_path};

/// The writable mounts of claims and paths, before and after a release.
pub(crate) struct Mounts {
    pub(crate) running: Vec<Mount>,
    pub(crate) planned: Vec<Mount>,
    /// The claims and paths that a service of the files mounts afterwards, even if only to read.
    pub(crate) sources: BTreeSet<String>,
    /// The planned mounts to which several replicas of a database server write.
    pub(crate) contested: Vec<Mount>,
}

/// Fails if a service would find an empty directory where it has data now.
pub(crate) fn check(
    project: &Project,
    deployed: &Deployed,
    application: &Application,
) -> Result<()> {
    let Mounts { running, planned, .. } = compare(project, deployed, application);
    Ok(check_mounts(&project.name, &running, &planned)?)
}

/// Returns the mounts of the deployed services, and those of a converted project.
pub(crate) fn compare(project: &Project, deployed: &Deployed, application: &Application) -> Mounts {
    let has_data = |volume: &Volume| match (claim_name(volume), host_path(volume)) {
        (Some(claim), _) => {
            !application.claims.contains_key(claim)
                || deployed.claims.iter().any(|it| it.name() == claim)
        }
        // A path outside the project is on a node, and cannot be examined here. The user has named
        // it, so it is taken to have the data.
        (_, Some(path)) => {
            !Path::new(path).starts_with(&project.directory) || data::has_data(Path::new(path))
        }
        _ => true,
    };
    let (old, new) = (deployed.typed_controllers(), controllers(application));

    // A service that is not selected, or whose profile is off, stays as it is.
    let is_left_alone =
        |it: &&Controller| project.disabled.keys().any(|name| object_name(name) == it.workload());
    let users = new.iter().chain(old.iter().filter(is_left_alone));
    let mut sources = disabled_sources(project, &deployed.claims);
    sources.extend(users.flat_map(|it| &it.pod().volumes).filter_map(source_of));

    let is_contested = |controller: &&Controller| {
        let service =
            project.services.values().find(|it| object_name(&it.name) == controller.workload());
        controller.replicas() > 1
            && service.and_then(|it| it.text("image")).is_some_and(exposure::is_data_image)
    };
    let contested = Vec::from_iter(new.iter().filter(is_contested).cloned());
    // The review counts the running writers, and two are enough for that.
    let second_replicas = old.iter().filter(|it| it.replicas() > 1);
    let writers = Vec::from_iter(old.iter().chain(second_replicas).cloned());
    Mounts {
        running: mounts(project, &writers, &|_| true),
        planned: mounts(project, &new, &has_data),
        sources,
        contested: mounts(project, &contested, &has_data),
    }
}

/// Returns the claims and paths to which the deployed services write.
pub(crate) fn written_sources(project: &Project, deployed: &Deployed) -> BTreeSet<String> {
    let all = mounts(project, &deployed.typed_controllers(), &|_| true);
    all.into_iter().map(|mount| mount.source).collect()
}

/// Returns the new paths of a release to which another project's services write, with its name. A
/// claim is shared only within a namespace, and on purpose.
pub(crate) async fn foreign_writers(
    client: &Client,
    own: &Query,
    Mounts { running, planned, .. }: &Mounts,
) -> Result<BTreeMap<String, String>> {
    let mut new = BTreeSet::from_iter(planned.iter().map(|mount| mount.source.as_str()));
    new.retain(|source| source.starts_with('/') && running.iter().all(|old| old.source != *source));
    let mut writers = BTreeMap::new();
    if new.is_empty() {
        return Ok(writers);
    }

    let others = Query { labels: PROJECT_LABEL.into(), ..Query::default() };
    for controller in Deployed::read(client, &others).await?.typed_controllers() {
        let project = controller.label(PROJECT_LABEL).unwrap_or_default();
        let is_own = controller.namespace() == own.namespace
            && own.labels == format!("{PROJECT_LABEL}={project}");
        let paths = written_mounts(&controller).filter_map(|(_, volume)| host_path(volume));
        for path in paths.filter(|path| !is_own && new.contains(path)) {
            writers.insert(path.to_owned(), project.to_owned());
        }
    }
    Ok(writers)
}

/// Returns the review's name for a claim.
pub(crate) fn claim_source(name: &str) -> String {
    format!("the claim {name}")
}

/// Returns the claims and paths that the files give to disabled services. After `down`, no controller
/// shows them.
fn disabled_sources(project: &Project, claims: &[Value]) -> BTreeSet<String> {
    let binds = data::binds(project).into_iter();
    let binds = binds.filter(|bind| project.disabled.contains_key(&bind.service));
    let mut sources = BTreeSet::from_iter(binds.map(|bind| bind.source.display().to_string()));
    let volumes = BTreeSet::from_iter(project.disabled_volumes.values().map(String::as_str));

    let is_mounted = |claim: &&Value| {
        let anonymous = claim.annotation(ANONYMOUS_VOLUME).and_then(|it| it.split_once(':'));
        anonymous.is_some_and(|(service, _)| project.disabled.contains_key(service))
            || claim.annotation(VOLUME_NAME).is_some_and(|name| volumes.contains(name))
            || claim.annotation(REPLACED_PATH).is_some_and(|path| sources.contains(path))
    };
    let mounted =
        Vec::from_iter(claims.iter().filter(is_mounted).map(|it| claim_source(it.name())));
    sources.extend(mounted);
    sources
}

fn mounts(
    project: &Project,
    controllers: &[Controller],
    has_data: &dyn Fn(&Volume) -> bool,
) -> Vec<Mount> {
    let mut all = Vec::new();
    for controller in controllers {
        // Only the name of its objects is known of a service that the files have dropped.
        let workload = controller.workload();
        let named = project.services.keys().find(|name| object_name(name) == workload);
        for (target, volume) in written_mounts(controller) {
            let Some(source) = source_of(volume) else { continue };
            let service = named.map_or(workload, String::as_str).to_owned();
            all.push(Mount { service, target: target.into(), source, has_data: has_data(volume) });
        }
    }
    all
}

fn source_of(volume: &Volume) -> Option<String> {
    match (claim_name(volume), host_path(volume)) {
        (Some(claim), _) => Some(claim_source(claim)),
        (_, Some(path)) if is_data_path(Path::new(path)) => Some(path.to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use isopod_compose::{LoadOptions, Service, parse_yaml};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_disabled_service_keeps_what_its_file_mounts() {
        let text = "{volumes: [{type: volume, source: rows}, {type: bind, source: /srv/files}]}";
        let node = parse_yaml(text, "test").unwrap().remove(0);
        let mut project = Project::empty(&LoadOptions::default());
        project.disabled_volumes.insert("rows".into(), "ledger".into());
        project.disabled.insert("db".into(), Service { name: "db".into(), node });

        let claims = [
            ("rows", json!({VOLUME_NAME: "ledger"})),
            ("old", json!({VOLUME_NAME: "shop_old"})),
            ("db-1", json!({ANONYMOUS_VOLUME: "db:/d"})),
            ("tool-1", json!({ANONYMOUS_VOLUME: "tool:/d"})),
        ];
        let claims =
            claims.map(|(name, all)| json!({"metadata": {"name": name, "annotations": all}}));
        assert_eq!(
            Vec::from_iter(disabled_sources(&project, &claims)),
            ["/srv/files", "the claim db-1", "the claim rows"]
        );
    }
}

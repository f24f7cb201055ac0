//! Compares the mounts that run with those of a new release, so that no service loses its data.

use std::path::Path;

use anyhow::Result;
use isopod_app_service::{check_mounts, is_data_path};
use isopod_compose::Project;
use isopod_compose_executor::data;
use isopod_kube_client::Object;
use isopod_kube_compose::Application;
use isopod_kube_types::core::Volume;
use isopod_kube_workload::object_name;
use isopod_transaction::review::Mount;

use super::{controllers, written_mounts};
use crate::compose::volumes::Deployed;
use crate::lifecycle::{Controller, claim_name, host_path};

/// Fails if a service would find an empty directory where it has data now.
pub(crate) fn check(
    project: &Project,
    deployed: &Deployed,
    application: &Application,
) -> Result<()> {
    let running = mounts(project, &deployed.typed_controllers(), &|_| true);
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
    let planned = mounts(project, &controllers(application), &has_data);
    Ok(check_mounts(&project.name, &running, &planned)?)
}

/// Returns the writable mounts of claims and paths that the project's services have.
fn mounts(
    project: &Project,
    controllers: &[Controller],
    has_data: &dyn Fn(&Volume) -> bool,
) -> Vec<Mount> {
    let mut all = Vec::new();
    for name in project.services.keys() {
        let own = controllers.iter().filter(|it| it.workload() == object_name(name));
        for (target, volume) in own.flat_map(written_mounts) {
            let source = match (claim_name(volume), host_path(volume)) {
                (Some(claim), _) => format!("the claim {claim}"),
                (_, Some(path)) if is_data_path(Path::new(path)) => path.to_owned(),
                _ => continue,
            };
            let service = name.clone();
            all.push(Mount { service, target: target.into(), source, has_data: has_data(volume) });
        }
    }
    all
}

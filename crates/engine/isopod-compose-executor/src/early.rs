//! Docker Compose's order of `up`: it creates all containers, and then starts them.
//!
//! The order shows in more than `ps -a`. An image fills an empty volume when a container is created,
//! so a job that starts afterwards finds those files.

use std::path::Path;

use isopod_compose::{Plan, Project, Service, Step};

use crate::observe::text;

/// Changes a plan of `up` so that a new container waits for its dependencies to start, and no longer
/// to be created.
pub fn create_early(project: &Project, plan: &mut Plan) {
    for create in 0..plan.steps.len() {
        let Step::Create { service, name, .. } = &plan.steps[create].0 else { continue };
        // Without a start there is nothing else to delay. A schedule is active from its creation.
        let start = Step::Start(name.clone());
        let Some(start) = plan.steps.iter().position(|(step, _)| *step == start) else { continue };
        if project.service(service).is_none_or(|service| needs_dependencies(project, service)) {
            continue;
        }

        let (kept, moved): (Vec<usize>, Vec<usize>) =
            plan.steps[create].1.iter().partition(|step| makes_room(&plan.steps[**step].0));
        plan.steps[create].1 = kept;

        let after = &mut plan.steps[start].1;
        after.extend(moved);
        after.sort_unstable();
        after.dedup();
    }
}

/// Reports whether a step provides a new container's network or volume, or frees its name.
fn makes_room(step: &Step) -> bool {
    matches!(step, Step::CreateNetwork(..) | Step::CreateVolume(..) | Step::Remove { .. })
}

/// Reports whether a service's definition names another container, or a path that does not exist
/// yet and that a dependency may write.
fn needs_dependencies(project: &Project, service: &Service) -> bool {
    let binds = service.items("volumes").iter().filter(|mount| text(mount, "type") == "bind");
    let mut paths = Vec::from_iter(binds.map(|mount| text(mount, "source")));
    for (section, all) in [("secrets", &project.secrets), ("configs", &project.configs)] {
        let grants = service.items(section).iter();
        let resources = grants.filter_map(|grant| all.get(&text(grant, "source")));
        paths.extend(resources.map(|resource| text(resource, "file")));
    }

    let names_container = ["network_mode", "ipc", "pid"]
        .iter()
        .any(|field| service.text(field).is_some_and(|mode| mode.contains(':')));
    names_container
        || ["volumes_from", "links", "external_links"].iter().any(|key| service.at(key).is_some())
        || paths.iter().any(|path| !path.is_empty() && !Path::new(path).exists())
}

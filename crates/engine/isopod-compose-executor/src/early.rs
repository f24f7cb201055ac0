//! Docker Compose's order of `up`: it creates all containers, and then starts them.
//!
//! The order shows in more than `ps -a`. An image fills an empty volume when a container is created,
//! so a job that starts afterwards finds those files. Compose also stops the dependents with
//! `restart: true` of a service before it replaces that service.

use std::path::Path;

use isopod_compose::{Plan, Project, Service, Step, service_of};

use crate::jobs::scheduled_service;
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

/// Changes a plan of `up` so that a dependent with `restart: true` stops before its dependency is
/// replaced, and never runs without it. Services that are updated `start-first` stay up.
pub fn stop_dependents_first(project: &Project, plan: &mut Plan) {
    let names: Vec<String> = (plan.steps.iter())
        .filter_map(|(step, _)| match step {
            Step::Restart(name) | Step::Recreate { name, .. } => Some(name.clone()),
            _ => None,
        })
        .collect();

    for name in names {
        let Some(dependent) = service_of(project, &name) else { continue };
        if dependent.starts_first() || scheduled_service(project, &name).is_some() {
            continue;
        }
        let Some(&first) = replacements_below(project, dependent, plan).first() else { continue };

        // The dependent runs for as long as the replacement waits for something else.
        let after = plan.steps[first].1.clone();
        insert(plan, first, Step::Stop(name.clone()), after);
        for replacement in replacements_below(project, dependent, plan) {
            plan.steps[replacement].1.push(first);
        }
        for (step, _) in &mut plan.steps {
            if *step == Step::Restart(name.clone()) {
                *step = Step::Start(name.clone());
            }
        }
    }
}

/// Returns the steps that take away a container of one of a service's dependencies with `restart: true`.
fn replacements_below(project: &Project, dependent: &Service, plan: &Plan) -> Vec<usize> {
    let dependencies = dependent.dependencies();
    let is_needed = |name: &str| {
        dependencies.iter().any(|dependency| dependency.restart && dependency.service == name)
            && project.service(name).is_some_and(|service| !service.starts_first())
    };
    let replaces =
        |step: &Step| matches!(step, Step::Recreate { service, .. } if is_needed(service));
    (0..plan.steps.len()).filter(|index| replaces(&plan.steps[*index].0)).collect()
}

/// Inserts a step, and renumbers the references to those behind it.
fn insert(plan: &mut Plan, index: usize, step: Step, after: Vec<usize>) {
    for earlier in plan.steps.iter_mut().flat_map(|(_, after)| after) {
        *earlier += usize::from(*earlier >= index);
    }
    plan.steps.insert(index, (step, after));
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

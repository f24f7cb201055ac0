//! Plans for existing containers: `start`, `restart`, `stop` and `down`.

use std::collections::{BTreeMap, BTreeSet};

use super::up::{Outcome, Planner};
use super::{Observed, ObservedContainer, Plan, Step, UpOptions, ordered};
use crate::node::Node;
use crate::project::{Project, Service};

/// Plans starting the stopped containers of the named services and their dependencies.
#[must_use]
pub fn start(project: &Project, observed: &Observed, named: &[String], wait: bool) -> Plan {
    let options = UpOptions { wait, ..UpOptions::default() };
    forwards(
        Planner::new(project, observed, &options),
        observed,
        &ordered(project, named, false),
        |container| (!container.running).then(|| Step::Start(container.name.clone())),
    )
}

/// Plans restarting the named services, and those that depend on them with `restart: true`.
#[must_use]
pub fn restart(project: &Project, observed: &Observed, named: &[String], no_deps: bool) -> Plan {
    let services =
        if no_deps { ordered(project, named, true) } else { with_restarting(project, named) };
    let options = UpOptions::default();
    forwards(Planner::new(project, observed, &options), observed, &services, |container| {
        Some(Step::Restart(container.name.clone()))
    })
}

/// Plans stopping the named services, dependents first.
#[must_use]
pub fn stop(project: &Project, observed: &Observed, named: &[String]) -> Plan {
    backwards(observed, &ordered(project, named, true), |container| {
        container.running.then(|| Step::Stop(container.name.clone()))
    })
}

/// Plans taking a project down, dependents first. Services of inactive profiles are left alone.
#[must_use]
pub fn down(project: &Project, observed: &Observed, volumes: bool, orphans: bool) -> Plan {
    down_services(project, observed, &[], volumes, orphans)
}

/// Plans taking down the named services, or all if none is named.
#[must_use]
pub fn down_services(
    project: &Project,
    observed: &Observed,
    named: &[String],
    volumes: bool,
    orphans: bool,
) -> Plan {
    let remove =
        |container: &ObservedContainer| Step::Remove { name: container.name.clone(), why: "" };
    let services = ordered(project, named, true);
    let mut plan = backwards(observed, &services, |container| Some(remove(container)));
    for container in observed.orphans(project).filter(|_| orphans) {
        plan.add(remove(container), []);
    }
    let removals = 0..plan.steps.len();
    let remaining: Vec<&Service> = observed
        .containers
        .iter()
        .filter_map(|container| project.service(&container.service))
        .filter(|service| !services.iter().any(|removed| removed.name == service.name))
        .collect();
    let unused = |section: &str,
                  declared: &BTreeMap<String, Node>,
                  existing: &BTreeSet<String>|
     -> Vec<String> {
        declared
            .iter()
            .filter(|(_, node)| node.get("external").is_none())
            .filter(|(key, _)| {
                named.is_empty() || services.iter().any(|service| service.uses(section, key))
            })
            .filter(|(key, _)| !remaining.iter().any(|service| service.uses(section, key)))
            .filter_map(|(_, node)| existing.get(node.get("name")?.as_str()?).cloned())
            .collect()
    };
    for name in unused("networks", &project.networks, &observed.networks) {
        plan.add(Step::RemoveNetwork(name), removals.clone());
    }
    for name in
        unused("volumes", &project.volumes, &observed.volumes).into_iter().filter(|_| volumes)
    {
        plan.add(Step::RemoveVolume(name), removals.clone());
    }
    plan
}

/// Returns, in start order, the named services and those that restart with them.
fn with_restarting<'a>(project: &'a Project, named: &[String]) -> Vec<&'a Service> {
    let mut names: BTreeSet<&str> = BTreeSet::new();
    let mut services = ordered(project, &[], false);
    services.retain(|service| {
        let dependent = service
            .dependencies()
            .iter()
            .any(|dependency| dependency.restart && names.contains(dependency.service.as_str()));
        (named.is_empty() || named.contains(&service.name) || dependent)
            && names.insert(&service.name)
    });
    services
}

/// Plans one step per container, each after its dependencies have met their conditions.
fn forwards<'a>(
    mut planner: Planner<'a>,
    observed: &Observed,
    services: &[&'a Service],
    step: impl Fn(&ObservedContainer) -> Option<Step>,
) -> Plan {
    for service in services {
        let mut outcome = Outcome::default();
        for container in observed.of(service) {
            outcome.containers.push(container.name.clone());
            if let Some(step) = step(container) {
                let after = planner.wait_for_dependencies(service);
                outcome.steps.push(planner.plan.add(step, after));
            }
        }
        planner.done.insert(&service.name, outcome);
    }
    planner.finish()
}

/// Plans one step per container, each after the steps of its dependents.
fn backwards(
    observed: &Observed,
    services: &[&Service],
    step: impl Fn(&ObservedContainer) -> Option<Step>,
) -> Plan {
    let mut plan = Plan::default();
    let mut blockers: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
    for service in services.iter().rev() {
        let after = blockers.remove(&service.name).unwrap_or_default();
        let own: BTreeSet<usize> = observed
            .of(service)
            .filter_map(&step)
            .map(|step| plan.add(step, after.iter().copied()))
            .collect();
        // A service without steps passes the order on.
        let last = if own.is_empty() { after } else { own };
        for dependency in service.dependencies() {
            blockers.entry(dependency.service).or_default().extend(&last);
        }
    }
    plan
}

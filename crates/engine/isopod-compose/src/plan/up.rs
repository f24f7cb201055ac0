//! Plans `up`: networks and volumes first, then the containers of each service in order.

use std::collections::{BTreeMap, BTreeSet};

use super::{Drift, Observed, ObservedContainer, Plan, SCALED_DOWN, Step, UpOptions};
use super::{config_hash, container_name, ordered, service_of};
use crate::check::{check_runnable, refuse};
use crate::error::{ComposeError, Result};
use crate::jobs::{SCHEDULE_FIELD, is_scheduled};
use crate::node::Node;
use crate::project::{Condition, Project, Service};

/// The field of a job that is not run again after a success, until it changes.
const RUN_ONCE: &str = "x-isopod-run-once";

/// Plans bringing a project up.
///
/// Fails if an external network or volume is missing, or a service needs an unsupported feature.
pub fn up(project: &Project, observed: &Observed, options: &UpOptions) -> Result<Plan> {
    reconcile(project, observed, options, &Drift::default())
}

/// Plans like [`up`], and also replaces what has drifted from its definition.
pub fn reconcile(
    project: &Project,
    observed: &Observed,
    options: &UpOptions,
    drift: &Drift,
) -> Result<Plan> {
    crate::copies::check_one_machine(project)?;
    let mut planner = Planner::new(project, observed, options);
    let selected = ordered(project, &options.services, options.no_deps);
    check_selected(&planner, &selected)?;

    let networks = planner.resources(Resource::Network, &selected, &drift.networks)?;
    let volumes = planner.resources(Resource::Volume, &selected, &drift.volumes)?;
    if options.remove_orphans {
        for container in observed.orphans(project) {
            planner.remove(container, "its service is not in the project");
        }
    }

    let selected: BTreeSet<&str> = selected.iter().map(|service| service.name.as_str()).collect();
    for service in ordered(project, &[], false) {
        let is_selected = selected.contains(service.name.as_str());
        let mut after = creations_for(service, "networks", &networks);
        after.extend(creations_for(service, "volumes", &volumes));
        if is_selected {
            after.extend(planner.wait_for_dependencies(service));
        }
        after.extend(service.shared_with().into_iter().flat_map(|owner| planner.starts_of(owner)));

        let is_only_prepared = options.prepare && options.services.contains(&service.name);
        if is_selected && !is_only_prepared {
            let outcome = planner.containers(service, drift, &after);
            planner.done.insert(&service.name, outcome);
        } else {
            planner.restore(service, &after)?;
        }
    }
    for service in project.disabled.values() {
        planner.restart_disabled(service, &creations_for(service, "networks", &networks));
    }
    Ok(planner.finish())
}

/// Returns the steps that create the networks or volumes which a service uses.
fn creations_for(service: &Service, section: &str, steps: &BTreeMap<&str, usize>) -> Vec<usize> {
    service.references(section).into_iter().filter_map(|(key, _)| steps.get(key).copied()).collect()
}

/// Checks that the containers of the selected services can be created.
fn check_selected(planner: &Planner<'_>, selected: &[&Service]) -> Result<()> {
    for service in selected.iter().filter(|service| planner.scale(service) > 0) {
        check_runnable(planner.project, service)?;
        if is_scheduled(service) && planner.scale(service) > 1 {
            return refuse(
                service,
                SCHEDULE_FIELD,
                "a scheduled service has one container at most",
            );
        }
    }
    if !planner.options.prepare {
        check_container_names(planner, selected)?;
    }
    Ok(())
}

/// Refuses two services with one `container_name`, before the first of them has been started.
fn check_container_names(planner: &Planner<'_>, selected: &[&Service]) -> Result<()> {
    let mut owners = BTreeMap::new();
    for service in selected.iter().filter(|service| planner.scale(service) > 0) {
        if let Some(name) = service.text("container_name")
            && let Some(owner) = owners.insert(name, &service.name)
        {
            let reason = format!("container name {name:?} is already in use by service {owner}");
            return refuse(service, "container_name", reason);
        }
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq)]
enum Resource {
    Network,
    Volume,
}

/// The planned state of a service.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Its last steps.
    pub(super) steps: Vec<usize>,
    /// Names of its containers.
    pub(super) containers: Vec<String>,
    /// Steps that wait for it.
    waits: Vec<(Condition, usize)>,
    /// Whether one of its containers is new.
    renewed: bool,
}

pub(super) struct Planner<'a> {
    project: &'a Project,
    observed: &'a Observed,
    options: &'a UpOptions,
    pub(super) plan: Plan,
    pub(super) done: BTreeMap<&'a str, Outcome>,
    /// Containers that are stopped or removed so that a network or volume can be replaced.
    stopped: BTreeMap<&'a str, usize>,
    removed: BTreeMap<&'a str, usize>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        project: &'a Project,
        observed: &'a Observed,
        options: &'a UpOptions,
    ) -> Self {
        let (plan, done, stopped, removed) = Default::default();
        Self { project, observed, options, plan, done, stopped, removed }
    }

    fn scale(&self, service: &Service) -> usize {
        self.options.scale.get(&service.name).copied().unwrap_or_else(|| service.scale()) as usize
    }

    /// Creates the missing networks or volumes and replaces the changed ones. Returns the steps by key.
    fn resources(
        &mut self,
        resource: Resource,
        selected: &[&Service],
        changed: &BTreeSet<String>,
    ) -> Result<BTreeMap<&'a str, usize>> {
        let (kind, section, declared, existing) = match resource {
            Resource::Network => {
                ("network", "networks", &self.project.networks, &self.observed.networks)
            }
            Resource::Volume => {
                ("volume", "volumes", &self.project.volumes, &self.observed.volumes)
            }
        };
        let mut steps = BTreeMap::new();
        for (key, node) in declared {
            let name = node.get("name").and_then(Node::as_str).unwrap_or_default().to_owned();
            let needed = self.project.has_all_resources
                || selected.iter().any(|service| service.uses(section, key));
            if !needed || (existing.contains(&name) && !changed.contains(key)) {
                continue;
            }
            if node.get("external").is_some() {
                let problem = match resource {
                    Resource::Network => {
                        format!("network {name} declared as external, but could not be found")
                    }
                    Resource::Volume => format!("external volume {name:?} not found"),
                };
                let reason = format!("{problem}: create it with `isopod {kind} create {name}`");
                return Err(ComposeError::field(&node.place, &format!("{section}.{key}"), reason));
            }
            let (remove, create) = match resource {
                Resource::Network => {
                    (Step::RemoveNetwork(name.clone()), Step::CreateNetwork(key.clone(), name))
                }
                Resource::Volume => {
                    (Step::RemoveVolume(name.clone()), Step::CreateVolume(key.clone(), name))
                }
            };
            let removal = changed.contains(key).then(|| {
                let released = self.release(resource, section, key);
                self.plan.add(remove, released)
            });
            steps.insert(key.as_str(), self.plan.add(create, removal));
        }
        Ok(steps)
    }

    /// Stops the containers on a network, or removes the containers that mount a volume.
    fn release(&mut self, resource: Resource, section: &str, key: &str) -> Vec<usize> {
        let mut steps = Vec::new();
        let all = self.project.services.values().chain(self.project.disabled.values());
        let users: BTreeSet<&str> = all
            .filter(|service| service.uses(section, key))
            .map(|service| service.name.as_str())
            .collect();
        for container in &self.observed.containers {
            // A container in another one's network namespace loses its interfaces when that one stops.
            let owner = self
                .project
                .service(&container.service)
                .and_then(|service| service.text("network_mode")?.strip_prefix("service:"));
            let shares =
                resource == Resource::Network && owner.is_some_and(|owner| users.contains(owner));
            if !shares && !users.contains(container.service.as_str()) {
                continue;
            }
            if resource == Resource::Volume {
                steps.push(self.remove(container, "its volume is recreated"));
            } else if container.running {
                let stop = || self.plan.add(Step::Stop(container.name.clone()), []);
                steps.push(*self.stopped.entry(&container.id).or_insert_with(stop));
            }
        }
        steps
    }

    fn remove(&mut self, container: &'a ObservedContainer, why: &'static str) -> usize {
        let stop = self.stopped.get(container.id.as_str()).copied();
        let remove = || self.plan.add(Step::Remove { name: container.name.clone(), why }, stop);
        *self.removed.entry(&container.id).or_insert_with(remove)
    }

    /// Brings back the containers of an unselected service that [`Self::release`] stopped or removed.
    fn restore(&mut self, service: &Service, after: &[usize]) -> Result<()> {
        for container in self.observed.of(service) {
            let (id, name) = (container.id.as_str(), container.name.clone());
            let mut after = after.to_vec();
            if self.removed.contains_key(id) {
                check_runnable(self.project, service)?;
                let step = Step::Create {
                    service: service.name.clone(),
                    number: container.number,
                    name: name.clone(),
                };
                after = vec![self.plan.add(step, after)];
            } else if !self.stopped.contains_key(id) {
                continue;
            }
            if container.running {
                self.plan.add(Step::Start(name), after);
            }
        }
        Ok(())
    }

    /// Starts the containers of a service outside the active profiles that [`Self::release`] stopped.
    ///
    /// Removed ones are not created again, since the environment of such a service is not resolved.
    fn restart_disabled(&mut self, service: &Service, after: &[usize]) {
        // A start would run a job outside its schedule, or fail if a namespace's owner is replaced.
        if is_scheduled(service) || service.namespace_owners().next().is_some() {
            return;
        }
        for container in self.observed.of(service) {
            let id = container.id.as_str();
            if self.stopped.contains_key(id) && !self.removed.contains_key(id) {
                self.plan.add(Step::Start(container.name.clone()), after.iter().copied());
            }
        }
    }

    /// Returns the steps that a service's containers must wait for.
    pub(super) fn wait_for_dependencies(&mut self, service: &Service) -> Vec<usize> {
        let mut after = Vec::new();
        for dependency in service.dependencies() {
            let Some(outcome) = self.done.get(dependency.service.as_str()) else { continue };
            if self.options.no_start || dependency.condition == Condition::Started {
                after.extend(&outcome.steps);
            } else {
                after.extend(self.wait(&dependency.service, dependency.condition));
            }
        }
        after
    }

    /// Returns the step that waits for a service, and adds it if it is new.
    fn wait(&mut self, service: &str, condition: Condition) -> Option<usize> {
        let outcome =
            self.done.get_mut(service).filter(|outcome| !outcome.containers.is_empty())?;
        if let Some((_, step)) = outcome.waits.iter().find(|(known, _)| *known == condition) {
            return Some(*step);
        }
        let step = Step::Wait {
            service: service.to_owned(),
            containers: outcome.containers.clone(),
            condition,
        };
        let step = self.plan.add(step, outcome.steps.iter().copied());
        outcome.waits.push((condition, step));
        Some(step)
    }

    /// Adds the steps of `--wait`, and returns the plan.
    pub(super) fn finish(mut self) -> Plan {
        if !self.options.wait {
            return self.plan;
        }

        let names: Vec<&str> = self.done.keys().copied().collect();
        for name in names {
            let service = &self.project.services[name];
            if is_scheduled(service) {
                continue;
            }
            let condition = if self.project.is_job(name) {
                Condition::Completed
            } else if self.project.is_optional(name, Condition::Healthy) {
                // The executor tolerates the failure of an optional `Healthy` wait, but `--wait`
                // must fail. `Started` also waits for the health check, and is never optional.
                Condition::Started
            } else {
                service.readiness()
            };
            self.wait(name, condition);
        }
        self.plan
    }

    /// Returns the steps so far that start containers of a service, and so give it new namespaces.
    fn starts_of(&self, service: &str) -> Vec<usize> {
        let is_own =
            |name: &str| service_of(self.project, name).is_some_and(|owner| owner.name == service);
        let starts_own = |step: &Step| match step {
            Step::Start(name) | Step::Restart(name) => is_own(name),
            _ => false,
        };
        let steps = &self.plan.steps;
        (0..steps.len()).filter(|index| starts_own(&steps[*index].0)).collect()
    }

    fn is_renewed(&self, service: &str) -> bool {
        self.done.get(service).is_some_and(|outcome| outcome.renewed)
    }

    /// On the default network, a link is to one container and does not pass to its successor.
    fn has_stale_link(&self, service: &Service) -> bool {
        let is_stale = |link: &String| link.split(':').next().is_some_and(|it| self.is_renewed(it));
        service.text("network_mode") == Some("bridge")
            && service.words("links").iter().any(is_stale)
    }

    fn recreate_reason(
        &self,
        service: &Service,
        container: &ObservedContainer,
        hash: &str,
        drift: &Drift,
    ) -> Option<&'static str> {
        let named =
            self.options.services.is_empty() || self.options.services.contains(&service.name);
        let image = self.observed.images.get(&service.name);
        let has_old_image = image.is_some_and(|image| *image != container.image);

        if self.options.no_recreate {
            None
        } else if self.options.force_recreate && named {
            Some("--force-recreate was given")
        } else if container.config_hash != hash {
            Some("its configuration has changed")
        } else if has_old_image {
            Some("its image has changed")
        } else if service.shared_with().into_iter().any(|other| self.is_renewed(other)) {
            Some("a container whose namespaces or volumes it shares is recreated")
        } else if self.has_stale_link(service) {
            Some("a container that it links to is recreated")
        } else {
            drift.containers.get(&container.id).copied()
        }
    }

    /// Adds the steps that bring a service's containers to the declared number and state.
    fn containers(&mut self, service: &Service, drift: &Drift, after: &[usize]) -> Outcome {
        let hash = config_hash(self.project, service);
        let (existing, surplus) = self.split_surplus(service, &hash, drift);
        let mut after = after.to_vec();
        // A surplus container may hold a port or a name that a new one needs.
        for container in surplus {
            after.push(self.remove(container, SCALED_DOWN));
        }

        let must_restart = self.must_restart(service);
        let mut outcome = Outcome::default();
        let first = self.plan.steps.len();
        for container in &existing {
            let number = container.number;
            if let Some(why) = self.recreate_reason(service, container, &hash, drift) {
                let name = container_name(self.project, service, number);
                let step = Step::Recreate {
                    service: service.name.clone(),
                    number,
                    name: name.clone(),
                    id: container.id.clone(),
                    why,
                };
                self.create(service, step, name, &after, &mut outcome);
                continue;
            }
            outcome.containers.push(container.name.clone());
            if let Some(step) = self.step_for_kept(service, container, must_restart) {
                outcome.steps.push(self.plan.add(step, after.iter().copied()));
            }
        }

        let missing = self.scale(service) - existing.len();
        let free =
            (1..).filter(|number| !existing.iter().any(|container| container.number == *number));
        for number in free.take(missing) {
            let name = container_name(self.project, service, number);
            let step = Step::Create { service: service.name.clone(), number, name: name.clone() };
            self.create(service, step, name, &after, &mut outcome);
        }

        if !service.items("pre_start").is_empty() {
            self.start_last(first);
            outcome.steps = (first..self.plan.steps.len()).collect();
        }
        outcome
    }

    /// Returns the containers of a service that stay, by number, and those beyond its scale.
    fn split_surplus(
        &self,
        service: &Service,
        hash: &str,
        drift: &Drift,
    ) -> (Vec<&'a ObservedContainer>, Vec<&'a ObservedContainer>) {
        let mut existing: Vec<&'a ObservedContainer> = self
            .observed
            .of(service)
            .filter(|container| !self.removed.contains_key(container.id.as_str()))
            .collect();
        // Outdated replicas are the first to be removed, so that current ones keep running.
        existing.sort_by_cached_key(|container| {
            let is_outdated = self.recreate_reason(service, container, hash, drift).is_some();
            (is_outdated, container.number, container.id.clone())
        });

        let surplus = existing.split_off(existing.len().min(self.scale(service)));
        existing.sort_by_key(|container| (container.number, &container.id));
        (existing, surplus)
    }

    /// Reports whether a dependency with `restart` has a new container, or the owner of a shared
    /// namespace is started.
    fn must_restart(&self, service: &Service) -> bool {
        let follows_dependency = service
            .dependencies()
            .iter()
            .any(|dependency| dependency.restart && self.is_renewed(&dependency.service));
        follows_dependency
            || service.namespace_owners().any(|owner| !self.starts_of(owner).is_empty())
    }

    /// Returns the start or restart that a container needs if it is not recreated.
    fn step_for_kept(
        &self,
        service: &Service,
        container: &ObservedContainer,
        must_restart: bool,
    ) -> Option<Step> {
        // A job runs at every `up`, because its mounts or its database may have changed.
        let runs_once = service.at(RUN_ONCE).and_then(Node::as_bool) == Some(true);
        let is_stopped_by_plan = self.stopped.contains_key(container.id.as_str());
        let name = container.name.clone();

        if is_stopped_by_plan {
            Some(Step::Start(name))
        } else if self.options.no_start || (runs_once && container.completed) {
            None
        } else if !container.running {
            Some(Step::Start(name))
        } else if must_restart && !is_scheduled(service) {
            Some(Step::Restart(name))
        } else {
            None
        }
    }

    /// Reorders the steps from index `first` on, so that each start waits for all steps that are not
    /// starts. No replaced container then runs during the `pre_start` hooks.
    fn start_last(&mut self, first: usize) {
        let added = self.plan.steps.split_off(first).into_iter();
        let (starts, others): (Vec<_>, _) = added.partition(|it| matches!(it.0, Step::Start(_)));
        self.plan.steps.extend(others);
        let others = first..self.plan.steps.len();
        for (start, after) in starts {
            let earlier = after.into_iter().filter(|step| *step < first);
            self.plan.add(start, earlier.chain(others.clone()));
        }
    }

    fn create(
        &mut self,
        service: &Service,
        step: Step,
        name: String,
        after: &[usize],
        outcome: &mut Outcome,
    ) {
        let mut last = self.plan.add(step, after.iter().copied());
        // The schedule of a new container is active from its creation.
        if !self.options.no_start && !is_scheduled(service) {
            last = self.plan.add(Step::Start(name.clone()), [last]);
        }
        outcome.renewed = true;
        outcome.steps.push(last);
        outcome.containers.push(name);
    }
}

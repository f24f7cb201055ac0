//! A release of a project on a cluster: all of its services change, or all return to the last good one.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::Parsed;
use isopod_command::output::{stderr, stdout};
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_compose::Application;
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use serde_json::{Value, json};

use super::super::manifests::label;
use super::history::{History, Outcome, Release, ServiceRelease, Services};
use super::rollout::{self, Options};
use super::volumes::{Deployed, shared_storage};
use super::{of_services, placement, removal, warn};

/// The request of an `up`.
pub(in crate::up) struct Change {
    pub(in crate::up) application: Application,
    /// The services that are recorded in the release, and not started.
    pub(in crate::up) idle: Services,
    /// The names of the objects of the file's other services, which stay as they are.
    pub(in crate::up) disabled: BTreeSet<String>,
    pub(in crate::up) removes_orphans: bool,
    /// The images that no registry has, and the node whose engine has them.
    pub(in crate::up) built_images: BTreeSet<String>,
    pub(in crate::up) image_node: Option<String>,
}

/// The request of a `rollback`.
pub(in crate::up) struct Rollback<'a> {
    pub(in crate::up) number: Option<u64>,
    /// The services that return, or none for all.
    pub(in crate::up) services: &'a [String],
    pub(in crate::up) is_dry_run: bool,
}

/// The steps that lead back to an earlier release.
struct Return {
    /// The services that the release lacks, by the names of their objects.
    removed: Vec<String>,
    application: Application,
}

impl Change {
    pub(in crate::up) fn new(application: Application) -> Self {
        Self {
            application,
            idle: Services::new(),
            disabled: BTreeSet::new(),
            removes_orphans: false,
            built_images: BTreeSet::new(),
            image_node: None,
        }
    }
}

/// Makes a release, and returns the table of its addresses.
pub(in crate::up) async fn deploy(
    client: &Client,
    query: &Query,
    change: &Change,
    options: &Options,
) -> Result<String> {
    let application = &change.application;
    let (mut history, before) = observe(client, query).await?;

    let mut services = history.present();
    services.extend(change.idle.clone());
    let deployed = application.services.iter();
    services.extend(deployed.map(|it| (it.object_name.clone(), ServiceRelease::of(it))));

    let is_orphan = |name: &str| {
        let is_deployed = application.services.iter().any(|it| it.object_name == name);
        !is_deployed && !change.disabled.contains(name) && !change.idle.contains_key(name)
    };
    let recorded = services.keys().map(String::as_str);
    let known = before.iter().map(workload).chain(recorded);
    let orphans = BTreeSet::from_iter(known.filter(|it| is_orphan(it)).map(str::to_owned));
    let rivals = rivals(change, &before, &orphans)?;
    if change.removes_orphans {
        services.retain(|name, _| !orphans.contains(name));
    } else if !orphans.is_empty() {
        let names = Vec::from_iter(orphans.iter().cloned()).join(", ");
        warn(format!("the compose file no longer has {names}; --remove-orphans deletes them"));
    }

    let has_good = history.good().next().is_some();
    let keeps_failed_pods = options.keeps_failed_pods && !has_good;
    let options = Options { keeps_failed_pods, ..options.clone() };
    history.begin(client, services, None).await;
    let attempt = async {
        remove_controllers(client, query, &rivals).await?;
        rollout::deploy(client, application, query, &options).await?;
        placement::copy_images(client, query, change).await;
        rollout::addresses(client, application, query).await
    };
    let addresses = conclude(client, query, &mut history, &before, attempt.await).await?;

    if change.removes_orphans {
        remove_controllers(client, query, &Vec::from_iter(orphans.iter().cloned())).await?;
        // No release has an orphan that an earlier isopod deployed, so pruning would spare it.
        let is_recorded = |name: &&String| history.services().any(|it| object_name(it) == **name);
        for name in orphans.iter().filter(|name| !is_recorded(name)) {
            removal::remove_objects(client, &of_services(query, [name])).await?;
        }
    }
    removal::prune(client, &history, query, &[]).await?;
    Ok(addresses)
}

/// Returns services to an earlier release, as a new release.
pub(in crate::up) async fn roll_back(
    client: &Client,
    query: &Query,
    request: &Rollback<'_>,
    options: &Options,
) -> Result<()> {
    let (mut history, before) = observe(client, query).await?;
    let (number, services) = select(&history, request)?;
    let steps = Return::plan(client, &history, &services, &before).await?;
    if request.is_dry_run {
        steps.removed.iter().try_for_each(|name| writeln!(stdout(), "delete {name}"))?;
        for object in steps.application.services.iter().flat_map(|it| &it.objects) {
            writeln!(stdout(), "apply {}", label(object))?;
        }
        return Ok(());
    }

    history.begin(client, services, Some(number)).await;
    let options = Options { keeps_failed_pods: false, ..options.clone() };
    let outcome = steps.execute(client, query, &options).await;
    conclude(client, query, &mut history, &before, outcome).await?;
    removal::prune(client, &history, query, &[Resource::JOBS]).await?;
    Ok(writeln!(
        stdout(),
        "Returned to release {number}. No job ran, and data is not rolled back."
    )?)
}

/// Returns the history and the controllers that exist.
async fn observe(client: &Client, query: &Query) -> Result<(History, Vec<Value>)> {
    let mut history = History::read(client, query).await?;
    // Only its end shows that a service without a restart policy is a migration, not a worker.
    if history.latest().is_some_and(|release| release.outcome == Outcome::Good) {
        let pods = client.list(&Resource::PODS, query).await?;
        for pod in pods.iter().filter(|pod| rollout::final_exit_code(pod) == Some(0)) {
            history.note_completed(workload(pod));
        }
    }
    Ok((history, Deployed::read(client, query).await?.controllers))
}

/// Records the outcome of a release. After a failure, all services are as in the last good one.
async fn conclude<T>(
    client: &Client,
    query: &Query,
    history: &mut History,
    before: &[Value],
    outcome: Result<T>,
) -> Result<T> {
    history.finish(client, outcome.as_ref().err()).await;
    let (Err(_), Some(good)) = (&outcome, history.good().next()) else { return outcome };

    let number = good.number;
    writeln!(stderr(), "The release has failed; returning to release {number}").ok();
    let restore = async {
        // The time-out of the failed release may be the very reason that it failed.
        let options = Options::from_flags(&Parsed::default());
        let steps = Return::plan(client, history, &good.services, before).await?;
        steps.execute(client, query, &options).await?;
        // A failed Job stays for its log.
        removal::prune(client, history, query, &[Resource::JOBS]).await
    };
    match restore.await {
        Ok(()) => drop(writeln!(stderr(), "All services have their previous release, {number}")),
        Err(error) => {
            warn(format!("release {number} is not back; run `isopod rollback`: {error:#}"))
        }
    }
    outcome
}

/// Returns the number of the release to return to, and the services that the project has then.
fn select(history: &History, request: &Rollback<'_>) -> Result<(u64, Services)> {
    let is_settled = history.latest().is_some_and(|release| release.outcome == Outcome::Good);
    let present = history.present();
    let numbered = |number| {
        history.good().find(|release| release.number == number).with_context(|| {
            format!("there is no good release {number}; `isopod releases` lists them")
        })
    };

    if request.services.is_empty() {
        let is_other = |release: &&Release| !is_settled || !release.has(&present);
        let release = match request.number {
            Some(number) => numbered(number)?,
            None => history.good().find(is_other).context("the project has no previous release")?,
        };
        return Ok((release.number, release.services.clone()));
    }

    let mut services = present.clone();
    let mut oldest = u64::MAX;
    for service in request.services {
        let name = object_name(service);
        let has_failed = differs(history.maybe_applied(), &name, present.get(&name));
        let fits = |release: &&Release| match (release.services.get(&name), present.get(&name)) {
            (Some(old), Some(now)) if request.number.is_none() => has_failed || !old.is_same(now),
            (old, _) => old.is_some() && request.number.is_none_or(|it| it == release.number),
        };
        let release = history.good().find(fits);
        let release = release.with_context(|| format!("{service} has no previous release"))?;

        let old = &release.services[&name];
        ensure!(!old.is_job(), "{service} is a job, and a rollback runs none");
        oldest = oldest.min(release.number);
        services.insert(name, old.clone());
    }
    Ok((oldest, services))
}

/// Reports whether one of the releases has a service otherwise than wanted.
fn differs(releases: &[Release], name: &str, wanted: Option<&ServiceRelease>) -> bool {
    releases.iter().any(|release| match (release.services.get(name), wanted) {
        (Some(own), Some(wanted)) => !own.is_same(wanted),
        (own, wanted) => own.is_some() != wanted.is_some(),
    })
}

impl Return {
    /// `before` has the controllers whose numbers of replicas count.
    async fn plan(
        client: &Client,
        history: &History,
        wanted: &Services,
        before: &[Value],
    ) -> Result<Self> {
        let releases = history.maybe_applied();
        let applied = releases.iter().flat_map(|release| &release.services);
        let extra = applied.filter(|(name, service)| {
            !wanted.contains_key(*name) && service.controller()["kind"] != "Job"
        });
        let removed = BTreeSet::from_iter(extra.map(|(name, _)| name.clone()));

        let mut application = Application::default();
        for (name, service) in wanted {
            let has_completed =
                |release: &Release| release.services.get(name).is_some_and(|it| it.has_completed);
            let is_job = service.is_job() || releases.iter().any(has_completed);
            if !is_job && differs(releases, name, Some(service)) {
                let running = before.iter().find(|controller| workload(controller) == name);
                application.services.push(service.to_component(client, running).await?);
            }
        }
        Ok(Self { removed: removed.into_iter().collect(), application })
    }

    async fn execute(&self, client: &Client, query: &Query, options: &Options) -> Result<()> {
        // One of them may be a renamed database, which must be gone before the old one starts.
        remove_controllers(client, query, &self.removed).await?;
        rollout::deploy(client, &self.application, query, options).await
    }
}

/// Returns the orphans that write where a service of the release does, as a renamed service would.
fn rivals(change: &Change, before: &[Value], orphans: &BTreeSet<String>) -> Result<Vec<String>> {
    let mut rivals = Vec::new();
    for old in before.iter().filter(|old| orphans.contains(workload(old))) {
        let has_ended = old.is_condition_true("Complete") || old.is_condition_true("Failed");
        if has_ended || old["spec"]["replicas"] == 0 {
            continue;
        }

        for component in &change.application.services {
            let Some(volume) = shared_storage(old, rollout::controller(component)) else {
                continue;
            };
            let is_new = before.iter().all(|it| workload(it) != component.object_name);
            if change.removes_orphans {
                rivals.push(workload(old).to_owned());
            } else if is_new {
                bail!(
                    "{} would write to {volume} beside {}, which the compose file no longer has\n\
                     Add --remove-orphans, which stops that one first.",
                    component.name,
                    workload(old)
                );
            }
        }
    }
    Ok(rivals)
}

/// Deletes the controllers of services, and waits until their pods have ended. Their Secrets stay,
/// since an earlier release may need them.
async fn remove_controllers(client: &Client, query: &Query, names: &[String]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }

    let own = of_services(query, names);
    for resource in [Resource::DEPLOYMENTS, Resource::DAEMON_SETS, Resource::JOBS] {
        for controller in client.list(&resource, &own).await? {
            let options = json!({"propagationPolicy": "Background"});
            client.delete(&resource, &controller.key(), &options).await?;
            writeln!(stdout(), "{} deleted", label(&controller))?;
        }
    }
    removal::await_absence(client, &Resource::PODS, &own).await
}

fn workload(object: &Value) -> &str {
    object.label(WORKLOAD_LABEL).unwrap_or_default()
}

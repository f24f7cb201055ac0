//! k3s's Helm controller: a `HelmChart` becomes a Job that runs helm.
//!
//! The Job carries a digest of all that helm will read. When the digest changes, the Job is deleted
//! and, once its pods are gone, created again, so that two runs of helm never meet on one release.
//! A finalizer holds a deleted chart until a second Job has uninstalled the release.

mod chart;
mod definitions;
mod job;

pub(crate) use chart::{HelmChart, HelmChartConfig};
pub(crate) use definitions::DEFINITIONS;
use isopod_base::Digest;
use isopod_kube_types::batch::Job;
use isopod_kube_types::core::{ConfigMap, Namespace, Secret, ServiceAccount};
use isopod_kube_types::lean::CustomResourceDefinition;
use isopod_kube_types::meta::DeletionPropagation;
use isopod_kube_types::{Condition, ConditionType, Conditions, Json, Kind, Meta, merge_patch};
use serde_json::json;

use self::chart::{ChartStatus, ConfigSpec};
use self::job::{Action, InvalidChart, Run};
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::object::{Object, Typed};
use crate::plan::{Live, Plan};
use crate::{Cache, Key, Verb};

pub(crate) const CHARTS: Controller<HelmChart> =
    Controller::new(COMPONENT, reconcile).only(is_managed).triggered_by(triggers);

const COMPONENT: &str = "helm-controller";
const SYSTEM_NAMESPACE: &str = "kube-system";
const BINDING: &str = "ClusterRoleBinding";
/// The label of the objects that cannot have an owner.
const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "isopod");
/// k3s's finalizer, which a chart that was exported from there has already.
const FINALIZER: &str = "wrangler.cattle.io/on-helm-chart-remove";
const DIGEST: &str = "helmcharts.helm.cattle.io/configHash";

/// The settings of the Helm controller.
#[derive(Debug, Clone)]
pub struct HelmOptions {
    /// The image of a chart without `jobImage`.
    pub job_image: String,
    /// The host at which a bootstrap chart's Job reaches the API server.
    pub server_host: String,
    /// The port on that host.
    pub server_port: u16,
    /// Variables such as `HTTPS_PROXY`, which each Job gets.
    pub proxy_variables: Vec<(String, String)>,
}

impl Default for HelmOptions {
    fn default() -> Self {
        Self {
            // Earlier images report a failed `retry` as a success.
            job_image: "rancher/klipper-helm:v0.14.2-build20261207".into(),
            server_host: "127.0.0.1".into(),
            server_port: 6443,
            proxy_variables: Vec::new(),
        }
    }
}

/// The reason why a chart has no current Job.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error(transparent)]
    Invalid(#[from] InvalidChart),
    #[error("its HelmChartConfig has a field of the wrong type")]
    Config,
    #[error("{0} {1} exists and does not belong to this chart; delete it")]
    Taken(&'static str, String),
}

fn is_managed(cache: &Cache, chart: &HelmChart) -> bool {
    let controller = chart.annotation("helmcharts.cattle.io/managed-by");
    controller.is_none_or(|name| name == COMPONENT)
        && chart.annotation("helmcharts.helm.cattle.io/unmanaged").is_none()
        && definitions::are_ours(cache)
}

/// A namespace has few charts, so a change of any kind that they use runs them all.
fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let namespace = match change.key.kind.as_str() {
        Job::KIND | Secret::KIND | ConfigMap::KIND | ServiceAccount::KIND => change.namespace(),
        HelmChartConfig::KIND_NAME => change.namespace(),
        Namespace::KIND => change.name(),
        BINDING => SYSTEM_NAMESPACE,
        CustomResourceDefinition::KIND => {
            return keys(cache.entries(HelmChart::KIND_NAME).map(|entry| &*entry.object));
        }
        _ => return Vec::new(),
    };
    keys(cache.entries_in(HelmChart::KIND_NAME, namespace).map(|entry| &*entry.object))
}

fn reconcile<'a>(plan: &mut Plan<'a>, chart: &'a HelmChart) {
    let Some(options) = plan.helm else { return };
    let outcome = if chart.is_terminating() {
        uninstall(plan, chart, options)
    } else {
        install(plan, chart, options)
    };
    if let Err(obstacle) = outcome {
        set_status(plan, chart, "", Some(("InvalidChart", obstacle.to_string())));
    }
}

fn install(plan: &mut Plan<'_>, chart: &HelmChart, options: &HelmOptions) -> Result<(), Obstacle> {
    let config_key = Key::new(HelmChartConfig::KIND_NAME, chart.namespace(), chart.name());
    let cached = plan.cache.find(&config_key);
    let config = match cached {
        Some(config) => &config.downcast::<HelmChartConfig>().ok_or(Obstacle::Config)?.spec,
        None => &ConfigSpec::default(),
    };
    let run = job::translate(chart, config, Action::Install, options)?;
    if !chart.has_finalizer(FINALIZER) {
        plan.update_metadata(chart, |new| new.finalizers.push(FINALIZER.into()));
        return Ok(());
    }

    let digest = digest(plan.cache, chart, config, &run);
    let old = own::<Job>(plan.cache, chart, run.job.name())?;
    let is_current = old.is_some_and(|old| old.annotation(DIGEST) == Some(&digest));
    // After a restart, charts may be listed before their configs. Upgrading a release without the
    // config's values would undo them.
    if !is_current && !is_up_to_date(plan, &config_key, cached) {
        return Ok(());
    }

    let has_values = own::<Secret>(plan.cache, chart, run.values.name())?.is_some();
    let has_content = own::<ConfigMap>(plan.cache, chart, run.content.name())?.is_some();
    grant(plan, chart);
    if old.is_none() {
        store(plan, &run.values, has_values);
        store(plan, &run.content, has_content);
    } else if is_current {
        if !has_values {
            plan.create(&run.values);
        }
        if !has_content {
            plan.create(&run.content);
        }
    }
    advance(plan, chart, run.job, &digest, options);
    Ok(())
}

fn uninstall(
    plan: &mut Plan<'_>,
    chart: &HelmChart,
    options: &HelmOptions,
) -> Result<(), Obstacle> {
    // The garbage collector would delete or orphan the Job that is about to be made.
    let is_collecting = ["foregroundDeletion", "orphan"].iter().any(|it| chart.has_finalizer(it));
    if !chart.has_finalizer(FINALIZER) || is_collecting {
        return Ok(());
    }

    let run = job::translate(chart, &ConfigSpec::default(), Action::Delete, options)?;
    let old = own::<Job>(plan.cache, chart, run.job.name())?;
    let old = old.and_then(|old| old.downcast::<Job>());
    let is_done = old.is_some_and(|old| old.status.conditions.is_true(ConditionType::Complete));
    // No Job can start in a namespace that is being deleted.
    let namespace = plan.cache.object::<Namespace>("", chart.namespace());
    if is_done || namespace.is_some_and(Meta::is_terminating) {
        let binding = binding_key(chart).and_then(|key| plan.cache.find(&key));
        if let Some(binding) = binding.filter(|it| it.label(MANAGED_BY.0) == Some(MANAGED_BY.1)) {
            plan.delete(binding);
        }
        plan.remove_finalizer(chart, FINALIZER);
        return Ok(());
    }

    let installer = Action::Install.job_name(chart);
    if let Ok(Some(installer)) = own::<Job>(plan.cache, chart, &installer) {
        stop(plan, installer);
        return Ok(());
    }
    grant(plan, chart);
    let digest = Digest::sha256(run.job.spec.to_json().to_string().as_bytes());
    advance(plan, chart, run.job, digest.hex(), options);
    Ok(())
}

/// Takes one step towards a Job with this digest, and reports on it.
fn advance(
    plan: &mut Plan<'_>,
    chart: &HelmChart,
    mut job: Job,
    digest: &str,
    options: &HelmOptions,
) {
    let name = job.name().to_owned();
    let Some(old) = plan.cache.object::<Job>(chart.namespace(), &name) else {
        job.metadata.annotations.insert(DIGEST, digest);
        job::add_server_variables(&mut job, options);
        let message = format!("Applying HelmChart using Job {}", job.key());
        plan.create(&job).report("ApplyJob", message);
        if let Some((_, failure)) = plan.last_failure {
            set_status(plan, chart, "", Some(("JobCreateFailed", failure.message.clone())));
        }
        return;
    };
    if old.annotation(DIGEST) != Some(digest) {
        return stop(plan, old);
    }

    let failure = old.status.conditions.get(ConditionType::Failed).filter(|it| it.is_true());
    let failure = failure.map(|it| ("JobFailed", format!("Job {name} failed: {}", it.message)));
    set_status(plan, chart, &name, failure);
}

/// Deletes a Job in the foreground, so that it stays visible until its pods have ended.
fn stop(plan: &mut Plan<'_>, job: &dyn Object) {
    if !job.is_terminating() {
        plan.delete_unchanged(job, DeletionPropagation::Foreground);
    }
}

/// Creates the Job's service account, and in `kube-system` makes it an administrator.
///
/// k3s does the latter in every namespace, which gives the cluster to anyone who has all rights in
/// one of them. Here an administrator has to bind such an account.
fn grant(plan: &mut Plan<'_>, chart: &HelmChart) {
    let namespace = chart.namespace();
    let name = job::account_name(chart);
    let is_system = namespace == SYSTEM_NAMESPACE;
    if !plan.cache.has::<ServiceAccount>(namespace, &name) {
        let account = ServiceAccount { metadata: job::owned(chart, &name), ..Default::default() };
        let creation = plan.create(&account);
        if !is_system {
            let message = format!(
                "The service account {namespace}:{name} gets no rights outside {SYSTEM_NAMESPACE}; \
                 bind a role to it that can install the chart"
            );
            creation.report_warning("NeedsRights", &message);
        }
    }

    if let Some(key) = binding_key(chart).filter(|key| plan.cache.find(key).is_none()) {
        let binding = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": BINDING,
            "metadata": {"name": key.name, "labels": {MANAGED_BY.0: MANAGED_BY.1}},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": ServiceAccount::KIND, "namespace": namespace, "name": name}],
        });
        plan.write(Verb::Create, key, "", binding);
    }
}

/// Returns the binding of a chart in `kube-system`. Other charts have none.
fn binding_key(chart: &HelmChart) -> Option<Key> {
    let name = format!("helm-{SYSTEM_NAMESPACE}-{}", chart.name());
    (chart.namespace() == SYSTEM_NAMESPACE).then(|| Key::new(BINDING, "", &name))
}

/// Returns the chart's object of this name. One that belongs to another must not be overwritten.
fn own<'c, K: Typed>(
    cache: &'c Cache,
    chart: &HelmChart,
    name: &str,
) -> Result<Option<&'c dyn Object>, Obstacle> {
    let object = cache.find(&K::key_of(chart.namespace(), name));
    if object.is_some_and(|it| it.controller().is_none_or(|owner| owner.uid != chart.uid())) {
        return Err(Obstacle::Taken(K::KIND, name.into()));
    }
    Ok(object)
}

fn store(plan: &mut Plan<'_>, object: &impl Typed, exists: bool) {
    let verb = if exists { Verb::Update } else { Verb::Create };
    plan.write(verb, object.cache_key(), "", object.to_json());
}

/// Returns whether the cache has the version of an object that the server has.
fn is_up_to_date(plan: &mut Plan<'_>, key: &Key, cached: Option<&dyn Object>) -> bool {
    match plan.read_metadata(key) {
        Live::Found(live) => cached.is_some_and(|own| own.revision() == live.revision()),
        Live::Missing => cached.is_none(),
        Live::Unknown => false,
    }
}

/// Returns the digest of all that helm reads. A change of this formula upgrades every release.
fn digest(cache: &Cache, chart: &HelmChart, config: &ConfigSpec, run: &Run) -> String {
    let secrets = chart.spec.values_secrets.iter().chain(&config.values_secrets);
    // The chart's own Secret is in the digest already, and would otherwise never let it settle.
    let secrets = secrets.filter(|it| !it.ignore_updates && it.name != run.values.name());
    let contents = secrets.map(|secret| {
        cache.entry(Secret::KIND, chart.namespace(), &secret.name)?.digest.as_deref()
    });
    // The UID salts the digest, which more users can read than the values.
    let inputs = json!([
        chart.uid(),
        run.job.spec.to_json(),
        run.values.data.to_json(),
        run.content.data.to_json(),
        Vec::from_iter(contents),
    ]);
    Digest::sha256(inputs.to_string().as_bytes()).hex().to_owned()
}

/// `failure` has a reason and a message, which also become an Event.
fn set_status(
    plan: &mut Plan<'_>,
    chart: &HelmChart,
    job_name: &str,
    failure: Option<(&'static str, String)>,
) {
    let (reason, message) = failure.clone().unwrap_or_default();
    let conditions = vec![
        Condition::new("JobCreated".into(), !job_name.is_empty(), "", ""),
        Condition::new(ConditionType::Failed, failure.is_some(), reason, &message),
    ];
    let status = ChartStatus { job_name: job_name.into(), conditions: Conditions(conditions) };
    let Some(patch) = merge_patch(&chart.status, &status) else { return };

    let version = &chart.metadata.resource_version;
    let patch = json!({"metadata": {"resourceVersion": version}, "status": patch});
    let write = plan.write(Verb::Patch, chart.cache_key(), "status", patch);
    if failure.is_some() {
        write.report_warning(reason, &message);
    }
}

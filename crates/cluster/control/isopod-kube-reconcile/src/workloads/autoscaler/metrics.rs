//! The replica count that an autoscaler's metrics propose.
//!
//! Each metric proposes `ceil(pods × usage / target)`, and the highest proposal wins. The rules for
//! pods without a usable reading are those of kube-controller-manager's `replica_calculator.go`.

use std::ops::RangeInclusive;

use isopod_kube_schema::{LabelSelector, SelectorError};
use isopod_kube_types::autoscaling::{
    ContainerResourceMetricStatus, ExternalMetricStatus, HorizontalPodAutoscaler,
    HorizontalPodAutoscalerStatus, MetricIdentifier, MetricSourceType, MetricSpec, MetricStatus,
    MetricTarget, MetricValueStatus, ObjectMetricSource, ObjectMetricStatus, PodsMetricStatus,
    ResourceMetricStatus, Scale,
};
use isopod_kube_types::core::PodPhase;
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{Json, Meta, OtherFields, Quantity};

use super::behavior::tolerated_ratios;
use super::samples::{MetricValueList, PodMetrics, PodMetricsList};
use crate::action::Query;
use crate::collection::escape;
use crate::object::kind_name;
use crate::plan::Plan;
use crate::{Millis, SECOND, pods};

/// The time after its start in which the CPU use of an unready pod is put down to starting.
const CPU_INITIALIZATION: Millis = 300 * SECOND;
/// A pod that has been unready since this soon after its start has never been ready.
const INITIAL_READINESS_DELAY: Millis = 30 * SECOND;
/// Keeps a floating-point error from rounding a whole percentage down to the one below.
const PERCENT_EPSILON: f64 = 1e-6;
/// Keeps a floating-point error from rounding a whole number of pods up to the next.
const REPLICAS_EPSILON: f64 = 1e-9;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Proposal {
    pub(super) replicas: i64,
    /// The description of the metric.
    pub(super) metric: String,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the target has no selector")]
    NoSelector,
    #[error("there are no metrics of a known type")]
    NoMetrics,
    #[error("failed to get {metric}: {cause}")]
    Read { reason: &'static str, metric: String, cause: ReadError },
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    /// The run is repeated with the answer, so nobody sees this.
    #[error("the answer is outstanding")]
    Outstanding,
    #[error("unable to fetch metrics: {0}")]
    Fetch(String),
    #[error("invalid metric selector: {0}")]
    Selector(SelectorError),
    #[error("no matches for kind {0}")]
    UnknownKind(String),
    #[error("missing request for {resource} in container {container} of Pod {pod}")]
    NoRequest { resource: String, container: String, pod: String },
    #[error("container {container} not found in Pod {pod}")]
    NoContainer { container: String, pod: String },
    #[error("did not receive metrics for targeted pods (pods might be unready)")]
    NoPods,
    #[error("no metrics returned")]
    NoValues,
}

impl Error {
    /// Returns the reason in the condition and the Event.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::NoSelector => "InvalidSelector",
            Self::NoMetrics => "InvalidMetricSourceType",
            Self::Read { reason, .. } => reason,
        }
    }
}

/// The workload that is scaled.
struct Target<'a> {
    namespace: &'a str,
    /// The selector as a query value.
    selector: String,
    pods: Vec<&'a Pod>,
    replicas: i64,
    tolerated_ratios: RangeInclusive<f64>,
}

/// The result of one metric.
struct Reading {
    replicas: i64,
    current: MetricValueStatus,
}

/// One pod's part in a metric.
struct Share {
    usage: Usage,
    /// The usage at which the pod meets the target.
    allowance: f64,
    /// The usage that is assumed without a reading, when the others ask for fewer pods.
    fallback: f64,
}

#[derive(Clone, Copy)]
enum Usage {
    Known(f64),
    Missing,
    Starting,
}

/// Returns the highest proposal, and records each metric in `status`.
pub(super) fn propose(
    plan: &mut Plan<'_>,
    autoscaler: &HorizontalPodAutoscaler,
    scale: &Scale,
    status: &mut HorizontalPodAutoscalerStatus,
) -> Result<Proposal, Error> {
    // A selector that does not parse is reported like a missing one, as `InvalidSelector`.
    let selector = scale.status.selector.parse::<LabelSelector>().ok();
    let selector = selector.filter(|own| !own.is_empty()).ok_or(Error::NoSelector)?;
    let pods = plan.cache.in_namespace::<Pod>(autoscaler.namespace());
    let target = Target {
        namespace: autoscaler.namespace(),
        selector: escape(&scale.status.selector),
        pods: pods
            .filter(|pod| pod.is_active() && selector.matches(|key| pod.label(key)))
            .collect(),
        replicas: scale.spec.replicas,
        tolerated_ratios: tolerated_ratios(autoscaler.spec.behavior.as_deref()),
    };

    let mut highest: Option<Proposal> = None;
    let mut failure = None;
    status.current_metrics.clear();
    for metric in &autoscaler.spec.metrics {
        let mut reported =
            MetricStatus { r#type: metric.r#type.clone(), ..MetricStatus::default() };
        match target.evaluate(plan, metric, &mut reported) {
            Ok(proposal) => highest = highest.max(Some(proposal)),
            Err(error) => {
                // The entry of a failed metric keeps its place in the list, but is empty.
                reported.r#type = Some(MetricSourceType::from(""));
                failure.get_or_insert(error);
            }
        }
        status.current_metrics.push(reported);
    }

    // A metric that cannot be read might be the one that forbids scaling down.
    match (highest, failure) {
        (Some(proposal), Some(error)) if proposal.replicas < target.replicas => Err(error),
        (Some(proposal), _) => Ok(proposal),
        (None, failure) => Err(failure.unwrap_or(Error::NoMetrics)),
    }
}

impl Target<'_> {
    /// Reads one metric, and puts its value into `reported`.
    fn evaluate(
        &self,
        plan: &mut Plan<'_>,
        spec: &MetricSpec,
        reported: &mut MetricStatus,
    ) -> Result<Proposal, Error> {
        let MetricSpec {
            r#type: _,
            resource,
            container_resource,
            pods,
            object,
            external,
            other: _,
        } = spec;
        let other = OtherFields::default();
        let (reason, description) = describe(spec).ok_or(Error::NoMetrics)?;
        let failed = |cause: ReadError| Error::Read { reason, metric: description.clone(), cause };

        let replicas = if let Some(source) = resource {
            let Reading { replicas, current } =
                self.read_resource(plan, &source.name, None, &source.target).map_err(failed)?;
            let name = source.name.clone();
            reported.resource = Some(Box::new(ResourceMetricStatus { name, current, other }));
            replicas
        } else if let Some(source) = container_resource {
            let container = source.container.clone();
            let reading = self.read_resource(plan, &source.name, Some(&container), &source.target);
            let Reading { replicas, current } = reading.map_err(failed)?;
            let name = source.name.clone();
            let status = ContainerResourceMetricStatus { name, container, current, other };
            reported.container_resource = Some(Box::new(status));
            replicas
        } else if let Some(source) = pods {
            let Reading { replicas, current } =
                self.read_pods(plan, &source.metric, &source.target).map_err(failed)?;
            let metric = source.metric.clone();
            reported.pods = Some(Box::new(PodsMetricStatus { metric, current, other }));
            replicas
        } else if let Some(source) = object {
            let Reading { replicas, current } = self.read_object(plan, source).map_err(failed)?;
            let metric = source.metric.clone();
            let described_object = source.described_object.clone();
            let status = ObjectMetricStatus { metric, described_object, current, other };
            reported.object = Some(Box::new(status));
            replicas
        } else if let Some(source) = external {
            let Reading { replicas, current } =
                self.read_external(plan, &source.metric, &source.target).map_err(failed)?;
            let metric = source.metric.clone();
            reported.external = Some(Box::new(ExternalMetricStatus { metric, current, other }));
            replicas
        } else {
            return Err(Error::NoMetrics);
        };
        Ok(Proposal { replicas, metric: description })
    }

    fn read_resource(
        &self,
        plan: &mut Plan<'_>,
        resource: &str,
        container: Option<&str>,
        goal: &MetricTarget,
    ) -> Result<Reading, ReadError> {
        let Self { namespace, selector, .. } = self;
        let path = format!(
            "/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods?labelSelector={selector}"
        );
        let samples: PodMetricsList = fetch(plan, path)?;

        let mut shares = Vec::new();
        for &pod in &self.pods {
            let sample = samples.items.iter().find(|own| own.metadata.name == pod.name());
            let used = sample.and_then(|sample| sampled_usage(sample, resource, container));
            let is_starting = resource == "cpu" && is_warming_up(pod, plan.date());
            let usage = if is_starting { Usage::Starting } else { Usage::of(pod, used) };

            shares.push(match goal.average_utilization {
                Some(percent) => {
                    let request = request(pod, resource, container)?;
                    let allowance = request * percent as f64 / 100.0;
                    Share { usage, allowance, fallback: request.max(allowance) }
                }
                None => Share::of_average(usage, goal),
            });
        }
        self.average(&shares, goal.average_utilization)
    }

    fn read_pods(
        &self,
        plan: &mut Plan<'_>,
        metric: &MetricIdentifier,
        goal: &MetricTarget,
    ) -> Result<Reading, ReadError> {
        let path =
            format!("{}&labelSelector={}", self.custom_path("pods/*", metric)?, self.selector);
        let samples: MetricValueList = fetch(plan, path)?;

        let share = |pod: &&Pod| {
            let sample = samples.items.iter().find(|own| own.described_object.name == pod.name());
            let used = sample.and_then(|sample| sample.value.as_ref()).map(amount);
            Share::of_average(Usage::of(pod, used), goal)
        };
        self.average(&Vec::from_iter(self.pods.iter().map(share)), None)
    }

    fn read_object(
        &self,
        plan: &mut Plan<'_>,
        source: &ObjectMetricSource,
    ) -> Result<Reading, ReadError> {
        let object = &source.described_object;
        let kind = kind_name(&object.api_version, &object.kind);
        let collection = plan.cache.collection(&kind).ok_or(ReadError::UnknownKind(kind))?;
        let subject = format!("{}/{}", collection.qualified_plural(), escape(&object.name));
        let path = self.custom_path(&subject, &source.metric)?;
        self.total(&fetch(plan, path)?, &source.target)
    }

    fn read_external(
        &self,
        plan: &mut Plan<'_>,
        metric: &MetricIdentifier,
        goal: &MetricTarget,
    ) -> Result<Reading, ReadError> {
        let root = format!("/apis/external.metrics.k8s.io/v1beta1/namespaces/{}", self.namespace);
        let path = format!("{root}/{}?labelSelector={}", escape(&metric.name), labels(metric)?);
        self.total(&fetch(plan, path)?, goal)
    }

    fn custom_path(&self, subject: &str, metric: &MetricIdentifier) -> Result<String, ReadError> {
        let root = format!("/apis/custom.metrics.k8s.io/v1beta1/namespaces/{}", self.namespace);
        let selector = labels(metric)?;
        Ok(format!("{root}/{subject}/{}?metricLabelSelector={selector}", escape(&metric.name)))
    }

    /// Evaluates a metric that each pod has.
    ///
    /// The known readings say whether to scale up or down. Pods without a reading are then given
    /// the usage that most opposes that step. If this reverses the direction, nothing is scaled.
    fn average(&self, shares: &[Share], percent: Option<i64>) -> Result<Reading, ReadError> {
        let known = Sum::of(shares, |share| match share.usage {
            Usage::Known(used) => Some(used),
            Usage::Missing | Usage::Starting => None,
        });
        if known.allowed <= 0.0 {
            return Err(ReadError::NoPods);
        }

        let is_rising = known.used > known.allowed;
        let assumed = Sum::of(shares, |share| match share.usage {
            Usage::Known(used) => Some(used),
            Usage::Missing | Usage::Starting if is_rising => Some(0.0),
            Usage::Missing => Some(share.fallback),
            Usage::Starting => None,
        });
        let replicas = self.scaled(assumed.used / assumed.allowed, assumed.pods);
        let replicas = match (is_rising, assumed.used > assumed.allowed) {
            (true, true) => replicas.max(self.replicas),
            (false, false) => replicas.min(self.replicas),
            _ => self.replicas,
        };

        let utilization =
            |percent| (percent as f64 * known.used / known.allowed + PERCENT_EPSILON) as i64;
        let current = MetricValueStatus {
            average_value: Some(quantity(known.used / known.pods as f64)),
            average_utilization: percent.map(utilization),
            ..MetricValueStatus::default()
        };
        Ok(Reading { replicas, current })
    }

    /// Evaluates a metric of the whole workload.
    fn total(&self, samples: &MetricValueList, goal: &MetricTarget) -> Result<Reading, ReadError> {
        let values = samples.items.iter().filter_map(|own| own.value.as_ref().map(amount));
        let total = values.reduce(|a, b| a + b).ok_or(ReadError::NoValues)?;

        let mut current = MetricValueStatus::default();
        let replicas = if let Some(wanted) = &goal.average_value {
            let pods = self.replicas.max(1);
            current.average_value = Some(quantity(total / pods as f64));
            self.scaled(total / amount(wanted) / pods as f64, pods)
        } else {
            current.value = Some(quantity(total));
            let ready = pods::count(&self.pods, Pod::is_ready).max(1);
            self.scaled(total / goal.value.as_ref().map_or(total, amount), ready)
        };
        Ok(Reading { replicas, current })
    }

    /// Returns the replicas that meet the target, if `pods` now run at `ratio` times the target.
    fn scaled(&self, ratio: f64, pods: i64) -> i64 {
        // The tolerance does not apply at zero replicas, where any demand needs a pod.
        if self.replicas > 0 && self.tolerated_ratios.contains(&ratio) {
            self.replicas
        } else {
            ((ratio * pods as f64 - REPLICAS_EPSILON).ceil() as i32).into()
        }
    }
}

#[derive(Default)]
struct Sum {
    used: f64,
    allowed: f64,
    pods: i64,
}

impl Sum {
    /// Adds up the pods for which `usage` has a value.
    fn of(shares: &[Share], usage: impl Fn(&Share) -> Option<f64>) -> Self {
        let mut sum = Self::default();
        for share in shares {
            if let Some(used) = usage(share) {
                sum.used += used;
                sum.allowed += share.allowance;
                sum.pods += 1;
            }
        }
        sum
    }
}

impl Share {
    fn of_average(usage: Usage, goal: &MetricTarget) -> Self {
        let allowance = goal.average_value.as_ref().map_or(0.0, amount);
        Self { usage, allowance, fallback: allowance }
    }
}

impl Usage {
    fn of(pod: &Pod, used: Option<f64>) -> Self {
        if pod.is_in(PodPhase::Pending) {
            Self::Starting
        } else {
            used.map_or(Self::Missing, Self::Known)
        }
    }
}

/// Returns the usage of one container, or else that of the whole pod. Returns `None` if the sample
/// has no such container, or if a container lacks the resource.
fn sampled_usage(sample: &PodMetrics, resource: &str, container: Option<&str>) -> Option<f64> {
    let mut total = None;
    for measured in &sample.containers {
        if container.is_none_or(|name| name == measured.name) {
            let used = measured.usage.get(resource).map(amount)?;
            total = Some(total.unwrap_or(0.0) + used);
        }
    }
    total
}

/// Whether a pod is still starting, so that its CPU use says nothing about the load. A pod that
/// became unready later does count, because overload may be the cause.
fn is_warming_up(pod: &Pod, now: Millis) -> bool {
    match (pod.status.start_time, pods::readiness_changed(pod)) {
        _ if pod.is_ready() => false,
        (Some(start), Some(unready_since)) => {
            now < start.millis() + CPU_INITIALIZATION
                || unready_since.millis() < start.millis() + INITIAL_READINESS_DELAY
        }
        _ => true,
    }
}

/// Returns the request of one container, or else that of the pod or of all its containers.
fn request(pod: &Pod, resource: &str, container: Option<&str>) -> Result<f64, ReadError> {
    let of_pod = pod.spec.resources.as_ref().and_then(|own| own.requests.get(resource));
    if container.is_none()
        && let Some(request) = of_pod
    {
        return Ok(amount(request));
    }

    // If a pod has pod-level requests, some of its containers may lack a request.
    let has_pod_requests = pod.spec.resources.as_ref().is_some_and(|own| !own.requests.is_empty());
    if has_pod_requests && container.is_none() {
        let requests =
            pod.lasting_containers().filter_map(|own| own.resources.requests.get(resource));
        if let Some(total) = requests.map(amount).reduce(|sum, own| sum + own) {
            return Ok(total);
        }
    }

    if let Some(name) = container
        && !pod.lasting_containers().any(|own| own.name == name)
    {
        return Err(ReadError::NoContainer { container: name.into(), pod: pod.name().into() });
    }

    let selected =
        pod.lasting_containers().filter(|own| container.is_none_or(|name| name == own.name));
    let requests = selected.map(|own| {
        own.resources.requests.get(resource).map(amount).ok_or_else(|| ReadError::NoRequest {
            resource: resource.to_owned(),
            container: own.name.clone(),
            pod: pod.name().to_owned(),
        })
    });
    requests.sum()
}

/// Returns the reason to report if a metric cannot be read, and the metric's description.
fn describe(spec: &MetricSpec) -> Option<(&'static str, String)> {
    Some(if let Some(source) = &spec.resource {
        ("FailedGetResourceMetric", describe_resource(&source.name, &source.target))
    } else if let Some(source) = &spec.container_resource {
        ("FailedGetContainerResourceMetric", describe_resource(&source.name, &source.target))
    } else if let Some(source) = &spec.pods {
        ("FailedGetPodsMetric", format!("pods metric {}", source.metric.name))
    } else if let Some(source) = &spec.object {
        ("FailedGetObjectMetric", format!("object metric {}", source.metric.name))
    } else {
        let source = spec.external.as_ref()?;
        ("FailedGetExternalMetric", format!("external metric {}", source.metric.name))
    })
}

fn describe_resource(name: &str, goal: &MetricTarget) -> String {
    match goal.average_utilization {
        Some(_) => format!("{name} resource utilization (percentage of request)"),
        None => format!("{name} resource"),
    }
}

/// Returns a metric's selector as a query value.
fn labels(metric: &MetricIdentifier) -> Result<String, ReadError> {
    let selector =
        LabelSelector::from_json(&metric.selector.to_json()).map_err(ReadError::Selector)?;
    Ok(escape(&selector.to_string()))
}

fn fetch<T: Json>(plan: &mut Plan<'_>, path: String) -> Result<T, ReadError> {
    let answer = plan.ask(Query::Get(path)).ok_or(ReadError::Outstanding)?;
    answer.map_err(|failure| ReadError::Fetch(failure.message))
}

pub(super) fn amount(quantity: &Quantity) -> f64 {
    quantity.nanos() as f64 / 1e9
}

/// Converts an amount to whole thousandths. A number with the suffix `m` always parses.
fn quantity(amount: f64) -> Quantity {
    format!("{}m", (amount * 1000.0).round() as i64).parse().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_sample_without_the_container_is_no_reading() {
        let web = json!({"name": "web", "usage": {"cpu": "1"}});
        let sample = PodMetrics::from_json(&json!({"containers": [web]})).unwrap();
        assert_eq!(sampled_usage(&sample, "cpu", None), Some(1.0));
        assert_eq!(sampled_usage(&sample, "cpu", Some("proxy")), None);

        let empty = PodMetrics::from_json(&json!({"containers": []})).unwrap();
        assert_eq!(sampled_usage(&empty, "cpu", None), None);
    }
}

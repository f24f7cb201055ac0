//! The replica count that an autoscaler's metrics propose.

use isopod_kube_schema::{LabelSelector, Quantity};
use serde_json::{Value, json};

use crate::action::Query;
use crate::cache::escape;
use crate::object::{Fields, Object};
use crate::plan::Plan;
use crate::pods;

/// The distance of a ratio from 1 within which nothing is scaled.
const TOLERANCE: f64 = 0.1;

struct Target<'a> {
    namespace: &'a str,
    /// The selector as a query value.
    selector: String,
    pods: Vec<&'a Value>,
    replicas: i64,
}

/// A replica count, and the `current` member of the metric's status.
type Reading = Result<(i64, Value), String>;

/// Returns the highest proposal and its metric's description, or a reason and a cause.
pub(super) fn propose(
    plan: &mut Plan<'_>,
    autoscaler: &Value,
    scale: &Value,
    status: &mut Value,
) -> Result<(i64, String), (&'static str, String)> {
    let text = scale["status"]["selector"].text();
    let selector = text
        .parse::<LabelSelector>()
        .ok()
        .filter(|own| !own.is_empty())
        .ok_or(("InvalidSelector", "the target has no selector".into()))?;
    let selected = plan
        .cache
        .list("Pod", autoscaler.namespace())
        .filter(|pod| pods::is_active(pod) && selector.matches_json(pod.metadata("labels")));
    let target = Target {
        namespace: autoscaler.namespace(),
        selector: escape(text),
        pods: selected.collect(),
        replicas: scale["spec"]["replicas"].int(),
    };
    let (mut proposals, mut failure, mut statuses) = (Vec::new(), None, Vec::new());
    for metric in autoscaler["spec"]["metrics"].items() {
        let (field, reason) = match metric["type"].text() {
            "Resource" => ("resource", "FailedGetResourceMetric"),
            "ContainerResource" => ("containerResource", "FailedGetContainerResourceMetric"),
            "Pods" => ("pods", "FailedGetPodsMetric"),
            "Object" => ("object", "FailedGetObjectMetric"),
            _ => ("external", "FailedGetExternalMetric"),
        };
        let source = &metric[field];
        let (reading, description) = match source["name"].as_str() {
            Some(name) if source["target"]["type"] == "Utilization" => (
                target.read_resource(plan, source),
                format!("{name} resource utilization (percentage of request)"),
            ),
            Some(name) => (target.read_resource(plan, source), format!("{name} resource")),
            None => (
                target.read_custom(plan, field, source),
                format!("{field} metric {}", source["metric"]["name"].text()),
            ),
        };
        match reading {
            Ok((count, current)) => {
                let mut shown = source.clone();
                (shown["target"], shown["current"]) = (Value::Null, current);
                statuses.push(json!({"type": metric["type"], field: shown}));
                proposals.push((count, description));
            }
            Err(cause) => {
                statuses.push(json!({"type": ""}));
                failure.get_or_insert((reason, format!("failed to get {description}: {cause}")));
            }
        }
    }
    status["currentMetrics"] = statuses.into();
    // A metric that cannot be read might be the one that forbids scaling down.
    let highest = proposals
        .into_iter()
        .max()
        .filter(|(count, _)| failure.is_none() || *count >= target.replicas);
    highest.ok_or_else(|| {
        failure.unwrap_or(("InvalidMetricSourceType", "there are no metrics".into()))
    })
}

fn amount(quantity: &Value) -> Option<f64> {
    Some(quantity.quantity()?.nanos() as f64 / 1e9)
}

fn quantity(amount: f64) -> String {
    format!("{}m", (amount * 1000.0).round() as i64)
        .parse::<Quantity>()
        .unwrap_or_default()
        .to_string()
}

fn fetch<'a>(plan: &mut Plan<'a>, path: String) -> Result<&'a [Value], String> {
    match plan.ask(Query::Get(path)) {
        Some(Ok(list)) => Ok(list["items"].items()),
        Some(Err(failure)) => Err(format!("unable to fetch metrics: {}", failure.message)),
        None => Err(String::new()),
    }
}

impl Target<'_> {
    fn read_resource(&self, plan: &mut Plan<'_>, source: &Value) -> Reading {
        let samples = fetch(
            plan,
            format!(
                "/apis/metrics.k8s.io/v1beta1/namespaces/{}/pods?labelSelector={}",
                self.namespace, self.selector
            ),
        )?;
        let (resource, goal) = (source["name"].text(), &source["target"]);
        let is_meant = |container: &&Value| {
            source["container"].is_null() || source["container"] == container["name"]
        };
        let mut readings = Vec::new();
        for pod in &self.pods {
            let sample = samples.iter().find(|own| own.name() == pod.name());
            let usage = sample.and_then(|own| {
                own["containers"]
                    .items()
                    .iter()
                    .filter(is_meant)
                    .map(|own| amount(&own["usage"][resource]))
                    .sum()
            });
            let sidecars = pod["spec"]["initContainers"]
                .items()
                .iter()
                .filter(|own| own["restartPolicy"] == "Always");
            let containers =
                pod["spec"]["containers"].items().iter().chain(sidecars).filter(is_meant);
            let request = |own: &Value| {
                let missing = || {
                    format!(
                        "missing request for {resource} in container {} of Pod {}",
                        own["name"].text(),
                        pod.name()
                    )
                };
                amount(&own["resources"]["requests"][resource]).ok_or_else(missing)
            };
            let allowance = match goal["averageUtilization"].as_f64() {
                Some(percent) => containers.map(request).sum::<Result<f64, _>>()? * percent / 100.0,
                None => amount(&goal["averageValue"]).unwrap_or_default(),
            };
            // The CPU that a pod burns while it starts says nothing about the load.
            let is_starting =
                pods::phase(pod) == "Pending" || (resource == "cpu" && !pods::is_ready(pod));
            readings.push((usage.filter(|_| !is_starting), allowance, is_starting));
        }
        self.average(&readings, goal["averageUtilization"].as_f64())
    }

    /// Takes each pod's usage, its allowance and whether it is starting.
    fn average(&self, readings: &[(Option<f64>, f64, bool)], percent: Option<f64>) -> Reading {
        let known: Vec<(f64, f64)> = readings
            .iter()
            .filter_map(|(usage, allowance, _)| Some(((*usage)?, *allowance)))
            .collect();
        let sums = |pairs: &[(f64, f64)]| {
            pairs.iter().fold((0.0, 0.0), |sum, pair| (sum.0 + pair.0, sum.1 + pair.1))
        };
        let (used, allowed) = sums(&known);
        if allowed <= 0.0 {
            return Err("did not receive metrics for targeted pods (pods might be unready)".into());
        }
        let is_rising = used > allowed;
        // Pods without a reading are assumed to argue against the change.
        let assumed = readings
            .iter()
            .filter(|(usage, _, is_starting)| usage.is_none() && (is_rising || !is_starting));
        let all: Vec<_> = assumed
            .map(|(_, allowance, _)| (if is_rising { 0.0 } else { *allowance }, *allowance))
            .chain(known.iter().copied())
            .collect();
        let ratio = sums(&all).0 / sums(&all).1;
        let count = self.scaled(ratio, all.len() as i64);
        let count = if is_rising { count.max(self.replicas) } else { count.min(self.replicas) };
        let utilization = percent.map(|percent| (percent * used / allowed + 1e-6) as i64);
        Ok((
            count,
            json!({"averageValue": quantity(used / known.len() as f64), "averageUtilization": utilization}),
        ))
    }

    fn scaled(&self, ratio: f64, pods: i64) -> i64 {
        if (ratio - 1.0).abs() <= TOLERANCE {
            self.replicas
        } else {
            ((ratio * pods as f64 - 1e-9).ceil() as i32).into()
        }
    }

    fn read_custom(&self, plan: &mut Plan<'_>, field: &str, source: &Value) -> Reading {
        let (namespace, name, goal) =
            (self.namespace, escape(source["metric"]["name"].text()), &source["target"]);
        let labels = escape(
            &LabelSelector::from_json(&source["metric"]["selector"])
                .unwrap_or_default()
                .to_string(),
        );
        let (custom, object) = (
            format!("/apis/custom.metrics.k8s.io/v1beta1/namespaces/{namespace}"),
            &source["describedObject"],
        );
        let path = match field {
            "pods" => format!(
                "{custom}/pods/*/{name}?labelSelector={}&metricLabelSelector={labels}",
                self.selector
            ),
            "object" => {
                let kind =
                    crate::object::kind_name(object["apiVersion"].text(), object["kind"].text());
                let plural = plan
                    .cache
                    .collection(&kind)
                    .ok_or_else(|| format!("no matches for kind {kind}"))?
                    .qualified_plural();
                format!(
                    "{custom}/{plural}/{}/{name}?metricLabelSelector={labels}",
                    escape(object["name"].text())
                )
            }
            _ => format!(
                "/apis/external.metrics.k8s.io/v1beta1/namespaces/{namespace}/{name}?labelSelector={labels}"
            ),
        };
        let (samples, average) = (fetch(plan, path)?, amount(&goal["averageValue"]));
        if field == "pods" {
            let usage = |pod: &Value| {
                amount(
                    &samples.iter().find(|own| own["describedObject"]["name"] == pod.name())?["value"],
                )
            };
            let readings: Vec<_> = self
                .pods
                .iter()
                .map(|pod| (usage(pod), average.unwrap_or_default(), pods::phase(pod) == "Pending"))
                .collect();
            return self.average(&readings, None);
        }
        let total = samples
            .iter()
            .filter_map(|own| amount(&own["value"]))
            .reduce(|a, b| a + b)
            .ok_or("no metrics returned")?;
        let replicas = self.replicas.max(1);
        Ok(match (average, amount(&goal["value"])) {
            (Some(average), _) => (
                self.scaled(total / average / replicas as f64, replicas),
                json!({"averageValue": quantity(total / replicas as f64)}),
            ),
            (None, value) => (
                self.scaled(
                    total / value.unwrap_or(total),
                    pods::count(&self.pods, pods::is_ready).max(1),
                ),
                json!({"value": quantity(total)}),
            ),
        })
    }
}

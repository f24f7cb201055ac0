//! The downward API: a pod's own fields and resources as text.

use isopod_kube_types::core::{ObjectFieldSelector, ResourceFieldSelector};
use isopod_kube_types::{Map, Meta};

use crate::environment::EnvironmentError;
use crate::pod::Pod;
use crate::resources::{Amounts, to_amount};

/// A pod and its place on the node.
#[derive(Debug, Clone, Copy)]
pub struct Downward<'a> {
    /// The pod.
    pub pod: &'a Pod,
    /// The pod's addresses.
    pub pod_ips: &'a [String],
    /// The node's addresses.
    pub host_ips: &'a [String],
    /// The node's allocatable resources, which stand in for limits that are not set.
    pub allocatable: &'a Amounts,
}

impl Downward<'_> {
    /// Returns the value of a `resourceFieldRef` or else of a `fieldRef`. `container` is the one
    /// meant by a `resourceFieldRef` that names none.
    pub fn resolve(
        &self,
        field: Option<&ObjectFieldSelector>,
        resource: Option<&ResourceFieldSelector>,
        container: &str,
    ) -> Result<String, EnvironmentError> {
        match resource {
            Some(selector) => self.resource(selector, container),
            None => self.field(field.map_or("", |selector| &selector.field_path)),
        }
    }

    fn field(&self, path: &str) -> Result<String, EnvironmentError> {
        let pod = self.pod;
        let first = |ips: &[String]| ips.first().cloned().unwrap_or_default();
        let subscript = path.strip_suffix("']").and_then(|path| path.split_once("['"));
        let entries = |map: &Map| match subscript {
            Some((_, key)) => map.get(key).cloned().unwrap_or_default(),
            None => {
                let lines = map
                    .iter()
                    .map(|(key, value)| format!("{key}={}", isopod_base::go_quote(value)));
                Vec::from_iter(lines).join("\n")
            }
        };

        Ok(match subscript.map_or(path, |(map, _)| map) {
            "metadata.labels" => entries(&pod.meta().labels),
            "metadata.annotations" => entries(&pod.meta().annotations),
            "metadata.name" => pod.name().to_owned(),
            "metadata.namespace" => pod.namespace().to_owned(),
            "metadata.uid" => pod.uid().to_owned(),
            "spec.nodeName" => pod.spec().node_name.clone(),
            "spec.serviceAccountName" => pod.spec().service_account_name.clone(),
            "status.hostIP" => first(self.host_ips),
            "status.hostIPs" => self.host_ips.join(","),
            "status.podIP" => first(self.pod_ips),
            "status.podIPs" => self.pod_ips.join(","),
            _ => return Err(EnvironmentError::FieldPath(path.to_owned())),
        })
    }

    /// Returns a request or limit in units of the divisor, rounded up.
    fn resource(
        &self,
        selector: &ResourceFieldSelector,
        container: &str,
    ) -> Result<String, EnvironmentError> {
        let ResourceFieldSelector { container_name, resource: path, divisor, other: _ } = selector;
        let name = if container_name.is_empty() { container } else { container_name };
        let (_, spec) =
            self.pod.container(name).ok_or_else(|| EnvironmentError::Container(name.to_owned()))?;

        let is_set = |amount: &i64| *amount > 0;
        let (resource, amount) = match path.split_once('.') {
            Some(("requests", resource)) => {
                (resource, to_amount(&spec.resources.requests, resource).filter(is_set))
            }
            // Without a limit of its own, a container may use all that its pod or its node has.
            Some(("limits", resource)) => {
                let own = to_amount(&spec.resources.limits, resource).filter(is_set);
                let shared = self.pod.pod_level_limits().remove(resource).filter(is_set);
                (resource, own.or(shared).or(self.allocatable.get(resource).copied()))
            }
            _ => return Err(EnvironmentError::Resource(path.clone())),
        };

        let amount = u128::from(amount.unwrap_or(0).unsigned_abs());
        let millis = if resource == "cpu" { amount } else { amount * 1000 };
        let divisor = Some(divisor.millis().unsigned_abs()).filter(|millis| *millis > 0);
        Ok(millis.div_ceil(divisor.unwrap_or(1000)).to_string())
    }
}

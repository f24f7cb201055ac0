//! The task that checks extension servers, and registers an APIService for each custom version.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use serde_json::{Value, json};

use super::{COLLECTION, Extension, identify};
use crate::access::{User, items, string};
use crate::call::Call;
use crate::decode::text;
use crate::outbound::Outcome;
use crate::verbs::DeleteOptions;
use crate::{Result, Server};

const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The interval while a server is unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest time between two rounds, however often endpoints change.
const SETTLE_DELAY: Duration = Duration::from_millis(200);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const MANAGED_LABEL: &str = "kube-aggregator.kubernetes.io/automanaged";

/// The reason and the message of the condition `Available`.
type Condition = (&'static str, String);

impl Server {
    /// Follows the APIServices until the server stops.
    pub(crate) async fn follow_api_services(self: Arc<Self>) {
        loop {
            let revision = self.storage.revision();
            let services = self.storage.all(COLLECTION, "");
            let (remote, local): (Vec<_>, Vec<_>) = services
                .iter()
                .map(|service| service.value())
                .partition(|service| self.is_extension(service));
            let extensions =
                join_all(remote.iter().map(|service| self.check_extension(service))).await;
            let is_settled = extensions.iter().all(|extension| extension.is_available);
            self.extensions.set(extensions);
            if let Err(error) = self.register_local(&local).await {
                tracing::warn!(%error, "cannot register the local APIServices");
            }

            let mut kinds = vec!["APIService", crate::custom::DEFINITION];
            if !is_settled {
                kinds.extend(["Service", "EndpointSlice"]);
            }
            let watch =
                |kind| self.storage.watch(&self.registry.builtin(kind).collection, revision);
            let mut watches: Vec<_> = kinds.into_iter().map(watch).collect();
            tokio::select! {
                () = self.stopped() => return,
                _ = select_all(watches.iter_mut().map(|watch| Box::pin(watch.next()))) => {}
                () = tokio::time::sleep(if is_settled { CHECK_INTERVAL } else { RETRY_INTERVAL }) => {}
            }
            tokio::time::sleep(SETTLE_DELAY).await;
        }
    }

    async fn register_local(&self, local: &[&Value]) -> Result<()> {
        let mut wanted: BTreeMap<String, Value> = BTreeMap::new();
        for served in self.registry.all().iter().filter(|served| served.builtin.is_none()) {
            let spec = json!({"group": served.group, "version": served.version, "groupPriorityMinimum": 1000, "versionPriority": 100});
            wanted.insert(format!("{}.{}", served.version, served.group), spec);
        }
        for service in local {
            let name = text(service, "name");
            if wanted.remove(name).is_none()
                && service["metadata"]["labels"][MANAGED_LABEL] == "true"
            {
                self.delete(&self.call_for(service), &DeleteOptions::default()).await?;
            } else {
                self.set_availability(
                    service,
                    ("Local", "Local APIServices are always available".into()),
                )
                .await?;
            }
        }
        for (name, spec) in wanted {
            self.ensure(json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
                "metadata": {"name": name, "labels": {MANAGED_LABEL: "true"}}, "spec": spec}))
                .await?;
        }
        Ok(())
    }

    /// Checks a server, records the result in its APIService, and returns its state.
    async fn check_extension(&self, service: &Value) -> Extension {
        let spec = &service["spec"];
        let (group, version) = (string(&spec["group"]), string(&spec["version"]));
        let known = self.extensions.all();
        let previous = known.iter().find(|other| other.group == group && other.version == version);
        let priority = |field: &str| spec[field].as_i64().unwrap_or(0);
        let mut extension = Extension {
            group: group.into(),
            version: version.into(),
            priority: (priority("groupPriorityMinimum"), priority("versionPriority")),
            ..previous.cloned().unwrap_or_default()
        };
        let path = format!("apis/{group}/{version}");
        let discovery = match self.check_service(&spec["service"]) {
            Ok(()) => self.fetch(spec, &path).await.map_err(|error| {
                (
                    "FailedDiscoveryCheck",
                    format!("failing or missing response from /{path}: {error}"),
                )
            }),
            Err(condition) => Err(condition),
        };
        let was_available = std::mem::replace(&mut extension.is_available, discovery.is_ok());
        let condition = match discovery {
            Ok(resources) if was_available && resources == extension.resources => None,
            Ok(resources) => {
                let (v2, v3) =
                    tokio::join!(self.fetch(spec, "openapi/v2"), self.fetch(spec, "openapi/v3"));
                extension.resources = resources;
                extension.openapi_v2 =
                    v2.map(|document| document.to_string().into()).unwrap_or_default();
                extension.has_openapi_v3 = v3.is_ok_and(|index| index["paths"][&path].is_object());
                None
            }
            Err(condition) => Some(condition),
        };
        let condition = condition.unwrap_or(("Passed", "all checks passed".into()));
        if let Err(error) = self.set_availability(service, condition).await {
            tracing::warn!(%error, name = text(service, "name"), "cannot write an APIService's status");
        }
        extension
    }

    fn check_service(&self, reference: &Value) -> std::result::Result<(), Condition> {
        let (namespace, name) = (string(&reference["namespace"]), string(&reference["name"]));
        let (subject, port) =
            (format!("service/{name} in {namespace:?}"), reference["port"].as_u64().unwrap_or(443));
        let service = self.storage.get(&self.registry.builtin("Service").key(namespace, name));
        let service =
            service.ok_or_else(|| ("ServiceNotFound", format!("{subject} is not present")))?;
        let spec = &service.value()["spec"];
        if spec["type"] != "ClusterIP" {
            return Ok(());
        }
        let own = items(&spec["ports"]).iter().find(|own| own["port"] == port);
        let own = own.ok_or_else(|| {
            ("ServicePortError", format!("{subject} is not listening on port {port}"))
        })?;
        if self.ready_endpoints(service.value(), port).is_empty() {
            let port_name = string(&own["name"]);
            return Err((
                "MissingEndpoints",
                format!(
                    "endpointslices for {subject} have no addresses with port name {port_name:?}"
                ),
            ));
        }
        Ok(())
    }

    async fn fetch(&self, spec: &Value, path: &str) -> Outcome<Value> {
        let user = User { name: "system:kube-aggregator".into(), ..User::apiserver() };
        let (target, request) =
            (self.extension_target(spec)?, identify(http::Request::get(format!("/{path}")), &user));
        tokio::time::timeout(FETCH_TIMEOUT, target.json(request, Default::default())).await?
    }

    async fn set_availability(&self, service: &Value, (reason, message): Condition) -> Result<()> {
        let current = &service["status"]["conditions"][0];
        if current["reason"] == reason && current["message"] == message {
            return Ok(());
        }
        let call: Call = self.call_for(service);
        let status = if matches!(reason, "Local" | "Passed") { "True" } else { "False" };
        let since = current["lastTransitionTime"]
            .as_str()
            .filter(|_| current["status"] == status)
            .unwrap_or(&call.now);
        self.edit(&call, |service| {
            service["status"]["conditions"] = json!([{"type": "Available", "status": status, "reason": reason,
                "message": message, "lastTransitionTime": since}]);
            Ok(())
        })
        .await
    }
}

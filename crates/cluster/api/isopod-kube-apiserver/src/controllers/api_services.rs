//! The task that checks extension servers, and registers an APIService for each custom version.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};
use tracing::Instrument;

use crate::Result;
use crate::aggregation::{Aggregator, Extension, Extensions};
use crate::call::Call;
use crate::decode::metadata_text;
use crate::metrics::{Metrics, UNAVAILABLE_EXTENSIONS};
use crate::objects::Objects;
use crate::shutdown::Shutdown;
use crate::store::Store;
use crate::verbs::{DeleteOptions, Writer};

const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The interval while a server is unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest time between two rounds, however often endpoints change.
const SETTLE_DELAY: Duration = Duration::from_millis(200);

const MANAGED_LABEL: &str = "kube-aggregator.kubernetes.io/automanaged";

/// The reason and the message of the condition `Available`.
type Condition = (&'static str, String);

/// Keeps the availability of APIServices, and the list of extensions, current.
pub(crate) struct ApiServiceController {
    pub(crate) objects: Objects,
    pub(crate) aggregator: Arc<Aggregator>,
    pub(crate) extensions: Arc<Extensions>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) store: Arc<Store>,
    pub(crate) metrics: Arc<Metrics>,
}

impl ApiServiceController {
    /// Follows the APIServices until the server stops.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        loop {
            let revision = self.objects.storage.revision();
            let services = self.objects.all("APIService", "");
            let (remote, local): (Vec<_>, Vec<_>) = services
                .iter()
                .map(|service| service.value())
                .partition(|service| self.aggregator.is_extension(service));
            let checks = remote.iter().map(|service| {
                let span =
                    tracing::info_span!("api_service", name = metadata_text(service, "name"));
                self.check_extension(service).instrument(span)
            });
            let extensions = join_all(checks).await;
            let is_settled = extensions.iter().all(|extension| extension.is_available);
            self.extensions.set(extensions);
            if let Err(error) = self.register_local(&local).await {
                tracing::warn!(%error, "cannot register the local APIServices");
            }

            let mut kinds = vec!["APIService", crate::custom::DEFINITION];
            if !is_settled {
                kinds.extend(["Service", "EndpointSlice"]);
            }
            let watch = |kind| {
                self.objects
                    .storage
                    .watch(&self.objects.registry.builtin(kind).collection, revision)
            };
            let mut watches: Vec<_> = kinds.into_iter().map(watch).collect();
            tokio::select! {
                () = shutdown.wait() => return,
                _ = select_all(watches.iter_mut().map(|watch| Box::pin(watch.next()))) => {}
                () = tokio::time::sleep(if is_settled { CHECK_INTERVAL } else { RETRY_INTERVAL }) => {}
            }
            tokio::time::sleep(SETTLE_DELAY).await;
        }
    }

    async fn register_local(&self, local: &[&Value]) -> Result<()> {
        let mut wanted: BTreeMap<String, Value> = BTreeMap::new();
        for served in self.objects.registry.all().iter().filter(|served| served.builtin.is_none()) {
            let spec = json!({"group": served.group, "version": served.version, "groupPriorityMinimum": 1000, "versionPriority": 100});
            wanted.insert(format!("{}.{}", served.version, served.group), spec);
        }

        for service in local {
            let name = metadata_text(service, "name");
            if wanted.remove(name).is_none()
                && service["metadata"]["labels"][MANAGED_LABEL] == "true"
            {
                self.writer
                    .delete(&self.objects.call_for(service), &DeleteOptions::default())
                    .await?;
            } else {
                self.set_availability(
                    service,
                    ("Local", "Local APIServices are always available".into()),
                )
                .await?;
            }
        }

        for (name, spec) in wanted {
            self.writer
                .ensure(json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
                "metadata": {"name": name, "labels": {MANAGED_LABEL: "true"}}, "spec": spec}))
                .await?;
        }
        Ok(())
    }

    /// Checks a server, records the result in its APIService, and returns its state.
    async fn check_extension(&self, service: &Value) -> Extension {
        let spec = &service["spec"];
        let group = text(&spec["group"]);
        let version = text(&spec["version"]);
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
            Ok(()) => self.aggregator.fetch(spec, &path).await.map_err(|error| {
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
                let (v2, v3) = tokio::join!(
                    self.aggregator.fetch(spec, "openapi/v2"),
                    self.aggregator.fetch(spec, "openapi/v3")
                );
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
            tracing::warn!(%error, "cannot write an APIService's status");
        }
        extension
    }

    fn check_service(&self, reference: &Value) -> std::result::Result<(), Condition> {
        let namespace = text(&reference["namespace"]);
        let name = text(&reference["name"]);
        let subject = format!("service/{name} in {namespace:?}");
        let port = reference["port"].as_u64().unwrap_or(443);
        let service = self.objects.find("Service", namespace, name);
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
        if self.aggregator.resolver.ready_endpoints(service.value(), port).is_empty() {
            let port_name = text(&own["name"]);
            return Err((
                "MissingEndpoints",
                format!(
                    "endpointslices for {subject} have no addresses with port name {port_name:?}"
                ),
            ));
        }
        Ok(())
    }

    async fn set_availability(&self, service: &Value, (reason, message): Condition) -> Result<()> {
        let current = &service["status"]["conditions"][0];
        if current["reason"] == reason && current["message"] == message {
            return Ok(());
        }
        let call: Call = self.objects.call_for(service);
        let status = if matches!(reason, "Local" | "Passed") { "True" } else { "False" };
        if status == "False" && current["status"] != status {
            self.metrics.count(&UNAVAILABLE_EXTENSIONS, &[&call.name, reason]);
        }

        let since = current["lastTransitionTime"]
            .as_str()
            .filter(|_| current["status"] == status)
            .unwrap_or(&call.now);
        self.store.edit(&call, |service| {
            service["status"]["conditions"] = json!([{"type": "Available", "status": status, "reason": reason,
                "message": message, "lastTransitionTime": since}]);
            Ok(())
        })
        .await
    }
}

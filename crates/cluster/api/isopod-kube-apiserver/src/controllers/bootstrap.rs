//! The objects that every cluster has.

use std::sync::Arc;

use futures_util::future::try_join_all;
use isopod_kube_kinds::Resource;
use serde_json::{Value, json};

use crate::call::Call;
use crate::client_ca::ClientCa;
use crate::objects::Objects;
use crate::store::Store;
use crate::verbs::Writer;
use crate::{Config, Result};

const NAMESPACES: [&str; 4] = ["default", "kube-node-lease", "kube-public", "kube-system"];

/// Creates the system objects.
pub(crate) struct SystemObjects {
    /// The settings that the objects publish.
    pub(crate) config: Config,
    pub(crate) client_ca: ClientCa,
    pub(crate) objects: Objects,
    pub(crate) writer: Arc<Writer>,
    pub(crate) store: Arc<Store>,
}

impl SystemObjects {
    /// Creates all that are missing. It is safe to repeat.
    pub(crate) async fn create(&self) -> Result<()> {
        self.restore().await?;
        let priority_class = |name: &str, value: i64, description: &str| {
            json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name},
                "value": value, "description": description})
        };

        let ranges: Vec<_> = self.config.service_ranges.iter().map(ToString::to_string).collect();
        let objects = [
            priority_class(
                "system-cluster-critical",
                2_000_000_000,
                "Pods that the cluster needs on some node.",
            ),
            priority_class(
                "system-node-critical",
                2_000_001_000,
                "Pods that must stay on their node.",
            ),
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "metadata": {"name": "kubernetes"},
                "spec": {"cidrs": ranges}}),
        ];
        try_join_all(objects.map(|object| self.writer.ensure(object))).await?;
        try_join_all(
            self.local_api_services().into_iter().map(|object| self.writer.ensure(object)),
        )
        .await?;
        self.mark_default_range_ready().await?;
        self.publish_authentication().await
    }

    /// Writes the ConfigMap that extension servers read.
    pub(crate) async fn publish_authentication(&self) -> Result<()> {
        let settings = json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "extension-apiserver-authentication", "namespace": "kube-system"},
            "data": self.authentication_settings()});
        self.writer.replace(settings).await
    }

    /// Returns an APIService for each built-in version, with priorities in the order of discovery.
    fn local_api_services(&self) -> Vec<Value> {
        let all = self.objects.registry.all();
        let mut versions: Vec<_> = all.iter().filter_map(|served| served.builtin).collect();
        versions.dedup_by_key(|resource| resource.api_version);
        versions.retain(|resource| resource.group != "apiregistration.k8s.io");
        let service = |(index, resource): (usize, &&Resource)| {
            json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
                "metadata": {"name": format!("{}.{}", resource.version, resource.group),
                    "labels": {"kube-aggregator.kubernetes.io/automanaged": "onstart"}},
                "spec": {"group": resource.group, "version": resource.version,
                    "groupPriorityMinimum": 18000 - 100 * index, "versionPriority": 15}})
        };
        versions.iter().enumerate().map(service).collect()
    }

    async fn mark_default_range_ready(&self) -> Result<()> {
        let call = Call::internal(self.objects.registry.builtin("ServiceCIDR"), "", "kubernetes");
        self.store.edit(&call, |range| {
            if range["status"]["conditions"].is_null() {
                range["status"]["conditions"] = json!([{"type": "Ready", "status": "True",
                    "message": "Kubernetes default Service CIDR is ready", "lastTransitionTime": call.now}]);
            }
            Ok(())
        })
        .await
    }

    /// Returns the data from which extension servers learn how to authenticate their clients.
    fn authentication_settings(&self) -> Value {
        let mut data = json!({"client-ca-file": self.client_ca.pem()});
        if let Some(proxy) = &self.config.front_proxy {
            data["requestheader-client-ca-file"] = proxy.ca.as_str().into();
            for (key, list) in [
                ("allowed-names", &proxy.allowed_names),
                ("username-headers", &proxy.username_headers),
                ("group-headers", &proxy.group_headers),
                ("extra-headers-prefix", &proxy.extra_prefixes),
            ] {
                data[format!("requestheader-{key}")] = json!(list).to_string().into();
            }
        }
        data
    }

    /// Creates the system namespaces and the Service `kubernetes`, if they are missing.
    pub(crate) async fn restore(&self) -> Result<()> {
        let namespace =
            |name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        try_join_all(NAMESPACES.map(|name| self.writer.ensure(namespace(name)))).await?;
        let service = json!({"apiVersion": "v1", "kind": "Service",
            "metadata": {"name": "kubernetes", "namespace": "default",
                "labels": {"component": "apiserver", "provider": "kubernetes"}},
            "spec": {"clusterIP": self.config.service_ranges[0].address(1).to_string(), "ipFamilyPolicy": "SingleStack",
                "ports": [{"name": "https", "port": 443, "targetPort": self.config.port}]}});
        self.writer.ensure(service).await
    }
}

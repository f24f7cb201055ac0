//! The objects that every cluster has.

use futures_util::future::try_join_all;
use isopod_kube_kinds::Resource;
use serde_json::{Value, json};

use crate::call::Call;
use crate::decode::text;
use crate::verbs::Change;
use crate::{ApiError, Result, Server};

const NAMESPACES: [&str; 4] = ["default", "kube-node-lease", "kube-public", "kube-system"];

impl Server {
    pub(crate) async fn bootstrap(&self) -> Result<()> {
        self.restore_system_objects().await?;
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
        try_join_all(objects.map(|object| self.ensure(object))).await?;
        try_join_all(self.local_api_services().into_iter().map(|object| self.ensure(object)))
            .await?;
        self.mark_default_range_ready().await?;
        let settings = json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "extension-apiserver-authentication", "namespace": "kube-system"},
            "data": self.authentication_settings()});
        self.replace(settings).await?;
        self.register().await
    }

    /// Returns an APIService for each built-in version, with priorities in the order of discovery.
    fn local_api_services(&self) -> Vec<Value> {
        let all = self.registry.all();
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
        let call = Call::internal(self.registry.builtin("ServiceCIDR"), "", "kubernetes");
        self.edit(&call, |range| {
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
        let mut data = json!({"client-ca-file": self.config.client_ca});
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
    pub(crate) async fn restore_system_objects(&self) -> Result<()> {
        let namespace =
            |name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        try_join_all(NAMESPACES.map(|name| self.ensure(namespace(name)))).await?;
        let service = json!({"apiVersion": "v1", "kind": "Service",
            "metadata": {"name": "kubernetes", "namespace": "default",
                "labels": {"component": "apiserver", "provider": "kubernetes"}},
            "spec": {"clusterIP": self.config.service_ranges[0].address(1).to_string(), "ipFamilyPolicy": "SingleStack",
                "ports": [{"name": "https", "port": 443, "targetPort": self.config.port}]}});
        self.ensure(service).await
    }

    pub(crate) fn call_for(&self, object: &Value) -> Call {
        let served = self.registry.builtin(object["kind"].as_str().unwrap_or_default());
        Call::internal(served, text(object, "namespace"), text(object, "name"))
    }

    /// Creates a built-in object as the server itself, unless it exists.
    pub(crate) async fn ensure(&self, mut object: Value) -> Result<()> {
        let call = self.call_for(&object);
        if self.storage.get(&call.key()).is_some() {
            return Ok(());
        }
        call.canonicalize(&mut object).map_err(ApiError::internal)?;
        match self.create(&call, object).await {
            Err(error) if error.reason != "AlreadyExists" => Err(error),
            _ => Ok(()),
        }
    }

    /// Creates or overwrites a built-in object. A refusal, as by a webhook that is down, must not
    /// keep the server from starting, so it is only logged.
    pub(crate) async fn replace(&self, mut object: Value) -> Result<()> {
        let call = self.call_for(&object);
        call.canonicalize(&mut object).map_err(ApiError::internal)?;
        let result = match self.storage.get(&call.key()) {
            Some(_) => self.update(&call, &Change::Replace(object)).await.map(drop),
            None => self.ensure(object).await,
        };
        if let Err(error) = result {
            tracing::warn!(%error, kind = call.served.kind, name = call.name, "cannot write a system object");
        }
        Ok(())
    }
}

//! The kinds `HelmChart` and `HelmChartConfig` of `helm.cattle.io/v1`, with k3s's fields.

use isopod_kube_types::core::LocalObjectReference;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Conditions, IntOrString, Map, Meta, message};
use serde_json::Value;

use crate::controller::Subject;
use crate::object::Object;

pub(super) const GROUP: &str = "helm.cattle.io";

message! {
    /// A release that the cluster keeps installed.
    pub(crate) struct HelmChart {
        metadata: ObjectMeta = always("metadata"),
        spec: ChartSpec = always("spec"),
        status: ChartStatus = always("status"),
    }
}

message! {
    pub(crate) struct ChartSpec {
        chart: String = omit_empty("chart"),
        chart_content: String = omit_empty("chartContent"),
        version: String = omit_empty("version"),
        repo: String = omit_empty("repo"),
        repo_ca: String = omit_empty("repoCA"),
        repo_ca_config_map: Option<LocalObjectReference> = omit_empty("repoCAConfigMap"),
        auth_secret: Option<LocalObjectReference> = omit_empty("authSecret"),
        auth_pass_credentials: bool = omit_empty("authPassCredentials"),
        docker_registry_secret: Option<LocalObjectReference> = omit_empty("dockerRegistrySecret"),
        insecure_skip_tls_verify: bool = omit_empty("insecureSkipTLSVerify"),
        plain_http: bool = omit_empty("plainHTTP"),
        target_namespace: String = omit_empty("targetNamespace"),
        create_namespace: bool = omit_empty("createNamespace"),
        take_ownership: bool = omit_empty("takeOwnership"),
        set: Map<IntOrString> = omit_empty("set"),
        values: Value = omit_empty("values"),
        values_content: String = omit_empty("valuesContent"),
        values_secrets: Vec<ValuesSecret> = omit_empty("valuesSecrets"),
        failure_policy: Option<String> = omit_empty("failurePolicy"),
        server_side: Option<String> = omit_empty("serverSide"),
        force_conflicts: bool = omit_empty("forceConflicts"),
        driver: Option<String> = omit_empty("driver"),
        helm_version: String = omit_empty("helmVersion"),
        timeout: String = omit_empty("timeout"),
        bootstrap: bool = omit_empty("bootstrap"),
        job_image: String = omit_empty("jobImage"),
        back_off_limit: Option<i64> = omit_empty("backOffLimit"),
        pod_security_context: Value = omit_empty("podSecurityContext"),
        security_context: Value = omit_empty("securityContext"),
    }
}

message! {
    /// The keys of a Secret that hold values.
    pub(crate) struct ValuesSecret {
        name: String = omit_empty("name"),
        keys: Vec<String> = omit_empty("keys"),
        ignore_updates: bool = omit_empty("ignoreUpdates"),
    }
}

message! {
    pub(crate) struct ChartStatus {
        job_name: String = omit_empty("jobName"),
        conditions: Conditions = omit_empty("conditions"),
    }
}

message! {
    /// Overrides for the chart of the same namespace and name.
    pub(crate) struct HelmChartConfig {
        metadata: ObjectMeta = always("metadata"),
        spec: ConfigSpec = always("spec"),
    }
}

message! {
    pub(crate) struct ConfigSpec {
        values: Value = omit_empty("values"),
        values_content: String = omit_empty("valuesContent"),
        values_secrets: Vec<ValuesSecret> = omit_empty("valuesSecrets"),
        failure_policy: Option<String> = omit_empty("failurePolicy"),
        server_side: Option<String> = omit_empty("serverSide"),
        force_conflicts: Option<bool> = omit_empty("forceConflicts"),
    }
}

/// Makes a type a cached object. A custom kind is cached under its name and its group.
macro_rules! custom_kind {
    ($type:ident, $name:literal) => {
        impl $type {
            pub(crate) const KIND_NAME: &str = $name;
        }

        impl Meta for $type {
            fn meta(&self) -> &ObjectMeta {
                &self.metadata
            }
        }

        impl Object for $type {
            fn kind_name(&self) -> &str {
                Self::KIND_NAME
            }

            fn equals(&self, other: &dyn Object) -> bool {
                other.downcast() == Some(self)
            }
        }
    };
}

custom_kind!(HelmChart, "HelmChart.helm.cattle.io");
custom_kind!(HelmChartConfig, "HelmChartConfig.helm.cattle.io");

impl Subject for HelmChart {
    fn cast(object: &dyn Object) -> Option<&Self> {
        object.downcast()
    }

    fn includes(kind: &str) -> bool {
        kind == Self::KIND_NAME
    }
}

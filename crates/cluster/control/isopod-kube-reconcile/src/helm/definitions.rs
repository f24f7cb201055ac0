//! Creates the CustomResourceDefinitions of the two kinds.

use isopod_kube_types::core::Namespace;
use isopod_kube_types::lean::CustomResourceDefinition;
use isopod_kube_types::{Kind, Meta};
use serde_json::{Value, json};

use super::chart::GROUP;
use super::{COMPONENT, MANAGED_BY, SYSTEM_NAMESPACE};
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::Plan;
use crate::{Cache, Verb};

/// Its subject is `kube-system`, since a controller needs an object that always exists.
pub(crate) const DEFINITIONS: Controller<Namespace> = Controller::new(COMPONENT, reconcile)
    .only(|_, namespace| namespace.name() == SYSTEM_NAMESPACE)
    .triggered_by(|_, change| {
        let is_ours = change.is::<CustomResourceDefinition>() && change.name().ends_with(GROUP);
        Vec::from_iter(is_ours.then(|| Namespace::key_of("", SYSTEM_NAMESPACE)))
    });

/// Returns whether the definition of charts is ours. Any other came with another Helm controller,
/// and two controllers would replace each other's Jobs.
pub(super) fn are_ours(cache: &Cache) -> bool {
    let definition = cache.object::<CustomResourceDefinition>("", &format!("helmcharts.{GROUP}"));
    definition.is_some_and(|own| own.label(MANAGED_BY.0) == Some(MANAGED_BY.1))
}

fn reconcile(plan: &mut Plan<'_>, _: &Namespace) {
    if plan.helm.is_none() {
        return;
    }
    for (kind, short_name, version) in
        [("HelmChartConfig", "hcc", config_version()), ("HelmChart", "hc", chart_version())]
    {
        let plural = format!("{}s", kind.to_lowercase());
        let name = format!("{plural}.{GROUP}");
        if plan.cache.has::<CustomResourceDefinition>("", &name) {
            continue;
        }

        let definition = json!({
            "apiVersion": CustomResourceDefinition::API_VERSION,
            "kind": CustomResourceDefinition::KIND,
            "metadata": {"name": name, "labels": {MANAGED_BY.0: MANAGED_BY.1}},
            "spec": {
                "group": GROUP,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural, "shortNames": [short_name]},
                "versions": [version],
            },
        });
        plan.write(Verb::Create, CustomResourceDefinition::key_of("", &name), "", definition);
    }
}

fn chart_version() -> Value {
    let text = json!({"type": "string"});
    let flag = json!({"type": "boolean"});
    let reference = object([("name", &text)]);
    let context = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let set =
        json!({"type": "object", "additionalProperties": {"x-kubernetes-int-or-string": true}});
    // A release that is stored elsewhere would be installed a second time.
    let driver = json!({"type": "string", "enum": ["secret", "configmap"], "default": "secret",
        "x-kubernetes-validations": [{"rule": "self == oldSelf", "message": "driver is immutable after creation"}]});
    let spec = with_overrides(&[
        (
            "chart chartContent version repo repoCA targetNamespace helmVersion timeout jobImage",
            &text,
        ),
        (
            "authPassCredentials insecureSkipTLSVerify plainHTTP createNamespace takeOwnership bootstrap",
            &flag,
        ),
        ("repoCAConfigMap authSecret dockerRegistrySecret", &reference),
        ("podSecurityContext securityContext", &context),
        ("backOffLimit", &json!({"type": "integer", "format": "int32"})),
        ("set", &set),
        ("driver", &driver),
    ]);

    let conditions = array(&object([("type status reason message", &text)]));
    let status = object([("jobName", &text), ("conditions", &conditions)]);
    let columns = [
        ("Repo", ".spec.repo"),
        ("Chart", ".spec.chart"),
        ("Version", ".spec.version"),
        ("TargetNamespace", ".spec.targetNamespace"),
        ("Failed", ".status.conditions[?(@.type=='Failed')].status"),
        ("Job", ".status.jobName"),
    ];
    json!({
        "name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": object([("spec", &spec), ("status", &status)])},
        "additionalPrinterColumns": columns.map(|(name, path)| json!({"name": name, "type": "string", "jsonPath": path})),
    })
}

fn config_version() -> Value {
    let schema = object([("spec", &with_overrides(&[]))]);
    json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}})
}

/// Returns the schema of a spec that has `fields`, and those that a config can override.
fn with_overrides(fields: &[(&str, &Value)]) -> Value {
    let text = json!({"type": "string"});
    let flag = json!({"type": "boolean"});
    let secret = object([("name", &text), ("keys", &array(&text)), ("ignoreUpdates", &flag)]);
    let overrides = [
        ("values", &json!({"x-kubernetes-preserve-unknown-fields": true})),
        ("valuesContent", &text),
        ("valuesSecrets", &array(&secret)),
        // k3s defaults a config's policy to `reinstall`, which silently undoes a chart's `abort`.
        ("failurePolicy", &json!({"type": "string", "enum": ["abort", "reinstall", "retry"]})),
        ("serverSide", &json!({"type": "string", "enum": ["true", "false", "auto"]})),
        ("forceConflicts", &flag),
    ];
    object(overrides.into_iter().chain(fields.iter().copied()))
}

/// Returns the schema of an object. Each entry has names, separated by spaces, and their schema.
fn object<'a>(fields: impl IntoIterator<Item = (&'a str, &'a Value)>) -> Value {
    let mut properties = serde_json::Map::new();
    for (names, schema) in fields {
        properties.extend(names.split(' ').map(|name| (name.to_owned(), schema.clone())));
    }
    json!({"type": "object", "properties": properties})
}

fn array(items: &Value) -> Value {
    json!({"type": "array", "items": items})
}

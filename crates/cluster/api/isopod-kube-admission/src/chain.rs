//! The table of plugins, and the two phases that run them.

use serde_json::Value;

use crate::object::{Candidate, Draft};
use crate::{Refusal, Request, Verdict};
use crate::{
    certificates, classes, devices, hardening, limit_ranger, namespaces, node_restriction,
    pod_certificates, pod_security, resize, scheduling, service_account, topology,
};

struct Plugin {
    name: &'static str,
    mutate: fn(&Request<'_>, &mut Draft<'_>) -> Verdict,
    validate: fn(&Request<'_>, &Candidate<'_>) -> Verdict,
}

impl Plugin {
    /// Logs a refusal with the plugin's name, which the answer to the client lacks.
    fn log_refusal(&self, cause: &Refusal) {
        tracing::debug!(plugin = self.name, %cause, "an admission plugin refused the request");
    }
}

/// Returns a plugin that admits everything.
const fn plugin(name: &'static str) -> Plugin {
    Plugin { name, mutate: |_, _| Ok(()), validate: |_, _| Ok(()) }
}

/// The plugins that run only if they are enabled.
const OPTIONAL: [&str; 4] =
    ["AlwaysPullImages", "DenyServiceExternalIPs", "EventRateLimit", "NodeRestriction"];

/// The plugins, in upstream's order. `mutate` and `validate` name the phase in which a function
/// runs, so a check that changes nothing can still be a `mutate`.
const PLUGINS: &[Plugin] = &[
    Plugin { mutate: namespaces::check_lifecycle, ..plugin("NamespaceLifecycle") },
    Plugin { name: "LimitRanger", mutate: limit_ranger::mutate, validate: limit_ranger::validate },
    Plugin {
        name: "ServiceAccount",
        mutate: service_account::mutate,
        validate: service_account::validate,
    },
    Plugin { mutate: node_restriction::check, ..plugin("NodeRestriction") },
    Plugin { mutate: scheduling::taint_new_node, ..plugin("TaintNodesByCondition") },
    Plugin {
        name: "AlwaysPullImages",
        mutate: hardening::set_pull_policy,
        validate: hardening::check_pull_policy,
    },
    Plugin { validate: pod_security::validate, ..plugin("PodSecurity") },
    Plugin {
        name: "Priority",
        mutate: scheduling::set_priority,
        validate: scheduling::check_default_priority,
    },
    Plugin { mutate: scheduling::add_tolerations, ..plugin("DefaultTolerationSeconds") },
    Plugin { mutate: classes::set_storage_class, ..plugin("DefaultStorageClass") },
    Plugin { mutate: classes::protect_storage, ..plugin("StorageObjectInUseProtection") },
    Plugin { validate: classes::check_resize, ..plugin("PersistentVolumeClaimResize") },
    Plugin {
        name: "RuntimeClass",
        mutate: scheduling::apply_runtime_class,
        validate: scheduling::check_overhead,
    },
    Plugin { validate: certificates::check_approval, ..plugin("CertificateApproval") },
    Plugin { validate: certificates::check_signing, ..plugin("CertificateSigning") },
    Plugin { validate: certificates::check_attestation, ..plugin("ClusterTrustBundleAttest") },
    Plugin { validate: certificates::check_subject, ..plugin("CertificateSubjectRestriction") },
    Plugin { mutate: classes::set_ingress_class, ..plugin("DefaultIngressClass") },
    Plugin { validate: hardening::deny_external_ips, ..plugin("DenyServiceExternalIPs") },
    Plugin { mutate: topology::copy_labels, ..plugin("PodTopologyLabels") },
    Plugin { validate: resize::check_features, ..plugin("NodeDeclaredFeatureValidator") },
    Plugin { validate: resize::check_node, ..plugin("PodResizeValidator") },
    // These need IO or a clock, so the server runs them itself after each phase.
    plugin("EventRateLimit"),
    plugin("MutatingAdmissionPolicy"),
    plugin("MutatingAdmissionWebhook"),
    plugin("ValidatingAdmissionPolicy"),
    plugin("ValidatingAdmissionWebhook"),
    plugin("ResourceQuota"),
];

/// A plugin that was asked for but does not exist.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("admission plugin {0:?} is not supported; the plugins are {names}",
    names = PLUGINS.iter().map(|plugin| plugin.name).collect::<Vec<_>>().join(", "))]
pub struct PluginError(String);

/// The plugins that a server runs.
pub struct Chain(Vec<&'static Plugin>);

impl Chain {
    /// Returns the default plugins and the `enabled` ones, without the `disabled` ones.
    ///
    /// An unknown name is an error only in `enabled`: a plugin that does not exist here is as good
    /// as disabled.
    pub fn new(enabled: &[String], disabled: &[String]) -> Result<Self, PluginError> {
        let exists = |name: &str| PLUGINS.iter().any(|plugin| plugin.name == name);
        if let Some(name) = enabled.iter().find(|name| !exists(name)) {
            return Err(PluginError(name.clone()));
        }

        let runs = |plugin: &&Plugin| {
            let is_in = |names: &[String]| names.iter().any(|name| name == plugin.name);
            (!OPTIONAL.contains(&plugin.name) || is_in(enabled)) && !is_in(disabled)
        };
        Ok(Self(PLUGINS.iter().filter(runs).collect()))
    }

    /// Returns whether a plugin is in the chain.
    pub fn runs(&self, name: &str) -> bool {
        self.0.iter().any(|plugin| plugin.name == name)
    }

    /// Runs the mutating phase, which comes before the object's validation.
    pub fn mutate(&self, request: &Request<'_>, object: &mut Value) -> Result<(), Refusal> {
        let mut draft = Draft::new(object);
        for plugin in &self.0 {
            (plugin.mutate)(request, &mut draft).inspect_err(|cause| plugin.log_refusal(cause))?;
        }

        // The plugins edit a decoded copy of a pod. This call writes their changes back to `object`.
        draft.json();
        Ok(())
    }

    /// Runs the validating phase on a valid object.
    pub fn validate(&self, request: &Request<'_>, object: &Value) -> Result<(), Refusal> {
        // Upstream checks these outside admission, so they cannot be disabled.
        devices::check_admin_access(request, object)?;
        pod_certificates::check_signing(request, object)?;
        scheduling::protect_system_classes(request)?;

        let object = Candidate::new(object);
        for plugin in &self.0 {
            (plugin.validate)(request, &object).inspect_err(|cause| plugin.log_refusal(cause))?;
        }
        Ok(())
    }
}

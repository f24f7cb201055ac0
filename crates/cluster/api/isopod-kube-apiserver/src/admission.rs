//! Admission: the steps between decoding and storage that may change or refuse a write.
//!
//! Every write calls both phases, again for each retry after a conflict.

mod claim_status;

use std::sync::Arc;

pub(crate) use isopod_kube_admission::Operation;
use isopod_kube_admission::{
    Chain, Context, PodSecurityConfig, Refusal, Request, Stored, charge_quota,
};
use isopod_kube_auth::{Attributes, Cluster};
use serde_json::{Value, json};

use crate::access::Authorizer;
use crate::call::Call;
use crate::decode::metadata_text;
use crate::event_limits::{EventLimiter, EventWrite};
use crate::objects::Objects;
use crate::policies::Policies;
use crate::request::RequestInfo;
use crate::store::Store;
use crate::webhooks::{Webhooks, Write};
use crate::{ApiError, Result};

/// Runs the admission plugins in their order.
pub(crate) struct Admission {
    /// The built-in plugins, and the names of all that are enabled.
    pub(crate) chain: Chain,
    pub(crate) pod_security: PodSecurityConfig,
    /// The settings of DefaultTolerationSeconds: for a node that is not ready, and an unreachable one.
    pub(crate) tolerations_s: [Option<i64>; 2],
    pub(crate) event_limiter: EventLimiter,
    pub(crate) policies: Policies,
    pub(crate) webhooks: Webhooks,
    pub(crate) objects: Objects,
    pub(crate) authorizer: Arc<Authorizer>,
    /// Records the use of quotas.
    pub(crate) store: Arc<Store>,
}

impl Admission {
    /// Runs mutating admission on a defaulted object, which is null for a deletion. For a
    /// subresource with a kind of its own, such as Scale, the objects are of that kind. The object
    /// must be left normalized and defaulted: see [`Call::canonicalize`].
    pub(crate) async fn mutate(
        &self,
        call: &Call,
        operation: Operation,
        object: &mut Value,
        old: Option<&Value>,
    ) -> Result<()> {
        let scope = Scope { admission: self, call };
        let write = Write { call, operation, old };
        let builtin = |object: &mut Value| {
            let verdict = self.chain.mutate(&scope.request(operation, old), object);
            verdict.map_err(|refusal| refusal_error(call, object, refusal))
        };

        builtin(object)?;
        let policies = match self.chain.runs("MutatingAdmissionPolicy") {
            true => self.policies.mutate(write, object, None).await?,
            false => Default::default(),
        };
        let webhooks = match self.chain.runs("MutatingAdmissionWebhook") {
            true => self.webhooks.mutate(write, object).await?,
            false => Default::default(),
        };

        // A second round lets each plugin see what later ones added, such as a container.
        if policies.has_patched || webhooks.is_changed {
            builtin(object)?;
            self.policies.mutate(write, object, Some(&policies)).await?;
            self.webhooks.reinvoke(write, object, webhooks).await?;
        }

        // This comes last, so that it sees the rules that will be stored.
        match operation {
            Operation::Delete => Ok(()),
            _ => self.authorizer.check_escalation(call, object, old),
        }
    }

    /// Runs validating admission on a valid object, just before it is stored.
    pub(crate) async fn admit(
        &self,
        call: &Call,
        operation: Operation,
        object: &Value,
        old: Option<&Value>,
    ) -> Result<()> {
        let scope = Scope { admission: self, call };
        let write = Write { call, operation, old };
        self.check_field_permissions(write, object)?;

        let verdict = self.chain.validate(&scope.request(operation, old), object);
        verdict.map_err(|refusal| refusal_error(call, object, refusal))?;
        if let Some(node) = call.user.addons_node() {
            isopod_kube_admission::restrict_addons(&scope.request(operation, old), node, object)
                .map_err(|refusal| refusal_error(call, object, refusal))?;
        }
        if call.user.is_server_addons() {
            isopod_kube_admission::restrict_server_addons(&scope.request(operation, old), object)
                .map_err(|refusal| refusal_error(call, object, refusal))?;
        }
        self.limit_events(call, operation, object)?;

        if self.chain.runs("ValidatingAdmissionPolicy") {
            self.policies.enforce(write, object).await.inspect_err(|error| {
                tracing::debug!(reason = error.reason, "an admission policy refused the request");
            })?;
        }
        if self.chain.runs("ValidatingAdmissionWebhook") {
            self.webhooks.validate(write, object).await?;
        }
        self.charge_quotas(write, object).await
    }

    /// Checks the fields that need a permission of their own. In Kubernetes that is part of
    /// validation, so it cannot be disabled and the answer is 422.
    fn check_field_permissions(&self, write: Write<'_>, object: &Value) -> Result<()> {
        let mut errors = claim_status::check(&self.authorizer, write, object);
        errors.extend(self.policies.check_parameter_access(write, object));
        if errors.is_empty() {
            return Ok(());
        }
        Err(refusal_error(write.call, object, Refusal::Invalid(errors)))
    }

    fn limit_events(&self, call: &Call, operation: Operation, event: &Value) -> Result<()> {
        let is_event = call.served.builtin.is_some_and(|resource| resource.kind == "Event");
        // A namespace's deletion and a cleanup must not starve behind a flood.
        let is_exempt = call.dry_run || operation == Operation::Delete;
        if !is_event || is_exempt || !self.chain.runs("EventRateLimit") {
            return Ok(());
        }

        let write = EventWrite { namespace: &call.namespace, user: &call.user.name, event };
        match self.event_limiter.charge(&write, std::time::Instant::now()) {
            Some(reason) => Err(ApiError::new(429, "TooManyRequests", reason)),
            None => Ok(()),
        }
    }

    /// Admits a request for a stream or a proxy. A change to its options has no effect.
    pub(crate) async fn admit_connection(&self, call: &Call, info: &RequestInfo) -> Result<()> {
        if call.subresource == "log" {
            return Ok(());
        }
        let options = connection_options(call, info);
        self.mutate(call, Operation::Connect, &mut options.clone(), None).await?;
        self.admit(call, Operation::Connect, &options, None).await
    }

    /// Charges a write to its namespace's quotas. All quotas are checked before any is charged.
    /// Each charge is a compare-and-swap, so that concurrent writes cannot exceed a quota.
    async fn charge_quotas(&self, write: Write<'_>, object: &Value) -> Result<()> {
        let call = write.call;
        if call.namespace.is_empty() || !self.chain.runs("ResourceQuota") {
            return Ok(());
        }
        let scope = Scope { admission: self, call };
        let served = self.objects.registry.builtin("ResourceQuota");
        let charge = |quota: &mut Value| {
            let request = scope.request(write.operation, write.old);
            charge_quota(&request, &call.served.collection, object, quota)
                .map_err(|refusal| refusal_error(call, object, refusal))
        };

        let mut charged = Vec::new();
        for stored in self.objects.storage.all(&served.collection, &call.namespace) {
            let mut quota = stored.value().clone();
            charge(&mut quota)?;
            if quota != *stored.value() && !call.dry_run {
                charged.push(Call::internal(served.clone(), &call.namespace, stored.name()));
            }
        }

        for quota in charged {
            match self.store.edit(&quota, charge).await {
                Ok(_) => {}
                // A quota that was deleted since the check limits nothing.
                Err(error) if error.reason == "NotFound" => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns the PodExecOptions, or the like, that a request's URL stands for.
fn connection_options(call: &Call, info: &RequestInfo) -> Value {
    let (api_version, kind) = call.served.body_kind(&call.subresource);
    let query = &info.query;
    let mut options = json!({"apiVersion": api_version, "kind": kind});

    match call.subresource.as_str() {
        "proxy" => {
            // The proxied path follows `/api/v1[/namespaces/NAMESPACE]/RESOURCE/NAME/proxy`. The
            // count includes the empty segment before the first slash.
            let own_segments = if call.served.namespaced { 8 } else { 6 };
            if let Some(rest) = info.path.splitn(own_segments + 1, '/').nth(own_segments) {
                options["path"] = format!("/{rest}").into();
            }
        }
        "portforward" => {
            // A port that is not a number can be left out, because the node refuses the request.
            let lists = query.all("ports").into_iter().flat_map(|list| list.split(','));
            let ports: Vec<i32> = lists.filter_map(|port| port.parse().ok()).collect();
            if !ports.is_empty() {
                options["ports"] = ports.into();
            }
        }
        _ => {
            for stream in ["stdin", "stdout", "stderr", "tty"] {
                if query.boolean(stream) == Some(true) {
                    options[stream] = true.into();
                }
            }
            if !query.get("container").is_empty() {
                options["container"] = query.get("container").into();
            }
        }
    }

    if call.subresource == "exec" {
        let words = query.all("command");
        options["command"] = if words.is_empty() { Value::Null } else { json!(words) };
    }
    options
}

/// The cluster during one call, as the built-in plugins see it.
struct Scope<'a> {
    admission: &'a Admission,
    call: &'a Call,
}

impl Scope<'_> {
    fn request<'a>(&'a self, operation: Operation, old: Option<&'a Value>) -> Request<'a> {
        Request {
            operation,
            kind: self.call.served.builtin.map_or("", |resource| resource.kind),
            subresource: &self.call.subresource,
            namespace: &self.call.namespace,
            name: &self.call.name,
            node: self.call.user.node(),
            old: old.unwrap_or(&Value::Null),
            context: self,
        }
    }
}

impl Context for Scope<'_> {
    fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<Stored<'_>> {
        self.admission.objects.get(kind, namespace, name)
    }

    fn list(&self, kind: &str, namespace: &str) -> Vec<Stored<'_>> {
        self.admission.objects.list(kind, namespace)
    }

    fn is_allowed(&self, verb: &str, group: &str, resource: &str, name: &str) -> bool {
        let action = Attributes { verb, group, resource, name, ..Attributes::default() };
        self.admission.authorizer.decide(&self.call.user, &action).allowed
    }

    fn is_allowed_in_namespace(&self, verb: &str, group: &str, resource: &str, name: &str) -> bool {
        let namespace = &self.call.namespace;
        let action = Attributes { verb, namespace, group, resource, name, ..Attributes::default() };
        self.admission.authorizer.decide(&self.call.user, &action).allowed
    }

    fn node_label(&self, node: &str, key: &str) -> Option<String> {
        self.admission.objects.find("Node", "", node)?.label(key).map(String::from)
    }

    fn referenced_resource(&self, pod: &Value) -> Option<&'static str> {
        isopod_kube_auth::pod_references(pod).first().map(|(resource, _)| *resource)
    }

    fn generate_name(&self, prefix: &str) -> String {
        crate::verbs::generate_name(prefix)
    }

    fn warn(&self, text: String) {
        self.call.warnings.add(text);
    }

    fn annotate(&self, key: &str, value: String) {
        self.call.warnings.annotate(key, value);
    }

    fn user_name(&self) -> &str {
        &self.call.user.name
    }

    fn tolerations_s(&self) -> [Option<i64>; 2] {
        self.admission.tolerations_s
    }

    fn pod_security(&self) -> &PodSecurityConfig {
        &self.admission.pod_security
    }
}

/// Returns the name by which a refusal refers to an object.
pub(crate) fn subject_name<'a>(call: &'a Call, object: &'a Value) -> &'a str {
    let names =
        [call.name.as_str(), metadata_text(object, "name"), metadata_text(object, "generateName")];
    names.into_iter().find(|name| !name.is_empty()).unwrap_or("Unknown")
}

/// Converts a plugin's refusal to the error that the client gets.
fn refusal_error(call: &Call, object: &Value, refusal: Refusal) -> ApiError {
    let served = &call.served;
    let name = subject_name(call, object);
    let cause = match &refusal {
        Refusal::NotFound(resource, missing) => return ApiError::not_found("", resource, missing),
        Refusal::Invalid(errors) => {
            return ApiError::invalid(&served.group, &served.kind, name, errors);
        }
        Refusal::Forbidden(_) => refusal.cause_type().map(|reason| json!({"reason": reason})),
        Refusal::Terminating(namespace) => Some(json!({
            "reason": "NamespaceTerminating",
            "field": "metadata.namespace",
            "message": format!("namespace {namespace} is being terminated"),
        })),
    };

    let mut error = ApiError::forbidden(&served.group, &served.plural, name, &refusal.to_string());
    if let Some(cause) = cause {
        error.details["causes"] = json!([cause]);
    }
    error
}

//! A model of the API server's write path: defaults, both phases, quotas and storage.

use std::cell::RefCell;
use std::collections::BTreeMap;

use isopod_kube_admission::{
    Chain, Context, Operation, PodSecurityConfig, Refusal, Request, Stored, charge_quota,
    restrict_addons, restrict_server_addons,
};
use isopod_kube_kinds::Resource;
use isopod_kube_schema::{Object, normalize};
use serde_json::{Value, json};

/// The kind, the namespace and the name.
type Key = (String, String, String);

pub(crate) struct Cluster {
    pub(crate) chain: Chain,
    objects: BTreeMap<Key, Value>,
    pub(crate) warnings: RefCell<Vec<String>>,
    pub(crate) user: String,
    /// The allowed actions, as `VERB RESOURCE NAME`.
    pub(crate) grants: Vec<String>,
    pub(crate) pod_security: PodSecurityConfig,
    /// A merge patch that stands for a mutating webhook.
    pub(crate) webhook: Option<Value>,
}

/// The parts of a request's URL.
pub(crate) struct Address<'a> {
    resource: &'static Resource,
    namespace: &'a str,
    name: &'a str,
    subresource: &'a str,
    is_dry_run: bool,
}

impl<'a> Address<'a> {
    pub(crate) fn parse(url: &'a str) -> Self {
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let segments: Vec<&str> = path.split('/').collect();
        let (group, version, rest) = match &segments[1..] {
            ["api", version, rest @ ..] => ("", *version, rest),
            ["apis", group, version, rest @ ..] => (*group, *version, rest),
            _ => panic!("{url} names no resource"),
        };
        let (namespace, rest) = match rest {
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
            _ => ("", rest),
        };

        let part = |index: usize| rest.get(index).copied().unwrap_or_default();
        Self {
            resource: Resource::find(group, version, part(0)).expect("a built-in resource"),
            namespace,
            name: part(1),
            subresource: part(2),
            is_dry_run: query == "dryRun=All",
        }
    }

    fn key(&self, name: &str) -> Key {
        (self.resource.kind.into(), self.namespace.into(), name.into())
    }
}

impl Cluster {
    /// Returns a cluster with the system objects that the scripts use.
    pub(crate) fn new() -> Self {
        let mut cluster = Self {
            chain: Chain::new(&["NodeRestriction".into()], &[]).expect("a known plugin"),
            objects: BTreeMap::new(),
            warnings: RefCell::default(),
            user: String::new(),
            grants: Vec::new(),
            pod_security: PodSecurityConfig::default(),
            webhook: None,
        };
        let class = json!({"metadata": {"name": "system-node-critical"}, "value": 2_000_001_000});
        for (url, object) in [
            ("/api/v1/namespaces", json!({"metadata": {"name": "kube-system"}})),
            ("/apis/scheduling.k8s.io/v1/priorityclasses", class),
        ] {
            cluster.write(Operation::Create, &Address::parse(url), &object).expect("is admitted");
        }
        cluster
    }

    /// Creates, merge-patches or deletes an object. Returns it as admission left it.
    pub(crate) fn write(
        &mut self,
        operation: Operation,
        address: &Address<'_>,
        body: &Value,
    ) -> Result<Value, Refusal> {
        // These bodies are of another kind than their resource, and are not stored.
        if matches!(address.subresource, "binding" | "eviction" | "token") {
            let mut object = body.clone();
            self.admit(operation, address, &mut object, &Value::Null)?;
            return Ok(object);
        }

        let resource = address.resource;
        let old = self.objects.get(&address.key(address.name)).cloned().unwrap_or_default();
        let mut object = Value::Null;
        if operation != Operation::Delete {
            object = old.clone();
            isopod_kube_patch::merge_patch(&mut object, body).expect("an object");
            object["metadata"]["namespace"] = address.namespace.into();
            assert_eq!(normalize(resource.message(), &mut object), Ok(Vec::new()), "{body}");
            resource.set_defaults(&mut object);
        }

        let quotas = self.admit(operation, address, &mut object, &old)?;
        if address.is_dry_run {
            return Ok(object);
        }
        self.objects.extend(quotas);
        if operation == Operation::Delete {
            self.delete(address);
        } else {
            self.objects.insert(address.key(object.name()), object.clone());
        }
        Ok(object)
    }

    /// Removes an object. A Namespace only begins to terminate, as on a real server.
    fn delete(&mut self, address: &Address<'_>) {
        let key = address.key(address.name);
        if address.resource.kind != "Namespace" {
            self.objects.remove(&key);
        } else if let Some(namespace) = self.objects.get_mut(&key) {
            namespace["status"]["phase"] = "Terminating".into();
        }
    }

    /// Runs every plugin, and returns the namespace's quotas with the write charged to them.
    fn admit(
        &self,
        operation: Operation,
        address: &Address<'_>,
        object: &mut Value,
        old: &Value,
    ) -> Result<Vec<(Key, Value)>, Refusal> {
        let request = Request {
            operation,
            kind: address.resource.kind,
            subresource: address.subresource,
            namespace: address.namespace,
            name: address.name,
            node: self.user.strip_prefix("system:node:"),
            old,
            context: self,
        };
        self.chain.mutate(&request, object)?;
        if let Some(patch) = &self.webhook {
            isopod_kube_patch::merge_patch(object, patch).expect("an object");
        }
        if request.old.is_null() && request.kind == "Pod" && request.subresource.is_empty() {
            object["status"]["qosClass"] = isopod_kube_kinds::qos_class(&object["spec"]).into();
        }
        self.chain.validate(&request, object)?;
        if let Some(node) = self.user.strip_prefix("system:isopod-network:") {
            restrict_addons(&request, node, object)?;
        }
        if self.user == "system:isopod-addons" {
            restrict_server_addons(&request, object)?;
        }

        let mut quotas = Vec::new();
        for (key, quota) in self.select("ResourceQuota", address.namespace) {
            let mut quota = quota.clone();
            charge_quota(&request, address.resource.plural, object, &mut quota)?;
            quotas.push((key.clone(), quota));
        }
        Ok(quotas)
    }

    fn select(&self, kind: &str, namespace: &str) -> Vec<(&Key, &Value)> {
        self.objects.iter().filter(|(key, _)| key.0 == kind && key.1 == namespace).collect()
    }
}

impl Context for Cluster {
    fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<Stored<'_>> {
        Some(Box::new(self.objects.get(&(kind.into(), namespace.into(), name.into()))?))
    }

    fn list(&self, kind: &str, namespace: &str) -> Vec<Stored<'_>> {
        self.select(kind, namespace).into_iter().map(|(_, object)| Box::new(object) as _).collect()
    }

    fn is_allowed(&self, verb: &str, _: &str, resource: &str, name: &str) -> bool {
        self.user == "admin" || self.grants.contains(&format!("{verb} {resource} {name}"))
    }

    fn referenced_resource(&self, pod: &Value) -> Option<&'static str> {
        pod.pointer("/spec/volumes/0/configMap").map(|_| "configmaps")
    }

    fn generate_name(&self, prefix: &str) -> String {
        format!("{prefix}xxxxx")
    }

    fn warn(&self, text: String) {
        self.warnings.borrow_mut().push(text);
    }

    fn annotate(&self, key: &str, value: String) {
        self.warn(format!("{key}={value}"));
    }

    fn user_name(&self) -> &str {
        &self.user
    }

    fn pod_security(&self) -> &PodSecurityConfig {
        &self.pod_security
    }
}

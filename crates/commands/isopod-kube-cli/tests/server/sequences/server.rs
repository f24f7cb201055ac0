//! An API server with its webhooks, and the outcome of a step on it.

use std::fs::File;
use std::net::TcpListener;
use std::path::Path;

use anyhow::Result;
use isopod_testkit::{Limited, ProcessGuard};
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use super::compare::canonicalize;
use super::generator::{Body, NAMESPACES, Sequence, Step, Subjects};
use super::webhooks::Webhooks;
use crate::fixture::{Api, Cluster, metadata};

pub(super) struct Server {
    api: Api,
    pub(super) webhooks: Webhooks,
    _processes: Vec<ProcessGuard>,
    _cluster: Cluster,
}

impl Server {
    pub(super) fn isopod() -> Result<Self> {
        Self::connect(Cluster::start(&[])?, Vec::new())
    }

    /// Starts kube-apiserver, with the certificates that isopod creates.
    pub(super) fn kubernetes(program: &Path, etcd: &Path) -> Result<Self> {
        let mut cluster = Cluster::start(&[])?;
        cluster.kill()?;

        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0"));
        let [store, peers, own] = listeners.map(|listener| listener?.local_addr());
        let store = format!("http://{}", store?);
        let port = own?.port();
        let store_flags = format!(
            "--listen-client-urls {store} --advertise-client-urls {store} --listen-peer-urls http://{}",
            peers?
        );
        let flags = format!(
            "--etcd-servers {store} --bind-address 127.0.0.1 --secure-port {port} \
             --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
             --tls-cert-file server/pki/apiserver.crt --tls-private-key-file server/pki/apiserver.key \
             --client-ca-file server/pki/ca.crt --authorization-mode Node,RBAC \
             --service-cluster-ip-range 10.43.0.0/16 --feature-gates WatchList=false \
             --service-account-issuer https://kubernetes.default.svc.cluster.local \
             --service-account-key-file server/pki/apiserver.crt \
             --service-account-signing-key-file server/pki/apiserver.key"
        );

        let spawn = |program: &Path, flags: &str, log: &str| {
            let log = File::create(cluster.path(log))?;
            ProcessGuard::spawn(cluster.command(program).args(flags.split(' ')).stderr(log))
        };
        let processes =
            vec![spawn(etcd, &store_flags, "etcd.log")?, spawn(program, &flags, "apiserver.log")?];
        cluster.url = format!("https://127.0.0.1:{port}");
        Self::connect(cluster, processes)
    }

    fn connect(cluster: Cluster, processes: Vec<ProcessGuard>) -> Result<Self> {
        let api = cluster.admin()?;
        Limited::seconds(600).until("the server", || api.get("/readyz").is_ok())?;
        Ok(Self { api, webhooks: Webhooks::start()?, _processes: processes, _cluster: cluster })
    }

    /// Creates the namespaces, the definitions and the webhook configurations.
    pub(super) fn install(&self, subjects: &Subjects) -> Result<()> {
        for name in NAMESPACES {
            self.api.ok("POST /api/v1/namespaces", json!({"metadata": {"name": name}}))?;
            // The volume of a token would have a random name.
            let account =
                json!({"metadata": {"name": "default"}, "automountServiceAccountToken": false});
            self.api.ok(&format!("POST /api/v1/namespaces/{name}/serviceaccounts"), account)?;
        }
        for subject in items(&subjects.0["custom"]) {
            self.define(subject)?;
        }

        let plurals = subjects.all().map(|subject| format!("{}/*", text(&subject["plural"])));
        let resources: Value = plurals.collect();
        let hook = |name: &str, versions: &[&str]| {
            let is_plain = json!({"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": ["plain"]});
            json!({
                "name": format!("{name}.test.example"),
                "clientConfig": self.webhooks.client_config(name),
                "rules": [{"operations": ["*"], "apiGroups": ["*"], "apiVersions": versions, "resources": resources}],
                "namespaceSelector": {"matchExpressions": [is_plain]},
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
                "timeoutSeconds": 30,
            })
        };
        let mut label = hook("label", &["*"]);
        label["reinvocationPolicy"] = "IfNeeded".into();
        label["objectSelector"] = json!({"matchExpressions": [{"key": "a", "operator": "Exists"}]});
        let mut default = hook("default", &["v2"]);
        let apps = json!({"operations": ["CREATE", "UPDATE"], "apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["*"]});
        default["rules"] = json!([default["rules"][0], apps]);

        for (phase, hooks) in
            [("mutating", vec![label, default]), ("validating", vec![hook("validate", &["v1"])])]
        {
            let line =
                format!("POST /apis/admissionregistration.k8s.io/v1/{phase}webhookconfigurations");
            self.api.ok(&line, json!({"metadata": {"name": "test"}, "webhooks": hooks}))?;
        }
        self.await_webhooks()
    }

    /// Adds the webhook that turns kube-apiserver's nulls into what isopod stores. Its name makes it
    /// the first, and [`Self::install`] waits for a later configuration.
    pub(super) fn install_repair(&self) -> Result<()> {
        let rule = json!({"operations": ["UPDATE"], "apiGroups": ["test.example"], "apiVersions": ["*"], "resources": ["*/*"]});
        let hook = json!({
            "name": "repair.test.example",
            "clientConfig": self.webhooks.client_config("repair"),
            "rules": [rule],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 30,
        });
        let line = "POST /apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
        self.api.ok(line, json!({"metadata": {"name": "repair"}, "webhooks": [hook]})).map(drop)
    }

    fn define(&self, subject: &Value) -> Result<()> {
        let plural = text(&subject["plural"]);
        let mut spec = subject["definition"].clone();
        spec["group"] = "test.example".into();
        spec["scope"] = subject["scope"].as_str().unwrap_or("Namespaced").into();
        spec["names"] = json!({"plural": plural, "kind": subject["kind"]});
        if spec["conversion"]["strategy"] == "Webhook" {
            let client = self.webhooks.client_config("convert");
            spec["conversion"]["webhook"] =
                json!({"conversionReviewVersions": ["v1"], "clientConfig": client});
        }

        let definition =
            json!({"metadata": {"name": format!("{plural}.test.example")}, "spec": spec});
        self.api.ok("POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)?;
        let list = format!("/apis/test.example/v1/{plural}");
        Limited::seconds(240).until(&list, || self.api.get(&list).is_ok())
    }

    /// kube-apiserver learns of webhooks and namespaces through informers.
    fn await_webhooks(&self) -> Result<()> {
        let probe = json!({"metadata": {"name": "probe", "labels": {"a": "2"}}});
        Limited::seconds(240).until("the webhooks", || {
            let line = "POST /api/v1/namespaces/hooked/configmaps?dryRun=All";
            let result = self.api.ok(line, probe.clone());
            self.webhooks.take_reviews("probe").len() == 2 && result.is_ok()
        })
    }
}

/// One sequence on one server.
pub(super) struct Session<'a> {
    server: &'a Server,
    name: &'a str,
    /// The object's `resourceVersion`; empty while it does not exist.
    version: String,
}

impl<'a> Session<'a> {
    pub(super) fn new(server: &'a Server, sequence: &'a Sequence) -> Self {
        Self { server, name: &sequence.name, version: String::new() }
    }

    /// Sends a step's request. Returns everything that is compared, in canonical form.
    pub(super) fn run(&mut self, step: &Step) -> Result<Value> {
        let api = &self.server.api;
        let body = self.body(step)?;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = [("content-type", step.media_type), ("user-agent", "sequence/1")];
        let response = api.raw(&format!("{} {}", step.method, step.url), &headers, body)?;

        let code = response.status().as_u16();
        let warnings = response.headers().get_all("warning").iter().flat_map(|own| own.to_str());
        let warnings: Value = warnings.collect();
        let answer: Value =
            serde_json::from_slice(&response.bytes(usize::MAX)?).unwrap_or_default();

        // kube-apiserver also asks about stale objects from its cache, and about an object that it
        // has just marked for deletion.
        let mut reviews = self.server.webhooks.take_reviews(self.name);
        reviews.retain(|record| {
            let request = &record["review"]["request"];
            let old_version = metadata(&request["oldObject"], "resourceVersion");
            request["userInfo"]["username"] != "system:apiserver"
                && (old_version.is_empty() || old_version == self.version)
        });

        let object = self.read(&step.object_path)?;
        let version = metadata(&object, "resourceVersion").to_owned();
        let is_written = std::mem::replace(&mut self.version, version) != self.version;

        let mut outcome = json!({
            "code": code,
            "answer": answer,
            "warnings": warnings,
            "reviews": reviews,
            "object": object,
            "isWritten": is_written,
        });
        canonicalize(&mut outcome);
        Ok(outcome)
    }

    fn body(&self, step: &Step) -> Result<Value> {
        Ok(match &step.body {
            Body::Literal(body) => body.clone(),
            Body::Replacement(object) => {
                let mut object = object.clone();
                object["metadata"]["resourceVersion"] = self.version.as_str().into();
                object
            }
            Body::Edit(patch) => {
                let mut object = self.read(step.url.split('?').next().unwrap_or_default())?;
                object["metadata"]["name"] = self.name.into();
                merge(&mut object, patch);
                object
            }
        })
    }

    /// Returns an object, or null if there is none.
    fn read(&self, path: &str) -> Result<Value> {
        let (code, answer) =
            self.server.api.send(&format!("GET {path}"), "application/json", "")?;
        Ok(if code == 404 { Value::Null } else { answer })
    }
}

/// Applies a JSON merge patch.
fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(changes) = patch else { return target.clone_from(patch) };
    let mut members = target.as_object().cloned().unwrap_or_default();
    for (name, change) in changes {
        match change {
            Value::Null => drop(members.remove(name)),
            _ => merge(members.entry(name).or_insert(Value::Null), change),
        }
    }
    *target = members.into();
}

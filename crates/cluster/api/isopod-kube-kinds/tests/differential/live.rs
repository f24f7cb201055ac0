//! A running API server, on loopback ports and in a temporary directory.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use isopod_http::blocking::Client;
use isopod_kube_kinds::Resource;
use isopod_testkit::{Limited, ProcessGuard, TempDir, isopod, temp_dir};
use serde_json::{Value, json};

use crate::script::{Request, Server, Written};

/// The plugins that would change the answers, or call the webhooks that the cases name.
const DISABLED: &str = "disable-admission-plugins=ServiceAccount,Priority,DefaultTolerationSeconds,\
    StorageObjectInUseProtection,TaintNodesByCondition,LimitRanger,ResourceQuota,RuntimeClass,DefaultStorageClass,\
    DefaultIngressClass,PersistentVolumeClaimResize,MutatingAdmissionWebhook,ValidatingAdmissionWebhook,\
    MutatingAdmissionPolicy,NodeDeclaredFeatureValidator,PodResizeValidator";

pub(crate) struct Live {
    processes: Vec<ProcessGuard>,
    directory: TempDir,
    client: Client,
    url: String,
}

impl Live {
    pub(crate) fn isopod() -> Self {
        let directory = temp_dir("kinds").expect("a directory");
        let port = free_port();
        let flags = format!(
            "server --config /dev/null --data-dir . --bind-address 127.0.0.1 --https-listen-port {port} --disable-agent \
             --disable-scheduler --disable-controller-manager --kube-apiserver-arg {DISABLED}"
        );
        let process = spawn(&isopod(), &flags, directory.path());
        let file = |name: &str| directory.path().join(name);
        Limited::seconds(120)
            .until("the kubeconfig", || file("kubeconfig").exists())
            .expect("isopod starts");

        let options = isopod_http::Options {
            authority_files: vec![file("server/pki/ca.crt")],
            client_certificate: Some((file("server/pki/admin.crt"), file("server/pki/admin.key"))),
            ..Default::default()
        };
        let client = Client::new(&options).expect("valid certificates");
        Self {
            processes: vec![process],
            directory,
            client,
            url: format!("https://127.0.0.1:{port}"),
        }
    }

    /// Starts kube-apiserver, with the certificates that isopod creates.
    pub(crate) fn kubernetes(server: &Path, etcd: &Path) -> Self {
        let mut live = Self::isopod();
        let store = format!("http://127.0.0.1:{}", free_port());
        let members = format!("http://127.0.0.1:{}", free_port());
        let port = free_port();
        let store_flags = format!(
            "--listen-client-urls {store} --advertise-client-urls {store} --listen-peer-urls {members}"
        );
        let flags = format!(
            "--etcd-servers {store} --bind-address 127.0.0.1 --secure-port {port} --advertise-address 192.0.2.1 \
             --tls-cert-file server/pki/apiserver.crt --tls-private-key-file server/pki/apiserver.key \
             --client-ca-file server/pki/ca.crt --authorization-mode Node,RBAC --allow-privileged --{DISABLED} \
             --service-cluster-ip-range 10.43.0.0/16 --service-account-issuer https://kubernetes.default.svc \
             --service-account-key-file server/pki/apiserver.crt --service-account-signing-key-file server/pki/apiserver.key \
             --feature-gates WatchList=false"
        );

        // This drops isopod's guard, and so stops it. Only its certificates were needed.
        live.processes = vec![
            spawn(etcd, &store_flags, live.directory.path()),
            spawn(server, &flags, live.directory.path()),
        ];
        live.url = format!("https://127.0.0.1:{port}");

        let answers = |path: &str| {
            live.try_send("GET", path, "", "").is_ok_and(|answer| answer.status().is_success())
        };
        let is_ready = || answers("/readyz") && answers("/api/v1/namespaces/default");
        Limited::seconds(240).until("kube-apiserver", is_ready).expect("kube-apiserver starts");
        live
    }

    /// Sends a request. `accept` is appended to `application/json` in the Accept header.
    fn try_send(
        &self,
        method: &str,
        path: &str,
        accept: &str,
        body: &str,
    ) -> Result<isopod_http::blocking::Response, Box<dyn std::error::Error>> {
        // A patch's method is followed by its type: `PATCH merge-patch+json`.
        let (method, media_type) = method.split_once(' ').unwrap_or((method, "json"));
        let request = isopod_http::Request::new(method.parse()?, &format!("{}{path}", self.url))?;
        let request = request
            .header("accept", &format!("application/json{accept}"))?
            .header("content-type", &format!("application/{media_type}"))?;
        Ok(self.client.send(request.body(body.to_owned()))?)
    }

    fn send(&self, method: &str, path: &str, accept: &str, body: &str) -> Value {
        serde_json::from_reader(self.try_send(method, path, accept, body).expect("an answer"))
            .expect("JSON")
    }

    /// Sends a request, and returns one line with the answer's status code and its telling fields.
    fn summary(&self, method: &str, path: &str, body: &Value) -> String {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = self.try_send(method, path, "", &body).expect("an answer");
        let code = response.status().as_u16();
        // A watch stays open, so only the first value is read.
        let answer: Value = serde_json::Deserializer::from_reader(response)
            .into_iter()
            .next()
            .expect("a value")
            .expect("JSON");

        let pointers = [
            "/kind",
            "/reason",
            "/type",
            "/object/kind",
            "/items/0/metadata/name",
            "/metadata/labels/verb",
        ];
        let facts: Vec<_> =
            pointers.iter().filter_map(|pointer| answer.pointer(pointer)).map(text).collect();
        format!("  {method} {code} {}", facts.join(" "))
    }
}

fn free_port() -> u16 {
    std::net::TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .expect("a free port")
        .port()
}

fn spawn(program: &Path, flags: &str, directory: &Path) -> ProcessGuard {
    let log = File::options().append(true).create(true).open(directory.join("log")).expect("a log");
    ProcessGuard::spawn(
        Command::new(program).args(flags.split(' ')).current_dir(directory).stderr(log),
    )
    .expect("the program starts")
}

fn collection(resource: &Resource) -> String {
    let root = if resource.group.is_empty() { "api" } else { "apis" };
    let namespace = if resource.namespaced { "/namespaces/default" } else { "" };
    format!("/{root}/{}{namespace}/{}", resource.api_version, resource.plural)
}

fn url(resource: &Resource, object: &Value) -> String {
    format!("{}/{}", collection(resource), text(&object["metadata"]["name"]))
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

/// Reads the answer to a write: a table, a plain object, or a refusal with a line for each cause.
fn outcome(answer: Value) -> Result<Written, Vec<String>> {
    let cause = |cause: &Value| format!("{}: {}", text(&cause["field"]), text(&cause["message"]));
    let column =
        |own: &Value| ["name", "type", "format", "priority"].map(|key| text(&own[key])).join(":");
    match answer["kind"].as_str() {
        Some("Table") => Ok(Written {
            object: answer["rows"][0]["object"].clone(),
            columns: list(&answer["columnDefinitions"]).iter().map(column).collect(),
            cells: list(&answer["rows"][0]["cells"]),
        }),
        Some("Status") if answer["code"] == 422 => {
            Err(list(&answer["details"]["causes"]).iter().map(cause).collect())
        }
        Some("Status") => Err(vec![text(&answer["code"])]),
        _ => Ok(Written { object: answer, columns: Vec::new(), cells: Vec::new() }),
    }
}

impl Server for Live {
    fn write(&self, request: &Request<'_>) -> Result<Written, Vec<String>> {
        let (method, path) = match request.old {
            Some(old) => ("PUT", format!("{}/{}", url(request.resource, old), request.subresource)),
            None => ("POST", collection(request.resource)),
        };
        let dry_run = if request.dry_run { "&dryRun=All" } else { "" };
        let path = format!("{}?includeObject=Object{dry_run}", path.trim_end_matches('/'));

        let mut body = request.body.clone();
        if request.old.is_some() {
            // A controller inside the server may have written to the object since.
            let current = self.send("GET", &url(request.resource, &body), "", "");
            body["metadata"]["resourceVersion"] = current["metadata"]["resourceVersion"].clone();
        }

        let accept = ";as=Table;g=meta.k8s.io;v=v1,application/json";
        let answer = self.send(method, &path, accept, &body.to_string());
        outcome(answer)
    }

    fn verbs(&self, resource: &Resource, stored: &Value) -> String {
        let name = &stored["metadata"]["name"];
        let own = url(resource, stored);
        let selected =
            format!("{}?fieldSelector=metadata.name%3D{}", collection(resource), text(name));
        let dry_run = format!("{own}?dryRun=All&fieldManager=verbs");
        let labels = json!({"verb": "seen"});
        let patch = json!({"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {"name": name, "labels": labels}});
        let requests = [
            ("GET", own.clone(), Value::Null),
            ("GET", format!("{own}-absent"), Value::Null),
            ("GET", selected.clone(), Value::Null),
            (
                "GET",
                format!("{selected}&watch=true&resourceVersion=0&timeoutSeconds=60"),
                Value::Null,
            ),
            ("PATCH merge-patch+json", dry_run.clone(), patch.clone()),
            ("PATCH strategic-merge-patch+json", dry_run.clone(), patch.clone()),
            (
                "PATCH json-patch+json",
                dry_run.clone(),
                json!([{"op": "add", "path": "/metadata/labels", "value": labels}]),
            ),
            ("PATCH apply-patch+yaml", dry_run.clone(), patch),
            ("DELETE", dry_run, Value::Null),
            ("DELETE", format!("{selected}&dryRun=All"), Value::Null),
        ];

        let lines = requests.map(|(method, path, body)| self.summary(method, &path, &body));
        lines.join("\n")
    }

    fn flags(&self, resource: &Resource, request: &Value, stored: &Value) -> [bool; 3] {
        let put = |object: &Value| {
            self.send("PUT", &(url(resource, object) + "?dryRun=All"), "", &object.to_string())
        };
        let mut unversioned = stored.clone();
        unversioned["metadata"]["resourceVersion"] = Value::Null;

        let create_on_update = put(request)["code"] != 404;
        let unconditional_update = put(&unversioned)["kind"] != "Status";
        let deleted = self.send("DELETE", &url(resource, stored), "", "");
        let returns_deleted_object = deleted["kind"] != "Status";
        [create_on_update, unconditional_update, returns_deleted_object]
    }
}

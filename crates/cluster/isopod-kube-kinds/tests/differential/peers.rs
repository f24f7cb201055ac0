//! Records the answers of a real kube-apiserver.
//!
//! Start an empty one with `--allow-privileged --service-cluster-ip-range 10.43.0.0/16
//! --disable-admission-plugins` and these names: ServiceAccount, Priority, DefaultTolerationSeconds,
//! StorageObjectInUseProtection, TaintNodesByCondition, LimitRanger, ResourceQuota, RuntimeClass,
//! DefaultStorageClass, DefaultIngressClass, PersistentVolumeClaimResize. Then, with `kubectl` on
//! the path and the `KUBECONFIG` of a user `admin`:
//! `UPDATE_EXPECT=1 cargo test -p isopod-kube-kinds peers`.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use isopod_kube_kinds::Resource;
use serde_json::Value;

use crate::script::{self, Request, Server, Written};

#[test]
fn record_answers() {
    if ["UPDATE_EXPECT", "KUBECONFIG"].iter().any(|name| std::env::var_os(name).is_none()) {
        isopod_testkit::skip(
            "record_answers",
            "recording needs UPDATE_EXPECT and the KUBECONFIG of an empty server",
        );
        return;
    }
    let folder = isopod_testkit::temp_dir("kinds").expect("a folder");
    let proxy = Proxy::start(folder.path().join("socket"));
    for suite in crate::SUITES {
        let answers = script::run(&crate::read(&format!("cases/{suite}.txt")), &proxy);
        let entries: Vec<String> =
            answers.iter().map(|(id, text)| format!("{id}\n{text}\n")).collect();
        std::fs::write(crate::path(&format!("answers/{suite}.txt")), entries.join("\n"))
            .expect("written");
    }
}

/// A `kubectl proxy`, which handles TLS and credentials.
struct Proxy {
    child: Child,
    socket: PathBuf,
}

impl Proxy {
    fn start(socket: PathBuf) -> Self {
        let mut command = Command::new("kubectl");
        command.args(["proxy", "--unix-socket"]).arg(&socket).stdout(Stdio::piped());
        let mut proxy = Self { child: command.spawn().expect("kubectl runs"), socket };
        let output = proxy.child.stdout.as_mut().expect("piped");
        BufReader::new(output).read_line(&mut String::new()).expect("the proxy starts");
        proxy
    }

    fn send(&self, method: &str, path: &str, accept: &str, body: &str) -> Value {
        let mut stream = UnixStream::connect(&self.socket).expect("the proxy listens");
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: localhost\r\nAccept: application/json{accept}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON")
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).expect("the proxy stops");
    }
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

impl Server for Proxy {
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
        let cause =
            |cause: &Value| format!("{}: {}", text(&cause["field"]), text(&cause["message"]));
        let column = |own: &Value| {
            ["name", "type", "format", "priority"].map(|key| text(&own[key])).join(":")
        };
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

    fn flags(&self, resource: &Resource, request: &Value, stored: &Value) -> [bool; 3] {
        let put = |object: &Value| {
            self.send("PUT", &(url(resource, object) + "?dryRun=All"), "", &object.to_string())
        };
        let mut unversioned = stored.clone();
        unversioned["metadata"]["resourceVersion"] = Value::Null;
        [
            put(request)["code"] != 404,
            put(&unversioned)["kind"] != "Status",
            self.send("DELETE", &url(resource, stored), "", "")["kind"] != "Status",
        ]
    }
}

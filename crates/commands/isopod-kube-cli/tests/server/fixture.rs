//! A server on a free loopback port, and a client for it.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_http::blocking::{Client, Response};
use isopod_http::{Options, Request};
use isopod_testkit::{Limited, ProcessGuard, TempDir, isopod, temp_dir};
use serde_json::{Value, json};

pub(crate) const NAMESPACE: &str = "/api/v1/namespaces/default";
pub(crate) const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
pub(crate) const MERGE: &str = "application/merge-patch+json";

pub(crate) struct Cluster {
    process: Option<ProcessGuard>,
    pub(crate) directory: TempDir,
    pub(crate) url: String,
}

impl Cluster {
    pub(crate) fn start(flags: &[&str]) -> Result<Self> {
        let mut cluster =
            Self { process: None, directory: temp_dir("server")?, url: String::new() };
        std::fs::write(
            cluster.path("config.yaml"),
            "bind-address: 127.0.0.1\nhttps-listen-port: 0\ndisable-agent: true\ndisable-scheduler: true\ndisable-controller-manager: true\n",
        )?;
        cluster.restart(flags)?;
        Ok(cluster)
    }

    pub(crate) fn kill(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.child().kill()?;
            process.child().wait()?;
        }
        Ok(())
    }

    pub(crate) fn signal(&self, signal: rustix::process::Signal) -> Result<()> {
        Ok(self.process.iter().try_for_each(|process| process.signal(signal))?)
    }

    /// Kills the server if it runs, and starts it on the same data and another port.
    pub(crate) fn restart(&mut self, flags: &[&str]) -> Result<()> {
        self.kill()?;
        let kubeconfig = self.path("kubeconfig");
        std::fs::remove_file(&kubeconfig).ok();
        let mut process = ProcessGuard::spawn(
            self.server_command().args(flags).stderr(std::fs::File::create(self.path("log"))?),
        )?;
        let has_ended =
            |process: &mut ProcessGuard| !matches!(process.child().try_wait(), Ok(None));
        Limited::seconds(120)
            .until("the kubeconfig", || kubeconfig.exists() || has_ended(&mut process))?;
        ensure!(
            kubeconfig.exists(),
            "the server ended: {}",
            std::fs::read_to_string(self.path("log"))?
        );
        let config: Value = isopod_yaml::from_str(&std::fs::read_to_string(kubeconfig)?)?;
        self.url = config["clusters"][0]["cluster"]["server"].as_str().context("no server")?.into();
        self.process = Some(process);
        Ok(())
    }

    pub(crate) fn server_command(&self) -> Command {
        let mut command = Command::new(isopod());
        command
            .args(["server", "--config"])
            .arg(self.path("config.yaml"))
            .arg("--data-dir")
            .arg(self.directory.path());
        command
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn client(&self, identity: Option<(PathBuf, PathBuf)>) -> Result<Api> {
        let options = Options {
            authority_files: vec![self.path("server/pki/ca.crt")],
            client_certificate: identity,
            ..Options::default()
        };
        Ok(Api { client: Client::new(&options)?, url: self.url.clone() })
    }

    pub(crate) fn admin_identity(&self) -> (PathBuf, PathBuf) {
        (self.path("server/pki/admin.crt"), self.path("server/pki/admin.key"))
    }

    pub(crate) fn admin(&self) -> Result<Api> {
        self.client(Some(self.admin_identity()))
    }

    /// Returns a command that talks to this cluster and keeps its caches in the test's directory.
    pub(crate) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command.env("KUBECONFIG", self.path("kubeconfig")).env("HOME", self.directory.path());
        command.current_dir(self.directory.path()).stdin(Stdio::null());
        command
    }

    /// Runs a client with space-separated arguments. Returns its output, or fails with its errors.
    pub(crate) fn run(
        &self,
        program: impl AsRef<std::ffi::OsStr>,
        arguments: &str,
    ) -> Result<String> {
        let output =
            Limited::seconds(240).output(self.command(program).args(arguments.split(' ')))?;
        ensure!(
            output.status.success(),
            "{arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }
}

pub(crate) struct Api {
    client: Client,
    url: String,
}

impl Api {
    /// Sends a request line such as `GET /api`, with headers and a body.
    pub(crate) fn raw(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: impl Into<bytes::Bytes>,
    ) -> Result<Response> {
        let (method, path) = line.split_once(' ').context("no method")?;
        let mut request = Request::new(method.parse()?, &format!("{}{path}", self.url))?.body(body);
        for (name, value) in headers {
            request = request.header(name, value)?;
        }
        Ok(self.client.send(request)?)
    }

    /// Sends a body of a media type. Returns the status code and the answer.
    pub(crate) fn send(
        &self,
        line: &str,
        media_type: &str,
        body: impl ToString,
    ) -> Result<(u16, Value)> {
        let response = self.raw(line, &[("content-type", media_type)], body.to_string())?;
        Ok((
            response.status().as_u16(),
            serde_json::from_slice(&response.bytes(usize::MAX)?).unwrap_or_default(),
        ))
    }

    /// Sends JSON, or a merge patch, and fails unless the request succeeds.
    pub(crate) fn ok(&self, line: &str, body: Value) -> Result<Value> {
        let media_type = if line.starts_with("PATCH") { MERGE } else { "application/json" };
        let (code, answer) = self.send(
            line,
            media_type,
            if body.is_null() { String::new() } else { body.to_string() },
        )?;
        ensure!(code < 300, "{line}: {code} {}", answer["message"]);
        Ok(answer)
    }

    pub(crate) fn get(&self, path: &str) -> Result<Value> {
        self.ok(&format!("GET {path}"), Value::Null)
    }

    pub(crate) fn code(&self, line: &str) -> Result<u16> {
        Ok(self.send(line, "application/json", "")?.0)
    }

    pub(crate) fn create_config_map(&self, name: &str, labels: Value) -> Result<Value> {
        self.ok(
            &format!("POST {CONFIG_MAPS}"),
            json!({"metadata": {"name": name, "labels": labels}, "data": {"a": "1"}}),
        )
    }

    /// Opens a watch. `path` ends with its query.
    pub(crate) fn watch(&self, path: &str) -> Result<impl Iterator<Item = Value> + use<>> {
        let lines = BufReader::new(
            self.raw(&format!("GET {path}&watch=true"), &[], "")?.error_for_status()?,
        )
        .lines();
        Ok(lines.map_while(|line| serde_json::from_str(&line.ok()?).ok()))
    }
}

pub(crate) fn metadata<'a>(object: &'a Value, name: &str) -> &'a str {
    object["metadata"][name].as_str().unwrap_or_default()
}

pub(crate) fn names(list: &Value) -> Vec<&str> {
    list["items"].as_array().into_iter().flatten().map(|item| metadata(item, "name")).collect()
}

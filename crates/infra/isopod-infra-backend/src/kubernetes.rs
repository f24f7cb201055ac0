//! The `kubernetes` backend: the state is a Secret and its lock is a Lease.

use std::io::{Read, Write};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_aws::http::{Answer, Http, Tls};
use serde_json::{Value as Json, json};

use crate::settings::Settings;
use crate::{BackendError, LockInfo, MAX_STATE_BYTES, Storage};

const LOCK_ANNOTATION: &str = "app.terraform.io/lock-info";
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

struct Kubernetes {
    http: Http,
    headers: Vec<(String, String)>,
    secrets: String,
    leases: String,
    suffix: String,
    labels: Json,
}

#[derive(Default)]
struct Access {
    host: Option<String>,
    token: Option<String>,
    authority: Option<String>,
    certificate: Option<String>,
    key: Option<String>,
    insecure: bool,
    server_name: Option<String>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let (suffix, namespace) = (
        settings.required("secret_suffix", &[])?,
        settings.text("namespace", &["KUBE_NAMESPACE"]).unwrap_or("default".into()),
    );
    let (paths, context) =
        (settings.take("config_paths"), settings.text("config_context", &["KUBE_CTX"]));
    let path = settings
        .text("config_path", &["KUBE_CONFIG_PATH"])
        .or_else(|| paths.children().find_map(|path| path.as_str().map(str::to_owned)));
    let base = match path {
        _ if settings.flag("in_cluster_config", &["KUBE_IN_CLUSTER_CONFIG"]) => in_cluster()?,
        Some(path) => kubeconfig(
            Path::new(&path.replacen('~', &std::env::var("HOME").unwrap_or_default(), 1)),
            context.as_deref(),
        )?,
        None => Access::default(),
    };
    let certificate = settings.text("client_certificate", &["KUBE_CLIENT_CERT_DATA"]);
    let key = settings.text("client_key", &["KUBE_CLIENT_KEY_DATA"]);
    let authority = settings.text("cluster_ca_certificate", &["KUBE_CLUSTER_CA_CERT_DATA"]);
    let tls = Tls {
        authority: authority.or(base.authority),
        identity: crate::tls::identity(
            ("client_certificate", certificate.or(base.certificate)),
            ("client_key", key.or(base.key)),
        )?,
        insecure: settings.flag("insecure", &["KUBE_INSECURE"]) || base.insecure,
        server_name: base.server_name,
    };
    let http = Http::with_tls(isopod_http::Options::from_environment(), tls)?;
    let mut headers = vec![("content-type".into(), "application/json".into())];
    headers.extend(
        settings
            .text("token", &["KUBE_TOKEN"])
            .or(base.token)
            .map(|token| ("authorization".into(), format!("Bearer {}", token.trim()))),
    );
    let host = settings.text("host", &["KUBE_HOST"]).or(base.host).ok_or(
        BackendError::InvalidSetting("one of host, config_path and in_cluster_config is required"),
    )?;
    let host = format!(
        "{}{}",
        if host.contains("://") { "" } else { "https://" },
        host.trim_end_matches('/')
    );
    let labels =
        serde_json::from_str(&isopod_infra_values::json::encode(&settings.take("labels")))?;
    settings.take("load_config_file");
    // The record of a backend has an empty list where there is no such block.
    if settings.take("exec").children().next().is_some() {
        return Err(BackendError::UnsupportedArgument("exec".into()));
    }
    settings.done();
    let (secrets, leases) = (
        format!("{host}/api/v1/namespaces/{namespace}/secrets"),
        format!("{host}/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"),
    );
    Ok(Box::new(Kubernetes { http, headers, secrets, leases, suffix, labels }))
}

fn in_cluster() -> Result<Access, BackendError> {
    let read = |name| std::fs::read_to_string(Path::new(SERVICE_ACCOUNT).join(name));
    let host = format!(
        "{}:{}",
        std::env::var("KUBERNETES_SERVICE_HOST")?,
        std::env::var("KUBERNETES_SERVICE_PORT")?
    );
    Ok(Access {
        host: Some(host),
        token: Some(read("token")?),
        authority: Some(read("ca.crt")?),
        ..Access::default()
    })
}

/// Reads a kubeconfig with the reader that every other part of isopod uses.
fn kubeconfig(path: &Path, context: Option<&str>) -> Result<Access, BackendError> {
    let config = isopod_kube_client::Config::load(Some(path), context)?;
    let read_token = |file: &Path| {
        std::fs::read_to_string(file).map_err(|error| BackendError::file(file, error))
    };
    let file_token = config.token_file.as_deref().map(read_token).transpose()?;
    let (certificate, key) = config.identity.unzip();

    Ok(Access {
        host: Some(config.server),
        token: file_token.or(config.token),
        insecure: config.is_insecure,
        server_name: config.tls_server_name,
        authority: config.ca.map(String::from_utf8).transpose()?,
        certificate: certificate.map(String::from_utf8).transpose()?,
        key: key.map(String::from_utf8).transpose()?,
    })
}

impl Kubernetes {
    fn name(&self, workspace: &str) -> String {
        format!("tfstate-{workspace}-{}", self.suffix)
    }

    fn fetch(&self, collection: &str, name: &str) -> Result<Option<Json>, BackendError> {
        Ok(self
            .http
            .send("GET", &format!("{collection}/{name}"), &self.headers, &[])?
            .optional()?
            .map(|body| serde_json::from_slice(&body))
            .transpose()?)
    }

    /// Creates an object, or updates one that was fetched, unless it has changed since.
    fn store(
        &self,
        collection: &str,
        name: &str,
        workspace: &str,
        mut object: Json,
    ) -> Result<Answer, BackendError> {
        let exists = !object["metadata"]["resourceVersion"].is_null();
        if !exists {
            let mut labels = self.labels.clone();
            for (key, value) in [
                ("tfstate", "true"),
                ("tfstateSecretSuffix", &self.suffix),
                ("tfstateWorkspace", workspace),
                ("app.kubernetes.io/managed-by", "terraform"),
            ] {
                labels[key] = value.into();
            }
            (object["metadata"]["name"], object["metadata"]["labels"]) = (name.into(), labels);
        }
        let (method, url) = if exists {
            ("PUT", format!("{collection}/{name}"))
        } else {
            ("POST", collection.to_owned())
        };
        Ok(self.http.send(method, &url, &self.headers, object.to_string().as_bytes())?)
    }
}

fn holder(lease: &Json) -> Option<LockInfo> {
    let id = lease["spec"]["holderIdentity"].as_str()?.into();
    Some(LockInfo {
        id,
        ..LockInfo::parse(
            lease["metadata"]["annotations"][LOCK_ANNOTATION]
                .as_str()
                .unwrap_or_default()
                .as_bytes(),
        )
    })
}

impl Storage for Kubernetes {
    fn location(&self, workspace: &str) -> Option<String> {
        Some(format!("kubernetes {}/{}", self.secrets, self.name(workspace)))
    }

    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        let secret = self.fetch(&self.secrets, &self.name(workspace))?.unwrap_or_default();
        let Some(data) = secret["data"]["tfstate"].as_str() else { return Ok(None) };
        let mut bytes = Vec::new();
        flate2::read::GzDecoder::new(&BASE64.decode(data)?[..])
            .take(MAX_STATE_BYTES as u64)
            .read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(bytes)?;
        let mut secret = self.fetch(&self.secrets, &self.name(workspace))?.unwrap_or_else(|| json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"annotations": {"encoding": "gzip"}}}));
        secret["data"]["tfstate"] = BASE64.encode(encoder.finish()?).into();
        let answer = self.store(&self.secrets, &self.name(workspace), workspace, secret)?;
        // A request that is repeated after a lost answer conflicts with its own first attempt.
        if answer.status != 409 || self.get(workspace)?.as_deref() != Some(bytes) {
            answer.success()?;
        }
        Ok(())
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        let urls = [
            format!("{}/{}", self.secrets, self.name(workspace)),
            format!("{}/lock-{}", self.leases, self.name(workspace)),
        ];
        for url in &urls {
            self.http.send("DELETE", url, &self.headers, &[])?.optional()?;
        }
        Ok(())
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        let url = format!(
            "{}?labelSelector=tfstate%3Dtrue%2CtfstateSecretSuffix%3D{}",
            self.secrets, self.suffix
        );
        let list: Json =
            serde_json::from_slice(&self.http.send("GET", &url, &self.headers, &[])?.success()?)?;
        Ok(list["items"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|secret| {
                secret["metadata"]["labels"]["tfstateWorkspace"].as_str().map(Into::into)
            })
            .collect())
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        let name = format!("lock-{}", self.name(workspace));
        let mut lease = self
            .fetch(&self.leases, &name)?
            .unwrap_or_else(|| json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}));
        if let Some(holder) = holder(&lease) {
            return Ok(holder.unless_same(info));
        }
        (lease["spec"]["holderIdentity"], lease["metadata"]["annotations"][LOCK_ANNOTATION]) =
            (json!(info.id), info.to_json().into());
        let answer = self.store(&self.leases, &name, workspace, lease)?;
        if answer.status == 409 {
            let winner = self.fetch(&self.leases, &name)?.as_ref().and_then(holder);
            Ok(winner.unwrap_or_default().unless_same(info))
        } else {
            answer.success()?;
            Ok(None)
        }
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        let name = format!("lock-{}", self.name(workspace));
        let Some(mut lease) = self.fetch(&self.leases, &name)? else { return Ok(()) };
        info.check_holder(&holder(&lease).ok_or(BackendError::Lock("the state is not locked"))?)?;
        lease["spec"]["holderIdentity"] = Json::Null;
        lease["metadata"]["annotations"]
            .as_object_mut()
            .and_then(|annotations| annotations.remove(LOCK_ANNOTATION));
        let answer = self.store(&self.leases, &name, workspace, lease)?;
        // A request that is repeated after a lost answer conflicts with its own first attempt.
        if answer.status == 409 {
            let current = self.fetch(&self.leases, &name)?.as_ref().and_then(holder);
            if current.is_none_or(|holder| holder.id != info.id) {
                return Ok(());
            }
        }
        answer.success()?;
        Ok(())
    }
}

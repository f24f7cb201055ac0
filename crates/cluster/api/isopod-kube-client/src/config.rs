//! Kubeconfig files, merged as kubectl merges them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::Object;

/// The name of the extension of a kubeconfig's cluster that lists its servers, under `urls`.
/// The cluster's `server` is tried first, unless it is in that list and `ordered` is true.
pub const SERVERS_EXTENSION: &str = "isopod.io/servers";

const ROOT_DATA_DIRECTORY: &str = "/var/lib/isopod/cluster";
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// A kubeconfig that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the kubeconfig {place}: {cause}")]
pub struct ConfigError {
    pub(crate) place: String,
    pub(crate) cause: String,
}

/// The settings of one context. Certificates and keys are in PEM.
#[derive(Clone, Default)]
pub struct Config {
    /// The server's URL.
    pub server: String,
    /// The context's namespace.
    pub namespace: String,
    /// The CAs to trust in place of the system's.
    pub ca: Option<Vec<u8>>,
    /// Whether any server certificate is accepted.
    pub is_insecure: bool,
    /// The name to verify in place of the URL's host.
    pub tls_server_name: Option<String>,
    /// The client's certificate chain and key.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
    /// A bearer token.
    pub token: Option<String>,
    /// A file with a bearer token, which is read for each request because it rotates.
    pub token_file: Option<PathBuf>,
    /// The kubeconfig, if isopod maintains it. A client fails over between the servers that it
    /// lists and takes its renewed certificate, unless `server` or `identity` were changed.
    pub source: Option<Source>,
}

/// A kubeconfig with the extension [`SERVERS_EXTENSION`], as it was when it was read.
#[derive(Clone)]
pub struct Source {
    pub(crate) paths: Vec<PathBuf>,
    pub(crate) context: String,
    pub(crate) server: String,
    pub(crate) identity: Option<(Vec<u8>, Vec<u8>)>,
    /// The URLs of all servers, the preferred one first.
    pub(crate) urls: Vec<String>,
}

/// Returns the directory of `isopod server`'s state, which holds its `kubeconfig`.
pub fn default_data_directory() -> PathBuf {
    let own = isopod_base::user_places::data_directory()
        .filter(|_| !rustix::process::geteuid().is_root());
    own.map_or_else(|| ROOT_DATA_DIRECTORY.into(), |own| own.join("isopod/cluster"))
}

/// Returns the local server's kubeconfig, or advice if this user has no server.
fn local_kubeconfig() -> Result<PathBuf, ConfigError> {
    let path = default_data_directory().join("kubeconfig");
    if path.exists() {
        return Ok(path);
    }
    let advice =
        if !path.starts_with(ROOT_DATA_DIRECTORY) && Path::new(ROOT_DATA_DIRECTORY).exists() {
            "this machine's cluster belongs to root: use sudo"
        } else {
            "start a cluster with `sudo isopod server`"
        };
    let cause = format!("it does not exist; {advice}, or set KUBECONFIG");
    Err(ConfigError { place: path.display().to_string(), cause })
}

impl Config {
    /// Reads the first that exists of: the named file, the files in `$KUBECONFIG`,
    /// `~/.kube/config`, the pod's service account, and the local server's kubeconfig.
    pub fn load(path: Option<&Path>, context: Option<&str>) -> Result<Self, ConfigError> {
        let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let mut paths: Vec<PathBuf> = match path {
            Some(path) => vec![path.to_owned()],
            None => std::env::split_paths(&listed).filter(|path| path != Path::new("")).collect(),
        };
        if paths.iter().any(|path| path.exists()) {
            paths.retain(|path| path.exists());
        }
        if paths.is_empty() {
            let home = std::env::home_dir().map(|home| home.join(".kube/config"));
            match (home.filter(|path| path.exists()), Self::in_cluster()) {
                (None, Some(config)) => return Ok(config),
                (home, _) => paths.push(home.map_or_else(local_kubeconfig, Ok)?),
            }
        }
        let place = paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>();
        read(&paths, context).map_err(|cause| ConfigError { place: place.join(":"), cause })
    }

    fn in_cluster() -> Option<Self> {
        let variable = |name| std::env::var(format!("KUBERNETES_SERVICE_{name}")).ok();
        let address = std::net::SocketAddr::new(
            variable("HOST")?.parse().ok()?,
            variable("PORT")?.parse().ok()?,
        );
        let directory = Path::new(SERVICE_ACCOUNT);
        Some(Self {
            server: format!("https://{address}"),
            namespace: std::fs::read_to_string(directory.join("namespace")).ok()?,
            ca: Some(std::fs::read(directory.join("ca.crt")).ok()?),
            token_file: Some(directory.join("token")),
            ..Self::default()
        })
    }
}

/// A named entry of a kubeconfig, and the directory that its relative paths start from.
struct Entry<'a>(&'a Value, &'a Path);

impl Entry<'_> {
    fn text(&self, name: &str) -> Option<String> {
        self.0[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned)
    }

    fn content(&self, name: &str) -> Result<Option<Vec<u8>>, String> {
        let content = match (self.text(&format!("{name}-data")), self.text(name)) {
            (Some(data), _) => {
                STANDARD.decode(data.trim()).map_err(|e| format!("{name}-data: {e}"))
            }
            (_, Some(file)) => {
                std::fs::read(self.1.join(&file)).map_err(|e| format!("{file}: {e}"))
            }
            _ => return Ok(None),
        };
        content.map(Some)
    }
}

pub(crate) fn read(paths: &[PathBuf], context: Option<&str>) -> Result<Config, String> {
    let parse = |path: &PathBuf| -> Result<Value, Box<dyn std::error::Error>> {
        let text = std::fs::read_to_string(path)?;
        Ok(isopod_yaml::parse_one(&text, &isopod_yaml::Options::kubernetes())?.to_json()?)
    };
    let files: Vec<Value> =
        paths.iter().map(parse).collect::<Result<_, _>>().map_err(|error| error.to_string())?;
    let find = |kind: &str, name: &str| {
        let found = files.iter().zip(paths).find_map(|(file, path)| {
            let entry =
                file[format!("{kind}s")].items().iter().find(|entry| entry["name"] == name)?;
            Some(Entry(&entry[kind], path.parent().unwrap_or(Path::new(""))))
        });
        found.ok_or_else(|| format!("it has no {kind} named {name:?}"))
    };
    let current =
        files.iter().map(|file| file["current-context"].text()).find(|name| !name.is_empty());
    let context_name = context.or(current).ok_or("it has no current-context")?;
    let context = find("context", context_name)?;
    let cluster = find("cluster", context.0["cluster"].text())?;
    let user = match context.text("user") {
        Some(name) => find("user", &name)?,
        None => Entry(&Value::Null, Path::new("")),
    };
    let unsupported =
        [(&cluster, "proxy-url"), (&user, "auth-provider"), (&user, "as"), (&user, "username")];
    if let Some((_, name)) = unsupported.iter().find(|(entry, name)| !entry.0[name].is_null()) {
        return Err(format!("{name} is not supported; use kubectl for this cluster"));
    }
    let server = cluster.text("server").ok_or("its cluster has no server")?;
    let mut config = Config {
        server: server.trim_end_matches('/').to_owned(),
        namespace: context.text("namespace").unwrap_or_else(|| "default".into()),
        ca: cluster.content("certificate-authority")?,
        is_insecure: cluster.0["insecure-skip-tls-verify"] == true,
        tls_server_name: cluster.text("tls-server-name"),
        identity: user.content("client-certificate")?.zip(user.content("client-key")?),
        token: user.text("token"),
        token_file: user.text("tokenFile").map(|file| user.1.join(file)),
        source: None,
    };
    let extensions = cluster.0["extensions"].items();
    if let Some(listed) = extensions.iter().find(|entry| entry["name"] == SERVERS_EXTENSION) {
        let is_ordered = listed["extension"]["ordered"] == true;
        let urls = listed["extension"]["urls"].items().iter();
        let urls = urls.filter(|url| is_ordered || **url != config.server);
        config.source = Some(Source {
            paths: paths.to_vec(),
            context: context_name.to_owned(),
            server: config.server.clone(),
            identity: config.identity.clone(),
            urls: urls.map(|url| url.text().to_owned()).collect(),
        });
    }
    if user.0["exec"].is_object() {
        let status = Entry(&run_plugin(&user.0["exec"], user.1)?, user.1);
        let pem = |name| status.text(name).map(String::into_bytes);
        config.token = status.text("token");
        config.identity = pem("clientCertificateData").zip(pem("clientKeyData"));
    }
    Ok(config)
}

/// Runs a credential plugin once, and returns the status of its ExecCredential.
fn run_plugin(exec: &Value, directory: &Path) -> Result<Value, String> {
    let name = exec["command"].text();
    let program = if name.contains('/') { directory.join(name) } else { name.into() };
    let request = json!({"apiVersion": exec["apiVersion"], "kind": "ExecCredential", "spec": {"interactive": false}});
    let output = Command::new(program)
        .args(exec["args"].items().iter().map(Object::text))
        .envs(exec["env"].items().iter().map(|pair| (pair["name"].text(), pair["value"].text())))
        .env("KUBERNETES_EXEC_INFO", request.to_string())
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| format!("cannot run the credential plugin {name}: {error}"))?;
    let credential = serde_json::from_slice::<Value>(&output.stdout).ok();
    (credential.filter(|credential| output.status.success() && credential["status"].is_object()))
        .map(|mut credential| credential["status"].take())
        .ok_or_else(|| {
            format!("the credential plugin {name} gave no credential ({})", output.status)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_file_wins_and_paths_are_relative_to_their_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            std::fs::write(&path, text).expect("a file");
            path
        };
        write("ca.crt", "PEM");
        let first = write(
            "a",
            "contexts: [{name: x, context: {cluster: c, user: u}}]\nusers: [{name: u, user: {token: one}}]",
        );
        let second = write(
            "b",
            "current-context: x\nusers: [{name: u, user: {token: two}}]\n\
            clusters: [{name: c, cluster: {server: 'https://h/', certificate-authority: ca.crt}}]",
        );
        let paths = [first, second];
        let config = read(&paths, None).expect("a config");
        assert_eq!((&*config.server, config.token.as_deref()), ("https://h", Some("one")));
        assert_eq!(config.ca.as_deref(), Some(&b"PEM"[..]));
        assert_eq!(read(&paths, Some("y")).err().as_deref(), Some("it has no context named \"y\""));
    }
}

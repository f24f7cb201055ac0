//! The settings of a client, and the places that they are looked for.

use std::path::{Path, PathBuf};

use crate::kubeconfig::{self, Overrides, Problem};

/// The name of the extension of a kubeconfig's cluster that lists its servers, under `urls`.
/// The cluster's `server` is tried first, unless it is in that list and `ordered` is true.
/// `id` names the cluster across rotations of its CA. It defaults to the SHA-256 of the CA.
pub const SERVERS_EXTENSION: &str = "isopod.io/servers";

const ROOT_DATA_DIRECTORY: &str = "/var/lib/isopod/cluster";
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// A kubeconfig that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the kubeconfig {place}: {cause}")]
pub struct ConfigError {
    place: String,
    /// Kept as text, which leaves the error `UnwindSafe` and its message whole.
    cause: String,
}

impl ConfigError {
    pub(crate) fn new(place: impl ToString, cause: &(dyn std::error::Error + 'static)) -> Self {
        Self { place: place.to_string(), cause: isopod_base::chain(cause).to_string() }
    }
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
    /// lists and takes its renewed certificate and CAs, unless `server`, `identity` or `ca` were changed.
    pub source: Option<Source>,
}

/// A kubeconfig with the extension [`SERVERS_EXTENSION`], as it was when it was read.
#[derive(Clone)]
pub struct Source {
    pub(crate) paths: Vec<PathBuf>,
    pub(crate) context: String,
    pub(crate) server: String,
    pub(crate) cluster_id: String,
    pub(crate) ca: Option<Vec<u8>>,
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
    Err(ConfigError::new(path.display(), &Problem::Missing { advice }))
}

/// Returns `~/.kube/config`. As in kubectl only `$HOME` counts, so the C library looks up no user.
pub fn home_kubeconfig() -> Option<PathBuf> {
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty())?;
    Some(Path::new(&home).join(".kube/config"))
}

impl Config {
    /// Reads the first that exists of: the named file, the files in `$KUBECONFIG`,
    /// `~/.kube/config`, the pod's service account, and the local server's kubeconfig.
    pub fn load(path: Option<&Path>, context: Option<&str>) -> Result<Self, ConfigError> {
        Self::load_with(path, &Overrides { context, ..Overrides::default() })
    }

    /// Like [`load`](Self::load), but can replace the context's cluster and user.
    pub fn load_with(path: Option<&Path>, overrides: &Overrides<'_>) -> Result<Self, ConfigError> {
        let mut paths = kubeconfig::named_paths(path);
        if paths.iter().any(|path| path.exists()) {
            paths.retain(|path| path.exists());
        }
        if paths.is_empty() {
            let home = home_kubeconfig();
            match (home.filter(|path| path.exists()), Self::in_cluster()) {
                (None, Some(config)) if !overrides.changes_context() => return Ok(config),
                (home, _) => paths.push(home.map_or_else(local_kubeconfig, Ok)?),
            }
        }

        let place = paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>();
        kubeconfig::read(&paths, overrides)
            .map_err(|cause| ConfigError::new(place.join(":"), &cause))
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

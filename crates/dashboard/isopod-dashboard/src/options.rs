//! The flags of `isopod dashboard`.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_command::{Flag, Parsed, text, typed};
use isopod_kube_client::{default_data_directory, home_kubeconfig};

pub(crate) const FLAGS: &[Flag] = &[
    typed("port", 'p', "uint16", "Port on 127.0.0.1 (default: a free one)"),
    text("host", 'H', "Engine socket (default: $ISOPOD_HOST, $DOCKER_HOST, or the local engine's)"),
    text("kubeconfig", ' ', "Kubeconfig (default: $KUBECONFIG, or the local server's)")
        .named("FILE"),
    text("context", ' ', "Context of the kubeconfig to use"),
    text("endpoints", ' ', "Store endpoints (default: $ETCDCTL_ENDPOINTS, or 127.0.0.1:2379)"),
    text("plan", ' ', "Saved infra plan to draw, in its configuration's directory").named("FILE"),
    text("assets", ' ', "Serve the page from this directory instead of the binary").named("DIR"),
    text(
        "applications",
        ' ',
        "Keep deployed applications here (default: applications/ in the data root)",
    )
    .named("DIR"),
];

/// The validated flags.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub(crate) port: u16,
    pub(crate) socket: PathBuf,
    pub(crate) kubeconfig: Option<PathBuf>,
    pub(crate) context: Option<String>,
    pub(crate) endpoints: Option<String>,
    /// An absolute path. The file may appear later.
    pub(crate) plan: Option<PathBuf>,
    pub(crate) assets: Option<PathBuf>,
    /// The directory of the applications that the page has deployed.
    pub(crate) applications: PathBuf,
}

impl Options {
    pub(crate) fn from_flags(flags: &Parsed) -> Result<Self> {
        let path = |name: &str| {
            let absolute = flags.get(name).map(std::path::absolute).transpose();
            absolute.with_context(|| format!("invalid --{name}"))
        };
        let kubeconfig = path("kubeconfig")?;
        if let Some(file) = &kubeconfig {
            file.metadata().with_context(|| format!("cannot read {}", file.display()))?;
        }
        Ok(Self {
            port: flags.int("port").unwrap_or(0).try_into().context("invalid --port")?,
            socket: engine_socket(flags)?,
            kubeconfig,
            context: flags.get("context").map(str::to_owned),
            endpoints: flags.get("endpoints").map(str::to_owned),
            plan: path("plan")?,
            assets: path("assets")?,
            applications: path("applications")?.unwrap_or_else(default_applications),
        })
    }

    /// Returns the kubeconfig that the page and its commands must be given. The local server's takes the
    /// place of `~/.kube/config`, whose current context may be a production cluster.
    pub(crate) fn kubeconfig_path(&self) -> Option<PathBuf> {
        let would_read_home = std::env::var_os("KUBECONFIG").is_none_or(|list| list.is_empty())
            && home_kubeconfig().is_some_and(|path| path.exists());
        let local = || would_read_home.then(|| default_data_directory().join("kubeconfig"));
        self.kubeconfig.clone().or_else(local)
    }
}

fn default_applications() -> PathBuf {
    let own = isopod_base::user_places::data_directory()
        .filter(|_| !rustix::process::geteuid().is_root());
    let named =
        std::env::var_os("ISOPOD_DATA_ROOT").and_then(|path| std::path::absolute(path).ok());
    named
        .unwrap_or_else(|| own.unwrap_or_else(|| "/var/lib".into()).join("isopod"))
        .join("applications")
}

fn engine_socket(flags: &Parsed) -> Result<PathBuf> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let host = (flags.get("host").map(str::to_owned))
        .or_else(|| variable("ISOPOD_HOST"))
        .or_else(|| variable("DOCKER_HOST"));
    let endpoint = match host {
        Some(host) => Endpoint::parse(&host, PLAIN_PORT)?,
        None => Endpoint::default_socket(),
    };
    match endpoint {
        Endpoint::Unix(path) => Ok(path),
        remote => bail!(
            "the dashboard needs a unix socket, not {remote}: pass --host unix:///PATH, or run it \
             on the engine's machine and forward its port with ssh -L"
        ),
    }
}

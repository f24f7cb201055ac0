//! Reads the kubelets' summaries when a client asks, so that an idle cluster does no work.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http::Method;
use isopod_base::lock;
use isopod_kube_client::{Client, Config, ConfigError};
use isopod_kube_network::{Node, NodeView};
use isopod_kube_types::Meta;
use serde_json::Value;
use tokio::time::error::Elapsed;

use super::usage::{Report, Sample};

/// How long a report is served before the node is read again.
const FRESH: Duration = Duration::from_secs(5);
/// The longest window of a CPU rate. With only an older sample, two new ones are taken.
const WINDOW_MAX: Duration = Duration::from_secs(50);
const WINDOW_MIN: Duration = Duration::from_secs(1);
const KUBELET_PORT: u16 = 10_250;
const TIMEOUT: Duration = Duration::from_secs(10);

type Result<T> = std::result::Result<T, ScrapeError>;

/// The reason why a node has no metrics.
#[derive(Debug, thiserror::Error)]
pub(super) enum ScrapeError {
    #[error("the node has no address")]
    NoAddress,
    #[error(transparent)]
    Kubeconfig(#[from] ConfigError),
    #[error(transparent)]
    Request(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Timeout(#[from] Elapsed),
    #[error("the summary is malformed")]
    Malformed(#[from] serde_json::Error),
}

struct Scraped {
    at: Instant,
    sample: Sample,
    report: Arc<Report>,
}

type Slot = Arc<tokio::sync::Mutex<Option<Scraped>>>;

/// The last sample of each node.
pub(super) struct Scraper {
    /// The credentials for kubelets. They are read for each scrape, since they are renewed.
    kubeconfig: PathBuf,
    nodes: Mutex<HashMap<String, Slot>>,
}

impl Scraper {
    pub(super) fn new(kubeconfig: PathBuf) -> Self {
        Self { kubeconfig, nodes: Mutex::default() }
    }

    /// Returns a node's current usage. Concurrent callers share one reading.
    pub(super) async fn report(&self, node: &NodeView) -> Result<Arc<Report>> {
        let slot = Arc::clone(lock(&self.nodes).entry(node.name().to_owned()).or_default());
        let mut slot = slot.lock().await;
        if let Some(last) = slot.as_ref().filter(|last| last.at.elapsed() < FRESH) {
            return Ok(Arc::clone(&last.report));
        }

        let client = self.connect(node)?;
        let (earlier, began) = match slot.take().filter(|last| last.at.elapsed() < WINDOW_MAX) {
            Some(last) => (last.sample, last.at),
            None => {
                let first = (read(&client).await?, Instant::now());
                tokio::time::sleep(WINDOW_MIN).await;
                first
            }
        };

        let sample = read(&client).await?;
        let at = Instant::now();
        let report = Arc::new(sample.since(&earlier, (at - began).as_millis() as u64));
        *slot = Some(Scraped { at, sample, report: Arc::clone(&report) });
        Ok(report)
    }

    fn connect(&self, node: &NodeView) -> Result<Client> {
        let address = *Node::of(node).addresses.first().ok_or(ScrapeError::NoAddress)?;
        let port = node.kubelet_port();
        let server = format!("https://{}", SocketAddr::new(address, port.unwrap_or(KUBELET_PORT)));
        let Config { ca, identity, .. } = Config::load(Some(&self.kubeconfig), None)?;
        Ok(Client::new(&Config { server, ca, identity, ..Config::default() }, "metrics-server")?)
    }

    /// Forgets the nodes that no longer exist.
    pub(super) fn retain(&self, exists: impl Fn(&str) -> bool) {
        lock(&self.nodes).retain(|name, _| exists(name));
    }
}

async fn read(client: &Client) -> Result<Sample> {
    let summary = client.send(Method::GET, "/stats/summary?only_cpu_and_memory=true", &Value::Null);
    Ok(Sample::read(&tokio::time::timeout(TIMEOUT, summary).await??)?)
}

//! The client's side of the routes of upgrades.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method};
use isopod_base::Digest;
use isopod_kube_client::{Client, Error};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Machine, Report, Step, Upgrade};
use crate::routes::PREFIX;

/// Requests are repeated for this long, which covers the restart of a server.
const PATIENCE: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The records of upgrades.
#[derive(Debug, Default, Deserialize)]
pub struct Overview {
    /// The latest upgrade.
    pub upgrade: Option<Upgrade>,
    /// The revision of its record, or 0.
    pub revision: i64,
    /// The machines that have reported.
    pub machines: Vec<Machine>,
}

impl Overview {
    /// Reads the records.
    pub async fn fetch(client: &Client) -> Result<Self, Error> {
        Api(client).overview().await
    }

    /// Returns the number of machines that the latest upgrade has changed and found healthy.
    pub fn done(&self) -> usize {
        let is_latest = |step: &Step| self.upgrade.as_ref().is_some_and(|it| it.id == step.upgrade);
        let steps = self.machines.iter().filter_map(|machine| machine.step.as_ref());
        steps.filter(|step| is_latest(step) && step.is_verified && step.undo.is_some()).count()
    }
}

#[derive(Clone, Copy)]
pub(super) struct Api<'a>(pub(super) &'a Client);

impl Api<'_> {
    pub(super) async fn overview(self) -> Result<Overview, Error> {
        self.call(Method::GET, "upgrade", &Value::Null).await
    }

    pub(super) async fn set_upgrade(self, upgrade: &Upgrade, expected: i64) -> Result<i64, Error> {
        self.call(Method::PUT, &format!("upgrade/{expected}"), &json!(upgrade)).await
    }

    pub(super) async fn machine(self, name: &str) -> Result<Machine, Error> {
        self.call(Method::GET, &format!("upgrade/machines/{name}"), &Value::Null).await
    }

    /// Assigns a step, if the upgrade's record still has the expected revision.
    pub(super) async fn set_step(
        self,
        name: &str,
        step: &Step,
        expected: i64,
    ) -> Result<(), Error> {
        self.call(Method::PUT, &format!("upgrade/{expected}/machines/{name}"), &json!(step)).await
    }

    pub(super) async fn report(self, name: &str, report: &Report) -> Result<(), Error> {
        self.call(Method::POST, &format!("machine/report/{name}"), &json!(report)).await
    }

    /// Reports, and waits for a limited time for a step.
    pub(super) async fn poll(self, name: &str, report: &Report) -> Result<Option<Step>, Error> {
        self.call(Method::POST, &format!("machine/poll/{name}"), &json!(report)).await
    }

    pub(super) async fn set_chunk(
        self,
        digest: &Digest,
        index: usize,
        chunk: Bytes,
    ) -> Result<(), Error> {
        let path = format!("{PREFIX}upgrade/binaries/{digest}/{index}");
        self.0.request(Method::PUT, &path, HeaderMap::new(), chunk).await.map(drop)
    }

    /// Returns a chunk, or `None` after the last.
    pub(super) async fn chunk(
        self,
        digest: &Digest,
        index: usize,
    ) -> Result<Option<Vec<u8>>, Error> {
        let path = format!("{PREFIX}machine/binaries/{digest}/{index}");
        match self.0.request(Method::GET, &path, HeaderMap::new(), Bytes::new()).await {
            Err(error) if error.is_not_found() => Ok(None),
            response => response?.into_body().bytes().await.map(Some),
        }
    }

    pub(super) async fn delete_chunks(self) -> Result<(), Error> {
        self.call(Method::DELETE, "upgrade/binaries", &Value::Null).await
    }

    async fn call<T: DeserializeOwned>(
        self,
        method: Method,
        route: &str,
        body: &Value,
    ) -> Result<T, Error> {
        Ok(serde_json::from_value(self.0.send(method, &format!("{PREFIX}{route}"), body).await?)?)
    }
}

/// Repeats an idempotent request while servers are unavailable.
pub(super) async fn patiently<T, F>(mut request: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let deadline = Instant::now() + PATIENCE;
    loop {
        match request().await {
            Err(error) if matches!(error.code(), 0 | 500..) && Instant::now() < deadline => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

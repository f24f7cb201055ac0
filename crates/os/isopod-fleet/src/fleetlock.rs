//! The FleetLock protocol's client.

use isopod_http::blocking::Client;
use isopod_http::{Method, Request, StatusCode};
use serde_json::{Value, json};

use crate::Error;

pub(crate) const HEADER: &str = "fleet-lock-protocol";
pub(crate) const ACQUIRE: &str = "/v1/pre-reboot";
pub(crate) const RELEASE: &str = "/v1/steady-state";
pub(crate) const MAX_BODY_BYTES: usize = 16 << 10;

/// One host's view of a FleetLock server. Both requests may be repeated.
#[derive(Debug, Clone)]
pub struct FleetLock {
    url: String,
    body: String,
}

impl FleetLock {
    /// Returns a client for the host `id` in a reboot group.
    pub fn new(url: &str, group: &str, id: &str) -> Self {
        let body = json!({"client_params": {"id": id, "group": group}}).to_string();
        Self { url: url.trim_end_matches('/').into(), body }
    }

    /// Takes a reboot slot.
    pub fn acquire(&self) -> Result<(), Error> {
        self.post(ACQUIRE)
    }

    /// Frees this host's slot, if it has one.
    pub fn release(&self) -> Result<(), Error> {
        self.post(RELEASE)
    }

    fn post(&self, path: &str) -> Result<(), Error> {
        let request = Request::new(Method::POST, &format!("{}{path}", self.url))?
            .header(HEADER, "true")?
            .header("content-type", "application/json")?
            .body(self.body.clone());
        let response = Client::from_environment()?.send(request)?;
        let status = response.status();
        if status == StatusCode::OK {
            return Ok(());
        }
        let body: Value =
            serde_json::from_slice(&response.bytes(MAX_BODY_BYTES)?).unwrap_or_default();
        let reason = body["value"].as_str().unwrap_or("no reason given");
        Err(Error::Refused(format!("the FleetLock server answered {status}: {reason}")))
    }
}

//! Requests to registries and mirrors: service discovery, credentials and downloads.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;

use isopod_http::Request;
use isopod_http::blocking::{Client, Response};
use serde_json::Value as Json;
use tempfile::NamedTempFile;
use url::Url;

use crate::{CliConfig, Failure};

const MAX_DOCUMENT_BYTES: usize = 64 << 20;

pub(crate) struct Network<'a> {
    config: &'a CliConfig,
    client: OnceCell<Client>,
    services: RefCell<HashMap<String, Json>>,
}

impl<'a> Network<'a> {
    pub(crate) fn new(config: &'a CliConfig) -> Self {
        Self { config, client: OnceCell::new(), services: RefCell::default() }
    }

    /// Sends a GET. The token of the URL's host goes along only if `authenticate` is set.
    pub(crate) fn get(&self, url: &Url, authenticate: bool) -> Result<Response, Failure> {
        let client = match self.client.get() {
            Some(client) => client,
            None => {
                let client = Client::from_environment()?;
                self.client.get_or_init(|| client)
            }
        };
        let token = self.config.token(url.authority()).filter(|_| authenticate);
        let request = token.iter().try_fold(Request::get(url.as_str())?, |request, token| {
            request.header("authorization", &format!("Bearer {token}"))
        })?;
        Ok(client.send(request)?)
    }

    /// Fetches a JSON document; it is null if the server does not have it.
    pub(crate) fn json(&self, url: &Url) -> Result<Json, Failure> {
        let response = self.get(url, true)?;
        if response.status() == 404 {
            return Ok(Json::Null);
        }
        Ok(serde_json::from_slice(&response.error_for_status()?.bytes(MAX_DOCUMENT_BYTES)?)
            .map_err(|error| format!("{url} is not valid JSON: {error}"))?)
    }

    pub(crate) fn bytes(&self, url: &Url) -> Result<Vec<u8>, Failure> {
        Ok(self.get(url, false)?.error_for_status()?.bytes(MAX_DOCUMENT_BYTES)?)
    }

    pub(crate) fn download(&self, url: &Url) -> Result<NamedTempFile, Failure> {
        let (mut response, mut file) =
            (self.get(url, false)?.error_for_status()?, NamedTempFile::new()?);
        while let Some(chunk) = response.chunk()? {
            std::io::Write::write_all(&mut file, &chunk)?;
        }
        Ok(file)
    }

    /// Returns the URL of `path` within a host's service, such as `providers.v1`.
    pub(crate) fn service(&self, host: &str, name: &str, path: &str) -> Result<Url, Failure> {
        let discovery = Url::parse(&format!("https://{host}/.well-known/terraform.json"))?;
        let location = match self.config.hosts.get(host) {
            Some(services) => services.get(name).as_str().map(str::to_owned),
            None => {
                if !self.services.borrow().contains_key(host) {
                    let services = self.json(&discovery)?;
                    self.services.borrow_mut().insert(host.into(), services);
                }
                self.services.borrow()[host][name].as_str().map(str::to_owned)
            }
        };
        let location =
            location.ok_or_else(|| format!("the host {host} does not offer the service {name}"))?;
        Ok(discovery.join(&format!("{}/{path}", location.trim_end_matches('/')))?)
    }
}

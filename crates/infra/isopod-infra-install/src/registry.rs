//! Requests to registries and mirrors: service discovery, credentials, retries and downloads.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::io::Write;
use std::time::Duration;

use isopod_base::Backoff;
use isopod_http::blocking::{Client, Response};
use isopod_http::{Options, Request};
use serde_json::Value as Json;
use tempfile::NamedTempFile;
use url::Url;

use crate::credentials::netrc_login;
use crate::{CliConfig, InstallError};

const MAX_DOCUMENT_BYTES: usize = 64 << 20;
const MIN_WAIT: Duration = Duration::from_secs(1);
const MAX_WAIT: Duration = Duration::from_secs(30);

/// The credentials that a request carries.
#[derive(Clone, Copy)]
pub(crate) enum Auth<'a> {
    None,
    /// The registry token of the URL's host.
    Token,
    /// The registry token of this host.
    TokenOf(&'a str),
    /// The login in the URL, or else that of `.netrc`.
    Netrc,
}

pub(crate) struct Network<'a> {
    config: &'a CliConfig,
    client: OnceCell<Client>,
    services: RefCell<HashMap<String, Json>>,
    /// Tokens by host, so that a credentials helper runs once for each.
    tokens: RefCell<HashMap<String, Option<String>>>,
}

/// Tells whether a request that failed in this way may succeed later.
fn is_retryable(failure: &InstallError) -> bool {
    let InstallError::Http(error) = failure else { return false };
    match error.status() {
        Some(status) => status == 429 || (status.is_server_error() && status != 501),
        None => error.is_transient(),
    }
}

impl<'a> Network<'a> {
    pub(crate) fn new(config: &'a CliConfig) -> Self {
        Self {
            config,
            client: OnceCell::new(),
            services: RefCell::default(),
            tokens: RefCell::default(),
        }
    }

    pub(crate) fn client(&self) -> Result<&Client, InstallError> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        let mut options = Options::from_environment();
        options.timeouts.response =
            self.config.request_timeout.unwrap_or(options.timeouts.response);
        let client = Client::new(&options)?;
        Ok(self.client.get_or_init(|| client))
    }

    fn token(&self, host: &str) -> Result<Option<String>, InstallError> {
        if let Some(token) = self.tokens.borrow().get(host) {
            return Ok(token.clone());
        }
        let token = self.config.credentials.token(host)?;
        self.tokens.borrow_mut().insert(host.into(), token.clone());
        Ok(token)
    }

    fn request(&self, url: &Url, auth: Auth<'_>) -> Result<Request, InstallError> {
        let (plain, login) = isopod_http::Url::parse_with_login(url.as_str())?;
        let request = Request::to(isopod_http::Method::GET, plain);
        let token = match auth {
            Auth::Token if login.is_none() => self.token(url.authority())?,
            Auth::TokenOf(host) if login.is_none() => self.token(host)?,
            _ => None,
        };
        if let Some(token) = token {
            return Ok(request.header("authorization", &format!("Bearer {token}"))?);
        }

        let login = match auth {
            Auth::Netrc => login.or_else(|| netrc_login(url.host_str()?, url.authority())),
            Auth::None | Auth::Token | Auth::TokenOf(_) => login,
        };
        Ok(match login {
            Some((user, password)) => request.basic_auth(&user, &password),
            None => request,
        })
    }

    /// Sends a GET and reads its response with `read`. Both are repeated after a transient failure.
    fn get_with_retries<T>(
        &self,
        url: &Url,
        auth: Auth<'_>,
        retries: u32,
        read: impl Fn(Response) -> Result<T, InstallError>,
    ) -> Result<T, InstallError> {
        let request = self.request(url, auth)?;
        let client = self.client()?;
        let attempt = || read(client.send(request.clone())?);

        let seed = u64::from_le_bytes(isopod_base::id::random_bytes());
        let mut backoff = Backoff::new(MIN_WAIT, MAX_WAIT, seed);
        for _ in 0..retries {
            match attempt() {
                Err(failure) if is_retryable(&failure) => std::thread::sleep(backoff.next_wait()),
                outcome => return outcome,
            }
        }
        attempt()
    }

    pub(crate) fn get<T>(
        &self,
        url: &Url,
        auth: Auth<'_>,
        read: impl Fn(Response) -> Result<T, InstallError>,
    ) -> Result<T, InstallError> {
        self.get_with_retries(url, auth, self.config.registry_retries(), read)
    }

    /// Fetches a JSON document; it is null if the server does not have it.
    pub(crate) fn json(&self, url: &Url) -> Result<Json, InstallError> {
        self.get(url, Auth::Token, |response| {
            if response.status() == 404 {
                return Ok(Json::Null);
            }
            let bytes = response.error_for_status()?.bytes(MAX_DOCUMENT_BYTES)?;
            serde_json::from_slice(&bytes)
                .map_err(|cause| InstallError::InvalidJson { url: url.to_string(), cause })
        })
    }

    pub(crate) fn bytes(&self, url: &Url) -> Result<Vec<u8>, InstallError> {
        self.get(url, Auth::None, |response| {
            Ok(response.error_for_status()?.bytes(MAX_DOCUMENT_BYTES)?)
        })
    }

    pub(crate) fn download(
        &self,
        url: &Url,
        auth: Auth<'_>,
    ) -> Result<NamedTempFile, InstallError> {
        self.get_with_retries(url, auth, self.config.download_retries(), |response| {
            let mut response = response.error_for_status()?;
            let mut file = NamedTempFile::new()?;
            while let Some(chunk) = response.chunk()? {
                file.write_all(&chunk)?;
            }
            Ok(file)
        })
    }

    /// Returns a host's description of a service, or null, and the URL that it is relative to.
    pub(crate) fn discover(&self, host: &str, name: &str) -> Result<(Json, Url), InstallError> {
        let discovery = Url::parse(&format!("https://{host}/.well-known/terraform.json"))?;
        if let Some(services) = self.config.hosts.get(&host.to_lowercase()) {
            return Ok((serde_json::json!(services.get(name)), discovery));
        }
        if !self.services.borrow().contains_key(host) {
            let services = self.json(&discovery)?;
            self.services.borrow_mut().insert(host.into(), services);
        }
        Ok((self.services.borrow()[host][name].clone(), discovery))
    }

    /// Returns the URL of `path` within a host's service, such as `providers.v1`.
    pub(crate) fn service(&self, host: &str, name: &str, path: &str) -> Result<Url, InstallError> {
        let (location, base) = self.discover(host, name)?;
        let location = location.as_str().ok_or_else(|| InstallError::NoService {
            host: host.to_string(),
            name: name.to_string(),
        })?;
        let url = base.join(&format!("{}/{path}", location.trim_end_matches('/')))?;

        // A host's token goes to its services, wherever it says that they are.
        if let Some(token) = self.token(host)? {
            self.tokens.borrow_mut().insert(url.authority().into(), Some(token));
        }
        Ok(url)
    }
}

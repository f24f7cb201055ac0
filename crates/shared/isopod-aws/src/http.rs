//! A blocking HTTP client for cloud APIs, which retries transient failures.

use std::io::Write;
use std::time::Duration;

use isopod_http::blocking::Client;
use isopod_http::{
    Error, HeaderMap, Options, Request, Retries, RetryPolicy, Setback, Timeouts, Verification,
};
use tempfile::NamedTempFile;

use crate::Failure;

const MAX_BODY_BYTES: usize = 1 << 30;
/// The longest `Retry-After` that is honoured.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);
const MAX_QUOTED_BYTES: usize = 500;
/// AWS reports a rate limit with status 400 and one of these in the body.
const THROTTLING_CODES: [&str; 5] = [
    "Throttling",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceeded",
    "RequestLimitExceeded",
    "RequestTimeout",
];

/// An HTTP client with certificates given as PEM.
pub struct Http {
    client: Client,
    insecure: bool,
    /// The attempts after the first.
    pub retries: u32,
    /// The wait before the first of them.
    pub min_wait: Duration,
    /// The longest wait, unless the server asks for more.
    pub max_wait: Duration,
    _files: Vec<NamedTempFile>,
}

/// The TLS settings of a client, with certificates and keys as PEM.
#[derive(Default)]
pub struct Tls {
    /// The only CAs to trust. As in Go's clients, they replace those of the system.
    pub authority: Option<String>,
    /// A client certificate and its key.
    pub identity: Option<(String, String)>,
    /// Whether any certificate is accepted.
    pub insecure: bool,
    /// The name to verify, in place of the URL's host.
    pub server_name: Option<String>,
}

/// A response with its whole body.
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Vec<u8>,
}

impl Http {
    /// Creates a client with the environment's proxies. The arguments are those of [`Tls`].
    pub fn new(
        authority: Option<String>,
        identity: Option<(String, String)>,
        insecure: bool,
    ) -> Result<Self, Failure> {
        Self::with_options(Options::from_environment(), authority, identity, insecure)
    }

    /// Returns a client for metadata services: it uses no proxy, and gives up soon.
    pub fn link_local() -> Result<Self, Failure> {
        let patience = Duration::from_secs(5);
        let timeouts =
            Timeouts { connect: Duration::from_secs(2), response: patience, idle: patience };
        let mut http =
            Self::with_options(Options { timeouts, ..Options::default() }, None, None, false)?;
        http.retries = 1;
        http.min_wait = Duration::from_millis(200);
        Ok(http)
    }

    /// Like [`Http::new`], with other proxies or time limits.
    pub fn with_options(
        options: Options,
        authority: Option<String>,
        identity: Option<(String, String)>,
        insecure: bool,
    ) -> Result<Self, Failure> {
        Self::with_tls(options, Tls { authority, identity, insecure, server_name: None })
    }

    /// Creates a client with all settings given.
    pub fn with_tls(mut options: Options, tls: Tls) -> Result<Self, Failure> {
        let Tls { authority, identity, insecure, server_name } = tls;
        let verification = Verification { without_system_roots: authority.is_some(), server_name };

        let mut files = Vec::new();
        let mut file = |pem: String| -> Result<_, Failure> {
            let mut file = NamedTempFile::new()?;
            file.write_all(pem.as_bytes())?;
            let path = file.path().to_owned();
            files.push(file);
            Ok(path)
        };
        options.authority_files.extend(authority.map(&mut file).transpose()?);
        if let Some((certificate, key)) = identity {
            options.client_certificate = Some((file(certificate)?, file(key)?));
        }

        Ok(Self {
            client: Client::verifying(&options, verification)?,
            insecure,
            retries: 2,
            min_wait: Duration::from_secs(1),
            max_wait: Duration::from_secs(30),
            _files: files,
        })
    }

    /// Sends a request. Network failures, rate limits and server errors are retried.
    pub fn send(
        &self,
        method: &str,
        url: &str,
        headers: &[(String, String)],
        body: &[u8],
    ) -> Result<Answer, Failure> {
        let mut request = Request::new(method.parse()?, url)?.insecure(self.insecure);
        for (name, value) in headers {
            request = request.header(name, value)?;
        }
        if !body.is_empty() {
            request = request.body(body.to_vec());
        }

        // A proxy or a cache that hiccups may answer with nothing. That would pass for a state or a
        // lock that does not exist, so it counts only the second time.
        let answer = self.send_with_retries(&request)?;
        if method == "GET" && answer.status == 200 && answer.body.is_empty() {
            return self.send_with_retries(&request);
        }
        Ok(answer)
    }

    fn send_with_retries(&self, request: &Request) -> Result<Answer, Failure> {
        let mut retries = Retries::new(&RetryPolicy {
            attempts: self.retries.saturating_add(1),
            first_wait: self.min_wait,
            growth: 2,
            longest_wait: self.max_wait,
            longest_retry_after: MAX_RETRY_AFTER,
        });
        loop {
            let result = self.send_once(request.clone());
            let setback = match &result {
                Ok(answer) => answer.setback(),
                // A cloud's endpoint is expected to exist, so it is waited for from the start.
                Err(Error::Request { source, .. }) => Setback::of_error(source, true),
                Err(_) => None,
            };
            match setback.and_then(|setback| retries.next_wait(setback)) {
                Some(wait) => std::thread::sleep(wait),
                None => {
                    return result.map_err(|error| isopod_base::chain(&error).to_string().into());
                }
            }
        }
    }

    fn send_once(&self, request: Request) -> Result<Answer, Error> {
        let response = self.client.send(request)?;
        Ok(Answer {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            body: response.bytes(MAX_BODY_BYTES)?,
        })
    }
}

impl Answer {
    /// Returns a header's value, if it is there and is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns whether the body holds an error code, in XML or in JSON.
    pub fn mentions(&self, code: &str) -> bool {
        String::from_utf8_lossy(&self.body).contains(code)
    }

    fn setback(&self) -> Option<Setback> {
        let is_throttled =
            self.status == 400 && THROTTLING_CODES.iter().any(|it| self.mentions(it));
        Setback::of_response(if is_throttled { 429 } else { self.status }, &self.headers)
    }

    /// Returns the body of a 2xx response.
    pub fn success(self) -> Result<Vec<u8>, Failure> {
        if (200..300).contains(&self.status) {
            return Ok(self.body);
        }
        let quoted = String::from_utf8_lossy(&self.body[..self.body.len().min(MAX_QUOTED_BYTES)]);
        Err(format!("the server answered with status {}: {}", self.status, quoted.trim()).into())
    }

    /// Like [`Answer::success`], with `None` for 404.
    pub fn optional(self) -> Result<Option<Vec<u8>>, Failure> {
        if self.status == 404 { Ok(None) } else { self.success().map(Some) }
    }

    /// Decodes the body of a 2xx response.
    pub fn json<T: serde::de::DeserializeOwned>(self) -> Result<T, Failure> {
        Ok(serde_json::from_slice(&self.success()?)?)
    }

    /// Decodes the XML of a 2xx response. A struct takes the root's children, whatever its name.
    pub fn xml<T: serde::de::DeserializeOwned>(self) -> Result<T, Failure> {
        let body = self.success()?;
        quick_xml::de::from_reader(&body[..])
            .map_err(|error| format!("the server's answer is not the expected XML: {error}").into())
    }
}

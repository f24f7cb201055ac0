//! User data from the metadata services of clouds, requested as Ignition's providers do.

use std::time::{Duration, Instant};

use isopod_base::{Backoff, chain};
use isopod_http::blocking::Client;
use isopod_http::{Error, Method, Options, Request, Timeouts};
use isopod_ignition_config::{MAX_CONFIG_BYTES, decode_data_url};

use crate::{Result, refuse};

/// The link-local address at which all these clouds serve metadata.
pub const METADATA_URL: &str = "http://169.254.169.254";

/// The time for which a request is repeated. Ignition never gives up, but a host that does can be
/// rescued, and tries again at its next boot.
const PATIENCE: Duration = Duration::from_secs(300);
const TIMEOUT: Duration = Duration::from_secs(10);
const NOT_FOUND: u16 = 404;

/// A cloud that has a metadata service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cloud {
    /// Amazon EC2.
    Aws,
    /// Microsoft Azure.
    Azure,
    /// Google Compute Engine.
    Gcp,
    /// Hetzner Cloud.
    Hetzner,
    /// OpenStack.
    OpenStack,
}

impl Cloud {
    /// The platform IDs, for messages.
    pub const IDS: &str = "aws, azure, gcp, hetzner and openstack";

    /// Returns the cloud with one of Ignition's platform IDs.
    #[must_use]
    pub fn from_id(id: &str) -> Option<Self> {
        match id {
            "aws" => Some(Self::Aws),
            "azure" => Some(Self::Azure),
            "gcp" => Some(Self::Gcp),
            "hetzner" => Some(Self::Hetzner),
            "openstack" => Some(Self::OpenStack),
            _ => None,
        }
    }

    /// Returns the machine's user data from the service at `url`. It is empty if there is none.
    pub fn user_data(self, url: &str) -> Result<Vec<u8>> {
        // The default options name no proxy, which would answer for another machine.
        let timeouts = Timeouts { connect: TIMEOUT, response: TIMEOUT, idle: TIMEOUT };
        let client = Client::new(&Options { timeouts, ..Options::default() })?;
        let place = |path: &str| format!("{}/{path}", url.trim_end_matches('/'));
        let get = |path: &str| Request::get(&place(path));

        match self {
            Self::Aws => {
                let request = Request::new(Method::PUT, &place("latest/api/token"))?;
                let request = request.header("x-aws-ec2-metadata-token-ttl-seconds", "300")?;
                let token = send(&client, &request.header("content-length", "0")?, &[])?;
                let mut request = get("2019-10-01/user-data")?;
                // A service without tokens speaks IMDSv1.
                if !token.is_empty() {
                    let token = String::from_utf8_lossy(&token);
                    request = request.header("x-aws-ec2-metadata-token", token.trim())?;
                }
                send(&client, &request, &[])
            }
            Self::Azure => {
                let path = "metadata/instance/compute/userData?api-version=2021-01-01&format=text";
                // Azure answers 404 and 410 while its service starts or is updated.
                let request = get(path)?.header("metadata", "true")?;
                let base64 = send(&client, &request, &[NOT_FOUND, 410])?;
                let data_url = format!("data:;base64,{}", String::from_utf8_lossy(&base64).trim());
                decode_data_url(&data_url)
                    .map_err(|reason| refuse("Azure's user data", reason.to_string()))
            }
            Self::Gcp => {
                let request = get("computeMetadata/v1/instance/attributes/user-data")?;
                send(&client, &request.header("metadata-flavor", "Google")?, &[])
            }
            Self::Hetzner => send(&client, &get("hetzner/v1/userdata")?, &[]),
            Self::OpenStack => send(&client, &get("openstack/latest/user_data")?, &[]),
        }
    }
}

/// Returns a response's body, or nothing for 404. The request is repeated after failures of the
/// network or the server, and after the statuses in `passing`.
fn send(client: &Client, request: &Request, passing: &[u16]) -> Result<Vec<u8>> {
    let started = Instant::now();
    let mut backoff = Backoff::without_jitter(Duration::from_millis(100), Duration::from_secs(5));
    loop {
        let response =
            client.send(request.clone()).and_then(|response| response.error_for_status());
        let error = match response.and_then(|response| response.bytes(MAX_CONFIG_BYTES)) {
            Ok(body) => return Ok(body),
            Err(error) => error,
        };
        match error.status().map(|status| status.as_u16()) {
            _ if started.elapsed() >= PATIENCE => return Err(error.into()),
            None if matches!(error, Error::Request { .. }) => {}
            Some(429 | 500..) => {}
            Some(status) if passing.contains(&status) => {}
            Some(NOT_FOUND) => return Ok(Vec::new()),
            _ => return Err(error.into()),
        }
        tracing::warn!("{}; trying again", chain(&error));
        std::thread::sleep(backoff.next_wait());
    }
}

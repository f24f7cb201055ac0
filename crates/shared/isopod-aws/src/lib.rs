//! Signed requests to AWS, with credentials from the same sources as the AWS SDKs use.
//!
//! ```no_run
//! # fn example(arguments: &mut impl isopod_aws::Arguments) -> Result<(), isopod_aws::Failure> {
//! let aws = isopod_aws::Aws::new(arguments)?;
//! let request = serde_json::json!({});
//! let keys = aws.call_json("kms", "1.1", "TrentService.ListKeys", &request)?.success()?;
//! # Ok(())
//! # }
//! ```

mod arguments;
mod bucket;
mod chain;
pub mod http;
mod metadata;
mod profile;
mod service;
mod signature;
mod sso;
mod sts;

use std::sync::Mutex;

use isopod_base::lock;
use isopod_base::times::Timestamp;
use serde::Deserialize;
use serde_json::Value as Json;

pub use self::arguments::Arguments;
pub use self::arguments::{expand_home, read_text, variable};
pub use self::bucket::{Bucket, Object, Page};
use self::chain::Source;
use self::http::{Answer, Http};
use self::profile::SharedConfig;
pub use self::service::Services;

/// The reason for which a request failed.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Temporary credentials are renewed this long before they expire.
const RENEWAL_MARGIN_SECONDS: i64 = 300;

/// Arguments that tune checks and calls which this client never makes.
const WITHOUT_EFFECT: [&str; 5] = [
    "skip_credentials_validation",
    "skip_region_validation",
    "skip_requesting_account_id",
    "iam_endpoint",
    "retry_mode",
];

/// Access to AWS as one identity.
pub struct Aws {
    /// The region and the endpoints.
    pub services: Services,
    source: Source,
    allowed_accounts: Vec<String>,
    forbidden_accounts: Vec<String>,
    current: Mutex<Option<Credentials>>,
}

/// A key pair, in the JSON form of the metadata services and of `credential_process`.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Credentials {
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "Token")]
    session_token: Option<String>,
    /// An RFC 3339 time.
    expiration: Option<String>,
}

/// A request before it is signed. The query of its URL must be sorted and escaped.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// The service's name in signatures, such as `s3`.
    pub service: &'a str,
    /// The HTTP method.
    pub method: &'a str,
    /// The whole URL.
    pub url: &'a str,
    /// The headers besides those of the signature, with names in lower case.
    pub headers: &'a [(&'a str, String)],
    /// The body.
    pub body: &'a [u8],
}

/// Tells whether an RFC 3339 time is less than `margin_seconds` away, or unreadable.
fn expires_within(time: &str, margin_seconds: i64) -> bool {
    !Timestamp::parse(time)
        .is_ok_and(|time| time.seconds() - Timestamp::now().seconds() > margin_seconds)
}

impl Aws {
    /// Takes the region, the endpoints and the source of credentials from the arguments.
    /// Credentials are fetched at the first request.
    pub fn new(settings: &mut impl Arguments) -> Result<Self, Failure> {
        for name in WITHOUT_EFFECT {
            settings.ignore(name);
        }
        let shared = SharedConfig::load(settings)?;
        Ok(Self {
            services: Services::new(settings, &shared)?,
            source: Source::select(settings, &shared)?,
            allowed_accounts: settings.list("allowed_account_ids"),
            forbidden_accounts: settings.list("forbidden_account_ids"),
            current: Mutex::default(),
        })
    }

    /// Replaces the HTTP client, for a caller that has its own CAs, proxies or time limits.
    pub fn with_http(mut self, http: Http) -> Self {
        self.services.http = http;
        self
    }

    /// Signs and sends a request, and retries transient failures.
    pub fn send(&self, call: Call<'_>) -> Result<Answer, Failure> {
        self.services.send_signed(call, &self.services.region, &self.credentials()?)
    }

    /// Calls an action of a service that speaks AWS's JSON protocol in the given version.
    pub fn call_json(
        &self,
        service: &str,
        version: &str,
        target: &str,
        request: &Json,
    ) -> Result<Answer, Failure> {
        self.send(Call {
            service,
            method: "POST",
            url: &format!("{}/", self.services.endpoint(service, &self.services.region)),
            headers: &[
                ("content-type", format!("application/x-amz-json-{version}")),
                ("x-amz-target", target.into()),
            ],
            body: request.to_string().as_bytes(),
        })
    }

    fn credentials(&self) -> Result<Credentials, Failure> {
        let mut current = lock(&self.current);
        let valid_for = |margin_seconds| {
            current.clone().filter(|credentials| {
                let expiration = credentials.expiration.as_deref();
                !expiration.is_some_and(|time| expires_within(time, margin_seconds))
            })
        };
        if let Some(credentials) = valid_for(RENEWAL_MARGIN_SECONDS) {
            return Ok(credentials);
        }

        let fresh = match self.source.fetch(&self.services) {
            Ok(fresh) => fresh,
            // An early renewal that fails must not fail the request.
            Err(why) => return valid_for(0).ok_or(why),
        };
        self.check_account(&fresh)?;
        Ok(current.insert(fresh).clone())
    }

    fn check_account(&self, credentials: &Credentials) -> Result<(), Failure> {
        if self.allowed_accounts.is_empty() && self.forbidden_accounts.is_empty() {
            return Ok(());
        }
        let account = sts::account(&self.services, credentials)?;
        let allowed = self.allowed_accounts.is_empty() || self.allowed_accounts.contains(&account);
        if allowed && !self.forbidden_accounts.contains(&account) {
            return Ok(());
        }
        Err(format!(
            "the credentials belong to the AWS account {account}, which allowed_account_ids or \
             forbidden_account_ids rules out"
        )
        .into())
    }
}

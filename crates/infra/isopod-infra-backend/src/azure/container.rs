//! Authorized requests to one container of Azure Blob Storage.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_aws::http::{Answer, Http};
use isopod_base::lock;
use isopod_http::{Options, encode};
use ring::hmac;
use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

use super::Identity;
use crate::BackendError;
use crate::settings::{Settings, variable};

const API_VERSION: &str = "2023-11-03";
const STORAGE_RESOURCE: &str = "https://storage.azure.com";
const RETRIES: u32 = 3;
const DEFAULT_TIMEOUT_SECONDS: u32 = 300;
/// The standard headers that a Shared Key signature covers, in its order.
const SIGNED_HEADERS: &str = "content-encoding content-language content-length content-md5 \
    content-type date if-modified-since if-match if-none-match if-unmodified-since range";

/// Headers by their names in lower case.
pub(super) type Headers = BTreeMap<String, String>;

pub(super) struct Container {
    http: Http,
    identity: Identity,
    account: String,
    name: String,
    authorization: Mutex<Authorization>,
}

#[derive(Clone)]
enum Authorization {
    SharedKey(hmac::Key),
    /// The query of a shared access signature.
    Sas(String),
    Token,
    /// The account's key, still to be fetched from this resource group.
    KeyFromGroup(Option<String>),
}

#[derive(Deserialize)]
struct AccountKeys {
    keys: Vec<AccountKey>,
}

#[derive(Deserialize)]
struct AccountKey {
    value: String,
}

fn shared_key(text: &str) -> Result<Authorization, BackendError> {
    let bytes = BASE64
        .decode(text)
        .map_err(|_| BackendError::InvalidSetting("the access key is not in base64"))?;
    Ok(Authorization::SharedKey(hmac::Key::new(hmac::HMAC_SHA256, &bytes)))
}

impl Container {
    pub(super) fn new(settings: &mut Settings) -> Result<Self, BackendError> {
        // Both names become parts of the URL to which credentials go.
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        let account = settings.required("storage_account_name", &[])?;
        if !(3..=24).contains(&account.len()) || !account.chars().all(is_plain) {
            return Err(BackendError::InvalidSetting(
                "storage_account_name must be 3 to 24 lower-case letters and digits",
            ));
        }
        let name = settings.required("container_name", &[])?;
        let is_word = |word: &str| !word.is_empty() && word.chars().all(is_plain);
        if !(3..=63).contains(&name.len()) || !name.split('-').all(is_word) {
            return Err(BackendError::InvalidSetting(
                "container_name must be 3 to 63 lower-case letters, digits and single \
                        inner hyphens",
            ));
        }

        // OpenTofu 1.12 encrypts the blob with these, and spells one of them so.
        for name in ["ARM_CUSTOMER_PROVIDED_KEY", "ARM_ENCRYPTION_SCOPE", "ARM_ENCYRPTION_SCOPE"] {
            if variable(name).is_some() {
                return Err(BackendError::UnsupportedVariable(name.into()));
            }
        }

        let key = settings.text("access_key", &["ARM_ACCESS_KEY"]);
        let sas = settings.text("sas_token", &["ARM_SAS_TOKEN"]);
        let uses_token = settings.flag("use_azuread_auth", &["ARM_USE_AZUREAD"]);
        let group = settings.text("resource_group_name", &[]);
        let authorization = match (key, sas) {
            (Some(key), _) => shared_key(&key)?,
            (None, Some(sas)) => Authorization::Sas(sas.trim_start_matches('?').into()),
            _ if uses_token => Authorization::Token,
            _ => Authorization::KeyFromGroup(group),
        };

        let seconds = settings.number("timeout_seconds", &["ARM_TIMEOUT_SECONDS"])?;
        let seconds = seconds.filter(|seconds| *seconds > 0).unwrap_or(DEFAULT_TIMEOUT_SECONDS);
        let mut options = Options::from_environment();
        options.timeouts.response = Duration::from_secs(seconds.into());
        options.timeouts.idle = options.timeouts.response;
        let mut http = Http::with_options(options, None, None, false)?;
        http.retries = RETRIES;

        let identity = Identity::new(settings)?;
        Ok(Self { http, identity, account, name, authorization: authorization.into() })
    }

    /// Names the container without asking any server.
    pub(super) fn location(&self) -> Result<String, BackendError> {
        let cloud = match &self.identity.metadata_host {
            Some(host) => host,
            None => &self.identity.cloud(&self.http)?.storage_suffix,
        };
        Ok(format!("{cloud} {}/{}", self.account, self.name))
    }

    /// Sends a request for a blob, or for the container if `blob` is empty. `query` must be sorted.
    pub(super) fn send(
        &self,
        method: &str,
        blob: &str,
        query: &[(&str, &str)],
        mut headers: Headers,
        body: &[u8],
    ) -> Result<Answer, BackendError> {
        let mut path = format!("/{}", self.name);
        if !blob.is_empty() {
            path.extend(blob.split('/').map(|segment| format!("/{}", encode(segment))));
        }
        let mut parameters: Vec<String> =
            query.iter().map(|(name, value)| format!("{name}={}", encode(value))).collect();

        let date = OffsetDateTime::now_utc().format(&Rfc2822)?.replace("+0000", "GMT");
        headers.insert("x-ms-date".into(), date);
        headers.insert("x-ms-version".into(), API_VERSION.into());
        if method == "PUT" {
            headers.insert("content-length".into(), body.len().to_string());
        }
        match self.authorization()? {
            Authorization::SharedKey(key) => {
                let text = self.string_to_sign(method, &path, query, &headers);
                let signature = BASE64.encode(hmac::sign(&key, text.as_bytes()));
                let value = format!("SharedKey {}:{signature}", self.account);
                headers.insert("authorization".into(), value);
            }
            Authorization::Sas(sas) => parameters.push(sas),
            Authorization::Token | Authorization::KeyFromGroup(_) => {
                let token = self.identity.token(&self.http, STORAGE_RESOURCE)?;
                headers.insert("authorization".into(), format!("Bearer {token}"));
            }
        }

        let suffix = &self.identity.cloud(&self.http)?.storage_suffix;
        let url = format!("https://{}.blob.{suffix}{path}?{}", self.account, parameters.join("&"));
        let answer =
            self.http.send(method, url.trim_end_matches('?'), &Vec::from_iter(headers), body)?;

        // A mistyped container answers 404 too, and must not pass for an empty state.
        if answer.header("x-ms-error-code") == Some("ContainerNotFound") {
            return Err(BackendError::NoContainer {
                account: self.account.clone(),
                name: self.name.clone(),
            });
        }
        Ok(answer)
    }

    fn authorization(&self) -> Result<Authorization, BackendError> {
        let mut authorization = lock(&self.authorization);
        if let Authorization::KeyFromGroup(group) = &*authorization {
            let group = group.as_deref().ok_or(BackendError::Credentials(
                "set access_key, sas_token or use_azuread_auth, or resource_group_name so that the \
                 access key can be looked up",
            ))?;
            *authorization = shared_key(&self.fetch_key(group)?)?;
        }
        Ok(authorization.clone())
    }

    fn fetch_key(&self, group: &str) -> Result<String, BackendError> {
        let cloud = self.identity.cloud(&self.http)?;
        let token = self.identity.token(&self.http, &cloud.resource_manager_audience)?;
        let url = format!(
            "{}/subscriptions/{}/resourceGroups/{}/providers/Microsoft.Storage/storageAccounts/{}\
             /listKeys?api-version=2023-01-01",
            cloud.resource_manager_url,
            encode(&self.identity.subscription()?),
            encode(group),
            self.account
        );
        let headers = [
            ("authorization".into(), format!("Bearer {token}")),
            ("content-length".into(), "0".into()),
        ];

        let listing =
            self.http.send("POST", &url, &headers, &[]).and_then(Answer::json::<AccountKeys>);
        let listing =
            listing.map_err(|why| BackendError::context("cannot list the account's keys", why))?;
        Ok(listing
            .keys
            .into_iter()
            .next()
            .ok_or(BackendError::Credentials("the account has no access key"))?
            .value)
    }

    /// Follows "Authorize with Shared Key" of the Azure Storage REST API.
    fn string_to_sign(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        headers: &Headers,
    ) -> String {
        let mut lines = vec![method.to_owned()];
        for name in SIGNED_HEADERS.split(' ') {
            // A length of zero is signed as an empty line.
            lines
                .push(headers.get(name).filter(|value| *value != "0").cloned().unwrap_or_default());
        }

        // The service sorts an underscore, which names of metadata may have, before the digits.
        let mut own = Vec::from_iter(headers.iter().filter(|(name, _)| name.starts_with("x-ms-")));
        own.sort_by_key(|(name, _)| name.replace('_', " "));
        lines.extend(own.into_iter().map(|(name, value)| format!("{name}:{value}")));

        lines.push(format!("/{}{path}", self.account));
        lines.extend(query.iter().map(|(name, value)| format!("{name}:{value}")));
        lines.join("\n")
    }
}

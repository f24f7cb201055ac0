//! The `gcs` backend. A workspace is the object `PREFIX/NAME.tfstate`, and its lock `PREFIX/NAME.tflock`.

use std::sync::{Mutex, MutexGuard};

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_aws::http::{Answer, Http};
use isopod_http::encode;
use ring::digest::{SHA256, digest};
use serde::Deserialize;

use crate::google::{Google, path_or_contents};
use crate::settings::{Settings, variable};
use crate::{BackendError, LockInfo, Storage};

const STATE_SUFFIX: &str = ".tfstate";
const LOCK_SUFFIX: &str = ".tflock";
const API_PATH: &str = "/storage/v1";
const RETRIES: u32 = 5;

struct Gcs {
    http: Http,
    /// `None` for an emulator, which gets no credentials.
    google: Option<Google>,
    server: String,
    bucket: String,
    /// Empty, or ends with a slash.
    prefix: String,
    /// The headers of a customer-supplied key, which applies to states and not to locks.
    key_headers: Vec<(String, String)>,
    kms_key: Option<String>,
    /// The generation of the lock that this run holds.
    held: Mutex<Option<String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object {
    name: String,
    generation: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Listing {
    items: Vec<Object>,
    next_page_token: String,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let bucket = settings.required("bucket", &[])?;
    let mut prefix =
        settings.text("prefix", &[]).unwrap_or_default().trim_start_matches('/').to_owned();
    if !prefix.is_empty() && !prefix.ends_with('/') {
        prefix.push('/');
    }

    let google = Google::new(settings, &["GOOGLE_BACKEND_CREDENTIALS", "GOOGLE_CREDENTIALS"])?;
    let emulator = variable("STORAGE_EMULATOR_HOST");
    let custom = settings.text(
        "storage_custom_endpoint",
        &["GOOGLE_BACKEND_STORAGE_CUSTOM_ENDPOINT", "GOOGLE_STORAGE_CUSTOM_ENDPOINT"],
    );
    let server = match (custom, &emulator) {
        (Some(url), _) => url,
        (None, Some(host)) if host.contains("://") => host.clone(),
        (None, Some(host)) => format!("http://{host}"),
        (None, None) => "https://storage.googleapis.com".into(),
    };

    let kms_key = settings.text("kms_encryption_key", &["GOOGLE_KMS_ENCRYPTION_KEY"]);
    let key_headers = match settings.text("encryption_key", &["GOOGLE_ENCRYPTION_KEY"]) {
        Some(_) if kms_key.is_some() => {
            return Err(BackendError::InvalidSetting(
                "only one of encryption_key and kms_encryption_key can be set",
            ));
        }
        Some(key) => key_headers(path_or_contents(&key)?.trim())?,
        None => Vec::new(),
    };
    settings.done();

    let mut http = Http::new(None, None, false)?;
    http.retries = RETRIES;
    Ok(Box::new(Gcs {
        http,
        google: emulator.is_none().then_some(google),
        server: without_api_path(&server).into(),
        bucket,
        prefix,
        key_headers,
        kms_key,
        held: Mutex::default(),
    }))
}

/// OpenTofu's manual ends a custom endpoint with `/storage/v1/b`, and Google's with `/storage/v1/`.
fn without_api_path(endpoint: &str) -> &str {
    let endpoint = endpoint.trim_end_matches('/');
    let api = endpoint.strip_suffix("/b").filter(|rest| rest.ends_with(API_PATH));
    api.unwrap_or(endpoint).trim_end_matches(API_PATH)
}

fn key_headers(key: &str) -> Result<Vec<(String, String)>, BackendError> {
    let bytes = BASE64_STANDARD.decode(key).ok().filter(|bytes| bytes.len() == 32);
    let bytes =
        bytes.ok_or(BackendError::InvalidSetting("encryption_key must be 32 bytes in base64"))?;
    Ok(vec![
        ("x-goog-encryption-algorithm".into(), "AES256".into()),
        ("x-goog-encryption-key".into(), key.into()),
        ("x-goog-encryption-key-sha256".into(), BASE64_STANDARD.encode(digest(&SHA256, &bytes))),
    ])
}

impl Gcs {
    fn name(&self, workspace: &str, suffix: &str) -> String {
        encode(&format!("{}{workspace}{suffix}", self.prefix))
    }

    /// Sends a request for the bucket's objects. `rest` continues the path `/b/BUCKET/o`.
    fn send(
        &self,
        method: &str,
        rest: &str,
        headers: &[(String, String)],
        body: &[u8],
    ) -> Result<Answer, BackendError> {
        let mut headers = headers.to_vec();
        if let Some(google) = &self.google {
            headers.extend(google.headers(&self.http)?);
        }
        let upload = if method == "POST" { "/upload" } else { "" };
        let url = format!("{}{upload}{API_PATH}/b/{}/o{rest}", self.server, encode(&self.bucket));
        Ok(self.http.send(method, &url, &headers, body)?)
    }

    fn upload(
        &self,
        name: &str,
        options: &str,
        headers: &[(String, String)],
        body: &[u8],
    ) -> Result<Answer, BackendError> {
        // Emulators take a JSON upload for the metadata of an object.
        let headers = [headers, &[("content-type".into(), "text/plain".into())]].concat();
        self.send("POST", &format!("?uploadType=media&name={name}{options}"), &headers, body)
    }

    fn held(&self) -> MutexGuard<'_, Option<String>> {
        isopod_base::lock(&self.held)
    }
}

impl Storage for Gcs {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        let name = self.name(workspace, STATE_SUFFIX);
        let answer = self.send("GET", &format!("/{name}?alt=media"), &self.key_headers, &[])?;
        if answer.status == 404 {
            // A mistyped bucket answers the same, and must not pass for an empty state.
            self.workspaces()?;
        }
        Ok(answer.optional()?.filter(|bytes| !bytes.is_empty()))
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        let options = self
            .kms_key
            .as_ref()
            .map(|key| format!("&kmsKeyName={}", encode(key)))
            .unwrap_or_default();
        self.upload(&self.name(workspace, STATE_SUFFIX), &options, &self.key_headers, bytes)?
            .success()?;
        Ok(())
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        self.send("DELETE", &format!("/{}", self.name(workspace, STATE_SUFFIX)), &[], &[])?
            .optional()?;
        Ok(())
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        let mut names = Vec::new();
        let mut page = String::new();
        loop {
            let query = format!("?delimiter=%2F&prefix={}{page}", encode(&self.prefix));
            let listing: Listing = self.send("GET", &query, &[], &[])?.json()?;
            for object in &listing.items {
                let name = object
                    .name
                    .strip_prefix(&self.prefix)
                    .and_then(|name| name.strip_suffix(STATE_SUFFIX));
                names.extend(name.map(str::to_owned));
            }
            if listing.next_page_token.is_empty() {
                return Ok(names);
            }
            page = format!("&pageToken={}", encode(&listing.next_page_token));
        }
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        let name = self.name(workspace, LOCK_SUFFIX);
        let path = format!("gs://{}/{}{workspace}{LOCK_SUFFIX}", self.bucket, self.prefix);
        let record = LockInfo { path, ..info.clone() }.to_json();
        let answer = self.upload(&name, "&ifGenerationMatch=0", &[], record.as_bytes())?;
        if answer.status != 412 {
            *self.held() = Some(answer.json::<Object>()?.generation);
            return Ok(None);
        }

        // As in OpenTofu, the ID by which others know a lock is the generation of its object.
        let metadata = self.send("GET", &format!("/{name}"), &[], &[])?.optional()?;
        let object: Object =
            metadata.map(|bytes| serde_json::from_slice(&bytes)).transpose()?.unwrap_or_default();
        let record = self.send("GET", &format!("/{name}?alt=media"), &[], &[])?.optional()?;
        match LockInfo::parse(&record.unwrap_or_default()).unless_same(info) {
            Some(holder) => Ok(Some(LockInfo { id: object.generation, ..holder })),
            None => {
                *self.held() = Some(object.generation);
                Ok(None)
            }
        }
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        let held = self.held().take();
        let is_own = held.is_some();
        let generation = held.unwrap_or_else(|| info.id.clone());
        if !generation.parse::<u64>().is_ok_and(|number| number > 0) {
            return Err(BackendError::LockIdNotNumeric(generation.to_string()));
        }

        let rest = format!("/{}?ifGenerationMatch={generation}", self.name(workspace, LOCK_SUFFIX));
        let answer = self.send("DELETE", &rest, &[], &[])?;
        match answer.status {
            // A request that is repeated after a lost answer finds no lock, or that of the next run.
            412 if is_own => Ok(()),
            412 => Err(BackendError::LockIdUnknown(generation)),
            _ => Ok(answer.optional().map(drop)?),
        }
    }

    fn location(&self, workspace: &str) -> Option<String> {
        let server = if self.server.ends_with(".googleapis.com") { "google" } else { &self.server };
        Some(format!("gcs {server} {}/{}{workspace}", self.bucket, self.prefix))
    }
}

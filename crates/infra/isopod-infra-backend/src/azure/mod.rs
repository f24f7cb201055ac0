//! The `azurerm` backend. A workspace is the blob `KEY`, or `KEYenv:NAME`.
//!
//! Its lock is a lease without expiry on that blob, whose metadata names the holder.

mod container;
mod identity;

use std::sync::Mutex;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_aws::http::Answer;
use isopod_base::lock;
use md5::{Digest, Md5};
use serde::Deserialize;

use self::container::{Container, Headers};
pub(crate) use self::identity::Identity;
use crate::settings::Settings;
use crate::{BackendError, DEFAULT_WORKSPACE, LockInfo, Storage};

const WORKSPACE_INFIX: &str = "env:";
const LOCK_METADATA: &str = "x-ms-meta-terraformlockid";
const LEASE_ID: &str = "x-ms-lease-id";

struct Azure {
    container: Container,
    key: String,
    takes_snapshots: bool,
    /// The ID of the lease that this run holds.
    lease: Mutex<Option<String>>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let azure = Azure {
        container: Container::new(settings)?,
        key: settings.required("key", &[])?,
        takes_snapshots: settings.flag("snapshot", &["ARM_SNAPSHOT"]),
        lease: Mutex::default(),
    };
    // OpenTofu accepts this deprecated argument too, and does not use it.
    settings.take("endpoint");
    settings.done();
    Ok(Box::new(azure))
}

fn headers<const N: usize>(pairs: [(&str, &str); N]) -> Headers {
    pairs.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

fn holder(metadata: &Headers) -> Option<LockInfo> {
    Some(LockInfo::parse(&BASE64.decode(metadata.get(LOCK_METADATA)?).ok()?))
}

/// One answer to `List Blobs`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listing {
    blobs: ListedBlobs,
    #[serde(default)]
    next_marker: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedBlobs {
    #[serde(default)]
    blob: Vec<ListedBlob>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedBlob {
    name: String,
}

impl Azure {
    fn blob(&self, workspace: &str) -> String {
        match workspace {
            DEFAULT_WORKSPACE => self.key.clone(),
            _ => format!("{}{WORKSPACE_INFIX}{workspace}", self.key),
        }
    }

    /// Returns the header without which a leased blob cannot be changed.
    fn lease_condition(&self) -> Headers {
        lock(&self.lease).iter().map(|id| (LEASE_ID.into(), id.clone())).collect()
    }

    /// Returns the metadata of a blob, if it exists. Every write replaces all of it.
    fn metadata(&self, blob: &str) -> Result<Option<Headers>, BackendError> {
        let answer = self.container.send("HEAD", blob, &[], Headers::new(), &[])?;
        let own = answer.headers.iter().filter(|(name, _)| name.as_str().starts_with("x-ms-meta-"));
        let metadata = own
            .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())))
            .collect();
        Ok(answer.optional()?.and(Some(metadata)))
    }

    fn set_metadata(
        &self,
        blob: &str,
        mut metadata: Headers,
        lease: &str,
    ) -> Result<(), BackendError> {
        metadata.insert(LEASE_ID.into(), lease.into());
        self.container.send("PUT", blob, &[("comp", "metadata")], metadata, &[])?.success()?;
        Ok(())
    }

    fn upload(
        &self,
        blob: &str,
        mut conditions: Headers,
        bytes: &[u8],
    ) -> Result<Answer, BackendError> {
        conditions.extend(headers([
            ("x-ms-blob-type", "BlockBlob"),
            ("content-type", "application/json"),
            ("content-md5", &BASE64.encode(Md5::digest(bytes))),
        ]));
        self.container.send("PUT", blob, &[], conditions, bytes)
    }

    fn change_lease(&self, blob: &str, request: Headers) -> Result<Answer, BackendError> {
        self.container.send("PUT", blob, &[("comp", "lease")], request, &[])
    }

    fn release(&self, blob: &str, lease: &str) -> Result<Answer, BackendError> {
        self.change_lease(blob, headers([("x-ms-lease-action", "release"), (LEASE_ID, lease)]))
    }

    /// Notes the holder in the metadata of a blob that it has leased.
    fn record_holder(&self, blob: &str, info: &LockInfo) -> Result<(), BackendError> {
        let record = LockInfo { path: blob.into(), ..info.clone() }.to_json();
        let mut metadata = self.metadata(blob)?.unwrap_or_default();
        metadata.insert(LOCK_METADATA.into(), BASE64.encode(record));
        self.set_metadata(blob, metadata, &info.id)
    }
}

impl Storage for Azure {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        let answer = self.container.send("GET", &self.blob(workspace), &[], Headers::new(), &[])?;
        Ok(answer.optional()?.filter(|bytes| !bytes.is_empty()))
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        let blob = self.blob(workspace);
        let metadata = self.metadata(&blob)?;
        if self.takes_snapshots && metadata.is_some() {
            let query = [("comp", "snapshot")];
            self.container.send("PUT", &blob, &query, self.lease_condition(), &[])?.success()?;
        }

        let mut conditions = self.lease_condition();
        conditions.extend(metadata.unwrap_or_default());
        self.upload(&blob, conditions, bytes)?.success()?;
        Ok(())
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        let blob = self.blob(workspace);
        self.container.send("DELETE", &blob, &[], self.lease_condition(), &[])?.optional()?;
        Ok(())
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        let prefix = format!("{}{WORKSPACE_INFIX}", self.key);
        let mut names = Vec::new();
        let mut marker = String::new();
        loop {
            let mut query = vec![
                ("comp", "list"),
                ("marker", &marker),
                ("prefix", &prefix),
                ("restype", "container"),
            ];
            query.retain(|(_, value)| !value.is_empty());
            let answer = self.container.send("GET", "", &query, Headers::new(), &[])?;
            let listing: Listing = answer.xml()?;

            for blob in listing.blobs.blob {
                let name = blob.name.strip_prefix(&prefix).filter(|name| !name.contains('/'));
                names.extend(name.map(str::to_owned));
            }
            marker = listing.next_marker;
            if marker.is_empty() {
                return Ok(names);
            }
        }
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        let blob = self.blob(workspace);
        // Only a blob that exists can be leased. Another run may create it at the same moment.
        if self.metadata(&blob)?.is_none() {
            let answer = self.upload(&blob, headers([("if-none-match", "*")]), &[])?;
            if !matches!(answer.status, 409 | 412) {
                answer.success()?;
            }
        }

        let request = headers([
            ("x-ms-lease-action", "acquire"),
            ("x-ms-lease-duration", "-1"),
            ("x-ms-proposed-lease-id", &info.id),
        ]);
        let answer = self.change_lease(&blob, request)?;
        if answer.status == 409 {
            let unknown = LockInfo {
                who: "unknown; if no run is under way, break the blob's lease in Azure".into(),
                path: blob.clone(),
                ..LockInfo::default()
            };
            return Ok(Some(holder(&self.metadata(&blob)?.unwrap_or_default()).unwrap_or(unknown)));
        }
        answer.success()?;

        // Nobody could release a lease whose ID is not recorded.
        self.record_holder(&blob, info).inspect_err(|_| drop(self.release(&blob, &info.id)))?;
        *lock(&self.lease) = Some(info.id.clone());
        Ok(None)
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        let blob = self.blob(workspace);
        let is_own = lock(&self.lease).take().is_some();
        let mut metadata = self.metadata(&blob)?.unwrap_or_default();
        if let Some(holder) = holder(&metadata) {
            info.check_holder(&holder)?;
            metadata.remove(LOCK_METADATA);
            self.set_metadata(&blob, metadata, &info.id)?;
        }
        let answer = self.release(&blob, &info.id)?;
        // A request that is repeated after a lost answer finds the lease gone.
        if !(is_own && answer.status == 409) {
            answer.success()?;
        }
        Ok(())
    }

    fn location(&self, workspace: &str) -> Option<String> {
        Some(format!("azurerm {}/{}", self.container.location().ok()?, self.blob(workspace)))
    }
}

//! The `s3` backend, with locks in a lock file or a DynamoDB table.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_aws::http::Answer;
use isopod_aws::{Aws, Call, Page};
use isopod_base::hex;
use isopod_http::encode;
use md5::{Digest, Md5};
use serde_json::{Value as Json, json};

use crate::settings::Settings;
use crate::{BackendError, DEFAULT_WORKSPACE, LockInfo, Storage};

const DEFAULT_PREFIX: &str = "env:/";
const LOCK_SUFFIX: &str = ".tflock";
const DIGEST_SUFFIX: &str = "-md5";
/// A writer stores the state before its digest, so a reader that sees them differ tries again.
const DIGEST_ATTEMPTS: u32 = 5;
const DIGEST_WAIT: Duration = Duration::from_secs(2);

type Headers = Vec<(&'static str, String)>;

struct S3 {
    aws: Aws,
    bucket: String,
    bucket_url: String,
    key: String,
    /// Empty, or ends with a slash.
    workspace_prefix: String,
    put_headers: Headers,
    /// The headers of SSE-C, which reading needs too.
    customer_key_headers: Headers,
    state_tags: BTreeMap<String, String>,
    lock_tags: BTreeMap<String, String>,
    use_lockfile: bool,
    table: Option<String>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let bucket = settings.required("bucket", &[])?;
    let key = settings.required("key", &[])?;
    let aws = Aws::new(settings)?;

    let endpoint = aws.services.endpoint("s3", &aws.services.region);
    let host = isopod_http::Url::parse(&endpoint)?.host().trim_matches(['[', ']']).to_owned();
    let path_style = settings.flag("use_path_style", &[])
        | settings.flag("force_path_style", &[])
        | !is_dns_label(&bucket)
        | host.parse::<std::net::IpAddr>().is_ok();
    let bucket_url = if path_style {
        format!("{endpoint}/{bucket}")
    } else {
        endpoint.replacen("://", &format!("://{bucket}."), 1)
    };

    let workspace_prefix = match settings.exact_text("workspace_key_prefix") {
        None => DEFAULT_PREFIX.into(),
        Some(prefix) if prefix.is_empty() => prefix,
        Some(prefix) => prefix + "/",
    };
    let (mut put_headers, customer_key_headers) = encryption_headers(settings)?;
    put_headers.extend(settings.text("acl", &[]).map(|acl| ("x-amz-acl", acl)));
    // This client sends only Content-MD5, never the checksums that this turns off.
    settings.take("skip_s3_checksum");

    let backend = S3 {
        aws,
        bucket,
        bucket_url,
        key,
        workspace_prefix,
        put_headers,
        customer_key_headers,
        state_tags: settings.map("state_tags"),
        lock_tags: settings.map("lock_tags"),
        use_lockfile: settings.flag("use_lockfile", &[]),
        table: settings.text("dynamodb_table", &[]),
    };
    settings.done();
    Ok(Box::new(backend))
}

/// Tells whether a bucket's name can be one label of a host name. Old buckets may have any name.
fn is_dns_label(bucket: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (3..=63).contains(&bucket.len())
        && bucket.chars().all(is_allowed)
        && bucket.trim_matches('-') == bucket
}

/// Returns the headers of server-side encryption: those for writing, and those of a customer's key.
fn encryption_headers(settings: &mut Settings) -> Result<(Headers, Headers), BackendError> {
    let kms_key = settings.text("kms_key_id", &[]);
    let customer_key = settings.text("sse_customer_key", &["AWS_SSE_CUSTOMER_KEY"]);
    let mut writing = Headers::new();
    let mut customer = Headers::new();

    match (settings.flag("encrypt", &[]), kms_key, customer_key) {
        (_, Some(_), Some(_)) => {
            return Err(BackendError::InvalidSetting(
                "only one of kms_key_id and sse_customer_key can be set",
            ));
        }
        // As in OpenTofu, a key has an effect only together with `encrypt`.
        (false, ..) => {}
        (true, None, None) => writing.push(("x-amz-server-side-encryption", "AES256".into())),
        (true, Some(key), None) => writing.extend([
            ("x-amz-server-side-encryption", "aws:kms".into()),
            ("x-amz-server-side-encryption-aws-kms-key-id", key),
        ]),
        (true, None, Some(key)) => {
            let bytes = BASE64_STANDARD.decode(&key).ok().filter(|bytes| bytes.len() == 32);
            let bytes = bytes.ok_or(BackendError::InvalidSetting(
                "sse_customer_key must be 32 bytes in base64",
            ))?;
            customer.extend([
                ("x-amz-server-side-encryption-customer-algorithm", "AES256".into()),
                ("x-amz-server-side-encryption-customer-key", key),
                (
                    "x-amz-server-side-encryption-customer-key-md5",
                    BASE64_STANDARD.encode(Md5::digest(bytes)),
                ),
            ]);
        }
    }
    Ok((writing, customer))
}

impl S3 {
    fn key(&self, workspace: &str) -> String {
        if workspace == DEFAULT_WORKSPACE {
            self.key.clone()
        } else {
            format!("{}{workspace}/{}", self.workspace_prefix, self.key)
        }
    }

    fn lock_key(&self, workspace: &str) -> String {
        self.key(workspace) + LOCK_SUFFIX
    }

    fn request(
        &self,
        method: &str,
        key: &str,
        headers: &[(&str, String)],
        body: &[u8],
    ) -> Result<Answer, BackendError> {
        let url = format!("{}/{}", self.bucket_url, encode(key).replace("%2F", "/"));
        Ok(self.aws.send(Call { service: "s3", method, url: &url, headers, body })?)
    }

    fn get_object(&self, key: &str) -> Result<Option<Vec<u8>>, BackendError> {
        let answer = self.request("GET", key, &self.customer_key_headers, &[])?;
        if answer.status == 404 && answer.mentions("NoSuchBucket") {
            return Err(BackendError::NoBucket(self.bucket.clone()));
        }
        Ok(answer.optional()?)
    }

    fn put_object(
        &self,
        key: &str,
        mut headers: Headers,
        tags: &BTreeMap<String, String>,
        body: &[u8],
    ) -> Result<Answer, BackendError> {
        headers.extend(self.put_headers.iter().chain(&self.customer_key_headers).cloned());
        headers.push(("content-type", "application/json".into()));
        headers.push(("content-md5", BASE64_STANDARD.encode(Md5::digest(body))));
        if !tags.is_empty() {
            let pairs =
                tags.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value)));
            headers.push(("x-amz-tagging", pairs.collect::<Vec<_>>().join("&")));
        }
        self.request("PUT", key, &headers, body)
    }

    fn delete_object(&self, key: &str) -> Result<(), BackendError> {
        self.request("DELETE", key, &[], &[])?.success()?;
        Ok(())
    }

    fn item_name(&self, workspace: &str, suffix: &str) -> String {
        format!("{}/{}{suffix}", self.bucket, self.key(workspace))
    }

    /// Calls DynamoDB. Without a table every call succeeds and finds nothing.
    fn dynamodb(&self, action: &str, mut request: Json) -> Result<Json, BackendError> {
        let Some(table) = &self.table else { return Ok(Json::Null) };
        request["TableName"] = json!(table);
        Ok(self
            .aws
            .call_json("dynamodb", "1.0", &format!("DynamoDB_20120810.{action}"), &request)?
            .json()?)
    }

    fn get_item(&self, name: &str, attribute: &str) -> Result<Option<String>, BackendError> {
        let request = json!({"Key": {"LockID": {"S": name}}, "ConsistentRead": true});
        Ok(self.dynamodb("GetItem", request)?["Item"][attribute]["S"].as_str().map(Into::into))
    }

    fn delete_item(&self, name: &str) -> Result<(), BackendError> {
        self.dynamodb("DeleteItem", json!({"Key": {"LockID": {"S": name}}})).map(drop)
    }

    fn table_holder(&self, workspace: &str) -> Result<Option<LockInfo>, BackendError> {
        let info = self.get_item(&self.item_name(workspace, ""), "Info")?;
        Ok(info.map(|info| LockInfo::parse(info.as_bytes())))
    }

    fn file_holder(&self, workspace: &str) -> Result<Option<LockInfo>, BackendError> {
        Ok(self.get_object(&self.lock_key(workspace))?.map(|body| LockInfo::parse(&body)))
    }

    fn lock_file(
        &self,
        workspace: &str,
        info: &LockInfo,
    ) -> Result<Option<LockInfo>, BackendError> {
        let if_absent = vec![("if-none-match", "*".into())];
        let body = info.to_json().into_bytes();
        let answer =
            self.put_object(&self.lock_key(workspace), if_absent, &self.lock_tags, &body)?;
        if matches!(answer.status, 409 | 412) {
            return Ok(self.file_holder(workspace)?.unwrap_or_default().unless_same(info));
        }
        answer.success()?;
        Ok(None)
    }

    fn lock_table(
        &self,
        workspace: &str,
        info: &LockInfo,
    ) -> Result<Option<LockInfo>, BackendError> {
        let request = json!({
            "Item": {"LockID": {"S": self.item_name(workspace, "")}, "Info": {"S": info.to_json()}},
            "ConditionExpression": "attribute_not_exists(LockID)",
        });
        match self.dynamodb("PutItem", request) {
            Ok(_) => Ok(None),
            Err(failure) => Ok(self.table_holder(workspace)?.ok_or(failure)?.unless_same(info)),
        }
    }

    /// Deletes the lock only as it was read. If the answer is lost, the repeated request may meet the
    /// lock of the next run.
    fn unlock_file(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        let key = self.lock_key(workspace);
        let answer = self.request("GET", &key, &self.customer_key_headers, &[])?;
        let if_unchanged = answer.header("etag").map(|tag| ("if-match", tag.to_owned()));
        let Some(record) = answer.optional()? else { return Ok(()) };
        info.check_holder(&LockInfo::parse(&record))?;

        let deleted = self.request("DELETE", &key, if_unchanged.as_slice(), &[])?.success();
        if deleted.is_ok() || self.get_object(&key)? != Some(record) {
            return Ok(());
        }
        // Not every server with this API takes the condition.
        self.delete_object(&key)
    }

    /// Like [`Self::unlock_file`], in DynamoDB.
    fn unlock_table(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        let name = self.item_name(workspace, "");
        let Some(record) = self.get_item(&name, "Info")? else { return Ok(()) };
        info.check_holder(&LockInfo::parse(record.as_bytes()))?;

        let request = json!({
            "Key": {"LockID": {"S": name}},
            "ConditionExpression": "Info = :info",
            "ExpressionAttributeValues": {":info": {"S": record}},
        });
        match self.dynamodb("DeleteItem", request) {
            Err(failure) if self.get_item(&name, "Info")? == Some(record) => Err(failure),
            _ => Ok(()),
        }
    }
}

impl Storage for S3 {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        let item = self.item_name(workspace, DIGEST_SUFFIX);
        let mut attempt = 1;
        loop {
            let state = self.get_object(&self.key(workspace))?.filter(|bytes| !bytes.is_empty());
            // As in OpenTofu, a reader of remote state needs no access to the table.
            let expected = self.get_item(&item, "Digest").ok().flatten().unwrap_or_default();
            let actual =
                state.as_ref().map(|bytes| hex::encode(Md5::digest(bytes))).unwrap_or_default();
            if expected.is_empty() || expected == actual {
                return Ok(state);
            }
            if attempt == DIGEST_ATTEMPTS {
                return Err(BackendError::DigestDiffers {
                    item: item.to_string(),
                    actual: actual.to_string(),
                });
            }
            attempt += 1;
            std::thread::sleep(DIGEST_WAIT);
        }
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        self.put_object(&self.key(workspace), Headers::new(), &self.state_tags, bytes)?
            .success()?;
        let item = json!({
            "LockID": {"S": self.item_name(workspace, DIGEST_SUFFIX)},
            "Digest": {"S": hex::encode(Md5::digest(bytes))},
        });
        self.dynamodb("PutItem", json!({"Item": item})).map(drop)
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        self.delete_object(&self.key(workspace))?;
        self.delete_item(&self.item_name(workspace, DIGEST_SUFFIX))
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        let prefix = &self.workspace_prefix;
        let mut names = Vec::new();
        let mut page = String::new();
        loop {
            let url = format!("{}/?{page}list-type=2&prefix={}", self.bucket_url, encode(prefix));
            let call = Call { service: "s3", method: "GET", url: &url, headers: &[], body: &[] };
            let answer = self.aws.send(call)?;
            // As in OpenTofu, a policy that allows one key leaves the default workspace.
            if answer.status == 403 && answer.mentions("<Code>AccessDenied</Code>") {
                return Ok(names);
            }
            let listing = Page::read(answer)?;

            for object in listing.contents {
                let parts = object.key.strip_prefix(prefix).and_then(|rest| rest.split_once('/'));
                names.extend(
                    parts.filter(|(_, key)| *key == self.key).map(|(name, _)| name.to_owned()),
                );
            }
            let Some(token) = listing.next_continuation_token else {
                return Ok(names);
            };
            page = format!("continuation-token={}&", encode(&token));
        }
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        let info = &LockInfo { path: self.item_name(workspace, ""), ..info.clone() };
        if self.use_lockfile
            && let Some(holder) = self.lock_file(workspace, info)?
        {
            return Ok(Some(holder));
        }

        let outcome = self.lock_table(workspace, info);
        if self.use_lockfile && !matches!(outcome, Ok(None)) {
            self.unlock_file(workspace, info)?;
        }
        outcome
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        self.unlock_table(workspace, info)?;
        if self.use_lockfile { self.unlock_file(workspace, info) } else { Ok(()) }
    }

    /// Earlier releases took an empty prefix for the default one. The object is not adopted,
    /// because it may also belong to another configuration.
    fn check_not_misplaced(&self, workspace: &str) -> Result<(), BackendError> {
        if !self.workspace_prefix.is_empty() || workspace == DEFAULT_WORKSPACE {
            return Ok(());
        }

        let key = self.key(workspace);
        let old_key = format!("{DEFAULT_PREFIX}{key}");
        // A policy may deny access outside this configuration's own keys.
        let has_old_state = matches!(self.get_object(&old_key), Ok(Some(_)));
        if !has_old_state || self.get_object(&key)?.is_some() {
            return Ok(());
        }

        Err(BackendError::MisplacedState { key: key.to_string(), old_key: old_key.to_string() })
    }

    fn location(&self, workspace: &str) -> Option<String> {
        // AWS's bucket names are global, whichever of its endpoints leads to them.
        let server =
            self.aws.services.custom_endpoint("s3").filter(|url| !url.ends_with(".amazonaws.com"));
        Some(format!("s3 {} {}", server.unwrap_or("aws"), self.item_name(workspace, "")))
    }
}

//! The `s3` backend, with locks in a lock file or a DynamoDB table.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use ring::{digest, hmac};
use serde_json::{Value as Json, json};

use crate::settings::{Answer, Http, Settings};
use crate::{Backend, DEFAULT_WORKSPACE, Failure, LockInfo};

/// Arguments that switch off checks which this client never makes.
const WITHOUT_EFFECT: [&str; 8] = [
    "skip_credentials_validation",
    "skip_region_validation",
    "skip_requesting_account_id",
    "skip_metadata_api_check",
    "skip_s3_checksum",
    "iam_endpoint",
    "sts_endpoint",
    "retry_mode",
];

struct S3 {
    http: Http,
    region: String,
    credentials: Credentials,
    bucket: String,
    bucket_url: String,
    key: String,
    workspace_prefix: String,
    put_headers: Vec<(&'static str, String)>,
    use_lockfile: bool,
    /// The endpoint and table of DynamoDB.
    table: Option<(String, String)>,
}

struct Credentials {
    id: String,
    secret: String,
    token: Option<String>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Backend>, Failure> {
    let (bucket, key, region) = (
        settings.required("bucket", &[])?,
        settings.required("key", &[])?,
        settings.required("region", &["AWS_REGION", "AWS_DEFAULT_REGION"])?,
    );
    let endpoints = settings.take("endpoints");
    let mut endpoint = |service: &str, argument: &str| {
        let legacy = settings.text(
            argument,
            &[
                &format!("AWS_ENDPOINT_URL_{}", service.to_uppercase()),
                &format!("AWS_{}_ENDPOINT", service.to_uppercase()),
                "AWS_ENDPOINT_URL",
            ],
        );
        let url = endpoints
            .get(service)
            .as_str()
            .map(str::to_owned)
            .or(legacy)
            .unwrap_or_else(|| format!("{service}.{region}.amazonaws.com"));
        format!(
            "{}{}",
            if url.contains("://") { "" } else { "https://" },
            url.trim_end_matches('/')
        )
    };
    let (s3, dynamodb) = (endpoint("s3", "endpoint"), endpoint("dynamodb", "dynamodb_endpoint"));
    let is_address = s3.split("://").nth(1).is_some_and(|host| {
        host.split(':').next().is_some_and(|host| host.parse::<std::net::Ipv4Addr>().is_ok())
    });
    let path_style = settings.flag("use_path_style", &[])
        | settings.flag("force_path_style", &[])
        | bucket.contains('.')
        | is_address;
    let bucket_url = if path_style {
        format!("{s3}/{bucket}")
    } else {
        s3.replacen("://", &format!("://{bucket}."), 1)
    };
    let mut put_headers = Vec::from_iter(settings.text("acl", &[]).map(|acl| ("x-amz-acl", acl)));
    match (settings.flag("encrypt", &[]), settings.text("kms_key_id", &[])) {
        (true, Some(key)) => put_headers.extend([
            ("x-amz-server-side-encryption", "aws:kms".into()),
            ("x-amz-server-side-encryption-aws-kms-key-id", key),
        ]),
        (true, None) => put_headers.push(("x-amz-server-side-encryption", "AES256".into())),
        (false, _) => {}
    }
    WITHOUT_EFFECT.iter().for_each(|name| drop(settings.take(name)));
    let authority = settings
        .text("custom_ca_bundle", &["AWS_CA_BUNDLE"])
        .map(std::fs::read_to_string)
        .transpose()?;
    let mut http = Http::new(authority, None, settings.flag("insecure", &[]))?;
    http.retries =
        settings.text("max_retries", &[]).map_or(Ok(http.retries), |count| count.parse())?;
    let (workspace_prefix, use_lockfile, table) = (
        settings.text("workspace_key_prefix", &[]).unwrap_or("env:".into()),
        settings.flag("use_lockfile", &[]),
        Some(dynamodb).zip(settings.text("dynamodb_table", &[])),
    );
    let credentials = credentials(settings);
    settings.done();
    let credentials = credentials.ok_or(
        "no credentials were found in access_key and secret_key, the AWS_* variables or the \
         shared credentials file; SSO, roles and instance profiles are not supported",
    )?;
    Ok(Box::new(S3 {
        http,
        region,
        credentials,
        bucket,
        bucket_url,
        key,
        workspace_prefix,
        put_headers,
        use_lockfile,
        table,
    }))
}

fn credentials(settings: &mut Settings) -> Option<Credentials> {
    let (id, secret, token) = (
        settings.text("access_key", &["AWS_ACCESS_KEY_ID"]),
        settings.text("secret_key", &["AWS_SECRET_ACCESS_KEY"]),
        settings.text("token", &["AWS_SESSION_TOKEN"]),
    );
    let (named, files, file) = (
        settings.text("profile", &[]),
        settings.take("shared_credentials_files"),
        settings.text("shared_credentials_file", &["AWS_SHARED_CREDENTIALS_FILE"]),
    );
    if let Some((id, secret)) = id.zip(secret).filter(|_| named.is_none()) {
        return Some(Credentials { id, secret, token });
    }
    let profile =
        format!("[{}]", named.or(std::env::var("AWS_PROFILE").ok()).unwrap_or("default".into()));
    let file = files
        .children()
        .find_map(|file| file.as_str())
        .or(file.as_deref())
        .unwrap_or("~/.aws/credentials")
        .replacen('~', &std::env::var("HOME").unwrap_or_default(), 1);
    let text = std::fs::read_to_string(file).ok()?;
    let section = text
        .lines()
        .map(str::trim)
        .skip_while(|line| *line != profile)
        .skip(1)
        .take_while(|line| !line.starts_with('['));
    let field = |name: &str| {
        section
            .clone()
            .filter_map(|line| line.split_once('='))
            .find(|(key, _)| key.trim() == name)
            .map(|(_, value)| value.trim().to_owned())
    };
    Some(Credentials {
        id: field("aws_access_key_id")?,
        secret: field("aws_secret_access_key")?,
        token: field("aws_session_token"),
    })
}

fn hex(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes))
}

fn escape(text: &str, keep: &str) -> String {
    text.bytes()
        .map(|byte| {
            if byte.is_ascii_alphanumeric()
                || b"-_.~".contains(&byte)
                || keep.as_bytes().contains(&byte)
            {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        })
        .collect()
}

impl S3 {
    /// Sends a request with AWS Signature Version 4. The query must be sorted and escaped.
    fn signed(
        &self,
        service: &str,
        method: &str,
        url: &str,
        extra: &[(&str, String)],
        body: &[u8],
    ) -> Result<Answer, Failure> {
        let (host, target) = url
            .split_once("://")
            .and_then(|(_, rest)| rest.split_once('/'))
            .ok_or("the endpoint is not a URL")?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let time =
            isopod_infra_model::timestamp(std::time::SystemTime::now()).replace(['-', ':'], "");
        let mut headers: BTreeMap<&str, String> = extra
            .iter()
            .cloned()
            .chain([
                ("host", host.into()),
                ("x-amz-date", time.clone()),
                ("x-amz-content-sha256", sha256(body)),
            ])
            .collect();
        headers.extend(self.credentials.token.clone().map(|token| ("x-amz-security-token", token)));
        let names = headers.keys().copied().collect::<Vec<_>>().join(";");
        let canonical = format!(
            "{method}\n/{path}\n{query}\n{}\n{names}\n{}",
            headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect::<String>(),
            sha256(body)
        );
        let scope = format!("{}/{}/{service}/aws4_request", &time[..8], self.region);
        let message =
            format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(canonical.as_bytes()));
        let sign = |key: Vec<u8>, part: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        };
        let signature = scope
            .split('/')
            .chain([message.as_str()])
            .fold(format!("AWS4{}", self.credentials.secret).into_bytes(), sign);
        headers.insert(
            "authorization",
            format!(
                "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={}",
                self.credentials.id,
                hex(signature)
            ),
        );
        headers.remove("host");
        self.http.send(
            method,
            url,
            &headers.into_iter().map(|(name, value)| (name.into(), value)).collect::<Vec<_>>(),
            body,
        )
    }

    fn key(&self, workspace: &str) -> String {
        if workspace == DEFAULT_WORKSPACE {
            self.key.clone()
        } else {
            format!("{}/{workspace}/{}", self.workspace_prefix, self.key)
        }
    }

    fn object(
        &self,
        method: &str,
        workspace: &str,
        suffix: &str,
        extra: &[(&str, String)],
        body: &[u8],
    ) -> Result<Answer, Failure> {
        let mut headers = extra.to_vec();
        if method == "PUT" {
            headers.extend(self.put_headers.iter().cloned().chain([
                ("content-type", "application/json".into()),
                ("content-md5", BASE64_STANDARD.encode(Md5::digest(body))),
            ]));
        }
        self.signed(
            "s3",
            method,
            &format!("{}/{}{suffix}", self.bucket_url, escape(&self.key(workspace), "/")),
            &headers,
            body,
        )
    }

    fn item_id(&self, workspace: &str, suffix: &str) -> Json {
        json!({"S": format!("{}/{}{suffix}", self.bucket, self.key(workspace))})
    }

    /// Calls DynamoDB. Without a table every call succeeds and finds nothing.
    fn dynamodb(&self, action: &str, mut request: Json) -> Result<Answer, Failure> {
        let Some((endpoint, table)) = &self.table else {
            return Ok(Answer { status: 200, body: b"{}".to_vec() });
        };
        request["TableName"] = json!(table);
        let headers = [
            ("content-type", "application/x-amz-json-1.0".into()),
            ("x-amz-target", format!("DynamoDB_20120810.{action}")),
        ];
        self.signed(
            "dynamodb",
            "POST",
            &format!("{endpoint}/"),
            &headers,
            request.to_string().as_bytes(),
        )
    }

    fn table_holder(&self, workspace: &str) -> Result<Option<LockInfo>, Failure> {
        let item: Json = serde_json::from_slice(
            &self
                .dynamodb(
                    "GetItem",
                    json!({"Key": {"LockID": self.item_id(workspace, "")}, "ConsistentRead": true}),
                )?
                .success()?,
        )?;
        Ok(item["Item"]["Info"]["S"].as_str().map(|info| LockInfo::parse(info.as_bytes())))
    }

    fn file_holder(&self, workspace: &str) -> Result<Option<LockInfo>, Failure> {
        Ok(if self.use_lockfile {
            self.object("GET", workspace, ".tflock", &[], &[])?
                .optional()?
                .map(|body| LockInfo::parse(&body))
        } else {
            None
        })
    }
}

impl Backend for S3 {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, Failure> {
        let answer = self.object("GET", workspace, "", &[], &[])?;
        if answer.status == 404 && String::from_utf8_lossy(&answer.body).contains("NoSuchBucket") {
            return Err(format!("the bucket {} does not exist", self.bucket).into());
        }
        answer.optional()
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), Failure> {
        self.object("PUT", workspace, "", &[], bytes)?.success()?;
        // OpenTofu refuses a state whose digest differs from the one in the table.
        self.dynamodb("PutItem", json!({"Item": {"LockID": self.item_id(workspace, "-md5"), "Digest": {"S": hex(Md5::digest(bytes))}}}))?.success().map(drop)
    }

    fn delete(&self, workspace: &str) -> Result<(), Failure> {
        self.object("DELETE", workspace, "", &[], &[])?.success()?;
        self.dynamodb("DeleteItem", json!({"Key": {"LockID": self.item_id(workspace, "-md5")}}))?
            .success()
            .map(drop)
    }

    fn workspaces(&self) -> Result<Vec<String>, Failure> {
        let (prefix, mut names, mut page) =
            (format!("{}/", self.workspace_prefix), Vec::new(), String::new());
        loop {
            let url =
                format!("{}/?{page}list-type=2&prefix={}", self.bucket_url, escape(&prefix, ""));
            let listing = String::from_utf8(self.signed("s3", "GET", &url, &[], &[])?.success()?)?;
            let texts = |tag: &'static str| {
                listing.split(tag).skip(1).filter_map(|rest| rest.split('<').next())
            };
            names.extend(
                texts("<Key>")
                    .filter_map(|key| key.strip_prefix(&prefix)?.split_once('/'))
                    .filter(|(_, key)| *key == self.key)
                    .map(|(name, _)| name.to_owned()),
            );
            let Some(token) = texts("<NextContinuationToken>").next() else { return Ok(names) };
            page = format!("continuation-token={}&", escape(token, ""));
        }
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, Failure> {
        if self.use_lockfile {
            let answer = self.object(
                "PUT",
                workspace,
                ".tflock",
                &[("if-none-match", "*".into())],
                info.to_json().as_bytes(),
            )?;
            if matches!(answer.status, 409 | 412) {
                return Ok(Some(self.file_holder(workspace)?.unwrap_or_default()));
            }
            answer.success()?;
        }
        let item = json!({"Item": {"LockID": self.item_id(workspace, ""), "Info": {"S": info.to_json()}}, "ConditionExpression": "attribute_not_exists(LockID)"});
        let Err(failure) = self.dynamodb("PutItem", item).and_then(Answer::success) else {
            return Ok(None);
        };
        if self.use_lockfile {
            self.object("DELETE", workspace, ".tflock", &[], &[])?;
        }
        self.table_holder(workspace)?.ok_or(failure).map(Some)
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), Failure> {
        if let Some(holder) = self.table_holder(workspace)? {
            info.check_holder(&holder)?;
            self.dynamodb("DeleteItem", json!({"Key": {"LockID": self.item_id(workspace, "")}}))?
                .success()?;
        }
        let Some(holder) = self.file_holder(workspace)? else { return Ok(()) };
        info.check_holder(&holder)?;
        self.object("DELETE", workspace, ".tflock", &[], &[])?.success().map(drop)
    }
}

//! Key management services. Each makes a data key, and later recovers it from OpenTofu's metadata.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD as BASE64, BASE64_URL_SAFE_NO_PAD as BASE64_URL, Engine};
use isopod_aws::Aws;
use isopod_aws::http::Http;
use isopod_base::id::random_bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::keys::MAX_KEY_BYTES;
use super::openbao::OpenBao;
use crate::google::Google;
use crate::settings::Settings;
use crate::{BackendError, azure};

pub(super) trait KeyService: Send + Sync {
    /// Returns a new key with its metadata.
    fn generate(&self) -> Result<(Vec<u8>, Json), BackendError>;

    fn recover(&self, metadata: &Json) -> Result<Vec<u8>, BackendError>;
}

/// Returns the service behind a type of key provider, or `None` if there is none.
pub(super) fn open(
    kind: &str,
    settings: &mut Settings,
) -> Result<Option<Box<dyn KeyService>>, BackendError> {
    Ok(Some(match kind {
        "aws_kms" => Box::new(AwsKms::new(settings)?),
        "azure_vault" => Box::new(AzureVault::new(settings)?),
        "gcp_kms" => Box::new(GcpKms::new(settings)?),
        "openbao" => Box::new(OpenBao::new(settings)?),
        _ => return Ok(None),
    }))
}

fn required_key_length(settings: &mut Settings) -> Result<usize, BackendError> {
    let length = settings.number("key_length", &[])?.map(|length| length as usize);
    let length = length.filter(|length| (1..=MAX_KEY_BYTES).contains(length));
    length.ok_or(BackendError::KeyLength { max: MAX_KEY_BYTES })
}

pub(super) fn decode(field: &Json) -> Result<Vec<u8>, BackendError> {
    Ok(BASE64.decode(
        field
            .as_str()
            .ok_or(BackendError::UnexpectedAnswer("a key or its ciphertext is missing"))?,
    )?)
}

/// Takes an argument in base64 that a key is bound to. It is passed on as it is.
pub(super) fn bound_data(
    settings: &mut Settings,
    name: &str,
) -> Result<Option<String>, BackendError> {
    let text = settings.text(name, &[]);
    if let Some(text) = &text {
        BASE64
            .decode(text)
            .map_err(|why| BackendError::context(format!("{name} is invalid"), why))?;
    }
    Ok(text)
}

/// Returns `object` with a further field, unless its value is null or an empty object.
pub(super) fn with_field(mut object: Json, name: &str, value: impl Serialize) -> Json {
    let value = json!(value);
    if !value.is_null() && value != json!({}) {
        object[name] = value;
    }
    object
}

fn random_key(length: usize) -> Vec<u8> {
    random_bytes::<MAX_KEY_BYTES>()[..length].into()
}

fn post_json<T: serde::de::DeserializeOwned>(
    http: &Http,
    url: &str,
    mut headers: Vec<(String, String)>,
    request: &Json,
) -> Result<T, BackendError> {
    headers.push(("content-type".into(), "application/json".into()));
    Ok(http.send("POST", url, &headers, request.to_string().as_bytes())?.json()?)
}

/// Google's Cloud KMS, through its REST API.
struct GcpKms {
    http: Http,
    google: Google,
    key_url: String,
    key_length: usize,
    authenticated_data: Option<String>,
}

impl GcpKms {
    fn new(settings: &mut Settings) -> Result<Self, BackendError> {
        let name = settings.required("kms_encryption_key", &[])?;
        let name: Vec<String> = name.split('/').map(isopod_http::encode).collect();
        Ok(Self {
            http: Http::new(None, None, false)?,
            google: Google::new(settings, &["GOOGLE_CREDENTIALS"])?,
            key_url: format!("https://cloudkms.googleapis.com/v1/{}", name.join("/")),
            authenticated_data: bound_data(settings, "additional_authenticated_data")?,
            key_length: required_key_length(settings)?,
        })
    }

    fn call(&self, action: &str, request: &Json) -> Result<Json, BackendError> {
        let url = format!("{}:{action}", self.key_url);
        let request =
            with_field(request.clone(), "additionalAuthenticatedData", &self.authenticated_data);
        post_json(&self.http, &url, self.google.headers(&self.http)?, &request)
    }
}

impl KeyService for GcpKms {
    fn generate(&self) -> Result<(Vec<u8>, Json), BackendError> {
        let key = random_key(self.key_length);
        let wrapped = self.call("encrypt", &json!({"plaintext": BASE64.encode(&key)}))?;
        Ok((key, json!({"ciphertext": BASE64.encode(decode(&wrapped["ciphertext"])?)})))
    }

    fn recover(&self, metadata: &Json) -> Result<Vec<u8>, BackendError> {
        decode(&self.call("decrypt", &json!({"ciphertext": metadata["ciphertext"]}))?["plaintext"])
    }
}

/// Azure Key Vault, or a managed HSM.
struct AzureVault {
    http: Http,
    identity: azure::Identity,
    /// The resource that tokens are for: the vault's URL without its own name.
    resource: String,
    key_url: String,
    algorithm: String,
    key_length: usize,
}

/// A key operation of the vault. Its bytes are in base64url.
#[derive(Deserialize)]
struct VaultResult {
    /// The URL of the version of the key.
    kid: String,
    value: String,
    iv: Option<String>,
    tag: Option<String>,
    aad: Option<String>,
}

/// OpenTofu's metadata. Its bytes are in standard base64.
#[derive(Serialize, Deserialize)]
struct VaultMetadata {
    ciphertext: String,
    iv: Option<String>,
    authentication_tag: Option<String>,
    additional_authenticated_data: Option<String>,
    key_version: String,
    algo: String,
}

impl AzureVault {
    fn new(settings: &mut Settings) -> Result<Self, BackendError> {
        let vault = settings.required("vault_uri", &[])?;
        let name = isopod_http::encode(&settings.required("vault_key_name", &[])?);
        let url = url::Url::parse(&vault)
            .map_err(|why| BackendError::context("vault_uri is invalid", why))?;
        let host = url.host_str().filter(|_| url.scheme() == "https");
        let domain = host.and_then(|host| host.split_once('.'));
        let (_, domain) = domain.ok_or(BackendError::InvalidSetting(
            "vault_uri must be like https://NAME.vault.azure.net",
        ))?;

        let size = settings.number("symmetric_key_size", &[])?;
        let algorithm = match (settings.flag("symmetric", &[]), size) {
            (false, _) => "RSA-OAEP-256".into(),
            (true, Some(bits @ (128 | 192 | 256))) => format!("A{bits}GCM"),
            (true, _) => {
                return Err(BackendError::InvalidSetting(
                    "symmetric_key_size must be 128, 192 or 256",
                ));
            }
        };
        Ok(Self {
            http: Http::new(None, None, false)?,
            identity: azure::Identity::new(settings)?,
            resource: format!("https://{domain}"),
            key_url: format!("{}/keys/{name}", vault.trim_end_matches('/')),
            algorithm,
            key_length: required_key_length(settings)?,
        })
    }

    fn call(&self, action: &str, request: &Json) -> Result<VaultResult, BackendError> {
        let url = format!("{}/{action}?api-version=7.5", self.key_url);
        let token = self.identity.token(&self.http, &self.resource)?;
        let authorization = ("authorization".into(), format!("Bearer {token}"));
        post_json(&self.http, &url, vec![authorization], request)
    }
}

impl KeyService for AzureVault {
    fn generate(&self) -> Result<(Vec<u8>, Json), BackendError> {
        let key = random_key(self.key_length);
        let request = json!({"alg": self.algorithm, "value": BASE64_URL.encode(&key)});
        let VaultResult { kid, value, iv, tag, aad } = self.call("encrypt", &request)?;

        let standard = |text: String| {
            BASE64_URL.decode(text.trim_end_matches('=')).map(|bytes| BASE64.encode(bytes))
        };
        let metadata = VaultMetadata {
            ciphertext: standard(value)?,
            iv: iv.map(standard).transpose()?,
            authentication_tag: tag.map(standard).transpose()?,
            additional_authenticated_data: aad.map(standard).transpose()?,
            key_version: kid.rsplit('/').next().unwrap_or_default().into(),
            algo: self.algorithm.clone(),
        };
        Ok((key, json!(metadata)))
    }

    fn recover(&self, metadata: &Json) -> Result<Vec<u8>, BackendError> {
        let metadata = VaultMetadata::deserialize(metadata)?;
        let mut request = json!({"alg": metadata.algo});
        for (name, text) in [
            ("value", Some(metadata.ciphertext)),
            ("iv", metadata.iv),
            ("tag", metadata.authentication_tag),
            ("aad", metadata.additional_authenticated_data),
        ] {
            if let Some(text) = text {
                request[name] = BASE64_URL.encode(BASE64.decode(text)?).into();
            }
        }

        let action = format!("{}/decrypt", isopod_http::encode(&metadata.key_version));
        Ok(BASE64_URL.decode(self.call(&action, &request)?.value.trim_end_matches('='))?)
    }
}

struct AwsKms {
    aws: Aws,
    key_id: String,
    key_spec: String,
    context: BTreeMap<String, String>,
}

impl AwsKms {
    fn new(settings: &mut Settings) -> Result<Self, BackendError> {
        Ok(Self {
            key_id: settings.required("kms_key_id", &[])?,
            key_spec: settings.required("key_spec", &[])?,
            context: settings.map("encryption_context"),
            aws: Aws::new(settings)?,
        })
    }

    fn call(&self, action: &str, request: &Json) -> Result<Json, BackendError> {
        Ok(self.aws.call_json("kms", "1.1", &format!("TrentService.{action}"), request)?.json()?)
    }
}

impl KeyService for AwsKms {
    fn generate(&self) -> Result<(Vec<u8>, Json), BackendError> {
        let request = json!({"KeyId": self.key_id, "KeySpec": self.key_spec});
        let key =
            self.call("GenerateDataKey", &with_field(request, "EncryptionContext", &self.context))?;
        // Without its ciphertext the key, and so the state, could never be recovered.
        let blob = BASE64.encode(decode(&key["CiphertextBlob"])?);
        let metadata =
            with_field(json!({"ciphertext_blob": blob}), "encryption_context", &self.context);
        Ok((decode(&key["Plaintext"])?, metadata))
    }

    fn recover(&self, metadata: &Json) -> Result<Vec<u8>, BackendError> {
        let request = json!({"KeyId": self.key_id, "CiphertextBlob": metadata["ciphertext_blob"]});
        let request = with_field(request, "EncryptionContext", &metadata["encryption_context"]);
        decode(&self.call("Decrypt", &request)?["Plaintext"])
    }
}

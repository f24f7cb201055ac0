//! OpenTofu's encryption of state and plans: the `aes_gcm` method and its envelope.

mod config;
mod keys;
mod openbao;
mod services;

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_base::id::random_bytes;
use isopod_infra_language::{Body, Diagnostic, Result, Scope};
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use self::keys::{KeyProvider, Metadata};
use crate::BackendError;

/// The encryption of one kind of file. The default is none.
#[derive(Clone, Default)]
pub struct Encryption {
    /// The first method writes, and any may read; `None` is the `unencrypted` method.
    methods: Vec<Option<Arc<AesGcm>>>,
    /// The error in the configuration, which every use reports.
    invalid: Option<Arc<(String, String)>>,
}

struct AesGcm {
    keys: KeyProvider,
    aad: Vec<u8>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Envelope {
    meta: Metadata,
    encrypted_data: String,
    encryption_version: String,
}

impl Encryption {
    /// Reads the settings for `target`, which is `state`, `plan` or `remote_state_data_sources`.
    /// Later blocks override earlier ones.
    pub fn from_blocks(bodies: &[Body], target: &str, scope: &dyn Scope) -> Result<Self> {
        Ok(Self { methods: config::methods(bodies, target, scope)?, invalid: None })
    }

    /// Returns an encryption that fails with `error` when it is used.
    pub fn invalid(error: &Diagnostic) -> Self {
        Self {
            methods: Vec::new(),
            invalid: Some(Arc::new((error.summary.clone(), error.detail.clone()))),
        }
    }

    /// Tells whether written data is encrypted.
    pub fn is_active(&self) -> bool {
        self.methods.first().is_some_and(Option::is_some)
    }

    fn check_valid(&self) -> Result<()> {
        self.invalid
            .as_deref()
            .map_or(Ok(()), |(summary, detail)| Err(Diagnostic::error(summary, detail)))
    }

    /// Encrypts data into a JSON envelope on one line. `fields` are added to it in the clear.
    pub fn seal(&self, plain: Vec<u8>, mut fields: Json) -> Result<Vec<u8>> {
        self.check_valid()?;
        let Some(Some(method)) = self.methods.first() else { return Ok(plain) };
        let (data, meta) = method.seal(plain).map_err(|why| {
            Diagnostic::error("Encryption failed", format!("Cannot encrypt: {why}."))
        })?;

        fields["meta"] = json!(meta);
        fields["encrypted_data"] = BASE64.encode(data).into();
        fields["encryption_version"] = "v0".into();
        Ok(fields.to_string().into_bytes())
    }

    /// Decrypts data. Also tells whether it was written with the first method.
    pub fn open(&self, stored: Vec<u8>) -> Result<(Vec<u8>, bool)> {
        self.check_valid()?;
        let failed = |detail: &str| Err(Diagnostic::error("Decryption failed", detail));
        let envelope: Envelope = serde_json::from_slice(&stored).unwrap_or_default();
        let allows_plain = self.methods.is_empty() || self.methods.iter().any(Option::is_none);

        match envelope.encryption_version.as_str() {
            "" if allows_plain => return Ok((stored, !self.is_active())),
            "" => {
                return failed(
                    "The file is not encrypted. To encrypt it, add a fallback with the unencrypted \
                     method for one run.",
                );
            }
            _ if self.methods.is_empty() => {
                return failed(
                    "The file is encrypted and cannot be read without an encryption configuration.",
                );
            }
            "v0" => {}
            version => {
                return failed(&format!("The encryption version {version} is not supported."));
            }
        }

        let mut reasons = String::new();
        for (index, method) in self.methods.iter().enumerate() {
            match method.as_ref().map(|method| method.open(&envelope)) {
                Some(Ok(plain)) => return Ok((plain, index == 0)),
                Some(Err(why)) => reasons += &format!("\n  - {why}"),
                None => {}
            }
        }
        failed(&format!(
            "None of the configured methods can decrypt the file. Check the passphrase and the \
             name of the key provider.{reasons}"
        ))
    }
}

impl AesGcm {
    /// Returns the nonce followed by the ciphertext, and the metadata of the key.
    fn seal(&self, mut data: Vec<u8>) -> Result<(Vec<u8>, Metadata), BackendError> {
        let key = self.keys.encryption_key()?;
        let nonce = random_bytes::<NONCE_LEN>();
        cipher(&key.bytes)?
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(&self.aad),
                &mut data,
            )
            .map_err(|_| BackendError::Key("the data is too large"))?;
        Ok(([&nonce[..], &data].concat(), key.metadata))
    }

    fn open(&self, envelope: &Envelope) -> Result<Vec<u8>, BackendError> {
        let key = self.keys.decryption_key(&envelope.meta)?;
        let mut data = BASE64.decode(&envelope.encrypted_data)?;
        let (nonce, sealed) =
            data.split_first_chunk_mut().ok_or(BackendError::Key("the data is cut short"))?;
        let plain = cipher(&key)?
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(&self.aad), sealed)
            .map_err(|_| BackendError::Key("the key is wrong, or the data is damaged"))?;
        Ok(plain.to_vec())
    }
}

fn cipher(key: &[u8]) -> Result<LessSafeKey, BackendError> {
    let algorithm = if key.len() == 16 { &AES_128_GCM } else { &AES_256_GCM };
    let key = UnboundKey::new(algorithm, key)
        .map_err(|_| BackendError::Key("the key must be 16 or 32 bytes long"))?;
    Ok(LessSafeKey::new(key))
}

//! Key providers with OpenTofu's metadata: `pbkdf2`, and those of [`super::services`].

use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroU32;
use std::sync::Mutex;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_base::id::random_bytes;
use isopod_infra_values::Value;
use ring::pbkdf2;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::services::{self, KeyService};
use crate::BackendError;
use crate::settings::Settings;

const MIN_ITERATIONS: u32 = 200_000;
const MAX_ITERATIONS: u32 = 50_000_000;
const MIN_PASSPHRASE_BYTES: usize = 16;
const MAX_SALT_BYTES: usize = 256;
pub(super) const MAX_KEY_BYTES: usize = 1024;

/// The data from which each provider of a chain recovers its key: base64 of JSON, by provider.
pub(super) type Metadata = BTreeMap<String, String>;

#[derive(Clone)]
pub(super) struct Key {
    pub bytes: Vec<u8>,
    pub metadata: Metadata,
}

/// A source of keys. They are cached, because each line of a journal is encrypted on its own.
pub(super) struct KeyProvider {
    metadata_name: String,
    kind: Kind,
    generated: Mutex<Option<Key>>,
    recovered: Mutex<HashMap<Metadata, Vec<u8>>>,
}

enum Kind {
    Passphrase(String, Pbkdf2),
    Chain(Box<KeyProvider>, Pbkdf2),
    Service(Box<dyn KeyService>),
}

impl KeyProvider {
    pub(super) fn new(
        kind: &str,
        name: &str,
        arguments: &Value,
        chain: Option<Self>,
    ) -> Result<Self, BackendError> {
        let mut settings = Settings::new(arguments);
        let alias = settings.text("encrypted_metadata_alias", &[]);
        let metadata_name = alias.unwrap_or_else(|| format!("key_provider.{kind}.{name}"));

        let kind = match (kind, chain) {
            ("pbkdf2", Some(chain)) => Kind::Chain(chain.into(), Pbkdf2::new(&mut settings)?),
            ("pbkdf2", None) => {
                let passphrase = settings.text("passphrase", &[]).unwrap_or_default();
                if passphrase.len() < MIN_PASSPHRASE_BYTES {
                    return Err(BackendError::InvalidSetting(
                        "the passphrase needs at least 16 characters",
                    ));
                }
                Kind::Passphrase(passphrase, Pbkdf2::new(&mut settings)?)
            }
            (_, Some(_)) => return Err(BackendError::InvalidSetting("only pbkdf2 takes a chain")),
            (_, None) => Kind::Service(
                services::open(kind, &mut settings)?
                    .ok_or_else(|| BackendError::UnsupportedKeyProvider(kind.to_string()))?,
            ),
        };
        settings.done();
        settings.finish()?;
        Ok(Self { metadata_name, kind, generated: Mutex::default(), recovered: Mutex::default() })
    }

    /// Returns the key for writing, which is the same for the whole run.
    pub(super) fn encryption_key(&self) -> Result<Key, BackendError> {
        let mut generated = isopod_base::lock(&self.generated);
        if let Some(key) = &*generated {
            return Ok(key.clone());
        }

        let mut metadata = Metadata::new();
        let (bytes, own) = match &self.kind {
            Kind::Passphrase(passphrase, parameters) => {
                (parameters.derive(passphrase.as_bytes())?, json!(parameters))
            }
            Kind::Chain(inner, parameters) => {
                let secret = inner.encryption_key()?;
                metadata = secret.metadata;
                (parameters.derive(&secret.bytes)?, json!(parameters))
            }
            Kind::Service(service) => service.generate()?,
        };
        metadata.insert(self.metadata_name.clone(), BASE64.encode(own.to_string()));
        Ok(generated.insert(Key { bytes, metadata }).clone())
    }

    /// Returns the key that a file with this metadata was written with.
    pub(super) fn decryption_key(&self, metadata: &Metadata) -> Result<Vec<u8>, BackendError> {
        let mut recovered = isopod_base::lock(&self.recovered);
        if let Some(key) = recovered.get(metadata) {
            return Ok(key.clone());
        }

        let name = &self.metadata_name;
        let own =
            metadata.get(name).ok_or_else(|| BackendError::OtherKeyProvider(name.to_string()))?;
        let own: Json = serde_json::from_slice(&BASE64.decode(own)?)?;
        let key = match &self.kind {
            Kind::Passphrase(passphrase, _) => {
                Pbkdf2::deserialize(own)?.derive(passphrase.as_bytes())?
            }
            Kind::Chain(inner, _) => {
                Pbkdf2::deserialize(own)?.derive(&inner.decryption_key(metadata)?)?
            }
            Kind::Service(service) => service.recover(&own)?,
        };
        recovered.insert(metadata.clone(), key.clone());
        Ok(key)
    }
}

/// The parameters of a derivation, which are also its metadata.
#[derive(Serialize, Deserialize)]
struct Pbkdf2 {
    salt: String,
    iterations: u32,
    hash_function: String,
    key_length: usize,
}

impl Pbkdf2 {
    fn new(settings: &mut Settings) -> Result<Self, BackendError> {
        let iterations = settings.number("iterations", &[])?.unwrap_or(600_000);
        if !(MIN_ITERATIONS..=MAX_ITERATIONS).contains(&iterations) {
            return Err(BackendError::OutOfRange {
                name: "iterations",
                min: MIN_ITERATIONS as usize,
                max: MAX_ITERATIONS as usize,
            });
        }
        let salt_length = settings.number("salt_length", &[])?.unwrap_or(32) as usize;
        if !(1..=MAX_SALT_BYTES).contains(&salt_length) {
            return Err(BackendError::OutOfRange {
                name: "salt_length",
                min: 1,
                max: MAX_SALT_BYTES,
            });
        }

        Ok(Self {
            salt: BASE64.encode(&random_bytes::<MAX_SALT_BYTES>()[..salt_length]),
            iterations,
            hash_function: settings.text("hash_function", &[]).unwrap_or_else(|| "sha512".into()),
            key_length: settings.number("key_length", &[])?.unwrap_or(32) as usize,
        })
    }

    fn derive(&self, secret: &[u8]) -> Result<Vec<u8>, BackendError> {
        let hash = match self.hash_function.as_str() {
            "sha256" => pbkdf2::PBKDF2_HMAC_SHA256,
            "sha512" => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => {
                return Err(BackendError::InvalidSetting(
                    "the hash_function must be sha256 or sha512",
                ));
            }
        };
        // The parameters may come from a file, which must not be able to stall the run.
        let iterations = NonZeroU32::new(self.iterations)
            .filter(|count| count.get() <= MAX_ITERATIONS && self.key_length <= MAX_KEY_BYTES)
            .ok_or(BackendError::InvalidSetting(
                "the iterations or the key_length are out of range",
            ))?;

        let mut key = vec![0; self.key_length];
        pbkdf2::derive(hash, iterations, &BASE64.decode(&self.salt)?, secret, &mut key);
        Ok(key)
    }
}

//! OpenTofu's encryption of state and plans, with the `pbkdf2` key provider and the `aes_gcm` method.

use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, PoisonError};

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_base::id::random_bytes;
use isopod_infra_language::{Block, Body, Diagnostic, Result, Scope, evaluate_as};
use isopod_infra_values::{Type, Value};
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

const MIN_ITERATIONS: i64 = 200_000;
const MAX_ITERATIONS: u32 = 50_000_000;
const MIN_PASSPHRASE_BYTES: usize = 16;

/// The methods for one kind of file. The first one writes, and any may read; `None` is no encryption.
#[derive(Clone, Default)]
pub struct Encryption(Vec<Option<Arc<Method>>>);

struct Method {
    meta_key: String,
    passphrase: String,
    aad: Vec<u8>,
    parameters: Parameters,
    keys: Mutex<HashMap<Parameters, Vec<u8>>>,
}

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Parameters {
    salt: String,
    iterations: u32,
    hash_function: String,
    key_length: usize,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Envelope {
    meta: BTreeMap<String, String>,
    encrypted_data: String,
    encryption_version: String,
}

impl Encryption {
    /// Reads the settings for `target`, which is `state`, `plan` or `remote_state_data_sources`.
    pub fn from_block(body: &Body, target: &str, scope: &dyn Scope) -> Result<Self> {
        let mut body = body.clone().with_blocks(&[
            ("key_provider", 2),
            ("method", 2),
            ("state", 0),
            ("plan", 0),
            ("remote_state_data_sources", 0),
        ])?;
        let (providers, methods, mut chosen) = (
            body.take_blocks("key_provider"),
            body.take_blocks("method"),
            body.take_blocks(target),
        );
        ["state", "plan", "remote_state_data_sources"]
            .into_iter()
            .for_each(|kind| drop(body.take_blocks(kind)));
        body.finish()?;
        let mut list = Vec::new();
        let mut enforced = false;
        while let Some(block) = chosen.pop() {
            let mut body = block.body.with_blocks(&[("fallback", 0), ("default", 0)])?;
            enforced |= setting(&mut body, "enforced", &Type::Bool, scope)?.as_bool() == Some(true);
            chosen = [body.take_blocks("fallback"), body.take_blocks("default")].concat();
            if body.get("method").is_some() {
                list.push(method(
                    referenced(&mut body, "method", "method", &methods)?,
                    &providers,
                    scope,
                )?);
            }
            if enforced && list.iter().any(Option::is_none) {
                return Err(block.span.error(
                    "Unencrypted method is forbidden",
                    "The unencrypted method cannot be used with enforced = true.",
                ));
            }
            body.finish()?;
        }
        Ok(Self(list))
    }

    /// Tells whether written data is encrypted.
    pub fn is_active(&self) -> bool {
        self.0.first().is_some_and(Option::is_some)
    }

    /// Encrypts data into a JSON envelope on one line. `fields` are added to it in the clear.
    pub fn seal(&self, plain: Vec<u8>, mut fields: Json) -> Result<Vec<u8>> {
        let Some(Some(method)) = self.0.first() else { return Ok(plain) };
        let (nonce, mut data) = (random_bytes::<NONCE_LEN>(), plain);
        let sealed = method.key(&method.parameters).and_then(|key| {
            key.seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(&method.aad),
                &mut data,
            )
            .ok()
        });
        sealed.ok_or_else(|| {
            Diagnostic::error(
                "Encryption failed",
                "The key_length must be 16 or 32, and the hash_function sha256 or sha512.",
            )
        })?;
        fields["meta"] =
            json!({&method.meta_key: BASE64.encode(json!(method.parameters).to_string())});
        (fields["encrypted_data"], fields["encryption_version"]) =
            (BASE64.encode([&nonce[..], &data].concat()).into(), "v0".into());
        Ok(fields.to_string().into_bytes())
    }

    /// Decrypts data. Also tells whether it was written with the first method.
    pub fn open(&self, stored: Vec<u8>) -> Result<(Vec<u8>, bool)> {
        let failed = |detail: &str| Diagnostic::error("Decryption failed", detail);
        let envelope: Envelope = serde_json::from_slice(&stored).unwrap_or_default();
        if envelope.encryption_version.is_empty() {
            if self.0.is_empty() || self.0.iter().any(Option::is_none) {
                return Ok((stored, !self.is_active()));
            }
            return Err(failed(
                "The file is not encrypted. To encrypt it, add a fallback with the unencrypted \
                 method for one run.",
            ));
        }
        if self.0.is_empty() {
            return Err(failed(
                "The file is encrypted and cannot be read without an encryption configuration.",
            ));
        }
        let opened = self
            .0
            .iter()
            .enumerate()
            .find_map(|(index, method)| Some((method.as_ref()?.open(&envelope)?, index == 0)));
        opened.ok_or_else(|| {
            failed(
                "None of the configured methods can decrypt the file. Check the passphrase and \
                 the name of the key provider.",
            )
        })
    }
}

impl Method {
    fn key(&self, parameters: &Parameters) -> Option<LessSafeKey> {
        let cipher = match parameters.key_length {
            16 => &AES_128_GCM,
            32 => &AES_256_GCM,
            _ => return None,
        };
        let hash = match &*parameters.hash_function {
            "sha256" => pbkdf2::PBKDF2_HMAC_SHA256,
            "sha512" => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return None,
        };
        let (salt, iterations) = (
            BASE64.decode(&parameters.salt).ok()?,
            NonZeroU32::new(parameters.iterations).filter(|count| count.get() <= MAX_ITERATIONS)?,
        );
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        let key = keys.entry(parameters.clone()).or_insert_with(|| {
            let mut key = vec![0; parameters.key_length];
            pbkdf2::derive(hash, iterations, &salt, self.passphrase.as_bytes(), &mut key);
            key
        });
        UnboundKey::new(cipher, key).ok().map(LessSafeKey::new)
    }

    fn open(&self, envelope: &Envelope) -> Option<Vec<u8>> {
        let parameters =
            serde_json::from_slice(&BASE64.decode(envelope.meta.get(&self.meta_key)?).ok()?)
                .ok()?;
        let mut data = BASE64.decode(&envelope.encrypted_data).ok()?;
        let (nonce, sealed) = data.split_first_chunk_mut()?;
        Some(
            self.key(&parameters)?
                .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(&self.aad), sealed)
                .ok()?
                .to_vec(),
        )
    }
}

fn setting(body: &mut Body, name: &str, ty: &Type, scope: &dyn Scope) -> Result<Value> {
    body.take(name)
        .map_or(Ok(Value::NULL), |expr| evaluate_as(&expr, ty, "Unsuitable value type", scope))
}

/// Follows an argument of the form `KIND.TYPE.NAME` to its block.
fn referenced<'a>(
    body: &mut Body,
    argument: &str,
    kind: &str,
    blocks: &'a [Block],
) -> Result<&'a Block> {
    let reference = body
        .take(argument)
        .and_then(|expr| expr.as_traversal())
        .map(|traversal| traversal.prefix(usize::MAX));
    let found = blocks
        .iter()
        .rfind(|block| Some(format!("{kind}.{}", block.labels.join("."))) == reference);
    found.ok_or_else(|| {
        body.span.error(
            "Invalid encryption configuration",
            format!(
                "The argument \"{argument}\" must refer to a {kind} block, as in {kind}.TYPE.NAME."
            ),
        )
    })
}

fn method(block: &Block, providers: &[Block], scope: &dyn Scope) -> Result<Option<Arc<Method>>> {
    let unsupported = |block: &Block, supported: &str| {
        block.span.error(
            "Unsupported encryption configuration",
            format!(
                "isopod does not support the {} \"{}\"; it supports {supported}.",
                block.kind, block.labels[0]
            ),
        )
    };
    match &*block.labels[0] {
        "unencrypted" => return Ok(None),
        "aes_gcm" => {}
        _ => return Err(unsupported(block, "aes_gcm and unencrypted")),
    }
    let mut body = block.body.clone();
    let provider = referenced(&mut body, "keys", "key_provider", providers)?;
    if &*provider.labels[0] != "pbkdf2" {
        return Err(unsupported(provider, "pbkdf2"));
    }
    let aad = setting(&mut body, "aad", &Type::list(Type::Number), scope)?
        .children()
        .filter_map(|byte| u8::try_from(byte.as_i64()?).ok())
        .collect();
    body.finish()?;
    let body = &mut provider.body.clone();
    let mut number = |name, default| {
        setting(body, name, &Type::Number, scope).map(|value| value.as_i64().unwrap_or(default))
    };
    let (iterations, key_length, salt_length) =
        (number("iterations", 600_000)?, number("key_length", 32)?, number("salt_length", 32)?);
    let mut text = |name, default: &str| {
        setting(body, name, &Type::String, scope)
            .map(|value| value.as_str().unwrap_or(default).to_owned())
    };
    let (passphrase, hash_function, meta_key) = (
        text("passphrase", "")?,
        text("hash_function", "sha512")?,
        text("encrypted_metadata_alias", &format!("key_provider.pbkdf2.{}", provider.labels[1]))?,
    );
    if passphrase.len() < MIN_PASSPHRASE_BYTES
        || !(MIN_ITERATIONS..=MAX_ITERATIONS.into()).contains(&iterations)
        || !(1..=256).contains(&salt_length)
    {
        return Err(provider.span.error(
            "Invalid encryption configuration",
            "The passphrase needs at least 16 characters, iterations must be at least 200000, and \
             salt_length at most 256.",
        ));
    }
    let parameters = Parameters {
        salt: BASE64.encode(&random_bytes::<256>()[..salt_length as usize]),
        iterations: iterations as u32,
        hash_function,
        key_length: key_length as usize,
    };
    body.finish().map(|()| {
        Some(Arc::new(Method { meta_key, passphrase, aad, parameters, keys: Mutex::default() }))
    })
}

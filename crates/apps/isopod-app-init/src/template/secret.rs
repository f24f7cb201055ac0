//! Random values in the forms that templates ask for.

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use hmac::{Hmac, KeyInit, Mac};
use isopod_base::times::Timestamp;
use serde_json::{Value, json};
use sha2::Sha256;

/// The most characters or bytes of a value.
pub(super) const LENGTH_MAX: usize = 4096;
const TOKEN_LIFETIME_S: i64 = 100 * 365 * 24 * 3600;

const LOWER: &str = "abcdefghijklmnopqrstuvwxyz";
const UPPER: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
const DIGITS: &str = "0123456789";
/// The symbols that need no escape in a URL or a shell.
const SYMBOLS: &str = "_.";

pub(super) fn lowercase(length: usize) -> String {
    from_classes(length, &[LOWER, DIGITS])
}

pub(super) fn alphanumeric(length: usize) -> String {
    from_classes(length, &[LOWER, UPPER, DIGITS])
}

pub(super) fn with_symbols(length: usize) -> String {
    from_classes(length, &[LOWER, UPPER, DIGITS, SYMBOLS])
}

pub(super) fn hexadecimal(digits: usize) -> String {
    let mut text =
        isopod_base::hex::encode(Vec::from_iter(random_bytes().take(digits.div_ceil(2))));
    text.truncate(digits);
    text
}

pub(super) fn base64(bytes: usize) -> String {
    BASE64_STANDARD.encode(Vec::from_iter(random_bytes().take(bytes)))
}

/// Returns a JSON Web Token with these claims. It lasts a century, unless they say otherwise.
pub(super) fn token(key: &str, mut claims: Value) -> Result<String> {
    let fields = claims.as_object_mut().context("expected a token's claims as a JSON object")?;
    let now = Timestamp::now().seconds();
    fields.entry("iat").or_insert(now.into());
    fields.entry("exp").or_insert((now + TOKEN_LIFETIME_S).into());

    let encode = |part: &Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
    let signed = format!("{}.{}", encode(&json!({"alg": "HS256", "typ": "JWT"})), encode(&claims));
    let signature =
        Hmac::<Sha256>::new_from_slice(key.as_bytes())?.chain_update(&signed).finalize();
    Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature.into_bytes())))
}

/// Returns a text that starts with the first class, as an account's name must, and that has every
/// class, as many programs demand of a password.
fn from_classes(length: usize, classes: &[&str]) -> String {
    let alphabet = classes.concat().into_bytes();
    loop {
        // Dropping the bytes beyond the alphabet keeps all characters equally likely.
        let characters = random_bytes().filter_map(|byte| alphabet.get(usize::from(byte & 63)));
        let text = String::from_iter(characters.take(length).map(|byte| char::from(*byte)));

        let has_all = classes.iter().all(|class| text.contains(|c| class.contains(c)));
        if length < classes.len() || has_all && text.starts_with(|c| classes[0].contains(c)) {
            return text;
        }
    }
}

fn random_bytes() -> impl Iterator<Item = u8> {
    std::iter::repeat_with(isopod_base::id::random_bytes::<64>).flatten()
}

//! Parsers of option values. Each error says what was expected.

use std::path::PathBuf;
use std::time::Duration;

use isopod_base::units::{parse_bool, parse_bytes};
use isopod_tls::{Policy, Version};

use super::url::Url;
use super::{Settings, duration};

/// The largest request that fits into a message between members.
const MAX_REQUEST_BYTES: usize = 48 << 20;
/// Ten years: longer lives would overflow the clock's arithmetic.
const MAX_TOKEN_SECONDS: u64 = 10 * 365 * 24 * 3600;

pub(super) fn switch(value: &str) -> Result<bool, String> {
    parse_bool(value).ok_or_else(|| "expected true or false".to_owned())
}

/// Reads an integer as Go's flags do: with underscores, and in the base that its prefix names.
pub(super) fn number<N: TryFrom<i128>>(text: &str) -> Result<N, String> {
    let digits = text.replace('_', "").to_ascii_lowercase();
    let bases = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)];
    let prefixed = bases.into_iter().find_map(|(prefix, base)| {
        Some((digits.strip_prefix(prefix).filter(|rest| !rest.is_empty())?, base))
    });
    let (digits, base) = prefixed.unwrap_or((&digits, 10));
    let number = i128::from_str_radix(digits, base).ok().and_then(|it| N::try_from(it).ok());
    number.ok_or_else(|| "expected a number".to_owned())
}

pub(super) fn millis(text: &str) -> Result<Duration, String> {
    match number::<u32>(text)? {
        0 => Err("expected milliseconds above 0".to_owned()),
        millis => Ok(Duration::from_millis(millis.into())),
    }
}

pub(super) fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}

pub(super) fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// `NAME=URL,NAME=URL`; a name may stand several times.
pub(super) fn cluster(text: &str) -> Result<Vec<(String, Vec<Url>)>, String> {
    let mut members: Vec<(String, Vec<Url>)> = Vec::new();
    for entry in list(text) {
        let (name, url) = entry.split_once('=').ok_or("expected NAME=URL,NAME=URL")?;
        let url = Url::parse(url)?;
        match members.iter_mut().find(|(known, _)| known == name) {
            Some((_, urls)) => urls.push(url),
            None => members.push((name.to_owned(), vec![url])),
        }
    }
    Ok(members)
}

pub(super) fn state(text: &str) -> Result<bool, String> {
    match text {
        "new" => Ok(true),
        "existing" => Ok(false),
        _ => Err("expected new or existing".to_owned()),
    }
}

/// 0 is the default; etcd turns the quota off below 0.
pub(super) fn quota(text: &str) -> Result<u64, String> {
    Ok(match number::<i64>(text)? {
        0 => 2 << 30,
        bytes => u64::try_from(bytes).unwrap_or(u64::MAX >> 1),
    })
}

pub(super) fn size(text: &str) -> Result<u64, String> {
    parse_bytes(text).map_err(|_| "expected bytes, such as 1073741824 or 1GiB".to_owned())
}

/// Reads a duration of which 0 means never.
pub(super) fn interval(text: &str) -> Result<Option<Duration>, String> {
    Ok(Some(duration::parse(text)?).filter(|interval| !interval.is_zero()))
}

/// 0 is no limit.
pub(super) fn streams(text: &str) -> Result<u32, String> {
    Ok(Some(number(text)?).filter(|limit| *limit > 0).unwrap_or(u32::MAX))
}

/// 0 is the default.
pub(super) fn token_life(text: &str) -> Result<Duration, String> {
    let seconds = Some(number::<u64>(text)?).filter(|seconds| *seconds > 0).unwrap_or(300);
    Ok(Duration::from_secs(seconds.min(MAX_TOKEN_SECONDS)))
}

pub(super) fn request_bytes(settings: &mut Settings, text: &str) -> Result<(), String> {
    let bytes: usize = number(text)?;
    if bytes > MAX_REQUEST_BYTES {
        settings.moot.push(format!("--max-request-bytes is limited to {MAX_REQUEST_BYTES}"));
    }
    settings.max_request_bytes = bytes.min(MAX_REQUEST_BYTES);
    Ok(())
}

/// Like etcd, falls back to the default for a cost that bcrypt does not have.
pub(super) fn bcrypt_cost(settings: &mut Settings, text: &str) -> Result<(), String> {
    match number(text)? {
        cost @ 4..=31 => settings.bcrypt_cost = cost,
        cost => settings.moot.push(format!("--bcrypt-cost {cost} is not from 4 to 31; using 10")),
    }
    Ok(())
}

pub(super) fn tls_version(text: &str) -> Result<Option<Version>, String> {
    match text {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(Version::Tls12)),
        "TLS1.3" => Ok(Some(Version::Tls13)),
        _ => Err("expected TLS1.2 or TLS1.3".to_owned()),
    }
}

/// Accepts the legacy suites that Go knows too, but never negotiates them.
pub(super) fn cipher_suites(settings: &mut Settings, text: &str) -> Result<(), String> {
    let names = list(text);
    for name in names.iter().filter(|name| !Policy::supports_cipher_suite(name)) {
        let legacy = name.starts_with("TLS_RSA_WITH_")
            || (name.starts_with("TLS_ECDHE_")
                && (name.contains("_CBC_") || name.contains("_RC4_")));
        if !legacy {
            return Err(format!("unexpected TLS cipher suite {name:?}"));
        }
        settings.moot.push(format!("the cipher suite {name} is not supported and is left out"));
    }
    settings.tls.cipher_suites = names;
    Ok(())
}

/// An empty list means every origin, as in etcd.
pub(super) fn origins(text: &str) -> Vec<String> {
    let origins = list(if text.trim().is_empty() { "*" } else { text });
    origins.iter().map(|origin| origin.trim_end_matches('/').to_owned()).collect()
}

/// Options that have only some values here.
pub(super) fn one_of(text: &str, allowed: &[&str]) -> Result<(), String> {
    match allowed.contains(&text) {
        true => Ok(()),
        false => Err(format!("expected {}", allowed.join(" or "))),
    }
}

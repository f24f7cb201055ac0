//! Encodings, hashes and identifiers.

use std::io::Read;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use isopod_base::{hex, id::random_bytes, percent, uuid};
use isopod_infra_values::{Type, Value, json, quote};
use md5::Md5;
use rsa::{Pkcs1v15Encrypt, PrivateKey, pkcs1::DecodeRsaPrivateKey, pkcs8::DecodePrivateKey};
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha512};

use crate::Mode::Strict;
use crate::{Call, Entry, Outcome, bad, yaml};

const MAX_INFLATED_BYTES: u64 = 256 << 20;

pub(crate) const TABLE: &[Entry] = &[
    ("base64encode(str string) string", Strict, |c| Ok(BASE64.encode(c.text(0)).into())),
    ("base64decode(str string) string", Strict, |c| utf8(unbase64(c.text(0))?)),
    ("base64gzip(str string) string", Strict, gzip),
    ("base64gunzip(str string) string", Strict, |c| {
        let mut bytes = Vec::new();
        let length = flate2::read::MultiGzDecoder::new(&unbase64(c.text(0))?[..])
            .take(MAX_INFLATED_BYTES + 1)
            .read_to_end(&mut bytes)?;
        if length as u64 > MAX_INFLATED_BYTES {
            Err("the result is larger than 256 MiB".into())
        } else {
            utf8(bytes)
        }
    }),
    ("textencodebase64(string string, encoding string) string", Strict, encode_text),
    ("textdecodebase64(source string, encoding string) string", Strict, |c| {
        let bytes = unbase64(c.text(0))?;
        let (text, _, malformed) = encoding(c)?.decode(&bytes);
        if malformed {
            Err(bad(0, "the given string contains symbols that are not defined in this encoding"))
        } else {
            Ok(text.as_ref().into())
        }
    }),
    ("csvdecode(str string) any", Strict, csv),
    ("jsonencode(val any?) string", Strict, |c| Ok(json::encode(&c.args[0]).into())),
    ("jsondecode(str string) any", Strict, |c| Ok(json::decode_untyped(c.text(0))?)),
    ("yamlencode(value any?) string", Strict, |c| Ok(yaml::encode(&c.args[0]).into())),
    ("yamldecode(src string) any", Strict, |c| yaml::decode(c.text(0))),
    ("urlencode(str string) string", Strict, |c| Ok(percent::encode_query(c.text(0)).into())),
    ("urldecode(str string) string", Strict, url_decode),
    ("md5(str string) string", Strict, |c| Ok(hex::encode(Md5::digest(c.text(0))).into())),
    ("sha1(str string) string", Strict, |c| Ok(hex::encode(Sha1::digest(c.text(0))).into())),
    ("sha256(str string) string", Strict, |c| Ok(hex::encode(Sha256::digest(c.text(0))).into())),
    ("sha512(str string) string", Strict, |c| Ok(hex::encode(Sha512::digest(c.text(0))).into())),
    ("base64sha256(str string) string", Strict, |c| {
        Ok(BASE64.encode(Sha256::digest(c.text(0))).into())
    }),
    ("base64sha512(str string) string", Strict, |c| {
        Ok(BASE64.encode(Sha512::digest(c.text(0))).into())
    }),
    ("bcrypt(str string, cost... number) string", Strict, |c| {
        impure(c, || {
            let cost = if c.args.len() > 1 { u32::try_from(c.integer(1)?)? } else { 10 };
            Ok(bcrypt::hash_with_salt(c.text(0), cost, random_bytes())?
                .format_for_version(bcrypt::Version::TwoA))
        })
    }),
    ("rsadecrypt(ciphertext string, privatekey string) string", Strict, |c| {
        let pem = c.text(1).trim();
        let key = PrivateKey::from_pkcs1_pem(pem)
            .or_else(|_| PrivateKey::from_pkcs8_pem(pem))
            .map_err(|_| bad(1, "an RSA key in PKCS #1 or PKCS #8 PEM is required"))?;
        utf8(key.decrypt(Pkcs1v15Encrypt, &unbase64(c.text(0))?)?)
    }),
    ("uuid() string", Strict, |c| impure(c, || Ok(uuid::format(&random_bytes::<16>())))),
    ("uuidv5(namespace string, name string) string", Strict, uuid_v5),
];

/// Runs a function whose result differs between calls, unless this is a plan.
pub(crate) fn impure(call: &Call<'_>, run: impl FnOnce() -> Outcome<String>) -> Outcome {
    Ok(if call.functions.planning { Value::unknown_not_null(Type::String) } else { run()?.into() })
}

fn unbase64(text: &str) -> Outcome<Vec<u8>> {
    Ok(BASE64.decode(text.replace(['\r', '\n'], "")).map_err(|_| "failed to decode base64 data")?)
}

fn utf8(bytes: Vec<u8>) -> Outcome {
    Ok(String::from_utf8(bytes).map_err(|_| "the result is not valid UTF-8")?.into())
}

/// Frames the stream as Go does: without a time, and from an unknown system.
fn gzip(call: &Call<'_>) -> Outcome {
    const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
    let input = call.text(0).as_bytes();
    let mut crc = flate2::Crc::new();
    crc.update(input);
    Ok(BASE64
        .encode(
            [
                &HEADER[..],
                &crate::deflate::compress(input),
                &crc.sum().to_le_bytes(),
                &crc.amount().to_le_bytes(),
            ]
            .concat(),
        )
        .into())
}

fn encoding(call: &Call<'_>) -> Outcome<&'static Encoding> {
    if call.text(1).eq_ignore_ascii_case("utf-16") {
        return Ok(UTF_16BE);
    }
    Encoding::for_label(call.text(1).as_bytes()).ok_or_else(|| {
        bad(1, format!("{} is not a supported IANA encoding name or alias", quote(call.text(1))))
    })
}

fn encode_text(call: &Call<'_>) -> Outcome {
    let text = call.text(0);
    let encoding = encoding(call)?;
    let order_mark = call.text(1).eq_ignore_ascii_case("utf-16").then_some(0xfeff);
    let bytes: Vec<u8> = match encoding.encode(text) {
        _ if encoding == UTF_16LE => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        _ if encoding == UTF_16BE => {
            order_mark.into_iter().chain(text.encode_utf16()).flat_map(u16::to_be_bytes).collect()
        }
        (_, _, true) => {
            return Err(bad(
                0,
                "the given string contains characters that cannot be represented in this encoding",
            ));
        }
        (bytes, ..) => bytes.into_owned(),
    };
    Ok(BASE64.encode(bytes).into())
}

fn url_decode(call: &Call<'_>) -> Outcome {
    let text = call.text(0).replace('+', " ");
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        bytes.extend(part.get(..2).and_then(hex::decode).ok_or("invalid URL escape")?);
        bytes.extend(&part.as_bytes()[2..]);
    }
    utf8(bytes)
}

fn uuid_v5(call: &Call<'_>) -> Outcome {
    let namespace = match [("dns", 0), ("url", 1), ("oid", 2), ("x500", 4)]
        .iter()
        .find(|(name, _)| *name == call.text(0))
    {
        Some((_, digit)) => format!("6ba7b81{digit}9dad11d180b400c04fd430c8"),
        None => call.text(0).trim_start_matches("urn:uuid:").replace(['-', '{', '}'], ""),
    };
    let namespace = hex::decode(&namespace)
        .filter(|bytes| bytes.len() == 16)
        .ok_or_else(|| bad(0, "must be dns, url, oid, x500 or a UUID"))?;
    let digest = Sha1::new().chain_update(namespace).chain_update(call.text(1)).finalize();
    Ok(uuid::format(&uuid::with_version(std::array::from_fn(|index| digest[index]), 5)).into())
}

fn csv(call: &Call<'_>) -> Outcome {
    let text = call.text(0).replace("\r\n", "\n");
    let mut rest = text.trim_start_matches('\n');
    let mut rows = Vec::new();
    while !rest.is_empty() {
        let mut row = vec![csv_field(&mut rest)?];
        while let Some(after) = rest.strip_prefix(',') {
            rest = after;
            row.push(csv_field(&mut rest)?);
        }
        if !rest.is_empty() && !rest.starts_with('\n') {
            return Err(format!("misplaced quote in record {}", rows.len() + 1).into());
        }
        rest = rest.trim_start_matches('\n');
        rows.push(row);
    }
    let (header, rows) = rows.split_first().ok_or("missing header line")?;
    let columns: std::collections::BTreeSet<&str> = header.iter().map(String::as_str).collect();
    if columns.len() < header.len() {
        return Err("duplicate column name".into());
    }
    if let Some(index) = rows.iter().position(|row| row.len() != header.len()) {
        return Err(format!("wrong number of fields in record {}", index + 2).into());
    }
    let objects = rows.iter().map(|row| {
        Value::object(
            header.iter().zip(row).map(|(name, field)| (name.as_str(), field.as_str().into())),
        )
    });
    Ok(Value::list(
        &Type::object(columns.into_iter().map(|name| (name, Type::String))),
        objects.collect(),
    ))
}

fn csv_field(rest: &mut &str) -> Outcome<String> {
    let mut quoted = Vec::new();
    while let Some(inner) = rest.strip_prefix('"') {
        let (part, after) = inner.split_once('"').ok_or("missing closing quote")?;
        quoted.push(part);
        *rest = after;
    }
    if !quoted.is_empty() {
        return Ok(quoted.join("\""));
    }
    let (field, after) = rest.split_at(rest.find([',', '\n', '"']).unwrap_or(rest.len()));
    *rest = after;
    Ok(field.into())
}

//! PostgreSQL's password exchanges: clear text, MD5, and SCRAM-SHA-256 (RFC 5802 and 7677).

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_base::hex;
use md5::{Digest, Md5};
use ring::{digest, hmac, pbkdf2};
use unicode_normalization::UnicodeNormalization;

use super::wire::Connection;
use crate::BackendError;

const OK: u32 = 0;
const CLEARTEXT_PASSWORD: u32 = 3;
const MD5_PASSWORD: u32 = 5;
const SASL: u32 = 10;
const SASL_CONTINUE: u32 = 11;
const SASL_FINAL: u32 = 12;
/// The server chooses the number, and must not be able to stall the run.
const MAX_ITERATIONS: u32 = 10_000_000;

/// Answers the server's requests until it accepts the user.
pub(super) fn log_in(
    connection: &mut Connection,
    user: &str,
    password: &str,
) -> Result<(), BackendError> {
    let (method, data) = request(connection)?;
    match method {
        OK => return Ok(()),
        CLEARTEXT_PASSWORD => connection.send(&[(b'p', format!("{password}\0").as_bytes())])?,
        MD5_PASSWORD => {
            let stored = hex::encode(Md5::digest(format!("{password}{user}")));
            let salted = hex::encode(Md5::digest([stored.as_bytes(), &data].concat()));
            connection.send(&[(b'p', format!("md5{salted}\0").as_bytes())])?;
        }
        SASL => scram(connection, password)?,
        _ => {
            return Err(BackendError::UnexpectedAnswer(
                "the server asks for an authentication method other than password, md5, \
                        scram-sha-256 or cert",
            ));
        }
    }
    expect(connection, OK).map(drop)
}

fn request(connection: &mut Connection) -> Result<(u32, Vec<u8>), BackendError> {
    let (tag, body) = connection.receive_or_fail()?;
    let (code, data) = body
        .split_first_chunk()
        .filter(|_| tag == b'R')
        .ok_or(BackendError::UnexpectedAnswer("the server does not speak PostgreSQL's protocol"))?;
    Ok((u32::from_be_bytes(*code), data.into()))
}

fn expect(connection: &mut Connection, expected: u32) -> Result<String, BackendError> {
    match request(connection)? {
        (code, data) if code == expected => Ok(String::from_utf8(data)?),
        _ => Err(BackendError::UnexpectedAnswer("the server broke off the authentication")),
    }
}

fn scram(connection: &mut Connection, password: &str) -> Result<(), BackendError> {
    let nonce = BASE64.encode(isopod_base::id::random_bytes::<18>());
    let client_first = format!("n=,r={nonce}");
    let initial = format!("n,,{client_first}");
    let length = super::wire::length(initial.len())?;
    connection.send(&[(b'p', &[b"SCRAM-SHA-256\0", &length[..], initial.as_bytes()].concat())])?;

    let server_first = expect(connection, SASL_CONTINUE)?;
    let field = |name| server_first.split(',').find_map(|field| field.strip_prefix(name));
    let invalid = || BackendError::UnexpectedAnswer("the server's SCRAM challenge is invalid");
    let both_nonces = field("r=").filter(|both| both.starts_with(&nonce)).ok_or_else(invalid)?;
    let salt = BASE64.decode(field("s=").ok_or_else(invalid)?)?;
    let iterations = field("i=").and_then(|count| count.parse::<NonZeroU32>().ok());
    let iterations =
        iterations.filter(|count| count.get() <= MAX_ITERATIONS).ok_or_else(invalid)?;

    // The server stores the password in this normal form (SASLprep).
    let password: String = password.nfkc().collect();
    let mut salted = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, &salt, password.as_bytes(), &mut salted);
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    let client_key = hmac::sign(&key(&salted), b"Client Key");
    let server_key = hmac::sign(&key(&salted), b"Server Key");

    let client_final = format!("c=biws,r={both_nonces}");
    let transcript = format!("{client_first},{server_first},{client_final}");
    let stored_key = digest::digest(&digest::SHA256, client_key.as_ref());
    let signature = hmac::sign(&key(stored_key.as_ref()), transcript.as_bytes());
    let proof: Vec<u8> =
        client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
    connection.send(&[(b'p', format!("{client_final},p={}", BASE64.encode(proof)).as_bytes())])?;

    let server_final = expect(connection, SASL_FINAL)?;
    let server_proof = BASE64.decode(server_final.trim_start_matches("v="))?;
    hmac::verify(&key(server_key.as_ref()), transcript.as_bytes(), &server_proof).map_err(|_| {
        BackendError::UnexpectedAnswer("the server could not prove that it knows the password")
    })
}

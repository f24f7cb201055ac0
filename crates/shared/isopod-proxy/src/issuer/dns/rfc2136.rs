//! Dynamic updates (RFC 2136) with a transaction signature (RFC 8945), over TCP.
//!
//! The answer's signature is not checked. It could only forge a success, and the record is looked
//! up afterwards anyway.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::times::Timestamp;
use isopod_dns::{Data, Failure, Query, Records, kinds};
use isopod_http::{Retries, RetryPolicy, Setback};
use ring::hmac;

use super::{Api, Change, Kind, Record, Settings, TTL_S, propagation};
use crate::Cause;

const TIMEOUT: Duration = Duration::from_secs(15);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// The issuer's back-off deals with longer outages.
const RETRY: RetryPolicy = RetryPolicy { attempts: 3, ..RetryPolicy::USUAL };
const OPCODE_UPDATE: u16 = 5 << 11;
const CLASS_IN: u16 = 1;
/// In an update, it deletes one record.
const CLASS_NONE: u16 = 254;
const CLASS_ANY: u16 = 255;
const TYPE_TSIG: u16 = 250;
/// The difference of clocks that the server is asked to accept.
const FUDGE_S: u16 = 300;

pub(super) struct Server {
    pub(super) address: String,
    key_name: String,
    algorithm: String,
    key: hmac::Key,
}

impl Server {
    pub(super) fn parse(settings: &mut Settings) -> Result<Self, String> {
        let address = settings.require("server")?;
        let key_name = crate::settings::domain(&settings.require("key_name")?);
        let key_name = key_name.ok_or("key_name is not a domain name")?;
        let secret = STANDARD.decode(settings.require("secret")?);
        let secret = secret.map_err(|_| "secret is not base64")?;

        let algorithm = settings.take("algorithm").unwrap_or_else(|| "hmac-sha256".into());
        let digest = match algorithm.as_str() {
            "hmac-sha1" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            "hmac-sha256" => hmac::HMAC_SHA256,
            "hmac-sha384" => hmac::HMAC_SHA384,
            "hmac-sha512" => hmac::HMAC_SHA512,
            _ => return Err("algorithm must be hmac-sha1, -sha256, -sha384 or -sha512".into()),
        };
        Ok(Self { address, key_name, algorithm, key: hmac::Key::new(digest, &secret) })
    }

    /// Appends the signature (section 4.3 of RFC 8945).
    fn sign(&self, message: &mut Vec<u8>, now_s: i64) {
        let time = [&now_s.to_be_bytes()[2..], &FUDGE_S.to_be_bytes()].concat();
        // The error code, and the length of the other data.
        let no_error = [0; 4];
        let mut signed = message.clone();
        put_name(&mut signed, &self.key_name);
        signed.extend(CLASS_ANY.to_be_bytes());
        signed.extend(0_u32.to_be_bytes());
        put_name(&mut signed, &self.algorithm);
        signed.extend(time.iter().chain(&no_error));

        let mut data = Vec::new();
        put_name(&mut data, &self.algorithm);
        data.extend(time);
        put_counted(&mut data, hmac::sign(&self.key, &signed).as_ref());
        data.extend(message[..2].iter().chain(&no_error));

        put_record(message, &self.key_name, TYPE_TSIG, CLASS_ANY, 0, &data);
        // The signature is the only additional record.
        message[11] = 1;
    }

    /// Returns the addresses that the server has for a name, each with its TTL.
    fn query(&self, name: &str, kind: Kind) -> Result<Vec<(IpAddr, u32)>, Cause> {
        let query = Query::new(name, kind.code())?;
        let mut answer = Err("it has no address".into());
        for server in propagation::addresses(&self.address)? {
            answer = answer.or_else(|_: Cause| Ok(isopod_dns::ask(server, &query, QUERY_TIMEOUT)?));
        }
        let records = match Records::read(&answer?) {
            Err(Failure::NoSuchHost) => return Ok(Vec::new()),
            records => records?.answers,
        };

        // The addresses of a CNAME's target are not the name's own.
        let own = records.into_iter().filter(|it| it.name.trim_end_matches('.') == name);
        let address = |record: isopod_dns::Record| match record.data {
            Data::Address(address) => Some((address, record.ttl)),
            _ => None,
        };
        Ok(own.filter_map(address).collect())
    }

    /// Returns the header of the first answer from any address. An update has the same result if it
    /// arrives twice.
    fn send(&self, message: &[u8]) -> Result<[u8; 12], Cause> {
        let mut retries = Retries::new(&RETRY);
        loop {
            let mut answer = Err("it has no address".into());
            for address in propagation::addresses(&self.address)? {
                answer = answer.or_else(|_: Cause| exchange(address, message));
            }
            let Err(error) = &answer else { return answer };
            let wait = retries.next_wait(Setback::Failure);
            std::thread::sleep(wait.ok_or_else(|| format!("{}: {error}", self.address))?);
        }
    }
}

impl Api for Server {
    fn change(&self, zone: &str, record: &Record, change: Change) -> Result<(), Cause> {
        // A server gives all of a name's records the TTL of the last one added.
        let is_new_address = change == Change::Add && record.kind != Kind::Txt;
        let others =
            if is_new_address { self.query(&record.name, record.kind)? } else { Vec::new() };
        let ttl_s = others.first().map_or(TTL_S, |(_, ttl_s)| *ttl_s);

        let mut message = update(zone, record, change, ttl_s);
        self.sign(&mut message, Timestamp::now().seconds());

        let header = self.send(&message)?;
        if header[..2] != message[..2] {
            return Err("the server answered another message".into());
        }

        let reason = match header[3] & 0xf {
            0 => return Ok(()),
            // NXRRSET: the name has its addresses from a wildcard, which is changed by itself.
            8 => return Ok(()),
            5 => "REFUSED: the key may not change this record".to_owned(),
            9 => "NOTAUTH: check the zone, key_name, secret, algorithm and the clock".to_owned(),
            10 => "NOTZONE: the name is not in the zone".to_owned(),
            code => format!("error code {code}"),
        };
        Err(format!("{} answered {reason}", self.address).into())
    }

    fn addresses(&self, _zone: &str, name: &str, kind: Kind) -> Result<Vec<String>, Cause> {
        Ok(self.query(name, kind)?.iter().map(|(address, _)| address.to_string()).collect())
    }
}

/// Returns a message with one zone and one update. That of an address has the prerequisite that the name has
/// such records of its own, since a new one would hide a wildcard.
fn update(zone: &str, record: &Record, change: Change, ttl_s: u32) -> Vec<u8> {
    let is_address = record.kind != Kind::Txt;
    let id = u16::from_be_bytes(isopod_base::id::random_bytes());
    let header = [id, OPCODE_UPDATE, 1, u16::from(is_address), 1, 0];
    let mut message = Vec::from_iter(header.into_iter().flat_map(u16::to_be_bytes));
    put_name(&mut message, zone);
    message.extend([kinds::SOA, CLASS_IN].into_iter().flat_map(u16::to_be_bytes));
    if is_address {
        put_record(&mut message, &record.name, record.kind.code(), CLASS_ANY, 0, &[]);
    }

    let (class, ttl_s) = match change {
        Change::Add => (CLASS_IN, ttl_s),
        Change::Remove => (CLASS_NONE, 0),
    };
    let data = match record.value.parse() {
        Ok(IpAddr::V4(address)) => address.octets().to_vec(),
        Ok(IpAddr::V6(address)) => address.octets().to_vec(),
        Err(_) => [&[record.value.len() as u8], record.value.as_bytes()].concat(),
    };
    put_record(&mut message, &record.name, record.kind.code(), class, ttl_s, &data);
    message
}

/// Sends a message, and returns the header of the answer. After SERVFAIL or NOTIMP another server
/// may do better, so those count as no answer (section 4.5 of RFC 2136).
fn exchange(address: SocketAddr, message: &[u8]) -> Result<[u8; 12], Cause> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let mut framed = Vec::new();
    put_counted(&mut framed, message);
    stream.write_all(&framed)?;

    let mut header = [0; 12];
    stream.read_exact(&mut [0; 2])?;
    stream.read_exact(&mut header)?;
    match header[3] & 0xf {
        2 => Err("SERVFAIL: the server could not make the change; see its log".into()),
        4 => Err("NOTIMP: the server takes no dynamic updates".into()),
        _ => Ok(header),
    }
}

fn put_record(message: &mut Vec<u8>, name: &str, kind: u16, class: u16, ttl_s: u32, data: &[u8]) {
    put_name(message, name);
    message.extend([kind, class].into_iter().flat_map(u16::to_be_bytes));
    message.extend(ttl_s.to_be_bytes());
    put_counted(message, data);
}

/// All names have been checked, so a label has at most 63 bytes.
fn put_name(message: &mut Vec<u8>, name: &str) {
    for label in name.split('.') {
        message.push(label.len() as u8);
        message.extend(label.bytes());
    }
    message.push(0);
}

fn put_counted(message: &mut Vec<u8>, data: &[u8]) {
    message.extend((data.len() as u16).to_be_bytes());
    message.extend(data);
}

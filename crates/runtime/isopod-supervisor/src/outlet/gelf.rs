//! GELF 1.1 messages: JSON that is NUL-terminated over TCP, and compressed and chunked over UDP.

use crate::config::{GelfCompression, GelfConfig, GelfTransport};
use flate2::Compression;
use flate2::write::{GzEncoder, ZlibEncoder};
use isopod_base::times::Timestamp;
use serde_json::{Map, Value};
use std::io::{self, Write};

/// Largest datagram, which leaves room for tunnel headers in an Ethernet frame.
const DATAGRAM_BYTES: usize = 1420;
const CHUNK_MAGIC: [u8; 2] = [0x1e, 0x0f];
/// Magic, message ID, chunk number and chunk count.
const CHUNK_HEADER_BYTES: usize = 12;
const MAX_CHUNKS: u8 = 128;

/// Encodes one line as packets. GELF has no empty messages, so an empty line gives none.
pub(super) fn packets(
    config: &GelfConfig,
    text: &[u8],
    level: u8,
    now: &Timestamp,
) -> io::Result<Vec<Vec<u8>>> {
    if text.is_empty() {
        return Ok(Vec::new());
    }

    let extra = config.fields.iter().map(|(key, value)| (key.clone(), value.as_str().into()));
    let mut message: Map<String, Value> = extra.collect();
    message.insert("version".into(), "1.1".into());
    message.insert("host".into(), config.hostname.as_str().into());
    message.insert("short_message".into(), String::from_utf8_lossy(text).into());
    message.insert("timestamp".into(), ((now.nanos() / 1_000_000) as f64 / 1000.0).into());
    message.insert("level".into(), level.into());
    let mut json = serde_json::to_vec(&message)?;

    match config.transport {
        GelfTransport::Tcp => {
            json.push(0);
            Ok(vec![json])
        }
        GelfTransport::Udp { compression, level } => chunks(compress(json, compression, level)?),
    }
}

fn compress(json: Vec<u8>, compression: GelfCompression, level: u32) -> io::Result<Vec<u8>> {
    match compression {
        GelfCompression::None => Ok(json),
        GelfCompression::Gzip => {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::new(level));
            encoder.write_all(&json).and_then(|()| encoder.finish())
        }
        GelfCompression::Zlib => {
            let mut encoder = ZlibEncoder::new(Vec::new(), Compression::new(level));
            encoder.write_all(&json).and_then(|()| encoder.finish())
        }
    }
}

/// Splits a payload that does not fit in one datagram into GELF chunks.
fn chunks(payload: Vec<u8>) -> io::Result<Vec<Vec<u8>>> {
    if payload.len() <= DATAGRAM_BYTES {
        return Ok(vec![payload]);
    }

    let pieces = payload.chunks(DATAGRAM_BYTES - CHUNK_HEADER_BYTES);
    let count = u8::try_from(pieces.len())
        .ok()
        .filter(|count| *count <= MAX_CHUNKS)
        .ok_or_else(|| io::Error::other("the GELF message needs more than 128 chunks"))?;

    let id: [u8; 8] = isopod_base::id::random_bytes();
    let chunk = |(piece, number)| [&CHUNK_MAGIC[..], &id, &[number, count], piece].concat();
    Ok(pieces.zip(0..count).map(chunk).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn encode(transport: GelfTransport, text: &str) -> Vec<Vec<u8>> {
        let fields = vec![("_tag".into(), "web".into())];
        let config =
            GelfConfig { address: String::new(), transport, hostname: "box".into(), fields };
        packets(&config, text.as_bytes(), 3, &Timestamp::from_nanos(1_500_900_000))
            .expect("encodes")
    }

    fn udp(compression: GelfCompression) -> GelfTransport {
        GelfTransport::Udp { compression, level: 1 }
    }

    #[test]
    fn every_transport_carries_the_same_message() {
        let expected = serde_json::json!({"version": "1.1", "host": "box", "short_message": "hi",
            "timestamp": 1.5, "level": 3, "_tag": "web"});
        let check = |reader: &mut dyn Read| {
            assert_eq!(serde_json::from_reader::<_, Value>(reader).expect("JSON"), expected);
        };
        let one = |transport| encode(transport, "hi").concat();
        check(&mut one(GelfTransport::Tcp).strip_suffix(&[0]).expect("a terminator"));
        check(&mut &one(udp(GelfCompression::None))[..]);
        check(&mut flate2::read::GzDecoder::new(&one(udp(GelfCompression::Gzip))[..]));
        check(&mut flate2::read::ZlibDecoder::new(&one(udp(GelfCompression::Zlib))[..]));
        assert!(encode(GelfTransport::Tcp, "").is_empty());
    }

    #[test]
    fn long_messages_are_chunked() {
        let text = "x".repeat(3000);
        let chunks = encode(udp(GelfCompression::None), &text);
        let mut payload = Vec::new();
        for (chunk, number) in chunks.iter().zip(0..) {
            assert!(chunk.len() <= DATAGRAM_BYTES && chunk.starts_with(&CHUNK_MAGIC));
            assert_eq!((&chunk[2..10], &chunk[10..12]), (&chunks[0][2..10], &[number, 3][..]));
            payload.extend_from_slice(&chunk[CHUNK_HEADER_BYTES..]);
        }
        let message: Value = serde_json::from_slice(&payload).expect("JSON");
        assert_eq!(message["short_message"], text);
    }
}

//! Fluentd's forward protocol in message mode: `[tag, time, record, options]` in MessagePack.

use crate::config::FluentdConfig;
use isopod_base::times::Timestamp;
use rmp::encode::{write_array_len, write_ext_meta, write_map_len, write_str, write_uint};
use std::collections::BTreeMap;
use std::io;

/// MessagePack extension type of a time with nanoseconds.
const EVENT_TIME: i8 = 0;

/// Position of a message within a line that is sent in several parts.
#[derive(Debug, Clone)]
pub(super) struct Partial {
    pub(super) id: String,
    pub(super) ordinal: u32,
    pub(super) last: bool,
}

/// One line, or part of one.
#[derive(Debug)]
pub(super) struct Entry<'a> {
    pub(super) text: &'a [u8],
    pub(super) source: &'a str,
    pub(super) partial: Option<Partial>,
    /// ID that the collector must acknowledge.
    pub(super) chunk: Option<&'a str>,
}

/// Encodes one entry.
pub(super) fn message(
    config: &FluentdConfig,
    entry: &Entry<'_>,
    now: &Timestamp,
) -> io::Result<Vec<u8>> {
    let mut record = BTreeMap::from([
        ("source", entry.source.to_owned()),
        ("log", String::from_utf8_lossy(entry.text).into_owned()),
    ]);
    record.extend(config.fields.iter().map(|(key, value)| (key.as_str(), value.clone())));
    if let Some(partial) = &entry.partial {
        record.extend([
            ("partial_message", "true".to_owned()),
            ("partial_id", partial.id.clone()),
            ("partial_ordinal", partial.ordinal.to_string()),
            ("partial_last", partial.last.to_string()),
        ]);
    }

    let mut out = Vec::new();
    write_array_len(&mut out, 4)?;
    write_str(&mut out, &config.tag)?;
    let seconds = u32::try_from(now.seconds()).unwrap_or(0);
    if config.sub_second_precision {
        let nanos = now.nanos().rem_euclid(1_000_000_000) as u32;
        write_ext_meta(&mut out, 8, EVENT_TIME)?;
        out.extend([seconds, nanos].map(u32::to_be_bytes).concat());
    } else {
        write_uint(&mut out, seconds.into())?;
    }

    write_map(&mut out, &record)?;
    write_map(&mut out, &entry.chunk.map(|id| ("chunk", id.to_owned())).into_iter().collect())?;
    Ok(out)
}

fn write_map(out: &mut Vec<u8>, map: &BTreeMap<&str, String>) -> io::Result<()> {
    write_map_len(out, map.len() as u32)?;
    for (key, value) in map {
        write_str(out, key)?;
        write_str(out, value)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SyslogAddress;

    #[test]
    fn messages_follow_the_forward_protocol() {
        let encode = |sub_second_precision, chunk| {
            let config = FluentdConfig {
                address: SyslogAddress::Tcp(String::new()),
                tag: "t".into(),
                fields: vec![("k".into(), "v".into())],
                sub_second_precision,
                request_ack: false,
            };
            let entry = Entry { text: b"hi", source: "stdout", partial: None, chunk };
            message(&config, &entry, &Timestamp::from_nanos(5_000_000_007)).expect("encodes")
        };
        let record = &b"\x83\xa1k\xa1v\xa3log\xa2hi\xa6source\xa6stdout"[..];
        assert_eq!(encode(false, None), [b"\x94\xa1t\x05", record, b"\x80"].concat());
        assert_eq!(
            encode(true, Some("c")),
            [b"\x94\xa1t\xd7\0\0\0\0\x05\0\0\0\x07", record, b"\x81\xa5chunk\xa1c"].concat()
        );
    }
}

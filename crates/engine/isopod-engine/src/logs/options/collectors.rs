//! Options of the log drivers that send to a collector: journald, syslog, gelf and fluentd.

use super::tag::{hostname, tag};
use super::{BUFFER_BYTES, Driver, Options, Settings, attributes};
use crate::container_store::Record;
use crate::error::{Error, Result};
use isopod_base::units::parse_duration;
use isopod_supervisor::{
    FluentdConfig, GelfCompression, GelfConfig, GelfTransport, OutletConfig, OutletKind,
    SyslogAddress, SyslogFormat,
};
use std::path::{Path, PathBuf};

/// The socket of the systemd journal.
const JOURNAL: &str = "/run/systemd/journal/socket";

const FLUENTD_HOST: &str = "127.0.0.1";
const FLUENTD_PORT: u16 = 24224;

/// Checks a collector's options without a container, and without connecting.
pub(super) fn check(driver: Driver, options: &Options<'_>) -> Result<()> {
    match driver {
        Driver::Syslog => syslog(options, String::new()).map(drop),
        Driver::Gelf => gelf(options, Vec::new()).map(drop),
        Driver::Fluentd => {
            fluentd(options, String::new(), Vec::new()).and(fluentd_buffer(options)).map(drop)
        }
        Driver::JsonFile | Driver::Local | Driver::Journald | Driver::None | Driver::Plugin => {
            Ok(())
        }
    }
}

/// Returns where a container's lines are sent. Fails if the collector cannot be reached, unless
/// the driver connects in the background.
pub(super) fn outlet(
    record: &Record,
    settings: &Settings,
    fifo: Option<PathBuf>,
) -> Result<Option<OutletConfig>> {
    let options = Options(&record.host.log.options);
    let kind = match settings.driver {
        Driver::Journald => journal(record, settings)?,
        Driver::Syslog => syslog(&options, tag(&settings.tag, record)?)?,
        Driver::Gelf => gelf(&options, gelf_fields(record, settings)?)?,
        Driver::Fluentd => {
            let mut fields = vec![
                ("container_id".to_owned(), record.id.clone()),
                ("container_name".to_owned(), format!("/{}", record.name)),
            ];
            fields.extend(attributes(record, settings)?);
            fluentd(&options, tag(&settings.tag, record)?, fields)?
        }
        Driver::Plugin => {
            let buffer_bytes = settings.buffer_bytes;
            return Ok(
                fifo.map(|fifo| OutletConfig { kind: OutletKind::Plugin { fifo }, buffer_bytes })
            );
        }
        Driver::JsonFile | Driver::Local | Driver::None => return Ok(None),
    };
    let background = fluentd_buffer(&options)?;
    if background.is_none() {
        kind.check().map_err(|error| {
            let driver = settings.driver.name();
            Error::internal(format_args!(
                "failed to initialize logging driver: cannot connect to {driver}"
            ))
            .because(error)
        })?;
    }
    Ok(Some(OutletConfig { kind, buffer_bytes: settings.buffer_bytes.max(background) }))
}

fn gelf_fields(record: &Record, settings: &Settings) -> Result<Vec<(String, String)>> {
    let mut fields = Vec::from(
        [
            ("_container_id", record.id.clone()),
            ("_container_name", record.name.clone()),
            ("_image_id", record.image_id.clone()),
            ("_image_name", record.config.image.clone()),
            ("_command", record.command_line().join(" ")),
            ("_tag", tag(&settings.tag, record)?),
            ("_created", record.created.map(|time| time.rfc3339_nanos()).unwrap_or_default()),
        ]
        .map(|(key, value)| (key.to_owned(), value)),
    );
    for (key, value) in attributes(record, settings)? {
        fields.push((if key.starts_with('_') { key } else { format!("_{key}") }, value));
    }
    Ok(fields)
}

fn gelf(options: &Options<'_>, fields: Vec<(String, String)>) -> Result<OutletKind> {
    let text = options.get("gelf-address").filter(|text| !text.is_empty());
    let text = text.ok_or_else(|| Error::invalid("gelf-address is a required parameter"))?;
    let (transport, address, foreign) = match text.split_once("://") {
        Some(("udp", address)) => (gelf_udp(options)?, address, "gelf-tcp-"),
        Some(("tcp", address)) => (GelfTransport::Tcp, address, "gelf-compression-"),
        _ => return Err(Error::invalid("gelf: endpoint needs to be TCP or UDP")),
    };
    if let Some(key) = options.0.keys().find(|key| key.starts_with(foreign)) {
        return Err(options.invalid(key, format_args!("not valid with {text}")));
    }
    options.check_counts(&["gelf-tcp-max-reconnect", "gelf-tcp-reconnect-delay"])?;
    let (host, port) = split_port(address.trim_end_matches('/'));
    let port = port.and_then(|port| port.parse::<u16>().ok());
    let port = port
        .ok_or_else(|| Error::invalid("gelf: please provide gelf-address as proto://host:port"))?;
    let address = format!("{}:{port}", if host.is_empty() { "127.0.0.1" } else { host });
    Ok(OutletKind::Gelf(GelfConfig { address, transport, hostname: hostname(), fields }))
}

fn gelf_udp(options: &Options<'_>) -> Result<GelfTransport> {
    let compression = match options.get("gelf-compression-type") {
        None | Some("gzip") => GelfCompression::Gzip,
        Some("zlib") => GelfCompression::Zlib,
        Some("none") => GelfCompression::None,
        Some(_) => {
            return Err(options.invalid("gelf-compression-type", "expected gzip, zlib or none"));
        }
    };
    let level = match options.get("gelf-compression-level").map(|text| (text, text.parse())) {
        None => 1,
        Some(("-1", _)) => 6,
        Some((_, Ok(level @ 0..=9))) => level,
        Some(_) => return Err(options.invalid("gelf-compression-level", "expected -1 to 9")),
    };
    Ok(GelfTransport::Udp { compression, level })
}

fn fluentd(
    options: &Options<'_>,
    tag: String,
    fields: Vec<(String, String)>,
) -> Result<OutletKind> {
    options.check_counts(&["fluentd-max-retries"])?;
    for key in [
        "fluentd-retry-wait",
        "fluentd-async-reconnect-interval",
        "fluentd-write-timeout",
        "fluentd-read-timeout",
    ] {
        if let Some(text) = options.get(key).filter(|text| !text.is_empty()) {
            parse_duration(text).map_err(|error| options.invalid(key, error))?;
        }
    }
    Ok(OutletKind::Fluentd(FluentdConfig {
        address: fluentd_address(options)?,
        tag,
        fields,
        sub_second_precision: options.switch("fluentd-sub-second-precision")? == Some(true),
        request_ack: options.switch("fluentd-request-ack")? == Some(true),
    }))
}

/// Returns the size of the queue if fluentd is connected in the background.
fn fluentd_buffer(options: &Options<'_>) -> Result<Option<u64>> {
    const LIMIT: &str = "fluentd-buffer-limit";
    let limit = options.get(LIMIT).map(|text| options.size(LIMIT, text)).transpose()?;
    let is_async = options.switch("fluentd-async")?.or(options.switch("fluentd-async-connect")?);
    // dockerd counts this limit in messages, so small values are not meant as bytes.
    Ok((is_async == Some(true)).then(|| limit.unwrap_or(0).max(BUFFER_BYTES)))
}

fn fluentd_address(options: &Options<'_>) -> Result<SyslogAddress> {
    let invalid = |why: &str| options.invalid("fluentd-address", why);
    let text = options.get("fluentd-address").unwrap_or_default();
    match text.split_once("://").unwrap_or(("tcp", text)) {
        ("unix", path) if path.starts_with('/') && path != "/" => {
            Ok(SyslogAddress::Unix(path.into()))
        }
        ("tcp", address) if !address.contains('/') => {
            let (host, port) = split_port(address);
            let port = port.filter(|port| !port.is_empty()).map_or(Ok(FLUENTD_PORT), str::parse);
            let port = port.map_err(|_| invalid("invalid port"))?;
            let host = if host.is_empty() { FLUENTD_HOST } else { host };
            Ok(SyslogAddress::Tcp(format!("{host}:{port}")))
        }
        ("tls", _) => Err(invalid("fluentd over TLS is not supported: use a local relay")),
        _ => Err(invalid("expected HOST[:PORT], tcp://HOST[:PORT] or unix://PATH")),
    }
}

/// Splits `host[:port]`; an IPv6 host keeps its brackets.
fn split_port(address: &str) -> (&str, Option<&str>) {
    match address.rsplit_once(':') {
        Some((host, port)) if !address.ends_with(']') => (host, Some(port)),
        _ => (address, None),
    }
}

fn journal(record: &Record, settings: &Settings) -> Result<OutletKind> {
    let tag = tag(&settings.tag, record)?;
    let mut fields: Vec<(String, String)> = [
        ("CONTAINER_ID", record.id[..12].to_owned()),
        ("CONTAINER_ID_FULL", record.id.clone()),
        ("CONTAINER_NAME", record.name.clone()),
        ("CONTAINER_TAG", tag.clone()),
        ("IMAGE_NAME", record.config.image.clone()),
        ("SYSLOG_IDENTIFIER", tag),
    ]
    .map(|(key, value)| (key.to_owned(), value))
    .to_vec();
    for (key, value) in attributes(record, settings)? {
        // Names of fields: capitals, digits, underscores, no underscore first.
        let name: String = key
            .to_ascii_uppercase()
            .chars()
            .map(|c| if c.is_ascii_alphanumeric() { c } else { '_' })
            .collect();
        fields.push((name.trim_start_matches('_').to_owned(), value));
    }
    Ok(OutletKind::Journal { socket: JOURNAL.into(), fields })
}

fn syslog(options: &Options<'_>, tag: String) -> Result<OutletKind> {
    Ok(OutletKind::Syslog {
        address: address(options)?,
        facility: facility(options)?,
        format: match options.get("syslog-format") {
            None | Some("") => SyslogFormat::Unix,
            Some("rfc3164") => SyslogFormat::Rfc3164,
            Some("rfc5424") => SyslogFormat::Rfc5424 { micro: false },
            Some("rfc5424micro") => SyslogFormat::Rfc5424 { micro: true },
            Some(_) => {
                return Err(
                    options.invalid("syslog-format", "expected rfc3164, rfc5424 or rfc5424micro")
                );
            }
        },
        tag,
        hostname: hostname(),
    })
}

fn address(options: &Options<'_>) -> Result<SyslogAddress> {
    let Some(text) = options.get("syslog-address").filter(|text| !text.is_empty()) else {
        return Ok(SyslogAddress::Unix("/dev/log".into()));
    };
    let invalid = |why: &str| options.invalid("syslog-address", why);
    let (scheme, rest) = text.split_once("://").ok_or_else(|| {
        invalid("expected unix://PATH, unixgram://PATH, udp://HOST or tcp://HOST")
    })?;
    let host = || match rest.rsplit_once(':') {
        Some((_, port)) if port.parse::<u16>().is_ok() => Ok(rest.to_owned()),
        _ if rest.is_empty() => Err(invalid("expected a host")),
        _ => Ok(format!("{rest}:514")),
    };
    let path = || {
        let path = Path::new(rest);
        if path.is_absolute() { Ok(path.to_owned()) } else { Err(invalid("expected a path")) }
    };
    Ok(match scheme {
        "unix" => SyslogAddress::Unix(path()?),
        "unixgram" => SyslogAddress::Unixgram(path()?),
        "udp" => SyslogAddress::Udp(host()?),
        "tcp" => SyslogAddress::Tcp(host()?),
        "tcp+tls" => return Err(invalid("syslog over TLS is not supported: use a relay")),
        _ => return Err(invalid("expected unix, unixgram, udp or tcp")),
    })
}

fn facility(options: &Options<'_>) -> Result<u8> {
    const NAMES: [&str; 24] = [
        "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron",
        "authpriv", "ftp", "", "", "", "", "local0", "local1", "local2", "local3", "local4",
        "local5", "local6", "local7",
    ];
    let Some(text) = options.get("syslog-facility").filter(|text| !text.is_empty()) else {
        return Ok(3);
    };
    let number = match text.parse::<u8>() {
        Ok(number) => Some(number).filter(|number| usize::from(*number) < NAMES.len()),
        Err(_) => NAMES.iter().position(|name| *name == text).and_then(|at| u8::try_from(at).ok()),
    };
    number.ok_or_else(|| options.invalid("syslog-facility", "unknown facility"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn addresses_get_their_defaults() {
        let tcp = |text: &str| SyslogAddress::Tcp(text.into());
        for (key, text, expected) in [
            ("syslog-address", "udp://host", SyslogAddress::Udp("host:514".into())),
            ("syslog-address", "tcp://[::1]:99", tcp("[::1]:99")),
            ("syslog-address", "unixgram:///dev/log", SyslogAddress::Unixgram("/dev/log".into())),
            ("fluentd-address", "", tcp("127.0.0.1:24224")),
            ("fluentd-address", "host", tcp("host:24224")),
            ("fluentd-address", ":99", tcp("127.0.0.1:99")),
            ("fluentd-address", "tcp://[::1]", tcp("[::1]:24224")),
            ("fluentd-address", "unix:///run/f.sock", SyslogAddress::Unix("/run/f.sock".into())),
        ] {
            let map = BTreeMap::from([(key.to_owned(), text.to_owned())]);
            let read = if key == "syslog-address" { address } else { fluentd_address };
            assert_eq!(read(&Options(&map)).expect(text), expected);
        }
    }
}

//! Log drivers and their options: read once, when a container is created, and turned into what
//! its supervisor does, when it is started.

mod collectors;
mod tag;

use crate::container_store::Record;
use crate::directory::make_directory;
use crate::error::{Error, Result};
use crate::{Config, LogConfig};
use isopod_base::units::{parse_bool, parse_bytes, parse_duration};
use isopod_supervisor::LogFormat;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

/// The default size limit of a `json-file` log. Docker has none and can fill the disk;
/// `max-size=-1` does the same here.
const JSON_SIZE_BYTES: u64 = 100 << 20;
const JSON_FILES: u32 = 5;

/// Defaults of the `local` driver, and of the copies that other drivers keep for reading.
const LOCAL_SIZE_BYTES: u64 = 20 << 20;
const LOCAL_FILES: u32 = 5;

/// The size of a non-blocking log's memory buffer.
const BUFFER_BYTES: u64 = 1 << 20;

const FILE_OPTIONS: [&str; 3] = ["max-size", "max-file", "compress"];
const ATTRIBUTE_OPTIONS: [&str; 5] = ["labels", "labels-regex", "env", "env-regex", "tag"];
const SYSLOG_OPTIONS: [&str; 3] = ["syslog-address", "syslog-facility", "syslog-format"];
const GELF_OPTIONS: [&str; 5] = [
    "gelf-address",
    "gelf-compression-type",
    "gelf-compression-level",
    "gelf-tcp-max-reconnect",
    "gelf-tcp-reconnect-delay",
];
const FLUENTD_OPTIONS: [&str; 11] = [
    "fluentd-address",
    "fluentd-async",
    "fluentd-async-connect",
    "fluentd-async-reconnect-interval",
    "fluentd-buffer-limit",
    "fluentd-max-retries",
    "fluentd-read-timeout",
    "fluentd-request-ack",
    "fluentd-retry-wait",
    "fluentd-sub-second-precision",
    "fluentd-write-timeout",
];
const CACHE_OPTIONS: [&str; 4] =
    ["cache-disabled", "cache-max-size", "cache-max-file", "cache-compress"];

/// The drivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Driver {
    JsonFile,
    Local,
    Journald,
    Syslog,
    Gelf,
    Fluentd,
    None,
    /// Any other name, which a managed plugin must have.
    Plugin,
}

impl Driver {
    /// Their names, as information about the engine has them.
    pub(crate) const NAMES: [&'static str; 7] =
        ["fluentd", "gelf", "journald", "json-file", "local", "none", "syslog"];

    fn name(self) -> &'static str {
        match self {
            Self::JsonFile => "json-file",
            Self::Local => "local",
            Self::Journald => "journald",
            Self::Syslog => "syslog",
            Self::Gelf => "gelf",
            Self::Fluentd => "fluentd",
            Self::None => "none",
            Self::Plugin => "plugin",
        }
    }

    fn takes(self, option: &str) -> bool {
        let any = |groups: &[&[&str]]| groups.iter().any(|group| group.contains(&option));
        match self {
            Self::JsonFile | Self::Local => any(&[&FILE_OPTIONS, &ATTRIBUTE_OPTIONS, &["max-age"]]),
            Self::Journald => any(&[&ATTRIBUTE_OPTIONS, &CACHE_OPTIONS]),
            Self::Syslog => any(&[&SYSLOG_OPTIONS, &ATTRIBUTE_OPTIONS, &CACHE_OPTIONS]),
            Self::Gelf => any(&[&GELF_OPTIONS, &ATTRIBUTE_OPTIONS, &CACHE_OPTIONS]),
            Self::Fluentd => any(&[&FLUENTD_OPTIONS, &ATTRIBUTE_OPTIONS, &CACHE_OPTIONS]),
            Self::None => false,
            // The plugin checks its own options when the container starts.
            Self::Plugin => true,
        }
    }

    fn unknown(self, option: &str) -> Error {
        if self == Self::Syslog && option.starts_with("syslog-tls") {
            return Error::invalid(format_args!(
                "{option} is not supported: syslog over TLS needs a relay"
            ));
        }
        let name = self.name();
        Error::invalid(match self {
            Self::Local => format!("unknown log opt '{option}' for log driver local"),
            _ => format!("unknown log opt '{option}' for {name} log driver"),
        })
    }
}

impl FromStr for Driver {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        [
            Self::JsonFile,
            Self::Local,
            Self::Journald,
            Self::Syslog,
            Self::Gelf,
            Self::Fluentd,
            Self::None,
        ]
        .into_iter()
        .find(|driver| driver.name() == name)
        .or((!name.is_empty()).then_some(Self::Plugin))
        .ok_or_else(|| {
            Error::invalid(format_args!("logger: no log driver named '{name}' is registered"))
        })
    }
}

/// The parsed options, which do not depend on the container.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) driver: Driver,
    /// Whether there is a file that can be read.
    pub(crate) format: Option<LogFormat>,
    max_size_bytes: u64,
    max_files: u32,
    compress: bool,
    max_age_s: u64,
    buffer_bytes: Option<u64>,
    tag: String,
}

impl Settings {
    /// Reads and checks them.
    pub(crate) fn read(log: &LogConfig) -> Result<Self> {
        let driver: Driver = log.driver.parse()?;
        let common = ["mode", "max-buffer-size"];
        let known = |key: &str| common.contains(&key) || driver.takes(key);
        if let Some(unknown) = log.options.keys().find(|key| !known(key)) {
            return Err(driver.unknown(unknown));
        }

        // A driver that sends elsewhere keeps a local copy for `logs`, which the `cache-*` options
        // configure.
        let options = Options(&log.options);
        let is_cache = !matches!(driver, Driver::JsonFile | Driver::Local | Driver::None);
        let name =
            |plain: &'static str, cached: &'static str| if is_cache { cached } else { plain };
        let local = driver != Driver::JsonFile;
        let max_size_bytes = match options.get(name("max-size", "cache-max-size")) {
            Some("-1") => 0,
            Some(text) => options.size(name("max-size", "cache-max-size"), text)?,
            None if local => LOCAL_SIZE_BYTES,
            None => JSON_SIZE_BYTES,
        };

        let is_bounded = options.get("max-size").is_some_and(|size| size != "-1");
        let files = match (local, options.get("max-size")) {
            (true, _) => LOCAL_FILES,
            (false, None) => JSON_FILES,
            (false, Some(_)) => 1,
        };
        let max_files = options.files(name("max-file", "cache-max-file"))?;
        let max_files = max_files.unwrap_or(files);

        let compress = options.switch(name("compress", "cache-compress"))?;
        if compress == Some(true) && !local && (!is_bounded || max_files == 1) {
            return Err(Error::invalid(
                "compress cannot be true when max-file is less than 2 or max-size is not set",
            ));
        }

        let settings = Self {
            driver,
            format: match driver {
                Driver::JsonFile => Some(LogFormat::Json),
                Driver::Local => Some(LogFormat::Local),
                Driver::None => None,
                _ if options.switch("cache-disabled")? == Some(true) => None,
                _ => Some(LogFormat::Local),
            },
            max_size_bytes,
            max_files,
            compress: compress.unwrap_or(local || options.get("max-size").is_none()),
            max_age_s: if is_cache { 0 } else { options.age()? },
            buffer_bytes: options.buffer()?,
            tag: match options.get("tag") {
                None | Some("") if is_cache => "{{.ID}}".to_owned(),
                tag => tag.unwrap_or_default().to_owned(),
            },
        };

        if driver != Driver::Plugin {
            options.check_patterns()?;
            tag::check(&settings.tag)?;
        }
        collectors::check(driver, &options)?;
        Ok(settings)
    }
}

/// Options with the errors of those that are wrong.
struct Options<'a>(&'a BTreeMap<String, String>);

impl Options<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    fn invalid(&self, key: &str, why: impl std::fmt::Display) -> Error {
        let value = self.get(key).unwrap_or_default();
        Error::invalid(format_args!("invalid value for log option {key}: {value:?}: {why}"))
    }

    fn size(&self, key: &str, text: &str) -> Result<u64> {
        match parse_bytes(text) {
            Ok(0) => Err(self.invalid(key, "expected a size above zero")),
            Ok(size) => Ok(size),
            Err(error) => Err(self.invalid(key, error)),
        }
    }

    fn files(&self, key: &str) -> Result<Option<u32>> {
        match self.get(key).map(str::parse) {
            None => Ok(None),
            Some(Ok(0)) => Err(Error::invalid("max-file cannot be less than 1")),
            Some(Ok(files)) if files > 1000 => Err(self.invalid(key, "expected at most 1000")),
            Some(Ok(files)) => Ok(Some(files)),
            Some(Err(error)) => Err(self.invalid(key, error)),
        }
    }

    fn switch(&self, key: &str) -> Result<Option<bool>> {
        let parse =
            |text| parse_bool(text).ok_or_else(|| self.invalid(key, "expected true or false"));
        self.get(key).map(parse).transpose()
    }

    fn age(&self) -> Result<u64> {
        let Some(text) = self.get("max-age") else { return Ok(0) };
        // Go's durations end with hours; logs are kept for days.
        let days = text.strip_suffix('d').and_then(|days| days.parse::<u32>().ok());
        let seconds = match days {
            Some(days) => u64::from(days) * 86_400,
            None => parse_duration(text).map_err(|error| self.invalid("max-age", error))?.as_secs(),
        };
        if seconds == 0 {
            return Err(self.invalid("max-age", "expected a duration of a second or more"));
        }
        Ok(seconds)
    }

    fn buffer(&self) -> Result<Option<u64>> {
        let size = self.get("max-buffer-size");
        match self.get("mode") {
            None | Some("" | "blocking") if size.is_some() => Err(Error::invalid(
                "logger: max-buffer-size option is only supported with 'mode=non-blocking'",
            )),
            None | Some("" | "blocking") => Ok(None),
            Some("non-blocking") => match size {
                Some(text) => self.size("max-buffer-size", text).map(Some),
                None => Ok(Some(BUFFER_BYTES)),
            },
            Some(other) => {
                Err(Error::invalid(format_args!("logger: logging mode not supported: {other}")))
            }
        }
    }

    fn check_counts(&self, keys: &[&str]) -> Result<()> {
        match keys.iter().find(|key| self.get(key).is_some_and(|text| text.parse::<u32>().is_err()))
        {
            Some(key) => Err(self.invalid(key, "expected a non-negative integer")),
            None => Ok(()),
        }
    }

    fn check_patterns(&self) -> Result<()> {
        for key in ["labels-regex", "env-regex"] {
            if let Some(pattern) = self.get(key) {
                crate::pattern::read(key, pattern)?;
            }
        }
        Ok(())
    }
}

/// The path of a container's log; empty when its driver keeps none.
pub(crate) fn log_path(config: &Config, record: &Record) -> PathBuf {
    let directory = config.data_dir(&record.id);
    match Settings::read(&record.host.log).ok().and_then(|settings| settings.format) {
        Some(LogFormat::Json) => directory.join(format!("{}-json.log", record.id)),
        Some(LogFormat::Local) => directory.join("local-logs").join("container.log"),
        Some(LogFormat::Cri) | None => PathBuf::new(),
    }
}

/// Returns the log settings for a container's supervisor. `fifo` is the one that its plugin reads.
pub(crate) fn log_plan(
    config: &Config,
    record: &Record,
    fifo: Option<PathBuf>,
) -> Result<Option<isopod_supervisor::LogConfig>> {
    let settings = Settings::read(&record.host.log)?;
    let outlet = collectors::outlet(record, &settings, fifo)?;

    if let Some(member) = &record.pod {
        let path = member.log_path.clone();
        let format = LogFormat::Cri;
        return Ok(Some(isopod_supervisor::LogConfig {
            path,
            format,
            outlet,
            ..Default::default()
        }));
    }

    let path = log_path(config, record);
    if path.as_os_str().is_empty() && outlet.is_none() {
        return Ok(None);
    }
    if let Some(directory) = path.parent().filter(|_| settings.format == Some(LogFormat::Local)) {
        make_directory(directory, 0o710)?;
    }

    let has_attributes = matches!(settings.driver, Driver::JsonFile | Driver::Local);
    Ok(Some(isopod_supervisor::LogConfig {
        path,
        format: settings.format.unwrap_or_default(),
        max_size_bytes: settings.max_size_bytes,
        max_files: settings.max_files,
        compress: settings.compress,
        max_age_s: settings.max_age_s,
        attributes: if has_attributes { attributes(record, &settings)? } else { BTreeMap::new() },
        outlet,
    }))
}

/// Returns the attributes of each line. Drivers that write files keep the tag among them.
fn attributes(record: &Record, settings: &Settings) -> Result<BTreeMap<String, String>> {
    let mut attributes = selected_attributes(record)?;
    let is_file = matches!(settings.driver, Driver::JsonFile | Driver::Local);
    if is_file && !settings.tag.is_empty() {
        attributes.insert("tag".into(), tag::tag(&settings.tag, record)?);
    }
    Ok(attributes)
}

/// Returns the labels and environment variables that the options select.
fn selected_attributes(record: &Record) -> Result<BTreeMap<String, String>> {
    let options = Options(&record.host.log.options);
    let variables: BTreeMap<String, String> = record
        .config
        .env
        .iter()
        .filter_map(|entry| entry.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    let mut attributes = BTreeMap::new();
    for (names, pattern, all) in
        [("labels", "labels-regex", &record.config.labels), ("env", "env-regex", &variables)]
    {
        let listed: Vec<&str> = options.get(names).unwrap_or_default().split(',').collect();
        let pattern =
            options.get(pattern).map(|text| crate::pattern::read(pattern, text)).transpose()?;
        for (key, value) in all {
            let wanted = listed.contains(&key.as_str())
                || pattern.as_ref().is_some_and(|pattern| pattern.is_match(key));
            if wanted {
                attributes.insert(key.clone(), value.clone());
            }
        }
    }
    Ok(attributes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(driver: &str, options: &[(&str, &str)]) -> LogConfig {
        LogConfig {
            driver: driver.into(),
            options: options.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect(),
        }
    }

    #[test]
    fn options_are_checked() {
        let json = Settings::read(&log("json-file", &[("max-size", "10m"), ("max-file", "3")]))
            .expect("valid");
        assert_eq!((json.max_size_bytes, json.max_files, json.compress), (10 << 20, 3, false));
        let local = Settings::read(&log("local", &[("max-age", "7d")])).expect("valid");
        assert_eq!((local.max_age_s, local.max_files, local.compress), (604_800, 5, true));
        for bad in [
            log("", &[]),
            log("syslog", &[("syslog-address", "x")]),
            log("syslog", &[("syslog-address", "tcp+tls://x")]),
            log("syslog", &[("syslog-facility", "x")]),
            log("syslog", &[("syslog-tls-cert", "x")]),
            log("json-file", &[("max-size", "x")]),
            log("json-file", &[("max-size", "0")]),
            log("json-file", &[("max-file", "0")]),
            log("json-file", &[("bogus", "1")]),
            log("json-file", &[("compress", "true")]),
            log("json-file", &[("mode", "x")]),
            log("json-file", &[("max-buffer-size", "1m")]),
            log("json-file", &[("tag", "{{.Name")]),
            log("gelf", &[]),
            log("gelf", &[("gelf-address", "udp://host")]),
            log("gelf", &[("gelf-address", "http://host:1")]),
            log("gelf", &[("gelf-address", "tcp://host:1"), ("gelf-compression-type", "gzip")]),
            log("gelf", &[("gelf-address", "udp://host:1"), ("gelf-compression-level", "10")]),
            log("fluentd", &[("fluentd-address", "udp://host")]),
            log("fluentd", &[("fluentd-address", "host:port")]),
            log("fluentd", &[("fluentd-async", "maybe")]),
            log("fluentd", &[("fluentd-retry-wait", "soon")]),
            log("json-file", &[("labels-regex", "(")]),
            log("local", &[("max-age", "x")]),
            log("none", &[("max-size", "1m")]),
        ] {
            assert!(Settings::read(&bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn tags_and_attributes() {
        let mut record =
            Record { name: "web".into(), id: "0123456789abcdef".into(), ..Record::default() };
        record.config.labels =
            BTreeMap::from([("tier".into(), "front".into()), ("x".into(), "y".into())]);
        record.config.env = vec!["A=b".into(), "AB=c".into(), "Z=z".into()];
        record.host.log = log(
            "json-file",
            &[("labels", "tier"), ("env-regex", "^A"), ("tag", "{{.Name}}/{{.ID}}")],
        );
        let settings = Settings::read(&record.host.log).expect("valid");
        let all = attributes(&record, &settings).expect("valid");
        let shown: Vec<String> = all.iter().map(|(k, v)| format!("{k}={v}")).collect();
        assert_eq!(shown, ["A=b", "AB=c", "tag=web/0123456789ab", "tier=front"]);
    }
}

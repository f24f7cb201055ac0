//! The daemon's settings: flags, file and environment, validated before anything is touched.

use crate::daemon::directives::{self, DIRECTIVES, Effect, Kind};
use crate::daemon::error::DaemonError;
use crate::daemon::flags::{Given, Values};
use crate::daemon::tls::Tls;
use crate::daemon::{file, live, networks};
use isopod_base::units::parse_bytes;
use isopod_base::user_places;
use isopod_engine::{CgroupNamespace, Config, IpcMode, NetworkMode, Ulimit};
use rustls::ServerConfig;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tracing::level_filters::LevelFilter;

/// A socket to listen on.
#[derive(Debug)]
pub(crate) enum Host {
    /// A path.
    Unix(PathBuf),
    /// An address, for clients that prove who they are.
    Tcp { address: SocketAddr, tls: Arc<ServerConfig> },
    /// The sockets that a service manager passed.
    Activated,
}

/// Everything that the daemon needs to know.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) engine: Config,
    pub(crate) open_options: isopod_engine::OpenOptions,
    pub(crate) prefers_classic_builds: bool,
    pub(crate) hosts: Vec<Host>,
    pub(crate) group: Option<u32>,
    pub(crate) pid_file: PathBuf,
    pub(crate) log_level: LevelFilter,
    /// Whether the log is without colours.
    pub(crate) raw_logs: bool,
    pub(crate) json_logs: bool,
    pub(crate) validate_only: bool,
    /// Whether `tlsverify` is on although no address uses TLS.
    pub(crate) has_unused_tls: bool,
}

impl Settings {
    /// Puts together what the command line, the file and the environment say.
    pub(crate) fn load(given: Given) -> Result<Self, DaemonError> {
        let (path, optional) = match &given.config_file {
            Some(path) => (path.clone(), false),
            None => (default_file(&given), true),
        };
        let values =
            merge(without_unset(given.values), without_unset(file::read(&path, optional)?), &path)?;
        let mut engine = match given.rootless {
            true => Config::for_user().map_err(DaemonError::Open)?,
            false => Config::for_root(),
        };
        for (name, directory) in [
            ("ISOPOD_DATA_ROOT", &mut engine.data_root),
            ("ISOPOD_EXEC_ROOT", &mut engine.exec_root),
        ] {
            if let Some(value) = std::env::var_os(name).filter(|value| !value.is_empty()) {
                *directory = PathBuf::from(value);
            }
        }
        configure(&mut engine, &values)?;
        for directory in [&mut engine.data_root, &mut engine.exec_root] {
            *directory = std::path::absolute(&*directory).map_err(DaemonError::Runtime)?;
        }
        let one = |flag: &str| values.get(flag).and_then(|values| values.last());
        let hosts: Vec<Host> = match values.get("host") {
            Some(hosts) => {
                let tls = Tls::new(&values, given.as_dockerd)?;
                hosts.iter().map(|text| host(text, &tls)).collect::<Result<_, _>>()?
            }
            None => {
                let socket = Host::Unix(default_socket(&engine, given.as_dockerd));
                [socket].into_iter().chain(default_port(&values, given.as_dockerd)).collect()
            }
        };
        let on = |flag: &str| one(flag).map_or(Ok(false), |text| switch(flag, text));
        let log_level = match on("debug")? {
            true => LevelFilter::DEBUG,
            false => one("log-level").map_or(Ok(LevelFilter::INFO), |text| log_level(text))?,
        };
        engine.live.debug = log_level >= LevelFilter::DEBUG;
        let has_tcp = hosts.iter().any(|host| matches!(host, Host::Tcp { .. }));
        Ok(Self {
            has_unused_tls: on("tlsverify")? && !has_tcp,
            open_options: open_options(&values, given.as_dockerd)?,
            prefers_classic_builds: is_feature_off(&values, "buildkit"),
            hosts,
            group: group(one("group").map(String::as_str), engine.rootless)?,
            pid_file: one("pidfile")
                .map_or_else(|| engine.exec_root.join("engine.pid"), PathBuf::from),
            log_level,
            raw_logs: on("raw-logs")?,
            json_logs: match one("log-format").map(String::as_str) {
                None | Some("text") => false,
                Some("json") => true,
                Some(other) => return Err(invalid("log-format", other, "expected text or json")),
            },
            validate_only: given.validate_only,
            engine,
        })
    }
}

fn open_options(
    values: &Values,
    as_dockerd: bool,
) -> Result<isopod_engine::OpenOptions, DaemonError> {
    let is_on = |flag: &str| {
        let last = values.get(flag).and_then(|texts| texts.last());
        last.map(|text| switch(flag, text)).transpose()
    };
    let has_rules = is_on("iptables")?.unwrap_or(true);
    if let Some(has_ipv6_rules) = is_on("ip6tables")?.filter(|on| *on != has_rules) {
        let reason = "one table has the rules of both families: give iptables the same value";
        return Err(invalid("ip6tables", &has_ipv6_rules.to_string(), reason));
    }

    let directories = values.get("cdi-spec-dir");
    let is_cdi_off = is_feature_off(values, "cdi");
    let named = directories.into_iter().flatten().filter(|directory| !directory.is_empty());
    Ok(isopod_engine::OpenOptions {
        cdi_directories: named.map(PathBuf::from).collect(),
        without_cdi: is_cdi_off || directories.is_some_and(|all| all.iter().all(String::is_empty)),
        as_dockerd,
        without_firewall_rules: !has_rules,
    })
}

fn is_feature_off(values: &Values, name: &str) -> bool {
    let mut features = values.get("feature").into_iter().flatten();
    features.any(|feature| feature.split_once('=') == Some((name, "false")))
}

/// Drops empty strings and lists, and the zeros with which dockerd means "use the default".
fn without_unset(mut values: Values) -> Values {
    values.retain(|&flag, texts| match texts.as_slice() {
        // No directory means no CDI.
        _ if flag == "cdi-spec-dir" => true,
        [] => false,
        // An empty group means no group. An empty root is more likely an unset shell variable.
        [text] if text.is_empty() => matches!(flag, "group" | "data-root" | "exec-root"),
        [text] if text == "0" => !flag.starts_with("max-"),
        _ => true,
    });
    values
}

/// Flags and file together; what both give is an error, as dockerd has it.
fn merge(flags: Values, file: Values, path: &Path) -> Result<Values, DaemonError> {
    let twice: Vec<String> = flags
        .iter()
        .filter_map(|(flag, value)| {
            let other = file.get(flag)?;
            Some(format!(
                "{flag}: (from flag: {}, from file: {})",
                value.join(","),
                other.join(",")
            ))
        })
        .collect();
    if !twice.is_empty() {
        return Err(DaemonError::Directive {
            path: path.to_owned(),
            message: format!(
                "the following directives are specified both as a flag and in the configuration file: {}",
                twice.join(", ")
            ),
        });
    }
    Ok(flags.into_iter().chain(file).collect())
}

/// The settings that are the engine's own.
fn configure(engine: &mut Config, values: &Values) -> Result<(), DaemonError> {
    for (&flag, texts) in values {
        let last = texts.last().map(String::as_str).unwrap_or_default();
        if matches!(flag, "dns-search" | "dns-opt")
            && let Some(text) = texts.iter().find(|text| text.contains(char::is_control))
        {
            let shown = text.escape_debug().to_string();
            return Err(invalid(flag, &shown, "must not contain control characters"));
        }
        if networks::configure(&mut engine.network, flag, texts)? {
            if (flag, last) == ("bridge", "none") {
                engine.default_network = NetworkMode::None;
            }
            continue;
        }
        check_effect(flag, texts)?;
        if live::configure(&mut engine.live, flag, texts)? {
            continue;
        }
        match flag {
            "data-root" => engine.data_root = non_empty(flag, last)?.into(),
            "exec-root" => engine.exec_root = non_empty(flag, last)?.into(),
            "cgroup-parent" => engine.cgroup_parent = last.to_owned(),
            "exec-opt" => engine.systemd_cgroups = systemd_cgroups(texts)?,
            "log-driver" => engine.log_driver = last.to_owned(),
            "log-opt" => {
                engine.log_options =
                    texts.iter().map(|text| pair(flag, text)).collect::<Result<_, _>>()?;
            }
            "init" => engine.init = switch(flag, last)?,
            "default-shm-size" => {
                engine.shm_size_bytes =
                    parse_bytes(last).map_err(|error| invalid(flag, last, error))?;
            }
            "default-ulimit" => {
                engine.ulimits = texts.iter().map(|text| ulimit(text)).collect::<Result<_, _>>()?;
            }
            "default-network" => {
                engine.default_network = match last {
                    "none" => NetworkMode::None,
                    "host" => NetworkMode::Host,
                    "bridge" => NetworkMode::Named("bridge".into()),
                    _ => return Err(invalid(flag, last, "expected bridge, none or host")),
                };
            }
            "default-ipc-mode" => {
                engine.ipc_mode = match last {
                    "private" => IpcMode::Private,
                    "shareable" => IpcMode::Shareable,
                    _ => {
                        let reason =
                            "the IPC mode given is not supported: expected private or shareable";
                        return Err(invalid(flag, last, reason));
                    }
                };
            }
            "default-cgroupns-mode" => {
                engine.cgroup_namespace = match last {
                    "private" => CgroupNamespace::Private,
                    "host" => CgroupNamespace::Host,
                    _ => return Err(invalid(flag, last, "expected private or host")),
                };
            }
            "seccomp-profile" => engine.seccomp_profile = seccomp_profile(flag, last)?,
            "experimental" => engine.experimental = switch(flag, last)?,
            "no-new-privileges" => engine.no_new_privileges = switch(flag, last)?,
            "http-proxy" => engine.proxies.http = Some(last.to_owned()),
            "https-proxy" => engine.proxies.https = Some(last.to_owned()),
            "no-proxy" => engine.proxies.exceptions = Some(last.to_owned()),
            _ => {}
        }
    }
    Ok(())
}

/// Refuses values of what has no meaning here, if they ask for something.
fn check_effect(flag: &str, texts: &[String]) -> Result<(), DaemonError> {
    let directive = DIRECTIVES.iter().find(|one| directives::name(one) == flag);
    let Some(directive) = directive else { return Ok(()) };
    for text in texts {
        let text = match directive.kind {
            Kind::Switch => switch(flag, text)?.to_string(),
            _ => text.clone(),
        };
        match directive.effect {
            Effect::Only(values, why) if !values.contains(&text.as_str()) => {
                return Err(invalid(flag, &text, why));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A profile's text, which is checked when a container is created.
fn seccomp_profile(flag: &str, value: &str) -> Result<Option<String>, DaemonError> {
    match value {
        "" | "builtin" => Ok(None),
        "unconfined" => Ok(Some(value.to_owned())),
        path => isopod_base::text::read(path)
            .map(Some)
            .map_err(|error| invalid(flag, path, format!("cannot read the file: {error}"))),
    }
}

pub(super) fn invalid(name: &str, value: &str, message: impl std::fmt::Display) -> DaemonError {
    DaemonError::Value { name: name.into(), value: value.into(), message: message.to_string() }
}

fn non_empty<'a>(flag: &str, text: &'a str) -> Result<&'a str, DaemonError> {
    if text.is_empty() { Err(invalid(flag, text, "expected a path")) } else { Ok(text) }
}

pub(super) fn switch(flag: &str, text: &str) -> Result<bool, DaemonError> {
    match text {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(invalid(flag, text, "expected true or false")),
    }
}

pub(super) fn pair(flag: &str, text: &str) -> Result<(String, String), DaemonError> {
    text.split_once('=')
        .filter(|(key, _)| !key.is_empty())
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or_else(|| invalid(flag, text, "expected KEY=VALUE"))
}

fn systemd_cgroups(options: &[String]) -> Result<bool, DaemonError> {
    let mut systemd = false;
    for option in options {
        systemd = match option.to_lowercase().replace(' ', "").as_str() {
            "native.cgroupdriver=systemd" => true,
            "native.cgroupdriver=cgroupfs" => false,
            _ => {
                return Err(invalid(
                    "exec-opt",
                    option,
                    "expected native.cgroupdriver=cgroupfs or native.cgroupdriver=systemd",
                ));
            }
        };
    }
    Ok(systemd)
}

/// `nofile=1024:2048`; the hard limit is the soft one's if it is missing.
fn ulimit(text: &str) -> Result<Ulimit, DaemonError> {
    let bad = || {
        invalid("default-ulimit", text, "expected NAME=SOFT[:HARD] with numbers, -1 for unlimited")
    };
    let (name, limits) = text.split_once('=').ok_or_else(bad)?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let soft = soft.parse().map_err(|_| bad())?;
    let hard = hard.parse().map_err(|_| bad())?;
    Ok(Ulimit { name: name.into(), soft, hard })
}

fn log_level(text: &str) -> Result<LevelFilter, DaemonError> {
    isopod_daemon::log::parse_level(text)
        .ok_or_else(|| invalid("log-level", text, "expected debug, info, warn, error or fatal"))
}

fn host(text: &str, tls: &Tls) -> Result<Host, DaemonError> {
    match text.split_once("://") {
        Some(("unix", path)) if path.starts_with('/') => Ok(Host::Unix(path.into())),
        Some(("fd", _)) => Ok(Host::Activated),
        Some(("tcp", address)) => tls.host(text, address),
        _ if text.starts_with('/') => Ok(Host::Unix(text.into())),
        _ => Err(invalid("host", text, "expected unix:///PATH, tcp://ADDRESS:PORT or fd://")),
    }
}

/// dockerd serves `localhost:2376` if it has `tlsverify` and no host. Without usable certificates the
/// engine still starts on its socket, and warns.
fn default_port(values: &Values, as_dockerd: bool) -> Option<Host> {
    let tls = Tls::new(values, as_dockerd).ok().filter(|_| as_dockerd)?;
    host("tcp://localhost", &tls).ok()
}

fn default_socket(engine: &Config, as_dockerd: bool) -> PathBuf {
    let name = if as_dockerd { "docker.sock" } else { "isopod.sock" };
    let directory = if engine.rootless { user_places::runtime_directory() } else { "/run".into() };
    directory.join(name)
}

/// The default path of the configuration file.
fn default_file(given: &Given) -> PathBuf {
    let directory = if given.rootless { user_places::config_directory() } else { None };
    let product = if given.as_dockerd { "docker" } else { "isopod" };
    directory.unwrap_or_else(|| "/etc".into()).join(product).join("daemon.json")
}

/// The sockets' group. The default one need not exist; then they are root's alone.
fn group(name: Option<&str>, rootless: bool) -> Result<Option<u32>, DaemonError> {
    let wanted = name.unwrap_or("docker");
    if wanted.is_empty() || (rootless && name.is_none()) {
        return Ok(None);
    }
    if let Ok(id) = wanted.parse() {
        return Ok(Some(id));
    }
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    match (id_of(&groups, wanted), name) {
        (Some(id), _) => Ok(Some(id)),
        (None, None) => Ok(None),
        (None, Some(name)) => Err(DaemonError::NoGroup { name: name.into() }),
    }
}

/// The number of a name in `/etc/group` or `/etc/passwd`.
pub(crate) fn id_of(groups: &str, wanted: &str) -> Option<u32> {
    groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next()? == wanted).then(|| fields.nth(1)?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts() {
        let tls = Tls::new(&Values::new(), false).expect("nothing is wrong");
        let host = |text| host(text, &tls);
        assert!(
            matches!(host("unix:///run/a.sock"), Ok(Host::Unix(path)) if path.ends_with("a.sock"))
        );
        assert!(matches!(host("fd://"), Ok(Host::Activated)));
        assert!(host("unix://relative").is_err());
    }

    #[test]
    fn groups() {
        let groups = "root:x:0:\ndocker:x:998:me,you\n";
        assert_eq!(id_of(groups, "docker"), Some(998));
        assert_eq!(id_of(groups, "dock"), None);
    }

    #[test]
    fn both_flag_and_file() {
        let values = |value: &str| Values::from([("host", vec![value.to_owned()])]);
        let error = merge(values("a"), values("b"), Path::new("/f")).expect_err("twice");
        assert!(error.to_string().contains("host: (from flag: a, from file: b)"), "{error}");
    }

    #[test]
    fn empty_values_mean_the_default() {
        let given =
            [("log-level", ""), ("bip", ""), ("max-concurrent-uploads", "0"), ("group", "")];
        let mut values: Values = given.map(|(flag, text)| (flag, vec![text.to_owned()])).into();
        values.insert("host", Vec::new());
        assert_eq!(without_unset(values).into_keys().collect::<Vec<_>>(), ["group"]);
    }

    #[test]
    fn cdi_can_be_turned_off() {
        for (flag, texts, is_off) in [
            ("cdi-spec-dir", &[][..], true),
            ("cdi-spec-dir", &[""], true),
            ("cdi-spec-dir", &["/cdi"], false),
            ("feature", &["cdi=false"], true),
            ("feature", &["cdi=true"], false),
        ] {
            let values = Values::from([(flag, texts.iter().map(ToString::to_string).collect())]);
            let options = open_options(&without_unset(values), false).expect("valid");
            assert_eq!(options.without_cdi, is_off, "{flag} {texts:?}");
        }
    }

    #[test]
    fn a_search_domain_is_one_line() {
        let mut config = Config::in_directories("/d".into(), "/e".into());
        let values = Values::from([("dns-search", vec!["a\nnameserver 192.0.2.1".to_owned()])]);
        assert!(configure(&mut config, &values).is_err());
    }

    #[test]
    fn values_are_checked() {
        let mut config = Config::in_directories("/d".into(), "/e".into());
        let mut set = |flag, value: &str| {
            configure(&mut config, &Values::from([(flag, vec![value.to_owned()])]))
        };
        set("default-ulimit", "nofile=1:2").expect("valid");
        set("default-shm-size", "1g").expect("valid");
        for (flag, value) in [
            ("default-ulimit", "nofile"),
            ("default-shm-size", "much"),
            ("default-network", "mesh"),
            ("exec-opt", "native.cgroupdriver=x"),
            ("log-opt", "=x"),
            ("init", "maybe"),
            ("storage-driver", "zfs"),
            ("ip-forward", "false"),
            ("authorization-plugin", "casbin"),
            ("seccomp-profile", "/nonexistent"),
            ("max-concurrent-downloads", "none"),
            ("disk-budget", "volumes=1g"),
        ] {
            let error = set(flag, value).expect_err(flag).to_string();
            assert!(error.contains(flag) && error.contains(value), "{error}");
        }
        assert_eq!(config.shm_size_bytes, 1 << 30);
    }
}

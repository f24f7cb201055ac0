//! Parsers for the strings that have a syntax of their own.

use serde_json::{Value, json};

use crate::error::SettingError;

const CAPABILITIES: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID \
    SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER \
    SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE \
    SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN \
    SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE";
const RLIMITS: &str = "CPU FSIZE DATA STACK CORE RSS NPROC NOFILE MEMLOCK AS LOCKS SIGPENDING MSGQUEUE NICE RTPRIO RTTIME";

/// Returns the capabilities that a name, `all` or `none` stands for.
pub(crate) fn capabilities(text: &str) -> Result<Vec<String>, SettingError> {
    let mut all = CAPABILITIES.split(' ').map(|name| format!("CAP_{name}"));
    match text.to_lowercase().as_str() {
        "all" => Ok(all.collect()),
        "none" => Ok(Vec::new()),
        _ if all.any(|name| name == text) => Ok(vec![text.into()]),
        _ => Err(SettingError::Capability(text.into())),
    }
}

/// Parses `SOURCE:DESTINATION[:OPTIONS]` into an OCI mount.
pub(crate) fn bind(text: &str) -> Result<Value, SettingError> {
    let (source, destination, options) = match text.split(':').collect::<Vec<_>>()[..] {
        [source, destination] => (source, destination, vec!["rw", "rbind", "rshared"]),
        [source, destination, options] => {
            (source, destination, options.split(',').chain(["rbind"]).collect())
        }
        _ => return Err(SettingError::Bind(text.into())),
    };
    Ok(json!({"destination": destination, "type": "bind", "source": source, "options": options}))
}

/// Parses `DESTINATION[:OPTIONS]` into an OCI mount.
pub(crate) fn tmpfs(text: &str) -> Result<Value, SettingError> {
    let (destination, options) = text.split_once(':').unwrap_or((text, ""));
    if options.contains(':') {
        return Err(SettingError::Tmpfs(text.into()));
    }
    Ok(virtual_mount("tmpfs", destination, options))
}

/// Returns the OCI mount of a file system without a device.
pub(crate) fn virtual_mount(kind: &str, destination: &str, options: &str) -> Value {
    let options: Vec<_> = options.split(',').filter(|option| !option.is_empty()).collect();
    json!({"destination": destination, "type": kind, "source": kind, "options": options})
}

/// Parses `NAME,SOFT,HARD` into an OCI rlimit.
pub(crate) fn rlimit(text: &str) -> Result<Value, SettingError> {
    let invalid = || SettingError::Rlimit(text.into());
    let upper = text.to_uppercase();
    let [name, soft, hard] = upper.split(',').map(str::trim).collect::<Vec<_>>()[..] else {
        return Err(invalid());
    };
    let name = RLIMITS
        .split(' ')
        .find(|known| *known == name.trim_start_matches("RLIMIT_"))
        .ok_or_else(invalid)?;
    let limit = |text: &str| {
        if text == "UNLIMITED" { Ok(u64::MAX) } else { text.parse().map_err(|_| invalid()) }
    };
    Ok(json!({"type": format!("RLIMIT_{name}"), "soft": limit(soft)?, "hard": limit(hard)?}))
}

/// Parses permission bits in octal.
pub(crate) fn mode(text: &str) -> Result<u32, SettingError> {
    let mode = u32::from_str_radix(text.trim_start_matches("0o"), 8)
        .ok()
        .filter(|mode| *mode <= 0o177_777);
    mode.map(|mode| mode & 0o7777).ok_or_else(|| SettingError::Mode(text.into()))
}

/// Parses a duration such as `1m30s` into milliseconds.
pub(crate) fn duration_ms(text: &str) -> Result<u64, SettingError> {
    let milliseconds =
        isopod_base::units::parse_duration(text).ok().map(|span| span.as_millis() as u64);
    milliseconds.filter(|ms| *ms > 0).ok_or_else(|| SettingError::Duration(text.into()))
}

/// Checks a name that becomes a directory, a container id and part of a mount option.
pub(crate) fn name(text: &str) -> Result<(), SettingError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.+-".contains(&byte);
    if (1..=200).contains(&text.len()) && text.bytes().all(is_allowed) && !text.starts_with('.') {
        return Ok(());
    }
    Err(SettingError::Name(text.into()))
}

/// Checks the URL of an HTTP health check.
pub(crate) fn http_url(text: &str) -> Result<(), SettingError> {
    let address = text.strip_prefix("http://").and_then(|rest| rest.split('/').next());
    socket_address(address.unwrap_or("")).map_err(|_| SettingError::Url(text.into()))
}

/// Checks the address of a TCP health check.
pub(crate) fn socket_address(text: &str) -> Result<(), SettingError> {
    text.parse::<std::net::SocketAddr>().map(drop).map_err(|_| SettingError::Address(text.into()))
}

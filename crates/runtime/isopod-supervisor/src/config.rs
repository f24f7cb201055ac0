//! The files in a container's runtime directory, through which the engine and the supervisor share
//! state.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The names of the files in a container's runtime directory.
pub mod file {
    /// The supervisor's [`Config`](super::Config), written by the engine.
    pub const CONFIG: &str = "supervisor.json";
    /// The OCI configuration of the container, written by the engine.
    pub const SPEC: &str = "config.json";
    /// The control socket.
    pub const SOCKET: &str = "control.sock";
    /// The supervisor's PID. It is locked while the supervisor runs.
    pub const LOCK: &str = "supervisor.pid";
    /// The container's process, written once it runs: [`Running`](crate::protocol::Running).
    pub const RUNNING: &str = "running.json";
    /// The exit status: [`Exited`](crate::protocol::Exited).
    pub const EXITED: &str = "exited.json";
    /// Output on its way from the FIFOs to the log.
    pub const SPOOL: &str = "spool";
    /// The FIFO of the container's standard output.
    pub const STDOUT: &str = "stdout";
    /// The FIFO of the container's standard error.
    pub const STDERR: &str = "stderr";
    /// The mount point to which the root file system is moved, in the container's own namespace.
    pub const ROOTFS: &str = "rootfs";
}

/// A supervisor's configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// The container's id.
    pub id: String,
    /// OCI runtime's state directory.
    pub runtime_root: PathBuf,
    /// Whether to use the systemd cgroup driver.
    pub systemd_cgroup: bool,
    /// Whether stdin is open.
    pub open_stdin: bool,
    /// Whether the container is removed when it exits. Its exit status is then not synced to disk.
    pub removed_at_end: bool,
    /// The destinations of the detached mounts that are passed at the start, in order.
    pub mounts: Vec<String>,
    /// The log configuration; `None` drops output that no attached client reads.
    pub log: Option<LogConfig>,
}

/// The settings of a container's log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogConfig {
    /// The log file, or empty for none. Rotated files are beside it, and `.1` is the newest.
    pub path: PathBuf,
    /// The file's format.
    pub format: LogFormat,
    /// The size at which the file is rotated; 0 is never.
    pub max_size_bytes: u64,
    /// The total number of files to keep, at least 1.
    pub max_files: u32,
    /// Whether older files are compressed.
    pub compress: bool,
    /// The retention period of lines, in seconds; 0 is for ever.
    pub max_age_s: u64,
    /// Attributes written with each line.
    pub attributes: BTreeMap<String, String>,
    /// An additional destination for lines.
    pub outlet: Option<OutletConfig>,
}

/// The format of a log file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogFormat {
    /// Docker's `json-file`.
    #[default]
    Json,
    /// Docker's `local`: see [`local_log`](crate::local_log).
    Local,
    /// Kubernetes' CRI format: `TIME STREAM F|P TEXT`, where `P` marks a partial line.
    Cri,
}

/// The settings of a log collector.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OutletConfig {
    /// The kind of log destination.
    pub kind: OutletKind,
    /// The size of the memory buffer for when the destination accepts nothing; `None` blocks the
    /// container instead.
    pub buffer_bytes: Option<u64>,
}

/// The kinds of log collector.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum OutletKind {
    /// The journal of systemd.
    Journal {
        /// Its socket.
        socket: PathBuf,
        /// Fields that go with each line.
        fields: Vec<(String, String)>,
    },
    /// A syslog daemon.
    Syslog {
        /// The daemon's address.
        address: SyslogAddress,
        /// Number of the facility.
        facility: u8,
        /// The message format.
        format: SyslogFormat,
        /// The tag that names the messages' source.
        tag: String,
        /// Name of this host.
        hostname: String,
    },
    /// A GELF collector such as Graylog or Logstash.
    Gelf(GelfConfig),
    /// Fluentd or Fluent Bit.
    Fluentd(FluentdConfig),
    /// A managed log plugin.
    Plugin {
        /// The FIFO that it reads. The engine replaces the file when the plugin restarts.
        fifo: PathBuf,
    },
}

/// Settings of the `gelf` driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GelfConfig {
    /// `host:port`.
    pub address: String,
    /// Protocol and compression.
    pub transport: GelfTransport,
    /// Value of the `host` field.
    pub hostname: String,
    /// Additional fields, each with its leading underscore.
    pub fields: Vec<(String, String)>,
}

/// Transport of GELF messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GelfTransport {
    /// Datagrams.
    Udp {
        /// Compression format.
        compression: GelfCompression,
        /// Compression level, 0 to 9.
        level: u32,
    },
    /// A stream of NUL-terminated messages.
    Tcp,
}

/// Compression of GELF datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GelfCompression {
    /// RFC 1952.
    Gzip,
    /// RFC 1950.
    Zlib,
    /// Plain JSON.
    None,
}

/// Settings of the `fluentd` driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FluentdConfig {
    /// A TCP address or a Unix socket.
    pub address: SyslogAddress,
    /// Tag by which the collector routes the records.
    pub tag: String,
    /// Fields added to each record.
    pub fields: Vec<(String, String)>,
    /// Whether times have nanoseconds.
    pub sub_second_precision: bool,
    /// Whether each message is kept until the collector acknowledges it.
    pub request_ack: bool,
}

impl OutletKind {
    /// Checks that the collector accepts a connection.
    pub fn check(&self) -> std::io::Result<()> {
        crate::outlet::check(self)
    }
}

/// Address of a syslog daemon or of fluentd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyslogAddress {
    /// A unix socket, for datagrams or else for a stream.
    Unix(PathBuf),
    /// A unix socket for datagrams.
    Unixgram(PathBuf),
    /// `host:port`.
    Udp(String),
    /// `host:port`.
    Tcp(String),
}

/// The format of syslog messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyslogFormat {
    /// As on the local socket, without a host name.
    Unix,
    /// RFC 3164.
    Rfc3164,
    /// RFC 5424.
    Rfc5424 {
        /// Whether times have microseconds.
        micro: bool,
    },
}

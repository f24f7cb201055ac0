//! The reasons why a value or a container's settings are invalid.

/// A fault in the YAML or in an image's label. [`crate::Error`] adds its location.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum SettingError {
    #[error("unknown capability {0:?}; expected all, none or a name like CAP_NET_ADMIN")]
    Capability(String),
    #[error("invalid bind {0:?}; expected SOURCE:DESTINATION[:OPTIONS]")]
    Bind(String),
    #[error("invalid tmpfs {0:?}; expected DESTINATION[:OPTIONS]")]
    Tmpfs(String),
    #[error("invalid rlimit {0:?}; expected NAME,SOFT,HARD, as in nofile,1024,unlimited")]
    Rlimit(String),
    #[error("invalid mode {0:?}; expected octal digits, as in \"0644\"")]
    Mode(String),
    #[error("invalid duration {0:?}; expected one like 10s")]
    Duration(String),
    #[error("invalid name {0:?}; use up to 200 letters, digits, dots, dashes and underscores")]
    Name(String),
    #[error("invalid URL {0:?}; expected http://IP:PORT/PATH")]
    Url(String),
    #[error("invalid address {0:?}; expected IP:PORT")]
    Address(String),
    #[error("unknown id {0:?}; use a number or a container's name")]
    UnknownId(String),

    #[error("a mount has no type")]
    MountWithoutType,
    #[error("a mount has no destination")]
    MountWithoutDestination,
    #[error("there is no volume named {0}; a path must start with a slash")]
    UnknownVolume(String),
    #[error("the volume {0} is read-only, so its mount needs the option ro")]
    ReadOnlyVolume(String),

    #[error("\"path\" is missing")]
    FileWithoutPath,
    #[error("a file needs exactly one of contents, source, metadata, symlink and directory")]
    FileSourceCount,
}

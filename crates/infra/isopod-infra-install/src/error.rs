//! The errors of downloads, checks and the CLI configuration.

use std::io;
use std::path::PathBuf;

/// The reason for which an installation or a login failed. Callers name the provider or module.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum InstallError {
    // The CLI configuration and credentials.
    #[error("{0}")]
    Settings(&'static str),
    #[error("line {line}: expected {expected}")]
    Syntax { line: usize, expected: &'static str },
    #[error("{0} must be a whole number")]
    NotNumber(String),
    #[error("the development override \"{0}\" needs a provider and a path")]
    InvalidOverride(String),
    #[error(
        "unsupported provider installation method {0}; isopod supports direct, filesystem_mirror \
         with a path, network_mirror with a url, and dev_overrides"
    )]
    UnsupportedMethod(String),
    #[error("{} does not hold credentials", .0.display())]
    NoCredentials(PathBuf),
    #[error("the credentials helper {0} is not in ~/.terraform.d/plugins")]
    NoHelper(String),
    #[error("the output of {0} is not JSON")]
    HelperOutput(String),

    // Hosts.
    #[error("the host {host} does not offer the service {name}")]
    NoService { host: String, name: String },
    #[error("{url} is not valid JSON: {cause}")]
    InvalidJson { url: String, cause: serde_json::Error },
    #[error("the host does not offer an authorization code grant: {0}")]
    NoCodeGrant(serde_json::Error),
    #[error("no port from {first} to {last} is free")]
    NoFreePort { first: u16, last: u16 },
    #[error("the host refused: {0}")]
    LoginRefused(String),

    // The sources of modules.
    #[error("{0}")]
    Source(&'static str),
    #[error("\"{0}\" is not a valid source address; a relative path must start with ./ or ../")]
    InvalidSource(String),
    #[error(
        "isopod does not support module sources of the kind \"{0}\"; it supports paths, git, HTTP \
         archives and registries"
    )]
    UnsupportedSource(String),

    // Packages.
    #[error("{0}")]
    Package(&'static str),
    #[error("there is no package for {0}")]
    NoPackage(String),
    #[error("the package has no directory {0}")]
    NoDirectory(String),
    #[error("the archive's entry {0:?} leads out of it")]
    EntryEscapes(String),
    /// A checksum or a signature is wrong.
    #[error("{0}")]
    Verification(&'static str),
    #[error("{what} is not valid OpenPGP: {cause}")]
    OpenPgp { what: &'static str, cause: Box<pgp::errors::Error> },
    #[error(
        "the package does not match any of the checksums previously recorded in the dependency \
         lock file"
    )]
    NotInLockFile,

    // Other programs.
    #[error("cannot run {program}: {cause}")]
    CannotRun { program: String, cause: io::Error },
    #[error("{program} failed: {message}")]
    ProgramFailed { program: String, message: String },

    // The errors of libraries, which need no further words.
    #[error(transparent)]
    Http(#[from] isopod_http::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Url(#[from] url::ParseError),
    #[error(transparent)]
    Zip(#[from] zip::result::ZipError),
    #[error(transparent)]
    Write(#[from] isopod_base::files::FileError),
    #[error(transparent)]
    Archive(#[from] isopod_archive::Error),
    #[error(transparent)]
    Tar(#[from] isopod_tar::Error),
    #[error(transparent)]
    Utf8(#[from] std::string::FromUtf8Error),
    #[error(transparent)]
    HttpUrl(#[from] isopod_http::UrlError),
}

impl InstallError {
    pub(crate) fn program_failed(program: &str, stderr: &[u8]) -> Self {
        let message = String::from_utf8_lossy(stderr).trim().to_owned();
        Self::ProgramFailed { program: program.into(), message }
    }
}

//! The errors of backends and key providers.
//!
//! Their callers put them into a diagnostic that names the operation, so each reads as a reason.
//! A `cause` is a part of the message, and a source is printed after it.

use std::io;
use std::path::{Path, PathBuf};

/// The reason for which a backend or a key provider failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum BackendError {
    // The arguments of a block, and the variables that stand for them.
    #[error("{0}")]
    InvalidSetting(&'static str),
    #[error("the argument \"{0}\" is required")]
    MissingArgument(&'static str),
    #[error("the argument \"{name}\" must be of type {ty}")]
    WrongType { name: String, ty: String },
    #[error("the argument \"{0}\" must be an object")]
    NotObject(String),
    #[error("{0} must be true or false")]
    NotBoolean(String),
    #[error("{0} must be a whole number")]
    NotNumber(String),
    #[error("{name} must be between {min} and {max}")]
    OutOfRange { name: &'static str, min: usize, max: usize },
    #[error("{0} and {1} must be set together")]
    Unpaired(&'static str, &'static str),
    #[error("{0} and the file in {0}_file_path differ")]
    FileDiffers(String),
    #[error("in {name}, {cause}")]
    InBlock { name: String, cause: Box<Self> },
    #[error("isopod does not support the argument \"{0}\"")]
    UnsupportedArgument(String),
    #[error("isopod does not support {0}")]
    UnsupportedVariable(String),
    #[error("isopod does not support the connection setting {0}")]
    UnsupportedConnectionSetting(&'static str),
    #[error("{} holds no PEM certificate", .0.display())]
    NoCertificate(PathBuf),

    // Credentials.
    #[error("{0}")]
    Credentials(&'static str),
    #[error("none are configured, and the Azure CLI does not start ({0})")]
    NoAzureCli(io::Error),
    #[error("az failed: {0}")]
    AzureCli(String),
    #[error("none are configured, and there is no metadata server ({0})")]
    NoMetadataServer(isopod_aws::Failure),
    #[error("the subject token has no field {0}")]
    NoTokenField(String),

    // Locks.
    #[error("{0}")]
    Lock(&'static str),
    #[error("the state of workspace \"{0}\" is not locked, or locking is off")]
    NotLocked(String),
    #[error("the lock ID \"{given}\" does not match the existing lock ID \"{held}\"")]
    LockIdDiffers { given: String, held: String },
    #[error("the lock ID \"{0}\" does not match the existing lock")]
    LockIdUnknown(String),
    #[error("the lock ID \"{0}\" is not the number that the lock error shows")]
    LockIdNotNumeric(String),
    #[error("the connection to PostgreSQL broke, which released the lock, and {0}")]
    LockLost(&'static str),

    // Stored states.
    #[error("the bucket {0} does not exist")]
    NoBucket(String),
    #[error("the account {account} has no container {name}")]
    NoContainer { account: String, name: String },
    #[error("another run has changed the key {0} since it was read")]
    KeyChanged(String),
    #[error("the chunk {0} is missing")]
    MissingChunk(String),
    #[error("the chunks of {0} do not have the hash that it records")]
    DamagedChunks(String),
    #[error(
        "the state in S3 does not have the digest that DynamoDB records, so it may be outdated. If \
         you have checked that it is the right one, set Digest of the item {item} to \"{actual}\""
    )]
    DigestDiffers { item: String, actual: String },
    #[error(
        "there is no state at {key}, but there is one at {old_key}, where earlier releases of \
         isopod put it if workspace_key_prefix was empty. Move that object, or remove the argument \
         and run init -reconfigure"
    )]
    MisplacedState { key: String, old_key: String },

    // Encryption.
    #[error("{0}")]
    Key(&'static str),
    #[error("key_length must be set, and between 1 and {max}")]
    KeyLength { max: usize },
    #[error("the file was not written with {0}")]
    OtherKeyProvider(String),
    #[error(
        "isopod does not support the key_provider \"{0}\"; it supports pbkdf2, aws_kms, \
         azure_vault, gcp_kms and openbao"
    )]
    UnsupportedKeyProvider(String),

    // Servers and files.
    #[error("{0}")]
    UnexpectedAnswer(&'static str),
    #[error("cannot connect to PostgreSQL at {address}: {}", isopod_base::chain(&**cause))]
    Connect { address: String, cause: Box<Self> },
    #[error("{0}")]
    Login(String),
    #[error("{}: {cause}", path.display())]
    File { path: PathBuf, cause: io::Error },
    /// A step of a longer task has failed.
    #[error("{step}: {cause}")]
    Step { step: String, cause: Box<Self> },

    // The errors of libraries, which need no further words.
    /// From `isopod-aws`, whose HTTP client all backends use.
    #[error(transparent)]
    Request(#[from] isopod_aws::Failure),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Base64(#[from] base64::DecodeError),
    #[error(transparent)]
    Utf8(#[from] std::string::FromUtf8Error),
    #[error(transparent)]
    Url(#[from] url::ParseError),
    #[error(transparent)]
    Tls(#[from] isopod_tls::TlsError),
    #[error(transparent)]
    Query(#[from] crate::pg::QueryError),
    #[error(transparent)]
    Lookup(#[from] isopod_http::LookupError),
    #[error(transparent)]
    HttpUrl(#[from] isopod_http::UrlError),
    #[error(transparent)]
    Etcd(#[from] isopod_etcd_client::Error),
    #[error(transparent)]
    Kubeconfig(#[from] isopod_kube_client::ConfigError),
    #[error(transparent)]
    Variable(#[from] std::env::VarError),
    #[error(transparent)]
    Write(#[from] isopod_base::files::FileError),
    #[error(transparent)]
    System(#[from] rustix::io::Errno),
    #[error(transparent)]
    Text(#[from] std::str::Utf8Error),
    #[error(transparent)]
    Date(#[from] time::error::Format),
}

impl BackendError {
    pub(crate) fn context(step: impl Into<String>, cause: impl Into<Self>) -> Self {
        Self::Step { step: step.into(), cause: Box::new(cause.into()) }
    }

    pub(crate) fn file(path: &Path, cause: io::Error) -> Self {
        Self::File { path: path.into(), cause }
    }
}

//! The errors of starting and calling a plugin. The caller names the plugin, which is "it" here.

use std::io;

#[derive(Debug, thiserror::Error)]
pub(crate) enum PluginError {
    #[error("TF_LOG_PATH: {0}")]
    LogPath(io::Error),
    #[error("the plugin has no output")]
    NoOutput,
    #[error("it did not answer within a minute")]
    Silent,
    #[error("it does not speak plugin protocol 5 or 6; its first line was {0:?}")]
    Handshake(String),
    #[error("the answer is larger than 256 MiB")]
    TooLarge,
    #[error("gRPC status {code}: {message}")]
    Status { code: String, message: String },
    #[error("{summary}: {detail}")]
    Refused { summary: String, detail: String },
    #[error("its schema is not valid")]
    InvalidSchema,
    /// Another error, with the last lines that the plugin wrote, each after a line break.
    #[error("{cause}{output}")]
    WithOutput { cause: Box<Self>, output: String },

    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Http2(#[from] h2::Error),
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Message(#[from] prost::DecodeError),
    #[error(transparent)]
    Length(#[from] std::num::TryFromIntError),
    #[error(transparent)]
    Address(#[from] std::net::AddrParseError),
    #[error(transparent)]
    Version(#[from] std::num::ParseIntError),
    #[error(transparent)]
    Certificate(#[from] base64::DecodeError),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    #[error(transparent)]
    ServerName(#[from] rustls::pki_types::InvalidDnsNameError),
}

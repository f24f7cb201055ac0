//! The context of every command: the program's name, the engine and the user's configuration.

use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::Deserialize;
use serde_json::value::RawValue;

use isopod_cli_extension::engine::read_json;
use isopod_client::{ApiError, Client, ClientError};

/// The surroundings of a command.
pub struct Session {
    /// The program's name in messages: `isopod`, or `docker` if it was called so.
    pub program: String,
    /// The engine.
    pub client: Client,
    /// Whether the command line names the engine, and not only the environment.
    pub is_host_named: bool,
    /// Whether the binary has the cluster's commands.
    pub has_cluster_part: bool,
    /// Directory of the user's configuration.
    config_directory: PathBuf,
}

/// The part of `config.json` that is of use here; it is docker's file.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct UserConfig {
    /// Keys that detach.
    pub(crate) detach_keys: String,
}

impl Session {
    /// The surroundings for a client.
    pub fn new(program: String, client: Client, config_directory: PathBuf) -> Self {
        Self { program, client, is_host_named: false, has_cluster_part: false, config_directory }
    }

    /// Directory of the user's configuration.
    pub fn config_directory(&self) -> &Path {
        &self.config_directory
    }

    /// `config.json`.
    pub(crate) fn config_path(&self) -> PathBuf {
        self.config_directory.join("config.json")
    }

    /// The keys that detach: those of the flag, of the configuration, or the default.
    pub(crate) fn detach_keys(&self, flag: Option<&str>) -> Result<String> {
        match flag {
            Some(keys) if !keys.is_empty() => Ok(keys.to_owned()),
            _ => Ok(self.read_config::<UserConfig>()?.detach_keys),
        }
    }

    /// Reads `config.json`; its absence is an empty document.
    pub fn read_config<T: Default + serde::de::DeserializeOwned>(&self) -> Result<T> {
        Ok(read_json(&self.config_path())?.unwrap_or_default())
    }
}

/// An error that may be the engine's refusal.
pub trait MaybeRefusal {
    /// The refusal, if it is one.
    fn refusal(&self) -> Option<&ApiError>;
}

impl MaybeRefusal for ClientError {
    fn refusal(&self) -> Option<&ApiError> {
        ClientError::refusal(self)
    }
}

impl MaybeRefusal for anyhow::Error {
    fn refusal(&self) -> Option<&ApiError> {
        self.downcast_ref::<ClientError>().and_then(ClientError::refusal)
    }
}

/// Whether `error` is the engine's answer with this status.
pub fn answered(error: &impl MaybeRefusal, status: u16) -> bool {
    error.refusal().is_some_and(|refusal| refusal.status == status)
}

/// A JSON text as it was sent.
pub(crate) type Raw = Box<RawValue>;

/// An outcome with an exit code of its own.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Exit {
    /// The process's exit code.
    pub code: i32,
    /// The message for standard error, if any.
    pub message: String,
}

impl Exit {
    /// An error with this exit code.
    pub fn error(code: i32, message: impl Into<String>) -> anyhow::Error {
        Self { code, message: message.into() }.into()
    }
}

/// An I/O error in Go's words: `open /x: no such file or directory`.
pub(crate) fn open_error(action: &str, path: &str, error: &std::io::Error) -> anyhow::Error {
    anyhow::anyhow!("{action} {path}: {}", system_words(error))
}

/// The system's words for an error, in lower case and without Rust's `(os error 2)`.
pub(crate) fn system_words(error: &std::io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut characters = text.chars();
    match characters.next() {
        Some(first) => first.to_lowercase().chain(characters).collect(),
        None => text.to_owned(),
    }
}

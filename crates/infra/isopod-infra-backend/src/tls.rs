//! The certificates of a connection, found as HashiCorp's clients find them.

use std::fs;
use std::path::Path;

use crate::BackendError;
use crate::settings::read_text;

const PEM_CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";

/// The places that can name the CAs of a server. The first that is set counts.
pub(crate) struct Authorities {
    pub file: Option<String>,
    pub pem: Option<String>,
    /// Every file in or below it must hold certificates.
    pub directory: Option<String>,
}

impl Authorities {
    /// Returns the CAs as PEM, or `None` for those of the system.
    pub(crate) fn read(self) -> Result<Option<String>, BackendError> {
        match self {
            Self { file: Some(path), .. } => Ok(Some(read_text(&path)?)),
            Self { pem: Some(pem), .. } => Ok(Some(pem)),
            Self { directory: Some(path), .. } => match read_directory(path.as_ref())? {
                pem if pem.is_empty() => Err(BackendError::NoCertificate(path.into())),
                pem => Ok(Some(pem)),
            },
            _ => Ok(None),
        }
    }
}

fn read_directory(directory: &Path) -> Result<String, BackendError> {
    let mut all = String::new();
    for entry in fs::read_dir(directory).map_err(|error| BackendError::file(directory, error))? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            all += &read_directory(&path)?;
            continue;
        }

        let pem = fs::read_to_string(&path).map_err(|error| BackendError::file(&path, error))?;
        if !pem.contains(PEM_CERTIFICATE) {
            return Err(BackendError::NoCertificate(path));
        }
        all += &pem;
        all.push('\n');
    }
    Ok(all)
}

/// Pairs a client certificate with its key, each given with the name of its setting.
pub(crate) fn identity(
    (certificate_name, certificate): (&'static str, Option<String>),
    (key_name, key): (&'static str, Option<String>),
) -> Result<Option<(String, String)>, BackendError> {
    if certificate.is_some() != key.is_some() {
        return Err(BackendError::Unpaired(certificate_name, key_name));
    }
    Ok(certificate.zip(key))
}

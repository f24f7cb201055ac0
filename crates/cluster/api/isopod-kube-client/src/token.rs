//! The bearer token of a client.

use std::path::PathBuf;
use std::sync::Arc;

use http::HeaderMap;
use http::header::AUTHORIZATION;

use crate::Config;
use crate::error::TransportError;

/// A fixed token, a file with one that rotates, or neither.
#[derive(Clone)]
pub(crate) struct BearerToken {
    fixed: Option<Arc<str>>,
    file: Option<PathBuf>,
}

impl BearerToken {
    pub(crate) fn new(config: &Config) -> Self {
        Self { fixed: config.token.as_deref().map(Arc::from), file: config.token_file.clone() }
    }

    /// Sets the `Authorization` header, if there is a token.
    pub(crate) fn authorize(&self, headers: &mut HeaderMap) -> Result<(), TransportError> {
        let read = |path: &PathBuf| {
            isopod_base::text::read(path)
                .map_err(|source| TransportError::TokenFile { path: path.clone(), source })
        };
        let rotated = self.file.as_ref().map(read).transpose()?;
        if let Some(token) = rotated.as_deref().or(self.fixed.as_deref()) {
            headers.insert(AUTHORIZATION, format!("Bearer {}", token.trim()).parse()?);
        }
        Ok(())
    }
}

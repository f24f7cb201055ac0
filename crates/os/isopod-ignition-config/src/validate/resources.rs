//! Rules for URLs, hashes, headers and proxies.

use isopod_base::chain;

use super::{Validator, each, is_set, join};
use crate::data_url::{self, DataUrlError};
use crate::types::{Ignition, Resource};

/// An invalid source or hash.
#[derive(Debug, thiserror::Error)]
pub(super) enum ResourceError {
    #[error("a hash has the form sha512-HEX")]
    HashForm,
    #[error("the hash function must be sha512, or from 3.1 on sha256")]
    HashFunction,
    #[error("a {function} hash has {expected} digits, not {found}")]
    HashLength { function: String, expected: usize, found: usize },
    #[error("a URL must not contain line breaks or other control characters")]
    ControlCharacter,
    #[error("a source is a URL, such as https://... or data:,...")]
    MissingScheme,
    #[error("specification 3.{minor} has no {scheme}: URLs")]
    Scheme { scheme: String, minor: u8 },
    #[error("data URL")]
    DataUrl(#[source] DataUrlError),
    #[error("invalid URL")]
    Url(#[source] url::ParseError),
    #[error("versionId must not be empty")]
    EmptyVersionId,
    #[error("the ARN does not name an S3 object")]
    Arn,
}

impl Validator<'_> {
    pub(super) fn ignition(&mut self, ignition: &Ignition) {
        let merged = each("$.ignition.config.merge", &ignition.config.merge);
        let authorities = &ignition.security.tls.certificate_authorities;
        let authorities = each("$.ignition.security.tls.certificateAuthorities", authorities);
        for (path, resource) in merged.into_iter().chain(authorities) {
            match resource.source.as_deref().unwrap_or_default() {
                _ if self.minor == 0 => {}
                "" => self.report.error(&path, "a source is required"),
                source => {
                    self.refuse(self.url(source).is_err(), &path, "", "the source is invalid")
                }
            }
            self.resource(resource, &path);
        }
        self.resource(&ignition.config.replace, "$.ignition.config.replace");
        let proxy = &ignition.proxy;
        for (key, url) in [("httpProxy", &proxy.http_proxy), ("httpsProxy", &proxy.https_proxy)] {
            let path = join("$.ignition.proxy", key);
            match url.as_deref().map(scheme).as_deref() {
                Some("http") if key == "httpsProxy" => {
                    self.report.warning(path, "the connection to this proxy is not encrypted");
                }
                None | Some("http" | "https") => {}
                Some(_) => self.report.error(path, "a proxy needs an http or https URL"),
            }
        }
    }

    pub(super) fn resource(&mut self, resource: &Resource, path: &str) {
        let compression = resource.compression.as_deref().unwrap_or_default();
        let is_unknown = !matches!(compression, "" | "gzip");
        self.refuse(is_unknown, path, "compression", "the only compression is gzip");
        let source = resource.source.as_deref().unwrap_or_default();
        if let Err(error) = self.url(source) {
            self.report.error(join(path, "source"), chain(&error).to_string());
        }
        if let Some(hash) = &resource.verification.hash {
            let key = "verification.hash";
            self.refuse(resource.source.is_none(), path, key, "a hash needs a source");
            if let Err(error) = self.hash(hash) {
                self.report.error(join(path, key), error.to_string());
            }
        }
        let misplaced = !resource.http_headers.is_empty() && !is_http(source);
        self.refuse(misplaced, path, "httpHeaders", "headers need an http or https source");
        for (path, header) in each(&join(path, "httpHeaders"), &resource.http_headers) {
            self.refuse(header.name.is_empty(), &path, "name", "a header needs a name");
            let is_empty = header.value.is_some() && !is_set(&header.value);
            self.refuse(is_empty, &path, "value", "a header's value must not be empty");
        }
    }

    fn hash(&self, hash: &str) -> Result<(), ResourceError> {
        let (function, sum) = hash.split_once('-').ok_or(ResourceError::HashForm)?;
        let digits = match function {
            "sha512" => 128,
            "sha256" if self.minor >= 1 => 64,
            _ => return Err(ResourceError::HashFunction),
        };
        if sum.len() != digits {
            return Err(ResourceError::HashLength {
                function: function.into(),
                expected: digits,
                found: sum.len(),
            });
        }
        Ok(())
    }

    /// Checks a source. The empty one stands for no data.
    pub(super) fn url(&self, source: &str) -> Result<(), ResourceError> {
        if source.is_empty() {
            return Ok(());
        }
        if source.contains(|letter: char| letter.is_ascii_control()) {
            return Err(ResourceError::ControlCharacter);
        }

        match scheme(source).as_str() {
            "data" => {
                return data_url::decode_data_url(source).map(drop).map_err(ResourceError::DataUrl);
            }
            "http" | "https" | "tftp" | "s3" => {}
            "gs" if self.minor >= 2 => {}
            "arn" if self.minor >= 4 => check_arn(source)?,
            "" => return Err(ResourceError::MissingScheme),
            other => return Err(ResourceError::Scheme { scheme: other.into(), minor: self.minor }),
        }

        match url::Url::parse(source) {
            Ok(url) if matches!(url.scheme(), "s3" | "arn") => {
                let mut query = url.query_pairs();
                if query.any(|(key, value)| key == "versionId" && value.is_empty()) {
                    return Err(ResourceError::EmptyVersionId);
                }
                Ok(())
            }
            Ok(_) | Err(url::ParseError::EmptyHost) => Ok(()),
            Err(error) => Err(ResourceError::Url(error)),
        }
    }
}

fn check_arn(arn: &str) -> Result<(), ResourceError> {
    let fields: Vec<_> = arn.splitn(6, ':').collect();
    if let [_, _, "s3", _, _, resource] = fields[..] {
        let least = if resource.starts_with("accesspoint/") { 3 } else { 2 };
        if resource.split('/').count() >= least {
            return Ok(());
        }
    }
    Err(ResourceError::Arn)
}

pub(super) fn is_http(url: &str) -> bool {
    matches!(scheme(url).as_str(), "http" | "https")
}

fn scheme(url: &str) -> String {
    let scheme = url.split_once(':').map_or("", |(scheme, _)| scheme);
    if scheme.contains('/') { String::new() } else { scheme.to_ascii_lowercase() }
}

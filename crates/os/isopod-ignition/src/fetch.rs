//! Resources and referenced configurations, with Ignition's retries and verification.

use std::io::{Cursor, Read, Write};
use std::time::{Duration, Instant};

use isopod_base::{Algorithm, Backoff, Hasher, chain};
use isopod_http::blocking::Client;
use isopod_http::{Options, ProxySettings, Request};
use isopod_ignition_config::{
    Document, Ignition, MAX_CONFIG_BYTES, NoLocalFiles, Resource, decode_data_url, parse,
};

use crate::{Result, refuse};

/// The most configurations that one may refer to, directly or not.
const MAX_REFERENCES: usize = 256;
/// Stands for the absence of a time limit.
const UNLIMITED: Duration = Duration::from_secs(365 * 86_400);

/// Fetches resources with one configuration's timeouts, CAs and proxies.
#[derive(Debug)]
pub struct Fetcher {
    client: Client,
    total: Duration,
    /// The client reads this file of CAs when it first connects.
    _authorities: Option<tempfile::NamedTempFile>,
}

/// Returns the configuration with everything that it refers to merged in.
pub fn render(document: &Document) -> Result<Document> {
    render_below(document, &Document::default(), &mut 0)
}

/// Renders a configuration that inherits the fetch settings of `parent`.
fn render_below(document: &Document, parent: &Document, count: &mut usize) -> Result<Document> {
    let references = document.config().ignition.config;
    let mut merged = document.upgraded().without_references();
    let fetch = |resource: &Resource, settings: &Document, count: &mut usize| {
        *count += 1;
        if *count > MAX_REFERENCES {
            return Err(refuse(name(resource), "too many references: do they form a cycle?"));
        }
        let child = Fetcher::new(&settings.config().ignition)?.config(resource)?;
        render_below(&child, settings, count)
    };
    if references.replace.source.is_some() {
        return fetch(&references.replace, &parent.merge(&merged), count);
    }
    for resource in &references.merge {
        merged = merged.merge(&fetch(resource, &parent.merge(&merged), count)?);
    }
    Ok(merged)
}

impl Fetcher {
    /// Returns a fetcher with these settings. It fetches their CAs.
    pub fn new(settings: &Ignition) -> Result<Self> {
        let limit = |seconds: i64| match u64::try_from(seconds) {
            Ok(seconds @ 1..) => Duration::from_secs(seconds).min(UNLIMITED),
            _ => UNLIMITED,
        };
        let mut options = Options::default();
        let total = limit(settings.timeouts.http_total.unwrap_or(0));
        options.timeouts.response =
            limit(settings.timeouts.http_response_headers.unwrap_or(10)).min(total);
        let http = settings.proxy.http_proxy.as_deref();
        let https = settings.proxy.https_proxy.as_deref().or(http);
        options.proxies = ProxySettings::new(http, https, Some(&settings.proxy.no_proxy.join(",")))
            .map_err(isopod_http::Error::from)?;
        let plain = Self { client: Client::new(&options)?, total, _authorities: None };
        let authorities = &settings.security.tls.certificate_authorities;
        if authorities.is_empty() {
            return Ok(plain);
        }
        let mut bundle = Vec::new();
        for authority in authorities {
            plain.copy(authority, &mut bundle, MAX_CONFIG_BYTES as u64)?;
            bundle.push(b'\n');
        }
        let file = tempfile::NamedTempFile::new()
            .and_then(|mut file| file.write_all(&bundle).map(|()| file))
            .map_err(|error| refuse("cannot store the CAs", error))?;
        options.authority_files.push(file.path().into());
        Ok(Self { client: Client::new(&options)?, total, _authorities: Some(file) })
    }

    /// Fetches and validates a configuration.
    pub fn config(&self, resource: &Resource) -> Result<Document> {
        let mut text = Vec::new();
        self.copy(resource, &mut text, MAX_CONFIG_BYTES as u64)?;
        let (document, report) = parse(&text, &NoLocalFiles);
        for entry in &report.entries {
            tracing::warn!("{}:{entry}", name(resource));
        }
        document.ok_or_else(|| refuse(name(resource), "the configuration is invalid"))
    }

    /// Writes a resource, decompressed, to `output`. After an error, discard what was written.
    pub fn copy(
        &self,
        resource: &Resource,
        output: &mut dyn Write,
        limit_bytes: u64,
    ) -> Result<()> {
        let fail = |reason: &dyn std::fmt::Display| refuse(name(resource), reason);
        let source = resource.source.as_deref().unwrap_or_default();
        let mut input: Box<dyn Read> = match source.split_once(':') {
            None if source.is_empty() => Box::new(std::io::empty()),
            Some(("data", _)) => {
                Box::new(Cursor::new(decode_data_url(source).map_err(|reason| fail(&reason))?))
            }
            _ => self.open(resource, source)?,
        };
        if resource.compression.as_deref() == Some("gzip") {
            input = Box::new(flate2::read::MultiGzDecoder::new(input));
        }
        let expected = resource.verification.hash.as_deref().and_then(|hash| hash.split_once('-'));
        let mut hasher = expected.map(|(function, _)| {
            Hasher::new(if function == "sha256" { Algorithm::Sha256 } else { Algorithm::Sha512 })
        });
        let mut buffer = vec![0; 64 << 10];
        let mut size = 0;
        while let count @ 1.. = input.read(&mut buffer).map_err(|error| fail(&error))? {
            size += count as u64;
            if size > limit_bytes {
                return Err(fail(&format!("it is larger than {limit_bytes} bytes")));
            }
            hasher.iter_mut().for_each(|hasher| hasher.update(&buffer[..count]));
            output.write_all(&buffer[..count]).map_err(|error| fail(&error))?;
        }
        match (hasher.map(Hasher::finish), expected) {
            (Some(digest), Some((_, sum))) if !digest.hex().eq_ignore_ascii_case(sum) => {
                Err(fail(&format!("its hash is {}, not {sum}", digest.hex())))
            }
            _ => Ok(()),
        }
    }

    /// Sends a request until it gets a status below 500, or the total time has passed.
    fn open(&self, resource: &Resource, url: &str) -> Result<Box<dyn Read>> {
        let mut request = Request::get(url)?;
        for header in &resource.http_headers {
            request = request.header(&header.name, header.value.as_deref().unwrap_or_default())?;
        }
        let started = Instant::now();
        let mut backoff =
            Backoff::without_jitter(Duration::from_millis(100), Duration::from_secs(5));
        loop {
            let error = match self
                .client
                .send(request.clone())
                .and_then(|response| response.error_for_status())
            {
                Ok(response) => return Ok(Box::new(response)),
                Err(error) => error,
            };
            let is_final = error.status().is_some_and(|status| !status.is_server_error());
            let wait = backoff.next_wait();
            if is_final || started.elapsed() + wait >= self.total {
                return Err(error.into());
            }
            tracing::warn!("{}; trying again", chain(&error));
            std::thread::sleep(wait);
        }
    }
}

/// Names a resource without its data, query or password.
fn name(resource: &Resource) -> String {
    let url = isopod_http::Url::parse_with_login(resource.source.as_deref().unwrap_or_default());
    url.map_or_else(|_| "embedded data".into(), |(url, _)| url.without_query())
}

//! The arguments of a backend, and the HTTP client that several backends need.

use std::io::Write;
use std::time::Duration;

use isopod_http::{Options, Request, blocking::Client};
use isopod_infra_values::{Attributes, Type, Value, convert};
use tempfile::NamedTempFile;

use crate::{Failure, MAX_STATE_BYTES};

pub(crate) struct Settings {
    left: Attributes,
    asked: bool,
}

impl Settings {
    pub(crate) fn new(config: &Value) -> Self {
        Self { left: config.attributes().cloned().unwrap_or_default(), asked: false }
    }

    pub(crate) fn take(&mut self, name: &str) -> Value {
        self.left.remove(name).unwrap_or(Value::NULL)
    }

    /// Takes an argument, or else the first of the environment variables that is set.
    pub(crate) fn text(&mut self, name: &str, variables: &[&str]) -> Option<String> {
        let given = convert(&self.take(name), &Type::String)
            .ok()
            .and_then(|value| value.as_str().map(str::to_owned));
        given
            .into_iter()
            .chain(variables.iter().filter_map(|variable| std::env::var(variable).ok()))
            .find(|text| !text.is_empty())
    }

    pub(crate) fn required(&mut self, name: &str, variables: &[&str]) -> Result<String, Failure> {
        self.text(name, variables).ok_or_else(|| {
            self.left.clear();
            format!("the argument \"{name}\" is required").into()
        })
    }

    pub(crate) fn flag(&mut self, name: &str, variables: &[&str]) -> bool {
        self.text(name, variables).is_some_and(|text| text == "true")
    }

    /// Says that the backend has taken all the arguments that it knows.
    pub(crate) fn done(&mut self) {
        self.asked = true;
    }

    pub(crate) fn finish(&self) -> Result<(), Failure> {
        self.left
            .iter()
            .find(|(_, value)| self.asked && !value.is_null())
            .map_or(Ok(()), |(name, _)| {
                Err(format!("isopod does not support the argument \"{name}\"").into())
            })
    }
}

/// An HTTP client that retries, with certificates given as PEM.
pub(crate) struct Http {
    client: Client,
    insecure: bool,
    pub retries: u32,
    _files: Vec<NamedTempFile>,
}

impl Http {
    pub(crate) fn new(
        authority: Option<String>,
        identity: Option<(String, String)>,
        insecure: bool,
    ) -> Result<Self, Failure> {
        let (mut options, mut files) = (Options::from_environment(), Vec::new());
        let mut file = |pem: String| -> Result<_, Failure> {
            let mut file = NamedTempFile::new()?;
            file.write_all(pem.as_bytes())?;
            let path = file.path().to_owned();
            files.push(file);
            Ok(path)
        };
        options.authority_files.extend(authority.map(&mut file).transpose()?);
        if let Some((certificate, key)) = identity {
            options.client_certificate = Some((file(certificate)?, file(key)?));
        }
        Ok(Self { client: Client::new(&options)?, insecure, retries: 2, _files: files })
    }

    /// Sends a request and returns the status and body. Failures of the server or network are retried.
    pub(crate) fn send(
        &self,
        method: &str,
        url: &str,
        headers: &[(String, String)],
        body: &[u8],
    ) -> Result<Answer, Failure> {
        let mut attempt = 0;
        loop {
            let request = headers
                .iter()
                .try_fold(Request::new(method.parse()?, url)?, |request, (name, value)| {
                    request.header(name, value)
                })?;
            let request = if body.is_empty() { request } else { request.body(body.to_vec()) };
            let answer = self.client.send(request.insecure(self.insecure)).and_then(|response| {
                Ok(Answer {
                    status: response.status().as_u16(),
                    body: response.bytes(MAX_STATE_BYTES)?,
                })
            });
            if attempt == self.retries || answer.as_ref().is_ok_and(|answer| answer.status < 500) {
                return answer.map_err(|error| isopod_base::chain(&error).to_string().into());
            }
            std::thread::sleep(Duration::from_millis(500 << attempt.min(5)));
            attempt += 1;
        }
    }
}

pub(crate) struct Answer {
    pub status: u16,
    pub body: Vec<u8>,
}

impl Answer {
    pub(crate) fn success(self) -> Result<Vec<u8>, Failure> {
        if (200..300).contains(&self.status) {
            return Ok(self.body);
        }
        Err(format!(
            "the server answered with status {}: {}",
            self.status,
            String::from_utf8_lossy(&self.body[..self.body.len().min(500)]).trim()
        )
        .into())
    }

    pub(crate) fn optional(self) -> Result<Option<Vec<u8>>, Failure> {
        if self.status == 404 { Ok(None) } else { self.success().map(Some) }
    }
}

//! Requests that are repeated after a setback, and downloads that continue where they broke off.

use bytes::Bytes;
use http::header::{ETAG, IF_RANGE, LAST_MODIFIED, RANGE};
use http::{HeaderValue, Method, StatusCode};

use crate::error::{Error, RequestError};
use crate::message::{Request, Response};
use crate::redirect::Downgrade;
use crate::retry::{Retries, RetryPolicy, Setback};
use crate::transport::Client;

/// A response whose body is resumed if its connection breaks.
pub struct Download {
    /// The first response. Read its body through [`Download::chunk`].
    pub response: Response,
    request: Request,
    downgrade: Downgrade,
    retries: Retries,
    position: u64,
    /// The position at which the current connection began.
    resumed_at: u64,
}

impl Client {
    /// Like [`Client::fetch`], and repeats a request that changes nothing after a setback.
    pub async fn download(
        &self,
        request: Request,
        downgrade: Downgrade,
        policy: &RetryPolicy,
    ) -> Result<Download, Error> {
        let policy = if request.method.is_safe() { policy } else { &RetryPolicy::NEVER };
        let mut retries = Retries::new(policy);
        let response = self.fetch_patiently(&request, downgrade, &mut retries, false).await?;
        Ok(Download { response, request, downgrade, retries, position: 0, resumed_at: 0 })
    }

    async fn fetch_patiently(
        &self,
        request: &Request,
        downgrade: Downgrade,
        retries: &mut Retries,
        mut has_answered: bool,
    ) -> Result<Response, Error> {
        loop {
            let result = self.fetch(request.clone(), downgrade).await;
            has_answered |= result.is_ok();
            let setback = match &result {
                Ok(response) => Setback::of_response(response.status.as_u16(), &response.headers),
                Err(Error::Request { source, .. }) => Setback::of_error(source, has_answered),
                Err(_) => None,
            };
            let Some(setback) = setback else { return result };
            if !retries.again(setback).await {
                return result;
            }
        }
    }
}

impl Download {
    /// Returns the next bytes, or `None` at the end. `client` is the one that began the download.
    pub async fn chunk(&mut self, client: &Client) -> Result<Option<Bytes>, Error> {
        loop {
            match self.response.body.chunk().await {
                Ok(chunk) => {
                    self.position += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
                    return Ok(chunk);
                }
                Err(cause) => self.resume(client, cause).await?,
            }
        }
    }

    /// Asks for the rest of the body. If the server cannot send that, it fails with `cause`.
    async fn resume(&mut self, client: &Client, cause: RequestError) -> Result<(), Error> {
        let broken = Error::request(&self.request.method, &self.response.url, cause);
        let Some(validator) = self.validator() else { return Err(broken) };

        // A connection that has brought something costs no attempt.
        if self.position > self.resumed_at {
            self.retries.reset();
        } else if !self.retries.again(Setback::Failure).await {
            return Err(broken);
        }
        self.resumed_at = self.position;
        tracing::debug!(position = self.position, "resuming: {}", isopod_base::chain(&broken));

        let mut request = self.request.clone();
        let range = format!("bytes={}-", self.position).parse().expect("digits are a header value");
        request.headers.extend([(RANGE, range), (IF_RANGE, validator)]);
        let rest =
            client.fetch_patiently(&request, self.downgrade, &mut self.retries, true).await?;

        if !self.is_continued_by(&rest) {
            return Err(broken);
        }
        self.response.body = rest.body;
        Ok(())
    }

    /// Returns the value that identifies this version of the file (RFC 9110, section 13.1.5).
    /// Without one, the rest could belong to another version.
    fn validator(&self) -> Option<HeaderValue> {
        if self.request.method != Method::GET || self.response.status != StatusCode::OK {
            return None;
        }
        let headers = &self.response.headers;
        match headers.get(ETAG) {
            Some(tag) if tag.as_bytes().starts_with(b"W/") => None,
            tag => tag.or(headers.get(LAST_MODIFIED)).cloned(),
        }
    }

    fn is_continued_by(&self, rest: &Response) -> bool {
        let Some(length) = self.response.content_length() else { return false };
        let expected = format!("bytes {}-{}/{length}", self.position, length.saturating_sub(1));

        // Some servers, S3 among them, ignore `If-Range`.
        let is_same = |name| {
            let stated = rest.headers.get(&name);
            stated.is_none() || stated == self.response.headers.get(&name)
        };
        rest.status == StatusCode::PARTIAL_CONTENT
            && rest.header("content-range") == Some(&expected)
            && [ETAG, LAST_MODIFIED].into_iter().all(is_same)
    }
}

impl std::fmt::Debug for Download {
    /// Leaves out the request, whose headers may hold secrets.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Download").field("response", &self.response).finish_non_exhaustive()
    }
}

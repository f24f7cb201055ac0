//! instant-acme's HTTP client, over `isopod-http`.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt, Full};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use isopod_http::{
    Client, Options, Request, Response, Retries, RetryPolicy, Scheme, Setback, retry_after,
};
use serde::de::DeserializeOwned;

use super::AcmeOptions;
use super::state::Penalty;
use crate::{Cause, lock};

const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The retries of a single request. They are short, since an order holds a slot. The issuer's stored
/// back-off deals with longer outages.
const RETRY: RetryPolicy = RetryPolicy {
    attempts: 3,
    first_wait: Duration::from_millis(250),
    longest_retry_after: Duration::from_secs(10),
    ..RetryPolicy::USUAL
};

/// A client that remembers how the CA last failed, since the library's errors lose `Retry-After`.
#[derive(Clone)]
pub(super) struct Transport {
    client: Arc<Client>,
    penalty: Arc<Mutex<Option<Penalty>>>,
    has_answered: Arc<AtomicBool>,
    repetitions: Arc<AtomicU32>,
}

impl Transport {
    pub(super) fn new(acme: &AcmeOptions) -> Result<Self, Cause> {
        let mut options = Options::from_environment();
        options.authority_files.extend(acme.ca_file.clone());
        Ok(Self {
            client: Arc::new(Client::new(&options)?),
            penalty: Arc::default(),
            has_answered: Arc::default(),
            repetitions: Arc::default(),
        })
    }

    /// Returns the penalty of the last request, if the CA was down or limiting its rate.
    pub(super) fn penalty(&self) -> Option<Penalty> {
        *lock(&self.penalty)
    }

    /// Fetches a document that needs no account, and returns it with its `Retry-After`.
    pub(super) async fn get<T: DeserializeOwned>(
        &self,
        url: &str,
    ) -> Result<(T, Option<Duration>), Cause> {
        let request = Request::get(url)?;
        if request.url.scheme() != Scheme::Https {
            return Err(format!("the CA named a URL without TLS: {url}").into());
        }
        let mut response = self.client.send(&request).await?.error_for_status()?;
        let body = response.body.read(RESPONSE_BYTES_MAX).await?;
        let document = serde_json::from_slice(&body.ok_or("the CA's response is too long")?)?;
        Ok((document, retry_after(&response.headers)))
    }

    /// Returns the number of times that a request was sent again.
    pub(super) fn repetitions(&self) -> u32 {
        self.repetitions.load(Ordering::Relaxed)
    }

    /// Sends a request, and again after a setback, if the CA has worked before. The CA refuses the
    /// nonce of a request that it has seen, and the library then signs that request again.
    async fn send(&self, request: &Request) -> Result<(Response, Option<Bytes>), Cause> {
        let mut retries = Retries::new(&RETRY);
        loop {
            let once = async {
                let mut response = self.client.send(request).await?;
                let body = response.body.read(RESPONSE_BYTES_MAX).await?;
                Ok((response, body))
            };
            let result = once.await;
            let setback = match &result {
                Ok((response, _)) => setback_of(response),
                Err(error) => Setback::of_error(error, true),
            };

            let has_answered = self.has_answered.fetch_or(setback.is_none(), Ordering::Relaxed);
            let Some(setback) = setback.filter(|_| has_answered) else { return Ok(result?) };
            if !retries.again(setback).await {
                return Ok(result?);
            }
            self.repetitions.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn exchange(
        self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Result<BytesResponse, Cause> {
        let (head, body) = request.into_parts();
        let mut request = Request::new(head.method, &head.uri.to_string())?;
        if request.url.scheme() != Scheme::Https {
            return Err(format!("the CA named a URL without TLS: {}", head.uri).into());
        }
        request.headers = head.headers;
        let body = body.collect().await?.to_bytes();
        let request = if body.is_empty() { request } else { request.body(body) };

        *lock(&self.penalty) = Some(Penalty::Outage(None));
        let (response, body) = self.send(&request).await?;
        let body = body.ok_or("the CA's response is too long")?;

        let asked = retry_after(&response.headers);
        *lock(&self.penalty) = match response.status {
            StatusCode::TOO_MANY_REQUESTS => Some(Penalty::RateLimit(asked)),
            status if status.is_server_error() => Some(Penalty::Outage(asked)),
            _ => None,
        };
        // The library would report a JSON error for an error page, or for a directory that is none.
        if !response.status.is_success() && request.method != http::Method::POST
            || response.status.is_server_error()
        {
            return Err(format!("{} answered {}", head.uri, response.status).into());
        }

        let mut converted = http::Response::new(Full::new(body));
        *converted.status_mut() = response.status;
        *converted.headers_mut() = response.headers;
        Ok(converted.into())
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let exchange = self.clone().exchange(request);
        Box::pin(async move {
            // A transparent error would hide the top of the chain.
            exchange
                .await
                .map_err(|error| Error::Other(isopod_base::chain(&*error).to_string().into()))
        })
    }
}

/// A rate limit without a time is a quota, which a few seconds do not end.
fn setback_of(response: &Response) -> Option<Setback> {
    match Setback::of_response(response.status.as_u16(), &response.headers) {
        Some(Setback::Failure) if response.status == StatusCode::TOO_MANY_REQUESTS => None,
        setback => setback,
    }
}

//! One operation on a registry: authentication, redirects and retries around single requests.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderMap, HeaderValue, LOCATION};
use http::{Method, StatusCode};
use isopod_http::{
    MAX_REDIRECTS, Payload, Request, RequestError, Response, Retries, Scheme, Setback, Url,
    method_name,
};

use crate::answer::{self, Answer};
use crate::auth::{Refusal, Scope, TokenRequest, authorization};
use crate::challenge::{self, Challenge};
use crate::client::Shared;
use crate::endpoint::{Endpoint, Server};
use crate::error::Error;

/// The target of a call.
#[derive(Debug, Clone)]
pub(crate) enum Target {
    /// A path on the registry's server, with its query.
    Path(String),
    /// An address that the registry gave.
    Url(Url),
}

/// An operation to perform.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) method: Method,
    pub(crate) target: Target,
    pub(crate) headers: HeaderMap,
    pub(crate) payload: Payload,
    pub(crate) scopes: Vec<Scope>,
    /// Whether it may be sent again after a failure that may pass.
    pub(crate) retry: bool,
    /// Set if the body is read as a part of the call, so that a cut in it repeats the call.
    pub(crate) document: Option<DocumentLimit>,
}

/// The kind of a document, for messages, and its largest size.
#[derive(Clone, Copy)]
pub(crate) struct DocumentLimit {
    what: &'static str,
    limit_bytes: usize,
}

impl Call {
    pub(crate) fn new(method: Method, path: String, scope: Scope) -> Self {
        Self {
            method,
            target: Target::Path(path),
            headers: HeaderMap::new(),
            payload: Payload::Empty,
            scopes: vec![scope],
            retry: true,
            document: None,
        }
    }

    /// Has the body read into [`Reply::document`].
    pub(crate) fn reading(self, what: &'static str, limit_bytes: usize) -> Self {
        Self { document: Some(DocumentLimit { what, limit_bytes }), ..self }
    }

    pub(crate) fn header(mut self, name: http::HeaderName, value: &str) -> Self {
        let value = HeaderValue::from_str(value).expect("made of visible characters");
        self.headers.append(name, value);
        self
    }
}

/// An answer and the address that gave it.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) response: Response,
    pub(crate) url: Url,
    pub(crate) method: &'static str,
    /// The body, after [`Call::reading`] and status 200.
    pub(crate) document: Bytes,
}

impl Reply {
    /// Passes on an answer with one of these statuses; makes an error of any other.
    pub(crate) async fn expect(mut self, statuses: &[StatusCode]) -> Result<Self, Error> {
        if statuses.contains(&self.response.status) {
            return Ok(self);
        }
        Err(self.refusal().await.into())
    }

    /// Reads what the registry says about its error status.
    pub(crate) async fn refusal(&mut self) -> Answer {
        let body = self.response.body.read_beginning(answer::MAX_BYTES).await;
        Answer::read(self.response.status, &self.response.headers, &body)
    }

    /// Names the request in an error met while its answer is read.
    pub(crate) fn failed(&self, source: RequestError) -> Error {
        Error::Request { method: self.method, url: self.url.to_string(), source }
    }

    pub(crate) fn broke_protocol(&self, reason: impl Into<String>) -> Error {
        Error::Protocol { url: self.url.to_string(), reason: reason.into() }
    }

    /// The address in the `Location` header.
    pub(crate) fn location(&self) -> Result<Url, Error> {
        let location = self
            .response
            .header("location")
            .ok_or_else(|| self.broke_protocol("expected a Location header"))?;
        Ok(self.url.join(location)?)
    }

    /// Reads the document that a successful call has asked for.
    async fn with_document(mut self, call: &Call) -> Result<Self, Error> {
        let expected = call.document.filter(|_| self.response.status == StatusCode::OK);
        let Some(DocumentLimit { what, limit_bytes }) = expected else { return Ok(self) };

        let too_large = Error::TooLarge { what, url: self.url.to_string(), limit_bytes };
        if self.response.content_length().is_some_and(|length| length > limit_bytes as u64) {
            return Err(too_large);
        }
        let body = self.response.body.read(limit_bytes).await;
        self.document = body.map_err(|source| self.failed(source))?.ok_or(too_large)?;
        Ok(self)
    }
}

impl Shared {
    /// Performs a call. Any status that will not change by trying again is an answer.
    ///
    /// `has_answered` belongs to the whole operation, such as a pull. See [`Setback::of_error`].
    pub(crate) async fn call(
        &self,
        endpoint: &Endpoint,
        call: &Call,
        has_answered: &AtomicBool,
    ) -> Result<Reply, Error> {
        let call = &endpoint.adapt(call);
        let mut retries = Retries::new(&self.config.retry);
        loop {
            let result = match self.call_once(endpoint, call).await {
                Ok(reply) => {
                    has_answered.store(true, Ordering::Relaxed);
                    reply.with_document(call).await
                }
                failed => failed,
            };
            let setback = match &result {
                Ok(Reply { response, .. }) => {
                    Setback::of_response(response.status.as_u16(), &response.headers)
                }
                Err(error) => error.setback(has_answered.load(Ordering::Relaxed)),
            };
            let Some(setback) = setback.filter(|_| call.retry) else { return result };
            tracing::debug!(url = ?call.target, "transient registry failure");
            if !retries.again(setback).await {
                return result;
            }
        }
    }

    async fn call_once(&self, endpoint: &Endpoint, call: &Call) -> Result<Reply, Error> {
        let server = self.servers.find(endpoint, self).await?;
        let url = match &call.target {
            Target::Path(path) => server.base.with_target(format!("{}{path}", endpoint.prefix)),
            Target::Url(url) => url.clone(),
        };

        let mut refused = None;
        let mut may_be_stale = true;
        loop {
            let challenges = server.challenges();
            let authorized = self.authorize(endpoint, &server, call, refused.as_ref(), &url).await;
            if std::mem::take(&mut may_be_stale)
                && authorized.is_err()
                && server.refresh_challenges(&challenges, self).await
            {
                continue;
            }

            let header = authorized?;
            let reply = self.follow(&server, call, url.clone(), header.clone()).await?;
            if reply.response.status != StatusCode::UNAUTHORIZED
                || refused.is_some()
                || !reply.url.same_origin(&server.base)
            {
                return Ok(reply);
            }
            server.learn(&reply.response.headers);
            let basic =
                header.as_ref().is_some_and(|header| header.as_bytes().starts_with(b"Basic"));
            if basic || server.challenges().is_empty() {
                return Ok(reply);
            }
            // A token that expired early, or a server that asks for one only now.
            refused = Some(header.unwrap_or(HeaderValue::from_static("")));
        }
    }

    async fn authorize(
        &self,
        endpoint: &Endpoint,
        server: &Server,
        call: &Call,
        refused: Option<&HeaderValue>,
        url: &Url,
    ) -> Result<Option<HeaderValue>, Error> {
        let challenges = server.challenges();
        let Some(challenge) = challenges.first() else { return Ok(None) };
        if !url.same_origin(&server.base) {
            return Ok(None);
        }
        let credentials = self.credentials(endpoint).await?;
        let request = TokenRequest {
            challenge,
            scopes: &call.scopes,
            credentials: credentials.as_deref(),
            server: &server.base,
            trust: &server.trust,
            offline: false,
        };
        authorization(&self.tokens, server.transport(self), &challenges, request, refused)
            .await
            .map_err(|refusal| match refusal {
                Refusal::Token(error) => error,
                Refusal::Local(source) => Error::Request {
                    method: method_name(&call.method),
                    url: url.to_string(),
                    source,
                },
            })
    }

    /// Answers the bearer challenge of a host that a read was redirected to. That host is not the
    /// one the user logged in to, so it sees no credentials.
    async fn anonymous_token(
        &self,
        server: &Server,
        call: &Call,
        response: &Response,
    ) -> Result<Option<HeaderValue>, Error> {
        if response.status != StatusCode::UNAUTHORIZED || !call.method.is_safe() {
            return Ok(None);
        }
        let challenges = challenge::from_headers(&response.headers);
        let Some(challenge) = bearer(&challenges) else { return Ok(None) };
        // The repository may have another name there.
        let asked = challenge.parameter("scope").unwrap_or_default().split_whitespace();
        let asked: Vec<Scope> = asked.map(|text| Scope::Verbatim(text.to_owned())).collect();
        let request = TokenRequest {
            challenge,
            scopes: if asked.is_empty() { &call.scopes } else { &asked },
            credentials: None,
            server: &response.url,
            trust: &server.trust,
            offline: false,
        };
        self.tokens.get(server.transport(self), &request, None).await.map(Some)
    }

    /// Sends the request and goes where redirects lead. `Authorization` is for the registry
    /// alone and does not follow to another server.
    async fn follow(
        &self,
        server: &Server,
        call: &Call,
        mut url: Url,
        authorization: Option<HeaderValue>,
    ) -> Result<Reply, Error> {
        let method = method_name(&call.method);
        for _ in 0..=MAX_REDIRECTS {
            let mut headers = call.headers.clone();
            let own = url.same_origin(&server.base);
            if let Some(value) = authorization.as_ref().filter(|_| own) {
                headers.insert(AUTHORIZATION, value.clone());
            }
            // RFC 9110, 8.6. Without a length, some servers answer 411 and others wait for a body.
            let has_content = matches!(call.method, Method::POST | Method::PUT | Method::PATCH);
            if has_content && matches!(call.payload, Payload::Empty) {
                headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
            }
            let mut request = Request {
                method: call.method.clone(),
                url: url.clone(),
                headers,
                payload: call.payload.clone(),
                trust: server.trust.clone(),
            };
            let fail = |source| Error::Request { method, url: shown(&url, own), source };
            let mut response = server.transport(self).send(&request).await.map_err(fail)?;
            if !own && let Some(token) = self.anonymous_token(server, call, &response).await? {
                request.headers.insert(AUTHORIZATION, token);
                response = server.transport(self).send(&request).await.map_err(fail)?;
            }
            if !is_redirect(response.status, &call.method) {
                return Ok(Reply { response, url, method, document: Bytes::new() });
            }
            let next = response
                .header(LOCATION.as_str())
                .ok_or_else(|| fail(RequestError::Redirect("redirect without Location".to_owned())))
                .and_then(|location| Ok(url.join(location)?))?;
            if next.scheme() == Scheme::Http
                && url.scheme() == Scheme::Https
                && !server.trust.insecure
            {
                let words =
                    format!("refused to follow a redirect from TLS to {}", shown(&next, false));
                return Err(fail(RequestError::Redirect(words)));
            }
            response.body.read_beginning(answer::MAX_BYTES).await;
            url = next;
        }
        let words = format!("stopped after {MAX_REDIRECTS} redirects");
        let source = RequestError::Redirect(words);
        Err(Error::Request { method, url: shown(&url, false), source })
    }
}

/// An address for messages. Queries of other servers hold signatures that grant access.
fn shown(url: &Url, own: bool) -> String {
    let text = url.to_string();
    match text.split_once('?') {
        Some((head, _)) if !own => head.to_owned(),
        _ => text,
    }
}

/// 301 to 303 turn other methods into GET, which would not do what was asked for.
fn is_redirect(status: StatusCode, method: &Method) -> bool {
    match status.as_u16() {
        307 | 308 => true,
        301..=303 => *method == Method::GET || *method == Method::HEAD,
        _ => false,
    }
}

/// Whether a server offers to be authenticated to by bearer tokens.
pub(crate) fn bearer(challenges: &[Challenge]) -> Option<&Challenge> {
    challenges.iter().find(|challenge| challenge.scheme == "bearer")
}

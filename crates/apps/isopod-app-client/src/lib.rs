//! A client of the site's API, over any byte stream. It knows nothing of engines or clusters.
//!
//! ```no_run
//! # async fn example() -> Result<(), isopod_app_client::Error> {
//! use isopod_app_client::{Client, Stream};
//!
//! let client = Client::new(|| async {
//!     let socket = tokio::net::UnixStream::connect("/run/isopod.sock").await?;
//!     Ok(Box::new(socket) as Box<dyn Stream>)
//! });
//! let list = client.apps(&Default::default()).await?;
//! # Ok(())
//! # }
//! ```

mod access;
mod follow;
mod images;
pub mod links;
mod upload;

use std::cell::RefCell;
use std::pin::Pin;

use bytes::Bytes;
use http::{Method, Response, header};
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use isopod_app_api::timeline::Question;
use isopod_app_api::{
    App, AppList, BackupSummary, CALLER_HEADER, Caller, CheckpointList, Code, Info, Output,
    Problem, Scope, TrashList, VERSION_HEADER, VariableSummary, WARNING_HEADER,
};
use isopod_base::percent;
use isopod_compose::jobs::JobHistory;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};

pub use self::access::Login;

/// The longest answer that is read.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// A connection to a server.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
/// A document, or another server's answer that is passed on.
type Body = Either<Full<Bytes>, Incoming>;
type Connecting<'a> = Pin<Box<dyn Future<Output = Result<Box<dyn Stream>, BoxError>> + 'a>>;

/// The failure of a call.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error(transparent)]
    Refused(#[from] Problem),
    #[error(transparent)]
    Connection(BoxError),
    #[error(
        "the server's isopod is too old for this command, since it lacks the API: upgrade it with \
         `isopod site upgrade`, or by its package"
    )]
    NoApi,
    #[error("the server's answer cannot be read")]
    Answer(#[from] serde_json::Error),
    #[error("the outcome is unknown: see `isopod releases`")]
    Lost(#[source] Box<Error>),
}

/// A client of one site.
pub struct Client<'a> {
    /// The caller for which this process relays, if it is not an admin.
    pub caller: Option<Caller>,
    /// The login, if the connections lead to the server's proxy.
    pub login: Option<Login>,
    /// Receives the problems that did not keep a call from succeeding.
    pub on_warning: fn(&str),
    connect: Box<dyn Fn() -> Connecting<'a> + 'a>,
    idle: RefCell<Option<SendRequest<Body>>>,
}

impl<'a> Client<'a> {
    /// Returns a client that calls `connect` whenever it needs a connection.
    pub fn new<F>(connect: impl Fn() -> F + 'a) -> Self
    where
        F: Future<Output = Result<Box<dyn Stream>, BoxError>> + 'a,
    {
        let connect = Box::new(move || Box::pin(connect()) as Connecting<'a>);
        Self { caller: None, login: None, on_warning: |_| {}, connect, idle: RefCell::default() }
    }

    /// Fails unless the server answers. It asks nothing if a connection is open.
    pub async fn greet(&self) -> Result<(), Error> {
        if self.idle.borrow().is_some() {
            return Ok(());
        }
        self.get::<serde::de::IgnoredAny>("/v1").await.map(drop)
    }

    /// Describes the server and the caller's rights.
    pub async fn info(&self) -> Result<Info, Error> {
        self.get("/v1").await
    }

    /// Lists the applications.
    pub async fn apps(&self, scope: &Scope) -> Result<AppList, Error> {
        self.get(&format!("/v1/apps{}", query(scope))).await
    }

    /// Returns an application, unless the site has no record of it.
    pub async fn app(&self, name: &str, scope: &Scope) -> Result<Option<App>, Error> {
        match self.get(&path(name, "", scope)).await {
            Err(Error::Refused(Problem { code: Code::NotFound, .. })) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns what a release has printed.
    pub async fn output(&self, name: &str, number: u64, scope: &Scope) -> Result<Output, Error> {
        self.get(&path(name, &format!("/releases/{number}/output"), scope)).await
    }

    /// Lists the stored variables of an application, or those of its previews.
    pub async fn variables(
        &self,
        name: &str,
        of_previews: bool,
        scope: &Scope,
    ) -> Result<Vec<VariableSummary>, Error> {
        let route = if of_previews { "/previews/variables" } else { "/variables" };
        self.get(&path(name, route, scope)).await
    }

    /// Lists the scheduled services, with their runs.
    pub async fn jobs(&self, name: &str, scope: &Scope) -> Result<Vec<JobHistory>, Error> {
        self.get(&path(name, "/jobs", scope)).await
    }

    /// Lists an application's checkpoints.
    pub async fn checkpoints(&self, name: &str, scope: &Scope) -> Result<CheckpointList, Error> {
        self.get(&path(name, "/checkpoints", scope)).await
    }

    /// Lists the backups of an application in the server's repository.
    pub async fn backups(&self, name: &str) -> Result<Vec<BackupSummary>, Error> {
        self.get(&path(name, "/backups", &Scope::default())).await
    }

    /// Asks about an application's past.
    pub async fn ask<Q: Question>(
        &self,
        name: &str,
        question: &Q,
        scope: &Scope,
    ) -> Result<Q::Answer, Error> {
        let mut path = path(name, &format!("/{}", Q::ROUTE), scope);
        for (name, value) in serde_json::to_value(question)?.as_object().into_iter().flatten() {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            if !value.is_null() {
                path += &format!("&{name}={}", percent::encode(text, b""));
            }
        }
        self.get(&path).await
    }

    /// Adds a command to an application's timeline.
    pub async fn note(
        &self,
        name: &str,
        action: &isopod_app_api::timeline::Action,
    ) -> Result<(), Error> {
        let path = path(name, "/timeline", &Scope::default());
        self.send(Method::POST, &path, serde_json::to_vec(action)?.into()).await.map(drop)
    }

    /// Lists the trash.
    pub async fn trash(&self) -> Result<TrashList, Error> {
        self.get("/v1/trash").await
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        let response = self.send(Method::GET, path, Bytes::new()).await?;
        Ok(serde_json::from_slice(&read(response).await?)?)
    }

    /// Sends a request, and returns the head of an answer that is no refusal.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, Error> {
        self.send_body(method, path, Either::Left(Full::new(body))).await
    }

    async fn send_body(
        &self,
        method: Method,
        path: &str,
        body: Body,
    ) -> Result<Response<Incoming>, Error> {
        let mut request = http::Request::builder().method(&method).uri(path);
        request = match &self.login {
            Some(Login { authority, token }) => request
                .header(header::HOST, authority)
                .header(header::AUTHORIZATION, format!("Bearer {token}")),
            None => request.header(header::HOST, "isopod"),
        };
        let content_type =
            if method == Method::POST { "application/octet-stream" } else { "application/json" };
        request = request.header(header::CONTENT_TYPE, content_type);
        if let Some(caller) = &self.caller {
            request = request.header(CALLER_HEADER, serde_json::to_string(caller)?);
        }
        let request = request.body(body).map_err(Error::connection)?;

        let mut connection = self.connection().await?;
        let response = connection.send_request(request).await.map_err(Error::connection)?;
        self.idle.replace(Some(connection));

        for text in response.headers().get_all(WARNING_HEADER) {
            (self.on_warning)(&String::from_utf8_lossy(text.as_bytes()));
        }
        let status = response.status();
        match response.headers().contains_key(VERSION_HEADER) {
            true if status.is_success() => Ok(response),
            true => Err(serde_json::from_slice::<Problem>(&read(response).await?)?.into()),
            // The proxy answers by itself, or the domain is another's.
            false if self.login.is_some() => {
                Err(Error::connection(format!("the answer {status} is not from isopod's API")))
            }
            // The engine answers by itself if it cannot reach the server.
            false if status.is_server_error() => {
                let answer: serde_json::Value = serde_json::from_slice(&read(response).await?)?;
                Err(Error::connection(answer["message"].as_str().unwrap_or(status.as_str())))
            }
            false => Err(Error::NoApi),
        }
    }

    async fn connection(&self) -> Result<SendRequest<Body>, Error> {
        if let Some(mut idle) = self.idle.take()
            && idle.ready().await.is_ok()
        {
            return Ok(idle);
        }
        let stream = (self.connect)().await.map_err(Error::Connection)?;
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(Error::connection)?;
        // The connection's errors also reach the request that they concern.
        tokio::spawn(connection);
        Ok(sender)
    }
}

impl Error {
    fn connection(cause: impl Into<BoxError>) -> Self {
        Self::Connection(cause.into())
    }
}

async fn read(response: Response<Incoming>) -> Result<Bytes, Error> {
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
    Ok(body.map_err(Error::Connection)?.to_bytes())
}

fn path(name: &str, route: &str, scope: &Scope) -> String {
    format!("/v1/apps/{}{route}{}", percent::encode(name, b""), query(scope))
}

fn query(scope: &Scope) -> String {
    let Scope { cluster, namespace, kubeconfig, context, existing } = scope.clone();
    query_of([
        ("cluster", cluster.map(|it| it.to_string())),
        ("namespace", namespace),
        ("kubeconfig", kubeconfig),
        ("context", context),
        ("existing", existing.map(|it| it.to_string())),
    ])
}

fn query_of<const N: usize>(values: [(&str, Option<String>); N]) -> String {
    let pair = |(name, value): (&str, Option<String>)| {
        Some(format!("{name}={}", percent::encode(value?, b"")))
    };
    format!("?{}", Vec::from_iter(values.into_iter().filter_map(pair)).join("&"))
}

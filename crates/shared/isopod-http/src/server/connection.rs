//! HTTP on one accepted connection.

use std::convert::Infallible;
use std::error::Error;
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use http::{Request, Response};
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Shutdown;

const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// The settings of a server's connections.
#[derive(Debug, Clone)]
#[must_use]
pub struct Http {
    header_timeout: Duration,
    title_case_headers: bool,
    keep_alive: bool,
    shutdown: Option<Shutdown>,
}

impl Default for Http {
    fn default() -> Self {
        Self::new()
    }
}

impl Http {
    /// Returns the defaults: keep-alive, and 30 seconds for the head of a request.
    pub fn new() -> Self {
        Self {
            header_timeout: HEADER_TIMEOUT,
            title_case_headers: false,
            keep_alive: true,
            shutdown: None,
        }
    }

    /// Sets the time for the head of a request, which is also the life of an idle connection.
    pub fn header_timeout(self, header_timeout: Duration) -> Self {
        Self { header_timeout, ..self }
    }

    /// Writes `Content-Type` as Go does, for clients that compare names by case.
    pub fn title_case_headers(self) -> Self {
        Self { title_case_headers: true, ..self }
    }

    /// Closes an HTTP/1 connection after one response.
    pub fn without_keep_alive(self) -> Self {
        Self { keep_alive: false, ..self }
    }

    /// Closes the connection at `shutdown`, once its requests are answered.
    pub fn until(self, shutdown: Shutdown) -> Self {
        Self { shutdown: Some(shutdown), ..self }
    }

    /// Speaks HTTP/1 until the connection ends or is upgraded.
    //
    // Not an `async fn`, here and below: the compiler cannot prove at the caller that such a future
    // is `Send` when the body's type has a boxed error in it.
    #[allow(clippy::manual_async_fn, reason = "states that the future is Send")]
    pub fn serve<S, F, B>(
        self,
        stream: S,
        handler: impl Fn(Request<Incoming>) -> F + Send,
    ) -> impl Future<Output = ()> + Send
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        F: Future<Output = Response<B>> + Send,
        B: Body<Data: Send> + Send + 'static,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        async move {
            let service = service_fn(move |request| handler(request).map(Ok::<_, Infallible>));
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(self.header_timeout)
                .title_case_headers(self.title_case_headers)
                .keep_alive(self.keep_alive)
                .serve_connection(TokioIo::new(stream), service)
                .with_upgrades();

            let ended = drive(connection, self.shutdown, |it| it.graceful_shutdown()).await;
            if let Err(error) = ended {
                log_failure(&error);
            }
        }
    }

    /// Speaks HTTP/1 or HTTP/2, whichever the client begins with. There are no upgrades.
    #[allow(clippy::manual_async_fn, reason = "states that the future is Send")]
    pub fn serve_with_http2<S, F, B>(
        self,
        stream: S,
        handler: impl Fn(Request<Incoming>) -> F + Send,
    ) -> impl Future<Output = ()> + Send
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data: Send> + Send + 'static,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        async move {
            let was_used = &AtomicBool::new(false);
            let service = service_fn(move |request| {
                was_used.store(true, Ordering::Relaxed);
                handler(request).map(Ok::<_, Infallible>)
            });
            // hyper has no time limit while it tells the two versions apart.
            let stays_silent = async {
                tokio::time::sleep(self.header_timeout).await;
                if was_used.load(Ordering::Relaxed) {
                    pending::<()>().await;
                }
            };

            let mut builder = auto::Builder::new(TokioExecutor::new());
            builder
                .http1()
                .timer(TokioTimer::new())
                .header_read_timeout(self.header_timeout)
                .title_case_headers(self.title_case_headers)
                .keep_alive(self.keep_alive);
            let connection = builder.serve_connection(TokioIo::new(stream), service);

            tokio::select! {
                biased;
                ended = drive(connection, self.shutdown, |it| it.graceful_shutdown()) => {
                    if let Err(error) = ended {
                        log_failure(&*error);
                    }
                }
                () = stays_silent => {}
            }
        }
    }
}

/// Runs a connection to its end, and calls `close` on it at `shutdown`.
async fn drive<C: Future>(
    connection: C,
    shutdown: Option<Shutdown>,
    close: fn(Pin<&mut C>),
) -> C::Output {
    let mut connection = pin!(connection);
    if let Some(shutdown) = shutdown {
        tokio::select! {
            biased;
            ended = &mut connection => return ended,
            () = shutdown.wait() => {}
        }
        close(connection.as_mut());
    }
    connection.await
}

/// Clients hang up and time out all day, so this is no warning.
fn log_failure(error: &(dyn Error + 'static)) {
    tracing::debug!(error = %isopod_base::chain(error), "a connection ended early");
}

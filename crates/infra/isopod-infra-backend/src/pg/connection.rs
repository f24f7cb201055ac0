//! A blocking connection to PostgreSQL.
//!
//! The socket is opened here, because tokio-postgres would ask the C library for the address.

use std::error::Error as _;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use isopod_base::chain;
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::{DbError, Severity};
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::types::{FromSqlOwned, ToSql, Type};
use tokio_postgres::{Client, Config, NoTls, Row};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::options::ConnectOptions;
use crate::BackendError;

const QUERY_TIMEOUT: Duration = Duration::from_secs(300);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The connection holds the lock, so a firewall must not take it for dead during a long apply.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// The failure of a request to PostgreSQL.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// The session is over, and its locks are released.
    #[error("the connection to PostgreSQL failed: {0}")]
    Connection(String),
    /// The session goes on.
    #[error("PostgreSQL answered: {0}")]
    Server(String),
}

impl From<tokio_postgres::Error> for QueryError {
    fn from(error: tokio_postgres::Error) -> Self {
        match error.as_db_error() {
            Some(answer) if answer.parsed_severity() == Some(Severity::Error) => {
                Self::Server(answer.message().into())
            }
            Some(fatal) => Self::Connection(fatal.message().into()),
            None => Self::Connection(chain(&error).to_string()),
        }
    }
}

/// The value of a statement's `$1`, `$2` and so on.
pub(super) enum Parameter<'a> {
    Text(&'a str),
    Bigint(i64),
}

pub(super) struct Connection {
    runtime: Runtime,
    /// Missing only while the connection closes.
    client: Option<Client>,
    /// The task that reads and writes the socket. It runs only while a call waits for it.
    driver: JoinHandle<()>,
}

impl Connection {
    pub(super) fn open(options: &ConnectOptions) -> Result<Self, BackendError> {
        let ConnectOptions { host, port, .. } = options;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (client, driver) = runtime.block_on(connect(options)).map_err(|why| {
            BackendError::Connect { address: format!("{host}:{port}"), cause: why.into() }
        })?;
        Ok(Self { runtime, client: Some(client), driver })
    }

    /// Runs one statement in its own transaction.
    pub(super) fn query(
        &self,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, QueryError> {
        let client = self.client.as_ref().expect("the client is taken only by drop");
        let typed = parameters.iter().map(|parameter| -> (&(dyn ToSql + Sync), Type) {
            match parameter {
                Parameter::Text(text) => (text, Type::TEXT),
                Parameter::Bigint(number) => (number, Type::INT8),
            }
        });
        let typed = Vec::from_iter(typed);

        let answer = self
            .runtime
            .block_on(async { timeout(QUERY_TIMEOUT, client.query_typed(sql, &typed)).await });
        Ok(answer.map_err(|_| QueryError::Connection("no answer in five minutes".into()))??)
    }

    /// Returns the first column of the first row. `None` stands for no row, and for NULL.
    pub(super) fn value<T: FromSqlOwned>(
        &self,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Option<T>, QueryError> {
        let rows = self.query(sql, parameters)?;
        Ok(rows.first().map(|row| row.try_get::<_, Option<T>>(0)).transpose()?.flatten())
    }
}

impl Drop for Connection {
    /// Lets the driver send Terminate, without which the server logs an error.
    fn drop(&mut self) {
        self.client = None;
        // The connection may already be broken.
        self.runtime.block_on(async { timeout(CLOSE_TIMEOUT, &mut self.driver).await.ok() });
    }
}

async fn connect(options: &ConnectOptions) -> Result<(Client, JoinHandle<()>), BackendError> {
    let ConnectOptions { host, port, .. } = options;
    if host.starts_with('/') {
        let socket = UnixStream::connect(format!("{host}/.s.PGSQL.{port}")).await?;
        return log_in(options, socket, NoTls).await;
    }

    let socket = dial(options).await?;
    let Some(tls) = &options.tls else { return log_in(options, socket, NoTls).await };
    let mut connectors = MakeRustlsConnect::new(tls.client_config()?);
    let Ok(connector) = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut connectors, host);
    log_in(options, socket, connector).await
}

/// Connects to the first address of the host that answers.
async fn dial(options: &ConnectOptions) -> Result<TcpStream, BackendError> {
    let mut socket = Err(ErrorKind::AddrNotAvailable.into());
    for address in isopod_http::lookup(&options.host).await? {
        let attempt = TcpStream::connect(SocketAddr::new(address, options.port));
        let attempt = timeout(options.connect_timeout, attempt).await;
        socket = attempt.unwrap_or_else(|elapsed| Err(elapsed.into()));
        if socket.is_ok() {
            break;
        }
    }

    let socket = socket?;
    socket.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;
    Ok(socket)
}

async fn log_in<S, T>(
    options: &ConnectOptions,
    socket: S,
    tls: T,
) -> Result<(Client, JoinHandle<()>), BackendError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    T: TlsConnect<S, Stream: Send + 'static>,
{
    let config = config(options);
    let login = timeout(options.connect_timeout, config.connect_raw(socket, tls));
    let (client, driver) = login.await.map_err(io::Error::from)?.map_err(|error| {
        let cause = error.source().and_then(|it| it.downcast_ref::<io::Error>());
        let cut = [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset, ErrorKind::BrokenPipe];
        if error.is_closed() || cause.is_some_and(|it| cut.contains(&it.kind())) {
            return QueryError::from(error).into();
        }

        // A refused handshake has an `io::Error` as its source, and a server without TLS only a text.
        let is_plain =
            error.source().is_some_and(|it| !it.is::<io::Error>() && !it.is::<DbError>());
        let advice = if is_plain && options.tls.is_some() {
            " (TLS is required unless sslmode=disable is set)"
        } else {
            ""
        };
        let reason = error.as_db_error().map(|answer| answer.message().to_owned());
        BackendError::Login(reason.unwrap_or_else(|| format!("{}{advice}", chain(&error))))
    })?;

    // If the driver fails, so does the client's next request.
    Ok((client, tokio::spawn(async { drop(driver.await) })))
}

fn config(options: &ConnectOptions) -> Config {
    let mut config = Config::new();
    config.user(&options.user).password(&options.password).dbname(&options.database);
    config.ssl_mode(if options.tls.is_some() { SslMode::Require } else { SslMode::Disable });

    // The library sends other run-time parameters only as the server's command-line options.
    let escape = |value: &str| value.replace('\\', "\\\\").replace(' ', "\\ ");
    let mut arguments = Vec::from_iter(options.parameters.get("options").cloned());
    for (name, value) in &options.parameters {
        match name.as_str() {
            "options" => {}
            "application_name" => _ = config.application_name(value),
            _ => arguments.push(format!("-c {}={}", escape(name), escape(value))),
        }
    }
    if !arguments.is_empty() {
        config.options(arguments.join(" "));
    }
    config
}

//! Version 3 of PostgreSQL's protocol, for single statements whose parameters and results are text.

use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::net::sockopt::{self, Timeout};
use rustls::{ClientConnection, StreamOwned};

use super::authentication;
use super::options::ConnectOptions;
use crate::{BackendError, MAX_STATE_BYTES};

const PROTOCOL_VERSION: u32 = 3 << 16;
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
const IO_TIMEOUT: Duration = Duration::from_secs(300);
/// The connection holds the lock, so a firewall must not take it for dead during a long apply.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// The columns of a row, with `None` for NULL.
pub(super) type Row = Vec<Option<String>>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum QueryError {
    #[error("the connection to PostgreSQL failed: {0}")]
    Connection(io::Error),
    #[error("PostgreSQL answered: {0}")]
    Server(String),
}

impl From<io::Error> for QueryError {
    fn from(error: io::Error) -> Self {
        Self::Connection(error)
    }
}

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

struct Replay(io::Cursor<Vec<u8>>);

impl Read for Replay {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Replay {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) struct Connection(BufReader<Box<dyn Stream>>);

impl Connection {
    pub(super) fn open(options: &ConnectOptions) -> Result<Self, BackendError> {
        let ConnectOptions { host, port, .. } = options;
        Self::start(options).map_err(|why| BackendError::Connect {
            address: format!("{host}:{port}"),
            cause: why.into(),
        })
    }

    /// Returns a connection on which these bytes arrive, and whose own messages go nowhere.
    pub(super) fn receiving(bytes: &[u8]) -> Self {
        Self(BufReader::new(Box::new(Replay(io::Cursor::new(bytes.to_vec())))))
    }

    fn start(options: &ConnectOptions) -> Result<Self, BackendError> {
        let (stream, socket) = dial(options)?;
        let mut connection = Self(BufReader::new(stream));

        let mut startup = PROTOCOL_VERSION.to_be_bytes().to_vec();
        let parameters = options.parameters.iter().map(|(name, value)| (name.as_str(), value));
        let login = [("user", &options.user), ("database", &options.database)];
        for (name, value) in login.into_iter().chain(parameters) {
            if name.contains('\0') || value.contains('\0') {
                return Err(BackendError::InvalidSetting(
                    "a connection setting contains a NUL character",
                ));
            }
            startup.extend(format!("{name}\0{value}\0").bytes());
        }
        startup.push(0);
        connection.0.get_mut().write_all(&[&length(startup.len() + 4)?[..], &startup].concat())?;

        authentication::log_in(&mut connection, &options.user, &options.password)?;
        while connection.receive_or_fail()?.0 != b'Z' {}
        set_timeouts(&socket, IO_TIMEOUT)?;
        Ok(connection)
    }

    /// Runs one statement in its own transaction.
    pub(super) fn query(&mut self, sql: &str, parameters: &[&str]) -> Result<Vec<Row>, QueryError> {
        // The statement and the portal are unnamed, and the empty lists of formats mean text.
        let parse = format!("\0{sql}\0\0\0");
        let mut bind = vec![0; 4];
        bind.extend(&length(parameters.len())?[2..]);
        for parameter in parameters {
            bind.extend(length(parameter.len())?);
            bind.extend(parameter.bytes());
        }
        bind.extend([0; 2]);
        self.send(&[(b'P', parse.as_bytes()), (b'B', &bind), (b'E', &[0; 5]), (b'S', &[])])?;

        let mut rows = Vec::new();
        let mut error = None;
        loop {
            match self.receive()? {
                (b'D', body) => rows.push(parse_row(&body).ok_or_else(malformed)?),
                (b'E', body) => error = Some(server_error(&body)),
                (b'Z', _) => return error.map_or(Ok(rows), Err),
                _ => {}
            }
        }
    }

    /// Sends messages, each given as its type and its body.
    pub(super) fn send(&mut self, messages: &[(u8, &[u8])]) -> io::Result<()> {
        let mut bytes = Vec::new();
        for (tag, body) in messages {
            bytes.push(*tag);
            bytes.extend(length(body.len() + 4)?);
            bytes.extend_from_slice(body);
        }
        self.0.get_mut().write_all(&bytes)?;
        self.0.get_mut().flush()
    }

    fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        self.0.read_exact(&mut head)?;
        let [tag, size @ ..] = head;
        let size = (u32::from_be_bytes(size) as usize).checked_sub(4);
        let size = size.filter(|size| *size <= MAX_STATE_BYTES).ok_or_else(malformed)?;

        let mut body = vec![0; size];
        self.0.read_exact(&mut body)?;
        Ok((tag, body))
    }

    /// Receives a message of the start-up, in which any error ends the connection.
    pub(super) fn receive_or_fail(&mut self) -> Result<(u8, Vec<u8>), QueryError> {
        match self.receive()? {
            (b'E', body) => Err(server_error(&body)),
            message => Ok(message),
        }
    }
}

impl Drop for Connection {
    /// Sends Terminate, without which the server logs an error.
    fn drop(&mut self) {
        // The connection may already be broken.
        self.send(&[(b'X', &[])]).ok();
    }
}

fn set_timeouts(socket: &OwnedFd, limit: Duration) -> io::Result<()> {
    sockopt::set_socket_timeout(socket, Timeout::Recv, Some(limit))?;
    Ok(sockopt::set_socket_timeout(socket, Timeout::Send, Some(limit))?)
}

/// Returns the stream, and its socket, whose timeouts are those of connecting.
fn dial(options: &ConnectOptions) -> Result<(Box<dyn Stream>, OwnedFd), BackendError> {
    let ConnectOptions { host, port, .. } = options;
    if host.starts_with('/') {
        let socket = UnixStream::connect(format!("{host}/.s.PGSQL.{port}"))?;
        let handle = socket.try_clone()?.into();
        set_timeouts(&handle, options.connect_timeout)?;
        return Ok((Box::new(socket), handle));
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut socket = Err(ErrorKind::AddrNotAvailable.into());
    for address in runtime.block_on(isopod_http::lookup(host))? {
        let address = SocketAddr::new(address, *port);
        socket = socket.or_else(|_| TcpStream::connect_timeout(&address, options.connect_timeout));
    }
    let mut socket = socket?;
    socket.set_nodelay(true)?;
    let handle = socket.try_clone()?.into();
    set_timeouts(&handle, options.connect_timeout)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;

    let Some(tls) = &options.tls else { return Ok((Box::new(socket), handle)) };
    let mut answer = [0];
    socket.write_all(&SSL_REQUEST)?;
    socket.read_exact(&mut answer)?;
    if answer != *b"S" {
        return Err(BackendError::UnexpectedAnswer(
            "the server offers no TLS; to do without it, set sslmode=disable",
        ));
    }
    let session = ClientConnection::new(tls.client_config()?.into(), host.clone().try_into()?)?;
    Ok((Box::new(StreamOwned::new(session, socket)), handle))
}

pub(super) fn length(bytes: usize) -> io::Result<[u8; 4]> {
    i32::try_from(bytes).map(i32::to_be_bytes).map_err(|_| ErrorKind::FileTooLarge.into())
}

fn malformed() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the server does not speak PostgreSQL's protocol")
}

fn parse_row(body: &[u8]) -> Option<Row> {
    let (count, mut rest) = body.split_first_chunk()?;
    let mut row = Row::new();
    for _ in 0..u16::from_be_bytes(*count) {
        let (size, after) = rest.split_first_chunk()?;
        // NULL has the length -1.
        let size = usize::try_from(i32::from_be_bytes(*size)).ok();
        let (value, after) = after.split_at_checked(size.unwrap_or(0))?;
        row.push(size.and(Some(String::from_utf8(value.into()).ok()?)));
        rest = after;
    }
    Some(row)
}

fn server_error(body: &[u8]) -> QueryError {
    let message = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"M"));
    QueryError::Server(String::from_utf8_lossy(message.unwrap_or_default()).into_owned())
}

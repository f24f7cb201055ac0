//! TCP connections, direct or through an HTTP proxy.

use std::io;

use isopod_http::RequestError;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const HEAD_BYTES_MAX: usize = 16 << 10;

/// An HTTP proxy that allows `CONNECT`.
#[derive(Clone)]
pub struct Proxy {
    /// A host name or IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The user and the password for basic authentication.
    pub login: Option<(String, String)>,
}

impl Proxy {
    /// Creates a proxy that needs no login.
    pub fn new(host: &str, port: u16) -> Self {
        Self { host: host.trim_matches(['[', ']']).to_owned(), port, login: None }
    }

    /// Asks the proxy for a tunnel to a server (RFC 9110, section 9.3.6).
    pub(crate) async fn tunnel(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let failed = |why: &dyn std::fmt::Display| {
            io::Error::other(format!("the proxy {}:{}: {why}", self.host, self.port))
        };
        if host.contains(char::is_whitespace) {
            return Err(io::Error::other("the host name contains white space"));
        }

        let target =
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
        if let Some((user, password)) = &self.login {
            let authorization = isopod_http::basic_authorization(user, password);
            request += &format!("Proxy-Authorization: {authorization}\r\n");
        }
        request += "\r\n";

        let mut stream = dial(&self.host, self.port).await.map_err(|error| failed(&error))?;
        stream.write_all(request.as_bytes()).await?;

        // The server speaks first, so nothing may be read beyond the proxy's answer.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && head.len() < HEAD_BYTES_MAX {
            head.push(stream.read_u8().await.map_err(|error| failed(&error))?);
        }

        let head = String::from_utf8_lossy(&head);
        match head.split_whitespace().nth(1).and_then(|status| status.parse::<u16>().ok()) {
            Some(200..300) => Ok(stream),
            Some(status) => Err(failed(&format!("it answers with status {status}"))),
            None => Err(failed(&"it does not speak HTTP")),
        }
    }
}

pub(crate) async fn dial(host: &str, port: u16) -> io::Result<TcpStream> {
    isopod_http::connect(host, port).await.map_err(|error| match error {
        RequestError::Dial { source, .. } => source.0,
        RequestError::Lookup(cause) => io::Error::other(cause),
        other => io::Error::other(other),
    })
}

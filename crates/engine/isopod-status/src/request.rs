//! A GET as a visitor sends it, with its redirects, and what became of it.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use isopod_base::chain;
use isopod_http::{
    Client, MAX_REDIRECTS, Method, Options, Request, RequestError, Response, Timeouts, Url,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Status(u16),
    /// The proxy shows its maintenance page, as the owner has asked.
    Maintenance,
    /// The redirects lead back to an earlier URL.
    RedirectLoop,
    Refused,
    Unreachable,
    /// The connection was neither accepted nor refused.
    Silent,
    /// The connection was accepted, and no response came.
    Slow,
    Tls(String),
    Broken(String),
}

/// The sender of requests.
#[derive(Debug, Default)]
pub(crate) struct Visitor {
    pub(crate) login: Option<(String, String)>,
    /// The proxy to connect to in place of the URL's host. Its certificate is not verified, so it
    /// never gets the login.
    pub(crate) through: Option<Proxy>,
    /// Files with CAs to trust besides the system's.
    pub(crate) authority_files: Vec<PathBuf>,
}

/// The address of the engine's proxy.
#[derive(Debug)]
pub(crate) struct Proxy {
    /// Its host, as an authority without a port.
    pub(crate) host: String,
    pub(crate) ports: Vec<u16>,
}

impl Visitor {
    /// Requests a URL and follows its redirects on the same host. Returns the first response's status,
    /// unless the redirects end in a server error or never.
    pub(crate) async fn get(&self, url: &Url) -> Result<Outcome> {
        // No proxy of the environment is used: the path from this machine is the one in question.
        let timeouts = Timeouts {
            connect: CONNECT_TIMEOUT,
            response: RESPONSE_TIMEOUT,
            ..Timeouts::default()
        };
        let authority_files = self.authority_files.clone();
        let client = Client::new(&Options { timeouts, authority_files, ..Options::default() })?;

        let mut response = match client.send(&self.request(url, url)?).await {
            Ok(response) => response,
            Err(error) => return Ok(Outcome::from(error)),
        };
        let first = Outcome::of(&response);

        let mut current = url.clone();
        let mut visited = vec![identity(&current)];
        while let Some(next) =
            redirect(&current, &response).filter(|_| visited.len() <= MAX_REDIRECTS)
        {
            if visited.contains(&identity(&next)) {
                return Ok(Outcome::RedirectLoop);
            }

            // A container must not steer requests to the host's other services.
            if self.through.as_ref().is_some_and(|proxy| !proxy.ports.contains(&next.port())) {
                break;
            }

            // A later hop may fail only for us, as on a private CA's certificate.
            let Ok(answer) = client.send(&self.request(&next, url)?).await else { break };
            if answer.status.is_server_error() {
                return Ok(Outcome::of(&answer));
            }

            visited.push(identity(&next));
            response = answer;
            current = next;
        }
        Ok(first)
    }

    fn request(&self, url: &Url, origin: &Url) -> Result<Request> {
        if let Some(Proxy { host, .. }) = &self.through {
            let direct =
                Url::from_authority(url.scheme(), &format!("{host}:{}", url.port()), url.target())?;
            return Ok(Request::to(Method::GET, direct)
                .header("host", &url.authority())?
                .insecure(true));
        }

        let request = Request::to(Method::GET, url.clone());
        Ok(match self.login.as_ref().filter(|_| url.same_origin(origin)) {
            Some((user, password)) => request.basic_auth(user, password),
            None => request,
        })
    }
}

/// Tells the URLs of one host apart, whether or not they spell out the default port.
fn identity(url: &Url) -> String {
    format!("{}:{}{}", url.scheme().as_str(), url.port(), url.target())
}

/// Returns the target of a redirect on the same host. One that sets a cookie is not followed: a
/// browser would send the cookie, and might get another answer.
fn redirect(url: &Url, response: &Response) -> Option<Url> {
    if !response.status.is_redirection() || response.header("set-cookie").is_some() {
        return None;
    }
    let next = url.join(response.header("location")?).ok()?;
    next.host().eq_ignore_ascii_case(url.host()).then_some(next)
}

impl From<RequestError> for Outcome {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Dial { source, .. } => match source.0.kind() {
                ErrorKind::ConnectionRefused => Self::Refused,
                ErrorKind::TimedOut => Self::Silent,
                _ => Self::Unreachable,
            },
            RequestError::Timeout { after, .. } if after == CONNECT_TIMEOUT => Self::Silent,
            RequestError::Timeout { .. } => Self::Slow,
            RequestError::Tls(reason) => Self::Tls(reason),
            error => Self::Broken(chain(&error).to_string()),
        }
    }
}

impl Outcome {
    /// The advice for [`Self::RedirectLoop`]. Nearly always, TLS ends before the program.
    pub(crate) const LOOP_ADVICE: &str = "A program that redirects to HTTPS must trust X-Forwarded-Proto, \
        and each front must pass that header on. Django has SECURE_PROXY_SSL_HEADER for this. Behind a \
        CDN, let the CDN connect with HTTPS.";

    fn of(response: &Response) -> Self {
        match response.header("isopod-maintenance") {
            Some(_) => Self::Maintenance,
            None => Self::Status(response.status.as_u16()),
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Status(status) => format!("GET answers {status}"),
            Self::Maintenance => "GET answers with the maintenance page".to_owned(),
            Self::RedirectLoop => "GET is redirected in a loop".to_owned(),
            Self::Refused => "the connection is refused".to_owned(),
            Self::Unreachable => "the address is unreachable".to_owned(),
            Self::Silent => "the connection times out".to_owned(),
            Self::Slow => format!("no response comes within {} s", RESPONSE_TIMEOUT.as_secs()),
            Self::Tls(reason) => format!("TLS fails: {reason}"),
            Self::Broken(reason) => format!("the request fails: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    /// Answers each request by its path, and refuses any other host than shop.test.
    fn serve(listener: &TcpListener) {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));

            let is_own = head.iter().any(|line| line.starts_with("host: shop.test:"));
            let answer = match head[0].split(' ').nth(1).filter(|_| is_own) {
                Some("/") => "200 X",
                Some("/moved") => "302 X\r\nlocation: /",
                Some("/self") => "301 X\r\nlocation: /self",
                Some("/ping") => "302 X\r\nlocation: /pong",
                Some("/pong") => "302 X\r\nlocation: /ping",
                Some("/cookie") => "302 X\r\nlocation: /cookie\r\nset-cookie: a=b",
                Some("/away") => "302 X\r\nlocation: http://other.test/away",
                Some("/login") => "302 X\r\nlocation: /broken",
                Some("/closed") => "503 X\r\nisopod-maintenance: 1",
                Some("/broken") => "500 X",
                _ => "404 X",
            };
            write!(stream, "HTTP/1.1 {answer}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
                .ok();
        }
    }

    #[test]
    fn redirects_are_followed_to_a_loop_or_an_error() -> Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let port = listener.local_addr()?.port();
        std::thread::spawn(move || serve(&listener));

        let visitor = Visitor {
            through: Some(Proxy { host: "127.0.0.1".into(), ports: vec![port] }),
            ..Visitor::default()
        };
        for (path, expected) in [
            ("/", Outcome::Status(200)),
            ("/moved", Outcome::Status(302)),
            ("/self", Outcome::RedirectLoop),
            ("/ping", Outcome::RedirectLoop),
            ("/cookie", Outcome::Status(302)),
            ("/away", Outcome::Status(302)),
            ("/closed", Outcome::Maintenance),
            ("/login", Outcome::Status(500)),
        ] {
            let url = Url::parse(&format!("http://shop.test:{port}{path}"))?;
            assert_eq!(crate::block_on(visitor.get(&url))?, expected, "{path}");
        }

        // The same server stands for another service once its port is not the proxy's.
        let proxy = Proxy { host: "127.0.0.1".into(), ports: Vec::new() };
        let visitor = Visitor { through: Some(proxy), ..visitor };
        let url = Url::parse(&format!("http://shop.test:{port}/login"))?;
        assert_eq!(crate::block_on(visitor.get(&url))?, Outcome::Status(302));
        Ok(())
    }
}

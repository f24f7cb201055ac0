//! A GET as a visitor sends it, with its redirects, and what became of it.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use isopod_base::chain;
use isopod_http::{Client, Method, Options, Request, RequestError, Response, Timeouts, Url};
use isopod_proxy::{Redirect, Redirects};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
const PAGE_BYTES_MAX: usize = 16 << 10;
/// nginx's welcome page is shorter. A longer response, or an endless one, is not read.
const WELCOME_BYTES_MAX: u64 = 1024;

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Status(u16),
    /// The proxy shows its maintenance page, as the owner has asked.
    Maintenance,
    /// The redirects lead back to an earlier URL.
    RedirectLoop,
    /// The program does not accept the domain as its own, and answers with this status.
    RefusedHost(u16),
    /// nginx's own page for the status 403, which may be intended.
    Forbidden,
    /// nginx's welcome page, with the status 200.
    Welcome,
    Refused,
    Unreachable,
    /// The connection was neither accepted nor refused.
    Silent,
    /// The connection was accepted, and no response came in this time.
    Slow(Duration),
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
    /// unless the redirects end in a failure or never.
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
        let first = Outcome::of(&mut response).await;

        let mut redirects = Redirects::new(url.clone());
        loop {
            let next = match redirects.follow(response.status, &response.headers) {
                Redirect::To(next) => next,
                Redirect::End => break,
                Redirect::Loop => return Ok(Outcome::RedirectLoop),
            };

            // A container must not steer requests to the host's other services.
            if self.through.as_ref().is_some_and(|proxy| !proxy.ports.contains(&next.port())) {
                break;
            }

            // A later hop may fail only for us, as on a private CA's certificate.
            let Ok(mut answer) = client.send(&self.request(&next, url)?).await else { break };
            let outcome = Outcome::of(&mut answer).await;
            if !matches!(outcome, Outcome::Status(..500)) {
                return Ok(outcome);
            }
            response = answer;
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

impl From<RequestError> for Outcome {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Dial { source, .. } => match source.0.kind() {
                ErrorKind::ConnectionRefused => Self::Refused,
                ErrorKind::TimedOut => Self::Silent,
                _ => Self::Unreachable,
            },
            RequestError::Timeout { after, .. } if after == CONNECT_TIMEOUT => Self::Silent,
            RequestError::Timeout { after, .. } => Self::Slow(after),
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

    /// The advice for [`Self::RefusedHost`]. A wildcard would let a stranger forge links in its mail.
    pub(crate) const HOST_ADVICE: &str = "Add the domain to its allowed hosts, such as Django's \
        ALLOWED_HOSTS, by name and not as *. Each front must pass the header Host on: nginx needs \
        `proxy_set_header Host $host`.";

    async fn of(response: &mut Response) -> Self {
        let status = response.status.as_u16();
        if response.header("isopod-maintenance").is_some() {
            return Self::Maintenance;
        }
        let is_short = response.content_length().is_some_and(|bytes| bytes <= WELCOME_BYTES_MAX);
        let may_tell = matches!(status, 400 | 403) || status == 200 && is_short;
        if !may_tell {
            return Self::Status(status);
        }

        let page = response.body.read_beginning(PAGE_BYTES_MAX).await;
        let page = String::from_utf8_lossy(&page);
        match status {
            _ if isopod_diagnosis::refuses_host(status, &page) => Self::RefusedHost(status),
            403 if page.contains("<hr><center>nginx") => Self::Forbidden,
            200 if page.contains("<title>Welcome to nginx!</title>") => Self::Welcome,
            _ => Self::Status(status),
        }
    }

    /// Returns whether a response came.
    pub(crate) fn is_answer(&self) -> bool {
        matches!(self, Self::Status(_) | Self::Maintenance | Self::Forbidden)
            || self.advice().is_some()
    }

    /// Returns the advice for a response that shows its own cause.
    pub(crate) fn advice(&self) -> Option<&'static str> {
        match self {
            Self::RedirectLoop => Some(Self::LOOP_ADVICE),
            Self::RefusedHost(_) => Some(Self::HOST_ADVICE),
            Self::Welcome => Some(
                "The image's default site answers in place of yours. Mount your configuration over \
                 the default one, or set its server_name to the domain.",
            ),
            _ => None,
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Status(status) => format!("GET answers {status}"),
            Self::Maintenance => "GET answers with the maintenance page".to_owned(),
            Self::RedirectLoop => "GET is redirected in a loop".to_owned(),
            Self::RefusedHost(status) => {
                format!("GET answers {status}, because the program refuses this host name")
            }
            Self::Forbidden => "GET answers 403".to_owned(),
            Self::Welcome => "GET answers 200 with nginx's welcome page".to_owned(),
            Self::Refused => "the connection is refused".to_owned(),
            Self::Unreachable => "the address is unreachable".to_owned(),
            Self::Silent => "the connection times out".to_owned(),
            Self::Slow(time) => format!("no response comes within {} s", time.as_secs()),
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
                Some("/api" | "/host") => "400 X",
                Some("/secure") => "308 X\r\nlocation: /host",
                _ => "404 X",
            };
            let page = if head[0].contains("/host ") { "<h1>Bad Request (400)</h1>" } else { "" };
            write!(stream, "HTTP/1.1 {answer}\r\nconnection: close\r\n\r\n{page}").ok();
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
            ("/api", Outcome::Status(400)),
            ("/secure", Outcome::RefusedHost(400)),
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

//! Submits one line of text as an e-mail: RFC 5321, with STARTTLS (RFC 3207) and AUTH (RFC 4954).

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_command::output::{ellipsis, sanitize};
use isopod_http::{Url, split_authority};
use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailbox, SinglePart};
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt, Starttls};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::response::Severity;
use lettre::{Address, Message};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

/// The wait for each step up to the message. Giving up there delivers nothing, so it costs little.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// The wait for the confirmation of the message (RFC 5321, section 4.5.3.2.6). The server has the
/// message by then, so another attempt would deliver it twice.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(600);
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
const SUBJECT_CHARACTERS_MAX: usize = 120;
const USAGE: &str = "expected smtp://[USER:PASSWORD@]HOST[:PORT] or smtps://…";

pub(crate) struct Mailer {
    host: String,
    port: u16,
    security: Security,
    login: Option<Credentials>,
    from: Address,
    to: Vec<Address>,
}

/// The server has delivered a message to some recipients, and refused these.
#[derive(Debug, thiserror::Error)]
#[error("the e-mail reached only some recipients: {}", .0.join("; "))]
pub(crate) struct PartlyDelivered(Vec<String>);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Security {
    Tls,
    StartTls,
    /// The server is on this machine.
    Loopback,
}

/// A connection with isopod's TLS settings, for which lettre's own have no place.
#[derive(Debug)]
struct Encrypted {
    stream: TlsStream<TcpStream>,
    /// Read before the stream. lettre begins with a greeting, and none follows STARTTLS.
    greeting: &'static [u8],
}

impl Mailer {
    pub(crate) fn new(url: &str, from: &str, to: &[String]) -> Result<Self> {
        let from = parse_address(from)?;
        let to = to.iter().map(|address| parse_address(address)).collect::<Result<_>>()?;

        let (scheme, rest) = url.trim_end_matches('/').split_once("://").context(USAGE)?;
        // The parser's own message would repeat the password.
        let (parsed, login) =
            Url::parse_with_login(&format!("http://{rest}/")).map_err(|_| anyhow!(USAGE))?;
        ensure!(parsed.target() == "/", "{USAGE}, with %2F for a slash in the password");
        let (host, port) = rest.rsplit('@').next().and_then(split_authority).context(USAGE)?;

        let host = host.trim_matches(['[', ']']).to_owned();
        let is_local = host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
        let (security, default_port) = match scheme {
            "smtps" => (Security::Tls, 465),
            "smtp" if is_local => (Security::Loopback, 25),
            "smtp" => (Security::StartTls, 587),
            _ => bail!(USAGE),
        };
        let login = login.map(Credentials::from);
        Ok(Self { host, port: port.unwrap_or(default_port), security, login, from, to })
    }

    /// Sends a line. A repetition has the same `id`, by which mail programs know it. After
    /// [`PartlyDelivered`] it must not be sent again.
    pub(crate) fn send(&self, id: &str, line: &str) -> Result<()> {
        crate::block_on(self.submit(id, line))
            .with_context(|| format!("cannot send an e-mail through {}:{}", self.host, self.port))
    }

    async fn submit(&self, id: &str, line: &str) -> Result<()> {
        let message = self.message(id, line)?.formatted();
        let mut server = self.open().await?;
        if let Some(login) = &self.login {
            let mechanisms = [Mechanism::Plain, Mechanism::Login];
            step(server.auth(&mechanisms, login)).await.context("cannot log in")?;
        }
        step(server.command(Mail::new(Some(self.from.clone()), Vec::new()))).await?;

        // Each recipient is accepted or refused by itself (RFC 5321, section 3.3).
        let mut refusals = Vec::new();
        for recipient in &self.to {
            let reply = server.command(Rcpt::new(recipient.clone(), Vec::new()));
            match within(STEP_TIMEOUT, reply).await? {
                Err(error) if error.status().is_some() => {
                    refusals.push(format!("{recipient}: {}", explain(error)));
                }
                reply => drop(reply.map_err(explain)?),
            }
        }
        ensure!(
            refusals.len() < self.to.len(),
            "no recipient is accepted: {}",
            refusals.join("; ")
        );

        let go_on = step(server.command(Data)).await?.code();
        ensure!(go_on.severity == Severity::PositiveIntermediate, "it answered {go_on} to DATA");
        within(CONFIRMATION_TIMEOUT, server.message(&message)).await?.map_err(explain)?;

        // The server has accepted the message, and a failure now would only repeat it.
        within(QUIT_TIMEOUT, server.quit()).await.ok();
        ensure!(refusals.is_empty(), PartlyDelivered(refusals));
        Ok(())
    }

    /// Connects, with TLS unless the server is on this machine, and says EHLO.
    async fn open(&self) -> Result<AsyncSmtpConnection> {
        let stream = within(STEP_TIMEOUT, isopod_http::connect(&self.host, self.port)).await??;
        let name = match stream.local_addr()?.ip() {
            IpAddr::V4(address) => ClientId::Ipv4(address),
            IpAddr::V6(address) => ClientId::Ipv6(address),
        };

        let stream: Box<dyn AsyncTokioStream> = match self.security {
            Security::Loopback => Box::new(stream),
            Security::Tls => Box::new(self.encrypt(stream, b"").await?),
            Security::StartTls => {
                // This session ends with its buffer, so that nothing that came in plain text passes
                // for an encrypted reply.
                let socket = stream.into_std()?;
                let copy = Box::new(TcpStream::from_std(socket.try_clone()?)?);
                let mut plain =
                    step(AsyncSmtpConnection::connect_with_transport(copy, &name)).await?;
                step(plain.command(Starttls)).await.context("it must offer STARTTLS")?;
                drop(plain);
                Box::new(self.encrypt(TcpStream::from_std(socket)?, b"220 ready\r\n").await?)
            }
        };
        step(AsyncSmtpConnection::connect_with_transport(stream, &name)).await
    }

    async fn encrypt(&self, stream: TcpStream, greeting: &'static [u8]) -> Result<Encrypted> {
        let settings = isopod_tls::client(isopod_tls::system_roots(), None)?;
        let connector = tokio_rustls::TlsConnector::from(Arc::new(settings));
        let handshake = connector.connect(self.host.clone().try_into()?, stream);
        Ok(Encrypted { stream: within(STEP_TIMEOUT, handshake).await??, greeting })
    }

    /// The line holds text that others have chosen, so the subject gets only its printable ASCII.
    fn message(&self, id: &str, line: &str) -> Result<Message> {
        let printable = line.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' });
        let automatic = HeaderName::new_from_ascii_str("Auto-Submitted");
        let mut message = Message::builder()
            .from(Mailbox::new(Some("isopod".into()), self.from.clone()))
            .subject(String::from_iter(printable.take(SUBJECT_CHARACTERS_MAX)))
            .message_id(Some(format!("<{id}@{}>", self.from.domain())))
            .raw_header(HeaderValue::new(automatic, "auto-generated".into()));
        for recipient in &self.to {
            message = message.to(recipient.clone().into());
        }
        Ok(message.singlepart(SinglePart::plain(line.to_owned()))?)
    }
}

/// Reads an address. One outside ASCII would need an extension that not every server has.
fn parse_address(text: &str) -> Result<Address> {
    let address = text.parse().ok().filter(|_| text.is_ascii());
    address.with_context(|| format!("invalid e-mail address {text:?}: expected NAME@DOMAIN"))
}

async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(limit, work).await.map_err(|_| anyhow!("it does not answer"))
}

async fn step<T>(
    work: impl Future<Output = Result<T, lettre::transport::smtp::Error>>,
) -> Result<T> {
    within(STEP_TIMEOUT, work).await?.map_err(explain)
}

/// Words an error, whose text the server may have chosen, for a terminal.
fn explain(error: lettre::transport::smtp::Error) -> anyhow::Error {
    let text = match (error.status(), std::error::Error::source(&error)) {
        (Some(code), Some(reply)) => format!("it answered {code} {reply}"),
        _ => error.to_string(),
    };
    anyhow!("{}", sanitize(&ellipsis(&text, 300)))
}

impl AsyncTokioStream for Encrypted {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.get_ref().0.peer_addr()
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.greeting.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }
        Pin::new(&mut self.greeting).poll_read(context, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Reads a line as a URL, and the rest as an alert's text. It connects to nothing.
pub fn fuzz(input: &[u8]) {
    let input = String::from_utf8_lossy(input);
    let (url, line) = input.split_once('\n').unwrap_or((&input, ""));
    let Ok(mailer) = Mailer::new(url, "a@b", &["c@d".to_owned()]) else { return };

    let message = mailer.message("1", line).expect("any text can be sent");
    assert!(message.formatted().is_ascii(), "a server need not take other bytes");
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    const LOGGED_IN: &str = "220 a|250-a|250 AUTH LOGIN PLAIN|235 ok|250 ok";

    /// Sends a line to two recipients at a server with these replies. Returns the result, and all
    /// that the server got.
    fn send(security: Security, replies: &str, line: &str) -> (Result<()>, String) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("smtp://me%40a.test:p%2Fw@{}", listener.local_addr().unwrap());
        let replies = replies.replace('|', "\r\n") + "\r\n221 bye\r\n";
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.write_all(replies.as_bytes()).unwrap();
            std::io::read_to_string(stream).unwrap()
        });

        let to = ["you@b.test", "old@b.test"].map(String::from);
        let mailer = Mailer { security, ..Mailer::new(&url, "me@a.test", &to).unwrap() };
        (mailer.send("1", line), server.join().unwrap())
    }

    #[test]
    fn a_line_stays_text() {
        let replies = format!("{LOGGED_IN}|250 ok|250 ok|354 go on|250 ok");
        let (result, got) = send(Security::Loopback, &replies, "full\r\n.\r\nBcc: c@c.test");
        result.unwrap();

        assert!(got.contains("AUTH PLAIN AG1lQGEudGVzdABwL3c="), "{got}");
        assert!(got.contains("\r\nSubject: full  .  Bcc: c@c.test\r\n"), "{got}");
        assert_eq!(got.matches("\r\n.\r\n").count(), 1);
    }

    #[test]
    fn only_accepted_recipients_get_the_message() {
        // The replies to both recipients and what follows, whether any gets it, and the error's end.
        for (replies, is_delivered, expected) in [
            ("250 ok|550 gone|354 go on|250 ok", true, "old@b.test: it answered 550 gone"),
            ("450 later|250 ok|354 go on|250 ok", true, "you@b.test: it answered 450 later"),
            ("550 gone|550 gone", false, "old@b.test: it answered 550 gone"),
            ("250 ok|550 gone|354 go on|554 spam", false, "it answered 554 spam"),
            ("250 ok|250 ok|354 go on|554 \x1b[2Jspam", false, "spam"),
        ] {
            let (result, got) = send(Security::Loopback, &format!("{LOGGED_IN}|{replies}"), "full");
            let error = result.unwrap_err();
            assert_eq!(error.is::<PartlyDelivered>(), is_delivered, "{replies}");
            assert_eq!(got.contains("Subject: full"), replies.contains("354"), "{replies}");

            let message = format!("{error:#}");
            assert!(message.ends_with(expected) && !message.contains('\x1b'), "{message}");
        }
    }

    #[test]
    fn no_password_is_sent_without_tls() {
        let remote = Mailer::new("smtp://mail.test", "a@b", &[]).unwrap();
        let (result, got) = send(remote.security, "220 a|250 AUTH PLAIN|502 no", "full");
        assert!(result.is_err() && got.ends_with("STARTTLS\r\n") && !got.contains("AUTH"), "{got}");
    }

    #[test]
    fn damaged_input_causes_no_panic() {
        let input = b"smtp://me:p@[::1]:25\nfull\r\n.\r\n";
        for (head, tail) in (0..input.len()).map(|at| input.split_at(at)) {
            for noise in ["é".as_bytes(), b"\xff", b"\x1b[2J", b"\n"] {
                fuzz(&[head, noise, tail].concat());
            }
        }
    }

    #[test]
    fn malformed_settings_are_refused() {
        for (url, from) in [
            ("smtp://a", "a@b>\r\nDATA"),
            ("smtp://a", "a"),
            ("smtp://a:1/x@b", "a@b"),
            ("smtp://", "a@b"),
        ] {
            assert!(Mailer::new(url, from, &[]).is_err(), "{url} {from}");
        }
    }
}

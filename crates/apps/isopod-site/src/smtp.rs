//! Submits one line of text as an e-mail: RFC 5321, with STARTTLS (RFC 3207) and AUTH (RFC 4954).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_client::Transport;
use isopod_command::output::{ellipsis, sanitize};
use isopod_http::{Url, split_authority};
use time::format_description::well_known::Rfc2822;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: u64 = 16 << 10;
const SUBJECT_CHARACTERS_MAX: usize = 120;
/// The bytes that fill a line of 76 characters in base64.
const BODY_LINE_BYTES: usize = 57;
const USAGE: &str = "expected smtp://[USER:PASSWORD@]HOST[:PORT] or smtps://…";

pub(crate) struct Mailer<'a> {
    host: String,
    port: u16,
    security: Security,
    login: Option<(String, String)>,
    from: &'a str,
    to: &'a [String],
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Security {
    Tls,
    StartTls,
    /// The server is on this machine.
    Loopback,
}

struct Session(BufReader<Box<dyn Transport>>);

impl<'a> Mailer<'a> {
    pub(crate) fn new(url: &str, from: &'a str, to: &'a [String]) -> Result<Self> {
        for address in to.iter().map(String::as_str).chain([from]) {
            ensure!(
                is_address(address),
                "invalid e-mail address {address:?}: expected NAME@DOMAIN"
            );
        }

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
        Ok(Self { host, port: port.unwrap_or(default_port), security, login, from, to })
    }

    pub(crate) fn send(&self, line: &str) -> Result<()> {
        let in_time = async {
            tokio::time::timeout(TIMEOUT, self.submit(line)).await.context("it does not answer")?
        };
        crate::block_on(in_time)
            .with_context(|| format!("cannot send an e-mail through {}:{}", self.host, self.port))
    }

    async fn submit(&self, line: &str) -> Result<()> {
        let (mut session, extensions) = self.open().await?;
        if let Some((user, password)) = &self.login {
            session.log_in(&extensions, user, password).await.context("cannot log in")?;
        }

        session.ask(&format!("MAIL FROM:<{}>", self.from), '2').await?;
        for recipient in self.to {
            session.ask(&format!("RCPT TO:<{recipient}>"), '2').await?;
        }
        session.ask("DATA", '3').await?;
        session.ask(&format!("{}.", self.message(line)?), '2').await?;

        // The server has accepted the message, and a failure now would only repeat it.
        session.write("QUIT").await.ok();
        Ok(())
    }

    /// Connects, and returns the server's answer to EHLO.
    async fn open(&self) -> Result<(Session, String)> {
        let addresses = match self.host.parse() {
            Ok(address) => vec![address],
            Err(_) => isopod_dns::lookup(&self.host)?,
        };
        let addresses = Vec::from_iter(addresses.iter().map(|it| SocketAddr::new(*it, self.port)));
        let stream = TcpStream::connect(&addresses[..]).await?;
        let hello = match stream.local_addr()?.ip() {
            IpAddr::V4(address) => format!("EHLO [{address}]"),
            IpAddr::V6(address) => format!("EHLO [IPv6:{address}]"),
        };

        let mut session = Session(BufReader::new(Box::new(stream)));
        if self.security == Security::Tls {
            session = session.encrypt(&self.host).await?;
        }
        session.expect('2').await?;
        if self.security == Security::StartTls {
            session.ask(&hello, '2').await?;
            session.ask("STARTTLS", '2').await.context("it must offer STARTTLS")?;
            session = session.encrypt(&self.host).await?;
        }

        let extensions = session.ask(&hello, '2').await?;
        Ok((session, extensions))
    }

    /// The line holds text that others have chosen. In base64 it can end neither a header nor the
    /// message, and the subject gets only its printable ASCII.
    fn message(&self, line: &str) -> Result<String> {
        let printable = line.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' });
        let domain = self.from.rsplit('@').next().unwrap_or_default();
        let mut lines = vec![
            format!("From: isopod <{}>", self.from),
            format!("To: {}", self.to.join(",\r\n ")),
            format!("Subject: {}", String::from_iter(printable.take(SUBJECT_CHARACTERS_MAX))),
            format!("Date: {}", time::OffsetDateTime::now_utc().format(&Rfc2822)?),
            format!("Message-ID: <{}@{domain}>", isopod_base::id::full()),
            "Auto-Submitted: auto-generated".to_owned(),
            "MIME-Version: 1.0".to_owned(),
            "Content-Type: text/plain; charset=utf-8".to_owned(),
            "Content-Transfer-Encoding: base64".to_owned(),
            String::new(),
        ];
        lines.extend(line.as_bytes().chunks(BODY_LINE_BYTES).map(|it| BASE64_STANDARD.encode(it)));
        Ok(lines.join("\r\n") + "\r\n")
    }
}

impl Session {
    /// Drops the buffer, so that nothing that came in plain text passes for an encrypted reply.
    async fn encrypt(self, host: &str) -> Result<Self> {
        let settings = isopod_tls::client(isopod_tls::system_roots(), None)?;
        let connector = tokio_rustls::TlsConnector::from(Arc::new(settings));
        let stream = connector.connect(host.to_owned().try_into()?, self.0.into_inner()).await?;
        Ok(Self(BufReader::new(Box::new(stream))))
    }

    async fn log_in(&mut self, extensions: &str, user: &str, password: &str) -> Result<()> {
        if extensions.split_whitespace().any(|word| word.eq_ignore_ascii_case("PLAIN")) {
            let response = BASE64_STANDARD.encode(format!("\0{user}\0{password}"));
            return self.ask(&format!("AUTH PLAIN {response}"), '2').await.map(drop);
        }

        self.ask("AUTH LOGIN", '3').await?;
        self.ask(&BASE64_STANDARD.encode(user), '3').await?;
        self.ask(&BASE64_STANDARD.encode(password), '2').await.map(drop)
    }

    async fn ask(&mut self, command: &str, class: char) -> Result<String> {
        self.write(command).await?;
        self.expect(class).await
    }

    async fn write(&mut self, command: &str) -> std::io::Result<()> {
        self.0.write_all(format!("{command}\r\n").as_bytes()).await?;
        self.0.flush().await
    }

    /// Reads a reply, whose code must begin with the digit `class`.
    async fn expect(&mut self, class: char) -> Result<String> {
        let mut lines = (&mut self.0).take(REPLY_BYTES_MAX).lines();
        let mut reply = String::new();
        while let Some(line) = lines.next_line().await? {
            reply = format!("{reply} {line}");
            if line.get(3..4) != Some("-") {
                ensure!(line.starts_with(class), "it answered{}", sanitize(&ellipsis(&reply, 300)));
                return Ok(reply);
            }
        }
        bail!("it has closed the connection")
    }
}

fn is_address(text: &str) -> bool {
    let is_atom = |part: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".!#$%&'*+-/=?^_`{|}~".contains(c);
        !part.is_empty() && part.chars().all(is_allowed)
    };
    text.split_once('@').is_some_and(|(name, domain)| is_atom(name) && is_atom(domain))
}

/// Reads a line as a URL, and the rest as the replies to EHLO and a login. It connects to nothing.
pub fn fuzz(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    Mailer::new(&String::from_utf8_lossy(parts.next().unwrap_or_default()), "a@b", &[]).ok();

    let replies = std::io::Cursor::new(parts.next().unwrap_or_default().to_vec());
    let mut session =
        Session(BufReader::new(Box::new(tokio::io::join(replies, tokio::io::sink()))));
    let dialogue = async {
        let extensions = session.expect('2').await?;
        session.log_in(&extensions, "user", "password").await
    };
    if let Err(error) = crate::block_on(dialogue) {
        assert!(!error.to_string().contains('\x1b'), "a reply must not drive the terminal");
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Sends a line to a server with these replies. Returns the result, and all that the server got.
    fn send(security: Security, replies: &'static str, line: &str) -> (Result<()>, String) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("smtp://me%40a.test:p%2Fw@{}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.write_all(replies.replace('|', "\r\n").as_bytes()).unwrap();
            std::io::read_to_string(stream).unwrap()
        });

        let to = ["you@b.test".to_owned()];
        let mailer = Mailer { security, ..Mailer::new(&url, "me@a.test", &to).unwrap() };
        (mailer.send(line), server.join().unwrap())
    }

    #[test]
    fn a_line_stays_text() {
        let replies = "220|250-a|250 AUTH LOGIN PLAIN|235|250|250|354|250|";
        let (result, got) = send(Security::Loopback, replies, "full\r\n.\r\nBcc: c@c.test");
        result.unwrap();

        assert!(got.contains(&BASE64_STANDARD.encode("\0me@a.test\0p/w")), "{got}");
        assert!(got.contains("\r\nSubject: full  .  Bcc: c@c.test\r\n"), "{got}");
        assert_eq!(got.matches("\r\n.\r\n").count(), 1);
    }

    #[test]
    fn a_refusal_is_a_failure() {
        let replies = "220|250 AUTH LOGIN|334|334|235|250|250|354|554 spam|";
        let (result, _) = send(Security::Loopback, replies, "full");
        assert!(format!("{:#}", result.unwrap_err()).ends_with("it answered 554 spam"));
    }

    #[test]
    fn no_password_is_sent_without_tls() {
        let remote = Mailer::new("smtp://mail.test", "a@b", &[]).unwrap();
        let (result, got) = send(remote.security, "220|250 AUTH PLAIN|502|", "full");
        assert!(result.is_err() && got.ends_with("STARTTLS\r\n") && !got.contains("AUTH"), "{got}");
    }

    #[test]
    fn damaged_replies_cause_no_panic() {
        let input = b"smtp://me:p@[::1]:25\n250-a\r\n250 AUTH LOGIN\r\n334\r\n334\r\n535 no\r\n";
        for (head, tail) in (0..input.len()).map(|at| input.split_at(at)) {
            fuzz(head);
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

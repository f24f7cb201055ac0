//! The receiver of alerts: its message format, and the delivery of one message.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_base::times::Timestamp;
use isopod_command::output::{ellipsis, sanitize};
use isopod_http::{
    Client, Method, Options, Request, RequestError, Response, Retries, RetryPolicy, Scheme,
    Setback, StatusCode, Url,
};
use serde::Serialize;
use serde_json::json;

use super::ledger::{Alert, Change, FORMAT};

/// Discord refuses more than 2,000 characters, and ntfy makes a file of more than 4,096 bytes.
const CHAT_CHARACTERS_MAX: usize = 1000;
/// Discord may block a client that does not name itself in this form.
const DISCORD_USER_AGENT: &str =
    concat!("DiscordBot (", env!("CARGO_PKG_REPOSITORY"), ", ", env!("CARGO_PKG_VERSION"), ")");
/// Discord and Mattermost take Slack's format too, and notify a whole channel for these words.
const MENTIONS: [&str; 4] = ["all", "channel", "everyone", "here"];
const REDIRECTS_MAX: usize = 5;
/// A round waits only for a short `Retry-After`. The next round deals with any other failure.
const RETRY: RetryPolicy =
    RetryPolicy { attempts: 3, longest_retry_after: Duration::from_secs(5), ..RetryPolicy::USUAL };
/// The part of a refusal's body that is shown.
const REFUSAL_BYTES_MAX: usize = 4096;
const REFUSAL_CHARACTERS_MAX: usize = 200;

/// The form of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Json,
    Slack,
    Discord,
    Ntfy,
}

impl Format {
    pub(super) fn parse(name: &str) -> Result<Self> {
        Ok(match name {
            "json" => Self::Json,
            "slack" => Self::Slack,
            "discord" => Self::Discord,
            "ntfy" => Self::Ntfy,
            _ => bail!("invalid webhook format {name:?}: expected json, slack, discord or ntfy"),
        })
    }

    /// Recognizes the URLs of the public services.
    fn of(url: &Url) -> Self {
        let path = url.target().split('?').next().unwrap_or_default();
        let host = url.host().to_lowercase();

        match host.as_str() {
            // The webhooks of Slack's workflows have other paths, and take any fields.
            "hooks.slack.com" if path.starts_with("/services/") => Self::Slack,
            "ntfy.sh" => Self::Ntfy,
            _ if is_discord(url) && path.ends_with("/slack") => Self::Slack,
            _ if is_discord(url) => Self::Discord,
            _ => Self::Json,
        }
    }
}

/// The body in the format [`Format::Json`].
#[derive(Serialize)]
struct Body<'a> {
    version: u32,
    id: String,
    /// The line that chat services show.
    text: &'a str,
    host: &'a str,
    time: String,
    #[serde(flatten)]
    alert: &'a Alert,
}

/// The receiver asks for fewer requests, so the rest of a round would be refused too.
#[derive(Debug)]
pub(super) struct Throttled;

impl std::fmt::Display for Throttled {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "it answered {}", StatusCode::TOO_MANY_REQUESTS)
    }
}

impl std::error::Error for Throttled {}

/// A URL that takes alerts.
pub struct Webhook {
    /// Its path is a secret, and is never printed.
    url: Url,
    login: Option<(String, String)>,
    format: Format,
}

impl Webhook {
    pub(super) fn new(url: &str, format: Option<Format>) -> Result<Self> {
        let (url, login) = Url::parse_with_login(url)
            .map_err(|error| anyhow!("the webhook's URL is invalid: {}", error.reason))?;
        Ok(Self { format: format.unwrap_or_else(|| Format::of(&url)), url, login })
    }

    /// Parses a URL, and the name of a format.
    pub fn parse(url: &str, format: Option<&str>) -> Result<Self> {
        Self::new(url, format.map(Format::parse).transpose()?)
    }

    /// Returns the part of the URL that is no secret.
    pub fn authority(&self) -> String {
        self.url.authority()
    }

    /// Requests the URL without a message.
    pub fn ping(&self) -> Result<()> {
        crate::block_on(self.deliver(Request::to(Method::GET, self.url.clone())))
            .with_context(|| format!("cannot ping {}", self.url.authority()))
    }

    /// Sends an alert about a machine, and returns its line.
    pub fn send(&self, alert: &Alert, host: &str) -> Result<String> {
        let line = alert.line(host);

        let request = self.message(alert, host, &line)?;
        crate::block_on(self.deliver(request))
            .with_context(|| format!("cannot send an alert to {}", self.url.authority()))?;
        Ok(line)
    }

    /// A line holds names and messages that others have chosen, so it must not notify a channel.
    fn message(&self, alert: &Alert, host: &str, line: &str) -> Result<Request> {
        let url = match self.format {
            // Without it, Discord does not report a message that it has failed to save.
            Format::Discord if !self.url.target().contains("wait=") => {
                self.url.with_query("wait", "true")
            }
            _ => self.url.clone(),
        };
        let mut request = Request::to(Method::POST, url);
        if is_discord(&self.url) {
            request = request.header("user-agent", DISCORD_USER_AGENT)?;
        }
        // The message gives way, and not the link after it.
        let surplus = line.chars().count().saturating_sub(CHAT_CHARACTERS_MAX);
        let message =
            ellipsis(&alert.message, alert.message.chars().count().saturating_sub(surplus));
        let short = Alert { message, ..alert.clone() }.line(host);
        let short = ellipsis(&short, CHAT_CHARACTERS_MAX);

        let body = match self.format {
            Format::Json => {
                let time = Timestamp::now().rfc3339();
                serde_json::to_vec(&Body {
                    version: FORMAT,
                    id: alert.id(host),
                    text: line,
                    host,
                    time,
                    alert,
                })?
            }
            Format::Slack => {
                let text = short.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                // A space of no width breaks a mention.
                let text = MENTIONS.iter().fold(text, |text, word| {
                    text.replace(&format!("@{word}"), &format!("@\u{200b}{word}"))
                });
                serde_json::to_vec(&json!({"text": text, "mrkdwn": false}))?
            }
            Format::Discord => {
                serde_json::to_vec(&json!({"content": short, "allowed_mentions": {"parse": []}}))?
            }
            Format::Ntfy => {
                let (priority, tag) = match alert.status {
                    Change::Firing => ("high", "warning"),
                    Change::Resolved | Change::Test => ("default", "white_check_mark"),
                };
                let request = request.header("content-type", "text/plain; charset=utf-8")?;
                let request = request.header("title", "isopod")?.header("priority", priority)?;
                return Ok(request.header("tags", tag)?.body(short));
            }
        };
        Ok(request.header("content-type", "application/json")?.body(body))
    }

    async fn deliver(&self, mut message: Request) -> Result<()> {
        let client = Client::new(&Options::from_environment())?;
        for _ in 0..=REDIRECTS_MAX {
            let mut request = message.clone();
            if let Some((user, password)) =
                self.login.as_ref().filter(|_| self.keeps_login(&message.url))
            {
                request = request.basic_auth(user, password);
            }

            let mut response = send_patiently(&client, &request).await?;
            if response.status.is_success() {
                // Healthchecks.io answers 200 even if it has not recorded the ping.
                return match &response.body.read_beginning(REFUSAL_BYTES_MAX).await[..] {
                    b"OK (not found)" => Err(anyhow!("it has no check with this UUID")),
                    b"OK (rate limited)" => Err(Throttled.into()),
                    _ => Ok(()),
                };
            }

            // After the other redirects a client sends a GET, which would succeed without the alert.
            let keeps_body = matches!(response.status.as_u16(), 307 | 308);
            let Some(location) = response.header("location").filter(|_| keeps_body) else {
                return Err(self.refusal(response).await);
            };
            let next = message.url.join(location).ok().context("it redirects to an invalid URL")?;
            ensure!(
                message.url.scheme() == Scheme::Http || next.scheme() == Scheme::Https,
                "it redirects from HTTPS to HTTP"
            );
            message.url = next;
        }
        bail!("it redirects more than {REDIRECTS_MAX} times")
    }

    /// Returns whether a URL is the same server's, or that of its upgrade to HTTPS.
    fn keeps_login(&self, url: &Url) -> bool {
        let is_upgrade =
            self.url.port() == 80 && url.port() == 443 && url.scheme() == Scheme::Https;
        url.same_origin(&self.url) || is_upgrade && url.host() == self.url.host()
    }

    async fn refusal(&self, mut response: Response) -> anyhow::Error {
        let status = response.status;
        if status == StatusCode::TOO_MANY_REQUESTS {
            return Throttled.into();
        }
        if status.is_redirection() {
            return anyhow!(
                "it answered {status}, which would lose the message: use the URL that it redirects to"
            );
        }

        let body = response.body.read_beginning(REFUSAL_BYTES_MAX).await;
        let reason = self.without_secrets(&String::from_utf8_lossy(&body));
        match Vec::from_iter(reason.split_whitespace()).join(" ") {
            reason if reason.is_empty() => anyhow!("it answered {status}"),
            reason => anyhow!(
                "it answered {status}: {}",
                sanitize(&ellipsis(&reason, REFUSAL_CHARACTERS_MAX))
            ),
        }
    }

    /// Hides the parts of the URL in a text, as error pages repeat them.
    fn without_secrets(&self, text: &str) -> String {
        let parts = self.url.target().split(['/', '?', '&', '=']);
        let password = self.login.iter().map(|(_, password)| password.as_str());

        // Hiding a part such as `v1` or `api` would only garble the text.
        let mut secrets = Vec::from_iter(parts.filter(|part| part.len() > 3).chain(password));
        secrets.retain(|secret| !secret.is_empty());
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        secrets.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
    }
}

fn is_discord(url: &Url) -> bool {
    let host = url.host().to_lowercase();
    ["discord.com", "discordapp.com"]
        .iter()
        .any(|domain| host == *domain || host.ends_with(&format!(".{domain}")))
}

async fn send_patiently(client: &Client, request: &Request) -> Result<Response, RequestError> {
    let mut retries = Retries::new(&RETRY);
    loop {
        let response = client.send(request).await?;
        match Setback::of_response(response.status.as_u16(), &response.headers) {
            Some(setback @ Setback::RetryAfter(_)) if retries.again(setback).await => {}
            _ => return Ok(response),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;
    use std::thread::JoinHandle;

    use serde_json::Value;

    use super::*;

    /// A request as the receiver got it.
    #[derive(Debug)]
    pub(crate) struct Received {
        head: String,
        body: String,
    }

    impl Received {
        pub(crate) fn json(&self) -> Value {
            serde_json::from_str(&self.body).expect("a JSON body")
        }
    }

    /// Starts a receiver that answers one request with each status, headers and body. Returns its URL.
    pub(crate) fn receiver(
        answers: &[(&'static str, &'static str)],
    ) -> (String, JoinHandle<Vec<Received>>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url =
            format!("http://me:hunter2@{}/secret", listener.local_addr().expect("an address"));

        let answers = answers.to_vec();
        let serve =
            move || answers.iter().map(|it| receive(&listener, it).expect("a request")).collect();
        (url, std::thread::spawn(serve))
    }

    fn receive(listener: &TcpListener, (status, text): &(&str, &str)) -> Result<Received> {
        let mut reader = BufReader::new(listener.accept()?.0);
        let lines = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let head = Vec::from_iter(lines);

        let length =
            head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.context("no length")?];
        reader.read_exact(&mut body)?;

        let length = text.len();
        write!(
            reader.get_mut(),
            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{text}"
        )?;
        Ok(Received { head: head.join("\n"), body: String::from_utf8(body)? })
    }

    fn send(
        format: Format,
        message: &str,
        answers: &[(&'static str, &'static str)],
    ) -> (Result<String>, Vec<Received>) {
        let (url, server) = receiver(answers);
        let alert = Alert {
            status: Change::Firing,
            part: "disk".into(),
            key: "/".into(),
            message: message.into(),
            ..Alert::test()
        };

        let result = Webhook::new(&url, Some(format)).and_then(|webhook| webhook.send(&alert, "a"));
        (result, server.join().expect("the receiver"))
    }

    #[test]
    fn public_services_are_known_by_their_urls() {
        for (url, expected) in [
            ("https://hooks.slack.com/services/T/B/x", Format::Slack),
            ("https://hooks.slack.com/triggers/T/1/x", Format::Json),
            ("https://discord.com/api/webhooks/1/x?wait=true", Format::Discord),
            ("https://canary.discordapp.com/api/webhooks/1/x", Format::Discord),
            ("https://discord.com/api/webhooks/1/x/slack", Format::Slack),
            ("https://ntfy.sh/topic", Format::Ntfy),
            ("https://notdiscord.com/api/webhooks/1/x", Format::Json),
        ] {
            assert_eq!(Format::of(&Url::parse(url).expect("a URL")), expected, "{url}");
        }
    }

    #[test]
    fn each_service_gets_its_own_form() {
        let only = |format, message: &str| send(format, message, &[("204 X", "")]).1.remove(0);

        let slack = only(Format::Slack, "<!channel> & co").json();
        assert_eq!(slack["text"], "Problem on a: disk: &lt;!channel&gt; &amp; co");
        let slack = only(Format::Slack, "@everyone a@sha256").json();
        assert_eq!(slack["text"], "Problem on a: disk: @\u{200b}everyone a@sha256");

        let discord = only(Format::Discord, &"@everyone ".repeat(500));
        assert!(discord.head.contains("wait=true "), "{discord:?}");
        let discord = discord.json();
        assert_eq!(
            discord["content"].as_str().map(|it| it.chars().count()),
            Some(CHAT_CHARACTERS_MAX)
        );
        assert_eq!(discord["allowed_mentions"], json!({"parse": []}));

        let ntfy = only(Format::Ntfy, "full");
        assert_eq!(ntfy.body, "Problem on a: disk: full");
        assert!(ntfy.head.contains("\npriority: high"), "{ntfy:?}");
    }

    #[test]
    fn discord_gets_its_user_agent_in_both_formats() -> Result<()> {
        for path in ["", "/slack"] {
            let webhook =
                Webhook::new(&format!("https://discord.com/api/webhooks/1/x{path}"), None)?;
            let request = webhook.message(&Alert::test(), "a", "full")?;
            assert!(request.headers["user-agent"].as_bytes().starts_with(b"DiscordBot ("));
        }
        Ok(())
    }

    #[test]
    fn a_ping_that_was_not_recorded_is_a_failure_despite_its_status() {
        let (result, _) = send(Format::Json, "full", &[("200 OK", "OK (not found)")]);
        assert!(format!("{:#}", result.expect_err("a refusal")).contains("no check"));

        let (result, _) = send(Format::Json, "full", &[("200 OK", "OK (rate limited)")]);
        assert!(result.expect_err("a refusal").is::<Throttled>());
    }

    #[test]
    fn only_a_short_retry_after_is_waited_for() {
        let (result, _) =
            send(Format::Slack, "full", &[("429 X\r\nretry-after: 0", ""), ("200 X", "")]);
        result.expect("delivered");

        let (result, _) = send(Format::Slack, "full", &[("429 X\r\nretry-after: 60", "")]);
        assert!(result.expect_err("a refusal").is::<Throttled>());
    }

    #[test]
    fn only_a_redirect_that_keeps_the_message_is_followed() {
        let (result, received) =
            send(Format::Json, "full", &[("308 X\r\nlocation: /new", ""), ("200 X", "")]);
        result.expect("delivered");
        assert!(
            received[1].head.starts_with("POST /new ")
                && received[1].head.contains("\nauthorization: ")
        );
        assert_eq!(received[1].json()["message"], "full");

        let (result, _) = send(Format::Json, "full", &[("301 X\r\nlocation: /new", "")]);
        assert!(format!("{:#}", result.expect_err("a refusal")).contains("would lose the message"));
    }

    #[test]
    fn a_refusal_shows_its_reason_and_no_secret() {
        let (result, _) = send(Format::Json, "full", &[("400 X", "no_text\nin POST /secret")]);
        let error = format!("{:#}", result.expect_err("a refusal"));
        assert!(error.ends_with("it answered 400 Bad Request: no_text in POST /***"), "{error}");
    }
}

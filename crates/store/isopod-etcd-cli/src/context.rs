//! A command's context: its arguments, the cluster and the output format.

use std::cell::Cell;
use std::time::Duration;

use isopod_etcd_client::{Client, Error, Options, TlsOptions};
use tokio::time::{Instant, sleep, timeout_at};

use crate::ask;
use crate::failure::{BAD_ARGUMENTS, BAD_CONNECTION, BAD_FEATURE, ERROR, Failure};
use crate::flags::{Flags, Parsed};
use crate::help::complain;
use crate::output::{Format, Output};

/// Between two attempts to reach a cluster that is not there yet.
const PAUSE: Duration = Duration::from_millis(50);
/// After so long it is said that nobody answers.
const PATIENCE: Duration = Duration::from_secs(1);

/// A command's surroundings.
pub(crate) struct Context {
    pub(crate) flags: Flags,
    pub(crate) arguments: Vec<String>,
    /// The number of arguments before `--`, if it was given.
    pub(crate) separator: Option<usize>,
    pub(crate) output: Output,
    /// The cluster's endpoints.
    endpoints: Vec<String>,
    /// Whether it was said that nobody answers.
    said: Cell<bool>,
}

impl Context {
    pub(crate) fn new(flags: Flags, parsed: Parsed) -> Result<Self, Failure> {
        let format = Format::parse(flags.text("write-out"))
            .ok_or_else(|| Failure::new(BAD_FEATURE, "unsupported output format"))?;
        let output = Output { format, hex: flags.is_on("hex"), value_only: false };
        let Parsed { arguments, separator, .. } = parsed;
        let endpoints = endpoints(&flags)?;
        Ok(Self { flags, arguments, separator, output, endpoints, said: Cell::new(false) })
    }

    /// The arguments, if there are as many as the command takes.
    pub(crate) fn exactly<const N: usize>(&self, complaint: &str) -> Result<[&str; N], Failure> {
        let words: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        words.try_into().map_err(|_| Failure::arguments(complaint))
    }

    /// A client of the cluster, logged in if there is a user.
    pub(crate) async fn client(&self) -> Result<Client, Failure> {
        self.connect(self.options()?).await
    }

    /// A client of one endpoint.
    pub(crate) async fn client_of(&self, endpoint: &str) -> Result<Client, Failure> {
        self.connect(Options { endpoints: vec![endpoint.to_owned()], ..self.options()? }).await
    }

    pub(crate) async fn connect(&self, options: Options) -> Result<Client, Failure> {
        let client = self.call(|| Client::connect(options.clone())).await;
        client.map_err(|failure| match failure.status {
            BAD_ARGUMENTS => failure,
            _ => failure.with_status(BAD_CONNECTION),
        })
    }

    /// The cluster's endpoints.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.endpoints.clone()
    }

    pub(crate) fn options(&self) -> Result<Options, Failure> {
        let token = Some(self.flags.text("auth-jwt-token")).filter(|token| !token.is_empty());
        Ok(Options {
            tls: self.tls("", "insecure-transport")?,
            user: match token {
                Some(_) => None,
                None => self.user("user", "password", "Password: ")?,
            },
            token: token.map(str::to_owned),
            ..self.options_for(self.endpoints())
        })
    }

    /// Options but for who asks, and who answers.
    pub(crate) fn options_for(&self, endpoints: Vec<String>) -> Options {
        Options {
            connect_timeout: self.flags.duration("dial-timeout"),
            keep_alive_interval: Some(self.flags.duration("keepalive-time")),
            keep_alive_timeout: self.flags.duration("keepalive-timeout"),
            ..Options::new(endpoints)
        }
    }

    /// Settings of TLS by the flags whose names begin so.
    pub(crate) fn tls(&self, prefix: &str, insecure: &str) -> Result<Option<TlsOptions>, Failure> {
        let path = |name: &str| {
            let name = format!("{prefix}{name}");
            match (self.flags.text(&name), self.flags.is_given(&name)) {
                ("", true) => {
                    let text = format!("empty string is passed to --{name} option");
                    Err(Failure::arguments(text))
                }
                ("", false) => Ok(None),
                (path, _) => Ok(Some(path.into())),
            }
        };
        let certificate = path("cert")?;
        let key = path("key")?;
        let authorities = path("cacert")?;
        let identity = match (certificate, key) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => {
                let text = format!("--{prefix}cert and --{prefix}key must be given together");
                return Err(Failure::arguments(text));
            }
        };
        let skip_verify = prefix.is_empty() && self.flags.is_on("insecure-skip-tls-verify");
        let wanted = identity.is_some()
            || authorities.is_some()
            || skip_verify
            || !self.flags.is_on(insecure);
        // Whoever can forge the records cannot show the domain's certificate.
        let domain = self.flags.text("discovery-srv");
        let strict = !domain.is_empty() && !self.flags.is_on("insecure-discovery");
        let server_name = (prefix.is_empty() && strict).then(|| domain.to_owned());
        let options = TlsOptions { authorities, identity, server_name, skip_verify };
        Ok(wanted.then_some(options))
    }

    /// Name and password, asked for if need be.
    pub(crate) fn user(
        &self,
        user: &str,
        password: &str,
        prompt: &str,
    ) -> Result<Option<(String, String)>, Failure> {
        let user = self.flags.text(user);
        let password = self.flags.text(password);
        Ok(match (user, password, user.split_once(':')) {
            ("", _, _) => None,
            (_, "", Some((name, password))) => Some((name.to_owned(), password.to_owned())),
            (name, "", None) => Some((name.to_owned(), ask::secret(prompt)?)),
            (name, password, _) => Some((name.to_owned(), password.to_owned())),
        })
    }

    /// Makes a call within the command's time, again and again while nobody answers.
    pub(crate) async fn call<T, F>(&self, call: impl Fn() -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let began = Instant::now();
        let deadline = began + self.flags.duration("command-timeout");
        loop {
            match timeout_at(deadline, call()).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) if error.is_unreachable() => {
                    let is_last = Instant::now() + PAUSE >= deadline;
                    // One that is just starting is nothing to speak of.
                    if (is_last || began.elapsed() > PATIENCE) && !self.said.replace(true) {
                        let endpoints = self.endpoints().join(",");
                        complain(&format!("no answer from {endpoints} yet: {error}\n"));
                    }
                    if is_last {
                        return Err(Failure::new(ERROR, "context deadline exceeded"));
                    }
                    sleep(PAUSE).await;
                }
                Ok(Err(error)) => return Err(error.into()),
                Err(_) => return Err(Failure::new(ERROR, "context deadline exceeded")),
            }
        }
    }
}

/// The endpoints that are given, or those that the domain of `--discovery-srv` names; none for a
/// program that speaks to no cluster.
fn endpoints(flags: &Flags) -> Result<Vec<String>, Failure> {
    if !flags.is_known("endpoints") {
        return Ok(Vec::new());
    }
    let domain = flags.text("discovery-srv");
    if domain.is_empty() {
        return Ok(flags.list("endpoints"));
    }
    let suffix = match flags.text("discovery-srv-name") {
        "" => String::new(),
        name => format!("-{name}"),
    };
    let mut found = Vec::new();
    let mut failures = Vec::new();
    for (scheme, service) in [("https", "etcd-client-ssl"), ("http", "etcd-client")] {
        let name = format!("_{service}{suffix}._tcp.{domain}");
        match isopod_dns::services(&name) {
            Ok(services) => {
                let urls = services.iter().map(|(host, port)| format!("{scheme}://{host}:{port}"));
                found.extend(urls);
            }
            Err(failure) => failures.push(format!("lookup {name}: {failure}")),
        }
    }
    if failures.len() == 2 {
        return Err(Failure::new(ERROR, format!("dns lookup errors: {}", failures.join(" and "))));
    }
    if !flags.is_on("insecure-discovery") {
        found.retain(|url| {
            let secure = url.starts_with("https:");
            if !secure {
                complain(&format!("ignoring discovered insecure endpoint {url:?}\n"));
            }
            secure
        });
    }
    Ok(found)
}

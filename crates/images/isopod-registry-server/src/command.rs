//! `isopod registry`: the command line.

use std::ffi::OsString;
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail};
use http::Method;
use isopod_base::units::{parse_bytes, parse_duration};
use isopod_client::{Client, Endpoint, JsonLines, PLAIN_PORT, Payload};
use isopod_command::{Command, Flag, Parsed, Program, Reply, Request, boolean, list, text};
use isopod_daemon::log::{self, LevelFilter};
use isopod_daemon::{notify, signals};
use isopod_images::{Images, Options};

use crate::embedded::Started;
use crate::server::Registry;
use crate::settings::{AuthKind, Settings};

/// The exit code for invalid flags.
const USAGE: i32 = 125;

#[rustfmt::skip]
const FLAGS: &[Flag] = &[
    list("listen", 'l', "Address to listen on; repeatable").named("ADDR:PORT").default("127.0.0.1:5000"),
    text("data-root", ' ', "Use a separate image store in this directory, without an engine").named("DIR"),
    text("host", 'H', "Socket of the engine").named("unix://PATH"),
    text("tls-cert", ' ', "TLS certificate chain (PEM)").named("FILE"),
    text("tls-key", ' ', "TLS private key (PEM)").named("FILE"),
    boolean("plain-http", ' ', "Allow a non-loopback address without TLS"),
    text("htpasswd", ' ', "Users and their bcrypt hashes (htpasswd -B)").named("FILE"),
    text("auth", ' ', "Authentication scheme").named("basic|token").default("basic"),
    boolean("anonymous-pull", ' ', "Allow pulls without credentials"),
    boolean("read-only", ' ', "Refuse pushes and deletions"),
    boolean("no-delete", ' ', "Refuse deletions"),
    text("upstream", ' ', "Act as a pull-through cache of this registry").named("URL"),
    text("upstream-user", ' ', "User name at the upstream registry").named("NAME"),
    text("upstream-password-file", ' ', "File with the upstream user's password").named("FILE"),
    text("cache-age", ' ', "Time for which cached content is kept").named("DURATION").default("168h"),
    text("max-blob", ' ', "Maximum blob size").named("SIZE").default("256GiB"),
    text("log-level", ' ', "debug, info, warn or error").named("LEVEL").default("info"),
];

static COMMAND: Command<(), Result<Given>> = Command {
    names: &["registry"],
    summary: "Run an OCI image registry (distribution specification 1.1)",
    details: "By default the registry shares the engine's image store, so a push from that\n\
              engine copies nothing. The engine is started if none is running, and the\n\
              registry stops with this command.",
    examples: &[
        ("registry --listen 127.0.0.1:5000", "Serve the local machine"),
        (
            "registry --data-root cache --upstream https://registry.example",
            "Cache another registry",
        ),
    ],
    flags: &[FLAGS],
    run: |(), flags| read(&flags),
    ..Command::DEFAULT
};

/// The parsed command line.
struct Given {
    settings: Settings,
    data_root: Option<PathBuf>,
    host: Option<String>,
    log_level: LevelFilter,
}

/// `isopod registry …`; `args[0]` is the name of the part. Returns the exit code.
pub fn main(args: Vec<OsString>) -> i32 {
    let given = match parse(args) {
        Ok(given) => given,
        Err(reply) => return reply.print(),
    };
    log::to_stderr(given.log_level, true).follow_requests();
    match run(given) {
        Ok(()) => 0,
        Err(error) => {
            let error = isopod_base::chain(error.as_ref()).to_string();
            let _ = writeln!(std::io::stderr(), "isopod registry: {error}");
            1
        }
    }
}

fn parse(args: Vec<OsString>) -> Result<Given, Reply> {
    let refuse = |text| Reply { code: USAGE, text, is_output: false };
    let rest = args.into_iter().skip(1).map(OsString::into_string);
    let words: Vec<String> = std::iter::once(Ok("registry".to_owned()))
        .chain(rest)
        .collect::<Result<_, _>>()
        .map_err(|word| refuse(format!("isopod registry: {word:?} is not valid UTF-8\n")))?;
    let program = Program { commands: vec![COMMAND.spec()], ..Program::new("isopod", "") };
    match program.select(&words) {
        Ok(Request::Command { flags, .. }) => (COMMAND.run)((), flags).map_err(|error| {
            refuse(format!("isopod registry: {error:#}\nSee 'isopod registry --help'.\n"))
        }),
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(help) if help.is_output => {
            // The kit answers to this flag without listing it, and this page has always listed it.
            let options = format!("Options:\n  {:<36}Print this help\n", "-h, --help");
            Err(Reply { text: help.text.replacen("Options:\n", &options, 1), ..help })
        }
        Err(usage) => Err(refuse(usage.text)),
    }
}

fn read(flags: &Parsed) -> Result<Given> {
    let path = |name: &str| {
        flags.get(name).map(std::path::absolute).transpose().with_context(|| format!("--{name}"))
    };
    let mut settings = Settings {
        tls_certificate: path("tls-cert")?,
        tls_key: path("tls-key")?,
        plain_http: flags.on("plain-http"),
        htpasswd: path("htpasswd")?,
        auth: match flags.get("auth") {
            None | Some("basic") => AuthKind::Basic,
            Some("token") => AuthKind::Token,
            Some(other) => bail!("--auth {other:?}: expected basic or token"),
        },
        anonymous_pull: flags.on("anonymous-pull"),
        read_only: flags.on("read-only"),
        no_delete: flags.on("no-delete"),
        upstream: flags.get("upstream").map(str::to_owned),
        upstream_user: flags.get("upstream-user").map(str::to_owned),
        upstream_password_file: path("upstream-password-file")?,
        ..Settings::default()
    };
    if flags.given("listen") {
        settings.listen =
            flags.list("listen").iter().map(|it| address(it)).collect::<Result<_>>()?;
    }
    if let Some(text) = flags.get("cache-age") {
        settings.cache_age =
            parse_duration(text).with_context(|| format!("--cache-age {text:?}"))?;
    }
    if let Some(text) = flags.get("max-blob") {
        settings.max_blob_bytes =
            parse_bytes(text).with_context(|| format!("--max-blob {text:?}"))?;
    }
    settings.check()?;
    if flags.given("data-root") && flags.given("host") {
        bail!("--host and --data-root: a registry with its own image store needs no engine");
    }
    let level = flags.get("log-level").unwrap_or("info");
    let log_level = log::parse_level(level)
        .or_else(|| level.parse().ok())
        .ok_or_else(|| anyhow!("--log-level {level:?}: expected debug, info, warn or error"))?;
    let host = flags.get("host").map(str::to_owned);
    Ok(Given { settings, data_root: path("data-root")?, host, log_level })
}

/// `ADDRESS:PORT`, `localhost:PORT`, `:PORT` or `PORT`; without an address, this machine alone.
fn address(text: &str) -> Result<SocketAddr> {
    let spelled = match text.strip_prefix("localhost:").or_else(|| text.strip_prefix(':')) {
        Some(port) => format!("127.0.0.1:{port}"),
        None if text.bytes().all(|byte| byte.is_ascii_digit()) => format!("127.0.0.1:{text}"),
        None => text.to_owned(),
    };
    spelled
        .parse()
        .map_err(|_| anyhow!("--listen {text:?}: expected ADDRESS:PORT, such as 127.0.0.1:5000"))
}

fn run(given: Given) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(std::thread::available_parallelism().map_or(2, usize::from).clamp(2, 4))
        .enable_all()
        .build()
        .context("set up the runtime")?;
    let result = runtime.block_on(async {
        match given.data_root {
            Some(root) => alone(root, given.settings).await,
            None => within_engine(given.host.as_deref(), &given.settings).await,
        }
    });
    runtime.shutdown_background();
    result
}

/// In this process, with a store of its own.
async fn alone(root: PathBuf, settings: Settings) -> Result<()> {
    let stop = stop_signal()?;
    let images = Images::open(Options::new(root.join("images")))
        .with_context(|| format!("open the store in {}", root.display()))?;
    let registry = Registry::bind(&images, settings).await?;
    announce(&registry.addresses(), registry.is_tls());
    registry.serve(stop).await;
    Ok(())
}

/// In the engine's process, for as long as this one asks for it.
async fn within_engine(host: Option<&str>, settings: &Settings) -> Result<()> {
    let stop = stop_signal()?;
    let variable = std::env::var("ISOPOD_HOST").ok().filter(|host| !host.is_empty());
    let (endpoint, start) = match (host, variable) {
        (Some(host), _) => (Endpoint::parse(host, PLAIN_PORT)?, false),
        (None, Some(host)) => (Endpoint::parse(&host, PLAIN_PORT)?, true),
        (None, None) => (Endpoint::default_socket(), true),
    };
    let client = Client::new(endpoint, start, None);
    let answer = client
        .stream(Method::POST, "/isopod/registry", &[], Payload::json(settings)?)
        .await
        .context(
            "cannot reach the engine whose image store the registry shares \
             (--data-root DIR gives it a separate store)",
        )?;
    let mut lines = JsonLines::new(answer.into_body());
    let first = lines.next().await?.context("the engine sent no response")?;
    match serde_json::from_str(first.get()).context("unexpected response from the engine")? {
        Started::Listening(addresses, tls) => announce(&addresses, tls),
        Started::Error(error) => bail!("{error}"),
    }
    tokio::select! {
        () = stop => Ok(()),
        _ = lines.next() => bail!("the engine has stopped, and the registry with it"),
    }
}

fn announce(addresses: &[SocketAddr], tls: bool) {
    let scheme = if tls { "https" } else { "http" };
    for address in addresses {
        let _ = writeln!(std::io::stderr(), "registry listens on {scheme}://{address}");
    }
    notify::send("READY=1");
}

/// Ready at SIGTERM or SIGINT.
fn stop_signal() -> Result<impl Future<Output = ()> + Send> {
    let stop = signals::stop().context("install signal handlers")?;
    Ok(async move {
        stop.await;
        notify::send("STOPPING=1");
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(words: &str) -> Result<Given, Reply> {
        let words = std::iter::once("registry").chain(words.split_whitespace());
        parse(words.map(OsString::from).collect())
    }

    #[test]
    fn addresses() {
        for (text, expected) in [
            ("5001", "127.0.0.1:5001"),
            (":5001", "127.0.0.1:5001"),
            ("localhost:5001", "127.0.0.1:5001"),
            ("[::1]:5001", "[::1]:5001"),
        ] {
            assert_eq!(address(text).expect(text).to_string(), expected);
        }
        for text in ["", "host:1", "127.0.0.1", "1:2:3", "70000"] {
            assert!(address(text).is_err(), "{text}");
        }
    }

    #[test]
    fn what_does_not_go_together_is_refused() {
        assert!(parsed("--listen 0.0.0.0:1 --plain-http").is_ok());
        for (words, part) in [
            ("--listen 0.0.0.0:1", "can be reached from other machines"),
            ("--tls-cert x", "--tls-key: required"),
            ("--auth token", "needs --htpasswd"),
            ("--auth digest", "expected basic or token"),
            ("--anonymous-pull", "requires --htpasswd"),
            ("--upstream-user x", "requires --upstream"),
            ("--data-root /x --host unix:///y", "needs no engine"),
            ("--cache-age soon", "--cache-age"),
            ("--nonsense", "unknown flag: --nonsense"),
            ("extra", "accepts no arguments"),
        ] {
            let error = match parsed(words) {
                Err(reply) => {
                    assert_eq!(reply.code, USAGE, "{words}");
                    reply.text
                }
                Ok(_) => panic!("{words} was taken"),
            };
            assert!(error.contains(part), "{words}: {error}");
        }
    }
}

//! Commands about the engine's reverse proxy. The engine starts and stops it.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::{ProxyRequest, ProxyRoute, ProxySettings, ProxyStatus};
use isopod_command::output::sanitize;

use crate::args::{Flag, Parsed, boolean, text, typed};
use crate::commands::{Command, Operands};
use crate::output::{Columns, Listing, format_flags, print_rows, stderr, stdout};
use crate::session::{Session, open_error};
use crate::template::Value;

/// The choice of a CA, which `up` takes too.
pub(crate) static ACME_FLAGS: &[Flag] = &[
    text(
        "acme-server",
        ' ',
        "CA to get certificates from, accepting its terms: letsencrypt, letsencrypt-staging or a URL",
    ),
    text("acme-email", ' ', "Contact address of the ACME account"),
    text("acme-challenge", ' ', "Challenge to use: http-01 or tls-alpn-01 (default: both in turn)"),
    text("acme-ca-file", ' ', "CA certificate to trust for the ACME server itself"),
];

static SET_FLAGS: &[Flag] = &[
    boolean("access-log", ' ', "Log each request in the engine's log"),
    text("bind-address", ' ', "IP address to listen on (at first: all)").named("ip"),
    typed("http-port", ' ', "uint16", "Port of HTTP; 0 turns it off (at first: 80)"),
    typed("https-port", ' ', "uint16", "Port of HTTPS; 0 turns it off (at first: 443)"),
    text("metrics-address", ' ', "IP:PORT on which to serve /metrics"),
    boolean("traefik-labels", ' ', "Also serve containers with traefik.enable=true"),
];

static FORMAT: [Flag; 2] = format_flags();

/// All of them.
pub(crate) const COMMANDS: &[&Command] = &[&AUTHORITY, &LIST, &SET];

static AUTHORITY: Command = Command {
    names: &["proxy ca"],
    summary: "Print the certificate of the private CA",
    examples: &[("proxy ca >isopod-ca.crt", "Save it, for a browser to trust")],
    operands: Operands::None,
    run: |session, _| Box::pin(print_authority(session)),
    ..Command::DEFAULT
};

static LIST: Command = Command {
    names: &["proxy ls", "proxy list"],
    usage: "[OPTIONS]",
    summary: "List the routes, their certificates and their problems",
    examples: &[("proxy ls", "Show which container serves which URL")],
    flags: &[&FORMAT],
    operands: Operands::None,
    run: |session, flags| Box::pin(list(session, flags)),
    ..Command::DEFAULT
};

static SET: Command = Command {
    names: &["proxy set"],
    usage: "[OPTIONS]",
    summary: "Change the proxy's settings, and print them",
    details: "The engine runs the proxy while a service has a domain under x-isopod, and remembers \
              these settings. An empty value resets one. Names such as app.localhost get \
              certificates from a private CA. No other CA is contacted without --acme-server.",
    examples: &[
        ("proxy set --acme-server letsencrypt", "Get certificates for public names"),
        ("proxy set --http-port 8080 --https-port 8443", "Listen on other ports"),
    ],
    flags: &[ACME_FLAGS, SET_FLAGS],
    operands: Operands::None,
    run: |session, flags| Box::pin(set(session, flags)),
    ..Command::DEFAULT
};

const COLUMNS: Columns = Columns {
    type_name: "Route",
    titles: &[
        ("URL", "URL"),
        ("Service", "SERVICE"),
        ("Backends", "BACKENDS"),
        ("Certificate", "CERTIFICATE"),
    ],
    table: "{{.URL}}\t{{.Service}}\t{{.Backends}}\t{{.Certificate}}",
};

/// Reads [`ACME_FLAGS`]. The file is read here, since the engine may be on another machine.
pub(crate) fn acme_settings(flags: &Parsed) -> Result<ProxySettings> {
    let read = |path: &str| match path {
        "" => Ok(String::new()),
        _ => std::fs::read_to_string(path).map_err(|error| open_error("open", path, &error)),
    };
    Ok(ProxySettings {
        acme_server: flags.get("acme-server").map(String::from),
        acme_email: flags.get("acme-email").map(String::from),
        acme_challenge: flags.get("acme-challenge").map(String::from),
        acme_ca: flags.get("acme-ca-file").map(read).transpose()?,
        ..ProxySettings::default()
    })
}

/// Sends a request to the proxy.
pub(crate) async fn ask(session: &Session, request: &ProxyRequest) -> Result<ProxyStatus> {
    match session.client.proxy().update(request).await {
        Err(error) if error.is_not_found() => {
            let endpoint = &session.client.endpoint;
            Err(error).context(format!(
                "the engine at {endpoint} is Docker or an older isopod, without a proxy"
            ))
        }
        result => Ok(result?),
    }
}

/// Prints the faults of the services that `is_shown` selects, by the start of their names.
pub(crate) fn warn(status: &ProxyStatus, is_shown: impl Fn(&str) -> bool) -> Result<()> {
    let mut warnings = Vec::from_iter(status.problems.iter().filter(|it| is_shown(it)).cloned());
    for route in status.routes.iter().filter(|route| is_shown(&route.service)) {
        let Some(certificate) = &route.certificate else { continue };
        let Some(reason) = &certificate.failure else { continue };
        let adjective = if certificate.not_after.is_some() { "no new" } else { "no" };
        let warning = format!("{adjective} certificate for {}: {reason}", route.host);
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    for warning in warnings {
        writeln!(stderr(), "WARNING: {}", sanitize(&warning))?;
    }
    Ok(())
}

/// Fails if the proxy has routes and cannot serve them.
pub(crate) fn check_serving(status: &ProxyStatus) -> Result<()> {
    match &status.failure {
        Some(failure) => bail!("{}", sanitize(failure)),
        None => Ok(()),
    }
}

async fn set(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let port = |name| flags.int(name).and_then(|port| u16::try_from(port).ok());
    let switch = |name| flags.given(name).then(|| flags.on(name));
    let settings = ProxySettings {
        bind_address: flags.get("bind-address").map(String::from),
        http_port: port("http-port"),
        https_port: port("https-port"),
        metrics_address: flags.get("metrics-address").map(String::from),
        access_log: switch("access-log"),
        traefik_labels: switch("traefik-labels"),
        ..acme_settings(&flags)?
    };

    let status = ask(&session, &ProxyRequest { settings, check_ports: false }).await?;
    writeln!(stdout(), "{}", serde_json::to_string_pretty(&status.settings)?)?;
    check_serving(&status)?;
    Ok(0)
}

async fn list(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let listing = Listing::from_flags(&flags, COLUMNS.table)?;
    let status = ask(&session, &ProxyRequest::default()).await?;

    print_rows(&COLUMNS, &listing, &Vec::from_iter(status.routes.iter().map(row)))?;
    warn(&status, |_| true)?;
    check_serving(&status)?;
    Ok(0)
}

fn row(route: &ProxyRoute) -> Value {
    let backends = match &route.backends[..] {
        _ if route.is_refused => "refused".into(),
        [] => "none".into(),
        backends => Vec::from_iter(backends.iter().map(ToString::to_string)).join(","),
    };
    let certificate = route.certificate.as_ref().map_or("-".into(), |it| match &it.not_after {
        Some(time) => format!("{} until {time}", it.issuer),
        None => "none".into(),
    });

    let fields = [
        ("Backends", backends),
        ("Certificate", certificate),
        ("Service", route.service.clone()),
        ("URL", route.url.clone()),
    ];
    let fields = fields.into_iter().map(|(name, text)| (name.to_owned(), Value::Text(text)));
    Value::Map(fields.collect())
}

async fn print_authority(session: Rc<Session>) -> Result<i32> {
    let certificate = ask(&session, &ProxyRequest::default()).await?.private_ca.unwrap_or_default();
    ensure!(
        !certificate.is_empty(),
        "there is no private CA yet; it is created for the first local name, such as app.localhost"
    );
    write!(stdout(), "{certificate}").context("write to standard output")?;
    Ok(0)
}

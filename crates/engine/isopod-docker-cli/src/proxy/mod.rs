//! Commands about the engine's reverse proxy. The engine starts and stops it.

mod certificates;
mod logs;
mod maintenance;

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::proxy::{
    ProxyAction, ProxyCall, ProxyExternalAccount, ProxyHealth, ProxyReport,
};
use isopod_client::api::{ProxyRoute, ProxySettings, ProxyStatus};
use isopod_command::output::sanitize;

use crate::args::{Flag, Parsed, boolean, text, typed};
use crate::commands::Command;
use crate::output::{Columns, Listing, format_flags, print_rows, stderr, stdout};
use crate::session::{Session, answered, open_error};
use crate::template::Value;

/// The answer of an older engine to a call that it does not know.
const BAD_REQUEST: u16 = 400;

/// The choice of a CA, which `up` takes too.
pub static ACME_FLAGS: &[Flag] = &[
    text(
        "acme-server",
        ' ',
        "CA to get certificates from, accepting its terms: letsencrypt, letsencrypt-staging or a URL",
    ),
    text("acme-email", ' ', "Contact address of the ACME account"),
    text("acme-challenge", ' ', "Only challenge to use: http-01, tls-alpn-01 or dns-01"),
    text("acme-ca-file", ' ', "CA certificate to trust for the ACME server itself"),
    text("acme-eab-key-id", ' ', "Key ID of an external account binding"),
    text("acme-eab-key-file", ' ', "File with the key of an external account binding"),
];

static SET_FLAGS: &[Flag] = &[
    boolean("access-log", ' ', "Log each request, for `proxy logs` and in the engine's log"),
    text("bind-address", ' ', "IP address to listen on (at first: all)").named("ip"),
    typed("http-port", ' ', "uint16", "Port of HTTP; 0 turns it off (at first: 80)"),
    typed("https-port", ' ', "uint16", "Port of HTTPS; 0 turns it off (at first: 443)"),
    text("metrics-address", ' ', "IP:PORT on which to serve /metrics"),
    boolean("traefik-labels", ' ', "Also serve containers with traefik.enable=true"),
];

static FORMAT: [Flag; 2] = format_flags();

/// All of them.
pub(crate) const COMMANDS: &[&Command] = &[
    &AUTHORITY,
    &certificates::DNS,
    &logs::LOGS,
    &LIST,
    &maintenance::MAINTENANCE,
    &certificates::RENEW,
    &SET,
];

static AUTHORITY: Command = Command {
    names: &["proxy ca"],
    summary: "Print the certificate of the private CA",
    examples: &[("proxy ca >isopod-ca.crt", "Save it, for a browser to trust")],
    run: |session, _| Box::pin(print_authority(session)),
    ..Command::DEFAULT
};

static LIST: Command = Command {
    names: &["proxy ls", "proxy list"],
    summary: "List the routes, their certificates and their problems",
    examples: &[("proxy ls", "Show which container serves which URL")],
    flags: &[&FORMAT],
    run: |session, flags| Box::pin(list(session, flags)),
    ..Command::DEFAULT
};

static SET: Command = Command {
    names: &["proxy set"],
    summary: "Change the proxy's settings, and print them",
    details: "The engine runs the proxy while a service has a domain under x-isopod, and remembers \
              these settings. An empty value resets one. Names such as app.localhost get \
              certificates from a private CA. No other CA is contacted without --acme-server.",
    examples: &[
        ("proxy set --acme-server letsencrypt", "Get certificates for public names"),
        ("proxy set --http-port 8080 --https-port 8443", "Listen on other ports"),
    ],
    flags: &[ACME_FLAGS, SET_FLAGS],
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
        ("Errors", "ERRORS"),
    ],
    table: "{{.URL}}\t{{.Service}}\t{{.Backends}}\t{{.Certificate}}\t{{.Errors}}",
};

/// Reads [`ACME_FLAGS`]. The files are read here, since the engine may be on another machine.
pub fn acme_call(flags: &Parsed) -> Result<ProxyCall> {
    let read = |path: &str| if path.is_empty() { Ok(String::new()) } else { read_text(path) };
    let settings = ProxySettings {
        acme_server: flags.get("acme-server").map(String::from),
        acme_email: flags.get("acme-email").map(String::from),
        acme_challenge: flags.get("acme-challenge").map(String::from),
        acme_ca: flags.get("acme-ca-file").map(read).transpose()?,
        ..ProxySettings::default()
    };
    let external_account = match (flags.get("acme-eab-key-id"), flags.get("acme-eab-key-file")) {
        (Some(id), Some(path)) => {
            Some(ProxyExternalAccount { key_id: id.into(), key: read_text(path)? })
        }
        (None, None) => None,
        _ => bail!("--acme-eab-key-id and --acme-eab-key-file need each other"),
    };
    Ok(ProxyCall { settings, external_account, ..ProxyCall::default() })
}

fn read_text(path: &str) -> Result<String> {
    isopod_base::text::read(path).map_err(|error| open_error("open", path, &error))
}

/// Sends a call to the proxy.
pub async fn call(session: &Session, call: &ProxyCall) -> Result<ProxyReport> {
    let endpoint = &session.client.endpoint;
    match session.client.proxy().call(call).await {
        Err(error) if error.is_not_found() => {
            Err(error).context(format!("the engine at {endpoint} is not isopod, and has no proxy"))
        }
        Err(error)
            if answered(&error, BAD_REQUEST) && error.to_string().contains("unknown field") =>
        {
            bail!("the engine at {endpoint} is too old for this: upgrade isopod on its machine")
        }
        result => Ok(result?),
    }
}

async fn perform(session: &Session, action: ProxyAction) -> Result<ProxyReport> {
    call(session, &ProxyCall { action: Some(action), ..ProxyCall::default() }).await
}

/// Prints the faults of the services that `is_shown` selects, by the start of their names.
pub fn warn(status: &ProxyStatus, is_shown: impl Fn(&str) -> bool) -> Result<()> {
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
pub fn check_serving(status: &ProxyStatus) -> Result<()> {
    match &status.failure {
        Some(failure) => bail!("{}", sanitize(failure)),
        None => Ok(()),
    }
}

async fn set(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let port = |name| flags.int(name).and_then(|port| u16::try_from(port).ok());
    let switch = |name| flags.given(name).then(|| flags.on(name));
    let acme = acme_call(&flags)?;
    let settings = ProxySettings {
        bind_address: flags.get("bind-address").map(String::from),
        http_port: port("http-port"),
        https_port: port("https-port"),
        metrics_address: flags.get("metrics-address").map(String::from),
        access_log: switch("access-log"),
        traefik_labels: switch("traefik-labels"),
        ..acme.settings
    };

    let report = call(&session, &ProxyCall { settings, ..acme }).await?;
    writeln!(stdout(), "{}", serde_json::to_string_pretty(&report.status.settings)?)?;
    for (project, server) in &report.project_authorities {
        let [project, server] = [project, server].map(|text| sanitize(text));
        writeln!(stderr(), "The project {project} keeps its own CA, {server}.")?;
    }

    // On a cluster's node the engine's proxy usually has no route, and the user means the Ingresses.
    let sets_monitoring = flags.given("access-log") || flags.given("metrics-address");
    if sets_monitoring && report.status.routes.is_empty() {
        writeln!(
            stderr(),
            "This engine has no routes yet. For a cluster's sites, set ingress-access-log or \
             ingress-metrics-address in /etc/isopod/server.yaml on each server, and restart it."
        )?;
    }
    check_serving(&report.status)?;
    Ok(0)
}

async fn list(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let listing = Listing::from_flags(&flags, COLUMNS.table)?;
    let ProxyReport { status, mut health, limits, .. } =
        perform(&session, ProxyAction::Health).await?;
    health.resize(status.routes.len(), ProxyHealth::default());
    let routes = || status.routes.iter().zip(&health);

    print_rows(&COLUMNS, &listing, &Vec::from_iter(routes().map(|(route, it)| row(route, it))))?;
    warn(&status, |_| true)?;
    // The problems have the reason why a route is refused.
    let faults = routes().filter(|(route, _)| !route.is_refused).filter_map(|(route, health)| {
        let outage = health.fault.as_ref().map(|why| format!("{} is down: {why}", route.url));
        outage.or_else(|| Some(format!("{}: {}", route.url, health.failing_path.as_ref()?)))
    });
    for warning in faults.chain(limits) {
        writeln!(stderr(), "WARNING: {}", sanitize(&warning))?;
    }
    check_serving(&status)?;
    Ok(0)
}

fn row(route: &ProxyRoute, health: &ProxyHealth) -> Value {
    let backends = match (&route.backends[..], &health.redirect) {
        _ if route.is_refused => "refused".into(),
        (_, Some(location)) => format!("redirect:{location}"),
        _ if health.is_in_maintenance => "maintenance".into(),
        ([], _) => "none".into(),
        (backends, _) => Vec::from_iter(backends.iter().map(ToString::to_string)).join(","),
    };
    let certificate = route.certificate.as_ref().map_or("-".into(), |it| match &it.not_after {
        Some(time) => format!("{} until {time}", it.issuer),
        None => "none".into(),
    });
    let errors = match health.requests {
        0 => "-".into(),
        requests => {
            format!("{}% of {requests}", health.errors.saturating_mul(100).div_ceil(requests))
        }
    };

    text_row([
        ("Backends", backends),
        ("Certificate", certificate),
        ("Errors", errors),
        ("Service", route.service.clone()),
        ("URL", route.url.clone()),
    ])
}

fn text_row<const N: usize>(fields: [(&str, String); N]) -> Value {
    Value::Map(
        fields.into_iter().map(|(name, text)| (name.to_owned(), Value::Text(text))).collect(),
    )
}

async fn print_authority(session: Rc<Session>) -> Result<i32> {
    let status = call(&session, &ProxyCall::default()).await?.status;
    let certificate = status.private_ca.unwrap_or_default();
    ensure!(
        !certificate.is_empty(),
        "there is no private CA yet; it is created for the first local name, such as app.localhost"
    );
    write!(stdout(), "{certificate}").context("write to standard output")?;
    Ok(0)
}

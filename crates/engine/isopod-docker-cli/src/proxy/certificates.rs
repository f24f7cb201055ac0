//! `isopod proxy renew` and `isopod proxy dns`.

use std::io::Write;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::proxy::{ProxyAction, ProxyCall};
use isopod_command::output::sanitize;

use super::{FORMAT, call, check_serving, perform, read_text, text_row};
use crate::args::{Flag, Parsed, boolean};
use crate::commands::{Command, Operands};
use crate::output::{Columns, Listing, print_rows, stderr, stdout};
use crate::session::Session;

/// It covers an order whose DNS record is slow to appear.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

static RENEW_FLAGS: &[Flag] =
    &[boolean("force", ' ', "Also replace certificates that are not due")];

pub(super) static RENEW: Command = Command {
    names: &["proxy renew"],
    usage: "[OPTIONS] [DOMAIN...]",
    summary: "Order the certificates that are missing or due, at once",
    details: "It ends the wait after a failure, but not one that the CA has asked for, and allows a \
              name five failed orders in an hour.",
    examples: &[
        ("proxy renew shop.example.com", "Try again after fixing the name's DNS record"),
        ("proxy renew --force shop.example.com", "Replace a certificate whose key has leaked"),
    ],
    flags: &[RENEW_FLAGS],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(renew(session, flags)),
    ..Command::DEFAULT
};

static DNS_FLAGS: &[Flag] = &[boolean("remove", ' ', "Remove the zone's provider")];

pub(super) static DNS: Command = Command {
    names: &["proxy dns"],
    usage: "[OPTIONS] [ZONE [FILE|-]]",
    summary: "Set or list the DNS providers by which zones get wildcard certificates",
    details: "Names in the zone then use the DNS-01 challenge, and need no open port. FILE has lines \
              of name=value: provider=cloudflare or hetzner with token; route53 with access_key and \
              secret_key; rfc2136 with server, key_name and secret; or command with command. The \
              engine keeps them, and never shows them. In a cluster, each zone is a key of the \
              Secret kube-system/isopod-dns-providers.",
    examples: &[
        ("proxy dns example.com cloudflare.txt", "Set a zone's provider"),
        ("proxy dns", "List the zones"),
    ],
    flags: &[DNS_FLAGS, &FORMAT],
    operands: Operands::AtMost(2),
    run: |session, flags| Box::pin(dns(session, flags)),
    ..Command::DEFAULT
};

const DNS_COLUMNS: Columns = Columns {
    type_name: "Zone",
    titles: &[("Zone", "ZONE"), ("Provider", "PROVIDER")],
    table: "{{.Zone}}\t{{.Provider}}",
};

async fn renew(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let normalize = |name: &String| name.trim_end_matches('.').to_ascii_lowercase();
    let domains = flags.operands.iter().map(normalize).collect();
    let mut report =
        perform(&session, ProxyAction::Renew { domains, force: flags.on("force") }).await?;
    let mut hosts = report.ordering.clone();
    hosts.retain(|host| {
        flags.operands.is_empty() || flags.operands.iter().any(|it| normalize(it) == *host)
    });

    let began = Instant::now();
    while hosts.iter().any(|host| report.ordering.contains(host)) {
        check_serving(&report.status)?;
        ensure!(began.elapsed() < RENEWAL_TIMEOUT, "the orders go on; see `isopod proxy ls`");
        tokio::time::sleep(POLL_INTERVAL).await;
        report = call(&session, &ProxyCall::default()).await?;
    }

    let mut code = 0;
    for host in &hosts {
        let route = report.status.routes.iter().find(|route| route.host == *host);
        let certificate = route.and_then(|route| route.certificate.clone()).unwrap_or_default();
        match (certificate.failure, certificate.not_after) {
            (None, Some(time)) => {
                writeln!(stdout(), "{host}: {} until {time}", sanitize(&certificate.issuer))?;
            }
            (failure, _) => {
                let reason = failure.unwrap_or_else(|| "its route is gone".into());
                writeln!(stderr(), "{host}: no new certificate: {}", sanitize(&reason))?;
                code = 1;
            }
        }
    }
    if hosts.is_empty() {
        writeln!(stderr(), "No domain gets an automatic certificate.")?;
    }
    Ok(code)
}

async fn dns(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let listing = Listing::from_flags(&flags, DNS_COLUMNS.table)?;
    let change = |zone: &String, settings| {
        Some(ProxyAction::SetDnsProvider { zone: zone.clone(), settings })
    };
    let action = match (&flags.operands[..], flags.on("remove")) {
        ([], false) => None,
        ([zone], true) => change(zone, None),
        ([zone, path], false) if path == "-" => {
            let text = std::io::read_to_string(std::io::stdin()).context("read standard input")?;
            change(zone, Some(text))
        }
        ([zone, path], false) => change(zone, Some(read_text(path)?)),
        _ => bail!("give a zone and a file, or a zone and --remove"),
    };

    let report = call(&session, &ProxyCall { action, ..ProxyCall::default() }).await?;
    let row = |(zone, kind)| text_row([("Provider", kind), ("Zone", zone)]);
    print_rows(&DNS_COLUMNS, &listing, &Vec::from_iter(report.dns_providers.into_iter().map(row)))?;
    Ok(0)
}

//! `isopod cluster proxy renew`, `certificate` and `ca`.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_command::output::{sanitize, stderr, stdout};
use isopod_command::{Operands, Parsed, boolean};
use isopod_kube_addons::orders::{self, Orders, Renewal, automatic_hosts};
use isopod_kube_client::{Client, Key, Query};
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Bytes, Meta};
use isopod_proxy::Certificate;

use super::{HOST_FLAGS, connect, warn};
use crate::Action;
use crate::operations::{CONNECTION_FLAGS, block_on, say};

/// It covers an order whose DNS record is slow to appear.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) static RENEW: Action = Action {
    names: &["proxy renew"],
    usage: "[OPTIONS] [DOMAIN...]",
    summary: "Order the certificates that are missing or due, at once",
    details: "It ends the wait after a failure, but not one that the CA has asked for, and allows a \
        name five failed orders in an hour.",
    examples: &[
        ("proxy renew shop.example.com", "Try again after fixing the name's DNS record"),
        ("proxy renew --force shop.example.com", "Replace a certificate whose key has leaked"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        HOST_FLAGS,
        &[boolean("force", ' ', "Also replace certificates that are not due")],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| block_on(renew(&flags)),
    ..Action::DEFAULT
};

pub(crate) static CERTIFICATE: Action = Action {
    names: &["proxy certificate"],
    usage: "[OPTIONS] DOMAIN CHAIN-FILE [KEY-FILE]",
    summary: "Replace your own certificate of a domain",
    details: "It updates the Secret that the domain's Ingress names, and every node uses it at once. \
        The first file may hold the key too.",
    examples: &[(
        "proxy certificate shop.example.com fullchain.pem privkey.pem",
        "After a renewal",
    )],
    flags: &[CONNECTION_FLAGS, HOST_FLAGS],
    operands: Operands::Between(2, 3),
    run: |(), flags| block_on(replace_own(&flags)),
    ..Action::DEFAULT
};

pub(crate) static AUTHORITY: Action = Action {
    names: &["proxy ca"],
    summary: "Print the certificate of the private CA",
    examples: &[("proxy ca >isopod-ca.crt", "Save it, for a browser to trust")],
    flags: &[CONNECTION_FLAGS, HOST_FLAGS],
    run: |(), flags| block_on(print_authority(&flags)),
    ..Action::DEFAULT
};

async fn renew(flags: &Parsed) -> Result<()> {
    let client = &connect(flags).await?;
    let ingresses: Vec<Ingress> = objects::list(client, &Query::default()).await?;
    let mut hosts = BTreeSet::from_iter(ingresses.iter().flat_map(automatic_hosts));

    let named = BTreeSet::from_iter(flags.operands.iter().map(|name| normalize(name)));
    for domain in &named {
        ensure!(hosts.contains(domain), "{domain} gets no automatic certificate here");
    }
    hosts.retain(|host| named.is_empty() || named.contains(host));
    if hosts.is_empty() {
        return Ok(writeln!(stderr(), "No domain gets an automatic certificate.")?);
    }

    ensure!(
        Orders::read(client).await?.is_some(),
        "no server has begun to order certificates, or their version is too old for this command"
    );
    let renewal = Renewal::new(hosts.clone(), flags.on("force"));
    for ingress in &ingresses {
        renewal.request(client, ingress).await?;
    }
    let orders = await_answer(client, &renewal, &hosts).await?;

    let mut failures = 0;
    for host in &hosts {
        let issued = orders::certificate(client, host).await?;
        match (orders.failure(host), issued.and_then(|it| it.certificate.check().ok())) {
            (None, Some(it)) => {
                say(&format!("{host}: {} until {}", it.issuer, it.not_after.rfc3339()))?
            }
            (failure, _) => {
                let reason = sanitize(failure.unwrap_or("its Ingress is gone"));
                writeln!(stderr(), "{host}: no new certificate: {reason}")?;
                failures += 1;
            }
        }
    }
    if failures == 0 { Ok(()) } else { Err(crate::Exit(1).into()) }
}

async fn await_answer(
    client: &Client,
    renewal: &Renewal,
    hosts: &BTreeSet<String>,
) -> Result<Orders> {
    let began = Instant::now();
    loop {
        let orders = Orders::read(client).await?.unwrap_or_default();
        if !hosts.iter().any(|host| renewal.is_pending(&orders, host)) {
            return Ok(orders);
        }
        ensure!(began.elapsed() < RENEWAL_TIMEOUT, "the orders go on; see `isopod explain`");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn replace_own(flags: &Parsed) -> Result<()> {
    let domain = normalize(&flags.operands[0]);
    let chain_file = &flags.operands[1];
    let read = |path: &String| {
        isopod_base::text::read(path).with_context(|| format!("cannot read {path}"))
    };
    let chain = read(chain_file)?;
    let key = read(flags.operands.get(2).unwrap_or(chain_file))?;

    let client = &connect(flags).await?;
    let ingresses: Vec<Ingress> = objects::list(client, &Query::default()).await?;
    let mut uses = Vec::new();
    for ingress in &ingresses {
        let entries = ingress.spec.tls.iter().filter(|entry| !entry.secret_name.is_empty());
        uses.extend(entries.map(|it| (Key::new(ingress.namespace(), &it.secret_name), &it.hosts)));
    }
    let of_domain = uses.iter().filter(|(_, hosts)| hosts.contains(&domain));
    let secrets = BTreeSet::from_iter(of_domain.map(|(secret, _)| secret));
    ensure!(
        !secrets.is_empty(),
        "no Ingress names a Secret for {domain}: give its service x-isopod.certificate, and run `up`"
    );
    // Anybody may name any host in an Ingress of her own, and must not get the key that way.
    ensure!(
        secrets.iter().all(|it| Some(&it.namespace) == secrets.first().map(|it| &it.namespace)),
        "Ingresses of several namespaces name {domain}: update the right Secret with kubectl"
    );

    // A Secret may serve further hosts, which would lose their certificate.
    let served = uses.iter().filter(|(secret, _)| secrets.contains(secret));
    let hosts = served.flat_map(|(_, hosts)| hosts.iter().cloned()).collect();
    let certificate = Certificate::new(hosts, chain, key);
    certificate.check_hosts().with_context(|| format!("cannot use {chain_file}"))?;
    if let Some(warning) = certificate.expiry_warning(Timestamp::now().seconds()) {
        warn(&format!("{chain_file} {warning}"))?;
    }

    for key in secrets {
        let secret: Secret = objects::get(client, key).await?;
        let replace = |secret: &mut Secret| {
            secret.data.insert("tls.crt", Bytes(certificate.chain.clone().into()));
            secret.data.insert("tls.key", Bytes(certificate.key.clone().into()));
        };
        objects::patch(client, &secret, replace).await?;
        say(&format!("Updated the Secret {key}."))?;
    }
    Ok(())
}

async fn print_authority(flags: &Parsed) -> Result<()> {
    let certificate = orders::private_ca(&connect(flags).await?).await?.context(
        "there is no private CA yet; it is created for the first local name, such as app.localhost",
    )?;
    Ok(write!(stdout(), "{certificate}")?)
}

fn normalize(domain: &str) -> String {
    domain.trim_end_matches('.').to_ascii_lowercase()
}

//! The issuer as it runs: the source of each name's certificate, and names beside a slow one.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_proxy::Certificate;
use isopod_proxy::issuer::{self, AcmeOptions, Demand, Hosts, Outcome, Retry, reconcile_hosts};
use isopod_proxy::settings::RouteOptions;
use tokio::sync::watch;

use crate::acme::store_with_port_80;
use crate::backends::HANG;
use crate::issuer::{DAY_S, Memory, Pebble, verifies, with_pebble};

/// The user's side of a running issuer.
struct User {
    demands: watch::Sender<Option<Demand>>,
    outcomes: watch::Receiver<BTreeMap<String, Outcome>>,
}

impl User {
    fn demand(&self, change: impl FnOnce(&mut Demand)) {
        self.demands.send_modify(|demand| change(demand.get_or_insert_default()));
    }

    /// Waits until a host's last turn meets a condition.
    async fn until(&mut self, host: &str, condition: impl Fn(&Outcome) -> bool) {
        let is_met = |all: &BTreeMap<String, Outcome>| all.get(host).is_some_and(&condition);
        let has_ended = tokio::time::timeout(HANG, self.outcomes.wait_for(is_met)).await.is_ok();
        assert!(has_ended, "{host}: {:?}", *self.outcomes.borrow());
    }
}

/// Runs the issuer for as long as a user's steps take.
async fn with_issuer(store: &mut Memory, steps: impl AsyncFnOnce(User)) {
    let (demands, receiver) = watch::channel(None);
    let (sender, outcomes) = watch::channel(BTreeMap::new());
    let report = |host: &str, outcome: &Outcome| {
        sender.send_modify(|all| drop(all.insert(host.to_owned(), outcome.clone())));
    };
    let clock = || Timestamp::now().seconds();
    tokio::join!(issuer::run(store, receiver, &clock, &report), steps(User { demands, outcomes }));
}

/// Returns the settings of a DNS provider that runs a script.
fn provider(pebble: &Pebble, name: &str, script: &str, more: &str) -> String {
    let path = pebble.directory.join(name);
    std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).unwrap();
    format!("provider=command\ncommand={}\nnameservers=127.0.0.1:8053\n{more}", path.display())
}

fn working_provider(pebble: &Pebble) -> String {
    let script = r#"case $1 in present) verb=set ;; *) verb=clear ;; esac
        exec curl -fs --noproxy '*' -d "{\"host\": \"$2\", \"value\": \"$3\"}" "127.0.0.1:8055/$verb-txt""#;
    provider(pebble, "working", script, "")
}

/// Returns the ACME options of a host whose route sets the option `key` on top of `usual`.
fn with_key(usual: &AcmeOptions, key: &str, value: &str) -> Option<AcmeOptions> {
    let mut options = RouteOptions::default();
    options.set(key, value).unwrap();
    options.certificate.resolve(Some(usual))
}

#[test]
fn a_name_that_waits_for_its_record_delays_no_other() {
    let name = "a_name_that_waits_for_its_record_delays_no_other";
    with_pebble(name, "", true, async |pebble: Pebble| {
        let mut store = store_with_port_80();
        let stuck = provider(&pebble, "stuck", r#"touch "$0.called""#, "propagation_timeout=1h");
        store.dns_providers.insert("example.org".into(), stuck);
        store.dns_providers.insert("example.net".into(), provider(&pebble, "broken", "exit 1", ""));
        let usual = Some(pebble.options.clone());

        let steps = async |mut user: User| {
            user.demand(|it| drop(it.hosts.insert("*.example.org".into(), usual.clone())));
            while !pebble.directory.join("stuck.called").exists() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }

            // The DNS provider of example.net fails, so that host falls back to HTTP-01.
            for host in ["shop.example.com", "shop.example.net", "shop.test"] {
                user.demand(|it| drop(it.hosts.insert(host.into(), usual.clone())));
                user.until(host, |it| it.failure.is_none()).await;
            }

            let retry = Retry::new("1".into(), true);
            user.demand(|it| drop(it.retries.insert("shop.test".into(), retry.clone())));
            user.until("shop.test", |it| it.is_issued && it.retry.as_ref() == Some(&retry)).await;

            // Without a CA, the order ends.
            user.demand(|it| drop(it.hosts.insert("*.example.org".into(), None)));
            user.until("*.example.org", |it| it.failure.is_some()).await;
        };
        with_issuer(&mut store, steps).await;

        let hosts = Vec::from_iter(store.certificates.keys());
        assert_eq!(hosts, ["shop.example.com", "shop.example.net", "shop.test"]);
    });
}

#[test]
fn a_routes_choice_comes_before_a_wildcard_and_that_before_an_order() {
    let name = "a_routes_choice_comes_before_a_wildcard_and_that_before_an_order";
    with_pebble(name, "", true, async |pebble: Pebble| {
        let mut store = store_with_port_80();
        store.dns_providers.insert("example.com".into(), working_provider(&pebble));
        let usual = &pebble.options;
        let mut hosts = Hosts::from([
            ("*.example.com".into(), Some(usual.clone())),
            ("a.example.com".into(), Some(usual.clone())),
            ("own.example.com".into(), with_key(usual, "acme_challenge", "http-01")),
            ("wiki.internal".into(), with_key(usual, "acme_server", &usual.directory)),
        ]);
        let now_s = Timestamp::now().seconds();
        let pass = async |store: &mut Memory, hosts: &Hosts, day: i64| {
            let report = reconcile_hosts(store, hosts, &move || now_s + day * DAY_S).await.unwrap();
            assert!(report.failures.is_empty(), "{report:?}");
            report.issued
        };
        let shares = |store: &Memory, host: &str| {
            let chain = |host: &str| &store.certificates[host].certificate.chain;
            chain(host) == chain("*.example.com")
        };

        assert_eq!(pass(&mut store, &hosts, 0).await.len(), 4);
        assert!(shares(&store, "a.example.com") && !shares(&store, "own.example.com"));
        assert_eq!(store.certificates["wiki.internal"].issuer, usual.directory);

        // A name follows its wildcard's renewal.
        let steps = async |mut user: User| {
            user.demand(|it| it.hosts.clone_from(&hosts));
            user.until("a.example.com", |it| !it.is_issued).await;
            user.demand(|it| {
                drop(it.retries.insert("*.example.com".into(), Retry::new("1".into(), true)))
            });
            user.until("a.example.com", |it| it.is_issued).await;
        };
        with_issuer(&mut store, steps).await;
        assert!(shares(&store, "a.example.com"));

        // Once the wildcard is removed, the name keeps its certificate until renewal is due.
        hosts.retain(|host, _| host == "a.example.com");
        assert!(pass(&mut store, &hosts, 1).await.is_empty());
        assert_eq!(pass(&mut store, &hosts, 61).await, ["a.example.com"]);
        assert!(!shares(&store, "a.example.com"));
    });
}

#[tokio::test]
async fn the_users_own_wildcard_serves_the_names_that_have_no_certificate() {
    let mut store = Memory::default();
    store.pass("old.shop.test", None, Timestamp::now().seconds()).await;
    let made = rcgen::generate_simple_self_signed(["*.shop.test".to_owned()]).unwrap();
    let wildcard = Certificate::new(
        vec!["*.shop.test".into()],
        made.cert.pem(),
        made.signing_key.serialize_pem(),
    );

    let steps = async |mut user: User| {
        user.demand(|it| {
            it.hosts.extend(["old.shop.test", "new.shop.test"].map(|host| (host.to_owned(), None)));
            it.supplied_wildcards.insert("*.shop.test".into(), wildcard);
        });
        user.until("new.shop.test", |it| it.is_issued).await;
        user.until("old.shop.test", |it| !it.is_issued).await;
    };
    with_issuer(&mut store, steps).await;

    assert!(verifies(&store.proxy, &made.cert.pem(), "new.shop.test").await);
    assert_eq!(store.certificates["old.shop.test"].issuer, "private");
}

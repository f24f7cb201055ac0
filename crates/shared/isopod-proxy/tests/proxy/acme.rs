//! DNS-01, external accounts, renewal information and failing names, with pebble as the CA.

use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use isopod_base::times::Timestamp;
use isopod_http::listener::Listener;
use isopod_http::server::{Http, serve_forever};
use isopod_http::{Client, Options, Request};
use isopod_proxy::issuer::{AcmeOptions, ExternalAccount, Hosts, reconcile_hosts, retry};
use isopod_proxy::{Config, Proxy};

use crate::issuer::{DAY_S, Memory, PEM_END, Pebble, verifies, with_pebble};

pub(crate) fn store_with_port_80() -> Memory {
    let store = Memory::default();
    let listener = Listener::bind(([127, 0, 0, 1], 80).into(), None).unwrap();
    tokio::spawn(Arc::clone(&store.proxy).serve(listener));
    store
}

/// Issues and renews certificates for a wildcard and its parent domain by DNS-01, with the given
/// settings of a DNS provider. No port is open, so no other challenge can succeed.
async fn issue_and_renew_by_dns(pebble: &Pebble, provider: &str) {
    let now_s = Timestamp::now().seconds();
    let mut store = Memory::default();
    store
        .dns_providers
        .insert("example.com".into(), format!("{provider}\nnameservers=127.0.0.1:8053"));

    for day in [0, 61] {
        let report = store
            .pass("*.example.com example.com", Some(&pebble.options), now_s + day * DAY_S)
            .await;
        assert_eq!(report.issued, ["*.example.com", "example.com"], "{report:?}");
    }
    let (_, issuer) =
        store.certificates["*.example.com"].certificate.chain.split_once(PEM_END).unwrap();
    assert!(verifies(&store.proxy, issuer, "any.example.com").await);
}

#[test]
fn a_wildcard_is_issued_through_a_command() {
    with_pebble("a_wildcard_is_issued_through_a_command", "", true, async |pebble: Pebble| {
        let script = pebble.directory.join("dns");
        let text = r#"#!/bin/sh
            echo "$1 $2" >>"$0.log"
            case $1 in present) verb=set ;; *) verb=clear ;; esac
            exec curl -fs --noproxy '*' -d "{\"host\": \"$2\", \"value\": \"$3\"}" "127.0.0.1:8055/$verb-txt""#;
        std::fs::write(&script, text).unwrap();
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o700)).unwrap();

        issue_and_renew_by_dns(&pebble, &format!("provider=command\ncommand={}", script.display()))
            .await;
        let calls = "present _acme-challenge.example.com.\ncleanup _acme-challenge.example.com.\n";
        let log = std::fs::read_to_string(script.with_extension("log")).unwrap();
        // Whatever its setting, pebble reuses one authorization in a hundred, and a renewal then
        // needs no challenge.
        assert!((2..=4).any(|challenges| log == calls.repeat(challenges)), "{log}");
    });
}

#[test]
fn an_account_is_bound_to_an_external_one() {
    let key = "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0LXNlY3JldA";
    let settings = format!(
        r#""externalAccountBindingRequired": true, "externalAccountMACKeys": {{"me": "{key}"}},"#
    );
    with_pebble(
        "an_account_is_bound_to_an_external_one",
        &settings,
        true,
        async |mut pebble: Pebble| {
            let now_s = Timestamp::now().seconds();
            let mut store = store_with_port_80();
            let report = store.pass("a.example.com", Some(&pebble.options), now_s).await;
            assert!(
                report.failures["a.example.com"].contains("externalAccountRequired"),
                "{report:?}"
            );

            pebble.options.external_account = Some(ExternalAccount::new("me", key).unwrap());
            retry(&mut store, "a.example.com", false, now_s).await.unwrap();
            let report = store.pass("a.example.com", Some(&pebble.options), now_s).await;
            assert_eq!(report.issued, ["a.example.com"], "{report:?}");
        },
    );
}

#[test]
fn a_fallback_ca_steps_in_and_an_address_gets_a_certificate() {
    let name = "a_fallback_ca_steps_in_and_an_address_gets_a_certificate";
    with_pebble(name, "", true, async |pebble: Pebble| {
        let now_s = Timestamp::now().seconds();
        let mut store = store_with_port_80();
        let (mut options, _) = start_relay(&pebble);
        options.fallback = Some(Box::new(AcmeOptions::new("https://127.0.0.1:14001/down")));

        // The relay fails for this name.
        let host = "a500.example.com";
        let report = store.pass(host, Some(&options), now_s).await;
        let (first, second) = report.failures[host].split_once("At the fallback CA").unwrap();
        assert!(first.contains("500") && second.contains("14001"), "{report:?}");

        options.fallback = Some(Box::new(pebble.options.clone()));
        let report = store.pass(host, Some(&options), now_s).await;
        assert!(report.issued == [host] && report.failures.is_empty(), "{report:?}");
        assert_eq!(store.certificates[host].issuer, pebble.options.directory);
        assert!(store.pass(host, Some(&options), now_s + DAY_S).await.issued.is_empty());

        let report = store.pass("127.0.0.1", Some(&pebble.options), now_s).await;
        assert_eq!(report.issued, ["127.0.0.1"], "{report:?}");
        let (_, issuer) =
            store.certificates["127.0.0.1"].certificate.chain.split_once(PEM_END).unwrap();
        assert!(verifies(&store.proxy, issuer, "127.0.0.1").await);
    });
}

#[test]
fn the_ca_can_ask_for_an_early_renewal_and_fail_for_one_name() {
    let name = "the_ca_can_ask_for_an_early_renewal_and_fail_for_one_name";
    with_pebble(name, "", true, async |pebble: Pebble| {
        let (options, orders) = start_relay(&pebble);
        let now_s = Timestamp::now().seconds();
        let mut store = store_with_port_80();
        let hosts = "a500.example.com b.example.com";

        let report = store.pass(hosts, Some(&options), now_s).await;
        assert!(report.failures["a500.example.com"].contains("500"), "{report:?}");
        assert_eq!(report.issued, ["b.example.com"]);

        // The relay's renewal window has always passed. That renews the first certificate, but
        // must not renew its replacement right away.
        assert_eq!(store.pass("b.example.com", Some(&options), now_s + 1).await.issued.len(), 1);
        assert!(orders.lock().unwrap().iter().any(|order| order.contains("\"replaces\":\"")));
        assert!(store.pass("b.example.com", Some(&options), now_s + 3600).await.issued.is_empty());

        // Adding a host with another CA leaves the first host's certificate and account alone.
        let hosts = [("b.example.com", options), ("c.example.com", pebble.options.clone())];
        let hosts = Hosts::from(hosts.map(|(host, options)| (host.to_owned(), Some(options))));
        let clock = move || now_s + 3600;
        assert_eq!(
            reconcile_hosts(&mut store, &hosts, &clock).await.unwrap().issued,
            ["c.example.com"]
        );

        retry(&mut store, "c.example.com", true, clock()).await.unwrap();
        assert_eq!(
            reconcile_hosts(&mut store, &hosts, &clock).await.unwrap().issued,
            ["c.example.com"]
        );
        assert!(reconcile_hosts(&mut store, &hosts, &clock).await.unwrap().issued.is_empty());
    });
}

/// Serves pebble on another port, with renewal information whose window has passed, and with 500 for
/// orders of `a500`. Returns its settings, and the orders that it has seen.
fn start_relay(pebble: &Pebble) -> (AcmeOptions, Arc<Mutex<Vec<String>>>) {
    let mut config = Config::default();
    config.certificates.push(pebble.identity.clone());
    let terminator = Proxy::new();
    terminator.configure(config);
    let listener = Listener::bind(([127, 0, 0, 1], 14443).into(), Some(terminator.tls())).unwrap();

    let orders = Arc::<Mutex<Vec<String>>>::default();
    let seen = Arc::clone(&orders);
    tokio::spawn(serve_forever(listener, 64, move |incoming: isopod_http::listener::Incoming| {
        let seen = Arc::clone(&seen);
        async move {
            let Ok(stream) = incoming.establish().await else { return };
            Http::new()
                .serve_with_http2(stream, move |request| relay(request, Arc::clone(&seen)))
                .await;
        }
    }));

    let mut options = pebble.options.clone();
    options.directory = "https://127.0.0.1:14443/dir".into();
    (options, orders)
}

pub(crate) async fn relay(
    request: http::Request<Incoming>,
    orders: Arc<Mutex<Vec<String>>>,
) -> http::Response<Full<Bytes>> {
    use base64::Engine;

    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let path = head.uri.path();
    if path.starts_with("/renewal/") {
        let window = r#"{"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}"#;
        return http::Response::new(window.into());
    }
    if path == "/order-plz" {
        let signed: serde_json::Value = serde_json::from_slice(&body).unwrap();
        let order = base64::engine::general_purpose::URL_SAFE_NO_PAD
            .decode(signed["payload"].as_str().unwrap());
        let order = String::from_utf8(order.unwrap()).unwrap();
        if order.contains("a500") {
            return http::Response::builder().status(500).body(Full::default()).unwrap();
        }
        orders.lock().unwrap().push(order);
    }

    // pebble builds its URLs from the Host header, so they point to the relay.
    let mut onward = Request::new(head.method, &format!("https://127.0.0.1:14000{path}")).unwrap();
    onward.headers = head.headers;
    onward.headers.insert("host", "127.0.0.1:14443".parse().unwrap());
    let onward = if body.is_empty() { onward } else { onward.body(body) };
    let client = Client::new(&Options::default()).unwrap();
    let mut answer = client.send(&onward.insecure(true)).await.unwrap();

    let mut text =
        String::from_utf8(answer.body.read(1 << 20).await.unwrap().unwrap().into()).unwrap();
    if path == "/dir" {
        text = text.replacen('{', r#"{"renewalInfo": "https://127.0.0.1:14443/renewal","#, 1);
    }
    let mut response = http::Response::new(text.into());
    *response.status_mut() = answer.status;
    *response.headers_mut() = answer.headers;
    response.headers_mut().remove("content-length");
    response.headers_mut().remove("transfer-encoding");
    response
}

mod peers {
    use std::process::{Command, Stdio};

    use isopod_testkit::{ProcessGuard, eventually, peer, skip};

    use super::*;

    /// moto has no name server, so this copies the zone's values to pebble's.
    const MIRROR: &str = r#"touch seen; while sleep 0.2; do
        for value in $(curl -s --noproxy '*' -H "$2" "$1" | grep -oE '[A-Za-z0-9_-]{43}' | grep -vxFf seen); do
            echo "$value" >>seen
            curl -s --noproxy '*' -d "{\"host\": \"_acme-challenge.example.com.\", \"value\": \"$value\"}" 127.0.0.1:8055/set-txt
        done; done"#;

    #[test]
    fn a_wildcard_is_issued_through_moto() {
        let name = "a_wildcard_is_issued_through_moto";
        let Some(moto) = peer("moto_server") else { return skip(name, "needs moto_server") };
        with_pebble(name, "", true, async move |pebble: Pebble| {
            let _moto = ProcessGuard::spawn(Command::new(moto).stderr(Stdio::null())).unwrap();
            eventually("moto", || std::net::TcpStream::connect("127.0.0.1:5000").is_ok());

            let signature = "Authorization: AWS4-HMAC-SHA256 Credential=a/20250101/us-east-1/route53/aws4_request, \
                             SignedHeaders=host, Signature=0";
            let curl = |arguments: &[&str]| {
                let mut command = Command::new("curl");
                command.args([
                    "-fsS",
                    "--noproxy",
                    "*",
                    "-HContent-Type: text/xml",
                    "-H",
                    signature,
                ]);
                String::from_utf8(command.args(arguments).output().unwrap().stdout).unwrap()
            };
            let zones = "http://127.0.0.1:5000/2013-04-01/hostedzone";
            let request = "<CreateHostedZoneRequest xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\">\
                <Name>example.com</Name><CallerReference>1</CallerReference></CreateHostedZoneRequest>";
            let created = curl(&["-d", request, zones]);
            let (id, _) = created.split_once("/hostedzone/").unwrap().1.split_once('<').unwrap();
            let records = format!("{zones}/{id}/rrset");

            let mut mirror = Command::new("sh");
            mirror.args(["-c", MIRROR, "sh", &records, signature]).current_dir(&pebble.directory);
            let _mirror = ProcessGuard::spawn(&mut mirror).unwrap();

            let provider =
                "provider=route53\naccess_key=a\nsecret_key=b\nendpoint=http://127.0.0.1:5000";
            issue_and_renew_by_dns(&pebble, provider).await;
            let left = curl(&[&records]);
            assert!(left.contains("example.com") && !left.contains("_acme-challenge"), "{left}");
        });
    }

    #[test]
    fn a_wildcard_is_issued_through_knot() {
        let name = "a_wildcard_is_issued_through_knot";
        let Some(knot) = peer("knotd") else { return skip(name, "needs Debian's knot") };
        with_pebble(name, "", false, async move |pebble: Pebble| {
            let top = pebble.directory.display();
            let secret = "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0LXNlY3JldA==";
            let config = format!(
                "server:\n  listen: 127.0.0.1@8053\n  rundir: {top}\ndatabase:\n  storage: {top}\n\
                 key:\n  - id: acme\n    algorithm: hmac-sha512\n    secret: {secret}\n\
                 acl:\n  - id: update\n    key: acme\n    action: update\n\
                 zone:\n  - domain: example.com\n    file: {top}/zone\n    acl: update\n"
            );
            std::fs::write(pebble.directory.join("knot.conf"), config).unwrap();
            let zone = "@ 60 SOA ns me 1 60 60 60 60\n@ 60 NS ns\nns 60 A 127.0.0.1\n";
            std::fs::write(pebble.directory.join("zone"), zone).unwrap();
            let _knot =
                ProcessGuard::spawn(Command::new(knot).arg("-c").arg(format!("{top}/knot.conf")))
                    .unwrap();

            let server = ([127, 0, 0, 1], 8053).into();
            let look_up = |name, kind| {
                let query = isopod_dns::Query::new(name, kind).unwrap();
                let answer = isopod_dns::ask(server, &query, std::time::Duration::from_secs(5));
                answer.and_then(|answer| isopod_dns::Records::read(&answer))
            };
            eventually("knot", || look_up("example.com", isopod_dns::kinds::SOA).is_ok());

            let provider =
                "provider=rfc2136\nserver=127.0.0.1:8053\nkey_name=acme.\nalgorithm=hmac-sha512";
            issue_and_renew_by_dns(&pebble, &format!("{provider}\nsecret={secret}")).await;
            let left = look_up("_acme-challenge.example.com", isopod_dns::kinds::TXT);
            assert_eq!(left, Err(isopod_dns::Failure::NoSuchHost));

            let mut store = Memory::default();
            store
                .dns_providers
                .insert("example.com".into(), format!("{provider}\nsecret=d3Jvbmc="));
            let report = store
                .pass("*.example.com", Some(&pebble.options), Timestamp::now().seconds())
                .await;
            assert!(report.failures["*.example.com"].contains("NOTAUTH"), "{report:?}");
        });
    }
}

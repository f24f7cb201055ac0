//! Certificates from the private CA, from pebble, and from a CA that fails.

use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use isopod_base::times::Timestamp;
use isopod_http::listener::{Established, Listener};
use isopod_proxy::issuer::{AcmeOptions, Hosts, Issued, Report, State, Store, reconcile_hosts};
use isopod_proxy::{Cause, Certificate, Challenge, Config, Proxy};
use isopod_testkit::{NetworkSandbox, ProcessGuard, eventually, is_root, peer, skip, temp_dir};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(crate) const DAY_S: i64 = 24 * 3600;
pub(crate) const PEM_END: &str = "-----END CERTIFICATE-----";

/// A store that keeps bytes, as across a restart, and feeds a proxy.
#[derive(Default)]
pub(crate) struct Memory {
    state: Option<Vec<u8>>,
    pub(crate) certificates: BTreeMap<String, Issued>,
    unreadable_host: Option<&'static str>,
    challenge: Option<Challenge>,
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) dns_providers: BTreeMap<String, String>,
}

impl Store for Memory {
    async fn state(&mut self) -> Result<State, Cause> {
        self.state.as_deref().map_or(Ok(State::default()), State::from_json)
    }

    async fn save_state(&mut self, state: &State) -> Result<(), Cause> {
        self.state = Some(state.to_json());
        Ok(())
    }

    async fn certificate(&mut self, host: &str) -> Result<Option<Issued>, Cause> {
        if self.unreadable_host == Some(host) {
            return Err("damaged".into());
        }
        Ok(self.certificates.get(host).cloned())
    }

    async fn save_certificate(&mut self, issued: &Issued) -> Result<(), Cause> {
        self.certificates.insert(issued.host().into(), issued.clone());
        self.present(self.challenge.clone()).await
    }

    async fn present(&mut self, challenge: Option<Challenge>) -> Result<(), Cause> {
        let mut config = Config::default();
        config.certificates.extend(self.certificates.values().map(|it| it.certificate.clone()));
        self.challenge = challenge;
        config.challenges.extend(self.challenge.clone());
        self.proxy.configure(config);
        Ok(())
    }

    async fn dns_providers(&mut self) -> Result<BTreeMap<String, String>, Cause> {
        Ok(self.dns_providers.clone())
    }
}

impl Memory {
    /// Runs one pass of the issuer at the time `now_s`, for hosts that are separated by spaces.
    pub(crate) async fn pass(
        &mut self,
        hosts: &str,
        acme: Option<&AcmeOptions>,
        now_s: i64,
    ) -> Report {
        let hosts = Hosts::from_iter(hosts.split(' ').map(|host| (host.into(), acme.cloned())));
        reconcile_hosts(self, &hosts, &move || now_s).await.unwrap()
    }
}

/// Returns whether a client that trusts `authority` accepts the proxy's certificate for a host.
pub(crate) async fn verifies(proxy: &Arc<Proxy>, authority: &str, host: &str) -> bool {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into(), Some(proxy.tls())).unwrap();
    let stream = TcpStream::connect(listener.address()).await.unwrap();
    tokio::spawn(Arc::clone(proxy).serve(listener));

    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.as_bytes()).unwrap()).unwrap();
    let builder = rustls::ClientConfig::builder_with_provider(isopod_tls::provider());
    let config =
        builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config.with_no_client_auth()));
    connector.connect(host.to_owned().try_into().unwrap(), stream).await.is_ok()
}

/// Writes `server.crt` and `server.key` for 127.0.0.1, and returns them.
fn server_identity(directory: &Path) -> Certificate {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let identity =
        Certificate::new(vec![String::new()], made.cert.pem(), made.signing_key.serialize_pem());
    std::fs::write(directory.join("server.crt"), &identity.chain).unwrap();
    std::fs::write(directory.join("server.key"), &identity.key).unwrap();
    identity
}

#[tokio::test]
async fn local_names_get_the_private_ca_and_others_nothing_without_a_setting() {
    let now_s = Timestamp::now().seconds();
    let mut store = Memory::default();
    let hosts = "app.localhost *.shop.test example.com notlocalhost";

    let report = store.pass(hosts, None, now_s).await;
    assert_eq!(report.issued, ["*.shop.test", "app.localhost"]);
    assert!(report.failures["example.com"].contains("--acme-server"));
    assert_eq!(report.failures.len(), 2);

    let authority = store.state().await.unwrap().private_ca().unwrap().to_owned();
    for (host, expected) in [("app.localhost", true), ("a.shop.test", true), ("b.localhost", false)]
    {
        assert_eq!(verifies(&store.proxy, &authority, host).await, expected, "{host}");
    }

    assert!(store.pass(hosts, None, now_s + 59 * DAY_S).await.issued.is_empty());
    assert_eq!(store.pass(hosts, None, now_s + 61 * DAY_S).await.issued.len(), 2);
    assert_eq!(store.state().await.unwrap().private_ca(), Some(&*authority));
}

#[tokio::test]
async fn an_unreadable_certificate_delays_no_other() {
    let mut store = Memory { unreadable_host: Some("a.test"), ..Memory::default() };
    let report = store.pass("a.test b.test", None, Timestamp::now().seconds()).await;
    assert_eq!(report.issued, ["b.test"]);
    assert_eq!(report.failures["a.test"], "damaged");
    assert_eq!(report.pause, Duration::from_secs(60));
}

#[tokio::test]
async fn the_certificates_of_a_lost_private_ca_are_replaced() {
    let now_s = Timestamp::now().seconds();
    let mut store = Memory::default();
    store.pass("a.test b.test", None, now_s).await;

    store.state = None;
    assert_eq!(store.pass("a.test b.test", None, now_s).await.issued, ["a.test", "b.test"]);
    assert!(store.pass("a.test b.test", None, now_s).await.issued.is_empty());

    let authority = store.state().await.unwrap().private_ca().unwrap().to_owned();
    assert!(verifies(&store.proxy, &authority, "b.test").await);
}

#[tokio::test]
async fn a_certificate_serves_all_of_its_names() {
    let names = ["*.shop.test", "shop.test"].map(String::from);
    let made = rcgen::generate_simple_self_signed(names).unwrap();
    let mut config = Config::default();
    let hosts = vec!["one.shop.test".into()];
    config.certificates.push(Certificate::new(
        hosts,
        made.cert.pem(),
        made.signing_key.serialize_pem(),
    ));
    let proxy = Proxy::new();
    proxy.configure(config);

    for host in ["one.shop.test", "two.shop.test", "shop.test"] {
        assert!(verifies(&proxy, &made.cert.pem(), host).await, "{host}");
    }
}

#[tokio::test]
async fn a_ca_that_limits_its_rate_is_left_alone_for_as_long_as_it_asks() {
    let directory = temp_dir("acme").unwrap();
    let mut config = Config::default();
    config.certificates.push(server_identity(directory.path()));
    let terminator = Proxy::new();
    terminator.configure(config);
    let listener = Listener::bind(([127, 0, 0, 1], 0).into(), Some(terminator.tls())).unwrap();
    let mut acme = AcmeOptions::new(format!("https://{}/dir", listener.address()));
    acme.ca_file = Some(directory.path().join("server.crt"));

    let requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&requests);
    tokio::spawn(async move {
        while let Ok(Established::Tls(mut stream)) =
            listener.accept().await.unwrap().establish().await
        {
            stream.read_u8().await.unwrap();
            counter.fetch_add(1, Ordering::Relaxed);
            let response = "HTTP/1.1 429 Slow\r\nRetry-After: 7200\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.read_to_end(&mut Vec::new()).await.ok();
        }
    });

    let now_s = Timestamp::now().seconds();
    let mut store = Memory::default();
    for (elapsed_s, expected) in [(0, 1), (7199, 1), (7200, 2)] {
        let report =
            store.pass("a.example.com b.example.com a.test", Some(&acme), now_s + elapsed_s).await;
        assert!(report.failures["b.example.com"].contains("429"), "{report:?}");
        assert_eq!(requests.load(Ordering::Relaxed), expected, "after {elapsed_s} s");
    }
    assert!(store.certificates.contains_key("a.test"));
}

/// A CA in a network namespace of its own.
pub(crate) struct Pebble {
    pub(crate) process: ProcessGuard,
    pub(crate) options: AcmeOptions,
    /// The certificate of its API.
    pub(crate) identity: Certificate,
    pub(crate) directory: PathBuf,
}

/// Runs a test beside pebble, which resolves names at 127.0.0.1:8053.
///
/// `settings` are extra JSON members for pebble's configuration, each followed by a comma. With
/// `has_dns`, pebble-challtestsrv serves DNS at that address, and accepts records on port 8055.
pub(crate) fn with_pebble(
    name: &str,
    settings: &str,
    has_dns: bool,
    test: impl AsyncFnOnce(Pebble) + Send + 'static,
) {
    if !is_root() || peer("pebble").is_none() {
        return skip(name, "needs root and pebble");
    }
    let network = NetworkSandbox::new().unwrap();
    let directory = temp_dir("acme").unwrap();
    let identity = server_identity(directory.path());
    let settings = format!(
        r#"{{"pebble": {{"listenAddress": "127.0.0.1:14000", "httpPort": 80, "tlsPort": 443, {settings}
        "certificate": "server.crt", "privateKey": "server.key", "certificateValidityPeriod": 7776000}}}}"#
    );
    std::fs::write(directory.path().join("pebble.json"), settings).unwrap();

    let start = |program, arguments: &str| {
        let mut command = network.command(program);
        command.args(arguments.split(' ')).current_dir(directory.path()).stdout(Stdio::null());
        command.envs([
            ("PEBBLE_VA_NOSLEEP", "1"),
            ("PEBBLE_WFE_NONCEREJECT", "0"),
            ("PEBBLE_AUTHZREUSE", "0"),
        ]);
        ProcessGuard::spawn(&mut command).unwrap()
    };
    let arguments = "-http01= -https01= -tlsalpn01= -defaultIPv6= -dns01=127.0.0.1:8053";
    let _dns = has_dns.then(|| start("pebble-challtestsrv", arguments));
    let process = start("pebble", "-config pebble.json -dnsserver 127.0.0.1:8053");

    let mut options = AcmeOptions::new("https://127.0.0.1:14000/dir");
    options.ca_file = Some(directory.path().join("server.crt"));
    let pebble = Pebble { process, options, identity, directory: directory.path().to_owned() };
    let namespace = std::fs::File::open(network.path()).unwrap();
    let inside = move || {
        rustix::thread::move_into_link_name_space(namespace.as_fd(), None).unwrap();
        for port in [8053, 8055, 14000].into_iter().filter(|&port| has_dns || port == 14000) {
            eventually("pebble", || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
        }
        tokio::runtime::Runtime::new().unwrap().block_on(test(pebble));
    };
    std::thread::spawn(inside).join().unwrap();
}

#[test]
fn pebble_issues_and_renews_by_both_challenges() {
    with_pebble("pebble_issues_and_renews_by_both_challenges", "", true, async |pebble: Pebble| {
        order_from(pebble.process, &pebble.options, pebble.identity).await;
    });
}

async fn order_from(pebble: ProcessGuard, acme: &AcmeOptions, identity: Certificate) {
    let acme = Some(acme);
    let now_s = Timestamp::now().seconds();
    let mut store = Memory::default();
    let open = |port, tls| Listener::bind(([127, 0, 0, 1], port).into(), tls).unwrap();

    // With port 80 closed, HTTP-01 fails, and TLS-ALPN-01 follows after the back-off.
    tokio::spawn(Arc::clone(&store.proxy).serve(open(443, Some(store.proxy.tls()))));
    let report = store.pass("a.example.com", acme, now_s).await;
    assert!(report.failures["a.example.com"].contains("http://a.example.com:80/"), "{report:?}");
    assert!(report.pause >= Duration::from_secs(120), "{report:?}");
    assert!(store.pass("a.example.com", acme, now_s + 60).await.issued.is_empty());
    let report = store.pass("a.example.com", acme, now_s + 240).await;
    assert_eq!(report.issued, ["a.example.com"], "{report:?}");

    tokio::spawn(Arc::clone(&store.proxy).serve(open(80, None)));
    let hosts = "a.example.com b.example.com *.example.com";
    let report = store.pass(hosts, acme, now_s + 240).await;
    assert_eq!(report.issued, ["b.example.com"], "{report:?}");
    assert!(report.failures["*.example.com"].contains("DNS-01"));

    let first = store.certificates.clone();
    assert!(store.pass(hosts, acme, now_s + 59 * DAY_S).await.issued.is_empty());
    let report = store.pass("a.example.com", acme, now_s + 61 * DAY_S).await;
    assert_ne!(store.certificates["a.example.com"], first["a.example.com"], "{report:?}");

    drop(pebble);
    let report = store.pass("b.example.com", acme, now_s + 61 * DAY_S).await;
    assert!(report.failures["b.example.com"].contains("cannot use the CA"), "{report:?}");
    assert!(report.pause <= Duration::from_secs(4), "{report:?}");
    assert_eq!(store.certificates["b.example.com"], first["b.example.com"]);
    let (_, issuer) = first["b.example.com"].certificate.chain.split_once(PEM_END).unwrap();
    assert!(verifies(&store.proxy, issuer, "b.example.com").await);

    // pebble has no rate limits, so a stand-in at its address refuses the renewal.
    let orders = limit_orders(identity);
    for (elapsed_s, expected) in [(0, 1), (DAY_S - 1, 1), (DAY_S, 2)] {
        let report = store.pass("b.example.com", acme, now_s + 62 * DAY_S + elapsed_s).await;
        assert!(report.failures["b.example.com"].contains("too many"), "{report:?}");
        assert_eq!(orders.load(Ordering::Relaxed), expected, "after {elapsed_s} s");
        assert!(verifies(&store.proxy, issuer, "b.example.com").await);
    }
}

/// Serves an ACME directory whose orders are rate-limited for a day, and returns their count.
fn limit_orders(identity: Certificate) -> Arc<AtomicUsize> {
    let mut config = Config::default();
    config.certificates.push(identity);
    let terminator = Proxy::new();
    terminator.configure(config);
    let listener = Listener::bind(([127, 0, 0, 1], 14000).into(), Some(terminator.tls())).unwrap();

    let orders = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&orders);
    let answer = move |request: http::Request<Incoming>| {
        let response = http::Response::builder().header("replay-nonce", "AAAA");
        std::future::ready(if request.method() == http::Method::POST {
            counter.fetch_add(1, Ordering::Relaxed);
            let problem =
                r#"{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many"}"#;
            response.status(429).header("retry-after", DAY_S).body(problem.to_owned())
        } else {
            let directory = r#"{"newNonce": "@/n", "newAccount": "@/a", "newOrder": "@/o"}"#;
            response.body(directory.replace('@', "https://127.0.0.1:14000"))
        })
    };
    tokio::spawn(async move {
        while let Ok(Established::Tls(stream)) = listener.accept().await.unwrap().establish().await
        {
            let service = service_fn(answer.clone());
            tokio::spawn(async move {
                let server = auto::Builder::new(TokioExecutor::new());
                server.serve_connection(TokioIo::new(stream), service).await.ok();
            });
        }
    });
    orders
}

//! Orders at a CA that fails halfway. Whatever happens, it must issue one certificate for a name.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use http_body_util::Full;
use isopod_base::times::Timestamp;
use isopod_http::listener::{Incoming, Listener};
use isopod_http::server::{Http, serve_forever};
use isopod_proxy::issuer::AcmeOptions;
use isopod_proxy::{Config, Proxy};
use isopod_testkit::link::FaultyLink;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::acme::{relay, store_with_port_80};
use crate::issuer::{Pebble, with_pebble};

const HOUR_S: i64 = 3600;

/// pebble, in plain HTTP.
#[derive(Default)]
struct Front {
    issued: AtomicUsize,
    /// Whether it answers 503 once it has issued a certificate.
    breaks_down: AtomicBool,
}

impl Front {
    fn start() -> (Arc<Self>, SocketAddr) {
        let front = Arc::new(Self::default());
        let listener = Listener::bind(([127, 0, 0, 1], 0).into(), None).unwrap();
        let started = (Arc::clone(&front), listener.address());
        tokio::spawn(serve_forever(listener, 64, move |incoming: Incoming| {
            let front = Arc::clone(&front);
            async move {
                let Ok(stream) = incoming.establish().await else { return };
                Http::new().serve(stream, move |request| Arc::clone(&front).answer(request)).await;
            }
        }));
        started
    }

    async fn answer(
        self: Arc<Self>,
        request: http::Request<hyper::body::Incoming>,
    ) -> http::Response<Full<Bytes>> {
        if self.breaks_down.load(Ordering::SeqCst) && self.issued.load(Ordering::SeqCst) > 0 {
            return http::Response::builder().status(503).body(Full::default()).unwrap();
        }
        let is_finalization = request.uri().path().starts_with("/finalize-order/");
        let response = relay(request, Arc::default()).await;
        let has_issued = is_finalization && response.status().is_success();
        self.issued.fetch_add(has_issued.into(), Ordering::SeqCst);
        response
    }
}

/// Ends TLS at the address that `relay` gives pebble's URLs, and passes the bytes on to `target`.
fn terminate_tls(pebble: &Pebble, target: watch::Receiver<SocketAddr>) -> AcmeOptions {
    let mut config = Config::default();
    config.certificates.push(pebble.identity.clone());
    let terminator = Proxy::new();
    terminator.configure(config);
    let listener = Listener::bind(([127, 0, 0, 1], 14443).into(), Some(terminator.tls())).unwrap();

    tokio::spawn(serve_forever(listener, 64, move |incoming: Incoming| {
        let target = *target.borrow();
        async move {
            let Ok(mut stream) = incoming.establish().await else { return };
            let mut onward = TcpStream::connect(target).await.unwrap();
            tokio::io::copy_bidirectional(&mut stream, &mut onward).await.ok();
        }
    }));
    let mut options = pebble.options.clone();
    options.directory = "https://127.0.0.1:14443/dir".into();
    options
}

#[test]
fn an_order_outlives_an_outage_and_a_restart() {
    with_pebble("an_order_outlives_an_outage_and_a_restart", "", true, async |pebble: Pebble| {
        let (front, address) = Front::start();
        let options = terminate_tls(&pebble, watch::channel(address).1);
        let mut store = store_with_port_80();
        let now_s = Timestamp::now().seconds();

        front.breaks_down.store(true, Ordering::SeqCst);
        let report = store.pass("a.example.com", Some(&options), now_s).await;
        assert!(report.failures["a.example.com"].contains("503"), "{report:?}");

        // Each pass begins with nothing but the stored bytes.
        front.breaks_down.store(false, Ordering::SeqCst);
        let report = store.pass("a.example.com", Some(&options), now_s + 10).await;
        assert_eq!(report.issued, ["a.example.com"], "{report:?}");
        assert_eq!(front.issued.load(Ordering::SeqCst), 1);

        // A renewal must not fetch the same certificate again.
        store.pass("a.example.com", Some(&options), now_s + 20).await;
        assert_eq!(front.issued.load(Ordering::SeqCst), 2);
    });
}

fn order_through_links(test: &str, seeds: Range<u64>) {
    with_pebble(test, "", true, async move |pebble: Pebble| {
        let (front, address) = Front::start();
        let (target, receiver) = watch::channel(address);
        let mut options = terminate_tls(&pebble, receiver);
        // Only port 80 is open.
        options.uses_tls_alpn = false;
        let mut store = store_with_port_80();
        let mut now_s = Timestamp::now().seconds();

        let mut failure_count = 0;
        for seed in seeds {
            let link = FaultyLink::start(address, seed).unwrap();
            target.send_replace(link.address());
            let host = format!("seed{seed}.example.com");
            let mut reports = Vec::new();
            while !store.certificates.contains_key(&host) {
                assert!(reports.len() < 8, "{reports:?}");
                now_s += HOUR_S;
                reports.push(store.pass(&host, Some(&options), now_s).await);
            }
            assert_eq!(front.issued.swap(0, Ordering::SeqCst), 1, "{reports:?}");
            failure_count += link.failure_count();
        }
        assert!(failure_count > 0);
    });
}

#[test]
fn a_faulty_link_costs_no_certificate() {
    order_through_links("a_faulty_link_costs_no_certificate", 0..1);
}

mod long {
    #[test]
    fn two_hundred_faulty_links_cost_no_certificate() {
        super::order_through_links("two_hundred_faulty_links_cost_no_certificate", 0..200);
    }
}

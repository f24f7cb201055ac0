//! Set-ups that etcd's users bring along: load balancers, browsers, dashboards and changed flags.

use isopod_testkit::http::{Answer, request};
use isopod_testkit::temp_dir;
use serde_json::json;

use crate::cluster::{Cluster, address, call, get, put};

fn send(url: &str, method: &str, path: &str, header: &str, body: &str) -> Answer {
    let headers = [header.to_owned()];
    request(&address(url).unwrap(), method, path, &headers, Some(body.as_bytes())).unwrap()
}

fn metric(url: &str, name: &str) -> f64 {
    let page = String::from_utf8(send(url, "GET", "/metrics", "X: y", "").body).unwrap();
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).unwrap()
}

fn started(members: usize, flags: &[&str]) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::new(members);
    (0..members).for_each(|number| cluster.start(number, flags));
    cluster.await_health();
    let urls = cluster.addresses();
    (cluster, urls)
}

#[test]
fn a_token_is_valid_on_every_member_at_once() {
    let (_cluster, urls) = started(3, &["--bcrypt-cost=4"]);
    let root = json!({"name": "root", "password": "secret"});
    call(&urls[0], "/v3/auth/user/add", &root).unwrap();
    call(&urls[0], "/v3/auth/user/grant", &json!({"user": "root", "role": "root"})).unwrap();
    call(&urls[0], "/v3/auth/enable", &json!({})).unwrap();
    let status = |url: &str, token: &str| {
        send(url, "POST", "/v3/kv/put", &format!("Authorization: {token}"), r#"{"key":"YQ=="}"#)
            .status
    };
    for issuer in &urls {
        let answer = call(issuer, "/v3/auth/authenticate", &root).unwrap();
        let token = answer["token"].as_str().unwrap();
        for url in &urls {
            assert_eq!(status(url, token), 200, "from {issuer} at {url}");
            assert_eq!(status(url, &format!("x{token}")), 401);
        }
    }
    assert_eq!(status(&urls[1], "unheard.99999999"), 401);

    let answer = call(&urls[0], "/v3/auth/authenticate", &root).unwrap();
    let token = answer["token"].as_str().unwrap();
    let header = format!("Grpc-Metadata-Token: {token}");
    assert_eq!(send(&urls[1], "POST", "/v3/auth/disable", &header, "{}").status, 200);
    call(&urls[2], "/v3/auth/enable", &json!({})).unwrap();
    assert_eq!(status(&urls[2], token), 401, "disabling authentication revokes tokens");
}

#[test]
fn a_member_with_data_ignores_the_initial_flags() {
    let (mut cluster, urls) = started(1, &[]);
    put(&urls[0], "k", "v").unwrap();
    for flags in [
        ["--initial-cluster=other=http://127.0.0.1:1", "--initial-cluster-token=new"],
        ["--initial-advertise-peer-urls=http://127.0.0.2:1", "--initial-cluster-state=existing"],
    ] {
        cluster.kill(0);
        cluster.start(0, &flags);
        cluster.await_health();
        assert_eq!(get(&urls[0], "k").unwrap().as_deref(), Some("v"), "{flags:?}");
    }
}

#[test]
fn browsers_load_balancers_and_log_files_are_served() {
    let directory = temp_dir("set-ups").unwrap();
    let log = directory.path().join("store.log");
    let outputs = format!("--log-outputs=stderr,{}", log.display());
    let (_cluster, urls) = started(1, &["--cors=http://page.test", "--max-wals=1", &outputs]);
    for (method, path, origin, allowed) in [
        ("OPTIONS", "/health", "http://other.test", false),
        ("OPTIONS", "/v3/kv/range", "http://page.test", true),
        ("POST", "/v3beta/kv/range", "http://page.test", true),
    ] {
        let answer =
            send(&urls[0], method, path, &format!("Origin: {origin}"), r#"{"key":"YQ=="}"#);
        let mut names = answer.headers.iter().map(|(name, _)| name.to_ascii_lowercase());
        let has_header = names.any(|name| name == "access-control-allow-origin");
        assert_eq!((answer.status, has_header), (200, allowed), "{method} {path}");
    }
    let lines = std::fs::read_to_string(log).unwrap();
    assert!(lines.contains("--max-wals has no effect"), "{lines}");
}

#[test]
fn metrics_count_operations_and_sizes_leave_out_the_log() {
    let (_cluster, urls) = started(1, &[]);
    let url = &urls[0];
    let puts = ["YQ==", "Yg=="].map(|key| json!({"request_put": {"key": key}}));
    call(url, "/v3/kv/txn", &json!({"success": puts})).unwrap();
    for _ in 0..20 {
        put(url, "c", &"x".repeat(100_000)).unwrap();
    }
    let deleted = call(url, "/v3/kv/deleterange", &json!({"key": "YQ==", "range_end": "eg=="}));
    assert_eq!(metric(url, "etcd_mvcc_put_total"), 22.0);
    assert_eq!(metric(url, "etcd_mvcc_delete_total"), 1.0);
    let revision = &deleted.unwrap()["header"]["revision"];
    call(url, "/v3/kv/compaction", &json!({"revision": revision, "physical": true})).unwrap();
    let status = call(url, "/v3/maintenance/status", &json!({})).unwrap();
    let in_use: f64 = status["dbSizeInUse"].as_str().unwrap().parse().unwrap();
    assert!(in_use < 1e6 && metric(url, "isopod_store_wal_bytes") > 2e6, "{status}");
}

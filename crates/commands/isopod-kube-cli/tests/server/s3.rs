//! Snapshots in S3. Every command names an endpoint on loopback and has keys, so none looks for
//! Amazon's servers or a metadata service.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use isopod_base::lock;
use isopod_testkit::{Limited, isopod};
use serde_json::{Value, json};

use crate::fixture::{CONFIG_MAPS, Cluster, names};
use crate::mock::Mock;

const NAMED: [&str; 2] = ["--node-name=a", "--token=t"];
const KEYS: &str = "--etcd-s3-access-key=id --etcd-s3-secret-key=hunter2";

/// The bucket `bkt` over TLS, which lists two objects on a page.
struct Bucket {
    mock: Mock,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    refuses_writes: bool,
}

impl Bucket {
    fn start() -> Result<Self> {
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        Ok(Self { mock: Mock::listen(move |stream| serve(stream, &shared))?, state })
    }

    /// Returns the flags for its folder `f`, without those for TLS.
    fn flags(&self) -> String {
        let endpoint = format!("--etcd-s3-endpoint=127.0.0.1:{}", self.mock.port);
        format!("--etcd-s3 {endpoint} --etcd-s3-bucket=bkt --etcd-s3-folder=f {KEYS}")
    }

    fn trusting_flags(&self) -> String {
        format!("{} --etcd-s3-endpoint-ca={}", self.flags(), self.mock.ca_bundle())
    }

    fn keys(&self, start: &str) -> Vec<String> {
        lock(&self.state).objects.keys().filter(|key| key.starts_with(start)).cloned().collect()
    }
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let lines = stream.by_ref().lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let line = Vec::from_iter(head.first().context("no request")?.split(' '));
        let headers = BTreeMap::from_iter(head.iter().filter_map(|line| line.split_once(": ")));
        let mut body = vec![0; headers.get("content-length").unwrap_or(&"0").parse()?];
        stream.read_exact(&mut body)?;

        let (status, body) = lock(state).answer(line[0], line[1], &headers, body)?;
        let head = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n", body.len());
        stream.get_mut().write_all(&[head.as_bytes(), &body].concat())?;
        stream.get_mut().flush()?;
    }
}

impl State {
    fn answer(
        &mut self,
        method: &str,
        target: &str,
        headers: &BTreeMap<&str, &str>,
        body: Vec<u8>,
    ) -> Result<(u16, Vec<u8>)> {
        let is_known = headers.get("authorization").is_some_and(|it| it.contains("Credential=id/"));
        if !is_known || (method == "PUT" && self.refuses_writes) {
            return Ok((403, "<Code>AccessDenied</Code>".into()));
        }
        if let Some(query) = target.strip_prefix("/bkt?") {
            return Ok((200, self.page(&query.replace("%2F", "/")).into()));
        }
        let Some(key) = target.strip_prefix("/bkt/") else {
            return Ok((404, "<Code>NoSuchBucket</Code>".into()));
        };

        match (method, self.objects.get(key)) {
            ("PUT", _) => drop(self.objects.insert(key.into(), body)),
            ("DELETE", _) => drop(self.objects.remove(key)),
            (_, None) => return Ok((404, "<Code>NoSuchKey</Code>".into())),
            (_, Some(object)) => {
                let range = headers.get("range").and_then(|it| it.strip_prefix("bytes="));
                let (first, last) = range.and_then(|it| it.split_once('-')).context("no range")?;
                return Ok((206, object[first.parse()?..=last.parse()?].to_vec()));
            }
        }
        Ok((200, Vec::new()))
    }

    fn page(&self, query: &str) -> String {
        let query = BTreeMap::from_iter(query.split('&').filter_map(|it| it.split_once('=')));
        let after = query.get("continuation-token").copied().unwrap_or_default();
        let is_listed = |key: &str| key > after && key.starts_with(query["prefix"]);
        let rest = Vec::from_iter(self.objects.iter().filter(|(key, _)| is_listed(key)));

        let mut page = String::from("<ListBucketResult>");
        for (key, object) in rest.iter().take(2) {
            page += &format!("<Contents><Key>{key}</Key><Size>{}</Size></Contents>", object.len());
        }
        if let [_, (last, _), _, ..] = rest[..] {
            page += "<IsTruncated>true</IsTruncated>";
            page += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
        }
        page + "</ListBucketResult>"
    }
}

fn start(flags: &str) -> Result<Cluster> {
    Cluster::start(&Vec::from_iter(NAMED.into_iter().chain(flags.split(' '))))
}

fn snapshot(server: &Cluster, arguments: &str) -> Result<String> {
    server.run(isopod(), &format!("cluster snapshot {arguments}"))
}

/// Returns the names in a listing.
fn listed(server: &Cluster, flags: &str) -> Result<Vec<String>> {
    let output = snapshot(server, format!("list -o json {flags}").trim_end())?;
    let all: Vec<Value> = serde_json::from_str(&output)?;
    Ok(all.iter().filter_map(|it| it["name"].as_str().map(String::from)).collect())
}

fn is_refused(server: &Cluster, arguments: &str, expected: &str) -> Result<()> {
    let message = snapshot(server, arguments).err().context("it succeeded")?.to_string();
    let message = message.trim_start_matches(&format!("cluster snapshot {arguments}"));
    ensure!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    Ok(())
}

/// Takes a bucket through every command, with a server that knows nothing of it.
fn commands_use_their_own_bucket(bucket: &str) -> Result<()> {
    let mut old = Cluster::start(&NAMED)?;
    for name in ["one", "two", "three"] {
        old.admin()?.create_config_map(name, json!({}))?;
        let output = snapshot(&old, &format!("save {bucket}"))?;
        assert!(output.contains("Uploaded it to s3://bkt/f/on-demand-a-"), "{output}");
    }
    let all = listed(&old, "")?;
    is_refused(&old, "list --s3", "the server has no --etcd-s3")?;

    // From here on, no server is needed.
    old.kill()?;
    assert_eq!(listed(&old, bucket)?, all);
    snapshot(&old, &format!("prune --snapshot-retention=2 {bucket}"))?;
    snapshot(&old, &format!("delete {} {bucket}", all[2]))?;
    assert_eq!(listed(&old, bucket)?, all[1..2]);
    is_refused(&old, &format!("delete {} {bucket}", all[2]), "there is no snapshot")?;

    fs::remove_dir_all(old.path("server"))?;
    let restore = format!("restore --data-dir . {} {bucket}", all[1]);
    is_refused(&old, &format!("{restore} --token=wrong"), "the token is not that of the cluster")?;
    snapshot(&old, &format!("{restore} --token=t"))?;
    old.restart(&NAMED)?;
    let list = old.admin()?.get(CONFIG_MAPS)?;
    assert_eq!(["one", "two", "three"].map(|it| names(&list).contains(&it)), [true, true, false]);
    Ok(())
}

#[test]
fn a_lost_server_comes_back_from_a_bucket() -> Result<()> {
    commands_use_their_own_bucket(&Bucket::start()?.trusting_flags())
}

#[test]
fn a_schedule_prunes_only_its_own_snapshots_and_only_after_an_upload() -> Result<()> {
    let bucket = Bucket::start()?;
    let foreign = ["f/etcd-snapshot-a-0", "f/etcd-snapshot-a-1"];
    lock(&bucket.state).objects.extend(foreign.map(|key| (key.into(), "k3s's".into())));
    let flags = bucket.trusting_flags();
    let schedule = ["--etcd-snapshot-schedule-cron=@every 1s", "--etcd-s3-retention=2"];
    let flags = Vec::from_iter(NAMED.into_iter().chain(schedule).chain(flags.split(' ')));
    let server = Cluster::start(&flags)?;
    let count = |text| fs::read_to_string(server.path("log")).unwrap().matches(text).count();

    Limited::HANG.until("three uploads", || count("uploaded the snapshot") >= 3)?;
    lock(&bucket.state).refuses_writes = true;
    Limited::HANG.until("a failure", || count("AccessDenied") >= 1)?;
    let kept = bucket.keys("f/");
    Limited::HANG.until("more failures", || count("AccessDenied") >= 3)?;

    assert_eq!(bucket.keys("f/"), kept);
    assert!(kept.len() == 4 && kept[..2] == foreign, "{kept:?}");
    assert_eq!(listed(&server, "--etcd-s3")?.len(), 2);
    is_refused(&server, "delete etcd-snapshot-a-1", "there is no snapshot")?;
    is_refused(&server, "save", "is on the server, but not in S3")?;
    assert_eq!(count("hunter2"), 0);

    let status = || server.run(isopod(), "cluster status").unwrap();
    assert!(status().contains("Problem: the scheduled snapshot of a failed in S3"));
    lock(&bucket.state).refuses_writes = false;
    Limited::HANG.until("the recovery", || !status().contains("failed in S3"))?;
    Ok(())
}

#[test]
fn a_server_follows_its_secret() -> Result<()> {
    const SYSTEM: &str = "/api/v1/namespaces/kube-system";
    let bucket = Bucket::start()?;
    let server = start("--etcd-s3 --etcd-s3-config-secret=s3")?;
    is_refused(&server, "list --s3", "there is no Secret s3 in kube-system")?;

    let api = server.admin()?;
    let settings = json!({
        "etcd-s3-endpoint": format!("127.0.0.1:{}", bucket.mock.port), "etcd-s3-bucket": "bkt\n",
        "etcd-s3-access-key": "id", "etcd-s3-secret-key": "hunter2", "etcd-s3-endpoint-ca-name": "s3",
    });
    let metadata = json!({"name": "s3"});
    api.ok(
        &format!("POST {SYSTEM}/secrets"),
        json!({"metadata": metadata, "stringData": settings}),
    )?;
    is_refused(&server, "list --s3", "etcd-s3-endpoint-ca-name must be")?;
    let data = json!({"ca.pem": bucket.mock.certificate});
    api.ok(&format!("POST {SYSTEM}/configmaps"), json!({"metadata": metadata, "data": data}))?;

    snapshot(&server, "save")?;
    let uploaded = bucket.keys("");
    assert_eq!(listed(&server, "")?, [uploaded.clone(), uploaded.clone()].concat());
    assert_eq!(listed(&server, "--s3-config-secret=s3")?, uploaded);
    snapshot(&server, "save --name=local --s3=false")?;
    snapshot(&server, &format!("delete {}", uploaded[0]))?;
    assert!(bucket.keys("").is_empty());
    assert_eq!(listed(&server, "")?.len(), 1);

    let flags = bucket.flags();
    let unverified = format!("list {flags} --s3-skip-ssl-verify");
    snapshot(&server, &unverified)?;
    is_refused(&server, &format!("list {flags}"), "certificate")?;
    is_refused(&server, &format!("{unverified} --s3-bucket=other"), "NoSuchBucket")?;
    is_refused(&server, &format!("{unverified} --s3-access-key=other"), "AccessDenied")?;

    let error = start(&format!("{flags} --etcd-s3-timeout=soon")).err().context("it started")?;
    assert!(error.to_string().contains("etcd-s3-timeout must be"), "{error}");
    Ok(())
}

mod peers {
    use std::net::TcpListener;
    use std::process::{Command, Stdio};

    use isopod_testkit::http::{Address, request};
    use isopod_testkit::{ProcessGuard, peer, skip};

    use super::*;

    #[test]
    fn a_lost_server_comes_back_from_moto() -> Result<()> {
        let Some(moto) = peer("moto_server") else {
            skip("moto", "it needs moto_server on PATH");
            return Ok(());
        };
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let mut command = Command::new(moto);
        command.args(["-H", "127.0.0.1", "-p", &address.port().to_string()]);
        let _moto = ProcessGuard::spawn(command.stderr(Stdio::null()))?;
        let create = || request(&Address::Tcp(address), "PUT", "/bkt", &[], None);
        Limited::HANG.until("the bucket", || create().is_ok_and(|answer| answer.status == 200))?;

        let endpoint = format!("--s3-insecure --s3-endpoint={address}");
        commands_use_their_own_bucket(&format!("{endpoint} --s3-bucket=bkt --s3-folder=f {KEYS}"))
    }
}

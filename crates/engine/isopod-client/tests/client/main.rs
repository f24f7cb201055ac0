//! The typed calls against a real engine.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

use std::io::Cursor;
use std::process::Stdio;
use std::time::Duration;

use http::Method;
use http_body_util::BodyExt;
use isopod_client::api::{LogOptions, Output, OutputStream, RemoveOptions, optional};
use isopod_client::{Client, Endpoint, Payload};
use isopod_docker_types::{
    ContainerCreateRequest, EndpointSettings, ExecCreateRequest, Filters, NetworkCreateRequest,
    UpdateRequest, VolumeCreateRequest,
};
use isopod_testkit::{
    Limited, NetworkSandbox, ProcessGuard, TempDir, is_root, isopod, skip, temp_dir,
};

/// The registry's address. It and the engine run in a network namespace of their own.
const REGISTRY: &str = "127.0.0.1:5000";

struct Fixture {
    client: Client,
    _processes: [ProcessGuard; 2],
    _network: NetworkSandbox,
    _directory: TempDir,
}

impl Fixture {
    fn start() -> Self {
        let directory = temp_dir("client").unwrap();
        let network = NetworkSandbox::new().unwrap();
        let path = |name: &str| directory.path().join(name).display().to_string();
        let spawn = |arguments: &[&str]| {
            ProcessGuard::spawn(
                network
                    .command(isopod())
                    .args(arguments)
                    .stdout(Stdio::null())
                    .stderr(Stdio::null()),
            )
            .unwrap()
        };
        let host = format!("unix://{}", path("socket"));
        let processes = [
            spawn(&[
                "engine",
                "-H",
                &host,
                "--data-root",
                &path("data"),
                "--exec-root",
                &path("exec"),
                "--pidfile",
                &path("pid"),
            ]),
            spawn(&["registry", "--listen", REGISTRY, "--data-root", &path("registry")]),
        ];
        let listens = || std::os::unix::net::UnixStream::connect(path("socket")).is_ok();
        Limited::seconds(120).until("the engine listens", listens).unwrap();
        // 1388 is the registry's port, and 0A is TCP_LISTEN.
        let mut grep = network.command("grep");
        grep.args(["-q", ":1388 00000000:0000 0A", "/proc/net/tcp"]);
        Limited::HANG.until("the registry listens", || grep.status().unwrap().success()).unwrap();
        let client = Client::new(Endpoint::Unix(path("socket").into()), false, None);
        Self { client, _processes: processes, _network: network, _directory: directory }
    }
}

fn archive(files: &[(&str, &[u8])]) -> Payload {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o755);
        header.set_uid(0);
        header.set_gid(0);
        archive.append_data(&mut header, name, *content).unwrap();
    }
    Payload::read_from(Cursor::new(archive.into_inner().unwrap()))
}

fn shell(script: &str) -> Vec<String> {
    ["/busybox", "sh", "-c", script].map(str::to_owned).into()
}

fn filter(key: &str, value: &str) -> Filters {
    let mut filters = Filters::default();
    filters.add(key, value);
    filters
}

/// Returns stdout and stderr.
async fn collect(mut output: Output) -> [String; 2] {
    let mut streams = [String::new(), String::new()];
    while let Some((stream, bytes)) = output.next().await.unwrap() {
        streams[usize::from(stream == OutputStream::Stderr)] += &String::from_utf8_lossy(&bytes);
    }
    streams
}

#[tokio::test]
async fn typed_calls() {
    let (true, Ok(busybox)) = (is_root(), std::fs::read("/bin/busybox")) else {
        return skip("typed_calls", "needs root and busybox");
    };
    let fixture = Fixture::start();
    // A spawned task must be `Send`, so this also shows that the calls are.
    tokio::spawn(async move {
        let fixture = &fixture;
        images(&fixture.client, &busybox).await;
        containers(&fixture.client).await;
    })
    .await
    .unwrap();
}

async fn images(client: &Client, busybox: &[u8]) {
    let images = client.images();
    let context = archive(&[
        ("Dockerfile", b"FROM scratch\nLABEL who=a\nCOPY busybox /"),
        ("busybox", busybox),
    ]);
    client.call(Method::POST, "/build?t=box", context).await.unwrap();
    let built = images.inspect("box").await.unwrap();
    assert_eq!(built.config.unwrap().labels["who"], "a");

    let remote = format!("{REGISTRY}/box");
    images.tag("box", &remote).await.unwrap();
    let login = [("X-Registry-Auth", "e30=".to_owned())];
    client
        .fetch(Method::POST, &format!("/images/{remote}/push"), &login, Payload::Empty)
        .await
        .unwrap();
    images.remove(&remote, false).await.unwrap();
    assert!(optional(images.inspect(&remote).await).unwrap().is_none());
    let absent = async { images.pull(&format!("{remote}:absent"), "", "").await?.finish().await };
    assert!(absent.await.unwrap_err().to_string().contains("absent"));
    images.pull(&remote, "", "").await.unwrap().finish().await.unwrap();
    assert_eq!(images.inspect(&remote).await.unwrap().id, built.id);
    assert_eq!(images.list(&filter("label", "who")).await.unwrap().len(), 1);
}

async fn containers(client: &Client) {
    let containers = client.containers();
    let networks = client.networks();
    let volumes = client.volumes();
    let mut events = client.events(&filter("event", "rename"), "", "").await.unwrap();
    volumes
        .create(&VolumeCreateRequest { name: "data".to_owned(), ..Default::default() })
        .await
        .unwrap();
    networks
        .create(&NetworkCreateRequest { name: "inner".to_owned(), ..Default::default() })
        .await
        .unwrap();
    let mut request = ContainerCreateRequest::default();
    request.config.image = "box".to_owned();
    request.config.cmd = Some(shell("exec /busybox sleep 300").into());
    request.host_config.get_or_insert_default().binds.push("data:/data".to_owned());
    let id = containers.create("first", "", &request).await.unwrap().id;
    containers.rename("first", "second").await.unwrap();
    assert_eq!(events.next().await.unwrap().unwrap().actor.id, id);
    networks.connect("inner", &id, EndpointSettings::default()).await.unwrap();
    containers.start("second").await.unwrap();
    assert!(networks.inspect("inner").await.unwrap().containers.contains_key(&id));
    networks.disconnect("inner", &id, false).await.unwrap();

    containers.upload(&id, "/data", archive(&[("note", b"uploaded")])).await.unwrap();
    let script = "/busybox cat /data/note; echo oops >&2; echo logged >/proc/1/fd/1; exit 3";
    let exec = ExecCreateRequest {
        cmd: shell(script),
        attach_stdout: true,
        attach_stderr: true,
        ..Default::default()
    };
    let exec = client.execs().create(&id, &exec).await.unwrap();
    assert_eq!(
        collect(client.execs().start(&exec, false).await.unwrap()).await,
        ["uploaded", "oops\n"]
    );
    assert_eq!(client.execs().inspect(&exec).await.unwrap().exit_code, Some(3));
    let downloaded =
        containers.download(&id, "/data/note").await.unwrap().collect().await.unwrap().to_bytes();
    assert!(downloaded.windows(8).any(|window| window == b"uploaded"));

    let mut update = UpdateRequest::default();
    update.resources.pids_limit = Some(50);
    containers.update(&id, &update).await.unwrap();
    containers.pause(&id).await.unwrap();
    let paused = containers.inspect(&id).await.unwrap();
    assert_eq!((paused.state.paused, paused.host_config.resources.pids_limit), (true, Some(50)));
    containers.unpause(&id).await.unwrap();
    containers.kill(&id, "KILL").await.unwrap();
    let wait = tokio::time::timeout(Duration::from_secs(120), containers.wait(&id));
    assert_eq!(wait.await.unwrap().unwrap().status_code, 137);
    assert_eq!(
        collect(containers.logs(&id, &LogOptions::default()).await.unwrap()).await,
        ["logged\n", ""]
    );
    assert!(containers.list(false, &Filters::default()).await.unwrap().is_empty());

    assert_eq!(volumes.remove("data").await.unwrap_err().status(), Some(409));
    containers.remove(&id, RemoveOptions::default()).await.unwrap();
    assert!(containers.inspect(&id).await.unwrap_err().is_not_found());
    volumes.remove("data").await.unwrap();
    networks.remove("inner").await.unwrap();
    assert!(volumes.list(&Filters::default()).await.unwrap().is_empty());
    assert!(networks.list(&filter("name", "inner")).await.unwrap().is_empty());
}

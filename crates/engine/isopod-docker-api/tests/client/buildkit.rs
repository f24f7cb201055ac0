//! BuildKit's protocol by a small client of the test's own: the requests that upgrade the
//! connections, files of a session, a build that is followed.

use crate::daemon::Daemon;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use isopod_buildkit::Caller;
use isopod_buildkit::proto::control::control_client::ControlClient;
use isopod_buildkit::proto::control::{Exporter, SolveRequest, StatusRequest};
use isopod_buildkit::proto::session::file_sync_server::{FileSync, FileSyncServer};
use isopod_buildkit::proto::session::packet::Kind;
use isopod_buildkit::proto::session::{Packet, Stat};
use std::path::Path;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::Service;
use tonic::{Request, Response, Status, Streaming};

/// A client's files: path, content.
#[derive(Clone, Copy)]
struct Directory(&'static [(&'static str, &'static str)]);

fn packet(kind: Kind, id: u32, data: &'static str) -> Packet {
    Packet { kind: kind.into(), id, data: data.into(), stat: None }
}

#[tonic::async_trait]
impl FileSync for Directory {
    type DiffCopyStream = ReceiverStream<Result<Packet, Status>>;

    async fn diff_copy(
        &self,
        request: Request<Streaming<Packet>>,
    ) -> Result<Response<Self::DiffCopyStream>, Status> {
        let wanted: Vec<String> = request
            .metadata()
            .get_all("followpaths")
            .iter()
            .map(|path| path.to_str().expect("plain text").to_owned())
            .collect();
        let all = wanted.is_empty();
        let files: Vec<_> =
            self.0.iter().filter(|(path, _)| all || wanted.iter().any(|one| one == path)).collect();
        let (sender, answers) = mpsc::channel(16);
        tokio::spawn(async move {
            for (path, text) in &files {
                let size = i64::try_from(text.len()).expect("a short text");
                let stat = Stat { path: (*path).into(), mode: 0o644, size, ..Stat::default() };
                let told = Packet { stat: Some(stat), ..packet(Kind::Stat, 0, "") };
                sender.send(Ok(told)).await.expect("the engine listens");
            }
            sender.send(Ok(packet(Kind::Stat, 0, ""))).await.expect("the engine listens");
            let mut requests = request.into_inner();
            while let Ok(Some(asked)) = requests.message().await {
                if asked.kind() == Kind::Finish {
                    return drop(sender.send(Ok(packet(Kind::Finish, 0, ""))).await);
                }
                for data in [files[asked.id as usize].1, ""] {
                    let data = packet(Kind::Data, asked.id, data);
                    sender.send(Ok(data)).await.expect("the engine listens");
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(answers)))
    }
}

/// A connection that speaks HTTP/2 from now on.
async fn upgraded(socket: &Path, path: &str, headers: &str) -> UnixStream {
    let mut stream = UnixStream::connect(socket).await.expect("the engine listens");
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n{headers}\r\n"
    );
    stream.write_all(request.as_bytes()).await.expect("the engine reads");
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.expect("the engine answers"));
    }
    assert!(head.starts_with(b"HTTP/1.1 101 "), "{}", String::from_utf8_lossy(&head));
    stream
}

/// The calls that a session offers.
const METHODS: &str = "/moby.filesync.v1.FileSync/DiffCopy";

/// Answers calls for files.
fn serve(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, files: Directory) {
    let server = FileSyncServer::new(files);
    let service = service_fn(move |request| server.clone().call(request));
    let connection = http2::Builder::new(TokioExecutor::new());
    tokio::spawn(connection.serve_connection(TokioIo::new(stream), service));
}

/// Opens a session on a connection of its own.
async fn offer(socket: &Path, id: &str, files: Directory) {
    let headers = format!(
        "X-Docker-Expose-Session-Uuid: {id}\r\nX-Docker-Expose-Session-Grpc-Method: {METHODS}\r\n"
    );
    serve(upgraded(socket, "/session", &headers).await, files);
}

/// Opens a session within a call, as clients do that build several images.
async fn offer_within(caller: Caller, id: &str, files: Directory) {
    let (pieces, outgoing) = mpsc::channel(1);
    let mut request = Request::new(ReceiverStream::new(outgoing));
    for (key, value) in
        [("x-docker-expose-session-uuid", id), ("x-docker-expose-session-grpc-method", METHODS)]
    {
        request.metadata_mut().insert(key, value.parse().expect("plain text"));
    }
    let mut control = ControlClient::with_origin(caller, Caller::origin());
    let incoming = control.session(request).await.expect("a session").into_inner();
    let (stream, mut answers) = isopod_buildkit::tunnel(incoming);
    tokio::spawn(async move {
        while let Some(Ok(piece)) = answers.next().await {
            pieces.send(piece).await.expect("the engine listens");
        }
    });
    serve(stream, files);
}

/// Builds an image called `small`; gives the names of its steps, and the outcome.
async fn build(
    socket: &Path,
    name: &str,
    files: Directory,
) -> (Vec<String>, Result<String, Status>) {
    // A client that opens its session within a call is new enough to need no upgrade either.
    let stream = match name {
        "within" => UnixStream::connect(socket).await.expect("the engine listens"),
        _ => upgraded(socket, "/grpc", "").await,
    };
    let (caller, connection) = Caller::begin(stream).await.expect("HTTP/2");
    tokio::spawn(connection);
    if name == "within" {
        offer_within(caller.clone(), name, files).await;
    } else {
        offer(socket, name, files).await;
    }
    let exporter = Exporter {
        kind: "moby".into(),
        attributes: [("name".to_owned(), "small".to_owned())].into(),
    };
    let request = SolveRequest {
        r#ref: name.into(),
        session: name.into(),
        frontend: "dockerfile.v0".into(),
        exporters: vec![exporter],
        ..SolveRequest::default()
    };
    let mut control = ControlClient::with_origin(caller.clone(), Caller::origin());
    let solved = control.solve(request);
    let followed = async {
        let mut control = ControlClient::with_origin(caller, Caller::origin());
        let request = StatusRequest { r#ref: name.into() };
        let mut updates = control.status(request).await.expect("a build").into_inner();
        let mut steps = Vec::new();
        while let Some(update) = updates.message().await.expect("an update") {
            let done = update.vertexes.into_iter().filter(|vertex| vertex.completed.is_some());
            steps.extend(done.map(|vertex| vertex.name));
        }
        steps
    };
    let (solved, steps) = tokio::join!(solved, followed);
    let id = |answer: Response<isopod_buildkit::proto::control::SolveResponse>| {
        answer.into_inner().exporter_response["containerimage.digest"].clone()
    };
    (steps, solved.map(id))
}

#[test]
fn a_small_client_builds() {
    let Some(daemon) = Daemon::start_empty() else { return };
    if daemon.is_peer() {
        return crate::daemon::skip("dockerd of that age has another BuildKit");
    }
    let runtime = tokio::runtime::Runtime::new().expect("threads");
    let good = Directory(&[
        (".dockerignore", "*.o\n"),
        ("Dockerfile", "FROM scratch\nLABEL a=b\nCOPY greeting /\n"),
        ("greeting", "hello"),
    ]);
    let (steps, id) = runtime.block_on(build(&daemon.socket(), "good", good));
    let id = id.expect("it is built");
    for step in ["[internal] load build context", "[1/2] FROM scratch", "[2/2] COPY greeting /"] {
        assert!(steps.iter().any(|name| name == step), "{step}: {steps:?}");
    }
    let inspected = daemon.ok(&["inspect", "-f", "{{.Id}} {{.Config.Labels.a}}", "small:latest"]);
    assert_eq!(inspected.trim(), format!("{id} b"));

    let (_, again) = runtime.block_on(build(&daemon.socket(), "within", good));
    assert_eq!(again.expect("it is built"), id);

    let outside = Directory(&[("../outside", "x"), ("Dockerfile", "FROM scratch\nCOPY . /\n")]);
    for (name, files, said) in [
        (
            "typo",
            Directory(&[("Dockerfile", "FORM scratch\n")]),
            "dockerfile parse error on line 1",
        ),
        ("none", Directory(&[]), "failed to read dockerfile"),
        ("outside", outside, "expected one that stays below the directory"),
    ] {
        let (_, outcome) = runtime.block_on(build(&daemon.socket(), name, files));
        let error = outcome.expect_err(name);
        assert!(error.message().contains(said), "{name}: {error:?}");
    }
    daemon.await_empty("data/build/scratch");
}

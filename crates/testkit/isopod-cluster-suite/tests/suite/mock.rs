//! A CSI driver with its registrar, a device plugin, and a gRPC health service.

mod device_plugin;

use std::convert::Infallible;
use std::fs;
use std::io::Write;
use std::process::Command;

use anyhow::Result;
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use isopod_kube_volumes::csi::messages::*;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};

const REGISTRY: &str = "/var/lib/kubelet/plugins_registry";
/// The compression flag and the length before each gRPC message.
const PREFIX_BYTES: usize = 5;
/// The gRPC status of a successful call.
const STATUS_OK: u16 = 0;

/// Serves until the process ends.
pub(crate) fn serve() {
    listen().expect("the mock servers run");
}

#[tokio::main(flavor = "current_thread")]
async fn listen() -> Result<()> {
    tokio::spawn(device_plugin::run());
    fs::create_dir_all(REGISTRY)?;
    let driver = UnixListener::bind(format!("{REGISTRY}/mock.sock"))?;
    let health = TcpListener::bind("192.0.2.1:50051").await?;
    loop {
        tokio::select! {
            accepted = driver.accept() => serve_connection(accepted?.0),
            accepted = health.accept() => serve_connection(accepted?.0),
        }
    }
}

fn serve_connection(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
    let service = hyper::service::service_fn(|request: http::Request<Incoming>| async {
        let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
        let body = request.into_body().collect().await?.to_bytes();
        let status = status_of(&method, &body[PREFIX_BYTES..])?;
        let message =
            if status == STATUS_OK { answer(&method, &body[PREFIX_BYTES..])? } else { Vec::new() };
        let data = [&[0][..], &u32::try_from(message.len())?.to_be_bytes(), &message].concat();
        let trailers = http::HeaderMap::from_iter([("grpc-status".parse()?, status.into())]);
        let frames =
            [Frame::data(Bytes::from(data)), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
        let response = http::Response::builder().header("content-type", "application/grpc");
        anyhow::Ok(response.body(StreamBody::new(futures_util::stream::iter(frames)))?)
    });
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
}

/// Returns the gRPC status of a call. The volume ID `SUFFIX-CODE` makes each method whose name ends
/// with `SUFFIX` fail with that code: `StageVolume-13` fails `NodeStageVolume`, and `Volume-5` fails
/// every method that changes the volume.
fn status_of(method: &str, request: &[u8]) -> Result<u16> {
    if !method.ends_with("Volume") {
        return Ok(STATUS_OK);
    }
    let id = VolumeId::decode(request)?.id;
    let Some((_, code)) = id.split_once('-').filter(|(suffix, _)| method.ends_with(suffix)) else {
        return Ok(STATUS_OK);
    };
    log(method, &id)?;
    Ok(code.parse()?)
}

/// The field that all requests about a volume begin with.
#[derive(Message)]
struct VolumeId {
    #[prost(string, tag = "1")]
    id: String,
}

/// Returns the response to a call.
fn answer(method: &str, request: &[u8]) -> Result<Vec<u8>> {
    match method {
        // The empty service is serving, and any other is not.
        "Check" => {
            let value = if request.is_empty() { 1 } else { 2 };
            Ok(Enumerated { value }.encode_to_vec())
        }
        "GetInfo" => {
            let info = PluginInfo {
                kind: "CSIPlugin".into(),
                name: "mock.test".into(),
                endpoint: String::new(),
                supported_versions: vec!["1.0.0".into()],
            };
            Ok(info.encode_to_vec())
        }
        "NotifyRegistrationStatus" => {
            let status = RegistrationStatus::decode(request)?;
            let mut notices =
                fs::File::options().create(true).append(true).open("/run/csi-notices")?;
            writeln!(notices, "{}{}", status.plugin_registered, status.error)?;
            Ok(Vec::new())
        }
        "NodeGetInfo" => {
            // There is no limit unless a case has written the file.
            let mut info = NodeInfo { node_id: "mock-node".into(), ..NodeInfo::default() };
            if let Ok(limit) = fs::read_to_string("/run/csi-limit") {
                info.max_volumes_per_node = limit.trim().parse()?;
            }
            Ok(info.encode_to_vec())
        }
        "NodeGetCapabilities" => {
            // It stages, measures and expands.
            let capabilities =
                [1, 2, 3].map(|value| NodeCapability { rpc: Some(Enumerated { value }) });
            Ok(NodeCapabilities { capabilities: capabilities.into() }.encode_to_vec())
        }
        "NodeGetVolumeStats" => {
            let bytes = VolumeUsage { available: 700, total: 1000, used: 300, unit: UNIT_BYTES };
            Ok(VolumeStats { usage: vec![bytes] }.encode_to_vec())
        }
        _ => change_volume(method, request).map(|()| Vec::new()),
    }
}

/// Carries out and logs a call that changes a volume. Any other call does nothing.
fn change_volume(method: &str, request: &[u8]) -> Result<()> {
    let id = match method {
        "NodeExpandVolume" => {
            let request = NodeExpandVolume::decode(request)?;
            let size = request.capacity_range.unwrap_or_default().required_bytes;
            fs::write(format!("{}/size", request.volume_path), format!("{size}\n"))?;
            request.volume_id
        }
        "NodeStageVolume" => NodeStageVolume::decode(request)?.volume_id,
        "NodePublishVolume" => {
            let request = NodePublishVolume::decode(request)?;
            publish(&request)?;
            request.volume_id
        }
        "NodeUnpublishVolume" | "NodeUnstageVolume" => {
            let request = VolumeAtPath::decode(request)?;
            // The path may be missing, or a block device. Neither must fail the call.
            fs::remove_dir_all(&request.path).ok();
            request.volume_id
        }
        _ => return Ok(()),
    };
    log(method, &id)
}

/// Creates a block device, or a directory with files that show the pod's name and the request's maps.
fn publish(request: &NodePublishVolume) -> Result<()> {
    let target = request.target_path.as_str();
    let is_block = request.volume_capability.as_ref().is_some_and(|it| it.mount.is_none());
    if is_block {
        // The status is ignored, since a repeated call finds the device there. The case checks it.
        Command::new("mknod").args([target, "b", "7", "99"]).status()?;
        return Ok(());
    }

    fs::create_dir_all(target)?;
    fs::write(format!("{target}/pod"), &request.volume_context["csi.storage.k8s.io/pod.name"])?;
    for (file, map) in [("context", &request.volume_context), ("secrets", &request.secrets)] {
        fs::write(format!("{target}/{file}"), format!("{map:?}\n"))?;
    }
    for (key, value) in &request.publish_context {
        fs::write(format!("{target}/{key}"), format!("{value}\n"))?;
    }
    Ok(())
}

fn log(method: &str, id: &str) -> Result<()> {
    let mut calls = fs::File::options().create(true).append(true).open("/run/csi-calls")?;
    Ok(writeln!(calls, "{method} {id}")?)
}

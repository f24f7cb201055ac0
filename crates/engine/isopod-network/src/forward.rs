//! Published ports of an engine without root's rights: a process for each, which goes on when the
//! engine is killed.
//!
//! It has a socket of the host, and is itself in the network namespace where the container's
//! address is known. Who connects is seen by the container as the bridge.

use crate::error::{Error, Result};
use crate::held;
use crate::ports::{Protocol, Publication};
use isopod_base::lock;
use isopod_sys::clone;
use rustix::net::sockopt;
use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;

/// Files of the processes, in the directory of the engine's networks.
pub(crate) const DIRECTORY: &str = "ports";
/// The file that the namespace is mounted on, in the same directory.
pub(crate) const NAMESPACE: &str = "namespace";

/// Connections of one port at a time; more wait.
const CONNECTIONS: usize = 4096;
/// Bytes on their way in each direction of a connection.
const BUFFER: usize = 64 << 10;
/// The most UDP senders that one port tracks. They are forgotten when no reply comes in time.
const SENDERS: usize = 4096;
const SILENCE: Duration = Duration::from_secs(90);
/// Connections that wait to be accepted.
const BACKLOG: i32 = 4096;
/// The pause after no connection could be taken, for lack of descriptors most likely.
const PAUSE: Duration = Duration::from_millis(50);

fn file(directory: &Path, one: &Publication) -> PathBuf {
    let name = format!("{}-{}-{}", one.protocol, one.host, one.host_port);
    directory.join(DIRECTORY).join(name)
}

pub(crate) fn is_running(directory: &Path, one: &Publication) -> bool {
    held::is_running(&file(directory, one))
}

pub(crate) fn end(directory: &Path, one: &Publication) {
    held::end(&file(directory, one));
}

/// Makes a port's process accept no more, and end with its last connection.
pub(crate) fn retire(directory: &Path, one: &Publication) {
    held::release(&file(directory, one));
}

pub(crate) fn keep_only(directory: &Path, published: &[Publication]) {
    let wanted: Vec<PathBuf> = published.iter().map(|one| file(directory, one)).collect();
    let present = std::fs::read_dir(directory.join(DIRECTORY)).into_iter().flatten().flatten();
    present.map(|entry| entry.path()).filter(|path| !wanted.contains(path)).for_each(|path| {
        held::end(&path);
    });
}

/// Starts the process for a port whose socket is bound. Connections are taken when this returns.
pub(crate) fn start(
    program: &Path,
    directory: &Path,
    one: &Publication,
    socket: OwnedFd,
) -> Result<()> {
    listen(&socket, one)?;
    let target = SocketAddr::new(one.container, one.container_port);
    let mut command = Command::new(program);
    command
        .arg0("isopod")
        .arg("port-forwarder")
        .arg(directory.join(NAMESPACE))
        .arg(one.protocol.to_string())
        .arg(target.to_string())
        .env_clear()
        .stdout(socket)
        .stderr(Stdio::null());
    held::start(&file(directory, one), &mut command)
}

/// Makes a bound socket queue connections or datagrams.
pub(crate) fn listen(socket: &OwnedFd, one: &Publication) -> Result<()> {
    let host = SocketAddr::new(one.host, one.host_port);
    match one.protocol {
        // Connections inherit SO_REUSEADDR. Without it, those in TIME_WAIT would block the port.
        Protocol::Tcp => sockopt::set_socket_reuseaddr(socket, true)
            .and_then(|()| rustix::net::listen(socket, BACKLOG)),
        // The socket only reserved the port until now, and so has next to no buffer.
        Protocol::Udp => sockopt::set_socket_recv_buffer_size(socket, BUFFER * 4),
        Protocol::Sctp => {
            return Err(Error::invalid(format!(
                "cannot publish port {host}/sctp: rootless mode and iptables=false support only tcp and udp"
            )));
        }
    }
    .map_err(Error::system(format!("listen on {host}")))
}

/// `isopod port-forwarder NAMESPACE tcp|udp ADDRESS:PORT`, with the host's socket as standard
/// output. Returns the exit code.
pub fn main(args: Vec<OsString>) -> i32 {
    let [_, namespace, protocol, target] = args.as_slice() else { return usage() };
    let Some(target) = target.to_str().and_then(|text| text.parse().ok()) else { return usage() };
    match run(Path::new(namespace), protocol == "udp", target) {
        Ok(()) => 0,
        Err(error) => {
            // A closed standard error leaves nowhere to report that, here or below.
            let _ = writeln!(io::stderr(), "isopod port-forwarder: {error}");
            1
        }
    }
}

fn usage() -> i32 {
    let _ = writeln!(
        io::stderr(),
        "Usage: isopod port-forwarder NAMESPACE {{tcp|udp}} ADDRESS:PORT\n\
         Internal command: the rootless engine starts one for each published port."
    );
    2
}

fn run(namespace: &Path, udp: bool, target: SocketAddr) -> io::Result<()> {
    let socket = io::stdout().as_fd().try_clone_to_owned()?;
    clone::enter_namespaces(File::open(namespace)?.as_fd(), clone::NEW_NETWORK)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let protocol = if udp { Protocol::Udp } else { Protocol::Tcp };
    let free = Arc::new(Semaphore::new(CONNECTIONS));

    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            outcome = relay(socket, protocol, vec![target], Arc::clone(&free)) => return outcome,
            _ = terminate.recv() => {}
        }

        // The standard output is the last copy of the socket, and would keep the port bound.
        rustix::stdio::dup2_stdout(io::stderr())?;
        free.acquire_many(CONNECTIONS as u32).await.map(drop).map_err(io::Error::other)
    })
}

/// Relays a listening socket. TCP goes to the first target that accepts, UDP to the first target.
pub(crate) async fn serve(
    socket: OwnedFd,
    protocol: Protocol,
    targets: Vec<SocketAddr>,
) -> io::Result<()> {
    relay(socket, protocol, targets, Arc::new(Semaphore::new(CONNECTIONS))).await
}

/// As [`serve`]. Each TCP connection holds a permit of `free`.
async fn relay(
    socket: OwnedFd,
    protocol: Protocol,
    targets: Vec<SocketAddr>,
    free: Arc<Semaphore>,
) -> io::Result<()> {
    rustix::io::ioctl_fionbio(&socket, true)?;
    match (protocol, targets.first()) {
        (Protocol::Udp, Some(&target)) => {
            forward_datagrams(UdpSocket::from_std(socket.into())?, target).await
        }
        _ => forward_connections(&TcpListener::from_std(socket.into())?, &targets, free).await,
    }
}

async fn forward_connections(
    listener: &TcpListener,
    targets: &[SocketAddr],
    free: Arc<Semaphore>,
) -> io::Result<()> {
    loop {
        let place = Arc::clone(&free).acquire_owned().await.map_err(io::Error::other)?;
        let Ok((mut client, _)) = listener.accept().await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let targets = targets.to_vec();
        tokio::spawn(async move {
            // Who cannot be served is hung up on, as the container itself would.
            if let Ok(mut server) = TcpStream::connect(targets.as_slice()).await {
                // Without these it is only slower, and a failed copy closes both sides.
                let _ = client.set_nodelay(true);
                let _ = server.set_nodelay(true);
                let _ = tokio::io::copy_bidirectional_with_sizes(
                    &mut client,
                    &mut server,
                    BUFFER,
                    BUFFER,
                )
                .await;
            }
            drop(place);
        });
    }
}

/// Sockets towards the container, by who sends.
type Senders = Arc<Mutex<HashMap<SocketAddr, Arc<UdpSocket>>>>;

async fn forward_datagrams(socket: UdpSocket, target: SocketAddr) -> io::Result<()> {
    let (socket, senders) = (Arc::new(socket), Senders::default());
    loop {
        // An idle port holds no buffer: a published range may have thousands.
        socket.readable().await?;
        let mut datagram = Vec::with_capacity(BUFFER);
        // The answer "unreachable" to what was sent before is reported here, and concerns nobody.
        let Ok((_, sender)) = socket.try_recv_buf_from(&mut datagram) else { continue };
        let known = lock(&senders).get(&sender).cloned();
        let server = match known {
            Some(server) => server,
            None if lock(&senders).len() >= SENDERS => continue,
            None => {
                let any = if target.is_ipv6() {
                    IpAddr::from(Ipv6Addr::UNSPECIFIED)
                } else {
                    IpAddr::from(Ipv4Addr::UNSPECIFIED)
                };
                let Ok(server) = UdpSocket::bind((any, 0)).await else { continue };
                if server.connect(target).await.is_err() {
                    continue;
                }
                let server = Arc::new(server);
                lock(&senders).insert(sender, Arc::clone(&server));
                let (socket, senders) = (Arc::downgrade(&socket), Arc::clone(&senders));
                tokio::spawn(return_answers(socket, Arc::clone(&server), sender, senders));
                server
            }
        };
        // UDP may lose datagrams.
        let _ = server.send(&datagram).await;
    }
}

/// Until there are none for a while, or the container does not listen.
async fn return_answers(
    socket: Weak<UdpSocket>,
    server: Arc<UdpSocket>,
    sender: SocketAddr,
    senders: Senders,
) {
    let mut answer = vec![0; BUFFER];
    while let Ok(Ok(length)) = tokio::time::timeout(SILENCE, server.recv(&mut answer)).await {
        let Some(socket) = socket.upgrade() else { break };
        // UDP may lose datagrams.
        let _ = socket.send_to(&answer[..length], sender).await;
    }
    lock(&senders).remove(&sender);
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    fn runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
    }

    #[test]
    fn connections_end_on_both_sides_apart() {
        runtime().block_on(async {
            let server = TcpListener::bind("127.0.0.1:0").await.expect("binds");
            let target = server.local_addr().expect("bound");
            let front = TcpListener::bind("127.0.0.1:0").await.expect("binds");
            let address = front.local_addr().expect("bound");
            let free = Arc::new(Semaphore::new(CONNECTIONS));
            tokio::spawn(async move { forward_connections(&front, &[target], free).await });
            let mut client = TcpStream::connect(address).await.expect("connects");
            client.write_all(b"question").await.expect("sends");
            client.shutdown().await.expect("no more to ask");
            let (mut serving, _) = server.accept().await.expect("arrives");
            let mut text = String::new();
            serving.read_to_string(&mut text).await.expect("reads to the end");
            serving.write_all(b"answer").await.expect("sends");
            drop(serving);
            client.read_to_string(&mut text).await.expect("reads to the end");
            assert_eq!(text, "questionanswer");
        });
    }

    #[test]
    fn datagrams_find_back_to_who_asked() {
        runtime().block_on(async {
            let bind = || async { UdpSocket::bind("127.0.0.1:0").await.expect("binds") };
            let (server, front) = (bind().await, bind().await);
            let (target, address) =
                (server.local_addr().expect("bound"), front.local_addr().expect("bound"));
            tokio::spawn(forward_datagrams(front, target));
            let clients = [bind().await, bind().await];
            for (number, client) in clients.iter().enumerate() {
                client.send_to(&[number as u8], address).await.expect("sends");
            }
            let mut byte = [0];
            for _ in &clients {
                let (_, from) = server.recv_from(&mut byte).await.expect("arrives");
                server.send_to(&[byte[0] + 10], from).await.expect("answers");
            }
            for (number, client) in clients.iter().enumerate() {
                let (_, from) = client.recv_from(&mut byte).await.expect("arrives");
                assert_eq!((from, byte[0]), (address, number as u8 + 10));
            }
        });
    }
}

//! Connects a client's streams to a process or to a pod's ports.

use std::future::pending;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use isopod_cri::{Status, v1};
use isopod_engine::{AttachContainer, Attached, CreateExec, StreamKind};
use isopod_network::Namespace;
use isopod_streams::{
    Connection, Forward, Process, ProcessOptions, Protocol, Stream, accept_ports, accept_process,
    parse_size,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use crate::containers::state_of;
use crate::service::{Result, Service, status};

/// The timeout for a terminal's initial size, which is awaited so that the process starts with it.
const FIRST_SIZE_WAIT: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A request that waits for its client's connection.
#[derive(Debug)]
pub(crate) enum Session {
    /// An exec, or without a command an attach.
    Process {
        container_id: String,
        command: Option<Vec<String>>,
        options: ProcessOptions,
    },
    Ports {
        sandbox_id: String,
        ports: Vec<u16>,
    },
}

impl Service {
    pub(crate) async fn offer_process(
        &self,
        id: &str,
        command: Option<Vec<String>>,
        options: ProcessOptions,
    ) -> Result<String> {
        let container = self.container(id)?;
        if state_of(&container) != v1::ContainerState::ContainerRunning {
            return Err(Status::failed_precondition(format!("container {id:?} is not running")));
        }
        if options.tty && options.stderr {
            return Err(Status::invalid_argument("tty and stderr cannot both be true"));
        }
        if !(options.stdin || options.stdout || options.stderr) {
            return Err(Status::invalid_argument("one of stdin, stdout, or stderr must be set"));
        }
        self.offer(Session::Process { container_id: container.id, command, options }).await
    }

    pub(crate) async fn offer_ports(&self, request: v1::PortForwardRequest) -> Result<String> {
        let sandbox = self.pods.find(&request.pod_sandbox_id).map_err(status)?;
        let port = |&port| {
            u16::try_from(port)
                .map_err(|_| Status::invalid_argument(format!("invalid port {port}")))
        };
        let ports = request.port.iter().map(port).collect::<Result<_>>()?;
        self.offer(Session::Ports { sandbox_id: sandbox.id.clone(), ports }).await
    }

    pub(crate) async fn run_session(
        self,
        session: Session,
        connection: Connection,
        protocol: Protocol,
    ) -> Option<()> {
        match session {
            Session::Process { container_id, command, options } => {
                let mut client = accept_process(connection, protocol, options).await?;
                let outcome = match command {
                    Some(command) => {
                        self.exec_for(&mut client, &container_id, command, options).await
                    }
                    None => self.attach_for(&mut client, &container_id, options).await,
                };
                client.finish(outcome.map_err(|status| status.message().to_owned())).await;
                Some(())
            }
            Session::Ports { sandbox_id, ports } => {
                let serve =
                    |forward| drop(tokio::spawn(self.clone().forward(sandbox_id.clone(), forward)));
                accept_ports(connection, protocol, &ports, &serve).await
            }
        }
    }

    async fn exec_for(
        &self,
        client: &mut Process,
        id: &str,
        cmd: Vec<String>,
        options: ProcessOptions,
    ) -> Result<i32> {
        let ProcessOptions {
            stdin: attach_stdin,
            stdout: attach_stdout,
            stderr: attach_stderr,
            tty,
        } = options;
        let mut exec = CreateExec {
            cmd,
            tty,
            attach_stdin,
            attach_stdout,
            attach_stderr,
            ..Default::default()
        };
        if let Some(sizes) = &mut client.resize
            && let Ok(Some(message)) = tokio::time::timeout(FIRST_SIZE_WAIT, sizes.recv()).await
        {
            exec.console_size =
                <[u16; 2]>::from(parse_size(&message).unwrap_or_default()).map(u32::from);
        }
        let (session, mut attached) = self.spawn(id, exec).await?;
        forward_stdin(client, &mut attached);
        if self.relay(client, attached, id, Some(&session)).await.is_none() && tty {
            // Nobody can reach this terminal again.
            self.engine.execs.kill_exec(&session);
        }
        self.exit_code(&session).await
    }

    async fn attach_for(
        &self,
        client: &mut Process,
        id: &str,
        options: ProcessOptions,
    ) -> Result<i32> {
        let ProcessOptions { stdin, stdout, stderr, .. } = options;
        let streams = AttachContainer { stdin, stdout, stderr, logs: false, stream: true };
        // The engine would wait for the next start of a container that has exited.
        let container = self.container(id)?;
        if state_of(&container) != v1::ContainerState::ContainerRunning {
            return Ok(0);
        }

        let config =
            self.engine.inspector.container(&container.id, false).await.map_err(status)?.config;
        let mut attached = self.engine.logs.attach_container(id, streams).await.map_err(status)?;
        let typing = forward_stdin(client, &mut attached);
        // If the container's stdin stays open, the end of the client's detaches, as in containerd.
        // `kubectl run --leave-stdin-open` would otherwise never return.
        let detached = async {
            match typing.filter(|_| !config.stdin_once) {
                Some(typing) => drop(typing.await),
                None => pending().await,
            }
        };
        tokio::select! {
            _ = self.relay(client, attached, id, None) => {}
            () = detached => {}
        }
        Ok(0)
    }

    /// Copies until the process's output ends; `None` if the client left first.
    async fn relay(
        &self,
        client: &mut Process,
        attached: Attached,
        id: &str,
        exec: Option<&str>,
    ) -> Option<()> {
        let Attached { mut output, .. } = attached;
        let resize = async {
            while let Some(sizes) = &mut client.resize
                && let Some(message) = sizes.recv().await
            {
                let Some((height, width)) = parse_size(&message) else { continue };
                // The process may have exited.
                let _ = match exec {
                    Some(exec) => self.engine.execs.resize_exec(exec, height, width).await,
                    None => self.engine.logs.resize_container(id, height, width).await,
                };
            }
            pending().await
        };
        let copy = async {
            while let Some(Ok(frame)) = output.next().await {
                let target = if frame.stream == StreamKind::Stderr {
                    &client.stderr
                } else {
                    &client.stdout
                };
                if let Some(target) = target {
                    target.send(frame.data).await.ok()?;
                }
            }
            Some(())
        };
        tokio::select! {
            copied = copy => copied,
            never = resize => never,
            () = client.status.disconnected() => None,
        }
    }

    async fn forward(self, sandbox_id: String, forward: Forward) {
        let Forward { port, mut data, error } = forward;
        let dialed = tokio::task::spawn_blocking(move || self.dial(&sandbox_id, port)).await;
        match dialed.map_err(io::Error::other).flatten() {
            // kubectl ends the whole session at any error, which one reset must not cause.
            Ok(socket) => drop(copy_socket(socket, &mut data).await),
            Err(cause) => drop(
                error
                    .send(format!("error forwarding port {port} to the pod: {cause}").into())
                    .await,
            ),
        }
        data.output.end().await;
        error.end().await;
    }

    /// Connects to the loopback address inside a sandbox.
    fn dial(&self, sandbox_id: &str, port: u16) -> io::Result<TcpStream> {
        let to = |address: IpAddr| {
            std::net::TcpStream::connect_timeout(&SocketAddr::new(address, port), CONNECT_TIMEOUT)
        };
        let connect = || {
            to(Ipv4Addr::LOCALHOST.into())
                .or_else(|first| to(Ipv6Addr::LOCALHOST.into()).map_err(|_| first))
        };
        let sandbox = self.pods.find(sandbox_id).ok().filter(|sandbox| sandbox.ready);
        let socket = if sandbox
            .ok_or_else(|| io::Error::other("the sandbox is not running"))?
            .config
            .host_network
        {
            connect()?
        } else {
            let pinned = Namespace::mounted_at(&self.pods.directory(sandbox_id).join("net"));
            let namespace = pinned.map_err(io::Error::other)?.ok_or(io::ErrorKind::NotFound)?;
            namespace.run(|| Ok(connect())).map_err(io::Error::other)??
        };
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
        TcpStream::from_std(socket)
    }
}

/// Starts a task that copies the client's input, if there is any, until it ends.
fn forward_stdin(client: &mut Process, attached: &mut Attached) -> Option<JoinHandle<()>> {
    let mut typed = client.stdin.take()?;
    let mut input = attached.input.take()?;
    let copy = async move {
        while let Some(data) = typed.recv().await {
            input.write(&data).await?;
        }
        input.close().await
    };
    // A process that has exited takes no input, and the end of its output ends the session.
    Some(tokio::spawn(async move {
        if copy.await.is_err() {
            tracing::debug!("a process no longer reads its stdin");
        }
    }))
}

/// Copies both ways until the pod closes the connection or the client leaves.
async fn copy_socket(
    mut socket: TcpStream,
    Stream { input, output }: &mut Stream,
) -> io::Result<()> {
    let (mut from_pod, mut to_pod) = socket.split();
    let upstream = async {
        while let Some(data) = input.recv().await {
            // A pod that stops reading may still have an answer to send.
            let _ = to_pod.write_all(&data).await;
        }
        // The pod may have closed first.
        let _ = to_pod.shutdown().await;
        output.disconnected().await;
    };
    let downstream = async {
        let mut buffer = vec![0; 32 << 10];
        while let length @ 1.. = from_pod.read(&mut buffer).await? {
            output.send(buffer[..length].to_vec().into()).await?;
        }
        Ok(())
    };
    tokio::select! {
        () = upstream => Ok(()),
        copied = downstream => copied,
    }
}

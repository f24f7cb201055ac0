//! Connections: the host key, authentication, and the requests on a channel.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use russh::keys::PrivateKey;
use russh::keys::ssh_key::LineEnding;
use russh::keys::ssh_key::private::Ed25519Keypair;
use russh::server::{Auth, ChannelOpenHandle, Config, Handler, Msg, Session, VerifiedPublicKey};
use russh::{Channel, ChannelId, MethodKind, MethodSet, Pty};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot};

use crate::account::Account;
use crate::session::{self, Terminal};

const HOST_KEY: &str = "etc/ssh/ssh_host_ed25519_key";
/// Connections that may be unauthenticated at once, and the time that each has.
const MAX_STARTUPS: usize = 64;
const LOGIN_GRACE: Duration = Duration::from_secs(60);

/// The server's settings.
#[derive(Debug)]
pub struct Server {
    /// The root of the account files, the home directories and the host key.
    pub root: PathBuf,
    /// The helper's command line, to which the user's name and the command are appended.
    pub helper: Vec<String>,
}

impl Server {
    /// Accepts connections for ever. The host key is created on first use.
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        let mut config = Config::default();
        config.keys = vec![self.host_key().map_err(io::Error::other)?];
        config.methods = MethodSet::from(&[MethodKind::PublicKey][..]);
        config.auth_rejection_time_initial = Some(Duration::ZERO);
        config.inactivity_timeout = None;
        config.keepalive_interval = Some(Duration::from_secs(60));
        let config = Arc::new(config);
        let (server, startups) = (Arc::new(self), Arc::new(Semaphore::new(MAX_STARTUPS)));
        loop {
            let startup = startups.clone().acquire_owned().await;
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let login = log_in(server.clone(), config.clone(), stream);
            tokio::spawn(async move {
                login.await.ok();
                drop(startup);
            });
        }
    }

    fn host_key(&self) -> Result<PrivateKey, Box<dyn std::error::Error + Send + Sync>> {
        let path = self.root.join(HOST_KEY);
        if !path.exists() {
            let key = PrivateKey::from(Ed25519Keypair::from_seed(&isopod_base::id::random_bytes()));
            std::fs::create_dir_all(self.root.join("etc/ssh"))?;
            isopod_base::files::replace(&path, key.to_openssh(LineEnding::LF)?.as_bytes(), 0o600)?;
        }
        Ok(PrivateKey::from_openssh(std::fs::read(path)?)?)
    }
}

/// Starts a connection's task, and returns once the client has logged in or has been cut off.
async fn log_in(server: Arc<Server>, config: Arc<Config>, stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let stream = stream.into_std()?;
    let (socket, stream) = (stream.try_clone()?, TcpStream::from_std(stream)?);
    let (sender, logged_in) = oneshot::channel();
    let connection = Connection {
        server,
        user: String::new(),
        logged_in: Some(sender),
        channels: HashMap::new(),
    };
    tokio::spawn(async move { russh::server::run_stream(config, stream, connection).await?.await });
    match tokio::time::timeout(LOGIN_GRACE, logged_in).await {
        Ok(Ok(())) => Ok(()),
        _ => socket.shutdown(std::net::Shutdown::Both),
    }
}

struct Connection {
    server: Arc<Server>,
    user: String,
    logged_in: Option<oneshot::Sender<()>>,
    /// The channels that have not started a process yet.
    channels: HashMap<ChannelId, (Channel<Msg>, Option<Terminal>)>,
}

impl Connection {
    fn start(
        &mut self,
        id: ChannelId,
        command: Option<&[u8]>,
        session: &mut Session,
    ) -> Result<(), russh::Error> {
        use std::os::unix::ffi::OsStrExt;

        let Some((channel, terminal)) = self.channels.remove(&id) else {
            return session.channel_failure(id);
        };
        let mut helper = tokio::process::Command::new(&self.server.helper[0]);
        helper.args(&self.server.helper[1..]).arg(&self.user).env_clear();
        helper.args(command.map(std::ffi::OsStr::from_bytes));
        tokio::spawn(session::run(channel, helper, terminal));
        session.channel_success(id)
    }
}

impl Handler for Connection {
    type Error = russh::Error;

    async fn auth_publickey(
        &mut self,
        user: &str,
        key: VerifiedPublicKey<'_>,
    ) -> Result<Auth, Self::Error> {
        let account = Account::find(&self.server.root, user);
        if !account.is_some_and(|account| account.authorizes(key.public_key)) {
            tracing::warn!(?user, "rejected a key");
            return Ok(Auth::reject());
        }
        tracing::info!(?user, "accepted a key");
        self.user = user.into();
        self.logged_in.take().map(|sender| sender.send(()));
        Ok(Auth::Accept)
    }

    async fn channel_open_session(
        &mut self,
        channel: Channel<Msg>,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Result<(), Self::Error> {
        self.channels.insert(channel.id(), (channel, None));
        reply.accept().await;
        Ok(())
    }

    async fn channel_close(&mut self, id: ChannelId, _: &mut Session) -> Result<(), Self::Error> {
        self.channels.remove(&id);
        Ok(())
    }

    async fn pty_request(
        &mut self,
        id: ChannelId,
        term: &str,
        columns: u32,
        rows: u32,
        _: u32,
        _: u32,
        _: &[(Pty, u32)],
        session: &mut Session,
    ) -> Result<(), Self::Error> {
        let Some((_, terminal)) = self.channels.get_mut(&id) else {
            return session.channel_failure(id);
        };
        *terminal = Some(Terminal { name: term.into(), columns, rows });
        session.channel_success(id)
    }

    async fn shell_request(
        &mut self,
        id: ChannelId,
        session: &mut Session,
    ) -> Result<(), Self::Error> {
        self.start(id, None, session)
    }

    async fn exec_request(
        &mut self,
        id: ChannelId,
        command: &[u8],
        session: &mut Session,
    ) -> Result<(), Self::Error> {
        self.start(id, Some(command), session)
    }

    async fn subsystem_request(
        &mut self,
        id: ChannelId,
        _: &str,
        session: &mut Session,
    ) -> Result<(), Self::Error> {
        session.channel_failure(id)
    }
}

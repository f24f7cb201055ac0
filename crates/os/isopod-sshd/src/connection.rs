//! One connection: authentication, and the requests on its channels.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use isopod_base::chain;
use isopod_base::times::Timestamp;
use russh::server::{Auth, ChannelOpenHandle, Handler, Msg, Session, VerifiedPublicKey};
use russh::{Channel, ChannelId, ChannelOpenFailure, Pty};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::account::{Account, SFTP_VARIABLE};
use crate::authorized_keys::{self, KeyOptions, parse_key};
use crate::config::inside;
use crate::error::Refusal;
use crate::policy::{Credential, INTERNAL_SFTP, Login, Policy, lists_algorithm};
use crate::server::Shared;
use crate::session::{self, Terminal};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Connection {
    shared: Arc<Shared>,
    client: SocketAddr,
    local: SocketAddr,
    grant: Option<Grant>,
    logged_in: Option<oneshot::Sender<()>>,
    /// The tasks of the session channels that have started a process.
    running: HashMap<ChannelId, JoinHandle<()>>,
    /// The session channels that have not started one yet.
    pending: HashMap<ChannelId, (Channel<Msg>, Option<Terminal>)>,
}

/// The rights of a client that has logged in.
struct Grant {
    user: String,
    has_shell: bool,
    policy: Policy,
    key: KeyOptions,
}

/// The program that a client asks for.
#[derive(Clone, Copy)]
enum Program<'a> {
    Shell,
    Command(&'a [u8]),
    Sftp,
}

impl Connection {
    pub(crate) fn new(
        shared: Arc<Shared>,
        client: SocketAddr,
        local: SocketAddr,
        logged_in: oneshot::Sender<()>,
    ) -> Self {
        // A socket on `::` reports IPv4 addresses in their IPv6 form.
        let canonical =
            |socket: SocketAddr| SocketAddr::new(socket.ip().to_canonical(), socket.port());
        Self {
            shared,
            client: canonical(client),
            local: canonical(local),
            grant: None,
            logged_in: Some(logged_in),
            running: HashMap::new(),
            pending: HashMap::new(),
        }
    }

    /// Returns a user's account, and the names of its groups.
    fn account(&self, user: &str) -> Result<(Account, Vec<String>), Refusal> {
        let root = &self.shared.server.root;
        let account = Account::find(root, user).ok_or(Refusal::UnknownUser)?;
        let groups = account.groups(root);
        let groups =
            groups.map_err(|source| Refusal::AccountFile { path: "/etc/group", source })?;
        Ok((account, groups.into_iter().map(|(name, _)| name).collect()))
    }

    fn login<'a>(&self, user: &'a str, account: &Account, groups: &'a [String]) -> Login<'a> {
        Login {
            user,
            is_root: account.uid == 0,
            groups,
            client: self.client.ip(),
            server: self.local,
        }
    }

    fn accept(&mut self, grant: Grant) -> Auth {
        self.grant = Some(grant);
        // Nobody listens any more if the grace time is over, and then the socket is shut down.
        self.logged_in.take().map(|sender| sender.send(()));
        Auth::Accept
    }

    /// Decides about a password.
    async fn authorize_password(&mut self, user: &str, password: &str) -> Result<Grant, Refusal> {
        let shared = self.shared.clone();
        shared.passwords.begin_attempt(self.client.ip(), Instant::now())?;

        let (account, groups) = self.account(user)?;
        let login = self.login(user, &account, &groups);
        let policy = shared.config.policy(&login)?;
        policy.admits(&login, Credential::Password)?;

        shared.passwords.check(&shared.server.root, user, password).await?;
        shared.passwords.record_success(self.client.ip());
        let key = KeyOptions::default();
        Ok(Grant { user: user.into(), has_shell: account.has_shell(), policy, key })
    }

    /// Decides about a key whose signature is verified.
    fn authorize_key(&self, user: &str, key: &VerifiedPublicKey<'_>) -> Result<Grant, Refusal> {
        let root = &self.shared.server.root;
        let client = self.client.ip();
        let (account, groups) = self.account(user)?;
        let login = self.login(user, &account, &groups);
        let policy = self.shared.config.policy(&login)?;

        if !lists_algorithm(policy.key_algorithms.as_deref(), key.algorithm.as_str()) {
            return Err(Refusal::Forbidden { keyword: "PubkeyAcceptedAlgorithms" });
        }
        if let Some(file) = &policy.revoked_keys {
            // A list that cannot be read, such as a binary one, might hold any key.
            let text = std::fs::read_to_string(inside(root, file));
            let text = text.map_err(Refusal::RevokedKeysUnreadable)?;
            let mut lines = text
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty() && !line.starts_with('#'));
            if lines.any(|line| {
                parse_key(line)
                    .is_none_or(|revoked| revoked.key_data() == key.public_key.key_data())
            }) {
                return Err(Refusal::Forbidden { keyword: "RevokedKeys" });
            }
        }

        let now = Timestamp::now().seconds();
        let files = account.authorized_keys(root, &policy);
        let options =
            files.iter().find_map(|text| authorized_keys::find(text, key.public_key, client, now));
        let options = options.ok_or(Refusal::KeyNotAuthorized)?;
        let has_command = options.command.is_some();
        policy.admits(
            &login,
            if has_command { Credential::KeyWithCommand } else { Credential::Key },
        )?;
        Ok(Grant { user: user.into(), has_shell: account.has_shell(), policy, key: options })
    }

    fn start(
        &mut self,
        id: ChannelId,
        requested: Program<'_>,
        session: &mut Session,
    ) -> Result<(), russh::Error> {
        let Some(grant) = &self.grant else { return session.channel_failure(id) };
        let forced = grant.policy.force_command.as_ref().or(grant.key.command.as_ref());
        let is_sftp = |command: &str| command.split_whitespace().next() == Some(INTERNAL_SFTP);
        let program = match (forced, requested) {
            (Some(command), Program::Sftp) if is_sftp(command) => Program::Sftp,
            (Some(command), _) if is_sftp(command) => return session.channel_failure(id),
            (Some(command), _) => Program::Command(command.as_bytes()),
            // OpenSSH's external SFTP server is started by the user's shell.
            (None, Program::Sftp) if !grant.has_shell && !grant.policy.internal_sftp => {
                return session.channel_failure(id);
            }
            (None, requested) => requested,
        };
        let Some((channel, terminal)) = self.pending.remove(&id) else {
            return session.channel_failure(id);
        };

        let line = &self.shared.server.helper;
        let mut helper = tokio::process::Command::new(&line[0]);
        helper.args(&line[1..]).arg(&grant.user).env_clear();
        let ends = [self.client, self.local].map(|end| format!("{} {}", end.ip(), end.port()));
        helper.env("SSH_CONNECTION", ends.join(" "));
        if let (Some(_), Program::Command(original)) = (forced, requested) {
            helper.env("SSH_ORIGINAL_COMMAND", OsStr::from_bytes(original));
        }
        match program {
            Program::Shell => {}
            Program::Command(command) => _ = helper.arg(OsStr::from_bytes(command)),
            Program::Sftp => _ = helper.env(SFTP_VARIABLE, "1"),
        }
        self.running.insert(id, tokio::spawn(session::run(channel, helper, terminal)));
        session.channel_success(id)
    }
}

/// Connects a channel to a TCP destination.
async fn forward(channel: Channel<Msg>, reply: ChannelOpenHandle, host: String, port: u16) {
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, async {
        let addresses =
            tokio::task::spawn_blocking(move || isopod_dns::lookup(&host)).await.ok()?;
        let sockets: Vec<_> =
            addresses.ok()?.iter().map(|address| SocketAddr::new(*address, port)).collect();
        TcpStream::connect(&sockets[..]).await.ok()
    });
    let Ok(Some(mut stream)) = connected.await else {
        return reply.reject(ChannelOpenFailure::ConnectFailed).await;
    };
    reply.accept().await;
    if let Err(error) = tokio::io::copy_bidirectional(&mut channel.into_stream(), &mut stream).await
    {
        tracing::debug!(port, "a forwarded connection has failed: {error}");
    }
}

impl Handler for Connection {
    type Error = russh::Error;

    async fn authentication_banner(&mut self) -> Result<Option<String>, Self::Error> {
        let Shared { server, config, .. } = &*self.shared;
        let file = config.banner.as_ref().filter(|file| *file != "none");
        Ok(file.and_then(|file| std::fs::read_to_string(inside(&server.root, file)).ok()))
    }

    async fn auth_publickey(
        &mut self,
        user: &str,
        key: VerifiedPublicKey<'_>,
    ) -> Result<Auth, Self::Error> {
        match self.authorize_key(user, &key) {
            Ok(grant) => {
                tracing::info!(?user, client = %self.client, "accepted a key");
                Ok(self.accept(grant))
            }
            Err(reason) => {
                tracing::warn!(?user, client = %self.client, "rejected a key: {}", chain(&reason));
                Ok(Auth::reject())
            }
        }
    }

    async fn auth_password(&mut self, user: &str, password: &str) -> Result<Auth, Self::Error> {
        let reason = match self.authorize_password(user, password).await {
            Ok(grant) => {
                tracing::info!(?user, client = %self.client, "accepted a password");
                return Ok(self.accept(grant));
            }
            Err(reason) => reason,
        };

        // An unknown name may be a password that was typed too early.
        let is_known = !matches!(reason, Refusal::UnknownUser | Refusal::TooManyAttempts);
        let user = is_known.then_some(user);
        tracing::warn!(user, client = %self.client, "rejected a password: {}", chain(&reason));

        // russh delays each rejection to a second, whatever its reason, and enforces MaxAuthTries.
        // Without the list of methods, it would allow no second try.
        let methods = self.shared.transport.methods.clone();
        Ok(Auth::Reject { proceed_with_methods: Some(methods), partial_success: false })
    }

    async fn channel_open_session(
        &mut self,
        channel: Channel<Msg>,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Result<(), Self::Error> {
        self.running.retain(|_, task| !task.is_finished());
        let sessions = self.running.len() + self.pending.len();
        if self.grant.as_ref().is_none_or(|grant| sessions >= grant.policy.max_sessions) {
            reply.reject(ChannelOpenFailure::AdministrativelyProhibited).await;
            return Ok(());
        }
        self.pending.insert(channel.id(), (channel, None));
        reply.accept().await;
        Ok(())
    }

    async fn channel_open_direct_tcpip(
        &mut self,
        channel: Channel<Msg>,
        host: &str,
        port: u32,
        _: &str,
        _: u32,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Result<(), Self::Error> {
        match (&self.grant, u16::try_from(port)) {
            (Some(grant), Ok(port))
                if grant.policy.may_open(host, port) && grant.key.may_open(host, port) =>
            {
                tokio::spawn(forward(channel, reply, host.to_owned(), port));
            }
            _ => reply.reject(ChannelOpenFailure::AdministrativelyProhibited).await,
        }
        Ok(())
    }

    async fn channel_close(&mut self, id: ChannelId, _: &mut Session) -> Result<(), Self::Error> {
        self.running.remove(&id);
        self.pending.remove(&id);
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
        let is_allowed =
            self.grant.as_ref().is_some_and(|grant| grant.policy.permit_tty && !grant.key.no_pty);
        let Some((_, terminal)) = self.pending.get_mut(&id).filter(|_| is_allowed) else {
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
        self.start(id, Program::Shell, session)
    }

    async fn exec_request(
        &mut self,
        id: ChannelId,
        command: &[u8],
        session: &mut Session,
    ) -> Result<(), Self::Error> {
        self.start(id, Program::Command(command), session)
    }

    async fn subsystem_request(
        &mut self,
        id: ChannelId,
        name: &str,
        session: &mut Session,
    ) -> Result<(), Self::Error> {
        match name {
            "sftp" => self.start(id, Program::Sftp, session),
            _ => session.channel_failure(id),
        }
    }
}

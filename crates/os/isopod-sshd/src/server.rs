//! The listeners, the host keys, and the time that a client has to log in.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use russh::keys::ssh_key::LineEnding;
use russh::keys::ssh_key::private::Ed25519Keypair;
use russh::keys::{Algorithm, PrivateKey};
use russh::{MethodKind, MethodSet};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot};

use crate::config::{Config, inside};
use crate::connection::Connection;
use crate::password::Passwords;
use crate::policy::lists_algorithm;

/// The default host keys. The first is created if it is missing.
const HOST_KEYS: [&str; 3] =
    ["/etc/ssh/ssh_host_ed25519_key", "/etc/ssh/ssh_host_ecdsa_key", "/etc/ssh/ssh_host_rsa_key"];
/// Connections that may be unauthenticated at once, and the time that each has.
const MAX_STARTUPS: usize = 64;
const LOGIN_GRACE: Duration = Duration::from_secs(60);
const ALIVE_INTERVAL: Duration = Duration::from_secs(60);

/// The server's settings.
#[derive(Debug)]
pub struct Server {
    /// The root of the account files, the home directories, `sshd_config` and the host key.
    pub root: PathBuf,
    /// The helper's command line, to which the user's name and the command are appended.
    pub helper: Vec<String>,
}

/// The state that all connections share.
pub(crate) struct Shared {
    pub(crate) server: Server,
    pub(crate) config: Config,
    pub(crate) passwords: Passwords,
    pub(crate) transport: Arc<russh::server::Config>,
    startups: Arc<Semaphore>,
}

impl Server {
    /// Accepts connections for ever. The host key is created on first use.
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        let config = Config::load(&self.root).map_err(io::Error::other)?;
        self.serve_all(config, vec![listener]).await
    }

    /// Accepts connections on several listeners for ever.
    pub async fn serve_all(self, config: Config, listeners: Vec<TcpListener>) -> io::Result<()> {
        for (file, warning) in &config.warnings {
            tracing::warn!("{file}: {warning}");
        }
        let transport = Arc::new(self.transport(&config)?);
        let startups = Arc::new(Semaphore::new(MAX_STARTUPS));
        let shared = Arc::new(Shared {
            server: self,
            config,
            passwords: Passwords::new(),
            transport,
            startups,
        });

        let tasks = listeners.into_iter().map(|listener| accept(shared.clone(), listener));
        tasks.collect::<tokio::task::JoinSet<()>>().join_all().await;
        Ok(())
    }

    fn transport(&self, config: &Config) -> io::Result<russh::server::Config> {
        let mut transport = russh::server::Config::default();
        transport.keys = self.host_keys(config)?;
        let mut methods = vec![MethodKind::PublicKey];
        methods.extend(config.offers_passwords().then_some(MethodKind::Password));
        transport.methods = MethodSet::from(&methods[..]);
        transport.auth_rejection_time_initial = Some(Duration::ZERO);
        transport.inactivity_timeout = None;
        transport.keepalive_interval = Some(config.alive_interval.unwrap_or(ALIVE_INTERVAL))
            .filter(|interval| !interval.is_zero());
        transport.keepalive_max = config.alive_count.unwrap_or(transport.keepalive_max);
        transport.max_auth_attempts = config.auth_tries.unwrap_or(transport.max_auth_attempts);

        let offered = &mut transport.preferred;
        restrict("Ciphers", offered.cipher.to_mut(), config.ciphers.as_deref())?;
        restrict("MACs", offered.mac.to_mut(), config.macs.as_deref())?;
        restrict("KexAlgorithms", offered.kex.to_mut(), config.key_exchanges.as_deref())?;
        restrict("HostKeyAlgorithms", offered.key.to_mut(), config.host_key_algorithms.as_deref())?;

        // A server that runs and that nobody can reach would pass for healthy after an update.
        let is_offered = |key: &PrivateKey| {
            offered.key.iter().any(|algorithm| match (algorithm, key.algorithm()) {
                (Algorithm::Rsa { .. }, Algorithm::Rsa { .. }) => true,
                (algorithm, own) => *algorithm == own,
            })
        };
        if !transport.keys.iter().any(is_offered) {
            return Err(io::Error::other("HostKeyAlgorithms lists the type of no host key"));
        }
        Ok(transport)
    }

    fn host_keys(&self, config: &Config) -> io::Result<Vec<PrivateKey>> {
        let mut names: Vec<&str> = config.host_keys.iter().map(String::as_str).collect();
        if names.is_empty() {
            names.extend(HOST_KEYS);
        }
        if names.contains(&HOST_KEYS[0]) {
            ensure_host_key(&self.root)?;
        }

        let mut keys = Vec::new();
        for name in &names {
            match russh::keys::load_secret_key(inside(&self.root, name), None) {
                Ok(key) => keys.push(key),
                Err(_) if config.host_keys.is_empty() && !inside(&self.root, name).exists() => {}
                Err(error) => tracing::warn!("cannot load the host key {name}: {error}"),
            }
        }
        if keys.is_empty() {
            return Err(io::Error::other(format!("no usable host key in {}", names.join(", "))));
        }
        Ok(keys)
    }
}

/// Creates the default host key, unless it exists.
pub fn ensure_host_key(root: &Path) -> io::Result<()> {
    let path = inside(root, HOST_KEYS[0]);
    if path.try_exists()? {
        return Ok(());
    }

    let key = PrivateKey::from(Ed25519Keypair::from_seed(&isopod_base::id::random_bytes()));
    let text = key.to_openssh(LineEnding::LF).map_err(io::Error::other)?;
    std::fs::create_dir_all(root.join("etc/ssh"))?;
    isopod_base::files::replace(&path, text.as_bytes(), 0o600).map_err(io::Error::other)
}

/// Keeps the algorithms that a keyword lists.
fn restrict<T: AsRef<str>>(
    keyword: &str,
    names: &mut Vec<T>,
    list: Option<&str>,
) -> io::Result<()> {
    // These names in the list of key exchanges announce extensions of the protocol.
    let is_marker = |name: &T| {
        ["ext-info-", "kex-strict-"].iter().any(|start| name.as_ref().starts_with(start))
    };
    names.retain(|name| is_marker(name) || lists_algorithm(list, name.as_ref()));
    if names.iter().all(is_marker) {
        return Err(io::Error::other(format!("{keyword} lists no algorithm that this server has")));
    }
    Ok(())
}

async fn accept(shared: Arc<Shared>, listener: TcpListener) {
    loop {
        let startup = shared.startups.clone().acquire_owned().await;
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let login = log_in(shared.clone(), stream);
        tokio::spawn(async move {
            if let Err(error) = login.await {
                tracing::debug!("a connection has ended before its login: {error}");
            }
            drop(startup);
        });
    }
}

/// Starts a connection's task, and returns once the client has logged in or has been cut off.
async fn log_in(shared: Arc<Shared>, stream: TcpStream) -> io::Result<()> {
    let client = stream.peer_addr()?;
    let local = stream.local_addr()?;
    if !shared.config.allows(client.ip().to_canonical()) {
        return Ok(());
    }
    if let IpAddr::V4(mapped) = local.ip().to_canonical()
        && local.is_ipv6()
        && !shared.config.listens_on(mapped)
    {
        return Ok(());
    }

    stream.set_nodelay(true)?;
    let stream = stream.into_std()?;
    let socket = stream.try_clone()?;
    let stream = TcpStream::from_std(stream)?;

    // 0 asks for no limit, which would let 64 idle clients lock everybody out.
    let grace = shared.config.login_grace.filter(|grace| !grace.is_zero()).unwrap_or(LOGIN_GRACE);
    let transport = shared.transport.clone();
    let (sender, logged_in) = oneshot::channel();
    let connection = Connection::new(shared, client, local, sender);
    tokio::spawn(
        async move { russh::server::run_stream(transport, stream, connection).await?.await },
    );

    match tokio::time::timeout(grace, logged_in).await {
        Ok(Ok(())) => Ok(()),
        _ => socket.shutdown(std::net::Shutdown::Both),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_key_must_have_an_offered_algorithm() {
        let root = tempfile::tempdir().unwrap();
        let server = Server { root: root.path().into(), helper: Vec::new() };
        for (list, starts) in [("ssh-ed25519,rsa-sha2-512", true), ("rsa-sha2-512", false)] {
            let mut config = Config::load(root.path()).unwrap();
            config.host_key_algorithms = Some(list.into());
            assert_eq!(server.transport(&config).is_ok(), starts, "{list}");
        }
    }
}

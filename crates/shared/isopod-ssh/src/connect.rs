//! Connecting, host key checks and authentication.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use russh::client::{self, Handle, KeyboardInteractiveAuthResponse as Challenge};
use russh::keys::agent::AgentIdentity;
use russh::keys::agent::client::AgentClient;
use russh::keys::{
    Algorithm, Certificate, HashAlg, PrivateKeyWithHashAlg, PublicKey, PublicKeyOrCertificate,
};

use crate::agent::{self, Forwarding};
use crate::{Error, Proxy, keys, proxy};

const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVES_MAX: usize = 8;
const CHALLENGES_MAX: usize = 4;

/// A server and the credentials to try: keys, the password, then the agent's keys.
#[derive(Clone)]
pub struct Target {
    /// A host name or IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The remote user.
    pub user: String,
    /// The contents of private key files.
    pub private_keys: Vec<String>,
    /// An OpenSSH certificate for the first private key.
    pub certificate: Option<String>,
    /// The password.
    pub password: Option<String>,
    /// Whether to try the keys of the agent at `$SSH_AUTH_SOCK`.
    pub uses_agent: bool,
    /// The server's public key, or that of the CA which signed its certificate, as in
    /// `authorized_keys`. Without it, any key is accepted.
    pub host_key: Option<String>,
    /// A jump host.
    pub bastion: Option<Box<Target>>,
    /// The limit for connecting and authenticating.
    pub timeout: Duration,
}

/// The settings that apply to a target and its bastion alike.
#[derive(Clone, Default)]
pub struct ConnectOptions {
    /// The proxy through which the first server is reached.
    pub proxy: Option<Proxy>,
    /// The file or the comment of the agent's key that is offered first.
    pub agent_identity: Option<String>,
}

impl Target {
    /// Creates a target without credentials, with a timeout of 30 seconds.
    pub fn new(host: &str, port: u16, user: &str) -> Self {
        Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port,
            user: user.to_owned(),
            private_keys: Vec::new(),
            certificate: None,
            password: None,
            uses_agent: false,
            host_key: None,
            bastion: None,
            timeout: Duration::from_secs(30),
        }
    }

    /// Parses the keys and the certificate, without connecting.
    pub fn check_keys(&self) -> Result<(), Error> {
        self.private_keys.iter().try_for_each(|key| keys::decode(key).map(drop))?;
        self.parsed_certificate()?;
        self.parsed_host_key().map(drop)
    }

    fn parsed_host_key(&self) -> Result<Option<PublicKey>, Error> {
        let key = self.host_key.as_deref().map(|key| PublicKey::from_openssh(key.trim()));
        key.transpose().map_err(Error::key("host key"))
    }

    fn parsed_certificate(&self) -> Result<Option<Certificate>, Error> {
        let certificate =
            self.certificate.as_deref().map(|it| Certificate::from_openssh(it.trim()));
        certificate.transpose().map_err(Error::key("certificate"))
    }

    fn unreachable(&self, cause: impl ToString) -> Error {
        Error::Connect { address: format!("{}:{}", self.host, self.port), cause: cause.to_string() }
    }
}

/// Answers the server's requests.
pub(crate) struct Client {
    host: String,
    host_key: Option<PublicKey>,
    forwarding: Forwarding,
}

impl client::Handler for Client {
    type Error = russh::Error;

    async fn check_server_key(
        &mut self,
        presented: &PublicKeyOrCertificate,
    ) -> Result<bool, Self::Error> {
        let Some(expected) = &self.host_key else { return Ok(true) };
        Ok(match presented {
            PublicKeyOrCertificate::PublicKey { key, .. } => key.key_data() == expected.key_data(),
            PublicKeyOrCertificate::Certificate(certificate) => {
                certifies(certificate, expected, &self.host)
            }
        })
    }

    async fn server_channel_open_agent_forward(
        &mut self,
        channel: russh::Channel<client::Msg>,
        reply: client::ChannelOpenHandle,
        _: &mut client::Session,
    ) -> Result<(), Self::Error> {
        self.forwarding.serve(channel, reply).await;
        Ok(())
    }
}

/// Tells whether a host certificate is valid now, for this host, and signed by this CA.
fn certifies(certificate: &Certificate, ca: &PublicKey, host: &str) -> bool {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let principals = certificate.valid_principals();

    certificate.validate_at(now, [&ca.fingerprint(HashAlg::Sha256)]).is_ok()
        && certificate.cert_type().is_host()
        && certificate.critical_options().is_empty()
        && (principals.is_empty() || principals.iter().any(|name| name == host))
}

pub(crate) type Connection = Handle<Client>;

/// The way in which a server is asked to prove who it is.
#[derive(Clone, Copy, PartialEq)]
enum Proof {
    Key,
    Certificate,
}

/// Connects to the target, directly or through an open connection to its bastion.
pub(crate) async fn open(
    target: &Target,
    options: &ConnectOptions,
    bastion: Option<&Connection>,
    forwarding: Forwarding,
) -> Result<Connection, Error> {
    let attempt = async {
        // The expected key does not say whether it is the server's or a CA's.
        let ask = |proof| handshake(target, options, bastion, forwarding.clone(), proof);
        let mut connection = match ask(Proof::Key).await {
            Err(Error::HostKey(_)) => ask(Proof::Certificate).await?,
            other => other?,
        };
        if authenticate(&mut connection, target, options).await? {
            Ok(connection)
        } else {
            Err(Error::Authentication(target.user.clone()))
        }
    };
    tokio::time::timeout(target.timeout, attempt)
        .await
        .map_err(|_| target.unreachable("timed out"))?
}

async fn handshake(
    target: &Target,
    options: &ConnectOptions,
    bastion: Option<&Connection>,
    forwarding: Forwarding,
    proof: Proof,
) -> Result<Connection, Error> {
    let expected = target.parsed_host_key()?;
    let mut config = client::Config::default();
    (config.keepalive_interval, config.keepalive_max) = (Some(KEEPALIVE_INTERVAL), KEEPALIVES_MAX);
    if let Some(expected) = expected.as_ref().map(PublicKey::algorithm) {
        // A server has several keys, and must present the one of the expected type.
        let is_expected = |offered: &Algorithm| {
            *offered == expected || offered.clone().is_rsa() && expected.clone().is_rsa()
        };
        config.preferred.key.to_mut().sort_by_key(|offered| !is_expected(offered));
    }
    if proof == Proof::Certificate {
        config.preferred.host_key_certificates = config.preferred.key.clone();
    }

    let config = Arc::new(config);
    let handler = Client { host: target.host.clone(), host_key: expected, forwarding };
    let connected = match bastion {
        Some(bastion) => {
            let channel =
                bastion.channel_open_direct_tcpip(&target.host, target.port.into(), "127.0.0.1", 0);
            let channel = channel.await.map_err(|error| target.unreachable(error))?;
            client::connect_stream(config, channel.into_stream(), handler).await
        }
        None => {
            let stream = match &options.proxy {
                Some(proxy) => proxy.tunnel(&target.host, target.port).await,
                None => proxy::dial(&target.host, target.port).await,
            };
            let stream = stream.map_err(|error| target.unreachable(error))?;
            client::connect_stream(config, stream, handler).await
        }
    };
    connected.map_err(|error| match error {
        russh::Error::UnknownKey => Error::HostKey(target.host.clone()),
        error => target.unreachable(error),
    })
}

async fn authenticate(
    connection: &mut Connection,
    target: &Target,
    options: &ConnectOptions,
) -> Result<bool, Error> {
    let mut certificate = target.parsed_certificate()?;
    for key in &target.private_keys {
        let key = keys::decode(key)?;
        let hash = if key.algorithm().is_rsa() {
            connection.best_supported_rsa_hash().await?.flatten()
        } else {
            None
        };
        let key = PrivateKeyWithHashAlg::new(Arc::new(key), hash);
        let result = match certificate.take() {
            Some(certificate) => {
                connection.authenticate_openssh_cert(&target.user, key, certificate).await?
            }
            None => connection.authenticate_publickey(&target.user, key).await?,
        };
        if result.success() {
            return Ok(true);
        }
    }

    // The password goes before the agent, whose keys may use up the attempts that a server allows.
    if let Some(password) = &target.password
        && by_password(connection, &target.user, password).await?
    {
        return Ok(true);
    }
    if target.uses_agent && by_agent(connection, &target.user, options).await? {
        return Ok(true);
    }
    Ok(target.password.is_none() && connection.authenticate_none(&target.user).await?.success())
}

async fn by_agent(
    connection: &mut Connection,
    user: &str,
    options: &ConnectOptions,
) -> Result<bool, Error> {
    let Ok(mut agent) = AgentClient::connect_env().await else { return Ok(false) };
    let mut identities = agent.request_identities().await.unwrap_or_default();
    if let Some(preferred) = &options.agent_identity {
        agent::prefer(&mut identities, preferred);
    }

    for identity in identities {
        let key = identity.public_key().into_owned();
        let hash = if key.algorithm().is_rsa() {
            connection.best_supported_rsa_hash().await?.flatten()
        } else {
            None
        };
        let result = match identity {
            AgentIdentity::Certificate { certificate, .. } => {
                connection.authenticate_certificate_with(user, certificate, hash, &mut agent).await
            }
            AgentIdentity::PublicKey { .. } => {
                connection.authenticate_publickey_with(user, key, hash, &mut agent).await
            }
        };
        if result.is_ok_and(|result| result.success()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Servers that use PAM often take a password only as a keyboard-interactive response.
async fn by_password(
    connection: &mut Connection,
    user: &str,
    password: &str,
) -> Result<bool, Error> {
    if connection.authenticate_password(user, password).await?.success() {
        return Ok(true);
    }
    let mut challenge = connection.authenticate_keyboard_interactive_start(user, None).await?;
    for _ in 0..CHALLENGES_MAX {
        let Challenge::InfoRequest { prompts, .. } = challenge else { break };
        let responses = vec![password.to_owned(); prompts.len()];
        challenge = connection.authenticate_keyboard_interactive_respond(responses).await?;
    }
    Ok(matches!(challenge, Challenge::Success))
}

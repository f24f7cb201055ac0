//! `isopod agent --server URL --token TOKEN`: joins a cluster, supervises the node's processes, and
//! keeps their certificates, their CAs and their list of servers current.
//!
//! `agent/credentials.json` holds all that the machine got. The kubeconfigs and certificate files
//! are derived from it, so a crash never leaves a certificate without its key.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_certificates::{Issued, SigningRequest};
use isopod_command::Parsed;
use isopod_kube_client::{Client, Config};
use isopod_kube_join::ca::Trust;
use isopod_kube_join::state;
use isopod_kube_join::{
    JoinError, Joiner, NodeCertificates, NodeGrant, NodeRequest, Role, Token, wait_for_other_trust,
    wait_for_servers,
};
use serde::{Deserialize, Serialize};

use crate::children::{self, NodeProcesses};
use crate::identity::{self, Evidence};
use crate::kubeconfig::Access;
use crate::machine::{self, Machine};
use crate::renewal::Renewal;
use crate::supervisor::{self, Supervisor};
use crate::{agent, component, join, pki, process};

const CREDENTIALS: &str = "agent/credentials.json";
pub(crate) const PID_FILE: &str = "agent/supervisor.pid";
const RENEWAL_RETRY_S: i64 = 2;
const FUTURE_RETRY_S: i64 = 30;
const TRUST_DELAY: Duration = Duration::from_millis(200);

#[derive(Serialize, Deserialize)]
struct Credentials {
    name: String,
    /// The URL that the machine was given.
    url: String,
    ca: String,
    /// All CAs, which the file of an earlier release lacks.
    trust: Option<Trust>,
    keys: NodeCertificates,
    grant: NodeGrant,
    issued_s: i64,
}

/// Returns whether the command line means to join. Otherwise `isopod agent` is only the node.
pub(crate) fn is_selected(flags: &Parsed) -> bool {
    // Credentials that cannot be read count too, so that `run` reports why.
    let may_have_joined = |data: PathBuf| state::exists(&data.join(CREDENTIALS)).unwrap_or(true);
    let has_joined = || process::data_directory(flags).is_ok_and(may_have_joined);
    let has_token = flags.given("token") || flags.given("token-file");
    let has_kubeconfig = std::env::var_os("KUBECONFIG").is_some_and(|list| !list.is_empty());
    !flags.given("kubeconfig")
        && (has_token || has_joined() || flags.given("server") && !has_kubeconfig)
}

/// Keeps a server from starting in an agent's data directory, unless the agent has stopped and the
/// server takes its place in a cluster.
pub(crate) fn check_absent(data: &Path, is_joining: bool) -> Result<()> {
    if !state::exists(&data.join(CREDENTIALS))? || is_of_server(data)? {
        return Ok(());
    }
    ensure!(
        is_joining,
        "{} is the data directory of an agent; to make it a server of its cluster, give --server and \
         --token, or else use another --data-dir",
        data.display()
    );
    supervisor::lock_pid_file(&data.join(PID_FILE)).map(drop).context("stop the agent first")
}

fn is_of_server(data: &Path) -> Result<bool> {
    Ok(state::exists(&data.join("server").join(isopod_kube_join::CA))?)
}

pub(crate) async fn run(flags: &Parsed) -> Result<()> {
    ensure!(children::has_node(flags) || flags.on("disable-agent"), "a node needs root: use sudo");
    let flags = &identity::with_node_name(flags, agent::ALL_FLAGS)?;
    let data = process::data_directory(flags)?;
    ensure!(
        !is_of_server(&data)?,
        "{} is the data directory of a server; use another --data-dir, or delete it to leave that cluster",
        data.display()
    );

    let saved: Option<Credentials> = state::read(&data.join(CREDENTIALS))?;
    let url = join::server_url(flags)?.or(saved.as_ref().map(|saved| saved.url.clone()));
    let url = url.context("--token needs --server, the URL of a server: https://HOST:6443")?;
    let token = join::token(flags, "token", saved.is_some())?;
    ensure!(
        token.is_some() || saved.is_some(),
        "--server needs --token: copy server/agent-token from a server's data directory, or run: \
         isopod cluster token create"
    );
    let (name, addresses) = (component::node_name(flags)?, component::node_ips(flags)?);
    crate::k3s::check(flags)?;
    agent::check_flags(flags)?;

    for directory in ["agent", "agent/cred", "agent/pki"] {
        state::create_directory(&data.join(directory))?;
    }
    let _lock = supervisor::lock_pid_file(&data.join(PID_FILE))?;
    let password = join::node_password(&data)?;
    let node = Node { data: &data, name, url, token, password, addresses };

    // With valid credentials, pods come back after a reboot even while no server can be reached.
    let (credentials, renewal) = match saved {
        Some(saved) if node.can_use(&saved) => (saved, Renewal::in_seconds(0)),
        saved => {
            let joined = machine::following_address(flags, &node.addresses, node.join(saved)).await;
            let joined = joined.context("cannot join the cluster")?;
            identity::confirm(flags, &node.addresses, Evidence::Contact);
            let renewal = joined.renewal();
            (joined, renewal)
        }
    };
    node.install(&credentials)?;

    let flags = &join::inherit(flags, agent::ALL_FLAGS, &credentials.grant.settings)?;
    let directory = data.join("agent");
    let processes = NodeProcesses { flags, data: &data, directory: &directory, url: &node.url };
    let has_node = children::has_node(flags);
    let children = vec![
        processes.child("agent", has_node.then(|| processes.agent()).transpose()?),
        processes.child("kube-network", has_node.then(|| processes.network(true)).transpose()?),
    ];

    let config = Config::load(Some(&processes.kubeconfig("node")), None)?;
    let client = Client::new(&config, "isopod-agent")?;
    let addresses = node.addresses.clone();
    let machine =
        Machine { client: &client, flags, data: &data, role: Role::Agent, store: None, addresses };
    let work = process::until_signal(async {
        tokio::select! {
            error = node.maintain(credentials, renewal, &client, flags) => error,
            error = machine.run() => error,
        }
    })?;
    let supervisor = Supervisor::start(children)?;
    tracing::info!(node = node.name, server = node.url, "joined the cluster");
    let outcome = machine.leave_after(work).await;
    supervisor.stop().await;
    outcome
}

impl Credentials {
    fn trust(&self) -> Trust {
        self.trust.clone().unwrap_or_else(|| Trust::of(&self.ca))
    }

    fn renewal(&self) -> Renewal {
        // Only the server's clock may be ahead, and then this one will never be seen to go back.
        if is_from_the_future(&self.grant.certificates.kubelet) {
            tracing::warn!(
                "the node's certificate is not valid yet; compare this clock with the servers'"
            );
            return Renewal::in_seconds(FUTURE_RETRY_S);
        }
        Renewal::of_new_certificates(Duration::from_secs(self.grant.lifetime_s))
    }

    /// Returns the servers to use. Each node prefers another, which spreads the load. The given
    /// URL stays in the list, because it may be the only one that this machine can reach.
    fn servers(&self) -> Vec<String> {
        let is_loopback = |url: &str| {
            let url = isopod_http::Url::parse(url);
            url.is_ok_and(|url| url.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
        };
        let mut urls = self.grant.servers.clone();
        urls.retain(|url| !is_loopback(url) || is_loopback(&self.url));
        let rank =
            |url: &String| isopod_base::Digest::sha256(format!("{} {url}", self.name).as_bytes());
        urls.sort_by_cached_key(|url| rank(url).hex().to_owned());
        if !urls.contains(&self.url) {
            urls.push(self.url.clone());
        }
        urls
    }
}

fn is_from_the_future(certificate: &str) -> bool {
    pki::describe(certificate.as_bytes()).is_ok_and(|it| it.not_before > Timestamp::now())
}

struct Node<'a> {
    data: &'a Path,
    name: String,
    url: String,
    token: Option<Token>,
    password: String,
    addresses: Vec<IpAddr>,
}

impl Node<'_> {
    fn can_use(&self, saved: &Credentials) -> bool {
        let age_s = Timestamp::now().seconds().saturating_sub(saved.issued_s);
        (&saved.name, &saved.url) == (&self.name, &self.url)
            && age_s < saved.grant.lifetime_s as i64
            && self.token.as_ref().is_none_or(|token| token.accepts_any(&saved.trust().hashes))
    }

    fn joiner(&self, saved: Option<&Credentials>) -> Joiner {
        let identity = |saved: &Credentials| {
            (saved.grant.certificates.node.clone().into(), saved.keys.node.clone().into())
        };
        // The machine's flags may still have the token from before a rotation.
        let repin = |token: &Token| match saved.filter(|saved| !token.accepts(&saved.ca)) {
            Some(saved) if token.accepts_any(&saved.trust().hashes) => {
                token.pinned_to(&saved.ca, "")
            }
            _ => token.clone(),
        };
        Joiner {
            token: self.token.as_ref().map(repin),
            known_ca: saved.map(|saved| saved.ca.clone()),
            identity: saved.map(identity),
        }
    }

    /// Generates the keys, and returns them after the request for their certificates.
    fn request(&self) -> Result<(NodeRequest, NodeCertificates)> {
        let generate = SigningRequest::generate;
        let (node, network, kubelet) = (generate()?, generate()?, generate()?);
        let request = NodeRequest {
            name: self.name.clone(),
            password: self.password.clone(),
            addresses: self.addresses.clone(),
            requests: NodeCertificates {
                node: node.request,
                network: network.request,
                kubelet: kubelet.request,
            },
        };
        Ok((
            request,
            NodeCertificates { node: node.key, network: network.key, kubelet: kubelet.key },
        ))
    }

    fn credentials(&self, trust: Trust, keys: NodeCertificates, grant: NodeGrant) -> Credentials {
        let (name, url) = (self.name.clone(), self.url.clone());
        let (ca, trust) = (trust.ca.clone(), Some(trust));
        Credentials { name, url, ca, trust, keys, grant, issued_s: Timestamp::now().seconds() }
    }

    async fn join(&self, saved: Option<Credentials>) -> Result<Credentials> {
        let known = saved.as_ref().filter(|saved| saved.url == self.url);
        let urls = known.map_or_else(|| vec![self.url.clone()], Credentials::servers);
        let (request, keys) = self.request()?;
        let (trust, grant) = self.joiner(saved.as_ref()).join_node(&urls, &request).await?;
        Ok(self.credentials(trust, keys, grant))
    }

    async fn renew(&self, old: &Credentials) -> Result<Credentials> {
        let (request, keys) = self.request()?;
        let mut failure = JoinError::Unavailable("no server is known".into());
        for url in old.servers() {
            match self.joiner(Some(old)).renew(url, &old.trust(), &request).await {
                Ok((trust, grant)) => return Ok(self.credentials(trust, keys, grant)),
                Err(error @ JoinError::Unavailable(_)) => failure = error,
                Err(error) => return Err(error.into()),
            }
        }
        Err(failure.into())
    }

    /// Stores the credentials, and writes the files that the children follow.
    fn install(&self, credentials: &Credentials) -> Result<()> {
        state::write(&self.data.join(CREDENTIALS), credentials)?;
        let Credentials { url, keys, grant: NodeGrant { certificates, .. }, .. } = credentials;
        let trust = &credentials.trust();
        let pair = |certificate: &str, key: &str| Issued {
            certificate: certificate.into(),
            key: key.into(),
        };
        let (directory, servers) = (self.data.join("agent"), credentials.servers());
        let access = Access { url, servers: &servers, trust };
        access.write_internal(
            &directory.join("cred/node.kubeconfig"),
            &pair(&certificates.node, &keys.node),
        )?;
        access.write_internal(
            &directory.join("cred/addons.kubeconfig"),
            &pair(&certificates.network, &keys.network),
        )?;
        let ca = trust.ca.as_bytes();
        isopod_base::files::replace_volatile(&directory.join("pki/ca.crt"), ca, 0o644)?;
        pki::write_bundle(&directory.join("pki"), &trust.bundle)?;
        pki::write_pair(
            &directory.join("pki"),
            "kubelet",
            &pair(&certificates.kubelet, &keys.kubelet),
        )
    }

    async fn maintain(
        &self,
        mut credentials: Credentials,
        mut renewal: Renewal,
        client: &Client,
        flags: &Parsed,
    ) -> Error {
        let (settings, mut reported) = (credentials.grant.settings.clone(), String::new());
        // The ID to report. There is none while the files are behind the cluster's CAs.
        let mut installed = Some(credentials.trust().id);
        loop {
            tokio::select! {
                () = wait_for_other_trust(client, installed.as_deref().unwrap_or_default()), if installed.is_some() => {
                    // The pause bounds the rate of renewals, should the servers disagree.
                    (installed, renewal) = (None, Renewal::in_seconds(0));
                    tokio::time::sleep(TRUST_DELAY).await;
                    continue;
                }
                servers = wait_for_servers(client, &credentials.grant.servers) => {
                    tracing::info!("the servers are now {}", servers.join(", "));
                    credentials.grant.servers = servers;
                }
                () = renewal.due() => match self.renew(&credentials).await {
                    Ok(renewed) => {
                        (renewal, credentials, reported) = (renewed.renewal(), renewed, String::new());
                        identity::confirm(flags, &self.addresses, Evidence::Contact);
                        tracing::info!("renewed the node's certificates");
                    }
                    Err(error) => {
                        let cause = format!("{error:#}");
                        if std::mem::replace(&mut reported, cause.clone()) != cause {
                            tracing::warn!("cannot renew the node's certificates; retrying: {cause}");
                        }
                        renewal = Renewal::in_seconds(RENEWAL_RETRY_S);
                        continue;
                    }
                },
            }
            match self.install(&credentials) {
                Ok(()) if credentials.grant.settings == settings => {
                    installed = Some(credentials.trust().id)
                }
                Ok(()) => {
                    tracing::info!("the cluster's settings have changed; restarting");
                    return machine::restart();
                }
                Err(error) => {
                    tracing::error!("cannot store the node's credentials; retrying: {error:#}");
                    (installed, renewal) = (None, Renewal::in_seconds(RENEWAL_RETRY_S));
                }
            }
        }
    }
}

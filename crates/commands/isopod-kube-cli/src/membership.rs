//! A server's place in its cluster: the first join, the member of the Raft group, and the tokens.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Error, Result, bail, ensure};
use isopod_base::{Digest, files};
use isopod_command::{Flag, Parsed, boolean, list, text, typed};
use isopod_kube_apiserver::Server;
use isopod_kube_join::ca::{self, Trust};
use isopod_kube_join::state;
use isopod_kube_join::{
    ALL_SHARED_FILES, CA, Cluster, Enrollment, Joiner, Member, MemberOptions, Role, ServerGrant,
    ServerRequest, Settings, Token,
};
use serde::{Deserialize, Serialize};

use crate::identity::{self, Evidence};
use crate::pki::{self, Pki};
use crate::renewal::Renewal;
use crate::{children, component, join, machine, outage, process};

/// Exists on a server that joined, in its directory.
const JOINED: &str = "joined.json";
/// `isopod restore --rejoin` leaves it in the server's directory, and joining removes it.
const MUST_JOIN: &str = "must-join";
/// The files of the default tokens, each with its role and the user that it names.
const TOKENS: [(&str, Role, &str); 2] =
    [("token", Role::Server, "server"), ("agent-token", Role::Agent, "node")];
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) const FLAGS: &[Flag] = &[
    text("agent-token", ' ', "Token that joins only agents (default: random)"),
    text("agent-token-file", ' ', "File that holds that token"),
    boolean("cluster-init", ' ', "Accepted for k3s's sake: every server can be joined"),
    list("etcd-arg", ' ', "Raft's election-timeout or heartbeat-interval, as NAME=MILLISECONDS"),
    typed("peer-port", ' ', "uint16", "Port for Raft between servers").default("2380"),
    text("server", 's', "URL of a server to join ($ISOPOD_URL, $K3S_URL)"),
    boolean("witness", ' ', "Only vote, as the third member beside two servers"),
];

#[derive(Serialize, Deserialize)]
struct Joined {
    settings: Settings,
}

/// The server that is starting.
pub(crate) struct Membership<'a> {
    pub(crate) flags: &'a Parsed,
    pub(crate) data: &'a Path,
    /// The address at which other machines reach it.
    pub(crate) address: IpAddr,
    pub(crate) api_port: u16,
}

impl Membership<'_> {
    /// Returns whether the server got its CA from another.
    pub(crate) fn has_joined(&self) -> Result<bool> {
        Ok(state::exists(&self.data.join("server").join(JOINED))?)
    }

    /// Refuses to begin an empty cluster with the CA of one that has run.
    ///
    /// The CA is a cluster's identity. Nodes would trust this server, and delete their pods.
    pub(crate) fn check_is_new(&self) -> Result<()> {
        let directory = self.data.join("server");
        let exists = |name| state::exists(&directory.join(name));
        ensure!(
            !exists(MUST_JOIN)?,
            "this machine was restored with --rejoin, and must join its cluster: give --server and \
             --token\nTo begin a new cluster instead: delete {}",
            directory.join(MUST_JOIN).display()
        );

        // The server writes both only after its store has begun.
        let has_run = exists("pki/apiserver.crt")? && exists("token")?;
        ensure!(
            !has_run,
            "{0} has the keys of a cluster, but its store is missing or empty\n\
             If other servers run: `isopod cluster remove {1}` on one of them, then start this one \
             with --server and --token\n\
             To go back to a snapshot: `isopod cluster restore NAME`\n\
             If the cluster is in another datastore: correct --datastore-endpoint\n\
             To begin a new cluster: move {0} away",
            directory.display(),
            component::machine_name(self.flags)?
        );
        Ok(())
    }

    /// Returns the flags, with the cluster's values for those that a joined server is not given.
    pub(crate) fn inherited_flags(&self) -> Result<Parsed> {
        let joined: Option<Joined> = state::read(&self.data.join("server").join(JOINED))?;
        let settings = joined.map(|joined| joined.settings).unwrap_or_default();
        join::inherit(self.flags, crate::server::FLAGS, &settings)
    }

    /// Joins with `--server` unless the server has its CA. For an external datastore.
    pub(crate) async fn join_external(&self) -> Result<()> {
        ensure!(
            !self.flags.on("witness"),
            "--witness needs the embedded store, not --datastore-endpoint"
        );
        match join::server_url(self.flags)? {
            Some(url) if state::exists(&self.data.join("server").join(CA))? => {
                self.check_same_cluster(&url).await
            }
            Some(url) => self.join(&url, None).await.map(drop),
            None => Ok(()),
        }
    }

    /// Opens the embedded store, after joining with `--server` if there is none yet, and waits
    /// until it has a quorum.
    pub(crate) async fn open_member(&self) -> Result<Member> {
        let options = MemberOptions {
            directory: self.data.join("server"),
            name: component::machine_name(self.flags)?,
            address: self.address,
            bind: process::bind_address(self.flags, "peer-port", 2380)?,
            api_url: format!("https://{}", SocketAddr::new(self.address, self.api_port)),
            is_witness: self.flags.on("witness"),
            timing: crate::raft_timing::parse(self.flags.list("etcd-arg"))?,
        };
        let mut joins = None;
        match join::server_url(self.flags)? {
            Some(url) if options.has_store() => self.check_same_cluster(&url).await?,
            Some(url) => {
                let port = options.listen()?;
                let membership = self.join(&url, Some(port.address)).await?.membership;
                joins = Some((port, membership.unwrap_or_default()));
            }
            None if options.has_store() => {}
            None => {
                ensure!(
                    !options.is_witness && !self.has_joined()?,
                    "this machine has no store yet, and must join a cluster: give --server and --token"
                );
                self.check_is_new()?;
                // A cluster that is begun by mistake would be in the way of the join that was meant.
                self.check_own_token(&ca::known_hashes(&options.directory)?)?;
            }
        }
        let renewal = self.issue_peer_certificate()?;
        let (port, membership) = joins.unzip();
        let member = Member::open(options, port.zip(membership.as_deref()))?;
        tokio::select! {
            settled = member.settle() => settled?,
            error = self.renew_peer_certificate(renewal) => return Err(error),
        }
        Ok(member)
    }

    /// Makes a learner a voter.
    pub(crate) async fn promote(&self, member: &Member, renewal: Renewal) -> Result<()> {
        tokio::select! {
            biased;
            promoted = member.promote() => Ok(promoted?),
            error = self.renew_peer_certificate(renewal) => Err(error),
            never = member.stay_reachable() => match never {},
        }
    }

    /// Keeps the peer certificate valid, also when the clock is corrected. The others refuse one
    /// that was issued by a wrong clock, so this cannot wait for a quorum.
    async fn renew_peer_certificate(&self, mut renewal: Renewal) -> Error {
        loop {
            renewal.due().await;
            match self.issue_peer_certificate() {
                Ok(next) => renewal = next,
                Err(error) => return error,
            }
            tracing::info!("renewed the peer certificate");
        }
    }

    /// Writes the certificate that the member shows to its peers, and returns its renewal.
    pub(crate) fn issue_peer_certificate(&self) -> Result<Renewal> {
        let lifetime = pki::lifetime(&self.inherited_flags()?)?;
        // Planned first, so that a step of the clock in between is noticed.
        let renewal = Renewal::of_new_certificates(lifetime);
        let pki = Pki::open(&self.data.join("server/pki/peer"))?.with_lifetime(lifetime);
        pki.issue_peer(&component::machine_name(self.flags)?, self.address)?;
        Ok(renewal)
    }

    async fn join(&self, url: &str, peer: Option<SocketAddr>) -> Result<ServerGrant> {
        let token = join::token(self.flags, "token", false)?;
        let advice = "--server needs --token: copy server/token from a server's data directory";
        let joiner = Joiner { token: Some(token.context(advice)?), ..Joiner::default() };
        let is_witness = self.flags.on("witness");
        let has_node = children::has_node(self.flags) && !is_witness;
        let request = ServerRequest {
            name: component::machine_name(self.flags)?,
            password: has_node.then(|| join::node_password(self.data)).transpose()?,
            peer,
            is_witness,
            settings: join::given_settings(self.flags),
        };
        let grant = joiner.join_server(url, &request).await.context("cannot join the cluster")?;
        let directory = self.data.join("server");
        state::write(&directory.join(JOINED), &Joined { settings: grant.settings.clone() })?;
        // The CA's certificate comes last, so that it proves that the rest is complete.
        for (name, bytes) in
            ALL_SHARED_FILES.iter().filter_map(|name| grant.files.get_key_value(*name))
        {
            let path = directory.join(name);
            state::create_directory(path.parent().unwrap_or(&directory))?;
            files::replace(&path, bytes, if name.ends_with(".crt") { 0o644 } else { 0o600 })?;
        }
        // Usually there is none. One that stays matters only to a server without a store.
        std::fs::remove_file(directory.join(MUST_JOIN)).ok();
        tracing::info!(server = url, "joined the cluster");
        Ok(grant)
    }

    /// Refuses a `--token` that names the CA of another cluster, when there is no `--server`.
    fn check_own_token(&self, known_hashes: &[String]) -> Result<()> {
        let token = join::token(self.flags, "token", false)?;
        ensure!(
            token.is_none_or(|token| token.accepts_any(known_hashes)),
            "--token is that of another cluster; to join that one, add --server"
        );
        Ok(())
    }

    /// Refuses `--server` on a machine that has a cluster of its own, which would ignore it.
    async fn check_same_cluster(&self, url: &str) -> Result<()> {
        let known = ca::known_hashes(&self.data.join("server"))?;
        let token = join::token(self.flags, "token", true)?;
        let mut is_foreign = token.is_some_and(|token| !token.accepts_any(&known));
        // A witness is not told of rotations, and its peers have a CA of their own.
        if is_foreign && self.flags.on("witness") {
            tracing::warn!(
                "--token pins another CA than the one that this witness joined; unless that has \
                 been rotated, this data directory is of another cluster"
            );
            return Ok(());
        }
        if !self.has_joined()? {
            let other = tokio::time::timeout(CHECK_TIMEOUT, Cluster::unverified(url)).await;
            let is_known =
                |ca: &str| known.iter().any(|hash| hash == Digest::sha256(ca.as_bytes()).hex());
            is_foreign |= matches!(other, Ok(Ok(other)) if !is_known(&other.ca));
        }
        if is_foreign {
            bail!(
                "{0} holds another cluster than that of --server and --token; use another \
                 --data-dir, or delete it. That deletes this machine's cluster, with its objects \
                 and with the data of its volumes in {0}/storage",
                self.data.display()
            );
        }
        Ok(())
    }

    /// Makes the cluster accept the tokens of the flags or files, or random ones, and writes them.
    pub(crate) async fn publish_tokens(
        &self,
        enrollment: &Enrollment,
        server: &Server,
        trust: &Trust,
    ) -> Result<()> {
        let ca = &trust.ca;
        // On a server that joins, `--token` is a credential, and may be one that expires.
        let is_first = !self.has_joined()? && join::server_url(self.flags)?.is_none();
        for (name, role, user) in TOKENS {
            let path = self.data.join("server").join(name);
            let stored = state::exists(&path)?.then(|| join::read_token(&path)).transpose()?;
            let given = match is_first || role == Role::Agent {
                true => join::token(self.flags, name, stored.is_some())?,
                false => None,
            };
            ensure!(
                given.as_ref().is_none_or(|token| token.accepts_any(&trust.hashes)),
                "--{name} is that of another cluster; to join that one, add --server and use an empty data directory"
            );
            let token =
                given.or(stored.clone()).unwrap_or_else(Token::generate).pinned_to(ca, user);
            let replaced = stored.as_ref().filter(|stored| stored.pinned_to(ca, user) != token);
            outage::outlast(async || enrollment.accept_token(server, role, &token, replaced).await)
                .await?;
            if stored.as_ref() != Some(&token) {
                files::replace(&path, format!("{token}\n").as_bytes(), 0o600)?;
            }
        }
        // k3s's instructions for agents name this file. It fails only if it exists.
        std::os::unix::fs::symlink("agent-token", self.data.join("server/node-token")).ok();
        Ok(())
    }

    /// Makes the cluster accept the tokens of the files under a new CA, and writes its hash there.
    pub(crate) async fn pin_tokens(
        &self,
        enrollment: &Enrollment,
        server: &Server,
        ca: &str,
    ) -> Result<()> {
        for (name, role, user) in TOKENS {
            let path = self.data.join("server").join(name);
            let stored = join::read_token(&path)?;
            let token = stored.pinned_to(ca, user);
            if token != stored {
                enrollment.accept_token(server, role, &token, None).await?;
                files::replace(&path, format!("{token}\n").as_bytes(), 0o600)?;
            }
        }
        Ok(())
    }

    /// Runs a witness, which serves no API and has no children.
    pub(crate) async fn run_witness(&self, addresses: &[IpAddr]) -> Result<()> {
        let start = async {
            let member = self.open_member().await?;
            let renewal = self.issue_peer_certificate()?;
            self.promote(&member, renewal).await?;
            Ok((member, renewal))
        };
        let (member, renewal) = machine::following_address(self.flags, addresses, start).await?;
        identity::confirm(self.flags, addresses, Evidence::Contact);

        let work = process::until_signal(async {
            tokio::select! {
                error = member.failed() => error.into(),
                never = member.stay_reachable() => match never {},
                error = machine::follow_address(self.flags, addresses) => error,
                error = self.renew_peer_certificate(renewal) => error,
            }
        })?;
        tracing::info!("voting as a witness");
        let outcome = work.await;
        member.stop().await;
        outcome
    }
}

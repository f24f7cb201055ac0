//! The server's side of joining: the routes `join/*` and `tokens` under `/v1-isopod/`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use isopod_base::times::Timestamp;
use isopod_kube_apiserver::{ApiError, RouteRequest, RouteResult, Routes, Server};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::ca::{self, Authorities, ClusterCa, Stage};
use crate::nodes::{self, Claimant};
use crate::plaintext::PodNetwork;
use crate::protocol::{
    ClusterInfo, MoveRequest, NewToken, NodeAnswer, NodeGrant, NodeOffer, NodeRequest, Proven,
    Role, ServerGrant, ServerRequest, Settings,
};
use crate::token_records::{TokenRecords, store_ca};
use crate::{ALL_SHARED_FILES, CA, Member, PEER_CA, PEER_CA_KEY, ROTATION_FILES, Token, read_file};

/// The longest that a request for the list of servers, or for the CAs, waits for a change.
const LONG_POLL: Duration = Duration::from_secs(45);
/// The longest trust ID that a node may report. A trust ID names the CAs that a machine trusts.
const ID_LENGTH_MAX: usize = 64;
/// The answer to a node whose name is not claimed. It differs from every real trust ID.
const UNCLAIMED_TRUST_ID: &str = "unclaimed";
/// A witness gets neither the cluster's CA key nor the key of its Secrets.
const WITNESS_FILES: &[&str] = &[PEER_CA_KEY, PEER_CA, CA];

type Result<T> = std::result::Result<T, ApiError>;

/// The settings of an [`Enrollment`].
pub struct EnrollmentOptions {
    /// The server's directory, with [`crate::SHARED_FILES`].
    pub directory: PathBuf,
    /// The server's member, unless it uses an external datastore.
    pub member: Option<Arc<Member>>,
    /// The flags that joining machines inherit.
    pub settings: Settings,
    /// The pod network, which decides whether nodes may join by public addresses.
    pub pod_network: PodNetwork,
    /// The names and addresses in the server's own certificate.
    pub serving_names: Vec<String>,
    /// The lifetime of the nodes' certificates.
    pub lifetime: Duration,
}

/// The routes by which machines join.
pub struct Enrollment {
    options: EnrollmentOptions,
    ca: Arc<ClusterCa>,
}

impl Enrollment {
    /// Creates the routes, which share the CA with the rest of the server.
    pub fn new(options: EnrollmentOptions, ca: Arc<ClusterCa>) -> Self {
        Self { options, ca }
    }

    /// Ties the datastore to this CA. Returns false if it belongs to a cluster with another one.
    pub async fn claim_datastore(&self, server: &Server) -> Result<bool> {
        let own = &self.ca.current().trust.ca;
        store_ca(server.storage(), own).await?;
        ca::is_of_datastore(server.storage(), own).map_err(ca::api_error)
    }

    /// Accepts a token that never expires, unless it was revoked, and revokes the one it replaces.
    pub async fn accept_token(
        &self,
        server: &Server,
        role: Role,
        token: &Token,
        replaced: Option<&Token>,
    ) -> Result<()> {
        let description = format!("the default {role} token");
        let new = NewToken { token: None, role, ttl_s: 0, description };
        // Each CA has its own token records. During a rotation the old CA's records are checked
        // too, so that a revoked token does not come back.
        let authorities = self.ca.current();
        let rotation = authorities.rotation.as_ref().filter(|it| it.stage == Stage::Servers);
        let earlier = rotation.map(|it| TokenRecords { storage: server.storage(), ca: &it.old });
        let is_revoked = earlier.is_some_and(|earlier| earlier.is_revoked(token));

        let tokens = tokens(server, &authorities);
        tokens.add(token, &new, is_revoked).await?;
        if let Some(replaced) = replaced {
            tokens.revoke(replaced).await?;
        }
        Ok(())
    }

    /// Reserves the name of this server's own node.
    pub async fn claim_own_name(&self, server: &Server, name: &str, password: &str) -> Result<()> {
        nodes::claim(server.storage(), name, password, Claimant::Owner).await
    }

    /// Returns the CAs of the newest record, so that no machine is taken back to an earlier stage.
    async fn authorities(&self, server: &Server) -> Result<Arc<Authorities>> {
        self.ca.refresh(server.storage()).await.map_err(ca::api_error)
    }

    async fn route(&self, server: &Server, request: &RouteRequest) -> Result<Option<Value>> {
        let path: Vec<_> = request.path.split('/').collect();
        let answer = match (request.method.as_str(), &path[..]) {
            ("GET", ["join", "cluster"]) => encode(&ClusterInfo {
                version: isopod_base::version::current().into(),
                time_s: Timestamp::now().seconds(),
                ca: self.ca.current().trust.ca.clone(),
            }),
            ("GET", ["join", "servers"]) => servers(server, request).await,
            ("GET", ["join", "generation"]) => self.generation(request),
            ("POST", ["join", "trust", id]) => self.await_other_trust(server, request, id).await,
            ("POST", ["join", "node"]) => self.join_node(server, request).await,
            ("POST", ["join", "server"]) => self.join_server(server, request).await,
            ("POST", ["join", "move"]) => self.move_member(decode(request)?).await,
            ("GET", ["tokens"]) => {
                let authorities = self.authorities(server).await?;
                Ok(json!({"items": tokens(server, &authorities).list()}))
            }
            ("POST", ["tokens"]) => self.create_token(server, decode(request)?).await,
            ("DELETE", ["tokens", id]) => self.delete_token(server, id).await,
            _ => return Ok(None),
        };
        answer.map(Some)
    }

    /// Returns the embedded store's generation: its cluster ID, which each restore replaces.
    fn generation(&self, request: &RouteRequest) -> Result<Value> {
        require_authentication(request)?;
        let id = self.options.member.as_ref().map(|member| member.store().membership().cluster_id);
        Ok(json!({"generation": id.map(|id| format!("{id:x}"))}))
    }

    /// Records the trust ID that a node reports. Returns the cluster's trust ID as soon as the two
    /// differ, or when the long poll ends.
    async fn await_other_trust(
        &self,
        server: &Server,
        request: &RouteRequest,
        id: &str,
    ) -> Result<Value> {
        let Some(node) = request.user.node() else {
            return Err(ApiError::new(401, "Unauthorized", "Unauthorized"));
        };
        if id.len() > ID_LENGTH_MAX {
            return Err(ApiError::bad_request("the ID is too long"));
        }
        self.authorities(server).await?;

        // The name is unclaimed if the store was restored from before this node joined, and then
        // nothing could revoke the node's certificates. A different trust ID makes the node renew
        // them, which claims its name again.
        if !nodes::is_claimed(server.storage(), node) {
            return Ok(json!({"id": UNCLAIMED_TRUST_ID}));
        }
        ca::agents::report(server.storage(), node, id).await?;

        let mut authorities = self.ca.subscribe();
        tokio::select! {
            _ = tokio::time::timeout(LONG_POLL, authorities.wait_for(|it| it.trust.id != id)) => {}
            () = server.stopped() => {}
        }
        Ok(json!({"id": self.ca.current().trust.id}))
    }

    async fn join_node(&self, server: &Server, request: &RouteRequest) -> Result<Value> {
        let Proven::<NodeOffer<NodeRequest>> { proof, content: offer } = decode(request)?;
        let node = offer.request;

        let authorities = self.authorities(server).await?;
        // Deleting a Node revokes its certificates. Later ones carry this mark to tell them apart.
        let mark = server.node_certificate_mark(&node.name);
        let lifetime = self.options.lifetime;
        let (proof, claimant) = authenticate_node(
            server,
            request,
            &authorities,
            &node.name,
            proof,
            mark.as_deref(),
            lifetime,
        )
        .await?;
        if !offer.follows_rotations {
            return Err(conflict("this machine runs isopod 0.1; upgrade it to 0.3 first"));
        }
        nodes::check_name(&node.name)?;
        if claimant == Claimant::Newcomer && !nodes::is_claimed(server.storage(), &node.name) {
            self.options.pod_network.admit(&node.addresses)?;
        }

        let servers = server.server_urls().borrow().clone();
        let reserved = self.reserved_names(&servers);
        let names = nodes::kubelet_names(&node, request.peer, &reserved)?;
        let certificates = nodes::certify(&authorities, &node, names, mark, lifetime)?;
        nodes::claim(server.storage(), &node.name, &node.password, claimant).await?;
        tracing::info!(node = node.name, peer = %request.peer, "issued a node's certificates");

        let lifetime_s = lifetime.as_secs();
        let settings = self.options.settings.clone();
        let grant = NodeGrant { certificates, lifetime_s, settings, servers };
        let content = NodeAnswer { grant, trust: authorities.trust.clone() };
        encode(&Proven { proof, content })
    }

    /// Returns the names and addresses of the API servers, which no kubelet's certificate may have.
    fn reserved_names(&self, server_urls: &[String]) -> Vec<String> {
        // No client reaches a server by a URL that does not parse, so such a URL reserves nothing.
        let urls = server_urls.iter().filter_map(|url| isopod_http::Url::parse(url).ok());
        let mut reserved = self.options.serving_names.clone();
        reserved.extend(urls.map(|url| url.host().to_owned()));
        reserved
    }

    async fn join_server(&self, server: &Server, request: &RouteRequest) -> Result<Value> {
        let Proven::<ServerRequest> { proof, content: joiner } = decode(request)?;
        let authorities = self.authorities(server).await?;
        let proof = tokens(server, &authorities).verify(proof.as_deref(), Role::Server).await?;
        if authorities.stage() < Stage::Finished {
            let message = "the CA is being rotated; servers can join after: \
                           isopod cluster certificate rotate-ca --finish";
            return Err(ApiError::new(503, "ServiceUnavailable", message));
        }

        nodes::check_name(&joiner.name)?;
        self.check_settings(&joiner)?;
        if self.options.member.is_none() && server.is_server_up(&joiner.name) {
            return Err(conflict(format!(
                "a server named {:?} is running; set --node-name",
                joiner.name
            )));
        }
        if let Some(password) = &joiner.password {
            let has_chosen = joiner.settings.contains_key("flannel-backend");
            if !has_chosen && !nodes::is_claimed(server.storage(), &joiner.name) {
                let address = joiner.peer.map_or(request.peer, |peer| peer.ip());
                self.options.pod_network.admit(&[address])?;
            }
            nodes::claim(server.storage(), &joiner.name, password, Claimant::Trusted).await?;
        }

        let files = self.shared_files(&joiner)?;
        let membership = match (&self.options.member, joiner.peer) {
            (Some(member), Some(peer)) => Some(member.admit(&joiner, peer).await?.to_bytes()),
            _ => None,
        };
        tracing::info!(server = joiner.name, "admitted a server");
        let grant = ServerGrant { files, settings: self.options.settings.clone(), membership };
        encode(&Proven { proof: Some(proof), content: grant })
    }

    /// Reads the files that a joining server gets.
    fn shared_files(&self, joiner: &ServerRequest) -> Result<BTreeMap<String, Vec<u8>>> {
        let names = if joiner.is_witness { WITNESS_FILES } else { ALL_SHARED_FILES };
        let mut files = BTreeMap::new();
        for &name in names {
            let path = self.options.directory.join(name);
            // These files exist only after a rotation has begun. If the check fails, so does the
            // read.
            if ROTATION_FILES.contains(&name) && matches!(crate::state::exists(&path), Ok(false)) {
                continue;
            }
            let bytes =
                read_file(&path).map_err(|error| ApiError::internal(isopod_base::chain(&error)))?;
            files.insert(name.to_owned(), bytes);
        }
        Ok(files)
    }

    fn check_settings(&self, joiner: &ServerRequest) -> Result<()> {
        if self.options.member.is_some() != joiner.peer.is_some() {
            return Err(conflict(match joiner.peer {
                Some(_) => {
                    "the cluster uses an external datastore; give the same --datastore-endpoint"
                }
                None => "the cluster uses its embedded store; leave out --datastore-endpoint",
            }));
        }
        for (name, given) in &joiner.settings {
            let Some(own) = self.options.settings.get(name) else { continue };
            if BTreeSet::from_iter(own) != BTreeSet::from_iter(given) {
                let (given, own) = (given.join(","), own.join(","));
                return Err(conflict(format!(
                    "--{name} is {given:?} here, but {own:?} in the cluster; leave it out"
                )));
            }
        }
        Ok(())
    }

    async fn move_member(&self, request: Proven<MoveRequest>) -> Result<Value> {
        let member = self.options.member.as_ref();
        member
            .ok_or_else(|| conflict("this server has no embedded store"))?
            .relocate(request)
            .await?;
        Ok(json!({}))
    }

    async fn create_token(&self, server: &Server, new: NewToken) -> Result<Value> {
        let token = new.token.as_deref().map_or_else(|| Ok(Token::generate()), str::parse);
        let authorities = self.authorities(server).await?;
        let token = token.map_err(ApiError::bad_request)?.pinned_to(&authorities.trust.ca, "");
        let tokens = tokens(server, &authorities);
        tokens.prune().await;
        let entry = tokens.add(&token, &new, false).await?;
        let mut entry =
            entry.ok_or_else(|| conflict("this token is or was in use; choose another"))?;
        entry["token"] = token.to_string().into();
        Ok(entry)
    }

    async fn delete_token(&self, server: &Server, id: &str) -> Result<Value> {
        let authorities = self.authorities(server).await?;
        match tokens(server, &authorities).revoke_id(id).await? {
            true => Ok(json!({"id": id})),
            false => Err(ApiError::new(404, "NotFound", format!("no token has the ID {id:?}"))),
        }
    }
}

impl Routes for Enrollment {
    fn checks_caller(&self, path: &str) -> bool {
        path.starts_with("join/")
    }

    fn respond<'a>(
        &'a self,
        server: &'a Server,
        request: &'a RouteRequest,
    ) -> BoxFuture<'a, Option<RouteResult>> {
        Box::pin(async move {
            let answer = self.route(server, request).await.transpose()?;
            Some(answer.and_then(|answer| {
                let response = http::Response::builder().header("content-type", "application/json");
                response.body(format!("{answer}\n").into()).map_err(ApiError::internal)
            }))
        })
    }
}

fn tokens<'a>(server: &'a Server, authorities: &'a Authorities) -> TokenRecords<'a> {
    TokenRecords { storage: server.storage(), ca: &authorities.trust.ca }
}

/// Authenticates a node by its certificate, or else by its token. Returns the server's own proof
/// of that token, if one was used, and the standing with which the node claims its name.
async fn authenticate_node(
    server: &Server,
    request: &RouteRequest,
    authorities: &Authorities,
    name: &str,
    proof: Option<String>,
    mark: Option<&str>,
    lifetime: Duration,
) -> Result<(Option<String>, Claimant)> {
    // The caller's certificate may have been revoked while it held back the request's body.
    if request.user.node() == Some(name) && server.was_checked_in_epoch(&request.user, mark) {
        // Certificates are backdated, so only their end tells when they were issued.
        let claimant = request.certificate_expiry_s.map_or(Claimant::Trusted, |expiry_s| {
            Claimant::Certified { issued_s: expiry_s.saturating_sub_unsigned(lifetime.as_secs()) }
        });
        return Ok((None, claimant));
    }
    if proof.is_none() && mark.is_some() {
        let message = "this machine has no valid certificate, because it expired or the \
                       Node was deleted; start it with --token";
        return Err(ApiError::new(401, "Unauthorized", message));
    }

    let own_proof = tokens(server, authorities).verify(proof.as_deref(), Role::Agent).await?;
    Ok((Some(own_proof), Claimant::Newcomer))
}

/// Returns the URLs of the servers, once they differ from those in the query.
async fn servers(server: &Server, request: &RouteRequest) -> Result<Value> {
    require_authentication(request)?;
    let mut urls = server.server_urls();
    let changed = urls.wait_for(|urls| crate::joiner::known_query(urls) != request.query);
    tokio::select! {
        _ = tokio::time::timeout(LONG_POLL, changed) => {}
        () = server.stopped() => {}
    }
    Ok(json!({"servers": *urls.borrow()}))
}

fn require_authentication(request: &RouteRequest) -> Result<()> {
    match request.user.groups.iter().any(|group| group == "system:authenticated") {
        true => Ok(()),
        false => Err(ApiError::new(401, "Unauthorized", "Unauthorized")),
    }
}

pub(crate) fn conflict(message: impl Into<String>) -> ApiError {
    ApiError::new(409, "Conflict", message)
}

fn decode<T: DeserializeOwned>(request: &RouteRequest) -> Result<T> {
    serde_json::from_slice(&request.body).map_err(ApiError::bad_request)
}

fn encode(answer: &impl Serialize) -> Result<Value> {
    serde_json::to_value(answer).map_err(ApiError::internal)
}

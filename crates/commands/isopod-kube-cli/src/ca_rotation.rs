//! The servers' side of `isopod cluster certificate rotate-ca`.
//!
//! The record moves to the next stage only when every machine has confirmed the present one. So no
//! two machines are more than one stage apart, and any two accept each other's certificates.

mod workloads;

use std::sync::Arc;

use bytes::Bytes;
use isopod_base::times::Timestamp;
use isopod_kube_join::ca::{self, Authorities, CaError, ClusterCa, Rotation, Stage, agents};
use isopod_kube_operations::rotation::{Rotations, check_is_durable, failed};
use isopod_kube_operations::routes::{Refusal, Request, decode, encode, no_route, refusal};
use isopod_kube_operations::status::Server;
use isopod_kube_storage::{Revision, Storage};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Refusal>;

/// The first segment of the routes.
pub(crate) const ROUTE: &str = "certificate-authority";

/// The body of `POST certificate-authority/step`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Step {
    /// The stage to leave, if any. Leaving [`Stage::Finished`] begins a rotation.
    pub(crate) from: Option<Stage>,
    /// The nodes not to wait for.
    #[serde(default)]
    pub(crate) skip: Vec<String>,
    /// Whether to go on although [`CaStatus::old_pods`] has some.
    #[serde(default)]
    pub(crate) force: bool,
}

/// The state of the rotation, after a step if one was asked for.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CaStatus {
    /// The stage, which is [`Stage::Finished`] also before the first rotation.
    pub(crate) stage: Stage,
    /// The CA that signs the certificates of servers, in PEM.
    pub(crate) ca: String,
    /// The latest rotation.
    pub(crate) rotation: Option<Rotation>,
    /// The reasons why the stage is not complete.
    pub(crate) pending: Vec<String>,
    /// The pods that may know only the old CA, in [`Stage::Clients`].
    pub(crate) old_pods: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Order {
    server: String,
    /// A CA to store as the next one. Without it, the server only follows the record.
    next: Option<NewCa>,
}

#[derive(Clone, Serialize, Deserialize)]
struct NewCa {
    certificate: String,
    key: String,
}

/// The routes of one server.
pub(crate) struct CaRotation {
    /// The way to the other servers.
    pub(crate) servers: Arc<Rotations>,
    pub(crate) ca: Arc<ClusterCa>,
}

impl CaRotation {
    /// Answers a request, unless no route matches it.
    pub(crate) async fn respond(
        &self,
        storage: &Storage,
        request: Request<'_>,
    ) -> Option<Result<Bytes>> {
        let path = request.path.strip_prefix(ROUTE)?;
        let reply = async {
            match (request.method, path) {
                ("GET", "") => encode(&self.status(storage, &[]).await?),
                ("POST", "/step") => {
                    encode(&self.step(storage, &decode(request.body)?, request.user).await?)
                }
                // This route takes a key, so no role may grant it.
                ("POST", "/server") if request.is_master => {
                    encode(&self.obey(storage, decode(request.body)?).await?)
                }
                ("POST", "/server") => {
                    Err(refusal(403, format!("{} is not a server", request.user)))
                }
                _ => Err(no_route()),
            }
        };
        Some(reply.await)
    }

    async fn status(&self, storage: &Storage, skip: &[String]) -> Result<CaStatus> {
        let authorities = self.ca.refresh(storage).await.map_err(refused)?;
        self.describe(storage, &authorities, skip).await
    }

    /// Moves the record on by one stage, unless something is pending.
    async fn step(&self, storage: &Storage, step: &Step, user: &str) -> Result<CaStatus> {
        let authorities = self.ca.refresh(storage).await.map_err(refused)?;
        let status = self.describe(storage, &authorities, &step.skip).await?;
        let would_break_pods = !status.old_pods.is_empty() && !step.force;
        if Some(status.stage) != step.from || !status.pending.is_empty() || would_break_pods {
            return Ok(status);
        }

        let (mut rotation, revision) = match status.rotation {
            Some(rotation) if !matches!(rotation.stage, Stage::Prepare | Stage::Finished) => {
                (rotation, authorities.revision)
            }
            // An interrupted handout starts over, so it needs no particular server to survive.
            _ => self.hand_out(storage, &authorities, user).await?,
        };
        rotation.stage = match rotation.stage {
            Stage::Prepare => Stage::Trust,
            Stage::Trust => {
                rotation.published_s = Timestamp::now().seconds();
                Stage::Clients
            }
            Stage::Clients => Stage::Servers,
            Stage::Servers => Stage::Retire,
            Stage::Retire | Stage::Finished => {
                authorities.forget_earlier(storage).await.map_err(refused)?;
                Stage::Finished
            }
        };
        rotation.write(storage, revision, user).await.map_err(refused)?;
        self.status(storage, &step.skip).await
    }

    /// Gives every server a new CA, and returns the record that names it.
    async fn hand_out(
        &self,
        storage: &Storage,
        authorities: &Authorities,
        user: &str,
    ) -> Result<(Rotation, Revision)> {
        let next = ca::generate().map_err(refused)?;
        let next = NewCa { certificate: next.certificate().into(), key: next.key() };
        let rotation = Rotation {
            stage: Stage::Prepare,
            old: authorities.trust.ca.clone(),
            new: next.certificate.clone(),
            earlier: authorities.trust.hashes.clone(),
            published_s: 0,
        };
        let revision =
            rotation.write(storage, authorities.revision, user).await.map_err(refused)?;

        for server in self.servers.key_holders(storage).await? {
            self.send(storage, &server, Some(next.clone())).await?;
        }
        Ok((rotation, revision))
    }

    /// Makes every server follow the record, and finds out what has not confirmed it.
    async fn describe(
        &self,
        storage: &Storage,
        authorities: &Authorities,
        skip: &[String],
    ) -> Result<CaStatus> {
        let Authorities { rotation, trust, .. } = authorities;
        let mut nodes = workloads::nodes(storage)?;
        let mut pending = Vec::new();
        for server in self.servers.key_holders(storage).await? {
            nodes.remove(&server.name);
            match self.send(storage, &server, None).await {
                Ok(installed) if installed == trust.id => {}
                Ok(_) => {
                    pending.push(format!("server {} is issuing its certificates", server.name))
                }
                Err(refusal) => pending.push(refusal.message),
            }
        }

        for (name, is_down) in nodes.iter().filter(|(name, _)| !skip.contains(name)) {
            let problem = match agents::reported(storage, name) {
                _ if *is_down => "is not Ready",
                Some(id) if id == trust.id => continue,
                Some(_) => "has not renewed its certificates",
                None => "runs an isopod that is too old for this, or did not join with a token",
            };
            pending.push(format!("node {name} {problem}"));
        }

        let mut old_pods = Vec::new();
        match rotation {
            Some(Rotation { stage: Stage::Trust, new, .. }) => {
                let namespace = workloads::namespace_without(storage, new)?;
                let problem = |name| format!("kube-root-ca.crt in {name} lacks the new CA");
                pending.extend(namespace.map(problem));
            }
            Some(Rotation { stage: Stage::Clients, published_s, .. }) => {
                old_pods = workloads::pods_since(storage, *published_s)?;
            }
            _ => {}
        }
        let (stage, ca) = (authorities.stage(), trust.ca.clone());
        Ok(CaStatus { stage, ca, rotation: rotation.clone(), pending, old_pods })
    }

    async fn send(
        &self,
        storage: &Storage,
        server: &Server,
        next: Option<NewCa>,
    ) -> Result<String> {
        let order = Order { server: server.name.clone(), next };
        if server.name == self.servers.name {
            self.obey(storage, order).await
        } else {
            self.servers.call(server, ROUTE, &order).await
        }
    }

    /// Follows the record, and returns the ID of the CAs that this server's certificates are for.
    async fn obey(&self, storage: &Storage, order: Order) -> Result<String> {
        self.servers.check_addressee(&order.server)?;
        check_is_durable(&self.servers.directory.join("pki"))?;
        if let Some(NewCa { certificate, key }) = &order.next {
            self.ca.store_next(storage, certificate, key).await.map_err(refused)?;
        }
        self.ca.refresh(storage).await.map_err(refused)?;
        Ok(self.ca.installed())
    }
}

fn refused(error: CaError) -> Refusal {
    match error {
        CaError::Storage(error) => error.into(),
        CaError::Superseded => refusal(409, error.to_string()),
        other => failed(other),
    }
}

//! The certificates and kubeconfigs of a running server, and their renewal.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use isopod_command::Parsed;
use isopod_kube_apiserver::{Config, Server, Tls};
use isopod_kube_join::ca::{Authorities, ClusterCa};
use isopod_kube_join::{Enrollment, EnrollmentOptions, Member, PodNetwork};

use crate::access_flags::{AccessFlags, PROXY_NAME};
use crate::children::{self, Parent};
use crate::kubeconfig::Access;
use crate::membership::Membership;
use crate::operations::service::Admission;
use crate::pki::{self, BUNDLE, MASTERS, Pki};
use crate::renewal::Renewal;
use crate::supervisor::Child;
use crate::{component, join, outage};

/// The kubeconfig of the server's supervisor, in its directory.
pub(crate) const OWN_KUBECONFIG: &str = "cred/supervisor.kubeconfig";
pub(crate) const FOREIGN_DATASTORE: &str = "the datastore belongs to a cluster with another CA; join that cluster with --server and --token";
const RETRY_S: i64 = 5;

pub(crate) struct Credentials<'a> {
    pub(crate) flags: &'a Parsed,
    pub(crate) membership: &'a Membership<'a>,
    pub(crate) ca: Arc<ClusterCa>,
    /// The lifetime of certificates.
    pub(crate) lifetime: Duration,
    /// The names in the serving certificate.
    pub(crate) names: Vec<String>,
    /// The server's URL on its own machine.
    pub(crate) url: String,
    /// The administrator's kubeconfig, and its permissions.
    pub(crate) kubeconfig: PathBuf,
    pub(crate) mode: u32,
    pub(crate) group: Option<u32>,
    /// Whether the store is the embedded one.
    pub(crate) has_member: bool,
}

impl Credentials<'_> {
    /// Issues the API server's certificates, and enters them and the keys in its settings.
    pub(crate) fn configure(&self, config: &mut Config, authorities: &Authorities) -> Result<Tls> {
        let pki = &self.pki(authorities);
        self.issue_own(authorities)?;
        config.client_ca = authorities.trust.bundle.clone();
        config.service_account_signing_key = Some(pki.service_account_key()?);
        AccessFlags::for_server(self.flags, pki)?.apply(config)?;
        let (certificate, key) = (pki.path("apiserver.crt"), pki.path("apiserver.key"));
        Ok(Tls::from_files(&certificate, &key, Some(&pki.path(BUNDLE)))?)
    }

    /// Publishes the tokens, and adds the routes by which machines join.
    pub(crate) async fn accept_joins(
        &self,
        server: &Server,
        member: Option<Arc<Member>>,
    ) -> Result<Arc<Enrollment>> {
        let data = self.membership.data;
        // A server that has joined inherits `vxlan` whether or not anybody chose it.
        let is_chosen = self.membership.flags.given("flannel-backend")
            || self.flags.get("flannel-backend").is_some_and(|name| name != "vxlan");
        let pod_network = if is_chosen {
            PodNetwork::Chosen
        } else {
            PodNetwork::Default { addresses: component::node_ips(self.flags)? }
        };
        let options = EnrollmentOptions {
            pod_network,
            directory: data.join("server"),
            member,
            settings: join::settings(self.flags, crate::server::FLAGS)?,
            serving_names: self.names.clone(),
            lifetime: self.lifetime,
        };
        let enrollment = Arc::new(Enrollment::new(options, Arc::clone(&self.ca)));
        if !self.has_member {
            let is_own = outage::outlast(async || enrollment.claim_datastore(server).await).await?;
            ensure!(is_own, FOREIGN_DATASTORE);
        }
        self.membership.publish_tokens(&enrollment, server, &self.ca.current().trust).await?;
        if children::has_node(self.flags) {
            let (name, password) = (component::node_name(self.flags)?, join::node_password(data)?);
            outage::outlast(async || enrollment.claim_own_name(server, &name, &password).await)
                .await?;
        }
        server.add_routes(Arc::new(Admission(Arc::clone(&enrollment))));
        Ok(enrollment)
    }

    /// Writes all kubeconfigs with new certificates, and returns the children's command lines.
    pub(crate) fn write_kubeconfigs(
        &self,
        servers: &[String],
        authorities: &Authorities,
    ) -> Result<Vec<Child>> {
        let (pki, data) = (&self.pki(authorities), self.membership.data);
        let servers = if servers.len() > 1 { servers } else { &[] };
        let servers: Vec<_> = servers.iter().filter(|url| **url != self.url).cloned().collect();
        let cluster = Access { url: &self.url, servers: &servers, trust: &authorities.trust };
        let children = Parent { flags: self.flags, pki, data, cluster }.children()?;
        let own = pki.sign_client("system:isopod-server", MASTERS)?;
        cluster.write_internal(&data.join("server").join(OWN_KUBECONFIG), &own)?;
        let admin = pki.issue_client("admin", "system:admin", MASTERS)?;
        cluster.write(&self.kubeconfig, self.mode, &admin)?;
        if let Some(group) = self.group {
            std::os::unix::fs::chown(&self.kubeconfig, None, Some(group)).with_context(|| {
                format!("cannot set the group of {}", self.kubeconfig.display())
            })?;
        }
        Ok(children)
    }

    /// Renews all certificates before they expire and when the CAs change, and keeps the
    /// kubeconfigs' servers current. Everything that uses them follows their files. It does not return.
    pub(crate) async fn maintain(
        &self,
        server: &Server,
        enrollment: &Enrollment,
        mut renewal: Renewal,
    ) -> Error {
        let mut urls = server.server_urls();
        let mut cas = self.ca.subscribe();
        let mut attempted = self.ca.installed();
        loop {
            tokio::select! {
                Ok(()) = urls.changed() => {}
                _ = cas.wait_for(|authorities| authorities.trust.id != attempted) => {}
                () = renewal.due() => {}
            }
            let servers = urls.borrow_and_update().clone();
            let authorities = self.ca.current();
            attempted.clone_from(&authorities.trust.id);
            // Planned first, so that a clock that goes back during the renewal is noticed.
            let next = Renewal::of_new_certificates(self.lifetime);
            let renewed = async {
                self.renew(&servers, &authorities)?;
                self.install_trust(server, enrollment, &authorities).await
            };
            renewal = match renewed.await {
                Ok(()) => next,
                Err(error) => {
                    tracing::error!("cannot renew the certificates; retrying: {error:#}");
                    Renewal::in_seconds(RETRY_S)
                }
            };
        }
    }

    /// Completes this server's part in a stage of a rotation, once its files are written.
    async fn install_trust(
        &self,
        server: &Server,
        enrollment: &Enrollment,
        authorities: &Authorities,
    ) -> Result<()> {
        let trust = &authorities.trust;
        if self.ca.installed() != trust.id {
            server.replace_client_ca(&trust.bundle).await?;
            self.membership.pin_tokens(enrollment, server, &trust.ca).await?;
            self.ca.set_installed(trust);
        }
        Ok(())
    }

    fn renew(&self, servers: &[String], authorities: &Authorities) -> Result<()> {
        self.issue_own(authorities)?;
        if self.has_member {
            self.membership.issue_peer_certificate()?;
        }
        self.write_kubeconfigs(servers, authorities)?;
        tracing::info!(servers = servers.join(","), "renewed the certificates and kubeconfigs");
        Ok(())
    }

    fn issue_own(&self, authorities: &Authorities) -> Result<()> {
        let pki = self.pki(authorities);
        pki::write_bundle(&self.directory(), &authorities.trust.bundle)?;
        pki.issue_server("apiserver", "kube-apiserver", self.names.clone())?;
        pki.issue_client("kubelet-client", "system:apiserver", MASTERS)?;
        let proxy = Pki::open(&pki.path("front-proxy"))?.with_lifetime(self.lifetime);
        proxy.issue_proxy_client(PROXY_NAME)
    }

    fn pki(&self, authorities: &Authorities) -> Pki {
        Pki::of_cluster(&self.directory(), authorities).with_lifetime(self.lifetime)
    }

    fn directory(&self) -> PathBuf {
        self.membership.data.join("server/pki")
    }
}

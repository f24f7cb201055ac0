//! Fetches what a diagnosis needs, and runs it.

mod evidence;
mod ingresses;

use std::net::IpAddr;

use futures_util::future::join_all;
use isopod_base::times::Timestamp;
use isopod_diagnosis::{Report, quote};
use isopod_http::Url;
use isopod_kube_client::{Error, Query, Resource};
use isopod_kube_diagnosis::{ALL_KINDS, Cluster, Coverage, Destination, Reach};
use serde_json::Value;

use self::evidence::Exec;
use crate::Api;

/// The examinations of one cluster. Their reports may quote logs, and so an application's secrets.
pub struct Survey {
    /// The connection.
    pub api: Api,
    /// The user's own namespace: the only one that is examined if no other may be listed.
    namespace: String,
    advised_flags: String,
}

impl Survey {
    /// Creates a survey. Advised commands repeat the names and values of `flags`.
    pub fn new<'a>(
        api: Api,
        namespace: &str,
        flags: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Self {
        let spell = |(name, value)| format!(" --{name} {}", quote(value));
        let advised_flags = flags.into_iter().map(spell).collect();
        Self { api, namespace: namespace.to_owned(), advised_flags }
    }

    /// Diagnoses objects of the own namespace. Returns a report for each, and what could not be listed.
    pub async fn objects(&self, objects: &[Value]) -> Result<(Vec<Report>, Vec<String>), Error> {
        let (mut cluster, gaps) = self.load(Some(&self.namespace)).await?;

        // The first run notes the containers whose evidence it needs.
        objects.iter().for_each(|object| drop(cluster.diagnose(object)));
        let unread = evidence::gather(&self.api, &mut cluster, Exec::Allowed).await;

        let diagnose = |object| {
            let mut report = cluster.diagnose(object);
            report.merge(unread.clone());
            report
        };
        Ok((objects.iter().map(diagnose).collect(), gaps.unchecked))
    }

    /// Diagnoses one namespace, or the whole cluster.
    pub async fn everything(
        &self,
        namespace: Option<&str>,
        coverage: Coverage,
    ) -> Result<Report, Error> {
        let (mut cluster, mut gaps) = self.load(namespace).await?;
        cluster.is_brief = coverage == Coverage::Availability;
        if cluster.is_brief {
            gaps.merge(ingresses::automatic_certificates(&self.api, namespace).await?);
        } else {
            cluster.survey(namespace, coverage);
            gaps.merge(evidence::gather(&self.api, &mut cluster, Exec::Never).await);
        }

        let mut report = cluster.survey(namespace, coverage);
        report.merge(gaps);
        Ok(report)
    }

    /// Follows the hops to a URL, whose host has these addresses.
    pub async fn trace(&self, url: &Url, addresses: &[IpAddr]) -> Result<Report, Error> {
        let mut destination = Destination {
            host: url.host().to_lowercase(),
            port: url.port(),
            path: url.target().split('?').next().unwrap_or("/").to_owned(),
            addresses: addresses.to_vec(),
            namespace: self.namespace.clone(),
        };
        destination.addresses.extend(url.host().parse::<IpAddr>());

        let (mut cluster, mut gaps) = self.load(None).await?;
        cluster.trace(&destination);
        gaps.merge(evidence::gather(&self.api, &mut cluster, Exec::Allowed).await);

        let mut report = cluster.trace(&destination);
        report.merge(gaps);
        Ok(report)
    }

    /// Lists the objects of one namespace or of all. The report holds the certificates, and the kinds
    /// that the user may not list.
    async fn load(&self, namespace: Option<&str>) -> Result<(Cluster, Report), Error> {
        let list = async |resource: Resource, reach: Reach| {
            let own = Query::in_namespace(namespace.unwrap_or(&self.namespace));
            if namespace.is_none() || reach == Reach::All {
                match self.api.list(&resource, &Query::default()).await {
                    Err(error) if error.code() == 403 && resource.namespaced => {}
                    listed => return (resource, true, listed),
                }
            }
            let listed = self.api.list(&resource, &own).await;
            (resource, false, listed)
        };
        let lists = ALL_KINDS.into_iter().filter_map(|(version, kind, reach)| {
            Some(list(Resource::of_kind(version, kind)?, reach))
        });

        let mut cluster = Cluster::new(Timestamp::now().seconds());
        let mut gaps = Report::default();
        let mut routing = Vec::new();
        for (resource, is_complete, listed) in join_all(lists).await {
            let objects = match listed {
                Err(error) if error.code() == 403 => {
                    gaps.skip(format!("{}, which you may not list", resource.plural));
                    cluster.forbidden_kinds.insert(resource.kind.to_string());
                    continue;
                }
                listed => listed?,
            };
            if is_complete {
                cluster.complete_kinds.insert(resource.kind.to_string());
            } else if namespace.is_none() {
                gaps.skip(format!("namespaces other than {}", self.namespace));
            }
            cluster.add(&objects);
            if ingresses::KINDS.contains(&resource) {
                routing.extend(objects);
            }
        }

        cluster.connection_flags = self.advised_flags.clone();
        ingresses::judge(&self.api, routing, &mut cluster, &mut gaps).await;
        Ok((cluster, gaps))
    }
}

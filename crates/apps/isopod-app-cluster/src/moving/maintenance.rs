//! The maintenance pages of an application that moves. They are up in the new place before it starts.

use std::collections::BTreeMap;

use anyhow::Result;
use isopod_kube_client::Client;
use isopod_kube_operations::objects;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Kind, Meta, PartialObject};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::engine_proxy::{self, ProxyFiles};
use super::record::Plan;
use crate::compose::history::{ServiceRelease, Services};
use crate::compose::rollout;
use crate::lifecycle::view;
use crate::maintenance::{ANNOTATION, shows_page};

/// The annotation's value for the built-in page, which the engine has as an empty text.
const BUILT_IN: &str = "true";

/// The value of the annotation, by the name of the Ingress.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Pages(BTreeMap<String, String>);

impl Pages {
    /// Returns the pages that the engine shows for the routes of `services`.
    pub(super) fn on_engine(
        files: &ProxyFiles,
        project: &str,
        services: &Services,
    ) -> Result<Self> {
        let shown = files.maintenance()?;
        let mut pages = Self::default();
        for service in services.values() {
            for (ingress, _) in ingresses(service) {
                let mut names = vec![project.to_owned(), format!("{project}/{}", service.service)];
                names.extend(ingress.spec.rules.iter().map(|rule| rule.host.clone()));
                if let Some(page) = names.iter().find_map(|name| shown.get(name)) {
                    let value = if page.is_empty() { BUILT_IN } else { page };
                    pages.0.insert(ingress.name().to_owned(), value.to_owned());
                }
            }
        }
        Ok(pages)
    }

    /// Returns the pages that a command has put on the cluster. Those of the compose file move with it.
    pub(super) async fn on_cluster(client: &Client, services: &Services) -> Result<Self> {
        let mut pages = Self::default();
        for (released, _) in services.values().flat_map(ingresses) {
            let live: Option<Ingress> = objects::find(client, &released.key()).await?;
            if let Some(page) = live.as_ref().and_then(|it| it.annotation(ANNOTATION))
                && released.annotation(ANNOTATION) != Some(page)
                && shows_page(page)
            {
                pages.0.insert(released.name().to_owned(), page.to_owned());
            }
        }
        Ok(pages)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Creates the Ingresses that have a page. The annotation is patched in separately, so that
    /// applying a release does not remove it.
    pub(super) async fn show_on_cluster(&self, client: &Client, services: &Services) -> Result<()> {
        for (ingress, object) in services.values().flat_map(ingresses) {
            if let Some(page) = self.0.get(ingress.name()) {
                rollout::apply_object(client, object).await?;
                objects::patch(client, &ingress, |it| {
                    it.metadata.annotations.insert(ANNOTATION, page)
                })
                .await?;
            }
        }
        Ok(())
    }

    /// Gives the pages to the engine: under the project's name if it is closed as a whole, or else
    /// under those of its services.
    pub(super) async fn show_on_engine(
        &self,
        engine: &isopod_client::Client,
        project: &str,
        services: &Services,
    ) -> Result<()> {
        let page_of = |(ingress, _): (Ingress, _)| self.0.get(ingress.name());
        // The project is closed as a whole if all of its Ingresses have the same page.
        let first = self.0.values().next();
        let is_whole = services.values().flat_map(ingresses).all(|it| page_of(it) == first);

        for service in services.values() {
            let Some(page) = ingresses(service).find_map(page_of) else { continue };
            let target = if is_whole {
                project.to_owned()
            } else {
                format!("{project}/{}", service.service)
            };
            let page = if page == BUILT_IN { "" } else { page };
            engine_proxy::set_maintenance(engine, &target, Some(page)).await?;
        }
        Ok(())
    }
}

/// Removes the pages of a project that has left the engine. They would otherwise show again if it
/// moved back.
pub(super) async fn clear_on_engine(engine: &isopod_client::Client, plan: &Plan) -> Result<()> {
    let served = engine.proxy().status().await?.routes;
    for name in ProxyFiles::of(engine).await?.maintenance()?.keys() {
        // The page of a host stays if another project still serves that host.
        let is_own_host = plan.domains.iter().any(|(host, _)| host == name)
            && served.iter().all(|route| route.host != *name);
        if is_own_host || name.split('/').next() == Some(&plan.project) {
            engine_proxy::set_maintenance(engine, name, None).await?;
        }
    }
    Ok(())
}

fn ingresses(service: &ServiceRelease) -> impl Iterator<Item = (Ingress, &Value)> {
    let own = service.objects.iter().filter(|it| view::<PartialObject>(it).kind == Ingress::KIND);
    own.map(|object| (view(object), object))
}

//! A project's part of an engine's proxy. The API gives out no secrets, so those come from the
//! proxy's files, which `isopod-proxy`'s DESIGN.md describes.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::stored;
use isopod_client::Client;
use isopod_client::api::proxy::{ProxyAction, ProxyCall};
use isopod_client::api::{ProxyRoute, ProxySettings};
use isopod_proxy::issuer::{Issued, wildcard_of};
use serde::Deserialize;
use serde::de::DeserializeOwned;

const VERSION: u32 = 1;

/// The proxy's directory.
pub(super) struct ProxyFiles(PathBuf);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Authorities {
    /// The projects' own choices of a CA.
    pub(super) projects: BTreeMap<String, ProxySettings>,
    /// The settings of each zone's provider.
    pub(super) dns_providers: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Domains {
    maintenance: BTreeMap<String, String>,
}

impl ProxyFiles {
    pub(super) fn new(data_root: &Path) -> Self {
        Self(data_root.join("proxy"))
    }

    /// Returns those of an engine on this machine.
    pub(super) async fn of(engine: &Client) -> Result<Self> {
        Ok(Self::new(Path::new(&engine.info().await?.docker_root_dir)))
    }

    pub(super) fn authorities(&self) -> Result<Authorities> {
        Ok(read(&self.0.join("authorities.json"))?.unwrap_or_default())
    }

    /// Returns the maintenance pages, by a domain, a project or `PROJECT/SERVICE`.
    pub(super) fn maintenance(&self) -> Result<BTreeMap<String, String>> {
        Ok(read::<Domains>(&self.0.join("domains.json"))?.unwrap_or_default().maintenance)
    }

    pub(super) fn certificate(&self, host: &str) -> Result<Option<Issued>> {
        read(&self.certificate_path(host)?)
    }

    /// Stores the text of a certificate's file.
    pub(super) fn save_certificate(&self, host: &str, text: &str) -> Result<()> {
        let path = self.certificate_path(host)?;
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.0.join("certificates"))?;
        Ok(isopod_base::files::replace(&path, text.as_bytes(), 0o600)?)
    }

    fn certificate_path(&self, host: &str) -> Result<PathBuf> {
        ensure!(!host.contains('/'), "invalid host {host:?}");
        Ok(self.0.join(format!("certificates/{host}.json")))
    }
}

/// Returns the text of a certificate's file.
pub(super) fn encode(issued: &Issued) -> Result<String> {
    Ok(String::from_utf8(stored::encode(issued, VERSION)?)?)
}

/// Reports whether a certificate is worth carrying. Each place has a private CA of its own.
pub(super) fn is_public(issued: &Issued) -> bool {
    issued.issuer != "private"
}

/// Returns hosts with the wildcards whose certificates they may be using.
pub(super) fn with_wildcards<'a>(hosts: impl IntoIterator<Item = &'a String>) -> BTreeSet<String> {
    hosts.into_iter().flat_map(|host| [Some(host.clone()), wildcard_of(host)]).flatten().collect()
}

pub(super) fn is_in_zone(host: &str, zone: &str) -> bool {
    host.strip_suffix(zone).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Returns the routes that an engine serves for a project.
pub(super) async fn routes(engine: &Client, project: &str) -> Result<Vec<ProxyRoute>> {
    let mut routes = engine.proxy().status().await?.routes;
    routes.retain(|it| !it.is_refused && it.service.starts_with(&format!("{project}/")));
    Ok(routes)
}

/// Gives an engine the providers of the zones for which it has none.
pub(super) async fn add_dns_providers(
    engine: &Client,
    providers: BTreeMap<String, String>,
) -> Result<()> {
    if providers.is_empty() {
        return Ok(());
    }
    let known = engine.proxy().call(&ProxyCall::default()).await?.dns_providers;
    for (zone, settings) in providers.into_iter().filter(|(zone, _)| !known.contains_key(zone)) {
        let action = ProxyAction::SetDnsProvider { zone: zone.clone(), settings: Some(settings) };
        act(engine, action)
            .await
            .with_context(|| format!("cannot set the DNS provider of {zone}"))?;
    }
    Ok(())
}

/// Shows a maintenance page, or with `None` removes it.
pub(super) async fn set_maintenance(
    engine: &Client,
    target: &str,
    page: Option<&str>,
) -> Result<()> {
    let action = ProxyAction::Maintenance { target: target.into(), page: page.map(str::to_owned) };
    act(engine, action)
        .await
        .with_context(|| format!("cannot change the maintenance page of {target}"))
}

async fn act(engine: &Client, action: ProxyAction) -> Result<()> {
    engine.proxy().call(&ProxyCall { action: Some(action), ..ProxyCall::default() }).await?;
    Ok(())
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    Ok(stored::read(path, VERSION)?)
}

//! The exchange between commands and the issuer, which may run on any server.
//!
//! A command requests a [`Renewal`] by annotating an Ingress. The annotation's value is called a
//! mark, for example `retry-0123456789ab for hosts a.test,b.test`. The issuer acts once on each new
//! mark, and answers in a ConfigMap, the [`Orders`]. From these the next issuer also learns which
//! marks have been acted on.

use std::collections::{BTreeMap, BTreeSet};

use isopod_kube_auth::CERTIFICATES_NAMESPACE;
use isopod_kube_client::{Client, Error, Key, Patch, Resource};
pub use isopod_kube_ingress::automatic_hosts;
use isopod_kube_types::core::{ConfigMap, Secret};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Meta};
use isopod_proxy::issuer::{Hosts, Issued, Outcome, Retry};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::secrets;

const NAME: &str = "orders";
const KEY: &str = "orders.json";
const VERSION: u32 = 1;
const ANNOTATION: &str = "proxy.isopod.io/renew";
/// The start of a mark that also replaces certificates which are not due.
const FORCE: &str = "force";
/// In a mark, the words before the hosts to which it is limited.
const ONLY_FOR: &str = " for hosts ";

/// The value of the annotation, by host.
pub(super) type Marks = BTreeMap<String, String>;

/// The outcome of each host's last turn at the issuer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Orders {
    version: u32,
    /// The requests that the issuer has acted on.
    marks: Marks,
    /// The reason why a host that needs a certificate got none.
    failures: BTreeMap<String, String>,
}

/// A request to order the certificates of some hosts at once.
pub struct Renewal {
    hosts: BTreeSet<String>,
    /// The prefix of this request's marks, which is unique.
    serial: String,
}

impl Orders {
    pub(super) fn new(marks: Marks, failures: BTreeMap<String, String>) -> Self {
        Self { version: VERSION, marks, failures }
    }

    /// Reads the ConfigMap. It returns `None` if that is missing, or not in this version's format.
    pub async fn read(client: &Client) -> Result<Option<Self>, Error> {
        let key = Key::new(CERTIFICATES_NAMESPACE, NAME);
        let found = client.find(&Resource::CONFIG_MAPS, &key).await?;
        let map = found.and_then(|object| or_warn(&key, ConfigMap::from_json(&object)));
        let orders =
            map.and_then(|map| or_warn(&key, serde_json::from_str::<Self>(map.data.get(KEY)?)));
        Ok(orders.filter(|orders| orders.version == VERSION))
    }

    pub(super) fn to_object(&self) -> ConfigMap {
        let text = serde_json::to_string(self).expect("all keys are strings");
        ConfigMap {
            metadata: ObjectMeta::named(CERTIFICATES_NAMESPACE, NAME),
            data: [(KEY, text.as_str())].into(),
            ..ConfigMap::default()
        }
    }

    pub(super) fn record(&mut self, host: &str, outcome: &Outcome) {
        match &outcome.failure {
            Some(reason) => self.failures.insert(host.to_owned(), reason.clone()),
            None => self.failures.remove(host),
        };
        if let Some(retry) = &outcome.retry {
            self.marks.insert(host.to_owned(), retry.mark.clone());
        }
    }

    /// Forgets the hosts and the requests that are gone.
    pub(super) fn retain(&mut self, hosts: &Hosts, marks: &Marks) {
        self.failures.retain(|host, _| hosts.contains_key(host));
        self.marks.retain(|host, _| marks.contains_key(host));
    }

    /// Returns the requests among `marks` that the issuer has not acted on.
    pub(super) fn pending(&self, marks: &Marks) -> BTreeMap<String, Retry> {
        let new = marks.iter().filter(|(host, mark)| self.marks.get(*host) != Some(mark));
        new.map(|(host, mark)| (host.clone(), Retry::new(mark.clone(), replaces(mark)))).collect()
    }

    /// Returns the reason why a host got no new certificate.
    pub fn failure(&self, host: &str) -> Option<&str> {
        self.failures.get(host).map(String::as_str)
    }

    /// Returns [`Self::failure`] for each host that has one.
    pub fn into_failures(self) -> BTreeMap<String, String> {
        self.failures
    }
}

impl Renewal {
    /// Returns a request. With `replaces`, it also orders certificates that are not due.
    pub fn new(hosts: BTreeSet<String>, replaces: bool) -> Self {
        let kind = if replaces { FORCE } else { "retry" };
        Self { hosts, serial: format!("{kind}-{}", &isopod_base::id::full()[..12]) }
    }

    /// Marks an Ingress, if it has one of the hosts.
    pub async fn request(&self, client: &Client, ingress: &Ingress) -> Result<(), Error> {
        let mut hosts = automatic_hosts(ingress);
        hosts.retain(|host| self.hosts.contains(host));
        if hosts.is_empty() {
            return Ok(());
        }

        let mark = format!("{}{ONLY_FOR}{}", self.serial, hosts.join(","));
        let patch = json!({"metadata": {"annotations": {ANNOTATION: mark}}});
        client.patch(&Resource::INGRESSES.path(&ingress.key()), Patch::Merge, &patch).await?;
        Ok(())
    }

    /// Returns whether the issuer has yet to act on this request for a host.
    pub fn is_pending(&self, orders: &Orders, host: &str) -> bool {
        let is_own = |mark: &String| mark.starts_with(&self.serial);
        self.hosts.contains(host) && !orders.marks.get(host).is_some_and(is_own)
    }
}

/// Returns whether an Ingress's mark counts for one of its hosts.
pub(super) fn covers(mark: &str, host: &str) -> bool {
    mark.split_once(ONLY_FOR).is_none_or(|(_, hosts)| hosts.split(',').any(|it| it == host))
}

/// Returns whether a mark also asks for certificates that are not due.
fn replaces(mark: &str) -> bool {
    mark.starts_with(FORCE)
}

/// Returns a host's automatic certificate.
pub async fn certificate(client: &Client, host: &str) -> Result<Option<Issued>, Error> {
    let key = secrets::certificate_key(host);
    let found = client.find(&Resource::SECRETS, &key).await?;
    let secret = found.and_then(|object| or_warn(&key, Secret::from_json(&object)));
    Ok(secret.as_ref().and_then(secrets::read_certificate))
}

/// Stores a certificate from elsewhere as if the issuer had got it.
pub async fn import_certificate(client: &Client, issued: &Issued) -> Result<(), Error> {
    secrets::publish(client, &Resource::SECRETS, &secrets::certificate_secret(issued).to_json())
        .await
}

/// Returns the settings of each zone's DNS provider.
pub async fn dns_providers(client: &Client) -> Result<BTreeMap<String, String>, Error> {
    let found = client.find(&Resource::SECRETS, &secrets::dns_providers_key()).await?;
    let secret: Option<Secret> = found.map(serde_json::from_value).transpose()?;
    Ok(secrets::read_dns_providers(&secret.unwrap_or_default()))
}

/// Sets the DNS provider of one zone.
pub async fn set_dns_provider(client: &Client, zone: &str, settings: &str) -> Result<(), Error> {
    let key = secrets::dns_providers_key();
    let secret = secrets::secret(&key, [(zone, settings.as_bytes())]).to_json();
    match client.patch(&Resource::SECRETS.path(&key), Patch::Merge, &secret).await {
        Err(error) if error.is_not_found() => {
            client.create(&Resource::SECRETS, &secret).await.map(drop)
        }
        patched => patched.map(drop),
    }
}

/// Returns the certificate of the private CA in PEM, once a local name has needed one.
pub async fn private_ca(client: &Client) -> Result<Option<String>, Error> {
    let key = Key::new(CERTIFICATES_NAMESPACE, secrets::PRIVATE_CA);
    let found = client.find(&Resource::CONFIG_MAPS, &key).await?;
    let map = found.and_then(|object| or_warn(&key, ConfigMap::from_json(&object)));
    Ok(map.and_then(|map| map.data.get("ca.crt").cloned()))
}

/// Returns a decoded object, or logs that it is malformed and treats it as missing. The error is
/// not logged, because it may quote a Secret's data.
fn or_warn<T, E>(key: &Key, decoded: Result<T, E>) -> Option<T> {
    if decoded.is_err() {
        tracing::warn!("ignoring {key}, which cannot be decoded");
    }
    decoded.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_counts_for_the_hosts_that_it_names_or_for_all() {
        for (mark, expected) in [
            ("1", true),
            ("force for good", true),
            ("retry-1 for hosts b.test,a.test", true),
            ("force-1 for hosts b.test,www.a.test", false),
        ] {
            assert_eq!(covers(mark, "a.test"), expected, "{mark}");
        }
    }
}

//! Calls on the engine's reverse proxy, and the documents of `/isopod/proxy`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{Client, Result, query};

const PATH: &str = "/isopod/proxy";

/// Calls on the proxy.
#[derive(Clone, Copy)]
pub struct Proxy<'a>(pub(super) &'a Client);

/// The proxy's settings, named as the flags of `isopod proxy set`. In a request, one that is absent
/// keeps its value, and an empty text resets it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub struct ProxySettings {
    /// `letsencrypt`, `letsencrypt-staging`, or the URL of an ACME directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_server: Option<String>,
    /// The contact address of the ACME account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_email: Option<String>,
    /// `http-01` or `tls-alpn-01`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_challenge: Option<String>,
    /// The certificates to trust for the ACME server itself, in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_ca: Option<String>,
    /// The IP address to listen on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bind_address: Option<String>,
    /// The port of HTTP. Zero turns it off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_port: Option<u16>,
    /// The port of HTTPS. Zero turns it off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https_port: Option<u16>,
    /// The `IP:PORT` of `/metrics`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics_address: Option<String>,
    /// Whether each request is logged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_log: Option<bool>,
    /// Whether Traefik's labels are read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traefik_labels: Option<bool>,
}

/// The state of the proxy. It is empty while none runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyStatus {
    /// The settings that the user has changed.
    pub settings: ProxySettings,
    /// The open ports of HTTP and HTTPS.
    pub ports: Vec<u16>,
    /// The reason why a port that is needed is not served.
    pub failure: Option<String>,
    /// The routes.
    pub routes: Vec<ProxyRoute>,
    /// The faults in labels and files. One in a label starts with its service and a colon.
    pub problems: Vec<String>,
    /// The certificate of the private CA in PEM, once a local name has needed one.
    #[serde(rename = "PrivateCA")]
    pub private_ca: Option<String>,
}

/// A domain and path, and the containers behind it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyRoute {
    /// The address for a browser.
    #[serde(rename = "URL")]
    pub url: String,
    /// A domain, a wildcard, or empty for any.
    pub host: String,
    /// The path or its prefix.
    pub path: String,
    /// `PROJECT/SERVICE`, or outside compose the container's name.
    pub service: String,
    /// The containers that get requests.
    pub backends: Vec<SocketAddr>,
    /// Whether it answers 404, because a setting was not understood.
    pub is_refused: bool,
    /// Absent for a route that gets no certificate.
    pub certificate: Option<ProxyCertificate>,
}

/// The automatic certificate of a domain.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyCertificate {
    /// The common name of its CA.
    pub issuer: String,
    /// The end of its validity in RFC 3339. Absent until it is issued.
    pub not_after: Option<String>,
    /// The reason why it was not issued or renewed.
    pub failure: Option<String>,
}

/// The body of `POST /isopod/proxy`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase", deny_unknown_fields)]
pub struct ProxyCall {
    /// The settings to change.
    pub settings: ProxySettings,
    /// Whether a port that is taken is an error even if no container needs the proxy yet.
    pub check_ports: bool,
    /// The project that is being deployed. The CA in `settings` is meant for its domains, and
    /// those of them that have no certificate are tried again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The external account binding for the CA in `settings`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external_account: Option<ProxyExternalAccount>,
    /// An operation to perform in addition to the change of settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<ProxyAction>,
    /// The routes of the answer, as in [`ProxyQuery::names`]. The default is those of `project`, or
    /// else all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<Vec<String>>,
}

/// The parts of a [`ProxyReport`] to ask for.
#[derive(Clone, Debug, Default)]
pub struct ProxyQuery {
    /// The domains, projects and services whose routes are reported. `None` selects all, whose cost
    /// grows with the site.
    pub names: Option<Vec<String>>,
    /// Whether to fill what [`ProxyAction::Health`] does.
    pub health: bool,
}

/// The credentials of an external account binding (RFC 8555, section 7.3.4).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProxyExternalAccount {
    /// The key's identifier.
    pub key_id: String,
    /// The key in base64url.
    pub key: String,
}

/// An operation of the proxy.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub enum ProxyAction {
    /// Fills [`ProxyReport::health`], [`ProxyReport::limits`] and [`ProxyReport::firewall`].
    Health,
    /// Fills [`ProxyReport::probes`] for the container with this ID.
    Probe(String),
    /// Orders certificates at once, as far as the CA's limits allow.
    Renew {
        /// The domains, or none for all.
        domains: Vec<String>,
        /// Whether a certificate that is not due is replaced too.
        force: bool,
    },
    /// Turns the maintenance page on or off.
    Maintenance {
        /// A domain, a project, or `PROJECT/SERVICE`.
        target: String,
        /// HTML or a message. `None` ends the maintenance.
        page: Option<String>,
    },
    /// Sets or removes the provider that answers DNS-01 challenges for a zone.
    SetDnsProvider {
        /// The zone.
        zone: String,
        /// The provider's settings, with its secrets.
        settings: Option<String>,
    },
    /// Fills [`ProxyReport::traffic`], and resets those counts.
    TakeTraffic,
    /// Fills [`ProxyReport::log`].
    Logs {
        /// The end of the last page. Without it, the page has the last `tail` lines.
        after: Option<ProxyLogCursor>,
        /// The number of lines of a first page.
        tail: usize,
    },
}

/// The answer to a [`ProxyCall`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyReport {
    /// The settings and the routes.
    #[serde(flatten)]
    pub status: ProxyStatus,
    /// The health of each of the routes, in their order.
    pub health: Vec<ProxyHealth>,
    /// The limits that were reached in the last minutes, as sentences.
    pub limits: Vec<String>,
    /// Present if the firewall of the engine's machine keeps visitors from a site.
    pub firewall: Option<ProxyFirewall>,
    /// The results of [`ProxyAction::Probe`], one for each route of the container.
    pub probes: Vec<ProxyProbe>,
    /// The domains whose retry or renewal has not ended yet.
    pub ordering: Vec<String>,
    /// The start of each certificate's validity in RFC 3339, by domain.
    pub not_before: BTreeMap<String, String>,
    /// The kind of each zone's DNS provider.
    pub dns_providers: BTreeMap<String, String>,
    /// The CA of each project that does not use the engine's.
    pub project_authorities: BTreeMap<String, String>,
    /// The result of [`ProxyAction::Logs`].
    pub log: ProxyLogPage,
    /// The result of [`ProxyAction::TakeTraffic`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<ProxyTraffic>,
    /// The projects that may use each domain.
    pub domains: BTreeMap<String, ProxyDomain>,
}

/// The responses since the counts were last taken.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyTraffic {
    /// The routes that had any.
    pub routes: Vec<ProxyRouteTraffic>,
    /// The services that show the maintenance page.
    pub in_maintenance: Vec<String>,
    /// The failed requests that the access log has gained.
    pub failures: Vec<ProxyFailure>,
}

/// A request that has failed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyFailure {
    /// Its time, in seconds since 1970.
    pub time_s: i64,
    /// The service of its route.
    pub service: String,
    /// Its status, method, host and path without IDs, and any cause that the proxy knows.
    pub description: String,
}

/// Some responses of a service on one domain.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyRouteTraffic {
    /// `PROJECT/SERVICE`, or outside compose the container's name.
    pub service: String,
    /// A domain, a wildcard, or empty for any.
    pub host: String,
    /// The number of failures.
    pub errors: u64,
    /// The number of responses to which the service gave a status from 400 to 499.
    pub client_errors: u64,
    /// The number of responses in each class of latency, by the class's upper bound in milliseconds.
    pub latencies: Vec<(u64, u64)>,
}

/// The effect of the host's firewall on the proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyFirewall {
    /// The proxy's TCP ports that it closes.
    pub closed_ports: Vec<u16>,
    /// The firewall.
    pub kind: FirewallKind,
}

/// A host's firewall, which decides how a port is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FirewallKind {
    /// ufw.
    #[default]
    Ufw,
    /// firewalld.
    Firewalld,
    /// Rules of nftables or iptables in the chain with this name.
    Chain(String),
}

/// The projects that may have routes on a domain.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyDomain {
    /// The project that has claimed it first. It is empty for containers outside compose.
    pub owner: String,
    /// The projects and containers that may have other paths of it.
    pub guests: Vec<String>,
}

/// The state of a route, as its visitors have seen it in the last minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyHealth {
    /// The number of responses.
    pub requests: u64,
    /// The number of those with a status from 500 on.
    pub errors: u64,
    /// The reason why the route is down, if it is.
    pub fault: Option<String>,
    /// A path that keeps failing, as a sentence. The route's other paths may work.
    pub failing_path: Option<String>,
    /// The URL that it sends all requests to, in place of a backend.
    pub redirect: Option<String>,
    /// Whether it shows the maintenance page.
    pub is_in_maintenance: bool,
    /// The name under which that page was turned on.
    pub maintenance_target: Option<String>,
    /// The time of that in RFC 3339, if it is known.
    pub maintenance_since: Option<String>,
    /// The path and query that a release requests through the proxy, or empty if it requests none.
    /// `None` if the proxy is too old to report it.
    pub probe_target: Option<String>,
}

/// The result of a request to one route of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyProbe {
    /// The route's address for a browser.
    #[serde(rename = "URL")]
    pub url: String,
    /// The reason why a visitor would get no answer.
    pub failure: Option<String>,
}

/// Lines of the access log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyLogPage {
    /// JSON documents, oldest first.
    pub lines: Vec<String>,
    /// The position after the last line.
    pub end: ProxyLogCursor,
}

/// A place in the access log, which stays valid when its file is rotated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProxyLogCursor {
    /// The file's inode number.
    pub file: u64,
    /// The number of bytes before the place.
    pub offset: u64,
}

impl ProxyFirewall {
    /// Returns the fault as a sentence.
    pub fn message(&self) -> String {
        let firewall = match &self.kind {
            FirewallKind::Ufw => "ufw".to_owned(),
            FirewallKind::Firewalld => "firewalld".to_owned(),
            FirewallKind::Chain(chain) => format!("the firewall's chain `{chain}`"),
        };
        format!("{firewall} keeps visitors from the sites on TCP {}", self.port_list())
    }

    /// Returns the remedy.
    pub fn advice(&self) -> String {
        let ports = self.port_list();
        match &self.kind {
            FirewallKind::Ufw => format!("on the server, run `ufw allow {ports}/tcp`"),
            FirewallKind::Firewalld => {
                let options = self.closed_ports.iter().map(|it| format!(" --add-port={it}/tcp"));
                let options = String::from_iter(options);
                format!(
                    "on the server, run `firewall-cmd --permanent{options} && firewall-cmd --reload`"
                )
            }
            FirewallKind::Chain(_) => {
                format!("on the server, accept TCP {ports} in that chain, and save the rules")
            }
        }
    }

    fn port_list(&self) -> String {
        Vec::from_iter(self.closed_ports.iter().map(ToString::to_string)).join(",")
    }
}

impl Proxy<'_> {
    /// Starts the proxy, changes and saves its settings, and performs the action.
    pub async fn call(self, call: &ProxyCall) -> Result<ProxyReport> {
        self.0.post(PATH, call).await
    }

    /// Returns and resets the counts of responses. They have one reader, the site's server. A proxy
    /// that does not run is not started.
    pub async fn take_traffic(self) -> Result<ProxyTraffic> {
        let report: ProxyReport = self.0.post(&format!("{PATH}/traffic"), &()).await?;
        Ok(report.traffic.unwrap_or_default())
    }

    /// Sends one request to each route of a container, as the proxy would. Unless the container is
    /// a standby, a second then goes through the proxy's own port. A slow page is awaited, so this
    /// may take 75 seconds.
    pub async fn probe(self, container_id: &str) -> Result<Vec<ProxyProbe>> {
        let action = Some(ProxyAction::Probe(container_id.to_owned()));
        Ok(self.call(&ProxyCall { action, ..ProxyCall::default() }).await?.probes)
    }

    /// Returns the ports that the firewall of the engine's machine closes, if a site needs one. A
    /// proxy that does not run is not started.
    pub async fn firewall(self) -> Result<Option<ProxyFirewall>> {
        match self.select(&ProxyQuery { names: Some(Vec::new()), health: true }).await {
            // A limited socket refuses the route, and dockerd lacks it.
            Err(error) if matches!(error.status(), Some(403 | 404)) => Ok(None),
            report => Ok(report?.firewall),
        }
    }

    /// Returns the state of a proxy that runs, once its routes match the containers as they are now.
    pub async fn status(self) -> Result<ProxyStatus> {
        self.0.get(PATH).await
    }

    /// Like [`Self::status`], with the rest of the report.
    pub async fn report(self) -> Result<ProxyReport> {
        self.select(&ProxyQuery::default()).await
    }

    /// Returns some parts of the report of a proxy that runs.
    pub async fn select(self, parts: &ProxyQuery) -> Result<ProxyReport> {
        let names = parts.names.as_deref().map(|it| serde_json::Value::from(it).to_string());
        let health = if parts.health { "1" } else { "" };
        let query = query(&[("names", &names.unwrap_or_default()), ("health", health)]);
        self.0.get(&format!("{PATH}{query}")).await
    }

    /// Waits until the routes of a proxy that runs match the containers as they are now.
    pub async fn settle(self) -> Result<()> {
        self.select(&ProxyQuery { names: Some(Vec::new()), health: false }).await.map(drop)
    }
}

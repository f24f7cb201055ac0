//! Keeps the worker, the ports and the issuer in step with the containers and the settings.

mod calls;

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_base::Backoff;
use isopod_base::times::Timestamp;
use isopod_http::server::next_client;
use isopod_proxy::issuer::Demand;
use isopod_proxy::parent::{LogCursor, Overview, link, sockets};
use isopod_proxy::{Challenge, Config, Launch, Port, Supervisor};
use tokio::net::UnixListener;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, MissedTickBehavior, sleep, sleep_until};

use crate::WORKER;
use crate::authorities::Authorities;
use crate::certificates::Link;
use crate::cluster::Cluster;
use crate::control::Question;
use crate::directory::{Directory, Domains};
use crate::engine::Engine;
use crate::issued_certificates::IssuedCertificates;
use crate::own_certificates::OwnCertificates;
use crate::plan::{self, Container, Plan};
use crate::ports::Ports;
use crate::settings::Settings;
use crate::site::Gateway;

const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The time without routes and requests after which the process ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between looks at the user's certificates and at the size of the access log.
const FILES_INTERVAL: Duration = Duration::from_secs(5);
/// The time between looks for a cluster's node, and between reports to one.
const CLUSTER_INTERVAL: Duration = Duration::from_secs(1);

/// The sources of events that wake the controller, besides the issuer and the worker.
pub(crate) struct Inputs<'a> {
    /// Notified when containers may have changed.
    pub(crate) changes: &'a Notify,
    pub(crate) requests: mpsc::Receiver<Question>,
    /// The socket on which a newer proxy asks for the listening sockets.
    pub(crate) successors: UnixListener,
}

/// The initial state: the data directory's contents, and the previous proxy's sockets.
pub(crate) struct Inheritance {
    pub(crate) settings: Settings,
    pub(crate) authorities: Authorities,
    pub(crate) domains: Domains,
    pub(crate) ports: Ports,
}

/// The reason why the controller has ended.
pub(crate) enum End {
    /// There has been nothing to serve for a while.
    Idle,
    /// Another proxy has the sockets.
    Replaced,
}

pub(crate) struct Controller<'a> {
    directory: &'a Directory,
    run: &'a Path,
    engine: Engine,
    settings: Settings,
    authorities: Authorities,
    domains: Domains,
    /// Whether `domains` has changes that could not be saved.
    has_unsaved_domains: bool,
    issuer: Link,
    issued_certificates: IssuedCertificates,
    own_certificates: OwnCertificates,
    ports: Ports,
    worker: Supervisor,
    /// The place in the access log up to which failures were taken.
    failures_end: LogCursor,
    /// The names of the routes that the cluster has had since the counts were last taken.
    cluster_routes: BTreeSet<String>,
    cluster: Cluster,
    /// The last list, or `None` before the first. It stays while the engine is down, since
    /// containers outlive the engine.
    containers: Option<Vec<Container>>,
    gateway: Gateway,
    /// The stand-in for the site's API among the containers.
    site: Option<Container>,
    plan: Plan,
    challenges: Vec<Challenge>,
    /// The reason why the last update was incomplete.
    failure: Option<String>,
    /// Whether the last update was complete, and neither containers nor settings have changed since.
    is_settled: bool,
}

impl<'a> Controller<'a> {
    pub(crate) fn new(
        directory: &'a Directory,
        run: &'a Path,
        engine: Engine,
        inheritance: Inheritance,
        issuer: Link,
    ) -> Self {
        let Inheritance { settings, authorities, domains, ports } = inheritance;
        Self {
            directory,
            run,
            engine,
            settings,
            authorities,
            domains,
            has_unsaved_domains: false,
            issuer,
            issued_certificates: IssuedCertificates::default(),
            own_certificates: OwnCertificates::default(),
            ports,
            worker: Supervisor::new(Launch::Process(&["proxy", WORKER])),
            failures_end: directory.access_log().end(),
            cluster_routes: BTreeSet::new(),
            cluster: Cluster::new(run),
            containers: None,
            gateway: Gateway::default(),
            site: None,
            plan: Plan::default(),
            challenges: Vec::new(),
            failure: None,
            is_settled: false,
        }
    }

    pub(crate) async fn run(&mut self, mut inputs: Inputs<'_>) -> End {
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX, 0);
        let mut files = tokio::time::interval(FILES_INTERVAL);
        files.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut cluster = tokio::time::interval(CLUSTER_INTERVAL);
        cluster.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_use = Instant::now();
        // Whether the last attempt to list the containers has failed.
        let mut is_stale = false;
        loop {
            let is_idle = self.plan.routes.is_empty();
            let must_retry = is_stale || self.failure.is_some();
            if !must_retry {
                backoff.reset();
            }

            tokio::select! {
                Some((call, reply)) = inputs.requests.recv() => {
                    self.answer(call, reply).await;
                    last_use = Instant::now();
                }
                Some((challenges, done)) = self.issuer.updates.recv() => {
                    self.challenges = challenges;
                    self.update().await;
                    if self.is_reachable() {
                        // Sending fails only if the issuer has given the order up.
                        done.send(()).ok();
                    }
                }
                successor = next_client(&inputs.successors) => match sockets::send(&successor, self.ports.all()) {
                    Ok(()) => return End::Replaced,
                    Err(error) => tracing::warn!("cannot pass the proxy's sockets on: {error}"),
                },
                () = inputs.changes.notified() => is_stale = self.refresh().await.is_err(),
                () = self.worker.crashed() => {
                    sleep(RETRY_MIN).await;
                    self.update().await;
                }
                _ = files.tick(), if !is_idle => self.check_files().await,
                _ = cluster.tick(), if !is_idle => self.check_cluster().await,
                () = self.cluster.changed() => self.update().await,
                () = sleep(backoff.next_wait()), if must_retry => {
                    is_stale = self.refresh().await.is_err();
                }
                () = sleep_until(last_use + IDLE_TIMEOUT), if is_idle => {
                    // After a failure, which is logged, the last list decides.
                    self.refresh().await.ok();
                    if self.containers.is_some() && self.plan.routes.is_empty() {
                        tracing::debug!("the proxy ends: no container has a domain");
                        return End::Idle;
                    }
                    last_use = Instant::now();
                }
            }
            if !is_idle {
                last_use = Instant::now();
            }
        }
    }

    /// Reads the containers again. Even if that fails, it updates unless nothing has changed: a
    /// release makes several calls, and must not plan the routes of the whole site for each.
    async fn refresh(&mut self) -> Result<()> {
        let result = match self.engine.containers().await {
            Ok(news) => {
                news.into_iter().for_each(|list| self.set_containers(list));
                Ok(())
            }
            Err(error) => {
                tracing::debug!("the proxy cannot list the containers: {error:#}");
                Err(error)
            }
        };
        let site = self.gateway.describe(self.directory, self.run).await.unwrap_or_else(|error| {
            tracing::warn!("the site's API is not served: {error:#}");
            None
        });
        self.is_settled &= site == self.site;
        self.site = site;

        if !self.is_settled || self.have_certificates_changed() {
            self.update().await;
        }
        result.context("the proxy cannot list the containers")
    }

    fn have_certificates_changed(&mut self) -> bool {
        let hosts = self.plan.certificates.keys();
        self.issued_certificates.reload(self.directory, hosts) > 0
            || self.have_own_certificates_changed()
    }

    fn have_own_certificates_changed(&self) -> bool {
        // A copy is reloaded, so that the update still sees the change and logs its problems.
        self.own_certificates.clone().reload(&self.plan, Timestamp::now().seconds())
    }

    /// Stores the list, and logs the containers that have changed. Their state explains why a route
    /// has no backend.
    fn set_containers(&mut self, list: Vec<Container>) {
        let earlier = self.containers.as_deref().unwrap_or_default();
        let is_news = |container: &&Container| {
            tracing::enabled!(tracing::Level::DEBUG)
                && !container.labels.is_empty()
                && !earlier.contains(container)
        };
        for container in list.iter().filter(is_news) {
            tracing::debug!(
                container = %format_args!("{:.12}", container.id),
                service = container.service,
                address = container.address.map(tracing::field::display),
                exposed = ?container.exposed,
                "a container of the proxy {}",
                container.describe_state()
            );
        }
        self.is_settled &= self.containers.as_ref() == Some(&list);
        self.containers = Some(list);
    }

    /// Picks up changed certificate files of the user's, and reopens the access log.
    async fn check_files(&mut self) {
        if self.have_own_certificates_changed() {
            self.update().await;
        } else {
            self.share_access_log().await;
        }
    }

    async fn check_cluster(&mut self) {
        let has_joined = self.join_cluster().await;
        let has_expired = self.cluster.expire();
        if has_joined || has_expired {
            self.update().await;
        }
        if self.cluster.is_linked() {
            let health = self.worker.health().await;
            let health = health.inspect_err(log_missing_health).unwrap_or_default();
            let traffic = self.worker.total_traffic().await;
            self.cluster.report(&Overview {
                traffic,
                is_listening: self.is_reachable(),
                access_log: Some(self.directory.access_log_path()),
                ..Overview::new(&self.cluster.config.routes, &health, self.plan.routes.len())
            });
        }
    }

    /// Takes the ports and the routes of a cluster's node, and returns whether that has just happened.
    async fn join_cluster(&mut self) -> bool {
        if !self.settings.has_ingress_ports() {
            return false;
        }
        let Some(mut sockets) = self.cluster.join().await else { return false };
        sockets.remove(&Port::Metrics);
        self.ports.adopt(sockets);
        true
    }

    fn plan_options(&self) -> plan::Options {
        plan::Options {
            reads_traefik_labels: self.settings.given.traefik_labels == Some(true),
            https_port: self.settings.port(Port::Https),
        }
    }

    /// Plans the routes of the last list of containers, and brings the worker and the issuer in
    /// line with that plan.
    async fn update(&mut self) {
        let Some(containers) = &self.containers else { return };
        tracing::debug!(containers = containers.len(), "the proxy plans its routes");
        let with_site =
            self.site.as_ref().map(|site| [containers, std::slice::from_ref(site)].concat());
        let containers = with_site.as_ref().unwrap_or(containers);
        let mut plan = plan::plan(containers, self.plan_options(), self.domains.claims.as_deref());
        // The claims are an input of the next plan.
        let has_same_claims = self.domains.claims.as_ref() == Some(&plan.claims);
        plan.show_maintenance_pages(&self.domains.maintenance);
        self.save_claims(&mut plan);

        let config = self.config(&mut plan);
        for problem in plan.problems.difference(&self.plan.problems) {
            tracing::warn!("{problem}");
        }
        self.plan = plan;

        let failure = self.serve(config).await.err().map(|error| format!("{error:#}"));
        if failure != self.failure
            && let Some(failure) = &failure
        {
            tracing::error!("{failure}");
        }
        self.failure = failure;
        self.is_settled = has_same_claims
            && !self.has_unsaved_domains
            && self.failure.is_none()
            && !self.plan.routes.is_empty();

        // The issuer is paused while no port is open: the CA could not validate an order, which
        // would still count against its rate limits.
        let may_order = self.plan.routes.is_empty() || self.is_reachable();
        let demand = may_order.then(|| self.demand());
        self.issuer.set_demand(demand);
    }

    fn demand(&self) -> Demand {
        Demand {
            hosts: self.authorities.hosts(&self.settings, &self.plan),
            supplied_wildcards: self.own_certificates.wildcards(),
            ..Demand::default()
        }
    }

    /// Records the owners of the domains. A full disk must not stop the sites, so it only warns.
    fn save_claims(&mut self, plan: &mut Plan) {
        if Some(&plan.claims) == self.domains.claims.as_ref() && !self.has_unsaved_domains {
            return;
        }
        self.domains.claims = Some(plan.claims.clone());
        let saved = self.directory.save_domains(&self.domains);
        self.has_unsaved_domains = saved.is_err();
        plan.problems.extend(saved.err().map(|error| format!("{error:#}")));
    }

    /// Returns the worker's configuration. Unreadable certificates are added to the plan's problems.
    fn config(&mut self, plan: &mut Plan) -> Config {
        let mut config = Config::default();
        config.routes.clone_from(&plan.routes);
        config.challenges.clone_from(&self.challenges);
        config.logs_requests = self.settings.given.access_log == Some(true);

        let earlier = self.own_certificates.clone();
        self.own_certificates.reload(plan, Timestamp::now().seconds());
        self.issued_certificates.reload(self.directory, plan.certificates.keys());
        for (host, wish) in &plan.certificates {
            let own = self.own_certificates.get(host).cloned().unwrap_or_default();
            let has_changed = earlier.get(host) != Some(&own);
            if has_changed && let Some(problem) = &own.problem {
                tracing::warn!(service = wish.service, "the certificate of {host}: {problem}");
            }

            // An issued certificate also stands in for the user's while that cannot be read.
            let issued = self.issued_certificates.get(host).unwrap_or_else(|problem| {
                plan.problems.insert(problem.clone());
                None
            });
            config.certificates.extend(own.certificate.or(issued.map(|it| it.certificate.clone())));
        }
        config
    }

    /// Gives the worker its routes and its ports. Without routes, there is neither worker nor port.
    async fn serve(&mut self, mut config: Config) -> Result<()> {
        if config.routes.is_empty() || !self.settings.has_ingress_ports() {
            self.cluster.leave(self.ports.all()).await;
        }
        if config.routes.is_empty() {
            self.ports.close_others(&BTreeMap::new());
            self.worker.stop();
            return Ok(());
        }
        // A worker gives up its ports only by ending.
        if self.ports.close_others(&self.settings.addresses) {
            self.worker.stop();
        }

        self.join_cluster().await;
        link::merge(&mut config, &self.cluster.config);
        self.cluster_routes.extend(self.cluster.config.routes.iter().map(|it| it.name.clone()));

        let opened = self.ports.open(&self.settings.addresses).await;
        let context = "cannot start the proxy's worker";
        self.worker.configure(config).await.context(context)?;
        self.share_access_log().await;
        for (port, _, socket) in self.ports.sockets() {
            self.worker.share(port, socket.as_fd()).await.context(context)?;
        }
        opened
    }

    /// Passes the access log to the worker. A failure is only logged: the sites work without it.
    async fn share_access_log(&mut self) {
        let shared = match self.directory.access_log().open() {
            Ok(file) => self.worker.share_access_log(&file).await,
            Err(error) => Err(error),
        };
        if let Err(error) = shared {
            tracing::debug!("the proxy has no access log: {error}");
        }
    }

    fn is_reachable(&self) -> bool {
        self.worker.is_listening(Port::Http) || self.worker.is_listening(Port::Https)
    }
}

/// Logs that the worker has not reported its request counts, as is normal while none runs. The
/// callers go on without counts, so that the rest of their report is still made.
fn log_missing_health(error: &std::io::Error) {
    tracing::debug!("the proxy's worker has reported no request counts: {error}");
}

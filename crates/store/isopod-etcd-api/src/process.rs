//! The process: settings, the store, listeners, signals.

use std::ffi::OsString;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow};
use isopod_daemon::{log, notify, signals};
use isopod_http::listener::ServerTls;
use isopod_store::{Store, StoreConfig, StoreError};
use isopod_store_peers::Peers;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::api::{Api, LeaseIds, Limits};
use crate::http::Access;
use crate::listen::Listener;
use crate::loops::Loops;
use crate::metrics::Metrics;
use crate::server::Connections;
use crate::settings::url::Url;
use crate::settings::{self, Invocation, Settings, SettingsError};
use crate::tokens::Tokens;
use crate::{compactor, discovery, peers, quota, server, tls, trust};

/// The grace period for calls in progress at shutdown.
const GRACE: Duration = Duration::from_secs(5);

/// The pause before a member tries again to publish its name and URLs.
const PUBLISH_PAUSE: Duration = Duration::from_millis(500);

/// `isopod store`, also under the name `etcd`: serves until SIGTERM or SIGINT. The exit status is
/// 0 then, 2 for wrong arguments, 1 for everything else.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let arguments =
        arguments.into_iter().skip(1).map(|argument| argument.to_string_lossy().into_owned());
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        let name = name.into_string().ok().filter(|name| name.starts_with("ETCD_"))?;
        Some((name, value.to_string_lossy().into_owned()))
    });

    // Memory that compaction frees in blocks goes back to the system. Without the setting, the
    // process only keeps more.
    isopod_sys::allocator::map_allocations_from(128 << 10).ok();
    // A compaction frees small pieces too, under the lock that all writes need.
    isopod_sys::allocator::merge_at_once().ok();
    match settings::read(arguments, variables) {
        Ok(Invocation::Say(text)) => {
            // The reader of the help may have gone.
            std::io::stdout().write_all(text.as_bytes()).ok();
            0
        }
        Ok(Invocation::Serve(settings)) => match run(*settings) {
            Ok(()) => 0,
            Err(error) => {
                say(&format!("{error:#}"));
                if error.is::<SettingsError>() { 2 } else { 1 }
            }
        },
        Err(error) => {
            say(&isopod_base::chain(&error).to_string());
            2
        }
    }
}

fn say(text: &str) {
    // If standard error is closed, only the exit code is left.
    std::io::stderr().write_all(format!("isopod store: {text}\n").as_bytes()).ok();
}

fn run(mut settings: Settings) -> Result<()> {
    log::start(settings.logging.level, settings.logging.format, &settings.logging.outputs())?
        .follow_requests();

    if !store_config(&settings).has_begun() {
        if !settings.discovery_domain.is_empty() {
            discovery::find_members(&mut settings, isopod_dns::services)?;
        }
        settings.check_bootstrap()?;
    }
    let settings = &settings;
    for note in &settings.moot {
        tracing::warn!("{note}");
    }

    let tls = tls::for_clients(settings)?;
    let tokens = tokens(settings)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let peers = Peers::new(runtime.handle().clone(), tls::for_peers(settings)?);
    let mut config = StoreConfig { network: Arc::new(peers.clone()), ..store_config(settings) };
    let listeners = runtime.block_on(peers::listen(settings))?;
    if !settings.new_cluster && !config.has_begun() {
        config.joins = Some(runtime.block_on(peers::find_cluster(settings))?);
    }
    if config.force_new_cluster {
        tracing::warn!(
            "--force-new-cluster: forming a one-member cluster. Writes that only other members had \
             are lost, and those must rejoin with empty data directories. Remove the flag now"
        );
    }

    let opened = match &settings.wal_dir {
        Some(wal_dir) => Store::open_with_log_dir(config, wal_dir),
        None => Store::open(config),
    };
    let store = opened.context("cannot open the store")?;
    tokens.follow(&store);
    say_durability(settings, &store);

    peers.serve(store.clone(), listeners);
    let served = runtime.block_on(serve(settings, store.clone(), tokens, tls));
    store.shutdown();
    peers.close();
    runtime.shutdown_timeout(GRACE);
    served
}

fn say_durability(settings: &Settings, store: &Store) {
    for (prefix, durability) in settings.durability.iter() {
        let prefix = prefix.escape_ascii();
        let durability = settings::durability::name(durability);
        tracing::info!(%prefix, durability, "durability of keys with this prefix");
    }
    if store.status().has_leapt {
        let revision = store.with_state(isopod_mvcc::State::revision);
        tracing::warn!(
            revision,
            "the machine went down with unsynced writes, which --durability allows and which may be \
             lost. The revision was bumped and compacted, so watchers must list again"
        );
    }
}

async fn serve(
    settings: &Settings,
    store: Store,
    tokens: Tokens,
    tls: Option<ServerTls>,
) -> Result<()> {
    let signalled = signals::stop().context("install signal handlers")?;
    let api = Arc::new(api(settings, store.clone(), tokens));
    let (stop, stopped) = watch::channel(false);
    let mut tasks = JoinSet::new();

    let loops = Loops::start().context("start the threads for clients")?;
    for (urls, connections) in services(settings, Arc::new(loops)) {
        for url in urls {
            let bound = Listener::bind(url, tls.as_ref()).await;
            for listener in bound.with_context(|| format!("listen at {url}"))? {
                let api = api.clone();
                let stopped = stopped.clone();
                tasks.spawn(server::accept(listener, api, connections.clone(), stopped));
            }
        }
    }

    if let Some(rule) = settings.auto_compaction()? {
        tasks.spawn(compactor::run(api.clone(), rule, stopped.clone()));
    }
    tasks.spawn(quota::run(api.clone(), stopped.clone()));
    tasks.spawn(trust::run(api.clone(), stopped.clone()));

    let ready = async {
        // A failure is noticed below.
        if store.wait_ready().await.is_err() {
            std::future::pending::<()>().await;
        }
        while let Err(error) = store.publish().await {
            tracing::warn!(error = %error, "failed to publish local member to cluster through raft");
            tokio::time::sleep(PUBLISH_PAUSE).await;
        }
        // One that compares its data first refuses everybody until then.
        if store.trust().wait_for(|trust| !trust.is_doubtful()).await.is_err() {
            std::future::pending::<()>().await;
        }

        tracing::info!("ready to serve client requests");
        for url in &settings.listen_client_urls {
            tracing::info!(address = url.address(), secure = url.is_secure(), "serving clients");
        }
        notify::send("READY=1");
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = ready => {}
        signal = signalled => tracing::info!(signal = signal.name(), "received signal; shutting down"),
        failure = store.failed() => match failure {
            // As etcd: nothing is wrong with this process, it is only not wanted any more.
            StoreError::Removed => {
                tracing::warn!(error = %failure, "server error");
                tracing::warn!("data-dir used by this member must be removed");
            }
            failure => return Err(failure).context("the store failed"),
        },
    }

    notify::send("STOPPING=1");
    // Clients go on with the others at once.
    if !matches!(tokio::time::timeout(settings.election, store.step_aside()).await, Ok(Ok(()))) {
        tracing::debug!("stopping without a transfer of leadership");
    }
    // A receiver is still alive above, so this cannot fail.
    stop.send(true).ok();
    let finished = async { while tasks.join_next().await.is_some() {} };
    if tokio::time::timeout(GRACE, finished).await.is_err() {
        tracing::debug!("cutting off the calls that are still open");
    }
    Ok(())
}

/// Returns each list of URLs with the protocols that it serves.
fn services(settings: &Settings, loops: Arc<Loops>) -> [(&[Url], Connections); 3] {
    let http = Connections {
        max_concurrent_streams: settings.max_concurrent_streams,
        keep_alive: settings.keep_alive_interval.zip(settings.keep_alive_timeout),
        loops,
        gateway: settings.gateway,
        grpc: false,
        http: true,
        access: settings.access.clone(),
    };
    let shares_port = settings.listen_http_urls.is_empty();
    let grpc = Connections { grpc: true, http: shares_port, ..http.clone() };
    let metrics = Connections { gateway: false, access: Access::default(), ..http.clone() };
    [
        (&settings.listen_client_urls, grpc),
        (&settings.listen_http_urls, http),
        (&settings.listen_metrics_urls, metrics),
    ]
}

fn api(settings: &Settings, store: Store, tokens: Tokens) -> Api {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let millis = u64::try_from(now.as_millis()).unwrap_or_default();
    Api {
        lease_ids: LeaseIds::new(store.member_id(), millis),
        cluster_id: store.membership().cluster_id,
        store,
        limits: Limits {
            max_request_bytes: settings.max_request_bytes,
            max_txn_ops: settings.max_txn_ops,
            min_lease_ttl: settings.min_lease_ttl(),
            progress_interval: settings.progress_interval,
            bcrypt_cost: settings.bcrypt_cost,
        },
        tokens,
        metrics: Arc::new(Metrics::new()),
        quota_bytes: settings.quota_bytes,
    }
}

fn tokens(settings: &Settings) -> Result<Tokens> {
    let tokens = Tokens::new(&settings.auth_token, settings.auth_token_ttl);
    tokens.map_err(|reason| anyhow!("--auth-token: {reason}"))
}

fn store_config(settings: &Settings) -> StoreConfig {
    let texts = |urls: &[Url]| urls.iter().map(Url::to_string).collect::<Vec<_>>();
    let members = settings.initial_cluster.iter();
    let mut config = StoreConfig {
        name: settings.name.clone(),
        peer_urls: texts(&settings.advertise_peer_urls),
        client_urls: texts(&settings.advertise_client_urls),
        initial_cluster: members.map(|(name, urls)| (name.clone(), texts(urls))).collect(),
        cluster_token: settings.cluster_token.clone(),
        force_new_cluster: settings.force_new_cluster,
        heartbeat: settings.heartbeat,
        election: settings.election,
        pre_vote: settings.pre_vote,
        history_bytes: settings.history_bytes,
        compare_interval: settings.compare_interval,
        compare_first: settings.compare_first,
        quota_bytes: settings.quota_bytes,
        durability: settings.durability.clone(),
        max_request_bytes: settings.max_request_bytes,
        ..StoreConfig::new(settings.data_dir())
    };
    // A segment of the log must hold several of the largest requests.
    config.log.segment_bytes = config.log.segment_bytes.max(4 * settings.max_request_bytes as u64);
    if settings.witness { config.for_witness() } else { config }
}

//! The steps that `isopod server`, `isopod agent` and `kube-apiserver` share.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use isopod_command::Parsed;
use isopod_daemon::{log, notify, signals};
use isopod_http::listener::Listener;
use isopod_kube_apiserver::{Config, Server, ServiceRange, Tls};
use isopod_kube_storage::{Remote, RemoteOptions, RemoteTls};

/// Parsers and merges recurse as deep as an object nests. Only touched pages take memory.
const STACK_BYTES: usize = 16 << 20;
/// The store keeps its records in blocks of 252 KiB. Mapped on their own, those that a compaction
/// frees go back to the system, and leave no holes between the cached objects.
const MAPPED_FROM_BYTES: u32 = 252 << 10;
const DATASTORE_TIMEOUT: Duration = Duration::from_secs(20);

/// Like [`run`], for the API server, which mostly parses and copies objects.
pub(crate) fn run_api_server(
    is_verbose: bool,
    server: impl Future<Output = Result<()>>,
) -> Result<()> {
    crate::allocator::enable()?;
    run(is_verbose, server)
}

/// Runs the server's future on a multi-threaded runtime, with logging.
pub(crate) fn run(is_verbose: bool, server: impl Future<Output = Result<()>>) -> Result<()> {
    let level = if is_verbose { log::LevelFilter::DEBUG } else { log::LevelFilter::INFO };
    log::to_stderr(level, true).follow_requests();

    // Each HTTP/1.1 watch holds a descriptor. Go programs raise this limit too.
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
    if let Err(error) = rustix::process::setrlimit(rustix::process::Resource::Nofile, raised) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    // Without this setting, the process only keeps more memory.
    isopod_sys::allocator::map_allocations_from(MAPPED_FROM_BYTES).ok();

    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.thread_stack_size(STACK_BYTES).enable_all().build()?.block_on(server)
}

pub(crate) fn listen(address: SocketAddr) -> Result<Listener> {
    Listener::bind(address, None).with_context(|| format!("cannot listen on {address}"))
}

/// Handles SIGTERM and SIGINT from now on. The result reports readiness to systemd, and ends at a
/// signal or when `work` fails.
pub(crate) fn until_signal(
    work: impl Future<Output = anyhow::Error>,
) -> Result<impl Future<Output = Result<()>>> {
    let stop = signals::stop()?;
    Ok(async {
        notify::send("READY=1");
        let outcome = tokio::select! {
            error = work => Err(error),
            signal = stop => {
                tracing::info!(signal = signal.name(), "shutting down");
                Ok(())
            }
        };
        notify::send("STOPPING=1");
        outcome
    })
}

/// Serves the API until `end`, and returns its result.
pub(crate) async fn serve(
    server: Arc<Server>,
    listener: Listener,
    tls: Tls,
    end: impl Future<Output = Result<()>>,
) -> Result<()> {
    tracing::info!(address = %listener.address(), "serving the Kubernetes API");
    let mut outcome = Ok(());
    server.serve(listener, tls, async { outcome = end.await }).await;
    outcome
}

/// Returns the absolute path of `--data-dir`.
pub(crate) fn data_directory(flags: &Parsed) -> Result<PathBuf> {
    let given = flags.get("data-dir").map(PathBuf::from);
    Ok(std::path::absolute(given.unwrap_or_else(isopod_kube_client::default_data_directory))?)
}

/// Connects to etcd with the TLS files of the flags `PREFIX-cafile`, `-certfile` and `-keyfile`.
pub(crate) async fn connect(
    flags: &Parsed,
    prefix: &str,
    endpoints: Vec<String>,
) -> Result<Remote> {
    for endpoint in &endpoints {
        let scheme = endpoint.split_once("://").map_or("http", |(scheme, _)| scheme);
        ensure!(
            ["http", "https", "unix"].contains(&scheme),
            "the datastore must speak etcd's protocol; {scheme} is not supported"
        );
    }
    let file = |name: &str| flags.get(&format!("{prefix}-{name}file")).map(PathBuf::from);
    ensure!(
        file("cert").is_some() == file("key").is_some(),
        "--{prefix}-certfile and --{prefix}-keyfile must be given together"
    );
    let mut options = RemoteOptions::new(endpoints);
    (options.call_timeout, options.keep_alive_interval) =
        (Some(DATASTORE_TIMEOUT), Some(DATASTORE_TIMEOUT));
    if file("ca").is_some() || file("cert").is_some() {
        options.tls = Some(RemoteTls {
            authorities: file("ca"),
            identity: file("cert").zip(file("key")),
            ..RemoteTls::default()
        });
    }
    Ok(Remote::connect(options).await?)
}

/// Returns the values of a flag that may be repeated or hold a comma-separated list.
pub(crate) fn split(flags: &Parsed, name: &str) -> Vec<String> {
    let items = flags.list(name).iter().flat_map(|list| list.split(',')).map(str::trim);
    items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

pub(crate) fn addresses(flags: &Parsed, name: &str) -> Result<Vec<IpAddr>> {
    let parse = |text: &String| {
        text.parse().map_err(|_| anyhow!("--{name}: {text:?} is not an IP address"))
    };
    split(flags, name).iter().map(parse).collect()
}

pub(crate) fn bind_address(
    flags: &Parsed,
    port_flag: &str,
    default_port: u16,
) -> Result<SocketAddr> {
    let address =
        addresses(flags, "bind-address")?.pop().unwrap_or(std::net::Ipv4Addr::UNSPECIFIED.into());
    Ok(SocketAddr::new(address, flags.int(port_flag).map_or(default_port, |port| port as u16)))
}

pub(crate) fn ranges(flags: &Parsed, name: &str, default: &str) -> Result<Vec<ServiceRange>> {
    let texts = Some(split(flags, name))
        .filter(|texts| !texts.is_empty())
        .unwrap_or_else(|| vec![default.into()]);
    let ranges =
        texts.iter().map(|text| text.parse().map_err(|error| anyhow!("--{name}: {error}")));
    let ranges: Vec<ServiceRange> = ranges.collect::<Result<_>>()?;
    let is_dual_stack = ranges.len() == 2 && ranges[0].family() != ranges[1].family();
    ensure!(
        ranges.len() == 1 || is_dual_stack,
        "--{name}: give one range, or one for each IP family"
    );
    Ok(ranges)
}

pub(crate) fn node_ports(flags: &Parsed) -> Result<RangeInclusive<u16>> {
    let Some(text) = flags.get("service-node-port-range") else {
        return Ok(Config::default().node_ports);
    };
    let range = text
        .split_once('-')
        .and_then(|(first, last)| Some(first.parse().ok()?..=last.parse().ok()?));
    (range.filter(|range| *range.start() > 0 && !range.is_empty())).with_context(|| {
        format!("--service-node-port-range: {text:?} is not a range such as 30000-32767")
    })
}

/// Returns the names that every serving certificate has.
pub(crate) fn serving_names(config: &Config, cluster_domain: &str) -> Vec<String> {
    let names = [
        "localhost",
        "127.0.0.1",
        "::1",
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
    ];
    let addresses = config
        .service_ranges
        .iter()
        .map(|range| range.address(1))
        .chain([config.advertise_address]);
    let names = names
        .map(String::from)
        .into_iter()
        .chain([format!("kubernetes.default.svc.{cluster_domain}")]);
    names.chain(addresses.map(|address| address.to_string())).collect()
}

pub(crate) fn cluster_cidrs(flags: &Parsed) -> Result<Vec<String>> {
    cidrs(flags, "cluster-cidr", "10.42.0.0/16")
}

/// Returns the CIDR blocks of a flag.
pub(crate) fn cidrs(flags: &Parsed, name: &str, default: &str) -> Result<Vec<String>> {
    let given = split(flags, name);
    for cidr in &given {
        let is_valid = cidr.parse::<isopod_base::Cidr>().is_ok();
        ensure!(is_valid, "--{name}: {cidr:?} is not a CIDR block such as {default}");
    }
    Ok(if given.is_empty() { vec![default.into()] } else { given })
}

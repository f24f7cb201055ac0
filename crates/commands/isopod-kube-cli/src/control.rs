//! `isopod kube-control`: the controllers and the scheduler, in one process.

mod endpoint;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use isopod_command::{Flag, Parsed, boolean, list, text};
use isopod_kube_client::{Client, Config, Resource, SharedReflector};
use isopod_kube_controllers::Options;
use isopod_kube_planner::WatchedPod;
use isopod_kube_reconcile::{HelmOptions, Limits};
use isopod_tls::Followed;

use self::endpoint::PortOptions;
use crate::component::{self, Outcome, path};
use crate::{Action, host, k3s, machine, process};

const CONTROLLERS_PORT: u16 = 10257;
const SCHEDULER_PORT: u16 = 10259;
const CA_POLL: Duration = Duration::from_secs(1);

/// The flags that `isopod server` passes on.
pub(crate) const FLAGS: &[Flag] = &[
    boolean("disable-controller-manager", ' ', "Do not run the controllers"),
    boolean("disable-helm-controller", ' ', "Do not install the charts of HelmChart objects"),
    boolean("disable-scheduler", ' ', "Do not run the scheduler"),
    text(
        "helm-job-image",
        ' ',
        "Image of the Jobs that install charts (default: k3s's klipper-helm)",
    ),
    list("kube-controller-manager-arg", ' ', "A kube-controller-manager flag, as NAME=VALUE")
        .check(|argument| {
            apply(&mut Options::default(), &mut PortOptions::default(), argument)
                .map_err(|error| error.to_string())
        }),
    list("kube-scheduler-arg", ' ', "A kube-scheduler flag, as NAME=VALUE; a few are accepted")
        .check(|argument| {
            apply_to_scheduler(&mut PortOptions::default(), argument)
                .map_err(|error| error.to_string())
        }),
];

pub(crate) const CLUSTER_CIDR: &[Flag] =
    &[list("cluster-cidr", ' ', "Range of pod IPs, or one for each IP family")
        .default("10.42.0.0/16")];

const OWN_FLAGS: &[Flag] = &[
    text("cluster-signing-cert-file", ' ', "CA certificate that signs certificate requests"),
    text("cluster-signing-key-file", ' ', "Key of that CA"),
    text("identity", ' ', "Name in leader election, which must never run twice (default: random)"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["kube-control"],
    summary: "Run the Kubernetes controllers and scheduler",
    flags: &[component::FLAGS, FLAGS, CLUSTER_CIDR, OWN_FLAGS],
    run: |(), flags| {
        crate::allocator::enable()?;
        component::run(&flags, "kube-controller-manager", |client, config| {
            start(client, config, &flags)
        })
    },
    ..Action::DEFAULT
};

fn start(
    client: Client,
    config: &Config,
    flags: &Parsed,
) -> Result<impl Future<Output = Outcome> + use<>> {
    // With `_` it could count as a sole server's, whose long Lease each restart would wait out.
    let random = || format!("{}-{}", host::hostname(), &isopod_base::id::full()[..12]);
    let identity = flags.get("identity").map_or_else(random, str::to_owned);
    let ca_changed = await_other_cas(config, flags);
    let controllers = Options {
        identity: identity.clone(),
        cluster_cidrs: process::cluster_cidrs(flags)?,
        root_ca: String::from_utf8_lossy(config.ca.as_deref().unwrap_or_default()).into_owned(),
        signing_ca: path(flags, "cluster-signing-cert-file")
            .zip(path(flags, "cluster-signing-key-file")),
        ..Options::default()
    };
    let scheduler = isopod_kube_scheduler::Options { identity };
    let has_controllers = !flags.on("disable-controller-manager");
    let has_scheduler = !flags.on("disable-scheduler");
    let pods = Arc::new(SharedReflector::new(&client, Resource::PODS));
    let scheduler =
        run_scheduler(client.with_agent("kube-scheduler"), scheduler, Arc::clone(&pods), flags)?;
    let controllers = run_controllers(client, controllers, pods, flags)?;
    let flags = Parsed::with_operands(flags, Vec::new());
    Ok(async move {
        // Logging begins only with this future.
        component::warn_if_unpaired(
            &flags,
            "cluster-signing-cert-file",
            "cluster-signing-key-file",
        );
        tokio::select! {
            outcome = controllers, if has_controllers => outcome,
            outcome = scheduler, if has_scheduler => outcome,
            () = ca_changed, if has_controllers => {
                tracing::info!("the cluster's CAs have changed; restarting the controllers");
                Err(machine::restart().into())
            }
            else => Err("both the controllers and the scheduler are disabled".into()),
        }
    })
}

/// Pends until a rotation has changed the CAs that the controllers publish or sign with. Only a
/// kubeconfig that isopod maintains is followed.
fn await_other_cas(config: &Config, flags: &Parsed) -> impl Future<Output = ()> + use<> {
    let kubeconfig = path(flags, "kubeconfig").filter(|_| config.source.is_some());
    let signer = path(flags, "cluster-signing-cert-file");
    let read_signer = move || signer.as_ref().and_then(|path| std::fs::read(path).ok());
    let first = (config.ca.clone(), read_signer());

    let has_changed = kubeconfig.and_then(|kubeconfig| {
        let files = vec![kubeconfig.clone()];
        let compare = move || {
            let newest = Config::load(Some(&kubeconfig), None);
            Ok(newest.is_ok_and(|newest| (newest.ca, read_signer()) != first))
        };
        Followed::new(files, compare, |_| {}).ok()
    });
    async move {
        while !has_changed.as_ref().is_some_and(Followed::get) {
            tokio::time::sleep(CA_POLL).await;
        }
    }
}

fn run_controllers(
    client: Client,
    mut options: Options,
    pods: Arc<SharedReflector<WatchedPod>>,
    flags: &Parsed,
) -> Result<impl Future<Output = Outcome> + use<>> {
    options.pods = Some(pods);
    let mut port = PortOptions::default();
    for argument in flags.list("kube-controller-manager-arg") {
        apply(&mut options, &mut port, argument)?;
    }
    if !flags.on("disable-helm-controller") {
        options.helm = Some(helm_options(flags, client.server())?);
    }

    let endpoint = port.endpoint(CONTROLLERS_PORT)?;
    Ok(async move {
        let Some(endpoint) = endpoint else {
            return isopod_kube_controllers::run(client, options).await;
        };
        let metrics = Arc::clone(options.metrics.get_or_insert_default());
        let observed = endpoint.observe(&client);
        tokio::select! {
            outcome = isopod_kube_controllers::run(observed, options) => outcome,
            never = endpoint.serve(client, move |text| metrics.write(text)) => match never {},
        }
    })
}

fn run_scheduler(
    client: Client,
    options: isopod_kube_scheduler::Options,
    pods: Arc<SharedReflector<WatchedPod>>,
    flags: &Parsed,
) -> Result<impl Future<Output = Outcome> + use<>> {
    let mut port = PortOptions::default();
    for argument in flags.list("kube-scheduler-arg") {
        apply_to_scheduler(&mut port, argument)?;
    }

    let endpoint = port.endpoint(SCHEDULER_PORT)?;
    Ok(async move {
        let metrics = Arc::new(isopod_kube_scheduler::Metrics::default());
        let Some(endpoint) = endpoint else {
            match isopod_kube_scheduler::run(client, options, &pods, metrics).await {}
        };
        let observed = endpoint.observe(&client);
        let scheduler = isopod_kube_scheduler::run(observed, options, &pods, metrics.clone());
        tokio::select! {
            never = scheduler => match never {},
            never = endpoint.serve(client, move |text| metrics.write(text)) => match never {},
        }
    })
}

fn helm_options(flags: &Parsed, server: &str) -> Result<HelmOptions> {
    let mut options = HelmOptions::default();
    if let Some(image) = flags.get("helm-job-image").filter(|image| !image.is_empty()) {
        options.job_image = image.into();
    }

    let server: http::Uri = server.parse()?;
    options.server_host = server.host().unwrap_or_default().trim_matches(['[', ']']).into();
    options.server_port = server.port_u16().unwrap_or(443);

    for name in ["all_proxy", "http_proxy", "https_proxy", "no_proxy"] {
        for name in [name.to_owned(), name.to_uppercase()] {
            let value = std::env::var(&name).ok();
            options.proxy_variables.extend(value.map(|value| (name, value)));
        }
    }
    Ok(options)
}

/// A flag of kube-controller-manager or kube-scheduler that cannot be honoured.
#[derive(Debug, thiserror::Error)]
enum InvalidArgument {
    #[error("{0} must be {1}")]
    Value(String, &'static str),
    #[error("{0} must be a duration between {1}s and 24h")]
    Period(String, u64),
    #[error(
        "only {0}bind-address, secure-port, tls-cipher-suites and tls-min-version are supported"
    )]
    Unsupported(&'static str),
}

/// Applies one of kube-controller-manager's flags.
fn apply(
    options: &mut Options,
    port: &mut PortOptions,
    argument: &str,
) -> Result<(), InvalidArgument> {
    let (name, value) = k3s::split_argument(argument);
    if k3s::Rule::find(k3s::CONTROLLER_MANAGER, name).is_some() || port.apply(name, value)? {
        return Ok(());
    }

    let periods = &mut options.periods;
    let (period_ms, least_s) = match name {
        "terminated-pod-gc-threshold" => {
            let invalid = |_| InvalidArgument::Value(name.into(), "a whole number");
            let count: i64 = value.parse().map_err(invalid)?;
            // As in Kubernetes, zero or less keeps all pods.
            options.limits.terminated_pods_max = usize::try_from(count).unwrap_or(0);
            return Ok(());
        }
        "node-cidr-mask-size" | "node-cidr-mask-size-ipv4" | "node-cidr-mask-size-ipv6" => {
            return set_mask_size(&mut options.limits, name, value);
        }
        // Nodes send a heartbeat every 10 seconds.
        "node-monitor-grace-period" => (&mut periods.node_grace_period_ms, 15),
        "horizontal-pod-autoscaler-sync-period" => (&mut periods.autoscaler_period_ms, 1),
        _ => {
            return Err(InvalidArgument::Unsupported(
                "node-monitor-grace-period, horizontal-pod-autoscaler-sync-period, \
                 node-cidr-mask-size, terminated-pod-gc-threshold, ",
            ));
        }
    };
    let period = isopod_base::units::parse_duration(value).ok();
    let period = period.filter(|period| (least_s..=86_400).contains(&period.as_secs()));
    *period_ms =
        period.ok_or_else(|| InvalidArgument::Period(name.into(), least_s))?.as_millis() as i64;
    Ok(())
}

/// Sets the size of nodes' pod ranges. Without a family in its name, a flag's value tells which.
fn set_mask_size(limits: &mut Limits, name: &str, value: &str) -> Result<(), InvalidArgument> {
    // A range needs addresses for the tunnel, the bridge and a pod.
    match value.parse() {
        Ok(prefix @ 8..=29) if !name.ends_with("ipv6") => limits.node_prefix_v4 = prefix,
        Ok(prefix @ 48..=120) if !name.ends_with("ipv4") => limits.node_prefix_v6 = prefix,
        _ => {
            let expected = "from 8 to 29 for IPv4, or from 48 to 120 for IPv6";
            return Err(InvalidArgument::Value(name.into(), expected));
        }
    }
    Ok(())
}

fn apply_to_scheduler(port: &mut PortOptions, argument: &str) -> Result<(), InvalidArgument> {
    let (name, value) = k3s::split_argument(argument);
    let is_known =
        k3s::Rule::find(k3s::CONTROLLER_MANAGER, name).is_some() || port.apply(name, value)?;
    if is_known { Ok(()) } else { Err(InvalidArgument::Unsupported("")) }
}

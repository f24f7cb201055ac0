//! `isopod kube-control`: the controllers and the scheduler, in one process.

use anyhow::Result;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_kube_client::{Client, Config};
use isopod_kube_controllers::{Limits, Settings};

use crate::component::{self, Outcome, path};
use crate::{Action, host, k3s, process};

/// The flags that `isopod server` passes on.
pub(crate) const FLAGS: &[Flag] = &[
    boolean("disable-controller-manager", ' ', "Do not run the controllers"),
    boolean("disable-scheduler", ' ', "Do not run the scheduler"),
    list("kube-controller-manager-arg", ' ', "A kube-controller-manager flag, as NAME=VALUE")
        .check(|argument| apply(&mut Settings::default(), &mut Limits::default(), argument)),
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
    usage: "[OPTIONS]",
    summary: "Run the Kubernetes controllers and scheduler",
    flags: &[component::FLAGS, FLAGS, CLUSTER_CIDR, OWN_FLAGS],
    operands: Operands::None,
    run: |(), flags| {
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
    let random = || format!("{}_{}", host::hostname(), &isopod_base::id::full()[..12]);
    let identity = flags.get("identity").map_or_else(random, str::to_owned);
    let controllers = isopod_kube_controllers::Options {
        identity: identity.clone(),
        cluster_cidrs: process::cluster_cidrs(flags)?,
        root_ca: String::from_utf8_lossy(config.ca.as_deref().unwrap_or_default()).into_owned(),
        signing_ca: path(flags, "cluster-signing-cert-file")
            .zip(path(flags, "cluster-signing-key-file")),
    };
    let (mut periods, mut limits) = (Settings::default(), Limits::default());
    for argument in flags.list("kube-controller-manager-arg") {
        apply(&mut periods, &mut limits, argument).map_err(anyhow::Error::msg)?;
    }
    let scheduler = isopod_kube_scheduler::Options { identity };
    let (has_controllers, has_scheduler) =
        (!flags.on("disable-controller-manager"), !flags.on("disable-scheduler"));
    Ok(async move {
        let scheduler = isopod_kube_scheduler::run(client.with_agent("kube-scheduler"), scheduler);
        tokio::select! {
            outcome = isopod_kube_controllers::run_with_limits(client, controllers, periods, limits), if has_controllers => outcome,
            outcome = scheduler, if has_scheduler => outcome,
            else => Err("both the controllers and the scheduler are disabled".into()),
        }
    })
}

/// Applies one of kube-controller-manager's flags.
fn apply(settings: &mut Settings, limits: &mut Limits, argument: &str) -> Result<(), String> {
    let (name, value) = k3s::split_argument(argument);
    if k3s::Rule::find(k3s::CONTROLLER_MANAGER, name).is_some() {
        return Ok(());
    }
    let (period_ms, least_s) = match name {
        "terminated-pod-gc-threshold" => {
            let count: i64 = value.parse().map_err(|_| format!("{name} must be a whole number"))?;
            // As in Kubernetes, zero or less keeps all pods.
            limits.terminated_pods_max = usize::try_from(count).unwrap_or(0);
            return Ok(());
        }
        // Nodes send a heartbeat every 10 seconds.
        "node-monitor-grace-period" => (&mut settings.node_grace_period_ms, 15),
        "horizontal-pod-autoscaler-sync-period" => (&mut settings.autoscaler_period_ms, 1),
        _ => {
            return Err("only node-monitor-grace-period, horizontal-pod-autoscaler-sync-period \
                and terminated-pod-gc-threshold are supported"
                .into());
        }
    };
    let period = isopod_base::units::parse_duration(value).map_err(|error| error.to_string())?;
    if !(least_s..=86_400).contains(&period.as_secs()) {
        return Err(format!("{name} must be between {least_s}s and 24h"));
    }
    *period_ms = period.as_millis() as i64;
    Ok(())
}

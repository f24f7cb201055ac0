//! A service's labels, mode, restart policy, update policy and placement.

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_compose::Node;
use isopod_compose::jobs::is_scheduled;
use isopod_kube_workload::extension::RUN_ONCE;
use isopod_kube_workload::{
    self as workload, Constraint, EndpointMode, Mode, MountSource, RestartCondition, RestartPolicy,
    UpdatePolicy, Workload, node_label,
};

use crate::reader::Pairs;
use crate::spec::{self, Deploy, Deployment, Placement, Preference, UpdateConfig};
use crate::{Converter, Result};

const NO_ROLLBACK: &str = "a rollback follows the update_config";

impl Converter<'_> {
    /// Adds the container, and all that decides where and how often it runs.
    pub(crate) fn add_deployment(&mut self, workload: &mut Workload) -> Result<()> {
        let Deployment {
            deploy,
            restart,
            scale: _,      // It is `service.scale()`.
            depends_on: _, // It is `service.dependencies()`, which `up` follows.
            labels,
            annotations,
        } = &self.spec.deployment;
        let Deploy {
            endpoint_mode,
            labels: deploy_labels,
            mode,
            placement,
            replicas: _,  // It is `service.scale()`.
            resources: _, // They belong to the container.
            restart_policy,
            rollback_config,
            update_config,
        } = deploy;

        workload.annotations = self.annotations("deploy.labels", deploy_labels);
        workload.pod_annotations = self.annotations("labels", labels);
        workload.pod_annotations.extend(self.annotations("annotations", annotations));
        workload.container = self.container();

        let restart = self.restart_policy(restart_policy.as_ref(), restart.as_deref());
        workload.mode = self.mode(mode, restart)?;
        let field = if restart_policy.is_some() { "deploy.restart_policy" } else { "restart" };
        self.add_restart_policy(workload, field, restart);

        match endpoint_mode.as_str() {
            "dnsrr" => workload.endpoint_mode = EndpointMode::DnsRoundRobin,
            "" | "vip" => {}
            _ => self.omit("deploy.endpoint_mode", "expected vip or dnsrr"),
        }

        self.ignore(&[rollback_config], NO_ROLLBACK);
        workload.update = self.update_policy(update_config, &workload.mode);
        workload.placement = self.placement(placement)?;
        Ok(())
    }

    /// Returns labels or annotations as Kubernetes annotations.
    fn annotations(&mut self, field: &str, pairs: &Pairs) -> workload::Pairs {
        let mut valid = workload::Pairs::new();
        for (key, value) in BTreeMap::from_iter(pairs.iter()) {
            if !key.is_empty() && node_label(key) == key {
                valid.insert(key.to_owned(), value.to_owned());
            } else {
                self.omit(field, &format!("{key:?} is not a valid key of an annotation"));
            }
        }
        valid
    }

    /// Returns the restart policy if one is stated. That of `deploy` has precedence.
    fn restart_policy(
        &mut self,
        policy: Option<&spec::RestartPolicy>,
        restart: Option<&str>,
    ) -> Option<RestartPolicy> {
        let (name, max_attempts) = match policy {
            Some(spec::RestartPolicy { condition, delay, max_attempts, window }) => {
                self.ignore(&[delay, window], "nodes restart containers with exponential back-off");
                (condition.as_str(), *max_attempts)
            }
            None => {
                let stated = restart?;
                let (name, count) = stated.split_once(':').unwrap_or((stated, ""));
                (name, count.parse().unwrap_or(0))
            }
        };

        let condition = match name {
            "no" | "none" => RestartCondition::Never,
            "on-failure" => RestartCondition::OnFailure,
            _ => RestartCondition::Any,
        };
        Some(RestartPolicy { condition, max_attempts })
    }

    fn mode(&self, name: &str, restart: Option<RestartPolicy>) -> Result<Mode> {
        let count = self.service.scale();
        let job = Mode::ReplicatedJob { completions: count, concurrency: count };
        match name {
            _ if is_scheduled(self.service) => {
                Ok(Mode::ReplicatedJob { completions: 1, concurrency: 1 })
            }
            "global" => Ok(Mode::Global),
            "replicated-job" => Ok(job),
            "" | "replicated" if self.runs_to_completion(restart) => Ok(job),
            "" | "replicated" => Ok(Mode::Replicated(count)),
            other => Err(self.refusal("deploy.mode", &format!("{other} is not supported"))),
        }
    }

    /// Applies the restart policy, which only a Job can have. `field` is the field to name in a warning.
    fn add_restart_policy(
        &mut self,
        workload: &mut Workload,
        field: &str,
        restart: Option<RestartPolicy>,
    ) {
        if workload.is_job() {
            let once = RestartPolicy { condition: RestartCondition::Never, max_attempts: 0 };
            workload.restart = restart.unwrap_or(once);
        } else if let Some(RestartPolicy { condition, max_attempts }) = restart
            && (condition == RestartCondition::Never || max_attempts > 0)
        {
            self.omit(field, "a server is always restarted");
        } else if restart.is_none() && !self.is_server() && !self.image_exposes_ports() {
            // Only running it shows whether this is a worker or a one-off task such as a migration.
            workload.pod_annotations.insert(RUN_ONCE.to_owned(), "true".to_owned());
        }
    }

    /// Returns whether the service becomes a Job: either another service waits for it to complete,
    /// or its restart policy lets it end and it does not look like a server.
    fn runs_to_completion(&self, restart: Option<RestartPolicy>) -> bool {
        let may_end = restart.is_some_and(|policy| policy.condition != RestartCondition::Any);
        self.project.is_job(&self.service.name) || may_end && !self.is_server()
    }

    /// Returns whether the service has ports, a route or a health check, as a long-running one does.
    /// A disabled check counts too. Workers often turn off the check of the web server's image, and
    /// deployed ones rely on being restarted.
    fn is_server(&self) -> bool {
        let networking = &self.spec.networking;
        let has_ports = !networking.ports.is_empty() || !networking.expose.is_empty();
        let has_route =
            ["x-isopod.domain", "x-isopod.routes"].iter().any(|it| self.service.at(it).is_some());
        has_ports || has_route || !self.spec.process.healthcheck.test.is_empty()
    }

    /// Returns whether the image's own command runs, and the image says that it listens.
    fn image_exposes_ports(&self) -> bool {
        let process = &self.spec.process;
        let is_replaced = process.command.is_some() || process.entrypoint.is_some();
        !is_replaced && !self.image_ports().is_empty()
    }

    fn update_policy(&mut self, config: &UpdateConfig, mode: &Mode) -> UpdatePolicy {
        let UpdateConfig { parallelism, delay, order, failure_action, monitor, max_failure_ratio } =
            config;
        self.ignore(&[max_failure_ratio], "the first failure ends a release");
        // `failure_action` and `monitor` go into no object: `up` reads them when it judges a release.
        // So only an invalid value gets a warning.
        let action = self.service.text("deploy.update_config.failure_action");
        if !matches!(action, Some("rollback" | "pause")) {
            self.ignore(&[failure_action], "expected rollback or pause");
        }
        if self.service.duration("deploy.update_config.monitor").is_none() {
            self.ignore(&[monitor], "expected a duration such as 10s");
        }
        if !matches!(order.as_str(), "" | "start-first" | "stop-first") {
            self.omit("deploy.update_config.order", "expected start-first or stop-first");
        }

        let mut policy = UpdatePolicy {
            parallelism: parallelism.unwrap_or(1),
            delay: *delay,
            start_first: order == "start-first",
            ..UpdatePolicy::default()
        };
        if *mode == Mode::Replicated(1) && !policy.start_first {
            // No other pod could take the connections meanwhile.
            policy.drain = Duration::ZERO;
        }
        policy
    }

    /// Stops the old pod first if the new one would write to the same files, as the engine does.
    pub(crate) fn keep_one_writer(&mut self, workload: &mut Workload) {
        let is_written = |mount: &workload::Mount| {
            let is_shared =
                matches!(mount.source, MountSource::Claim { .. } | MountSource::Bind { .. });
            is_shared && !mount.read_only
        };
        let share_volumes = self.service.at("deploy.update_config.x-share-volumes");
        // Replicas share their volumes anyway.
        let may_share =
            share_volumes.and_then(Node::as_bool) == Some(true) || self.service.scale() > 1;

        if self.target.guards_updates
            && workload.update.start_first
            && !may_share
            && workload.container.mounts.iter().any(is_written)
        {
            workload.update.start_first = false;
            let reason = "both pods would write to its volumes; if that is safe, set \
                          x-share-volumes: true in its update_config";
            self.omit("deploy.update_config.order", reason);
        }
    }

    fn placement(&mut self, placement: &Placement) -> Result<workload::Placement> {
        let Placement { constraints, preferences, max_replicas_per_node } = placement;
        let parse = |expression: &String| {
            let refuse = |error| self.refusal("deploy.placement.constraints", &format!("{error}"));
            expression.parse::<Constraint>().map_err(refuse)
        };
        let constraints = constraints.iter().map(parse).collect::<Result<_>>()?;

        let mut labels = Vec::new();
        for Preference { spread } in preferences {
            match spread.strip_prefix("node.labels.").filter(|key| !key.is_empty()) {
                Some(key) => labels.push(node_label(key)),
                None => {
                    let reason = format!("{spread:?} is not node.labels.KEY");
                    self.omit("deploy.placement.preferences", &reason);
                }
            }
        }
        Ok(workload::Placement {
            constraints,
            spread: labels,
            max_per_node: *max_replicas_per_node,
        })
    }
}

//! A service's mode, restart policy, update policy and placement.

use std::time::Duration;

use isopod_compose::Node;
use isopod_kube_workload::extension::RUN_ONCE;
use isopod_kube_workload::{
    Constraint, EndpointMode, Mode, RestartCondition, RestartPolicy, Workload, node_label,
};

use crate::{Converter, Result, text};

impl Converter<'_> {
    pub(crate) fn add_deploy(&mut self, workload: &mut Workload) -> Result<()> {
        let (count, restart) = (self.service.scale(), self.restart_policy());
        let job = Mode::ReplicatedJob { completions: count, concurrency: count };
        workload.mode = match self.text("deploy.mode").as_str() {
            "global" => Mode::Global,
            "replicated-job" => job,
            "" | "replicated" if self.runs_to_completion(restart) => job,
            "" | "replicated" => Mode::Replicated(count),
            other => return Err(self.refusal("deploy.mode", &format!("{other} is not supported"))),
        };
        if workload.is_job() {
            let once = RestartPolicy { condition: RestartCondition::Never, max_attempts: 0 };
            workload.restart = restart.unwrap_or(once);
        } else if let Some(RestartPolicy { condition, max_attempts }) = restart
            && (condition == RestartCondition::Never || max_attempts > 0)
        {
            let has_policy = self.service.at("deploy.restart_policy").is_some();
            let field = if has_policy { "deploy.restart_policy" } else { "restart" };
            self.omit(field, "a server is always restarted");
        } else if restart.is_none() && !self.is_server() && !self.image_exposes_ports() {
            // Only running it shows whether this is a worker or a one-off task such as a migration.
            workload.pod_annotations.insert(RUN_ONCE.to_owned(), "true".to_owned());
        }
        if self.text("deploy.endpoint_mode") == "dnsrr" {
            workload.endpoint_mode = EndpointMode::DnsRoundRobin;
        }
        let update = &mut workload.update;
        update.parallelism = self.number("deploy.update_config.parallelism").unwrap_or(1);
        update.delay = self.service.duration("deploy.update_config.delay").unwrap_or_default();
        update.start_first = self.text("deploy.update_config.order") == "start-first";
        if workload.mode == Mode::Replicated(1) && !update.start_first {
            // No other pod could take the connections meanwhile.
            update.drain = Duration::ZERO;
        }
        self.add_placement(workload)
    }

    /// Returns the restart policy if one is stated. That of `deploy` has precedence.
    fn restart_policy(&self) -> Option<RestartPolicy> {
        let (name, attempts) = match self.service.at("deploy.restart_policy") {
            Some(policy) => {
                (text(policy, "condition"), self.number("deploy.restart_policy.max_attempts"))
            }
            None => {
                let stated = self.service.text("restart")?;
                stated
                    .split_once(':')
                    .map_or((stated, None), |(name, count)| (name, count.parse().ok()))
            }
        };
        let condition = match name {
            "no" | "none" => RestartCondition::Never,
            "on-failure" => RestartCondition::OnFailure,
            _ => RestartCondition::Any,
        };
        Some(RestartPolicy { condition, max_attempts: attempts.unwrap_or(0) })
    }

    /// Returns whether another service waits for its end, or it may end and does not look like a server.
    fn runs_to_completion(&self, restart: Option<RestartPolicy>) -> bool {
        let may_end = restart.is_some_and(|policy| policy.condition != RestartCondition::Any);
        self.project.is_job(&self.service.name) || may_end && !self.is_server()
    }

    fn is_server(&self) -> bool {
        let fields = ["ports", "expose", "healthcheck.test"];
        fields.iter().any(|field| !self.service.items(field).is_empty())
    }

    /// Returns whether the image's own command runs, and the image says that it listens.
    fn image_exposes_ports(&self) -> bool {
        let is_replaced = ["command", "entrypoint"].iter().any(|it| self.service.at(it).is_some());
        let ports = self.image_config()["ExposedPorts"].as_object();
        !is_replaced && ports.is_some_and(|ports| !ports.is_empty())
    }

    fn add_placement(&mut self, workload: &mut Workload) -> Result<()> {
        const CONSTRAINTS: &str = "deploy.placement.constraints";
        const PREFERENCES: &str = "deploy.placement.preferences";
        let placement = &mut workload.placement;
        for expression in self.service.words(CONSTRAINTS) {
            let constraint = Constraint::parse(&expression);
            placement.constraints.push(constraint.map_err(|why| self.refusal(CONSTRAINTS, &why))?);
        }
        for preference in self.service.items(PREFERENCES) {
            let spread = preference.get("spread").and_then(Node::as_str).unwrap_or_default();
            match spread.strip_prefix("node.labels.").filter(|key| !key.is_empty()) {
                Some(key) => placement.spread.push(node_label(key)),
                None => self.omit(PREFERENCES, &format!("{spread:?} is not node.labels.KEY")),
            }
        }
        placement.max_per_node = self.number("deploy.placement.max_replicas_per_node").unwrap_or(0);
        Ok(())
    }
}

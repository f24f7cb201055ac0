//! A service's process, privileges, resources and health check.

use std::net::IpAddr;
use std::time::Duration;

use isopod_compose::{Condition, Dependency, Service};
use isopod_kube_workload::{
    Container, Dns, HealthCheck, InitContainer, PullPolicy, Resources, Security, is_resolvable,
};

use crate::Converter;
use crate::fields::{NO_DEVICES, NO_SETTING};
use crate::node_settings::GATEWAY;
use crate::spec::{
    self, Healthcheck, Hook, Limits, Privileges, Process, Reservations, ShortLimits, StartHook,
};

impl Converter<'_> {
    /// Returns the container without its mounts.
    pub(crate) fn container(&mut self) -> Container {
        let Process {
            image: _,       // It is `project.image_of()`.
            pull_policy: _, // See `image`.
            pull_refresh_after,
            entrypoint,
            command,
            environment,
            working_dir,
            user,
            group_add,
            hostname,
            extra_hosts,
            dns,
            dns_search,
            dns_opt,
            tty,
            stdin_open,
            read_only,
            init,
            pid,
            ipc,
            runtime: _, // `check_isolation` refuses any other than the default.
            sysctls,
            stop_signal,
            stop_grace_period,
            pre_start,
            post_start,
            pre_stop,
            healthcheck,
        } = &self.spec.process;

        self.ignore(&[pull_refresh_after], NO_SETTING);
        if self.service.refresh_interval().is_some() {
            self.omit("pull_policy", "a node pulls an image only if it lacks it; use always");
        }
        if ipc == "none" {
            self.omit("ipc", "every pod has /dev/shm");
        }

        let mut arguments = command.clone().unwrap_or_default();
        let entrypoint = match entrypoint {
            // Kubernetes reads an empty entrypoint as that of the image.
            Some(words) if words.concat().is_empty() => std::mem::take(&mut arguments),
            words => words.clone().unwrap_or_default(),
        };
        let (image, pull_policy) =
            self.image(self.project.image_of(self.service), Some(self.service));
        let (limits, reservations) = self.resources();

        Container {
            image,
            pull_policy,
            pull_secrets: Vec::new(),
            entrypoint,
            arguments,
            environment: environment.with_values().into_iter().collect(),
            working_directory: working_dir.clone(),
            user: user.clone(),
            groups: group_add.clone(),
            hostname: hostname.clone(),
            hosts: self.hosts(extra_hosts),
            dns: self.dns(dns, dns_search, dns_opt),
            tty: *tty,
            stdin: *stdin_open,
            read_only: *read_only,
            init: *init,
            host_pid: pid == "host",
            host_ipc: ipc == "host",
            security: self.security(),
            sysctls: sysctls.with_values(),
            stop_signal: stop_signal.clone(),
            stop_grace_period: *stop_grace_period,
            pre_start: self.init_containers(pre_start),
            post_start: self.hook("post_start", post_start),
            pre_stop: self.hook("pre_stop", pre_stop),
            health_check: self.health_check(healthcheck),
            limits,
            reservations,
            mounts: Vec::new(),
        }
    }

    /// Returns the image to run, and its pull policy. If `provider` has an entry in
    /// `Target::images`, that image replaces `name`.
    fn image(&self, name: String, provider: Option<&Service>) -> (String, PullPolicy) {
        if let Some(built) = provider.and_then(|service| self.target.images.get(&service.name)) {
            return (built.clone(), PullPolicy::Missing);
        }
        match self.spec.process.pull_policy.as_str() {
            "always" => (name, PullPolicy::Always),
            "never" => (name, PullPolicy::Never),
            _ => (name, PullPolicy::Missing),
        }
    }

    fn init_containers(&mut self, hooks: &[StartHook]) -> Vec<InitContainer> {
        if self.has_replicas() && !hooks.iter().all(|hook| hook.per_replica) {
            self.warn("pre_start", "runs in every pod, possibly at the same time");
        }
        hooks.iter().map(|hook| self.init_container(hook)).collect()
    }

    fn init_container(&self, hook: &StartHook) -> InitContainer {
        let StartHook {
            command,
            environment,
            image,
            per_replica: _, // See `init_containers`.
            privileged,
            user,
            working_dir,
        } = hook;

        let project = self.project;
        let name = if image.is_empty() { project.image_of(self.service) } else { image.clone() };
        let provider = project.services.values().find(|other| {
            self.target.images.contains_key(&other.name) && project.image_of(other) == name
        });
        let (image, pull_policy) = self.image(name, provider);

        let inherited = self.spec.process.environment.with_values().into_iter();
        let own = environment.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        InitContainer {
            image,
            pull_policy,
            arguments: command.clone(),
            environment: inherited.chain(own).collect(),
            working_directory: working_dir.clone(),
            user: user.clone(),
            privileged: *privileged,
        }
    }

    fn hosts(&mut self, entries: &[String]) -> Vec<(String, IpAddr)> {
        let mut hosts = Vec::new();
        for entry in entries {
            let (name, address) = entry.split_once(['=', ':']).unwrap_or((entry, ""));
            match address.trim_matches(['[', ']']).parse() {
                Ok(address) => hosts.push((name.to_owned(), address)),
                // `add_node_settings` passes these names to the node, which knows its address.
                Err(_) if address == GATEWAY && is_resolvable(name) => {}
                Err(_) => {
                    self.omit("extra_hosts", &format!("{name} needs an IP address, not {address}"));
                }
            }
        }
        hosts
    }

    fn dns(&mut self, servers: &[String], searches: &[String], options: &[String]) -> Dns {
        let mut dns =
            Dns { servers: Vec::new(), searches: searches.into(), options: options.into() };
        for server in servers {
            match server.parse() {
                Ok(address) => dns.servers.push(address),
                Err(_) => self.omit("dns", &format!("{server:?} is not an IP address")),
            }
        }

        // Docker's `.` removes the host's domains, but a pod needs those of the cluster.
        for domain in searches.iter().filter(|it| !is_resolvable(it.trim_end_matches('.'))) {
            self.omit("dns_search", &format!("{domain:?} cannot be added to a pod's domains"));
        }
        dns
    }

    fn security(&mut self) -> Security {
        let Privileges { privileged, cap_add, cap_drop, security_opt } = &self.spec.privileges;
        let mut security = Security {
            privileged: *privileged,
            add_capabilities: cap_add.clone(),
            drop_capabilities: cap_drop.clone(),
            ..Security::default()
        };
        for option in security_opt {
            match option.split_once(['=', ':']).unwrap_or((option, "true")) {
                ("no-new-privileges", "true" | "1") => security.no_new_privileges = true,
                ("no-new-privileges", "false" | "0") => security.no_new_privileges = false,
                ("seccomp", "unconfined") => security.seccomp_unconfined = true,
                ("apparmor", "unconfined") => security.apparmor_unconfined = true,
                ("seccomp", "builtin") => {}
                _ => self.omit("security_opt", &format!("a pod has no option {option}")),
            }
        }

        let is_admin = |name: &String| name.to_ascii_uppercase().ends_with("SYS_ADMIN");
        if security.no_new_privileges && (*privileged || cap_add.iter().any(is_admin)) {
            security.no_new_privileges = false;
            self.omit("security_opt", "a privileged pod cannot have no-new-privileges");
        }
        security
    }

    /// Returns the command of the first hook, since a container has only one hook of each kind.
    fn hook(&mut self, field: &str, hooks: &[Hook]) -> Vec<String> {
        let Some(Hook { command, environment, privileged, user, working_dir }) = hooks.first()
        else {
            return Vec::new();
        };
        let has_settings =
            [environment, privileged, user, working_dir].iter().any(|it| it.0.is_some());
        if hooks.len() > 1 || has_settings {
            self.omit(field, "only the first hook runs, with the container's user and environment");
        }
        command.clone()
    }

    /// Returns the limits and the reservations.
    fn resources(&mut self) -> (Resources, Resources) {
        let ShortLimits { cpus: short_cpus, mem_limit, mem_reservation } = self.spec.limits;
        let spec::Resources { limits, reservations } = &self.spec.deployment.deploy.resources;

        let Limits { cpus, memory, pids: _ /* See `node_settings`. */ } = limits;
        let limits = amounts(cpus.or(short_cpus), [*memory, mem_limit]);

        let Reservations { cpus, memory, devices, generic_resources } = reservations;
        let reservations = amounts(*cpus, [*memory, mem_reservation]);
        self.ignore(&[devices], NO_DEVICES);
        self.ignore(&[generic_resources], NO_SETTING);

        let exceeds = |reserved: u64, limit: u64| limit != 0 && reserved > limit;
        if exceeds(reservations.nano_cpus, limits.nano_cpus)
            || exceeds(reservations.memory_bytes, limits.memory_bytes)
        {
            let is_short = memory.is_none() && cpus.is_none();
            let field = if is_short { "mem_reservation" } else { "deploy.resources.reservations" };
            self.warn(field, "exceeds the limit, so only the limit is reserved");
        }
        (limits, reservations)
    }

    /// Returns the service's health check. Fields that it leaves out come from the image's.
    fn health_check(&mut self, own: &Healthcheck) -> Option<HealthCheck> {
        let Healthcheck { disable, interval, retries, start_interval, start_period, test, timeout } =
            own;
        let inherited = self.image_config().and_then(|config| config.healthcheck.clone());
        let inherited = inherited.unwrap_or_default();
        let or_inherited = |own: &Option<Duration>, inherited_ns: i64| {
            own.unwrap_or(Duration::from_nanos(inherited_ns.try_into().unwrap_or(0)))
        };

        let check = HealthCheck {
            test: if test.is_empty() { inherited.test } else { test.clone() },
            interval: or_inherited(interval, inherited.interval),
            timeout: or_inherited(timeout, inherited.timeout),
            start_period: or_inherited(start_period, inherited.start_period),
            start_interval: or_inherited(start_interval, inherited.start_interval),
            retries: retries.or(inherited.retries.try_into().ok()).unwrap_or(0),
            restarts: false,
        };
        if check.test.first().is_some_and(|form| form != "NONE") && !disable {
            return Some(check);
        }

        let waits_for_health =
            |it: Dependency| it.service == self.service.name && it.condition == Condition::Healthy;
        if self.project.services.values().flat_map(Service::dependencies).any(waits_for_health) {
            let cause =
                if self.image_config().is_none() { " and its image is not here" } else { "" };
            let text = format!("has no test{cause}, so service_healthy waits only for its start");
            self.warn("healthcheck", &text);
        }
        None
    }
}

/// Returns a limit or a reservation, in which 0 means none. `sizes` are memory sizes in order of
/// precedence, and the first that is set and not negative counts.
fn amounts(cpus: Option<f64>, sizes: [Option<i64>; 2]) -> Resources {
    Resources {
        nano_cpus: cpus.map_or(0, |cpus| (cpus * 1e9).round() as u64),
        memory_bytes: sizes.into_iter().find_map(|size| size?.try_into().ok()).unwrap_or(0),
    }
}

//! Docker's `parameters`, which Mesos passes to `docker run` as `--KEY=VALUE`.
//!
//! A parameter that a pod cannot express is ignored and reported if it only tunes something. All
//! other parameters are refused, since they may restrict the task or be essential to it.

use std::net::IpAddr;

use isopod_base::units::parse_bool;
use isopod_kube_types::core::{DnsPolicy, PodDNSConfigOption, SeccompProfileType, Sysctl};

use super::network::Network;
use super::pod::{host_alias, insert, literal_variable, seccomp, set_variable};
use super::volumes::check_driver;
use super::{Draft, Translation};
use crate::caller::Rights;
use crate::error::{Checked, FieldError, require};
use crate::messages::Label;

/// The annotation that holds Docker's labels as a JSON object. They do not become labels of the pod,
/// because those could make it match a Service's selector.
pub(super) const LABELS_ANNOTATION: &str = "offers.isopod.io/docker-labels";
/// The field path of errors in this module. `add_parameter` names the field and the key.
const NO_FIELD: &str = "";
const STOP_SIGNAL_ANNOTATION: &str = "isopod.io/stop-signal";

impl<'a> Translation<'a> {
    pub(super) fn add_parameter(
        &mut self,
        parameter: &'a Label,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let Label { key, value } = parameter;
        let value = value.as_deref().unwrap_or_default();
        self.apply_parameter(key, value, draft)
            .map_err(|error| FieldError::new("parameters", format!("{key}: {error}")))
    }

    fn apply_parameter(&mut self, key: &str, value: &'a str, draft: &mut Draft<'a>) -> Checked<()> {
        let container = &mut draft.container;
        let (name, setting) = value.split_once('=').unwrap_or((value, ""));
        match key {
            "label" => {
                self.docker_labels.insert(name, setting);
            }
            "env" if value.contains('=') => {
                set_variable(container, literal_variable(name, setting))
            }
            // `--env=NAME` asks for the value that the agent has.
            "env" => self.ignore_parameter(key, "the agent's environment is not passed on"),
            "workdir" => container.working_dir = value.to_owned(),
            "user" => draft.user = Some(value),
            "entrypoint" => draft.entrypoint = Some(value).filter(|value| !value.is_empty()),
            "tty" => container.tty = boolean(value)?,
            "interactive" => container.stdin = boolean(value)?,
            "stop-signal" => self.annotate(STOP_SIGNAL_ANNOTATION, value),
            "volume" => self.add_docker_bind(value, draft)?,
            "volume-driver" => check_driver(NO_FIELD, Some(value))?,
            "shm-size" => self.mount_memory("/dev/shm", Some(quantity(value)?), draft)?,
            "tmpfs" => self.add_tmpfs(value, draft)?,
            "hostname" | "add-host" | "dns" | "dns-search" | "dns-option" | "dns-opt" | "net"
            | "network" => self.apply_network_parameter(key, value)?,
            // The pod's first process reaps orphans, and the pod is removed with its task.
            "init" | "rm" => {
                boolean(value)?;
            }
            "log-driver" | "log-opt" => self.ignore_parameter(key, "the node keeps the log"),
            "stop-timeout" => self.ignore_parameter(key, "kill_policy sets the grace period"),
            "cpu-shares" | "cpus" | "cpu-period" | "cpu-quota" | "memory" | "memory-swap"
            | "memory-reservation" | "memory-swappiness" | "oom-kill-disable" | "oom-score-adj"
            | "blkio-weight" => self.ignore_parameter(key, "resources and limits decide"),
            "ulimit" => self.ignore_parameter(key, "the engine's limits apply"),
            "name" | "expose" | "network-alias" | "net-alias" => {
                self.ignore_parameter(key, "a pod has no such setting");
            }
            _ => self.apply_security_parameter(key, value, draft)?,
        }
        Ok(())
    }

    fn apply_network_parameter(&mut self, key: &str, value: &str) -> Checked<()> {
        let spec = &mut self.spec;
        match (key, value) {
            ("hostname", _) => spec.hostname = value.to_owned(),
            ("add-host", _) => {
                let (name, address) = value.split_once(['=', ':']).unwrap_or((value, ""));
                let ip = match self.site.node.address.as_deref() {
                    Some(node) if address == "host-gateway" => ip_address(node)?,
                    _ => ip_address(address)?,
                };
                spec.host_aliases.push(host_alias(ip, name));
            }
            ("dns", _) => {
                spec.dns_policy = Some(DnsPolicy::None);
                spec.dns_config.get_or_insert_default().nameservers.push(ip_address(value)?);
            }
            ("dns-search", _) => {
                spec.dns_config.get_or_insert_default().searches.push(value.into())
            }
            ("dns-option" | "dns-opt", _) => {
                let (name, value) = split_name(value, ':');
                let option = PodDNSConfigOption { name, value, ..Default::default() };
                spec.dns_config.get_or_insert_default().options.push(option);
            }
            // The remaining keys are `net` and `network`.
            (_, "host") => self.network = Network::Host,
            (_, "bridge" | "default") => self.network = Network::Pod,
            _ if value == "none" || value.starts_with("container:") => {
                return Err(invalid("this network is not supported"));
            }
            _ => {
                self.network = Network::Pod;
                self.ignore_parameter(key, "there is one pod network");
            }
        }
        Ok(())
    }

    fn apply_security_parameter(
        &mut self,
        key: &str,
        value: &str,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let site = self.site;
        let security = &mut draft.security;
        let capability = || value.to_uppercase().trim_start_matches("CAP_").to_owned();
        match (key, value) {
            ("group-add", _) => self.add_group(value)?,
            ("read-only", _) => security.read_only_root_filesystem = Some(boolean(value)?),
            ("cap-drop", _) => {
                security.capabilities.get_or_insert_default().drop.push(capability())
            }
            (
                "security-opt",
                "no-new-privileges" | "no-new-privileges=true" | "no-new-privileges:true",
            ) => security.allow_privilege_escalation = Some(false),
            ("ipc", "private" | "shareable") => {}
            ("privileged", _) if !boolean(value)? => {}
            // The node accepts only the sysctls that are safe, or that its operator has listed.
            ("sysctl", _) => {
                let (name, value) = split_name(value, '=');
                let value = value.unwrap_or_default();
                self.security.sysctls.push(Sysctl { name, value, ..Sysctl::default() });
            }
            // The remaining parameters reach beyond the pod, so the caller must be trusted.
            ("privileged", _) => {
                site.require_authentication(NO_FIELD)?;
                security.privileged = Some(true);
            }
            ("cap-add", _) => {
                site.require_authentication(NO_FIELD)?;
                security.capabilities.get_or_insert_default().add.push(capability());
            }
            ("security-opt", "seccomp=unconfined" | "seccomp:unconfined") => {
                site.require_authentication(NO_FIELD)?;
                security.seccomp_profile = Some(seccomp(SeccompProfileType::Unconfined));
            }
            ("ipc", "host") => {
                site.require_authentication(NO_FIELD)?;
                self.spec.host_ipc = true;
            }
            ("pid", "host") => {
                site.require_authentication(NO_FIELD)?;
                self.spec.host_pid = true;
                self.spec.share_process_namespace = None;
            }
            _ => return Err(invalid("this parameter is not supported")),
        }
        Ok(())
    }

    fn add_group(&mut self, value: &str) -> Checked<()> {
        let gid: u32 = value.parse().map_err(|_| invalid("give the group as a number"))?;
        if let Rights::Account(account) = &self.site.rights {
            require(
                account.is_in_group(gid),
                NO_FIELD,
                "the connecting user is not in this group",
            )?;
        }
        insert(&mut self.security.supplemental_groups, gid.into());
        Ok(())
    }

    /// Takes `PATH[:OPTION,...]`.
    fn add_tmpfs(&mut self, value: &str, draft: &mut Draft<'a>) -> Checked<()> {
        let (path, options) = value.split_once(':').unwrap_or((value, ""));
        require(path.starts_with('/'), NO_FIELD, "expected an absolute path")?;
        let mut size = None;
        for option in options.split(',').filter(|option| !matches!(*option, "" | "rw" | "exec")) {
            match option.strip_prefix("size=") {
                Some(text) => size = Some(quantity(text)?),
                None => {
                    self.ignore_parameter(&format!("tmpfs {option}"), "only size has an effect")
                }
            }
        }
        self.mount_memory(path, size, draft)
    }

    fn ignore_parameter(&mut self, key: &str, reason: &str) {
        self.ignore(&format!("container.docker.parameters: {key}"), reason);
    }
}

fn invalid(problem: &str) -> FieldError {
    FieldError::new(NO_FIELD, problem)
}

/// Reads a value as Go's flags do. A flag without a value is true.
fn boolean(value: &str) -> Checked<bool> {
    match value {
        "" => Ok(true),
        _ => parse_bool(value).ok_or_else(|| invalid("expected true or false")),
    }
}

/// Converts a size such as `64m` to a Kubernetes quantity.
fn quantity(value: &str) -> Checked<String> {
    let bytes = isopod_base::units::parse_bytes(value);
    bytes.map(|bytes| bytes.to_string()).map_err(|_| invalid("expected a size such as 64m"))
}

fn ip_address(text: &str) -> Checked<String> {
    let address = text.trim_matches(['[', ']']).parse::<IpAddr>();
    let address = address.map_err(|_| invalid("expected an IP address"))?;
    // The API refuses the IPv4-mapped form.
    Ok(address.to_canonical().to_string())
}

/// Splits text into a name, and the value after the separator if there is one.
fn split_name(text: &str, separator: char) -> (String, Option<String>) {
    match text.split_once(separator) {
        Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
        None => (text.to_owned(), None),
    }
}

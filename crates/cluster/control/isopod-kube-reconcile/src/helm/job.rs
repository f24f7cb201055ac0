//! Translates a chart into a Job and the files that it reads.
//!
//! The arguments, variables and paths are those that the entry point of k3s's image `klipper-helm`
//! expects. It passes the files `/config/*.yaml` to helm in the order of their names.

use isopod_kube_types::batch::{Job, JobSpec};
use isopod_kube_types::core::{
    Capabilities, ConfigMap, ConfigMapVolumeSource, Container, EmptyDirVolumeSource, EnvVar,
    KeyToPath, PodSecurityContext, PodSpec, PodTemplateSpec, ProjectedVolumeSource, PullPolicy,
    RestartPolicy, SeccompProfile, SeccompProfileType, Secret, SecretProjection,
    SecretVolumeSource, SecurityContext, Toleration, TolerationOperator, Volume, VolumeMount,
    VolumeProjection,
};
use isopod_kube_types::meta::{ObjectMeta, OwnerReference};
use isopod_kube_types::{DecodeError, IntOrString, Json, Map, Meta};
use serde_json::Value;

use super::chart::{ChartSpec, ConfigSpec, GROUP, HelmChart, ValuesSecret};
use super::{HelmOptions, SYSTEM_NAMESPACE};

const CHART_LABEL: &str = "helmcharts.helm.cattle.io/chart";
const HOME: &str = "/home/klipper-helm";
/// Upgrades a failed release again. k3s's default, `reinstall`, uninstalls it, with its claims.
const DEFAULT_FAILURE_POLICY: &str = "retry";
const DEFAULT_BACKOFF_LIMIT: i64 = 1000;
/// A Job's name becomes a label value, which has at most 63 characters.
const MAX_NAME_LENGTH: usize = 63 - "helm-install-".len();

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Installs the release, or upgrades it.
    Install,
    Delete,
}

impl Action {
    fn word(self) -> &'static str {
        match self {
            Self::Install => "install",
            Self::Delete => "delete",
        }
    }

    pub(super) fn job_name(self, chart: &HelmChart) -> String {
        format!("helm-{}-{}", self.word(), chart.name())
    }
}

/// A chart for which no Job can be made.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidChart {
    #[error("set spec.chart or spec.chartContent")]
    NoChart,
    #[error("the name is too long for helm's Job: use at most {MAX_NAME_LENGTH} characters")]
    LongName,
    #[error("spec.helmVersion is {0:?}, but only v3 charts are supported")]
    HelmVersion(String),
    #[error("in spec.{0}, {1}")]
    SecurityContext(&'static str, DecodeError),
}

/// The objects of one run of helm.
pub(super) struct Run {
    pub(super) job: Job,
    pub(super) values: Secret,
    pub(super) content: ConfigMap,
}

/// Returns the metadata of an object that belongs to a chart.
pub(super) fn owned(chart: &HelmChart, name: &str) -> ObjectMeta {
    let owner = OwnerReference {
        api_version: format!("{GROUP}/v1"),
        kind: "HelmChart".into(),
        name: chart.name().into(),
        uid: chart.uid().into(),
        controller: Some(true),
        block_owner_deletion: Some(true),
        ..OwnerReference::default()
    };
    ObjectMeta {
        labels: Map::from([(CHART_LABEL, chart.name())]),
        owner_references: vec![owner],
        ..ObjectMeta::named(chart.namespace(), name)
    }
}

pub(super) fn account_name(chart: &HelmChart) -> String {
    format!("helm-{}", chart.name())
}

pub(super) fn translate(
    chart: &HelmChart,
    config: &ConfigSpec,
    action: Action,
    options: &HelmOptions,
) -> Result<Run, InvalidChart> {
    let ChartSpec {
        chart: source,
        chart_content,
        version,
        repo,
        repo_ca,
        repo_ca_config_map,
        auth_secret,
        auth_pass_credentials,
        docker_registry_secret,
        insecure_skip_tls_verify,
        plain_http,
        target_namespace,
        create_namespace,
        take_ownership,
        set,
        values,
        values_content,
        values_secrets,
        failure_policy,
        server_side,
        force_conflicts,
        driver,
        helm_version,
        timeout,
        bootstrap,
        job_image,
        back_off_limit,
        pod_security_context,
        security_context,
    } = &chart.spec;
    let name = chart.name();
    if action == Action::Install && name.len() > MAX_NAME_LENGTH {
        return Err(InvalidChart::LongName);
    }
    if action == Action::Install && source.is_empty() && chart_content.is_empty() {
        return Err(InvalidChart::NoChart);
    }
    if action == Action::Install && !matches!(helm_version.as_str(), "" | "v3") {
        return Err(InvalidChart::HelmVersion(helm_version.clone()));
    }

    let mut files = ValuesFiles::new(chart);
    files.add_layer(0, values_content, values, values_secrets);
    files.add_layer(1, &config.values_content, &config.values, &config.values_secrets);
    files.add("ca-file.pem", repo_ca);
    let mut content = ConfigMap {
        metadata: owned(chart, &format!("chart-content-{name}")),
        ..ConfigMap::default()
    };
    if !chart_content.is_empty() {
        content.data.insert(format!("{name}.tgz.base64"), chart_content);
    }

    let mut args = vec![action.word().to_owned()];
    let mut mounts = scratch_volumes();
    // An uninstall must not wait for Secrets that were deleted together with the chart.
    if action == Action::Install {
        for (flag, value) in [("--namespace", target_namespace), ("--version", version)] {
            args.extend([flag.into(), value.clone()].into_iter().filter(|_| !value.is_empty()));
        }
        args.extend(create_namespace.then(|| "--create-namespace".into()));
        args.extend(take_ownership.then(|| "--take-ownership".into()));
        args.extend(set.iter().flat_map(|(key, value)| set_flag(key, value)));

        mounts.push(("/config".into(), files.volume()));
        mounts.push(("/chart".into(), config_map_volume(content.name())));
        if let Some(map) = repo_ca_config_map {
            mounts.push(("/ca-files".into(), config_map_volume(&map.name)));
        }
        if let Some(secret) = auth_secret {
            mounts.push(("/auth".into(), secret_volume(&secret.name, Vec::new())));
        }
        if let Some(secret) = docker_registry_secret {
            let items = vec![item(".dockerconfigjson", "config.json")];
            mounts.push((format!("{HOME}/.docker"), secret_volume(&secret.name, items)));
        }
    }

    // The entry point adds the repository under the release's name.
    let source = if repo.is_empty() { source.clone() } else { format!("{name}/{source}") };
    let failure_policy = config.failure_policy.as_ref().or(failure_policy.as_ref());
    let server_side = config.server_side.as_ref().or(server_side.as_ref());
    let variables = [
        ("NAME", name),
        ("CHART", &source),
        ("VERSION", version),
        ("REPO", repo),
        ("CHART_NAMESPACE", chart.namespace()),
        ("TARGET_NAMESPACE", or(target_namespace, chart.namespace())),
        ("HELM_DRIVER", driver.as_deref().unwrap_or("secret")),
        ("TIMEOUT", timeout),
        ("AUTH_PASS_CREDENTIALS", &auth_pass_credentials.to_string()),
        ("INSECURE_SKIP_TLS_VERIFY", &insecure_skip_tls_verify.to_string()),
        ("PLAIN_HTTP", &plain_http.to_string()),
        ("FAILURE_POLICY", failure_policy.map_or(DEFAULT_FAILURE_POLICY, String::as_str)),
        ("SERVER_SIDE", server_side.map_or("auto", String::as_str)),
        ("FORCE_CONFLICTS", &config.force_conflicts.unwrap_or(*force_conflicts).to_string()),
    ];

    let container = Container {
        name: "helm".into(),
        image: or(job_image.trim(), &options.job_image).into(),
        image_pull_policy: Some(PullPolicy::IfNotPresent),
        args,
        env: variables.map(|(name, value)| variable(name, value)).into(),
        security_context: Some(decode("securityContext", security_context, container_context)?),
        ..Container::default()
    };
    let mut pod = pod(chart, container, mounts);
    pod.security_context = Some(decode("podSecurityContext", pod_security_context, pod_context)?);
    if *bootstrap {
        run_before_the_network(&mut pod);
    }

    let metadata = owned(chart, &action.job_name(chart));
    let template = PodTemplateSpec {
        metadata: ObjectMeta { labels: metadata.labels.clone(), ..ObjectMeta::default() },
        spec: pod,
        ..PodTemplateSpec::default()
    };
    let backoff_limit = back_off_limit.or(Some(DEFAULT_BACKOFF_LIMIT));
    let spec = JobSpec { backoff_limit, template, ..JobSpec::default() };
    Ok(Run { job: Job { metadata, spec, ..Job::default() }, values: files.secret, content })
}

/// Adds the variables that depend on the server. They are no part of a Job's digest, or else each
/// change of the leader would upgrade every release.
pub(super) fn add_server_variables(job: &mut Job, options: &HelmOptions) {
    let pod = &mut job.spec.template.spec;
    for container in &mut pod.containers {
        let proxies = options.proxy_variables.iter();
        container.env.extend(proxies.map(|(name, value)| variable(name, value)));
        if pod.host_network {
            container.env.push(variable("KUBERNETES_SERVICE_HOST", &options.server_host));
            container
                .env
                .push(variable("KUBERNETES_SERVICE_PORT", &options.server_port.to_string()));
        }
    }
}

fn pod(chart: &HelmChart, mut container: Container, mounts: Vec<(String, Volume)>) -> PodSpec {
    let mut volumes = Vec::new();
    for (mount_path, volume) in mounts {
        let name = format!("volume-{}", volumes.len());
        volumes.push(Volume { name: name.clone(), ..volume });
        container.volume_mounts.push(VolumeMount { name, mount_path, ..VolumeMount::default() });
    }

    let is_system = chart.namespace() == SYSTEM_NAMESPACE;
    PodSpec {
        containers: vec![container],
        volumes,
        restart_policy: Some(RestartPolicy::OnFailure),
        service_account_name: account_name(chart),
        priority_class_name: if is_system { "system-cluster-critical" } else { "" }.into(),
        ..PodSpec::default()
    }
}

/// Places the pod on a server, whether or not that is ready and has a pod network.
fn run_before_the_network(pod: &mut PodSpec) {
    const SERVER: &str = "node-role.kubernetes.io/control-plane";
    const TAINTS: [&str; 6] = [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/network-unavailable",
        "node.cloudprovider.kubernetes.io/uninitialized",
        "CriticalAddonsOnly",
        "node-role.kubernetes.io/etcd",
        SERVER,
    ];

    pod.host_network = true;
    pod.node_selector.insert(SERVER, "true");
    pod.tolerations.extend(TAINTS.map(|key| Toleration {
        key: key.into(),
        operator: Some(TolerationOperator::Exists),
        ..Toleration::default()
    }));
}

/// The files in `/config`: inline text, which goes into a Secret, and keys of the user's Secrets.
struct ValuesFiles {
    secret: Secret,
    references: Vec<SecretProjection>,
}

impl ValuesFiles {
    fn new(chart: &HelmChart) -> Self {
        let secret = Secret {
            metadata: owned(chart, &format!("chart-values-{}", chart.name())),
            r#type: "helmcharts.helm.cattle.io/values".into(),
            ..Secret::default()
        };
        Self { secret, references: Vec::new() }
    }

    fn add(&mut self, file: &str, text: &str) {
        if !text.is_empty() {
            self.secret.data.insert(file, text);
        }
    }

    /// Adds the values of a chart or of its config. Later files and layers take precedence.
    fn add_layer(&mut self, layer: u8, content: &str, values: &Value, secrets: &[ValuesSecret]) {
        let file = |position: usize| format!("values-{layer}-{position:03}.yaml");
        self.add(&file(0), content);
        if !values.is_null() {
            self.add(&file(1), &values.to_string());
        }

        let mut positions = 2..;
        for ValuesSecret { name, keys, ignore_updates } in secrets {
            let items = keys.iter().zip(&mut positions).map(|(key, at)| item(key, &file(at)));
            let items = Vec::from_iter(items);
            // A projection without items would have every key.
            if !items.is_empty() {
                self.references.push(SecretProjection {
                    name: name.clone(),
                    items,
                    optional: Some(*ignore_updates),
                    ..SecretProjection::default()
                });
            }
        }
    }

    fn volume(&self) -> Volume {
        let own = SecretProjection { name: self.secret.name().into(), ..Default::default() };
        let source =
            |secret| VolumeProjection { secret: Some(Box::new(secret)), ..Default::default() };
        let sources = [own].into_iter().chain(self.references.clone()).map(source).collect();
        let projected = ProjectedVolumeSource { sources, ..ProjectedVolumeSource::default() };
        Volume { projected: Some(projected.into()), ..Volume::default() }
    }
}

/// Returns `--set` for what helm reads as a number, a boolean or null, and else `--set-string`.
fn set_flag(key: &str, value: &IntOrString) -> [String; 2] {
    let text = match value {
        IntOrString::Int(number) => return ["--set".into(), format!("{key}={number}")],
        IntOrString::String(text) => text,
    };
    if ["true", "false", "null"].iter().any(|word| text.eq_ignore_ascii_case(word)) {
        return ["--set".into(), format!("{key}={text}")];
    }

    // helm splits at each comma that no backslash escapes.
    let mut assignment = format!("{key}=");
    let mut is_escaped = false;
    for character in text.chars() {
        if character == ',' && !is_escaped {
            assignment.push('\\');
        }
        assignment.push(character);
        is_escaped = character == '\\' && !is_escaped;
    }
    ["--set-string".into(), assignment]
}

/// The writable directories of a container whose root is read-only.
fn scratch_volumes() -> Vec<(String, Volume)> {
    let memory = EmptyDirVolumeSource { medium: "Memory".into(), ..Default::default() };
    let volume = Volume { empty_dir: Some(memory.into()), ..Volume::default() };
    let homes = [".helm", ".cache", ".config"].map(|name| format!("{HOME}/{name}"));
    homes.into_iter().chain(["/tmp".into()]).map(|path| (path, volume.clone())).collect()
}

fn config_map_volume(name: &str) -> Volume {
    let source = ConfigMapVolumeSource { name: name.into(), ..Default::default() };
    Volume { config_map: Some(source.into()), ..Volume::default() }
}

fn secret_volume(name: &str, items: Vec<KeyToPath>) -> Volume {
    let source = SecretVolumeSource { secret_name: name.into(), items, ..Default::default() };
    Volume { secret: Some(source.into()), ..Volume::default() }
}

fn item(key: &str, path: &str) -> KeyToPath {
    KeyToPath { key: key.into(), path: path.into(), ..KeyToPath::default() }
}

fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar { name: name.into(), value: value.into(), ..EnvVar::default() }
}

fn or<'a>(text: &'a str, default: &'a str) -> &'a str {
    if text.is_empty() { default } else { text }
}

/// A security context that the chart gives replaces the default as a whole.
fn decode<T: Json>(
    field: &'static str,
    given: &Value,
    default: fn() -> T,
) -> Result<Box<T>, InvalidChart> {
    let context = if given.is_null() { Ok(default()) } else { T::from_json(given) };
    context.map(Box::new).map_err(|error| InvalidChart::SecurityContext(field, error))
}

fn pod_context() -> PodSecurityContext {
    let r#type = Some(SeccompProfileType::RuntimeDefault);
    PodSecurityContext {
        run_as_non_root: Some(true),
        seccomp_profile: Some(SeccompProfile { r#type, ..SeccompProfile::default() }.into()),
        ..PodSecurityContext::default()
    }
}

fn container_context() -> SecurityContext {
    let capabilities = Capabilities { drop: vec!["ALL".into()], ..Capabilities::default() };
    SecurityContext {
        allow_privilege_escalation: Some(false),
        capabilities: Some(capabilities.into()),
        read_only_root_filesystem: Some(true),
        ..SecurityContext::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_release_is_uninstalled_only_on_request() {
        for (given, expected) in [(None, "retry"), (Some("reinstall"), "reinstall")] {
            let mut chart = HelmChart::default();
            chart.spec.chart = "web".into();
            chart.spec.failure_policy = given.map(String::from);

            let options = HelmOptions::default();
            let run = translate(&chart, &ConfigSpec::default(), Action::Install, &options).unwrap();
            let variables = &run.job.spec.template.spec.containers[0].env;
            assert!(variables.contains(&variable("FAILURE_POLICY", expected)), "{given:?}");
        }
    }
}

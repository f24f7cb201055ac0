//! Tries a cluster's applications, each in a namespace of its own and with one pod for each service.
//!
//! All pods run on this server's node, and their data lies in the trial's directory. So a trial
//! needs no other machine, and leaves no volume behind.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_kube_client::{Object, Query, Resource};
use isopod_kube_workload::extension::{
    DNS_NAMES, RUN_ONCE, SHARED_NAMESPACE, SHARED_NETWORK_PREFIX, ZONE,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::order::{Item, Share, Worker};
use super::saved::SavedApplication;
use super::transfers::{self, Nodes};
use super::workloads::{self, Storage};
use crate::cluster::{Cluster, PROJECT_LABEL, PodVolume};
use crate::engine::{Engine, TRIAL_LABEL};
use crate::hooks::COMMAND_KEY;
use crate::manifest::Outcome;
use crate::output::warn;
use crate::restore::{Session, objects, reach};

/// The file of a trial's directory that names the server's data directory.
const CLUSTER_FILE: &str = "cluster";
/// The nftables table that exists while the node enforces a NetworkPolicy.
const POLICY_TABLE: &str = "isopod-kube-policy";
const POLICY_LIMIT: Duration = Duration::from_secs(60);
/// The pods of a trial whose command was killed end after this time, even if nobody removes them.
const MAX_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// The capabilities that reach no further than the pod.
const HARMLESS_CAPABILITIES: [&str; 12] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "KILL",
    "NET_BIND_SERVICE",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// The reason why this machine cannot run a trial on a cluster. It is no fault of the backup.
#[derive(Debug)]
pub(in crate::restore) struct Impossible(&'static str);

impl std::fmt::Display for Impossible {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }
}

/// Turns the saved objects into the trial's.
struct Isolation<'a> {
    /// A random text that all namespaces of the trial have.
    trial_id: &'a str,
    saved_namespace: &'a str,
    namespace: &'a str,
    node: &'a str,
    /// The restored copies of the data.
    copies: BTreeMap<Storage, PathBuf>,
}

/// Starts a trial of each application, and waits until the services that were running are ready.
pub(in crate::restore) fn run(
    session: &Session<'_>,
    applications: &[&SavedApplication],
    directory: &Path,
) -> Result<()> {
    let cluster = Cluster::of_server(session.settings, session.engine)?;
    let cluster =
        &cluster.context(Impossible("it ran on a cluster, and this machine is no server"))?;
    let nodes = Nodes::list(session, cluster)?;
    let node = nodes
        .own
        .as_ref()
        .context(Impossible("a trial runs on this server's node, and it has none"))?;
    isopod_base::files::replace(
        &directory.join(CLUSTER_FILE),
        cluster.data_dir.as_os_str().as_bytes(),
        0o600,
    )?;

    // A short name, because it is part of each search domain.
    let trial_id = &isopod_base::id::full()[..6];
    let namespace_of = |index: usize| format!("verify-{trial_id}{index}");
    for (index, saved) in applications.iter().enumerate() {
        let namespace = &namespace_of(index);
        let isolation = Isolation {
            trial_id,
            saved_namespace: &saved.namespace,
            namespace,
            node: &node.metadata.name,
            copies: BTreeMap::new(),
        };
        start(session, cluster, saved, isolation, &directory.join(namespace))?;
    }

    let limit = session.settings.verify_timeout;
    for (index, saved) in applications.iter().enumerate() {
        workloads::await_ready(cluster, &namespace_of(index), &saved.running_services()?, limit)?;
    }
    Ok(())
}

/// Restores one application's data into a directory, and creates its namespace and its pods.
fn start(
    session: &Session<'_>,
    cluster: &Cluster,
    saved: &SavedApplication,
    mut isolation: Isolation<'_>,
    directory: &Path,
) -> Result<()> {
    let services = saved.running_services()?;
    ensure!(!services.is_empty(), "none of its pods was running, so there is nothing to try");
    let (data, mut gaps) = saved.data()?;
    gaps.extend(saved.unsaved_mounts());
    ensure!(gaps.is_empty(), "{}", gaps.join("; "));

    let namespace = isolation.namespace;
    workloads::create(cluster, &closed_namespace(namespace, &session.engine.info()?.id))?;
    await_enforcement()?;

    let mut share = Share { images: saved.images(), options: session.options, ..Share::default() };
    for (storage, data) in data.into_iter().filter(|(_, it)| it.item.outcome == Outcome::Saved) {
        let target = directory.join(share.items.len().to_string());
        isolation.copies.insert(storage, target.clone());
        share.items.push(Item { data, target });
    }
    Worker::of(session).restore(&share, None, || {})?;
    workloads::create(
        cluster,
        &Vec::from_iter(saved.objects.iter().filter_map(|it| isolation.supporting_object(it))),
    )?;

    let controllers = saved
        .own_objects()
        .filter(|it| workloads::is_controller(it) && services.contains(it.name()));
    let mut pods = controllers.map(|it| isolation.pod(it)).collect::<Result<Vec<_>>>()?;
    for pod in &mut pods {
        workloads::create(cluster, reach::open_for_pod(pod)?.as_slice())?;
    }
    for (service, dump) in transfers::loads(saved)? {
        if !services.contains(&service) {
            warn(format!(
                "the dump of {service} is not tried, because a trial does not run that service"
            ));
            continue;
        }
        workloads::create(
            cluster,
            &Vec::from_iter(pods.iter().filter(|it| it.name() == service).cloned()),
        )?;
        let loaded = Nodes::list(session, cluster)?.load(&saved.name, namespace, &service, dump);
        loaded.with_context(|| format!("cannot load the dump of {service}"))?;
    }

    workloads::create(cluster, &pods)
}

/// Removes the namespace of the trial in a directory, if it has one, and waits for its pods to end.
pub(in crate::restore) fn remove(engine: &Engine, directory: &Path) -> Result<()> {
    let data_dir = match std::fs::read_to_string(directory.join(CLUSTER_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        text => PathBuf::from(text?),
    };
    if !crate::cluster::is_server(&data_dir) {
        return Ok(());
    }

    let cluster = Cluster::connect(&data_dir, None, engine.runtime.clone())?;
    let own = Query {
        labels: format!("{TRIAL_LABEL}={}", owner(&engine.info()?.id)),
        ..Query::default()
    };
    for namespace in cluster.list::<Value>(&Resource::NAMESPACES, &own)? {
        // The pods go first, so that none outlives the policy.
        workloads::await_no_pods(&cluster, &Query::in_namespace(namespace.name()))?;
        if !namespace.is_terminating() {
            workloads::delete(&cluster, &namespace)?;
        }
    }
    Ok(())
}

/// Returns the label value that tells this server's trial from the trials of other servers.
fn owner(engine_id: &str) -> String {
    isopod_kube_workload::label_value(engine_id)
}

/// Returns a namespace whose pods reach only those of the trial and the cluster's DNS, and no program
/// of their node.
fn closed_namespace(name: &str, engine_id: &str) -> [Value; 2] {
    let neighbours =
        json!([{"namespaceSelector": {"matchLabels": {TRIAL_LABEL: owner(engine_id)}}}]);
    let dns = json!({
        "to": [{
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
            "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}},
        }],
        "ports": [{"port": 53, "protocol": "UDP"}, {"port": 53, "protocol": "TCP"}],
    });
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"namespace": name, "name": "trial", "annotations": {"isopod.io/isolate-node": "true"}},
        "spec": {
            "podSelector": {},
            "policyTypes": ["Ingress", "Egress"],
            "ingress": [{"from": neighbours}],
            "egress": [{"to": neighbours}, dns],
        },
    });
    let metadata = json!({"name": name, "labels": {TRIAL_LABEL: owner(engine_id)}});
    [json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}), policy]
}

/// Waits until this node enforces network policies. The trial has production's credentials, so it
/// must not run where its policy has no effect. If enforcement cannot be confirmed, this fails.
fn await_enforcement() -> Result<()> {
    let began = Instant::now();
    while !isopod_netfilter::ruleset::chains()?.iter().any(|chain| chain.table == POLICY_TABLE) {
        ensure!(
            began.elapsed() < POLICY_LIMIT,
            Impossible("a trial is isolated by a NetworkPolicy, which this node does not enforce")
        );
        std::thread::sleep(Duration::from_millis(200));
    }
    ensure!(
        Path::new("/proc/sys/net/bridge").exists(),
        Impossible("a trial would reach this node's other pods; run `modprobe br_netfilter`")
    );
    Ok(())
}

impl Isolation<'_> {
    /// Returns the trial's copy of a ConfigMap, Secret or Service that its pods may need. Objects
    /// with an effect outside the namespace, such as a LoadBalancer, get no copy.
    fn supporting_object(&self, saved: &Value) -> Option<Value> {
        let is_needed = match objects::kind(saved) {
            "ConfigMap" => true,
            "Secret" => ["Opaque", "kubernetes.io/dockerconfigjson"]
                .contains(&objects::text(saved, "/type")),
            "Service" => {
                objects::text(saved, "/spec/type") == "ClusterIP"
                    && saved.pointer("/spec/externalIPs").is_none()
            }
            _ => false,
        };
        if !is_needed {
            return None;
        }

        let mut copy = saved.clone();
        copy["metadata"]["namespace"] = self.namespace.into();
        remove_keys(&mut copy, "/metadata", &["managedFields"]);
        self.disown(&mut copy);
        remove_keys(&mut copy, "/spec/selector", &[PROJECT_LABEL]);
        Some(copy)
    }

    /// Returns the one pod that stands in for a controller.
    fn pod(&self, controller: &Value) -> Result<Value> {
        let template = workloads::template(controller).context("a workload has no pod template")?;
        let mut pod = template.clone();
        pod["apiVersion"] = "v1".into();
        pod["kind"] = "Pod".into();
        pod["metadata"]["name"] = controller.name().into();
        pod["metadata"]["namespace"] = self.namespace.into();
        self.disown(&mut pod);
        // A trial's pod needs no backup command. It must also be free to restart: a trial ignores
        // `depends_on`, so a service may fail until its database is up.
        remove_keys(&mut pod, "/metadata/annotations", &[COMMAND_KEY, RUN_ONCE]);

        let spec = &mut pod["spec"];
        self.isolate(spec);

        let mounts = workloads::mounts([controller].into_iter())?;
        let is_written =
            |storage: &Storage| mounts.iter().any(|it| it.storage == *storage && it.is_writable);
        for volume in entries(spec, "/volumes") {
            self.redirect(volume, is_written)?;
        }
        Ok(pod)
    }

    /// Ties a pod's spec to this node and to the trial's names, and takes away its host access.
    fn isolate(&self, spec: &mut Value) {
        remove_keys(
            spec,
            "",
            &[
                "hostAliases",
                "hostIPC",
                "hostNetwork",
                "hostPID",
                "nodeSelector",
                "topologySpreadConstraints",
            ],
        );
        let name = json!({"key": "metadata.name", "operator": "In", "values": [self.node]});
        let nodes = json!({"nodeSelectorTerms": [{"matchFields": [name]}]});
        spec["affinity"] =
            json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": nodes}});
        spec["tolerations"] = json!([{"operator": "Exists", "effect": "NoSchedule"}]);
        spec["terminationGracePeriodSeconds"] = 1.into();
        spec["activeDeadlineSeconds"] = MAX_LIFETIME.as_secs().into();

        let [old, new] =
            [self.saved_namespace, self.namespace].map(|name| format!(".{name}.{ZONE}"));
        for domain in entries(spec, "/dnsConfig/searches") {
            *domain = self.with_own_network(&domain.text().replace(&old, &new)).into();
        }
        for list in ["/containers", "/initContainers"] {
            entries(spec, list).for_each(confine);
        }
    }

    /// Points a volume at its restored copy. Without a copy, a host path stays if it is a plain file
    /// or directory that is only read. Other host paths and claims become empty directories.
    fn redirect(&self, volume: &mut Value, is_written: impl Fn(&Storage) -> bool) -> Result<()> {
        let PodVolume { name, persistent_volume_claim, host_path, .. } =
            PodVolume::deserialize(&*volume)?;
        let claim = persistent_volume_claim.map(|source| Storage::Claim(source.claim_name));
        let Some(storage) = claim.or(host_path.map(|source| Storage::Host(source.path))) else {
            return Ok(());
        };

        // A read-only mount does not keep anybody from using a socket. A path that cannot be
        // inspected does not count as plain, so the trial gets no access to it.
        let is_plain =
            |path: &Path| !workloads::is_runtime_path(path) && (path.is_file() || path.is_dir());
        match (self.copies.get(&storage), &storage) {
            (Some(path), _) => *volume = json!({"name": name, "hostPath": {"path": path}}),
            (None, Storage::Host(path)) if !is_written(&storage) && is_plain(path) => {}
            (None, _) => *volume = json!({"name": name, "emptyDir": {}}),
        }
        Ok(())
    }

    /// Takes an object out of its project and of the networks that projects share, where the others
    /// would find it by the original's name.
    fn disown(&self, object: &mut Value) {
        if let Some(Value::Object(labels)) = object.pointer_mut("/metadata/labels") {
            labels.retain(|key, _| key != PROJECT_LABEL && !key.starts_with(SHARED_NETWORK_PREFIX));
        }
        if let Some(names) = object.annotation(DNS_NAMES) {
            let own = Vec::from_iter(names.split(' ').map(|name| self.with_own_network(name)));
            object["metadata"]["annotations"][DNS_NAMES] = own.join(" ").into();
        }
    }

    /// Moves a name of the form `[NAME.]NETWORK.kube-public.[ZONE]` to the trial's copy of that network.
    fn with_own_network(&self, name: &str) -> String {
        let shared = format!(".{SHARED_NAMESPACE}.");
        let Some((front, zone)) = name.rsplit_once(&shared) else { return name.to_owned() };
        let (host, network) = front.split_at(front.rfind('.').map_or(0, |dot| dot + 1));

        let copy = isopod_base::Digest::sha256(format!("{} {network}", self.trial_id).as_bytes());
        format!("{host}v{}{shared}{zone}", copy.short())
    }
}

/// Takes away a container's privileges, host ports and CPU reservation.
fn confine(container: &mut Value) {
    // `up` adds `preStop` sleeps, and the API refuses a sleep longer than the trial's grace period.
    remove_keys(container, "/lifecycle", &["preStop"]);

    remove_keys(container, "/securityContext", &["privileged"]);
    entries(container, "/ports").for_each(|port| remove_keys(port, "", &["hostIP", "hostPort"]));
    entries(container, "/volumeMounts")
        .for_each(|mount| remove_keys(mount, "", &["mountPropagation"]));
    if let Some(Value::Array(added)) = container.pointer_mut("/securityContext/capabilities/add") {
        added.retain(|name| HARMLESS_CAPABILITIES.contains(&name.text()));
    }
    // The original may have reserved most of the node's processors.
    container["resources"]["requests"]["cpu"] = "0".into();
}

fn entries<'a>(value: &'a mut Value, pointer: &str) -> impl Iterator<Item = &'a mut Value> {
    value.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}

fn remove_keys(value: &mut Value, pointer: &str, keys: &[&str]) {
    if let Some(Value::Object(fields)) = value.pointer_mut(pointer) {
        fields.retain(|key, _| !keys.contains(&key.as_str()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_gets_nothing_of_the_original_or_the_node() -> Result<()> {
        let host = |name, path| json!({"name": name, "hostPath": {"path": path}});
        let claim = |name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}});
        let empty = |name| json!({"name": name, "emptyDir": {}});
        let controller = json!({"kind": "Deployment", "metadata": {"name": "db"}, "spec": {"template": {
            "metadata": {
                "labels": {PROJECT_LABEL: "shop", format!("{SHARED_NETWORK_PREFIX}shops"): "true"},
                "annotations": {DNS_NAMES: "db.default db.shops.kube-public."},
            },
            "spec": {
                "hostNetwork": true,
                "dnsConfig": {"searches": ["default.shop.isopod.internal", "shops.kube-public.isopod.internal"]},
                "volumes": [claim("data"), claim("cache"), host("logs", "/var"), host("run", "/run"), host("usr", "/usr")],
                "containers": [{
                    "ports": [{"containerPort": 1, "hostPort": 1}],
                    "lifecycle": {"preStop": {"sleep": {"seconds": 30}}},
                    "securityContext": {"privileged": true, "capabilities": {"add": ["SYS_ADMIN", "CHOWN"]}},
                    "volumeMounts": [{"name": "logs"}, {"name": "run", "readOnly": true}, {"name": "usr", "readOnly": true}],
                }],
            },
        }}});
        let copies = [(Storage::Claim("data".into()), "/trial/0".into())].into();
        let isolation = Isolation {
            trial_id: "1",
            saved_namespace: "shop",
            namespace: "trial",
            node: "a",
            copies,
        };

        let pod = isolation.pod(&controller)?;
        let volumes = [
            host("data", "/trial/0"),
            empty("cache"),
            empty("logs"),
            empty("run"),
            host("usr", "/usr"),
        ];
        assert_eq!(pod["spec"]["volumes"], json!(volumes));
        for word in ["shop", "hostNetwork", "hostPort", "preStop", "privileged", "SYS_ADMIN"] {
            assert!(!pod.to_string().contains(word), "{word}: {pod}");
        }

        for public in [
            json!({"kind": "Ingress"}),
            json!({"kind": "Service", "spec": {"type": "LoadBalancer"}}),
            json!({"kind": "Secret", "type": "isopod.io/application"}),
        ] {
            assert_eq!(isolation.supporting_object(&public), None);
        }
        Ok(())
    }
}

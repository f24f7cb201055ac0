//! The settings of a task that Kubernetes has no field for. The engine's CRI server reads them.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::Service;

/// Returns the content of the pod annotation `isopod.io/swarm-task`.
pub(crate) fn of(service: Service<'_>) -> Value {
    let (record, container) = (service.0, service.container());
    // A change of labels replaces the tasks only if a template may use them.
    let uses_labels = container.to_string().contains(".Service.Labels");
    let labels = if uses_labels { record.spec()["Labels"].clone() } else { json!({}) };
    let ulimit = |it: &Value| json!({"name": it["Name"], "soft": it["Soft"], "hard": it["Hard"]});
    without_nulls(json!({
        "service": {"ID": record.id(), "Name": record.name(), "Labels": labels},
        "labels": container["Labels"],
        "hostname": container["Hostname"],
        "user": container["User"],
        "groups": container["Groups"],
        "init": container["Init"],
        "stop_signal": container["StopSignal"],
        "sysctls": container["Sysctls"],
        "healthcheck": container.get("Healthcheck").map(health_check),
        "mounts": container["Mounts"].items().iter().map(mount).collect::<Value>(),
        "ulimits": container["Ulimits"].items().iter().map(ulimit).collect::<Value>(),
        "pids_limit": service.template()["Resources"]["Limits"]["Pids"],
        "oom_score_adj": container["OomScoreAdj"],
        "log": log(&service.template()["LogDriver"]),
    }))
}

fn health_check(check: &Value) -> Value {
    json!({
        "test": check["Test"],
        "interval_ns": check["Interval"],
        "timeout_ns": check["Timeout"],
        "start_period_ns": check["StartPeriod"],
        "start_interval_ns": check["StartInterval"],
        "retries": check["Retries"],
    })
}

fn log(driver: &Value) -> Value {
    match driver["Name"].text() {
        "" | "json-file" | "local" => json!({"driver": "json-file"}),
        name => json!({"driver": name, "options": driver["Options"]}),
    }
}

fn mount(mount: &Value) -> Value {
    let (bind, volume) = (&mount["BindOptions"], &mount["VolumeOptions"]);
    let tmpfs = &mount["TmpfsOptions"];
    let option = |words: &Value| Vec::from_iter(words.items().iter().map(Value::text)).join("=");
    json!({
        "kind": match mount["Type"].text() {
            "volume" => "Volume",
            "tmpfs" => "Tmpfs",
            "image" => "Image",
            _ => "Bind",
        },
        "source": mount["Source"],
        "target": mount["Target"],
        "read_only": mount["ReadOnly"],
        "propagation": bind["Propagation"],
        "non_recursive": bind["NonRecursive"],
        "create_mountpoint": bind["CreateMountpoint"],
        "read_only_non_recursive": bind["ReadOnlyNonRecursive"],
        "read_only_force_recursive": bind["ReadOnlyForceRecursive"],
        "no_copy": volume["NoCopy"],
        "volume_labels": volume["Labels"],
        "volume_driver": volume["DriverConfig"]["Name"],
        "volume_options": volume["DriverConfig"]["Options"],
        "subpath": volume.get("Subpath").unwrap_or(&mount["ImageOptions"]["Subpath"]),
        "tmpfs_size_bytes": tmpfs["SizeBytes"],
        "tmpfs_mode": tmpfs["Mode"],
        "tmpfs_options": tmpfs["Options"].items().iter().map(option).collect::<Value>(),
    })
}

/// Removes the null fields, at any depth.
pub(crate) fn without_nulls(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        Value::Object(fields) => (fields.into_iter())
            .filter(|(_, field)| !field.is_null())
            .map(|(name, field)| (name, without_nulls(field)))
            .collect(),
        other => other,
    }
}

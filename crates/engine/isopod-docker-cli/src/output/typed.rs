//! The engine's documents as Docker's templates see them.
//!
//! Docker evaluates a template on its Go types, and on the JSON only if that fails. Those types
//! have the fields that the JSON omits when they are empty, some other names, and durations. The
//! documents get all of these here, so one evaluation serves templates of either kind.

use crate::template::Value;

/// The zero value of an omitted field. A nil pointer, list or map is printed by its name.
#[derive(Clone, Copy)]
enum Zero {
    Nil,
    Text,
    Number,
    False,
    List,
}

/// Omitted fields by the path of their object. `*` stands for each item of a list or a map.
#[rustfmt::skip]
const OMITTED: &[(&str, Zero, &[&str])] = &[
    ("State", Zero::Nil, &["Health"]),
    ("Config", Zero::Nil, &["Healthcheck", "ExposedPorts", "StopTimeout", "Shell", "OnBuild"]),
    ("Config", Zero::Text, &["StopSignal", "MacAddress"]),
    ("Config", Zero::False, &["ArgsEscaped", "NetworkDisabled"]),
    ("Config.Healthcheck", Zero::List, &["Test"]),
    ("Config.Healthcheck", Zero::Number, &DURATIONS),
    ("Config.Healthcheck", Zero::Number, &["Retries"]),
    ("HostConfig", Zero::Nil, &["Annotations", "StorageOpt", "Tmpfs", "Sysctls", "Mounts", "Init"]),
    ("HostConfig", Zero::Text, &["Runtime"]),
    ("HostConfig.Mounts.*", Zero::Text, &["Type", "Source", "Target", "Consistency"]),
    ("HostConfig.Mounts.*", Zero::False, &["ReadOnly"]),
    ("HostConfig.Mounts.*", Zero::Nil, &["BindOptions", "VolumeOptions", "TmpfsOptions"]),
    ("HostConfig.Mounts.*", Zero::Nil, &["ImageOptions", "ClusterOptions"]),
    ("HostConfig.Mounts.*.BindOptions", Zero::Text, &["Propagation"]),
    ("HostConfig.Mounts.*.BindOptions", Zero::False, &["NonRecursive", "CreateMountpoint"]),
    ("HostConfig.Mounts.*.VolumeOptions", Zero::Text, &["Subpath"]),
    ("HostConfig.Mounts.*.VolumeOptions", Zero::False, &["NoCopy"]),
    ("HostConfig.Mounts.*.VolumeOptions", Zero::Nil, &["Labels", "DriverConfig"]),
    ("HostConfig.Mounts.*.TmpfsOptions", Zero::Number, &["SizeBytes", "Mode"]),
    ("Mounts.*", Zero::Text, &["Type", "Name", "Driver"]),
    ("NetworkSettings.Networks.*.IPAMConfig", Zero::Text, &["IPv4Address", "IPv6Address"]),
    ("NetworkSettings.Networks.*.IPAMConfig", Zero::List, &["LinkLocalIPs"]),
    ("IPAM.Config.*", Zero::Text, &["Subnet", "IPRange", "Gateway"]),
];

/// The same for a document's own fields. The first name is a member that only its kind has.
const OMITTED_AT_TOP: [(&str, Zero, &[&str]); 5] = [
    ("HostConfig", Zero::Nil, &["SizeRw", "SizeRootFs"]),
    ("RootFS", Zero::Text, &["Variant", "OsVersion", "Created"]),
    ("RootFS", Zero::Nil, &["Descriptor", "Manifests", "Identity"]),
    ("Mountpoint", Zero::Nil, &["Status", "UsageData", "ClusterVolume"]),
    ("IPAM", Zero::Nil, &["Peers", "Services"]),
];

/// The fields of a health check that are durations.
const DURATIONS: [&str; 4] = ["Interval", "Timeout", "StartPeriod", "StartInterval"];

/// Go's names in `HostConfig` that differ from the JSON's.
const GO_NAMES: [(&str, &str); 11] = [
    ("NanoCPUs", "NanoCpus"),
    ("CPUShares", "CpuShares"),
    ("CPUPeriod", "CpuPeriod"),
    ("CPUQuota", "CpuQuota"),
    ("CPURealtimePeriod", "CpuRealtimePeriod"),
    ("CPURealtimeRuntime", "CpuRealtimeRuntime"),
    ("CPUCount", "CpuCount"),
    ("CPUPercent", "CpuPercent"),
    ("DNS", "Dns"),
    ("DNSOptions", "DnsOptions"),
    ("DNSSearch", "DnsSearch"),
];

/// The same for other objects, by their path.
const NESTED_GO_NAMES: [(&str, &str, &str); 3] = [
    ("HostConfig.PortBindings.*.*", "HostIP", "HostIp"),
    ("NetworkSettings.Ports.*.*", "HostIP", "HostIp"),
    ("IPAM.Config.*", "AuxAddress", "AuxiliaryAddresses"),
];

type Members = Vec<(String, Value)>;

/// Adds to a document what Docker's types have beyond it. Its JSON stays the same.
pub(super) fn complete(document: &mut Value) {
    for (path, zero, names) in OMITTED {
        visit(document, path, &mut |members| add_zeros(members, *zero, names));
    }
    for (mark, zero, names) in OMITTED_AT_TOP {
        if document.member(mark).is_some() {
            visit(document, "", &mut |members| add_zeros(members, zero, names));
        }
    }
    visit(document, "Config.Healthcheck", &mut mark_durations);
    visit(document, "HostConfig", &mut add_go_names);
    for (path, go_name, json_name) in NESTED_GO_NAMES {
        visit(document, path, &mut |members| add_go_name(members, go_name, json_name));
    }
}

/// Calls `change` on each object at a path.
fn visit(value: &mut Value, path: &str, change: &mut dyn FnMut(&mut Members)) {
    let (step, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Value::Map(members) if path.is_empty() => change(members),
        Value::Map(members) => {
            for (_, member) in members.iter_mut().filter(|(name, _)| step == "*" || name == step) {
                visit(member, rest, change);
            }
        }
        Value::List(items) if step == "*" => {
            items.iter_mut().for_each(|item| visit(item, rest, change));
        }
        _ => {}
    }
}

fn add_zeros(members: &mut Members, zero: Zero, names: &[&str]) {
    for name in names {
        if members.iter().all(|(known, _)| known != name) {
            let value = match zero {
                Zero::Nil => Value::Null,
                Zero::Text => Value::text(""),
                Zero::Number => Value::Int(0),
                Zero::False => Value::Bool(false),
                Zero::List => Value::List(Vec::new()),
            };
            members.push(((*name).to_owned(), Value::Omitted(Box::new(value))));
        }
    }
}

fn mark_durations(check: &mut Members) {
    for (_, member) in check.iter_mut().filter(|(name, _)| DURATIONS.contains(&name.as_str())) {
        let value = match member {
            Value::Omitted(zero) => zero.as_mut(),
            given => given,
        };
        if let Value::Int(nanos) = *value {
            *value = Value::Duration(nanos);
        }
    }
}

fn add_go_names(host: &mut Members) {
    for (go_name, json_name) in GO_NAMES {
        add_go_name(host, go_name, json_name);
    }

    // Go embeds the limits as a structure, whose name a template may use.
    let resources = Value::Map(host.clone());
    host.push(("Resources".to_owned(), Value::Omitted(Box::new(resources))));
}

fn add_go_name(members: &mut Members, go_name: &str, json_name: &str) {
    let value = match members.iter().find(|(name, _)| name == json_name) {
        None => return,
        Some((_, Value::Null)) => Value::List(Vec::new()),
        Some((_, value)) => value.clone(),
    };
    members.push((go_name.to_owned(), Value::Omitted(Box::new(value))));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::template::{Mode, Template};

    #[test]
    fn templates_see_dockers_types() {
        let text = r#"{"State":{"Status":"running"},"Config":{"Healthcheck":{"Interval":90000000000}},
            "HostConfig":{"NanoCpus":5,"Dns":null,"PortBindings":{"80/tcp":[{"HostIp":"::1"}]}},
            "Mounts":[{"Type":"bind"},{"Name":"data"}]}"#;
        let mut document: Value = serde_json::from_str(text).expect("JSON");
        complete(&mut document);
        let render = |source| Template::parse(source)?.render(&document, "", Mode::Data);

        for (source, expected) in [
            (
                "{{if .State.Health}}{{.State.Health.Status}}{{else}}{{.State.Status}}{{end}}",
                "running",
            ),
            ("{{.State.Health}} {{json .State.Health}}", "<nil> null"),
            (
                "{{.HostConfig.NanoCPUs}} {{.HostConfig.NanoCpus}} {{.HostConfig.Resources.NanoCPUs}}",
                "5 5 5",
            ),
            ("{{.HostConfig.DNS}} {{.HostConfig.Tmpfs}}", "[] map[]"),
            (
                "{{with .Config.Healthcheck}}{{.Interval}} {{.Timeout}} {{.Retries}}{{end}}",
                "1m30s 0s 0",
            ),
            (
                r#"{{range index .HostConfig.PortBindings "80/tcp"}}{{.HostIP}} {{.HostIp}}{{end}}"#,
                "::1 ::1",
            ),
            ("{{range .Mounts}}<{{.Name}}>{{end}}", "<><data>"),
            ("{{range $name, $_ := .State}}{{$name}}{{end}}", "Status"),
            ("{{json .}}", &text.replace([' ', '\n'], "")),
        ] {
            assert_eq!(render(source).as_deref(), Ok(expected), "{source}");
        }
        assert!(render("{{.State.Health.Status}}").is_err());
        assert!(render("{{.State.Helth}}").is_err());
    }
}

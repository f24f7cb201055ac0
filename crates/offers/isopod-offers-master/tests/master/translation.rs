//! The pod that a task becomes, and the limits that its caller's rights put on it.

use isopod_kube_schema::Object;
use isopod_offers_master::{Account, Refusal, User};
use serde_json::{Value, json};

use crate::fixture::{Fixture, merged};

const CONTAINER: &str = "/spec/containers/0";
const IGNORED: &str = "/metadata/annotations/offers.isopod.io~1ignored";

fn local(uid: u32, is_trusted: bool) -> User {
    Account { uid, gid: 100, groups: vec![50] }.user(is_trusted)
}

fn translate(user: &User, task: &Value) -> Result<Value, String> {
    Fixture::of_user(user.clone(), &json!({})).translate(task)
}

/// Asserts the value at a JSON pointer, in which `C` stands for the first container.
#[track_caller]
fn check(user: &User, task: &Value, pointer: &str, expected: Value) {
    let pod = translate(user, task).unwrap();
    let pointer = pointer.strip_prefix('C').map_or(pointer.into(), |it| format!("{CONTAINER}{it}"));
    assert_eq!(pod.pointer(&pointer).unwrap_or(&Value::Null), &expected, "{pointer} in {pod}");
}

#[track_caller]
fn check_refused(user: &User, task: &Value, expected: &str) {
    let message = translate(user, task).unwrap_err();
    assert!(message.contains(expected), "{message}");
}

fn docker(more: Value) -> Value {
    json!({"container": {"type": "DOCKER", "docker": merged(json!({"image": "i"}), &more)}})
}

fn parameter(key: &str, value: &str) -> Value {
    docker(json!({"parameters": [{"key": key, "value": value}]}))
}

fn in_image() -> Value {
    let image = json!({"type": "DOCKER", "docker": {"name": "i"}});
    json!({"container": {"type": "MESOS", "mesos": {"image": image}}})
}

#[test]
fn a_task_of_an_ordinary_user_runs_as_that_user() {
    let user = local(1000, false);
    let confined = json!({
        "runAsUser": 1000, "runAsGroup": 100, "runAsNonRoot": true, "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
    });
    let command = |user| json!({"command": {"value": "id", "user": user}});
    let executor = json!({"executor_id": {"value": "e"}, "command": {"value": "id"}});
    for task in [
        json!({}),
        docker(json!({})),
        in_image(),
        command("alice"),
        parameter("user", "1000"),
        json!({"command": null, "executor": executor}),
    ] {
        check(&user, &task, "C/securityContext", confined.clone());
        check(&user, &task, "/spec/securityContext/supplementalGroupsPolicy", json!("Strict"));
    }
    let fetching = json!({"command": {"value": "id", "uris": [{"value": "/x"}]}});
    check(&user, &fetching, "/spec/initContainers/0/securityContext", confined);
    check(&user, &command("1000:50"), "C/securityContext/runAsGroup", json!(50));
    check(
        &user,
        &parameter("group-add", "50"),
        "/spec/securityContext/supplementalGroups",
        json!([50]),
    );
    check(&user, &docker(json!({"network": "HOST"})), "/spec/hostNetwork", Value::Null);

    for task in [command("root"), command("0"), command("1000:0"), parameter("user", "1001")] {
        check_refused(&user, &task, "the connecting user has the ID 1000");
    }
    check_refused(&user, &parameter("group-add", "6"), "not in this group");
    for other in [local(0, false), local(1000, true)] {
        check(&other, &command("root"), "C/securityContext/runAsUser", json!(0));
    }
}

#[test]
fn only_an_authenticated_or_trusted_caller_reaches_the_host() {
    for (key, value, pointer, expected) in [
        ("privileged", "true", "C/securityContext/privileged", json!(true)),
        ("cap-add", "cap_net_admin", "C/securityContext/capabilities/add", json!(["NET_ADMIN"])),
        (
            "security-opt",
            "seccomp=unconfined",
            "C/securityContext/seccompProfile/type",
            json!("Unconfined"),
        ),
        ("pid", "host", "/spec/hostPID", json!(true)),
        ("ipc", "host", "/spec/hostIPC", json!(true)),
        ("volume", "/srv:/data:ro", "/spec/volumes/1/hostPath/path", json!("/srv")),
    ] {
        let task = parameter(key, value);
        check(&local(1000, true), &task, pointer, expected);
        for uid in [0, 1000] {
            check_refused(&local(uid, false), &task, "authenticated");
        }
    }
}

#[test]
fn a_framework_belongs_to_its_local_user() {
    let info = json!({"id": {"value": "f"}, "user": "root", "name": "f"});
    let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
    let mut fixture = Fixture::of_user(local(0, false), &json!({}));
    fixture.master = fixture.api.start_master(fixture.now);
    let reply = fixture.master.scheduler_call(&local(1000, false), None, &call);
    assert!(matches!(reply, Err(Refusal::Forbidden(_))));
    assert!(fixture.master.scheduler_call(&local(0, false), None, &call).is_ok());

    // The frameworks of the first release have no user ID.
    let mut fixture = Fixture::new(&json!({}));
    assert!(fixture.master.scheduler_call(&Account::nobody().user(false), None, &call).is_err());
    assert!(fixture.master.scheduler_call(&local(1000, false), None, &call).is_ok());
    assert!(fixture.master.scheduler_call(&local(1001, false), None, &call).is_err());
}

#[test]
fn a_docker_parameter_is_used_or_reported_or_refused() {
    let root = local(0, false);
    let labels = "/metadata/annotations/offers.isopod.io~1docker-labels";
    for (key, value, pointer, expected) in [
        ("label", "a=b=c", labels, json!(r#"{"a":"b=c"}"#)),
        ("env", "A=$b", "C/env/8", json!({"name": "A", "value": "$$b"})),
        ("entrypoint", "/bin/bash", "C/command", json!(["/bin/bash", "-c", "true"])),
        ("workdir", "/w", "C/workingDir", json!("/w")),
        ("user", "7:8", "C/securityContext/runAsGroup", json!(8)),
        ("user", "app", "/metadata/annotations/isopod.io~1user.task", json!("app")),
        ("hostname", "h", "/spec/hostname", json!("h")),
        (
            "add-host",
            "db:2001:db8::1",
            "/spec/hostAliases/0",
            json!({"ip": "2001:db8::1", "hostnames": ["db"]}),
        ),
        ("dns", "192.0.2.9", "/spec/dnsConfig/nameservers", json!(["192.0.2.9"])),
        (
            "shm-size",
            "1k",
            "/spec/volumes/1/emptyDir",
            json!({"medium": "Memory", "sizeLimit": "1024"}),
        ),
        ("tmpfs", "/t:size=1k", "C/volumeMounts/1/mountPath", json!("/t")),
        ("read-only", "", "C/securityContext/readOnlyRootFilesystem", json!(true)),
        ("cap-drop", "all", "C/securityContext/capabilities/drop", json!(["ALL"])),
        ("net", "host", "/spec/hostNetwork", json!(true)),
        ("volume", "data:/d:ro", "C/volumeMounts/1/readOnly", json!(true)),
        (
            "memory-swap",
            "-1",
            IGNORED,
            json!("container.docker.parameters: memory-swap (resources and limits decide)"),
        ),
    ] {
        check(&root, &parameter(key, value), pointer, expected);
    }
    for (key, value) in [
        ("pids-limit", "5"),
        ("security-opt", "apparmor=strict"),
        ("net", "none"),
        ("volume", "../x:/d"),
        ("volume-driver", "rexray"),
        ("shm-size", "much"),
    ] {
        check_refused(
            &root,
            &parameter(key, value),
            &format!("container.docker.parameters: {key}:"),
        );
    }
}

#[test]
fn a_docker_volume_has_one_claim_for_each_name_and_local_user() {
    let claim = |uid, task: &Value| {
        let pod = translate(&local(uid, false), task).unwrap();
        pod["spec"]["volumes"][1]["persistentVolumeClaim"]["claimName"].as_str().unwrap().to_owned()
    };
    let mut typed = docker(json!({}));
    let source =
        json!({"type": "DOCKER_VOLUME", "docker_volume": {"driver": "local", "name": "dags"}});
    typed["container"]["volumes"] =
        json!([{"container_path": "/d", "mode": "RW", "source": source}]);
    assert_eq!(claim(0, &typed), claim(0, &parameter("volume", "dags:/other")));
    assert_ne!(claim(0, &typed), claim(0, &parameter("volume", "logs:/d")));
    assert_ne!(claim(0, &typed), claim(1000, &typed));
}

#[test]
fn the_containerizer_decides_the_directory_and_the_reach_of_a_kill() {
    let root = local(0, false);
    let fallback = "/metadata/annotations/isopod.io~1default-working-directory";
    let stop_all = "/metadata/annotations/isopod.io~1stop-all-processes";
    check(&root, &json!({}), "C/workingDir", json!("/mnt/mesos/sandbox"));
    check(&root, &in_image(), "C/workingDir", Value::Null);
    check(&root, &in_image(), fallback, json!("/mnt/mesos/sandbox"));
    check(&root, &in_image(), stop_all, json!("true"));
    check(&root, &docker(json!({})), fallback, Value::Null);
    check(&root, &docker(json!({})), stop_all, Value::Null);
}

#[test]
fn a_health_check_runs_within_the_task() {
    let variables = json!({"variables": [{"name": "A", "value": "b c"}]});
    for (health_check, expected) in [
        (json!({"type": "TCP", "tcp": {"port": 80}}), "nc|-z|127.0.0.1|80"),
        (json!({"tcp": {"port": 80, "protocol": "IPv6"}}), "nc|-z|::1|80"),
        (
            json!({"type": "HTTP", "http": {"port": 80, "path": "ok", "scheme": "https"}}),
            "|https://127.0.0.1:80/ok",
        ),
        (
            json!({"type": "COMMAND", "command": {"value": "t", "environment": variables}}),
            "env|A=b c|/bin/sh|-c|t",
        ),
    ] {
        let task = merged(in_image(), &json!({"health_check": health_check}));
        let pod = translate(&local(0, false), &task).unwrap();
        let words = pod["spec"]["containers"][0]["readinessProbe"]["exec"]["command"].items();
        let line = words.iter().map(Object::text).collect::<Vec<_>>().join("|");
        assert!(line.starts_with("/.isopod/isobox|") && line.ends_with(expected), "{line}");
        assert_eq!(pod.annotation("isopod.io/toolbox"), Some("task"));
    }
}

#[test]
fn the_host_network_is_given_on_request_and_never_to_an_executor() {
    let root = local(0, false);
    check(&root, &docker(json!({"network": "HOST"})), "/spec/hostNetwork", json!(true));
    check(&root, &docker(json!({})), "/spec/hostAliases/0/hostnames", json!(["n0"]));

    let executor = json!({"executor_id": {"value": "e"}, "command": {"value": "run"}});
    for (task, expected) in [
        (json!({}), json!(true)),
        (docker(json!({"network": "BRIDGE"})), Value::Null),
        (json!({"command": null, "executor": executor}), Value::Null),
    ] {
        let mut fixture = Fixture::new(&json!({}));
        fixture.master.prefer_host_network();
        assert_eq!(fixture.translate(&task).unwrap()["spec"]["hostNetwork"], expected);
    }
}

#[test]
fn the_first_update_names_the_ignored_settings() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.translate(&parameter("log-driver", "syslog")).unwrap();
    fixture.master = fixture.api.start_master(fixture.now);
    fixture.subscribe("f", &json!({}), &json!({}));
    fixture.start_pod();
    let status = fixture.take("UPDATE").remove(0)["status"].take();
    assert!(
        status["message"].text().starts_with("Ignored: container.docker.parameters: log-driver")
    );
}

#[test]
fn a_setting_that_another_overrides_is_reported_or_refused() {
    let trusted = local(0, true);
    let mesos = |more| json!({"container": merged(json!({"type": "MESOS"}), &more)});
    let capabilities = json!({"capabilities": ["CHOWN"]});
    let both = json!({"capability_info": capabilities, "effective_capabilities": capabilities});
    let login = |key| {
        let docker = json!({"name": "i", "config": {"reference": {"name": "s", "key": key}}});
        mesos(json!({"mesos": {"image": {"type": "DOCKER", "docker": docker}}}))
    };
    for (task, expected) in [
        (mesos(json!({"linux_info": both})), "container.linux_info.capability_info"),
        (login("login"), "container.mesos.image.docker.config.reference.key"),
        (login(".dockerconfigjson"), ""),
    ] {
        let pod = translate(&trusted, &task).unwrap();
        let ignored = pod.pointer(IGNORED).map_or("", Object::text);
        assert_eq!(ignored.split(' ').next(), Some(expected));
    }

    let bind = |path| {
        let source = json!({"type": "HOST_PATH", "host_path": {"path": path}});
        let volume =
            json!({"container_path": "/v", "mode": "RO", "host_path": "/a", "source": source});
        mesos(json!({"volumes": [volume]}))
    };
    check(&trusted, &bind("/a"), "/spec/volumes/1/hostPath/path", json!("/a"));
    check_refused(&trusted, &bind("/b"), "container.volumes[0].source.host_path.path");
}

#[test]
fn the_host_path_of_a_persistent_volume_is_reported() {
    let mut fixture = Fixture::new(&json!({"role": "db"}));
    let disk =
        merged(crate::fixture::scalar("disk", 1.0), &json!({"role": "db", "reservation": {}}));
    let mount = json!({"container_path": "v", "mode": "RW", "host_path": "/data"});
    let volume =
        merged(disk.clone(), &json!({"disk": {"persistence": {"id": "v"}, "volume": mount}}));
    let agent = json!({"value": "n0"});
    fixture.operate("RESERVE_RESOURCES", json!({"agent_id": agent, "resources": [disk]})).unwrap();
    fixture.offers();
    fixture.operate("CREATE_VOLUMES", json!({"agent_id": agent, "volumes": [volume]})).unwrap();

    let pod = fixture.translate(&json!({"resources": [volume]})).unwrap();
    assert!(pod.pointer(IGNORED).unwrap().text().starts_with("resources.disk.volume.host_path"));
}

#[test]
fn an_anonymous_framework_cannot_change_reservations() {
    let reserved =
        merged(crate::fixture::scalar("cpus", 1.0), &json!({"role": "db", "reservation": {}}));
    let operation =
        json!({"type": "RESERVE", "id": {"value": "o"}, "reserve": {"resources": [reserved]}});
    for (user, expected) in [
        (local(0, false), "OPERATION_FINISHED"),
        (local(1000, true), "OPERATION_FINISHED"),
        (local(1000, false), "OPERATION_ERROR"),
        (Account::nobody().user(false), "OPERATION_ERROR"),
    ] {
        let mut fixture = Fixture::of_user(user, &json!({"role": "db"}));
        let offer = fixture.offers().remove(0);
        fixture.call("ACCEPT", json!({"offer_ids": [offer["id"]], "operations": [operation]}));
        assert_eq!(fixture.take("UPDATE_OPERATION_STATUS")[0]["status"]["state"], expected);
    }
}

//! Kubernetes' own programs against the server.

use std::fs::{self, File};
use std::path::PathBuf;

use anyhow::Result;
use isopod_testkit::{Limited, ProcessGuard, isopod, peer, skip};
use serde_json::json;

use crate::fixture::{Cluster, NAMESPACE, names};

fn programs<const N: usize>(test: &str, names: [&str; N]) -> Option<[PathBuf; N]> {
    let found: Option<Vec<_>> = names.into_iter().map(peer).collect();
    if found.is_none() {
        skip(test, &format!("it needs {} on PATH", names.join(", ")));
    }
    found?.try_into().ok()
}

#[test]
fn kubectl_manages_a_deployment() -> Result<()> {
    let Some([kubectl]) = programs("kubectl", ["kubectl"]) else { return Ok(()) };
    let cluster = Cluster::start(&[])?;
    let manifest =
        cluster.run(&kubectl, "create deployment web --image one --dry-run=client -o yaml")?;
    fs::write(cluster.path("one.yaml"), &manifest)?;
    fs::write(cluster.path("two.yaml"), manifest.replace("image: one", "image: two"))?;
    for (arguments, expected) in [
        ("create deployment other --image one", "created"),
        ("apply -f one.yaml", "created"),
        ("apply -f two.yaml", "configured"),
        ("apply --server-side -f one.yaml", "serverside-applied"),
        ("scale deployment web --replicas 3", "scaled"),
        ("patch deployment other -p {\"spec\":{\"replicas\":2}}", "patched"),
        ("get deployments", "0/3"),
        ("wait deployment/other --for jsonpath={.spec.replicas}=2", "condition met"),
        ("expose deployment web --port 80", "exposed"),
        ("delete deployments --all", "\"web\" deleted"),
    ] {
        let output = cluster.run(&kubectl, arguments)?;
        assert!(output.contains(expected), "{arguments}: {output}");
    }
    Ok(())
}

#[test]
fn helm_installs_upgrades_and_rolls_back() -> Result<()> {
    let Some([helm]) = programs("helm", ["helm"]) else { return Ok(()) };
    let cluster = Cluster::start(&[])?;
    fs::create_dir_all(cluster.path("chart/templates"))?;
    fs::write(cluster.path("chart/Chart.yaml"), "apiVersion: v2\nname: demo\nversion: 1.0.0\n")?;
    let template = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: demo}\ndata:\n  word: {{ .Values.word }}\n";
    fs::write(cluster.path("chart/templates/map.yaml"), template)?;
    for (arguments, word) in [
        ("install demo ./chart --set word=one --wait", "one"),
        ("upgrade demo ./chart --set word=two --wait", "two"),
        ("rollback demo 1", "one"),
    ] {
        cluster.run(&helm, arguments)?;
        assert_eq!(
            cluster.admin()?.get(&format!("{NAMESPACE}/configmaps/demo"))?["data"]["word"],
            word
        );
    }
    Ok(())
}

#[test]
fn the_controllers_and_the_scheduler_bind_a_deployments_pods_and_collect_them() -> Result<()> {
    let needed = ["kubectl", "kube-controller-manager", "kube-scheduler"];
    let Some([kubectl, controllers, scheduler]) = programs("control plane", needed) else {
        return Ok(());
    };
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let spawn = |program: &PathBuf, log: &str, flags: &[&str]| {
        let common = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"];
        ProcessGuard::spawn(
            cluster
                .command(program)
                .args(common)
                .args(flags)
                .stderr(File::create(cluster.path(log))?),
        )
    };
    // No kubelet reports for the node, so nothing may taint it.
    let _controllers = spawn(
        &controllers,
        "controllers.log",
        &["--controllers=*,-nodelifecycle", "--flex-volume-plugin-dir=plugins"],
    )?;
    let _scheduler = spawn(&scheduler, "scheduler.log", &[])?;
    let room = json!({"cpu": "4", "memory": "4Gi", "pods": "10"});
    api.ok(
        "POST /api/v1/nodes",
        json!({"metadata": {"name": "one"}, "status": {"capacity": room, "allocatable": room}}),
    )?;
    api.ok("PATCH /api/v1/nodes/one", json!({"spec": {"taints": null}}))?;
    let await_pods = |selector: &str, count| {
        let path = format!("/api/v1/pods?fieldSelector={selector}");
        Limited::seconds(240)
            .until(&path, || api.get(&path).is_ok_and(|pods| names(&pods).len() == count))
    };
    cluster.run(&kubectl, "create deployment web --image one --replicas 3")?;
    await_pods("spec.nodeName=one", 3)?;

    cluster.run(&kubectl, "create namespace brief")?;
    cluster.run(&kubectl, "-n brief create deployment web --image one")?;
    await_pods("metadata.namespace=brief", 1)?;
    cluster.run(&kubectl, "delete node one")?;
    cluster.run(&kubectl, "-n brief delete pods --all --force")?;
    await_pods("metadata.namespace=brief", 1)?;
    cluster.run(&kubectl, "-n brief delete deployment web --cascade=foreground")?;
    await_pods("metadata.namespace=brief", 0)?;
    cluster.run(&kubectl, "delete namespace brief").map(drop)
}

#[test]
fn under_the_name_kube_apiserver_it_shares_an_etcd_with_another_server() -> Result<()> {
    let Some([etcd]) = programs("kube-apiserver", ["etcd"]) else { return Ok(()) };
    let free = || std::net::TcpListener::bind("127.0.0.1:0")?.local_addr();
    let (store, members, port) =
        (format!("http://{}", free()?), format!("http://{}", free()?), free()?.port());
    let mut cluster = Cluster::start(&[])?;
    // A server refuses an empty datastore while it has the CA of a cluster that has run.
    cluster.kill()?;
    std::fs::remove_dir_all(cluster.path("server"))?;
    let mut command = cluster.command(etcd);
    command.args([
        "--listen-client-urls",
        &store,
        "--advertise-client-urls",
        &store,
        "--listen-peer-urls",
        &members,
    ]);
    let _etcd = ProcessGuard::spawn(command.stderr(File::create(cluster.path("etcd.log"))?))?;
    Limited::seconds(120)
        .until("a server on etcd", || cluster.restart(&["--datastore-endpoint", &store]).is_ok())?;
    let first = cluster.admin()?;

    std::os::unix::fs::symlink(isopod(), cluster.path("kube-apiserver"))?;
    let envtest = format!(
        "--allow-privileged=true --authorization-mode=RBAC --bind-address=127.0.0.1 --cert-dir=server/pki \
         --client-ca-file=server/pki/ca.crt --disable-admission-plugins=ServiceAccount --etcd-servers={store} \
         --secure-port={port} --service-account-issuer=https://127.0.0.1:{port}/ \
         --service-account-key-file=server/pki/service-account.key \
         --service-account-signing-key-file=server/pki/service-account.key --service-cluster-ip-range=10.43.0.0/16"
    );
    let _second = ProcessGuard::spawn(
        cluster
            .command(cluster.path("kube-apiserver"))
            .args(envtest.split(' '))
            .arg("--etcd-compaction-interval=1s")
            .stderr(File::create(cluster.path("second.log"))?),
    )?;
    cluster.url = format!("https://127.0.0.1:{port}");
    let second = cluster.admin()?;
    Limited::seconds(120)
        .until("kube-apiserver", || second.code("GET /healthz").is_ok_and(|code| code == 200))?;
    for name in ["a", "b", "c"] {
        let created = first.create_config_map(name, json!({}))?;
        assert_eq!(second.get(&format!("{NAMESPACE}/configmaps/{name}"))?, created);
    }
    let expired = || {
        let watch =
            second.watch(&format!("{NAMESPACE}/configmaps?resourceVersion=1&timeoutSeconds=1"));
        watch.is_ok_and(|mut events| {
            events.any(|event| event["type"] == "ERROR" && event["object"]["code"] == 410)
        })
    };
    Limited::seconds(120).until("a compaction", expired)
}

#[test]
fn a_controller_runtime_operator_reconciles_and_finalizes() -> Result<()> {
    let Some([go]) = programs("operator", ["go"]) else { return Ok(()) };
    let cluster = Cluster::start(&[])?;
    fs::write(cluster.path("main.go"), include_str!("operator/main.go"))?;
    fs::write(
        cluster.path("go.mod"),
        "module operator\ngo 1.24.0\nrequire sigs.k8s.io/controller-runtime v0.22.4\n",
    )?;
    // The build keeps the user's home directory, which holds Go's caches.
    let mut build = std::process::Command::new(go);
    let output = Limited::seconds(1200).output(
        build
            .args(["build", "-mod=mod", "-o", "operator", "main.go"])
            .current_dir(cluster.directory.path()),
    )?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let (api, greetings) = (cluster.admin()?, "/apis/test.example/v1/namespaces/default/greetings");
    let version = json!({"name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}});
    let spec = json!({"group": "test.example", "scope": "Namespaced", "names": {"plural": "greetings", "kind": "Greeting"}, "versions": [version]});
    api.ok(
        "POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        json!({"metadata": {"name": "greetings.test.example"}, "spec": spec}),
    )?;
    let _operator = ProcessGuard::spawn(
        cluster
            .command(cluster.path("operator"))
            .stderr(File::create(cluster.path("operator.log"))?),
    )?;
    let (greeting, page) = (format!("{greetings}/hello"), format!("{NAMESPACE}/configmaps/hello"));
    let shows = |path: &str, pointer: &str| {
        api.get(path).is_ok_and(|object| object.pointer(pointer) == Some(&json!("hi")))
    };

    let hello = json!({"apiVersion": "test.example/v1", "kind": "Greeting", "metadata": {"name": "hello"}, "spec": {"text": "hi"}});
    api.ok(&format!("POST {greetings}"), hello)?;
    Limited::seconds(120).until("the status", || shows(&greeting, "/status/published"))?;
    api.ok(&format!("PATCH {page}"), json!({"data": {"text": "changed"}}))?;
    Limited::seconds(120).until("the repair", || shows(&page, "/data/text"))?;
    api.code(&format!("DELETE {greeting}"))?;
    Limited::seconds(120)
        .until("the cleanup", || api.get(&greeting).is_err() && api.get(&page).is_err())?;
    Ok(())
}

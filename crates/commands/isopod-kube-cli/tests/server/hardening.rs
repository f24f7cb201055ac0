//! The settings of k3s's hardening guide.

use std::fs;

use anyhow::{Context, Result};
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use isopod_kube_client::{Client, Config, SERVERS_EXTENSION};
use isopod_testkit::{Limited, temp_dir};
use serde_json::{Value, json};
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;

use crate::fixture::{Cluster, NAMESPACE};
use crate::machines::Machine;

const ADMISSION: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1beta1
    kind: PodSecurityConfiguration
    defaults: {enforce: restricted, enforce-version: latest, warn: restricted}
    exemptions: {usernames: [], runtimeClasses: [], namespaces: [kube-system]}
- {name: EventRateLimit, path: events.yaml}
";
const EVENTS: &str = "{apiVersion: eventratelimit.admission.k8s.io/v1alpha1, kind: Configuration,
  limits: [{type: Namespace, qps: 1, burst: 1}]}";

/// Returns the seconds for which a token is valid.
fn lifetime_s(answer: &Value) -> Result<i64> {
    let token = answer["status"]["token"].as_str().context("no token")?;
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1).context("no claims")?)?;
    let claims: Value = serde_json::from_slice(&claims)?;
    Ok(claims["exp"].as_i64().context("no exp")? - claims["iat"].as_i64().context("no iat")?)
}

#[test]
fn the_guides_settings_take_effect() -> Result<()> {
    let files = temp_dir("hardening")?;
    fs::write(files.path().join("psa.yaml"), ADMISSION)?;
    fs::write(files.path().join("events.yaml"), EVENTS)?;
    let admission = format!("admission-control-config-file={}/psa.yaml", files.path().display());
    let arguments = [
        "enable-admission-plugins=EventRateLimit,AlwaysPullImages,DenyServiceExternalIPs",
        "anonymous-auth=false",
        "service-account-extend-token-expiration=false",
        "service-account-max-token-expiration=2h",
        "profiling=false",
        &admission,
    ];
    let mut flags = Vec::from_iter(arguments.iter().flat_map(|it| ["--kube-apiserver-arg", it]));
    flags.extend([
        "--token",
        "t",
        "--kube-controller-manager-arg",
        "terminated-pod-gc-threshold=100",
    ]);
    let cluster = Cluster::start(&flags)?;
    let api = cluster.admin()?;
    let post =
        |path: &str, body: &Value| api.send(&format!("POST {path}"), "application/json", body);
    assert!(fs::read_to_string(cluster.path("log"))?.contains("profiling has no effect"));

    // Machines still join, although nothing else is anonymous.
    for (path, code) in [("/healthz", 401), ("/version", 401), ("/cacerts", 200)] {
        assert_eq!(cluster.client(None)?.code(&format!("GET {path}"))?, code, "{path}");
    }
    Machine::agent("a")?.join(&cluster.url, "t")?;

    let open =
        json!({"name": "open", "labels": {"pod-security.kubernetes.io/enforce": "baseline"}});
    api.ok("POST /api/v1/namespaces", json!({"metadata": open}))?;
    let pod =
        json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i:1"}]}});
    for (namespace, expected) in [("default", 403), ("kube-system", 201), ("open", 201)] {
        let path = format!("/api/v1/namespaces/{namespace}");
        api.ok(&format!("POST {path}/serviceaccounts"), json!({"metadata": {"name": "default"}}))?;
        let (code, answer) = post(&format!("{path}/pods"), &pod)?;
        assert_eq!(code, expected, "{namespace}: {answer}");
    }
    let open = "/api/v1/namespaces/open";
    assert_eq!(
        api.get(&format!("{open}/pods/p"))?["spec"]["containers"][0]["imagePullPolicy"],
        "Always"
    );

    let bound = json!({"apiVersion": "v1", "kind": "Pod", "name": "p"});
    for (asked_s, expected_s) in [(3607, 3607), (86_400, 7200)] {
        let request = json!({"spec": {"expirationSeconds": asked_s, "boundObjectRef": bound}});
        let answer = api.ok(&format!("POST {open}/serviceaccounts/default/token"), request)?;
        assert_eq!(lifetime_s(&answer)?, expected_s);
    }

    let service = json!({"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}], "externalIPs": ["192.0.2.7"]}});
    assert_eq!(post(&format!("{NAMESPACE}/services"), &service)?.0, 403);

    // Only requests that are all a second apart would pass.
    let event =
        json!({"metadata": {"generateName": "e-"}, "involvedObject": {"namespace": "open"}});
    let mut codes =
        (0..200).map(|_| post(&format!("{open}/events"), &event).map(|(code, _)| code).ok());
    assert_eq!(codes.next(), Some(Some(201)));
    assert!(codes.any(|code| code == Some(429)));
    Ok(())
}

#[test]
fn a_client_with_a_token_fails_over_without_anonymous_access() -> Result<()> {
    let cluster = Cluster::start(&["--kube-apiserver-arg", "anonymous-auth=false"])?;
    let api = cluster.admin()?;
    api.ok(&format!("POST {NAMESPACE}/serviceaccounts"), json!({"metadata": {"name": "a"}}))?;
    let token =
        api.ok(&format!("POST {NAMESPACE}/serviceaccounts/a/token"), json!({"spec": {}}))?;

    // The preferred server is a port that is bound but does not listen.
    let closed = TcpSocket::new_v4()?;
    closed.bind(([127, 0, 0, 1], 0).into())?;
    let ca = Config::load(Some(&cluster.path("kubeconfig")), None)?.ca.context("no CA")?;
    let servers = json!({
        "server": format!("https://{}", closed.local_addr()?),
        "certificate-authority-data": BASE64_STANDARD.encode(ca),
        "extensions": [{"name": SERVERS_EXTENSION, "extension": {"urls": [cluster.url]}}],
    });
    let kubeconfig = json!({
        "current-context": "x",
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": servers}],
        "users": [{"name": "u", "user": {"token": token["status"]["token"]}}],
    });
    let file = cluster.path("token.kubeconfig");
    fs::write(&file, kubeconfig.to_string())?;

    let runtime = Runtime::new()?;
    let client = Client::new(&Config::load(Some(&file), None)?, "test")?;
    Limited::HANG.until("an answer of the second server", || {
        runtime.block_on(client.get_as("/version", "application/json")).is_ok()
    })
}

#[test]
fn a_guard_that_is_not_understood_stops_the_start() -> Result<()> {
    let server = Machine::server("a")?;
    let file = server.path("admission.yaml");
    let admission = format!("admission-control-config-file={}", file.display());

    for (from, to, expected) in [
        ("enforce: restricted", "enforce: strict", "defaults.enforce must be"),
        ("enforce: restricted", "enforced: restricted", "unknown field `enforced`"),
        ("name: PodSecurity", "name: ImagePolicyWebhook", "only PodSecurity and EventRateLimit"),
    ] {
        fs::write(&file, ADMISSION.replace(from, to))?;
        server.is_refused(&["--kube-apiserver-arg", &admission], expected)?;
    }
    let plugin =
        json!({"name": "ValidatingAdmissionPolicy", "configuration": {"staticManifestsDir": "m"}});
    let manifests = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [plugin]});
    fs::write(&file, manifests.to_string())?;
    server
        .is_refused(&["--kube-apiserver-arg", &admission], "staticManifestsDir is not supported")?;

    server.is_refused(&["--kube-apiserver-arg", "anonymous-auth=no"], "neither true nor false")?;
    let unlimited = ["--kube-apiserver-arg", "enable-admission-plugins=EventRateLimit"];
    server.is_refused(&unlimited, "EventRateLimit needs limits")?;

    fs::write(server.path("config.yaml"), "selinux: true")?;
    server.is_refused(&[], "--selinux cannot be honoured")?;
    assert!(!server.path("server").exists());
    Ok(())
}

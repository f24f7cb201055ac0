//! Bootstrap tokens, OIDC, the front proxy, and the audit log.

use std::sync::{Arc, OnceLock};

use anyhow::Result;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use isopod_testkit::Limited;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

use crate::access::exchange;
use crate::fixture::{Api, CONFIG_MAPS, Cluster};
use crate::mock::Mock;

/// Returns the user's name and groups, or the status code of a refusal.
fn who_am_i(api: &Api, headers: &[(&str, &str)]) -> Result<Value> {
    let (code, answer) = exchange(
        api,
        "POST /apis/authentication.k8s.io/v1/selfsubjectreviews",
        headers,
        &json!({}),
    )?;
    let user = &serde_json::from_str::<Value>(&answer).unwrap_or_default()["status"]["userInfo"];
    Ok(if code == 201 { json!([user["username"], user["groups"][0]]) } else { code.into() })
}

fn restart_with(cluster: &mut Cluster, arguments: &[String]) -> Result<()> {
    cluster.restart(
        &arguments
            .iter()
            .flat_map(|argument| ["--kube-apiserver-arg", argument])
            .collect::<Vec<_>>(),
    )
}

#[test]
fn a_bootstrap_token_works_until_it_expires() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let (api, stranger, secrets) =
        (cluster.admin()?, cluster.client(None)?, "/api/v1/namespaces/kube-system/secrets");
    let data = json!({"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true"});
    let secret = json!({"metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token", "stringData": data});
    api.ok(&format!("POST {secrets}"), secret)?;
    let valid = [("authorization", "Bearer abcdef.0123456789abcdef")];
    assert_eq!(
        who_am_i(&stranger, &valid)?,
        json!(["system:bootstrap:abcdef", "system:bootstrappers"])
    );
    assert_eq!(who_am_i(&stranger, &[("authorization", "Bearer abcdef.0123456789abcdee")])?, 401);
    api.ok(
        &format!("PATCH {secrets}/bootstrap-token-abcdef"),
        json!({"stringData": {"expiration": "2020-01-01T00:00:00Z"}}),
    )?;
    assert_eq!(who_am_i(&stranger, &valid)?, 401);
    Ok(())
}

#[test]
fn only_the_front_proxy_may_name_a_user_in_headers() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let file = |name: &str| cluster.path(&format!("server/pki/front-proxy/{name}"));
    let (proxy, headers) = (
        cluster.client(Some((file("client.crt"), file("client.key"))))?,
        [("x-remote-user", "ann"), ("x-remote-group", "ops")],
    );
    assert_eq!(who_am_i(&proxy, &headers)?, json!(["ann", "ops"]));
    assert_eq!(who_am_i(&proxy, &[])?, 401);
    assert_eq!(who_am_i(&cluster.client(None)?, &headers)?, 401);
    assert_eq!(who_am_i(&cluster.admin()?, &headers)?, json!(["system:admin", "system:masters"]));
    Ok(())
}

#[test]
fn an_id_token_of_the_provider_names_a_user() -> Result<()> {
    let random = ring::rand::SystemRandom::new();
    let key =
        EcdsaKeyPair::from_pkcs8(&ES256, &rcgen::KeyPair::generate()?.serialize_der(), &random)
            .expect("a P-256 key");
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let (keys, url) = (
        json!([{"x": BASE64.encode(x), "y": BASE64.encode(y)}]),
        Arc::new(OnceLock::<String>::new()),
    );
    let own = Arc::clone(&url);
    let provider =
        Mock::start(move |_| json!({"issuer": own.get(), "jwks_uri": own.get(), "keys": keys}))?;
    let (issuer, mut cluster) = (url.get_or_init(|| provider.url.clone()), Cluster::start(&[])?);
    std::fs::write(cluster.path("provider.crt"), &provider.certificate)?;
    let ca = format!("oidc-ca-file={}", cluster.path("provider.crt").display());
    let fixed = ["oidc-client-id=kube", "oidc-signing-algs=ES256", "oidc-groups-claim=teams"]
        .map(String::from);
    restart_with(&mut cluster, &[&fixed[..], &[ca, format!("oidc-issuer-url={issuer}")]].concat())?;

    for (audience, expected) in
        [("kube", json!([format!("{issuer}#ann"), "ops"])), ("other", json!(401))]
    {
        let claims = json!({"iss": issuer, "aud": audience, "sub": "ann", "exp": 1u64 << 33, "teams": ["ops"]});
        let message =
            [json!({"alg": "ES256"}), claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let token = format!(
            "Bearer {message}.{}",
            BASE64.encode(key.sign(&random, message.as_bytes()).expect("signed"))
        );
        assert_eq!(who_am_i(&cluster.client(None)?, &[("authorization", &token)])?, expected);
    }
    assert_eq!(cluster.admin()?.get("/openid/v1/jwks")?["keys"][0]["crv"], "P-256");
    Ok(())
}

#[test]
fn the_audit_log_follows_its_policy() -> Result<()> {
    let mut cluster = Cluster::start(&[])?;
    let (policy, log) = (cluster.path("policy.yaml"), cluster.path("audit.log"));
    // The server's supervisor sends requests of its own at any time.
    let rules = "[{level: None, users: ['system:isopod-server']}, {level: None, verbs: [list]}, {level: RequestResponse, resources: [{resources: [configmaps]}]}, {level: Metadata}]";
    std::fs::write(
        &policy,
        format!(
            "{{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: {rules}}}"
        ),
    )?;
    restart_with(
        &mut cluster,
        &[
            format!("audit-policy-file={}", policy.display()),
            format!("audit-log-path={}", log.display()),
        ],
    )?;
    let api = cluster.admin()?;
    api.get(CONFIG_MAPS)?;
    api.create_config_map("a", json!({}))?;
    exchange(
        &api,
        "POST /api/v1/namespaces/default/secrets",
        &[("impersonate-user", "ann")],
        &json!({"data": {"a": "YQ=="}}),
    )?;
    let read = || std::fs::read_to_string(&log).unwrap_or_default();
    Limited::HANG.until("two events", || read().lines().count() >= 2)?;
    let summarize = |line: &str| {
        let event: Value = serde_json::from_str(line).expect("JSON");
        let pointers = [
            "/verb",
            "/objectRef/name",
            "/impersonatedUser/username",
            "/responseStatus/code",
            "/requestObject/data/a",
            "/responseObject/kind",
        ];
        pointers.map(|pointer| event.pointer(pointer).cloned()).into_iter().collect::<Value>()
    };
    let expected = json!([
        ["create", "a", null, 201, "1", "ConfigMap"],
        ["create", null, "ann", 403, null, null]
    ]);
    assert_eq!(read().lines().map(summarize).collect::<Value>(), expected);
    Ok(())
}

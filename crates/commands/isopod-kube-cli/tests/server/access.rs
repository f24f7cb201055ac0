//! Authentication, RBAC and admission.
//!
//! The scripts have these lines, which run in order:
//!
//! ```text
//! let NAME TEXT                            defines $NAME
//! as USER                                  impersonates a user; `admin` ends that
//! METHOD PATH [YAML] => CODE [A && !B]     the answer or its warnings contain A, and not B
//! ```

use anyhow::{Context, Result};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use isopod_testkit::Limited;
use serde_json::{Value, json};

use crate::fixture::{Api, CONFIG_MAPS, Cluster, MERGE, NAMESPACE};

pub(crate) const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
pub(crate) const WHO_AM_I: &str = "POST /apis/authentication.k8s.io/v1/selfsubjectreviews";

/// Returns the status code, and the warnings followed by the error's message or the object.
pub(crate) fn exchange(
    api: &Api,
    line: &str,
    headers: &[(&str, &str)],
    body: &Value,
) -> Result<(u16, String)> {
    let media_type = if line.starts_with("PATCH") { MERGE } else { "application/json" };
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = api.raw(line, &[headers, &[("content-type", media_type)]].concat(), body)?;
    let warnings = response.headers().get_all("warning").iter();
    let warnings: String = warnings
        .map(|text| String::from_utf8_lossy(text.as_bytes()).replace("\\\"", "\""))
        .collect();
    let code = response.status().as_u16();
    let mut answer: Value =
        serde_json::from_slice(&response.bytes(usize::MAX)?).unwrap_or_default();
    answer.pointer_mut("/metadata/managedFields").map(Value::take);
    Ok((
        code,
        warnings + &answer["message"].as_str().map_or_else(|| answer.to_string(), str::to_owned),
    ))
}

fn run_script(script: &str) -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let (mut variables, mut user, mut failures) =
        (Vec::<(String, String)>::new(), None, Vec::new());
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let line =
            variables.iter().fold(line.to_owned(), |line, (name, text)| line.replace(name, text));
        match line.split_once(' ').context("no argument")? {
            ("let", rest) => variables
                .extend(rest.split_once(' ').map(|(name, text)| (format!("${name}"), text.into()))),
            ("as", name) => user = (name != "admin").then(|| name.to_owned()),
            (method, rest) => {
                let (request, expected) = rest.split_once(" => ").context("no expectation")?;
                let (path, body) = request.split_once(' ').unwrap_or((request, "null"));
                let (code, parts) = expected.split_once(' ').unwrap_or((expected, ""));
                let mut headers =
                    Vec::from_iter(user.as_deref().map(|name| ("impersonate-user", name)));
                if user.as_deref().is_some_and(|name| name.starts_with("system:node:")) {
                    headers.push(("impersonate-group", "system:nodes"));
                }
                let (found, answer) = exchange(
                    &api,
                    &format!("{method} {path}"),
                    &headers,
                    &isopod_yaml::from_str(body)?,
                )?;
                let holds = |part: &str| {
                    part.strip_prefix('!')
                        .map_or_else(|| answer.contains(part), |part| !answer.contains(part))
                };
                if found.to_string() != code || !parts.split(" && ").all(holds) {
                    failures.push(format!("{line}\n    got {found} {answer}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
fn rbac_allows_and_denies_as_upstream() -> Result<()> {
    run_script(include_str!("rbac.txt"))
}

#[test]
fn admission_changes_and_refuses_as_upstream() -> Result<()> {
    run_script(include_str!("admission.txt"))
}

#[test]
fn a_node_reaches_only_its_own_objects() -> Result<()> {
    run_script(include_str!("nodes.txt"))
}

#[test]
fn a_servers_addons_write_only_the_built_in_objects() -> Result<()> {
    run_script(include_str!("server_addons.txt"))
}

#[test]
fn cel_rules_policies_and_conditions_are_enforced() -> Result<()> {
    run_script(include_str!("cel.txt"))
}

#[test]
fn mutating_policies_patch_objects() -> Result<()> {
    run_script(include_str!("mutations.txt"))
}

#[test]
fn parameters_and_device_status_need_permissions() -> Result<()> {
    run_script(include_str!("permissions.txt"))
}

#[test]
fn nothing_is_left_to_an_older_server_in_silence() -> Result<()> {
    run_script(include_str!("skew.txt"))
}

/// Returns a token of the service account `app`.
pub(crate) fn token(api: &Api, spec: Value) -> Result<String> {
    let answer =
        api.ok(&format!("POST {NAMESPACE}/serviceaccounts/app/token"), json!({"spec": spec}))?;
    Ok(answer["status"]["token"].as_str().context("no token")?.into())
}

/// Creates the service account `app`, and binds it to a ClusterRole.
pub(crate) fn create_account(api: &Api, role: &str) -> Result<()> {
    api.ok(&format!("POST {NAMESPACE}/serviceaccounts"), json!({"metadata": {"name": "app"}}))?;
    let binding = json!({"metadata": {"name": "app"}, "roleRef": {"kind": "ClusterRole", "name": role},
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "app"}]});
    api.ok(&format!("POST {RBAC}/clusterrolebindings"), binding).map(drop)
}

#[test]
fn a_token_survives_a_restart_and_ends_with_its_objects() -> Result<()> {
    let mut cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    create_account(&api, "view")?;
    api.ok(&format!("POST {NAMESPACE}/secrets"), json!({"metadata": {"name": "s"}}))?;
    let plain = token(&api, json!({}))?;
    let bound = token(
        &api,
        json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Secret", "name": "s"}}),
    )?;
    let foreign = token(&api, json!({"audiences": ["vault"]}))?;

    cluster.restart(&[])?;
    let (api, stranger) = (cluster.admin()?, cluster.client(None)?);
    let code = |token: &str, path: &str| {
        let headers = [("authorization", &*format!("Bearer {token}"))];
        exchange(&stranger, &format!("GET {path}"), &headers, &Value::Null)
            .map(|(code, _)| code)
            .unwrap()
    };
    let codes =
        || [&plain, &bound, &foreign, &plain[1..], ""].map(|token| code(token, CONFIG_MAPS));
    assert_eq!(codes(), [200, 200, 401, 401, 401]);
    assert_eq!(code(&plain, "/api/v1/secrets"), 403);
    let review = |audience: &str| {
        api.ok(
            "POST /apis/authentication.k8s.io/v1/tokenreviews",
            json!({"spec": {"token": foreign, "audiences": [audience]}}),
        )
    };
    assert_eq!(review("vault")?["status"]["user"]["username"], "system:serviceaccount:default:app");
    assert_eq!(review("other")?["status"]["authenticated"], Value::Null);
    api.ok(&format!("DELETE {NAMESPACE}/secrets/s"), Value::Null)?;
    assert_eq!(codes(), [200, 401, 401, 401, 401]);
    api.ok(&format!("DELETE {NAMESPACE}/serviceaccounts/app"), Value::Null)?;
    api.ok(&format!("POST {NAMESPACE}/serviceaccounts"), json!({"metadata": {"name": "app"}}))?;
    assert_eq!(codes(), [401; 5]);
    Ok(())
}

#[test]
fn impersonation_takes_a_permission_for_each_part() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let (api, stranger) = (cluster.admin()?, cluster.client(None)?);
    let rule = json!({"verbs": ["impersonate"], "apiGroups": [""], "resources": ["users", "groups"], "resourceNames": ["ann", "staff"]});
    api.ok(
        &format!("POST {RBAC}/clusterroles"),
        json!({"metadata": {"name": "proxy"}, "rules": [rule]}),
    )?;
    create_account(&api, "proxy")?;
    let bearer = format!("Bearer {}", token(&api, json!({}))?);
    let ann = ("impersonate-user", "ann");
    for (headers, code, part) in [
        (&[ann, ("impersonate-group", "staff")][..], 201, r#"["staff","system:authenticated"]"#),
        (&[("impersonate-user", "bob")], 403, "cannot impersonate-on:user-info:create"),
        (
            &[("impersonate-user", "system:serviceaccount:default:ann")],
            403,
            "impersonate-on:serviceaccount",
        ),
        (&[ann, ("impersonate-group", "system:masters")], 403, "groups"),
        (&[ann, ("impersonate-uid", "1")], 403, "uids"),
        (&[ann, ("impersonate-extra-scope", "x")], 403, "userextras/scope"),
        (&[("impersonate-group", "staff")], 400, "without impersonating a user"),
    ] {
        let (found, answer) = exchange(
            &stranger,
            WHO_AM_I,
            &[headers, &[("authorization", &bearer)]].concat(),
            &json!({}),
        )?;
        assert!(found == code && answer.contains(part), "{headers:?}: {found} {answer}");
    }
    assert_eq!(exchange(&stranger, WHO_AM_I, &[ann], &json!({}))?.0, 401);
    Ok(())
}

#[test]
fn aggregated_roles_follow_their_sources_and_defaults_come_back() -> Result<()> {
    let mut cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let has = |api: &Api, role: &str, text: &str| {
        api.get(&format!("{RBAC}/clusterroles/{role}"))
            .is_ok_and(|role| role["rules"].to_string().contains(text))
    };
    assert!(
        has(&api, "admin", "\"rolebindings\"")
            && has(&api, "edit", "\"secrets\"")
            && !has(&api, "view", "\"secrets\"")
    );
    let role = json!({"metadata": {"name": "w", "labels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"}},
        "rules": [{"verbs": ["get"], "apiGroups": ["a.example"], "resources": ["widgets"]}]});
    api.ok(&format!("POST {RBAC}/clusterroles"), role)?;
    Limited::HANG.until("the rule", || has(&api, "admin", "widgets"))?;
    api.ok(&format!("DELETE {RBAC}/clusterroles/w"), Value::Null)?;
    Limited::HANG.until("its removal", || !has(&api, "admin", "widgets"))?;

    api.ok(&format!("DELETE {RBAC}/clusterroles/system:basic-user"), Value::Null)?;
    api.ok(&format!("PATCH {RBAC}/clusterroles/system:discovery"), json!({"rules": null}))?;
    cluster.restart(&[])?;
    let api = cluster.admin()?;
    assert!(
        has(&api, "system:basic-user", "selfsubjectreviews")
            && has(&api, "system:discovery", "/apis")
    );
    Ok(())
}

#[test]
fn certificate_requests_need_the_signers_permission() -> Result<()> {
    const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    for (group, code) in [("system:masters", 403), ("staff", 201)] {
        let mut parameters = rcgen::CertificateParams::default();
        parameters.distinguished_name.push(rcgen::DnType::OrganizationName, group);
        let pem = parameters.serialize_request(&rcgen::KeyPair::generate()?)?.pem()?;
        let request = json!({"metadata": {"name": "a"}, "spec": {"request": BASE64_STANDARD.encode(pem),
            "signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"],
            "username": "forged", "groups": ["forged"], "extra": {"forged": ["1"]}}});
        let (answered, body) = exchange(&api, &format!("POST {REQUESTS}"), &[], &request)?;
        assert_eq!(answered, code, "{group}");
        assert!(body.contains("system:masters") && !body.contains("forged"), "{body}");
    }
    create_account(&api, "approver")?;
    let approval = json!({"status": {"conditions": [{"type": "Approved", "status": "True"}]}});
    let user = [("impersonate-user", "system:serviceaccount:default:app")];
    for (signer, code) in [("a.example/*", 403), ("kubernetes.io/*", 200)] {
        let rules = json!([
            {"verbs": ["patch"], "apiGroups": ["*"], "resources": ["*/approval", "*/status"]},
            {"verbs": ["approve"], "apiGroups": ["*"], "resources": ["signers"], "resourceNames": [signer]},
        ]);
        api.ok(
            &format!("PUT {RBAC}/clusterroles/approver"),
            json!({"metadata": {"name": "approver"}, "rules": rules}),
        )?;
        assert_eq!(
            exchange(&api, &format!("PATCH {REQUESTS}/a/approval"), &user, &approval)?.0,
            code,
            "{signer}"
        );
    }
    let failure = json!({"status": {"conditions": [approval["status"]["conditions"][0], {"type": "Failed", "status": "True"}]}});
    let (_, answer) = exchange(&api, &format!("PATCH {REQUESTS}/a/status"), &user, &failure)?;
    assert!(answer.contains("user not permitted to sign"), "{answer}");
    Ok(())
}

#[test]
fn concurrent_writes_cannot_exceed_a_quota() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    api.ok(&format!("POST {NAMESPACE}/resourcequotas"), json!({"metadata": {"name": "q"}}))?;
    let status = json!({"status": {"hard": {"configmaps": "3"}, "used": {"configmaps": "0"}}});
    api.ok(&format!("PATCH {NAMESPACE}/resourcequotas/q/status"), status)?;
    std::thread::scope(|scope| {
        for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
            let cluster = &cluster;
            scope.spawn(move || cluster.admin()?.create_config_map(name, json!({})));
        }
    });
    assert_eq!(crate::fixture::names(&api.get(CONFIG_MAPS)?).len(), 3);
    Ok(())
}

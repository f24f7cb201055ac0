//! Constrained impersonation.

use anyhow::Result;
use serde_json::{Value, json};

use crate::access::{RBAC, WHO_AM_I, create_account, exchange, token};
use crate::fixture::{Cluster, NAMESPACE};

/// Returns a role that may ask who it is as `ann`, as the account `ci` and as its own node.
fn role() -> Value {
    let rules = [
        ("impersonate:user-info", "users", vec!["ann"]),
        ("impersonate:user-info", "groups", vec![]),
        ("impersonate:serviceaccount", "serviceaccounts", vec!["ci"]),
        ("impersonate:associated-node", "nodes", vec![]),
        ("impersonate-on:user-info:create", "selfsubjectreviews", vec![]),
        ("impersonate-on:serviceaccount:create", "selfsubjectreviews", vec![]),
        ("impersonate-on:associated-node:create", "selfsubjectreviews", vec![]),
    ];
    let rules = rules.map(|(verb, resource, names)| {
        json!({"verbs": [verb], "apiGroups": ["authentication.k8s.io"], "resources": [resource],
            "resourceNames": names})
    });
    json!({"metadata": {"name": "deputy"}, "rules": rules})
}

#[test]
fn it_takes_a_permission_for_the_identity_and_one_for_the_request() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    api.ok(&format!("POST {RBAC}/clusterroles"), role())?;
    create_account(&api, "deputy")?;

    let spec = json!({"nodeName": "a", "serviceAccountName": "app",
        "containers": [{"name": "c", "image": "i"}]});
    api.ok(&format!("POST {NAMESPACE}/pods"), json!({"metadata": {"name": "p"}, "spec": spec}))?;
    let bound = json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p"}});
    let bearer = format!("Bearer {}", token(&api, bound)?);

    let deputy = cluster.client(None)?;
    let other_request = "POST /apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
    let account = "system:serviceaccount:default:ci";
    for (line, user, group, code, part) in [
        (WHO_AM_I, "ann", Some("staff"), 201, r#"["staff","system:authenticated"]"#),
        (other_request, "ann", None, 403, "cannot impersonate-on:user-info:create"),
        (WHO_AM_I, "bob", None, 403, r#"cannot impersonate:user-info resource "users""#),
        (WHO_AM_I, "ann", Some("system:masters"), 403, "system:masters group is not allowed"),
        (WHO_AM_I, account, None, 201, "system:serviceaccounts:default"),
        (WHO_AM_I, account, Some("staff"), 403, "cannot impersonate resource"),
        (WHO_AM_I, "system:node:a", None, 201, r#"["system:nodes","system:authenticated"]"#),
        (WHO_AM_I, "system:node:b", None, 403, "arbitrary-node"),
    ] {
        let mut headers = vec![("authorization", bearer.as_str()), ("impersonate-user", user)];
        headers.extend(group.map(|group| ("impersonate-group", group)));
        let (found, answer) = exchange(&deputy, line, &headers, &json!({}))?;
        assert!(found == code && answer.contains(part), "{user} in {group:?}: {found} {answer}");
    }
    Ok(())
}

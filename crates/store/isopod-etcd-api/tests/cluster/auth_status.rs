//! The one call of `Auth`, besides the login, that needs no token.

use serde_json::json;

use crate::cluster::{Cluster, call};

#[test]
fn anybody_may_ask_whether_a_login_is_needed() {
    let mut cluster = Cluster::new(1);
    cluster.start(0, &[]);
    cluster.await_health();
    let address = &cluster.addresses()[0];
    for (path, body) in [
        ("user/add", json!({"name": "root", "password": "p"})),
        ("role/add", json!({"name": "root"})),
        ("user/grant", json!({"user": "root", "role": "root"})),
        ("enable", json!({})),
    ] {
        call(address, &format!("/v3/auth/{path}"), &body).unwrap();
    }

    assert_eq!(call(address, "/v3/auth/status", &json!({})).unwrap()["enabled"], true);
    assert!(call(address, "/v3/auth/user/list", &json!({})).is_err());
}

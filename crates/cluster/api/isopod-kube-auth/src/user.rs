//! The identity behind a request.

use std::collections::BTreeMap;

use serde_json::{Value, json};

const MASTERS: &str = "system:masters";
const AUTHENTICATED: &str = "system:authenticated";
const UNAUTHENTICATED: &str = "system:unauthenticated";
const ANONYMOUS: &str = "system:anonymous";

/// A user, as authentication or impersonation established it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct User {
    /// The user name.
    pub name: String,
    /// The UID, or empty.
    pub uid: String,
    /// The groups.
    pub groups: Vec<String>,
    /// Further facts, such as the credential's id.
    pub extra: BTreeMap<String, Vec<String>>,
}

impl User {
    /// Returns a user in `groups`, and in `system:authenticated` unless it is anonymous.
    pub fn authenticated(name: &str, groups: impl IntoIterator<Item = String>) -> Self {
        let mut groups: Vec<String> = groups.into_iter().collect();
        let implied = if name == ANONYMOUS { UNAUTHENTICATED } else { AUTHENTICATED };
        if !groups.iter().any(|group| group == implied || group == UNAUTHENTICATED) {
            groups.push(implied.into());
        }
        Self { name: name.into(), groups, ..Self::default() }
    }

    /// Returns the user of a request without credentials.
    pub fn anonymous() -> Self {
        Self::authenticated(ANONYMOUS, [])
    }

    /// Returns the identity of the server's own writes.
    pub fn apiserver() -> Self {
        Self { name: "system:apiserver".into(), groups: vec![MASTERS.into()], ..Self::default() }
    }

    /// Returns the user of a service account.
    pub fn service_account(namespace: &str, name: &str) -> Self {
        let groups =
            ["system:serviceaccounts".into(), format!("system:serviceaccounts:{namespace}")];
        Self::authenticated(&format!("system:serviceaccount:{namespace}:{name}"), groups)
    }

    /// Returns the namespace and the name, if this is a service account.
    pub fn account(&self) -> Option<(&str, &str)> {
        let (namespace, name) =
            self.name.strip_prefix("system:serviceaccount:")?.split_once(':')?;
        (!namespace.is_empty() && !name.is_empty() && !name.contains(':'))
            .then_some((namespace, name))
    }

    /// Returns the node's name, if this is a kubelet.
    pub fn node(&self) -> Option<&str> {
        let is_node = self.groups.iter().any(|group| group == "system:nodes");
        self.name.strip_prefix("system:node:").filter(|_| is_node)
    }

    /// Returns whether the user is in `system:masters`, which no authorizer can deny.
    pub fn is_privileged(&self) -> bool {
        self.groups.iter().any(|group| group == MASTERS)
    }

    /// Returns the API's `UserInfo`.
    pub fn info(&self) -> Value {
        json!({"username": self.name, "uid": self.uid, "groups": self.groups, "extra": self.extra})
    }
}

//! Authentication and authorization of requests, and the resources that ask about them.

mod authenticate;
mod authorize;
mod escalation;
mod impersonation;
mod oidc;
mod reviews;
mod revocation;
mod tokens;

pub(crate) use isopod_kube_auth::User;
use isopod_yaml::lenient::{items, text};
use serde_json::Value;

pub(crate) use self::authenticate::Authenticator;
pub(crate) use self::authorize::Authorizer;
pub(crate) use self::impersonation::Impersonation;
pub(crate) use self::reviews::Reviewer;
pub(crate) use self::revocation::NodeEpochs;
pub use self::revocation::{NODE_EPOCHS, NODE_PASSWORDS, SERVER_NODE_MARK};
pub(crate) use self::tokens::TokenIssuer;

/// The prefix of the WebSocket subprotocol in which a browser sends its token.
pub(crate) const TOKEN_PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";

fn strings(list: &Value) -> Vec<String> {
    items(list).iter().map(|item| text(item).to_owned()).collect()
}

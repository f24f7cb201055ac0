//! The documents of a sign-in. It has two requests, and the server remembers a ceremony between them.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// The ways to sign in beside passkeys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInMethods {
    /// The host name of the site's OpenID Connect provider.
    pub provider: Option<String>,
}

/// The site's registration with an OpenID Connect provider.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Provider {
    /// The issuer's URL, exactly as its tokens state it.
    pub issuer: String,
    /// The client's ID.
    pub client_id: String,
    /// The client's secret.
    pub client_secret: String,
}

/// The first request.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BeginSignIn {
    /// The way to sign in.
    pub method: SignInMethod,
    /// The secret of an invitation. That way is then added to the invited person's.
    pub invitation: Option<String>,
}

/// A way to sign in.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SignInMethod {
    /// WebAuthn.
    Passkey,
    /// OpenID Connect.
    Provider,
}

/// The answer to the first request.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Challenge {
    /// The ID that the second request names.
    pub ceremony: String,
    /// The invited person.
    pub person: Option<String>,
    /// For a passkey: the options of `navigator.credentials`, in WebAuthn's JSON form.
    #[schema(value_type = Option<Object>)]
    pub options: Option<Value>,
    /// For the provider: the address to visit.
    pub url: Option<String>,
}

/// The second request.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FinishSignIn {
    /// The ceremony, which ends with this request whatever its result.
    pub ceremony: String,
    /// The answer to its challenge.
    pub proof: Proof,
}

/// The answer to a challenge.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Proof {
    /// The credential, in WebAuthn's JSON form.
    #[schema(value_type = Object)]
    Passkey(Value),
    /// The parameters with which the provider has sent the browser back.
    Provider {
        /// The authorization code.
        code: String,
        /// The state.
        state: String,
    },
    /// The secret of a client that a person has approved.
    Client {
        /// The text whose SHA-256 is the approved challenge.
        verifier: String,
    },
}

/// A person's approval of a client, as in PKCE (RFC 7636).
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveClient {
    /// The SHA-256 of the client's verifier, in hexadecimal.
    pub challenge: String,
    /// The name of its machine.
    pub name: String,
}

/// The answer to an approval.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ClientCode {
    /// The ceremony that the client finishes.
    pub code: String,
}

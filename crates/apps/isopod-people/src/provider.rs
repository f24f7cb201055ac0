//! OpenID Connect's authorization code flow, with PKCE.

use std::io;

use anyhow::{Context, Result, anyhow, ensure};
use isopod_app_api::sign_in::{Provider, SignInMethods};
use isopod_aws::http::Http;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreProviderMetadata,
};
use openidconnect::{
    AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, HttpRequest, HttpResponse, IssuerUrl, Nonce, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, TokenResponse,
};
use serde::{Deserialize, Serialize};
use url::Url;

use crate::accounts::Accounts;
use crate::{People, invalid, unauthorized};

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// A person as a provider knows them. Only this pair is stable and unique, and an e-mail address is neither
/// (OpenID Connect Core, section 5.7).
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Subject {
    pub(crate) issuer: String,
    id: String,
}

/// An authorization request that waits for its answer.
pub(crate) struct Authorization {
    provider: Provider,
    state: CsrfToken,
    nonce: Nonce,
    verifier: PkceCodeVerifier,
}

impl People {
    /// Returns the ways to sign in.
    pub fn methods(&self) -> Result<SignInMethods> {
        let provider = self.read::<Accounts>()?.provider;
        let issuer = provider.map(|it| Url::parse(&it.issuer)).transpose()?;
        Ok(SignInMethods { provider: issuer.and_then(|it| it.host_str().map(str::to_owned)) })
    }

    /// Stores the provider, if it describes itself as that issuer, or removes it.
    pub fn set_provider(&self, provider: Option<&Provider>) -> Result<()> {
        if let Some(provider) = provider {
            let has_login = !provider.client_id.is_empty() && !provider.client_secret.is_empty();
            ensure!(has_login, invalid("the client's ID or secret is empty"));
            discover(provider).map_err(|error| invalid(format!("{error:#}")))?;
        }
        self.change(|accounts: &mut Accounts| {
            accounts.provider = provider.cloned();
            Ok(())
        })
    }
}

impl Authorization {
    /// Returns the address to which the browser is sent. The provider sends it back to `origin`.
    pub(crate) fn begin(provider: Provider, origin: &Url) -> Result<(Url, Self)> {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let flow = CoreAuthenticationFlow::AuthorizationCode;
        let (url, state, nonce) = connect(&provider, origin)?
            .authorize_url(flow, CsrfToken::new_random, Nonce::new_random)
            .set_pkce_challenge(challenge)
            .url();

        // The page navigates there, so it must not be a `javascript:` address.
        check_scheme(&url)?;
        Ok((url, Self { provider, state, nonce, verifier }))
    }

    /// Exchanges the provider's code, and returns the subject of the verified ID token.
    pub(crate) fn finish(self, origin: &Url, code: String, state: &str) -> Result<Subject> {
        // A ceremony takes one attempt, so the time of this comparison helps nobody.
        let foreign = unauthorized("this answer belongs to another sign-in: try again");
        ensure!(self.state.secret() == state, foreign);

        let client = connect(&self.provider, origin)?;
        let request = client.exchange_code(AuthorizationCode::new(code))?;
        let tokens = request.set_pkce_verifier(self.verifier).request(&send).map_err(refused)?;
        let id_token = tokens.id_token().context("the provider has sent no ID token")?;
        let claims = id_token.claims(&client.id_token_verifier(), &self.nonce).map_err(refused)?;
        Ok(Subject { issuer: self.provider.issuer, id: claims.subject().to_string() })
    }
}

/// Asks for the provider's endpoints and keys anew, so a rotation of its keys needs no restart.
fn connect(provider: &Provider, origin: &Url) -> Result<Client> {
    let metadata = discover(provider)?;
    // Basic authentication is the default of OpenID Connect Discovery, section 3.
    let methods = metadata.token_endpoint_auth_methods_supported();
    let takes_basic =
        methods.is_none_or(|it| it.contains(&CoreClientAuthMethod::ClientSecretBasic));

    let id = ClientId::new(provider.client_id.clone());
    let secret = ClientSecret::new(provider.client_secret.clone());
    Ok(CoreClient::from_provider_metadata(metadata, id, Some(secret))
        .set_auth_type(if takes_basic { AuthType::BasicAuth } else { AuthType::RequestBody })
        .set_redirect_uri(RedirectUrl::from_url(origin.clone())))
}

fn discover(provider: &Provider) -> Result<CoreProviderMetadata> {
    let issuer = IssuerUrl::new(provider.issuer.clone()).context("the issuer is no URL")?;
    CoreProviderMetadata::discover(&issuer, &send)
        .with_context(|| format!("cannot use {} as a provider", provider.issuer))
}

fn send(request: HttpRequest) -> io::Result<HttpResponse> {
    let url = Url::parse(&request.uri().to_string()).map_err(io::Error::other)?;
    check_scheme(&url).map_err(io::Error::other)?;
    let mut headers = Vec::new();
    for (name, value) in request.headers() {
        headers.push((name.to_string(), value.to_str().map_err(io::Error::other)?.to_owned()));
    }

    let mut client = Http::new(None, None, false).map_err(io::Error::other)?;
    // A code works once, and a person is waiting.
    client.retries = if request.method() == http::Method::GET { 1 } else { 0 };
    let answer = client.send(request.method().as_str(), url.as_str(), &headers, request.body());
    let answer = answer.map_err(io::Error::other)?;

    let mut response = HttpResponse::new(answer.body);
    *response.status_mut() = answer.status.try_into().map_err(io::Error::other)?;
    *response.headers_mut() = answer.headers;
    Ok(response)
}

fn check_scheme(url: &Url) -> Result<()> {
    let is_local = url.scheme() == "http" && url.host_str() == Some("127.0.0.1");
    ensure!(url.scheme() == "https" || is_local, "{url} needs https://");
    Ok(())
}

/// The cause may quote the provider's answer, so only the log gets it.
fn refused(cause: impl std::error::Error + 'static) -> anyhow::Error {
    tracing::warn!("a sign-in through the provider has failed: {}", isopod_base::chain(&cause));
    anyhow!(unauthorized(
        "the provider has not confirmed this sign-in: the engine's log has the cause"
    ))
}

//! The calls about the ways in: the API's domain, its people and tokens, the linked repositories and the audit log.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Method;
use isopod_app_api::sign_in::{FinishSignIn, Provider, SignInMethods};
use isopod_app_api::{
    AuditLog, AuditQuery, Exposure, GitLink, Invitation, Invite, Key, NewGitLink, NewToken, Person,
    PersonRole, Removal, SiteDomain, Token, TokenSecret, Webhook,
};
use isopod_base::percent;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Client, Error, query_of, read};

/// The facts that a request needs if it goes through the server's proxy.
pub struct Login {
    /// The domain, with its port unless that is 443.
    pub authority: String,
    /// The token's secret.
    pub token: String,
}

impl Client<'_> {
    /// Returns the address at which the server's proxy serves the API.
    pub async fn exposure(&self) -> Result<Exposure, Error> {
        self.get("/v1/domain").await
    }

    /// Has the proxy serve the API at a domain, or at none.
    pub async fn expose(&self, domain: Option<String>) -> Result<Exposure, Error> {
        self.exchange(Method::PUT, "/v1/domain", &SiteDomain { domain }).await
    }

    /// Lists the tokens.
    pub async fn tokens(&self) -> Result<Vec<Token>, Error> {
        self.get("/v1/tokens").await
    }

    /// Creates a token.
    pub async fn add_token(&self, request: &NewToken) -> Result<TokenSecret, Error> {
        self.exchange(Method::POST, "/v1/tokens", request).await
    }

    /// Removes a token.
    pub async fn remove_token(&self, name: &str) -> Result<Removal, Error> {
        self.exchange(Method::DELETE, &format!("/v1/tokens/{}", percent::encode(name, b"")), &())
            .await
    }

    /// Lists the people.
    pub async fn people(&self) -> Result<Vec<Person>, Error> {
        self.get("/v1/people").await
    }

    /// Adds a person, or replaces their role.
    pub async fn set_person(&self, name: &str, terms: &PersonRole) -> Result<Person, Error> {
        self.exchange(Method::PUT, &person_path(name), terms).await
    }

    /// Makes the link with which a person adds a way to sign in.
    pub async fn invite(&self, name: &str, terms: &Invite) -> Result<Invitation, Error> {
        self.exchange(Method::POST, &format!("{}/invitations", person_path(name)), terms).await
    }

    /// Removes a person.
    pub async fn remove_person(&self, name: &str) -> Result<Removal, Error> {
        self.exchange(Method::DELETE, &person_path(name), &()).await
    }

    /// Lists the limited SSH keys.
    pub async fn keys(&self) -> Result<Vec<Key>, Error> {
        self.get("/v1/keys").await
    }

    /// Stores the OpenID Connect provider, or removes it.
    pub async fn set_provider(&self, provider: Option<&Provider>) -> Result<SignInMethods, Error> {
        self.exchange(Method::PUT, "/v1/provider", &provider).await
    }

    /// Finishes a sign-in.
    pub async fn sign_in(&self, request: &FinishSignIn) -> Result<TokenSecret, Error> {
        self.exchange(Method::POST, "/v1/sign-in/finish", request).await
    }

    /// Ends this client's own token.
    pub async fn sign_out(&self) -> Result<(), Error> {
        self.send(Method::DELETE, "/v1/session", Bytes::new()).await.map(drop)
    }

    /// Lists the linked repositories, by application.
    pub async fn git_links(&self) -> Result<BTreeMap<String, GitLink>, Error> {
        self.get("/v1/git").await
    }

    /// Links an application to a repository.
    pub async fn link(&self, name: &str, request: &NewGitLink) -> Result<Webhook, Error> {
        let path = format!("/v1/git/{}", percent::encode(name, b""));
        self.exchange(Method::PUT, &path, request).await
    }

    /// Removes an application's link.
    pub async fn unlink(&self, name: &str) -> Result<(), Error> {
        let path = format!("/v1/git/{}", percent::encode(name, b""));
        self.send(Method::DELETE, &path, Bytes::new()).await.map(drop)
    }

    /// Reads the end of the audit log.
    pub async fn audit(&self, query: AuditQuery) -> Result<AuditLog, Error> {
        let AuditQuery { application, until, limit } = query;
        let limit = limit.map(|it| it.to_string());
        let values = [("application", application), ("until", until), ("limit", limit)];
        self.get(&format!("/v1/audit{}", query_of(values))).await
    }

    async fn exchange<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        document: &impl Serialize,
    ) -> Result<T, Error> {
        let response = self.send(method, path, serde_json::to_vec(document)?.into()).await?;
        Ok(serde_json::from_slice(&read(response).await?)?)
    }
}

fn person_path(name: &str) -> String {
    format!("/v1/people/{}", percent::encode(name, b""))
}

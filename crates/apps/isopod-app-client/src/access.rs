//! The calls about the API's domain and its tokens.

use bytes::Bytes;
use http::Method;
use isopod_app_api::{Exposure, NewToken, SiteDomain, Token, TokenSecret};
use isopod_base::percent;

use crate::{Client, Error, read};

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
        let body = serde_json::to_vec(&SiteDomain { domain })?;
        let response = self.send(Method::PUT, "/v1/domain", body.into()).await?;
        Ok(serde_json::from_slice(&read(response).await?)?)
    }

    /// Lists the tokens.
    pub async fn tokens(&self) -> Result<Vec<Token>, Error> {
        self.get("/v1/tokens").await
    }

    /// Creates a token.
    pub async fn add_token(&self, request: &NewToken) -> Result<TokenSecret, Error> {
        let response = self.send(Method::POST, "/v1/tokens", serde_json::to_vec(request)?.into());
        Ok(serde_json::from_slice(&read(response.await?).await?)?)
    }

    /// Removes a token.
    pub async fn remove_token(&self, name: &str) -> Result<(), Error> {
        let path = format!("/v1/tokens/{}", percent::encode(name, b""));
        self.send(Method::DELETE, &path, Bytes::new()).await.map(drop)
    }
}

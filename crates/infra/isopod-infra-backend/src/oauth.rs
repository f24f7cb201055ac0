//! Requests to the token endpoints of OAuth 2.

use isopod_aws::http::Http;
use serde::Deserialize;

use crate::BackendError;

pub(crate) const FORM: &str = "application/x-www-form-urlencoded";

#[derive(Deserialize)]
pub(crate) struct Token {
    #[serde(alias = "accessToken")]
    pub access_token: String,
}

/// Posts a form, and returns the access token in the answer.
pub(crate) fn exchange(
    http: &Http,
    url: &str,
    form: &[(&str, &str)],
) -> Result<String, BackendError> {
    let fields: Vec<_> =
        form.iter().map(|(name, value)| format!("{name}={}", isopod_http::encode(value))).collect();
    let headers = [("content-type".into(), FORM.into())];
    Ok(http.send("POST", url, &headers, fields.join("&").as_bytes())?.json::<Token>()?.access_token)
}

//! The calls of Consul's HTTP API that the backend needs: keys, transactions and sessions.

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_aws::http::{Answer, Http, Tls};
use isopod_http::{Options, encode};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::BackendError;
use crate::settings::{Settings, parse_boolean, read_text, variable};
use crate::tls::{self, Authorities};

const RETRIES: u32 = 5;

pub(super) struct Api {
    http: Http,
    /// The scheme, host and port.
    pub server: String,
    /// The query parameters that select the datacenter, the namespace and the partition.
    pub scope: Vec<String>,
    headers: Vec<(String, String)>,
}

/// A key's entry.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Entry {
    /// In base64.
    value: Option<String>,
    pub modify_index: u64,
    /// The session that has acquired the key.
    pub session: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Committed {
    results: Option<Vec<OperationResult>>,
}

#[derive(Deserialize)]
struct OperationResult {
    #[serde(rename = "KV")]
    entry: Entry,
}

#[derive(Deserialize)]
struct Created {
    #[serde(rename = "ID")]
    id: String,
}

impl Entry {
    pub(super) fn bytes(&self) -> Result<Vec<u8>, BackendError> {
        Ok(BASE64.decode(self.value.as_deref().unwrap_or_default())?)
    }
}

impl Api {
    /// Takes the address and the credentials, or else the variables of Consul's own client.
    pub(super) fn new(settings: &mut Settings) -> Result<Self, BackendError> {
        let flag = |name: &str| variable(name).map(|text| parse_boolean(name, &text)).transpose();
        let default_scheme = if flag("CONSUL_HTTP_SSL")? == Some(true) { "https" } else { "http" };
        let scheme = settings.text("scheme", &[]).unwrap_or_else(|| default_scheme.into());
        let address = settings.text("address", &["CONSUL_HTTP_ADDR"]);
        let address = address.unwrap_or_else(|| "127.0.0.1:8500".into());
        // As in Consul's client, `http://` in the address does not turn TLS off.
        let server = match address.split_once("://") {
            None => format!("{scheme}://{address}"),
            Some(("http", rest)) => format!("{scheme}://{rest}"),
            Some(("https", _)) => address,
            Some(_) => {
                return Err(BackendError::InvalidSetting(
                    "isopod reaches Consul only over http or https",
                ));
            }
        };

        let token = match (settings.text("access_token", &[]), variable("CONSUL_HTTP_TOKEN_FILE")) {
            (Some(token), _) => Some(token),
            (None, Some(path)) => Some(read_text(&path)?.trim().into()),
            (None, None) => variable("CONSUL_HTTP_TOKEN"),
        };
        let mut headers = Vec::from_iter(token.map(|token| ("x-consul-token".into(), token)));
        if let Some(login) = settings.text("http_auth", &["CONSUL_HTTP_AUTH"]) {
            let (user, password) = login.split_once(':').unwrap_or((&login, ""));
            headers
                .push(("authorization".into(), isopod_http::basic_authorization(user, password)));
        }

        let scope = [
            ("dc", settings.text("datacenter", &[])),
            ("ns", variable("CONSUL_NAMESPACE")),
            ("partition", variable("CONSUL_PARTITION")),
        ];
        let scope = scope
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", encode(&value?))));

        let authorities = Authorities {
            file: settings.text("ca_file", &["CONSUL_CACERT"]),
            pem: None,
            directory: variable("CONSUL_CAPATH"),
        };
        let mut file = |name, variable| {
            settings.text(name, &[variable]).map(|path| read_text(&path)).transpose()
        };
        let tls = Tls {
            authority: authorities.read()?,
            identity: tls::identity(
                ("cert_file", file("cert_file", "CONSUL_CLIENT_CERT")?),
                ("key_file", file("key_file", "CONSUL_CLIENT_KEY")?),
            )?,
            insecure: flag("CONSUL_HTTP_SSL_VERIFY")? == Some(false),
            server_name: variable("CONSUL_TLS_SERVER_NAME").map(|name| without_port(&name).into()),
        };
        let mut http = Http::with_tls(Options::from_environment(), tls)?;
        http.retries = RETRIES;

        let server = server.trim_end_matches('/').into();
        Ok(Self { http, server, scope: scope.collect(), headers })
    }

    fn send(
        &self,
        method: &str,
        path: &str,
        query: &str,
        body: &[u8],
    ) -> Result<Answer, BackendError> {
        let path: Vec<String> = path.split('/').map(encode).collect();
        let scope: String = self.scope.iter().flat_map(|parameter| ["&", parameter]).collect();
        let url = format!("{}/v1/{}?{query}{scope}", self.server, path.join("/"));
        Ok(self.http.send(method, &url, &self.headers, body)?)
    }

    pub(super) fn get(&self, key: &str) -> Result<Option<Entry>, BackendError> {
        let answer = self.send("GET", &format!("kv/{key}"), "consistent", &[])?;
        let Some(body) = answer.optional()? else { return Ok(None) };
        Ok(serde_json::from_slice::<Vec<Entry>>(&body)?.pop())
    }

    /// Lists the keys that start with a prefix, each up to the next slash.
    pub(super) fn keys(&self, prefix: &str) -> Result<Vec<String>, BackendError> {
        let answer = self.send("GET", &format!("kv/{prefix}"), "keys&separator=/", &[])?;
        answer.optional()?.map_or(Ok(Vec::new()), |body| Ok(serde_json::from_slice(&body)?))
    }

    /// Writes a key, and tells whether the condition in `query`, if any, held.
    pub(super) fn put(&self, key: &str, query: &str, value: &[u8]) -> Result<bool, BackendError> {
        Ok(self.send("PUT", &format!("kv/{key}"), query, value)?.json()?)
    }

    pub(super) fn delete(&self, key: &str, query: &str) -> Result<(), BackendError> {
        self.send("DELETE", &format!("kv/{key}"), query, &[])?.success()?;
        Ok(())
    }

    /// Runs operations on keys, all or none. Returns `None` if a condition failed.
    pub(super) fn transact(&self, operations: &[Json]) -> Result<Option<Vec<Entry>>, BackendError> {
        let body = Json::from_iter(operations.iter().map(|operation| json!({"KV": operation})));
        let answer = self.send("PUT", "txn", "", body.to_string().as_bytes())?;
        // A missing right has the same status as a failed condition.
        if answer.status == 409 && !answer.mentions("Permission denied") {
            return Ok(None);
        }
        let results = answer.json::<Committed>()?.results.unwrap_or_default();
        Ok(Some(results.into_iter().map(|result| result.entry).collect()))
    }

    /// Creates a session with the lifetime and the lock delay that OpenTofu uses.
    pub(super) fn create_session(&self) -> Result<String, BackendError> {
        let session = json!({"Name": "Consul API Lock", "TTL": "15s", "LockDelay": "5s"});
        let answer = self.send("PUT", "session/create", "", session.to_string().as_bytes())?;
        Ok(answer.json::<Created>()?.id)
    }

    /// Extends a session, and tells whether it still existed.
    pub(super) fn renew_session(&self, id: &str) -> Result<bool, BackendError> {
        Ok(self.send("PUT", &format!("session/renew/{id}"), "", &[])?.optional()?.is_some())
    }

    pub(super) fn destroy_session(&self, id: &str) -> Result<(), BackendError> {
        self.send("PUT", &format!("session/destroy/{id}"), "", &[])?.success()?;
        Ok(())
    }
}

/// Consul's client takes a server's name in the form of an address too.
fn without_port(address: &str) -> &str {
    let host = match address.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => host,
        _ => address,
    };
    host.trim_matches(['[', ']'])
}

//! The transit engine of OpenBao or Vault, set up from the variables that OpenBao's client reads.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_aws::http::{Http, Tls};
use isopod_http::{Options, ProxySettings};
use serde_json::{Value as Json, json};

use super::services::{KeyService, bound_data, decode, with_field};
use crate::BackendError;
use crate::settings::{Settings, parse_boolean, read_text, variable};
use crate::tls::{self, Authorities};

/// These choose the server or guard the request, and so must not be passed over.
const UNSUPPORTED_FLAGS: [&str; 2] = ["SRV_LOOKUP", "DISABLE_REDIRECTS"];
const UNSUPPORTED_VALUES: [&str; 2] = ["MFA", "WRAP_TTL"];

pub(super) struct OpenBao {
    http: Http,
    engine_url: String,
    headers: Vec<(String, String)>,
    key_name: String,
    key_length: u32,
    associated_data: Option<String>,
}

impl OpenBao {
    pub(super) fn new(settings: &mut Settings) -> Result<Self, BackendError> {
        let address = settings.text("address", &[]).or_else(|| setting("ADDR"));
        // An agent takes all requests, whatever the address.
        let address = setting("AGENT_ADDR").or(address);
        let address = address.unwrap_or_else(|| "https://127.0.0.1:8200".into());
        let engine = settings.text("transit_engine_path", &[]).unwrap_or_else(|| "transit".into());

        let token = settings.text("token", &[]).or_else(|| setting("TOKEN"));
        let mut headers = vec![("content-type".into(), "application/json".into())];
        headers.extend(token.map(|token| ("x-vault-token".into(), token)));
        headers.extend(setting("NAMESPACE").map(|name| ("x-vault-namespace".into(), name)));

        Ok(Self {
            http: client()?,
            engine_url: format!(
                "{}/v1/{}",
                address.trim_end_matches('/'),
                engine.trim_matches('/')
            ),
            headers,
            key_name: isopod_http::encode(&settings.required("key_name", &[])?),
            key_length: settings.number("key_length", &[])?.unwrap_or(32),
            associated_data: bound_data(settings, "associated_data")?,
        })
    }

    fn call(&self, action: &str, request: &Json) -> Result<Json, BackendError> {
        let url = format!("{}/{action}/{}", self.engine_url, self.key_name);
        Ok(self.http.send("PUT", &url, &self.headers, request.to_string().as_bytes())?.json()?)
    }
}

impl KeyService for OpenBao {
    fn generate(&self) -> Result<(Vec<u8>, Json), BackendError> {
        let bound = |object| with_field(object, "associated_data", &self.associated_data);
        let request = bound(json!({"bits": u64::from(self.key_length) * 8}));
        let key = self.call("datakey/plaintext", &request)?;
        let ciphertext = key["data"]["ciphertext"].as_str();
        let ciphertext =
            ciphertext.ok_or(BackendError::UnexpectedAnswer("the answer has no ciphertext"))?;
        Ok((
            decode(&key["data"]["plaintext"])?,
            bound(json!({"ciphertext": BASE64.encode(ciphertext)})),
        ))
    }

    fn recover(&self, metadata: &Json) -> Result<Vec<u8>, BackendError> {
        let ciphertext = String::from_utf8(decode(&metadata["ciphertext"])?)?;
        let request = json!({"ciphertext": ciphertext});
        let request = with_field(request, "associated_data", &metadata["associated_data"]);
        decode(&self.call("decrypt", &request)?["data"]["plaintext"])
    }
}

/// Reads `BAO_NAME`, or else `VAULT_NAME`.
fn setting(name: &str) -> Option<String> {
    variable(&format!("BAO_{name}")).or_else(|| variable(&format!("VAULT_{name}")))
}

fn flag(name: &str) -> Result<bool, BackendError> {
    setting(name).map_or(Ok(false), |text| parse_boolean(&format!("BAO_{name}"), &text))
}

/// Reads the file that a variable names, or else the text in `NAME_BYTES`.
fn pem(name: &str) -> Result<Option<String>, BackendError> {
    match setting(name) {
        Some(path) => Ok(Some(read_text(&path)?)),
        None => Ok(setting(&format!("{name}_BYTES"))),
    }
}

fn client() -> Result<Http, BackendError> {
    let unsupported = |name| BackendError::UnsupportedVariable(format!("BAO_{name}"));
    for name in UNSUPPORTED_FLAGS {
        if flag(name)? {
            return Err(unsupported(name));
        }
    }
    if let Some(name) = UNSUPPORTED_VALUES.into_iter().find(|name| setting(name).is_some()) {
        return Err(unsupported(name));
    }

    let mut options = Options::from_environment();
    if let Some(proxy) = setting("PROXY_ADDR").or_else(|| setting("HTTP_PROXY")) {
        options.proxies = ProxySettings::lenient(Some(&proxy), Some(&proxy), None);
    }
    if let Some(text) = setting("CLIENT_TIMEOUT") {
        let seconds = text.parse().ok().map(Duration::from_secs);
        let timeout = seconds.or_else(|| isopod_base::units::parse_duration(&text).ok());
        let timeout =
            timeout.ok_or_else(|| BackendError::NotNumber("BAO_CLIENT_TIMEOUT".into()))?;
        if !timeout.is_zero() {
            options.timeouts.response = timeout;
        }
    }

    let authorities = Authorities {
        file: setting("CACERT"),
        pem: setting("CACERT_BYTES"),
        directory: setting("CAPATH"),
    };
    let tls = Tls {
        authority: authorities.read()?,
        identity: tls::identity(
            ("BAO_CLIENT_CERT", pem("CLIENT_CERT")?),
            ("BAO_CLIENT_KEY", pem("CLIENT_KEY")?),
        )?,
        insecure: flag("SKIP_VERIFY")?,
        server_name: setting("TLS_SERVER_NAME"),
    };

    let mut http = Http::with_tls(options, tls)?;
    if let Some(text) = setting("MAX_RETRIES") {
        http.retries =
            text.parse().map_err(|_| BackendError::NotNumber("BAO_MAX_RETRIES".into()))?;
    }
    Ok(http)
}

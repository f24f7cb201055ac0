//! Access tokens for Google Cloud, from the sources of Application Default Credentials.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use isopod_aws::http::Http;
use isopod_base::times::Timestamp;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::BackendError;
use crate::oauth::{Token, exchange};
use crate::settings::{Settings, expand_home, read_text, variable};

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
const TOKEN_URL: &str = "https://oauth2.googleapis.com/token";
const GCLOUD_FILE: &str = "~/.config/gcloud/application_default_credentials.json";
/// The metadata server hands out a cached token until five minutes before it expires.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(240);
/// Google's access tokens last an hour, unless a request asks for more. Ours do not.
const TOKEN_LIFETIME: Duration = Duration::from_secs(3600);

pub(crate) struct Google {
    source: Source,
    /// The URL that issues tokens of the account to impersonate, and the delegates on the way.
    impersonation: Option<(String, Vec<String>)>,
    current: Mutex<Option<(String, Instant)>>,
}

enum Source {
    Token(String),
    /// The path or the contents of a credentials file.
    File(String),
    MetadataServer,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum CredentialsFile {
    ServiceAccount {
        client_email: String,
        private_key: String,
        token_uri: Option<String>,
    },
    AuthorizedUser {
        client_id: String,
        client_secret: String,
        refresh_token: String,
        token_uri: Option<String>,
    },
    /// Workload identity federation.
    ExternalAccount {
        audience: String,
        subject_token_type: String,
        token_url: String,
        credential_source: SubjectSource,
        service_account_impersonation_url: Option<String>,
    },
    /// The file of `gcloud auth application-default login --impersonate-service-account`.
    ImpersonatedServiceAccount {
        service_account_impersonation_url: String,
        source_credentials: Box<CredentialsFile>,
        delegates: Option<Vec<String>>,
    },
}

/// The place of another identity provider's token.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SubjectSource {
    file: Option<String>,
    url: Option<String>,
    headers: BTreeMap<String, String>,
    format: BTreeMap<String, String>,
    environment_id: Option<String>,
}

/// Returns the contents of a file, or the text itself if it names none.
pub(crate) fn path_or_contents(text: &str) -> Result<String, BackendError> {
    if expand_home(text).exists() { Ok(read_text(text)?) } else { Ok(text.into()) }
}

impl Google {
    /// Takes the credentials. `variables` may stand in for the argument `credentials`.
    pub(crate) fn new(settings: &mut Settings, variables: &[&str]) -> Result<Self, BackendError> {
        let token = settings.text("access_token", &["GOOGLE_OAUTH_ACCESS_TOKEN"]);
        let file = settings.text("credentials", variables);
        let file = file.or_else(|| variable("GOOGLE_APPLICATION_CREDENTIALS"));
        let file = file.or_else(|| expand_home(GCLOUD_FILE).exists().then(|| GCLOUD_FILE.into()));

        let variables =
            ["GOOGLE_BACKEND_IMPERSONATE_SERVICE_ACCOUNT", "GOOGLE_IMPERSONATE_SERVICE_ACCOUNT"];
        let account = settings.text("impersonate_service_account", &variables);
        let delegates = settings.list("impersonate_service_account_delegates");
        let resource = |account: &String| format!("projects/-/serviceAccounts/{account}");
        let impersonation = account.map(|account| {
            let url = format!(
                "https://iamcredentials.googleapis.com/v1/{}:generateAccessToken",
                resource(&account)
            );
            (url, delegates.iter().map(resource).collect())
        });

        let source =
            token.map(Source::Token).or(file.map(Source::File)).unwrap_or(Source::MetadataServer);
        Ok(Self { source, impersonation, current: Mutex::default() })
    }

    /// Returns the headers that authorize a request, and name the project that it counts against.
    pub(crate) fn headers(&self, http: &Http) -> Result<Vec<(String, String)>, BackendError> {
        let mut headers = vec![("authorization".into(), format!("Bearer {}", self.token(http)?))];
        let project = variable("GOOGLE_CLOUD_QUOTA_PROJECT").or_else(|| self.quota_project());
        headers.extend(project.map(|project| ("x-goog-user-project".into(), project)));
        Ok(headers)
    }

    /// The file's project is that of its own identity, and not that of an impersonated one.
    fn quota_project(&self) -> Option<String> {
        let (Source::File(text), None) = (&self.source, &self.impersonation) else { return None };
        let file: Json = serde_json::from_str(&path_or_contents(text).ok()?).ok()?;
        file["quota_project_id"].as_str().filter(|name| !name.is_empty()).map(str::to_owned)
    }

    fn token(&self, http: &Http) -> Result<String, BackendError> {
        let mut current = isopod_base::lock(&self.current);
        if let Some((token, _)) =
            current.as_ref().filter(|(_, fetched)| fetched.elapsed() < RENEWAL_INTERVAL)
        {
            return Ok(token.clone());
        }
        match self.fetch(http) {
            Ok(token) => Ok(current.insert((token, Instant::now())).0.clone()),
            // The earlier token is likely still valid, and may be all that can save the state.
            // Once it has surely expired, the renewal's failure is the better explanation.
            Err(why) => current
                .clone()
                .filter(|(_, fetched)| fetched.elapsed() < TOKEN_LIFETIME)
                .map(|(token, _)| token)
                .ok_or_else(|| BackendError::context("cannot get Google credentials", why)),
        }
    }

    fn fetch(&self, http: &Http) -> Result<String, BackendError> {
        let token = match &self.source {
            Source::Token(token) => token.clone(),
            Source::File(text) => from_file(http, &path_or_contents(text)?)?,
            Source::MetadataServer => {
                let host =
                    variable("GCE_METADATA_HOST").unwrap_or_else(|| "169.254.169.254".into());
                let url = format!(
                    "http://{host}/computeMetadata/v1/instance/service-accounts/default/token"
                );
                let answer = Http::link_local()?.send(
                    "GET",
                    &url,
                    &[("metadata-flavor".into(), "Google".into())],
                    &[],
                );
                let answer = answer.map_err(BackendError::NoMetadataServer)?;
                answer.json::<Token>()?.access_token
            }
        };
        match &self.impersonation {
            Some((url, delegates)) => impersonate(http, url, delegates, &token),
            None => Ok(token),
        }
    }
}

fn from_file(http: &Http, text: &str) -> Result<String, BackendError> {
    // The text is secret, so the error does not quote it.
    let file = serde_json::from_str(text).map_err(|_| BackendError::Credentials("the credentials are not a file or JSON of the type service_account, authorized_user, external_account or impersonated_service_account"))?;
    token_of(http, file)
}

fn token_of(http: &Http, file: CredentialsFile) -> Result<String, BackendError> {
    match file {
        CredentialsFile::ImpersonatedServiceAccount {
            service_account_impersonation_url: url,
            source_credentials,
            delegates,
        } => {
            let token = token_of(http, *source_credentials)?;
            impersonate(http, &url, &delegates.unwrap_or_default(), &token)
        }
        CredentialsFile::ServiceAccount { client_email, private_key, token_uri } => {
            let url = token_uri.as_deref().unwrap_or(TOKEN_URL);
            let now = Timestamp::now().seconds();
            let claims = json!({"iss": client_email, "scope": SCOPE, "aud": url, "iat": now - 10, "exp": now + 3000});
            let assertion = sign_jwt(&claims, &private_key)?;
            exchange(
                http,
                url,
                &[
                    ("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"),
                    ("assertion", &assertion),
                ],
            )
        }
        CredentialsFile::AuthorizedUser { client_id, client_secret, refresh_token, token_uri } => {
            let form = [
                ("grant_type", "refresh_token"),
                ("client_id", &client_id),
                ("client_secret", &client_secret),
                ("refresh_token", &refresh_token),
            ];
            exchange(http, token_uri.as_deref().unwrap_or(TOKEN_URL), &form)
        }
        CredentialsFile::ExternalAccount {
            audience,
            subject_token_type,
            token_url,
            credential_source,
            service_account_impersonation_url,
        } => {
            let form = [
                ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
                ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
                ("scope", SCOPE),
                ("audience", &audience),
                ("subject_token_type", &subject_token_type),
                ("subject_token", &credential_source.read(http)?),
            ];
            let token = exchange(http, &token_url, &form)?;
            service_account_impersonation_url
                .map_or(Ok(token.clone()), |url| impersonate(http, &url, &[], &token))
        }
    }
}

impl SubjectSource {
    fn read(&self, http: &Http) -> Result<String, BackendError> {
        let text = match (&self.file, &self.url, &self.environment_id) {
            (Some(path), _, None) => read_text(path)?,
            (None, Some(url), None) => String::from_utf8(
                http.send("GET", url, &Vec::from_iter(self.headers.clone()), &[])?.success()?,
            )?,
            _ => {
                return Err(BackendError::Credentials(
                    "isopod supports an external_account only with a file or a url as its source",
                ));
            }
        };
        let Some(field) = self.format.get("subject_token_field_name") else {
            return Ok(text.trim().into());
        };
        let document: Json = serde_json::from_str(&text)?;
        Ok(document[field]
            .as_str()
            .ok_or_else(|| BackendError::NoTokenField(field.to_string()))?
            .into())
    }
}

fn impersonate(
    http: &Http,
    url: &str,
    delegates: &[String],
    token: &str,
) -> Result<String, BackendError> {
    let headers = [
        ("content-type".into(), "application/json".into()),
        ("authorization".into(), format!("Bearer {token}")),
    ];
    let request = json!({"scope": [SCOPE], "delegates": delegates}).to_string();
    Ok(http.send("POST", url, &headers, request.as_bytes())?.json::<Token>()?.access_token)
}

fn sign_jwt(claims: &Json, pem: &str) -> Result<String, BackendError> {
    let der = BASE64_STANDARD
        .decode(pem.lines().filter(|line| !line.starts_with("-----")).collect::<String>())?;
    let key = RsaKeyPair::from_pkcs8(&der)
        .map_err(|_| BackendError::Credentials("the private_key is not an RSA key in PKCS #8"))?;

    let parts = [json!({"alg": "RS256", "typ": "JWT"}).to_string(), claims.to_string()];
    let message = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    let mut signature = vec![0; key.public().modulus_len()];
    key.sign(
        &RSA_PKCS1_SHA256,
        &ring::rand::SystemRandom::new(),
        message.as_bytes(),
        &mut signature,
    )
    .map_err(|_| BackendError::Credentials("cannot sign with the private_key"))?;
    Ok(format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}

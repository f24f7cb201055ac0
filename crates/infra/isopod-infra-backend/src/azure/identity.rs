//! Azure's clouds, and access tokens from Microsoft Entra ID in OpenTofu's order of methods.

use std::collections::HashMap;
use std::process::{Command, Stdio};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use isopod_aws::http::Http;
use isopod_base::lock;
use isopod_http::encode;
use serde::Deserialize;

use crate::settings::{Settings, read_text, variable};
use crate::{BackendError, oauth};

const IMDS_URL: &str = "http://169.254.169.254/metadata/identity/oauth2/token";
const PUBLIC_AUDIENCE: &str = "api://AzureADTokenExchange";
const JWT_BEARER: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
/// The CLI and managed identities hand out a cached token until five minutes before it expires.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(240);

/// An identity in one of Azure's clouds.
pub(crate) struct Identity {
    /// The host that describes the cloud, if it is not a well-known one.
    pub metadata_host: Option<String>,
    cloud: OnceLock<Cloud>,
    tenant: Option<String>,
    client: Option<String>,
    subscription: Option<String>,
    method: Method,
    /// The token for each resource, with the time at which it was fetched.
    tokens: Mutex<HashMap<String, (String, Instant)>>,
}

pub(crate) struct Cloud {
    login_url: String,
    assertion_audience: &'static str,
    pub resource_manager_url: String,
    pub resource_manager_audience: String,
    pub storage_suffix: String,
}

enum Method {
    Secret(String),
    /// Another provider's token, and a file that holds one. The file is read for each use.
    Assertion(Option<String>, Option<String>),
    /// The URL and the bearer token with which a CI system issues an assertion.
    AssertionRequest(String, String),
    /// A managed identity, with the endpoint that replaces the instance metadata service.
    Managed(Option<String>),
    Cli,
    /// The reason for which no token can be had. An access key needs none.
    Unavailable(&'static str),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CloudMetadata {
    authentication: Authentication,
    resource_manager: String,
    suffixes: Suffixes,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Authentication {
    login_endpoint: String,
    audiences: Vec<String>,
}

#[derive(Deserialize)]
struct Suffixes {
    storage: String,
}

#[derive(Deserialize)]
struct IssuedAssertion {
    value: String,
}

#[derive(Deserialize)]
struct Subscription {
    id: String,
}

impl Cloud {
    fn named(environment: &str) -> Result<Self, BackendError> {
        let (login, manager, storage) = match environment {
            "public" | "global" | "canary" => ("microsoftonline.com", "azure.com", "windows.net"),
            "usgovernment" | "usgovernmentl4" | "usgovernmentl5" | "dod" => {
                ("microsoftonline.us", "usgovcloudapi.net", "usgovcloudapi.net")
            }
            "china" => ("chinacloudapi.cn", "chinacloudapi.cn", "chinacloudapi.cn"),
            _ => {
                return Err(BackendError::InvalidSetting(
                    "the environment must be public, usgovernment or china",
                ));
            }
        };
        let login_url =
            variable("AZURE_AUTHORITY_HOST").unwrap_or(format!("https://login.{login}"));
        if !login_url.starts_with("https://") {
            return Err(BackendError::InvalidSetting("AZURE_AUTHORITY_HOST must be an https URL"));
        }
        Ok(Self {
            login_url,
            assertion_audience: match storage {
                "usgovcloudapi.net" => "api://AzureADTokenExchangeUSGov",
                "chinacloudapi.cn" => "api://AzureADTokenExchangeChina",
                _ => PUBLIC_AUDIENCE,
            },
            resource_manager_url: format!("https://management.{manager}"),
            resource_manager_audience: format!("https://management.core.{storage}/"),
            storage_suffix: format!("core.{storage}"),
        })
    }

    fn described_by(http: &Http, host: &str) -> Result<Self, BackendError> {
        let url = format!("https://{host}/metadata/endpoints?api-version=2023-11-01");
        let CloudMetadata { authentication, resource_manager, suffixes } =
            http.send("GET", &url, &[], &[])?.json()?;
        let audience = authentication.audiences.into_iter().next();
        Ok(Self {
            login_url: authentication.login_endpoint,
            assertion_audience: PUBLIC_AUDIENCE,
            resource_manager_url: resource_manager.trim_end_matches('/').into(),
            resource_manager_audience: audience
                .ok_or(BackendError::UnexpectedAnswer("it names no token audience"))?,
            storage_suffix: suffixes.storage,
        })
    }
}

/// Returns a value that may be given directly, in a file, or in both ways alike.
fn value_or_file(
    name: &str,
    value: Option<String>,
    path: Option<&str>,
) -> Result<Option<String>, BackendError> {
    let stored = path.map(read_text).transpose()?.map(|text| text.trim().to_owned());
    match (value, stored) {
        (Some(value), Some(stored)) if value != stored => {
            Err(BackendError::FileDiffers(name.into()))
        }
        (value, stored) => Ok(value.or(stored)),
    }
}

impl Identity {
    pub(crate) fn new(settings: &mut Settings) -> Result<Self, BackendError> {
        let mut flag =
            |name: &str| settings.optional_flag(name, &[&format!("ARM_{}", name.to_uppercase())]);
        let uses_oidc = flag("use_oidc") == Some(true);
        let uses_msi = flag("use_msi") == Some(true);
        let uses_aks = flag("use_aks_workload_identity") == Some(true);
        let uses_cli = flag("use_cli") != Some(false);

        let variables = ["ARM_OIDC_REQUEST_URL", "ACTIONS_ID_TOKEN_REQUEST_URL"];
        let request_url = settings.text("oidc_request_url", &variables);
        let variables = ["ARM_OIDC_REQUEST_TOKEN", "ACTIONS_ID_TOKEN_REQUEST_TOKEN"];
        let request = request_url.zip(settings.text("oidc_request_token", &variables));

        let mut text = |name: &str| settings.text(name, &[&format!("ARM_{}", name.to_uppercase())]);
        let mut paired = |name: &str| {
            let path = text(&format!("{name}_file_path"));
            value_or_file(name, text(name), path.as_deref())
        };
        let mut client = paired("client_id")?;
        let secret = paired("client_secret")?;
        let mut tenant = text("tenant_id");
        let token = text("oidc_token");
        let token_file = text("oidc_token_file_path");
        let msi_endpoint = variable("MSI_ENDPOINT").or(text("msi_endpoint"));
        let certificate = text("client_certificate").or(text("client_certificate_path"));
        text("client_certificate_password");

        // An incomplete method is an error. Falling back to the next would change the identity.
        let method = match (secret, request) {
            _ if certificate.is_some() => Method::Unavailable(
                "isopod does not support client_certificate; use a secret, OIDC or the Azure CLI",
            ),
            (Some(secret), _) => Method::Secret(secret),
            _ if uses_oidc && (token.is_some() || token_file.is_some()) => {
                Method::Assertion(token, token_file)
            }
            (_, Some((url, bearer))) if uses_oidc => Method::AssertionRequest(url, bearer),
            _ if uses_msi => Method::Managed(msi_endpoint),
            _ if uses_aks => {
                client = variable("AZURE_CLIENT_ID").or(client);
                tenant = variable("AZURE_TENANT_ID").or(tenant);
                Method::Assertion(None, variable("AZURE_FEDERATED_TOKEN_FILE"))
            }
            _ if uses_oidc => Method::Unavailable(
                "use_oidc needs oidc_token, oidc_token_file_path, or oidc_request_url with its token",
            ),
            _ if uses_cli => Method::Cli,
            _ => Method::Unavailable("use_cli is false, and no other method is configured"),
        };

        let metadata_host = text("metadata_host");
        let cloud = match (text("environment"), &metadata_host) {
            (_, Some(_)) => OnceLock::new(),
            (name, None) => Cloud::named(name.as_deref().unwrap_or("public"))?.into(),
        };
        let subscription = text("subscription_id");
        let tokens = Mutex::default();
        Ok(Self { metadata_host, cloud, tenant, client, subscription, method, tokens })
    }

    pub(crate) fn cloud(&self, http: &Http) -> Result<&Cloud, BackendError> {
        if let Some(cloud) = self.cloud.get() {
            return Ok(cloud);
        }
        let host = self.metadata_host.as_deref().unwrap_or_default();
        let cloud = Cloud::described_by(http, host).map_err(|why| {
            BackendError::context(format!("cannot use the metadata_host {host}"), why)
        })?;
        Ok(self.cloud.get_or_init(|| cloud))
    }

    /// Returns the configured subscription, or else the current one of the Azure CLI.
    pub(crate) fn subscription(&self) -> Result<String, BackendError> {
        match (&self.subscription, &self.method) {
            (Some(id), _) => Ok(id.clone()),
            (None, Method::Cli) => Ok(serde_json::from_slice::<Subscription>(&az(&["show"])?)?.id),
            (None, _) => Err(BackendError::MissingArgument("subscription_id")),
        }
    }

    /// Returns a token for a resource, such as `https://storage.azure.com`.
    pub(crate) fn token(&self, http: &Http, resource: &str) -> Result<String, BackendError> {
        let mut tokens = lock(&self.tokens);
        let earlier = tokens.get(resource).cloned();
        if let Some((token, _)) = earlier.clone().filter(|(_, at)| at.elapsed() < RENEWAL_INTERVAL)
        {
            return Ok(token);
        }
        match (self.fetch(http, resource), earlier) {
            (Ok(token), _) => {
                tokens.insert(resource.into(), (token.clone(), Instant::now()));
                Ok(token)
            }
            // The earlier token is likely still valid, and may be all that can save the state.
            (Err(_), Some((token, _))) => Ok(token),
            (Err(why), None) => Err(BackendError::context("cannot get Azure credentials", why)),
        }
    }

    fn fetch(&self, http: &Http, resource: &str) -> Result<String, BackendError> {
        let assertion = match &self.method {
            Method::Unavailable(why) => return Err(BackendError::Credentials(why)),
            Method::Cli => return self.token_of_cli(resource),
            Method::Managed(endpoint) => return self.managed_token(endpoint.as_deref(), resource),
            Method::Secret(secret) => {
                return self.exchange(http, resource, &[("client_secret", secret)]);
            }
            Method::Assertion(token, path) => {
                value_or_file("oidc_token", token.clone(), path.as_deref())?
                    .ok_or(BackendError::Credentials("AZURE_FEDERATED_TOKEN_FILE is not set"))?
            }
            Method::AssertionRequest(url, bearer) => {
                let mut url = url::Url::parse(url)?;
                if !url.query_pairs().any(|(name, _)| name == "audience") {
                    url.query_pairs_mut()
                        .append_pair("audience", self.cloud(http)?.assertion_audience);
                }
                let headers = [
                    ("authorization".into(), format!("Bearer {bearer}")),
                    ("accept".into(), "application/json; api-version=2.0".into()),
                ];
                http.send("GET", url.as_str(), &headers, &[])?.json::<IssuedAssertion>()?.value
            }
        };
        let proof = [("client_assertion_type", JWT_BEARER), ("client_assertion", &assertion)];
        self.exchange(http, resource, &proof)
    }

    /// Runs OAuth's client credentials grant.
    fn exchange(
        &self,
        http: &Http,
        resource: &str,
        proof: &[(&str, &str)],
    ) -> Result<String, BackendError> {
        let tenant = self.tenant.as_deref().ok_or(BackendError::MissingArgument("tenant_id"))?;
        let client = self.client.as_deref().ok_or(BackendError::MissingArgument("client_id"))?;
        let login = self.cloud(http)?.login_url.trim_end_matches('/');

        let url = format!("{login}/{}/oauth2/v2.0/token", encode(tenant));
        let scope = format!("{resource}/.default");
        let form = [("grant_type", "client_credentials"), ("client_id", client), ("scope", &scope)];
        oauth::exchange(http, &url, &[&form[..], proof].concat())
    }

    fn managed_token(
        &self,
        endpoint: Option<&str>,
        resource: &str,
    ) -> Result<String, BackendError> {
        let mut query = format!("resource={}", encode(resource));
        query.extend(self.client.iter().map(|id| format!("&client_id={}", encode(id))));
        let mut headers = vec![("metadata".to_owned(), "true".to_owned())];
        let http = Http::link_local()?;

        let app_service = variable("IDENTITY_ENDPOINT").zip(variable("IDENTITY_HEADER"));
        let answer = match (app_service, endpoint) {
            (Some((url, secret)), _) => {
                headers.push(("x-identity-header".into(), secret));
                http.send("GET", &format!("{url}?api-version=2019-08-01&{query}"), &headers, &[])
            }
            // Cloud Shell.
            (None, Some(url)) => {
                headers.push(("content-type".into(), oauth::FORM.into()));
                http.send("POST", url, &headers, query.as_bytes())
            }
            (None, None) => http.send(
                "GET",
                &format!("{IMDS_URL}?api-version=2018-02-01&{query}"),
                &headers,
                &[],
            ),
        };
        Ok(answer?.json::<oauth::Token>()?.access_token)
    }

    fn token_of_cli(&self, resource: &str) -> Result<String, BackendError> {
        let mut arguments = vec!["get-access-token", "--resource", resource];
        // The CLI refuses both together, and a subscription implies its tenant.
        match (&self.subscription, &self.tenant) {
            (Some(subscription), _) => arguments.extend(["--subscription", subscription]),
            (None, Some(tenant)) => arguments.extend(["--tenant", tenant]),
            (None, None) => {}
        }
        Ok(serde_json::from_slice::<oauth::Token>(&az(&arguments)?)?.access_token)
    }
}

/// Runs a subcommand of `az account`, and returns its JSON.
fn az(arguments: &[&str]) -> Result<Vec<u8>, BackendError> {
    let mut command = Command::new("az");
    command.arg("account").args(arguments).args(["--output", "json"]).stdin(Stdio::null());
    let output = command.output().map_err(BackendError::NoAzureCli)?;
    if !output.status.success() {
        return Err(BackendError::AzureCli(String::from_utf8_lossy(&output.stderr).trim().into()));
    }
    Ok(output.stdout)
}

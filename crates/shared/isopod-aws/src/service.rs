//! The region, the endpoint of each service, and the connection to them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use isopod_base::times::Timestamp;
use isopod_http::{Options, ProxySettings};

use crate::Failure;
use crate::arguments::{Arguments, read_text, variable};
use crate::http::{Answer, Http};
use crate::profile::SharedConfig;
use crate::{Call, Credentials, signature};

const DEFAULT_RETRIES: u32 = 5;
/// AWS refuses a signature that is five minutes off, and S3 one that is fifteen.
const SKEW_TOLERANCE_SECONDS: i64 = 240;
/// The services that this client calls, each with the old argument that sets its endpoint.
const SERVICES: [(&str, Option<&str>); 6] = [
    ("s3", Some("endpoint")),
    ("dynamodb", Some("dynamodb_endpoint")),
    ("sts", Some("sts_endpoint")),
    ("kms", None),
    ("sso", None),
    ("sso_oidc", None),
];

/// The endpoints of one region.
pub struct Services {
    /// The region that requests are signed for.
    pub region: String,
    pub(crate) sts_region: String,
    pub(crate) http: Http,
    custom_endpoints: BTreeMap<&'static str, String>,
    fips: bool,
    dual_stack: bool,
    /// The time by which the server's clock is ahead of ours, once it has refused a request.
    skew_seconds: AtomicI64,
}

impl Services {
    pub(crate) fn new(
        settings: &mut impl Arguments,
        shared: &SharedConfig,
    ) -> Result<Self, Failure> {
        let region = settings
            .text("region", &["AWS_REGION", "AWS_DEFAULT_REGION"])
            .or_else(|| shared.setting("region"))
            .ok_or("the argument \"region\" is required")?;
        let mut switch = |name: &str| {
            let given = settings.optional_flag(name, &[&format!("AWS_{}", name.to_uppercase())]);
            given.unwrap_or_else(|| shared.setting(name).is_some_and(|value| value == "true"))
        };
        let fips = switch("use_fips_endpoint");
        let dual_stack = switch("use_dualstack_endpoint");

        Ok(Self {
            sts_region: settings.text("sts_region", &[]).unwrap_or_else(|| region.clone()),
            region,
            http: connection(settings, shared)?,
            custom_endpoints: custom_endpoints(settings, shared)?,
            fips,
            dual_stack,
            skew_seconds: AtomicI64::new(0),
        })
    }

    /// Returns the URL of a service, if the user has set one.
    pub fn custom_endpoint(&self, service: &str) -> Option<&str> {
        self.custom_endpoints.get(service).map(String::as_str)
    }

    /// Returns the URL of a service, without a final slash.
    pub fn endpoint(&self, service: &str, region: &str) -> String {
        if let Some(url) = self.custom_endpoint(service) {
            return url.into();
        }
        let (domain, dual_stack_domain) = if region.starts_with("cn-") {
            ("amazonaws.com.cn", "api.amazonwebservices.com.cn")
        } else {
            ("amazonaws.com", "api.aws")
        };
        let fips = if self.fips { "-fips" } else { "" };
        match service {
            "sso" => format!("https://portal.sso.{region}.{domain}"),
            "sso_oidc" => format!("https://oidc.{region}.{domain}"),
            "s3" if self.dual_stack => format!("https://s3{fips}.dualstack.{region}.{domain}"),
            _ if self.dual_stack => format!("https://{service}{fips}.{region}.{dual_stack_domain}"),
            _ => format!("https://{service}{fips}.{region}.{domain}"),
        }
    }

    pub(crate) fn send_signed(
        &self,
        call: Call<'_>,
        region: &str,
        credentials: &Credentials,
    ) -> Result<Answer, Failure> {
        let send = |skew_seconds: i64| {
            let seconds = Timestamp::now().seconds() + skew_seconds;
            let time = Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000).rfc3339();
            let time = time.replace(['-', ':'], "");
            let headers = signature::signed_headers(call, region, credentials, &time)?;
            self.http.send(call.method, call.url, &headers, call.body)
        };
        let assumed = self.skew_seconds.load(Ordering::Relaxed);
        let answer = send(assumed)?;

        // As the SDKs do, a refused request is signed again by the server's clock.
        let date = answer.header("date").filter(|_| matches!(answer.status, 400 | 403));
        match date.and_then(parse_http_date).map(|time| time - Timestamp::now().seconds()) {
            Some(skew) if (skew - assumed).abs() > SKEW_TOLERANCE_SECONDS => {
                self.skew_seconds.store(skew, Ordering::Relaxed);
                send(skew)
            }
            _ => Ok(answer),
        }
    }
}

/// Converts `Sun, 06 Nov 1994 08:49:37 GMT` to seconds since the epoch.
fn parse_http_date(text: &str) -> Option<i64> {
    let since_epoch = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(since_epoch.as_secs().cast_signed())
}

fn connection(settings: &mut impl Arguments, shared: &SharedConfig) -> Result<Http, Failure> {
    let http_proxy = settings.text("http_proxy", &["HTTP_PROXY", "http_proxy"]);
    let https_proxy = settings.text("https_proxy", &["HTTPS_PROXY", "https_proxy"]);
    let no_proxy = settings.text("no_proxy", &["NO_PROXY", "no_proxy"]);
    let proxies =
        ProxySettings::lenient(http_proxy.as_deref(), https_proxy.as_deref(), no_proxy.as_deref());

    let bundle = settings.text("custom_ca_bundle", &["AWS_CA_BUNDLE"]);
    let authority = bundle.or_else(|| shared.setting("ca_bundle")).map(|path| read_text(&path));
    let options = Options { proxies, ..Options::default() };
    let mut http =
        Http::with_options(options, authority.transpose()?, None, settings.flag("insecure", &[]))?;

    http.retries = settings.number("max_retries", &[])?.unwrap_or(DEFAULT_RETRIES);
    http.min_wait = Duration::from_millis(500);
    http.max_wait = Duration::from_secs(20);
    Ok(http)
}

/// Finds the endpoints that the arguments, the environment or the profile set, in this order.
fn custom_endpoints(
    settings: &mut impl Arguments,
    shared: &SharedConfig,
) -> Result<BTreeMap<&'static str, String>, Failure> {
    let given = settings.nested("endpoints", |endpoints| {
        let known = ["s3", "dynamodb", "sts", "iam", "sso", "kms"];
        Ok(BTreeMap::from(known.map(|service| (service, endpoints.text(service, &[])))))
    })?;
    let mut given = given.unwrap_or_default();

    // The switch turns off what the SDK reads. OpenTofu reads the variables of single services itself.
    let switch = variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
        .or_else(|| shared.setting("ignore_configured_endpoint_urls"));
    let is_ignored = switch.is_some_and(|value| value.eq_ignore_ascii_case("true"));

    let mut endpoints = BTreeMap::new();
    for (service, old_argument) in SERVICES {
        let upper = service.to_uppercase();
        let old = old_argument.and_then(|name| settings.text(name, &[]));
        let url = given
            .remove(service)
            .flatten()
            .or(old)
            .or_else(|| variable(&format!("AWS_ENDPOINT_URL_{upper}")))
            .or_else(|| variable(&format!("AWS_{upper}_ENDPOINT")))
            .or_else(|| {
                let general = variable("AWS_ENDPOINT_URL").or_else(|| shared.endpoint(service));
                general.filter(|_| !is_ignored)
            });
        if let Some(url) = url {
            let scheme = if url.contains("://") { "" } else { "https://" };
            endpoints.insert(service, format!("{scheme}{}", url.trim_end_matches('/')));
        }
    }
    Ok(endpoints)
}

//! The settings for S3, from k3s's flags or from a Secret whose keys are named like them.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_aws::http::Http;
use isopod_aws::{Arguments, Aws, Bucket, Failure};
use isopod_base::units::parse_duration;
use isopod_http::{Options, ProxySettings, Timeouts, Url, encode};
use isopod_kube_types::core::{ConfigMap, Secret};

use super::S3Error;

/// The start of every flag's and key's name.
pub const PREFIX: &str = "etcd-s3-";
/// The namespace of the Secret, and of the ConfigMap that it may name.
pub const NAMESPACE: &str = "kube-system";

const AMAZON: &str = "s3.amazonaws.com";
const DEFAULT_REGION: &str = "us-east-1";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);
const PEM_START: &str = "-----BEGIN CERTIFICATE-----";
/// The services that k3s addresses as `BUCKET.HOST` unless it is told otherwise.
const VIRTUAL_HOST_DOMAINS: [&str; 4] =
    [".amazonaws.com", ".amazonaws.com.cn", "storage.googleapis.com", ".aliyuncs.com"];

/// A folder of a bucket, and the means to reach it. It has no `Debug`, since it holds keys.
#[derive(Clone)]
pub struct Settings {
    /// The number of scheduled snapshots to keep, if a Secret sets it.
    pub retention: Option<usize>,
    pub(super) timeout: Duration,
    bucket: String,
    folder: String,
    url: String,
    identity: Identity,
    authorities: Option<String>,
    skips_verification: bool,
    proxies: ProxySettings,
}

/// The settings of signing. Without keys, the usual sources of AWS's SDKs apply.
#[derive(Clone)]
struct Identity {
    region: String,
    access_key: Option<String>,
    secret_key: Option<String>,
    session_token: Option<String>,
}

/// The values that are not parsed yet, by their names without [`PREFIX`].
struct Values(BTreeMap<String, String>);

impl Settings {
    /// Parses flags, given by their names without [`PREFIX`].
    pub fn from_flags(flags: BTreeMap<String, String>) -> Result<Self, S3Error> {
        let mut values = Values(flags);
        let authorities = values.text("endpoint-ca").map(|ca| read_authorities(&ca)).transpose()?;
        Self::parse(values, authorities)
    }

    /// Returns the name of the ConfigMap from which a Secret takes CAs.
    pub fn config_map_name(secret: &Secret) -> Option<String> {
        Values::of_secret(secret).text("endpoint-ca-name")
    }

    /// Parses a Secret, with the ConfigMap that it names. No value is taken for a path.
    pub fn from_secret(secret: &Secret, config_map: Option<&ConfigMap>) -> Result<Self, S3Error> {
        let mut values = Values::of_secret(secret);
        let mut authorities = Vec::from_iter(values.text("endpoint-ca"));
        if values.text("endpoint-ca-name").is_some() {
            let map = config_map
                .ok_or_else(|| invalid("endpoint-ca-name", "a ConfigMap in kube-system"))?;
            let binary = map.binary_data.iter().map(|(_, pem)| String::from_utf8_lossy(&pem.0));
            authorities.extend(map.data.iter().map(|(_, pem)| pem.clone()));
            authorities.extend(binary.map(String::from));
            if authorities.is_empty() {
                return Err(invalid("endpoint-ca-name", "a ConfigMap with certificates"));
            }
        }
        Self::parse(values, (!authorities.is_empty()).then(|| authorities.join("\n")))
    }

    fn parse(mut values: Values, authorities: Option<String>) -> Result<Self, S3Error> {
        if authorities.as_ref().is_some_and(|pem| !pem.contains(PEM_START)) {
            return Err(invalid("endpoint-ca", "certificates in PEM"));
        }
        let bucket = values.text("bucket").filter(|name| is_word(name));
        let bucket = bucket.ok_or_else(|| invalid("bucket", "the name of a bucket"))?;
        let identity = Identity::parse(&mut values)?;
        let settings = Self {
            url: bucket_url(&mut values, &bucket, &identity.region)?,
            folder: folder(&values.text("folder").unwrap_or_default())?,
            retention: values.parse("retention", "a number", |text| text.parse().ok())?,
            timeout: timeout(&mut values)?,
            skips_verification: values.switch("skip-ssl-verify")?,
            proxies: proxies(&mut values)?,
            bucket,
            identity,
            authorities,
        };

        for name in values.0.keys() {
            tracing::warn!("ignoring the unknown setting {name:?} for S3");
        }
        Ok(settings)
    }

    /// Returns the folder as `s3://BUCKET/FOLDER`.
    pub fn location(&self) -> String {
        format!("s3://{}/{}", self.bucket, self.folder).trim_end_matches('/').to_owned()
    }

    pub(super) fn connect(&self) -> Result<Bucket, Failure> {
        // The wait for an answer includes the upload.
        let timeouts = Timeouts { response: self.timeout, ..Timeouts::default() };
        let options = Options { proxies: self.proxies.clone(), timeouts, ..Options::default() };
        let authorities = self.authorities.clone();
        let http = Http::with_options(options, authorities, None, self.skips_verification)?;
        let aws = Aws::new(&mut self.identity.clone())?.with_http(http);
        Ok(Bucket::new(aws, self.url.clone(), &self.folder))
    }
}

impl Identity {
    fn parse(values: &mut Values) -> Result<Self, S3Error> {
        let region = |name: &str| is_word(name).then(|| name.to_owned());
        let region = values.parse("region", "the name of a region", region)?;
        Ok(Self {
            region: region.unwrap_or_else(|| DEFAULT_REGION.into()),
            access_key: values.text("access-key"),
            secret_key: values.text("secret-key"),
            session_token: values.text("session-token"),
        })
    }
}

impl Arguments for Identity {
    fn text(&mut self, name: &str, variables: &[&str]) -> Option<String> {
        match name {
            "region" => Some(self.region.clone()),
            "access_key" => self.access_key.take(),
            "secret_key" => self.secret_key.take(),
            "token" => self.session_token.take(),
            _ => variables.iter().find_map(|name| isopod_aws::variable(name)),
        }
    }
}

impl Values {
    fn of_secret(secret: &Secret) -> Self {
        let entries = secret.data.iter().map(|(key, value)| {
            let name = key.strip_prefix(PREFIX).unwrap_or(key);
            (name.to_owned(), String::from_utf8_lossy(&value.0).into_owned())
        });
        Self(entries.collect())
    }

    /// Takes a value. An empty one counts as none, and one from a file often ends with a newline.
    fn text(&mut self, name: &str) -> Option<String> {
        let value = self.0.remove(name)?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    fn parse<T>(
        &mut self,
        name: &'static str,
        expected: &'static str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, S3Error> {
        self.text(name).map(|text| parse(&text).ok_or_else(|| invalid(name, expected))).transpose()
    }

    /// Takes a boolean, in Go's spellings.
    fn switch(&mut self, name: &'static str) -> Result<bool, S3Error> {
        let parse = |text: &str| match text.to_ascii_lowercase().as_str() {
            "true" | "t" | "1" => Some(true),
            "false" | "f" | "0" => Some(false),
            _ => None,
        };
        Ok(self.parse(name, "true or false", parse)?.unwrap_or(false))
    }
}

fn invalid(name: &'static str, expected: &'static str) -> S3Error {
    S3Error::Setting { name, expected }
}

fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// Reads CAs from a file or, as k3s does, from bundles in base64 with spaces between them.
fn read_authorities(value: &str) -> Result<String, S3Error> {
    let decode = |word| String::from_utf8(BASE64_STANDARD.decode(word).ok()?).ok();
    let inline: Option<Vec<_>> = value.split_whitespace().map(decode).collect();
    let inline = inline.map(|bundles| bundles.join("\n")).filter(|pem| pem.contains(PEM_START));
    let pem = inline.or_else(|| isopod_base::text::read(value).ok());
    pem.ok_or_else(|| invalid("endpoint-ca", "a readable file, or PEM in base64"))
}

fn bucket_url(values: &mut Values, bucket: &str, region: &str) -> Result<String, S3Error> {
    let scheme = if values.switch("insecure")? { "http" } else { "https" };
    let host = match values.text("endpoint").filter(|host| host != AMAZON) {
        Some(host) => host,
        None if region.starts_with("cn-") => format!("s3.{region}.amazonaws.com.cn"),
        None => format!("s3.{region}.amazonaws.com"),
    };
    let is_plain = !host.contains(['/', '@', '?', '#']);
    let url = Url::parse(&format!("{scheme}://{host}")).ok().filter(|_| is_plain);
    let url = url.ok_or_else(|| invalid("endpoint", "HOST or HOST:PORT, without a scheme"))?;

    let is_virtual_host = match values.text("bucket-lookup-type").as_deref() {
        // A wildcard certificate does not cover a name with dots.
        None | Some("auto") => {
            VIRTUAL_HOST_DOMAINS.iter().any(|domain| url.host().ends_with(domain))
                && !bucket.contains('.')
        }
        Some("dns") => true,
        Some("path") => false,
        Some(_) => return Err(invalid("bucket-lookup-type", "auto, dns or path")),
    };
    if is_virtual_host {
        Ok(format!("{scheme}://{bucket}.{host}/"))
    } else {
        Ok(format!("{scheme}://{host}/{}", encode(bucket)))
    }
}

fn folder(text: &str) -> Result<String, S3Error> {
    let segments = Vec::from_iter(text.split('/').filter(|segment| !["", "."].contains(segment)));
    if segments.contains(&"..") {
        return Err(invalid("folder", "a path without \"..\""));
    }
    Ok(segments.join("/"))
}

fn timeout(values: &mut Values) -> Result<Duration, S3Error> {
    let is_usable = |timeout: &Duration| !timeout.is_zero() && *timeout <= TIMEOUT_MAX;
    let parse = |text: &str| parse_duration(text).ok().filter(is_usable);
    Ok(values
        .parse("timeout", "a duration such as 5m, up to 24h", parse)?
        .unwrap_or(DEFAULT_TIMEOUT))
}

fn proxies(values: &mut Values) -> Result<ProxySettings, S3Error> {
    let parse = |url: &str| match url {
        "none" => Some(ProxySettings::default()),
        url => ProxySettings::new(Some(url), Some(url), None).ok(),
    };
    let given = values.parse("proxy", "a proxy's URL, or none", parse)?;
    Ok(given.unwrap_or_else(ProxySettings::lenient_from_environment))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bucket's URL and the location, or the name of the setting that is refused.
    fn outcome(line: &str) -> String {
        let pairs = line.split(' ').filter_map(|word| word.split_once('='));
        let flags = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        match Settings::from_flags(flags) {
            Ok(settings) => format!("{} {}", settings.url, settings.location()),
            Err(S3Error::Setting { name, .. }) => name.to_owned(),
            Err(other) => other.to_string(),
        }
    }

    #[test]
    fn settings_give_a_url_or_are_refused() {
        for (line, expected) in [
            ("bucket=b", "https://b.s3.us-east-1.amazonaws.com/ s3://b"),
            ("bucket=a.b region=eu-west-1", "https://s3.eu-west-1.amazonaws.com/a.b s3://a.b"),
            ("bucket=b region=cn-north-1", "https://b.s3.cn-north-1.amazonaws.com.cn/ s3://b"),
            ("bucket=b endpoint=h:9000 insecure=1 folder=/x//y/", "http://h:9000/b s3://b/x/y"),
            ("bucket=b endpoint=h bucket-lookup-type=dns proxy=none", "https://b.h/ s3://b"),
            ("folder=x", "bucket"),
            ("bucket=b/x", "bucket"),
            ("bucket=b endpoint=https://h", "endpoint"),
            ("bucket=b region=x/y", "region"),
            ("bucket=b folder=x/../y", "folder"),
            ("bucket=b bucket-lookup-type=host", "bucket-lookup-type"),
            ("bucket=b insecure=maybe", "insecure"),
            ("bucket=b retention=-1", "retention"),
            ("bucket=b timeout=0s", "timeout"),
            ("bucket=b proxy=gopher://h", "proxy"),
            ("bucket=b endpoint-ca=/nonexistent", "endpoint-ca"),
            ("bucket=b endpoint-ca=/dev/null", "endpoint-ca"),
        ] {
            assert_eq!(outcome(line), expected, "{line}");
        }
    }
}

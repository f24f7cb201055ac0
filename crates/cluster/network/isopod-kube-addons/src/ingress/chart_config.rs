//! Reads the HelmChartConfig by which k3s's users set up Traefik, without IO.
//!
//! The values are flattened to paths. Each path that the proxy can honour is taken out, and the
//! rest is reported by name, never with a value.

use std::collections::BTreeMap;

use isopod_kube_types::message;
use isopod_kube_types::meta::ObjectMeta;
use isopod_netfilter::Subnet;
use isopod_proxy::settings::ranges;
use isopod_proxy::{Config, Middleware};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::HTTPS_PORT;

/// The most paths that an Event names.
const REPORTED_MAX: usize = 20;
/// The lists of Traefik's own flags. Each flag becomes a path that keeps its dashes.
const ARGUMENT_LISTS: [&str; 2] = ["additionalArguments", "globalArguments"];
/// The places of the redirect in the chart's versions, and as a flag.
const REDIRECTS: [&str; 3] = [
    "ports.web.redirections.entryPoint",
    "ports.web.http.redirections.entryPoint",
    "--entrypoints.web.http.redirections.entrypoint",
];

message! {
    pub(super) struct HelmChartConfig is "helm.cattle.io/v1" "HelmChartConfig" {
        metadata: ObjectMeta = always("metadata"),
        spec: ChartConfigSpec = always("spec"),
    }
}

message! {
    pub(super) struct ChartConfigSpec {
        values: Value = omit_empty("values"),
        values_content: String = omit_empty("valuesContent"),
        values_secrets: Vec<Value> = omit_empty("valuesSecrets"),
    }
}

/// The settings that apply to all Ingresses.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Settings {
    /// The status with which all plain HTTP is sent to HTTPS.
    redirect_status: Option<u16>,
    logs_requests: bool,
    /// The peers whose `X-Forwarded-*` headers are believed.
    trusted_proxies: Vec<Subnet>,
    /// The peers that may name the client with the PROXY protocol.
    proxy_protocol: Vec<Subnet>,
}

#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) settings: Settings,
    /// The paths that have no effect.
    pub(super) ignored: Vec<String>,
}

/// The parser's message is left out, since it may quote a secret.
#[derive(Debug, thiserror::Error)]
#[error("spec.valuesContent is not a YAML mapping, so the earlier settings stay in force")]
pub(super) struct InvalidValues;

/// The values that have not been taken yet, by path.
#[derive(Default)]
struct Values(BTreeMap<String, Value>);

impl HelmChartConfig {
    pub(super) fn read(&self) -> Result<Reading, InvalidValues> {
        let ChartConfigSpec { values: structured, values_content, values_secrets } = &self.spec;
        let mut values = Values::default();
        for document in isopod_yaml::parse(values_content).map_err(|_| InvalidValues)? {
            let document = document.to_json().ok().filter(|it| it.is_object() || it.is_null());
            values.add("", &document.ok_or(InvalidValues)?);
        }
        values.add("", structured);

        let access_log =
            ["logs.access.enabled", "--accesslog"].map(|path| values.take(path, switch));
        let settings = Settings {
            redirect_status: values.take_redirect(),
            logs_requests: access_log.contains(&Some(true)),
            trusted_proxies: values.take_trusted("forwardedHeaders"),
            proxy_protocol: values.take_trusted("proxyProtocol"),
        };

        let mut ignored = Vec::from_iter(values.0.into_keys());
        ignored.extend((!values_secrets.is_empty()).then(|| "spec.valuesSecrets".into()));
        if let Some(rest @ 1..) = ignored.len().checked_sub(REPORTED_MAX) {
            ignored.truncate(REPORTED_MAX);
            ignored.push(format!("and {rest} more"));
        }
        Ok(Reading { settings, ignored })
    }
}

impl Settings {
    pub(super) fn apply(&self, config: &mut Config) {
        config.logs_requests |= self.logs_requests;
        for route in &mut config.routes {
            route.trusted_proxies.extend(&self.trusted_proxies);
            route.proxy_protocol.extend(&self.proxy_protocol);
        }

        // Traefik redirects before it routes, so also for a route that serves only HTTPS.
        let Some(status) = self.redirect_status else { return };
        for route in &mut config.routes {
            route.serves_http = true;
            route.middlewares.insert(0, Middleware::RedirectToHttps { status, port: HTTPS_PORT });
        }
    }
}

impl Values {
    fn add(&mut self, path: &str, value: &Value) {
        match value {
            Value::Null => {}
            Value::Object(members) => {
                let dot = if path.is_empty() { "" } else { "." };
                for (name, member) in members {
                    self.add(&format!("{path}{dot}{name}"), member);
                }
            }
            Value::Array(arguments) if ARGUMENT_LISTS.contains(&path) => {
                for argument in arguments {
                    match argument.as_str().filter(|text| text.starts_with("--")) {
                        Some(flag) => {
                            let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
                            self.0.insert(name.to_ascii_lowercase(), value.into());
                        }
                        None => drop(self.0.insert(path.into(), argument.clone())),
                    }
                }
            }
            _ => drop(self.0.insert(path.into(), value.clone())),
        }
    }

    /// Takes a value that `read` understands. Any other stays, to be reported.
    fn take<T>(&mut self, path: &str, read: impl Fn(&Value) -> Option<T>) -> Option<T> {
        let meaning = read(self.0.get(path)?)?;
        self.0.remove(path);
        Some(meaning)
    }

    /// Returns the `trustedIPs` of a mechanism. The proxy has one list for both entry points.
    fn take_trusted(&mut self, mechanism: &str) -> Vec<Subnet> {
        let mut trusted = Vec::new();
        for entry_point in ["web", "websecure"] {
            let rest = format!("{entry_point}.{mechanism}.trustedIPs");
            for path in [format!("ports.{rest}"), format!("--entrypoints.{rest}").to_lowercase()] {
                trusted.extend(self.take(&path, subnets).unwrap_or_default());
            }
        }
        trusted
    }

    /// Returns the status of a redirect from the entry point `web` to `websecure`.
    fn take_redirect(&mut self) -> Option<u16> {
        let is_https = |to: &Value| matches!(to.as_str()?, "websecure" | ":443").then_some(());
        let mut status = None;
        for path in ["ports.web.redirectTo", "ports.web.redirectTo.port"] {
            status = status.or(self.take(path, is_https).map(|()| 301));
        }

        for base in REDIRECTS {
            if self.take(&format!("{base}.to"), is_https).is_some() {
                self.take(&format!("{base}.scheme"), |scheme| (scheme == "https").then_some(()));
                let is_permanent = self.take(&format!("{base}.permanent"), switch).unwrap_or(true);
                status = Some(if is_permanent { 301 } else { 302 });
            }
        }
        status
    }
}

/// Reads a list of ranges, which a flag separates with commas.
fn subnets(value: &Value) -> Option<Vec<Subnet>> {
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let lists = items.iter().map(|item| ranges(item.as_str()?).ok());
    Some(lists.collect::<Option<Vec<_>>>()?.concat())
}

/// Reads a boolean, which a flag has as text.
fn switch(value: &Value) -> Option<bool> {
    value.as_bool().or_else(|| value.as_str()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(content: &str) -> Result<Reading, InvalidValues> {
        let mut config = HelmChartConfig::default();
        config.spec.values_content = content.into();
        config.read()
    }

    #[test]
    fn only_listed_and_valid_ranges_are_trusted() {
        let content = "{additionalArguments: ['--entryPoints.web.proxyProtocol.trustedIPs=10.0.0.0/8,fd00::/8'],
            ports: {web: {forwardedHeaders: {trustedIPs: [192.0.2.0/24], insecure: true}},
                websecure: {forwardedHeaders: {trustedIPs: [0.0.0.0/0, everybody]}}}}";
        let Reading { settings, ignored } = read(content).unwrap();

        assert_eq!(settings.trusted_proxies, ranges("192.0.2.0/24").unwrap());
        assert_eq!(settings.proxy_protocol, ranges("10.0.0.0/8,fd00::/8").unwrap());
        assert_eq!(
            ignored,
            ["ports.web.forwardedHeaders.insecure", "ports.websecure.forwardedHeaders.trustedIPs"]
        );
    }

    #[test]
    fn a_redirect_is_honoured_in_each_spelling_and_the_rest_is_named() {
        for (content, status, ignored) in [
            ("", None, ""),
            ("ports: {web: {redirectTo: websecure}}", Some(301), ""),
            ("ports: {web: {redirectTo: {port: websecure}}}", Some(301), ""),
            (
                "ports: {web: {redirections: {entryPoint: {to: websecure, scheme: https}}}}",
                Some(301),
                "",
            ),
            (
                "ports: {web: {http: {redirections: {entryPoint: {to: ':443', permanent: false}}}}}",
                Some(302),
                "",
            ),
            (
                "additionalArguments: ['--entryPoints.web.http.redirections.entryPoint.to=:443', '--token=hunter2']",
                Some(301),
                "--token",
            ),
            (
                "ports: {web: {redirections: {entryPoint: {to: other}}}}",
                None,
                "ports.web.redirections.entryPoint.to",
            ),
            (
                "{env: [{name: KEY, value: hunter2}], logs: {access: {enabled: true, format: json}}}",
                None,
                "env logs.access.format",
            ),
        ] {
            let reading = read(content).unwrap();
            assert_eq!(reading.settings.redirect_status, status, "{content}");
            assert_eq!(reading.ignored.join(" "), ignored, "{content}");
            assert_eq!(reading.settings.logs_requests, content.contains("access"));
        }
        assert!(read("ports: [").is_err() && read("text").is_err());
    }
}

//! Reads the HelmChartConfig by which k3s's users set up Traefik, without IO.
//!
//! The values are flattened to paths. Each path that the proxy can honour is taken out, and the
//! rest is reported by name, never with a value. One that may restrict access also closes its port.

use std::collections::BTreeMap;

use isopod_kube_auth::{NGINX_CLASS, NGINX_CONTROLLER};
use isopod_kube_ingress::Problem;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Key, message};
use isopod_netfilter::Subnet;
use isopod_proxy::settings::ranges;
use isopod_proxy::{Config, Middleware};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::HTTPS_PORT;
use super::nginx_config::NginxGuard;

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
/// Parts of the lowercase paths that restrict who reaches an Ingress, or that bring in settings
/// which may: entry points' guards, client certificates, addresses, and the choice of Ingresses.
const GUARDS: [&str; 23] = [
    ".address",
    ".asdefault",
    ".expose",
    ".hostip",
    ".middlewares",
    ".redirect",
    ".tls.options",
    "configfile",
    "envfrom",
    "env.traefik_",
    "extraobjects",
    "globalarguments",
    "additionalarguments",
    "loadbalancersourceranges",
    "providers.file",
    "providers.kubernetesingress.enabled",
    "providers.kubernetesingress.ingressclass",
    "providers.kubernetesingress.labelselector",
    "providers.kubernetesingress.namespaces",
    "service.enabled",
    "service.type",
    "tlsoptions",
    "valuessecrets",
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
    /// Whether ingress-nginx's Ingresses are served too. The authorizer of nodes reads this as well.
    pub(super) serves_nginx: bool,
    /// The guard in ingress-nginx's ConfigMap that closes those Ingresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) nginx_guard: Option<NginxGuard>,
    /// The peers whose `X-Forwarded-*` headers are believed.
    trusted_proxies: Vec<Subnet>,
    /// The peers that may name the client with the PROXY protocol.
    proxy_protocol: Vec<Subnet>,
    /// The first guard of port 80 that is not understood. It closes that port.
    unknown_http_guard: Option<String>,
    /// The same for port 443.
    unknown_https_guard: Option<String>,
    /// The first option of Traefik's provider for the Gateway API that may restrict it. It closes
    /// all Gateways.
    #[serde(skip_serializing_if = "Option::is_none")]
    unknown_gateway_guard: Option<String>,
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
        let mut settings = Settings {
            redirect_status: values.take_redirect(),
            logs_requests: access_log.contains(&Some(true)),
            serves_nginx: values.take_nginx_provider(),
            unknown_gateway_guard: values.take_gateway_provider(),
            trusted_proxies: values.take_trusted("forwardedHeaders"),
            proxy_protocol: values.take_trusted("proxyProtocol"),
            ..Settings::default()
        };

        values.add("spec.valuesSecrets", &Value::from(values_secrets.clone()));
        let guard_of = |entry_point| {
            let mut rest = values.0.iter();
            rest.find(|(path, value)| may_guard(path, value, entry_point))
                .map(|(path, _)| path.clone())
        };
        settings.unknown_http_guard = guard_of("web");
        settings.unknown_https_guard = guard_of("websecure");

        let mut ignored = Vec::from_iter(values.0.into_keys());
        if let Some(rest @ 1..) = ignored.len().checked_sub(REPORTED_MAX) {
            ignored.truncate(REPORTED_MAX);
            ignored.push(format!("and {rest} more"));
        }
        Ok(Reading { settings, ignored })
    }
}

/// Returns whether a value that is not understood may restrict access to an entry point.
fn may_guard(path: &str, value: &Value, entry_point: &str) -> bool {
    let path = path.to_ascii_lowercase();
    let own_place = ["ports.", "--entrypoints."].into_iter().find_map(|it| path.strip_prefix(it));
    let is_elsewhere = match own_place {
        Some(rest) => rest.split('.').next() != Some(entry_point),
        // These configure Traefik's own dashboard and metrics.
        None => ["ingressroute.", "metrics.", "--metrics.", "--tracing."]
            .iter()
            .any(|it| path.starts_with(it)),
    };

    let is_open = match path.rsplit('.').next().unwrap_or_default() {
        "type" => value == "LoadBalancer",
        "address" => matches!(value.as_str(), Some(":80" | ":443" | ":8000" | ":8443")),
        "exposedport" => *value == 80 || *value == 443,
        // Neither says who gets in.
        "priority" | "minversion" | "maxversion" | "ciphersuites" | "curvepreferences" => true,
        _ if path.starts_with("providers.file") => switch(value) == Some(false),
        "enabled" | "expose" | "default" => switch(value) == Some(true),
        _ => value == "" || switch(value) == Some(false),
    };
    !is_elsewhere && !is_open && GUARDS.iter().any(|part| path.contains(part))
}

impl Settings {
    /// Returns the settings that close both ports, for lack of the true ones.
    pub(super) fn closed(reason: &str) -> Self {
        let guard = Some(reason.to_owned());
        Self { unknown_http_guard: guard.clone(), unknown_https_guard: guard, ..Self::default() }
    }

    /// Returns the Event for an Ingress, if a port is closed.
    pub(super) fn problem(&self, ingress: Key) -> Option<Problem> {
        let (ports, guard) = match (&self.unknown_http_guard, &self.unknown_https_guard) {
            (Some(_), Some(guard)) => ("ports 80 and 443", guard),
            (Some(guard), None) => ("port 80", guard),
            (None, guard) => ("port 443", guard.as_ref()?),
        };
        let message = format!(
            "The Ingress is not served on {ports}: the built-in controller does not support {guard} \
             of the HelmChartConfig traefik, which may restrict access. Remove the value, or start \
             with --disable traefik and install a controller that does"
        );
        Some(Problem { ingress, reason: "UnsupportedChartValue", message })
    }

    /// Returns the reason why no Gateway may use port 80, and the same for port 443.
    pub(super) fn gateway_closures(&self) -> [Option<String>; 2] {
        [&self.unknown_http_guard, &self.unknown_https_guard].map(|own| {
            let guard = own.as_ref().or(self.unknown_gateway_guard.as_ref())?;
            Some(format!(
                "The built-in controller does not support {guard} of the HelmChartConfig traefik, \
                 which may restrict access"
            ))
        })
    }

    pub(super) fn apply(&self, config: &mut Config) {
        config.logs_requests |= self.logs_requests;
        for route in &mut config.routes {
            route.trusted_proxies.extend(&self.trusted_proxies);
            route.proxy_protocol.extend(&self.proxy_protocol);

            // Traefik redirects before it routes, so also for a route that serves only HTTPS.
            if let Some(status) = self.redirect_status {
                route.serves_http = true;
                route
                    .middlewares
                    .insert(0, Middleware::RedirectToHttps { status, port: HTTPS_PORT });
            }
            route.serves_http &= self.unknown_http_guard.is_none();
            route.serves_https &= self.unknown_https_guard.is_none();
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
            Value::Array(items) if items.is_empty() => {}
            Value::Array(variables) if path == "env" => {
                // Traefik reads any of its flags from such a variable.
                let names = variables.iter().filter_map(|variable| variable.get("name")?.as_str());
                for name in names.filter(|name| name.starts_with("TRAEFIK_")) {
                    self.0.insert(format!("env.{name}"), name.into());
                }
                self.0.insert(path.into(), value.clone());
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

    /// Returns whether Traefik's provider for ingress-nginx is on. With an option that may choose
    /// among its Ingresses or guard them, it stays off, and all its values are reported.
    fn take_nginx_provider(&mut self) -> bool {
        let mut switches = Vec::new();
        for (path, value) in &self.0 {
            // The chart's versions differ in the case of the name.
            let lowercase = path.trim_start_matches('-').to_ascii_lowercase();
            let Some(option) = lowercase.strip_prefix("providers.kubernetesingressnginx") else {
                continue;
            };
            match option {
                "" | ".enabled" if switch(value) == Some(true) => switches.push(path.clone()),
                _ if is_harmless_nginx_option(option, value) => {}
                _ => return false,
            }
        }

        for path in &switches {
            self.0.remove(path);
        }
        !switches.is_empty()
    }

    /// Takes the switch of the provider for the Gateway API, which is on by default here. Returns
    /// the path of a value that turns it off, or that may choose among its objects.
    fn take_gateway_provider(&mut self) -> Option<String> {
        const HARMLESS: [&str; 4] = [".experimental", ".nativelb", ".statusaddress", ".throttle"];

        let mut guard = None;
        self.0.retain(|path, value| {
            let lowercase = path.trim_start_matches('-').to_ascii_lowercase();
            let is_guard = match lowercase.strip_prefix("providers.kubernetesgateway") {
                None => false,
                Some("" | ".enabled") if switch(value) == Some(true) => return false,
                Some(option) => value != "" && !HARMLESS.iter().any(|it| option.starts_with(it)),
            };
            if is_guard {
                guard.get_or_insert_with(|| path.clone());
            }
            true
        });
        guard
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

/// Returns whether an option of that provider, such as `.ingressclass`, restricts nothing.
fn is_harmless_nginx_option(option: &str, value: &Value) -> bool {
    const TUNING: [&str; 5] = ["buffer", "publish", "throttle", "timeout", "upstream"];

    match option {
        "" | ".enabled" => false,
        ".controllerclass" => value == NGINX_CONTROLLER,
        ".ingressclass" => value == NGINX_CLASS,
        _ if value == "" || switch(value) == Some(false) => true,
        _ => TUNING.iter().any(|word| option.contains(word)),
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
    fn a_choice_among_gateways_closes_them_all() {
        for (options, is_closed, ignored) in [
            ("enabled: true", false, 0),
            ("enabled: true, experimentalChannel: true, labelselector: ''", false, 2),
            ("enabled: false", true, 1),
            ("enabled: true, namespaces: [a]", true, 1),
        ] {
            let reading =
                read(&format!("providers: {{kubernetesGateway: {{{options}}}}}")).unwrap();
            let closed = reading.settings.gateway_closures().map(|reason| reason.is_some());
            assert_eq!((closed, reading.ignored.len()), ([is_closed; 2], ignored), "{options}");
            assert_eq!(reading.settings.problem(Key::new("a", "b")), None);
        }
    }

    #[test]
    fn a_guard_that_is_not_understood_closes_its_port() {
        for (content, is_http_served, is_https_served) in [
            ("ports: {websecure: {middlewares: [a-b@kubernetescrd]}}", true, false),
            ("ports: {web: {http: {middlewares: [a]}}}", false, true),
            ("additionalArguments: ['--entryPoints.websecure.http.tls.options=mtls']", true, false),
            ("additionalArguments: ['--entrypoints.web.address=127.0.0.1:80']", false, true),
            ("ports: {web: {expose: {default: false}}}", false, true),
            ("ports: {web: {redirectTo: other}}", false, true),
            ("tlsOptions: {default: {clientAuth: {secretNames: [ca]}}}", false, false),
            ("service: {loadBalancerSourceRanges: [10.0.0.0/8]}", false, false),
            ("service: {type: ClusterIP}", false, false),
            ("providers: {kubernetesIngress: {namespaces: [a]}}", false, false),
            ("providers: {file: {enabled: true}}", false, false),
            ("env: [{name: TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES, value: a}]", false, false),
            (
                "ports: {web: {middlewares: [], exposedPort: 80, expose: {default: true}}}",
                true,
                true,
            ),
            ("ports: {web: {redirectTo: {port: websecure, priority: 9}}}", true, true),
            ("ports: {traefik: {middlewares: [a], expose: false}}", true, true),
            ("ingressRoute: {dashboard: {middlewares: [a]}}", true, true),
            ("tlsOptions: {default: {minVersion: VersionTLS12}}", true, true),
            (
                "{service: {type: LoadBalancer}, env: [{name: TZ}], deployment: {replicas: 2}}",
                true,
                true,
            ),
        ] {
            let settings = read(content).unwrap().settings;
            let mut config = Config::default();
            config.routes.push(isopod_proxy::Route::new(
                "a",
                "",
                isopod_proxy::PathMatch::Fallback,
            ));
            settings.apply(&mut config);

            let route = &config.routes[0];
            assert_eq!(
                (route.serves_http, route.serves_https),
                (is_http_served, is_https_served),
                "{content}"
            );
            assert_eq!(
                settings.problem(Key::new("", "a")).is_none(),
                is_http_served && is_https_served
            );
        }

        let mut config = HelmChartConfig::default();
        config.spec.values_secrets.push("unread".into());
        assert_eq!(config.read().unwrap().settings, Settings::closed("spec.valuesSecrets"));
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

    #[test]
    fn ingress_nginx_is_served_only_without_an_unknown_restriction() {
        for (options, is_served) in [
            ("enabled: true", true),
            ("enabled: true, ingressClass: nginx, watchNamespace: '', proxyReadTimeout: 9", true),
            ("enabled: false", false),
            ("ingressClass: nginx", false),
            ("enabled: true, watchNamespace: shop", false),
            ("enabled: true, globalAuthURL: 'http://sso'", false),
            ("enabled: true, controllerClass: example.com/internal", false),
        ] {
            let content = format!("providers: {{kubernetesIngressNGINX: {{{options}}}}}");
            let Reading { settings, ignored } = read(&content).unwrap();
            assert_eq!(
                settings,
                Settings { serves_nginx: is_served, ..Settings::default() },
                "{options}"
            );
            assert!(is_served || !ignored.is_empty(), "{options}");
        }

        let settings =
            read("additionalArguments: [--providers.kubernetesIngressNGINX]").unwrap().settings;
        assert_eq!(serde_json::json!(settings)["servesNginx"], true);
    }
}

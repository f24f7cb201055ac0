//! The annotations under `nginx.ingress.kubernetes.io/`.

use isopod_kube_types::networking::Ingress;
use isopod_proxy::settings::{body_limit, protocol, ranges, switch};
use isopod_proxy::{Middleware, SettingError, StickyCookie, User};

use super::{Annotations, Fault, NGINX, Settings, auth_secret};
use crate::{Cluster, secret_text};

/// The redirect of `ssl-redirect`.
pub(crate) const TO_HTTPS: Middleware = Middleware::RedirectToHttps { status: 308, port: 443 };
/// ingress-nginx's default for `proxy-body-size`.
const DEFAULT_BODY_SIZE: &str = "1m";

/// The starts of the names that restrict nothing. Some only adjust a guard such as `auth-url`, which
/// closes the Ingress by itself.
const HARMLESS: [&str; 67] = [
    "affinity-",
    "app-root",
    "auth-always-set-cookie",
    "auth-cache-",
    "auth-keepalive",
    "auth-method",
    "auth-proxy-set-headers",
    "auth-realm",
    "auth-request-redirect",
    "auth-response-headers",
    "auth-secret-type",
    "auth-signin",
    "auth-snippet",
    "auth-tls-error-page",
    "auth-tls-verify-depth",
    "canary-",
    "client-body-buffer-size",
    "connection-proxy-header",
    "cors-",
    "custom-headers",
    "custom-http-errors",
    "default-backend",
    "disable-proxy-intercept-errors",
    "enable-access-log",
    "enable-cors",
    "enable-influxdb",
    "enable-opentelemetry",
    "enable-opentracing",
    "enable-rewrite-log",
    "fastcgi-",
    "from-to-www-redirect",
    "global-rate-limit-",
    "http2-push-preload",
    "influxdb-",
    "limit-allowlist",
    "limit-burst-multiplier",
    "limit-rate",
    "limit-whitelist",
    "load-balance",
    "mirror-",
    "modsecurity-transaction-id",
    "opentelemetry-",
    "opentracing-",
    "permanent-redirect-code",
    "preserve-trailing-slash",
    "proxy-buffer",
    "proxy-busy-buffers-size",
    "proxy-connect-timeout",
    "proxy-cookie-",
    "proxy-http-version",
    "proxy-max-temp-file-size",
    "proxy-next-upstream",
    "proxy-read-timeout",
    "proxy-redirect-",
    "proxy-request-buffering",
    "proxy-send-timeout",
    "proxy-ssl-",
    "relative-redirects",
    "secure-backends",
    "server-alias",
    "service-upstream",
    "session-cookie-",
    "ssl-ciphers",
    "ssl-prefer-server-ciphers",
    "temporal-redirect-code",
    "upstream-",
    "use-port-in-redirects",
];

/// The options of the session cookie, each with Traefik's name. Of two lifetimes, the later wins.
const COOKIE_OPTIONS: [(&str, &str); 7] = [
    ("domain", "domain"),
    ("expires", "maxage"),
    ("max-age", "maxage"),
    ("name", "name"),
    ("path", "path"),
    ("samesite", "samesite"),
    ("secure", "secure"),
];

/// Returns whether ignoring an annotation lets no request through that ingress-nginx would stop.
pub(super) fn is_harmless(option: &str, value: &str, all: &Annotations<'_>) -> bool {
    let is_false = |value: &str| switch(value) == Ok(false);
    match option {
        "auth-tls-pass-certificate-to-upstream"
        | "enable-global-auth"
        | "enable-modsecurity"
        | "enable-owasp-core-rules"
        | "ssl-passthrough" => is_false(value),
        "auth-tls-verify-client" | "proxy-ssl-verify" => value == "off",
        "global-rate-limit" | "limit-connections" | "limit-rpm" | "limit-rps" => value == "0",
        "auth-tls-secret" => all.get(NGINX, "auth-tls-verify-client") == Some("off"),
        "modsecurity-snippet" => all.get(NGINX, "enable-modsecurity").is_some_and(is_false),
        "canary" => !all.is_canary(),
        _ => HARMLESS.iter().any(|start| option.starts_with(start)),
    }
}

pub(super) fn read(
    annotations: &mut Annotations<'_>,
    ingress: &Ingress,
    cluster: &dyn Cluster,
    settings: &mut Settings,
) -> Result<(), Fault> {
    let has_tls = !ingress.spec.tls.is_empty() || settings.options.has_automatic_tls;
    let is_for_nginx = cluster.is_for_nginx(ingress);
    if is_for_nginx && let Some(guard) = cluster.nginx_guard() {
        return Err(Fault::NginxGuard(guard));
    }

    let ssl_redirect = annotations.take(NGINX, "ssl-redirect", switch)?;
    let redirects = ssl_redirect == Some(true) && has_tls;
    if annotations.take(NGINX, "force-ssl-redirect", switch)? == Some(true) || redirects {
        settings.redirect = Some(TO_HTTPS);
    }
    settings.redirects_tls_hosts = is_for_nginx && ssl_redirect != Some(false);

    let body_size = match annotations.take(NGINX, "proxy-body-size", body_limit)? {
        None if is_for_nginx => body_limit(DEFAULT_BODY_SIZE).expect("the default is valid"),
        given => given.flatten(),
    };

    // nginx returns a redirect before it checks access.
    let steps = [
        redirect(annotations)?,
        annotations.take(NGINX, "denylist-source-range", ranges)?.map(Middleware::Deny),
        annotations.take(NGINX, "allowlist-source-range", ranges)?.map(Middleware::Allow),
        annotations.take(NGINX, "whitelist-source-range", ranges)?.map(Middleware::Allow),
        basic_auth(annotations, ingress, cluster)?,
        body_size,
        annotations.take_tuning(NGINX, "x-forwarded-prefix", settings, forwarded_prefix),
    ];
    settings.middlewares.extend(steps.into_iter().flatten());
    // All guards apply, which is stricter than `any`.
    annotations.take_tuning(NGINX, "satisfy", settings, only("all"));

    annotations.take(NGINX, "use-regex", switch)?;
    settings.rewrite_target = annotations.take(NGINX, "rewrite-target", rewrite_target)?;
    settings.protocol = annotations.take_tuning(NGINX, "backend-protocol", settings, protocol);
    settings.sticky = sticky_cookie(annotations, settings);
    Ok(())
}

/// Reads a redirect to another URL. As in ingress-nginx, the temporal one wins, and a status outside
/// its range gives way to the default.
fn redirect(annotations: &mut Annotations<'_>) -> Result<Option<Middleware>, Fault> {
    let number = |text: &str| text.parse().map_err(|_| SettingError::invalid(text, "a number"));
    let mut chosen = None;
    for (option, usual, last) in [("permanent-redirect", 301, 308), ("temporal-redirect", 302, 307)]
    {
        let Some(location) = annotations.take(NGINX, option, redirect_url)? else { continue };
        let code: Option<i64> = annotations.take(NGINX, &format!("{option}-code"), number)?;
        let status = code.and_then(|code| u16::try_from(code).ok());
        let status = status.filter(|status| (300..=last).contains(status)).unwrap_or(usual);
        chosen = Some(Middleware::Redirect { status, location });
    }
    Ok(chosen)
}

fn redirect_url(url: &str) -> Result<String, SettingError> {
    let is_known = |piece: &str| {
        let mut words = piece.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        words.next().is_some_and(|name| Middleware::REDIRECT_VARIABLES.contains(&name))
    };
    let is_valid = ["http://", "https://", "$scheme://", "/"].iter().any(|it| url.starts_with(it))
        && url.bytes().all(|byte| byte.is_ascii_graphic())
        && url.split('$').skip(1).all(is_known);
    if is_valid {
        return Ok(url.to_owned());
    }
    let variables = Middleware::REDIRECT_VARIABLES.join(", $");
    Err(SettingError::invalid(url, format!("a URL with no other variables than ${variables}")))
}

fn basic_auth(
    annotations: &mut Annotations<'_>,
    ingress: &Ingress,
    cluster: &dyn Cluster,
) -> Result<Option<Middleware>, Fault> {
    // Without the type, the other annotations stay unread and so refuse the Ingress.
    if annotations.take(NGINX, "auth-type", only("basic"))?.is_none() {
        return Ok(None);
    }
    annotations.take(NGINX, "auth-secret-type", only("auth-file"))?;
    let realm = annotations.take(NGINX, "auth-realm", Ok)?.unwrap_or_default().to_owned();

    let users = annotations.take(NGINX, "auth-secret", |name| {
        let secret = auth_secret(ingress).and_then(|key| cluster.secret(&key));
        let file = secret.and_then(|secret| secret_text(&secret, "auth"));
        let unusable =
            || SettingError::invalid(name, "a Secret of this namespace with the key auth");
        User::parse_list(&file.ok_or_else(unusable)?)
    })?;
    let users =
        users.ok_or_else(|| Fault::new(format!("{NGINX}auth-secret"), SettingError::Missing))?;
    Ok(Some(Middleware::BasicAuth { realm, users, removes_header: true }))
}

fn sticky_cookie(
    annotations: &mut Annotations<'_>,
    settings: &mut Settings,
) -> Option<StickyCookie> {
    annotations.take_tuning(NGINX, "affinity", settings, only("cookie"))?;
    let mut cookie = StickyCookie::for_service("");
    for (option, value) in [("name", "INGRESSCOOKIE"), ("httponly", "true")] {
        cookie.set(option, value).expect("a known option");
    }
    for (own, option) in COOKIE_OPTIONS {
        let name = format!("session-cookie-{own}");
        annotations.take_tuning(NGINX, &name, settings, |value| cookie.set(option, value));
    }
    Some(cookie)
}

fn forwarded_prefix(prefix: &str) -> Result<Middleware, SettingError> {
    if prefix.contains('$') || !prefix.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(SettingError::invalid(prefix, "a path without variables"));
    }
    Ok(Middleware::RequestHeader("x-forwarded-prefix".into(), prefix.into()))
}

fn rewrite_target(target: &str) -> Result<String, SettingError> {
    let has_only_groups =
        target.split('$').skip(1).all(|it| it.starts_with(|c: char| c.is_ascii_digit()));
    if target.starts_with(['/', '$']) && has_only_groups && !target.contains('?') {
        return Ok(target.to_owned());
    }
    Err(SettingError::invalid(target, "a path with $1 to $9 as its only variables"))
}

/// Returns a parser for an annotation of which one value is supported.
fn only(supported: &'static str) -> impl Fn(&str) -> Result<(), SettingError> {
    move |value| if value == supported { Ok(()) } else { Err(SettingError::Unsupported) }
}

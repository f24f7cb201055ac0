//! Ingresses, and the routes and Events that they give.

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_kube_types::core::{Secret, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Key};
use serde_json::{Value, json};

use crate::{Cluster, Reach, Routes, TraefikMiddleware, automatic_hosts};

const USERS: &str = "me:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";

fn typed<T: Json>(json: Value) -> Arc<T> {
    Arc::new(T::from_json(&json).unwrap())
}

struct Shop;

impl Cluster for Shop {
    fn is_for_nginx(&self, ingress: &Ingress) -> bool {
        ingress.metadata.namespace == "nginx"
    }

    fn service(&self, key: &Key) -> Option<(Arc<Service>, Vec<Arc<EndpointSlice>>)> {
        // A Service is shared with the namespace that has its name.
        let annotations = json!({"proxy.isopod.io/share-with": format!("x, {}", key.name)});
        let metadata = json!({"name": key.name, "annotations": annotations});
        let service = json!({"metadata": metadata, "spec": {"ports": [{"port": 80}]}});
        let slice = json!({"ports": [{"port": 8080}], "endpoints": [{"addresses": ["10.42.0.2"]}]});
        Some((typed(service), vec![typed(slice)]))
    }

    /// A Secret has one key, which is its name.
    fn secret(&self, key: &Key) -> Option<Arc<Secret>> {
        Some(typed(json!({"data": {&key.name: STANDARD.encode(USERS)}})))
    }

    fn middlewares(&self) -> Vec<Arc<TraefikMiddleware>> {
        let chain = json!({"chain": {"middlewares": [{"name": "strip"}, {"name": "zip", "namespace": "x"}]}});
        let all = [
            ("shop", "login", json!({"basicAuth": {"secret": "users"}})),
            ("shop", "strip", json!({"stripPrefix": {"prefixes": ["/a", "/b"]}})),
            ("shop", "both", chain),
            ("shop", "sso", json!({"forwardAuth": {"address": "http://sso"}})),
            ("x", "zip", json!({"compress": {}})),
            ("x", "login", json!({"basicAuth": {"secret": "users"}})),
            ("x", "y-z", json!({"compress": {}})),
            ("x-y", "z", json!({"compress": {}})),
        ];
        let object = |(namespace, name, spec)| json!({"metadata": {"namespace": namespace, "name": name}, "spec": spec});
        all.map(object).map(typed).into()
    }

    fn reach(&self, namespace: &str, _: SocketAddr) -> Reach {
        if namespace == "closed" {
            Reach::Blocked(Key::new(namespace, "deny"))
        } else {
            Reach::Open
        }
    }
}

/// Returns an Ingress for a path. Its annotations are `NAME=VALUE`, with short domains.
fn ingress(namespace: &str, path: &str, annotations: &str) -> Arc<Ingress> {
    let pairs = annotations.split_whitespace().filter_map(|pair| pair.split_once('='));
    let annotations = Value::from_iter(pairs.map(|(name, value)| {
        let name = name.replace("nginx/", "nginx.ingress.kubernetes.io/");
        (
            name.replace("traefik/", "traefik.ingress.kubernetes.io/")
                .replace("own/", "proxy.isopod.io/"),
            value,
        )
    }));
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let paths = json!([{"path": path, "pathType": "Prefix", "backend": backend}]);
    typed(json!({"metadata": {"namespace": namespace, "name": "web", "annotations": annotations},
        "spec": {"rules": [{"host": "shop.test", "http": {"paths": paths}}]}}))
}

fn build(ingresses: &[Arc<Ingress>]) -> Routes {
    Routes::build(ingresses, &Shop)
}

#[test]
fn annotations_become_steps() {
    for (annotations, steps, reasons) in [
        ("meta.helm.sh/release-name=a nginx/ssl-redirect=true", "", ""),
        ("nginx/force-ssl-redirect=true nginx/proxy-body-size=1m", "RedirectToHttps BodyLimit", ""),
        (
            "nginx/whitelist-source-range=::1 nginx/denylist-source-range=10.0.0.0/8",
            "Deny Allow",
            "",
        ),
        ("nginx/auth-type=basic nginx/auth-secret=shop/auth", "BasicAuth", ""),
        ("own/rate-limit=5/s own/maintenance=true own/renew=1", "Maintenance RateLimit", ""),
        ("own/forward-auth=http://web/check own/trusted-proxies=::1", "ForwardAuth", ""),
        ("own/forward-auth=http://web:9/check", "ForwardAuth", "InvalidBackend"),
        ("own/forward-auth=http://shop.sso.svc/check", "ForwardAuth", ""),
        ("own/forward-auth=http://web.shop.svc.cluster.local/check", "ForwardAuth", ""),
        ("own/forward-auth=http://blog.sso.svc/check", "ForwardAuth", "InvalidBackend"),
        ("own/forward-auth=http://shop.closed.svc/", "ForwardAuth", "BlockedByNetworkPolicy"),
        ("own/health-path=/up", "", ""),
        ("own/forward-auth-headers=Remote-User", "Refuse", "InvalidAnnotation"),
        ("own/tls=auto own/certificate=/etc/a.pem", "Refuse", "InvalidAnnotation"),
        ("own/tls=auto own/redirect-to=b.test", "Redirect", ""),
        ("nginx/rewrite-target=/$1", "Rewrite", ""),
        ("nginx/rewrite-target=/admin", "", ""),
        (
            "nginx/proxy-read-timeout=9 nginx.org/client-max-body-size=1m",
            "",
            "IgnoredAnnotation IgnoredAnnotation",
        ),
        (
            "own/tls=auto own/hsts=true own/strip-prefix=true",
            "RedirectToHttps Hsts StripPrefix",
            "",
        ),
        (
            "traefik/router.middlewares=shop-login@kubernetescrd,shop-both@kubernetescrd",
            "BasicAuth StripPrefix",
            "IgnoredAnnotation",
        ),
    ] {
        let routes = build(&[ingress("shop", "/admin", annotations)]);
        let reported = Vec::from_iter(routes.problems.iter().map(|problem| problem.reason));
        assert_eq!(reported.join(" "), reasons, "{annotations}");

        let middlewares = routes.into_config().routes.remove(0).middlewares;
        let names = middlewares.iter().map(|step| format!("{step:?}"));
        let names =
            names.map(|text| String::from_iter(text.chars().take_while(char::is_ascii_alphabetic)));
        assert_eq!(Vec::from_iter(names).join(" "), steps, "{annotations}");
    }
}

#[test]
fn a_redirect_precedes_the_guards_and_has_the_status_of_ingress_nginx() {
    let permanent = "nginx/permanent-redirect=https://a.test$request_uri";
    let temporal = "nginx/temporal-redirect=http://b.test/?c=d";
    for (annotations, status, location) in [
        (permanent.to_owned(), 301, "https://a.test$request_uri"),
        (
            format!("{permanent} nginx/permanent-redirect-code=308"),
            308,
            "https://a.test$request_uri",
        ),
        (
            format!("{permanent} nginx/permanent-redirect-code=200"),
            301,
            "https://a.test$request_uri",
        ),
        (format!("{temporal} {permanent}"), 302, "http://b.test/?c=d"),
        (format!("{temporal} nginx/temporal-redirect-code=307"), 307, "http://b.test/?c=d"),
        (format!("{temporal} nginx/temporal-redirect-code=308"), 302, "http://b.test/?c=d"),
    ] {
        let annotations = format!("{annotations} nginx/whitelist-source-range=::1");
        let routes = build(&[ingress("shop", "/", &annotations)]);
        assert_eq!(routes.problems, [], "{annotations}");

        let expected = isopod_proxy::Middleware::Redirect { status, location: location.into() };
        assert_eq!(routes.into_config().routes[0].middlewares[0], expected, "{annotations}");
    }
}

#[test]
fn an_annotation_that_guards_nothing_is_only_reported() {
    for annotations in [
        "nginx/affinity=none",
        "nginx/affinity=cookie nginx/session-cookie-name=a;b",
        "nginx/auth-signin=http://sso nginx/auth-url=",
        "nginx/auth-tls-secret=shop/ca nginx/auth-tls-verify-client=off",
        "nginx/backend-protocol=AUTO_HTTP",
        "nginx/canary=false nginx/canary-weight=10",
        "nginx/configuration-snippet= nginx/rewrite-target= nginx/ssl-redirect=",
        "nginx/enable-global-auth=false nginx/ssl-passthrough=False",
        "nginx/enable-modsecurity=false nginx/modsecurity-snippet=deny",
        "nginx/limit-rps=0 nginx/limit-whitelist=10.0.0.0/8",
        "nginx/mirror-target=http://copy nginx/custom-headers=shop/headers",
        "nginx/proxy-ssl-verify=off nginx/proxy-ssl-verify-depth=2",
        "nginx/satisfy=any",
        "nginx/ssl-ciphers=HIGH nginx/use-port-in-redirects=true",
        "nginx/x-forwarded-prefix=/$1",
        "traefik/router.entrypoints= traefik/router.priority=",
        "traefik/preserve-host=true",
    ] {
        let routes = build(&[ingress("shop", "/admin", annotations)]);
        assert!(routes.backend("shop.test", "/admin/users", false).is_some(), "{annotations}");
        assert!(routes.backend("shop.test", "/admins", false).is_none(), "{annotations}");
        assert!(!routes.problems.is_empty(), "{annotations}");
        assert!(routes.problems.iter().all(|it| it.reason == "IgnoredAnnotation"), "{annotations}");
    }
}

#[test]
fn a_guard_that_is_not_understood_closes_its_paths() {
    for annotations in [
        "nginx/auth-url=http://sso",
        "nginx/auth-tls-verify-client=on",
        "nginx/auth-type=digest nginx/auth-secret=auth",
        "nginx/auth-type=basic",
        "nginx/auth-secret=auth",
        "nginx/auth-type=basic nginx/auth-secret=other/auth",
        "nginx/auth-type=basic nginx/auth-secret=password",
        "nginx/whitelist-source-range=",
        "nginx/whitelist-source-range=10.0.0.0/33",
        "nginx/whitelist-source-ranges=10.0.0.0/8",
        "nginx/configuration-snippet=deny",
        "nginx/limit-rps=5",
        "nginx/auth-url=http://sso nginx/auth-signin=http://sso nginx/satisfy=any",
        "nginx/auth-type= nginx/auth-secret=auth",
        "nginx/auth-tls-secret=shop/ca",
        "nginx/auth-tls-secret=shop/ca nginx/auth-tls-verify-client=optional",
        "nginx/auth-tls-match-cn=CN=me nginx/auth-tls-verify-client=off",
        "nginx/enable-global-auth=true",
        "nginx/enable-modsecurity=true",
        "nginx/modsecurity-snippet=deny",
        "nginx/permanent-redirect=https://other.test/$1",
        "nginx/permanent-redirect=other.test",
        "nginx/temporal-redirect=https://other.test$hostname",
        "nginx/temporal-redirect=https://other.test nginx/temporal-redirect-code=x",
        "nginx/proxy-ssl-verify=on",
        "nginx/ssl-passthrough=true",
        "ingress.kubernetes.io/auth-type=basic",
        "haproxy.org/allow-list=10.0.0.0/8",
        "own/alow=10.0.0.0/8",
        "own/basic-auth=me:plain",
        "traefik/whitelist-source-range=10.0.0.0/8",
        "traefik/router.tls.options=mtls",
        "traefik/router.entryPoints=internal",
        "traefik/router.middlewares=login",
        "traefik/router.middlewares=shop-missing@kubernetescrd",
        "traefik/router.middlewares=shop-sso@kubernetescrd",
        "traefik/router.middlewares=x-login@kubernetescrd",
        "traefik/router.middlewares=x-y-z@kubernetescrd",
    ] {
        let routes = build(&[ingress("shop", "/", ""), ingress("shop", "/admin", annotations)]);
        assert!(routes.backend("shop.test", "/other", false).is_some(), "{annotations}");
        assert!(routes.backend("shop.test", "/admin/users", false).is_none(), "{annotations}");
        assert!(
            routes.problems[0].message.starts_with("The Ingress is not served"),
            "{annotations}"
        );
    }
}

#[test]
fn a_closed_ingress_covers_what_it_would_have_taken() {
    for (path, annotations, is_open) in [
        ("/", "nginx/auth-url=x", true),
        ("/", "nginx/auth-url=x traefik/router.priority=100", false),
        ("/admin/users", "nginx/auth-url=x traefik/router.priority=1", true),
        ("/(?!public)", "nginx/use-regex=true", false),
        ("/admin/users", "nginx/canary=true", true),
    ] {
        let routes = build(&[ingress("shop", path, annotations), ingress("shop", "/admin", "")]);
        assert_eq!(
            routes.backend("shop.test", "/admin/users", false).is_some(),
            is_open,
            "{annotations}"
        );
    }
}

#[test]
fn an_invalid_pattern_closes_each_of_its_alternatives() {
    for (pattern, request, is_open) in [
        ("/admin|/x(?!y)", "/admin/users", false),
        ("/admin|/x(?!y)", "/xz", false),
        ("/admin|/x(?!y)", "/other", true),
        ("/x(?!y)|^/admin$", "/admin", false),
        ("/x[(](?!y)|/admin", "/admin", false),
        (r"/x\((?!y)|/admin", "/admin", false),
        ("/admin(/|$)(?!y)", "/admin", false),
        ("/admin(/|$)(?!y)", "/other", true),
        ("/admin(?!y)", "/ADMIN/users", false),
        ("/admins?/(?!y)", "/admin/users", false),
        ("/admins*/(?!y)", "/admin/users", false),
        ("/admins{0,1}/(?!y)", "/admin/users", false),
        ("/admins+/(?!y)", "/admin/users", true),
        ("/admin)", "/Admin", false),
    ] {
        let faulty = ingress("shop", pattern, "nginx/use-regex=true");
        let routes = build(&[ingress("shop", "/", ""), faulty]);
        let backend = routes.backend("shop.test", request, false);
        assert_eq!(backend.is_some(), is_open, "{pattern} {request}");
    }
}

#[test]
fn paths_match_in_any_spelling() {
    for (rule, annotations, request, is_found) in [
        ("/café", "", "/caf%c3%a9/menu", true),
        ("/caf%C3%A9", "", "/café", true),
        ("/a b", "", "//a%20b/", true),
        ("/api", "", "/apis", false),
        ("/api(/|$)(.*)", "nginx/use-regex=true", "/API/x", true),
        ("/api(/|$)(.*)", "nginx/rewrite-target=/$2", "/x/api", false),
        ("/", "traefik/router.tls.certresolver=le", "/", false),
    ] {
        let routes = build(&[ingress("shop", rule, annotations)]);
        assert_eq!(
            routes.backend("shop.test", request, false).is_some(),
            is_found,
            "{rule} {request}"
        );
    }
}

#[test]
fn traefiks_default_tls_settings_mean_https_only() {
    for annotations in ["traefik/router.tls=", "traefik/router.tls.options=default"] {
        let routes = build(&[ingress("shop", "/", annotations)]);
        let served = [false, true].map(|is_tls| routes.backend("shop.test", "/", is_tls).is_some());
        assert_eq!(served, [false, true], "{annotations}");
    }
}

#[test]
fn a_policy_takes_endpoints_away() {
    let routes = build(&[ingress("closed", "/", "")]);
    assert_eq!(routes.backend("shop.test", "/", true).map(|it| it.endpoints.len()), Some(0));
    assert_eq!(routes.problems[0].reason, "BlockedByNetworkPolicy");
}

#[test]
fn certificates_are_automatic_only_on_request() {
    for (annotations, count) in [
        ("", 0),
        ("own/tls=off", 0),
        ("own/tls=auto", 1),
        ("traefik/router.tls.certresolver=le", 1),
    ] {
        assert_eq!(
            automatic_hosts(&ingress("shop", "/", annotations)).len(),
            count,
            "{annotations}"
        );
    }
}

#[test]
fn a_host_with_a_secret_gets_no_automatic_certificate() {
    for (entry, count) in [
        (json!({"secretName": "own"}), 0),
        (json!({"secretName": "own", "hosts": ["shop.test"]}), 0),
        (json!({"secretName": "own", "hosts": ["other.test"]}), 1),
        (json!({}), 1),
    ] {
        let mut object = Ingress::to_json(&ingress("shop", "/", "own/tls=auto"));
        object["spec"]["tls"] = json!([entry]);
        assert_eq!(automatic_hosts(&typed::<Ingress>(object)).len(), count, "{entry}");
    }
}

#[test]
fn each_part_of_a_spec_is_served_or_reported() {
    let service = |port: Value| json!({"service": {"name": "web", "port": port}});
    let web = service(json!({"number": 80}));
    let rule = |path: Value| json!({"rules": [{"http": {"paths": [path]}}]});
    for (spec, endpoints, message) in [
        (json!({"defaultBackend": web, "rules": [{"host": "shop.test"}], "tls": [{}]}), 1, ""),
        (json!({"defaultBackend": web, "later": 1}), 1, "no effect: spec.later"),
        (rule(json!({"pathType": "Glob", "backend": web})), 1, r#"paths[0].pathType "Glob""#),
        (json!({"defaultBackend": {"resource": {"kind": "Bucket"}}}), 0, "Only Services"),
        (json!({"defaultBackend": service(json!({"name": "h"}))}), 0, r#"no TCP port "h""#),
        (json!({"defaultBackend": service(json!({"number": 81}))}), 0, "no TCP port 81"),
    ] {
        let routes = build(&[typed(json!({"spec": spec}))]);
        let backend = routes.backend("shop.test", "/a", false).unwrap();
        assert_eq!(backend.endpoints.len(), endpoints, "{spec}");

        let reported = String::from_iter(routes.problems.iter().map(|it| it.message.as_str()));
        assert!(reported.contains(message), "{reported}");
        assert_eq!(reported.is_empty(), message.is_empty(), "{reported}");
    }
}

#[test]
fn ingresses_for_nginx_get_its_defaults() {
    let with_tls = |namespace, host| {
        let mut other = Arc::unwrap_or_clone(ingress(namespace, "/other", ""));
        other
            .spec
            .tls
            .push(Json::from_json(&json!({"hosts": [host], "secretName": "tls"})).unwrap());
        Arc::new(other)
    };
    for (namespace, tls_host, path, annotations, expected) in [
        ("nginx", "shop.test", "/", "", "RedirectToHttps BodyLimit"),
        ("nginx", "*.test", "/", "", "RedirectToHttps BodyLimit"),
        ("nginx", "blog.test", "/", "", "BodyLimit"),
        ("nginx", "shop.test", "/", "nginx/ssl-redirect=false nginx/proxy-body-size=0", ""),
        ("nginx", "shop.test", "/.well-known/acme-challenge/a", "", "BodyLimit"),
        ("nginx", "shop.test", "/", "nginx/auth-url=http://sso", "Refuse"),
        ("shop", "shop.test", "/", "", ""),
    ] {
        let routes = build(&[ingress(namespace, path, annotations), with_tls(namespace, tls_host)]);
        let steps = routes.into_config().routes.remove(0).middlewares;
        let name = |step| {
            String::from_iter(format!("{step:?}").chars().take_while(char::is_ascii_alphabetic))
        };
        let names = Vec::from_iter(steps.iter().map(name));
        assert_eq!(names.join(" "), expected, "{namespace} {tls_host} {path} {annotations}");
    }
}

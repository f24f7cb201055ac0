//! The expectations of the Gateway API's conformance profile GATEWAY-HTTP, and the cases that must
//! fail closed.
// Long: each case is a few lines on the one `World`.

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName};
use isopod_kube_types::core::{Secret, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::{Conditions, Json, Key, Meta, Time};
use isopod_proxy::{Config, Middleware, RequestView, Route, Router};
use serde_json::{Value, json};

use super::{Gateway, GatewayAddress, Objects, Plan, private_gateways};
use crate::{Cluster, Reach};

const WEB: &str = "{name: web, port: 80, protocol: HTTP}";

/// Has the Services `v1` to `v9` and the Secrets `tls` and `malformed`, in every namespace.
/// `v9` has a misspelt annotation.
struct Fixture;

impl Cluster for Fixture {
    fn service(&self, key: &Key) -> Option<(Arc<Service>, Vec<Arc<EndpointSlice>>)> {
        let number = key.name.strip_prefix('v')?;
        let mut service =
            json!({"metadata": {"name": key.name}, "spec": {"ports": [{"port": 80}]}});
        if number == "9" {
            service["metadata"]["annotations"] =
                json!({"traefik.ingress.kubernetes.io/service.middleware": "login"});
        }
        let slice = json!({"ports": [{"port": 80}], "endpoints": [{"addresses": [format!("10.0.0.{number}")]}]});
        Some((typed(&service), vec![typed(&slice)]))
    }

    fn secret(&self, key: &Key) -> Option<Arc<Secret>> {
        let pair = rcgen::generate_simple_self_signed(["a.test".to_owned()]).unwrap();
        let (chain, private) = match key.name.as_str() {
            "tls" => (pair.cert.pem(), pair.signing_key.serialize_pem()),
            "malformed" => ("hello".into(), "world".into()),
            _ => return None,
        };
        Some(typed(
            &json!({"data": {"tls.crt": STANDARD.encode(chain), "tls.key": STANDARD.encode(private)}}),
        ))
    }

    fn reach(&self, namespace: &str, _: SocketAddr) -> Reach {
        if namespace == "closed" {
            Reach::Blocked(Key::new(namespace, "deny"))
        } else {
            Reach::Open
        }
    }
}

fn typed<T: Json>(json: &Value) -> Arc<T> {
    Arc::new(T::from_json(json).unwrap())
}

/// Returns an object. Its name is `NAME` in the namespace `infra`, or `NAMESPACE/NAME`.
fn object<T: Json>(name: &str, spec: &str) -> Arc<T> {
    let (namespace, name) = name.split_once('/').unwrap_or(("infra", name));
    let spec = isopod_yaml::parse(&format!("{{{spec}}}")).unwrap()[0].to_json().unwrap();
    typed(
        &json!({"metadata": {"namespace": namespace, "name": name, "generation": 3}, "spec": spec}),
    )
}

struct World(Objects);

impl World {
    /// Returns a cluster with the Gateway `infra/edge`, whose spec has these listeners and more fields.
    fn with(listeners: &str, more: &str) -> Self {
        let labels = |team| isopod_kube_types::Map::from_json(&json!({"team": team})).unwrap();
        Self(Objects {
            controller: "test/own".into(),
            classes: vec![
                object("own", "controllerName: test/own"),
                object("other", "controllerName: test/other"),
            ],
            gateways: vec![object(
                "edge",
                &format!("gatewayClassName: own, listeners: [{listeners}], {more}"),
            )],
            namespaces: ["infra", "web", "closed"].map(|name| (name.into(), labels(name))).into(),
            ..Objects::default()
        })
    }

    fn new(listeners: &str) -> Self {
        Self::with(listeners, "")
    }

    /// Adds an HTTPRoute, whose parent is `infra/edge` unless its spec names one.
    fn route(mut self, name: &str, spec: &str) -> Self {
        let parent = if spec.contains("parentRefs") {
            ""
        } else {
            "parentRefs: [{name: edge, namespace: infra}], "
        };
        self.0.routes.push(object(name, &format!("{parent}{spec}")));
        self
    }

    fn grant(mut self, name: &str, from: &str, to: &str) -> Self {
        let spec = format!(
            "from: [{{group: gateway.networking.k8s.io, {from}}}], to: [{{group: '', {to}}}]"
        );
        self.0.grants.push(object(name, &spec));
        self
    }

    fn plan(&self) -> Plan {
        Plan::new(&self.0, &Fixture)
    }

    fn config(&self) -> Config {
        let mut config = Config::default();
        self.plan().add_to(&mut config);
        config
    }

    /// Writes the status of each Gateway, which must all be public.
    #[track_caller]
    fn settle(&mut self) {
        assert_eq!(private_gateways(&self.0.gateways, |_| false), []);
        let plan = self.plan();
        for gateway in &mut self.0.gateways {
            if let Some(updated) = plan.gateway_status(gateway, Time::from_seconds(1)) {
                *gateway = Arc::new(updated);
            }
        }
    }

    /// Returns the reasons of the Events.
    fn warnings(&self) -> Vec<&'static str> {
        self.plan().warnings.into_iter().map(|(_, reason, _)| reason).collect()
    }

    /// Checks lines of the form `[METHOD] [https:]HOST/PATH[?QUERY] [HEADER=VALUE…] => OUTCOME`.
    #[track_caller]
    fn check(&self, lines: &str) {
        let routes = self.config().routes;
        let router = Router::new(&routes);
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (request, expected) = line.split_once(" => ").unwrap();
            assert_eq!(outcome(&router, &routes, request), expected, "{request}");
        }
    }

    /// Returns the Gateway's conditions, and then each listener's with its kinds and routes.
    fn gateway(&self) -> String {
        let mut gateway = Arc::unwrap_or_clone(self.0.gateways[0].clone());
        gateway.status.addresses.push(GatewayAddress::default());
        let status = self.plan().gateway_status(&gateway, Time::from_seconds(1)).unwrap().status;
        let listeners = status.listeners.iter().map(|it| {
            format!(
                "{} {}/{}",
                faults(&it.conditions),
                it.supported_kinds.len(),
                it.attached_routes
            )
        });
        Vec::from_iter(std::iter::once(faults(&status.conditions)).chain(listeners)).join(" | ")
    }

    /// Returns the conditions of the last route, for each parent.
    fn parents(&self) -> String {
        let updated =
            self.plan().route_status(self.0.routes.last().unwrap(), Time::from_seconds(1));
        let parents = updated.map(|route| route.status.parents).unwrap_or_default();
        Vec::from_iter(parents.iter().map(|parent| faults(&parent.conditions))).join(" | ")
    }
}

/// Returns the conditions that have an unusual reason, as `TYPE=REASON`, with `!` if they are false.
fn faults(conditions: &Conditions) -> String {
    assert!(conditions.iter().all(|it| it.observed_generation == 3 && !it.message.is_empty()));
    let odd = conditions
        .iter()
        .filter(|it| it.reason != it.r#type.as_str() && it.reason != "NoConflicts");
    let texts =
        odd.map(|it| format!("{}{}={}", if it.is_true() { "" } else { "!" }, it.r#type, it.reason));
    Some(Vec::from_iter(texts).join(" ")).filter(|text| !text.is_empty()).unwrap_or("ok".into())
}

/// Returns the Service that gets a request, or the proxy's own status.
fn outcome(router: &Router, routes: &[Route], request: &str) -> String {
    let mut words = request.split(' ').peekable();
    let method = words.next_if(|word| !word.contains('/')).unwrap_or("GET");
    let url = words.next().unwrap();
    let plain = url.trim_start_matches("https:");
    let (host, target) = plain.split_at(plain.find('/').unwrap());
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pairs = words.map(|pair| pair.split_once('=').unwrap());
    let headers = &HeaderMap::from_iter(
        pairs.map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap())),
    );

    let request =
        RequestView { host, is_tls: plain != url, method, headers, query, draw: router.draw() };
    let Some(route) = router.find(&request, path).map(|index| &routes[index]) else {
        return "404".into();
    };
    let own_answer = route.middlewares.iter().find_map(|step| match step {
        Middleware::Fail => Some("500".to_owned()),
        Middleware::Relocate { status, .. } => Some(status.to_string()),
        _ => None,
    });
    let backend = route.endpoints.first().map(|it| it.ip().to_string().replace("10.0.0.", "v"));
    own_answer.or(backend).unwrap_or("503".into())
}

/// Returns `rules` from pairs of a rule's matches and its Service.
fn rules(pairs: &[(&str, &str)]) -> String {
    let rule = |(matches, name): &(&str, &str)| {
        format!("{{matches: [{matches}], backendRefs: [{{name: {name}, port: 80}}]}}")
    };
    format!("rules: [{}]", Vec::from_iter(pairs.iter().map(rule)).join(", "))
}

fn all_to(service: &str) -> String {
    rules(&[("", service)])
}

fn https(tls: &str) -> String {
    format!("{{name: secure, port: 443, protocol: HTTPS, tls: {{{tls}}}}}")
}

#[test]
fn an_exact_path_wins_and_then_the_longest_prefix() {
    let spec = rules(&[
        ("{path: {type: PathPrefix, value: /match/}}", "v3"),
        ("{path: {value: /match/prefix/}}", "v1"),
        ("{path: {value: /match/prefix/one}}", "v2"),
        ("{path: {type: Exact, value: /match}}", "v1"),
        ("{path: {type: Exact, value: /match/exact}}", "v2"),
        ("{path: {type: RegularExpression, value: '/id/[0-9]+'}}", "v4"),
    ]);
    World::new(WEB).route("a", &spec).check(
        "a/match => v1
        a/match/ => v3
        a/match/exact => v2
        a/match/exact/ => v3
        a/match/prefix/one/any => v2
        a/match/prefix/any => v1
        a/match/prefixes => v3
        a/matches => 404
        a/Match => 404
        a/id/12 => v4
        a/id/12x => 404
        a/ID/12 => 404
        https:a/match => 404",
    );
}

#[test]
fn an_expression_precedes_only_the_prefix_of_all_paths() {
    let spec = rules(&[
        ("{path: {value: /}}", "v1"),
        ("{path: {type: RegularExpression, value: '/.*'}}", "v2"),
        ("{path: {type: RegularExpression, value: '/longer/.*'}}", "v3"),
        ("{path: {type: Exact, value: /}}, {path: {type: Exact, value: /login}}", "v4"),
        ("{path: {value: /a}}", "v5"),
    ]);
    for hosts in ["", "a.test"] {
        World::new(WEB).route("a", &format!("hostnames: [{hosts}], {spec}")).check(
            "a.test/other => v2
            a.test/longer/x => v2
            a.test/ => v4
            a.test/login => v4
            a.test/a/b => v5",
        );
    }
}

#[test]
fn ties_go_to_the_method_then_headers_then_parameters_then_the_first_rule() {
    let spec = rules(&[
        ("{queryParams: [{name: animal, value: blue whale}]}", "v5"),
        ("{headers: [{name: version, value: one}, {name: VERSION, value: ignored}]}", "v1"),
        ("{headers: [{name: version, value: two}]}", "v2"),
        ("{headers: [{name: version, value: two}, {name: color, value: orange}]}", "v3"),
        (
            "{headers: [{name: color, value: blue}]}, {headers: [{name: color, type: RegularExpression, value: 'gre+n'}]}",
            "v4",
        ),
        ("{method: POST}", "v6"),
        ("{path: {value: /deep}}", "v7"),
    ]);
    World::new(WEB).route("a", &spec).check(
        "a/ Version=one => v1
        a/ version=two => v2
        a/ version=two color=orange => v3
        a/ version=two color=blue => v2
        a/ color=greeen => v4
        a/ color=greenish => 404
        a/ version=One => 404
        a/ version=one version=two => 404
        a/?x&animal=blue+whale => v5
        a/?animal=blue%20whale&animal=dog => v5
        a/?animal=dog&animal=blue+whale => 404
        a/?ANIMAL=blue+whale => 404
        a/?animal=blue+whale version=one => v1
        POST a/ version=two color=orange => v6
        POST a/deep version=one => v7",
    );
}

#[test]
fn matches_compete_across_routes_and_the_oldest_wins_a_tie() {
    let first = rules(&[("{path: {value: /}}, {headers: [{name: version, value: one}]}", "v1")]);
    let second = rules(&[("{path: {value: /v2}}, {headers: [{name: version, value: two}]}", "v2")]);
    let mut world = World::new(WEB)
        .route("c", "hostnames: [example.com], rules: [{backendRefs: [{name: v3, port: 80}]}]")
        .route("a", &format!("hostnames: [example.com, example.net], {first}"))
        .route("b", &format!("hostnames: [example.com], {second}"));
    world.check(
        "example.com/example => v1
        example.com/v2/example => v2
        example.net/v2 => v1
        example.com/ version=two => v2
        example.org/ => 404",
    );

    for (route, seconds) in world.0.routes.iter_mut().zip(1..) {
        Arc::make_mut(route).metadata.creation_timestamp = Some(Time::from_seconds(seconds));
    }
    world.check("example.com/example => v3");
}

#[test]
fn a_route_gets_the_intersection_of_its_hosts_and_the_listeners() {
    let listeners = ["very.specific.com", "*.wildcard.io", "*.another.io"]
        .map(|host| format!("{{name: '{host}', port: 80, protocol: HTTP, hostname: '{host}'}}"));
    let spec = |hosts, number| {
        format!(
            "hostnames: [{hosts}], {}",
            rules(&[(&format!("{{path: {{value: /s{number}}}}}"), &format!("v{number}"))])
        )
    };
    let world = World::new(&listeners.join(", "))
        .route("a", &spec("non.matching.com, '*.other.io', very.specific.com", 1))
        .route("b", &spec("wildcard.io, foo.wildcard.io, foo.bar.wildcard.io", 2))
        .route("c", &spec("'*.specific.com'", 3))
        .route("d", &spec("'*.another.io'", 4))
        .route("e", &spec("specific.but.wrong.com, wildcard.io", 5));
    world.check(
        "very.specific.com/s1 => v1
        non.matching.com/s1 => 404
        foo.other.io/s1 => 404
        foo.wildcard.io/s1 => 404
        foo.bar.wildcard.io/s2 => v2
        wildcard.io/s2 => 404
        very.specific.com/s3 => v3
        foo.specific.com/s3 => 404
        foo.another.io/s4 => v4
        foo.bar.another.io/s4 => v4
        another.io/s4 => 404
        wildcard.io/s5 => 404",
    );
    assert_eq!(world.parents(), "!Accepted=NoMatchingListenerHostname");
    assert_eq!(world.gateway(), "ok | ok 1/2 | ok 1/1 | ok 1/1");
}

#[test]
fn a_request_belongs_to_the_most_specific_listener_alone() {
    let listeners =
        [("any", ""), ("wide", "*.bar.com"), ("foo", "foo.bar.com"), ("empty", "*.x.bar.com")].map(
            |(name, host)| {
                format!("{{name: {name}, port: 80, protocol: HTTP, hostname: '{host}'}}")
            },
        );
    let on = |section, rest: String| {
        format!("parentRefs: [{{name: edge, sectionName: {section}}}], {rest}")
    };
    World::new(&listeners.join(", "))
        .route("a", &on("any", all_to("v1")))
        .route("b", &on("wide", all_to("v2")))
        .route("c", &on("foo", rules(&[("{path: {value: /foo}}", "v3")])))
        .route("d", &on("any", format!("hostnames: [foo.bar.com], {}", all_to("v4"))))
        .check(
            "bar.com/ => v1
            baz.bar.com/ => v2
            many.labels.bar.com/ => v2
            foo.bar.com/foo => v3
            foo.bar.com/ => 404
            a.x.bar.com/ => 404",
        );
}

#[test]
fn a_gateway_whose_listener_collides_with_an_older_ones_is_private() {
    let named = "{name: a, port: 80, protocol: HTTP, hostname: a.test}";
    let alias = "{name: a, port: 8000, protocol: HTTP}";
    let unserved = "{name: a, port: 81, protocol: HTTP}";
    let both = &*format!("{WEB}, {named}");
    // The Gateways are called 0, 1 and so on, by age.
    for (listeners, with_service, expected) in [
        (&[WEB, named, &https("")][..], "", ""),
        (&[WEB, WEB, alias], "", "1 2"),
        (&[unserved, unserved, WEB], "", ""),
        (&[WEB, both, named], "", "1"),
        (&[WEB, WEB], "0", "0"),
    ] {
        let gateway = |(age, listeners): (usize, _)| {
            object(&age.to_string(), &format!("listeners: [{listeners}]"))
        };
        let gateways = Vec::from_iter(listeners.iter().enumerate().rev().map(gateway));
        let private = private_gateways(&gateways, |gateway| gateway.name() == with_service);
        let names = Vec::from_iter(private.iter().map(|gateway| gateway.name()));
        assert_eq!(names.join(" "), expected, "{listeners:?}");
    }
}

#[test]
fn an_edit_takes_no_host_from_another_public_gateway() {
    let listener = |host| format!("{{name: {host}, port: 80, protocol: HTTP, hostname: {host}}}");
    let mut world = World::new(&listener("a"))
        .route("a", &all_to("v1"))
        .route("b", &format!("parentRefs: [{{name: newer}}], {}", all_to("v2")));
    let spec = format!("gatewayClassName: own, listeners: [{}]", listener("b"));
    world.0.gateways.push(object("newer", &spec));
    world.settle();

    // The older Gateway adds the host of the newer one, which later gets an edit of its own.
    let taken = world.0.gateways[1].spec.listeners[0].clone();
    Arc::make_mut(&mut world.0.gateways[0]).spec.listeners.push(taken);
    for edited in [0, 1] {
        Arc::make_mut(&mut world.0.gateways[edited]).metadata.generation += 1;
        world.check("a/ => v1\nb/ => v2");
        world.settle();
        world.check("a/ => v1\nb/ => v2");
    }

    world.0.gateways.pop();
    world.check("b/ => v1");
}

#[test]
fn a_gateway_keeps_its_host_while_it_is_not_served() {
    let secure = |name, secret| {
        let tls = format!("tls: {{certificateRefs: [{{name: {secret}}}]}}");
        format!("{{name: {name}, port: 443, protocol: HTTPS, hostname: b, {tls}}}")
    };
    let edit = |world: &mut World, position: usize, listeners: &str| {
        let edited: Arc<Gateway> = object("edited", &format!("listeners: [{listeners}]"));
        let gateway = Arc::make_mut(&mut world.0.gateways[position]);
        gateway.spec.listeners.clone_from(&edited.spec.listeners);
        gateway.metadata.generation += 1;
    };

    // In the last case, only the nodes' addresses are missing.
    for (secret, closure) in [("gone", None), ("tls", Some("closed")), ("tls", None)] {
        let mut world = World::new(WEB)
            .route("a", &all_to("v1"))
            .route("b", &format!("parentRefs: [{{name: newer}}], {}", all_to("v2")));
        let spec = format!("gatewayClassName: own, listeners: [{}]", secure("own", secret));
        world.0.gateways.push(object("newer", &spec));
        world.0.https_closure = closure.map(String::from);
        world.settle();

        edit(&mut world, 0, &format!("{WEB}, {}", secure("taken", "tls")));
        world.settle();
        if secret == "gone" {
            world.check("https:b/ => 404");
        }

        // Both are edited at once, and the owner renames its listener.
        world.0.https_closure = None;
        edit(&mut world, 0, &format!("{WEB}, {}", secure("taken", "tls")));
        edit(&mut world, 1, &secure("renamed", "tls"));
        world.settle();
        world.check("a/ => v1\nhttps:b/ => v2");
    }
}

#[test]
fn a_private_gateway_has_only_its_own_routes_and_keys() {
    let shared = rules(&[("{path: {value: /shared}}", "v1")]);
    let mut world = World::new(WEB)
        .route("a", &format!("parentRefs: [{{name: edge}}, {{name: inner}}], {shared}"))
        .route("b", &all_to("v2"))
        .route("c", &format!("parentRefs: [{{name: inner}}], hostnames: [c], {}", all_to("v3")));
    let listeners = format!("{WEB}, {}", https("certificateRefs: [{name: tls}]"));
    let spec = format!("gatewayClassName: own, listeners: [{listeners}]");
    world.0.gateways.push(object("inner", &spec));
    world.0.private.insert(Key::new("infra", "inner"));

    world.check("a/shared => v1\nc/ => v2\nhttps:c/ => 404");
    assert!(world.config().certificates.is_empty());

    let plan = world.plan();
    let [(gateway, config)] = &plan.private_configs()[..] else { panic!("one is private") };
    let router = Router::new(&config.routes);
    let outcomes = ["a/shared", "a/", "https:c/"].map(|it| outcome(&router, &config.routes, it));
    assert_eq!(outcomes, ["v1", "404", "v3"]);
    assert_eq!((gateway.name(), config.certificates.len()), ("inner", 1));
}

#[test]
fn a_listener_admits_only_its_namespaces_and_sections() {
    const REFUSED: &str = "!Accepted=NotAllowedByListeners";
    let selector = "{namespaces: {from: Selector, selector: {matchLabels: {team: web}}}}";
    for (allowed, name, parent, expected) in [
        ("{}", "infra/a", "", "ok"),
        ("{}", "web/a", "", REFUSED),
        ("{namespaces: {from: All}}", "web/a", "", "ok"),
        (selector, "web/a", "", "ok"),
        (selector, "infra/a", "", REFUSED),
        ("{namespaces: {from: Selector}}", "infra/a", "", REFUSED),
        ("{namespaces: {from: Selector, selector: {}}}", "unlisted/a", "", REFUSED),
        ("{kinds: [{kind: TLSRoute}]}", "infra/a", "", REFUSED),
        ("{}", "infra/a", "sectionName: web, port: 80", "ok"),
        ("{}", "infra/a", "sectionName: other", "!Accepted=NoMatchingParent"),
        ("{}", "infra/a", "sectionName: web, port: 81", "!Accepted=NoMatchingParent"),
        ("{}", "infra/a", "kind: Service, group: ''", ""),
    ] {
        let spec =
            format!("parentRefs: [{{name: edge, namespace: infra, {parent}}}], {}", all_to("v1"));
        let world = World::new(&format!(
            "{{name: web, port: 80, protocol: HTTP, allowedRoutes: {allowed}}}"
        ))
        .route(name, &spec);
        assert_eq!(world.parents(), expected, "{allowed} for {name} with {parent}");
        world.check(if expected == "ok" { "a/ => v1" } else { "a/ => 404" });
        assert!(world.gateway().ends_with(if expected == "ok" { "/1" } else { "/0" }));
    }
}

#[test]
fn a_backend_that_cannot_be_used_gives_500() {
    let from = "kind: HTTPRoute, namespace: infra";
    let abroad = "name: v1, port: 80, namespace: web";
    const REFUSED: &str = "!ResolvedRefs=RefNotPermitted";
    for (backend, grant, from, to, expected) in [
        ("name: gone, port: 80", "web/g", from, "kind: Service", "!ResolvedRefs=BackendNotFound"),
        ("name: v1, port: 81", "web/g", from, "kind: Service", "!ResolvedRefs=BackendNotFound"),
        (
            "name: v1, port: 80, kind: Bucket",
            "web/g",
            from,
            "kind: Service",
            "!ResolvedRefs=InvalidKind",
        ),
        (abroad, "web/g", from, "kind: Service", "ok"),
        (abroad, "web/g", from, "kind: Service, name: v1", "ok"),
        (abroad, "web/g", from, "kind: Service, name: v2", REFUSED),
        (abroad, "web/g", from, "kind: Secret", REFUSED),
        (abroad, "web/g", from, "kind: Service, selector: {}", REFUSED),
        (abroad, "infra/g", from, "kind: Service", REFUSED),
        (abroad, "web/g", "kind: Gateway, namespace: infra", "kind: Service", REFUSED),
        (abroad, "web/g", "kind: HTTPRoute, namespace: other", "kind: Service", REFUSED),
    ] {
        let spec = format!(
            "rules: [{{matches: [{{path: {{value: /x}}}}], backendRefs: [{{{backend}}}]}}, {{backendRefs: [{{name: v2, port: 80}}]}}]"
        );
        let world = World::new(WEB).route("a", &spec).grant(grant, from, to);
        assert_eq!(world.parents(), expected, "{backend} with {grant} from {from} to {to}");
        world.check(if expected == "ok" { "a/x => v1" } else { "a/x => 500\na/ => v2" });
    }

    for spec in ["", "rules: [{}]", "rules: [{backendRefs: [{name: v1, port: 80, weight: 0}]}]"] {
        let world = World::new(WEB).route("a", spec);
        assert_eq!(world.parents(), "ok");
        world.check("a/ => 500");
    }
}

#[test]
fn weights_divide_the_requests() {
    let spec =
        "rules: [{backendRefs: [{name: v1, port: 80, weight: 60}, {name: v3, port: 80, weight: 0},
        {name: v2, port: 80, weight: 30}, {name: gone, port: 80, weight: 10}]}]";
    let routes = World::new(WEB).route("a", spec).config().routes;
    let router = Router::new(&routes);
    let outcomes = Vec::from_iter((0..200).map(|_| outcome(&router, &routes, "a/")));
    for (name, expected) in [("v1", 120), ("v2", 60), ("500", 20), ("v3", 0), ("404", 0)] {
        let count = outcomes.iter().filter(|outcome| *outcome == name).count();
        assert!(count.abs_diff(expected) <= expected.min(3), "{name} got {count}");
    }
}

#[test]
fn filters_become_steps() {
    for (filters, expected) in [
        (
            "{type: RequestHeaderModifier, requestHeaderModifier: {remove: [C], add: [{name: B, value: b}], set: [{name: A, value: a}, {name: host, value: b.test}]}}",
            r#"[{"RequestHeader":["a","a"]},{"ReplaceHost":"b.test"},{"AddRequestHeader":["b","b"]},{"RequestHeader":["c",""]}]"#,
        ),
        (
            "{type: ResponseHeaderModifier, responseHeaderModifier: {set: [{name: A, value: a}], add: [{name: A, value: b}]}}",
            r#"[{"AddResponseHeader":["a","b"]},{"ResponseHeader":["a","a"]}]"#,
        ),
        (
            "{type: RequestRedirect, requestRedirect: {hostname: example.org}}",
            r#"[{"Relocate":{"status":302,"location":{"is_tls":null,"host":"example.org","port":null,"path":null}}}]"#,
        ),
        (
            "{type: URLRewrite, urlRewrite: {hostname: b.test, path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}}}",
            r#"[{"ReplaceHost":"b.test"},{"ReplacePath":{"Prefix":{"old":"/old","new":"/new"}}}]"#,
        ),
    ] {
        for place in [format!("}}], filters: [{filters}]"), format!(", filters: [{filters}]}}]")] {
            let spec = format!(
                "rules: [{{matches: [{{path: {{value: /old}}}}], backendRefs: [{{name: v1, port: 80{place}}}]"
            );
            let routes = World::new(WEB).route("a", &spec).config().routes;
            assert_eq!(serde_json::to_string(&routes[0].middlewares).unwrap(), expected);
        }
    }

    let spec = "rules: [{filters: [{type: RequestRedirect, requestRedirect: {scheme: https, statusCode: 301}}],
        timeouts: {request: 0s, backendRequest: 1m30s}}]";
    let world = World::new(WEB).route("a", spec);
    world.check("a/ => 301");
    assert_eq!(world.config().routes[0].timeout.unwrap().as_secs(), 90);
}

#[test]
fn a_rule_that_is_not_understood_closes_its_requests() {
    let admin = "matches: [{path: {value: /admin}}]";
    let filter = |filter: &str| format!("{admin}, filters: [{filter}]");
    for rule in [
        filter("{type: ExtensionRef, extensionRef: {kind: Middleware, name: login}}"),
        filter("{type: ExternalAuth, externalAuth: {}}"),
        filter("{type: CORS, cors: {}}"),
        filter("{type: URLRewrite}"),
        filter("{type: URLRewrite, urlRewrite: {}, extensionRef: {}}"),
        filter("{type: URLRewrite, urlRewrite: {query: x}}"),
        filter("{type: URLRewrite, urlRewrite: {}}, {type: RequestRedirect, requestRedirect: {}}"),
        filter("{type: RequestRedirect, requestRedirect: {statusCode: 200}}"),
        filter("{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: 'a b', value: c}]}}"),
        filter("{type: ResponseHeaderModifier, responseHeaderModifier: {remove: [Content-Length]}}"),
        format!("{admin}, sessionPersistence: {{}}"),
        format!("{admin}, timeouts: {{request: soon}}"),
        "matches: [{path: {value: /admin}, clientAddress: 10.0.0.0/8}]".into(),
        "matches: [{path: {value: /admin}, headers: [{name: a, type: RegularExpression, value: 'a)|(b'}]}]".into(),
        "matches: [{path: {type: RegularExpression, value: '/admin(?!x)'}}]".into(),
    ] {
        let faulty = format!("{{{rule}, backendRefs: [{{name: v1, port: 80}}]}}");
        let world = World::new(WEB).route("a", &format!("rules: [{{backendRefs: [{{name: v1, port: 80}}]}}, {faulty}]"));
        assert_eq!(world.parents(), "PartiallyInvalid=UnsupportedValue", "{rule}");
        world.check("a/admin/users => 500\na/ => v1");

        let world = World::new(WEB).route("a", &all_to("v1")).route("b", &format!("rules: [{faulty}]"));
        assert!(world.parents().starts_with("!Accepted="), "{rule}");
        assert_eq!(world.gateway(), "ok | ok 1/1");
        world.check("a/admin/users => 500\na/ => v1");
    }
}

#[test]
fn a_route_has_at_most_128_matches() {
    let half = ["{path: {value: /a}}"; 64].join(", ");
    let mut pairs = vec![(half.as_str(), "v1"); 2];
    World::new(WEB).route("a", &rules(&pairs)).check("a/a => v1");
    pairs.push(("{}", "v2"));
    World::new(WEB).route("a", &rules(&pairs)).check("a/a => 500");
}

#[test]
fn a_gateway_that_is_not_understood_serves_nothing() {
    for (more, reason) in [
        ("infrastructure: {parametersRef: {name: x}}", "InvalidParameters"),
        ("infrastructure: {annotations: {internal: 'true'}}", "Invalid"),
        ("addresses: [{value: 10.0.0.1}]", "UnsupportedAddress"),
        ("tls: {backend: {}}", "Invalid"),
        ("defaultScope: All", "Invalid"),
    ] {
        let world = World::with(WEB, more).route("a", &all_to("v1"));
        assert_eq!(
            world.gateway(),
            format!("!Accepted={reason} !Programmed=Invalid | !Programmed=Invalid 1/1")
        );
        assert_eq!(world.plan().served_gateways().count(), 0);
        world.check("a/ => 404");
    }

    let mut world = World::new(WEB).route("a", &all_to("v1"));
    world.0.classes[0] = object("own", "controllerName: test/own, parametersRef: {name: x}");
    let status =
        |index: usize| world.plan().class_status(&world.0.classes[index], Time::from_seconds(1));
    assert_eq!(faults(&status(0).unwrap().status.conditions), "!Accepted=InvalidParameters");
    assert_eq!(status(1), None);
    world.check("a/ => 404");
}

#[test]
fn a_faulty_listener_leaves_the_others_served() {
    let invalid_certificate = "!ResolvedRefs=InvalidCertificateRef !Programmed=Invalid 1/1";
    let unsupported = "!Accepted=UnsupportedValue !Programmed=Invalid 1/1";
    let tls = "certificateRefs: [{name: tls}]";
    for (listener, more, expected) in [
        (
            "{name: x, port: 1111, protocol: TCP}".into(),
            "",
            "!Accepted=UnsupportedProtocol !Programmed=Invalid 0/0",
        ),
        (
            "{name: x, port: 8080, protocol: HTTP}".into(),
            "",
            "!Accepted=PortUnavailable !Programmed=Invalid 1/1",
        ),
        (https(""), "", invalid_certificate),
        (https("certificateRefs: [{name: gone}]"), "", invalid_certificate),
        (https("certificateRefs: [{name: malformed}]"), "", invalid_certificate),
        (https("certificateRefs: [{name: tls, kind: ConfigMap}]"), "", invalid_certificate),
        (https("certificateRefs: [{name: tls, group: example.org}]"), "", invalid_certificate),
        (
            https("certificateRefs: [{name: tls, namespace: web}]"),
            "",
            "!ResolvedRefs=RefNotPermitted !Programmed=Invalid 1/1",
        ),
        (https(tls), "tls: {frontend: {default: {}}}", unsupported),
        (https(&format!("{tls}, options: {{a: b}}")), "", unsupported),
        (https(&format!("{tls}, mode: Passthrough")), "", unsupported),
    ] {
        let world = World::with(&format!("{WEB}, {listener}"), more).route("a", &all_to("v1"));
        assert_eq!(
            world.gateway(),
            format!("Accepted=ListenersNotValid | ok 1/1 | {expected}"),
            "{listener}"
        );
        assert!(world.config().certificates.is_empty());
        world.check("a/ => v1\nhttps:a/ => 404");
    }

    let alone = World::new("{name: x, port: 1111, protocol: INVALID}").gateway();
    assert!(alone.starts_with("!Accepted=ListenersNotValid !Programmed=Invalid |"), "{alone}");
    let twice = World::new(&format!("{WEB}, {}", WEB.replace("web", "again"))).gateway();
    assert_eq!(twice.matches(" Conflicted=HostnameConflict").count(), 2, "{twice}");
    for (kinds, count) in [("{kind: Other}", 0), ("{kind: Other}, {kind: HTTPRoute}", 1)] {
        let world = World::new(&format!(
            "{{name: a, port: 80, protocol: HTTP, allowedRoutes: {{kinds: [{kinds}]}}}}"
        ));
        assert_eq!(world.gateway(), format!("ok | !ResolvedRefs=InvalidRouteKinds {count}/0"));
    }
}

#[test]
fn https_is_served_with_a_granted_certificate_on_traefiks_ports_too() {
    let listeners = "{name: a, port: 8000, protocol: HTTP},
        {name: b, port: 8443, protocol: HTTPS, hostname: a.test, tls: {certificateRefs: [{name: tls, namespace: web}]}}";
    let mut world = World::new(listeners).route("a", &all_to("v1")).grant(
        "web/g",
        "kind: Gateway, namespace: infra",
        "kind: Secret, name: tls",
    );
    assert_eq!(world.gateway(), "ok | ok 1/1 | ok 1/1");
    assert_eq!(world.config().certificates[0].hosts, ["a.test"]);
    world.check("b.test/ => v1\nhttps:a.test/ => v1\nhttps:b.test/ => 404");

    world.0.https_closure = Some("closed".into());
    world.check("b.test/ => v1\nhttps:a.test/ => 404");
}

#[test]
fn a_network_policy_is_reported_beside_the_status() {
    let listener = "{name: a, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}";
    let world = World::new(listener).route("closed/a", &all_to("v1"));
    world.check("a/ => 503");
    assert_eq!(world.parents(), "ok");
    assert_eq!(world.warnings(), ["BlockedByNetworkPolicy"]);
}

#[test]
fn an_ignored_annotation_of_a_service_is_reported() {
    let world = World::new(WEB).route("a", &all_to("v9"));
    world.check("a/ => v9");
    assert_eq!(world.warnings(), ["IgnoredAnnotation"]);
}

#[test]
fn a_status_settles_and_spares_other_controllers() {
    let spec = format!("parentRefs: [{{name: edge}}, {{name: foreign}}], {}", all_to("v1"));
    let mut world = World::new(WEB).route("a", &spec);
    world
        .0
        .gateways
        .push(object("foreign", &format!("gatewayClassName: other, listeners: [{WEB}]")));
    let plan = world.plan();
    let [early, late] = [1, 2].map(Time::from_seconds);

    let entry =
        |parent, controller| json!({"parentRef": {"name": parent}, "controllerName": controller});
    let mut route = Arc::unwrap_or_clone(world.0.routes[0].clone());
    route.status = Json::from_json(
        &json!({"parents": [entry("former", "test/own"), entry("foreign", "test/other")]}),
    )
    .unwrap();
    let mut route = plan.route_status(&route, early).unwrap();
    let parents = Vec::from_iter(route.status.parents.iter().map(|it| it.parent_ref.name.as_str()));
    assert_eq!(parents, ["foreign", "edge"]);
    assert_eq!(plan.route_status(&route, late), None);

    let gateway = plan.gateway_status(&world.0.gateways[0], early).unwrap();
    assert_eq!(faults(&gateway.status.conditions), "!Programmed=AddressNotAssigned");
    assert_eq!(plan.gateway_status(&gateway, late), None);
    assert_eq!(plan.gateway_status(&world.0.gateways[1], late), None);
    assert_eq!(Vec::from_iter(plan.served_gateways().map(|it| it.name())), ["edge"]);

    // A verdict on the last generation says nothing about the next.
    route.metadata.generation += 1;
    assert_eq!(plan.route_status(&route, late), None);
}

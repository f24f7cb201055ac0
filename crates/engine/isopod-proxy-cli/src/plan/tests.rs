//! Containers, and the routes and problems that they give.

use super::*;

/// Returns the ready container 172.18.0.N, created at second N. Labels are separated by `; `.
/// In their names, `x.` stands for `isopod.proxy.` and `t/` for `traefik.http.`.
fn container(service: &str, number: u8, labels: &str) -> Container {
    let label = |(name, value): (&str, &str)| {
        (name.replace("x.", "isopod.proxy.").replace("t/", "traefik.http."), value.to_owned())
    };
    Container {
        service: service.into(),
        created_s: number.into(),
        is_ready: true,
        labels: labels.split("; ").filter_map(|pair| pair.split_once('=')).map(label).collect(),
        address: Some([172, 18, 0, number].into()),
        exposed: [80].into(),
        ..Container::default()
    }
}

#[track_caller]
fn check(containers: &[Container], expected: &[&str]) {
    check_after(&mut Vec::new(), containers, expected);
}

/// Plans with the claims of the last plan, and updates them. `expected` has a line for each route,
/// then one for each problem. `https` marks a route without HTTP, and `auto` one with a certificate.
#[track_caller]
fn check_after(claims: &mut Vec<Claim>, containers: &[Container], expected: &[&str]) {
    let plan =
        plan(containers, Options { reads_traefik_labels: true, https_port: 443 }, Some(claims));
    claims.clone_from(&plan.claims);
    let describe = |route: &Route| {
        let steps = route.middlewares.iter().map(|step| format!("{step:?}"));
        let steps =
            steps.map(|text| String::from_iter(text.chars().take_while(char::is_ascii_alphabetic)));
        let mut words = vec![format!("{}{}", route.host, route.path.text())];
        words.extend((!route.serves_http).then(|| "https".to_owned()));
        words.extend(plan.certificates.contains_key(&route.host).then(|| "auto".to_owned()));
        words.extend(steps.chain(route.endpoints.iter().map(ToString::to_string)));
        words.join(" ")
    };
    let lines = Vec::from_iter(plan.routes.iter().map(describe).chain(plan.problems.clone()));
    assert_eq!(lines, expected);
}

#[test]
fn own_labels() {
    let one = |labels, expected| check(&[container("p/web", 2, labels)], expected);
    one("x.domain=A.test.", &["a.test/ auto RedirectToHttps 172.18.0.2:80"]);
    one(
        "x.domain=a.test, *.b.test; x.tls=off; x.port=81; x.path=api; x.strip_prefix=true",
        &["a.test/api StripPrefix 172.18.0.2:81", "*.b.test/api StripPrefix 172.18.0.2:81"],
    );
    one(
        "x.domain=a.test; x.alow=10.0.0.0/8",
        &["a.test/ auto Refuse", "p/web: it is not served: x-isopod: alow: it is not supported"],
    );
    one(
        "x.domain=../key",
        &[
            "p/web: it is not served: x-isopod: domain: \"../key\" is not a list of domain names in ASCII",
        ],
    );
    one("x.port=80", &["p/web: it is not served: x-isopod has no domain"]);
}

#[test]
fn without_https_nothing_is_redirected_or_ordered() {
    let settings = Options { reads_traefik_labels: false, https_port: 0 };
    let plan = plan(&[container("p/web", 2, "x.domain=a.test; x.acme_profile=a")], settings, None);
    assert!(plan.routes[0].middlewares.is_empty() && plan.certificates.is_empty());
}

#[test]
fn only_ready_replicas_with_the_labels_in_force_get_requests() {
    let old = container("p/web", 2, "x.domain=a.test; x.tls=off");
    let same = container("p/web", 3, "x.domain=a.test; x.tls=off");
    let new = container("p/web", 4, "x.domain=a.test; x.tls=off; x.port=81");
    let waiting = |container: &Container| Container { is_ready: false, ..container.clone() };

    check(&[old.clone(), same.clone()], &["a.test/ 172.18.0.2:80 172.18.0.3:80"]);
    check(&[old.clone(), waiting(&new)], &["a.test/ 172.18.0.2:80"]);
    check(&[old.clone(), new], &["a.test/ 172.18.0.4:81"]);
    check(&[waiting(&old)], &["a.test/"]);
    for labels in ["traefik.a=b", "traefik.enable=false"] {
        check(&[old.clone(), container("p/web", 5, labels)], &["a.test/ 172.18.0.2:80"]);
    }
    check(
        &[Container { service: "p/copy".into(), ..same }, old.clone()],
        &["a.test/ 172.18.0.2:80", "a.test/ 172.18.0.3:80", "p/copy: a.test/ is taken by p/web"],
    );
    check(
        &[Container { exposed: [80, 81].into(), ..old.clone() }],
        &["a.test/", "p/web: it exposes 2 TCP ports; choose one with x-isopod's port"],
    );
    let published = [(80, ([127, 0, 0, 1], 8080).into())].into();
    check(&[Container { address: None, published, ..old }], &["a.test/ 127.0.0.1:8080"]);
}

#[test]
fn a_service_that_has_moved_is_forwarded_until_it_is_ready_here_again() {
    let labels = "x.domain=a.test; x.path=api; x.strip_prefix=true; x.allow=10.0.0.0/8";
    let stopped = |number, more: &str| Container {
        is_ready: false,
        ..container("p/web", number, &format!("{labels}; {more}"))
    };
    let forwarder = stopped(2, "x.forward_to=192.0.2.9");

    let forwarded = "a.test/api auto RedirectToHttps Allow 192.0.2.9:443";
    check(&[forwarder.clone(), stopped(3, "")], &[forwarded]);
    let served = "a.test/api auto RedirectToHttps Allow StripPrefix 172.18.0.3:80";
    check(&[forwarder, container("p/web", 3, labels)], &[served]);
    check(&[stopped(2, "x.forward_to=192.0.2.9; x.tls=off")], &["a.test/api Allow 192.0.2.9:80"]);
    let problem = "p/web: it is not served: isopod.proxy.forward_to is no IP address";
    check(&[stopped(2, "x.forward_to=b")], &["a.test/api auto Refuse", problem]);
}

#[test]
fn traefiks_labels() {
    let shared = container(
        "p/tools",
        9,
        "traefik.enable=true; t/middlewares.lan.ipallowlist.sourcerange=10.0.0.0/8",
    );
    let one = |labels: &str, expected| {
        let labels = format!("traefik.enable=true; {}", labels.replace("r/", "t/routers.r."));
        check(&[container("p/web", 2, &labels), shared.clone()], expected);
    };
    one(
        "r/rule=(Host(`a.test`) || Host(\"b.test\")) && PathPrefix(`/x`); t/services.s.loadbalancer.server.port=81",
        &["a.test/x 172.18.0.2:81", "b.test/x 172.18.0.2:81"],
    );
    one(
        "r/rule=Host(`a.test`); r/tls.certresolver=le; r/middlewares=lan@docker",
        &["a.test https auto Allow 172.18.0.2:80"],
    );
    one(
        "r/rule=Host(`a.test`); r/middlewares=sso@file",
        &[
            "a.test Refuse",
            "p/web: router r is not served: middleware sso@file: no container defines it",
        ],
    );
    one(
        "r/rule=Host(`a.test`) && Path(`/x`) && !ClientIP(`::1`); r/middlewares=lan",
        &[
            "a.test/x Refuse",
            "p/web: router r is not served: its rule may use only Host, Path and PathPrefix",
        ],
    );
    one(
        "r/rule=HostRegexp(`.+`); r/middlewares=lan; t/routers.s.rule=Host(`a.test`)",
        &[
            "a.test Refuse",
            "a.test 172.18.0.2:80",
            "p/web: router r is not served: its rule may use only Host, Path and PathPrefix",
        ],
    );
    one(
        "r/rule=Host(`a.test`); r/entrypoints=internal",
        &["p/web: router r is not served: the entry points are web and websecure"],
    );
    for rule in ["Host(a.test)", "Host(`a.test`) &&", "Host(`a.test`))", &"(".repeat(9999)] {
        one(
            &format!("r/rule={rule}"),
            &["p/web: router r is not served: its rule is missing or malformed"],
        );
    }
    check(
        &[container("web", 2, "t/routers.r.rule=Host(`a.test`)")],
        &["web: its Traefik routers need the label traefik.enable=true"],
    );
}

#[test]
fn a_domain_stays_with_its_project_until_that_gives_it_up() {
    let site = |service, number| container(service, number, "x.domain=a.test; x.tls=off");
    let stopped = Container { is_ready: false, ..site("shop/web", 4) };
    let late = "copy/web: a.test/ belongs to shop/web";
    let mut claims = Vec::new();

    check_after(&mut claims, &[site("shop/web", 2)], &["a.test/ 172.18.0.2:80"]);
    // Neither a newer container of the owner nor a stopped one lets the other in.
    let both = [site("copy/web", 3), site("shop/web", 4)];
    check_after(&mut claims, &both, &["a.test/ 172.18.0.4:80", "a.test/ Refuse", late]);
    check_after(&mut claims, &[site("copy/web", 3), stopped], &["a.test/", "a.test/ Refuse", late]);

    // Nor does another spelling, or a priority. It gets no say in the certificate either.
    let labels = "traefik.enable=true; t/routers.r.rule=Host(`A.test`); t/routers.r.priority=999; \
                  t/routers.r.tls.certresolver=le";
    check_after(
        &mut claims,
        &[container("copy/web", 3, labels), site("shop/web", 4)],
        &["a.test/ 172.18.0.4:80", "a.test/ Refuse", "copy/web: a.test belongs to shop/web"],
    );

    check_after(&mut claims, &[site("copy/web", 3)], &["a.test/ 172.18.0.3:80"]);
    let taken =
        ["a.test/ 172.18.0.3:80", "a.test/ Refuse", "shop/web: a.test/ belongs to copy/web"];
    check_after(&mut claims, &[site("shop/web", 2), site("copy/web", 3)], &taken);
}

#[test]
fn another_project_needs_the_owners_consent_for_a_free_path() {
    let site = |service, number, more| {
        container(service, number, &format!("x.domain=a.test; x.tls=off; {more}"))
    };
    let shop = site("shop/web", 2, "");
    let sharing = site("shop/web", 2, "x.share_with=blog, wiki");
    let blog = site("blog/web", 3, "x.path=/blog; x.share_with=blog, spam");
    let spam = site("spam/web", 4, "x.path=/spam");
    let refusal = |name| {
        format!("{name}/web: a.test belongs to the project shop, whose share_with does not name it")
    };
    let [root, guest] = ["a.test/ 172.18.0.2:80", "a.test/blog 172.18.0.3:80"];
    let mut claims = Vec::new();

    let refused = [root, "a.test/blog Refuse", &refusal("blog")];
    check_after(&mut claims, &[shop.clone(), blog.clone()], &refused);
    // The closed route takes no request from the owner.
    let options = Options { reads_traefik_labels: false, https_port: 443 };
    let routes = plan(&[shop.clone(), blog.clone()], options, Some(&claims)).routes;
    assert_eq!(isopod_proxy::Router::new(&routes).route("a.test", "/blog/x", true), Some(0));

    check_after(&mut claims, &[sharing.clone(), blog.clone()], &[root, guest]);
    // While the owner is down, its guest stays, and can invite nobody.
    let without_owner = [guest, "a.test/spam Refuse", &refusal("spam")];
    check_after(&mut claims, &[blog.clone(), spam], &without_owner);
    let wiki = site("wiki", 5, "x.path=/wiki");
    check_after(
        &mut claims,
        &[sharing, blog.clone(), wiki],
        &[root, guest, "a.test/wiki 172.18.0.5:80"],
    );
    check_after(&mut claims, &[shop.clone(), blog.clone()], &refused);

    // Projects that shared a domain in an earlier release keep it, with or without recorded claims.
    let both = [shop, blog];
    let recorded = r#"[{"host": "a.test", "path": "", "owner": "shop"},
        {"host": "a.test", "path": "/blog", "owner": "blog"}]"#;
    for mut claims in [plan(&both, options, None).claims, serde_json::from_str(recorded).unwrap()] {
        check_after(&mut claims, &both, &[root, guest]);
        check_after(&mut claims, &both, &[root, guest]);
    }
}

#[test]
fn further_routes_have_their_own_ports_and_guards() {
    let labels = "x.domain=a.test; x.tls=off; x.redirect_from=www.a.test; x.routes.admin.path=/admin; \
                  x.routes.admin.port=81; x.routes.admin.forward_auth=http://sso:90/";
    let web =
        Container { public: [(80, 8080), (81, 8081)].into(), ..container("p/web", 2, labels) };
    let routes =
        ["a.test/ 172.18.0.2:80", "www.a.test/ Redirect", "a.test/admin ForwardAuth 172.18.0.2:81"];
    let bypass = "p/web: the published port 8081 bypasses its guards; remove it from ports, or \
                  publish it on 127.0.0.1";
    let missing = "p/web: forward_auth: there is no service or container sso; one of another \
                   project must be on a network of this service";

    check(&[web.clone(), container("q/sso", 3, "")], &[&routes[..], &[missing, bypass]].concat());
    let containers = [web, container("p/sso", 3, "")];
    check(&containers, &[&routes[..], &[bypass]].concat());
    let plan = plan(&containers, Options { reads_traefik_labels: false, https_port: 443 }, None);
    assert_eq!(plan.routes[2].all_endpoints().last(), Some(([172, 18, 0, 3], 90).into()));
}

#[test]
fn no_namesake_replaces_an_authenticator_that_is_gone() {
    let on_edge = |name: &str, container: Container| Container {
        dns_names: [("edge".to_owned(), [name.to_owned()].into())].into(),
        ..container
    };
    let web =
        on_edge("web", container("wiki/web", 2, "x.domain=a.test; x.forward_auth=http://auth:90/"));
    let options = Options { reads_traefik_labels: false, https_port: 443 };

    for guard in ["wiki/auth", "sso/auth"] {
        let mut claims: Option<Vec<Claim>> = None;
        for present in
            [Some(guard), Some("shop/auth"), None, Some("shop/auth"), Some("auth"), Some(guard)]
        {
            let mut containers = vec![web.clone()];
            containers.extend(present.map(|service| on_edge("auth", container(service, 3, ""))));
            let plan = plan(&containers, options, claims.as_deref());

            let is_asked = plan.routes[0].all_endpoints().any(|endpoint| endpoint.port() == 90);
            assert_eq!(is_asked, present == Some(guard), "{guard}: {present:?}");
            // Each plan may be that of a new process.
            claims = serde_json::from_value(serde_json::to_value(&plan.claims).unwrap()).unwrap();
        }
    }
}

#[test]
fn an_authenticator_of_another_project_is_found_on_a_shared_network() {
    let on = |network: &str, names: &[&str], container: Container| {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        Container { dns_names: [(network.to_owned(), names)].into(), ..container }
    };
    let found = |name: &str, others: &[Container]| {
        let labels = format!("x.domain=a.test; x.forward_auth=http://{name}:90/");
        let web = on("edge", &["web"], container("wiki/web", 2, &labels));
        let options = Options { reads_traefik_labels: false, https_port: 443 };
        let plan = plan(&[&[web], others].concat(), options, None);
        let endpoints = plan.routes[0].all_endpoints().skip(1).map(|it| it.to_string());
        Vec::from_iter(endpoints.chain(plan.problems.clone())).join(" ")
    };
    let sso = on("edge", &["sso-auth-1", "auth"], container("sso/auth", 3, ""));
    let rival = on("edge", &["shop-auth-1", "auth"], container("shop/auth", 4, ""));
    let apart = on("other", &["auth"], container("blog/auth", 5, ""));
    let own = container("wiki/auth", 6, "");

    assert_eq!(found("Auth", &[sso.clone(), apart.clone()]), "172.18.0.3:90");
    assert_eq!(found("sso-auth-1", &[sso.clone(), rival.clone()]), "172.18.0.3:90");
    assert_eq!(found("auth", &[sso.clone(), own]), "172.18.0.6:90");
    assert!(found("auth", &[sso, rival]).starts_with("wiki/web: forward_auth: auth may be"));
    assert!(found("auth", &[apart]).starts_with("wiki/web: forward_auth: there is no"));
}

//! The Gateway API, asked with curl. The planner's own tests have the rules.

use serde_json::Value;

use crate::fixture::{GATEWAY_API, Host, NODE_IP, Node, eventually, on_node};
use crate::ingress::{curl, web_pod};
use crate::policy::{connects, register, set_policy};

/// Returns the types of the conditions that hold.
fn holding(conditions: &Value) -> String {
    let all = conditions.as_array().into_iter().flatten();
    let types = all.filter(|it| it["status"] == "True").filter_map(|it| it["type"].as_str());
    Vec::from_iter(types).join(" ")
}

fn route_conditions(node: &Node) -> String {
    holding(&node.get("HTTPRoute", "shop")["status"]["parents"][0]["conditions"])
}

fn address(node: &Node, gateway: &str) -> String {
    let status = &node.get("Gateway", gateway)["status"];
    status["addresses"][0]["value"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn a_colliding_gateway_is_served_only_inside_the_cluster() {
    on_node(|node| {
        let _pods = [2, 3].map(web_pod);
        let client = Host::bare_pod(4);
        let class = format!("/apis/{GATEWAY_API}/gatewayclasses/traefik");
        eventually("the class", true, || node.read(&class).is_object());
        for (name, endpoint) in [("external", "10.42.0.2"), ("internal", "10.42.0.3")] {
            node.service(name, "type: ClusterIP");
            node.set_endpoints(name, &[endpoint]);
            node.apply(&format!(
                "{{kind: Gateway, metadata: {{name: {name}}}, spec: {{gatewayClassName: traefik,
                listeners: [{{name: web, port: 80, protocol: HTTP}}]}}}}"
            ));
            node.apply(&format!(
                "{{kind: HTTPRoute, metadata: {{name: {name}}}, spec: {{parentRefs: [{{name: {name}}}],
                hostnames: [{name}.test], rules: [{{backendRefs: [{{name: {name}, port: 80}}]}}]}}}}"
            ));
        }
        eventually("the older Gateway", NODE_IP, || address(node, "external"));
        eventually("the newer Gateway", true, || address(node, "internal").starts_with("10.43."));
        node.expect_event("only inside the cluster, by the Service kube-system/isopod-gateway-0");

        let private = address(node, "internal");
        let ask = |host: &str| {
            client.shell(&format!("curl -s -m 5 --noproxy '*' -H Host:{host} {private} || :"))
        };
        eventually("the private route", true, || ask("internal.test").starts_with("pod 3"));
        assert!(ask("internal.test").contains("X-Forwarded-Port: 80\n"));
        assert_eq!(ask("external.test"), "404 page not found");
        eventually("the public route", true, || curl(node, "external.test").starts_with("pod 2"));
        assert_eq!(curl(node, "internal.test"), "404 page not found");
        assert_eq!(node.outside.connect(&format!("{NODE_IP}:300")), "refused");

        // A node may list the Service's address only in the Gateway that has that Service.
        let mut forged = node.get("Gateway", "external");
        forged["status"]["addresses"][0]["value"] = private.as_str().into();
        let refusal = node.update_status_as_node(&forged).unwrap_err();
        assert!(refusal.contains("add only that node's addresses"), "{refusal}");

        node.apply("{kind: ServiceAccount, metadata: {name: default}}");
        register(node, 4, "client", true);
        let socket = format!("{private}:80");
        set_policy(node, "client", "policyTypes: [Egress]");
        eventually("an isolated client", false, || connects(&client, &socket));
        set_policy(node, "client", "policyTypes: [Egress], egress: [{ports: [{port: web}]}]");
        eventually("a client with a rule", true, || connects(&client, &socket));
        assert!(!connects(&client, &format!("{private}:443")));

        // Neither the end of the older Gateway nor a restart makes the other one public.
        node.delete("Gateway", "external");
        node.restart();
        eventually("the restart", true, || ask("internal.test").starts_with("pod 3"));
        assert_eq!(node.outside.connect(&format!("{NODE_IP}:80")), "refused");

        node.delete("Gateway", "internal");
        let service = "/api/v1/namespaces/kube-system/services/isopod-gateway-0";
        eventually("the Service", false, || node.read(service).is_object());
        eventually("the port", false, || connects(&client, "10.42.0.1:300"));
    });
}

#[test]
fn an_http_route_is_served_and_reported() {
    on_node(|node| {
        let _pods = [2, 3].map(web_pod);
        for (service, endpoint) in [("a", "10.42.0.2"), ("b", "10.42.0.3")] {
            node.service(service, "type: ClusterIP");
            node.set_endpoints(service, &[endpoint]);
        }
        eventually("the class", "Accepted", || {
            holding(
                &node.read(&format!("/apis/{GATEWAY_API}/gatewayclasses/traefik"))["status"]["conditions"],
            )
        });

        node.apply(
            "{kind: Gateway, metadata: {name: edge}, spec: {gatewayClassName: traefik,
            listeners: [{name: web, port: 80, protocol: HTTP, hostname: '*.shop.test'}]}}",
        );
        node.apply(
            "{kind: HTTPRoute, metadata: {name: shop}, spec: {parentRefs: [{name: edge}], rules: [
            {backendRefs: [{name: a, port: 80}]},
            {matches: [{headers: [{name: canary, value: 'yes'}]}], backendRefs: [{name: a, port: 80}, {name: b, port: 80}]},
            {matches: [{path: {value: /admin}}], backendRefs: [{name: a, port: 80}],
                filters: [{type: ExtensionRef, extensionRef: {group: traefik.io, kind: Middleware, name: login}}]},
            {matches: [{path: {value: /old}}], filters: [{type: RequestRedirect, requestRedirect: {scheme: https,
                statusCode: 308, path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}}}]},
            {matches: [{path: {value: /api}}], backendRefs: [{name: b, port: 80}], filters: [
                {type: URLRewrite, urlRewrite: {hostname: inner, path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}},
                {type: RequestHeaderModifier, requestHeaderModifier: {add: [{name: tag, value: two}], remove: [secret]}},
                {type: ResponseHeaderModifier, responseHeaderModifier: {add: [{name: via-rule, value: api}]}}]}]}}",
        );
        eventually("the route", "Accepted ResolvedRefs PartiallyInvalid", || {
            route_conditions(node)
        });
        eventually("the Gateway", "Accepted Programmed", || {
            holding(&node.get("Gateway", "edge")["status"]["conditions"])
        });
        let status = &node.get("Gateway", "edge")["status"];
        assert_eq!(status["addresses"][0]["value"], NODE_IP);
        assert_eq!(status["listeners"][0]["attachedRoutes"], 1);

        assert!(curl(node, "a.b.shop.test/").starts_with("pod 2"));
        assert_eq!(curl(node, "shop.test/"), "404 page not found");
        let split = curl(node, "-H canary:yes 'a.shop.test/[1-4]'");
        assert!(split.contains("pod 2") && split.contains("pod 3"), "{split}");

        let outcome = |path: &str| {
            curl(
                node,
                &format!("-o /dev/null -w '%{{http_code}} %{{redirect_url}}' a.shop.test{path}"),
            )
        };
        assert_eq!(outcome("/admin/users"), "500");
        assert_eq!(outcome("/admin%2Fusers"), "400");
        assert_eq!(outcome("/old/x?q=1"), "308 https://a.shop.test/new/x?q=1");

        let api = curl(node, "-i -H tag:one -H secret:x a.shop.test/api/users?q").to_lowercase();
        for line in [
            "via-rule: api",
            "pod 3",
            "get /users?q ",
            "\nhost: inner",
            "x-forwarded-host: a.shop.test",
            "tag: one\ntag: two",
        ] {
            assert!(api.contains(line), "{line} in {api}");
        }
        assert!(!api.contains("secret"), "{api}");

        // A node must not send a Gateway's visitors, or its DNS records, to another address.
        let mut forged = node.get("Gateway", "edge");
        forged["status"]["addresses"][0]["value"] = "203.0.113.9".into();
        let refusal = node.update_status_as_node(&forged).unwrap_err();
        assert!(refusal.contains("add only that node's addresses"), "{refusal}");
        assert_eq!(node.update_status_as_node(&node.get("Gateway", "edge")), Ok(()));

        // The definitions are applied again at each start, and the status must not be.
        let version = node.get("HTTPRoute", "shop")["metadata"]["resourceVersion"].clone();
        node.restart();
        eventually("the restart", true, || curl(node, "a.shop.test/").starts_with("pod 2"));
        assert_eq!(node.get("HTTPRoute", "shop")["metadata"]["resourceVersion"], version);

        node.delete("Gateway", "edge");
        eventually("the route without its parent", "", || route_conditions(node));
        eventually("the port", "refused", || node.outside.connect(&format!("{NODE_IP}:80")));
    });
}

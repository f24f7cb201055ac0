//! A fork's addresses. It has production's data, so only the server itself may reach it. A name under
//! `.localhost` needs no DNS record and no public certificate, and works through an SSH tunnel.

use std::collections::BTreeMap;

use isopod_base::Digest;
use isopod_compose::{Kind, Node, Project};
use isopod_compose_executor::preview_domains;
use serde_json::json;

use super::{is_listed, keep_fields, node_of};

/// The keys of a route that concern neither production's names nor the visitor's address.
const KEPT_KEYS: &str = "basic_auth compress domain forward_auth forward_auth_headers health_path \
    max_body path port protocol redirect redirect_to routes strip_prefix timeout tls";
/// The texts in which a program may be told its own domain.
const TEXTS: [&str; 4] = ["command.*", "entrypoint.*", "environment.*", "healthcheck.test.*"];

/// Gives a fork's routes their own domains, and admits only the loopback addresses.
pub(super) fn make_local(project: &mut Project) {
    // A project's name need not be a DNS label.
    let label = format!("fork-{:.8}", Digest::sha256(project.name.as_bytes()).hex());
    let mut domains = BTreeMap::new();
    for service in project.services.values_mut() {
        // Its domain may have been in the labels, which a fork lacks.
        if service.at("x-isopod.domain").is_none() {
            service.node.remove("x-isopod");
        }
        for path in ["x-isopod", "x-isopod.routes.*"] {
            service.node.visit(path, &mut |route| {
                keep_fields(route, |key| is_listed(KEPT_KEYS, &key.replace('-', "_")));
                route.visit("domain", &mut |names| rename(names, &label, &mut domains));
                route.set("allow", node_of(json!(["127.0.0.1", "::1"]), &route.place));
            });
        }
    }

    // An application often checks the host of a request, or writes its own URL into pages.
    let replace = &mut |node: &mut Node| {
        if let Kind::Text(text) = &mut node.kind {
            *text = preview_domains::replace(text, &domains);
        }
    };
    for service in project.services.values_mut() {
        TEXTS.iter().for_each(|path| service.node.visit(path, replace));
    }
    project.configs.values_mut().for_each(|config| config.visit("content", replace));
}

/// Replaces the names of a `domain`, and notes each beside production's.
fn rename(names: &mut Node, label: &str, domains: &mut BTreeMap<String, String>) {
    let texts = names.items().iter().chain([&*names]).filter_map(Node::as_str);
    let renamed = texts.flat_map(|text| text.split(',')).map(str::trim).map(|name| {
        let (wildcard, name) = name.strip_prefix("*.").map_or(("", name), |rest| ("*.", rest));
        let new = format!("{label}.{name}.localhost");
        domains.insert(name.to_owned(), new.clone());
        format!("{wildcard}{new}")
    });
    *names = node_of(renamed.collect(), &names.place);
}

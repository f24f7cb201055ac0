//! Reads Coolify's format: a compose file whose `SERVICE_*` variables ask for domains and secrets.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use isopod_compose::find_variables;
use isopod_yaml::Node;
use serde_json::json;

use super::tree::{self, children, entry};
use super::{Route, Template, secret};
use crate::generate::pattern;

/// The variable that signs Supabase's tokens.
const TOKEN_KEY: &str = "SERVICE_PASSWORD_JWT";

/// A name that a service claims by `SERVICE_URL_NAME_PORT=/path`, of which the last two parts are optional.
struct Claim {
    name: String,
    service: String,
    port: Option<u16>,
    path: String,
}

pub(super) fn read(compose: &str, domain: Option<&str>) -> Result<Template> {
    let mut template = Template::parse(compose, domain)?;
    let setting = |name: &str| {
        pattern(&format!(r"(?m)^# {name}: *(\S+)")).captures(compose).map(|it| it[1].to_owned())
    };
    if setting("ignore").as_deref() == Some("true") {
        template.notes.push("Coolify has taken this template out of its list".to_owned());
    }
    template.notes.extend(setting("documentation").map(|url| format!("read {url}")));

    prefill_required(&mut template.compose);
    keep_running(&mut template.compose);
    take_files(&mut template);
    add_routes(&mut template, setting("port").and_then(|port| port.parse().ok()))?;
    add_secrets(&mut template)?;
    share_values(&mut template);
    Ok(template)
}

/// Turns `${NAME:?text}` into a default, which is what Coolify's form offers for it.
fn prefill_required(compose: &mut Node) {
    let required = pattern(r"\$\{(\w+):\?([^}]+)");
    let message = pattern(r"(?i)\b(?:required|must|please|missing|error|set)\b");
    tree::for_each_string(compose, &mut |text| {
        let rewrite = |parts: &regex_lite::Captures<'_>| match message.is_match(&parts[2]) {
            true => parts[0].to_owned(),
            false => format!("${{{}:-{}", &parts[1], &parts[2]),
        };
        *text = required.replace_all(text, rewrite).into_owned();
    });
}

/// Writes out Coolify's restart policy, except for the services that are meant to end.
fn keep_running(compose: &mut Node) {
    let mut jobs = Vec::new();
    for (_, service) in children(compose, "services") {
        for (name, dependency) in children(service, "depends_on") {
            let condition = dependency.get("condition").and_then(Node::as_str);
            jobs.extend((condition == Some("service_completed_successfully")).then_some(name));
        }
    }
    for (name, service) in children(compose, "services") {
        let may_end =
            tree::remove(service, "exclude_from_hc").is_some_and(|it| tree::text(&it) == "true");
        if !may_end && !jobs.contains(&name) && service.get("restart").is_none() {
            *entry(service, "restart") = "unless-stopped".into();
        }
    }
}

/// Takes Coolify's own keys out of the mounts. `content` is a file's text, with no variable in it.
fn take_files(template: &mut Template) {
    for (_, service) in children(&mut template.compose, "services") {
        for mut mount in tree::take_items(service, "volumes") {
            for key in ["is_directory", "isDirectory", "mode"] {
                tree::remove(&mut mount, key);
            }
            if let Some(content) = tree::remove(&mut mount, "content") {
                let source = mount.get("source").map(tree::text).unwrap_or_default();
                let content = tree::text(&content).replace('$', "$$");
                template.files.insert(isopod_base::path::clean(&source), content);
            }
            tree::push(service, "volumes", mount);
        }
    }
}

fn add_routes(template: &mut Template, main_port: Option<u16>) -> Result<()> {
    let claims = claims(&mut template.compose);
    let main =
        claims.iter().find(|it| it.port.is_some() && it.port == main_port).or(claims.first());
    let Some(main) = main else { return Ok(()) };
    let domain = template.domain()?;

    for Claim { name, service, port, path } in &claims {
        // One name with two ports stands for two sites.
        let same_site = |it: &&Claim| it.name == *name && it.path == *path;
        let first = [main].into_iter().chain(&claims).find(same_site).unwrap_or(main);
        let other_port = port.filter(|port| first.port.is_some_and(|first| first != *port));
        let label = name.to_lowercase().replace('_', "-");
        let host = match other_port {
            Some(port) => format!("{label}-{port}.{domain}"),
            None if *name == main.name => domain.clone(),
            None => format!("{label}.{domain}"),
        };

        let suffixes = [other_port.is_none().then(String::new), port.map(|it| format!("_{it}"))];
        for suffix in suffixes.into_iter().flatten() {
            let url = format!("https://{host}{}", path.trim_end_matches('/'));
            template.values.entry(format!("SERVICE_URL_{name}{suffix}")).or_insert(url);
            template.values.entry(format!("SERVICE_FQDN_{name}{suffix}")).or_insert(host.clone());
        }
        let port = port.or(main_port.filter(|_| *service == main.service));
        template.routes.push(Route { service: service.clone(), host, path: path.clone(), port });
    }

    // A reference may name another port than the claim does.
    for variable in template.variables().into_keys().filter(|it| parse_address(it).is_some()) {
        let without_port = variable.rsplit_once('_').and_then(|it| template.values.get(it.0));
        if let Some(value) = without_port.cloned() {
            template.values.entry(variable).or_insert(value);
        }
    }
    Ok(())
}

/// Returns the names that services claim. A name that is only referred to belongs to the service of
/// that name, or else to the first that refers to it.
fn claims(compose: &mut Node) -> Vec<Claim> {
    let mut claims = Vec::new();
    let mut references = Vec::new();
    let mut services = Vec::new();
    for (service, node) in children(compose, "services") {
        for (key, value) in children(node, "environment") {
            let path = tree::text(value);
            let Some((name, port)) = parse_address(&key) else { continue };
            if path.is_empty() || path.starts_with('/') {
                *value = Node::default();
                claims.push(Claim { name, service: service.clone(), port, path });
            }
        }
        let mut variables = BTreeMap::new();
        tree::for_each_string(node, &mut |text| find_variables(text, &mut variables));
        let addresses = variables.keys().filter_map(|variable| parse_address(variable));
        references.extend(addresses.map(|address| (address, service.clone())));
        services.push(service);
    }

    for ((name, port), referrer) in references {
        if claims.iter().all(|claim| claim.name != name) {
            let namesake = services.iter().find(|it| variable_name(it) == name);
            let service = namesake.cloned().unwrap_or(referrer);
            claims.push(Claim { name, service, port, path: String::new() });
        }
    }
    claims
}

/// Returns the name and the port in `SERVICE_URL_NAME_PORT` or `SERVICE_FQDN_NAME_PORT`.
fn parse_address(variable: &str) -> Option<(String, Option<u16>)> {
    let rest = variable.strip_prefix("SERVICE_URL_").or(variable.strip_prefix("SERVICE_FQDN_"))?;
    let with_port =
        rest.rsplit_once('_').and_then(|(name, port)| Some((name, Some(port.parse().ok()?))));
    let (name, port) = with_port.unwrap_or((rest, None));
    Some((name.replace('-', "_"), port))
}

fn variable_name(service: &str) -> String {
    service.to_uppercase().replace(['-', '.'], "_")
}

fn add_secrets(template: &mut Template) -> Result<()> {
    let form = pattern(r"^SERVICE_([A-Z0-9]+)_(?:(32|64|128)_)?\w+$");
    let variables = template.variables();
    for variable in variables.keys() {
        let Some(parts) = form.captures(variable) else { continue };
        let length = parts.get(2).map_or(Ok(32), |digits| digits.as_str().parse())?;
        let value = match &parts[1] {
            // In spite of its name, BASE64 is only a random text.
            "PASSWORD" | "BASE64" => secret::alphanumeric(length),
            "PASSWORDWITHSYMBOLS" => secret::with_symbols(length),
            "REALBASE64" => secret::base64(length),
            "HEX" => secret::hexadecimal(length),
            "USER" | "LOWERCASEUSER" => secret::lowercase(16),
            _ => continue,
        };
        template.secrets.insert(variable.clone(), value);
    }

    for (prefix, role) in
        [("SERVICE_SUPABASEANON_", "anon"), ("SERVICE_SUPABASESERVICE_", "service_role")]
    {
        for variable in variables.keys().filter(|name| name.starts_with(prefix)) {
            let key = template.secrets.get(TOKEN_KEY);
            let key = key.with_context(|| format!("{variable} needs {TOKEN_KEY}"))?;
            let token = secret::token(key, json!({"iss": "supabase", "role": role}))?;
            template.secrets.insert(variable.clone(), token);
        }
    }
    Ok(())
}

/// Gives a variable the value that Coolify's one list of variables has for it: its default in any
/// other place, or the value that a service has under its name.
fn share_values(template: &mut Template) {
    let variables = template.variables();
    let mut candidates = Vec::new();
    let default = pattern(r"^\$\{(\w+):?-(.+)\}$");
    for (name, service) in children(&mut template.compose, "services") {
        candidates.push((format!("SERVICE_NAME_{}", variable_name(&name)), name));
        for (key, value) in children(service, "environment") {
            let value = tree::text(value);
            let mut used = BTreeMap::new();
            find_variables(&value, &mut used);

            let is_one_variable = value.matches('}').count() == used.len() && !value.contains("}$");
            if let Some(parts) = default.captures(&value).filter(|_| is_one_variable) {
                candidates.push((parts[1].to_owned(), parts[2].to_owned()));
            }
            if !value.is_empty() && !used.contains_key(&key) {
                candidates.push((key, value));
            }
        }
    }

    for (name, value) in candidates {
        let is_open = variables.get(&name).is_some_and(|usage| usage.lacks_default);
        if is_open && !template.secrets.contains_key(&name) {
            template.values.entry(name).or_insert(value);
        }
    }
}

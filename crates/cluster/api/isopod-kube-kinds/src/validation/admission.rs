//! Webhook configurations and admission policies. The server compiles their expressions.

use std::collections::HashSet;

use super::cursor::Cursor;
use crate::names;

/// Checks that a new object's name cannot be mistaken for that of a manifest on a server's disk.
pub(super) fn unreserved_name(object: &Cursor<'_>) {
    let name = object.get("metadata.name");
    if name.text().ends_with(".static.k8s.io") {
        name.invalid(
            "names ending with \".static.k8s.io\" are reserved for static manifest-based \
             configurations and cannot be managed via the API",
        );
    }
}

pub(super) fn webhooks(configuration: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for hook in configuration.get("webhooks").items() {
        if let Some(name) = hook.get("name").required() {
            name.name(names::dns_subdomain);
            if name.text().split('.').count() < 3 {
                name.invalid("should be a domain with at least three segments separated by dots");
            }
            name.unique(&mut seen);
        }
        matching(&hook, &["rules"]);
        hook.get("failurePolicy").present_one_of("Fail Ignore");
        if hook.value["sideEffects"].is_null() {
            hook.get("sideEffects").missing("must specify one of None, NoneOnDryRun");
        }
        hook.get("sideEffects").present_one_of("None NoneOnDryRun");
        hook.get("timeoutSeconds")
            .within(1..=30, "the timeout value must be between 1 and 30 seconds");
        hook.get("reinvocationPolicy").present_one_of("IfNeeded Never");
        client(&hook.get("clientConfig"));
        let versions = hook.get("admissionReviewVersions");
        if versions.need("must specify one of v1, v1beta1") {
            review_versions(&versions);
        }
        match_conditions(&hook.get("matchConditions"));
    }
}

/// Checks a CustomResourceDefinition's conversion webhook, under the paths of v1beta1 as upstream.
pub(super) fn conversion_webhook(conversion: &Cursor<'_>) {
    let field = |name: &str, reported: &str| {
        conversion.get("webhook").get(name).moved(conversion.path.child(reported))
    };
    let config = field("clientConfig", "webhookClientConfig");
    let versions = field("conversionReviewVersions", "conversionReviewVersions");

    if conversion.get("strategy").text() != "Webhook" {
        for field in [config, versions].iter().filter(|field| field.is_set()) {
            field.forbidden("should not be set when strategy is not set to Webhook");
        }
        return;
    }
    if config.need("required when strategy is set to Webhook") {
        client(&config);
    }
    if versions.need("") {
        review_versions(&versions);
    }
}

fn review_versions(versions: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for version in versions.items() {
        if seen.insert(version.text()) {
            version.check(names::dns_1035_label);
        } else {
            version.invalid("duplicate version");
        }
    }
    if !seen.contains("v1") && !seen.contains("v1beta1") {
        versions.invalid("must include at least one of v1, v1beta1");
    }
}

fn match_conditions(conditions: &Cursor<'_>) {
    conditions.at_most(64);
    let mut seen = HashSet::new();
    for condition in conditions.items() {
        condition.require_all(&["expression"]);
        condition.get("name").required_name(names::qualified_name);
        condition.get("name").unique(&mut seen);
    }
}

fn is_cel_identifier(name: &str) -> bool {
    const RESERVED: &str = "as break const continue else false for function if import in let loop \
        namespace null package return true var void while";
    !name.starts_with(|first: char| first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        && RESERVED.split(' ').all(|word| word != name)
}

fn client(config: &Cursor<'_>) {
    match (config.find("url"), config.find("service")) {
        (Some(own), None) => url(&own),
        (None, Some(own)) => service(&own),
        _ => config.missing("exactly one of url or service is required"),
    }
}

fn url(url: &Cursor<'_>) {
    const FORMAT: &str = "; desired format: https://host[/path]";
    let (rest, fragment) = url.text().split_once('#').unwrap_or((url.text(), ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = rest.split_once("://").unwrap_or_default();
    let authority = rest.split('/').next().unwrap_or_default();
    if !scheme.eq_ignore_ascii_case("https") {
        url.invalid_as(scheme, &format!("'https' is the only allowed URL scheme{FORMAT}"));
    }
    if authority.is_empty() {
        url.invalid_as("", &format!("host must be specified{FORMAT}"));
    }
    let user = authority.rsplit_once('@').unwrap_or_default().0;
    for (part, noun) in [
        (user, "user information is"),
        (fragment, "fragments are"),
        (query, "query parameters are"),
    ] {
        if !part.is_empty() {
            url.invalid_as(part, &format!("{noun} not permitted in the URL"));
        }
    }
}

fn service(service: &Cursor<'_>) {
    // Kubernetes swaps these two paths, and clients see it.
    for (name, reported) in [("name", "namespace"), ("namespace", "name")] {
        service.get(name).moved(service.path.child(reported)).need("");
    }
    service
        .get("port")
        .within(1..=65_535, "port is not valid: must be between 1 and 65535, inclusive");
    let Some(path) = service.find("path").filter(|path| path.text() != "/") else { return };
    if !path.text().starts_with('/') {
        path.invalid("must start with a '/'");
    }
    let rest = path.text().get(1..).unwrap_or_default();
    for (index, segment) in rest.strip_suffix('/').unwrap_or(rest).split('/').enumerate() {
        if segment.is_empty() {
            path.invalid(&format!("segment[{index}] may not be empty"));
        } else {
            names::dns_subdomain(segment)
                .iter()
                .for_each(|message| path.invalid(&format!("segment[{index}]: {message}")));
        }
    }
}

/// Checks the fields that select requests. `lists` names the lists of rules.
fn matching(parent: &Cursor<'_>, lists: &[&str]) {
    parent.get("matchPolicy").present_one_of("Equivalent Exact");
    parent.get("namespaceSelector").selector();
    parent.get("objectSelector").selector();
    for rule in lists.iter().flat_map(|list| parent.get(list).items()) {
        for (name, wildcard, noun) in [
            ("operations", "*", "operations"),
            ("apiGroups", "*", "API groups"),
            ("apiVersions", "*", "API versions"),
            ("resources", "*/*", "resources"),
        ] {
            let list = rule.get(name);
            if list.need("")
                && list.items().count() > 1
                && list.items().any(|own| own.text() == wildcard)
            {
                list.invalid(&format!("if '{wildcard}' is present, must not specify other {noun}"));
            }
        }
        for item in rule.get("apiVersions").items().chain(rule.get("resources").items()) {
            item.need("");
        }
        rule.get("operations")
            .items()
            .for_each(|own| own.required_one_of("* CONNECT CREATE DELETE UPDATE"));
        rule.get("scope").present_one_of("* Cluster Namespaced");
    }
}

const POLICY_RULES: [&str; 2] = ["resourceRules", "excludeResourceRules"];

/// Checks the fields that say when a policy of either kind applies.
fn policy_scope(spec: &Cursor<'_>) {
    spec.get("failurePolicy").present_one_of("Fail Ignore");
    spec.find("paramKind").inspect(parameter_kind);
    if let Some(constraints) = spec.get("matchConstraints").required() {
        matching(&constraints, &POLICY_RULES);
        constraints.require_all(&["resourceRules"]);
    }
}

fn parameter_kind(parameter: &Cursor<'_>) {
    let report = |field: &Cursor<'_>, shown: &str, start: &str, messages: Vec<String>| {
        if !messages.is_empty() {
            field.invalid_as(shown, &format!("{start}{}", messages.join(",")));
        }
    };
    if let Some(own) = parameter.get("apiVersion").required() {
        let (group, version) = own.text().split_once('/').unwrap_or(("", own.text()));
        if version.contains('/') {
            own.invalid(&format!("unexpected GroupVersion string: {}", own.text()));
        } else {
            if !group.is_empty() {
                report(&own, group, "", names::dns_subdomain(group));
            }
            match version {
                "" => own.invalid("version must be specified"),
                _ => report(&own, version, "", names::dns_1035_label(version)),
            }
        }
    }
    if let Some(kind) = parameter.get("kind").required() {
        let messages = names::dns_1035_label(&kind.text().to_lowercase());
        report(&kind, kind.text(), "may have mixed case, but should otherwise match: ", messages);
    }
}

pub(super) fn policy(spec: &Cursor<'_>) {
    policy_scope(spec);
    let lists = [spec.get("validations"), spec.get("auditAnnotations")];
    if !lists.iter().any(Cursor::is_set) {
        lists.iter().for_each(|list| {
            list.missing("validations or auditAnnotations must contain at least one item")
        });
    }
    for validation in spec.get("validations").items() {
        validation.get("expression").need("expression is not specified");
        validation.get("reason").present_one_of("Forbidden Invalid RequestEntityTooLarge");
    }
    match_conditions(&spec.get("matchConditions"));
    variables(spec);
    for annotation in spec.get("auditAnnotations").items() {
        annotation.get("valueExpression").need("valueExpression is not specified");
    }
}

fn variables(spec: &Cursor<'_>) {
    for variable in spec.get("variables").items() {
        let name = variable.get("name");
        if name.need("name is not specified") && !is_cel_identifier(name.text()) {
            name.invalid("must be a valid CEL identifier");
        }
        variable.get("expression").need("expression is not specified");
    }
}

pub(super) fn mutating_policy(spec: &Cursor<'_>) {
    policy_scope(spec);
    mutable_operations(&spec.get("matchConstraints"));
    match_conditions(&spec.get("matchConditions"));
    variables(spec);

    let mutations = spec.get("mutations");
    mutations.need("mutations must contain at least one item");
    mutations.items().for_each(|own| mutation(&own));
    spec.get("reinvocationPolicy").required().inspect(|own| own.one_of("IfNeeded Never"));
}

/// Refuses DELETE, which has no object to patch. The path has no indexes, as in Kubernetes.
fn mutable_operations(resources: &Cursor<'_>) {
    let rules = resources.get("resourceRules");
    for operation in rules.items().flat_map(|rule| rule.get("operations").items()) {
        operation.moved(rules.path.child("operations")).required_one_of("* CONNECT CREATE UPDATE");
    }
}

fn mutation(mutation: &Cursor<'_>) {
    let Some(patch_type) = mutation.get("patchType").required() else { return };
    let (own, other) = match patch_type.text() {
        "ApplyConfiguration" => ("applyConfiguration", "jsonPatch"),
        "JSONPatch" => ("jsonPatch", "applyConfiguration"),
        _ => return patch_type.one_of("ApplyConfiguration JSONPatch"),
    };
    let rule = format!("be specified when patchType is {}", patch_type.text());

    let patch = mutation.get(own);
    let expression = patch.get("expression");
    if patch.need(&format!("must {rule}")) && expression.text().trim().is_empty() {
        expression.missing("");
    }
    if let Some(surplus) = mutation.find(other) {
        surplus.invalid_as(format!("{{{other}}}"), &format!("must not {rule}"));
    }
}

/// Checks the fields that bindings of both kinds have.
fn binding_scope(spec: &Cursor<'_>) {
    spec.get("policyName").required_name(names::dns_subdomain);
    if let Some(reference) = spec.find("paramRef") {
        match (reference.find("name"), reference.find("selector")) {
            (None, None) => reference.missing("one of name or selector must be specified"),
            (Some(name), Some(selector)) => [name, selector]
                .iter()
                .for_each(|own| own.forbidden("name and selector are mutually exclusive")),
            _ => {}
        }
        reference.get("selector").selector();
        reference.get("parameterNotFoundAction").required().inspect(|own| own.one_of("Deny Allow"));
    }
    matching(&spec.get("matchResources"), &POLICY_RULES);
}

pub(super) fn mutating_binding(spec: &Cursor<'_>) {
    binding_scope(spec);
    mutable_operations(&spec.get("matchResources"));
}

pub(super) fn binding(spec: &Cursor<'_>) {
    binding_scope(spec);
    let actions = spec.get("validationActions");
    actions.need("");
    let mut seen = HashSet::new();
    for action in actions.items() {
        action.required_one_of("Audit Deny Warn");
        action.unique(&mut seen);
    }
    if ["Deny", "Warn"].iter().all(|name| actions.items().any(|action| action.text() == *name)) {
        actions.invalid(
            "must not contain both Deny and Warn (repeating the same validation failure \
             information in the API response and headers serves no purpose)",
        );
    }
}

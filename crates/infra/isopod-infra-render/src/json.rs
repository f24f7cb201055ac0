//! Plans and state as `show -json` prints them.

use std::collections::BTreeMap;

use isopod_infra_config::Config;
use isopod_infra_model::{
    Action, Address, Change, CheckResult, CheckedObject, ImportKey, LANGUAGE_VERSION, Mode,
    ModulePath, ObjectId, Plan, ProviderAddress, Providers, State,
};
use isopod_infra_values::{Step, Value, json as value_text};
use serde_json::{Map, Value as Json, json};

use crate::{config_json, schema_of};

/// Converts a value. Unknown attributes are left out, and unknown elements become null.
pub fn value_json(value: &Value) -> Json {
    match (value.items(), value.attributes(), value.bare()) {
        (Some(items), ..) => items.iter().map(value_json).collect(),
        (_, Some(entries), _) => entries
            .iter()
            .filter(|(_, item)| item.is_known())
            .map(|(key, item)| (&**key, value_json(item)))
            .collect(),
        (.., Value::String(text)) => json!(text),
        _ => serde_json::from_str(&value_text::encode(value)).unwrap_or_default(),
    }
}

/// Mirrors a value with `true` for the parts that pass `test`. Attributes that are `false` are left out.
fn flags(value: &Value, test: fn(&Value) -> bool) -> Json {
    match (value.items(), value.attributes()) {
        _ if test(value) => true.into(),
        (Some(items), _) => items.iter().map(|item| flags(item, test)).collect(),
        (_, Some(entries)) => entries
            .iter()
            .map(|(key, item)| (&**key, flags(item, test)))
            .filter(|(_, flag)| *flag != false)
            .collect(),
        _ => match value.bare() {
            Value::Unknown(ty, _) if ty.is_sequence() => json!([]),
            Value::Unknown(ty, _) if ty.is_mapping() => json!({}),
            _ => false.into(),
        },
    }
}

/// Adds a field unless its value is null, false or empty.
pub(crate) fn put(object: &mut Json, name: &str, value: impl Into<Json>) {
    let value = value.into();
    let empty = value.is_null()
        || value == false
        || value == ""
        || value.as_array().is_some_and(Vec::is_empty)
        || value.as_object().is_some_and(Map::is_empty);
    if !empty {
        object[name] = value;
    }
}

fn identity(id: &ObjectId, provider: &ProviderAddress) -> Json {
    let address = &id.address;
    let mut out = json!({"address": address.to_string(), "mode": address.resource.mode, "type": address.resource.kind, "name": address.resource.name, "provider_name": provider.source.to_string()});
    if !address.key.is_none() {
        out["index"] = json!(address.key);
    }
    out
}

fn path_json(path: &[Step]) -> Json {
    path.iter()
        .map(|step| match step {
            Step::Index(index) => json!(index),
            Step::Attribute(name) | Step::Key(name) => json!(name),
        })
        .collect()
}

fn difference(action: Action, before: &Value, after: &Value) -> Json {
    let actions = match action {
        Action::NoOp => json!(["no-op"]),
        Action::Create => json!(["create"]),
        Action::Read => json!(["read"]),
        Action::Update => json!(["update"]),
        Action::DeleteThenCreate => json!(["delete", "create"]),
        Action::CreateThenDelete => json!(["create", "delete"]),
        Action::Delete => json!(["delete"]),
        Action::Forget => json!(["forget"]),
        Action::ForgetThenCreate => json!(["forget", "create"]),
    };
    let mut out = json!({
        "actions": actions, "before": value_json(before), "after_unknown": if after.is_wholly_known() { json!({}) } else { flags(after, |value| !value.is_known()) },
        "before_sensitive": flags(before, Value::is_sensitive), "after_sensitive": flags(after, Value::is_sensitive),
    });
    if after.is_known() {
        out["after"] = value_json(after);
    }
    out
}

/// Converts one entry of `resource_changes`.
pub fn change_json(change: &Change) -> Json {
    let mut out = identity(&change.id, &change.provider);
    out["change"] = difference(change.action, &change.before, &change.after);
    if change.id.address.resource.mode == Mode::Ephemeral {
        out["change"]["actions"] = json!(["open"]);
    }
    put(
        &mut out["change"],
        "replace_paths",
        change.replace_paths.iter().map(|path| path_json(path)).collect::<Json>(),
    );
    let importing = change.import.as_ref().map(|key| match key {
        ImportKey::Id(id) => json!({"id": id}),
        ImportKey::Identity(identity) => json!({"identity": value_json(identity)}),
    });
    put(&mut out["change"], "importing", importing);
    put(&mut out, "module_address", change.id.address.module.to_string());
    put(&mut out, "previous_address", change.previous_address.as_ref().map(ToString::to_string));
    put(&mut out, "deposed", change.id.deposed.as_deref());
    put(&mut out, "action_reason", json!(change.reason));
    out
}

/// Arranges resources in nested `child_modules`.
fn module_tree(resources: impl Iterator<Item = (ModulePath, Json)>) -> Json {
    let mut modules = BTreeMap::<ModulePath, (Vec<Json>, Vec<Json>)>::new();
    resources.for_each(|(path, resource)| modules.entry(path).or_default().0.push(resource));
    // Deeper modules sort last, so each is complete when it is taken.
    while let Some((mut path, (resources, mut children))) = modules.pop_last() {
        let mut module = json!({});
        children.reverse();
        put(&mut module, "address", path.to_string());
        put(&mut module, "resources", resources);
        put(&mut module, "child_modules", children);
        if path.0.pop().is_none() {
            return module;
        }
        modules.entry(path).or_default().1.push(module);
    }
    json!({})
}

fn with_values(mut resource: Json, schema_version: i64, value: &Value) -> Json {
    (resource["schema_version"], resource["values"], resource["sensitive_values"]) =
        (schema_version.into(), value_json(value), flags(value, Value::is_sensitive));
    resource
}

/// Converts the outputs of a state, as `output -json` prints them.
pub fn outputs_json(state: &State) -> Json {
    state.outputs.iter().map(|(name, output)| (&**name, json!({"sensitive": output.sensitive, "type": output.value.ty().to_json(), "value": value_json(&output.value)}))).collect()
}

/// Converts a state.
pub fn state_json(state: &State, providers: &dyn Providers) -> Json {
    let mut out = json!({"format_version": "1.0"});
    if state.objects.is_empty() && state.outputs.is_empty() {
        return out;
    }
    let resources = state.objects.iter().map(|(id, object)| {
        let typed = schema_of(providers, &object.provider.source, &id.address.resource)
            .and_then(|schema| object.value(&schema).ok());
        let value = typed
            .or_else(|| value_text::decode_untyped(&object.attributes).ok())
            .unwrap_or(Value::NULL);
        let mut resource =
            with_values(identity(id, &object.provider), object.schema_version, &value);
        put(&mut resource, "depends_on", object.dependencies.to_vec());
        put(&mut resource, "tainted", object.tainted);
        put(&mut resource, "deposed_key", id.deposed.as_deref());
        (id.address.module.clone(), resource)
    });
    (out["terraform_version"], out["values"]) =
        (LANGUAGE_VERSION.into(), json!({"root_module": module_tree(resources)}));
    put(&mut out["values"], "outputs", outputs_json(state));
    put(&mut out, "checks", checks_json(&state.checks));
    out
}

fn checks_json(checks: &[CheckResult]) -> Json {
    let instance = |object: &CheckedObject| {
        let mut out =
            json!({"address": {"to_display": object.object_addr}, "status": object.status});
        if let Ok(address) = object.object_addr.parse::<Address>() {
            put(&mut out["address"], "module", address.module.to_string());
            put(&mut out["address"], "instance_key", json!(address.key));
        }
        let problems = object.failure_messages.iter().map(|message| json!({"message": message}));
        put(&mut out, "problems", problems.collect::<Json>());
        out
    };
    let block = |check: &CheckResult| {
        let mut out = json!({"address": {"kind": check.object_kind.replace("output", "output_value"), "to_display": check.config_addr}, "status": check.status});
        // `var.a`, `output.a` and `check.a` have the form of a resource address too.
        if let Ok(Address { module, resource, .. }) = check.config_addr.parse() {
            put(&mut out["address"], "module", module.to_string());
            put(&mut out["address"], "name", &*resource.name);
            if check.object_kind == "resource" {
                (out["address"]["mode"], out["address"]["type"]) =
                    (json!(resource.mode), json!(resource.kind));
            }
        }
        put(&mut out, "instances", check.objects.iter().flatten().map(instance).collect::<Json>());
        out
    };
    checks.iter().map(block).collect()
}

fn planned_values(plan: &Plan, providers: &dyn Providers) -> Json {
    // OpenTofu lists a forgotten object too, without values.
    let is_forgotten =
        |change: &Change| change.action == Action::Forget && change.id.deposed.is_none();
    let mut remaining: Vec<&Change> = plan
        .changes
        .iter()
        .filter(|change| !change.after.is_null() || is_forgotten(change))
        .collect();
    remaining.sort_by_cached_key(|change| change.id.address.to_string());
    let resources = remaining.into_iter().map(|change| {
        let version = schema_of(providers, &change.provider.source, &change.id.address.resource)
            .map_or(0, |schema| schema.version);
        let mut resource =
            with_values(identity(&change.id, &change.provider), version, &change.after);
        if let Some(fields) = resource.as_object_mut().filter(|_| change.after.is_null()) {
            fields.remove("values");
        }
        (change.id.address.module.clone(), resource)
    });
    let outputs = plan.outputs.iter().filter(|(_, change)| change.action != Action::Delete).map(
        |(name, change)| {
            let mut output = json!({"sensitive": change.after.is_sensitive()});
            if change.after.is_wholly_known() {
                (output["type"], output["value"]) =
                    (change.after.ty().to_json(), value_json(&change.after));
            }
            (&**name, output)
        },
    );
    let mut out = json!({"root_module": module_tree(resources)});
    put(&mut out, "outputs", outputs.collect::<Json>());
    out
}

/// Converts a plan. `deferred_resources` is an addition to OpenTofu's format.
pub fn plan_json(plan: &Plan, config: &Config, providers: &dyn Providers) -> Json {
    let mut out = json!({
        "format_version": "1.2", "terraform_version": LANGUAGE_VERSION, "planned_values": planned_values(plan, providers),
        "configuration": config_json::configuration(config, providers), "timestamp": plan.options.timestamp, "errored": plan.errored,
    });
    let variables = config.module.variables.values().filter(|variable| !variable.ephemeral).filter_map(|variable| Some((&*variable.name, json!({"value": value_json(plan.options.variables.get(&variable.name).or(variable.default.as_ref())?)}))));
    let outputs = plan.outputs.iter().map(|(name, change)| {
        let mut output = difference(change.action, &change.before, &change.after);
        let sensitive = change.before.is_sensitive() || change.after.is_sensitive();
        (output["before_sensitive"], output["after_sensitive"]) =
            (sensitive.into(), sensitive.into());
        if change.after.is_wholly_known() {
            output["after_unknown"] = false.into();
        }
        (&**name, output)
    });
    let changes = plan.changes.iter().filter(|change| {
        change.id.address.resource.mode != Mode::Data || change.action != Action::Delete
    });
    let mut prior = State { checks: Vec::new(), ..plan.prior_state.clone() };
    for (name, change) in plan
        .outputs
        .iter()
        .filter(|(_, change)| change.after.is_wholly_known() && !change.after.is_null())
    {
        prior.outputs.insert(
            name.clone(),
            isopod_infra_model::Output {
                value: change.after.deep_unmarked(),
                sensitive: change.after.is_sensitive(),
                deprecated: None,
            },
        );
    }
    put(&mut out, "variables", variables.collect::<Json>());
    put(&mut out, "resource_changes", changes.map(change_json).collect::<Json>());
    put(&mut out, "resource_drift", plan.drift.iter().map(change_json).collect::<Json>());
    put(&mut out, "output_changes", outputs.collect::<Json>());
    put(
        &mut out,
        "prior_state",
        Some(state_json(&prior, providers)).filter(|state| state.get("values").is_some()),
    );
    put(&mut out, "relevant_attributes", plan.relevant.iter().map(|(address, path)| json!({"resource": address.to_string(), "attribute": path_json(path)})).collect::<Json>());
    put(&mut out, "checks", checks_json(&plan.checks));
    put(
        &mut out,
        "deferred_resources",
        plan.deferred.iter().map(ToString::to_string).collect::<Json>(),
    );
    out
}

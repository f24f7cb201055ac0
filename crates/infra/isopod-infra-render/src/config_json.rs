//! The configuration and provider schemas as JSON.

use isopod_infra_config::{Config, Repetition, ResourceBlock};
use isopod_infra_language::{Body, Constants, Expr, Traversal, evaluate};
use isopod_infra_model::{NestedSchema, Providers, Schema};
use serde_json::{Value as Json, json};

use crate::json::{put, value_json};
use crate::schema_of;

pub(crate) fn configuration(root: &Config, providers: &dyn Providers) -> Json {
    let mut configs = json!({});
    for config in root.descendants() {
        let module = &config.module;
        let declared = module.providers.iter().map(|block| (&block.name, Some(block)));
        let implied = module
            .required_providers
            .keys()
            .chain(module.resources.values().map(|block| &block.provider.name))
            .map(|name| (name, None));
        for (name, block) in declared.chain(implied) {
            let (key, Ok(source)) = (
                provider_key(root, config, name, block.and_then(|block| block.alias.as_deref())),
                module.provider_source(name),
            ) else {
                continue;
            };
            if configs.get(&key).is_some() {
                continue;
            }
            let mut entry = json!({"name": name, "full_name": source.to_string()});
            put(&mut entry, "alias", block.and_then(|block| block.alias.as_deref()));
            put(&mut entry, "module_address", config.path.to_string());
            put(
                &mut entry,
                "version_constraint",
                module
                    .required_providers
                    .get(name)
                    .map(|requirement| requirement.version.to_string()),
            );
            put(
                &mut entry,
                "expressions",
                block.map(|block| {
                    expressions(
                        &block.body,
                        providers
                            .unconfigured(&source)
                            .ok()
                            .as_ref()
                            .map(|provider| &provider.schema().config),
                    )
                }),
            );
            configs[key] = entry;
        }
    }
    let mut out = json!({"root_module": module(root, root, providers)});
    put(&mut out, "provider_config", configs);
    out
}

/// Names a provider configuration. A module that inherits one uses the root module's name for it.
fn provider_key(root: &Config, config: &Config, name: &str, alias: Option<&str>) -> String {
    // A configuration that the caller passes has the caller's key.
    if let Some(((call, _), outer)) = config.path.0.split_last()
        && let Some(parent) = root.descendant(&isopod_infra_model::ModulePath(outer.to_vec()))
    {
        let passed = parent.module.calls.get(call).into_iter().flat_map(|call| &call.providers);
        let mut passed =
            passed.filter(|(inner, _)| (&*inner.name, inner.alias.as_deref()) == (name, alias));
        if let Some((_, given)) = passed.next() {
            return provider_key(root, parent, &given.name, given.alias.as_deref());
        }

        // A default configuration is inherited, also from one that the parent was passed.
        let has_own = config.module.providers.iter().any(|block| &*block.name == name);
        if alias.is_none() && !has_own {
            let inherited = provider_key(root, parent, name, None);
            if inherited.strip_prefix(name).is_some_and(|rest| rest.starts_with('.')) {
                return inherited;
            }
        }
    }

    let local = alias.map_or_else(|| name.to_owned(), |alias| format!("{name}.{alias}"));
    let has_block =
        |config: &Config| config.module.providers.iter().any(|block| &*block.name == name);
    let in_root = has_block(root)
        || root.module.required_providers.contains_key(name)
        || root.module.resources.values().any(|block| &*block.provider.name == name);
    if config.path.0.is_empty() || (in_root && !has_block(config)) {
        local
    } else {
        format!("{}:{local}", config.path)
    }
}

fn module(root: &Config, config: &Config, providers: &dyn Providers) -> Json {
    let module = &config.module;
    let mut out = json!({});
    let outputs = module.outputs.values().map(|output| {
        let mut entry = json!({"expression": expression(&output.value)});
        put(&mut entry, "sensitive", output.sensitive);
        put(&mut entry, "description", output.description.clone());
        put(&mut entry, "depends_on", addresses(&output.depends_on));
        (&*output.name, entry)
    });
    let variables = module.variables.values().map(|variable| {
        let mut entry = variable.default.as_ref().map_or_else(
            || json!({"required": true}),
            |default| json!({"default": value_json(default)}),
        );
        put(
            &mut entry,
            "type",
            variable
                .ty
                .as_ref()
                .map(isopod_infra_values::Type::to_json)
                .filter(|ty| ty != "dynamic"),
        );
        put(&mut entry, "description", variable.description.clone());
        put(&mut entry, "sensitive", variable.sensitive);
        (&*variable.name, entry)
    });
    let calls = config.children.iter().map(|(name, child)| {
        let call = &module.calls[name];
        let mut entry =
            json!({"source": child.source, "module": self::module(root, child, providers)});
        put(&mut entry, "expressions", expressions(&call.arguments, None));
        put(
            &mut entry,
            "version_constraint",
            call.version.as_ref().map(|expr| expression(expr)["constant_value"].clone()),
        );
        (&**name, with_meta_arguments(entry, &call.repetition, &call.depends_on))
    });
    let mut resources: Vec<Json> =
        module.resources.values().map(|block| resource(root, config, block, providers)).collect();
    resources
        .sort_by_key(|resource| (resource["mode"] != "managed", resource["address"].to_string()));
    put(&mut out, "outputs", outputs.collect::<Json>());
    put(&mut out, "variables", variables.collect::<Json>());
    put(&mut out, "module_calls", calls.collect::<Json>());
    put(&mut out, "resources", resources);
    out
}

fn resource(
    root: &Config,
    config: &Config,
    block: &ResourceBlock,
    providers: &dyn Providers,
) -> Json {
    let schema = config
        .module
        .provider_source(&block.provider.name)
        .ok()
        .and_then(|source| schema_of(providers, &source, &block.resource));
    let mut entry = json!({
        "address": block.resource.to_string(), "mode": block.resource.mode, "type": block.resource.kind, "name": block.resource.name,
        "provider_config_key": provider_key(root, config, &block.provider.name, block.provider.alias.as_deref()), "schema_version": schema.as_ref().map_or(0, |schema| schema.version),
    });
    put(&mut entry, "expressions", expressions(&block.body, schema.as_deref()));
    put(
        &mut entry,
        "provisioners",
        block
            .provisioners
            .iter()
            .map(|p| json!({"type": p.kind, "expressions": expressions(&p.body, None)}))
            .collect::<Json>(),
    );
    with_meta_arguments(entry, &block.repetition, &block.depends_on)
}

fn addresses(references: &[Traversal]) -> Json {
    references.iter().map(|traversal| traversal.prefix(usize::MAX)).collect()
}

fn with_meta_arguments(mut entry: Json, repetition: &Repetition, depends_on: &[Traversal]) -> Json {
    match repetition {
        Repetition::Count(expr) => put(&mut entry, "count_expression", expression(expr)),
        Repetition::ForEach(expr) => put(&mut entry, "for_each_expression", expression(expr)),
        Repetition::Single | Repetition::Enabled(_) => {}
    }
    put(&mut entry, "depends_on", addresses(depends_on));
    entry
}

fn expressions(body: &Body, schema: Option<&Schema>) -> Json {
    let mut out: Json = body
        .attributes
        .iter()
        .map(|attribute| (&*attribute.name, expression(&attribute.expr)))
        .collect();
    for (name, nested) in schema.iter().flat_map(|schema| &schema.blocks) {
        let mut blocks = body
            .blocks
            .iter()
            .filter(|block| block.kind == *name)
            .map(|block| expressions(&block.body, Some(&nested.schema)));
        put(
            &mut out,
            name,
            if nested.is_single() { blocks.next().into() } else { blocks.collect::<Json>() },
        );
    }
    out
}

fn expression(expr: &Expr) -> Json {
    let mut out = json!({});
    let references = expr.references().into_iter().flat_map(|traversal| {
        let shortest = match &*traversal.root {
            "data" | "ephemeral" => 2,
            "self" => 0,
            _ => 1,
        };
        (shortest..=traversal.steps.len()).rev().map(|steps| traversal.prefix(steps))
    });
    put(&mut out, "references", references.collect::<Json>());
    if let Some(value) =
        expr.references().is_empty().then(|| evaluate(expr, &Constants).ok()).flatten()
    {
        out["constant_value"] = value_json(&value);
    }
    out
}

/// Converts a schema as `providers schema -json` prints it, without descriptions.
pub fn schema_json(schema: &Schema) -> Json {
    json!({"version": schema.version, "block": block_json(schema)})
}

fn block_json(schema: &Schema) -> Json {
    let mode = |nested: &NestedSchema| format!("{:?}", nested.nesting).to_lowercase();
    let attributes = schema.attributes.iter().map(|(name, a)| {
        let mut entry = a.nested.as_ref().map_or_else(|| json!({"type": a.ty.to_json()}), |nested| json!({"nested_type": {"attributes": block_json(&nested.schema)["attributes"], "nesting_mode": mode(nested)}}));
        for (flag, set) in [("required", a.required), ("optional", a.optional), ("computed", a.computed), ("sensitive", a.sensitive), ("write_only", a.write_only), ("deprecated", a.deprecated)] { put(&mut entry, flag, set); }
        (&**name, entry)
    });
    let blocks = schema.blocks.iter().map(|(name, nested)| {
        let mut entry = json!({"nesting_mode": mode(nested), "block": block_json(&nested.schema)});
        for (limit, count) in [("min_items", nested.min_items), ("max_items", nested.max_items)] {
            put(&mut entry, limit, Some(count).filter(|count| *count > 0));
        }
        (&**name, entry)
    });
    let mut out = json!({});
    put(&mut out, "attributes", attributes.collect::<Json>());
    put(&mut out, "block_types", blocks.collect::<Json>());
    out
}

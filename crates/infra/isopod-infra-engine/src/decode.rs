//! Evaluates a body against a schema, expanding `dynamic` blocks.

use std::collections::BTreeMap;

use isopod_infra_language::{
    Attribute, Bindings, Block, Body, Result, Scope, describe_references, evaluate, suggest,
};
use isopod_infra_model::{AttributeSchema, Diagnostics, NestedSchema, Nesting, Schema};
use isopod_infra_values::{Attributes, Marks, Name, Type, Value, convert};

/// Returns the object that a body describes, with null for each attribute that is not set.
pub fn decode(body: &Body, schema: &Schema, scope: &dyn Scope) -> Result<Value, Diagnostics> {
    // In JSON, only the schema shows which properties are blocks.
    let with_blocks;
    let body = if body.is_json {
        let kinds = schema
            .blocks
            .iter()
            .map(|(name, nested)| (&**name, usize::from(nested.nesting == Nesting::Map)));
        with_blocks =
            body.clone().with_blocks(&kinds.chain([("dynamic", 1)]).collect::<Vec<_>>())?;
        &with_blocks
    } else {
        body
    };

    // Errors are collected, so that one run reports all of a body's mistakes.
    let mut values = Attributes::new();
    let mut errors = Vec::new();
    for attribute in &body.attributes {
        match decode_attribute(attribute, schema, scope) {
            Ok((name, value)) => drop(values.insert(name.clone(), value)),
            Err(error) => errors.push(error),
        }
    }

    // Group the blocks by type. A `dynamic` block has its type as its label.
    let mut groups = BTreeMap::<&Name, Vec<&Block>>::new();
    for block in &body.blocks {
        let dynamic_kind = block.labels.first().filter(|_| &*block.kind == "dynamic");
        groups.entry(dynamic_kind.unwrap_or(&block.kind)).or_default().push(block);
    }
    for (name, nested) in &schema.blocks {
        match decode_blocks(body, name, &groups.remove(name).unwrap_or_default(), nested, scope) {
            Ok(value) => drop(values.insert(name.clone(), value)),
            Err(more) => errors.extend(more),
        }
    }

    // The other blocks stand for an attribute, or are mistakes.
    for (name, blocks) in groups {
        let attribute = schema.attributes.get(name).filter(|_| body.get(name).is_none());
        let result = match attribute.and_then(as_blocks) {
            // A `dynamic` block that makes no block leaves the attribute unset, not empty.
            Some(nested) => decode_blocks(body, name, &blocks, &nested, scope).map(|value| {
                if value.items() == Some(&[]) { Value::Null(value.ty()) } else { value }
            }),
            None => {
                let hint = if schema.attributes.contains_key(name) {
                    format!(
                        " Did you mean to define argument \"{name}\"? If so, use the equals sign \
                         to assign it a value."
                    )
                } else {
                    suggest(name, schema.blocks.keys())
                };
                Err(blocks[0]
                    .span
                    .error(
                        "Unsupported block type",
                        format!("Blocks of type \"{name}\" are not expected here.{hint}"),
                    )
                    .into())
            }
        };
        match result {
            Ok(value) => drop(values.insert(name.clone(), value)),
            Err(more) => errors.extend(more),
        }
    }

    // An attribute whose value failed above is not reported as missing too.
    for (name, attribute) in &schema.attributes {
        if attribute.required && !values.contains_key(name) && body.get(name).is_none() {
            errors.push(body.span.error(
                "Missing required argument",
                format!("The argument \"{name}\" is required, but no definition was found."),
            ));
        }
        values.entry(name.clone()).or_insert_with(|| Value::Null(attribute.ty.clone()));
    }

    if errors.is_empty() { Ok(Value::Object(values.into())) } else { Err(errors) }
}

/// Returns an attribute's value with the schema's copy of its name, which all instances share.
fn decode_attribute<'a>(
    Attribute { name, span, expr }: &Attribute,
    schema: &'a Schema,
    scope: &dyn Scope,
) -> Result<(&'a Name, Value)> {
    let Some((name, declared)) = schema.attributes.get_key_value(name) else {
        let hint = if schema.blocks.contains_key(name) {
            format!(" Did you mean to define a block of type \"{name}\"?")
        } else {
            suggest(name, schema.attributes.keys())
        };
        return Err(span.error(
            "Unsupported argument",
            format!("An argument named \"{name}\" is not expected here.{hint}"),
        ));
    };

    let value = convert(&evaluate(expr, scope)?, &constraint(declared)).map_err(|error| {
        let detail = format!("Inappropriate value for attribute \"{name}\": {error}.");
        expr.span
            .error("Incorrect attribute value type", detail)
            .with_values(describe_references(expr, scope))
    })?;

    if !declared.required && !declared.optional && value.is_known() && !value.is_null() {
        let detail = format!(
            "The provider decides the value of \"{name}\". Remove it from the configuration."
        );
        return Err(expr.span.error("Invalid Configuration for Read-Only Attribute", detail));
    }
    Ok((name, value))
}

/// Returns the type of an attribute in which nested attributes that are not required may be left out.
fn constraint(attribute: &AttributeSchema) -> Type {
    let Some(nested) = &attribute.nested else { return attribute.ty.clone() };
    let attributes = &nested.schema.attributes;
    let types = attributes.iter().map(|(name, inner)| (name.clone(), constraint(inner)));
    let optional = attributes.iter().filter(|(_, inner)| !inner.required);
    let object = isopod_infra_values::ObjectType {
        attributes: types.collect(),
        optional: optional.map(|(name, _)| (name.clone(), Value::NULL)).collect(),
    };
    nested.attribute_type(Type::Object(object.into()))
}

/// Returns the block schema of a list or set of objects, which providers on the legacy SDK accept
/// as blocks.
fn as_blocks(attribute: &AttributeSchema) -> Option<NestedSchema> {
    let nesting = match attribute.ty {
        Type::List(_) => Nesting::List,
        Type::Set(_) => Nesting::Set,
        _ => return None,
    };
    let (Type::Object(object), None) = (attribute.ty.element()?, &attribute.nested) else {
        return None;
    };
    let attributes = object
        .attributes
        .iter()
        .map(|(name, ty)| (name.clone(), AttributeSchema::optional(ty.clone())));
    Some(NestedSchema { nesting, schema: Schema::new(attributes, []), min_items: 0, max_items: 0 })
}

/// Decodes all blocks of one type, and checks their number.
fn decode_blocks(
    parent: &Body,
    name: &str,
    blocks: &[&Block],
    nested: &NestedSchema,
    scope: &dyn Scope,
) -> Result<Value, Diagnostics> {
    let mut items = Vec::new();
    let mut known = true;
    for block in blocks {
        if block.iterator().is_some() {
            known &= expand(block, nested, scope, &mut items)?;
        } else if block.labels.len() == usize::from(nested.nesting == Nesting::Map) {
            items.push((
                block.labels.first().cloned().unwrap_or_default(),
                decode(&block.body, &nested.schema, scope)?,
            ));
        } else {
            return Err(block
                .span
                .error(
                    format!("Wrong number of labels for {name}"),
                    "Only blocks that form a map take a label, and exactly one.",
                )
                .into());
        }
    }

    if !known {
        return Ok(Value::unknown(nested.block_type()));
    }

    let most = if nested.is_single() { 1 } else { nested.max_items };
    if items.len() < nested.min_items {
        return Err(parent
            .span
            .error(
                format!("Insufficient {name} blocks"),
                format!("At least {} \"{name}\" blocks are required.", nested.min_items),
            )
            .into());
    }
    if most > 0 && items.len() > most {
        return Err(blocks[blocks.len() - 1]
            .span
            .error(
                format!("Too many {name} blocks"),
                format!("No more than {most} \"{name}\" blocks are allowed"),
            )
            .into());
    }

    Ok(nested.collect(items))
}

/// Adds the blocks that a `dynamic` block generates, and returns whether their number is known.
fn expand(
    block: &Block,
    nested: &NestedSchema,
    scope: &dyn Scope,
    items: &mut Vec<(Name, Value)>,
) -> Result<bool, Diagnostics> {
    let iterator = block.iterator().unwrap_or_default();
    let mut body = block.body.clone().with_blocks(&[("content", 0)])?;
    let for_each = body.take("for_each");
    let labels = body.take("labels");
    let content = body.take_blocks("content");
    body.take("iterator");
    body.finish()?;
    let (Some(for_each), [content]) = (for_each, &content[..]) else {
        return Err(block
            .span
            .error(
                "Invalid dynamic block",
                "A dynamic block requires a for_each argument and exactly one content block.",
            )
            .into());
    };

    let collection = evaluate(&for_each, scope)?;
    // For an unknown collection the content is decoded once, so that its mistakes are reported.
    let entries = if collection.is_known() {
        collection.entries()
    } else {
        Some(vec![(Value::UNKNOWN, Value::UNKNOWN)])
    };
    let entries = entries.ok_or_else(|| {
        let kind = if collection.is_null() { "null".into() } else { collection.ty().describe() };
        for_each
            .span
            .error(
                "Invalid dynamic for_each value",
                format!(
                    "Cannot use a {kind} value in for_each. An iterable collection is required."
                ),
            )
            .with_values(describe_references(&for_each, scope))
    })?;

    let marks = collection.marks();
    for (key, value) in entries {
        let names = [(
            &*iterator,
            Value::object([("key", key.marked(marks)), ("value", value.marked(marks))]),
        )];
        let scope = Bindings(scope, &names);

        let label = labels.as_ref().map(|labels| evaluate(labels, &scope)).transpose()?;
        let label = label
            .as_ref()
            .and_then(|labels| labels.items()?.first()?.as_str())
            .unwrap_or_default()
            .into();
        items.push((
            label,
            decode(&content.body, &nested.schema, &scope)?.marked(marks.without(Marks::EPHEMERAL)),
        ));
    }
    Ok(collection.is_known())
}

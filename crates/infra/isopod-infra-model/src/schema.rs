//! The schema of a resource, a provider configuration or a nested block.

use std::collections::BTreeMap;

use isopod_infra_values::{Marks, Name, Type, Value};

/// The attributes and nested blocks of a block.
#[derive(Clone, Debug)]
pub struct Schema {
    /// The version of a resource's stored form.
    pub version: i64,
    /// The attributes.
    pub attributes: BTreeMap<Name, AttributeSchema>,
    /// The nested blocks.
    pub blocks: BTreeMap<Name, NestedSchema>,
    /// The object type that the attributes and blocks imply.
    pub ty: Type,
}

/// One attribute.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the flags are those of the plugin protocol")]
pub struct AttributeSchema {
    pub ty: Type,
    /// The attributes of the objects within, if they have flags of their own.
    pub nested: Option<NestedSchema>,
    pub required: bool,
    pub optional: bool,
    pub computed: bool,
    pub sensitive: bool,
    pub write_only: bool,
    pub deprecated: bool,
}

/// Objects of one schema, and the collection that holds them.
#[derive(Clone, Debug)]
pub struct NestedSchema {
    /// The collection.
    pub nesting: Nesting,
    /// The schema of each object.
    pub schema: Schema,
    /// The fewest blocks allowed.
    pub min_items: usize,
    /// The most blocks allowed, or 0 for no limit.
    pub max_items: usize,
}

/// The collection that nested objects form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are those of the plugin protocol")]
pub enum Nesting {
    Single,
    List,
    Set,
    Map,
    Group,
}

impl AttributeSchema {
    /// Returns an attribute that the configuration may set.
    pub fn optional(ty: Type) -> Self {
        Self {
            ty,
            nested: None,
            required: false,
            optional: true,
            computed: false,
            sensitive: false,
            write_only: false,
            deprecated: false,
        }
    }

    /// Returns an attribute that the configuration must set.
    pub fn required(ty: Type) -> Self {
        Self { required: true, optional: false, ..Self::optional(ty) }
    }

    /// Returns an attribute that only the provider sets.
    pub fn computed(ty: Type) -> Self {
        Self { computed: true, optional: false, ..Self::optional(ty) }
    }
}

impl NestedSchema {
    /// Returns the type of the collection as an attribute.
    pub fn attribute_type(&self, object: Type) -> Type {
        match self.nesting {
            Nesting::Single | Nesting::Group => object,
            Nesting::List => Type::list(object),
            Nesting::Set => Type::set(object),
            Nesting::Map => Type::map(object),
        }
    }

    /// Returns the type of the collection as blocks. Those of differing types form a tuple or object.
    pub fn block_type(&self) -> Type {
        if matches!(self.nesting, Nesting::List | Nesting::Map) && self.schema.ty.has_dynamic() {
            Type::Dynamic
        } else {
            self.attribute_type(self.schema.ty.clone())
        }
    }

    /// Tells whether the value is one object and not a collection.
    pub fn is_single(&self) -> bool {
        matches!(self.nesting, Nesting::Single | Nesting::Group)
    }

    /// Collects decoded blocks with their labels.
    pub fn collect(&self, mut blocks: Vec<(Name, Value)>) -> Value {
        let ty = &self.schema.ty;
        let values = |blocks: Vec<(Name, Value)>| {
            blocks.into_iter().map(|(_, value)| value).collect::<Vec<_>>()
        };
        match self.nesting {
            Nesting::Single => {
                blocks.pop().map_or_else(|| Value::Null(ty.clone()), |(_, value)| value)
            }
            Nesting::Group => {
                blocks.pop().map_or_else(|| self.schema.empty_value(), |(_, value)| value)
            }
            Nesting::List if ty.has_dynamic() => Value::tuple(values(blocks)),
            Nesting::List => Value::list(ty, values(blocks)),
            Nesting::Set => Value::set(ty, values(blocks)),
            Nesting::Map if ty.has_dynamic() => Value::object(blocks),
            Nesting::Map => Value::map(ty, blocks.into_iter().collect()),
        }
    }

    /// Replaces each object in `value`.
    pub fn map_objects(&self, value: &Value, change: &dyn Fn(&Value) -> Value) -> Value {
        if self.is_single() {
            change(value)
        } else {
            value.map_children(&mut |_, object| change(object))
        }
    }
}

impl Schema {
    /// Returns a schema of version 0.
    pub fn new<K: Into<Name>>(
        attributes: impl IntoIterator<Item = (K, AttributeSchema)>,
        blocks: impl IntoIterator<Item = (K, NestedSchema)>,
    ) -> Self {
        let attributes: BTreeMap<Name, _> =
            attributes.into_iter().map(|(name, attribute)| (name.into(), attribute)).collect();
        let blocks: BTreeMap<Name, _> =
            blocks.into_iter().map(|(name, block)| (name.into(), block)).collect();
        let types = attributes
            .iter()
            .map(|(name, attribute)| (name.clone(), attribute.ty.clone()))
            .chain(blocks.iter().map(|(name, block)| (name.clone(), block.block_type())));
        Self { version: 0, ty: Type::object(types), attributes, blocks }
    }

    /// Returns the value of a block without contents.
    pub fn empty_value(&self) -> Value {
        let attributes = self
            .attributes
            .iter()
            .map(|(name, attribute)| (name.clone(), Value::Null(attribute.ty.clone())));
        Value::object(attributes.chain(
            self.blocks.iter().map(|(name, block)| (name.clone(), block.collect(Vec::new()))),
        ))
    }

    /// Returns the nested block or nested attribute of this name.
    pub fn nested(&self, name: &str) -> Option<&NestedSchema> {
        self.blocks.get(name).or_else(|| self.attributes.get(name)?.nested.as_ref())
    }

    /// Replaces, at any depth, the value of each attribute for which `change` returns one.
    pub fn rewrite(
        &self,
        value: &Value,
        change: &dyn Fn(&AttributeSchema, &Value) -> Option<Value>,
    ) -> Value {
        value.map_children(&mut |step, child| {
            let name = step.name().map_or("", |name| name);
            let changed = self.attributes.get(name).and_then(|attribute| change(attribute, child));
            changed
                .or_else(|| {
                    self.nested(name).map(|nested| {
                        nested.map_objects(child, &|object| nested.schema.rewrite(object, change))
                    })
                })
                .unwrap_or_else(|| child.clone())
        })
    }

    /// Tells whether any attribute at any depth passes `test`.
    pub fn any_attribute(&self, test: fn(&AttributeSchema) -> bool) -> bool {
        let nested = self.attributes.values().filter_map(|attribute| attribute.nested.as_ref());
        self.attributes.values().any(test)
            || self.blocks.values().chain(nested).any(|nested| nested.schema.any_attribute(test))
    }

    /// Marks the attributes that the schema calls sensitive.
    pub fn mark_sensitive(&self, value: &Value) -> Value {
        if !self.any_attribute(|attribute| attribute.sensitive) {
            return value.clone();
        }
        self.rewrite(value, &|attribute, value| {
            attribute.sensitive.then(|| value.clone().marked(Marks::SENSITIVE))
        })
    }

    /// Sets the write-only attributes to null.
    pub fn without_write_only(&self, value: &Value) -> Value {
        if !self.any_attribute(|attribute| attribute.write_only) {
            return value.clone();
        }
        self.rewrite(value, &|attribute, _| {
            attribute.write_only.then(|| Value::Null(attribute.ty.clone()))
        })
    }
}

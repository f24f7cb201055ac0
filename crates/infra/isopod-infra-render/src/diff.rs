//! Compares two values part by part. `diff_text` prints the result.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use isopod_infra_model::{Action, NestedSchema, Nesting, Schema};
use isopod_infra_values::{Name, Path, Step, Value, json};

/// Lists with more pairs of differing elements than this are not searched for common ones.
const MAX_ALIGNMENT_CELLS: usize = 4_000_000;

pub(crate) struct Diff {
    pub action: Action,
    pub forces_replacement: bool,
    pub kind: Kind,
}

pub(crate) enum Kind {
    Primitive(Value, Value),
    /// A string that holds a JSON object or array.
    Json(Box<Diff>),
    /// The old value, if any, of something that is known only after apply.
    Unknown(Option<Box<Diff>>),
    /// Whether the value was sensitive, will be, and keeps its contents.
    Sensitive {
        before: bool,
        after: bool,
        same: bool,
    },
    /// An attribute that no plan or state holds.
    WriteOnly,
    TypeChange(Box<Diff>, Box<Diff>),
    Object(BTreeMap<Name, Diff>),
    Map(BTreeMap<Name, Diff>),
    List(Vec<Diff>),
    Set(Vec<Diff>),
    /// Attributes, and nested blocks with their headers.
    Block(BTreeMap<Name, Diff>, Vec<(String, Diff)>),
}

/// A part before and after. `None` is absent, which in a collection differs from null.
#[derive(Clone)]
pub(crate) struct Pair<'a> {
    before: Option<&'a Value>,
    after: Option<&'a Value>,
    replace: Vec<&'a [Step]>,
}

impl<'a> Pair<'a> {
    pub(crate) fn new(before: &'a Value, after: &'a Value, replace: &'a [Path]) -> Self {
        Self {
            before: Some(before),
            after: Some(after),
            replace: replace.iter().map(Vec::as_slice).collect(),
        }
        .without(Value::is_null)
    }

    fn without(self, absent: impl Fn(&Value) -> bool) -> Self {
        Self {
            before: self.before.filter(|v| !absent(v)),
            after: self.after.filter(|v| !absent(v)),
            ..self
        }
    }

    fn child(
        &self,
        before: Option<&'a Value>,
        after: Option<&'a Value>,
        matches: impl Fn(&Step) -> bool,
    ) -> Self {
        Self {
            before,
            after,
            replace: self
                .replace
                .iter()
                .filter_map(|path| {
                    path.split_first().filter(|(first, _)| matches(first)).map(|(_, rest)| rest)
                })
                .collect(),
        }
    }

    fn entry(&self, name: &Name) -> Self {
        let [before, after] = [self.before, self.after].map(|value| value?.attributes()?.get(name));
        self.child(before, after, |step| step.name() == Some(name))
    }

    fn keys(&self) -> BTreeSet<&'a Name> {
        self.before
            .into_iter()
            .chain(self.after)
            .filter_map(Value::attributes)
            .flat_map(|entries| entries.keys())
            .collect()
    }

    fn items(&self) -> [&'a [Value]; 2] {
        [self.before, self.after].map(|value| value.and_then(Value::items).unwrap_or_default())
    }

    fn is_absent(&self) -> bool {
        self.before.is_none() && self.after.is_none()
    }

    fn diff(&self, kind: Kind) -> Diff {
        let changed = |children: &mut dyn Iterator<Item = &Diff>| {
            children.filter(|child| child.action != Action::NoOp).count() > 0
        };
        let differs = match &kind {
            Kind::Object(entries) | Kind::Map(entries) => changed(&mut entries.values()),
            Kind::List(items) | Kind::Set(items) => changed(&mut items.iter()),
            Kind::Block(attributes, blocks) => {
                changed(&mut attributes.values().chain(blocks.iter().map(|(_, block)| block)))
            }
            Kind::Sensitive { before, after, same } => before != after || !same,
            Kind::Unknown(_) => true,
            _ => self.before.zip(self.after).is_some_and(|(a, b)| a.equals(b) != Some(true)),
        };
        let action = match (self.before, self.after) {
            (None, Some(_)) => Action::Create,
            (Some(_), None) => Action::Delete,
            _ if differs => Action::Update,
            _ => Action::NoOp,
        };
        Diff { action, forces_replacement: self.replace.iter().any(|path| path.is_empty()), kind }
    }

    /// Handles values that are hidden or unknown, for which the shape does not matter.
    fn opaque(&self, old: impl FnOnce(&Self) -> Diff) -> Option<Diff> {
        let [before, after] =
            [self.before, self.after].map(|value| value.is_some_and(Value::is_sensitive));
        if before || after {
            let same = self.before.zip(self.after).is_some_and(|(a, b)| a.equals(b) == Some(true));
            return Some(Diff {
                forces_replacement: !self.replace.is_empty(),
                ..self.diff(Kind::Sensitive { before, after, same })
            });
        }
        self.after.filter(|value| !value.is_known())?;
        let old = self.before.map(|_| {
            Box::new(old(&Self { before: self.before, after: None, replace: Vec::new() }))
        });
        Some(Diff { forces_replacement: !self.replace.is_empty(), ..self.diff(Kind::Unknown(old)) })
    }

    /// Compares values. In `plain` ones, which have no schema, all mappings count as objects.
    pub(crate) fn value(&self, plain: bool) -> Diff {
        if let Some(diff) = self.opaque(|old| old.value(plain)) {
            return diff;
        }
        let shape = |value: &Value| (value.items().is_some(), value.attributes().is_some());
        if let Some((before, after)) =
            self.before.zip(self.after).filter(|(a, b)| shape(a) != shape(b))
        {
            let side =
                |before, after| Box::new(Self { before, after, replace: Vec::new() }.value(plain));
            return self.diff(Kind::TypeChange(side(Some(before), None), side(None, Some(after))));
        }
        let entries = |skip_null: bool| {
            let entries = self
                .keys()
                .into_iter()
                .map(|key| (key, self.entry(key).without(|value| skip_null && value.is_null())));
            entries
                .filter(|(_, pair)| !pair.is_absent())
                .map(|(key, pair)| (key.clone(), pair.value(plain)))
                .collect()
        };
        self.diff(match self.after.or(self.before).map_or(&Value::NULL, Value::bare) {
            Value::Map(..) if !plain => Kind::Map(entries(false)),
            Value::Map(..) | Value::Object(_) => Kind::Object(entries(!plain)),
            Value::Set(..) if !plain => {
                Kind::Set(self.set_pairs().iter().map(|pair| pair.value(plain)).collect())
            }
            Value::Set(..) | Value::List(..) | Value::Tuple(_) => {
                Kind::List(self.aligned().iter().map(|pair| pair.value(plain)).collect())
            }
            _ => self.embedded_json().unwrap_or_else(|| {
                Kind::Primitive(
                    self.before.cloned().unwrap_or(Value::NULL),
                    self.after.cloned().unwrap_or(Value::NULL),
                )
            }),
        })
    }

    fn embedded_json(&self) -> Option<Kind> {
        let decode = |value: Option<&Value>| match value {
            None => Some(None),
            Some(value) => {
                json::decode_untyped(value.as_str().filter(|text| text.starts_with(['{', '[']))?)
                    .ok()
                    .map(Some)
            }
        };
        let before = decode(self.before)?;
        let after = decode(self.after)?;
        (!self.is_absent()).then(|| {
            Kind::Json(Box::new(
                Pair { before: before.as_ref(), after: after.as_ref(), replace: Vec::new() }
                    .value(true),
            ))
        })
    }

    /// Pairs equal elements: the old ones in order, then the new ones.
    fn set_pairs(&self) -> Vec<Self> {
        let [before, after] = self.items();
        let keys = |items: &[Value]| {
            items
                .iter()
                .filter(|item| item.is_wholly_known())
                .map(json::encode)
                .collect::<HashSet<_>>()
        };
        let old = keys(before);
        let new = keys(after);
        let kept = before.iter().map(|item| {
            self.child(Some(item), new.contains(&json::encode(item)).then_some(item), |_| false)
        });
        kept.chain(
            after
                .iter()
                .filter(|item| !item.is_wholly_known() || !old.contains(&json::encode(item)))
                .map(|item| self.child(None, Some(item), |_| false)),
        )
        .collect()
    }

    fn positional(&self) -> Vec<Self> {
        let [before, after] = self.items();
        (0..before.len().max(after.len()))
            .map(|index| {
                self.child(before.get(index), after.get(index), |step| *step == Step::Index(index))
            })
            .collect()
    }

    /// Pairs the elements of two lists along their longest common subsequence.
    fn aligned(&self) -> Vec<Self> {
        let [before, after] = self.items();
        let is_object = |value: &&Value| value.attributes().is_some();
        let pairs = align(
            before,
            after,
            |a, b| a.equals(b) == Some(true),
            |a, b| is_object(&a) && is_object(&b),
        );
        pairs
            .into_iter()
            .map(|(old, new)| {
                self.child(
                    old.map(|index| &before[index]),
                    new.map(|index| &after[index]),
                    |step| Some(step) == old.or(new).map(Step::Index).as_ref(),
                )
            })
            .collect()
    }

    pub(crate) fn block(&self, schema: &Schema) -> Diff {
        if let Some(diff) = self.opaque(|old| old.block(schema)) {
            return diff;
        }
        let mut blocks = Vec::new();
        for (name, nested) in &schema.blocks {
            let pair = self.entry(name).without(Value::is_null);
            let forces_replacement = pair.replace.iter().any(|path| path.is_empty());
            let opaque = [pair.before, pair.after]
                .iter()
                .flatten()
                .any(|value| value.is_sensitive() || !value.is_known());
            for (label, pair) in
                if opaque { vec![(None, pair)] } else { pair.nested_objects(nested) }
            {
                let mut diff = pair.block(&nested.schema);
                diff.forces_replacement |= forces_replacement && diff.action != Action::NoOp;
                blocks.push((
                    label.map_or_else(|| name.to_string(), |label| format!("{name} \"{label}\"")),
                    diff,
                ));
            }
        }
        self.diff(Kind::Block(self.attributes(schema), blocks))
    }

    fn attributes(&self, schema: &Schema) -> BTreeMap<Name, Diff> {
        let attribute = |(name, attribute): (&Name, &isopod_infra_model::AttributeSchema)| {
            // The old SDK stores an empty string for an attribute that is not set.
            let unset = |value: &Value| value.is_null() || value.as_str() == Some("");
            let pair = Some(self.entry(name).without(unset)).filter(|pair| !pair.is_absent())?;
            Some((
                name.clone(),
                match &attribute.nested {
                    Some(nested) => pair.nested_attribute(nested),
                    None => pair.value(attribute.ty == isopod_infra_values::Type::Dynamic),
                },
            ))
        };
        let mut entries: BTreeMap<Name, Diff> =
            schema.attributes.iter().filter_map(attribute).collect();

        // Nothing tells whether a write-only attribute changes, so it goes with its neighbours.
        let write_only = schema.attributes.iter().filter(|(_, attribute)| attribute.write_only);
        let is_changed = entries.values().any(|diff| diff.action != Action::NoOp);
        for (name, _) in write_only {
            let forces_replacement = !self.entry(name).replace.is_empty();
            let action = match (self.before, self.after) {
                (None, _) => Action::Create,
                (_, None) => Action::Delete,
                _ if is_changed || forces_replacement => Action::Update,
                _ => continue,
            };
            entries
                .insert(name.clone(), Diff { action, forces_replacement, kind: Kind::WriteOnly });
        }
        entries
    }

    fn nested_attribute(&self, nested: &NestedSchema) -> Diff {
        if let Some(diff) = self.opaque(|old| old.nested_attribute(nested)) {
            return diff;
        }
        if nested.is_single() {
            return self.diff(Kind::Object(self.attributes(&nested.schema)));
        }
        let object = |pair: &Self| {
            pair.opaque(|old| old.value(false))
                .unwrap_or_else(|| pair.diff(Kind::Object(pair.attributes(&nested.schema))))
        };
        let objects = self
            .nested_objects(nested)
            .into_iter()
            .map(|(label, pair)| (label.cloned().unwrap_or_default(), object(&pair)));
        self.diff(if nested.nesting == Nesting::Map {
            Kind::Map(objects.collect())
        } else {
            Kind::Set(objects.map(|(_, diff)| diff).collect())
        })
    }

    fn nested_objects(&self, nested: &NestedSchema) -> Vec<(Option<&'a Name>, Self)> {
        let unlabelled = match nested.nesting {
            Nesting::Map => {
                return self.keys().into_iter().map(|key| (Some(key), self.entry(key))).collect();
            }
            Nesting::List => self.positional(),
            Nesting::Set => self.set_pairs(),
            Nesting::Single | Nesting::Group => {
                Vec::from_iter((!self.is_absent()).then(|| self.clone()))
            }
        };
        unlabelled.into_iter().map(|pair| (None, pair)).collect()
    }
}

/// Returns positions in `before` and `after` that belong together: those that are the `same`, and
/// between them those that are `comparable`.
pub(crate) fn align<T>(
    before: &[T],
    after: &[T],
    same: impl Fn(&T, &T) -> bool,
    comparable: impl Fn(&T, &T) -> bool,
) -> Vec<(Option<usize>, Option<usize>)> {
    let head = before.iter().zip(after).take_while(|(a, b)| same(a, b)).count();
    let rows = before.len() - head;
    let columns = after.len() - head;
    let mut common: Vec<(usize, usize)> = (0..head).map(|index| (index, index)).collect();
    if rows.saturating_mul(columns) <= MAX_ALIGNMENT_CELLS {
        let mut lengths = vec![vec![0u32; columns + 1]; rows + 1];
        for i in (0..rows).rev() {
            for j in (0..columns).rev() {
                lengths[i][j] = if same(&before[head + i], &after[head + j]) {
                    lengths[i + 1][j + 1] + 1
                } else {
                    lengths[i + 1][j].max(lengths[i][j + 1])
                };
            }
        }
        let mut i = 0;
        let mut j = 0;
        while i < rows && j < columns {
            if same(&before[head + i], &after[head + j]) {
                common.push((head + i, head + j));
                (i, j) = (i + 1, j + 1);
            } else if lengths[i + 1][j] >= lengths[i][j + 1] {
                i += 1;
            } else {
                j += 1;
            }
        }
    }
    let mut pairs = Vec::new();
    let mut i = 0;
    let mut j = 0;
    for (next_i, next_j) in common.into_iter().chain([(before.len(), after.len())]) {
        for (old, item) in before.iter().enumerate().take(next_i).skip(i) {
            let paired = j < next_j && comparable(item, &after[j]);
            pairs.push((Some(old), paired.then_some(j)));
            j += usize::from(paired);
        }
        pairs.extend((j..next_j).map(|new| (None, Some(new))));
        pairs.extend((next_i < before.len()).then_some((Some(next_i), Some(next_j))));
        (i, j) = (next_i + 1, next_j + 1);
    }
    pairs
}

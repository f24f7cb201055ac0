//! Values, their marks, and comparison.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::{BitOr, BitOrAssign};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization;

use crate::{Number, Path, Step, Type, json};

/// An attribute name or map key.
pub type Name = Arc<str>;
/// The contents of a map or object, sorted by the bytes of their keys.
pub type Attributes = BTreeMap<Name, Value>;

/// A value. Lists, sets and maps carry their element type.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the variants are the language's type names")]
pub enum Value {
    Null(Type),
    /// A value that is decided during apply.
    Unknown(Type, Option<Arc<Refinement>>),
    Bool(bool),
    Number(Number),
    String(Name),
    List(Type, Arc<Vec<Value>>),
    /// Sorted, without duplicates, and without marks inside.
    Set(Type, Arc<Vec<Value>>),
    Map(Type, Arc<Attributes>),
    Tuple(Arc<Vec<Value>>),
    Object(Arc<Attributes>),
    /// A value with marks. The inner value is never itself `Marked`.
    Marked(Marks, Arc<Value>),
}

/// Facts about an unknown value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Refinement {
    /// The value will not be null.
    pub not_null: bool,
    /// The string will begin with this text.
    pub prefix: String,
    /// The number will be at least this.
    pub minimum: Option<i64>,
}

/// A set of marks, which every operation carries from its operands to its result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks(u8);

impl Marks {
    /// No mark.
    pub const NONE: Self = Self(0);
    /// Hidden from output.
    pub const SENSITIVE: Self = Self(1);
    /// Never stored in a plan or state.
    pub const EPHEMERAL: Self = Self(2);

    /// Tells whether any of the given marks is present.
    pub fn has(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Removes the given marks.
    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl BitOr for Marks {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitOrAssign for Marks {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

impl Value {
    /// The null of no particular type.
    pub const NULL: Self = Self::Null(Type::Dynamic);
    /// The unknown of no particular type.
    pub const UNKNOWN: Self = Self::Unknown(Type::Dynamic, None);

    /// Returns an unknown value that may turn out null.
    pub fn unknown(ty: Type) -> Self {
        Self::Unknown(ty, None)
    }

    /// Returns an unknown value that will not be null.
    pub fn unknown_not_null(ty: Type) -> Self {
        let refinement = (ty != Type::Dynamic)
            .then(|| Arc::new(Refinement { not_null: true, ..Refinement::default() }));
        Self::Unknown(ty, refinement)
    }

    /// Returns a list; `element` is the element type in case there are no items.
    pub fn list(element: &Type, items: Vec<Value>) -> Self {
        Self::List(element_type(element, items.iter()), Arc::new(items))
    }

    /// Returns a list of strings.
    pub fn strings<S: Into<Value>>(items: impl IntoIterator<Item = S>) -> Self {
        Self::List(Type::String, Arc::new(items.into_iter().map(Into::into).collect()))
    }

    /// Returns a set. Marks of the items move to the set as a whole.
    pub fn set(element: &Type, items: Vec<Value>) -> Self {
        let marks = items.iter().fold(Marks::NONE, |marks, item| marks | item.deep_marks());
        let mut items: Vec<Value> = items.iter().map(Self::deep_unmarked).collect();
        if items.iter().all(|item| item.items().is_none() && item.attributes().is_none()) {
            items.sort_by(set_order);
        } else {
            items
                .sort_by_cached_key(|item| (item.is_null(), !item.is_known(), json::set_key(item)));
        }
        items.dedup_by(|a, b| a == b && a.is_wholly_known());
        Self::Set(element_type(element, items.iter()), Arc::new(items)).marked(marks)
    }

    /// Returns a map; `element` is the element type in case there are no entries.
    pub fn map(element: &Type, entries: Attributes) -> Self {
        Self::Map(element_type(element, entries.values()), Arc::new(entries))
    }

    /// Returns a tuple.
    pub fn tuple(items: impl IntoIterator<Item = Value>) -> Self {
        Self::Tuple(Arc::new(items.into_iter().collect()))
    }

    /// Returns an object.
    pub fn object<K: Into<Name>>(attributes: impl IntoIterator<Item = (K, Value)>) -> Self {
        Self::Object(Arc::new(
            attributes.into_iter().map(|(name, value)| (name.into(), value)).collect(),
        ))
    }

    /// Returns the type. Takes time linear in the size of nested tuples and objects.
    pub fn ty(&self) -> Type {
        match self {
            Self::Null(ty) | Self::Unknown(ty, _) => ty.clone(),
            Self::Bool(_) => Type::Bool,
            Self::Number(_) => Type::Number,
            Self::String(_) => Type::String,
            Self::List(element, _) => Type::list(element.clone()),
            Self::Set(element, _) => Type::set(element.clone()),
            Self::Map(element, _) => Type::map(element.clone()),
            Self::Tuple(items) => Type::tuple(items.iter().map(Self::ty)),
            Self::Object(attributes) => {
                Type::object(attributes.iter().map(|(name, value)| (name.clone(), value.ty())))
            }
            Self::Marked(_, inner) => inner.ty(),
        }
    }

    /// Returns the value without its outermost marks. All accessors look through those.
    pub fn bare(&self) -> &Self {
        match self {
            Self::Marked(_, inner) => inner,
            other => other,
        }
    }

    /// Tells whether the value is null.
    pub fn is_null(&self) -> bool {
        matches!(self.bare(), Self::Null(_))
    }

    /// Tells whether the value itself is known; its parts may not be.
    pub fn is_known(&self) -> bool {
        !matches!(self.bare(), Self::Unknown(..))
    }

    /// Tells whether the value and all its parts are known.
    pub fn is_wholly_known(&self) -> bool {
        self.is_known() && self.children().all(Self::is_wholly_known)
    }

    /// Tells whether the value is null or may turn out null.
    pub fn may_be_null(&self) -> bool {
        match self.bare() {
            Self::Unknown(_, refinement) => !refinement.as_ref().is_some_and(|r| r.not_null),
            other => other.is_null(),
        }
    }

    /// Returns the least that an unknown number can turn out to be.
    pub fn minimum(&self) -> Option<Number> {
        match self.bare() {
            Self::Unknown(_, Some(refinement)) => refinement.minimum.map(Number::from),
            _ => None,
        }
    }

    /// Returns a known string.
    pub fn as_str(&self) -> Option<&str> {
        match self.bare() {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns a known bool.
    pub fn as_bool(&self) -> Option<bool> {
        match self.bare() {
            Self::Bool(flag) => Some(*flag),
            _ => None,
        }
    }

    /// Returns a known number.
    pub fn as_number(&self) -> Option<&Number> {
        match self.bare() {
            Self::Number(number) => Some(number),
            _ => None,
        }
    }

    /// Returns a known whole number.
    pub fn as_i64(&self) -> Option<i64> {
        self.as_number()?.to_i64()
    }

    /// Returns the elements of a known list, set or tuple.
    pub fn items(&self) -> Option<&[Value]> {
        match self.bare() {
            Self::List(_, items) | Self::Set(_, items) | Self::Tuple(items) => Some(items),
            _ => None,
        }
    }

    /// Returns the entries of a known map or object.
    pub fn attributes(&self) -> Option<&Attributes> {
        match self.bare() {
            Self::Map(_, entries) | Self::Object(entries) => Some(entries),
            _ => None,
        }
    }

    /// Returns an attribute or map element, or null if there is none.
    pub fn get(&self, name: &str) -> &Value {
        self.attributes().and_then(|entries| entries.get(name)).unwrap_or(&Self::NULL)
    }

    /// Returns the elements or attribute values.
    pub fn children(&self) -> impl Iterator<Item = &Value> {
        self.items()
            .into_iter()
            .flatten()
            .chain(self.attributes().into_iter().flat_map(|entries| entries.values()))
    }

    /// Returns keys with elements as `for` iterates them: a set's element is its own key.
    pub fn entries(&self) -> Option<Vec<(Value, Value)>> {
        Some(match self.bare() {
            Self::Set(_, items) => items.iter().map(|item| (item.clone(), item.clone())).collect(),
            Self::List(_, items) | Self::Tuple(items) => items
                .iter()
                .enumerate()
                .map(|(index, item)| ((index as i64).into(), item.clone()))
                .collect(),
            other => other
                .attributes()?
                .iter()
                .map(|(key, item)| (Self::String(key.clone()), item.clone()))
                .collect(),
        })
    }

    /// Follows a path. An unknown value on the way is returned in place of its part.
    pub fn at(&self, path: &[Step]) -> Option<&Value> {
        path.iter().try_fold(self, |value, step| match step {
            _ if !value.is_known() => Some(value),
            Step::Index(index) => value.items()?.get(*index),
            Step::Attribute(name) | Step::Key(name) => value.attributes()?.get(name),
        })
    }

    /// Returns a value of the same shape and marks with each direct child replaced.
    pub fn map_children(&self, change: &mut dyn FnMut(Step, &Value) -> Value) -> Self {
        let mut items = |items: &[Value]| -> Vec<Value> {
            items.iter().enumerate().map(|(index, item)| change(Step::Index(index), item)).collect()
        };
        match self {
            Self::List(element, old) => Self::list(element, items(old)),
            Self::Set(element, old) => Self::set(element, items(old)),
            Self::Tuple(old) => Self::Tuple(Arc::new(items(old))),
            Self::Map(element, old) => Self::map(
                element,
                old.iter()
                    .map(|(key, item)| (key.clone(), change(Step::Key(key.clone()), item)))
                    .collect(),
            ),
            Self::Object(old) => {
                Self::object(old.iter().map(|(name, item)| {
                    (name.clone(), change(Step::Attribute(name.clone()), item))
                }))
            }
            Self::Marked(marks, inner) => inner.map_children(change).marked(*marks),
            other => other.clone(),
        }
    }

    /// Returns a copy in which the part at `path`, if it exists, is replaced.
    pub fn update(&self, path: &[Step], change: &dyn Fn(&Value) -> Value) -> Self {
        let Some((first, rest)) = path.split_first() else { return change(self) };
        self.map_children(&mut |step, child| {
            let same = step == *first || (step.name().is_some() && step.name() == first.name());
            if same { child.update(rest, change) } else { child.clone() }
        })
    }

    /// Adds marks.
    pub fn marked(self, marks: Marks) -> Self {
        match self {
            other if marks == Marks::NONE => other,
            Self::Marked(old, inner) => Self::Marked(old | marks, inner),
            other => Self::Marked(marks, Arc::new(other)),
        }
    }

    /// Returns the outermost marks.
    pub fn marks(&self) -> Marks {
        match self {
            Self::Marked(marks, _) => *marks,
            _ => Marks::NONE,
        }
    }

    /// Tells whether the value itself is marked sensitive.
    pub fn is_sensitive(&self) -> bool {
        self.marks().has(Marks::SENSITIVE)
    }

    /// Returns the marks of the value and of all its parts.
    pub fn deep_marks(&self) -> Marks {
        self.children().fold(self.marks(), |marks, child| marks | child.deep_marks())
    }

    /// Removes all marks at every depth.
    pub fn deep_unmarked(&self) -> Self {
        if self.deep_marks() == Marks::NONE {
            return self.clone();
        }
        self.bare().map_children(&mut |_, child| child.deep_unmarked())
    }

    /// Lists the paths of the parts that carry `mark`.
    pub fn marked_paths(&self, mark: Marks) -> Vec<Path> {
        let mut paths = Vec::new();
        if self.marks().has(mark) {
            paths.push(Vec::new());
        }
        if self.children().any(|child| child.deep_marks().has(mark)) {
            self.map_children(&mut |step, child| {
                paths.extend(
                    child
                        .marked_paths(mark)
                        .into_iter()
                        .map(|rest| [vec![step.clone()], rest].concat()),
                );
                child.clone()
            });
        }
        paths
    }

    /// Adds `mark` to the parts at the given paths.
    pub fn mark_paths(&self, paths: &[Path], mark: Marks) -> Self {
        paths
            .iter()
            .fold(self.clone(), |value, path| value.update(path, &|part| part.clone().marked(mark)))
    }

    /// Replaces every unknown part by null.
    pub fn unknown_as_null(&self) -> Self {
        if self.is_known() {
            self.map_children(&mut |_, child| child.unknown_as_null())
        } else {
            Self::Null(self.ty()).marked(self.marks())
        }
    }

    /// Compares as `==` does, ignoring marks. Returns `None` if unknown parts decide.
    pub fn equals(&self, other: &Self) -> Option<bool> {
        let a = self.bare();
        let b = other.bare();
        let all = || {
            let results: Vec<_> =
                a.children().zip(b.children()).map(|(x, y)| x.equals(y)).collect();
            if results.contains(&Some(false)) {
                Some(false)
            } else if results.contains(&None) {
                None
            } else {
                Some(true)
            }
        };
        match (a, b) {
            (Self::Unknown(..), Self::Unknown(..)) => None,
            (unknown @ Self::Unknown(ty, refinement), known)
            | (known, unknown @ Self::Unknown(ty, refinement)) => {
                if known.is_null() {
                    return (!unknown.may_be_null()).then_some(false);
                }
                let other_prefix = refinement
                    .as_ref()
                    .zip(known.as_str())
                    .is_some_and(|(r, text)| !text.starts_with(&r.prefix));
                let too_small = unknown
                    .minimum()
                    .zip(known.as_number())
                    .is_some_and(|(least, number)| *number < least);
                (other_prefix
                    || too_small
                    || (!ty.has_dynamic() && !known.ty().has_dynamic() && *ty != known.ty()))
                .then_some(false)
            }
            (Self::Null(_), Self::Null(_)) => Some(true),
            _ if std::mem::discriminant(a) != std::mem::discriminant(b) => Some(false),
            _ if a.is_wholly_known() && b.is_wholly_known() => {
                Some(a.deep_unmarked() == b.deep_unmarked())
            }
            // Unknown elements may turn out equal, but never leave a set empty.
            (Self::Set(_, x), Self::Set(_, y)) => (x.is_empty() || y.is_empty()).then_some(false),
            _ if a.children().count() != b.children().count() => Some(false),
            _ if a
                .attributes()
                .zip(b.attributes())
                .is_some_and(|(x, y)| !x.keys().eq(y.keys())) =>
            {
                Some(false)
            }
            _ => all(),
        }
    }
}

fn element_type<'a>(fallback: &Type, items: impl Iterator<Item = &'a Value>) -> Type {
    if !fallback.has_dynamic() {
        return fallback.concrete();
    }
    items.map(Value::ty).find(|ty| *ty != Type::Dynamic).unwrap_or_else(|| fallback.concrete())
}

/// Orders primitive set elements: known values, then unknown ones, then null.
fn set_order(a: &Value, b: &Value) -> Ordering {
    let key = |value: &Value| (value.is_null(), !value.is_known(), value.as_bool());
    key(a)
        .cmp(&key(b))
        .then_with(|| a.as_str().cmp(&b.as_str()))
        .then_with(|| a.as_number().cmp(&b.as_number()))
}

impl From<&str> for Value {
    /// Normalizes the text to NFC, as the language does with every string.
    fn from(text: &str) -> Self {
        Self::String(if text.is_ascii() {
            text.into()
        } else {
            text.nfc().collect::<String>().into()
        })
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Bool(flag)
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Number(number.into())
    }
}

impl From<Number> for Value {
    fn from(number: Number) -> Self {
        Self::Number(number)
    }
}

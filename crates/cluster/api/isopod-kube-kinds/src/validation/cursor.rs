//! A position in an object that is being validated: its value, its path, and the list of errors.

use std::cell::RefCell;
use std::collections::HashSet;
use std::ops::RangeBounds;

use base64::Engine;
use isopod_kube_schema::{FieldError, FieldPath, Quantity};
use serde_json::Value;

use crate::{NameCheck, split_path, validate_annotations, validate_labels};

#[derive(Clone)]
pub(super) struct Cursor<'a> {
    pub(super) value: &'a Value,
    pub(super) path: FieldPath,
    errors: &'a RefCell<Vec<FieldError>>,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(value: &'a Value, errors: &'a RefCell<Vec<FieldError>>) -> Self {
        Self { value, path: FieldPath::default(), errors }
    }

    /// Moves to a field, or through several with dots.
    pub(super) fn get(&self, path: &str) -> Self {
        let mut value = self.value;
        let mut rest = Some(path);
        while let Some((name, later)) = rest.map(split_path) {
            value = &value[name];
            rest = later;
        }
        Self { value, path: self.path.child(path), errors: self.errors }
    }

    /// Moves to a field if it is set.
    pub(super) fn find(&self, path: &str) -> Option<Self> {
        // Most fields are absent, and their paths need not be built.
        let (first, _) = split_path(path);
        self.value.get(first).map(|_| self.get(path)).filter(Self::is_set)
    }

    /// Moves to a field that is a pointer in Go if it is present, even as an empty text.
    pub(super) fn present(&self, name: &str) -> Option<Self> {
        (!self.value[name].is_null()).then(|| self.get(name))
    }

    /// Moves to a map's entry.
    pub(super) fn entry(&self, key: &str) -> Self {
        Self { value: &self.value[key], path: self.path.at(key), errors: self.errors }
    }

    /// Reports the same value under another path, where Kubernetes does so.
    pub(super) fn moved(self, path: FieldPath) -> Self {
        Self { path, ..self }
    }

    /// Validates another value in this one's place.
    pub(super) fn with_value<'b>(&'b self, value: &'b Value) -> Cursor<'b> {
        Cursor { value, path: self.path.clone(), errors: self.errors }
    }

    /// Runs checks, and returns whether they reported nothing.
    pub(super) fn passes(&self, checks: impl FnOnce()) -> bool {
        let before = self.errors.borrow().len();
        checks();
        self.errors.borrow().len() == before
    }

    /// Checks a text's length in bytes.
    pub(super) fn no_longer_than(&self, most: usize) {
        self.report((self.text().len() > most).then(|| self.path.too_long(most)));
    }

    /// Checks a name that may have capitals, and reports it without them.
    pub(super) fn lowercase_qualified_name(&self) {
        let name = self.text().to_lowercase();
        if self.need("") {
            crate::names::qualified_name(&name)
                .iter()
                .for_each(|message| self.invalid_as(name.as_str(), message));
        }
    }

    /// Checks a text of the form `acme.io/foo`.
    pub(super) fn domain_prefixed_path(&self) {
        match self.text().split_once('/') {
            Some((domain, path)) if !domain.is_empty() && !path.is_empty() => {
                crate::names::dns_subdomain(domain)
                    .iter()
                    .for_each(|message| self.invalid_as(domain, message));
            }
            _ => self.invalid("must be a domain-prefixed path (such as \"acme.io/foo\")"),
        }
    }

    pub(super) fn items(&self) -> impl Iterator<Item = Self> + use<'a> {
        let list = self.clone();
        (self.value.as_array().into_iter().flatten().enumerate()).map(move |(index, value)| Self {
            value,
            path: list.path.at(index),
            errors: list.errors,
        })
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&'a str, Self)> + use<'a> {
        let map = self.clone();
        self.value.as_object().into_iter().flatten().map(move |(key, value)| {
            (key.as_str(), Self { value, path: map.path.at(key), errors: map.errors })
        })
    }

    /// Whether the value is neither absent nor an empty string.
    pub(super) fn is_set(&self) -> bool {
        !self.value.is_null() && self.value != ""
    }

    pub(super) fn text(&self) -> &'a str {
        self.value.as_str().unwrap_or_default()
    }

    /// Decodes a base64 value. Normalization has already refused malformed base64.
    pub(super) fn bytes(&self) -> Vec<u8> {
        base64::engine::general_purpose::STANDARD.decode(self.text()).unwrap_or_default()
    }

    pub(super) fn int(&self) -> i64 {
        self.value.as_i64().unwrap_or(0)
    }

    pub(super) fn quantity(&self) -> Option<Quantity> {
        self.text().parse().ok()
    }

    pub(super) fn report(&self, errors: impl IntoIterator<Item = FieldError>) {
        self.errors.borrow_mut().extend(errors);
    }

    pub(super) fn missing(&self, detail: &str) {
        self.report([self.path.required(detail)]);
    }

    pub(super) fn forbidden(&self, detail: &str) {
        self.report([self.path.forbidden(detail)]);
    }

    /// Reports the value as invalid. An absent one shows as an empty string.
    pub(super) fn invalid(&self, detail: &str) {
        let value = if self.value.is_null() { "".into() } else { self.value.clone() };
        self.report([self.path.invalid(value, detail)]);
    }

    /// Reports the field as invalid, and shows `value`.
    pub(super) fn invalid_as(&self, value: impl Into<Value>, detail: &str) {
        self.report([self.path.invalid(value, detail)]);
    }

    /// Reports the field as invalid, and shows a struct of the schema type `type_name`.
    pub(super) fn invalid_struct(&self, type_name: &str, value: &Value, detail: &str) {
        self.report_struct(type_name, self.path.invalid(value.clone(), detail));
    }

    /// Reports an error whose value is a struct of the schema type `type_name`, or a list of them.
    pub(super) fn report_struct(&self, type_name: &str, mut error: FieldError) {
        // A `Value` would lose the order of Go's fields, so the text joins the detail.
        let shown = super::go_value::render(type_name, &error.value.take().unwrap_or_default());
        let separator = if error.detail.is_empty() { "" } else { ": " };
        error.detail = format!("{shown}{separator}{}", error.detail);
        self.report([error]);
    }

    /// Reports an unset value with a detail, and returns whether it is set.
    pub(super) fn need(&self, detail: &str) -> bool {
        if !self.is_set() {
            self.missing(detail);
        }
        self.is_set()
    }

    /// Reports an unset value, and returns a set one.
    pub(super) fn required(self) -> Option<Self> {
        Some(self).filter(|own| own.need(""))
    }

    /// Reports each of these fields that is not set.
    pub(super) fn require_all(&self, names: &[&str]) {
        names.iter().for_each(|name| drop(self.get(name).required()));
    }

    /// Checks a name that is set.
    pub(super) fn name(&self, check: NameCheck) {
        if self.is_set() {
            self.check(check);
        }
    }

    /// Checks a name, even an empty one.
    pub(super) fn check(&self, check: NameCheck) {
        check(self.text()).iter().for_each(|message| self.invalid(message));
    }

    pub(super) fn required_name(&self, check: NameCheck) {
        self.clone().required().inspect(|name| name.name(check));
    }

    /// Checks that a set value is one of the blank-separated words.
    pub(super) fn one_of(&self, words: &str) {
        if self.is_set() {
            self.required_one_of(words);
        }
    }

    /// Checks a field that is a pointer in Go, where an empty text is a value and not an absence.
    pub(super) fn present_one_of(&self, words: &str) {
        if !self.value.is_null() {
            self.required_one_of(words);
        }
    }

    /// Checks that a value, even an empty one, is one of the blank-separated words.
    pub(super) fn required_one_of(&self, words: &str) {
        let words: Vec<&str> = words.split(' ').collect();
        if !words.contains(&self.text()) {
            self.report([self.path.not_supported(self.text(), &words)]);
        }
    }

    pub(super) fn non_negative(&self) {
        if self.int() < 0 || self.quantity().is_some_and(|quantity| quantity.nanos() < 0) {
            self.invalid("must be greater than or equal to 0");
        }
    }

    pub(super) fn between(&self, least: i64, most: i64) {
        if !(least..=most).contains(&self.int()) {
            let detail = format!("must be between {least} and {most}, inclusive");
            self.report([self.path.invalid(self.int(), detail)]);
        }
    }

    /// Checks a number's range. An absent number is 0.
    pub(super) fn within(&self, range: impl RangeBounds<i64>, detail: &str) {
        if !range.contains(&self.int()) {
            self.invalid_as(self.int(), detail);
        }
    }

    pub(super) fn positive(&self) {
        self.within(1.., "must be greater than zero");
    }

    /// Checks that a quantity has no fraction.
    pub(super) fn whole(&self) {
        if self.quantity().is_some_and(|quantity| quantity.millis() % 1000 != 0) {
            self.invalid("must be an integer");
        }
    }

    /// Checks a list's length.
    pub(super) fn at_most(&self, most: usize) {
        let count = self.value.as_array().map_or(0, Vec::len);
        self.report((count > most).then(|| self.path.too_many(count, most)));
    }

    pub(super) fn port(&self) {
        self.between(1, 65_535);
    }

    /// Reports a set value that `seen` already holds.
    pub(super) fn unique(&self, seen: &mut HashSet<&'a Value>) {
        if self.is_set() && !seen.insert(self.value) {
            self.report([self.path.duplicate(self.value.clone())]);
        }
    }

    /// Checks that these fields equal those of `old`, which stands at the same place.
    pub(super) fn immutable(&self, old: &Value, paths: &[&str]) {
        for path in paths {
            let field = self.get(path);
            if field.value != path.split('.').fold(old, |value, name| &value[name]) {
                field.report([field.path.invalid(field.value.clone(), "field is immutable")]);
            }
        }
    }

    /// Checks that a struct of the schema type `type_name`, or a list of them, equals `old`.
    pub(super) fn immutable_struct(&self, type_name: &str, old: &Value) {
        if self.value != old {
            self.invalid_struct(type_name, self.value, "field is immutable");
        }
    }

    /// Checks fields as [`Self::immutable`] does, where Kubernetes' declarative rule
    /// `+k8s:immutable` is in force. Its error shows null in place of the value.
    pub(super) fn frozen(&self, old: &Value, paths: &[&str]) {
        for path in paths {
            let field = self.get(path);
            if field.value != self.with_value(old).get(path).value {
                field.invalid_as(Value::Null, "field is immutable");
            }
        }
    }

    pub(super) fn labels(&self) {
        self.report(validate_labels(self.value, &self.path));
    }

    pub(super) fn annotations(&self) {
        self.report(validate_annotations(self.value, &self.path));
    }

    /// Checks a structured label selector.
    pub(super) fn selector(&self) {
        self.get("matchLabels").labels();
        for expression in self.get("matchExpressions").items() {
            expression.set_operator();
            expression.get("key").check(crate::names::qualified_name);
            expression
                .get("values")
                .items()
                .for_each(|value| value.name(crate::names::label_value));
        }
    }

    /// Checks that the `operator` of a selector's expression is a set operator and fits its `values`.
    pub(super) fn set_operator(&self) {
        let values = self.get("values");
        match self.get("operator").text() {
            "In" | "NotIn" if !values.is_set() => {
                values.missing("must be specified when `operator` is 'In' or 'NotIn'");
            }
            "Exists" | "DoesNotExist" if values.is_set() => {
                values.forbidden(
                    "may not be specified when `operator` is 'Exists' or 'DoesNotExist'",
                );
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            _ => self.get("operator").invalid("not a valid selector operator"),
        }
    }

    /// Returns the names of the fields that are present, without `except`. Unlike [`Self::is_set`],
    /// this counts a field whose value is an empty string.
    pub(super) fn set_fields(&self, except: &[&str]) -> Vec<&'a str> {
        self.entries().map(|(name, _)| name).filter(|name| !except.contains(name)).collect()
    }
}

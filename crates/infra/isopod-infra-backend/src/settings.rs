//! The arguments of a backend or key provider. Each is taken once, and any that is left is refused.

use std::collections::BTreeMap;

use isopod_aws::Arguments;
pub(crate) use isopod_aws::{expand_home, read_text, variable};
use isopod_infra_values::{Attributes, Type, Value, convert};

use crate::BackendError;

pub(crate) struct Settings {
    left: Attributes,
    asked: bool,
    /// The first argument whose value has the wrong type.
    invalid: Option<(String, Type)>,
}

impl Settings {
    pub(crate) fn new(config: &Value) -> Self {
        let left = config.attributes().cloned().unwrap_or_default();
        Self { left, asked: false, invalid: None }
    }

    pub(crate) fn take(&mut self, name: &str) -> Value {
        self.left.remove(name).unwrap_or(Value::NULL)
    }

    fn typed(&mut self, name: &str, ty: &Type) -> Value {
        let value = self.take(name);
        self.converted(name, &value, ty)
    }

    fn converted(&mut self, name: &str, value: &Value, ty: &Type) -> Value {
        convert(value, ty).unwrap_or_else(|_| {
            self.invalid.get_or_insert((name.into(), ty.clone()));
            Value::NULL
        })
    }

    /// Takes a string that may be empty.
    pub(crate) fn exact_text(&mut self, name: &str) -> Option<String> {
        self.typed(name, &Type::String).as_str().map(str::to_owned)
    }

    /// Takes an argument, or else the first of the environment variables that is set.
    pub(crate) fn text(&mut self, name: &str, variables: &[&str]) -> Option<String> {
        let given = self.exact_text(name).filter(|text| !text.is_empty());
        given.or_else(|| variables.iter().find_map(|name| variable(name)))
    }

    pub(crate) fn required(
        &mut self,
        name: &str,
        variables: &[&str],
    ) -> Result<String, BackendError> {
        Ok(Arguments::required(self, name, variables)?)
    }

    pub(crate) fn optional_flag(&mut self, name: &str, variables: &[&str]) -> Option<bool> {
        let text = self.text(name, variables)?.to_lowercase();
        self.converted(name, &text.into(), &Type::Bool).as_bool()
    }

    pub(crate) fn flag(&mut self, name: &str, variables: &[&str]) -> bool {
        Arguments::flag(self, name, variables)
    }

    pub(crate) fn number(
        &mut self,
        name: &str,
        variables: &[&str],
    ) -> Result<Option<u32>, BackendError> {
        Ok(Arguments::number(self, name, variables)?)
    }

    pub(crate) fn list(&mut self, name: &str) -> Vec<String> {
        let list = self.typed(name, &Type::list(Type::String));
        list.children().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub(crate) fn map(&mut self, name: &str) -> BTreeMap<String, String> {
        let map = self.typed(name, &Type::map(Type::String));
        let entries = map.attributes().into_iter().flatten();
        entries.filter_map(|(key, value)| Some((key.to_string(), value.as_str()?.into()))).collect()
    }

    /// Reads an object argument with `read`, which must take all of its attributes.
    pub(crate) fn nested<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut Self) -> Result<T, BackendError>,
    ) -> Result<Option<T>, BackendError> {
        let value = self.take(name);
        let object = match value.items() {
            Some([]) => return Ok(None),
            Some([block]) => block,
            _ if value.is_null() => return Ok(None),
            _ => &value,
        };
        if object.attributes().is_none() {
            return Err(BackendError::NotObject(name.into()));
        }

        let mut inner = Self::new(object);
        let result = read(&mut inner);
        inner.asked = result.is_ok();
        inner
            .finish()
            .and(result)
            .map(Some)
            .map_err(|cause| BackendError::InBlock { name: name.into(), cause: cause.into() })
    }

    /// Says that the backend has taken all the arguments that it knows.
    pub(crate) fn done(&mut self) {
        self.asked = true;
    }

    pub(crate) fn finish(&self) -> Result<(), BackendError> {
        if let Some((name, ty)) = &self.invalid {
            return Err(BackendError::WrongType { name: name.clone(), ty: ty.describe() });
        }
        match self.left.iter().find(|(_, value)| self.asked && !value.is_null()) {
            Some((name, _)) => Err(BackendError::UnsupportedArgument(name.to_string())),
            None => Ok(()),
        }
    }
}

impl Arguments for Settings {
    fn text(&mut self, name: &str, variables: &[&str]) -> Option<String> {
        Settings::text(self, name, variables)
    }

    fn ignore(&mut self, name: &str) {
        self.take(name);
    }

    fn optional_flag(&mut self, name: &str, variables: &[&str]) -> Option<bool> {
        Settings::optional_flag(self, name, variables)
    }

    fn list(&mut self, name: &str) -> Vec<String> {
        Settings::list(self, name)
    }

    fn map(&mut self, name: &str) -> BTreeMap<String, String> {
        Settings::map(self, name)
    }

    fn nested<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut Self) -> Result<T, isopod_aws::Failure>,
    ) -> Result<Option<T>, isopod_aws::Failure> {
        Ok(Settings::nested(self, name, |inner| Ok(read(inner)?))?)
    }
}

/// Parses the value of a variable as Go's `strconv.ParseBool` does, but in any case.
pub(crate) fn parse_boolean(name: &str, text: &str) -> Result<bool, BackendError> {
    match text.to_lowercase().as_str() {
        "true" | "t" | "1" => Ok(true),
        "false" | "f" | "0" => Ok(false),
        _ => Err(BackendError::NotBoolean(name.into())),
    }
}

//! A container's variables, of which some come from ConfigMaps and Secrets.

use std::collections::BTreeMap;

use isopod_diagnosis::Observation;

use crate::model::Container;

/// A ConfigMap or a Secret in the pod's namespace from which a container gets variables.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VariableSource {
    /// Whether it is a Secret.
    pub is_secret: bool,
    /// Its name.
    pub name: String,
    /// The only key that is used, or `None` for all.
    pub key: Option<String>,
    /// The variable's name, or the prefix of all keys.
    pub variable: String,
}

impl VariableSource {
    /// Returns the variables that it gives, from the object's data.
    pub fn variables(&self, data: &BTreeMap<String, String>) -> Vec<(String, String)> {
        let name = |key: &String| match &self.key {
            Some(wanted) => (wanted == key).then(|| self.variable.clone()),
            None => Some(format!("{}{key}", self.variable)),
        };
        data.iter().filter_map(|(key, value)| Some((name(key)?, value.clone()))).collect()
    }
}

impl Container {
    /// Returns the sources in the order in which later ones overrule earlier ones.
    pub(crate) fn variable_sources(&self) -> Vec<VariableSource> {
        let mut sources = Vec::new();
        for group in &self.env_from {
            for (is_secret, object) in [(false, &group.config_map_ref), (true, &group.secret_ref)] {
                sources.extend(object.iter().map(|object| VariableSource {
                    is_secret,
                    name: object.name.clone(),
                    key: None,
                    variable: group.prefix.clone(),
                }));
            }
        }
        for variable in &self.env {
            let Some(from) = &variable.value_from else { continue };
            for (is_secret, key) in
                [(false, &from.config_map_key_ref), (true, &from.secret_key_ref)]
            {
                sources.extend(key.iter().map(|selector| VariableSource {
                    is_secret,
                    name: selector.name.clone(),
                    key: Some(selector.key.clone()),
                    variable: variable.name.clone(),
                }));
            }
        }
        sources
    }

    /// Returns its variables, with `?` for a value that comes from elsewhere and was not read.
    pub(crate) fn variables<'a>(&'a self, seen: &'a Observation) -> Vec<(&'a str, &'a str)> {
        let fetched = seen.variables.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let literal = self.env.iter().filter(|variable| variable.value_from.is_none());
        let mut all = BTreeMap::from_iter(self.env.iter().map(|it| (it.name.as_str(), "?")));
        all.extend(fetched);
        all.extend(literal.map(|variable| (variable.name.as_str(), variable.value.as_str())));
        all.into_iter().collect()
    }
}

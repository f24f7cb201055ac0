//! One version of a custom resource: the rules for its objects.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use isopod_kube_kinds::validate_metadata;
use isopod_kube_schema::{DecodeError, FieldError, FieldPath, names};
use serde_json::Value;

use crate::pattern::Patterns;
use crate::prune::{prune, prune_unknown, set_defaults};
use crate::rules::Rules;
use crate::validate::validate;
use crate::{field, items, members, text};

/// One entry of a valid definition's `spec.versions`.
#[derive(Debug, Clone)]
pub struct Version {
    definition: Arc<Definition>,
    index: usize,
}

#[derive(Debug)]
struct Definition {
    spec: Value,
    patterns: Patterns,
    /// The rules of each version, which its first write compiles.
    rules: Vec<OnceLock<Rules>>,
}

impl Version {
    /// Returns the versions of a definition.
    pub fn all(definition: &Value) -> Vec<Self> {
        let definition = Arc::new(Definition {
            spec: definition["spec"].clone(),
            patterns: Patterns::default(),
            rules: items(&definition["spec"]["versions"]).iter().map(|_| OnceLock::new()).collect(),
        });
        let indexes = 0..items(&definition.spec["versions"]).len();
        indexes.map(|index| Self { definition: Arc::clone(&definition), index }).collect()
    }

    pub(crate) fn spec(&self) -> &Value {
        &self.definition.spec["versions"][self.index]
    }

    /// Returns the name: `v1`.
    pub fn name(&self) -> &str {
        text(&self.spec()["name"])
    }

    /// Returns the `apiVersion` of its objects.
    pub fn api_version(&self) -> String {
        format!("{}/{}", text(&self.definition.spec["group"]), self.name())
    }

    /// Returns its `openAPIV3Schema`.
    pub fn schema(&self) -> &Value {
        &self.spec()["schema"]["openAPIV3Schema"]
    }

    /// Returns whether objects are stored in this version.
    pub fn is_storage(&self) -> bool {
        self.spec()["storage"] == true
    }

    /// Returns whether clients may use it.
    pub fn is_served(&self) -> bool {
        self.spec()["served"] == true
    }

    /// Returns the definition's `conversion.webhook`, and the `apiVersion` of stored objects.
    pub fn conversion_webhook(&self) -> Option<(Value, String)> {
        let conversion =
            Some(&self.definition.spec["conversion"]).filter(|own| own["strategy"] == "Webhook")?;
        Some((conversion["webhook"].clone(), self.sibling(Self::is_storage)?.api_version()))
    }

    /// Returns whether it has the subresource `status` or `scale`.
    pub fn has_subresource(&self, name: &str) -> bool {
        self.spec()["subresources"][name].is_object()
    }

    /// Removes unknown fields and returns their paths. The object's own metadata is left alone.
    pub fn prune(&self, object: &mut Value) -> Result<Vec<String>, DecodeError> {
        prune(self.schema(), object, true)
    }

    /// Like [`Self::prune`], but leaves the nulls that the schema does not allow to validation.
    pub fn prune_unknown(&self, object: &mut Value) -> Result<Vec<String>, DecodeError> {
        prune_unknown(self.schema(), object)
    }

    /// Fills in the schema's defaults.
    pub fn set_defaults(&self, object: &mut Value) {
        set_defaults(self.schema(), object);
    }

    /// Resets the status and sets the generation of a new object.
    pub fn prepare_create(&self, object: &mut Value) {
        if self.has_subresource("status") {
            copy_member(object, &Value::Null, "status");
        }
        object["metadata"]["generation"] = 1.into();
    }

    /// Restores what an update through `subresource` may not change, and advances the generation.
    pub fn prepare_update(&self, subresource: &str, new: &mut Value, old: &Value) {
        if subresource == "status" {
            let sent = std::mem::replace(new, old.clone());
            copy_member(new, &sent, "status");
            return copy_member(&mut new["metadata"], &sent["metadata"], "managedFields");
        }
        if self.has_subresource("status") {
            copy_member(new, old, "status");
        }
        let content = |object| members(object).filter(|(name, _)| *name != "metadata");
        let is_changed =
            content(new).chain(content(old)).any(|(name, _)| new.get(name) != old.get(name));
        let generation = old["metadata"]["generation"].as_i64().unwrap_or(0);
        new["metadata"]["generation"] = generation.saturating_add(is_changed.into()).into();
    }

    /// Returns the paths whose changes [`Self::prepare_update`] discards, for field ownership.
    pub fn reset_fields(&self, subresource: &str) -> &'static [&'static str] {
        match subresource {
            "status" => &["metadata", "spec"],
            _ if self.has_subresource("status") => &["status"],
            _ => &[],
        }
    }

    /// Validates a prepared object, with its metadata.
    pub fn validate(&self, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let namespaced = self.definition.spec["scope"] == "Namespaced";
        let mut errors = validate_metadata(new, old, namespaced, names::dns_subdomain);
        errors.extend(validate(
            &self.definition.patterns,
            self.schema(),
            new,
            old,
            &FieldPath::default(),
        ));
        errors.extend(self.validate_replicas(new));
        let rules = self.definition.rules[self.index].get_or_init(|| Rules::new(self.schema()));
        rules.validate(self.schema(), new, old, &mut errors);
        errors
    }

    /// Returns the warning for every request, if the version is deprecated.
    pub fn deprecation_warning(&self) -> Option<String> {
        let default = || {
            format!(
                "{} {} is deprecated",
                self.api_version(),
                text(&self.definition.spec["names"]["kind"])
            )
        };
        (self.spec()["deprecated"] == true)
            .then(|| self.spec()["deprecationWarning"].as_str().map_or_else(default, str::to_owned))
    }

    /// Converts an object of this version to the storage version.
    pub fn write_stored(&self, object: &mut Value) {
        self.sibling(Self::is_storage).unwrap_or_else(|| self.clone()).adopt(object);
    }

    /// Converts a stored object to this version, with the current defaults of its stored version.
    pub fn read_stored(&self, object: &mut Value) {
        if let Some(stored) = self.sibling(|version| object["apiVersion"] == version.api_version())
        {
            stored.set_defaults(object);
        }
        self.adopt(object);
    }

    fn sibling(&self, predicate: impl Fn(&Self) -> bool) -> Option<Self> {
        (0..items(&self.definition.spec["versions"]).len())
            .map(|index| Self { index, ..self.clone() })
            .find(predicate)
    }

    /// Converts by the strategy None: changes `apiVersion` and prunes.
    fn adopt(&self, object: &mut Value) {
        object["apiVersion"] = self.api_version().into();
        // Malformed embedded metadata can only predate the schema, and must not hide the object.
        self.prune(object).ok();
    }
}

/// Warns of each new finalizer of a custom object that has no domain. A built-in kind refuses those.
pub fn finalizer_warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let names = |object| items(field(object, "metadata.finalizers")).iter().map(text);
    let mut known = BTreeSet::from(["kubernetes", "orphan", "foregroundDeletion"]);
    known.extend(old.into_iter().flat_map(names));

    let added: BTreeSet<_> = names(new).filter(|name| !name.contains('/')).collect();
    let warn = |name: &&str| {
        let advice = if name.contains('.') { " including a path (/)" } else { "" };
        format!(
            "metadata.finalizers: {name:?}: prefer a domain-qualified finalizer name{advice} to \
             avoid accidental conflicts with other finalizer writers"
        )
    };
    added.difference(&known).map(warn).collect()
}

/// Makes a member of `target` equal to that of `source`, which may lack it.
fn copy_member(target: &mut Value, source: &Value, name: &str) {
    let Some(target) = target.as_object_mut() else { return };
    match source.get(name) {
        Some(value) => target.insert(name.to_owned(), value.clone()),
        None => target.remove(name),
    };
}

/// Returns a key that sorts version names as discovery does: `v2`, `v1`, `v2beta1`, `v1alpha1`, `a`.
pub fn version_priority(name: &str) -> impl Ord + use<> {
    let rank = name.strip_prefix('v').and_then(|rest| {
        let staged = [(0, "alpha"), (1, "beta")]
            .into_iter()
            .find_map(|(stage, word)| Some((stage, rest.split_once(word)?)));
        let (stage, (major, minor)) = staged.unwrap_or((2, (rest, "0")));
        Some((stage, major.parse::<u32>().ok()?, minor.parse::<u32>().ok()?))
    });
    (Reverse(rank), name.to_owned())
}

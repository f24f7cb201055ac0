//! The variables that a server stores for an application. They are apart from the record, which
//! holds no secret.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The file of the variables, in an application's directory.
pub const VARIABLES_FILE: &str = "variables.json";
/// The file of the [`PendingVariables`], in an application's directory.
pub const PENDING_FILE: &str = "pending.json";
/// The text between an application's name and a branch's, in the name of a preview.
pub const PREVIEW_INFIX: &str = "--";

/// The variables that one application or preview gets, by name.
pub type StoredVariables = BTreeMap<String, Variable>;

/// Registry logins by repository. Each value is JSON, as in the header `X-Registry-Auth`.
pub type Logins = BTreeMap<String, Variable>;

/// An application's variables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Variables {
    /// See [`VERSION`](crate::VERSION).
    pub version: u32,
    /// Its own, by name.
    pub own: BTreeMap<String, Variable>,
    /// The variables that its previews inherit, in place of `own`.
    pub previews: BTreeMap<String, Variable>,
    /// Its registry logins, which its previews have too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub logins: Logins,
}

/// A stored value.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variable {
    /// The value, which may be a secret.
    pub value: String,
    /// A random ID that changes with the value. Unlike a hash, it reveals nothing about the value.
    pub revision: String,
    /// The time of the change, in RFC 3339.
    pub time: String,
    /// Whether it belongs to the data, as a database's password does, and not to a release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_password: bool,
}

/// The body of `POST /isopod/variables/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct VariableChanges {
    /// Whether they are for [`Variables::previews`].
    pub is_for_previews: bool,
    /// The new values. `None` removes a variable.
    pub values: BTreeMap<String, Option<Variable>>,
}

/// Changes that are stored only once their release has succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingVariables {
    /// The ID of the release's request.
    pub request_id: String,
    /// The changes.
    pub changes: VariableChanges,
}

/// Returns the application of a preview, and `None` for any other name.
#[must_use]
pub fn parent_of(name: &str) -> Option<&str> {
    name.split_once(PREVIEW_INFIX).map(|(parent, _branch)| parent)
}

impl Variables {
    /// Returns the variables that a deployment gets. Its own override a preview's `inherited` ones.
    #[must_use]
    pub fn effective(&self, mut inherited: StoredVariables) -> StoredVariables {
        inherited.extend(self.own.clone());
        inherited
    }

    /// Makes changes, and returns those that undo them.
    pub fn change(&mut self, changes: VariableChanges) -> VariableChanges {
        let VariableChanges { is_for_previews, values } = changes;
        let all = if is_for_previews { &mut self.previews } else { &mut self.own };

        let mut undo = VariableChanges { is_for_previews, values: BTreeMap::new() };
        for (name, value) in values {
            let earlier = match value {
                Some(value) => all.insert(name.clone(), value),
                None => all.remove(&name),
            };
            undo.values.insert(name, earlier);
        }
        undo
    }
}

/// Returns a text with `<stored NAME>` in place of each stored value.
///
/// A short value, such as `0` or `true`, is in many texts by chance. It counts only as a whole
/// text, or as a word between blanks, quotes and the signs that set off a password.
///
/// ```
/// use isopod_app::{Variable, conceal_values};
///
/// let stored = [("DEBUG", "0"), ("KEY", "s3cr3t")].map(|(name, value)| {
///     (name.into(), Variable { value: value.into(), ..Variable::default() })
/// });
/// let text = conceal_values("mysql -h 127.0.0.1 -ps3cr3t debug=0", &stored.into());
/// assert_eq!(text, "mysql -h 127.0.0.1 -p<stored KEY> debug=<stored DEBUG>");
/// ```
#[must_use]
pub fn conceal_values(text: &str, stored: &StoredVariables) -> String {
    const DISTINCT_BYTES_MIN: usize = 6;
    let is_delimiter = |c: char| c.is_whitespace() || "\"'=:@,[]".contains(c);

    // Longer values are tried first, so that a value which begins with another is concealed whole.
    let mut values = Vec::from_iter(stored.iter().filter(|(_, it)| !it.value.is_empty()));
    values.sort_by_key(|(_, variable)| std::cmp::Reverse(variable.value.len()));

    let mut concealed = String::new();
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let starts_word =
            text[..text.len() - rest.len()].chars().next_back().is_none_or(is_delimiter);
        let found = values.iter().find_map(|(name, Variable { value, .. })| {
            let after = rest.strip_prefix(value.as_str())?;
            let is_word = starts_word && after.chars().next().is_none_or(is_delimiter);
            (is_word || value.len() >= DISTINCT_BYTES_MIN).then_some((name, after))
        });
        match found {
            Some((name, after)) => {
                concealed += &format!("<stored {name}>");
                rest = after;
            }
            None => {
                concealed.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
    }
    concealed
}

impl fmt::Debug for Variable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Variable").field("time", &self.time).finish_non_exhaustive()
    }
}

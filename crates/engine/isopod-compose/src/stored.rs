//! The keys by which a project asks for the variables that its server stores.

use crate::error::{ComposeError, Result};
use crate::node::{Kind, Node};
use crate::project::{Project, Service};

const TAKES_ALL_FIELD: &str = "x-stored-variables";
const SECRET_WORDS: [&str; 11] = [
    "CREDENTIALS",
    "DSN",
    "KEY",
    "PASS",
    "PASSWD",
    "PASSWORD",
    "PWD",
    "SALT",
    "SECRET",
    "TOKEN",
    "WEBHOOK",
];

impl Service {
    /// Reports whether every stored variable goes into the service's environment.
    #[must_use]
    pub fn takes_stored_variables(&self) -> bool {
        self.at(TAKES_ALL_FIELD).and_then(Node::as_bool) == Some(true)
    }

    /// Sets a variable of the service's environment.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        let value = Node::text(value, &self.node.place);
        self.node.set_default("environment", Kind::Map(Vec::new()));
        self.node.visit("environment", &mut |environment| environment.set(name, value.clone()));
    }
}

impl Project {
    /// Returns the names in the top-level `x-isopod.generate`: the passwords that the server is to
    /// make. They are also known if the project was loaded without interpolation.
    pub fn generated_variables(&self) -> Result<Vec<String>> {
        let settings = self.extensions.iter().find(|(name, _)| name == "x-isopod");
        let Some(list) = settings.and_then(|(_, node)| node.get("generate")) else {
            return Ok(Vec::new());
        };
        let invalid = |node: &Node| {
            let reason = "expected a list of variables' names, such as [DB_PASSWORD]";
            ComposeError::field(&node.place, "x-isopod.generate", reason)
        };
        let Kind::List(items) = &list.kind else { return Err(invalid(list)) };

        let is_name = |name: &&str| {
            !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        };
        let name_of = |item: &Node| {
            item.as_str().filter(is_name).map(str::to_owned).ok_or_else(|| invalid(item))
        };
        items.iter().map(name_of).collect()
    }
}

/// Refuses a value of these keys that would count as none.
pub(crate) fn check(project: &Project) -> Result<()> {
    for service in project.services.values() {
        if let Some(node) = service.at(TAKES_ALL_FIELD).filter(|node| node.as_bool().is_none()) {
            let field = format!("services.{}.{TAKES_ALL_FIELD}", service.name);
            return Err(ComposeError::field(&node.place, &field, "expected true or false"));
        }
    }
    project.generated_variables().map(drop)
}

/// Reports whether a variable has the name of a secret, or is a URL with a password.
#[must_use]
pub fn is_secret_variable(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let has_password = value.split_once("://").is_some_and(|(_, rest)| {
        let authority = rest.split('/').next().unwrap_or(rest);
        authority.split_once('@').is_some_and(|(login, _)| login.contains(':'))
    });
    has_password || name.split('_').any(|word| SECRET_WORDS.iter().any(|it| word.ends_with(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_known_by_a_word_of_its_name() {
        for name in ["SMTP_PWD", "SENTRY_DSN", "SLACK_WEBHOOK_URL", "apikey"] {
            assert!(is_secret_variable(name, "x"), "{name}");
        }
        assert!(!is_secret_variable("KEYBOARD_LAYOUT", "x"));
    }
}

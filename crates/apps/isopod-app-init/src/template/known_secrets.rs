//! Replaces the passwords and keys that a template spells out, and that anybody can read in its catalogue.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_yaml::{Node, Style, emit};
use regex_lite::{Captures, Regex, escape};

use super::tree::{self, children};
use super::{Template, secret};
use crate::generate::pattern;

const SECRET_NAME: &str = r"(?i)(?:PASSWORD|PASSWD|_PASS|SECRET|_KEY|KEY_BASE|SALT|SECRET_TOKEN)$";
/// Variables whose fixed values get a note, even if it is not safe to replace them.
const NOTED_NAME: &str = "PASSWORD|SECRET|_KEY";
/// Empty values, switches, paths and values with variables. The dollar signs of a password hash are none.
const NOT_NOTED: &str =
    r"^(?i:true|false|yes|no|on|off|none|null)?$|^\.?/|\$\{|(?:^|[^$\w])\$[A-Z_][A-Z0-9_]*\b";
/// Variables that may hold a secret, and not always do.
const CREDENTIAL_NAME: &str = "(?i)(?:PASS|PW|PWD|SECRET|AUTH|TOKEN|KEY|CREDENTIALS?)$";
/// Keys that are half of a pair, or that somebody else issues.
const FOREIGN_NAME: &str = "(?i)PUBLIC|PRIVATE|VAPID|LICEN[SC]E|CAPTCHA|TURNSTILE|SITE_KEY|PREFIX|SMTP|MAIL|\
                            AWS_|GOOGLE|OPENAI|OPENROUTER|ANTHROPIC|STRIPE";
/// The passwords that a database's image gives to the program's account.
const DATABASE_NAME: &str =
    "^(?:POSTGRES|MYSQL|MARIADB|MONGO_INITDB_ROOT|RABBITMQ_DEFAULT)_PASS(?:WORD)?$";
/// Switches, paths, URLs, password hashes and values with variables.
const NO_SECRET: &str = r"(?i)^(?:true|false|yes|no|on|off|none|null|\d{0,3})$|^\.?/|://|\$";
/// A longer value is no ordinary word, so each of its occurrences means the secret.
const WORD_LENGTH_MAX: usize = 15;
const DEFAULT_LENGTH: usize = 32;
/// The beginning of a JSON Web Token.
const TOKEN_PREFIX: &str = "eyJ";

impl Template {
    /// Generates a secret for each known one. Those that cannot be replaced everywhere stay, with a note.
    pub(super) fn replace_known_secrets(&mut self) {
        let known = self.values_of(SECRET_NAME, NO_SECRET);
        let has_token = known.keys().any(|value| value.starts_with(TOKEN_PREFIX));
        let foreign = pattern(FOREIGN_NAME);

        let mut kept = BTreeSet::new();
        // The longest come first, since one may contain another.
        let mut known = Vec::from_iter(known);
        known.sort_by_key(|(value, _)| std::cmp::Reverse(value.len()));
        for (value, names) in known {
            // A token that the template spells out is signed with its known key.
            let is_bound =
                |name: &String| foreign.is_match(name) || has_token && name.contains("JWT");
            let is_fixed = value.starts_with(TOKEN_PREFIX) || names.iter().any(is_bound);
            if is_fixed || !self.replace(&value, &names) {
                kept.extend(names);
            }
        }

        kept.extend(self.values_of(NOTED_NAME, NOT_NOTED).into_values().flatten());
        if !kept.is_empty() {
            let names = Vec::from_iter(kept).join(", ");
            self.notes.push(format!("anybody can read these values in the catalogue, so set your own before `up`: {names}"));
        }
    }

    /// Returns the names that have each value: as a setting, in `environment`, or as a default. The patterns
    /// choose the names, and leave out values.
    fn values_of(&mut self, names: &str, left_out: &str) -> BTreeMap<String, BTreeSet<String>> {
        let mut pairs = Vec::from_iter(self.values.clone());
        for (_, service) in children(&mut self.compose, "services") {
            let environment = children(service, "environment").into_iter();
            pairs.extend(environment.map(|(name, value)| (name, tree::text(value))));
        }
        let default = pattern(r"\$\{(\w+):?-([^${}]+)\}");
        let is_open =
            |name: &str| !self.values.contains_key(name) && !self.secrets.contains_key(name);
        tree::for_each_string(&mut self.compose, &mut |text| {
            let defaults = default.captures_iter(text).filter(|it| is_open(&it[1]));
            pairs.extend(defaults.map(|it| (it[1].to_owned(), it[2].to_owned())));
        });

        let (names, left_out) = (pattern(names), pattern(left_out));
        let mut known = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, value) in pairs {
            if names.is_match(&name) && !left_out.is_match(&value) {
                known.entry(value).or_default().insert(name);
            }
        }
        known
    }

    /// Replaces a value that these names have. Returns `false`, and changes nothing, if it is a word that
    /// a command or a file may also use as that password.
    fn replace(&mut self, value: &str, names: &BTreeSet<String>) -> bool {
        let first = names.first().map_or("", String::as_str);
        let mut variable = format!(
            "SECRET_{}",
            first.to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_")
        );
        while self.secrets.contains_key(&variable) {
            variable += "_2";
        }

        let mut compose = self.compose.clone();
        let mut values = self.values.clone();
        let rewriter = Rewriter::new(value, names, format!("${{{variable}}}"));
        let mut is_complete = true;
        for (name, setting) in &mut values {
            is_complete &= rewriter.rewrite(name, setting);
        }
        for (_, service) in children(&mut compose, "services") {
            for (name, entry) in children(service, "environment") {
                let mut text = tree::text(entry);
                is_complete &= rewriter.rewrite(&name, &mut text);
                if text != tree::text(entry) {
                    *entry = text.as_str().into();
                }
            }
        }
        tree::for_each_string(&mut compose, &mut |text| is_complete &= rewriter.rewrite("", text));

        // A program that is not given its database's password has the known one as its default.
        if names.iter().any(|name| pattern(DATABASE_NAME).is_match(name)) {
            is_complete &= count_users(&mut compose, &values, &variable) > 1;
        }
        if is_complete {
            (self.compose, self.values) = (compose, values);
            self.secrets.insert(variable, similar_to(value));
        }
        is_complete
    }
}

/// Puts a reference to a generated secret wherever a text means the known one.
struct Rewriter<'a> {
    value: &'a str,
    names: &'a BTreeSet<String>,
    reference: String,
    as_default: Regex,
    in_address: Regex,
    after_option: Regex,
    credential_name: Regex,
}

impl<'a> Rewriter<'a> {
    fn new(value: &'a str, names: &'a BTreeSet<String>, reference: String) -> Self {
        let quoted = escape(value);
        let option =
            r"(?i:pass\w*|secret\w*|pwd|key|token|auth|identified by|(?:^|\s)-[pa]|-u \S+:)";
        Self {
            value,
            names,
            reference,
            as_default: pattern(&format!(r"\$\{{(\w+):?-{quoted}\}}")),
            in_address: pattern(&format!(r"(:){quoted}(@)|((?i:password)=){quoted}([;&\s]|$)")),
            after_option: pattern(&format!(r#"{option}["'\s=:]*{quoted}(?:\W|$)"#)),
            credential_name: pattern(CREDENTIAL_NAME),
        }
    }

    /// Rewrites the value of a variable, or any text if `name` is empty. Returns `false` if what is left may
    /// still mean the known secret.
    fn rewrite(&self, name: &str, text: &mut String) -> bool {
        let Self { value, reference, .. } = self;
        let is_credential = self.names.contains(name) || self.credential_name.is_match(name);
        if value.len() > WORD_LENGTH_MAX || is_credential && text == value {
            // A default keeps its place, since the variable before it is not set.
            *text = text.replace(value, reference);
            return true;
        }

        let default = |it: &Captures<'_>| {
            if self.names.contains(&it[1]) { reference.clone() } else { it[0].to_owned() }
        };
        *text = self.as_default.replace_all(text, default).into_owned();
        let between = format!("${{1}}${{3}}${reference}${{2}}${{4}}");
        *text = self.in_address.replace_all(text, between).into_owned();

        let has_word = text.split(|c: char| "/: ,=".contains(c)).any(|word| word == *value);
        !(self.after_option.is_match(text) || is_credential && has_word)
    }
}

/// Returns the number of services that get a secret, directly or through a setting.
fn count_users(compose: &mut Node, values: &BTreeMap<String, String>, variable: &str) -> usize {
    let settings = values.iter().filter(|(_, value)| value.contains(variable));
    let mut words = Vec::from_iter(settings.map(|(name, _)| name.as_str()));
    words.extend((!words.is_empty()).then_some("env_file"));
    words.push(variable);

    let texts = children(compose, "services").into_iter().map(|it| emit(it.1, Style::default()));
    texts.filter(|text| words.iter().any(|word| text.contains(word))).count()
}

/// Returns a random value in the same form, since many programs demand a key's exact length or alphabet.
fn similar_to(value: &str) -> String {
    let (prefix, rest) =
        value.strip_prefix("base64:").map_or(("", value), |rest| ("base64:", rest));
    let is_encoded = !prefix.is_empty() || rest.ends_with('=');
    match BASE64_STANDARD.decode(rest) {
        Ok(bytes) if is_encoded && bytes.len() > WORD_LENGTH_MAX => {
            format!("{prefix}{}", secret::base64(bytes.len()))
        }
        _ if !prefix.is_empty() => format!("{prefix}{}", secret::base64(DEFAULT_LENGTH)),
        _ if value.len() <= WORD_LENGTH_MAX => secret::alphanumeric(DEFAULT_LENGTH),
        _ if value.bytes().all(|byte| byte.is_ascii_hexdigit()) => secret::hexadecimal(value.len()),
        // This is valid in the base64 of URLs too, as Fernet's keys must be.
        _ => {
            let length = value.trim_end_matches('=').len();
            secret::alphanumeric(length) + &value[length..]
        }
    }
}

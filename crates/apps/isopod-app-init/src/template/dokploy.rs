//! Reads Dokploy's format: a compose file, and a template.toml with variables, domains and files.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use serde_json::{Value, json};

use super::tree::{self, children};
use super::{Route, Template, secret};
use crate::generate::pattern;
use crate::repository::text_of;

/// The network that Dokploy creates for its proxy.
const PROXY_NETWORK: &str = "dokploy-network";
const NESTING_MAX: usize = 16;
const VALUE_BYTES_MAX: usize = 1 << 20;

/// The variables of a template.toml, each evaluated once.
struct Variables<'a> {
    template: &'a mut Template,
    definitions: &'a Value,
    /// The variable that stands for the user's domain itself.
    main_domain: String,
    /// The values so far, in which a secret is `${NAME}`.
    evaluated: BTreeMap<String, String>,
    /// The variables whose evaluation is under way.
    open: Vec<String>,
}

pub(super) fn read(compose: &str, settings: &Value, domain: Option<&str>) -> Result<Template> {
    let mut template = Template::parse(compose, domain)?;
    for (_, network) in
        children(&mut template.compose, "networks").into_iter().filter(|it| it.0 == PROXY_NETWORK)
    {
        *network = isopod_yaml::Node::default();
    }

    let config = &settings["config"];
    let first_host = config["domains"][0]["host"].as_str().unwrap_or_default();
    let mut variables = Variables {
        template: &mut template,
        definitions: &settings["variables"],
        main_domain: first_host.trim_matches(['$', '{', '}']).to_owned(),
        evaluated: BTreeMap::new(),
        open: Vec::new(),
    };
    variables.add_routes(&config["domains"])?;
    variables.add_environment(&config["env"])?;
    variables.add_files(&config["mounts"])?;
    move_files_inside(&mut template);
    Ok(template)
}

/// Dokploy keeps a project's files in `../files`, which would be outside the project here.
fn move_files_inside(template: &mut Template) {
    for (_, service) in children(&mut template.compose, "services") {
        for mut mount in tree::take_items(service, "volumes") {
            tree::for_each_string(&mut mount, &mut |text| {
                if text.starts_with("../files") {
                    text.remove(0);
                }
            });
            tree::push(service, "volumes", mount);
        }
    }
}

impl Variables<'_> {
    fn add_routes(&mut self, domains: &Value) -> Result<()> {
        for entry in domains.as_array().into_iter().flatten() {
            let Some(service) = entry["serviceName"].as_str() else { continue };
            let domain = self.template.domain()?;
            let mut host = self.expand(entry["host"].as_str().unwrap_or_default(), "host")?;
            // A generated domain may get a prefix. For the user's, that would be another's domain.
            if let Some(prefix) = host.strip_suffix(&format!("-{domain}")) {
                host = format!("{prefix}.{domain}");
            }
            // Any other name is a placeholder, or somebody else's.
            if host != domain && !host.ends_with(&format!(".{domain}")) {
                let is_first = self.template.routes.is_empty();
                host = if is_first { domain } else { format!("{}.{domain}", label(service)) };
            }

            let port = self.expand(&text_of(&entry["port"]), "port")?;
            let port = port.parse().with_context(|| format!("invalid port {port} of {service}"))?;
            let path = entry["path"].as_str().unwrap_or_default().to_owned();
            if entry["stripPath"] == true {
                self.template.notes.push(format!("{service}: give {path} `strip_prefix: true`"));
            }
            self.template.routes.push(Route {
                service: service.to_owned(),
                host,
                path,
                port: Some(port),
            });
        }
        Ok(())
    }

    /// Reads a table, or a list of lines and tables. Dokploy writes them into `.env` as they are.
    fn add_environment(&mut self, environment: &Value) -> Result<()> {
        let entries =
            environment.as_array().map_or(std::slice::from_ref(environment), Vec::as_slice);
        let mut pairs = Vec::new();
        for entry in entries {
            let line = entry.as_str().filter(|line| !line.trim_start().starts_with('#'));
            let pair = line.and_then(|line| line.split_once('='));
            pairs.extend(pair.map(|(name, value)| (name.trim(), value.to_owned())));
            let fields = entry.as_object().into_iter().flatten().filter(|it| !it.1.is_array());
            pairs.extend(fields.map(|(name, value)| (name.as_str(), text_of(value))));
        }

        let quoted = pattern(r#"(?s)^(?:"(.*)"|'(.*)'|(.*?))(?:\s+#.*)?$"#);
        for (name, value) in pairs {
            let value = quoted.replace(value.trim(), "$1$2$3");
            let value = self.expand(&value, name)?;
            self.template.values.insert(name.to_owned(), value);
        }
        Ok(())
    }

    /// Reads the files. As in Dokploy, an entry without a path and a content means nothing.
    fn add_files(&mut self, mounts: &Value) -> Result<()> {
        for mount in mounts.as_array().into_iter().flatten() {
            let (Some(path), Some(content)) =
                (mount["filePath"].as_str(), mount["content"].as_str())
            else {
                continue;
            };
            let path = isopod_base::path::clean(&format!("files/{}", self.expand(path, "path")?));

            // Compose must fill in the secrets, and leave every other dollar sign alone.
            let mut content = self.expand(content, "file")?.replace('$', "$$");
            for name in self.template.secrets.keys() {
                content = content.replace(&format!("$${{{name}}}"), &format!("${{{name}}}"));
            }
            self.template.files.insert(path, content);
        }
        Ok(())
    }

    /// Replaces each `${…}` that is a helper or a variable. `owner` names the secrets that this makes.
    fn expand(&mut self, text: &str, owner: &str) -> Result<String> {
        let mut expanded = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("${")
            && let Some((expression, after)) = after.split_once('}')
        {
            // A variable named like a helper, such as `password`, is meant to have one value.
            let value = match self.variable(expression)? {
                Some(value) => Some(value),
                None => self.helper(expression, owner)?,
            };
            expanded += before;
            expanded += &value.unwrap_or_else(|| format!("${{{expression}}}"));
            ensure!(expanded.len() <= VALUE_BYTES_MAX, "{owner} expands to more than 1 MiB");
            rest = after;
        }
        Ok(expanded + rest)
    }

    fn variable(&mut self, name: &str) -> Result<Option<String>> {
        let is_open = self.open.iter().any(|open| open == name);
        let Some(definition) = self.definitions.get(name).filter(|_| !is_open) else {
            return Ok(None);
        };
        if !self.evaluated.contains_key(name) {
            ensure!(self.open.len() < NESTING_MAX, "{name} is nested too deeply");
            self.open.push(name.to_owned());
            let value = self.expand(&text_of(definition), name)?;
            self.open.pop();
            self.evaluated.insert(name.to_owned(), value);
        }
        Ok(self.evaluated.get(name).cloned())
    }

    fn helper(&mut self, expression: &str, owner: &str) -> Result<Option<String>> {
        let (name, argument) = expression.split_once(':').unwrap_or((expression, ""));
        let number = argument.parse::<usize>().ok().filter(|number| *number > 0);
        let has_length = matches!(name, "password" | "base64" | "hash" | "jwt");
        ensure!(!has_length || number <= Some(secret::LENGTH_MAX), "${{{expression}}} is too long");
        let length = |default| number.unwrap_or(default);
        let time = || match argument {
            "" => Ok(Timestamp::now()),
            _ => Timestamp::parse(argument).with_context(|| format!("${{{expression}}}")),
        };

        let value = match name {
            "password" => secret::lowercase(length(16)),
            "base64" => secret::base64(length(32)),
            "hash" => secret::hexadecimal(length(8)),
            "uuid" => isopod_base::uuid::random(),
            "username" => secret::lowercase(12),
            "jwt" if number.is_some() => secret::hexadecimal(2 * length(0)),
            "jwt" => self.token(argument)?,
            "domain" => return self.domain_of(owner).map(Some),
            "email" => {
                return Ok(Some(format!(
                    "admin@{}",
                    self.template.domain.as_deref().unwrap_or("example.com")
                )));
            }
            "timestamps" => return Ok(Some(time()?.seconds().to_string())),
            "timestamp" | "timestampms" => return Ok(Some((time()?.seconds() * 1000).to_string())),
            "randomPort" => {
                // These ports are above the usual services, and below those that Linux hands out.
                let offset = u16::from_be_bytes(isopod_base::id::random_bytes()) % 10_000;
                return Ok(Some((20_000 + offset).to_string()));
            }
            _ => return Ok(None),
        };

        // The prefix keeps a secret apart from a setting that contains it, such as `base64:${key}`.
        let mut variable = format!("SECRET_{}", label(owner).to_uppercase().replace('-', "_"));
        while self.template.secrets.contains_key(&variable) {
            variable += "_2";
        }
        self.template.secrets.insert(variable.clone(), value);
        Ok(Some(format!("${{{variable}}}")))
    }

    fn domain_of(&self, owner: &str) -> Result<String> {
        let domain = self.template.domain()?;
        let is_variable = self.open.last().is_some_and(|name| name == owner);
        let is_main = !is_variable || owner == self.main_domain || owner == "main_domain";
        let label = label(owner);
        let label = label.trim_end_matches("-domain").trim_end_matches("-host");
        Ok(if is_main { domain } else { format!("{label}.{domain}") })
    }

    /// Evaluates `jwt:KEY:CLAIMS`, whose two optional parts name variables.
    fn token(&mut self, arguments: &str) -> Result<String> {
        let (key, claims) = arguments.split_once(':').unwrap_or((arguments, ""));
        let mut key = match self.variable(key)? {
            Some(value) => value,
            None if key.is_empty() => secret::hexadecimal(64),
            None => key.to_owned(),
        };
        for (name, value) in &self.template.secrets {
            key = key.replace(&format!("${{{name}}}"), value);
        }
        let claims = match self.variable(claims)? {
            Some(text) => {
                serde_json::from_str(&text).with_context(|| format!("{claims}: invalid JSON"))?
            }
            None => json!({}),
        };
        secret::token(&key, claims)
    }
}

/// Returns a name as a label of a domain.
fn label(name: &str) -> String {
    name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-")
}

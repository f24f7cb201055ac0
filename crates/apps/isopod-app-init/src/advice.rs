//! The changes that the guides ask of a compose file. It does no IO.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::edit::Edit;

/// The last part of the names of images that keep data.
const DATABASES: [&str; 6] = ["mariadb", "mongo", "mysql", "postgres", "redis", "valkey"];
/// The official image's temporary first server has no TCP port, and it trusts its local socket. For a
/// role or a database that does not exist, the server would log an error at each check.
const POSTGRES_CHECK: &str = r#"{test: 'pg_isready -h localhost -U "$${POSTGRES_USER:-postgres}" -d postgres', interval: 5s, start_period: 2m}"#;
const POSTGRES_DUMP: &str =
    r#"{isopod.io/backup-command: 'pg_dumpall -U "$${POSTGRES_USER:-postgres}"'}"#;
/// The image's own script connects by TCP with an account of its own. MariaDB would log a refused login.
const MARIADB_CHECK: &str = r#"{test: "healthcheck.sh --connect", interval: 5s, start_period: 2m}"#;
/// MySQL's temporary server has no TCP port either. `ping` succeeds even if the server refuses the login.
const MYSQL_CHECK: &str =
    r#"{test: "mysqladmin -h 127.0.0.1 ping", interval: 5s, start_period: 2m}"#;
const DUMP_LABEL: &str = "isopod.io/backup-command";

/// A compose file as it is written, before interpolation.
#[derive(Deserialize)]
pub(crate) struct File {
    pub(crate) name: Option<Value>,
    pub(crate) services: BTreeMap<String, Service>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Service {
    image: String,
    ports: Option<Vec<Value>>,
    expose: Option<Vec<Value>>,
    depends_on: Value,
    #[serde(rename = "x-isopod")]
    extension: BTreeMap<String, IgnoredAny>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

/// The service that visitors reach.
pub(crate) struct Front {
    pub(crate) service: String,
    pub(crate) domain: String,
    pub(crate) port: u16,
}

#[derive(Default)]
pub(crate) struct Advice {
    pub(crate) edits: Vec<Edit>,
    /// The things that only a person can decide.
    pub(crate) notes: Vec<String>,
}

impl File {
    pub(crate) fn has_domain(&self) -> bool {
        self.services
            .values()
            .flat_map(|it| it.extension.keys())
            .any(|key| key == "domain" || key == "routes")
    }

    pub(crate) fn has_only_databases(&self) -> bool {
        self.services.values().all(|service| service.database().is_some())
    }

    /// Returns the service that visitors reach, if only one can be meant.
    pub(crate) fn guess_front(&self) -> Option<&String> {
        let programs = || self.services.iter().filter(|(_, it)| it.database().is_none());
        let published = programs().filter(|(_, it)| it.ports.is_some());
        only(published).or_else(|| only(programs())).map(|(name, _)| name)
    }

    pub(crate) fn advise(&self, front: Option<&Front>) -> Advice {
        let mut advice = Advice::default();
        for (name, service) in &self.services {
            let mut own = ServiceAdvice { name, service, advice: &mut advice };
            if !self.is_awaited_job(name) {
                own.keep_running(front.is_some_and(|it| it.service == *name));
            }
            if let Some(database) = service.database() {
                own.protect_data(database);
            }
            if let Some(front) = front.filter(|it| it.service == *name) {
                own.route(front);
            }
            for database in self.unawaited_databases(service) {
                own.note(&format!(
                    "make it wait for {database}: `depends_on: {{{database}: {{condition: service_healthy}}}}`"
                ));
            }
            own.note_pitfalls();
        }
        advice
    }

    /// Returns the databases that a service depends on by a plain list, which waits for no health check.
    fn unawaited_databases<'a>(&self, service: &'a Service) -> Vec<&'a str> {
        let listed = service.depends_on.as_array().into_iter().flatten().filter_map(Value::as_str);
        let is_database =
            |name: &&str| self.services.get(*name).is_some_and(|it| it.database().is_some());
        listed.filter(is_database).collect()
    }

    /// Reports whether another service waits for the service `name` to exit.
    fn is_awaited_job(&self, name: &str) -> bool {
        self.services
            .values()
            .any(|it| it.depends_on[name]["condition"] == "service_completed_successfully")
    }
}

impl Service {
    /// Returns the container's port for plain HTTP, if the service names exactly one port.
    pub(crate) fn guess_port(&self) -> Option<u16> {
        let all = self.ports.as_ref().or(self.expose.as_ref())?;
        // A service on port 443 terminates TLS itself, so it does not speak plain HTTP there.
        only(all.iter().map(container_port))?.filter(|port| *port != 443)
    }

    /// Reports whether the user has written a field. It sees only those in `others`.
    fn has(&self, field: &str) -> bool {
        self.others.contains_key(field)
    }

    /// Returns its health check, unless that is disabled. One without a `test` has the image's.
    fn health_check(&self) -> Option<&Value> {
        let check = self.others.get("healthcheck")?;
        let disable = &check["disable"];
        // The value may be a variable, which is not resolved here.
        let may_be_disabled =
            !(disable.is_null() || disable.as_bool() == Some(false) || disable == "false");
        (!may_be_disabled && check["test"][0] != "NONE").then_some(check)
    }

    /// Returns the names and values of its `environment`, which is a list or a mapping.
    fn environment(&self) -> Vec<(&str, String)> {
        let text = |value: &Value| match value {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        match self.others.get("environment") {
            Some(Value::Object(all)) => {
                all.iter().map(|(name, value)| (name.as_str(), text(value))).collect()
            }
            Some(Value::Array(all)) => {
                let pairs = all.iter().filter_map(|entry| entry.as_str()?.split_once('='));
                pairs.map(|(name, value)| (name, value.to_owned())).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Reports whether its health check runs `pg_isready` on the Unix socket.
    fn checks_postgres_socket(&self) -> bool {
        let check = self.health_check().map(Value::to_string).unwrap_or_default();
        let names_host =
            check.split([' ', '"']).any(|word| word.starts_with("-h") || word.contains("host="))
                || check.contains("--host")
                || self.environment().iter().any(|(name, _)| *name == "PGHOST");
        check.contains("pg_isready") && !names_host
    }

    /// Reports whether its health check runs `pg_isready` as root, a role that PostgreSQL lacks.
    fn checks_postgres_as_root(&self) -> bool {
        let check = self.health_check().map(Value::to_string).unwrap_or_default();
        let names_role = ["-U", "--username", "user="].iter().any(|flag| check.contains(flag))
            || self.environment().iter().any(|(name, _)| *name == "PGUSER");
        check.contains("pg_isready") && !names_role && !self.has("user")
    }

    /// Reports whether it has no `command`, or only flags for the image's server that leave its port alone.
    fn runs_default_server(&self) -> bool {
        let words: Vec<&str> = match self.others.get("command") {
            None => return true,
            Some(Value::String(line)) => line.split_whitespace().collect(),
            Some(Value::Array(words)) => words.iter().filter_map(Value::as_str).collect(),
            Some(_) => return false,
        };
        // The official images put their server before a command that begins with a flag.
        let has_only_flags = words.first().is_some_and(|word| word.starts_with('-'));
        let may_set_port = |word: &&str| {
            word.starts_with("-p")
                || word.starts_with("-P")
                || word.contains("port")
                || word.contains("file")
        };
        has_only_flags && !words.iter().any(may_set_port)
    }

    /// Returns its image's name without the registry and the namespace.
    fn short_image(&self) -> &str {
        self.image.rsplit('/').next().unwrap_or_default()
    }

    /// Reports whether its image is one of Docker Hub's official ones, by any spelling of that name.
    fn has_official_image(&self) -> bool {
        let prefix = self.image.strip_suffix(self.short_image()).unwrap_or_default();
        let registries = ["docker.io/", "index.docker.io/"];
        let namespace = registries.iter().find_map(|it| prefix.strip_prefix(it)).unwrap_or(prefix);
        ["", "library/"].contains(&namespace)
    }

    /// Returns the entry of [`DATABASES`] that the service runs as a server.
    fn database(&self) -> Option<&str> {
        // With its own entrypoint it is a client, such as a job that makes a dump.
        if self.has("entrypoint") {
            return None;
        }
        self.short_image().split([':', '@']).next().filter(|name| DATABASES.contains(name))
    }
}

struct ServiceAdvice<'a> {
    name: &'a str,
    service: &'a Service,
    advice: &'a mut Advice,
}

impl ServiceAdvice<'_> {
    fn keep_running(&mut self, is_front: bool) {
        let service = self.service;
        let has_policy = service.has("restart")
            || service.others.get("deploy").is_some_and(|it| it.get("restart_policy").is_some());
        if has_policy || service.extension.contains_key("schedule") {
            return;
        }

        // Only servers get a restart policy, which would repeat a one-off task for ever.
        let listens = is_front
            || service.extension.contains_key("domain")
            || service.ports.is_some()
            || service.expose.is_some()
            || service.health_check().is_some();
        let keeps_data = service.database().is_some() && service.runs_default_server();
        let is_server = listens || keeps_data;
        // An extended service, which is not read here, may have a policy already.
        if is_server && !service.has("extends") {
            self.add("restart", "unless-stopped", "return after a crash or a reboot");
        } else {
            self.note("if it should keep running, give it `restart: unless-stopped`");
        }
    }

    fn protect_data(&mut self, database: &str) {
        let service = self.service;
        let ports = service.ports.as_deref().unwrap_or_default();
        if !ports.is_empty() && ports.iter().all(is_on_every_address) {
            self.remove("ports", "a published port is open to the internet, past ufw");
        } else if ports.iter().any(|port| !port.to_string().contains("127.0.0.1")) {
            self.note("check that its `ports` are on private addresses, since they pass ufw");
        }
        if !service.has("volumes") {
            self.note("give it a volume, unless it is only a cache");
        }
        if service.short_image().trim_end_matches(":latest") == database {
            self.note(
                "put its major version into the tag, since another may refuse or convert the data",
            );
        }

        // Other vendors' images, and servers with their own command, may have other accounts and ports.
        let is_stock = service.has_official_image()
            && service.runs_default_server()
            && !service.has("extends");
        let is_stock_postgres = is_stock && database == "postgres";
        if is_stock_postgres {
            self.add("init", "true", "PostgreSQL takes a killed health check for a crash");
        }

        let check = match database {
            "postgres" if is_stock => Some(POSTGRES_CHECK),
            "mariadb" if is_stock => Some(MARIADB_CHECK),
            "mysql" if is_stock => Some(MYSQL_CHECK),
            _ => None,
        };
        // Only the image's entrypoint reads the role's name from that file.
        let has_user_file = service.environment().iter().any(|it| it.0 == "POSTGRES_USER_FILE");
        let with_user = |command: &str| match has_user_file {
            true => command.replace("$${POSTGRES_USER:-postgres}", "$$(cat $$POSTGRES_USER_FILE)"),
            false => command.to_owned(),
        };
        match check {
            // A check that the user has disabled is not overwritten.
            Some(check) if !service.has("healthcheck") => {
                self.add("healthcheck", &with_user(check), "let releases wait for the database");
            }
            _ if service.health_check().is_none() => self.note("give it a health check over TCP"),
            _ => {}
        }

        // The command for any other database depends on how its password is passed.
        let has_dump = service.others.get("labels").is_some_and(|it| mentions(it, DUMP_LABEL));
        let is_cache = ["redis", "valkey"].contains(&database);
        if is_stock_postgres && !service.has("labels") {
            self.add("labels", &with_user(POSTGRES_DUMP), "put a dump into each backup");
        } else if !has_dump && !is_cache {
            self.note(&format!("add `{DUMP_LABEL}` to its `labels`, as the guides show"));
        }
    }

    fn route(&mut self, Front { domain, port, .. }: &Front) {
        let service = self.service;
        // Skipping this for an existing `x-isopod` would leave it with neither domain nor ports.
        self.require(
            "x-isopod",
            &format!("{{domain: {domain:?}, port: {port}}}"),
            "serve the domain with HTTPS",
        );

        let names_localhost = |(name, value): &&(&str, String)| {
            (name.contains("HOSTS") || name.ends_with("URL") || *name == "ORIGIN")
                && (value == "localhost" || value.starts_with("http://localhost"))
        };
        for (name, _) in service.environment().iter().filter(names_localhost) {
            self.note(&format!("put {domain} into {name}, in place of localhost"));
        }

        // The author of an image that is built here knows where it writes.
        let may_keep_files = !["build", "extends", "volumes"].iter().any(|it| service.has(it));
        if may_keep_files {
            self.note(
                "if its image stores files, such as uploads, give it a named volume for them",
            );
        }

        // The proxy takes over the HTTP port and HTTPS. Any other port must stay published.
        let is_proxied = |entry: &Value| [Some(*port), Some(443)].contains(&container_port(entry));
        let has_other_ports = !service.ports.iter().flatten().all(is_proxied);
        if has_other_ports {
            self.note(&format!("take port {port} out of `ports`, so that visitors pass the proxy"));
        } else if service.ports.is_some() {
            self.remove("ports", "visitors come through the proxy");
        }

        // `start-first` runs two containers at once, so the service must have nothing that only
        // one container can use.
        let is_exclusive = has_other_ports
            || ["container_name", "extends", "network_mode", "volumes", "volumes_from"]
                .iter()
                .any(|it| service.has(it));
        if service.health_check().is_some() && !is_exclusive {
            self.add(
                "deploy",
                "{update_config: {order: start-first}}",
                "release without a failed request",
            );
            self.note_if_lacking("deploy", "start-first");
        } else if service.has("volumes") {
            self.note(
                "releases interrupt it: `start-first` avoids that only if two containers may share \
                 its volumes",
            );
        } else {
            self.note("releases interrupt it, unless it has a health check and `start-first`");
        }
    }

    /// Notes the settings that work on a laptop, and are costly to change once the service is live.
    fn note_pitfalls(&mut self) {
        let service = self.service;
        if service.has("container_name") {
            self.note(
                "remove `container_name` now: a CI key may refuse it, and removing it later \
                 restarts the service",
            );
        }
        for (name, value) in service.environment() {
            if is_literal_password(name, &value) {
                self.note(&format!(
                    "{name} is written in the file: use a variable, and store its value with \
                     `isopod env set`"
                ));
            }
        }
        let mounts = service.others.get("volumes").and_then(Value::as_array).into_iter().flatten();
        if mounts.filter_map(Value::as_str).any(|it| it.starts_with(".:") || it.starts_with("./:"))
        {
            self.note(
                "it mounts the source, as for development: rename this file to compose.dev.yaml, \
                 and `init` proposes one for production",
            );
        }
        if service.checks_postgres_as_root() {
            self.note("add `-U ROLE -d postgres` to `pg_isready`, or each check logs an error");
        }
        if service.checks_postgres_socket() {
            self.note(
                "add `-h localhost` to `pg_isready`, or the temporary server of the first start \
                 passes the check",
            );
        }
    }

    /// Adds a field, unless the user has written one.
    fn add(&mut self, field: &'static str, value: &str, reason: &'static str) {
        if !self.service.has(field) {
            self.require(field, value, reason);
        }
    }

    /// Adds a field that the service's later edits need. If the user has written one,
    /// [`Edit::apply`] refuses, which leaves this edit and the later ones to the user.
    fn require(&mut self, field: &'static str, value: &str, reason: &'static str) {
        self.advice.edits.push(Edit {
            service: self.name.to_owned(),
            field,
            value: Some(value.to_owned()),
            reason,
        });
    }

    /// Adds a note if the user has written `field`, but without `setting`.
    fn note_if_lacking(&mut self, field: &str, setting: &str) {
        if self.service.others.get(field).is_some_and(|value| !mentions(value, setting)) {
            self.note(&format!("add `{setting}` to its `{field}`, as the guides show"));
        }
    }

    fn remove(&mut self, field: &'static str, reason: &'static str) {
        self.advice.edits.push(Edit { service: self.name.to_owned(), field, value: None, reason });
    }

    fn note(&mut self, text: &str) {
        self.advice.notes.push(format!("{}: {text}", self.name));
    }
}

/// Reports whether a field has a setting, in whichever form it is written.
fn mentions(field: &Value, setting: &str) -> bool {
    field.to_string().contains(setting)
}

/// Reports whether a variable holds a password that is not interpolated.
fn is_literal_password(name: &str, value: &str) -> bool {
    // MySQL's and MariaDB's images have switches with such names.
    let is_switch = name.contains("ALLOW_EMPTY") || name.contains("RANDOM");
    name.ends_with("PASSWORD") && !is_switch && !value.is_empty() && !value.contains('$')
}

/// Returns the container's port of an entry of `ports`. A range, a variable and UDP have none.
fn container_port(entry: &Value) -> Option<u16> {
    match entry {
        Value::String(text) => text.rsplit(':').next()?.trim_end_matches("/tcp").parse().ok(),
        Value::Object(fields) if entry["protocol"] != "udp" => {
            container_port(fields.get("target")?)
        }
        other => other.as_u64()?.try_into().ok(),
    }
}

/// Reports whether an entry of `ports` certainly names no address of the host.
fn is_on_every_address(entry: &Value) -> bool {
    match entry {
        Value::String(text) => text.split(':').count() <= 2 && !text.contains('$'),
        other => other.get("host_ip").is_none(),
    }
}

/// Returns the item of an iterator that has exactly one.
pub(crate) fn only<T>(mut all: impl Iterator<Item = T>) -> Option<T> {
    let first = all.next()?;
    if all.next().is_some() { None } else { Some(first) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advise_with_front(text: &str) -> Advice {
        let file: File = isopod_yaml::from_str(text).unwrap();
        file.advise(Some(&Front { service: "web".into(), domain: "a.test".into(), port: 80 }))
    }

    #[test]
    fn a_disabled_health_check_counts_as_none() {
        for (check, is_enabled) in [
            ("{test: x}", true),
            ("{test: x, disable: false}", true),
            ("{test: x, disable: true}", false),
            ("{test: [NONE]}", false),
        ] {
            let advise = |name: &str, image: &str| {
                advise_with_front(&format!(
                    "services:\n  {name}:\n    image: {image}\n    healthcheck: {check}\n"
                ))
            };
            for (name, field) in [("task", "restart"), ("web", "deploy")] {
                let is_added = advise(name, "app").edits.iter().any(|it| it.field == field);
                assert_eq!(is_added, is_enabled, "{field} with {check}");
            }
            for image in ["postgres", "redis"] {
                let is_noted = advise("db", image).notes.iter().any(|it| it.contains("over TCP"));
                assert_eq!(is_noted, !is_enabled, "{image} with {check}");
            }
        }
    }

    #[test]
    fn each_database_gets_a_check_and_a_dump_or_a_note() {
        for (service, added, noted) in [
            ("{image: 'postgres:17'}", "healthcheck labels", ""),
            ("{image: 'postgres:17', labels: [a=b]}", "healthcheck", "backup-command"),
            ("{image: 'postgres:17', command: [-c, work_mem=32MB]}", "healthcheck labels", ""),
            ("{image: 'postgres:17', command: -c port=5433}", "", "TCP backup-command"),
            ("{image: 'docker.io/library/postgres:17'}", "healthcheck labels", ""),
            ("{image: 'docker.io/vendor/postgres:17'}", "", "TCP backup-command"),
            ("{image: 'mariadb:11'}", "healthcheck", "backup-command"),
            ("{image: 'mariadb:11', labels: [isopod.io/backup-command=x]}", "healthcheck", ""),
            ("{image: 'mysql:8.4'}", "healthcheck", "backup-command"),
            ("{image: 'vendor/mariadb:11'}", "", "TCP backup-command"),
            ("{image: 'redis:8'}", "", "TCP"),
        ] {
            let advice = advise_with_front(&format!("services:\n  db: {service}\n"));
            for field in ["healthcheck", "labels"] {
                let is_added = advice.edits.iter().any(|it| it.field == field);
                assert_eq!(is_added, added.contains(field), "{field} for {service}");
            }
            for subject in ["TCP", "backup-command"] {
                let is_noted = advice.notes.iter().any(|it| it.contains(subject));
                assert_eq!(is_noted, noted.contains(subject), "{subject} for {service}");
            }
        }
    }

    #[test]
    fn a_database_restarts_unless_its_command_may_end() {
        for (command, expected) in [("[-c, work_mem=32MB]", true), ("pg_dump", false)] {
            let text = format!("services:\n  db: {{image: 'postgres:17', command: {command}}}\n");
            let edits = advise_with_front(&text).edits;
            assert_eq!(edits.iter().any(|it| it.field == "restart"), expected, "{command}");
        }
    }

    #[test]
    fn a_plain_dependency_on_a_database_gets_a_note() {
        for (dependency, expected) in
            [("[db]", true), ("[other]", false), ("{db: {condition: service_healthy}}", false)]
        {
            let text = format!(
                "services: {{db: {{image: 'postgres:17'}}, other: {{}}, web: {{depends_on: {dependency}}}}}"
            );
            let notes = advise_with_front(&text).notes;
            assert_eq!(notes.iter().any(|it| it.contains("wait for")), expected, "{dependency}");
        }
    }

    #[test]
    fn an_image_of_others_may_need_a_volume() {
        for (service, expected) in [
            ("{image: app}", true),
            ("{build: .}", false),
            ("{image: app, volumes: ['a:/a']}", false),
        ] {
            let notes = advise_with_front(&format!("services:\n  web: {service}\n")).notes;
            assert_eq!(notes.iter().any(|it| it.contains("named volume")), expected, "{service}");
        }
    }

    #[test]
    fn a_domain_replaces_no_existing_extension() {
        for field in ["x-isopod: {port: 81}", "<<: *base"] {
            let text = format!(
                "x-base: &base\n  x-isopod: {{port: 81}}\nservices:\n  web:\n    {field}\n"
            );
            let edits = advise_with_front(&text).edits;
            let edit = edits.iter().find(|it| it.field == "x-isopod").unwrap();
            assert!(edit.apply(&text).is_none(), "{field}");
        }
    }

    #[test]
    fn pitfalls_get_a_note() {
        for (field, subject, expected) in [
            ("container_name: db", "container_name", true),
            ("volumes: ['.:/code']", "for development", true),
            ("volumes: ['./data:/data']", "for development", false),
            ("environment: [POSTGRES_PASSWORD=secret]", "POSTGRES_PASSWORD", true),
            ("environment: {POSTGRES_PASSWORD: 1234}", "POSTGRES_PASSWORD", true),
            ("environment: {POSTGRES_PASSWORD: $DB}", "POSTGRES_PASSWORD", false),
            ("environment: [POSTGRES_PASSWORD]", "POSTGRES_PASSWORD", false),
            ("healthcheck: {test: [CMD, pg_isready, -U, my-host]}", "pg_isready", true),
            ("healthcheck: {test: [CMD, pg_isready, -h, localhost]}", "-h localhost", false),
            ("healthcheck: {test: pg_isready --host=db}", "-U ROLE", true),
            ("healthcheck: {test: pg_isready --host=db -U a}", "pg_isready", false),
        ] {
            let text = format!("services:\n  db:\n    image: postgres:17\n    {field}\n");
            let file: File = isopod_yaml::from_str(&text).unwrap();
            let notes = file.advise(None).notes;
            assert_eq!(notes.iter().any(|note| note.contains(subject)), expected, "{field}");
        }
    }
}

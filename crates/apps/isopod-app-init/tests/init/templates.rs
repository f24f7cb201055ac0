//! Templates in the formats of Coolify and Dokploy.

use std::collections::BTreeMap;
use std::process::Command;

use isopod_compose::Project;
use serde_json::json;

use crate::{Directory, Files, assert_has};

const COOLIFY: &str = r#"# port: 3000
services:
  api:
    image: api
    environment:
      - SERVICE_FQDN_API_9000=/v1
      - KEY=$SERVICE_HEX_64_KEY
      - JWT=$SERVICE_PASSWORD_JWT
      - ANON=$SERVICE_SUPABASEANON_KEY
      - MAIL=${MAIL_PASSWORD}
      - PLAYERS=${PLAYERS:?16}
  wiki:
    image: wiki
    ports: ["3000:3000", "2222:22"]
    environment:
      - SERVICE_URL_WIKI_3000
      - SERVICE_URL_WIKI_3001
      - URLS=$SERVICE_URL_WIKI ${SERVICE_URL_API}
      - DB=pg://$SERVICE_USER_DB:${SERVICE_PASSWORD_DB:-weak}@db/$DB_NAME
    volumes:
      - pages:/pages
      - {type: bind, source: ./start.sh, target: /start.sh, content: "echo $HOME"}
  db:
    image: db
    exclude_from_hc: true
    environment: {ROLE: $SERVICE_USER_DB, NAME: "${DB_NAME:-wiki}"}
    healthcheck: {test: "check ${ROLE} $$NAME"}
"#;
const DOKPLOY_COMPOSE: &str = r#"version: "3.8"
services:
  app:
    image: app
    env_file: .env
    networks: [dokploy-network]
    volumes: ["../files/conf:/etc/app:ro", "../files/uploads:/uploads"]
  db:
    image: db
    ports: [8000, "${PORT:-9000}"]
    environment: [PASSWORD, "SITE=http://${HOST}"]
networks:
  dokploy-network: {external: true}
"#;
const DOKPLOY_SETTINGS: &str = r##"
[variables]
main_domain = "${domain}"
admin_domain = "${domain}"
password = "${password:24}"
key = "${base64:32}"

[config]
env = ["# Comment", "HOST=${main_domain}", "PASSWORD=${password}", "KEY='base64:${key}'", "TITLE=It's #1",
       "COMPOSE_PROJECT_NAME=bank"]

[[config.domains]]
serviceName = "app"
port = 8_000
host = "${main_domain}"

[[config.domains]]
serviceName = "app"
port = 8001
host = "${admin_domain}"

[[config.mounts]]
filePath = "/conf/app.ini"
content = "password=${password} own=${OWN} $uri"
"##;
const CATALOG: Files<'_> = &[
    ("wiki.yaml", COOLIFY),
    ("app/docker-compose.yml", DOKPLOY_COMPOSE),
    ("app/template.toml", DOKPLOY_SETTINGS),
];

fn convert(catalog: Files<'_>, flags: &str) -> (Directory, Result<String, String>) {
    let catalog = Directory::with(catalog);
    let directory = Directory::with(&[(".gitignore", "data")]);
    let result = directory.init(&format!("--catalog {} --write {flags}", catalog.path.display()));
    (directory, result)
}

/// Returns a project and its secrets, after checking that only their own file has those.
fn load_with_secrets(directory: &Directory, shown: &str) -> (Project, BTreeMap<String, String>) {
    let text = directory.read("secrets.env");
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let secrets =
        BTreeMap::from_iter(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let public = [shown, &directory.read("compose.yaml"), &directory.read(".env")].concat();
    assert!(secrets.values().all(|value| !public.contains(value)));
    assert_eq!(directory.read(".gitignore"), "data\nsecrets.env\n");

    for name in secrets.keys() {
        let mut others = secrets.clone();
        others.remove(name);
        assert_has(&directory.load(others).expect_err("a secret is required"), &[name]);
    }
    (directory.load(secrets.clone()).expect("a project"), secrets)
}

#[test]
fn coolify() {
    let (directory, shown) = convert(CATALOG, "--template wiki --domain a.test");
    let shown = shown.unwrap();
    assert_has(
        &shown,
        &[
            "point api.a.test",
            "stay empty: MAIL_PASSWORD\n",
            "wiki: opens port 2222",
            "!opens port 3000",
            "--password <secrets.env",
        ],
    );
    let (project, secrets) = load_with_secrets(&directory, &shown);
    let [api, db, wiki] = ["api", "db", "wiki"].map(|name| &project.services[name]);

    let route = |service: &isopod_compose::Service| service.at("x-isopod").unwrap().to_json();
    let second = json!({"domain": "wiki-3001.a.test", "port": 3001, "path": "/"});
    assert_eq!(
        route(wiki),
        json!({"domain": "a.test", "port": 3000, "routes": {"route2": second}})
    );
    assert_eq!(route(api), json!({"domain": "api.a.test", "port": 9000, "path": "/v1"}));
    let user = &secrets["SERVICE_USER_DB"];
    let environment = wiki.pairs("environment");
    assert_eq!(environment["URLS"], "https://a.test https://api.a.test/v1");
    assert_eq!(
        environment["DB"],
        format!("pg://{user}:{}@db/wiki", secrets["SERVICE_PASSWORD_DB"])
    );
    assert_eq!(db.words("healthcheck.test")[1], format!("check {user} $NAME"));

    let environment = api.pairs("environment");
    assert_eq!((environment["KEY"].len(), environment["PLAYERS"].as_str()), (64, "16"));
    let key = isopod_jwt::Key::new("HS256", Some(environment["JWT"].as_bytes()), None).unwrap();
    assert_eq!(key.claims(&environment["ANON"]).unwrap()["role"], "anon");

    assert_eq!(api.text("restart"), Some("unless-stopped"));
    assert!(project.volumes.contains_key("pages"));
    assert_eq!(project.configs["start.sh"].get("content").unwrap().as_str(), Some("echo $HOME"));
    #[cfg(unix)]
    assert_eq!(
        std::os::unix::fs::MetadataExt::mode(
            &directory.path.join("secrets.env").metadata().unwrap()
        ) & 0o77,
        0
    );
}

#[test]
fn dokploy() {
    let (directory, shown) = convert(CATALOG, "--template app --domain a.test");
    let shown = shown.unwrap();
    assert_has(&shown, &["!Access to the host"]);
    let (project, secrets) = load_with_secrets(&directory, &shown);
    assert_eq!(project.name, "shop");

    let app = &project.services["app"];
    assert_eq!(app.text("restart"), Some("unless-stopped"));
    assert_eq!(app.text("x-isopod.routes.route2.domain"), Some("admin.a.test"));
    let password = &secrets["SECRET_PASSWORD"];
    assert_eq!(password.len(), 24);
    let environment = app.pairs("environment");
    assert_eq!(environment["KEY"], format!("base64:{}", secrets["SECRET_KEY"]));
    assert_eq!([&environment["HOST"], &environment["TITLE"]], ["a.test", "It's"]);
    let environment = project.services["db"].pairs("environment");
    assert_eq!([&environment["PASSWORD"], &environment["SITE"]], [password, "https://a.test"]);

    let content = project.configs["conf-app.ini"].get("content").unwrap().as_str().unwrap();
    assert_eq!(content, format!("password={password} own=${{OWN}} $uri"));
    assert_eq!(app.items("configs")[0].get("target").unwrap().as_str(), Some("/etc/app/app.ini"));
    assert_eq!(app.items("volumes").len(), 1);
}

#[test]
fn a_programs_own_default_is_not_a_secrets_length() {
    let settings = |content| format!("[[config.mounts]]\nfilePath = 'a'\ncontent = '{content}'\n");
    let compose = ("app/docker-compose.yml", "services: {app: {image: a}}");
    let result = |content| {
        convert(&[compose, ("app/template.toml", &settings(content))], "--template app").1
    };
    result("${PORT:8081}").expect("a project");
    assert_has(&result("${password:8081}").unwrap_err(), &["is too long"]);
}

#[test]
fn access_to_the_host_is_shown() {
    for (fields, top, expected) in [
        ("volumes: ['/var/run/docker.sock:/s:ro']", "", "controls the engine"),
        ("volumes: ['${ROOT:-/}:/host:ro']", "", "controls the engine through /"),
        ("volumes: ['/etc:/e']", "", "writes to /etc"),
        ("volumes: ['../other:/e:ro']", "", "/other"),
        ("volumes: ['.:/e']", "", "writes to"),
        ("privileged: true, profiles: [later]", "", "is root on the host"),
        ("network_mode: host", "", "shares a network"),
        ("userns_mode: host", "", "userns_mode"),
        ("build: ..", "", "files of this machine"),
        ("labels: [traefik.enable=true]", "", "steers"),
        ("volumes: ['v:/v']", "volumes: {v: {driver_opts: {device: /, o: bind}}}", "volume v"),
        ("volumes: ['v:/v']", "volumes: {v: {name: bank_data}}", "bank_data"),
        ("secrets: [s], profiles: [later]", "secrets: {s: {file: /etc/shadow}}", "/etc/shadow"),
        ("privileged: false, volumes: ['./data:/data']", "", ""),
    ] {
        let text = format!("services: {{a: {{image: a, {fields}}}}}\n{top}");
        let shown = convert(&[("a.yaml", &text)], "--template a").1.unwrap();
        let access = shown.split_once("# Access to the host").map_or("", |it| it.1);
        assert!(
            access.contains(expected) && access.is_empty() == expected.is_empty(),
            "{fields}: {shown}"
        );
    }
}

#[test]
fn a_refusal_names_its_cause_and_writes_nothing() {
    let doubling =
        String::from_iter((0..30).map(|n| format!("      V{n}: $V{0}$V{0}$V{0}$V{0}\n", n + 1)));
    let doubling = format!("services:\n  a:\n    image: a\n    environment:\n{doubling}");
    for (text, flags, cause) in [
        (COOLIFY, "--template wiki", "--domain"),
        (COOLIFY, "--template wikki", "did you mean wiki?"),
        (COOLIFY, "--template ../shop/wiki", "no template"),
        (COOLIFY, "--template wiki --add redis", "incompatible"),
        (COOLIFY, "", "needs --template"),
        ("services: {a: {image: a, env_file: /etc/passwd}}", "--template wiki", "reads the file"),
        ("include: [/a.yaml]", "--template wiki", "includes"),
        ("services: {a: {image: a, imagee: b}}", "--template wiki", "imagee"),
        (&doubling, "--template wiki", "expand"),
    ] {
        let (directory, result) = convert(&[("wiki.yaml", text)], flags);
        assert_has(&result.unwrap_err(), &[cause]);
        assert_eq!(std::fs::read_dir(&directory.path).unwrap().count(), 1);
    }
}

#[test]
fn existing_files_are_not_replaced() {
    let catalog = Directory::with(CATALOG);
    for file in ["compose.yaml", ".env", "secrets.env"] {
        let directory = Directory::with(&[(file, "# mine")]);
        let flags =
            format!("--template wiki --domain a.test --write --catalog {}", catalog.path.display());
        assert_has(&directory.init(&flags).unwrap_err(), &[file, "exists already"]);
        assert_eq!(directory.read(file), "# mine");
    }
}

#[test]
fn a_catalogue_may_be_a_git_repository() {
    for files in [CATALOG, &[("templates/compose/wiki.yaml", COOLIFY), ("other/a.yaml", "")]] {
        let catalog = Directory::with(files);
        for arguments in ["init -q", "add .", "-c user.name=a -c user.email=a@a.test commit -qm a"]
        {
            let status =
                Command::new("git").args(arguments.split(' ')).current_dir(&catalog.path).status();
            assert!(status.unwrap().success());
        }
        let flags =
            format!("--template wiki --domain a.test --catalog file://{}", catalog.path.display());
        assert_has(&Directory::with(&[]).init(&flags).unwrap(), &["image: wiki"]);
        assert_has(
            &Directory::with(&[]).init(&format!("{flags}/missing")).unwrap_err(),
            &["cannot fetch"],
        );
    }
}

#[test]
fn the_secrets_that_a_catalogue_spells_out_are_replaced() {
    let template = r#"services:
  app:
    image: app
    command: serve --sign 00112233445566778899aabbccddeeff
    environment:
      - SIGNING_KEY=00112233445566778899aabbccddeeff
      - APP_KEY=${APP_KEY:-base64:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=}
      - DATABASE_URL=postgres://postgres:postgres@db/postgres
      - CACHE_PASSWORD=hunter2
      - VAPID_PRIVATE_KEY=half-of-a-pair
      - JWT_SECRET_REFRESH=refresh-me
      - ADMIN_PASSWORD_HASH=$$2b$$10$$ABC.def
      - ALLOW_EMPTY_PASSWORD=yes
      - TLS_KEY=/etc/tls/key
  db:
    image: postgres
    environment: {POSTGRES_USER: postgres, POSTGRES_PASSWORD: postgres}
    healthcheck: {test: pg_isready -U postgres}
  other: {image: mysql, environment: [MYSQL_PASSWORD=built-in]}
  cache:
    image: redis
    command: redis-server --requirepass hunter2
"#;
    let (directory, shown) = convert(&[("app.yaml", template)], "--template app");
    let shown = shown.unwrap();
    assert_has(
        &shown,
        &[
            "before `up`: ADMIN_PASSWORD_HASH, CACHE_PASSWORD, JWT_SECRET_REFRESH, MYSQL_PASSWORD, VAPID_PRIVATE_KEY\n",
        ],
    );
    let (project, secrets) = load_with_secrets(&directory, &shown);
    let [app, db] = ["app", "db"].map(|name| &project.services[name]);
    let variable = |name: &str| app.text(&format!("environment.{name}")).unwrap();

    let key = variable("SIGNING_KEY");
    assert!(
        key.len() == 32
            && key.bytes().all(|it| it.is_ascii_hexdigit())
            && !key.contains("8899aabb")
    );
    assert_eq!(app.words("command"), ["serve", "--sign", key]);
    assert!(variable("APP_KEY").len() == 51 && !variable("APP_KEY").contains("AAAAAAAA"));

    let password = &secrets["SECRET_POSTGRES_PASSWORD"];
    assert_eq!(db.text("environment.POSTGRES_PASSWORD"), Some(password.as_str()));
    assert_eq!(variable("DATABASE_URL"), format!("postgres://postgres:{password}@db/postgres"));
    assert_eq!((db.text("image"), secrets.len()), (Some("postgres"), 3));
}

#[test]
fn a_password_that_only_a_secret_names_is_generated() {
    let compose = "services: {db: {image: postgres, secrets: [password]}}\n\
                   secrets: {password: {environment: DB_PASSWORD}}\n";
    let settings = "[config]\nenv = [\"DB_PASSWORD=${password:32}\"]\n";
    let catalog = [("app/docker-compose.yml", compose), ("app/template.toml", settings)];
    let (directory, shown) = convert(&catalog, "--template app");
    assert_has(&shown.unwrap(), &["environment: SECRET_DB_PASSWORD"]);
    assert_has(&directory.read("secrets.env"), &["SECRET_DB_PASSWORD="]);
}

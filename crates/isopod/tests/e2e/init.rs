//! `isopod init`, on files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// A project before and after, as a diff.
const SHOP: &str = r#"# The shop
+name: "shop"
services:
  web:
    build: .   # Django
-    ports:
-      - "${PORT:-80}:8000"
    healthcheck: {test: "true"}
    depends_on:
      schema: {condition: service_completed_successfully}
+    restart: unless-stopped
+    x-isopod: {domain: "shop.test", port: 8000}
+    deploy: {update_config: {order: start-first}}

  # It runs once.
  schema:
    build: .
  cache:
    image: redis:7
    restart: always
-    ports: ["6379:6379"]
"#;

/// Returns one side of [`SHOP`]: the common lines, and those that are marked with `own`.
fn side(own: char, other: char) -> String {
    let lines = SHOP.split_inclusive('\n').filter(|line| !line.starts_with(other));
    lines.map(|line| line.trim_start_matches(own)).collect()
}

/// Returns whether a command line has succeeded, and its output.
fn run(directory: &Path, line: &str) -> (bool, String) {
    let output = Command::new(super::isopod())
        .args(line.split(' '))
        .current_dir(directory)
        .output()
        .expect("isopod runs");
    (output.status.success(), super::users::text(&output))
}

#[test]
fn it_writes_only_when_told_and_keeps_the_layout() {
    let directory = tempfile::tempdir().unwrap();
    let shop = directory.path().join("Shop");
    let here = shop.as_path();
    fs::create_dir(here).unwrap();
    let read = |name| fs::read_to_string(here.join(name)).ok();
    fs::write(here.join("compose.yaml"), side('-', '+')).unwrap();

    let (passes, shown) = run(here, "init --domain shop.test --server me@a");
    assert!(passes && shown.contains("cache: give it a volume"), "{shown}");
    for line in SHOP.lines().filter(|line| line.starts_with(['+', '-'])) {
        assert!(shown.contains(line), "{shown}");
    }
    for bad in ["--domain a\"}", "--domain a.test --port 0", "--port 80", "--server unix:///a"] {
        assert!(!run(here, &format!("init --write {bad}")).0, "{bad}");
    }
    assert_eq!((read("compose.yaml"), read(".isopod-servers")), (Some(side('-', '+')), None));

    assert!(run(here, "init --domain shop.test --server me@a --write").0);
    assert_eq!(read("compose.yaml").unwrap(), side('+', '-'));
    assert_eq!(read(".isopod-servers").unwrap(), "ssh://me@a\n");
    assert!(run(here, "init --write").1.contains("nothing to write"));

    fs::write(here.join("compose.yaml"), "services: {web: {image: '${STORED:?}'}}").unwrap();
    assert!(run(here, "compose ps --host unix:///none").1.contains("add --host ssh://"));
}

#[test]
fn a_project_in_a_subdirectory_is_pointed_out() {
    let top = tempfile::tempdir().unwrap();
    let below = top.path().join("docker");
    fs::create_dir(top.path().join(".git")).unwrap();
    fs::create_dir(&below).unwrap();
    fs::write(top.path().join("compose.override.yaml"), "").unwrap();
    fs::write(top.path().join(".git/compose.yaml"), "").unwrap();
    fs::write(below.join("compose.yaml"), "services:\n  web:\n    image: app\n").unwrap();

    let (passes, shown) = run(top.path(), "init");
    assert!(!passes && shown.contains("run this in docker,"), "{shown}");
    assert!(run(&below, "init").1.contains("`name` is that of a subdirectory"));

    fs::write(top.path().join("docker-compose.postgres.yml"), "").unwrap();
    assert!(run(top.path(), "init").1.contains("init -f docker-compose.postgres.yml"));

    fs::create_dir(below.join(".git")).unwrap();
    assert!(!run(&below, "init").1.contains("subdirectory"));
}

#[test]
fn files_of_other_names_become_one_project() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let app = "name: shop\nservices:\n  web: # front\n    image: app\n    restart: always\n";
    let db = "services:\n  web:\n    volumes: [./a:/a]\n  queue:\n    image: queue\n";
    fs::write(here.join("app.yml"), app).unwrap();
    fs::write(here.join("db.yml"), db).unwrap();
    let (passes, expected) = run(here, "compose -f app.yml -f db.yml config");
    assert!(passes, "{expected}");

    assert!(!run(here, "init -f app.yml -f missing.yml --write").0);
    assert!(run(here, "init -f app.yml -f db.yml").1.contains("+  queue:"));
    fs::write(here.join(".env"), "export COMPOSE_FILE=app.yml\n").unwrap();
    assert!(run(here, "init -f app.yml --write").1.contains("COMPOSE_FILE would hide"));
    fs::remove_file(here.join(".env")).unwrap();
    assert!(!here.join("compose.yaml").exists());

    fs::set_permissions(here.join("db.yml"), fs::Permissions::from_mode(0o600)).unwrap();
    assert!(run(here, "init -f app.yml -f db.yml --write").0);
    assert_eq!(here.join("compose.yaml").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(run(here, "compose config").1, expected);
    assert!(fs::read_to_string(here.join("compose.yaml")).unwrap().starts_with(app));
    assert!(run(here, "init -f app.yml --write").1.contains("commands read compose.yaml"));
}

#[test]
fn a_dockerfile_gets_a_compose_file() {
    let directory = tempfile::tempdir().unwrap();
    assert!(!run(directory.path(), "init --write").0);

    fs::write(directory.path().join("Dockerfile"), "FROM node\nEXPOSE 3000/tcp\n").unwrap();
    assert!(run(directory.path(), "init --domain shop.test --write").0);
    let written = fs::read_to_string(directory.path().join("compose.yaml")).unwrap();
    assert!(written.contains("build: .") && written.contains("port: 3000"), "{written}");
    assert!(run(directory.path(), "compose config").0);
}

//! `--add`, and the health checks of existing databases.

use isopod_app_init::DATABASES;

use crate::{Directory, assert_has};

#[test]
fn adding_a_database_later_gives_the_same_services_as_adding_it_at_once() {
    let files = [("Procfile", "web: a\nworker: b\nrelease: c"), ("requirements.txt", "redis")];
    for name in DATABASES.into_iter().filter(|name| *name != "redis") {
        let at_once = Directory::with(&files);
        at_once.init(&format!("--add {name} --write")).unwrap();
        let later = Directory::with(&files);
        later.init("--write").unwrap();
        assert_has(
            &later.init(&format!("--add {name} --write")).unwrap(),
            &["_PASSWORD\n\n# Left to you"],
        );

        let services = |directory: &Directory| {
            let text = directory.project().to_json()["services"].to_string();
            text.replace(&directory.path.display().to_string(), "")
        };
        assert_eq!(services(&later), services(&at_once));
        assert_has(&later.init(&format!("--add {name}")).unwrap_err(), &["already"]);
    }
}

#[test]
fn the_files_own_forms_and_comments_stay() {
    let before = "name: shop\nservices:\n    app: # ours\n        build: .\n        environment:\n        - A=1\n        \
                  depends_on:\n            - mail\n    mail:\n        image: mail\n";
    let directory = Directory::with(&[("compose.yaml", before)]);
    directory.init("--add postgres --add redis --write").unwrap();

    let after = directory.read("compose.yaml");
    let mut rest = after.lines();
    assert!(before.lines().all(|line| rest.any(|it| it == line)), "{after}");
    let project = directory.project();
    let environment = project.services["app"].pairs("environment");
    assert_eq!(environment["DATABASE_URL"], "postgresql://app:pw@postgres:5432/app");
    assert_eq!(project.services["app"].dependencies().len(), 3);
    assert!(project.services["mail"].at("environment").is_none());
}

#[test]
fn a_service_keeps_the_database_that_it_has() {
    let text = "services:\n  web:\n    build: .\n    environment:\n      DATABASE_URL: sqlite:/a\n";
    let directory = Directory::with(&[("compose.yaml", text)]);
    assert_has(&directory.init("--add postgres --write").unwrap(), &["has DATABASE_URL already"]);
    assert_eq!(
        directory.project().services["web"].pairs("environment")["DATABASE_URL"],
        "sqlite:/a"
    );
}

#[test]
fn what_cannot_be_added_changes_nothing() {
    for (text, flags, cause) in [
        ("services:\n  web: {build: .}\n", "--add redis", "by hand"),
        ("services:\n  web:\n    build: .\n    environment: a\n", "--add redis", "unexpected type"),
        ("services:\n  web:\n    build: .\n", "--add oracle", "expected one of postgres"),
        ("services:\n  db:\n    image: redis\n", "--domain a.test", "only databases"),
    ] {
        let directory = Directory::with(&[("compose.yaml", text)]);
        assert_has(&directory.init(&format!("{flags} --write")).unwrap_err(), &[cause]);
        assert_eq!(directory.read("compose.yaml"), text);
    }
}

#[test]
fn the_check_of_postgres_names_a_role_and_a_database_that_exist() {
    for (variable, role) in [
        ("POSTGRES_USER: shop", "${POSTGRES_USER:-postgres}"),
        ("POSTGRES_USER_FILE: /run/secrets/user", "$(cat $POSTGRES_USER_FILE)"),
    ] {
        let text = format!(
            "services:\n  db:\n    image: postgres:17\n    environment:\n      {variable}\n"
        );
        let directory = Directory::with(&[("compose.yaml", &text)]);
        directory.init("--write").unwrap();
        let check = directory.project().services["db"].words("healthcheck.test").join(" ");
        assert_has(&check, &[&format!("-U \"{role}\" -d postgres")]);
    }
}

//! `Procfile` and `app.json`.

use crate::{Directory, assert_has};

const PROCFILE: &str = "# Processes\r\nweb: gunicorn app:app --bind 0.0.0.0:$PORT\r\n\
                        worker: python jobs.py --queue \"$QUEUE\"\r\nrelease: ./migrate && ./seed\r\nconsole: python\r\n";

#[test]
fn each_process_is_a_service_that_waits_for_the_release() {
    let manifest = r#"{"name": "shop", "cron": [], "addons": [{"plan": "heroku-redis:mini"}, "sendgrid"],
        "formation": {"worker": {"quantity": 0}, "web": {"quantity": 2}},
        "env": {"TOKEN": {"generator": "secret"}, "PRICE": "$5: yes", "HINT": {"required": false}}}"#;
    let directory = Directory::with(&[
        ("Procfile", PROCFILE),
        ("requirements.txt", "gunicorn"),
        ("package.json", r#"{"scripts": {"start": "node ."}}"#),
        ("app.json", manifest),
    ]);
    let shown = directory.init("--domain a.test --port 5000 --write").unwrap();
    assert_has(
        &shown,
        &[
            "FROM python",
            "ENV PORT=5000",
            "sendgrid",
            "`cron` has no effect",
            "console is no service",
        ],
    );

    let project = directory.project();
    assert_eq!(Vec::from_iter(project.services.keys()), ["redis", "release", "web", "worker"]);
    assert!(project.is_job("release"));
    assert_eq!(project.generated_variables().unwrap(), ["TOKEN", "REDIS_PASSWORD"]);
    let worker = &project.services["worker"];
    assert_eq!(worker.words("command"), ["sh", "-c", r#"exec python jobs.py --queue "$QUEUE""#]);
    assert_eq!([worker.scale(), project.services["web"].scale()], [0, 2]);
    assert!(worker.takes_stored_variables() && worker.at("depends_on.release").is_some());
    let environment = format!("{:?}", worker.pairs("environment"));
    assert_has(&environment, &[r#""PRICE": "$5: yes""#, r#""TOKEN": "pw""#, "!HINT"]);
}

#[test]
fn a_required_variable_stops_the_deployment() {
    let manifest = r#"{"env": {"API_KEY": {"description": "The key"}}}"#;
    let directory = Directory::with(&[
        ("Procfile", PROCFILE),
        ("requirements.txt", ""),
        ("app.json", manifest),
    ]);
    assert_has(&directory.init("--write").unwrap(), &["app.json requires API_KEY"]);
    assert_has(&directory.load([].into()).unwrap_err(), &["API_KEY"]);
}

#[test]
fn a_worker_needs_no_web_process() {
    let directory =
        Directory::with(&[("Procfile", "bot: python bot.py"), ("requirements.txt", "")]);
    assert_has(&directory.init("--domain a.test").unwrap_err(), &["no `web` process"]);
    directory.init("--write").unwrap();
    assert_eq!(Vec::from_iter(directory.project().services.into_keys()), ["bot"]);
}

#[test]
fn the_repositorys_own_image_gets_a_port_and_any_missing_command() {
    for (dockerfile, command) in [("FROM a\nCMD serve", ""), ("FROM a", "run")] {
        let directory = Directory::with(&[("Procfile", "web: run"), ("Dockerfile", dockerfile)]);
        directory.init("--domain a.test --write").unwrap();
        let web = &directory.project().services["web"];
        assert_eq!(web.words("command").concat(), command);
        assert_eq!(web.pairs("environment")["PORT"], "8000");
    }
}

#[test]
fn mistakes_are_refused_with_their_place() {
    for (file, text, cause) in [
        ("Procfile", "web: a\nworker\n", "Procfile:2: expected NAME: COMMAND"),
        ("Procfile", "web: a\nweb: b\n", "Procfile:2: a second process"),
        ("Procfile", "redis: redis-server\n", "database's name"),
        ("app.json", r#"{"env": {"A": {"generator": "uuid"}}}"#, "env.A: unknown generator"),
        ("app.json", r#"{"env": {"A\nB": "1"}}"#, "variable's name"),
        ("app.json", r#"{"formation": {"web": {"quantity": -1}}}"#, "formation.web.quantity"),
    ] {
        let directory = Directory::with(&[(file, text), ("requirements.txt", "")]);
        assert_has(&directory.init("--write").unwrap_err(), &[cause]);
    }
}

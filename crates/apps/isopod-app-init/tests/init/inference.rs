//! The addresses, variables and programs that `init` finds in a repository's source.

use crate::languages::{DJANGO, check};

#[test]
fn a_second_listener_on_loopback_stays_private() {
    let go = r#"func main() { go ListenAndServe("localhost:6061", nil); r.Run(":7001") }"#;
    check(&[("go.mod", ""), ("main.go", go)], "web", &["port: 7001", "!socat"]);
    let rust = ("src/main.rs", r#"bind("127.0.0.1:6061"); bind("0.0.0.0:7001")"#);
    check(&[("Cargo.toml", "[package]\nname = 'a'"), rust], "web", &["port: 7001", "!socat"]);
    let manifest = ("package.json", r#"{"scripts": {"start": "node ."}}"#);
    let node = ("index.js", "admin.listen(6061, 'localhost'); app.listen(7001)");
    check(&[manifest, node], "web", &["!socat"]);
}

#[test]
fn a_port_with_a_private_name_gets_no_relay() {
    for source in [
        r#"func main() { ListenAndServe("localhost:6061", adminMux) }"#,
        r#"func main() { flag.String("metrics-addr", "127.0.0.1:6061"); ListenAndServe(a) }"#,
    ] {
        check(&[("go.mod", ""), ("main.go", source)], "web", &["has a private port", "!socat"]);
    }
}

#[test]
fn an_address_in_flags_or_settings_is_found() {
    let go = |source| [("go.mod", ""), ("main.go", "func main() {}"), ("a.go", source)];
    let flag = r#"flag.StringVar(&it.bind, "bind", "127.0.0.1:7001")"#;
    check(&go(flag), "web", &["TCP:$host:7001"]);
    check(&go(r#"grpc_addr = "localhost:50051""#), "web", &["!50051"]);
    check(&go(r#"Getenv("PORT"); Run("localhost:" + port)"#), "web", &["TCP:$host:8080"]);

    let rust = |source| [("Cargo.toml", "[package]\nname = 'a'"), ("src/main.rs", source)];
    check(&rust(r#"env = "SHOP_PORT", default_value_t = 7001"#), "web", &["port: 7001"]);
    let both = r#"var("SERVER_HOST").unwrap(); var("SERVER_PORT").unwrap()"#;
    check(&rust(both), "web", &["ENV SERVER_PORT=8000 SERVER_HOST=0.0.0.0\n", "!no default"]);
}

#[test]
fn a_required_variable_gets_its_example_unless_that_is_a_secret() {
    let settings = "A = ['django.contrib.staticfiles']\nB = config('MAIL_PORT', cast=int)\n\
                    C = os.environ['MAIL_PASSWORD']\nD = config('TITLE', default='')\n\
                    os.environ['TZ'] = 'UTC'\nif 'DSN' in os.environ: E = os.environ['DSN']\n\
                    F = os.environ['INVITE_CODE']";
    let examples = "MAIL_PORT=25\nMAIL_PASSWORD=public\nTITLE=Example\nINVITE_CODE=public";
    let files =
        [("requirements.txt", ""), ("shop/settings.py", settings), (".env.example", examples)];
    check(
        &[DJANGO, &files].concat(),
        "release web",
        &[
            "ENV MAIL_PORT=25\n",
            "MAIL_PASSWORD=0 ",
            "default for MAIL_PASSWORD, INVITE_CODE:",
            "!=public",
            "!TZ",
            "!DSN",
        ],
    );
}

#[test]
fn a_compiled_program_gets_its_front_end_and_its_own_database() {
    let drivers = "github.com/lib/pq v1.0.0\ngithub.com/mattn/go-sqlite3 v1.0.0";
    let files = [
        ("go.mod", drivers),
        ("main.go", "func main() { Exec(`create virtual table a using fts5(b)`) }"),
        ("ui/package.json", r#"{"scripts": {"build": "vite build"}}"#),
        ("ui/package-lock.json", "{}"),
    ];
    check(&files, "web", &["cd ui && (npm ci", "cd ui && npm run build", "-tags sqlite_fts5"]);
    let more = [("ui/dist/index.html", ""), ("db.go", r#"Getenv("DATABASE_URL")"#)];
    check(&[&files[..], &more].concat(), "postgres web", &["!npm"]);
}

#[test]
fn a_committed_page_is_served() {
    let page = ("index.html", "");
    let webpack = r#"{"scripts": {"build": "webpack"}, "devDependencies": {"webpack": "5"}}"#;
    check(&[("package.json", webpack), page], "web", &["/app/. /srv/site"]);
    check(&[("package.json", webpack), ("public/index.html", "")], "web", &["/app/public /srv"]);
    let library = r#"{"dependencies": {"bootstrap": "5"}}"#;
    check(&[("package.json", library), page], "web", &[" . /srv/site"]);
    check(&[page, ("results/index.php", "")], "web", &["DocumentRoot /app/.\n"]);
    check(
        &[("pom.xml", "<artifactId>spring-boot</artifactId>"), ("src/main/webapp/a.jsp", "")],
        "web",
        &["COPY src/main/webapp "],
    );
}

#[test]
fn the_start_has_what_it_needs_on_the_authors_machine() {
    let manifest = r#"{"engines": {"node": "6.x"}, "scripts": {"start": "node ."},
        "devDependencies": {"dotenv": "16"}}"#;
    check(
        &[("package.json", manifest), ("package-lock.json", "{}")],
        "web",
        &["node:10-slim", "npm ci || npm install --legacy-peer-deps", "!prune"],
    );
    // Such a function often drops its tables first.
    let script = "app = Flask()\nif __name__ == '__main__':\n    init_db()\n    app.run()";
    check(
        &[("requirements.txt", "flask"), ("server/app.py", script)],
        "web",
        &["PYTHONPATH=/app/server", "!init_db"],
    );
    check(
        &[DJANGO, &[("requirements.txt", "django-heroku")]].concat(),
        "postgres release web",
        &["libpq5", "!/app/staticfiles"],
    );
    let files = [("Gemfile", "gem 'sinatra'"), ("Procfile", "web: bundle exec ruby web.rb")];
    check(&files, "web", &["bundle add puma rackup"]);
}

#[test]
fn the_server_among_several_programs_is_started() {
    let main = "func main() {}";
    check(
        &[
            ("go.mod", ""),
            ("gen.go", "//go:build ignore\nfunc main() {}"),
            ("cmd/migrate/main.go", main),
            ("cmd/shop/main.go", main),
            ("cmd/shop/serve.go", "&cobra.Command{\n\tUse: \"serve\","),
        ],
        "web",
        &["bin/server ./cmd/shop", r#"CMD ["server", "serve"]"#],
    );
    check(
        &[
            ("requirements.txt", "flask"),
            ("shop/__init__.py", "app = Flask()"),
            ("run.py", "from shop import db, app\nimport shop.views\napp.run(debug=True)"),
        ],
        "web",
        &["\"run:app\"", "ENV FLASK_RUN_FROM_CLI=true"],
    );
}

#[test]
fn settings_of_another_time_or_host_are_honoured() {
    let poetry = ("pyproject.toml", "[tool.poetry.dependencies]\npython = '~3.10'\nflask = '*'");
    let lock = ("poetry.lock", "a-cp310-cp310 a-cp312-cp312");
    check(&[poetry, lock, ("app.py", "app = Flask()")], "web", &[":3.10-"]);
    let vite = r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "6"}}"#;
    let files = [("package.json", vite), ("vite.config.js", "{base: '/shop/'}")];
    check(&files, "web", &["npm run build -- --base=/"]);
    check(&[("index.php", "<?\necho 1;")], "web", &["short_open_tag", "(db|sqlite3?)$"]);
    let flag = ("src/main.rs", "#[arg(default_value_t = 7001)]\n    port: u16");
    check(&[("Cargo.toml", "[package]\nname = 'a'"), flag], "web", &["port: 7001"]);
}

#[test]
fn the_source_shows_what_the_manifest_leaves_out() {
    let settings = ("shop/settings.py", "A = {'ENGINE': 'django.db.backends.postgresql'}");
    for (pin, driver) in [("Django==2.2", "'psycopg2-binary<2.9'"), ("Django", "'psycopg2-binary'")]
    {
        let files = [DJANGO, &[("requirements.txt", pin), settings]].concat();
        check(&files, "postgres release web", &[driver]);
    }
    let pom = ("pom.xml", "<packaging>war</packaging><source>1.8</source>");
    check(&[pom, ("src/main/java/A.java", "name.isBlank()")], "web", &["temurin-11 "]);
    check(&[pom, ("src/main/java/A.java", "Strings.isBlank(name)")], "web", &["temurin-8 "]);
}

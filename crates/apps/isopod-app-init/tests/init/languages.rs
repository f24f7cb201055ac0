//! The files for each language and framework.

use isopod_dockerfile::{Dockerfile, IgnoreList};

use crate::{Directory, Files, assert_has};

pub(crate) const DJANGO: Files<'_> = &[
    ("manage.py", "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')"),
    ("shop/settings.py", "INSTALLED_APPS = ['django.contrib.staticfiles']"),
    ("shop/wsgi.py", ""),
];
const RAILS: Files<'_> = &[
    ("config/application.rb", "class Application < Rails::Application"),
    ("config/database.yml", "migrations_paths: db/queue_migrate"),
    ("app/assets/a.css", ""),
];
const LARAVEL: Files<'_> = &[
    ("artisan", ""),
    ("public/index.php", ""),
    (
        "composer.json",
        r#"{"require": {"php": "~8.3.0", "laravel/framework": "*", "ext-gd": "*", "ext-json": "*"}}"#,
    ),
];

/// Checks what holds for every generated project, and that its files or notes have these parts.
#[track_caller]
pub(crate) fn check(files: Files<'_>, services: &str, parts: &[&str]) {
    let directory = Directory::with(files);
    let shown = directory.init("--domain shop.test --write").expect("a proposal");
    assert_has(&shown, parts);

    let project = directory.project();
    assert_eq!(Vec::from_iter(project.services.keys().cloned()).join(" "), services);
    assert!(project.services["web"].at("healthcheck").is_some());
    let dockerfile = directory.read("Dockerfile");
    Dockerfile::parse("Dockerfile", &dockerfile).expect("a valid Dockerfile");
    let last_stage = dockerfile.rsplit("FROM ").next().unwrap_or_default();
    assert!(last_stage.contains("\nUSER ") || last_stage.contains("unprivileged"), "{dockerfile}");
    let port = project.services["web"].at("x-isopod.port").and_then(|it| it.as_int());
    assert_has(last_stage, &[&format!("EXPOSE {}\n", port.expect("a port")), "!\n\n\n"]);

    let ignored = IgnoreList::parse(&directory.read(".dockerignore")).expect("a valid list");
    for secret in [".git", ".env.local", "production.env", "tls/site.key"] {
        assert!(ignored.excludes(secret), "{secret}");
    }
    // The guides have nothing to add to these files.
    assert_has(&directory.init("").expect("a second run"), &["nothing to write", "!Left to you"]);
}

#[test]
fn node() {
    let server = r#"{"scripts": {"start": "node a.js"}, "engines": {"node": "^20.1"},
        "dependencies": {"pg": "8", "ioredis": "5"}, "devDependencies": {"mysql2": "3"}}"#;
    check(
        &[("package.json", server), ("package-lock.json", "{}")],
        "postgres redis web",
        &[
            "FROM node:20-slim",
            "npm ci",
            "npm prune",
            r#"CMD ["node", "a.js"]"#,
            "REDIS_URL: redis://:",
        ],
    );
    for (lock, text, install) in [
        ("pnpm-lock.yaml", "lockfileVersion: '6.0'", "pnpm@8"),
        ("yarn.lock", "# yarn lockfile v1", "yarn install --frozen-lockfile"),
        ("yarn.lock", "__metadata:", "yarn install --immutable"),
        ("bun.lock", "", "bun install"),
    ] {
        let files = [("package.json", server), (lock, text), (".nvmrc", "v22.1.0\n")];
        check(&files, "postgres redis web", &[install, "node:22.1.0", "!npm ci"]);
    }
    check(
        &[
            ("package.json", r#"{"dependencies": {"express": "5"}}"#),
            ("index.js", "app.listen(4000)"),
        ],
        "web",
        &["port: 4000", r#"CMD ["node", "index.js"]"#],
    );
}

#[test]
fn next() {
    let manifest =
        ("package.json", r#"{"scripts": {"build": "next build"}, "dependencies": {"next": "15"}}"#);
    let standalone = ("next.config.js", "export default {\n  output: 'standalone'\n}");
    check(&[manifest], "web", &[r#"CMD ["next", "start"]"#]);
    check(&[manifest, standalone], "web", &[".next/standalone ./", "exec node server.js"]);
    check(&[manifest, ("next.config.js", "output: \"export\"")], "web", &["/app/out /srv/site"]);
    check(
        &[
            manifest,
            standalone,
            ("prisma/schema.prisma", "datasource db {\n provider = \"postgresql\"\n}"),
            ("prisma/migrations/1/migration.sql", ""),
        ],
        "postgres release web",
        &[r#"["prisma", "migrate", "deploy"]"#, "prisma generate", "!standalone", "!prune"],
    );
}

#[test]
fn static_sites() {
    let vite = r#"{"scripts": {"start": "vite", "build": "vite build"}, "devDependencies": {"vite": "6"}}"#;
    check(
        &[("package.json", vite), ("index.html", "")],
        "web",
        &["/app/dist /srv/site", "$uri/ /index.html"],
    );
    check(&[("public/index.html", "")], "web", &[" public /srv/site", "=404", "!x-stored"]);
    let linter = r#"{"devDependencies": {"prettier": "3"}}"#;
    check(&[("package.json", linter), ("index.html", "")], "web", &[" . /srv/site"]);
    check(
        &[("Gemfile", "gem 'jekyll'"), ("_config.yml", "")],
        "web",
        &["jekyll build", "/app/_site"],
    );
}

#[test]
fn a_programs_source_is_never_served_as_a_site() {
    for manifest in
        [("requirements.txt", "requests"), ("package.json", r#"{"dependencies": {"a": "1"}}"#)]
    {
        let error = Directory::with(&[manifest, ("index.html", "")]).init("--write").unwrap_err();
        assert_has(&error, &["nothing shows how it starts", "Procfile"]);
    }
}

#[test]
fn django() {
    check(
        &[DJANGO, &[("requirements.txt", "-r base.txt"), ("base.txt", "Django\npsycopg2==2.9")]]
            .concat(),
        "postgres release web",
        &[
            "from shop.settings import *",
            "DJANGO_ALLOWED_HOSTS: shop.test",
            "collectstatic",
            "pip install whitenoise gunicorn",
            "libpq5",
            "start-first",
            "- DJANGO_SECRET_KEY",
            "- POSTGRES_PASSWORD",
        ],
    );
    let project =
        "[project]\nrequires-python = '>=3.10,<3.13'\ndependencies = ['django', 'gunicorn']";
    check(
        &[DJANGO, &[("pyproject.toml", project), ("uv.lock", "")]].concat(),
        "release web",
        &["python:3.12-slim", "uv sync", "/data/db.sqlite3", "- data:/data", "!start-first"],
    );
}

#[test]
fn other_python() {
    let poetry = "[tool.poetry.dependencies]\npython = '^3.11'\nfastapi = '*'\nasyncpg = '*'\nsqlalchemy = '*'";
    check(
        &[("pyproject.toml", poetry), ("app/main.py", "api = FastAPI()"), ("alembic.ini", "")],
        "postgres release web",
        &[
            "poetry install",
            "exec uvicorn app.main:api",
            "postgresql+asyncpg://",
            "pip install uvicorn",
        ],
    );
    check(
        &[("Pipfile", "[packages]\nFlask = '*'"), ("blog/__init__.py", "def create_app():")],
        "web",
        &["pipenv install", r#""blog:create_app()"]"#],
    );
}

#[test]
fn ruby() {
    let gems = "ruby '3.3.5'\ngem 'propshaft'\ngem 'sidekiq'\ngroup :development, :test do\n  gem 'mysql2'\nend\n\
                gem 'pg', group: :production\n";
    check(
        &[
            RAILS,
            &[("Gemfile", gems), ("Gemfile.lock", "PLATFORMS\n  arm64-darwin\n\nDEPENDENCIES")],
        ]
        .concat(),
        "postgres redis release web worker",
        &[
            "ruby:3.3.5-slim",
            "db:prepare",
            "assets:precompile",
            "--add-platform",
            "QUEUE_DATABASE_URL",
            "!mysql",
        ],
    );
    check(
        &[
            RAILS,
            &[
                ("Gemfile", "gem 'sqlite3'\ngem 'propshaft'"),
                ("package.json", "{}"),
                ("yarn.lock", ""),
            ],
        ]
        .concat(),
        "release web",
        &["sqlite3:/app/storage/", "- storage:/app/storage", "yarn install", "!start-first"],
    );
    check(
        &[("Gemfile", "gem 'puma'"), ("config.ru", "")],
        "web",
        &["exec bundle exec puma --port $PORT"],
    );
}

#[test]
fn php() {
    check(
        &[
            LARAVEL,
            &[(".env.example", "DB_CONNECTION=mysql\nCACHE_STORE=redis\n"), ("app/Jobs/A.php", "")],
        ]
        .concat(),
        "mysql redis release web worker",
        &[
            "php:8.3-apache",
            " gd ",
            "!json opcache",
            "pdo_mysql",
            "DB_HOST: mysql",
            "APP_URL: https://shop.test",
            "CACHE_STORE: redis",
        ],
    );
    check(
        LARAVEL,
        "release web",
        &["DB_DATABASE: /data/database.sqlite", "DocumentRoot /app/public"],
    );
    check(&[("index.php", "")], "web", &["RedirectMatch 404", "!composer install"]);
    check(
        &[("composer.json", "{}"), ("Procfile", "web: heroku-php-nginx site/")],
        "web",
        &["/app/site\n", "apache2-foreground"],
    );
}

#[test]
fn compiled_languages() {
    check(
        &[
            (
                "go.mod",
                "go 1.24.2\nrequire (\n\tgithub.com/lib/pq v1.1.0\n\tgithub.com/go-sql-driver/mysql v1.0.0 // indirect\n)",
            ),
            ("cmd/admin/main.go", "func main() {}"),
            ("cmd/server/main.go", "func main() {\n\thttp.ListenAndServe(\":9000\", nil)"),
        ],
        "postgres web",
        &["golang:1.24 ", "./cmd/server", "port: 9000", "sslmode=disable", "!mysql"],
    );
    check(
        &[
            (
                "Cargo.toml",
                "[package]\nname = 'shop'\n[dependencies]\ndiesel = {features = ['postgres']}",
            ),
            ("rust-toolchain.toml", "[toolchain]\nchannel = \"1.85\""),
            ("src/main.rs", "bind(\"0.0.0.0:3000\")"),
        ],
        "postgres web",
        &["rust:1.85 ", "libpq5", "port: 3000", r#"CMD ["target/release/shop"]"#],
    );
    let pom = "<java.version>16</java.version><artifactId>spring-boot-starter-parent</artifactId>\
               <dependency><artifactId>postgresql</artifactId></dependency>\
               <dependency><artifactId>h2</artifactId><scope>test</scope></dependency>";
    check(
        &[("pom.xml", pom)],
        "postgres web",
        &["temurin:17-jre", "mvn ", "SPRING_DATASOURCE_URL: jdbc:postgresql:"],
    );
    let script = "implementation(\"io.ktor:ktor-server-netty\")";
    check(&[("build.gradle.kts", script), ("gradlew", "")], "web", &["sh gradlew", "app.jar"]);
}

#[test]
fn python_is_as_old_as_its_pinned_wheels() {
    for (pin, image) in [
        ("psycopg2-binary==2.8.6", "python:3.9-slim"),
        ("psycopg2-binary==2.9.9", "python:3.11-slim"),
        ("psycopg2-binary==2.9.10", "python:3.13-slim"),
        ("django==5.0\npsycopg2-binary==2.9.3", "python:3.11-slim"),
        ("django==6.0\npsycopg2-binary==2.9.9", "python:3.13-slim"),
    ] {
        let requirements = format!("flask\n{pin}\n");
        let files = [("requirements.txt", &*requirements), ("app.py", "app = Flask()")];
        check(&files, "postgres web", &[image]);
    }
}

#[test]
fn an_old_platform_of_composer_gives_way_to_a_maintained_php() {
    for (range, platform, image) in [
        ("^7.4 || ^8.0", "7.4", "php:8.4-"),
        (">=7.2.8", "7.3", "php:7.3-"),
        (">=8.1", "8.2.0", "php:8.2-"),
    ] {
        let manifest = serde_json::json!({"require": {"php": range}, "config": {"platform": {"php": platform}}});
        check(&[("composer.json", &manifest.to_string()), ("index.php", "")], "web", &[image]);
    }
}

#[test]
fn a_directory_of_data_outlives_a_release() {
    let go = |ignored| [("go.mod", ""), ("main.go", "func main() {}"), (".gitignore", ignored)];
    check(&go("/data/\n"), "web", &["- files:/app/data", "/app /app/data", "!start-first"]);
    for tracked in ["data/cache\n", "data/*\n!data/posts.json\n", "database\n"] {
        check(&go(tracked), "web", &["!/app/data"]);
    }
    check(
        &[("index.php", ""), ("data/.htaccess", "")],
        "web",
        &["- files:/app/data", "www-data /app /app/data", "^/(vendor/|data/|"],
    );
}

#[test]
fn an_own_dockerignore_hides_secrets_and_no_manifest() {
    let directory = Directory::with(&[
        ("package.json", r#"{"scripts": {"start": "node ."}}"#),
        ("package-lock.json", "{}"),
        ("token.json", ""),
        (".npmrc", ""),
        (".dockerignore", "*.json\n.npmrc\n!public.pem"),
    ]);
    directory.init("--write").unwrap();

    let ignored = IgnoreList::parse(&directory.read(".dockerignore")).unwrap();
    let paths = ["package.json", "package-lock.json", "token.json", ".npmrc", "public.pem", ".env"];
    let sent = Vec::from_iter(paths.into_iter().filter(|path| !ignored.excludes(path)));
    assert_eq!(sent, ["package.json", "package-lock.json", "public.pem"]);
}

#[test]
fn a_port_in_the_source_is_found() {
    check(&[("go.mod", ""), ("main.go", "func main() {}")], "web", &["on 8080, pass --port"]);
    for address in [
        "run(([0, 0, 0, 0, 0, 0, 0, 0], 7001))",
        "new(Ipv6Addr::UNSPECIFIED.into(), 7001)",
        "new(IpAddr::V4(Ipv4Addr::new(0, 0, 0, 0)), 7001)",
    ] {
        let files = [("Cargo.toml", "[package]\nname = 'a'"), ("src/main.rs", address)];
        check(&files, "web", &["port: 7001", "!--port"]);
    }
    check(
        &[("go.mod", ""), ("main.go", "func main() { redisAddr := \":6379\"; addr := \":7001\"")],
        "web",
        &["port: 7001"],
    );
}

#[test]
fn a_secret_that_own_rules_let_into_the_image_is_named() {
    let files = [("index.html", ""), ("config/master.key", ""), (".dockerignore", "!config")];
    let shown = Directory::with(&files).init("--domain shop.test --write").expect("a proposal");
    assert_has(&shown, &["if config/master.key has secrets"]);
}

#[test]
fn a_server_on_loopback_gets_a_relay() {
    let relayed = ["listens on 127.0.0.1", "ENV PORT=8820", "TCP:$host:8820", "port: 8000"];
    let source = ("src/main.rs", "SocketAddr::new(Ipv4Addr::new(127, 0, 0, 1).into(), 8820)");
    check(&[("Cargo.toml", "[package]\nname = 'a'"), source], "web", &relayed);
    check(&[("go.mod", ""), ("main.go", "func main() { Run(\"localhost:8820\")")], "web", &relayed);
    let default = ("main.go", "func main() { or(\"ADDRESS\", \"127.0.0.1:8820\")");
    check(&[("go.mod", ""), default], "web", &relayed);
    let manifest = ("package.json", r#"{"scripts": {"start": "node ."}}"#);
    check(&[manifest, ("index.js", "app.listen(8820, 'localhost')")], "web", &relayed);
    let script = [("requirements.txt", "flask"), ("Procfile", "web: python app.py")];
    check(&[script[0], script[1], ("app.py", "app.run(port=8820)")], "web", &relayed);

    check(&[manifest, ("index.js", "app.listen(8820)")], "web", &["!socat"]);
}

#[test]
fn a_port_in_the_settings_or_the_readme_is_found() {
    for file in [
        ("config/app.yaml", "db:\n  port: 5432\nhttp:\n  port: 7001"),
        ("flags.go", r#"flag.StringVar(&port, "port", getEnv("NUMBER", "7001"), "")"#),
        ("README.md", "Open http://localhost:7001/"),
    ] {
        let tested = ("a_test.go", "Run(\":9999\")");
        let files = [("go.mod", ""), ("main.go", "func main() {}"), tested, file];
        check(&files, "web", &["port: 7001", "!--port"]);
    }
}

#[test]
fn variables_get_the_names_that_the_source_reads() {
    let node = |dependency: &str, source, services, parts| {
        let manifest =
            serde_json::json!({"scripts": {"start": "node ."}, "dependencies": {dependency: "8"}});
        let tested = ("test/a.js", "process.env.COOKIE_SECRET");
        let files = [("package.json", &*manifest.to_string()), ("lib/a.js", source), tested];
        check(&files, services, parts);
    };
    node(
        "mongoose",
        "process.env.MONGO_URI, process.env.JWT_SECRET, process.env.STRIPE_SECRET",
        "mongo web",
        &["MONGO_URI: mongodb://app:", "- JWT_SECRET", "!STRIPE", "!COOKIE"],
    );
    node(
        "mysql",
        "process.env.DB_HOST, process.env['DB_PASS']",
        "mariadb web",
        &["DB_HOST: mariadb", "DB_PASS: ${MARIADB_PASSWORD:?}"],
    );
    node("pg", "host: env.DB_HOST", "postgres web", &["DB_HOST: postgres"]);
    node(
        "redis",
        "connect({url: 'redis://127.0.0.1'})",
        "redis web",
        &["lib/a.js names a database"],
    );

    let settings = "A = ['django.contrib.staticfiles', config('DEBUG'), os.environ['DB_PASSWORD']]";
    check(
        &[DJANGO, &[("requirements.txt", "psycopg2"), ("shop/settings.py", settings)]].concat(),
        "postgres release web",
        &["DEBUG=0 ", "DB_PASSWORD=build ", "DB_PASSWORD: ${POSTGRES_PASSWORD:?}"],
    );
    check(
        &[
            ("Cargo.toml", "[package]\nname = 'a'\n[dependencies]\nrocket = '1'\npostgres = '1'"),
            ("src/main.rs", "#[database(\"todo\")] dotenv().unwrap()"),
        ],
        "postgres web",
        &["ROCKET_DATABASES: \"{todo={url=\\\"postgresql://app:", "RUN touch .env"],
    );
}

#[test]
fn sqlite_and_uploads_outlive_a_release() {
    let flask = |source| [("requirements.txt", "flask\nflask-sqlalchemy"), ("app.py", source)];
    let kept = ["- data:/data", "create_all()", "!start-first", "!each release deletes"];
    check(
        &flask("app = Flask()\napp.config['SQLALCHEMY_DATABASE_URI'] = 'sqlite:///todo.db'"),
        "web",
        &[&kept[..], &["for file in todo.db instance/todo.db;"]].concat(),
    );
    check(
        &flask("app = Flask()\nURI = os.getenv('DATABASE_URL')"),
        "web",
        &[&kept[..], &["DATABASE_URL: sqlite:////data/app.db"]].concat(),
    );
    check(&flask("app = Flask()"), "web", &["each release deletes"]);
    check(
        &[("index.php", ""), ("public/uploads/.gitkeep", "")],
        "web",
        &["- uploads:/app/public/uploads", "mkdir -p public/uploads"],
    );
}

#[test]
fn old_dependencies_get_the_tools_of_their_time() {
    let node = |dependency| {
        format!(
            r#"{{"engines": {{"node": ">=8"}}, "scripts": {{"start": "nodemon a.js"}}, "dependencies": {{{dependency}}}}}"#
        )
    };
    check(
        &[
            ("package.json", &node(r#""node-sass": "^4.1", "mongoose": "~4.2""#)),
            ("package-lock.json", r#"{"lockfileVersion": 1}"#),
        ],
        "mongo web",
        &["node:14-slim", "ci --legacy-peer-deps", "mongo:4.4", r#"["node", "a.js"]"#],
    );
    check(&[("package.json", &node(r#""nuxt": "^2.1""#))], "web", &["node:16", r#"["nuxt", "#]);
    check(
        &[("requirements.txt", "Flask==1.1.2\npkg-resources==0.0.0"), ("app.py", "app = Flask()")],
        "web",
        &["python:3.9-slim", "'jinja2<3'", " sed -i "],
    );
    check(
        &[
            ("Gemfile", "gem 'sinatra'"),
            ("Gemfile.lock", "    sinatra (1.4.8)\nBUNDLED WITH\n   1.17.3"),
            ("config.ru", ""),
        ],
        "web",
        &["ruby:2.7-slim", "bundler --version 1.17.3", "!bundle add"],
    );
    check(
        &[
            ("Cargo.toml", "[package]\nname = 'a'"),
            ("Cargo.lock", "name = \"time\"\nversion = \"0.3.30\""),
            ("src/main.rs", ""),
        ],
        "web",
        &["rust:1.79 "],
    );
}

#[test]
fn a_missing_server_or_manifest_is_supplied() {
    check(&[("Gemfile", "gem 'sinatra'"), ("config.ru", "")], "web", &["bundle add puma\n"]);
    check(
        &[("_config.yml", ""), ("_layouts/page.html", ""), ("index.html", "")],
        "web",
        &["gem \"github-pages\"", "jekyll build"],
    );
    check(
        &[(
            "app.py",
            "import os\nimport private\nfrom flask_login import a\nimport flask\napp = Flask()",
        )],
        "web",
        &["pip install flask-login flask gunicorn", "write a requirements.txt"],
    );
    check(&[("main.go", "func main() {}")], "web", &["go mod init app && go mod tidy"]);
    check(&[("files.php", "<html> new ZipArchive")], "web", &["Index files.php", "opcache zip"]);
    check(
        &[("composer.json", r#"{"require": {"php": ">=8"}}"#), ("index.php", "")],
        "web",
        &["!composer install"],
    );
}

#[test]
fn java_without_an_archive_that_runs() {
    check(&[("pom.xml", "<packaging>war</packaging>")], "web", &["tomcat:9-jre8-temurin", "/ROOT"]);
    check(&[("pom.xml", "<packaging>war</packaging>jakarta.servlet")], "web", &["tomcat:11-jre21"]);
    check(
        &[
            ("pom.xml", "<artifactId>spark-core</artifactId>"),
            ("src/main/java/com/example/shop/Main.java", "static void main(String[] a) {}"),
        ],
        "web",
        &["dependency:copy-dependencies", "dependency/* com.example.shop.Main", "port: 4567"],
    );
}

#[test]
fn compiled_languages_get_their_assets_and_migrations() {
    let assets = ("package.json", r#"{"scripts": {"build": "tailwindcss"}}"#);
    check(
        &[("go.mod", "github.com/a-h/templ v0.3.1"), ("main.go", "func main() {}"), assets],
        "web",
        &["--from=assets /app .", "templ@v0.3.1 generate"],
    );

    let manifest = "[package]\nname = 'a'\n[dependencies]\nsqlx = {features = ['postgres']}";
    let rust =
        |source| [("Cargo.toml", manifest), ("migrations/1.sql", ""), ("src/main.rs", source)];
    check(&rust(""), "postgres release web", &["install sqlx-cli", "!database setup"]);
    check(
        &rust("migrate!(); query!()"),
        "postgres web",
        &["sqlx database setup", "!has no database"],
    );
}

#[test]
fn a_site_with_another_tool() {
    let gulp = r#"{"scripts": {"start": "gulp serve", "build": "gulp"}, "devDependencies": {"gulp": "4"}}"#;
    check(&[("package.json", gulp), ("dist/index.html", "")], "web", &["/app/dist /srv/site"]);
    check(&[("package.json", gulp), ("index.html", "")], "web", &["rm -rf node_modules", "=404"]);
    check(
        &[("Procfile", "web: python -m http.server $PORT"), ("index.html", "")],
        "web",
        &[" . /srv/site"],
    );
}

#[test]
fn an_application_in_a_subdirectory_is_named() {
    let manifest = r#"{"scripts": {"start": "node ."}}"#;
    let files = [
        ("server/package.json", manifest),
        ("examples/package.json", manifest),
        ("mail/index.html", ""),
    ];
    let error = Directory::with(&files).init("--write").unwrap_err();
    assert_has(&error, &["but one in server: run `isopod init DIR`"]);
}

#[test]
fn only_a_committed_database_seeds_production() {
    let directory = Directory::with(&[
        ("requirements.txt", "flask"),
        ("app.py", "app = Flask()\nsqlite3.connect('users/data.db'), 'towns/data.db'"),
        (".gitignore", "*.db\n!/towns/data.db"),
    ]);
    directory.init("--write").unwrap();

    let ignored = IgnoreList::parse(&directory.read(".dockerignore")).unwrap();
    assert!(ignored.excludes("users/data.db") && !ignored.excludes("towns/data.db"));
    assert_has(&directory.read("Dockerfile"), &["| tr / +", "!basename"]);
}

#[test]
fn an_ignored_script_stays_ignored() {
    let directory =
        Directory::with(&[("index.php", ""), ("config.php", ""), (".dockerignore", "config.php")]);
    directory.init("--write").unwrap();
    assert!(IgnoreList::parse(&directory.read(".dockerignore")).unwrap().excludes("config.php"));
}

#[test]
fn existing_files_stay() {
    let directory = Directory::with(&[
        ("package.json", r#"{"scripts": {"start": "node ."}, "dependencies": {"pg": "8"}}"#),
        (".dockerignore", "node_modules"),
        (".env", "POSTGRES_PASSWORD=dev"),
    ]);
    let shown = directory.init("").unwrap();
    assert_has(&shown, &["gets POSTGRES_PASSWORD from .env", "127.0.0.1:3000:3000"]);
    assert_eq!(directory.read("Dockerfile"), "");

    directory.write("Dockerfile", "FROM node\nCMD node .");
    assert_has(&directory.init("--domain a.test").unwrap_err(), &["--port"]);
    let shown = directory.answer("", Some("a.test\n81\n\nyes\n")).unwrap();
    assert_has(&shown, &["add it to .dockerignore"]);
    assert_has(
        &directory.read("compose.yaml"),
        &["port: 81", "DATABASE_URL", "x-stored-variables: true"],
    );
    assert_eq!(directory.read("Dockerfile"), "FROM node\nCMD node .");
    assert_eq!(directory.read(".dockerignore"), "node_modules");
}

#[test]
fn a_broken_manifest_is_named() {
    for (file, text, cause) in
        [("package.json", "{\n,", "line 2"), ("pyproject.toml", "\n[", "line 2")]
    {
        assert_has(&Directory::with(&[(file, text)]).init("").unwrap_err(), &[file, cause]);
    }
    assert_has(&Directory::with(&[("a.c", "")]).init("").unwrap_err(), &["no language"]);
}

#[cfg(unix)]
#[test]
fn no_link_is_followed() {
    let outside = Directory::with(&[("Procfile", "web: private")]);
    let directory = Directory::with(&[("go.mod", ""), ("main.go", "func main() {}")]);
    std::os::unix::fs::symlink(outside.path.join("Procfile"), directory.path.join("Procfile"))
        .unwrap();
    assert_has(&directory.init("").unwrap(), &["!private"]);
}

//! The languages, and the files in `tables/` that hold their rules and templates.

use anyhow::Result;

use super::dependencies;
use crate::repository::Repository;

macro_rules! table {
    ($path:literal) => {
        include_str!(concat!("../../tables/", $path))
    };
}

pub(super) struct Language {
    pub(super) name: &'static str,
    /// A pattern for the paths that show the language.
    pub(super) marker: &'static str,
    /// A pattern for the commands of a Procfile that show it.
    pub(super) programs: &'static str,
    /// Returns the packages that the repository needs in production.
    pub(super) dependencies: fn(&Repository) -> Result<Vec<String>>,
    pub(super) rules: &'static [&'static str],
    pub(super) dockerfile: &'static str,
}

const JAVASCRIPT_RULES: &str = table!("languages/javascript.yaml");
pub(super) const PROCFILE_RULES: &str = table!("procfile.yaml");
pub(super) const COMMON_RULES: &str = table!("common.yaml");
pub(super) const DATABASE_RULES: &str = table!("databases.yaml");

/// The languages in the order in which they are tried. Projects of most languages have a
/// package.json for their assets, so Node comes late.
pub(super) const LANGUAGES: [Language; 8] = [
    Language {
        name: "PHP",
        marker: r"composer\.json|(?:\w+/)?index\.php|[\w-]+\.php",
        programs: "php",
        dependencies: dependencies::php,
        rules: &[JAVASCRIPT_RULES, table!("languages/php.yaml")],
        dockerfile: table!("languages/php.Dockerfile"),
    },
    Language {
        name: "Ruby",
        marker: r"Gemfile|app\.rb|config\.ru|_layouts/\w+\.html",
        programs: "bundle|ruby|rails|puma|rackup",
        dependencies: dependencies::ruby,
        rules: &[JAVASCRIPT_RULES, table!("languages/ruby.yaml")],
        dockerfile: table!("languages/ruby.Dockerfile"),
    },
    Language {
        name: "Python",
        marker: r"requirements(?:/prod(?:uction)?)?\.txt|pyproject\.toml|Pipfile|(?:setup|manage|app|main)\.py",
        programs: "python3?|gunicorn|uvicorn|daphne|flask|streamlit",
        dependencies: dependencies::python,
        rules: &[table!("languages/python.yaml")],
        dockerfile: table!("languages/python.Dockerfile"),
    },
    Language {
        name: "Go",
        marker: r"go\.mod|main\.go",
        programs: "go",
        dependencies: dependencies::go,
        rules: &[JAVASCRIPT_RULES, table!("languages/go.yaml")],
        dockerfile: table!("languages/go.Dockerfile"),
    },
    Language {
        name: "Rust",
        marker: r"Cargo\.toml",
        programs: "target/release",
        dependencies: dependencies::rust,
        rules: &[JAVASCRIPT_RULES, table!("languages/rust.yaml")],
        dockerfile: table!("languages/rust.Dockerfile"),
    },
    Language {
        name: "Java",
        marker: r"pom\.xml|build\.gradle(?:\.kts)?",
        programs: "java",
        dependencies: dependencies::java,
        rules: &[table!("languages/java.yaml")],
        dockerfile: table!("languages/java.Dockerfile"),
    },
    Language {
        name: "Node",
        marker: r"package\.json",
        programs: "node|npm|npx|pnpm|yarn|bun",
        dependencies: dependencies::node,
        rules: &[JAVASCRIPT_RULES, table!("languages/node.yaml")],
        dockerfile: table!("languages/node.Dockerfile"),
    },
    Language {
        name: "a static site",
        marker: r"(?:(?:public|dist|site|www|html|docs|src)/)?index\.html",
        programs: "nginx",
        dependencies: |_| Ok(Vec::new()),
        rules: &[table!("languages/static.yaml")],
        dockerfile: table!("languages/static.Dockerfile"),
    },
];

/// The stand-in for a language that the table lacks, in a repository with its own Dockerfile.
pub(super) const UNKNOWN: Language = Language {
    name: "the Dockerfile",
    marker: "Dockerfile",
    programs: "",
    dependencies: |_| Ok(Vec::new()),
    rules: &[],
    dockerfile: "",
};

/// The databases. Each name is also that of a fact, a part, a service and a volume.
pub const DATABASES: [&str; 5] = ["postgres", "mysql", "mariadb", "mongo", "redis"];

/// The templates that rules and other templates refer to by name.
pub(super) const PARTS: [(&str, &str); 16] = [
    ("assets", table!("parts/assets.Dockerfile")),
    ("compose", table!("parts/compose.yaml")),
    ("django", table!("parts/production_settings.py")),
    ("dockerignore", table!("parts/dockerignore")),
    ("gemfile", table!("parts/Gemfile")),
    ("javascript", table!("parts/javascript.Dockerfile")),
    ("nginx", table!("parts/nginx.Dockerfile")),
    ("node", table!("parts/node.Dockerfile")),
    ("packages", table!("parts/packages.Dockerfile")),
    ("start", table!("parts/start.Dockerfile")),
    ("user", table!("parts/user.Dockerfile")),
    ("postgres", table!("databases/postgres.yaml")),
    ("mysql", table!("databases/mysql.yaml")),
    ("mariadb", table!("databases/mariadb.yaml")),
    ("mongo", table!("databases/mongo.yaml")),
    ("redis", table!("databases/redis.yaml")),
];

/// Returns the text of every table of rules.
pub(super) fn all_rules() -> impl Iterator<Item = &'static str> {
    let own = LANGUAGES.iter().flat_map(|language| language.rules.iter().copied());
    own.chain([PROCFILE_RULES, COMMON_RULES, DATABASE_RULES])
}

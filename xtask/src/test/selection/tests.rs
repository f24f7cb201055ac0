//! Changes to a small workspace, and the tests that they select.

use super::*;
use crate::test::fixture::Repository;
use crate::test::plan::Plan;

/// Short names for tests of each kind.
const TESTS: [(&str, &str); 9] = [
    ("base", "base/lib/a"),
    ("engine", "engine/lib/a"),
    ("api", "engine/api/a"),
    ("kit", "kit/lib/a"),
    ("watch", "store/store/watch::a"),
    ("lease", "store/store/lease::a"),
    ("containers", "isopod/e2e/containers::a"),
    ("keys", "isopod/e2e/keys::a"),
    ("undeclared", "isopod/e2e/help::a"),
];
const ALL: &str = "base engine api kit watch lease containers keys undeclared";
const BASE: &str = "base engine api containers undeclared";
const STORE: &str = "api kit watch lease keys undeclared";

fn with_selection<T>(
    repository: &Repository,
    base: Option<&str>,
    read: impl Fn(&Selection<'_>) -> T,
) -> Result<T> {
    let plan = Plan::read(&repository.root)?;
    let graph = Graph::load(&repository.root)?;
    let inputs = Inputs::load(&repository.root, &graph, &plan.rules)?;
    let change = Change::find(&repository.root, base)?;
    Ok(read(&Selection::new(&graph, &inputs, change)))
}

/// Returns the short names of the selected tests, and checks that their crates would be built.
fn selected(repository: &Repository, base: Option<&str>) -> String {
    let names = |selection: &Selection<'_>| {
        let tests = Vec::from_iter(TESTS.into_iter().filter(|(_, id)| selection.includes(id)));
        for (_, id) in &tests {
            assert!(selection.crates_to_build().contains(&crate_of(id)), "{id} is not built");
        }
        Vec::from_iter(tests.into_iter().map(|(name, _)| name)).join(" ")
    };
    with_selection(repository, base, names).expect("a selection")
}

#[test]
fn only_the_tests_of_the_changed_crate_or_file_are_direct() {
    for (path, expected) in [
        ("crates/foundation/base/src/new.rs", "base"),
        ("crates/store/store/src/new.rs", "watch lease"),
        ("crates/store/store/tests/cases/watch.txt", "watch"),
        ("unknown", ""),
    ] {
        let repository = Repository::new();
        repository.write(path, "");
        let direct = with_selection(&repository, None, |selection| {
            let tests = TESTS.into_iter().filter(|(_, id)| selection.is_direct(id));
            Vec::from_iter(tests.map(|(name, _)| name)).join(" ")
        });
        assert_eq!(direct.expect("a selection"), expected, "{path}");
    }
}

#[test]
fn a_file_reaches_the_tests_that_depend_on_it() {
    let repository = Repository::new();
    let includes = "include_str!(\"../../../../packaging/unit\");\n\
                    #[cfg(test)]\nmod tests {\n    read(\"../../../examples/\");\n}\n";
    repository.write("crates/foundation/base/src/lib.rs", includes);
    repository
        .write("crates/store/store/tests/cases/lease.txt", "$ . $CASES/../../../../../tool.sh");
    repository.commit();

    for (path, expected) in [
        ("crates/foundation/base/src/new.rs", BASE),
        ("crates/foundation/base/tests/new.rs", "base undeclared"),
        ("crates/foundation/base/src/a/tests.rs", "base undeclared"),
        ("crates/foundation/base/DESIGN.md", "undeclared"),
        // The engine's tests use kit. Kit's use of the store does not pass on to them.
        ("crates/testkit/kit/src/new.rs", "engine api kit undeclared"),
        ("crates/store/store/src/new.rs", STORE),
        ("crates/store/web/page.ts", STORE),
        ("crates/store/store/tests/cases/watch.txt", "watch undeclared"),
        ("crates/isopod/src/new.rs", "api containers keys undeclared"),
        ("packaging/unit", BASE),
        ("examples/shop/compose.yaml", "base undeclared"),
        ("tool.sh", "lease undeclared"),
        ("docs/a page.md", "undeclared"),
        ("packaging/other", ALL),
        ("crates/store/notes.txt", ALL),
        ("target/ignored", "undeclared"),
    ] {
        repository.write(path, "new");
        assert_eq!(selected(&repository, None), expected, "{path}");
        repository.commit();

        std::fs::remove_file(repository.root.join(path)).expect("removes");
        assert_eq!(selected(&repository, None), expected, "without {path}");
        repository.commit();
    }
}

#[test]
fn the_manifest_and_the_lock_file_reach_the_crates_whose_lines_changed() {
    let repository = Repository::new();
    for (path, old, new, expected) in [
        ("Cargo.lock", "\"33\"", "\"34\"", STORE),
        ("Cargo.lock", "\"22\"", "\"23\"", "undeclared"),
        ("Cargo.toml", "[workspace]", "# A comment.\n[workspace]", "undeclared"),
        ("Cargo.toml", "base\" }", "base\", features = [] }", BASE),
        ("Cargo.toml", "resolver = \"3\"", "resolver = \"2\"", ALL),
        ("crates/store/store/Cargo.toml", "2024", "2021", STORE),
        ("Cargo.lock", "[[package]]", "[[other]]", ALL),
    ] {
        repository.replace(path, old, new);
        assert_eq!(selected(&repository, None), expected, "{path}: {new}");
        repository.commit();
    }
}

#[test]
fn committed_staged_unstaged_and_untracked_changes_count() {
    let repository = Repository::new();
    let paths = |base| with_selection(&repository, base, |it| it.change.paths.join(" "));
    repository.write("unstaged", "old");
    repository.write("moved", "old");
    repository.commit();
    repository.git(&["branch", "topic"]);
    repository.write("theirs", "new");
    repository.commit();

    repository.git(&["switch", "--quiet", "topic"]);
    repository.write("committed", "new");
    repository.commit();
    assert_eq!(paths(None).unwrap(), "");

    repository.git(&["mv", "moved", "staged"]);
    repository.write("unstaged", "new");
    repository.write("untracked", "new");
    assert_eq!(paths(None).unwrap(), "moved staged unstaged untracked");
    assert_eq!(paths(Some("main")).unwrap(), "committed moved staged unstaged untracked");
    assert_eq!(paths(Some("main~..main")).unwrap(), "theirs");

    repository.git(&["branch", "--quiet", "--set-upstream-to=main"]);
    assert_eq!(paths(None).unwrap(), paths(Some("main")).unwrap());
    assert_eq!(paths(Some("mian")).unwrap_err().to_string(), "--changed: \"mian\" names no commit");
}

#[test]
fn the_description_gives_a_reason_for_each_choice() {
    let repository = Repository::new();
    repository.write("crates/foundation/base/src/lib.rs", "//! New.");
    repository.write("docs/a.md", "new");

    let expected = "\
Files changed since HEAD: 2
Crates with all their tests: 2 of 5
  base    crates/foundation/base/src/lib.rs changed
  engine  depends on base
Further tests:
  isopod/e2e/containers::*  covers base
  isopod/e2e/manual::*      reads docs/a.md
Always: the end-to-end tests without a `covers` line in isopod
";
    assert_eq!(with_selection(&repository, None, |it| it.describe()).unwrap(), expected);
}

#[test]
fn a_crate_that_runs_the_product_without_a_declaration_is_always_tested() {
    let repository = Repository::new();
    repository.replace("xtask/test-plan.txt", "covers engine/* engine store\n", "");
    repository.commit();

    repository.write("docs/a.md", "new");
    assert_eq!(selected(&repository, None), "api undeclared");
}

#[test]
fn a_mistyped_area_is_refused() {
    let repository = Repository::new();
    repository.replace("xtask/test-plan.txt", "keys::* store", "keys::* stoer");

    let error = with_selection(&repository, None, |_| ()).unwrap_err().to_string();
    assert!(error.ends_with("stoer is no area and no crate"), "{error}");
}

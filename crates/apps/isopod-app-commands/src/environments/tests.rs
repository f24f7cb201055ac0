//! Command lines with an environment, and files that name some.

use std::path::Path;

use super::*;

const FILE: &str = "# shop\r\n[staging]\r\nssh://me@a\r\nproject-name = shop-staging\r\nenv-file=s.env # domain\r\n\
                    [production]\nssh://ci@a\nssh://me@b\n[demo]\nssh://a:2222\n";

fn parse(text: &str) -> Result<Vec<Environment>> {
    file::parse(text, Path::new(""))
}

/// Returns a line as the parser gets it, or the error.
fn rewritten(line: &str) -> String {
    let mut words = Vec::from_iter(line.split(' ').map(str::to_owned));
    let mut rewrite = || {
        let names = Line::of(&mut words).map(|mut line| line.take_environments()).transpose()?;
        if names.is_some_and(|names| names == ["staging"]) {
            parse(FILE)?[0].rewrite(&mut words, "ssh://a")?;
        }
        anyhow::Ok(())
    };
    let flags = "--host=ssh://a --project-name=shop-staging --env-file=s.env";
    rewrite().map_or_else(|error| error.to_string(), |()| words.join(" ").replace(flags, "FLAGS"))
}

#[test]
fn the_flag_becomes_those_of_each_command() {
    for (line, expected) in [
        ("up -E staging --env-file b web", "up FLAGS --env-file b web"),
        ("--environment staging down", "down FLAGS"),
        ("-D env --environment=staging set KEY", "-D env set FLAGS KEY"),
        ("compose -Estaging stop web", "compose FLAGS stop web"),
        ("logs -f web -E=staging", "compose FLAGS logs -f web"),
        (
            "exec -u root -E staging db grep -E x -p 1",
            "compose FLAGS exec -u root db grep -E x -p 1",
        ),
        ("compose run -p 80:80 -E staging web", "compose FLAGS run -p 80:80 web"),
        ("compose config -E staging --environment", "compose FLAGS config --environment"),
        ("promote --from demo --to staging", "promote FLAGS --to=staging --from demo"),
        ("site -E staging show -- a", "site show --host=ssh://a -- a"),
        ("restore -E staging", "restore --host=ssh://a --project=shop-staging"),
        (
            "releases -E staging -Hssh://ci@a -p shop-staging--fix",
            "releases --env-file=s.env -Hssh://ci@a -p shop-staging--fix",
        ),
        ("down -E staging -p shop", "staging is the application shop-staging, and not shop"),
        ("down -E staging -vp shop", "staging is the application shop-staging, and not shop"),
        ("fork -E staging", "fork FLAGS"),
        ("timeline -E staging", "timeline FLAGS"),
        ("down -E", "-E needs the name of an environment"),
        ("down --environment=", "--environment= needs the name of an environment"),
    ] {
        assert_eq!(rewritten(line), expected, "{line}");
    }
}

#[test]
fn an_environment_is_restored_alone() {
    for flag in ["--project shop", "--volume=a", "--namespace a", "-n a", "--claim a/b"] {
        let message = rewritten(&format!("restore -E staging {flag}"));
        assert!(message.contains("restored as a whole"), "{message}");
    }
}

#[test]
fn a_named_host_must_be_the_environments() {
    for (hosts, is_own) in [
        ("ssh://ci@A:2222", true),
        ("https://shop.example", true),
        ("ssh://ci@b", false),
        ("ssh://b -H ssh://a", false),
        ("ssh://a@b", false),
        ("unix:///run/a", false),
    ] {
        let line = rewritten(&format!("up -E staging -H {hosts}"));
        assert_eq!(line.contains("no server of staging"), !is_own, "{line}");
    }
}

#[test]
fn every_way_to_another_machine_needs_an_environment() {
    for (flags, variable, expected) in [
        ("--cluster --kubeconfig k", "", true),
        ("--cluster", "KUBECONFIG=k", true),
        ("-d", "KUBECONFIG=k", false),
        ("-d", "DOCKER_CONTEXT=far", true),
        ("-d", "DOCKER_CONTEXT=default", false),
        ("-d", "DOCKER_HOST=tcp://a:2376", true),
        ("-d", "DOCKER_HOST=unix:///run/a", false),
        ("-d", "ISOPOD_HOST=https://shop.example", true),
        ("--host https://shop.example", "", true),
    ] {
        let mut words = Vec::from_iter(format!("up {flags}").split(' ').map(str::to_owned));
        let lookup = |name: &str| variable.strip_prefix(&format!("{name}=")).map(str::to_owned);
        assert_eq!(
            Line::of(&mut words).unwrap().names_engine(lookup),
            expected,
            "{flags} {variable}"
        );
    }
}

#[test]
fn a_git_url_is_refused_only_as_a_project() {
    for (line, is_refused) in [
        ("down https://example.com/blog.git", true),
        ("down -v git@example.com:blog", true),
        ("compose up -d -- https://example.com/blog.git", true),
        ("up --acme-server https://ca.example -H ssh://ci@a web", false),
        ("env set URL=https://example.com", false),
    ] {
        let mut words = Vec::from_iter(line.split(' ').map(str::to_owned));
        let checked = operands::check(
            &Line::of(&mut words).unwrap(),
            &Environment::default(),
            Path::new("."),
        );
        assert_eq!(checked.is_err(), is_refused, "{line}");
    }
}

#[test]
fn the_words_of_other_programs_stay() {
    for line in [
        "exec web grep -E staging",
        "compose -f a run --rm web sed -E staging",
        "compose config --environment staging",
        "run alpine env -E staging",
        "up -- -E staging",
        "move --to staging",
    ] {
        assert_eq!(rewritten(line), line);
    }
}

#[test]
fn a_site_is_known_by_its_machines() {
    let all = parse(FILE).unwrap();
    assert!(all[0].shares_site_with(&all[1]));
    assert!(!all[0].shares_site_with(&all[2]));
}

#[test]
fn a_plain_list_has_no_environment_and_any_other_file_no_default() {
    assert_eq!(parse("ssh://a # [old]").unwrap(), []);
    assert!(servers::parse(FILE).unwrap_err().to_string().contains("staging, production, demo"));
}

#[test]
fn a_fault_of_the_file_is_named_with_its_line() {
    for (text, expected) in [
        ("ssh://a\n[a]\nssh://a", ":1: this line needs a [NAME]"),
        ("[Staging]", ":1: expected [NAME]"),
        ("[a--b]", ":1: expected [NAME]"),
        ("[a]\nssh://a\n[a]", ":3: [a] is there twice"),
        ("[a]\nme@a", ":2: expected one ssh://"),
        ("[a]\ndomain = a", ":2: expected ssh://USER@HOST, or a value"),
        ("[a]\nenv-file = ../../.aws/credentials", ":2: expected a path below"),
        ("[a]\nfile = /etc/a", ":2: expected a path below"),
        ("[a]\nfile = a", ": [a] must name 1 to 10 servers"),
    ] {
        let message = format!("{:#}", parse(text).unwrap_err());
        assert!(message.starts_with(&format!("{FILE_NAME}{expected}")), "{message}");
    }
}

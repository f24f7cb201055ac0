//! The command's errors, and the page's type check, lints and browser tests.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use isopod_testkit::{Limited, is_root, isopod, peer, skip};

const WEB: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../web");

/// Runs a script of the page's package.json.
fn npm_run(test: &str, script: &str, variables: &[(&str, &str)]) -> Result<()> {
    if !Path::new(WEB).join("node_modules/playwright-core").exists() {
        skip(test, "needs scripts/build-dashboard --dev");
        return Ok(());
    }
    let mut npm = Command::new("npm");
    npm.args(["run", "--silent", script]).current_dir(WEB).env("ISOPOD_BIN", isopod());
    npm.envs(variables.iter().copied());
    let output = Limited::seconds(1500).output(&mut npm)?;
    let log = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&log));
    Ok(())
}

#[test]
fn the_page_passes_the_type_checker_and_the_linter() -> Result<()> {
    npm_run("the page's checks", "check", &[])
}

fn in_a_browser(script: &str, variables: &[(&str, &str)]) -> Result<()> {
    if !is_root() || peer("chromium").is_none() || peer("busybox").is_none() {
        skip("browser tests", "needs root, chromium and busybox-static");
        return Ok(());
    }
    npm_run("browser tests", script, variables)
}

fn browser_tests(variables: &[(&str, &str)]) -> Result<()> {
    in_a_browser("test", variables)
}

/// Runs `web/test/team.test.ts` on one of its sites.
fn team_tests(site: &str) -> Result<()> {
    let client = isopod_testkit::small_client();
    let client = client.to_string_lossy();
    in_a_browser("test-team", &[("TEAM_SITE", site), ("ISOPOD_REMOTE_BIN", &client)])
}

#[test]
fn the_page_works_in_a_browser() -> Result<()> {
    browser_tests(&[])
}

#[test]
fn a_team_signs_in_and_works_in_a_browser() -> Result<()> {
    team_tests("server")
}

mod peers {
    use isopod_testkit::{peer, skip};

    #[test]
    fn a_browser_signs_in_through_gitea() -> anyhow::Result<()> {
        if std::env::var_os("ISOPOD_GITEA").is_none() {
            skip("gitea", "needs ISOPOD_GITEA: run scripts/test --peers");
            return Ok(());
        }
        super::team_tests("provider")
    }

    #[test]
    fn a_browser_uses_a_registry_git_hosts_sftp_and_s3() -> anyhow::Result<()> {
        if peer("weed").is_none() {
            skip("remotes", "needs SeaweedFS: run scripts/test --peers");
            return Ok(());
        }
        super::browser_tests(&[("DASHBOARD_REMOTES", "1"), ("DASHBOARD_TEST", "a remote")])
    }
}

mod long {
    #[test]
    fn a_teams_browsers_work_through_another_server_of_a_cluster() -> anyhow::Result<()> {
        super::team_tests("cluster")
    }

    #[test]
    fn a_teams_browsers_sign_in_to_a_recovered_server() -> anyhow::Result<()> {
        super::team_tests("recovered")
    }

    #[test]
    fn a_user_deploys_repairs_and_restores_in_a_browser() -> anyhow::Result<()> {
        super::browser_tests(&[("DASHBOARD_LONG", "1"), ("DASHBOARD_TEST", "deployed")])
    }

    #[test]
    fn an_application_is_operated_in_a_browser() -> anyhow::Result<()> {
        super::browser_tests(&[("DASHBOARD_LONG", "1"), ("DASHBOARD_TEST", "is operated")])
    }

    #[test]
    fn a_browser_follows_5000_real_pods() -> anyhow::Result<()> {
        super::browser_tests(&[("DASHBOARD_LONG", "1"), ("DASHBOARD_TEST", "real pods")])
    }
}

#[test]
fn a_failed_start_says_what_to_do() -> Result<()> {
    for (flag, advice) in [
        ("--assets=/nonexistent", "scripts/build-dashboard"),
        ("--host=tcp://127.0.0.1:1", "pass --host unix:///PATH"),
        ("--kubeconfig=/nonexistent", "cannot read /nonexistent"),
        ("--port=70000", "--port"),
    ] {
        let mut command = Command::new(isopod());
        command.args(["dashboard", flag]).env_remove("ISOPOD_HOST").env_remove("DOCKER_HOST");
        let output = Limited::HANG.output(&mut command)?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && message.contains(advice), "{flag}: {message}");
    }
    Ok(())
}

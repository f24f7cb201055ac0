//! The Mesos API of `isopod server`, end to end. Each test runs a script on simulated hosts.

use std::process::Command;

use anyhow::{Result, ensure};
use isopod_testkit::{Limited, is_root, isopod, skip};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/offers");
const HOSTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scripts/hosts.sh");

fn run(command: &mut Command) -> Result<()> {
    let output = Limited::seconds(1200).output(command)?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
    Ok(())
}

fn on_hosts(script: &str, arguments: &[&str]) -> Result<()> {
    if !is_root() {
        skip(script, "needs root");
        return Ok(());
    }
    let mut command = Command::new("sh");
    command.args([HOSTS, "isolate", "sh", &format!("{HERE}/{script}")]).args(arguments);
    run(command.env("ISOPOD_BIN", isopod()).env("HOSTS_TMPFS", "1"))
}

#[test]
fn the_cases_pass() -> Result<()> {
    on_hosts("cases.sh", &[])
}

#[test]
fn a_simulation_divides_a_cluster_by_weights_and_limits() -> Result<()> {
    let arguments = "offers simulate --nodes 100 --cpus 1 -o json a=3 b=1 c=1 --limit c=4";
    let output = Limited::seconds(120).output(Command::new(isopod()).args(arguments.split(' ')))?;
    let result: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    assert_eq!(
        [0, 1, 2].map(|index| result["roles"][index]["offered"]["cpus"].as_f64()),
        [72.0, 24.0, 4.0].map(Some)
    );
    Ok(())
}

mod long {
    #[test]
    fn a_run_outlives_the_machine_of_the_leading_master() -> anyhow::Result<()> {
        super::on_hosts("failover.sh", &[])
    }
}

mod peers {
    use super::{Command, HERE, Result, on_hosts, run};

    fn check(package: &str, client: &str) -> Result<()> {
        let directory = format!("{}/{client}", env!("CARGO_TARGET_TMPDIR"));
        run(Command::new("sh").args([&format!("{HERE}/peers/install.sh"), package, &directory]))?;
        on_hosts("peers/run.sh", &[client, &directory])
    }

    #[test]
    fn pymesos_runs_commands_and_a_custom_executor() -> Result<()> {
        check("python", "pymesos")
    }

    #[test]
    fn mesoshttp_runs_commands() -> Result<()> {
        check("python", "mesoshttp")
    }

    #[test]
    fn a_toil_workflow_outlives_a_restart_of_the_server() -> Result<()> {
        check("toil", "toil")
    }

    #[test]
    fn an_airflow_task_outlives_a_restart_of_the_server() -> Result<()> {
        check("airflow", "airflow")
    }

    #[test]
    fn mesos_go_runs_its_example_over_protobuf() -> Result<()> {
        if isopod_testkit::peer("go").is_none() {
            isopod_testkit::skip("mesos-go", "needs go");
            return Ok(());
        }
        check("go", "mesos-go")
    }
}

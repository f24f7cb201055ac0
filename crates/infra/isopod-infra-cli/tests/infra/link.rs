//! Each remote backend behind a link that draws its faults from a seed.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;

use isopod_testkit::link::{FaultyLink, for_seeds};
use regex::Regex;

use crate::fixture::Project;
use crate::peers::servers::{self, Server};

const CONFIGURATION: &str = r#"
variable "n" { default = 2 }
resource "terraform_data" "a" {
  count = var.n
  provisioner "local-exec" { command = "echo ${count.index} >>created" }
}
"#;

type StartLink = fn(SocketAddr, u64) -> io::Result<FaultyLink>;

/// Applies twice for each seed. A lost write, or an empty answer that passes for the state, would
/// create an instance again. A lock that stays would fail the next command.
///
/// The link replaces the first address in the server's settings and variables. `{seed}` in a
/// variable gives each seed a state of its own.
fn run(server: Option<Server>, start: StartLink, seeds: Range<u64>) {
    let Some(Server { settings, variables, .. }) = &server else { return };
    let all = format!("{settings} {variables:?}");
    let address = Regex::new(r"127\.0\.0\.1:\d+").unwrap().find(&all).unwrap().as_str();

    for_seeds(seeds, |seed| {
        let link = start(address.parse().unwrap(), seed).unwrap();
        link.draw_empty_answers();
        let adapt = |text: &str| {
            text.replace(address, &link.address().to_string()).replace("{seed}", &seed.to_string())
        };
        let project = Project::with(CONFIGURATION);
        project.write("backend.tf", format!("terraform {{\n{}\n}}\n", adapt(settings)));

        let infra = |arguments: &str| {
            let mut command = project.command(arguments);
            command.envs(variables.iter().map(|(name, value)| (name, adapt(value))));
            // The first apply creates the workspace.
            if arguments == "init" {
                command.env_remove("TF_WORKSPACE");
            }
            Project::output(command)
        };
        for arguments in [
            "init",
            "apply -auto-approve -var n=1",
            "apply -auto-approve",
            "plan -detailed-exitcode",
        ] {
            let output = infra(arguments);
            assert_eq!(output.code, 0, "{arguments}:\n{}{}", output.stdout, output.stderr);
        }
        assert_eq!(project.read("created"), "0\n1\n");

        // Whether the workspace is on a later page or not listed at all, its state must stay.
        if variables.iter().any(|(name, _)| *name == "TF_WORKSPACE") {
            project.write("other.tfstate", r#"{"version": 4, "serial": 1, "lineage": "other"}"#);
            let output = infra(&format!("workspace new -state=other.tfstate seed{seed}"));
            assert!(output.stderr.contains("already exists"), "{}{}", output.stdout, output.stderr);
        }
        link
    });
}

fn with_workspaces(server: Option<Server>) -> Option<Server> {
    let mut server = server?;
    server.variables.push(("TF_WORKSPACE", "seed{seed}".into()));
    Some(server)
}

fn http(seeds: Range<u64>) {
    let mut server = servers::http();
    for (_, url) in server.iter_mut().flat_map(|server| &mut server.variables) {
        url.push_str("/{seed}");
    }
    run(server, FaultyLink::start, seeds);
}

fn s3(seeds: Range<u64>) {
    run(with_workspaces(servers::s3_mock()), FaultyLink::start, seeds);
}

fn gcs(seeds: Range<u64>) {
    run(with_workspaces(servers::gcs_mock()), FaultyLink::start, seeds);
}

#[test]
fn states_cross_a_faulty_link() {
    std::thread::scope(|scope| {
        for backend in [http, s3, gcs] {
            // Seed 7 loses the answer to the release of a lock in GCS.
            scope.spawn(move || backend(6..8));
        }
    });
}

mod long {
    #[test]
    fn http_crosses_200_faulty_links() {
        super::http(0..200);
    }

    #[test]
    fn s3_crosses_200_faulty_links() {
        super::s3(0..200);
    }

    #[test]
    fn gcs_crosses_200_faulty_links() {
        super::gcs(0..200);
    }
}

mod peers {
    use super::*;

    #[test]
    fn azurerm_crosses_200_faulty_links() {
        run(with_workspaces(servers::azurite()), FaultyLink::of_bytes, 0..200);
    }

    #[test]
    fn consul_crosses_200_faulty_links() {
        let server = servers::consul("address = \"127.0.0.1:8500\"");
        run(with_workspaces(server), FaultyLink::start, 0..200);
    }

    #[test]
    fn etcdv3_crosses_200_faulty_links() {
        run(with_workspaces(servers::etcd()), FaultyLink::of_bytes, 0..200);
    }

    #[test]
    fn kubernetes_crosses_200_faulty_links() {
        let Some(mut server) = with_workspaces(servers::kubernetes()) else { return };
        server.variables.push(("KUBE_HOST", "https://127.0.0.1:6443".into()));
        run(Some(server), FaultyLink::of_bytes, 0..200);
    }

    /// The new workspaces of one table share a lock, so each seed has its own schema.
    #[test]
    fn pg_crosses_200_faulty_links() {
        let Some(mut server) = servers::postgres() else { return };
        assert!(server.psql("CREATE SEQUENCE public.global_states_id_seq AS bigint"));
        server.settings = "backend \"pg\" {}".into();
        server.variables.push(("PG_SCHEMA_NAME", "seed{seed}".into()));
        run(Some(server), FaultyLink::of_bytes, 0..200);
    }
}

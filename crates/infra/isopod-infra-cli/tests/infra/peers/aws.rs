//! The AWS provider against `moto`, with the state in its S3. Needs `moto_server` on `PATH` and
//! the provider in the mirror that `ISOPOD_PROVIDER_MIRROR` names.

use isopod_testkit::{NetworkSandbox, ProcessGuard, is_root, peer, skip};

use crate::fixture::Project;

const ENDPOINT: &str = "http://127.0.0.1:5000";
const NETWORK: &str = r#"
terraform {
  backend "s3" {
    bucket       = "states"
    key          = "network"
    use_lockfile = true
  }
}
provider "aws" {
  skip_metadata_api_check     = true
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}
resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }
resource "aws_internet_gateway" "main" { vpc_id = aws_vpc.main.id }
resource "aws_subnet" "public" {
  count      = 2
  vpc_id     = aws_vpc.main.id
  cidr_block = cidrsubnet(aws_vpc.main.cidr_block, 8, count.index)
}
resource "aws_route_table" "public" {
  vpc_id = aws_vpc.main.id
  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.main.id
  }
}
resource "aws_route_table_association" "public" {
  count          = 2
  subnet_id      = element(aws_subnet.public[*].id, count.index)
  route_table_id = aws_route_table.public.id
}
"#;

#[test]
fn the_aws_provider_builds_a_vpc_with_its_state_in_s3() {
    let mirror = std::env::var("ISOPOD_PROVIDER_MIRROR").ok().filter(|mirror| {
        std::path::Path::new(mirror).join("registry.terraform.io/hashicorp/aws").is_dir()
    });
    let Some((mirror, moto)) = mirror.zip(peer("moto_server")).filter(|_| is_root()) else {
        return skip("aws", "needs root, moto_server and the AWS provider");
    };
    let network = NetworkSandbox::new().unwrap();
    let project = Project::with(NETWORK);
    std::os::unix::fs::symlink(mirror, project.path("mirror")).unwrap();
    let _server =
        ProcessGuard::spawn(network.command(moto).stderr(std::process::Stdio::null())).unwrap();
    let mut create_bucket = network.command("curl");
    create_bucket
        .args("--noproxy * --retry 120 --retry-all-errors --retry-delay 1 -fsX PUT".split(' '))
        .arg(format!("{ENDPOINT}/states"));
    assert_eq!(Project::output(create_bucket).code, 0);
    for (arguments, expected) in [
        ("init", "initialized"),
        ("apply -auto-approve", "7 added"),
        ("plan", "No changes."),
        ("destroy -auto-approve", "7 destroyed"),
    ] {
        let mut command = network.command(isopod_testkit::isopod());
        command
            .arg("infra")
            .args(arguments.split(' '))
            .current_dir(project.path("."))
            .env("TF_CLI_CONFIG_FILE", project.path("cli.tfrc"))
            .env("HOME", project.path("."));
        command.envs([
            ("AWS_ENDPOINT_URL", ENDPOINT),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("NO_PROXY", "127.0.0.1"),
        ]);
        let output = Project::output(command);
        assert!(
            output.code == 0 && output.stdout.contains(expected),
            "{arguments}: {}{}",
            output.stdout,
            output.stderr
        );
    }
    assert!(!project.path("terraform.tfstate").exists());
}

//! Routes a floating address to this machine through a cloud's API. It shares the settings' syntax and the
//! clients with the DNS providers.

use std::net::IpAddr;
use std::process::Stdio;

use isopod_aws::{Aws, Call};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::Settings;
use super::command::Program;
use super::hetzner::Hetzner;
use super::route53::Credentials;
use crate::Cause;

const EC2_VERSION: &str = "2016-11-15";

/// The way to route an address to one machine. It holds secrets, and shows none.
pub struct FloatingProvider(Cloud);

enum Cloud {
    Aws(Ec2),
    Command(Program),
    Hetzner { api: Hetzner, server_id: u64 },
}

struct Ec2 {
    endpoint: String,
    credentials: Credentials,
    instance_id: String,
    /// The instance's address to which the Elastic IP leads. The default is its primary one.
    private_ip: Option<IpAddr>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ElasticIps {
    addresses_set: ElasticIpSet,
}

#[derive(Deserialize)]
struct ElasticIpSet {
    #[serde(default)]
    item: Vec<ElasticIp>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ElasticIp {
    allocation_id: String,
    #[serde(default)]
    instance_id: String,
}

impl FloatingProvider {
    /// Reads the settings. An error quotes no value, since any may be a secret.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut settings = Settings::parse(text)?;
        let kind = settings.take("provider").unwrap_or_default();
        let cloud = match kind.as_str() {
            "aws" => Cloud::Aws(Ec2::parse(&mut settings)?),
            "command" => Cloud::Command(Program::parse(&mut settings)?),
            "hetzner" => {
                let server_id = settings.require("server_id")?.parse();
                let server_id = server_id.map_err(|_| "server_id is not a number")?;
                Cloud::Hetzner { api: Hetzner::parse(&mut settings)?, server_id }
            }
            _ => return Err("provider must be aws, command or hetzner".into()),
        };
        settings.finish(&kind)?;
        Ok(Self(cloud))
    }

    /// Routes an address here, unless it leads here already. It blocks.
    pub fn assign(&self, address: IpAddr) -> Result<(), Cause> {
        match &self.0 {
            Cloud::Aws(ec2) => ec2.assign(address),
            Cloud::Command(program) => {
                program.run(&["assign", &address.to_string()], Stdio::null()).map(drop)
            }
            Cloud::Hetzner { api, server_id } => api.assign(address, *server_id),
        }
    }
}

impl Ec2 {
    fn parse(settings: &mut Settings) -> Result<Self, String> {
        // These go into a host name and into a query.
        let mut identifier = |name: &str| {
            let value = settings.require(name)?;
            let is_plain = value.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
            is_plain.then_some(value).ok_or(format!("{name} has only letters, digits and hyphens"))
        };
        let region = identifier("region")?;
        let instance_id = identifier("instance_id")?;
        let private_ip = settings.take("private_ip").map(|text| text.parse()).transpose();
        let private_ip = private_ip.map_err(|_| "private_ip is not an IP address")?;

        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        let endpoint = settings.endpoint(&format!("https://ec2.{region}.{domain}"));
        let credentials = Credentials::parse(settings, region)?;
        Ok(Self { endpoint, credentials, instance_id, private_ip })
    }

    fn assign(&self, address: IpAddr) -> Result<(), Cause> {
        if address.is_ipv6() {
            return Err("an Elastic IP is an IPv4 address".into());
        }
        let aws = Aws::new(&mut self.credentials.clone())?;
        let all: ElasticIps =
            self.call(&aws, &format!("DescribeAddresses&PublicIp.1={address}"))?;
        let found = all.addresses_set.item.into_iter().next();
        let found = found.ok_or_else(|| format!("the region has no Elastic IP {address}"))?;
        if found.instance_id == self.instance_id {
            return Ok(());
        }

        let mut action = format!(
            "AssociateAddress&AllocationId={}&InstanceId={}&AllowReassociation=true",
            found.allocation_id, self.instance_id
        );
        action.extend(self.private_ip.map(|ip| format!("&PrivateIpAddress={ip}")));
        self.call::<IgnoredAny>(&aws, &action).map(drop)
    }

    /// Calls an action, which is followed by its parameters.
    fn call<T: DeserializeOwned>(&self, aws: &Aws, action: &str) -> Result<T, Cause> {
        let body = format!("Action={action}&Version={EC2_VERSION}");
        let call = Call {
            service: "ec2",
            method: "POST",
            url: &format!("{}/", self.endpoint),
            headers: &[("content-type", "application/x-www-form-urlencoded".to_owned())],
            body: body.as_bytes(),
        };
        aws.send(call)?.xml()
    }
}

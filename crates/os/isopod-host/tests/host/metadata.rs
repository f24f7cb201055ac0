//! User data from metadata services. Every case names a mock on loopback as the service.

use anyhow::Result;
use isopod_ignition_config::encode_data_url;

use crate::Scratch;

const CONFIG: &str = "{variant: fcos, version: 1.5.0, passwd: {users: [{name: from-cloud}]}}";

const AWS_TOKEN: &str = "PUT /latest/api/token HTTP/1.1\nx-aws-ec2-metadata-token-ttl-seconds: 300";
const AWS_V1: &str = "GET /2019-10-01/user-data HTTP/1.1";
const AWS_V2: &str = "GET /2019-10-01/user-data HTTP/1.1\nx-aws-ec2-metadata-token: secret";
const AZURE: &str = "GET /metadata/instance/compute/userData?api-version=2021-01-01&format=text \
    HTTP/1.1\nmetadata: true";
const GCP: &str =
    "GET /computeMetadata/v1/instance/attributes/user-data HTTP/1.1\nmetadata-flavor: Google";
pub(crate) const HETZNER: &str = "GET /hetzner/v1/userdata HTTP/1.1";
const OPENSTACK: &str = "GET /openstack/latest/user_data HTTP/1.1";

/// The lines that a request must have, and the status and body of its answer.
type Exchange<'a> = (&'static str, u16, &'a str);

/// Answers these requests in order, and all others with 400. Returns the port.
pub(crate) fn mock(exchanges: &[Exchange<'_>]) -> Result<u16> {
    let exchanges: Vec<_> = exchanges.iter().map(|it| (it.0, it.1, it.2.to_owned())).collect();
    let mut exchanges = exchanges.into_iter();
    let url = isopod_testkit::mock::serve_requests(move |request| {
        let is_sent = |line: &str| request.head.iter().any(|sent| sent.eq_ignore_ascii_case(line));
        let exchange = exchanges.next().filter(|(expected, ..)| expected.lines().all(is_sent));
        exchange.map_or((400, Vec::new()), |(_, status, body)| (status, body.into()))
    });
    Ok(url.rsplit(':').next().unwrap_or_default().parse()?)
}

fn fetch_command(platform: &str, exchanges: &[Exchange<'_>]) -> Result<String> {
    let url = format!("http://127.0.0.1:{}", mock(exchanges)?);
    Ok(format!(
        "ignition -platform {platform} -metadata-url {url} -config-cache cache -stage fetch"
    ))
}

#[test]
fn each_cloud_is_asked_in_its_own_way() -> Result<()> {
    let scratch = Scratch::new()?;
    let data_url = encode_data_url(CONFIG.as_bytes());
    let base64 = data_url.trim_start_matches("data:;base64,");
    let cases: [(&str, &[Exchange<'_>], bool); 9] = [
        ("aws", &[(AWS_TOKEN, 200, "secret"), (AWS_V2, 200, CONFIG)], true),
        ("aws", &[(AWS_TOKEN, 404, "none"), (AWS_V1, 200, CONFIG)], true),
        ("aws", &[(AWS_TOKEN, 200, "secret"), (AWS_V2, 404, "none")], false),
        ("azure", &[(AZURE, 404, ""), (AZURE, 410, ""), (AZURE, 200, base64)], true),
        ("azure", &[(AZURE, 200, "")], false),
        ("gcp", &[(GCP, 503, ""), (GCP, 429, ""), (GCP, 200, CONFIG)], true),
        ("hetzner", &[(HETZNER, 200, CONFIG)], true),
        ("hetzner", &[(HETZNER, 204, "")], false),
        ("openstack", &[(OPENSTACK, 200, CONFIG)], true),
    ];

    for (platform, exchanges, has_config) in cases {
        scratch.run(&fetch_command(platform, exchanges)?)?;
        assert_eq!(scratch.read("cache")?.contains("from-cloud"), has_config, "{exchanges:?}");
    }
    Ok(())
}

#[test]
fn a_refusal_or_foreign_user_data_is_an_error() -> Result<()> {
    let scratch = Scratch::new()?;
    for (platform, exchange, expected) in [
        ("aws", (AWS_TOKEN, 403, ""), "HTTP 403"),
        ("azure", (AZURE, 200, "{}"), "invalid base64"),
        ("gcp", (GCP, 200, "#cloud-config\nusers: []"), "is not an Ignition or Butane"),
        ("vultr", (GCP, 200, CONFIG), "the platforms are"),
    ] {
        scratch.refuses(&fetch_command(platform, &[exchange])?, expected)?;
        assert!(!scratch.path("cache").exists(), "{platform}");
    }
    Ok(())
}

//! Amazon Route 53. It changes all values of a name at once, so the others are read and kept.

mod documents;

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_aws::http::Answer;
use isopod_aws::{Arguments, Aws, Call, variable};
use quick_xml::escape::partial_escape;

use self::documents::{ChangeResponse, ErrorResponse, HostedZone, RecordSets, Zones};
use super::{Api, Change, Kind, Record, Settings, TTL_S};
use crate::Cause;

const VERSION: &str = "2013-04-01";
const CREDENTIALS: [&str; 4] = ["access_key", "secret_key", "token", "profile"];
/// An account may send five requests in a second.
const POLL_INTERVAL: Duration = Duration::from_secs(4);
const POLLS_MAX: usize = 45;

pub(super) struct Route53 {
    endpoint: String,
    zone_id: Option<String>,
    credentials: Credentials,
}

/// The settings that sign a request. Without keys, those of the environment or of the instance's
/// role are used.
#[derive(Clone)]
pub(super) struct Credentials(BTreeMap<&'static str, String>);

/// A client for one change.
struct Client<'a> {
    aws: Aws,
    endpoint: &'a str,
}

impl Arguments for Credentials {
    fn text(&mut self, name: &str, variables: &[&str]) -> Option<String> {
        self.0.remove(name).or_else(|| variables.iter().find_map(|name| variable(name)))
    }
}

impl Credentials {
    pub(super) fn parse(settings: &mut Settings, region: String) -> Result<Self, String> {
        let given = CREDENTIALS.into_iter().filter_map(|name| Some((name, settings.take(name)?)));
        let mut credentials = BTreeMap::from_iter(given);
        if credentials.contains_key("access_key") != credentials.contains_key("secret_key") {
            return Err("access_key and secret_key must be given together".into());
        }
        credentials.insert("region", region);
        Ok(Self(credentials))
    }
}

impl Route53 {
    pub(super) fn parse(settings: &mut Settings) -> Result<Self, String> {
        let region = settings.take("region");
        let (usual_endpoint, usual_region) = partition(region.as_deref().unwrap_or_default());
        let endpoint = settings.endpoint(usual_endpoint);
        // Another service with this API has regions of its own.
        let signing_region = match region {
            Some(region) if endpoint != usual_endpoint => region,
            _ => usual_region.to_owned(),
        };

        let credentials = Credentials::parse(settings, signing_region)?;
        Ok(Self { endpoint, zone_id: settings.take("zone_id"), credentials })
    }

    /// Returns a client, and the path of the zone's record sets.
    fn open(&self, zone: &str) -> Result<(Client<'_>, String), Cause> {
        let client =
            Client { aws: Aws::new(&mut self.credentials.clone())?, endpoint: &self.endpoint };
        let id = self.zone_id.clone().map_or_else(|| client.zone_id(zone), Ok)?;
        Ok((client, format!("/hostedzone/{id}/rrset")))
    }
}

impl Api for Route53 {
    fn change(&self, zone: &str, record: &Record, change: Change) -> Result<(), Cause> {
        let (client, sets) = self.open(zone)?;
        let list = || client.records(&sets, &record.name, record.kind);
        let (ttl, existing) = list()?;

        let mut wanted = existing.clone();
        wanted.retain(|value| !record.has_content(value));
        if change == Change::Add {
            wanted.push(record.content());
        }

        // A deletion must name the set exactly as it is.
        let (action, values) = match wanted.is_empty() {
            true if existing.is_empty() => return Ok(()),
            true => ("DELETE", existing),
            // If the listing has missed the name's set, this fails and replaces nothing.
            false if existing.is_empty() => ("CREATE", wanted),
            false => ("UPSERT", wanted),
        };

        // A CA asks only once. The next change of an address must not wait for this one to spread.
        let must_spread = change == Change::Add && record.kind == Kind::Txt;
        match client.call("POST", &sets, &change_batch(action, record, &ttl, &values)) {
            Ok(answer) if must_spread => client.wait_until_in_sync(answer.xml()?),
            Ok(_) => Ok(()),
            Err(error) => {
                let exists = list().map(|(_, now)| now.iter().any(|it| record.has_content(it)));
                change.confirm(error, exists)
            }
        }
    }

    fn addresses(&self, zone: &str, name: &str, kind: Kind) -> Result<Vec<String>, Cause> {
        let (client, sets) = self.open(zone)?;
        Ok(client.records(&sets, name, kind)?.1)
    }
}

impl Client<'_> {
    fn call(&self, method: &str, path: &str, body: &str) -> Result<Answer, Cause> {
        let url = format!("{}/{VERSION}{path}", self.endpoint);
        let headers = [("content-type", "application/xml".to_owned())];
        let call = Call {
            service: "route53",
            method,
            url: &url,
            headers: &headers,
            body: body.as_bytes(),
        };
        let answer = self.aws.send(call)?;

        if (200..300).contains(&answer.status) {
            return Ok(answer);
        }
        let reason = match quick_xml::de::from_reader(&answer.body[..]) {
            Ok(ErrorResponse { error }) => format!("{}: {}", error.code, error.message),
            // An invalid change is refused with a document of another shape.
            Err(_) => String::from_utf8_lossy(&answer.body).chars().take(500).collect(),
        };
        Err(format!("status {}: {reason}", answer.status).into())
    }

    /// Returns the ID of a public zone. The list starts at the zone's name, so its first page has
    /// all zones of that name.
    fn zone_id(&self, zone: &str) -> Result<String, Cause> {
        let path = format!("/hostedzonesbyname?dnsname={zone}.&maxitems=100");
        let list: Zones = self.call("GET", &path, "")?.xml()?;

        let is_public_zone =
            |it: &&HostedZone| it.name.trim_end_matches('.') == zone && !it.config.private_zone;
        match Vec::from_iter(list.hosted_zones.items.iter().filter(is_public_zone))[..] {
            [only] => Ok(only.id.trim_start_matches("/hostedzone/").to_owned()),
            [] => Err(format!("the account has no public zone {zone}").into()),
            _ => Err(format!("the account has several zones {zone}; set zone_id").into()),
        }
    }

    /// Returns the TTL and the values of a name's records. Those with a routing policy are left out.
    fn records(&self, sets: &str, name: &str, kind: Kind) -> Result<(String, Vec<String>), Cause> {
        // The API writes a wildcard's star in octal.
        let (name, kind) = (name.replace('*', r"\052"), kind.name());
        let path = format!("{sets}?maxitems=1&name={}.&type={kind}", name.replace('\\', "%5C"));
        let list: RecordSets = self.call("GET", &path, "")?.xml()?;

        // The list starts at the name, or at the next one if there is none.
        let mut sets = list.resource_record_sets.items.into_iter();
        let found = sets.find(|it| it.name.trim_end_matches('.') == name && it.kind == kind);
        let Some(set) = found.filter(|it| it.set_identifier.is_none()) else {
            return Ok((TTL_S.to_string(), Vec::new()));
        };
        Ok((set.ttl, set.resource_records.items.into_iter().map(|it| it.value).collect()))
    }

    fn wait_until_in_sync(&self, response: ChangeResponse) -> Result<(), Cause> {
        let mut change = response.change_info;
        let path = format!("/change/{}", change.id.trim_start_matches("/change/"));
        let mut polls = 0;
        while change.status != "INSYNC" {
            if polls == POLLS_MAX {
                return Err("the change stays pending".into());
            }
            std::thread::sleep(POLL_INTERVAL);
            change = self.call("GET", &path, "")?.xml::<ChangeResponse>()?.change_info;
            polls += 1;
        }
        Ok(())
    }
}

/// Returns the endpoint of a region's partition, and the region that requests to it are signed for.
/// The service is global within a partition.
fn partition(region: &str) -> (&'static str, &'static str) {
    if region.starts_with("cn-") {
        ("https://route53.amazonaws.com.cn", "cn-northwest-1")
    } else if region.starts_with("us-gov-") {
        ("https://route53.us-gov.amazonaws.com", "us-gov-west-1")
    } else {
        ("https://route53.amazonaws.com", "us-east-1")
    }
}

fn change_batch(action: &str, record: &Record, ttl: &str, values: &[String]) -> String {
    let (name, kind) = (&record.name, record.kind.name());
    let record = |value: &String| {
        let value = partial_escape(value);
        format!("<ResourceRecord><Value>{value}</Value></ResourceRecord>")
    };
    let records = String::from_iter(values.iter().map(record));
    format!(
        "<ChangeResourceRecordSetsRequest xmlns=\"https://route53.amazonaws.com/doc/{VERSION}/\">\
         <ChangeBatch><Changes><Change><Action>{action}</Action><ResourceRecordSet>\
         <Name>{name}.</Name><Type>{kind}</Type><TTL>{ttl}</TTL><ResourceRecords>{records}</ResourceRecords>\
         </ResourceRecordSet></Change></Changes></ChangeBatch></ChangeResourceRecordSetsRequest>"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_chooses_its_partition() {
        for (settings, expected) in [
            ("", "https://route53.amazonaws.com us-east-1"),
            ("region=eu-west-1", "https://route53.amazonaws.com us-east-1"),
            ("region=cn-north-1", "https://route53.amazonaws.com.cn cn-northwest-1"),
            ("region=us-gov-east-1", "https://route53.us-gov.amazonaws.com us-gov-west-1"),
            ("region=here\nendpoint=https://dns.test", "https://dns.test here"),
        ] {
            let api = Route53::parse(&mut Settings::parse(settings).unwrap()).unwrap();
            assert_eq!(format!("{} {}", api.endpoint, api.credentials.0["region"]), expected);
        }
    }
}

//! Each provider behind a link that draws its faults from a seed. Like the real ones, the stand-ins
//! refuse to add a record twice, or to remove one that is gone.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use isopod_testkit::link::{FaultyLink, for_seeds};
use isopod_testkit::mock::{Request, serve_requests};
use serde_json::json;

use super::{Change, DnsProvider, Record};
use crate::lock;

const NAME: &str = "_acme-challenge.example.com";
const OURS: &str = "\"ours\"";

/// The quoted values of the TXT records at [`NAME`].
type Values = Vec<String>;

/// Adds or removes our value, and returns whether that has changed anything.
fn apply(values: &mut Values, change: Change) -> bool {
    let is_new = values.iter().all(|it| it != OURS);
    values.retain(|it| it != OURS);
    values.extend((change == Change::Add).then(|| OURS.to_owned()));
    is_new == (change == Change::Add)
}

fn cloudflare(values: &mut Values, request: &Request) -> (u16, String) {
    let item = |it: &String| json!({"id": it.trim_matches('"'), "name": NAME, "content": it});
    let result = match request.method.as_str() {
        "GET" => Vec::from_iter(values.iter().map(item)),
        "POST" if apply(values, Change::Add) => Vec::new(),
        "DELETE" if request.target.ends_with("/ours") && apply(values, Change::Remove) => {
            Vec::new()
        }
        "POST" => return (400, "An identical record already exists.".into()),
        _ => return (404, "Record does not exist.".into()),
    };
    (200, json!({"result": result}).to_string())
}

fn hetzner(values: &mut Values, request: &Request) -> (u16, String) {
    let records = Vec::from_iter(values.iter().map(|it| json!({"value": it})));
    let done = (201, json!({"action": {"id": 1, "status": "success"}}).to_string());
    match request.target.rsplit('/').next() {
        Some("add_records") if apply(values, Change::Add) => done,
        Some("remove_records") if apply(values, Change::Remove) => done,
        Some("add_records") => (422, "duplicate value".into()),
        Some("remove_records") => (404, "not found".into()),
        _ => {
            let set = (!records.is_empty()).then(|| json!({"ttl": 60, "records": records}));
            (200, json!({"rrsets": Vec::from_iter(set)}).to_string())
        }
    }
}

fn route53(values: &mut Values, request: &Request) -> (u16, String) {
    if request.method == "GET" {
        let record = |it| format!("<ResourceRecord><Value>{it}</Value></ResourceRecord>");
        let records = String::from_iter(values.iter().map(record));
        let name = if values.is_empty() { "next.example.com" } else { NAME };
        let list = format!(
            "<List><ResourceRecordSets><ResourceRecordSet><Name>{name}.</Name><Type>TXT</Type>\
             <TTL>5</TTL><ResourceRecords>{records}</ResourceRecords>\
             </ResourceRecordSet></ResourceRecordSets></List>"
        );
        return (200, list);
    }

    let body = String::from_utf8_lossy(&request.body);
    let named = body.split("<Value>").skip(1).filter_map(|rest| rest.split('<').next());
    let named = Values::from_iter(named.map(String::from));
    match body.contains("<Action>DELETE<") {
        true if named != *values => return (400, "InvalidChangeBatch".into()),
        true => values.clear(),
        false if body.contains("<Action>CREATE<") && !values.is_empty() => {
            return (400, "InvalidChangeBatch".into());
        }
        false => *values = named,
    }
    (200, "<R><ChangeInfo><Id>1</Id><Status>INSYNC</Status></ChangeInfo></R>".into())
}

/// Starts a name server that takes updates of our record.
fn rfc2136(values: Arc<Mutex<Values>>) -> SocketAddr {
    const HEADER_BYTES: usize = 12;
    /// The type TXT and the class NONE.
    const DELETION: [u8; 4] = [0, 16, 0, 254];

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let answer = move |mut stream: std::net::TcpStream| {
        let mut length = [0; 2];
        stream.read_exact(&mut length)?;
        let mut message = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut message)?;

        let is_deletion = message.windows(DELETION.len()).any(|it| it == DELETION);
        apply(&mut lock(&values), if is_deletion { Change::Remove } else { Change::Add });
        stream.write_all(&[&[0, HEADER_BYTES as u8], &message[..HEADER_BYTES]].concat())
    };
    // The link cuts some connections.
    std::thread::spawn(move || listener.incoming().flatten().for_each(|it| drop(answer(it))));
    address
}

/// Starts a provider's stand-in behind a link. Returns the link, and the provider's settings.
fn start(kind: &str, values: Arc<Mutex<Values>>, seed: u64) -> (FaultyLink, String) {
    let (answer, settings): (fn(&mut Values, &Request) -> _, _) = match kind {
        "cloudflare" => (cloudflare, "token=t\nzone_id=z"),
        "hetzner" => (hetzner, "token=s3cret"),
        "route53" => (route53, "access_key=a\nsecret_key=b\nzone_id=z"),
        _ => {
            let link = FaultyLink::of_bytes(rfc2136(values), seed).unwrap();
            let settings = format!("server={}\nkey_name=k\nsecret=AAAA", link.address());
            return (link, settings);
        }
    };
    let url = serve_requests(move |request| {
        let (status, body) = answer(&mut lock(&values), &request);
        (status, body.into())
    });
    let link = FaultyLink::start(url.trim_start_matches("http://").parse().unwrap(), seed).unwrap();
    let settings = format!("{settings}\nendpoint=http://{}", link.address());
    (link, settings)
}

fn add_and_remove(kind: &str, seed: u64) -> FaultyLink {
    let others = Values::from_iter((seed % 2 == 1).then(|| "\"other\"".to_owned()));
    let values = Arc::new(Mutex::new(others.clone()));
    let (link, settings) = start(kind, values.clone(), seed);
    let provider = DnsProvider::parse("example.com", &format!("provider={kind}\n{settings}"));
    let DnsProvider { api, zone, .. } = provider.unwrap();
    let record = Record::new("example.com", "ours".into());

    let with_ours = [others.clone(), vec![OURS.to_owned()]].concat();
    for (change, expected) in [(Change::Add, with_ours), (Change::Remove, others.clone())] {
        let result = api.change(&zone, &record, change);
        assert!(result.is_ok(), "{kind}, {change:?}: {result:?}");
        assert_eq!(*lock(&values), expected, "{kind}, {change:?}");
    }

    // Now a change may fail, and our record may stay, which does no harm.
    link.draw_empty_answers();
    for change in [Change::Add, Change::Remove] {
        let result = api.change(&zone, &record, change);
        let mut values = lock(&values).clone();
        let has_ours = apply(&mut values, Change::Remove);
        assert!(has_ours || change == Change::Remove || result.is_err(), "{kind}");
        assert_eq!(values, others, "{kind}, {change:?}: {result:?}");
    }
    link
}

fn run(seeds: Range<u64>) {
    std::thread::scope(|scope| {
        for kind in ["cloudflare", "hetzner", "route53", "rfc2136"] {
            let seeds = seeds.clone();
            scope.spawn(move || for_seeds(seeds, |seed| add_and_remove(kind, seed)));
        }
    });
}

#[test]
fn records_cross_a_faulty_link() {
    run(0..6);
}

#[test]
fn route53_keeps_the_values_that_its_listing_misses() {
    let values = Arc::new(Mutex::new(vec!["\"other\"".to_owned()]));
    let stored = values.clone();
    let url = serve_requests(move |request| {
        let (status, body) = match request.method.as_str() {
            "GET" => route53(&mut Values::new(), &request),
            _ => route53(&mut lock(&stored), &request),
        };
        (status, body.into())
    });

    let settings =
        format!("provider=route53\naccess_key=a\nsecret_key=b\nzone_id=z\nendpoint={url}");
    let DnsProvider { api, zone, .. } = DnsProvider::parse("example.com", &settings).unwrap();
    assert!(api.change(&zone, &Record::new("example.com", "ours".into()), Change::Add).is_err());
    assert_eq!(*lock(&values), ["\"other\""]);
}

mod long {
    #[test]
    fn records_cross_200_faulty_links() {
        super::run(0..200);
    }
}

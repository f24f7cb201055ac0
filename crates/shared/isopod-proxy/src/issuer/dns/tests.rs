//! The providers' settings, and their requests to servers that follow a script.

use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, UdpSocket};

use super::*;

/// Each step is a request's start, a part of its body, and the status and body of the answer.
type Script = &'static [(&'static str, &'static str, u16, &'static str)];

/// Adds and removes a challenge's record. Returns the first error.
fn play(settings: &str, script: Script) -> Result<(), String> {
    play_with(settings, script, |settings| {
        let provider = DnsProvider::parse("example.com", settings).unwrap();
        let record = Record::new("*.a.example.com", "v".into());
        [Change::Add, Change::Remove]
            .into_iter()
            .try_for_each(|change| provider.api.change(&provider.zone, &record, change))
    })
}

/// Lists the IPv6 addresses of a wildcard, adds the address 1, and removes the address 2.
fn replace_address(settings: &str, script: Script) -> Result<Vec<String>, String> {
    play_with(settings, script, |settings| {
        let api = DnsProvider::parse("example.com", settings).unwrap().api;
        let listed = api.addresses("example.com", "*.example.com", Kind::Aaaa)?;
        for (address, change) in [("2001:db8::1", Change::Add), ("2001:db8::2", Change::Remove)] {
            let record = Record::of_address("*.example.com", address.parse().unwrap());
            api.change("example.com", &record, change)?;
        }
        Ok(listed)
    })
}

fn assign(settings: &str, address: &str, script: Script) -> Result<(), String> {
    play_with(settings, script, |settings| {
        FloatingProvider::parse(settings).unwrap().assign(address.parse().unwrap())
    })
}

fn play_with<T>(
    settings: &str,
    script: Script,
    work: impl FnOnce(&str) -> Result<T, Cause>,
) -> Result<T, String> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = format!("{settings}\nendpoint=http://{}", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        for (start, part, status, answer) in script {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            let request = isopod_testkit::mock::Request::read(&mut stream).unwrap();
            let head = request.head.join("\n");
            let body = String::from_utf8(request.body).unwrap();
            assert!(head.starts_with(start) && body.contains(part), "{head}{body}");
            assert!(head.contains("Bearer s3cret") || head.contains("/aws4_request"), "{head}");
            let length = answer.len();
            let headers =
                format!("Retry-After: 0\r\nConnection: close\r\nContent-Length: {length}");
            write!(stream.get_mut(), "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{answer}").unwrap();
        }
    });

    let result = work(&settings);
    server.join().unwrap();
    result.map_err(|error| error.to_string())
}

#[test]
fn cloudflare_changes_only_our_record() {
    const ZONES: (&str, &str, u16, &str) = (
        "GET /zones?name=example.com&",
        "",
        200,
        r#"{"result":[{"id":"z","name":"example.com"}]}"#,
    );
    const LIST: &str =
        "GET /zones/z/dns_records?type=TXT&name.exact=_acme-challenge.a.example.com&";
    const BOTH: &str = r#"{"result":[{"id":"1","name":"_acme-challenge.a.example.com","content":"other"},
        {"id":"2","name":"_acme-challenge.a.example.com","content":"\"v\""}]}"#;
    let settings = "provider=cloudflare\ntoken=s3cret";
    let script = &[
        ("GET /zones?", "", 429, ""),
        ZONES,
        (LIST, "", 200, r#"{"result":[]}"#),
        ("POST /zones/z/dns_records ", r#""content":"\"v\"""#, 200, r#"{"result":{}}"#),
        ZONES,
        (LIST, "", 200, BOTH),
        ("DELETE /zones/z/dns_records/2 ", "", 200, r#"{"result":{"id":"2"}}"#),
    ];
    assert_eq!(play(settings, script), Ok(()));

    const NONE: (&str, &str, u16, &str) = (LIST, "", 200, r#"{"result":[]}"#);
    let error = play(settings, &[ZONES, NONE, ("POST ", "", 400, "quota"), NONE]).unwrap_err();
    assert!(error.ends_with("400: quota"), "{error}");
    let error = play(settings, &[("GET /zones?", "", 403, "bad token s3cret")]).unwrap_err();
    assert!(error.ends_with("403: bad token ***"), "{error}");
    let error = play(settings, &[("GET /zones?", "", 200, r#"{"result":[]}"#)]).unwrap_err();
    assert_eq!(error, "the token sees no zone example.com");
}

#[test]
fn cloudflare_finds_a_zone_that_it_names_in_unicode() {
    let url = isopod_testkit::mock::serve_requests(|request| {
        let zones = r#"{"result":[{"id":"z","name":"bücher.test"}]}"#;
        let body = if request.target.starts_with("/zones?") { zones } else { r#"{"result":[]}"# };
        (200, body.into())
    });
    let settings = format!("provider=cloudflare\ntoken=s3cret\nendpoint={url}");
    for (zone, is_found) in [("xn--bcher-kva.test", true), ("other.test", false)] {
        let provider = DnsProvider::parse(zone, &settings).unwrap();
        let result = provider.api.change(zone, &Record::new(zone, "v".into()), Change::Remove);
        assert_eq!(result.is_ok(), is_found, "{zone}: {result:?}");
    }
}

#[test]
fn hetzner_waits_for_its_actions() {
    let script = &[
        ("GET /zones/example.com/rrsets?", "", 200, r#"{"rrsets":[]}"#),
        ("POST /zones/example.com/rrsets/", "", 409, r#"{"error":{"code":"conflict"}}"#),
        (
            "POST /zones/example.com/rrsets/_acme-challenge.a/TXT/actions/add_records ",
            r#"[{"value":"\"v\""}]"#,
            201,
            r#"{"action":{"id":7,"status":"running","error":null}}"#,
        ),
        ("GET /actions/7 ", "", 200, r#"{"action":{"id":7,"status":"success"}}"#),
        (
            "POST /zones/example.com/rrsets/_acme-challenge.a/TXT/actions/remove_records ",
            "",
            201,
            r#"{"action":{"id":8,"status":"error","error":{"message":"locked"}}}"#,
        ),
    ];
    assert_eq!(play("provider=hetzner\ntoken=s3cret", script), Err("locked".into()));
}

#[test]
fn hetzner_adds_to_the_records_that_a_name_has() {
    let script = &[
        (
            "GET /zones/example.com/rrsets?name=_acme-challenge.a&",
            "",
            200,
            r#"{"rrsets":[{"ttl":300}]}"#,
        ),
        (
            "POST ",
            r#""ttl":300"#,
            422,
            r#"{"error":{"code":"invalid_input","message":"duplicate value"}}"#,
        ),
        ("POST ", "", 201, r#"{"action":{"id":8,"status":"success"}}"#),
    ];
    assert_eq!(play("provider=hetzner\ntoken=s3cret", script), Ok(()));
}

#[test]
fn route53_keeps_the_other_values_of_a_name() {
    const ZONES: (&str, &str, u16, &str) = (
        "GET /2013-04-01/hostedzonesbyname?dnsname=example.com.&",
        "",
        200,
        "<Response><HostedZones>\
         <HostedZone><Id>/hostedzone/P</Id><Name>example.com.</Name>\
         <Config><PrivateZone>true</PrivateZone></Config></HostedZone>\
         <HostedZone><Id>/hostedzone/Z</Id><Name>example.com.</Name>\
         <Config><PrivateZone>false</PrivateZone></Config></HostedZone>\
         <HostedZone><Id>/hostedzone/N</Id><Name>example.net.</Name></HostedZone>\
         </HostedZones></Response>",
    );
    const LIST: &str = "GET /2013-04-01/hostedzone/Z/rrset?";
    const CHANGE: &str = "POST /2013-04-01/hostedzone/Z/rrset ";
    let script = &[
        ZONES,
        (
            LIST,
            "",
            200,
            "<Response><ResourceRecordSets><ResourceRecordSet>\
             <Name>_acme-challenge.a.example.com.</Name><Type>TXT</Type><TTL>5</TTL>\
             <ResourceRecords><ResourceRecord><Value>&quot;old&quot;</Value></ResourceRecord>\
             </ResourceRecords></ResourceRecordSet></ResourceRecordSets></Response>",
        ),
        // Route 53 takes one change of a zone at a time.
        (
            CHANGE,
            "",
            400,
            "<ErrorResponse><Error><Code>PriorRequestNotComplete</Code></Error></ErrorResponse>",
        ),
        (
            CHANGE,
            "<Value>\"old\"</Value></ResourceRecord><ResourceRecord><Value>\"v\"<",
            200,
            "<Response><ChangeInfo><Id>1</Id><Status>INSYNC</Status></ChangeInfo></Response>",
        ),
        ZONES,
        (
            LIST,
            "",
            200,
            "<Response><ResourceRecordSets><ResourceRecordSet>\
             <Name>_acme-challenge.a.example.com.</Name><Type>TXT</Type><TTL>5</TTL>\
             <ResourceRecords><ResourceRecord><Value>\"v\"</Value></ResourceRecord>\
             </ResourceRecords></ResourceRecordSet></ResourceRecordSets></Response>",
        ),
        (CHANGE, "<Action>DELETE</Action>", 200, ""),
    ];
    assert_eq!(play("provider=route53\naccess_key=a\nsecret_key=b", script), Ok(()));
}

#[test]
fn cloudflare_keeps_a_returning_address_behind_its_proxy() {
    const LIST: (&str, &str, u16, &str) = (
        "GET /zones/z/dns_records?type=AAAA&name.exact=*.example.com&",
        "",
        200,
        r#"{"result":[{"id":"2","name":"*.example.com","content":"2001:db8:0::2","ttl":1,"proxied":true}]}"#,
    );
    let script = &[
        LIST,
        LIST,
        ("POST /zones/z/dns_records ", r#""proxied":true"#, 200, r#"{"result":{}}"#),
        LIST,
        ("DELETE /zones/z/dns_records/2 ", "", 200, r#"{"result":{"id":"2"}}"#),
    ];
    let listed = replace_address("provider=cloudflare\ntoken=s3cret\nzone_id=z", script);
    assert_eq!(listed.unwrap(), ["2001:db8:0::2"]);
}

#[test]
fn hetzner_changes_one_address_of_a_name() {
    const LIST: (&str, &str, u16, &str) = (
        "GET /zones/example.com/rrsets?name=*&type=AAAA ",
        "",
        200,
        r#"{"rrsets":[{"ttl":120,"records":[{"value":"2001:db8::2"}]}]}"#,
    );
    const DONE: &str = r#"{"action":{"id":8,"status":"success"}}"#;
    let script = &[
        LIST,
        LIST,
        ("POST /zones/example.com/rrsets/*/AAAA/actions/add_records ", r#""ttl":120"#, 201, DONE),
        ("POST /zones/example.com/rrsets/*/AAAA/actions/remove_", r#":"2001:db8::2""#, 201, DONE),
    ];
    assert_eq!(replace_address("provider=hetzner\ntoken=s3cret", script).unwrap(), ["2001:db8::2"]);
}

#[test]
fn route53_changes_a_wildcards_addresses_and_leaves_routing_policies_alone() {
    const LIST: &str = "GET /2013-04-01/hostedzone/Z/rrset?maxitems=1&name=%5C052.example.com.&";
    const BOTH: &str = r"<R><ResourceRecordSets><ResourceRecordSet><Name>\052.example.com.</Name>
        <Type>AAAA</Type><TTL>5</TTL><ResourceRecords>
        <ResourceRecord><Value>2001:db8:0::2</Value></ResourceRecord>
        <ResourceRecord><Value>2001:db8::3</Value></ResourceRecord>
        </ResourceRecords></ResourceRecordSet></ResourceRecordSets></R>";
    const WEIGHTED: &str = r"<R><ResourceRecordSets><ResourceRecordSet><Name>\052.example.com.</Name>
        <Type>AAAA</Type><SetIdentifier>a</SetIdentifier><Weight>1</Weight><TTL>5</TTL>
        <ResourceRecords><ResourceRecord><Value>2001:db8::2</Value></ResourceRecord>
        </ResourceRecords></ResourceRecordSet></ResourceRecordSets></R>";
    let script = &[
        (LIST, "", 200, WEIGHTED),
        (LIST, "", 200, BOTH),
        ("POST ", "::3</Value></ResourceRecord><ResourceRecord><Value>2001:db8::1<", 200, ""),
        (LIST, "", 200, BOTH),
        (
            "POST ",
            "AAAA</Type><TTL>5</TTL><ResourceRecords><ResourceRecord><Value>2001:db8::3<",
            200,
            "",
        ),
    ];
    let settings = "provider=route53\naccess_key=a\nsecret_key=b\nzone_id=Z";
    assert_eq!(replace_address(settings, script), Ok(Vec::new()));
}

#[test]
fn hetzner_assigns_a_floating_ip_only_if_it_leads_elsewhere() {
    const LIST: (&str, &str, u16, &str) = (
        "GET /floating_ips?page=1&",
        "",
        200,
        r#"{"floating_ips":[{"id":1,"ip":"192.0.2.9","server":7},{"id":2,"ip":"2001:db8::/64","server":null}]}"#,
    );
    const DONE: &str = r#"{"action":{"id":8,"status":"success"}}"#;
    let settings = "provider=hetzner\ntoken=s3cret\nserver_id=7";
    assert_eq!(assign(settings, "192.0.2.9", &[LIST]), Ok(()));
    let script = &[LIST, ("POST /floating_ips/2/actions/assign ", r#"{"server":7}"#, 201, DONE)];
    assert_eq!(assign(settings, "2001:db8::5", script), Ok(()));
    assert!(assign(settings, "192.0.2.8", &[LIST]).unwrap_err().contains("no floating IP"));
}

#[test]
fn aws_takes_an_elastic_ip_from_another_instance() {
    const LIST: (&str, &str, u16, &str) = (
        "POST / ",
        "Action=DescribeAddresses&PublicIp.1=192.0.2.9&Version=2016-11-15",
        200,
        "<DescribeAddressesResponse><requestId>1</requestId><addressesSet><item>\
         <publicIp>192.0.2.9</publicIp><allocationId>eipalloc-1</allocationId>\
         <instanceId>i-a</instanceId><tagSet/></item></addressesSet></DescribeAddressesResponse>",
    );
    const ASSOCIATE: &str = "AllocationId=eipalloc-1&InstanceId=i-b&AllowReassociation=true";
    const DONE: &str = "<AssociateAddressResponse><return>true</return></AssociateAddressResponse>";
    let on = |id| format!("provider=aws\naccess_key=a\nsecret_key=b\nregion=r\ninstance_id={id}");
    assert_eq!(assign(&on("i-a"), "192.0.2.9", &[LIST]), Ok(()));
    assert_eq!(assign(&on("i-b"), "192.0.2.9", &[LIST, ("POST ", ASSOCIATE, 200, DONE)]), Ok(()));

    let script = &[LIST, ("POST ", ASSOCIATE, 403, "UnauthorizedOperation")];
    assert!(assign(&on("i-b"), "192.0.2.9", script).unwrap_err().contains("UnauthorizedOperation"));
}

#[test]
fn an_update_is_repeated_after_servfail_or_notimp() {
    const SERVFAIL: u8 = 2;
    const NOTIMP: u8 = 4;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for code in [SERVFAIL, NOTIMP, 0] {
            let mut stream = listener.accept().unwrap().0;
            let mut length = [0; 2];
            stream.read_exact(&mut length).unwrap();
            let mut message = vec![0_u8; u16::from_be_bytes(length).into()];
            stream.read_exact(&mut message).unwrap();

            message[3] = code;
            stream.write_all(&[&length[..], &message[..]].concat()).unwrap();
        }
    });

    let settings = format!("provider=rfc2136\nserver={server}\nkey_name=k\nsecret=AAAA");
    let provider = DnsProvider::parse("example.com", &settings).unwrap();
    let record = Record::new("example.com", "v".into());
    provider.api.change(&provider.zone, &record, Change::Add).unwrap();
}

#[test]
fn mistakes_are_named_without_any_value() {
    for (text, expected) in [
        ("", "provider must be"),
        ("provider=cloudflare", "token is missing"),
        ("provider=cloudflare\ns3cret==", "line 2 is not name=value"),
        ("provider=hetzner\ntoken=s3cret\ntoken=s3cret", "line 3 repeats token"),
        ("provider=hetzner\ntoken=s3cret\nzone_id=s3cret", "has no setting zone_id"),
        ("provider=rfc2136\nserver=a\nkey_name=k\nsecret=s3cret!", "secret is not base64"),
        ("provider=route53\nsecret_key=s3cret", "must be given together"),
        ("provider=command\ncommand=s3cret", "not an absolute path"),
        ("provider=hetzner\nfailover=s3cret", "must be on or off"),
        ("provider=command\npropagation_delay=s3cret", "is not a duration"),
    ] {
        let error = DnsProvider::parse("example.com", text).unwrap_err();
        assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn the_longest_zone_of_a_host_counts() {
    let text = || "provider=command\ncommand=/bin/true".to_owned();
    let zones =
        BTreeMap::from(["example.com", "a.example.com"].map(|zone| (zone.to_owned(), text())));
    for (host, expected) in [
        ("example.com", Some("example.com")),
        ("*.a.example.com", Some("a.example.com")),
        ("ba.example.com", Some("example.com")),
        ("notexample.com", None),
    ] {
        let provider = DnsProvider::for_host(host, &zones).unwrap();
        assert_eq!(provider.as_ref().map(DnsProvider::zone), expected, "{host}");
    }
}

/// Starts a name server that has the zone `example.com`, and delegates `dev.example.com`.
fn start_name_server() -> SocketAddr {
    const HEADER_BYTES: usize = 12;
    /// The end of a question: the name's final zero, the type and the class.
    const QUESTION_END_BYTES: usize = 5;
    const RESPONSE_FLAG: u16 = 0x8000;
    /// A pointer to the question's name, the type NS, the class, a TTL, and the name `ns`.
    const DELEGATION: &[u8] = b"\xc0\x0c\0\x02\0\x01\0\0\0\x3c\0\x04\x02ns\0";

    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((_, client)) = socket.recv_from(&mut query) {
            let name = query[HEADER_BYTES..].split(|&byte| byte == 0).next().unwrap();
            let is_zone =
                [&b"\x07example\x03com"[..], b"\x03dev\x07example\x03com"].contains(&name);

            // After its ID, a header has the flags and the numbers of questions, answers, authority
            // records and additional records.
            let fields = [RESPONSE_FLAG, 1, 0, u16::from(is_zone), 0].map(u16::to_be_bytes);
            let mut answer = query[..HEADER_BYTES + name.len() + QUESTION_END_BYTES].to_vec();
            answer[2..HEADER_BYTES].copy_from_slice(&fields.concat());
            answer.extend(if is_zone { DELEGATION } else { &[] });
            socket.send_to(&answer, client).unwrap();
        }
    });
    address
}

#[tokio::test]
async fn a_record_goes_to_the_zone_that_holds_it() {
    let settings =
        format!("provider=command\ncommand=/bin/true\nnameservers={}", start_name_server());
    for (configured, host, expected) in [
        ("example.com", "*.a.example.com", "example.com"),
        ("example.com", "a.dev.example.com", "dev.example.com"),
        ("a.example.com", "b.a.example.com", "example.com"),
        ("example.org", "a.example.org", "example.org"),
    ] {
        let mut provider = DnsProvider::parse(configured, &settings).unwrap();
        provider.find_zone(Record::new(host, "v".into()).name()).await.unwrap();
        assert_eq!(provider.zone(), expected, "{host}");
    }
}

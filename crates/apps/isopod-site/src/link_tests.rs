//! Alerts through a link that draws its faults from a seed.
//!
//! A sender cannot tell a lost message from a lost confirmation, and must then send it again. The
//! repetition has the same ID, so each alert arrives under exactly one.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::sync::mpsc::{self, Sender};

use isopod_status::monitor::{Findings, Ledger, Problem};
use isopod_testkit::link::{FaultyLink, for_seeds};
use isopod_testkit::mock::serve_requests;
use serde_json::Value;

use crate::channel::{Channel, Kind};

/// Takes the ID and the text of each message that a receiver accepts.
type Inbox = Sender<(String, String)>;

fn webhook(inbox: Inbox, seed: u64) -> (FaultyLink, Channel) {
    let url = serve_requests(move |request| {
        let body: Value = serde_json::from_slice(&request.body).expect("JSON");
        let field = |name: &str| body[name].as_str().expect("a string").to_owned();
        inbox.send((field("id"), field("text"))).expect("the test is running");
        (200, b"ok".into())
    });
    let server = url.trim_start_matches("http://").parse().expect("an address");
    let link = FaultyLink::start(server, seed).expect("a link");

    let url = format!("http://{}/", link.address());
    (link, Channel { url, kind: Kind::Webhook { format: None }, hold_s: 0 })
}

fn mail_server(inbox: Inbox, seed: u64) -> (FaultyLink, Channel) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let server = listener.local_addr().expect("an address");
    std::thread::spawn(move || {
        for (number, client) in (seed..).zip(listener.incoming().flatten()) {
            // The link cuts some connections.
            take_mail(&client, number % 5 == 0, &inbox).ok();
        }
    });
    let link = FaultyLink::of_bytes(server, seed).expect("a link");

    let url = format!("smtp://{}", link.address());
    let kind = Kind::Email { from: "me@a.test".into(), to: vec!["you@b.test".into()] };
    (link, Channel { url, kind, hold_s: 0 })
}

fn take_mail(mut client: &TcpStream, is_busy: bool, inbox: &Inbox) -> io::Result<()> {
    let mut input = BufReader::new(client);
    let mut next_line = || {
        let mut line = String::new();
        input.read_line(&mut line)?;
        let whole = line.strip_suffix("\r\n").map(String::from);
        whole.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))
    };

    client.write_all(b"220 ready\r\n")?;
    loop {
        if next_line()? == "DATA" {
            client.write_all(b"354 go on\r\n")?;
            let lines = std::iter::repeat_with(&mut next_line);
            let lines = lines.take_while(|line| !line.as_ref().is_ok_and(|it| it == "."));
            let lines = lines.collect::<io::Result<Vec<_>>>()?;
            if is_busy {
                return client.write_all(b"451 try later\r\n");
            }

            let header = |name| lines.iter().find_map(|it| it.strip_prefix(name)).map(String::from);
            let message = header("Message-ID: ").zip(header("Subject: "));
            inbox.send(message.expect("both headers")).expect("the test is running");
        }
        client.write_all(b"250 ok\r\n")?;
    }
}

/// Lets a problem begin, end and begin again, with enough rounds after each change.
fn announce(receiver: fn(Inbox, u64) -> (FaultyLink, Channel), seed: u64) -> FaultyLink {
    const ROUNDS: usize = 8;
    let (inbox, received) = mpsc::channel();
    let (link, channel) = receiver(inbox, seed);

    let mut ledger = Ledger::default();
    let rounds = [true, false, true].into_iter().flat_map(|is_full| [is_full; ROUNDS]);
    for (now_s, is_full) in (0..).zip(rounds) {
        let problem = is_full.then(|| Problem::new("disk", "full"));
        let findings = Findings::default().with_site(Vec::from_iter(problem));
        for alert in findings.due(&mut ledger, now_s, 0) {
            if channel.send(&alert, "a").is_ok() {
                ledger.confirm(&alert);
            }
        }
    }

    let mut messages = Vec::from_iter(received.try_iter());
    assert!(messages.len() <= 3 + link.failure_count(), "{messages:?}");
    let mut ids = BTreeSet::new();
    messages.retain(|(id, _)| ids.insert(id.clone()));
    assert_eq!(
        Vec::from_iter(messages.iter().map(|(_, text)| text)),
        ["Problem on a: site: full", "Resolved on a: site: full", "Problem on a: site: full"]
    );
    link
}

fn run(seeds: Range<u64>) {
    for_seeds(seeds.clone(), |seed| announce(webhook, seed));
    for_seeds(seeds, |seed| announce(mail_server, seed));
}

#[test]
fn alerts_cross_a_faulty_link() {
    run(0..10);
}

mod long {
    #[test]
    fn alerts_cross_200_faulty_links() {
        super::run(0..200);
    }
}

//! Splits a server's HTTP listings into pages, and empties its answers.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::Draws;
use crate::http::{Answer, parse};

/// The start of a page's token. Its index in [`Answers::pages`] follows.
const TOKEN: &str = "page-of-the-link-";
const FURTHER_PAGES_MAX: usize = 3;

/// A part of a request's target, and the listing that it asks for. restic's REST protocol has no
/// pages, and the DNS providers are asked for one name.
const LISTINGS: [(&str, Entries, Option<Paging>); 8] = [
    ("list-type=2", Entries::Xml("Contents"), Some(Paging::S3)),
    ("/o?delimiter=", Entries::Json("/items"), Some(Paging::Gcs)),
    ("/tags/list", Entries::Json("/tags"), Some(Paging::Registry)),
    ("/zones?", Entries::Json("/result"), None),
    ("/dns_records?", Entries::Json("/result"), None),
    ("/rrsets?", Entries::Json("/rrsets"), None),
    ("/rrset?", Entries::Xml("ResourceRecordSet"), None),
    ("/", Entries::Json(""), None),
];

pub(super) struct Answers {
    draws: Draws,
    /// The pages that follow a first one. They stay, since a request may be repeated.
    pages: Vec<Answer>,
    /// The targets whose last answer that arrived was empty. Their next one is whole.
    emptied: HashSet<String>,
}

/// The place of a listing's entries.
#[derive(Clone, Copy)]
enum Entries {
    /// Adjacent elements of this name.
    Xml(&'static str),
    /// The array at this pointer.
    Json(&'static str),
}

/// The way in which a page names the next one.
#[derive(Clone, Copy)]
enum Paging {
    S3,
    Gcs,
    Registry,
}

impl Answers {
    pub(super) fn new(draws: Draws) -> Self {
        Self { draws, pages: Vec::new(), emptied: HashSet::new() }
    }

    /// Returns the page that a target names, if it is one of the link's.
    pub(super) fn page(&self, target: &str) -> Option<Vec<u8>> {
        let index: usize = target.split_once(TOKEN)?.1.split('&').next()?.parse().ok()?;
        self.pages.get(index).map(encode)
    }

    /// Returns the bytes to send in place of the answer to a GET, if they differ.
    pub(super) fn reshape(&mut self, target: &str, answer: &[u8]) -> Option<Vec<u8>> {
        let mut answer = parse(answer).ok().filter(|it| matches!(it.status, 200 | 206))?;
        let text = String::from_utf8_lossy(&answer.body).into_owned();
        let listing = LISTINGS.iter().find(|it| target.contains(it.0) && !target.contains(TOKEN));
        let listing =
            listing.and_then(|&(_, place, paging)| Some((place, place.read(&text)?, paging)));

        let was_emptied = self.emptied.remove(target);
        if !was_emptied && self.draws.is_empty_answer() {
            self.emptied.insert(target.to_owned());
            answer.body = match listing {
                Some((place, ..)) if self.draws.below(2) == 0 => place.replace(&text, &[]),
                _ => Vec::new(),
            };
            return Some(encode(&answer));
        }

        // The last page is the server's own document, which may name a further one. Any page may be
        // empty.
        let (place, mut entries, paging) = listing?;
        let paging = paging?;
        let last = entries.split_off(self.draws.below(entries.len() + 1));
        answer.body = place.replace(&text, &last);
        for earlier_pages in (0..=self.draws.below(FURTHER_PAGES_MAX)).rev() {
            let start = if earlier_pages == 0 { 0 } else { self.draws.below(entries.len() + 1) };
            let token = format!("{TOKEN}{}", self.pages.len());
            self.pages.push(answer);
            answer = paging.page(target, &entries.split_off(start), &token);
        }
        Some(encode(&answer))
    }
}

impl Entries {
    /// Returns the text of each entry, unless the document is of another kind.
    fn read(self, document: &str) -> Option<Vec<String>> {
        match self {
            Self::Xml(name) => {
                let (start, end) = (format!("<{name}>"), format!("</{name}>"));
                let entries = document.split(&start).filter_map(|rest| rest.split_once(&end));
                Some(entries.map(|(entry, _)| format!("{start}{entry}{end}")).collect())
            }
            Self::Json(pointer) => {
                let document: Value = serde_json::from_str(document).ok()?;
                Some(document.pointer(pointer)?.as_array()?.iter().map(Value::to_string).collect())
            }
        }
    }

    /// Returns a document that [`Self::read`] has taken, with only some of its entries.
    fn replace(self, document: &str, entries: &[String]) -> Vec<u8> {
        match self {
            Self::Xml(_) => {
                let all = self.read(document).unwrap_or_default().concat();
                document.replacen(&all, &entries.concat(), 1).into()
            }
            Self::Json(pointer) => {
                let mut document: Value = serde_json::from_str(document).expect("it was read");
                *document.pointer_mut(pointer).expect("it was read") = array(entries);
                document.to_string().into()
            }
        }
    }
}

impl Paging {
    /// Returns a page that another follows.
    fn page(self, target: &str, entries: &[String], token: &str) -> Answer {
        let mut headers = Vec::new();
        let body = match self {
            Self::S3 => format!(
                "<ListBucketResult><IsTruncated>true</IsTruncated>\
                 <NextContinuationToken>{token}</NextContinuationToken>{}</ListBucketResult>",
                entries.concat()
            ),
            Self::Gcs if entries.is_empty() => json!({"nextPageToken": token}).to_string(),
            Self::Gcs => json!({"items": array(entries), "nextPageToken": token}).to_string(),
            Self::Registry => {
                let path = target.split('?').next().unwrap_or_default();
                headers.push(("link".into(), format!("<{path}?last={token}>; rel=\"next\"")));
                json!({"tags": array(entries)}).to_string()
            }
        };
        Answer { status: 200, headers, body: body.into() }
    }
}

fn array(entries: &[String]) -> Value {
    entries.iter().map(|entry| entry.parse::<Value>().expect("it was read")).collect()
}

fn encode(Answer { status, headers, body }: &Answer) -> Vec<u8> {
    let mut head = format!("HTTP/1.1 {status} X\r\n");
    for (name, value) in headers {
        if !["connection", "content-length", "transfer-encoding"].contains(&name.as_str()) {
            head += &format!("{name}: {value}\r\n");
        }
    }
    head += &format!("connection: close\r\ncontent-length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

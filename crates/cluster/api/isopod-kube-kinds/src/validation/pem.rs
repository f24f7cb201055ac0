//! PEM blocks (RFC 7468), read as leniently as the Go programs that will use them.

use base64::Engine;
use x509_parser::prelude::{FromDer, X509Certificate};

pub(super) const CERTIFICATE: &str = "CERTIFICATE";

pub(super) struct Block<'a> {
    pub(super) label: &'a str,
    pub(super) has_headers: bool,
    pub(super) der: Vec<u8>,
}

impl Block<'_> {
    /// Returns the content, if it is exactly one well-formed X.509 certificate.
    pub(super) fn certificate(&self) -> Option<X509Certificate<'_>> {
        let (rest, certificate) = X509Certificate::from_der(&self.der).ok()?;
        rest.is_empty().then_some(certificate)
    }
}

/// Returns the blocks of a text. Malformed ones count as comments, like all text between blocks.
pub(super) fn blocks(text: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    let mut open = None;
    let mut body = Vec::new();
    for line in text.lines() {
        if let Some(label) = boundary(line, "-----BEGIN ") {
            open = Some(label);
            body.clear();
        } else if let Some(label) = boundary(line, "-----END ") {
            if open.take() == Some(label) {
                blocks.extend(decode(label, &body));
            }
        } else {
            body.push(line);
        }
    }
    blocks
}

fn boundary<'a>(line: &'a str, start: &str) -> Option<&'a str> {
    line.trim_end().strip_prefix(start)?.strip_suffix("-----")
}

fn decode<'a>(label: &'a str, body: &[&str]) -> Option<Block<'a>> {
    let headers = body.iter().take_while(|line| line.contains(':')).count();
    let mut encoded = body[headers..].concat();
    encoded.retain(|c| c != ' ' && c != '\t');
    let der = base64::engine::general_purpose::STANDARD.decode(encoded).ok()?;
    Some(Block { label, has_headers: headers > 0, der })
}

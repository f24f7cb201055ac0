//! PEM in the form that Go writes, which is what pods get from the kubelet.

use base64::prelude::{BASE64_STANDARD, Engine};
use pem::{EncodeConfig, LineEnding, Pem};

pub(super) fn encode(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// Returns each certificate of a text as a block, without headers and the text between blocks.
///
/// A malformed block counts as such text, as it does in Go and in the server's validation.
/// `pem::parse_many` would refuse the whole text.
pub(super) fn certificates(text: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut body: Option<String> = None;
    for line in text.lines().map(str::trim_end) {
        match (line, &mut body) {
            ("-----BEGIN CERTIFICATE-----", _) => body = Some(String::new()),
            ("-----END CERTIFICATE-----", _) => {
                let der = body.take().and_then(|body| BASE64_STANDARD.decode(body).ok());
                blocks.extend(der.map(|der| encode("CERTIFICATE", &der)));
            }
            (_, Some(body)) if !line.contains(':') => body.extend(line.split_whitespace()),
            _ => {}
        }
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_wrapped_and_lose_all_other_text() {
        let block = |body: &str| {
            format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n")
        };
        let line = "A".repeat(64);
        let with_header = block(&format!("Note: x\n\n{line}BBBB")).replace('\n', "\r\n");
        let text = format!("# root\n{with_header}{}#{}", block("!"), block("CCCC"));

        assert_eq!(certificates(&text), [block(&format!("{line}\nBBBB"))]);
    }
}

//! `data:` URLs, RFC 2397.

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, PAD, STANDARD};

/// Go's decoder ignores the unused bits of the last digit.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// Returns the URL that holds `bytes`.
pub fn encode_data_url(bytes: &[u8]) -> String {
    format!("data:;base64,{}", STANDARD.encode(bytes))
}

/// Returns the bytes that a URL holds, or the reason why it is malformed.
pub fn decode_data_url(url: &str) -> Result<Vec<u8>, String> {
    let rest = url.strip_prefix("data:").ok_or("it does not start with \"data:\"")?;
    let (header, data) = rest.split_once(',').ok_or("the comma before the data is missing")?;
    let (header, is_base64) =
        header.strip_suffix(";base64").map_or((header, false), |it| (it, true));
    let mut parameters = header.split(';');
    let media_type = parameters.next().unwrap_or_default();
    if !media_type.is_empty() && !media_type.contains('/') {
        return Err(format!("{media_type:?} is not a media type"));
    }
    if let Some(parameter) = parameters.find(|parameter| !parameter.contains('=')) {
        return Err(format!("the parameter {parameter:?} has no value"));
    }
    if is_base64 {
        return BASE64.decode(data).map_err(|error| format!("invalid base64: {error}"));
    }
    let mut bytes = Vec::with_capacity(data.len());
    let mut letters = data.chars();
    while let Some(letter) = letters.next() {
        if letter == '%' {
            let mut digit = || letters.next().and_then(|digit| digit.to_digit(16));
            let (high, low) = digit().zip(digit()).ok_or("% needs two hexadecimal digits")?;
            bytes.push((high * 16 + low) as u8);
        } else if letter.is_ascii_graphic() && !"<>#\"{}|\\^[]`".contains(letter) {
            bytes.push(letter as u8);
        } else {
            return Err(format!("{letter:?} must be percent-encoded"));
        }
    }
    Ok(bytes)
}

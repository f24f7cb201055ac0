//! `data:` URLs, RFC 2397.

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, PAD, STANDARD};

/// Go's decoder ignores the unused bits of the last digit.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// A malformed `data:` URL.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DataUrlError {
    #[error("it does not start with \"data:\"")]
    Scheme,
    #[error("the comma before the data is missing")]
    MissingComma,
    #[error("{0:?} is not a media type")]
    MediaType(String),
    #[error("the parameter {0:?} has no value")]
    Parameter(String),
    #[error("invalid base64")]
    Base64(#[source] base64::DecodeError),
    #[error("% needs two hexadecimal digits")]
    PercentEscape,
    #[error("{0:?} must be percent-encoded")]
    Unescaped(char),
}

/// Returns the URL that holds `bytes`.
pub fn encode_data_url(bytes: &[u8]) -> String {
    format!("data:;base64,{}", STANDARD.encode(bytes))
}

/// Returns the bytes that a URL holds, or the reason why it is malformed.
pub fn decode_data_url(url: &str) -> Result<Vec<u8>, String> {
    decode(url).map_err(|error| isopod_base::chain(&error).to_string())
}

/// Does the work of [`decode_data_url`], whose error type is released.
pub(crate) fn decode(url: &str) -> Result<Vec<u8>, DataUrlError> {
    let rest = url.strip_prefix("data:").ok_or(DataUrlError::Scheme)?;
    let (header, data) = rest.split_once(',').ok_or(DataUrlError::MissingComma)?;
    let (header, is_base64) =
        header.strip_suffix(";base64").map_or((header, false), |header| (header, true));

    let mut parameters = header.split(';');
    let media_type = parameters.next().unwrap_or_default();
    if !media_type.is_empty() && !media_type.contains('/') {
        return Err(DataUrlError::MediaType(media_type.into()));
    }
    if let Some(parameter) = parameters.find(|parameter| !parameter.contains('=')) {
        return Err(DataUrlError::Parameter(parameter.into()));
    }

    if is_base64 {
        return BASE64.decode(data).map_err(DataUrlError::Base64);
    }
    let mut bytes = Vec::with_capacity(data.len());
    let mut letters = data.chars();
    while let Some(letter) = letters.next() {
        if letter == '%' {
            let mut digit = || letters.next().and_then(|digit| digit.to_digit(16));
            let (high, low) = digit().zip(digit()).ok_or(DataUrlError::PercentEscape)?;
            bytes.push((high * 16 + low) as u8);
        } else if letter.is_ascii_graphic() && !"<>#\"{}|\\^[]`".contains(letter) {
            bytes.push(letter as u8);
        } else {
            return Err(DataUrlError::Unescaped(letter));
        }
    }
    Ok(bytes)
}

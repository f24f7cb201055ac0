//! `data:` URLs, RFC 2397.

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, PAD, STANDARD};

/// Go's decoder ignores the unused bits of the last digit.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// A malformed `data:` URL.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum DataUrlError {
    #[error("it does not start with \"data:\"")]
    Scheme,
    #[error("the comma before the data is missing")]
    MissingComma,
    #[error("{0:?} is not a media type")]
    MediaType(String),
    #[error("the parameter {0:?} has no value")]
    Parameter(String),
    #[error("invalid base64: {0}")]
    Base64(base64::DecodeError),
    #[error("% needs two hexadecimal digits")]
    PercentEscape,
    #[error("{0:?} must be percent-encoded")]
    Unescaped(char),
}

/// Returns the URL that holds `bytes`.
pub fn encode_data_url(bytes: &[u8]) -> String {
    format!("data:;base64,{}", STANDARD.encode(bytes))
}

/// Returns the bytes that a URL holds.
pub fn decode_data_url(url: &str) -> Result<Vec<u8>, DataUrlError> {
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

    let is_plain = |letter: &char| letter.is_ascii_graphic() && !"<>#\"{}|\\^[]`".contains(*letter);
    if let Some(letter) = data.chars().find(|letter| !is_plain(letter)) {
        return Err(DataUrlError::Unescaped(letter));
    }
    // The library leaves a stray sign as it is. Each one that it decodes saves two bytes.
    let bytes: Vec<u8> = percent_encoding::percent_decode_str(data).collect();
    if bytes.len() + 2 * data.matches('%').count() != data.len() {
        return Err(DataUrlError::PercentEscape);
    }
    Ok(bytes)
}

//! Join tokens: any text is refused, or prints as a token that reads the same.
#![no_main]

use isopod_kube_join::Token;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(token) = text.parse::<Token>() {
        assert!(token.to_string().parse::<Token>().is_ok_and(|again| again == token));
    }
});

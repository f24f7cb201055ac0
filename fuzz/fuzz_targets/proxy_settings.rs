//! The values of the proxy's labels and annotations: any text is read or refused.
#![no_main]

use isopod_proxy::settings::{self, RouteOptions};
use isopod_proxy::{Pattern, User};

libfuzzer_sys::fuzz_target!(|text: &str| {
    drop((settings::ranges(text), settings::body_limit(text), settings::priority(text)));
    drop((User::parse_list(text), Pattern::try_from(text.to_owned())));
    let mut options = RouteOptions::default();
    for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
        drop(options.set(name, value));
    }
    drop(settings::service_routes(text.lines().filter_map(|line| line.split_once('=')), true));
    drop(isopod_proxy::issuer::DnsProvider::parse("example.com", text));
});

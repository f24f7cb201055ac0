//! apk's text formats take any bytes, and the solver takes any index.

#![no_main]

use isopod_apk_format::repositories::Parser;
use isopod_apk_format::{Text, glob, installed, records, version};
use isopod_apk_solver::{Request, Source, Universe, solve};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = installed::parse(bytes);
    let text = Text::from_bytes(bytes.to_vec());
    let mut parser = Parser::new("x86_64");
    text.lines().for_each(|line| drop(parser.line(line, true)));
    let (first, rest) = text.split_once('\n').unwrap_or_default();
    assert_eq!(version::compare(first, rest), version::compare(rest, first).reverse());
    let _ = glob::matches_path(first.as_bytes(), rest.as_bytes());
    let mut universe = Universe::default();
    universe.sources.push(Source { tag: String::new(), reachable: true });
    for info in records::parse(&text.slice(rest)).unwrap_or_default().packages {
        let id = universe.add(info);
        universe[id].repositories = 1;
    }
    let _ = solve(
        &universe,
        &Request { world: first.split(' ').map(String::from).collect(), ..Request::default() },
    );
});

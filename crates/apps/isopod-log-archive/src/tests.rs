//! The archive against a list of lines, also after crashes and within its limits.

use isopod_app::Variable;
use isopod_base::times::Timestamp;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const DAY_S: i64 = 24 * 3600;

struct Fixture {
    root: tempfile::TempDir,
    archive: Archive,
}

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000)
}

fn texts(matches: &Matches) -> Vec<String> {
    matches.lines.iter().map(|line| String::from_utf8_lossy(&line.text).into_owned()).collect()
}

fn block(service: &str, lines: &[(i64, &str)]) -> Block {
    let (service, container) = (service.to_owned(), format!("{service}-1"));
    let mut block =
        Block::new(Source { id: container.clone(), service, container, release: Some(7) });
    lines.iter().for_each(|(seconds, text)| block.push(at(*seconds), false, text.as_bytes()));
    block
}

impl Fixture {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        Self { archive: Archive::on_engine(root.path(), "shop"), root }
    }

    fn store(&self, service: &str, day: i64, text: &str) {
        let block = block(service, &[(day * DAY_S, text)]);
        self.archive.append(&block, &Mask::default(), at(day * DAY_S)).unwrap();
    }

    fn find(&self, pattern: Option<Pattern>) -> Vec<String> {
        texts(&self.archive.search(&Query { pattern, ..Query::default() }).unwrap())
    }

    fn tidy(&self, budget_bytes: u64) {
        budget::tidy_within(&self.root.path().join(ENGINE_DIRECTORY), |_| Ok(budget_bytes))
            .unwrap();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_search_finds_what_a_loop_over_all_lines_finds(
        blocks in prop::collection::vec((0..2_usize, 0..3_i64, prop::collection::vec((0..500_i64, "[abB ]{0,6}"), 0..12)), 0..10),
        pattern in prop::sample::select(&["", "ab", "^a", "b$", "^$", "a\\sb", "(?s)a.*B", "(?i)bb", "\\Aa", "b\\z", "(?-m)^a"][..]),
        services in prop::sample::subsequence(vec!["db".to_owned(), "web".to_owned()], 0..2),
        (since, until, limit) in (0..200_i64, 300..500_i64, 1..40_usize),
    ) {
        let fixture = Fixture::new();
        let regex = regex::Regex::new(pattern).unwrap();
        let mut expected = Vec::new();
        for (index, (service, day, lines)) in blocks.iter().enumerate() {
            let service = ["db", "web"][*service];
            // The clock jumps both ways, but no two blocks share an instant.
            let lines = Vec::from_iter(lines.iter().map(|(time, text)| (time * 10 + index as i64, text.as_str())));
            fixture.archive.append(&block(service, &lines), &Mask::default(), at(day * DAY_S)).unwrap();

            let is_chosen = services.is_empty() || services.iter().any(|it| it == service);
            expected.extend(lines.into_iter().filter(|(time, text)| {
                is_chosen && (since * 10..=until * 10).contains(time) && regex.is_match(text)
            }));
        }
        expected.sort_by_key(|(time, _)| *time);
        let surplus = expected.len().saturating_sub(limit);

        let query = Query {
            pattern: Some(Pattern::regex(pattern, false).unwrap()),
            services,
            since: Some(at(since * 10)),
            until: Some(at(until * 10)),
            limit: Some(limit),
            ..Query::default()
        };
        let found = fixture.archive.search(&query).unwrap();
        prop_assert_eq!(texts(&found), Vec::from_iter(expected[surplus..].iter().map(|it| it.1)));
        prop_assert_eq!(found.cut_at.is_some(), surplus > 0);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_pattern_without_words_misses_no_line(
        lines in prop::collection::vec("[ab1 ]{0,20}|[ab1é٣ ]{0,12}|[ab]{50,70} 1", 1..60),
        parts in prop::collection::vec(prop::sample::select(&[
            "[ab]{3}", r"\w{2,}", r"\S{4}", r"\d", "[a1]+", " ", "é", "b?", "(a|1 )", r"\b", "^", ".", "([ab]1){2}", r"\w{58}", r"(?-u:[^b]{2})",
        ][..]), 2..6),
    ) {
        let (fixture, pattern) = (Fixture::new(), parts.concat());
        fixture.store("web", 0, &(lines.join("\n") + "\n"));

        let regex = regex::bytes::Regex::new(&pattern).unwrap();
        let expected = Vec::from_iter(lines.into_iter().filter(|it| regex.is_match(it.as_bytes())));
        prop_assert_eq!(fixture.find(Pattern::regex(&pattern, false).ok()), expected);
    }
}

#[test]
fn a_sieve_passes_over_the_lines_without_its_run() {
    let sieve = sieve::Sieve::of(&regex_syntax::parse(r"\d{4}-\d+").unwrap()).unwrap();
    assert_eq!(sieve.find(b"123-456 12345-x\n"), None);
    assert_eq!(sieve.find(b"123-456\n2030-01\n"), Some(8));
}

#[test]
fn a_power_cut_at_any_byte_costs_only_the_block_that_it_tears() {
    let fixture = Fixture::new();
    let path = fixture.root.path().join("logs-v2/shop/web/1.0");
    fixture.store("web", 0, "first");
    let first_length = std::fs::read(&path).unwrap().len();
    fixture.store("web", 0, "second");
    let whole = std::fs::read(&path).unwrap();

    for length in 0..whole.len() {
        // The file is short, or it has its size and lacks the data.
        for size in [length, whole.len()] {
            let mut torn = whole[..length].to_vec();
            torn.resize(size, 0);
            // A block that ends with zeros is whole before its last byte is written.
            if torn == whole {
                continue;
            }
            let has_first = torn.starts_with(&whole[..first_length]);
            std::fs::write(&path, torn).unwrap();
            assert_eq!(fixture.archive.last_time("web", "web-1").unwrap().is_some(), has_first);

            fixture.store("web", 0, "third");
            assert_eq!(
                fixture.find(None),
                ["first", "third"][usize::from(!has_first)..],
                "{length}"
            );
        }
    }
}

#[test]
fn the_filter_of_a_large_block_hides_no_match() {
    let fixture = Fixture::new();
    fixture.store("web", 0, &("GET / 200\n".repeat(10_000) + "Traceback in Größe"));
    for (text, ignores_case, count) in [
        ("Traceback", false, 1),
        ("traceback", false, 0),
        ("TRACEBACK", true, 1),
        ("GRÖßE", true, 1),
        ("ck", false, 1),
        ("T.aceback", false, 0),
    ] {
        let pattern = Pattern::literal(text, ignores_case).unwrap();
        assert_eq!(fixture.find(Some(pattern)).len(), count, "{text}");
    }

    let bytes = std::fs::read(fixture.root.path().join("logs-v2/shop/web/1.0")).unwrap();
    let stored = block::Stored::decode(frames::decode(&bytes).next().unwrap()).unwrap();
    assert!(!stored.filters.may_contain(b"timeout"));
}

#[test]
fn the_filters_rule_out_ids_and_patterns_but_no_part_of_a_line() {
    let id =
        |number: u32| isopod_base::Digest::sha256(&number.to_le_bytes()).hex()[..32].to_owned();
    let lines = (0..3000).map(|number| format!("GET /orders request=r{} 200\n", id(number)));
    let fixture = Fixture::new();
    fixture.store("web", 0, &String::from_iter(lines));
    let bytes = std::fs::read(fixture.root.path().join("logs-v2/shop/web/1.0")).unwrap();
    let filters = block::Stored::decode(frames::decode(&bytes).next().unwrap()).unwrap().filters;

    let line = format!("GET /orders request=r{} 200", id(7)).to_uppercase();
    for (start, end) in (0..line.len()).flat_map(|end| (0..end).map(move |start| (start, end))) {
        assert!(filters.may_contain(&line.as_bytes()[start..end]), "{start}..{end}");
    }
    assert!((3000..3100).all(|number| !filters.may_contain(id(number).as_bytes())));

    for (pattern, may_match) in [
        (r"time(out|d out) \d+", false),
        ("(?i)(panic|fatal)+ error", false),
        ("timeout|orders", true),
        ("(timeout)? 200", true),
        ("(?i)get /ORDERS", true),
        ("[Gx]ET [^a]orders", true),
    ] {
        let required = filter::Required::of(&regex_syntax::parse(pattern).unwrap());
        assert_eq!(required.is_met(&|text| filters.may_contain(text)), may_match, "{pattern}");
    }
}

#[test]
fn a_search_in_a_cut_text_ends_at_the_cut() {
    let mut text = header("web", "web-1");
    for (second, line) in [(1, "other node"), (2, CUT_NOTICE), (3, "new")] {
        text += &format!("1970-01-01T00:00:0{second}Z stdout {line}\n");
    }
    let mut matches = Matches::default();
    matches.add_text(text.as_bytes(), |_| None, &Query::default()).unwrap();
    let matches = matches.finish(&Query::default());
    assert_eq!((texts(&matches), matches.cut_at), (vec!["new".to_owned()], Some(at(2))));
}

#[test]
fn a_noisy_service_pushes_out_only_its_own_lines() {
    let fixture = Fixture::new();
    (0..2).for_each(|day| fixture.store("db", day, &format!("db {day}")));
    (2..20).for_each(|day| fixture.store("web", day, &format!("web {day}")));
    fixture.tidy(5 * 4096);
    assert_eq!(fixture.find(None), ["db 0", "db 1", "web 17", "web 18", "web 19"]);
}

#[test]
fn thirty_days_are_kept_although_the_clock_jumps() {
    let fixture = Fixture::new();
    (0..35).for_each(|day| fixture.store("web", day, &day.to_string()));
    fixture.tidy(u64::MAX);
    assert_eq!(fixture.find(None)[0], "4");

    fixture.store("web", 9999, "after the jump");
    fixture.tidy(u64::MAX);
    assert_eq!(fixture.find(None)[0], "5");
}

fn mask_of(name: &str, value: &str) -> Mask {
    Mask::new([(&name.to_owned(), &Variable { value: value.into(), ..Variable::default() })])
}

#[test]
fn a_node_sends_each_line_that_matches_once_it_is_masked() {
    let mask = mask_of("KEY", "s3cr3t");
    let fixture = Fixture::new();
    fixture.store("web", 0, "Log in with s3cr3t\nother");

    for (pattern, expected) in [
        // A right guess and a wrong one have the same answer.
        ("s3c|stored KEY", 2),
        ("s3x|stored KEY", 2),
        ("with (s3c|.stored)", 1),
        ("with (s3x|.stored)", 1),
        ("Log in|absent", 1),
        ("absent", 0),
    ] {
        let for_node = Pattern::regex(pattern, false).unwrap().for_unmasked_lines(&mask);
        let sent = fixture.find(for_node.map(|regex| Pattern::regex(&regex, false).unwrap()));
        assert_eq!(sent.len(), expected, "{pattern}");
    }
}

#[test]
fn an_import_masks_a_nodes_lines_and_refuses_other_text() {
    let [node, engine] = [Fixture::new(), Fixture::new()];
    node.store("web", 0, "with a namesake's secret");
    node.store("web", 1, "with s3cr3t");
    node.store("web", 2, "without");

    let mask = mask_of("KEY", "s3cr3t");
    let mut import = engine.archive.clone().import().unwrap();
    for part in node.archive.export(0).unwrap() {
        import
            .add(&part.unwrap(), Some(&mask), |[began_s, _]| began_s >= DAY_S, |_, _| {})
            .unwrap();
    }
    assert_eq!(engine.find(None), ["with <stored KEY>", "without"]);

    let of_earlier_node = node.archive.read(&Query::default()).unwrap();
    assert!(import.add(&of_earlier_node, None, |_| true, |_, _| {}).is_err());
}

#[test]
fn a_path_shows_no_part_of_a_stored_value() {
    for (value, path, expected) in [
        ("open-sesame", "/hook/open-sesame", "/hook/<stored KEY>"),
        (
            "https://shop.test/hook/open-sesame?a=b",
            "shop.test/hook/open-sesame",
            "shop.test/hook/<stored KEY>",
        ),
        ("kQwErTy/a1b2c3d4e5", "/hook/kQwErTy/*", "/hook/<stored KEY>/*"),
        ("postgres://db/orders", "/orders", "/orders"),
        ("/srv/uploads", "/uploads", "/uploads"),
    ] {
        let variable = isopod_app::Variable { value: value.into(), ..Default::default() };
        assert_eq!(Mask::for_paths([(&"KEY".to_owned(), &variable)]).conceal(path), expected);
    }
}

#[test]
fn a_secret_is_neither_stored_nor_found() {
    let variables = [
        ("DEBUG", "0"),
        ("KEY", "s3cr3t"),
        ("URL", "db://s3cr3t@db"),
        ("PEM", "first-half\nsecond-half"),
    ]
    .map(|(name, value)| {
        (name.to_owned(), Variable { value: value.into(), ..Variable::default() })
    });
    let mask = Mask::new(variables.iter().map(|(name, variable)| (name, variable)));
    let lines = [(1, "exit 0 with s3cr3t, s3cr3t"), (2, "db://s3cr3t@db"), (3, "second-half")];
    let masked = ["exit 0 with <stored KEY>, <stored KEY>", "<stored URL>", "<stored PEM>"];

    let fixture = Fixture::new();
    fixture.archive.append(&block("web", &lines), &mask, at(0)).unwrap();
    assert_eq!(fixture.find(None), masked);

    // These values were stored only after their lines.
    let fixture = Fixture::new();
    fixture.archive.append(&block("web", &lines), &Mask::default(), at(0)).unwrap();
    let query = Query { mask, ..Query::default() };
    assert_eq!(texts(&fixture.archive.search(&query).unwrap()), masked);
    let count = |pattern: Result<Pattern, regex::Error>| {
        let guess = Query { pattern: Some(pattern.unwrap()), ..query.clone() };
        fixture.archive.search(&guess).unwrap().lines.len()
    };
    assert_eq!(count(Pattern::literal("s3c", false)), 0);
    // A right guess and a wrong one have the same answer.
    assert_eq!(count(Pattern::regex("with s3c|<stored KEY>", false)), 1);
    assert_eq!(count(Pattern::regex("with s3x|<stored KEY>", false)), 1);

    // The filter of a large block has not seen the replacement.
    fixture.store("web", 1, &("GET / 200\n".repeat(10_000) + "s3cr3t"));
    assert_eq!(count(Pattern::literal("<stored KEY>", false)), 2);
    assert_eq!(count(Pattern::literal("key", true)), 2);

    // The limit of a line falls within the value.
    let fixture = Fixture::new();
    let long = "x".repeat((64 << 10) - 3) + "s3cr3t";
    fixture.archive.append(&block("web", &[(1, long.as_str())]), &query.mask, at(0)).unwrap();
    assert_eq!(fixture.find(None)[0].trim_start_matches('x'), "<st");
}

#[test]
fn a_read_that_is_cut_says_so_and_until_leads_to_the_rest() {
    let fixture = Fixture::new();
    (1..4).for_each(|day| fixture.store("web", day, &day.to_string()));
    let read = |until: Option<Timestamp>| {
        let query = Query { until, limit: Some(2), ..Query::default() };
        let text = fixture.archive.read(&query).unwrap();
        let lines = parse(&text).unwrap();
        Vec::from_iter(lines.iter().map(|line| String::from_utf8_lossy(line.text).into_owned()))
    };
    assert_eq!(read(None), [CUT_NOTICE, "2", "3"]);
    assert_eq!(read(Some(at(DAY_S))), ["1"]);
}

#[test]
fn a_backlog_keeps_its_newest_blocks_and_marks_the_gap() {
    let fixture = Fixture::new();
    let mut waiting = Backlog::new(fixture.archive.clone(), Mask::default());
    for number in 0..20_i64 {
        waiting.push(block("web", &[(number, number.to_string().as_str())]));
    }
    let obstacle = fixture.root.path().join(ENGINE_DIRECTORY);
    std::fs::write(&obstacle, "").unwrap();
    assert!(waiting.store(at(0)).is_err());

    std::fs::remove_file(obstacle).unwrap();
    waiting.store(at(0)).unwrap();
    let found = fixture.find(None);
    assert_eq!(found.len(), backlog::BLOCKS_MAX + 1);
    assert_eq!((found[0].as_bytes(), found[1].as_str()), (GAP_NOTICE, "4"));
}

#[test]
fn the_files_of_isopod_0_3_are_read_until_they_expire() {
    let fixture = Fixture::new();
    let earlier = fixture.root.path().join("apps/shop/logs");
    std::fs::create_dir_all(&earlier).unwrap();
    let text = "isopod-log 1 web web-1\n1970-01-01T00:00:01.000000000Z stderr old\n";
    std::fs::write(earlier.join("2000000000.log"), text).unwrap();
    std::fs::write(earlier.join("3000000000.log"), [0; 100]).unwrap();
    std::fs::write(earlier.join("4000000000.log"), "isopod-l").unwrap();
    fixture.store("web", 1, "new");
    fixture.store("db", 2, "running");
    assert_eq!(fixture.find(None), ["old", "new", "running"]);

    let removed = Query { skipped_ids: ["db-1".to_owned()].into(), ..Query::default() };
    let text = fixture.archive.read(&removed).unwrap();
    assert_eq!(Vec::from_iter(parse(&text).unwrap().iter().map(|it| it.text)), [b"old", b"new"]);

    fixture.archive.expire_earlier(at(31 * DAY_S)).unwrap();
    assert_eq!(fixture.find(None), ["new", "running"]);
}

//! Tests of conditions: FlowMason's results, refused code, and limits.

use kailash_core::{ErrorKind, data_warnings::DataWarnings, value};
use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};

use super::*;

/// The variables, and then on each line a condition with what FlowMason 1.0.24 returned on Python 3.11.
const RECORDED: &str = include_str!("recorded.jsonl");

#[test]
fn conditions_return_what_flowmason_returns() {
    let mut lines = RECORDED.lines().map(|line| Value::from_json(line).unwrap());
    let variables = lines.next().unwrap().into_map().unwrap();
    for line in lines {
        let [source, expected] = line.as_list().unwrap() else { panic!("not a pair: {line:?}") };
        let actual = match Condition::parse(source.as_str().unwrap()).unwrap().evaluate(&variables).unwrap() {
            Ok(value) => value!({"value": value}),
            Err(message) => value!({"error": message}),
        };
        // The JSON distinguishes 2 from 2.0.
        assert_eq!(actual.to_json().unwrap(), expected.to_json().unwrap(), "{source:?}");
    }
}

#[test]
fn code_is_refused_in_both_dialects_before_templates_have_values() {
    for source in [
        "().__class__.__base__.__subclasses__()",
        "__import__('os').system('true')",
        "item . _private",
        "False and eval('1')",
        "[open ('f') for x in []]",
        "f'{item.__class__}'",
        "getattr(item, '__class__')",
        "(lambda: __builtins__)()",
        "len({{input.rows}}.__dict__",
    ] {
        for error in [Condition::parse_edge(source).unwrap_err(), check(&source.into()).unwrap_err()] {
            assert_eq!(error.code(), "pipeline.condition.code", "{source}");
        }
    }
    for harmless in ["item['__class__'] == 'eval(1)'", "open == 1", "{{input._id}} > 1"] {
        assert!(check(&harmless.into()).is_ok(), "{harmless}");
    }
    let format = Condition::parse("'{0.__class__}'.format(1)").unwrap();
    assert!(format.evaluate(&Map::new()).unwrap().is_err());
}

#[test]
fn hostile_conditions_end_at_a_limit() {
    for source in [
        "9 ** 9 ** 9".to_owned(),
        "1 << 9999999".to_owned(),
        "'%d' % 1e30".to_owned(),
        "'a' * 9999999999".to_owned(),
        "[0] * 9999999999".to_owned(),
        "[[[0] * 2000] * 2000] * 2000".to_owned(),
        "range(9999999999)".to_owned(),
        "f'{1:9999999999}'".to_owned(),
        "('a' * 99999).replace('a', 'b' * 99999)".to_owned(),
        "('a' * 99999).join(['b'] * 99999)".to_owned(),
        "[0 for s in ['a' * 999999] for n in range(99999) if s < 'a']".to_owned(),
        "(".repeat(50_000),
        "-".repeat(50_000) + "1",
        "1+".repeat(50_000) + "1",
        "1 if 0 else ".repeat(50_000) + "1",
        "'a'".to_owned() + &"[0]".repeat(50_000),
        " ".repeat(MAX_SOURCE_BYTES + 1),
    ] {
        let error = Condition::parse(&source).and_then(|condition| condition.holds(&Map::new())).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Limit, "{source:.40}");
    }
}

#[test]
fn search_bounds_and_integer_precision_work_as_in_python() {
    for source in [
        "'éaéa'.find('a', 2) == 3",
        "'abab'.rfind('a', 0, -2) == 0",
        "'é'.find('', 5) == -1",
        "'abab'.count('a', 1) == 1",
        "'abab'.startswith('b', 1)",
        "'abab'.endswith('a', None, 3)",
        "[1, 2, 1].index(1, 1) == 2",
        "'%.3d %.3d %d' % (5, -5, 2.9) == '005 -005 2'",
    ] {
        assert!(Condition::parse(source).unwrap().holds(&Map::new()).unwrap(), "{source}");
    }
}

#[test]
fn template_can_insert_a_long_list() {
    let source = format!("len([{}]) == 20000", "{'n': -1.5}, ".repeat(20_000));
    assert!(Condition::parse(&source).unwrap().holds(&Map::new()).unwrap());
}

#[test]
fn exception_drops_only_its_item() {
    let items = [value!({"n": 2}), value!({"n": "2"}), value!(null), value!({"n": 0})];
    assert_eq!(Condition::parse("item['n'] > 1").unwrap().select(&items).unwrap(), items[..1]);
}

#[test]
fn exceptions_and_words_among_numbers_are_recorded() {
    for (source, holds, code) in [
        ("'7.5' > 5", false, "pipeline.condition.failed"),
        ("'9' > '10'", true, "compare.text"),
        ("max(['21', 'unavailable', '23']) == '23'", true, "compare.value"),
    ] {
        let mut warnings = DataWarnings::default();
        let verdict = warnings.collect(|| Condition::parse(source).unwrap().holds(&Map::new()).unwrap());
        assert_eq!((verdict, warnings.find(code).is_some()), (holds, true), "{source}");
    }
}

#[test]
fn edge_dialect_has_inputs_and_methods_but_no_functions() {
    let items = [value!("ab")];
    let inputs = value!({"start": "a"}).into_map().unwrap();
    let test = |source| Condition::parse_edge(source).unwrap().test_each(&items, &inputs).unwrap();
    assert_eq!(test("item.startswith(start)"), [Some(true)]);
    assert_eq!(test("len(item) > 1"), [None]);
}

#[test]
fn types_and_outer_names_work_where_flowmason_raises() {
    let condition =
        Condition::parse("isinstance(item, (list, str)) and all(len(item) > n for n in [0, 1])").unwrap();
    assert_eq!(condition.select(&[value!("ab"), value!([1]), value!(5)]).unwrap(), [value!("ab")]);
}

const TOKENS: &str = "item x 0 -1 2.5 9223372036854775807 'é' '%s' '{}' f'{x:é<3}' None ( ) [ ] { } , : . = + - * / // % \
                      ** << >> & < == in not is and if else for round( sorted( range( set( int( zip( .split( .get( \
                      .format( .zfill( ' \\ # 0x 1e";

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, rng_seed: RngSeed::Fixed(25), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_tokens_end_with_a_verdict_or_a_limit(tokens in vec(select(TOKENS.split(' ').collect::<Vec<_>>()), 1..8)) {
        let items = [value!("é b"), value!([2, "a"]), value!({"x": 1.5})];
        match Condition::parse(&tokens.join(" ")).and_then(|condition| condition.test_each(&items, &Map::new())) {
            Ok(verdicts) => prop_assert_eq!(verdicts.len(), items.len()),
            Err(error) => prop_assert_eq!(error.kind(), ErrorKind::Limit),
        }
    }
}

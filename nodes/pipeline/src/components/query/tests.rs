//! Tests of JMESPath queries: Python's results, and limits.

use kailash_core::{ErrorKind, value};

use super::*;

/// The data, and then on each line a query with the JSON that Python's `jmespath` 1.1.0 returned, or null for an error.
const RECORDED: &str = include_str!("recorded.jsonl");

fn search(source: &str, data: &Value) -> Result<Value> {
    JmesQuery::parse(source)?.search(data)
}

#[test]
fn queries_return_pythons_numbers_and_order_of_keys() {
    let mut lines = RECORDED.lines().map(|line| Value::from_json(line).unwrap());
    let data = lines.next().unwrap();
    for line in lines {
        let [source, expected] = line.as_list().unwrap() else { panic!("not a pair: {line:?}") };
        match search(source.as_str().unwrap(), &data) {
            Ok(value) => assert_eq!(Some(value.to_json().unwrap().as_str()), expected.as_str(), "{source:?}"),
            Err(error) => {
                assert!(expected.is_null() && error.code() == "pipeline.jmespath", "{source:?}: {error}");
            }
        }
    }
}

#[test]
fn hostile_queries_end_at_a_limit() {
    let data = Value::from("x".repeat(100_000));
    for source in [
        "(".repeat(100_000),
        "!".repeat(100_000) + "a",
        "&".repeat(100_000) + "a",
        "a.".repeat(100_000) + "a",
        "[]".repeat(100_000),
        "a||".repeat(100_000) + "a",
        "[@, @] | ".repeat(20) + "@",
        "join('', [@, @]) | ".repeat(20) + "@",
    ] {
        assert_eq!(search(&source, &data).unwrap_err().kind(), ErrorKind::Limit, "{source:.30}");
    }
}

#[test]
fn wide_query_and_extreme_numbers_are_accepted() {
    let wide = format!("length([{}@])", "a.b || c[0], ".repeat(500));
    assert_eq!(search(&wide, &value!([1])).unwrap(), value!(501));
    let extreme = "[@[1::2147483647], @[-2147483647], @[2147483647::-2147483647]]";
    assert_eq!(search(extreme, &value!([1, 2])).unwrap(), value!([[2], null, [2]]));
}

//! Tests of value conversion to and from Python.

use super::*;

/// Sends a value through code that returns its input.
async fn round_trip(input: &Value) -> Value {
    run(&pool(), call_with_inputs("result = v", &json!({ "v": input }))).await
}

async fn result(code: &str) -> Value {
    run(&pool(), call(code)).await
}

async fn encoding_error(code: &str) -> String {
    match fail(&pool(), call(code)).await {
        PythonError::NotJson { message } => message,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn json_round_trips() {
    let input = json!({"a": [1, -2.5, true, null, "é\u{1F600}\n"], "b": {"c": {}}, "big": u64::MAX, "small": i64::MIN});
    assert_eq!(round_trip(&input).await, input);
}

#[tokio::test]
async fn large_values_round_trip() {
    let input = json!("x".repeat(5 << 20));
    assert_eq!(round_trip(&input).await, input);
}

#[tokio::test]
async fn bytes_round_trip() {
    let input = json!({"$bytes": "AAEC/w=="});
    assert_eq!(round_trip(&input).await, input);
    let code = "assert type(v) is bytes\nresult = [list(v), bytearray(b'a'), memoryview(b'b')]";
    assert_eq!(
        run(&pool(), call_with_inputs(code, &json!({ "v": input }))).await,
        json!([[0, 1, 2, 255], {"$bytes": "YQ=="}, {"$bytes": "Yg=="}])
    );
}

#[tokio::test]
async fn arrays_round_trip() {
    for (dtype, data) in [
        ("f64", "AAAAAAAA8D8AAAAAAAAEQA=="),
        ("f32", "AACAPw=="),
        ("i32", "/////w=="),
        ("u8", "AQID"),
        ("i64", "AgAAAAAAAAA="),
        ("u16", "AQI="),
        ("i8", "/w=="),
        ("u64", "//////////8="),
    ] {
        let input = json!({"$array": {"dtype": dtype, "data": data}});
        assert_eq!(round_trip(&input).await, input);
    }
    let input = json!({ "v": {"$array": {"dtype": "f64", "data": "AAAAAAAA8D8AAAAAAAAEQA=="}} });
    assert_eq!(
        run(&pool(), call_with_inputs("result = [float(v[0]), sum(v), len(v)]", &input)).await,
        json!([1.0, 3.5, 2])
    );
}

#[tokio::test]
async fn map_that_only_resembles_a_tag_stays_a_map() {
    let maps = json!([
        {"$bytes": 5}, {"$bytes": "?"}, {"$array": [1]}, {"$array": {"dtype": "c128", "data": ""}}, {"$frame": 1},
        {"$array": {"dtype": "u8", "shape": [2], "data": "AQID"}},
    ]);
    assert_eq!(round_trip(&maps).await, maps);
}

#[tokio::test]
async fn array_keeps_its_shape() {
    let input = json!({ "v": {"$array": {"dtype": "u8", "shape": [2, 3], "data": "AQIDBAUG"}} });
    assert_eq!(run(&pool(), call_with_inputs("result = int(v[1][0])", &input)).await, json!(4));
}

#[tokio::test]
async fn array_of_a_dtype_that_values_lack_is_refused() {
    let input = json!({ "v": {"$array": {"dtype": "u16", "data": "AQI="}} });
    let reply = pool().call(call_with_inputs("result = v", &input)).await.unwrap();
    assert_eq!(reply.to_value().unwrap_err().code(), "python.value");
}

#[tokio::test]
async fn non_object_inputs_are_rejected() {
    for inputs in ["[1]", "{", "\u{feff}"] {
        let call = Call { inputs: inputs.as_bytes().to_vec(), ..call("result = 1") };
        let error = fail(&pool(), call).await;
        assert!(
            matches!(&error, PythonError::NotJson { message } if message.starts_with("inputs: ")),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn collections_become_lists() {
    assert_eq!(
        result("result = ((1, 2), {3, 1, 2}, frozenset('ba'), len({1, 'a'}))").await,
        json!([[1, 2], [1, 2, 3], ["a", "b"], 2])
    );
    let mixed = result("result = {1, 'a'}").await;
    assert_eq!(mixed.as_array().unwrap().len(), 2);
    assert_eq!(result("from collections import namedtuple, OrderedDict, Counter\nresult = [namedtuple('P', 'x y')(1, 2), OrderedDict(a=1), Counter('aa')]").await, json!([[1, 2], {"a": 1}, {"a": 2}]));
}

#[tokio::test]
async fn keys_become_text() {
    assert_eq!(
        result("result = {1: 'a', 2.5: 'b', True: 'c', None: 'd'}").await,
        json!({"1": "c", "2.5": "b", "null": "d"})
    );
    assert_eq!(
        encoding_error("result = {'a': [{(1, 2): 3}]}").await,
        "result['a'][0] has a key of type tuple: convert it with `str`"
    );
}

#[tokio::test]
async fn dates_and_decimals_are_encoded() {
    let code = "import datetime as d, decimal\nresult = [d.date(2024, 2, 29), d.datetime(2024, 2, 29, 12, 30), d.time(1, 2), decimal.Decimal('1.5')]";
    assert_eq!(result(code).await, json!(["2024-02-29", "2024-02-29T12:30:00", "01:02:00", 1.5]));
}

#[tokio::test]
async fn integers_beyond_64_bits_are_refused() {
    assert_eq!(result("result = [2 ** 64 - 1, -2 ** 63]").await, json!([u64::MAX, i64::MIN]));
    assert_eq!(result("result = 'id:' + '1' * 30").await, json!(format!("id:{}", "1".repeat(30))));
    for code in
        ["result = 2 ** 64", "result = -2 ** 63 - 1", "result = {'id': 2 ** 70}", "result = [1, 2 ** 70]"]
    {
        assert!(encoding_error(code).await.contains("convert it with `str`"), "{code}");
    }
}

#[tokio::test]
async fn unsupported_value_is_reported_with_its_path() {
    assert_eq!(
        encoding_error("result = {'p': [1, float('nan')]}").await,
        "result['p'][1] is nan, which JSON cannot hold"
    );
    assert_eq!(encoding_error("result = -float('inf')").await, "result is -inf, which JSON cannot hold");
    assert_eq!(
        encoding_error("result = {'f': 1j}").await,
        "result['f'] is of type complex, which cannot be returned: return its `real` and `imag` parts"
    );
    let message = encoding_error("class Thing: pass\nresult = [Thing()]").await;
    assert!(
        message.starts_with("result[0] is of type Thing, which cannot be returned: return dicts"),
        "{message}"
    );
    assert_eq!(encoding_error("result = []\nresult.append(result)").await, "result[0] contains itself");
    assert_eq!(
        encoding_error("result = ['\\ud800']").await,
        "result[0] holds half a surrogate pair, which is not text"
    );
    assert!(encoding_error("result = 10 ** 5000").await.contains("too many digits"));
    assert!(
        encoding_error("result = []\nfor _ in range(100000): result = [result]").await.contains("too deep")
    );
}

/// Uses numpy if the interpreter has it, and the `array` module otherwise.
#[tokio::test]
async fn numpy_values_become_plain_ones() {
    let code = "
try:
    import numpy as n
    result = [n.int64(3), n.float32(0.5), n.bool_(True), n.arange(2, dtype='i4'), n.eye(2), n.array([1.5])[::1]]
except ImportError:
    import array
    result = [3, 0.5, True, array.array('i', [0, 1]), [[1.0, 0.0], [0.0, 1.0]], array.array('d', [1.5])]
";
    assert_eq!(
        result(code).await,
        json!([3, 0.5, true, {"$array": {"dtype": "i32", "data": "AAAAAAEAAAA="}}, [[1.0, 0.0], [0.0, 1.0]],
            {"$array": {"dtype": "f64", "data": "AAAAAAAA+D8="}}])
    );
}

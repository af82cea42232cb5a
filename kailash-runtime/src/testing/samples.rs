//! Generates the values that every codec and store must return unchanged.

use kailash_core::{Array, Map, Numbers, Text, Value, value};

/// Mostly names that some codec gives a meaning.
const KEYS: [&str; 8] = ["$bytes", "$array", "$artifact", "$float", "$map", "data", "shape", ""];
const NESTED_SAMPLES: usize = 24;

/// Returns the same odd values at each call, and random lists and maps of them. JSON can spell them all.
#[must_use]
pub fn json_samples() -> Vec<Value> {
    with_nested(json_leaves())
}

/// Like [`json_samples`], with NaN, maps of the exact form of a tag, and a value that stores keep in a blob.
#[must_use]
pub fn value_samples() -> Vec<Value> {
    let data = || Value::bytes(vec![1_u8, 2]);
    let mut leaves = json_leaves();
    leaves.extend([
        value!([(f64::NAN), (f64::NEG_INFINITY)]),
        Array::with_shape(Numbers::F32(vec![0.1; 6].into()), vec![2, 3]).expect("the shape fits").into(),
        value!({"$bytes": "aGk="}),
        value!({"$array": {"dtype": "u8", "shape": [2], "data": "aGk="}}),
        value!({"$array": {"dtype": "u8", "shape": [2], "data": (data())}}),
        value!({"$array": {"dtype": "u8", "data": (data()), "$map": null}}),
    ]);
    let large = value!([("x".repeat(260 << 10)), (Value::list(leaves.clone()))]);
    with_nested(leaves).into_iter().chain([large]).collect()
}

/// Panics unless `store` has returned the same kinds, bits and order of members. `==` ignores some of these.
#[track_caller]
pub fn assert_unchanged(store: &str, read: &Value, written: &Value) {
    let outline = |value: &Value| format!("{value:?}");
    let bits = |value: &Value| rmp_serde::to_vec(value).expect("every value can be encoded");
    assert_eq!(outline(read), outline(written), "{store}");
    assert!(bits(read) == bits(written), "{store} has changed the bytes in {written:?}");
}

fn json_leaves() -> Vec<Value> {
    vec![
        Value::Null,
        Value::from(u64::MAX),
        Value::from("\0é\u{2028}\u{1F600}"),
        Value::bytes(vec![0_u8, 255]),
        Array::new(Numbers::I16(vec![-1, 2].into())).into(),
        value!([true, (i64::MIN), 1.0, (-0.0), 5e-324, (f64::MAX), "", "aGk=", []]),
        value!({"z": 1, "a": 2}),
        value!({"$bytes": 5}),
        value!({"$array": [1]}),
        value!({"$float": "nan"}),
        value!({"$artifact": {"hash": ("0".repeat(64)), "len": 1, "media": "text/plain"}}),
    ]
}

/// Appends lists and maps of earlier values, so that they grow deeper.
fn with_nested(mut values: Vec<Value>) -> Vec<Value> {
    let mut random = blake3::Hasher::new().finalize_xof();
    let mut below = |bound: usize| {
        let mut byte = [0];
        random.fill(&mut byte);
        usize::from(byte[0]) % bound
    };
    for _ in 0..NESTED_SAMPLES {
        let mut map = Map::new();
        for _ in 0..=below(2) {
            map.insert(Text::from(KEYS[below(KEYS.len())]), values[below(values.len())].clone());
        }
        values.push(if below(4) == 0 { map.values().cloned().collect() } else { map.into() });
    }
    values
}

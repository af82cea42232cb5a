//! The macro `value!`, which writes a value like JSON.

/// A [`Value`](crate::Value) written like JSON. An item is any expression that converts to a value.
///
/// ```
/// # use kailash_core::value;
/// let celsius = 20.0;
/// let reading = value!({"fahrenheit": celsius * 1.8 + 32.0, "limits": [-40, 125], "note": null});
/// assert_eq!(reading.to_string(), r#"{"fahrenheit":68.0,"limits":[-40,125],"note":null}"#);
/// ```
///
/// A key is a text, a variable, or an expression in parentheses.
#[macro_export]
macro_rules! value {
    (null) => { $crate::Value::Null };

    // These two take a list or a map in one step, so that a long literal does not reach the recursion limit.
    ([ $($item:tt),* $(,)? ]) => { $crate::Value::list(vec![ $( $crate::value!($item) ),* ]) };
    ({ $($key:tt : $item:tt),* $(,)? }) => {
        $crate::Value::from($crate::Map::from_iter([ $( ($crate::Text::from($key), $crate::value!($item)) ),* ]))
    };

    // An item of several tokens is an expression. The rules below put each in parentheses, one item at a time.
    ([ $($items:tt)+ ]) => { $crate::value!(@list [] $($items)+) };
    ({ $key:tt : $($entries:tt)+ }) => { $crate::value!(@map {} $key : $($entries)+) };

    (@list $done:tt) => { $crate::value!($done) };
    (@list [ $($done:tt)* ] $item:tt $(, $($rest:tt)*)?) => {
        $crate::value!(@list [ $($done)* $item, ] $($($rest)*)?)
    };
    (@list [ $($done:tt)* ] $item:expr $(, $($rest:tt)*)?) => {
        $crate::value!(@list [ $($done)* ($item), ] $($($rest)*)?)
    };

    (@map $done:tt) => { $crate::value!($done) };
    (@map { $($done:tt)* } $key:tt : $item:tt $(, $($rest:tt)*)?) => {
        $crate::value!(@map { $($done)* $key : $item, } $($($rest)*)?)
    };
    (@map { $($done:tt)* } $key:tt : $item:expr $(, $($rest:tt)*)?) => {
        $crate::value!(@map { $($done)* $key : ($item), } $($($rest)*)?)
    };

    ($other:expr) => { $crate::Value::from($other) };
}

#[cfg(test)]
mod tests {
    use crate::Value;

    #[test]
    fn literal_equals_the_same_json() {
        let expected = Value::from_json(r#"{"a": [1, 2.5, null], "b": {"c": true}}"#).unwrap();

        assert_eq!(value!({"a": [1, 2.5, null], "b": {"c": true}}), expected);
    }

    #[test]
    fn expressions_need_no_parentheses_at_any_depth() {
        let name = String::from("press");
        let written = value!({
            "name": name.as_str(),
            "none": null,
            "list": [-1, name.len() * 2, {"upper": name.to_uppercase()}, [null, 1 + 1], i64::max(1, 2),],
            "last": name.is_empty() || name.contains(','),
        });

        let expected =
            r#"{"name":"press","none":null,"list":[-1,10,{"upper":"PRESS"},[null,2],2],"last":false}"#;
        assert_eq!(written.to_string(), expected);
    }
}

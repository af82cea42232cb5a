//! The cases of a switch and the names of their outputs.

use kailash_core::Value;

/// The cases with the names of their outputs, in order.
#[derive(Debug)]
pub(super) struct SwitchCases {
    pub(super) cases: Vec<Value>,
    pub(super) names: Vec<String>,
    /// Whether only the first case that matches is taken.
    pub(super) first_only: bool,
}

/// Returns the output name of `case` in the Kailash SDK for Python, without the prefix.
pub(super) fn sdk_name(case: &Value) -> String {
    python_str(case).replace([' ', '-', '.', ':', '/'], "_")
}

/// Returns the output name of `case`: the prefix, then the case as Python prints it. Spaces and hyphens become `_`, and
/// other symbols are removed.
pub(super) fn output_name(prefix: &str, case: &Value) -> String {
    let printed = python_str(case);
    let clean = printed.chars().filter_map(|c| match c {
        ' ' | '-' => Some('_'),
        c if c.is_alphanumeric() || c == '_' => Some(c),
        _ => None,
    });
    prefix.chars().chain(clean).collect()
}

/// Formats `case` as Python prints it.
fn python_str(case: &Value) -> String {
    match case {
        Value::Null => "None".to_owned(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        Value::Str(text) => text.to_string(),
        Value::Float(x) => format!("{x:?}"),
        other => other.to_json().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn output_name_follows_python_formatting() {
        let names =
            [value!("a"), value!(1), value!(true), value!(null), value!("New York"), value!(-2), value!(1.5)];
        let names: Vec<String> = names.iter().map(|case| output_name("case_", case)).collect();
        assert_eq!(
            names,
            ["case_a", "case_1", "case_True", "case_None", "case_New_York", "case__2", "case_15"]
        );
    }
}

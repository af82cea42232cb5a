//! Bounded versions of the filters whose output can be much larger than their input.

use std::borrow::Cow;

use minijinja::{
    Environment, Error, ErrorKind,
    value::{Kwargs, Value},
};

use super::{
    guard::{self, check_text_len, to_bounded_string},
    library::{Arguments, bind_optional},
    operators,
};

/// Configures `environment` for untrusted expressions and templates. Text and numbers follow the rule of
/// [`comparison`](crate::comparison), and each operation is bounded. `range` produces at most 10,000 numbers; `pprint`
/// and `debug` are removed. Only [`Expr`](super::Expr) and [`Template`](super::Template) also bound the total cost of
/// all operations.
pub(super) fn confine(environment: &mut Environment<'_>) {
    operators::install(environment);
    guard::install(environment);
    environment.remove_filter("pprint");
    environment.remove_global("debug");
}

/// The maximum number of elements in a range.
pub(super) const MAX_RANGE_LEN: usize = 10_000;

pub(super) fn range(start: i64, end: Option<i64>, step: Option<i64>) -> Result<Vec<Value>, Error> {
    let (start, end) = end.map_or((0, start), |end| (start, end));
    let step = step.filter(|step| *step != 0).unwrap_or(1);
    let numbers: Vec<Value> = std::iter::successors(Some(start), |n| n.checked_add(step))
        .take_while(|n| if step > 0 { *n < end } else { *n > end })
        .take(MAX_RANGE_LEN + 1)
        .map(Value::from)
        .collect();
    if numbers.len() > MAX_RANGE_LEN {
        let message = format!("a range has {MAX_RANGE_LEN} numbers at most (a fixed limit)");
        return Err(Error::new(ErrorKind::InvalidOperation, message));
    }
    Ok(numbers)
}

/// Counts the operators in `source`, outside of string literals.
pub(super) fn count_operators(source: &str) -> usize {
    let mut quote = None;
    let mut count = 0;
    let mut escaped = false;
    for c in source.chars() {
        match quote {
            Some(_) if escaped => escaped = false,
            Some(_) if c == '\\' => escaped = true,
            Some(open) if c == open => quote = None,
            Some(_) => {}
            None if c == '"' || c == '\'' => quote = Some(c),
            None if "-+~*/%|.".contains(c) => count += 1,
            None => {}
        }
    }
    let words = source.split(|c: char| !c.is_alphanumeric() && c != '_');
    count + words.filter(|word| ["not", "and", "or", "in", "is", "if"].contains(word)).count()
}

#[expect(clippy::needless_pass_by_value, reason = "the engine passes converted text by value")]
pub(super) fn replace(
    text: Cow<'_, str>,
    from: &str,
    to: Cow<'_, str>,
    limit: Option<usize>,
) -> Result<String, Error> {
    let count = if from.is_empty() { text.chars().count() + 1 } else { text.matches(from).count() };
    let count = count.min(limit.unwrap_or(count));
    check_text_len(text.len().saturating_add(count.saturating_mul(to.len())))?;
    Ok(text.replacen(from, &to, count))
}

#[expect(clippy::needless_pass_by_value, reason = "the engine passes options by value")]
pub(super) fn join(items: &Value, joiner: Option<&str>, options: Kwargs) -> Result<String, Error> {
    let joiner = joiner.map_or_else(|| options.get::<Option<&str>>("d"), |joiner| Ok(Some(joiner)))?;
    let attribute: Option<&str> = options.get("attribute")?;
    options.assert_all_used()?;
    let mut joined = String::new();
    for (index, item) in operators::items(items)?.into_iter().enumerate() {
        if index > 0 {
            joined.push_str(joiner.unwrap_or_default());
        }
        let item = match attribute {
            Some(attribute) => item.get_attr(attribute)?,
            None => item,
        };
        match item.as_str() {
            Some(text) => joined.push_str(text),
            None => joined.push_str(&to_bounded_string(&item)?),
        }
        check_text_len(joined.len())?;
    }
    Ok(joined)
}

pub(super) fn indent(text: &str, arguments: Arguments) -> Result<String, Error> {
    let options = bind_optional(&["width", "first", "blank"], arguments)?;
    let width = options.get::<Option<usize>>("width")?.unwrap_or(4);
    let first_line: Option<bool> = options.get("first")?;
    let blank_lines: Option<bool> = options.get("blank")?;
    check_text_len(text.lines().count().max(1).saturating_mul(width).saturating_add(text.len()))?;
    let margin = " ".repeat(width);
    let mut indented = String::new();
    for (index, line) in text.lines().enumerate() {
        if index > 0 {
            indented.push('\n');
        }
        let should_indent =
            if index == 0 { first_line == Some(true) } else { !line.is_empty() || blank_lines == Some(true) };
        if should_indent {
            indented.push_str(&margin);
        }
        indented.push_str(line);
    }
    Ok(indented)
}

#[cfg(test)]
mod tests {
    use crate::{Map, expr::Expr};

    fn eval(source: &str) -> Result<String, String> {
        let value = Expr::compile(source).and_then(|expr| expr.eval(Map::new()));
        value.map(|value| value.as_str().unwrap_or_default().to_owned()).map_err(|error| error.to_string())
    }

    #[test]
    fn bounded_filters_match_jinja_for_small_inputs() {
        assert_eq!(eval("'a-b'|replace('-', '+')").unwrap(), "a+b");
        assert_eq!(eval("[1, 'b', 2.5]|join(', ')").unwrap(), "1, b, 2.5");
        assert_eq!(eval("[{'n': 1}, {'n': 2}]|join('/', attribute='n')").unwrap(), "1/2");
        assert_eq!(eval("'a\\nb\\n\\nc'|indent(2)").unwrap(), "a\n  b\n\n  c");
        assert_eq!(eval("'ab'|replace('', '.')").unwrap(), ".a.b.");
    }

    #[test]
    fn ranges_and_operators_are_bounded() {
        assert_eq!(eval("range(3)|join('')").unwrap(), "012");
        assert_eq!(eval("range(2, 9, 3)|join('')").unwrap(), "258");
        assert!(eval("range(10001)|join('')").unwrap_err().contains("10000 numbers"));
        for chain in ["-".repeat(501) + "1", "1+".repeat(501) + "1", "not ".repeat(501) + "1"] {
            assert!(eval(&chain).unwrap_err().contains("operators"), "{chain}");
        }
        assert_eq!(eval(&format!("'{}'", "-".repeat(600))).unwrap().len(), 600, "text has no operators");
    }

    #[test]
    fn oversized_filter_output_is_rejected() {
        for source in [
            "('a' * 90000)|replace('a', 'b' * 90000)",
            "('a' * 90000)|replace('', 'b' * 90000)",
            "range(9000)|join('b' * 90000)",
            "('a\\n' * 40000)|indent(1000000000)",
        ] {
            let error = eval(source).unwrap_err();
            assert!(error.contains("more than 16777216 bytes"), "{error}");
        }
        assert!(eval("'a'|pprint").is_err());
    }
}

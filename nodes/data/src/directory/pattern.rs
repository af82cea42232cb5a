//! Syntax validation of glob patterns for file names.

use kailash_core::{Error, Result, Value, node::Setup, validate::Issue};

/// Returns the pattern in `value`, which must be text without unclosed groups.
///
/// # Errors
/// Kind `Invalid`, code `directory.pattern`.
pub(crate) fn validate_pattern(value: &Value) -> Result<&str> {
    let invalid = |message: String| Error::invalid("directory.pattern", message);
    let Value::Str(text) = value else {
        return Err(
            invalid(format!("a pattern must be text, not {}", value.kind())).with_hint("such as \"*.csv\"")
        );
    };
    match find_unclosed(text.as_bytes()) {
        None => Ok(text),
        Some((symbol, close)) => Err(invalid(format!("`{text}` has an unterminated `{symbol}`"))
            .with_hint(format!("add `{close}`, or write `\\{symbol}` to match the character literally"))),
    }
}

/// Reports invalid patterns in the config. `inputs` names the inputs that hold a pattern or a list of patterns.
pub(super) fn check_configured(setup: &mut Setup<'_>, inputs: &[&str]) {
    for name in inputs {
        let errors: Vec<(String, Error)> = match setup.config.get(name) {
            Some(Value::List(list)) => {
                let check_entry =
                    |(index, value)| Some((format!("{name}[{index}]"), validate_pattern(value).err()?));
                list.iter().enumerate().filter_map(check_entry).collect()
            }
            Some(value @ Value::Str(_)) => {
                validate_pattern(value).err().map(|error| ((*name).to_owned(), error)).into_iter().collect()
            }
            _ => Vec::new(),
        };
        let issues =
            errors.into_iter().map(|(location, error)| Issue::from_error(&error.at(location)).in_config());
        setup.issues.extend(issues);
    }
}

/// Returns an unterminated opening character, and the text that would terminate it.
fn find_unclosed(pattern: &[u8]) -> Option<(char, &'static str)> {
    let mut offset = 0;
    let mut groups = 0_usize;
    while let Some(symbol) = pattern.get(offset) {
        offset += 1;
        match symbol {
            b'\\' if offset == pattern.len() => return Some(('\\', "\\\\")),
            b'\\' => offset += 1,
            b'{' => groups += 1,
            b'}' => groups = groups.saturating_sub(1),
            b'[' => match class_end(pattern, offset) {
                Some(end) => offset = end,
                None => return Some(('[', "]")),
            },
            _ => {}
        }
    }
    (groups > 0).then_some(('{', "}"))
}

/// Returns the offset after the character class whose content starts at `offset`. A `]` in first position is a literal.
fn class_end(pattern: &[u8], mut offset: usize) -> Option<usize> {
    if matches!(pattern.get(offset), Some(b'^' | b'!')) {
        offset += 1;
    }
    let first = offset;
    loop {
        match pattern.get(offset)? {
            b']' if offset > first => return Some(offset + 1),
            b'\\' => offset += 2,
            _ => offset += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unclosed_groups_are_detected() {
        for good in
            ["*.csv", "[ab]*", "[!a-z]?", "[]a]", "{a,b{c,d}}", "\\[x", "a]b", "a}b", "", "**/[a]/{b}"]
        {
            assert_eq!(find_unclosed(good.as_bytes()), None, "{good}");
        }
        for (bad, symbol) in
            [("[bad", '['), ("a[]", '['), ("[!]", '['), ("{a,b", '{'), ("{a,{b}", '{'), ("a\\", '\\')]
        {
            assert_eq!(find_unclosed(bad.as_bytes()).map(|(symbol, _)| symbol), Some(symbol), "{bad}");
        }
    }

    #[test]
    fn unclosed_pattern_error_names_the_missing_character() {
        let error = validate_pattern(&Value::from("[bad")).unwrap_err();
        assert_eq!(error.code(), "directory.pattern");
        assert!(error.message().contains("`[bad`") && error.hint().unwrap().contains("`]`"), "{error:?}");
    }
}

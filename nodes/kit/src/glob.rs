//! The one check of glob patterns: their syntax, and the work of matching them.

use kailash_core::{Error, ErrorKind, Result, Retry, Value, node::Setup, validate::Issue};

/// The matcher tries every combination of the alternatives in a pattern, for each name.
const MAX_COMBINATIONS: u64 = 1000;

/// Returns the pattern in `value`, which must be text without unclosed groups.
///
/// # Errors
/// Kind `Invalid`, code `directory.pattern`; and as [`check_combinations`].
pub fn validate_pattern(value: &Value) -> Result<&str> {
    let invalid = |message: String| Error::invalid("directory.pattern", message);
    let Value::Str(text) = value else {
        return Err(
            invalid(format!("a pattern must be text, not {}", value.kind())).with_hint("such as \"*.csv\"")
        );
    };
    match find_unclosed(text.as_bytes()) {
        None => check_combinations(text).map(|()| text.as_str()),
        Some((symbol, close)) => Err(invalid(format!("`{text}` has an unterminated `{symbol}`"))
            .with_hint(format!("add `{close}`, or write `\\{symbol}` to match the character literally"))),
    }
}

/// Refuses a pattern that would take too long to match.
///
/// # Errors
/// Kind `Limit`, code `pattern.size`.
pub fn check_combinations(pattern: &str) -> Result<()> {
    if combinations(pattern.as_bytes()) <= MAX_COMBINATIONS {
        return Ok(());
    }
    let message = format!("the groups of the pattern have more than {MAX_COMBINATIONS} combinations");
    Err(Error::new(ErrorKind::Limit, "pattern.size", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("use `*`, `?` or a class such as `[0-9]` in place of a group"))
}

/// Returns the number of patterns without groups that `pattern` stands for.
fn combinations(pattern: &[u8]) -> u64 {
    // For each open group: the combinations before it, and the sum over its finished alternatives.
    let mut groups: Vec<(u64, u64)> = Vec::new();
    let mut count = 1_u64;
    let mut most = 1;
    let mut offset = 0;
    while let Some(symbol) = pattern.get(offset) {
        offset += 1;
        match (symbol, groups.last_mut()) {
            (b'\\', _) => offset += 1,
            (b'[', _) => offset = class_end(pattern, offset).unwrap_or(pattern.len()),
            (b'{', _) => groups.push((std::mem::replace(&mut count, 1), 0)),
            (b',', Some((_, sum))) => *sum = sum.saturating_add(std::mem::replace(&mut count, 1)),
            (b'}', Some((before, sum))) => {
                count = before.saturating_mul(sum.saturating_add(count));
                groups.pop();
            }
            _ => {}
        }
        most = most.max(count);
    }
    most
}

/// Reports invalid patterns in the config. `inputs` names the inputs that hold a pattern or a list of patterns.
pub fn check_configured(setup: &mut Setup<'_>, inputs: &[&str]) {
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
    fn groups_multiply_and_alternatives_add_up() {
        assert_eq!(combinations(b"*.csv"), 1);
        assert_eq!(combinations(b"{a,b}/{c,d,e}"), 6);
        assert_eq!(combinations(b"{a,{b,c}{d,e}}"), 5);
        assert_eq!(combinations(br"\{a,b\}[{,}]"), 1);

        let error = validate_pattern(&"{a,a}".repeat(100).into()).unwrap_err();
        assert_eq!(error.code(), "pattern.size");
    }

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

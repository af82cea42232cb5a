//! The fast path for plain lookups such as `item.price`, which bypass the engine and do not copy the result.

use crate::{Text, Value};

/// Words that have the form of a name but are keywords.
const KEYWORDS: [&str; 13] =
    ["and", "else", "false", "False", "if", "in", "is", "none", "None", "not", "or", "true", "True"];

/// Returns the segments of `source` if it consists only of dot-separated names.
pub(super) fn parse(source: &str) -> Option<Box<[Text]>> {
    let names = source.trim().split('.');
    names.map(|name| (is_name(name) && !KEYWORDS.contains(&name)).then(|| name.into())).collect()
}

fn is_name(name: &str) -> bool {
    let mut chars = name.chars();
    chars.next().is_some_and(|first| first.is_ascii_alphabetic() || first == '_')
        && chars.all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Follows `path` through nested maps. `None` is inconclusive, because the engine supports more kinds of lookup.
pub(super) fn find(lookup: impl Fn(&str) -> Option<Value>, path: &[Text]) -> Option<Value> {
    let (first, rest) = path.split_first()?;
    rest.iter().try_fold(lookup(first)?, |value, name| value.as_map()?.get_cloned(name))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn parse_accepts_only_dot_separated_names() {
        let path = |source| parse(source).map(|names| names.join("|"));
        assert_eq!(path(" item.price_2 ").unwrap(), "item|price_2");
        for other in
            ["", ".", "a.", "a..b", "a.0", "a[0]", "a b", "1", "true", "a.None", "not", "-a", "a|length", "ä"]
        {
            assert_eq!(path(other), None, "{other}");
        }
    }
}

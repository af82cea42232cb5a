//! Finds the top-level variables that Python source assigns, by a line-based scan.
//!
//! A false positive is harmless: a variable that the code does not set produces no value.

/// Returns whether `source` contains `name` as a whole word.
pub(crate) fn mentions(source: &str, name: &str) -> bool {
    source.match_indices(name).any(|(at, _)| {
        let before = source[..at].chars().next_back();
        let after = source[at + name.len()..].chars().next();
        !before.is_some_and(is_word) && !after.is_some_and(is_word)
    })
}

/// Returns the names that are assigned outside of functions and classes, in order.
pub(crate) fn names(source: &str) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    // The indentation of the enclosing function or class.
    let mut block_indent: Option<usize> = None;
    for line in source.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        let indentation = line.len() - text.len();
        if block_indent.is_some_and(|indent| indentation > indent) {
            continue;
        }
        block_indent =
            ["def ", "class ", "async def "].iter().any(|word| text.starts_with(word)).then_some(indentation);
        for statement in text.split(';') {
            for name in targets(statement.trim()) {
                if !name.starts_with('_') && !names.iter().any(|existing| existing == name) {
                    names.push(name.to_owned());
                }
            }
        }
    }
    names
}

/// Returns the assignment targets of `statement`.
fn targets(statement: &str) -> Vec<&str> {
    let split_names =
        |list: &str| -> Vec<String> { list.split(',').map(|name| name.trim().to_owned()).collect() };
    if let Some((list, _)) = statement.strip_prefix("for ").and_then(|rest| rest.split_once(" in ")) {
        return valid_names(statement, &split_names(list));
    }
    let Some(at) = statement.find('=') else { return Vec::new() };
    if statement[at + 1..].starts_with('=') {
        return Vec::new();
    }
    let left = statement[..at].trim_end_matches(['+', '-', '*', '/', '%', '|', '&', '^', '@', '<', '>']);
    // Strip a type annotation between the name and the value.
    let left = left.split(':').next().unwrap_or(left).trim();
    valid_names(statement, &split_names(left.trim_matches(['(', ')', '[', ']'])))
}

/// Returns `names` as slices of `statement`, or nothing unless all of them are identifiers.
fn valid_names<'s>(statement: &'s str, names: &[String]) -> Vec<&'s str> {
    let is_name = |name: &String| {
        name.chars().next().is_some_and(|first| is_word(first) && !first.is_ascii_digit())
            && name.chars().all(is_word)
    };
    if !names.iter().all(is_name) {
        return Vec::new();
    }
    names
        .iter()
        .filter_map(|name| statement.find(name.as_str()).map(|at| &statement[at..at + name.len()]))
        .collect()
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_outside_of_functions_are_found() {
        let source = "import math\nlow, high = min(xs), max(xs)\nspread: float = high - low\ntotal = 0\n\
                      for x in xs:\n    total += x\n    seen = x == 1\ndef f(a=1):\n    inner = a\n    return inner\n\
                      if low == 1: pass\nprint(low, end='')\na = 1; _b = 2\nd['k'] = 3\n";
        assert_eq!(names(source), ["low", "high", "spread", "total", "x", "seen", "a"]);
    }

    #[test]
    fn mentions_matches_whole_words_only() {
        assert!(mentions("result = 1", "result") && mentions("x = [result]", "result"));
        assert!(!mentions("results = 1\nmy_result = 2", "result"));
    }
}

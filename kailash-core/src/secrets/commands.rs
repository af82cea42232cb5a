//! Finds the secrets among the arguments of a command.

use std::ops::Range;

use serde_json::Value as Json;

use super::{LiteralSecret, assignment_ranges, is_literal, is_secret_name, mask_ranges};
use crate::Value;

/// The key of a list that holds a program and its arguments.
pub(super) const COMMAND: &str = "command";

/// Returns the ranges of the secrets in a `word` of a command: in `--password=x`, or the word after `--password`.
fn argument_secret_ranges(previous: Option<&str>, word: &str) -> Vec<Range<usize>> {
    let is_option = |word: &str| word.starts_with('-') && !word.contains([' ', '=']);
    let follows_option = previous.is_some_and(|previous| is_option(previous) && is_secret_name(previous));
    let mut ranges = match follows_option && !word.starts_with('-') {
        true => std::iter::once(0..word.len()).collect(),
        false => assignment_ranges(word, is_secret_name),
    };
    // A shell reads `$TOKEN` from the environment.
    ranges.retain(|range| is_literal(&word[range.clone()]) && !word[range.clone()].starts_with('$'));
    ranges
}

/// Masks the secrets in the `words` of a command.
pub(super) fn mask_arguments(words: &mut [Json]) {
    let mut previous: Option<String> = None;
    for word in words {
        let Json::String(word) = word else { continue };
        let masked = mask_ranges(word, &argument_secret_ranges(previous.as_deref(), word));
        previous = Some(std::mem::replace(word, masked));
    }
}

/// Returns the secret in the word at `index` of a command, if it has one.
pub(super) fn find_in_argument(words: &[Value], index: usize) -> Option<Vec<LiteralSecret>> {
    let word = words[index].as_str()?;
    let previous = words[..index].last().and_then(Value::as_str);
    let range = argument_secret_ranges(previous, word).pop()?;
    Some(vec![LiteralSecret::of(&word[range])])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secrets::{find, mask_json};

    #[test]
    fn password_in_a_command_is_found_and_masked() {
        let command = ["mysql", "--password=one", "--token", "two", "--user", "ada", "TOKEN=$TOKEN"];
        let mut json = serde_json::json!({ "command": command });

        let found = find("config", Value::from(json.clone()).as_map().unwrap());
        let paths: Vec<&str> = found.iter().map(|secret| secret.path.as_str()).collect();
        assert_eq!(paths, ["command[1]", "command[3]"]);

        mask_json(&mut json);
        let masked = ["mysql", "--password=***", "--token", "***", "--user", "ada", "TOKEN=$TOKEN"];
        assert_eq!(json["command"], serde_json::json!(masked));
    }
}

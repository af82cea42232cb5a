//! Changes one key in the text of `config.toml`, so that the comments and the order of its author stay.

use std::ops::Range;

use toml::{Table, Value, de::DeTable};

/// Returns a text that means `wanted`, which differs from `text` only in the key at `path`.
pub(super) fn with_change(text: &str, path: &[&str], wanted: &Table) -> String {
    let edited = match value_at(wanted, path) {
        Some(value) => with_value(text, path, value),
        None => without_key(text, path, wanted),
    };
    if means(&edited, wanted) {
        return edited;
    }

    // Dotted keys and inline tables have no line for each key. Such a file gets a new layout, below its comments.
    let mut rewritten = String::new();
    for comment in comments(text) {
        rewritten.push_str(comment);
        rewritten.push('\n');
    }
    rewritten + &wanted.to_string()
}

fn with_value(text: &str, path: &[&str], value: &Value) -> String {
    let mut edited = text.to_owned();
    if let Some((_, present)) = find_entry(text, path) {
        edited.replace_range(present, &value.to_string());
        return edited;
    }

    let Some((key, section)) = path.split_last() else { return edited };
    if !edited.is_empty() && !edited.ends_with('\n') {
        edited.push('\n');
    }

    let entry = format!("{key} = {value}\n");
    if let Some(header) = find_header(&edited, section) {
        edited.insert_str(lines_around(&edited, &header).end, &entry);
        return edited;
    }
    let gap = if edited.is_empty() { "" } else { "\n" };
    format!("{edited}{gap}[{}]\n{entry}", section.join("."))
}

fn without_key(text: &str, path: &[&str], wanted: &Table) -> String {
    let mut edited = text.to_owned();
    if let Some((key, value)) = find_entry(text, path) {
        remove(&mut edited, key.start..value.end.max(key.end));
    }

    for depth in 1..path.len() {
        let section = &path[..depth];
        if value_at(wanted, section).is_none()
            && let Some(header) = find_header(&edited, section)
        {
            remove(&mut edited, header);
        }
    }
    edited
}

/// Removes `range`, and its line unless that has a comment.
fn remove(text: &mut String, range: Range<usize>) {
    let lines = lines_around(text, &range);
    let is_alone =
        text[lines.start..range.start].trim().is_empty() && text[range.end..lines.end].trim().is_empty();
    text.replace_range(if is_alone { lines } else { range }, "");
}

/// Widens `range` to whole lines.
fn lines_around(text: &str, range: &Range<usize>) -> Range<usize> {
    let start = text[..range.start].rfind('\n').map_or(0, |at| at + 1);
    let end = text[range.end..].find('\n').map_or(text.len(), |at| range.end + at + 1);
    start..end
}

/// Returns where the key at `path` and its value stand.
fn find_entry(text: &str, path: &[&str]) -> Option<(Range<usize>, Range<usize>)> {
    let (name, section) = path.split_last()?;
    let document = DeTable::parse(text).ok()?;

    let mut table = document.get_ref();
    for part in section {
        table = table.get(*part)?.get_ref().as_table()?;
    }
    let (key, value) = table.get_key_value(*name)?;
    Some((key.span(), value.span()))
}

/// Returns where `[section]` stands at the start of a line.
fn find_header(text: &str, section: &[&str]) -> Option<Range<usize>> {
    let header = format!("[{}]", section.join("."));
    let mut ranges = text.match_indices(&header).map(|(start, _)| start..start + header.len());
    ranges.find(|range| text[lines_around(text, range).start..range.start].trim().is_empty())
}

fn value_at<'t>(table: &'t Table, path: &[&str]) -> Option<&'t Value> {
    let (first, rest) = path.split_first()?;
    rest.iter().try_fold(table.get(*first)?, |value, name| value.get(*name))
}

/// Returns the comments of `text`. A `#` starts one if the text means the same without the rest of that line.
fn comments(text: &str) -> Vec<&str> {
    let Ok(meaning) = text.parse::<Table>() else { return Vec::new() };

    let mut comments = Vec::new();
    let mut last_end = 0;
    for (start, _) in text.match_indices('#') {
        let end = text[start..].find(['\r', '\n']).map_or(text.len(), |length| start + length);
        if start >= last_end && means(&[&text[..start], &text[end..]].concat(), &meaning) {
            comments.push(&text[start..end]);
            last_end = end;
        }
    }
    comments
}

fn means(text: &str, table: &Table) -> bool {
    text.parse::<Table>().is_ok_and(|parsed| parsed == *table)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Hall 2\n[runs] # see [http]\nmax_running = 2 # two cores\n";

    /// Asserts that the change of `key` that leads to the settings of `expected` also leads to its text.
    #[track_caller]
    fn assert_change(text: &str, key: &str, expected: &str) {
        let path: Vec<&str> = key.split('.').collect();
        assert_eq!(with_change(text, &path, &expected.parse().unwrap()), expected);
    }

    #[test]
    fn value_is_replaced_where_it_stands() {
        assert_change(TEXT, "runs.max_running", &TEXT.replace("= 2", "= 30"));
    }

    #[test]
    fn new_key_joins_its_section_or_gets_one() {
        assert_change(TEXT, "runs.max_crashes", &TEXT.replace("max_running", "max_crashes = 0\nmax_running"));
        assert_change(TEXT.trim_end(), "http.rate_per_s", &format!("{TEXT}\n[http]\nrate_per_s = 5\n"));
        assert_change("", "http.rate_per_s", "[http]\nrate_per_s = 5\n");
    }

    #[test]
    fn removed_key_takes_its_empty_section_along_and_leaves_the_comments() {
        assert_change(&format!("{TEXT}[nodes]\nfiles = [\n  'a',\n]\n"), "nodes.files", TEXT);
        assert_change(TEXT, "runs.max_running", "# Hall 2\n # see [http]\n # two cores\n");
    }

    #[test]
    fn inline_table_is_rewritten_below_its_comments() {
        let text = "edge = { name = 'press #2' } # Hall #2\n";

        assert_change(text, "edge.port", "# Hall #2\n[edge]\nname = \"press #2\"\nport = 1\n");
    }
}

//! A line diff for failed expectations and snapshots.

/// The number of equal lines that are shown on each side of a change.
const CONTEXT_LINES: usize = 3;
/// The maximum number of lines of a diff.
const MAX_LINES: usize = 200;
/// The maximum size of the table of common subsequences. Larger changes are shown as one replaced block.
const MAX_CELLS: usize = 4_000_000;

/// Returns the changed lines with their context: `-` for those only in `old`, `+` for those only in `new`.
pub(super) fn diff(old: &str, new: &str) -> String {
    let edits = edits(&old.lines().collect::<Vec<_>>(), &new.lines().collect::<Vec<_>>());
    let is_shown = |index: usize| {
        let near = index.saturating_sub(CONTEXT_LINES)..edits.len().min(index + CONTEXT_LINES + 1);
        edits[near].iter().any(|(sign, _)| *sign != ' ')
    };
    let mut lines = Vec::new();
    for (index, (sign, line)) in edits.iter().enumerate().filter(|(index, _)| is_shown(*index)) {
        if !lines.is_empty() && !is_shown(index - 1) {
            lines.push("  ...".to_owned());
        }
        lines.push(format!("{sign} {line}"));
    }
    if lines.len() > MAX_LINES {
        let more = lines.len() - MAX_LINES;
        lines.truncate(MAX_LINES);
        lines.push(format!("  ... and {more} more lines"));
    }
    lines.join("\n")
}

/// Returns each line with its sign.
fn edits<'t>(old: &[&'t str], new: &[&'t str]) -> Vec<(char, &'t str)> {
    let prefix = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let suffix =
        old[prefix..].iter().rev().zip(new[prefix..].iter().rev()).take_while(|(a, b)| a == b).count();
    let a = &old[prefix..old.len() - suffix];
    let b = &new[prefix..new.len() - suffix];
    let mut edits: Vec<_> = old[..prefix].iter().map(|line| (' ', *line)).collect();
    let mut i = 0;
    let mut j = 0;
    if a.len().saturating_mul(b.len()) <= MAX_CELLS {
        let common = common_lengths(a, b);
        while i < a.len() && j < b.len() {
            if a[i] == b[j] {
                edits.push((' ', a[i]));
                i += 1;
                j += 1;
            } else if common[i + 1][j] >= common[i][j + 1] {
                edits.push(('-', a[i]));
                i += 1;
            } else {
                edits.push(('+', b[j]));
                j += 1;
            }
        }
    }
    for (sign, lines) in [('-', &a[i..]), ('+', &b[j..]), (' ', &old[old.len() - suffix..])] {
        edits.extend(lines.iter().map(|line| (sign, *line)));
    }
    edits
}

/// Returns, at `[i][j]`, the length of the longest common subsequence of `a[i..]` and `b[j..]`.
fn common_lengths(a: &[&str], b: &[&str]) -> Vec<Vec<u32>> {
    let mut common = vec![vec![0; b.len() + 1]; a.len() + 1];
    for (i, old) in a.iter().enumerate().rev() {
        for (j, new) in b.iter().enumerate().rev() {
            common[i][j] =
                if old == new { common[i + 1][j + 1] + 1 } else { common[i + 1][j].max(common[i][j + 1]) };
        }
    }
    common
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diff_shows_changes_with_their_context() {
        let old = "a\n1\n2\n3\n4\n5\n6\n7\nb\n";
        let new = "A\n1\n2\n3\n4\n5\n6\n7\nb\nc\n";
        assert_eq!(diff(old, new), "- a\n+ A\n  1\n  2\n  3\n  ...\n  6\n  7\n  b\n+ c");
        assert_eq!(diff(old, old), "");
    }

    #[test]
    fn long_diff_is_cut() {
        let old = "a\n".repeat(3000);
        let new = "b\n".repeat(3000);
        assert!(diff(&old, &new).ends_with("- a\n  ... and 5800 more lines"));
    }
}

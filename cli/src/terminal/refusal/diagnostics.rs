//! Compiler-style diagnostics: message, location, source line and hint.
//!
//! ```text
//! error[config.unknown]: Filter has no parameter `operater`
//!   --> flow.yaml:12:7 (nodes.large.config.operater)
//!    |
//! 12 |       operater: ">"
//!    |       ^^^^^^^^
//!    = help: did you mean `operator`?
//! ```

use std::io::{self, Write};

use kailash_core::{
    format::Position,
    secrets::{is_request_part, mask_line},
    validate::Issue,
};

use crate::terminal::{
    refusal::{Refusal, source::SourceText},
    term::{TermPainter, columns, sanitize},
};

/// The maximum number of issues to print. Further issues are only counted.
const MAX_PRINTED_ISSUES: usize = 50;
/// The maximum number of characters to show of a source line.
const MAX_LINE_CHARS: usize = 100;

/// Prints the issues, followed by their count.
pub(crate) fn print(out: &mut impl Write, refusal: &Refusal, paint: TermPainter) -> io::Result<()> {
    for issue in refusal.issues.iter().take(MAX_PRINTED_ISSUES) {
        print_issue(out, issue, refusal, paint)?;
    }
    let errors = refusal.issues.iter().filter(|issue| issue.is_error()).count();
    let warnings = refusal.issues.len() - errors;
    if refusal.issues.len() > MAX_PRINTED_ISSUES {
        writeln!(out, "... and {} more", refusal.issues.len() - MAX_PRINTED_ISSUES)?;
    }
    let counts = [(errors, "error"), (warnings, "warning")];
    let parts = counts.iter().filter(|(count, _)| *count > 0).map(|(count, noun)| plural(*count, noun));
    let parts: Vec<String> = parts.collect();
    if refusal.issues.len() > 1 {
        let name = refusal.name().map(|name| format!("{}: ", sanitize(name))).unwrap_or_default();
        writeln!(out, "{name}{}", paint.bold(parts.join(", ")))?;
    }
    Ok(())
}

/// Formats `count` with the singular or plural of `noun`.
pub(crate) fn plural(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Returns the text that holds `issue`, which may be that of a sub-flow, and the place of the issue in it.
pub(crate) fn resolve<'s>(
    issue: &Issue,
    source: Option<&'s SourceText>,
) -> (Option<&'s SourceText>, Option<String>) {
    match (source, &issue.place) {
        (Some(source), Some(place)) if !is_param_issue(issue) => {
            let (source, place) = source.resolve(place);
            (Some(source), Some(place).filter(|place| !place.is_empty()))
        }
        _ => (source, issue.place.clone()),
    }
}

/// Returns the position of `issue` in the text that holds it. Issues of run parameters have none.
pub(crate) fn position(issue: &Issue, source: Option<&SourceText>) -> Option<Position> {
    let place = issue.place.as_deref().filter(|_| !is_param_issue(issue))?;
    let (source, place) = source?.resolve(place);
    source.position(&place)
}

fn is_param_issue(issue: &Issue) -> bool {
    issue.code.starts_with("param.")
}

/// An excerpt cannot mask such a secret: the body has a syntax of its own, and may span lines.
fn is_secret_in_body(issue: &Issue) -> bool {
    let field = issue.place.as_deref().and_then(|place| place.rsplit('.').next()?.split('[').next());
    issue.code == "config.secret" && field.is_some_and(is_request_part)
}

fn print_issue(out: &mut impl Write, issue: &Issue, refusal: &Refusal, paint: TermPainter) -> io::Result<()> {
    let code = &issue.code;
    let label = if issue.is_error() {
        paint.red(format!("error[{code}]"))
    } else {
        paint.yellow(format!("warning[{code}]"))
    };
    let mut message = sanitize(&issue.message).replace('\n', "\n  ");
    if let Some(node) = issue.node.as_deref().filter(|node| !issue.message.contains(&format!("`{node}`"))) {
        message = format!("node `{}`: {message}", sanitize(node));
    }
    writeln!(out, "{label}: {}", paint.bold(message))?;

    let at = position(issue, refusal.source.as_deref());
    let (source, written_place) = resolve(issue, refusal.source.as_deref());
    let name = source.map(|source| source.name.as_str()).or(refusal.name());
    let margin = at.map_or(2, |at| at.line.to_string().len() + 1);
    let place =
        written_place.as_deref().map(|place| if is_param_issue(issue) { "run parameters" } else { place });
    let place = place.filter(|place| !place.starts_with("line "));
    let location = match (name.filter(|_| !is_param_issue(issue)), at, place) {
        (Some(name), Some(at), Some(place)) => format!("{name}:{}:{} ({place})", at.line, at.column),
        (Some(name), Some(at), None) => format!("{name}:{}:{}", at.line, at.column),
        (Some(name), None, Some(place)) => format!("{name} ({place})"),
        (Some(name), None, None) => match written_place.as_deref() {
            Some(line) => format!("{name}, {line}"),
            None => name.to_owned(),
        },
        (None, _, Some(place)) => place.to_owned(),
        (None, ..) => String::new(),
    };
    if !location.is_empty() {
        writeln!(out, "{:margin$}{} {}", "", paint.cyan("-->"), sanitize(&location))?;
    }
    if let (Some(at), Some(source)) = (at, source)
        && !refusal.issues.iter().any(is_secret_in_body)
    {
        print_excerpt(out, at, source, margin, paint)?;
    }
    if let Some(hint) = &issue.hint {
        let hint = sanitize(hint).replace('\n', "\n          ");
        writeln!(out, "{:margin$} {} {}: {hint}", "", paint.cyan("="), paint.green("help"))?;
    }
    Ok(())
}

fn print_excerpt(
    out: &mut impl Write,
    at: Position,
    source: &SourceText,
    margin: usize,
    paint: TermPainter,
) -> io::Result<()> {
    let Some(line) = source.line(at.line) else { return Ok(()) };
    let bar = paint.cyan("|");
    let start: String = line.chars().take(at.column.saturating_sub(1)).collect();
    let (visible, indent, marked) = window(&mask_line(line), mask_line(&start).chars().count() + 1);
    writeln!(out, "{:margin$} {bar}", "")?;
    let number = format!("{:>width$}", at.line, width = margin - 1);
    writeln!(out, "{}  {bar} {visible}", paint.cyan(number))?;
    writeln!(out, "{:margin$} {bar} {indent}{}", "", paint.red("^".repeat(marked)))
}

/// Returns the part of `line` around `column`, the indent of the marker, and the width of the marker.
fn window(line: &str, column: usize) -> (String, String, usize) {
    let safe = |c: char| if c.is_control() && c != '\t' { '\u{fffd}' } else { c };
    let chars: Vec<char> = line.chars().map(safe).collect();
    let at = column.saturating_sub(1).min(chars.len());
    let from = if chars.len() <= MAX_LINE_CHARS { 0 } else { at.saturating_sub(MAX_LINE_CHARS / 2) };
    let to = chars.len().min(from + MAX_LINE_CHARS);
    let mut visible: String = chars[from..to].iter().collect();
    let width = |part: &[char]| columns(&part.iter().collect::<String>());
    let spaces: Vec<String> =
        chars[from..at].split(|c| *c == '\t').map(|part| " ".repeat(width(part))).collect();
    let mut indent = spaces.join("\t");
    if from > 0 {
        visible.insert(0, '…');
        indent.push(' ');
    }
    if to < chars.len() {
        visible.push('…');
    }
    let is_in_word = |c: char| c.is_alphanumeric() || "_-.".contains(c) || width(&[c]) == 0;
    let marked = match chars.get(at) {
        Some(quote @ ('"' | '\'')) => {
            chars[at + 1..to].iter().position(|c| c == quote).map_or(1, |length| length + 2)
        }
        Some(_) => chars[at..to].iter().take_while(|c| is_in_word(**c)).count(),
        None => 0,
    };
    (visible, indent, width(&chars[at..at + marked]).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_covers_a_key_with_its_quotes() {
        assert_eq!(window(r#"  "operater": 1"#, 3), (r#"  "operater": 1"#.into(), "  ".into(), 10));
        assert_eq!(window("\tfield: x", 2), ("\tfield: x".into(), "\t".into(), 5));
        assert_eq!(window("x", 9), ("x".into(), " ".into(), 1));
    }

    #[test]
    fn marker_is_aligned_after_wide_characters() {
        assert_eq!(window("温度: { 種類: x }", 7), ("温度: { 種類: x }".into(), " ".repeat(8), 4));
        assert_eq!(window("e\u{301}: e\u{301}t", 5), ("e\u{301}: e\u{301}t".into(), " ".repeat(3), 2));
    }

    #[test]
    fn long_line_is_cropped_around_the_marker() {
        let line = format!("{}KEY{}", " ".repeat(500), ".".repeat(500));
        let (visible, indent, _) = window(&line, 501);
        assert_eq!(visible.chars().count(), MAX_LINE_CHARS + 2);
        assert_eq!(visible.chars().nth(indent.chars().count()), Some('K'));
    }

    #[test]
    fn single_issue_prints_its_location_and_hint() {
        let issue = Issue::error("x.y", "bad").at("nodes.a").hint("do it so");
        let refusal = Refusal::in_file("f.json", issue);
        let mut out = Vec::new();
        print(&mut out, &refusal, TermPainter::none()).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert_eq!(text, "error[x.y]: bad\n  --> f.json (nodes.a)\n   = help: do it so\n");
    }

    #[test]
    fn only_a_secret_in_a_body_hides_the_excerpts() {
        let hides = |place: &str| is_secret_in_body(&Issue::warning("config.secret", "a secret").at(place));
        assert!(hides("nodes.a.config.body") && hides("nodes[0].config.data[1]"));
        assert!(!hides("nodes.a.config.headers.Cookie"));
    }
}

//! Comments, messages, help and pages use the field's standard terms.

use crate::language::files;

/// Each banned phrase, and what to write instead.
const BANNED: [(&str, &str); 17] = [
    ("whoever", "the actor's name"),
    ("nobody", "the actor's name"),
    ("somebody", "the actor's name"),
    ("anybody", "the actor's name"),
    ("everybody", "the actor's name"),
    ("told", "reported, returned, notified"),
    ("anew", "again, restart"),
    ("put aside", "suspended, dead-lettered"),
    ("lies aside", "is suspended"),
    ("under way", "running, in flight"),
    ("goes on", "continues, resumes"),
    ("stands still", "is paused"),
    ("acts on the world", "has side effects"),
    ("carried out", "applied, executed"),
    ("taken for gone", "declared dead"),
    ("leans on", "depends on"),
    ("spoilt", "corrupted"),
];

/// Returns the first banned phrase in `text`, ignoring code in backticks and names such as `a.b` and `a_b`.
fn banned_phrase(text: &str) -> Option<(&'static str, &'static str)> {
    // Most lines of code have no prose.
    if text.is_empty() {
        return None;
    }

    let prose = text.split('`').step_by(2).collect::<Vec<_>>().join(" _ ").to_lowercase();
    let words: Vec<_> =
        prose.split_whitespace().map(|word| word.trim_matches(|c| ".,;:!?()*\"".contains(c))).collect();
    let line = format!(" {} ", words.join(" "));
    BANNED.into_iter().find(|(phrase, _)| line.contains(&format!(" {phrase} ")))
}

/// Returns the comment or the sentences in the string literals of a line of Rust.
fn rust_prose(line: &str) -> String {
    if let Some(comment) = line.trim_start().strip_prefix("//") {
        return comment.to_owned();
    }
    // A literal that starts with a capital word is a command, such as one of Redis.
    let is_command = |text: &str| {
        text.split(' ').next().is_some_and(|word| word.chars().all(char::is_uppercase) && word.len() > 3)
    };
    let literals = line.split('"').skip(1).step_by(2);
    literals.filter(|text| text.contains(' ') && !is_command(text)).collect::<Vec<_>>().join(" _ ")
}

fn assert_plain(extensions: &[&str], prose: impl Fn(&str) -> String) {
    let mut violations = Vec::new();
    for (path, text) in files(extensions) {
        for (index, line) in text.lines().enumerate() {
            if let Some((phrase, instead)) = banned_phrase(&prose(line)) {
                violations.push(format!("{path}:{}: instead of `{phrase}` write: {instead}", index + 1));
            }
        }
    }
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn phrases_are_found_in_prose_but_not_in_code() {
    assert!(banned_phrase(&rust_prose("    /// Nobody reads it.")).is_some());
    assert!(banned_phrase(&rust_prose(r#"warn!(%run, "the run was put aside");"#)).is_some());
    assert!(banned_phrase(&rust_prose(r#"#[serde(rename = "told")]"#)).is_none());
    assert!(banned_phrase("The field `told` holds the response.").is_none());
}

#[test]
fn comments_messages_and_help_have_no_banned_phrase() {
    assert_plain(&["rs"], rust_prose);
}

#[test]
fn pages_have_no_banned_phrase() {
    assert_plain(&["md", "html", "js"], str::to_owned);
}

#[test]
fn pages_cite_no_issue_numbers() {
    for (path, text) in files(&["md"]) {
        let text = text.to_lowercase();
        let mut citations =
            ["issue ", "issue #", " (#"].into_iter().flat_map(|prefix| text.split(prefix).skip(1));
        assert!(
            !citations.any(|rest| rest.starts_with(|c: char| c.is_ascii_digit())),
            "{path} cites an issue"
        );
    }
}

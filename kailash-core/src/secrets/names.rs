//! Decides by its name whether a value is a secret.

use std::sync::LazyLock;

/// Only the end of a longer name is read, which bounds the work.
const MAX_NAME_BYTES: usize = 128;

/// The terms for secrets, without separators.
const TERMS: &[&str] = &[
    "accesskey",
    "apikey",
    "authorization",
    "cookie",
    "credential",
    "passphrase",
    "passwd",
    "password",
    "privatekey",
    "secret",
    "secretkey",
    "signingkey",
    "subscriptionkey",
    "token",
];
/// Terms that count only as whole words, because they are also parts of others.
const SHORT_TERMS: &[&str] = &["auth", "bearer", "creds", "jwt", "key", "pass", "pat", "pwd"];
/// Words for things that are secret only sometimes.
const VAGUE_WORDS: &[&str] = &["cert", "dsn", "keys", "pin", "private", "salt", "session"];
/// The same for parts of names.
const VAGUE_PARTS: &[&str] = &["connectionstring", "databaseurl", "dburl", "passw", "redisurl"];
/// Words that make a token a position in a listing.
const PAGING_WORDS: &[&str] = &["continuation", "next", "page"];
/// Words that make a name that of a quantity, as in `max_tokens`.
const QUANTITY_WORDS: &[&str] = &["count", "max", "min", "total"];
/// Words before `key` that make it an identifier of data.
const DATA_KEYS: &[&str] = &[
    "cache",
    "foreign",
    "group",
    "idempotency",
    "input",
    "limit",
    "object",
    "output",
    "partition",
    "primary",
    "public",
    "routing",
    "sort",
];

/// The [letters](letter_set) of each term and word that can mark a secret.
static TERM_LETTERS: LazyLock<Vec<u32>> = LazyLock::new(|| {
    let terms = [TERMS, SHORT_TERMS, VAGUE_WORDS, VAGUE_PARTS].concat();
    terms.iter().map(|term| letter_set(term.as_bytes())).collect()
});

/// How clearly a name marks a secret. The more a false alarm costs, the higher the level to require.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Secrecy {
    /// Nothing suggests a secret.
    Unlikely,
    /// Enough to ask for a permission, as for `DATABASE_URL`.
    Possible,
    /// Enough to mask the value in logs, settings and results, as for `password_hash`.
    Likely,
    /// Enough to warn of a document and to remove a header, as for `client_secret`.
    Certain,
}

impl Secrecy {
    /// Judges the name of a field, header, parameter, setting or variable.
    #[must_use]
    pub fn of(name: &str) -> Self {
        let end = &name.as_bytes()[name.len().saturating_sub(MAX_NAME_BYTES)..];

        // A name can contain a term only if it has all letters of that term. This quick test rules out most names,
        // which matters because a flow judges each field of the items that it previews.
        let letters = letter_set(end);
        if TERM_LETTERS.iter().all(|term| term & letters != *term) {
            return Self::Unlikely;
        }
        Self::of_words(end)
    }

    fn of_words(end: &[u8]) -> Self {
        let spaced = lowercase_words(end);
        let words: Vec<&str> = spaced.split_ascii_whitespace().collect();
        let joined = words.concat();
        let has_word = |list: &[&str]| words.iter().any(|word| list.contains(word));
        let has_part = |list: &[&str]| list.iter().any(|part| joined.contains(part));
        if let Some(before) = TERMS.iter().find_map(|term| joined.strip_suffix(term)) {
            let is_paging = PAGING_WORDS.iter().any(|word| before == *word || words.first() == Some(word));
            return if is_paging && joined.ends_with("token") { Self::Likely } else { Self::Certain };
        }
        // A field such as `customer_key` is usually data, unlike `STRIPE_KEY` or `X-Shop-Key`.
        let is_variable_or_header = words.first() == Some(&"x") || !end.iter().any(u8::is_ascii_lowercase);
        match words.as_slice() {
            ["key"] => Self::Possible,
            [.., kind, "key"] if DATA_KEYS.contains(kind) && !has_part(TERMS) => Self::Possible,
            [.., _, "pass" | "pwd"] => Self::Certain,
            [.., _, last] if is_variable_or_header && SHORT_TERMS.contains(last) => Self::Certain,
            [.., last] if SHORT_TERMS.contains(last) => Self::Likely,
            _ if has_part(TERMS) => {
                if has_word(QUANTITY_WORDS) {
                    Self::Possible
                } else {
                    Self::Likely
                }
            }
            _ if has_word(SHORT_TERMS) || has_word(VAGUE_WORDS) || has_part(VAGUE_PARTS) => Self::Possible,
            _ => Self::Unlikely,
        }
    }
}

/// Returns one bit for each letter of the alphabet that occurs in `name`, in either case.
fn letter_set(name: &[u8]) -> u32 {
    let mut letters = 0;
    for byte in name {
        if byte.is_ascii_alphabetic() {
            letters |= 1 << (byte.to_ascii_lowercase() - b'a');
        }
    }
    letters
}

/// Returns the words of `name` with spaces between them: `db pass` for `DB_PASS` and `dbPass`.
fn lowercase_words(name: &[u8]) -> String {
    let mut words = String::with_capacity(name.len());
    let mut follows_lowercase = false;
    for byte in name {
        if follows_lowercase && byte.is_ascii_uppercase() {
            words.push(' ');
        }
        words.push(if byte.is_ascii_alphabetic() { char::from(byte.to_ascii_lowercase()) } else { ' ' });
        follows_lowercase = byte.is_ascii_lowercase();
    }
    words
}

/// Returns whether a value under `name` is a secret: [`Secrecy::Certain`].
#[must_use]
pub fn is_secret_name(name: &str) -> bool {
    // Validation asks for every text of a document, and the last letters rule out most names.
    let mut letters = name.bytes().rev().take(MAX_NAME_BYTES).filter(u8::is_ascii_alphabetic);
    let mut end = [0; 3];
    end.fill_with(|| letters.next().unwrap_or_default().to_ascii_lowercase());
    end.reverse();
    TERMS.iter().chain(SHORT_TERMS).any(|term| term.as_bytes().ends_with(&end))
        && Secrecy::of(name) == Secrecy::Certain
}

/// Returns whether a value under `name` is left out of diagnostics: at least [`Secrecy::Likely`].
#[must_use]
pub fn is_sensitive_name(name: &str) -> bool {
    Secrecy::of(name) >= Secrecy::Likely
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    fn pieces_of_names() -> Vec<&'static str> {
        let others: &[&str] = &["_", "-", "X", "7", "ö", "KEY", "Pass", "to", "ken", "id", "db", "URL"];
        [TERMS, SHORT_TERMS, VAGUE_WORDS, VAGUE_PARTS, PAGING_WORDS, QUANTITY_WORDS, DATA_KEYS, others]
            .concat()
    }

    proptest! {
        #[test]
        fn letters_rule_out_only_names_without_a_secret_word(pieces in vec(select(pieces_of_names()), 1..4)) {
            let name = pieces.concat();
            prop_assert_eq!(Secrecy::of(&name), Secrecy::of_words(name.as_bytes()));
        }
    }

    #[test]
    fn names_are_judged_by_their_words() {
        for (expected, names) in [
            (Secrecy::Certain, "DB_PASS dbPwd STRIPE_KEY X-Shop-Key client_secret PGPASSWORD GH_TOKEN_2"),
            (Secrecy::Certain, "Proxy-Authorization apiKey aws_secret_access_key PAGERDUTY_TOKEN"),
            (Secrecy::Likely, "stripe_key password_hash credentials auth pwd nextPageToken"),
            (Secrecy::Possible, "key SORT_KEY X-Idempotency-Key max_tokens DATABASE_URL session_id"),
            (Secrecy::Unlikely, "INGEST_URL KEYBOARD PATH AUTHOR bypass pattern größe"),
        ] {
            for name in names.split(' ') {
                assert_eq!(Secrecy::of(name), expected, "{name}");
                assert_eq!(is_secret_name(name), expected == Secrecy::Certain, "{name}");
            }
        }
    }
}

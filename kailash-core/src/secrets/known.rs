//! The secrets that this process has read. They are masked by value, wherever a message repeats them.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        RwLock,
        atomic::{AtomicBool, Ordering},
    },
};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD},
};

use super::{
    MIN_SECRET_BYTES, assignment_ranges, is_secret_name, percent::PercentDecoded, url_secret_ranges,
};
use crate::{expr::encode_url_part, locks::RwLockExt};

/// The values of one source that stay known. A server may still repeat the token before the present one.
const VALUES_PER_SOURCE: usize = 3;

/// The path of a web address counts as its secret from this length on. Shorter ones, such as `/invoke`, are common.
const MIN_SECRET_PATH_BYTES: usize = 16;

/// A segment or a value of a secret address counts by itself from this length on.
const MIN_TOKEN_BYTES: usize = 12;

/// The newest values of each source, such as `env:TOKEN`. A file whose token changes every hour thus takes no more room
/// over the years.
static KNOWN: RwLock<BTreeMap<String, Vec<KnownSecret>>> = RwLock::new(BTreeMap::new());

/// Spares the lock in a process without secrets.
static HAS_ANY: AtomicBool = AtomicBool::new(false);

struct KnownSecret {
    value: String,
    spellings: Vec<String>,
}

/// Records that `source` holds the secret `value`. From now on errors, previews and logs show [`MASK`](super::MASK) in
/// its place, also where it is quoted, URL-encoded or in Base64. A secret of fewer than six bytes is not searched.
pub fn register(source: &str, value: &str) {
    remember(source, value, || {
        let whole = value.trim();
        let mut parts = vec![whole.to_owned()];
        parts.extend(credentials_in(whole).map(str::to_owned));
        parts.extend(secret_parts_of_web_address(whole));
        parts
    });
}

/// Like [`register`], for the address of a server with its login. Only the login is masked, because an operator needs the
/// rest to understand a message.
pub fn register_address(source: &str, address: &str) {
    remember(source, address, || credentials_in(address).map(str::to_owned).collect());
}

fn remember(source: &str, value: &str, parts: impl FnOnce() -> Vec<String>) {
    let is_known = |values: &Vec<KnownSecret>| values.iter().any(|known| known.value == value);
    // The same source may be read as a whole secret and as an address, so the two are kept apart by their parts.
    let parts = parts();
    let source = format!("{source} {}", parts.len());
    if KNOWN.read_locked().get(&source).is_some_and(is_known) {
        return;
    }

    let mut all: Vec<String> = parts.iter().flat_map(|part| spellings(part)).collect();
    all.sort_unstable();
    all.dedup();

    let mut known = KNOWN.write_locked();
    let values = known.entry(source).or_default();
    if values.len() == VALUES_PER_SOURCE {
        values.remove(0);
    }
    values.push(KnownSecret { value: value.to_owned(), spellings: all });
    HAS_ANY.store(true, Ordering::Release);
}

/// Returns the passwords and tokens in a URL, or in a connection string such as `host=db password=x`.
fn credentials_in(text: &str) -> impl Iterator<Item = &str> {
    let ranges = url_secret_ranges(text).into_iter().chain(assignment_ranges(text, is_secret_name));
    ranges.map(|range| &text[range])
}

/// Returns the parts of a webhook's address that a message may show alone: its path, its query, and each long segment or
/// value, which is usually the token.
#[doc(hidden)]
#[must_use]
pub fn secret_parts_of_web_address(text: &str) -> Vec<String> {
    let after_scheme = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let Some((_, rest)) = after_scheme.and_then(|rest| rest.split_once(['/', '?'])) else {
        return Vec::new();
    };

    let mut parts: Vec<String> =
        rest.split('?').filter(|part| part.len() >= MIN_SECRET_PATH_BYTES).map(str::to_owned).collect();
    for piece in rest.split(['/', '?', '&']) {
        let value = piece.split_once('=').map_or(piece, |(_, value)| value);
        // A token has digits or capitals, unlike a word such as `notifications`.
        if value.len() >= MIN_TOKEN_BYTES
            && value.contains(|c: char| c.is_ascii_digit() || c.is_ascii_uppercase())
        {
            parts.push(PercentDecoded::of(value).text);
        }
    }
    parts
}

/// Returns `secret` as it is written in plain text, in quotes, in a URL or a form, and in Base64.
#[doc(hidden)]
#[must_use]
pub fn spellings(secret: &str) -> Vec<String> {
    if secret.len() < MIN_SECRET_BYTES {
        return Vec::new();
    }

    let in_url = encode_url_part(secret);
    let in_form = in_url.replace("%20", "+").replace("%2A", "*").replace('~', "%7E");
    let mut all = vec![secret.to_owned(), in_form.replace('+', "%20"), in_form, in_url];

    for quoted in [format!("{secret:?}"), serde_json::Value::from(secret).to_string()] {
        let content = &quoted[1..quoted.len() - 1];
        // JSON may escape a slash, which tokens in Base64 have.
        all.extend([content.to_owned(), content.replace('/', "\\/")]);
    }

    // After `user:` of a basic authentication, the groups of three bytes start at any offset.
    for rest in (0..3).map(|offset| &secret.as_bytes()[offset..]) {
        let whole_groups = &rest[..rest.len() / 3 * 3];
        all.extend([STANDARD_NO_PAD.encode(whole_groups), URL_SAFE_NO_PAD.encode(whole_groups)]);
    }
    all.push(STANDARD_NO_PAD.encode(secret));

    // A program may print a key of several lines one line at a time.
    if secret.contains('\n') {
        all.extend(
            secret
                .lines()
                .map(|line| line.trim().to_owned())
                .filter(|line| line.len() >= MIN_SECRET_PATH_BYTES),
        );
    }

    all.retain(|spelling| spelling.len() >= MIN_SECRET_BYTES);
    all
}

/// Returns the ranges of the known secrets in `text`, in order and without overlaps.
pub(super) fn known_ranges(text: &str) -> Vec<Range<usize>> {
    if text.len() < MIN_SECRET_BYTES || !HAS_ANY.load(Ordering::Acquire) {
        return Vec::new();
    }

    // Encoders differ in which characters they keep, and in the case of their digits.
    let decoded = text.contains('%').then(|| PercentDecoded::of(text));

    let mut found = Vec::new();
    for secret in KNOWN.read_locked().values().flatten() {
        for spelling in secret.spellings.iter().filter(|spelling| text.contains(spelling.as_str())) {
            found.extend(text.match_indices(spelling).map(|(start, _)| start..start + spelling.len()));
        }
        if let Some(decoded) = &decoded {
            found.extend(secret.spellings.iter().flat_map(|spelling| decoded.original_ranges(spelling)));
        }
        found.extend(cut_off_starts(text, &secret.value));
    }
    found.sort_unstable_by_key(|range| range.start);

    let mut ranges: Vec<Range<usize>> = Vec::new();
    for range in found {
        match ranges.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => ranges.push(range),
        }
    }
    ranges
}

/// Returns where `text` quotes the start of `secret` and then cuts it off with an ellipsis. The start of an address is
/// no secret.
fn cut_off_starts(text: &str, secret: &str) -> Vec<Range<usize>> {
    let Some(first) = secret.get(..MIN_SECRET_BYTES) else { return Vec::new() };
    if !text.contains('…') || secret.contains("://") {
        return Vec::new();
    }

    let mut ranges = Vec::new();
    for (start, _) in text.match_indices(first) {
        let common = text[start..].bytes().zip(secret.bytes()).take_while(|(a, b)| a == b).count();
        if text.get(start + common..).is_some_and(|rest| rest.starts_with('…')) {
            ranges.push(start..start + common);
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;

    use super::*;
    use crate::{Error, secrets::mask_known, value};

    #[test]
    fn every_spelling_of_a_secret_is_masked() {
        let secret = "s3 cr/et+\"4711\"&more";
        register("env:SPELLINGS", secret);

        assert_eq!(mask_known(&format!("wrong: {secret}.")), "wrong: ***.");
        assert_eq!(mask_known("?p=s3%20cr%2Fet%2B%224711%22%26more"), "?p=***");
        assert_eq!(mask_known("p=s3+cr%2Fet%2B%224711%22%26more"), "p=***");
        assert_eq!(mask_known(&format!("{secret:?}")), "\"***\"");
        assert_eq!(mask_known("100%: s3%20cr/et%2b%224711%22%26more."), "100%: ***.");
        assert_eq!(mask_known("wrong: s3 cr/et+…"), "wrong: ***…");
        for user in ["a:", "ab:", "abc:"] {
            let masked = mask_known(&STANDARD.encode(format!("{user}{secret}"))).into_owned();
            assert!(masked.contains("***"), "{masked}");
            assert!(masked.len() <= 15, "{masked}");
        }
    }

    #[test]
    fn error_repeats_no_secret_in_any_part() {
        register("env:IN_ERROR", "pw-in-an-error");
        let error = Error::invalid("test", "got pw-in-an-error")
            .at("pw-in-an-error")
            .with_hint("not pw-in-an-error")
            .with_source(std::io::Error::other("cause pw-in-an-error"))
            .with_item(&value!({"note": "pw-in-an-error"}));

        let shown = format!("{error:?}");
        assert!(!shown.contains("pw-in"), "{shown}");
    }

    #[test]
    fn address_of_a_server_loses_only_its_login() {
        register_address("env:DATABASE", "postgres://ada:login-of-the-db@db.example/orders");
        assert_eq!(mask_known("db.example/orders refuses login-of-the-db"), "db.example/orders refuses ***");
    }

    #[test]
    fn address_of_a_webhook_loses_its_path_and_its_query() {
        register("env:HOOK", "https://chat.example/hooks/T0123/B4567/abcdef?code=0123456789abcdef");

        assert_eq!(
            mask_known("https://chat.example/hooks/T0123/B4567/abcdef: 500"),
            "https://chat.example/***: 500"
        );
        assert_eq!(mask_known("sent code=0123456789abcdef"), "sent ***");
    }

    #[test]
    fn token_of_a_webhook_is_masked_by_itself() {
        register("env:TOKEN_HOOK", "https://chat.example/notifications/Token0123456?sig=Signature%2B789");

        assert_eq!(mask_known("notifications: Token0123456, Signature+789"), "notifications: ***, ***");
    }

    #[test]
    fn source_keeps_only_its_newest_values() {
        for number in 0..=VALUES_PER_SOURCE {
            register("file:rotating", &format!("rotating-token-{number}"));
        }

        assert_eq!(mask_known("rotating-token-0"), "rotating-token-0");
        assert_eq!(mask_known("rotating-token-1"), "***");
    }

    #[test]
    fn short_secret_is_not_searched() {
        register("env:SHORT", "true");
        assert_eq!(mask_known("it is true indeed"), "it is true indeed");
    }
}

//! Parses the `Link` header (RFC 8288, 3) to find the next page.

use reqwest::header::{HeaderMap, LINK};

/// Returns the unresolved target of the first link with the relation `next`.
pub(super) fn next_target(headers: &HeaderMap) -> Option<String> {
    let texts = headers.get_all(LINK).iter().filter_map(|value| value.to_str().ok());
    texts.into_iter().find_map(find_next)
}

fn find_next(mut text: &str) -> Option<String> {
    loop {
        text = text.trim_start_matches(|c: char| c == ',' || c.is_ascii_whitespace());
        let (target, rest) = text.strip_prefix('<')?.split_once('>')?;
        let (relation, has_anchor, rest) = parse_parameters(rest);
        // A link with an anchor refers to a resource other than this response.
        let is_next = relation.is_some_and(|relation| {
            relation.split_ascii_whitespace().any(|name| name.eq_ignore_ascii_case("next"))
        });
        if is_next && !has_anchor {
            return Some(target.to_owned());
        }
        text = rest;
    }
}

/// Parses the parameters of a link. Returns its relation, whether it has an anchor, and the remaining text.
fn parse_parameters(mut text: &str) -> (Option<String>, bool, &str) {
    let mut relation = None;
    let mut has_anchor = false;
    while let Some(rest) = text.trim_start().strip_prefix(';') {
        let rest = rest.trim_start();
        let end = rest.find(['=', ';', ',']).unwrap_or(rest.len());
        let (name, rest) = rest.split_at(end);
        let (value, rest) = match rest.strip_prefix('=') {
            Some(rest) => parse_value(rest.trim_start()),
            None => (String::new(), rest),
        };
        match name.trim().to_ascii_lowercase().as_str() {
            // Only the first `rel` applies.
            "rel" => relation = relation.or(Some(value)),
            "anchor" => has_anchor = true,
            _ => {}
        }
        text = rest;
    }
    (relation, has_anchor, text)
}

/// Parses a token or a quoted string. Returns it with the remaining text.
fn parse_value(text: &str) -> (String, &str) {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find([';', ',']).unwrap_or(text.len());
        let (token, rest) = text.split_at(end);
        return (token.trim().to_owned(), rest);
    };
    let mut value = String::new();
    let mut chars = quoted.char_indices();
    while let Some((index, c)) = chars.next() {
        match c {
            '"' => return (value, &quoted[index + 1..]),
            '\\' => value.extend(chars.next().map(|(_, c)| c)),
            _ => value.push(c),
        }
    }
    (value, "")
}

#[cfg(test)]
mod tests {
    use reqwest::header::HeaderValue;

    use super::*;

    fn next_of(texts: &[&str]) -> Option<String> {
        let mut headers = HeaderMap::new();
        for text in texts {
            headers.append(LINK, HeaderValue::try_from(*text).unwrap());
        }
        next_target(&headers)
    }

    #[test]
    fn next_link_is_found_among_other_links() {
        for text in [
            r#"<https://a.test/?page=2>; rel="next""#,
            r#"<https://a.test/?page=1>; rel="prev", <https://a.test/?page=2>; rel="next", <x>; rel=last"#,
            r#"<https://a.test/?page=2>;rel=next"#,
            r#"<https://a.test/?page=2>; title="a, \"b\"; rel=prev"; REL="last NEXT""#,
            r#"<y>; rel="prev"; rel="next" , <https://a.test/?page=2> ; rel = "next""#,
            r#"<z>; rel="next"; anchor="/other", <https://a.test/?page=2>; rel="next""#,
        ] {
            assert_eq!(next_of(&[text]).as_deref(), Some("https://a.test/?page=2"), "{text}");
        }
        assert_eq!(next_of(&[r#"<a>; rel="prev""#, r#"<b,c;d>; rel="next""#]).as_deref(), Some("b,c;d"));
    }

    #[test]
    fn header_without_a_next_link_yields_none() {
        for text in [
            "",
            "x",
            "<a>",
            "<a",
            r#"<a>; rel="nextish""#,
            r#"<a>; rel="next; title="#,
            r#"<a>; title="rel=next""#,
        ] {
            assert_eq!(next_of(&[text]), None, "{text}");
        }
        assert_eq!(next_of(&[]), None);
    }

    proptest::proptest! {
        #[test]
        fn parser_never_hangs_or_panics(text in "[<>;,=\" \\\\a-z]{0,40}") {
            find_next(&text);
        }
    }
}

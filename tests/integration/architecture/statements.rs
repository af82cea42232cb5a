//! Forbids statements that pack unrelated bindings into a tuple.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{is_punct, is_word, sources};

fn is_tuple(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Parenthesis
        && group.stream().into_iter().any(|token| is_punct(&token, ',')))
}

/// Returns the pattern of each `let` in `code` that takes apart a tuple which it has just built.
fn packed_bindings(code: TokenStream) -> Vec<String> {
    let tokens: Vec<_> = code.into_iter().collect();
    let mut patterns = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            patterns.extend(packed_bindings(group.stream()));
        } else if is_word(token, "let")
            && let [pattern, rest @ ..] = &tokens[index + 1..]
            && let Some(statement) = rest.split(|token| is_punct(token, ';')).next()
            && let Some([value]) = statement.splitn(2, |token| is_punct(token, '=')).nth(1)
            && is_tuple(pattern)
            && is_tuple(value)
        {
            patterns.push(pattern.to_string());
        }
    }
    patterns
}

#[test]
fn statements_pack_no_bindings_into_a_tuple() {
    let trees = [
        "benches",
        "cli",
        "examples",
        "host",
        "kailash-core",
        "kailash-edge",
        "kailash-runtime",
        "nodes",
        "src",
        "testing",
        "tests",
    ];
    let mut packed = Vec::new();
    for (path, text) in trees.into_iter().flat_map(sources) {
        if text.contains("let (") {
            let patterns = packed_bindings(text.parse().expect("Rust source"));
            packed.extend(patterns.iter().map(|pattern| format!("{path}: let {pattern}")));
        }
    }
    assert!(packed.is_empty(), "write one `let` for each binding: {packed:#?}");
}

#[test]
fn only_an_unconditional_tuple_counts_as_packed() {
    let count = |code: &str| packed_bindings(code.parse().expect("Rust source")).len();
    assert_eq!(count("fn f() { let (a, b) = (x, y); let (c, d): (u8, u8) = (1, 2); }"), 2);
    assert_eq!(count("let (a, b) = pair(x, y); let (Some(a), Some(b)) = (x, y) else { return };"), 0);
}

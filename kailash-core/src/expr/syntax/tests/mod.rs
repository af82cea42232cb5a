//! Holds the parser to the behaviour of minijinja, through that crate's stable interface.

mod parenthesized;
mod sources;

use minijinja::{Environment, ErrorKind, Value, context};
use proptest::{prelude::*, test_runner::RngSeed};

use self::parenthesized::parenthesized;
use super::{Lexer, SourceKind, SyntaxError, Token, parse_expression, parse_template};
use crate::{
    expr::{Expr, Template},
    value,
};

/// Asserts that both parsers accept `source`, or give the same reason on the same line.
pub(in crate::expr) fn assert_same_verdict(source: &str, kind: SourceKind) {
    if has_invalid_token_after_string(source, kind) {
        return;
    }

    let engine = Environment::new();
    let (ours, theirs) = match kind {
        SourceKind::Expression => (parse_expression(source).err(), engine.compile_expression(source).err()),
        SourceKind::Template => (parse_template(source).err(), engine.template_from_str(source).err()),
    };

    match theirs {
        // The engine reads the escapes of a string before it knows whether one may stand there.
        Some(error) if error.kind() == ErrorKind::BadEscape => assert!(ours.is_some(), "{source:?}"),
        // Only the errors of templates show their line.
        theirs if kind == SourceKind::Expression => {
            let theirs = theirs.map(SyntaxError::from);
            assert_eq!(ours.map(|error| error.message), theirs.map(|error| error.message), "{source:?}");
        }
        theirs => assert_eq!(ours, theirs.map(SyntaxError::from), "{source:?}"),
    }
}

/// The engine loses the error of such a token, and takes the source to end after the string.
fn has_invalid_token_after_string(source: &str, kind: SourceKind) -> bool {
    let mut lexer = Lexer::new(source, kind);
    let mut is_after_string = false;
    loop {
        match lexer.next_token() {
            Ok(Token::End) => return false,
            Ok(token) => is_after_string = matches!(token, Token::Quoted(_)),
            Err(_) => return is_after_string,
        }
    }
}

/// Evaluates `source` with the engine alone, and describes the result.
fn engine_result(source: &str) -> String {
    let mut engine = Environment::new();
    engine.add_function("f", |arguments: &[Value]| format!("{arguments:?}"));

    let variables = context! { a => 2, b => 3, xs => vec![4, 0, 1], m => context! { k => vec![5, 6] } };
    match engine.compile_expression(source).and_then(|expression| expression.eval(variables)) {
        Ok(value) => format!("{value:?}"),
        Err(error) => format!("{}: {:?}", error.kind(), error.detail()),
    }
}

fn assert_same_meaning(source: &str) {
    assert_same_verdict(source, SourceKind::Expression);

    let Ok(tree) = parse_expression(source) else { return };
    let printed = parenthesized(&tree);

    // In `a + not`, the keyword is a name. It cannot be one in parentheses.
    if !printed.contains("(not)") {
        assert_eq!(engine_result(&printed), engine_result(source), "{source:?} was read as {printed:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1500,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn expression_means_what_it_means_to_the_engine(source in sources::expression()) {
        assert_same_meaning(&source);
    }

    #[test]
    fn literal_means_what_it_means_to_the_engine(source in sources::literal()) {
        assert_same_meaning(&source);
    }

    #[test]
    fn damaged_expression_gets_the_verdict_of_the_engine(source in sources::damaged(sources::expression())) {
        assert_same_meaning(&source);
    }

    #[test]
    fn template_renders_as_in_the_engine(source in sources::template()) {
        let variables = value!({"a": 2, "b": 0, "xs": [4, 0, 1], "pairs": [[1, [2, 3]]]}).into_map().unwrap();
        let context = crate::expr::to_jinja(&variables.clone().into());
        let expected = Environment::new().render_str(&source, context).unwrap();

        prop_assert_eq!(Template::compile(&source).unwrap().render(variables).unwrap(), expected);
    }

    #[test]
    fn damaged_template_gets_the_verdict_of_the_engine(source in sources::damaged(sources::template())) {
        assert_same_verdict(&source, SourceKind::Template);
    }
}

#[test]
fn limits_are_those_of_the_engine() {
    for depth in [74, 75] {
        let source = format!("{}1{}", "(".repeat(depth), ")".repeat(depth));
        assert_same_verdict(&source, SourceKind::Expression);
    }
    for depth in [148, 149] {
        let source = "{% if a %}".repeat(depth) + &"{% endif %}".repeat(depth);
        assert_same_verdict(&source, SourceKind::Template);
    }
    for count in [2000, 2001] {
        assert_same_verdict(&format!("f({})", "1,".repeat(count)), SourceKind::Expression);
    }
}

#[test]
fn invalid_token_after_a_string_does_not_end_the_expression() {
    let error = Expr::compile("state == 'on' && celsius > 80").unwrap_err();

    assert_eq!(error.message(), "`state == 'on' && celsius > 80`: unexpected character");
    assert_eq!(error.hint(), Some("for `a && b` write `a and b`"));
}

#[test]
fn statements_about_other_templates_are_refused() {
    for statement in ["block a", "extends 'a'", "include 'a'", "import 'a' as a", "from 'a' import a"] {
        let error = Template::compile(&format!("{{% {statement} %}}")).unwrap_err();

        assert_eq!(error.code(), "template.syntax", "{statement}");
        assert!(error.message().ends_with("are not supported: use a macro"), "{error}");
    }
}

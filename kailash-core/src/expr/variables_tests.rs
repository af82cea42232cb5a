//! Tests of the free variables of expressions and templates.

use proptest::{
    prelude::{Strategy, prop_oneof},
    sample::select,
    strategy::ValueTree,
    test_runner::TestRunner,
};

use super::{
    Expr, Template, Variable,
    variables::{ITEM_FILTERS, STRICT_FILTERS},
};
use crate::{Map, value};

/// Lists the names, each optional one with a question mark.
fn summary(variables: &[Variable]) -> String {
    let name = |variable: &Variable| format!("{}{}", variable.name, if variable.required { "" } else { "?" });
    variables.iter().map(name).collect::<Vec<_>>().join(" ")
}

#[test]
fn expression_requires_only_what_every_evaluation_needs() {
    for (source, expected) in [
        ("b * a + -c ~ d.e[0]", "a b c d"),
        ("a and b or c", "a b? c?"),
        ("a if b else c + 1", "a? b c?"),
        ("a if a is defined else 0", "a?"),
        ("a|default(b) + c|length", "a? b? c"),
        ("a|default(0) + a", "a"),
        ("a.b|default(0)", "a"),
        ("a < b < c", "a b c?"),
        ("[a, {'k': b}]", "a b"),
        ("[a]|length + [b]|sum", "a? b"),
        ("{'k': a, 'k': 1}", "a?"),
        ("a[b] ~ c[d:]", "a b? c d?"),
        ("range(a)|join(b)", "a? b?"),
        ("total(1)", ""),
    ] {
        assert_eq!(summary(Expr::compile(source).unwrap().variables()), expected, "{source}");
    }
}

#[test]
fn template_variables_follow_scopes_and_branches() {
    for (source, expected) in [
        ("{{ a }} {{ [b] }}", "a b?"),
        ("{% if a %}{{ b }}{% elif c %}{% else %}{{ d }}{% endif %}", "a b? c? d?"),
        ("{% for k, v in a if v %}{{ k ~ b ~ loop.index }}{% else %}{{ c }}{% endfor %}", "a b? c?"),
        ("{% for a in a %}{% set b = 1 %}{% endfor %}{{ b }}", "a b"),
        ("{% set a = b %}{% set c = c + 1 %}{{ a }}", "b? c"),
        ("{% if a %}{% set b = 1 %}{% endif %}{{ b }}", "a"),
        ("{% with a = 1 %}{{ a + b }}{% endwith %}{{ a }}", "a b"),
        ("{% set a %}{{ b }}{% endset %}{% filter upper %}{{ a ~ c }}{% endfilter %}", "b c"),
        ("{% set ns = namespace(n=0) %}{% set ns.n = 1 %}{{ ns.n }}", ""),
    ] {
        assert_eq!(summary(Template::compile(source).unwrap().variables()), expected, "{source}");
    }
}

#[test]
fn listed_filters_reject_an_undefined_operand() {
    let operands = STRICT_FILTERS.iter().chain(&ITEM_FILTERS).map(|filter| ("a", filter));
    for (operand, filter) in operands.chain(ITEM_FILTERS.iter().map(|filter| ("[a]", filter))) {
        for arguments in ["", "(1)", "('k')", "('k', 'l')", "(attribute='k')", "(attribute='k', default=1)"] {
            let source = format!("({operand}|{filter}{arguments}) is defined");
            assert!(Expr::compile(&source).unwrap().eval(Map::new()).is_err(), "{source}");
        }
    }
}

/// Replaces `@1`, `@2` and so on in `form` with `parts`.
fn fill(form: &str, parts: &[&str]) -> String {
    (1..).zip(parts).fold(form.to_owned(), |text, (number, part)| text.replace(&format!("@{number}"), part))
}

#[rustfmt::skip]
const EXPRESSION_FORMS: &[&str] = &[
    "@1 + @2", "@1 * @2", "@1 ~ @2", "-@1", "not @1", "@1 == @2", "@1 in @2", "@1 < @2 < @3", "@1 and @2", "@1 or @2",
    "@1 if @2 else @3", "@1 if @2", "@1 is defined", "@1 is none", "@1 is eq(@2)", "@1|default(@2)", "@1|length",
    "@1|string", "@1|escape", "@1|reverse", "@1|first", "@1|sum", "@1|join(@2)", "@1|tojson", "@1.k", "@1[@2]",
    "@1[@2:]", "[@1, @2]", "(@1, @2)", "{'k': @1, 'l': @2}", "{'k': @1, 'k': @2}", "{@1: @2}", "dict(k=@1)",
];

const STATEMENT_FORMS: &[&str] = &[
    "@1@2",
    "{% if @3 %}@1{% else %}@2{% endif %}",
    "{% for a in @3 %}@1{% else %}@2{% endfor %}",
    "{% for a in [1] %}@1{% endfor %}@2",
    "{% set b = @3 %}@1",
    "{% set c %}@1{% endset %}@2",
    "{% with a = @3 %}@1{% endwith %}@2",
    "{% filter upper %}@1{% endfilter %}@2",
];

fn expressions() -> impl Strategy<Value = String> {
    let leaves = select(vec!["a", "b", "c", "a", "b", "c", "0", "1", "'k'", "[]"]).prop_map(str::to_owned);
    leaves.prop_recursive(3, 12, 3, |inner| {
        (select(EXPRESSION_FORMS), inner.clone(), inner.clone(), inner)
            .prop_map(|(form, a, b, c)| format!("({})", fill(form, &[&a, &b, &c])))
    })
}

fn templates() -> impl Strategy<Value = String> {
    let emit = expressions().prop_map(|source| format!("{{{{ {source} }}}}"));
    let assign = select(vec!["{% set a = 1 %}", "{% set b = 1 %}", "-"]).prop_map(str::to_owned);
    prop_oneof![emit, assign].prop_recursive(2, 6, 2, |inner| {
        (select(STATEMENT_FORMS), inner.clone(), inner, expressions())
            .prop_map(|(form, a, b, source)| fill(form, &[&a, &b, &source]))
    })
}

/// Asserts that evaluation fails without a required variable, whatever the others are. Returns how many are required.
fn check_required(source: &str, variables: &[Variable], succeeds: impl Fn(Map) -> bool) -> usize {
    let values = [value!(0), value!(2), value!("k"), value!([1]), value!({"k": 1})];
    let required: Vec<_> = variables.iter().filter(|variable| variable.required).collect();
    for variable in &required {
        for (first, second) in
            values.iter().flat_map(|first| values.iter().map(move |second| (first, second)))
        {
            let others = ["a", "b", "c"].into_iter().filter(|name| variable.name != *name);
            let given: Map =
                others.zip([first, second]).map(|(name, value)| (name.into(), value.clone())).collect();
            assert!(!succeeds(given.clone()), "{source} succeeds with {given:?}");
        }
    }
    required.len()
}

#[test]
fn evaluation_fails_without_a_required_variable() {
    let mut runner = TestRunner::deterministic();
    let expressions = expressions();
    let templates = templates();
    let mut checked = 0;
    for _ in 0..500 {
        let source = expressions.new_tree(&mut runner).unwrap().current();
        let expr = Expr::compile(&source).unwrap();
        checked += check_required(&source, expr.variables(), |given| expr.eval(given).is_ok());
        let source = templates.new_tree(&mut runner).unwrap().current();
        let template = Template::compile(&source).unwrap();
        checked += check_required(&source, template.variables(), |given| template.render(given).is_ok());
    }
    assert!(checked > 100, "only {checked} variables were required");
}

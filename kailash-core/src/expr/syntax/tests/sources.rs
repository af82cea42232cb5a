//! Random sources. They are built from patterns, in which each `@` stands for a smaller source.

use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};

#[rustfmt::skip]
const OPERANDS: &[&str] = &[
    "a", "b", "a", "b", "0", "1", "2", "7", "2.5", "true", "False", "none", "'s'", "'1' \"2\"", "xs", "xs.0", "m.k.1",
    "xs [ 2 ]",
];

/// Few patterns have parentheses, so that the precedence decides.
#[rustfmt::skip]
const EXPRESSIONS: &[&str] = &[
    "@ + @", "@ - @", "@ * @", "@ / @", "@ // @", "@ % @", "@ ** 2", "2 ** @", "@ ~ @", "- @",
    "@ + @ * @", "@ * @ ~ @", "@ ~ @ + @", "@ - @ - @", "@ // @ % @",
    "@ == @", "@ != @", "@ < @", "@ <= @", "@ > @", "@ >= @", "@ in xs", "@ not in xs",
    "@ and @", "@ or @", "( not @ )", "( not @ and @ or @ )", "@ if @", "@ if @ else @",
    "@ | abs", "@ | default ( @ , true )", "@ | string | length", "@ is odd ( )", "( @ is not none )", "@ is eq @",
    "( @ )", "( @ , )", "( @ , @ )", "[ @ , @ , ]", "{ 'k' : @ , @ : { } } . k",
    "xs [ @ ]", "xs [ @ : ]", "xs [ : @ ]", "xs [ @ : @ : ]", "xs [ : : @ ]",
    "f ( @ , * xs )", "dict ( k = @ , ** m , )", "m . keys ( @ )",
];

#[rustfmt::skip]
const TEXTS: &[&str] = &[
    "", "x", " ", "\n", " ä \n", "\r\n", "\u{a0}", "{ y", "} %} #}", "{{ a }}", "{{- a -}}", "{{+ a +}}", "{{b}}",
    "{{ { 'k' : {'k':a}} . k . k }}", "{{ '}}' }}", "{# a \n #}", "{#- a -#}", "{#-#}", "{% set a = a + 1 %}",
    "{% set a , b = b , a , %}", "{% raw %} {{ a }} {% if %}{% endraw %}", "{%- raw -%} { {%- endraw -%}",
    "{%+raw+%} {%+endraw+%}", "{% do range ( 1 ) %}",
];

#[rustfmt::skip]
const TEMPLATES: &[&str] = &[
    "@@", "@@@", "@\n@",
    "{% if a %}@{% endif %}", "{%- if b -%}@{%- else -%}@{%- endif -%}",
    "{% if b %}@{%+ elif a > 2 +%}@{% elif a %}@{% else %}@{% endif %}",
    "{% for a in xs %}@{% endfor %}", "{% for b in xs if b > a or not b -%}@{% else %}@{% endfor %}",
    "{% for b in xs %}@{% if b %}@{% continue %}{% endif %}@{% break %}{% endfor %}",
    "{% for a , ( b , c , ) in pairs recursive %}@{% endfor %}",
    "{% with a = 5 , ( b , c ) = ( 6 , 7 ) %}@{% endwith %}",
    "{% set c %}@{% endset %}{{ c }}", "{% set c | trim | upper %}@{% endset %}{{ c }}",
    "{% set n = namespace ( ) %}{% set n . v = a %}{{ n . v }}@",
    "{% filter replace ( 'x' , 'y' ) | trim %}@{% endfilter %}", "{% autoescape false %}@{% endautoescape %}",
    "{% macro m ( a , b = 1 , ) %}@{% endmacro %}{{ m ( 3 ) }}",
    "{% macro w ( ) %}{{ caller ( 8 ) }}{% endmacro %}{% call ( a ) w ( ) %}@{% endcall %}",
];

#[rustfmt::skip]
const STRAY_WORDS: &[&str] = &[
    "", "", "", "\n", "(", ")", "[", "]", "{", "}", ",", ":", ".", "|", "=", "*", "**", "+", "-", "!", "$", "'", "1", "1.5",
    "1e", "'s'", "a", "a.b", "loop", "not", "in", "is", "if", "else", "elif", "for", "endif", "endfor", "break", "raw", "do",
    "{{", "}}", "{%", "%}", "-%}", "{#",
];

#[rustfmt::skip]
const NUMBER_PARTS: &[&str] = &[
    "0", "1", "9", "_", ".", "e", "E", "+", "-", "x", "b", "o", "f", "0x", "9999999999", "99999999999999999999",
];

#[rustfmt::skip]
const STRING_PARTS: &[&str] = &[
    "a", "ä", "\n", "\"", "\\", "\\\\", "\\'", "\\\"", "\\/", "\\b", "\\f", "\\n", "\\r", "\\t", "\\d", "\\x", "\\x41", "\\u",
    "\\u00e4", "\\ud83d", "\\ude00", "\\ud83d\\ude00", "0", "4", "7", "8", "+",
];

pub(super) fn expression() -> impl Strategy<Value = String> {
    nested(OPERANDS, EXPRESSIONS)
}

/// Returns valid templates, whose values Kailash treats as the engine does.
pub(super) fn template() -> impl Strategy<Value = String> {
    nested(TEXTS, TEMPLATES)
}

/// Returns numbers and strings, of which many are malformed.
pub(super) fn literal() -> impl Strategy<Value = String> {
    let joined = |parts: &'static [&str]| vec(select(parts), 0..5).prop_map(|parts| parts.concat());
    let number = (select(&["0", "1", "xs.1"][..]), joined(NUMBER_PARTS));

    prop_oneof![
        number.prop_map(|(start, rest)| format!("{start}{rest}")),
        joined(STRING_PARTS).prop_map(|content| format!("'{content}'")),
    ]
}

/// Replaces one word of each source, puts another before it, or cuts the source off there.
pub(super) fn damaged(sources: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    (sources, any::<Index>(), select(STRAY_WORDS), 0..7).prop_map(|(source, position, stray, damage)| {
        let mut words: Vec<&str> = source.split(' ').collect();
        let position = position.index(words.len());

        match damage {
            0 => words.truncate(position),
            1..=3 => words.insert(position, stray),
            _ => words[position] = stray,
        }
        words.join(" ")
    })
}

fn nested(leaves: &'static [&str], patterns: &'static [&str]) -> impl Strategy<Value = String> {
    select(leaves).prop_map(str::to_owned).prop_recursive(3, 40, 2, move |smaller| {
        (select(patterns), vec(smaller, 4)).prop_map(|(pattern, parts)| {
            parts.iter().fold(pattern.to_owned(), |source, part| source.replacen('@', part, 1))
        })
    })
}

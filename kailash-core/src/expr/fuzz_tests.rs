//! Fuzzes seeded random expressions and templates in a child process with memory and CPU limits.
//!
//! `KAILASH_FUZZ_SEED` is the first seed and `KAILASH_FUZZ_CASES` the number of cases. The child prints the seed of
//! each case before running it, so the last line identifies the case that crashed it.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use super::{Expr, SourceKind, Template, budget, nesting, syntax::tests::assert_same_verdict};
use crate::{Array, Map, Numbers, Value, value};

/// Set in the child process.
const CHILD_ENV: &str = "KAILASH_FUZZ_CHILD";
/// The address space limit of the child, and the time limit for one case.
const MAX_ADDRESS_SPACE_KIB: u64 = 1 << 20;
const CASE_TIMEOUT: Duration = Duration::from_secs(30);

const ATOMS: &str = "0 1 2 -1 3 999 9999 99999999 9223372036854775807 -9223372036854775808 2.5 1e308 true none '' 'a' 'ä<' \
    '7' 'id' 'upper' 'map' 'odd' 'in' '%s%s' '%(a)s' '%999999d' '%.99999f' '0.0' [] [1,2] (1,) {} rows rows text text raw samples \
    nan deep absent range(9999) range(3) (text|string*99) ([rows]*999) ([text]*99)";
const VARIABLES: &str =
    "ns.v ns.v ns.v ns.w a a b ns loop loop.index loop.previtem loop.changed(ns.v) loop.cycle(a,b) loop(a)";
const OPERATORS: &str = "~ ~ + + * * - / // % ** == != < >= in and or";
const FILTERS: &str = "abs attr batch bool capitalize chain count default dictsort escape first float format groupby indent \
    int items join last length lines list lower map max min reject rejectattr replace reverse round safe select selectattr \
    slice sort split string sum title tojson trim unique upper urlencode urlpart zip _made _wrote _spread _repeat _chain";
const TESTS: &str =
    "defined divisibleby endingwith eq even in iterable lower lt sameas sequence startingwith";
const OPTIONS: &str = "attribute attribute default start reverse indent a";

struct SourceGenerator {
    state: u64,
    is_template: bool,
}

impl SourceGenerator {
    /// Returns a random number below `bound`, using SplitMix64.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        usize::try_from((mixed ^ (mixed >> 31)) % bound as u64).unwrap()
    }

    fn pick(&mut self, words: &'static str) -> &'static str {
        let words: Vec<&str> = words.split_whitespace().collect();
        words[self.below(words.len())]
    }

    fn arguments(&mut self, depth: usize) -> String {
        let count = [0, 0, 0, 1, 1, 2][self.below(6)];
        let mut all: Vec<String> = (0..count).map(|_| self.expression(depth / 2)).collect();
        match self.below(14) {
            0 | 1 => all.push(format!("{}={}", self.pick(OPTIONS), self.expression(0))),
            2 => all.push(format!("{}{}", self.pick("* **"), self.expression(0))),
            _ => {}
        }
        all.join(", ")
    }

    fn expression(&mut self, depth: usize) -> String {
        let Some(depth) = depth.checked_sub(1) else {
            let words = if self.is_template && self.below(2) == 0 { VARIABLES } else { ATOMS };
            return self.pick(words).to_owned();
        };
        let first = self.expression(depth);
        let other = self.below(depth + 1);
        let second = self.expression(other);
        match self.below(16) {
            0..=3 => format!("({first} {} {second})", self.pick(OPERATORS)),
            4..=9 => format!("({first})|{}({})", self.pick(FILTERS), self.arguments(depth)),
            10 => format!("[{first}, {second}]"),
            11 => format!("({first}, {second})"),
            12 => format!("{{{second}: {first}, 'a': {first}}}"),
            13 => format!("({first})[{second}{}]", self.pick(": ::-1 :2 :-1:3 +0")),
            14 => format!("(({first}) is {}({}))", self.pick(TESTS), self.arguments(depth)),
            _ => format!("{}(a={first}, b={second})", self.pick("dict dict namespace")),
        }
    }

    fn statement(&mut self, depth: usize) -> String {
        let levels = self.below(3);
        let value = self.expression(levels);
        let body: String = (0..depth.min(2)).map(|_| self.statement(depth - 1)).collect();
        match self.below(if depth == 0 { 5 } else { 11 }) {
            0..=2 => format!("{{% set {} = {value} %}}", self.pick("ns.v ns.v ns.w a b")),
            3 => format!("{{{{ {value} }}}}"),
            4 => "text ".repeat(self.below(2000)),
            5 => format!("{{% for a in {value} recursive %}}{body}{{% endfor %}}"),
            6 => format!("{{% for b in range(999) if {value} %}}{body}{{% endfor %}}"),
            7 => format!("{{% set ns.v %}}{body}{{% endset %}}"),
            8 => format!("{{% filter {} %}}{body}{{% endfilter %}}", self.pick(FILTERS)),
            9 => format!("{{% autoescape true %}}{body}{{% endautoescape %}}"),
            _ => format!("{{% if {value} %}}{body}{{% endif %}}"),
        }
    }

    fn source(&mut self) -> String {
        let depth = self.below(4);
        let mut source = if self.is_template {
            let first = self.pick(ATOMS);
            let body = self.statement(depth.min(2)) + &self.statement(0);
            let start = format!("{{% set a, b = [1], 'x' %}}{{% set ns = namespace(v={first}, w=[0]) %}}");
            format!("{start}{{% for i in range(300) %}}{body}{{% endfor %}}{{{{ ns.v }}}}")
        } else {
            self.expression(depth + 1)
        };
        // Repeat a short piece in some sources, to produce long chains and invalid syntax.
        if self.below(10) == 0 {
            let start = self.below(source.len());
            let end = (start + 1 + self.below(6)).min(source.len());
            if let Some(piece) = source.get(start..end) {
                let repeated = piece.repeat([1, 70, 590, 5000][self.below(4)]);
                source.insert_str(start, &repeated);
            }
        }
        source
    }
}

fn inputs() -> Map {
    let rows: Value = (0..100).map(|n| value!({"id": n, "a": (format!("{n:03}")), "b": null})).collect();
    let deep = (0..120).fold(value!(1), |inner, _| Value::list(vec![inner]));
    let samples = Array::new(Numbers::F32(vec![0.5; 300].into()));
    let raw = Value::bytes(vec![200; 400]);
    let text = "a ü\n".repeat(500);
    let all =
        value!({"rows": rows, "text": text, "deep": deep, "samples": samples, "raw": raw, "nan": (f64::NAN)});
    all.into_map().unwrap()
}

fn env_number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

fn run_cases(first: u64, cases: u64) {
    // A small budget is exhausted sooner, and makes a missing charge easier to detect.
    budget::shrink(300_000, 4 << 20);
    let inputs = inputs();
    let mut results = 0;
    let mut limits = 0;
    for seed in first..first + cases {
        let mut generator = SourceGenerator { state: seed, is_template: seed % 2 == 0 };
        let source = generator.source();
        let start = Instant::now();
        println!("seed {seed}");

        let kind = if generator.is_template { SourceKind::Template } else { SourceKind::Expression };
        if nesting::check(&source, kind).is_ok() {
            assert_same_verdict(&source, kind);
        }

        let outcome = match generator.is_template {
            true => Template::compile(&source).and_then(|template| template.render(inputs.clone())).map(drop),
            false => Expr::compile(&source).and_then(|expr| expr.eval(inputs.clone())).map(drop),
        };
        let excerpt: String = source.replace("text text ", "").chars().take(600).collect();
        assert!(start.elapsed() < CASE_TIMEOUT, "{excerpt} took {:?}", start.elapsed());
        match outcome {
            Ok(()) => results += 1,
            Err(error) => {
                assert!(!error.message().contains("panicked"), "{excerpt}");
                limits += u64::from(error.kind() == crate::ErrorKind::Limit);
            }
        }
    }
    println!("{cases} cases: {results} results, {limits} limits");
    assert!(cases < 200 || (results > cases / 10 && limits > 0), "too few cases succeed or reach a limit");
}

#[test]
#[cfg(target_os = "linux")]
fn random_sources_end_within_limits() {
    let first = env_number("KAILASH_FUZZ_SEED", 1);
    let cases = env_number("KAILASH_FUZZ_CASES", 400);
    if std::env::var_os(CHILD_ENV).is_some() {
        return run_cases(first, cases);
    }
    let limits = format!("ulimit -v {MAX_ADDRESS_SPACE_KIB} && ulimit -t {} && exec \"$@\"", 60 + cases / 10);
    let output = Command::new("sh")
        .args(["-c", &limits, "sh"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "expr::fuzz_tests::random_sources_end_within_limits", "--nocapture"])
        .env(CHILD_ENV, "1")
        .output()
        .unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    let last = out.lines().rfind(|line| line.contains("seed ")).unwrap_or_default();
    assert!(output.status.success() && !err.contains("panicked"), "{} at {last}: {err}", output.status);
    println!("{}", out.lines().find(|line| line.contains(" cases: ")).expect("the child ran its cases"));
}

//! Python-like expressions and templates for conditions and computed values, with resource limits.
//!
//! The language is that of Jinja2 expressions: `error < 0.01 and iteration > 2`. `syntax` parses it, and
//! `rewrite` replaces its operators with ones that follow the [comparison rule](crate::comparison) for text and numbers.
//! minijinja evaluates the result. An undefined name is an error, except with `is defined` and `default(..)`.
//! The most common forms are also translated for `direct`, which gives the same results faster.

mod absent;
mod budget;
#[cfg(test)]
mod budget_tests;
mod catalog;
mod clock;
mod convert;
mod direct;
#[cfg(test)]
mod fuel_tests;
#[cfg(test)]
mod fuzz_tests;
mod guard;
mod library;
mod limits;
mod misses;
mod nesting;
mod operators;
mod output;
mod pace;
mod partial;
mod path;
mod program;
mod rewrite;
mod selector;
mod sorting;
mod syntax;
mod template;
#[cfg(test)]
mod tests;
mod truth;
#[cfg(test)]
mod truth_tests;
mod undefined;
#[cfg(test)]
mod undefined_tests;
mod url;
#[cfg(test)]
mod usage_tests;
mod variables;
#[cfg(test)]
mod variables_tests;

use std::{
    fmt,
    sync::{Arc, LazyLock},
};

use minijinja::{Environment, Expression, UndefinedBehavior};

pub(crate) use self::budget::steps_so_far;
#[doc(hidden)]
pub use self::pace::{EvaluationDeadline, on_long_evaluation};
#[doc(hidden)]
pub use self::selector::{KeyField, Selector};
pub use self::{
    absent::{AbsentName, Names, absent_name},
    budget::MemoryCeiling,
    catalog::UNKNOWN_NAME,
    clock::EvaluationTime,
    convert::{from_jinja, to_jinja},
    direct::ColumnExpr,
    partial::PartialExpr,
    template::Template,
    variables::Variable,
};
use self::{
    convert::Bindings,
    direct::DirectExpr,
    limits::confine,
    program::LazyProgram,
    syntax::{SourceKind, SyntaxError, parse_expression, tree},
    undefined::{FailedEvaluation, Symptom},
};
pub(crate) use self::{
    undefined::available_names,
    url::{encode_url_part, has_unescaped_value},
};
use crate::{Error, ErrorKind, MAX_DEPTH, Map, Result, Text, Value, validate::Issue};

/// The maximum number of steps in one evaluation: about one for each item that a filter or operator visits. Large
/// inputs raise the limit in proportion to their size.
pub const MAX_STEPS: u64 = 50_000_000;

/// The maximum memory, in bytes, for the live values that one evaluation creates. Large inputs raise the limit in
/// proportion to their size, up to the [`MemoryCeiling`].
pub const MAX_MEMORY: u64 = 128 << 20;

/// The maximum length of a string that one filter produces, in bytes.
pub const MAX_TEXT: usize = 16 << 20;

/// The maximum length of an expression, in bytes.
pub const MAX_SOURCE: usize = 4096;

const SPLIT_REMEDY: &str = "split the work over several nodes, and pass large constants as inputs";

static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::empty();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    confine(&mut environment);
    environment
});

/// The maximum number of operators in one expression.
pub const MAX_OPERATORS: usize = 500;

/// Rejects a source with more than `max` operators, because a parser may recurse once per operator.
///
/// # Errors
/// Kind `Limit`, code `expression.operators`.
pub fn check_operators(source: &str, max: usize) -> Result<()> {
    let count = limits::count_operators(source);
    if count <= max {
        return Ok(());
    }
    let message = format!("there are {count} operators, {max} are allowed");
    Err(Error::new(ErrorKind::Limit, "expression.operators", message)
        .with_retry(crate::Retry::Never)
        .with_fixed_limit(SPLIT_REMEDY))
}

fn syntax_error(source: &str, error: &SyntaxError) -> Error {
    let message = format!("`{source}`: {}", error.message);
    catalog::with_syntax_hint(Error::invalid("expression.syntax", message), source)
}

/// The rules by which an expression takes a text as true or false, and as equal to another value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextRules {
    /// Those of [`reading`](crate::reading).
    Own,
    /// For documents of the Python SDK: a text is true unless it is empty, and equals no boolean.
    Python,
}

/// A compiled expression.
pub struct Expr {
    source: Text,
    rules: TextRules,
    /// The path segments if the expression is a plain lookup, such as `item.price`.
    path: Option<Box<[Text]>>,
    /// Set if the expression is in the subset that needs no engine.
    direct: Option<Arc<DirectExpr>>,
    program: LazyProgram<Expression<'static, 'static>>,
    names: variables::NameUsage,
}

impl Expr {
    /// Compiles `source`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `expression.syntax`; kind `Limit`, code `expression.length`, beyond
    /// [`MAX_SOURCE`], or `expression.operators`, beyond [`MAX_OPERATORS`], or `expression.nesting`.
    pub fn compile(source: &str) -> Result<Self> {
        Self::compile_as(source, TextRules::Own)
    }

    pub(crate) fn compile_as(source: &str, rules: TextRules) -> Result<Self> {
        if source.len() > MAX_SOURCE {
            let message = format!("the expression has {} bytes, {MAX_SOURCE} are allowed", source.len());
            return Err(Error::new(ErrorKind::Limit, "expression.length", message)
                .with_retry(crate::Retry::Never)
                .with_fixed_limit(SPLIT_REMEDY));
        }
        check_operators(source, MAX_OPERATORS)?;
        nesting::check(source, SourceKind::Expression)?;
        let parsed = parse_expression(source).map_err(|error| syntax_error(source, &error))?;
        Self::of_tree(source, &parsed, path::parse(source), rules)
    }

    /// Compiles the syntax tree of `source`, or a branch of it.
    fn of_tree(
        source: &str,
        tree: &tree::Expr<'_>,
        path: Option<Box<[Text]>>,
        rules: TextRules,
    ) -> Result<Self> {
        let compile = |source| ENVIRONMENT.compile_expression_owned(source);
        let program = LazyProgram::new(rewrite::expression(tree, rules), compile)
            .map_err(|error| syntax_error(source, &error.into()))?;
        let direct = DirectExpr::new(tree).filter(|_| rules == TextRules::Own).map(Arc::new);
        Ok(Self {
            source: source.into(),
            rules,
            path,
            direct,
            program,
            names: variables::of_expression(tree),
        })
    }

    /// The source text.
    #[must_use]
    pub fn source(&self) -> &Text {
        &self.source
    }

    /// The names that the expression reads, sorted.
    ///
    /// ```
    /// use kailash_core::expr::{Expr, Variable};
    ///
    /// let total = Expr::compile("price * count|default(1)")?;
    /// assert_eq!(total.variables(), [Variable::optional("count"), Variable::required("price")]);
    /// # Ok::<(), kailash_core::Error>(())
    /// ```
    #[must_use]
    pub fn variables(&self) -> &[Variable] {
        &self.names.variables
    }

    /// Returns whether the result may depend on the [`EvaluationTime`].
    pub(crate) fn reads_time(&self) -> bool {
        self.names.reads_time
    }

    /// Returns a warning for each unknown filter, function, method or test, at `place`. Such a name fails only the
    /// evaluations that reach it.
    pub fn warnings(&self, place: &str) -> impl Iterator<Item = Issue> {
        self.names.warnings.iter().map(move |warning| warning.clone().at(place))
    }

    /// Evaluates the expression with `variables` in scope.
    ///
    /// # Errors
    /// Kind `Limit`, code `expression.steps`, `expression.memory`, `expression.text` or `value.depth`, beyond a limit.
    /// Kind `Invalid`, code `expression.eval`, for an undefined name or incompatible operands.
    pub fn eval(&self, variables: impl Into<Arc<Map>>) -> Result<Value> {
        self.run(Bindings::Variables(&variables.into()))
    }

    /// Evaluates the expression for one item. Its entries are in scope under their keys, and the item itself under
    /// `name`.
    ///
    /// # Errors
    /// As [`Expr::eval`].
    pub fn eval_item(&self, name: &'static str, item: &Value) -> Result<Value> {
        self.run(Bindings::Item(name, item))
    }

    fn run(&self, bindings: Bindings<'_>) -> Result<Value> {
        if let Some(value) = self.path.as_ref().and_then(|path| path::find(|name| bindings.get(name), path)) {
            return self.check_depth(value);
        }
        if let Some(value) = self.direct.as_ref().and_then(|direct| direct.eval(bindings)) {
            return Ok(value);
        }

        let mut symptom = None;
        let result = self.run_engine(bindings, &mut symptom);
        result.map_err(|error| match symptom {
            Some(symptom) if error.kind() == ErrorKind::Invalid => {
                self.explain(&FailedEvaluation { source: &self.source, bindings, symptom }).unwrap_or(error)
            }
            _ => catalog::with_suggestion(error, &self.names.warnings),
        })
    }

    /// Evaluates the program. Sets `symptom` if an undefined value may have caused a failure.
    fn run_engine(&self, bindings: Bindings<'_>, symptom: &mut Option<Symptom>) -> Result<Value> {
        budget::evaluate(
            "expression",
            || format!("`{}`", self.source),
            bindings.to_value(),
            || {
                let result = self.program.compiled().and_then(|compiled| compiled.eval(bindings.to_jinja()));
                let value = result.and_then(|result| {
                    let value = from_jinja(&result).ok_or(minijinja::ErrorKind::UndefinedError)?;
                    guard::walk_data(&value, MAX_DEPTH).map(|()| value)
                });
                value.map_err(|error| {
                    *symptom = Symptom::of(&error);
                    self.convert_error(&error)
                })
            },
        )
    }

    /// Returns an error that names the undefined value behind `failure`, if there is one.
    #[cold]
    fn explain(&self, failure: &FailedEvaluation<'_>) -> Option<Error> {
        let found = failure.diagnose(
            || drop(self.run_engine(failure.bindings, &mut None)),
            || {
                self.program
                    .compiled()
                    .map(|compiled| compiled.undeclared_variables(true))
                    .unwrap_or_default()
            },
        )?;
        Some(
            Error::invalid("expression.eval", format!("`{}`: {}", self.source, found.message))
                .with_hint(found.hint),
        )
    }

    /// Rejects a value that is nested too deeply. A result can wrap its input, so the depth could grow with every
    /// iteration of a cycle.
    fn check_depth(&self, value: Value) -> Result<Value> {
        if value.is_deeper(MAX_DEPTH) {
            let message = format!("`{}` is nested more than {MAX_DEPTH} levels deep", self.source);
            return Err(Error::new(ErrorKind::Limit, "value.depth", message)
                .with_retry(crate::Retry::Never)
                .with_fixed_limit("check for a value that grows in a cycle"));
        }
        Ok(value)
    }

    /// Whether the result [passes a condition](Value::is_truthy).
    ///
    /// # Errors
    /// As [`Expr::eval`].
    pub fn holds(&self, variables: impl Into<Arc<Map>>) -> Result<bool> {
        let value = self.eval(variables)?;
        Ok(match self.rules {
            TextRules::Own => value.is_truthy(),
            TextRules::Python => value.is_truthy_in_python(),
        })
    }

    fn convert_error(&self, error: &minijinja::Error) -> Error {
        if matches!(Symptom::of(error), Some(Symptom::Undefined)) {
            return Error::invalid("expression.eval", format!("`{}` has no value", self.source)).with_hint(
                "a part of it is missing: test for it with `x.y is defined`, or replace it with `x.y|default(0)`",
            );
        }
        let detail = error.detail().map_or_else(|| error.kind().to_string(), str::to_owned);
        Error::invalid("expression.eval", format!("`{}`: {detail}", self.source))
    }
}

impl fmt::Debug for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.source, f)
    }
}

//! Jinja2 templates with resource limits.

use std::{
    fmt,
    io::{self, Write},
    sync::{Arc, LazyLock},
};

use minijinja::{Environment, UndefinedBehavior, Value};

use super::{
    SPLIT_REMEDY, Variable, budget, catalog, check_operators, confine,
    convert::Bindings,
    guard, nesting,
    program::LazyProgram,
    rewrite,
    syntax::{SourceKind, SyntaxError, parse_template},
    undefined::{Diagnosis, FailedEvaluation, Symptom},
    variables,
};
use crate::{Error, ErrorKind, Map, Result, Retry, validate::Issue};

/// The maximum length of a template.
const MAX_TEMPLATE_BYTES: usize = 1 << 20;
/// The maximum total number of operators in the tags of a template.
const MAX_OPERATORS: usize = 3000;
/// The engine's recursion limit for a template with macros, whose calls use the native stack. A call counts six.
const MACRO_RECURSION_LIMIT: usize = 130;
/// The name of the only template in its environment.
const TEMPLATE_NAME: &str = "template";

/// The base environment, which each template clones. The clones share the filters.
static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::empty();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    confine(&mut environment);
    environment
        .add_filter("_ran", |value: Value, instructions: u64| budget::burn(instructions).map(|()| value));
    environment
});

/// A compiled template. It does not escape its output, and an undefined name is an error.
pub struct Template {
    program: LazyProgram<Environment<'static>>,
    names: variables::NameUsage,
}

impl Template {
    /// Compiles `source`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `template.syntax`; kind `Limit`, code `template.length`, `expression.operators` or
    /// `expression.nesting`.
    pub fn compile(source: &str) -> Result<Self> {
        if source.len() > MAX_TEMPLATE_BYTES {
            let message =
                format!("the template has {} bytes, {MAX_TEMPLATE_BYTES} are allowed", source.len());
            return Err(Error::new(ErrorKind::Limit, "template.length", message)
                .with_retry(Retry::Never)
                .with_fixed_limit(SPLIT_REMEDY));
        }
        check_operators(&tag_contents(source), MAX_OPERATORS)?;
        nesting::check(source, SourceKind::Template)?;

        let syntax_error = |error: SyntaxError| {
            let message = match error.line {
                Some(line) => format!("line {line}: {}", error.message),
                None => error.message,
            };
            catalog::with_syntax_hint(Error::invalid("template.syntax", message), &tag_contents(source))
        };
        let statements = parse_template(source).map_err(syntax_error)?;
        let names = variables::of_template(&statements);
        let rewritten = rewrite::template(&statements, &names.macros).map_err(syntax_error)?;
        let program =
            LazyProgram::new(rewritten, environment_with).map_err(|error| syntax_error(error.into()))?;
        Ok(Self { program, names })
    }

    /// The names that the template reads and does not assign before, sorted.
    #[must_use]
    pub fn variables(&self) -> &[Variable] {
        &self.names.variables
    }

    /// Returns a warning for each unknown filter, function, method or test, at `place`. Such a name fails only the
    /// evaluations that reach it.
    pub fn warnings(&self, place: &str) -> impl Iterator<Item = Issue> {
        self.names.warnings.iter().map(move |warning| warning.clone().at(place))
    }

    /// Renders the template with `variables` in scope.
    ///
    /// # Errors
    /// Kind `Limit`, code `template.fuel`, `template.steps`, `template.memory`, `template.text` or `value.depth`. Kind
    /// `Invalid`, code `template.eval`, for an undefined name or incompatible operands.
    pub fn render(&self, variables: impl Into<Arc<Map>>) -> Result<String> {
        let variables = variables.into();
        let bindings = Bindings::Variables(&variables);
        let environment = self.program.compiled().map_err(|error| convert_error(&error))?;
        let template = environment.get_template(TEMPLATE_NAME).map_err(|error| convert_error(&error))?;
        let mut symptom = None;
        let result = run_engine(&template, bindings, &mut symptom);
        result.map_err(|error| {
            let Some(symptom) = symptom.filter(|_| error.kind() == ErrorKind::Invalid) else {
                return catalog::with_suggestion(error, &self.names.warnings);
            };
            let diagnosis = FailedEvaluation { source: template.source(), bindings, symptom }.diagnose(
                || drop(run_engine(&template, bindings, &mut None)),
                || template.undeclared_variables(true),
            );
            match diagnosis {
                Some(diagnosis) => with_diagnosis(&error, diagnosis),
                None => error,
            }
        })
    }
}

/// Renders `template`. Sets `symptom` if an undefined value may have caused a failure.
fn run_engine(
    template: &minijinja::Template<'_, '_>,
    bindings: Bindings<'_>,
    symptom: &mut Option<Symptom>,
) -> Result<String> {
    budget::evaluate(
        "template",
        || "the template".to_owned(),
        bindings.to_value(),
        || {
            let mut text = BoundedOutput(Vec::new());
            template.render_captured_to(bindings.to_jinja(), &mut text).map_err(|error| {
                *symptom = Symptom::of(&error);
                convert_error(&error)
            })?;
            String::from_utf8(text.0).map_err(|_| Error::internal("the template output is not valid UTF-8"))
        },
    )
}

impl fmt::Debug for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Template").finish_non_exhaustive()
    }
}

fn environment_with(template: String) -> Result<Environment<'static>, minijinja::Error> {
    let mut environment = ENVIRONMENT.clone();
    if template.contains("{% endmacro %}") || template.contains("{% endcall %}") {
        environment.set_recursion_limit(MACRO_RECURSION_LIMIT);
    }
    environment.add_template_owned(TEMPLATE_NAME, template)?;
    Ok(environment)
}

/// Returns the contents of the tags `{{ this }}` and `{% this %}`. Each spans from an opening delimiter to the last
/// closing one before the next tag.
fn tag_contents(template: &str) -> String {
    let is_opening = |pair: &[u8]| pair == b"{{" || pair == b"{%";
    let pairs = template.as_bytes().windows(2).enumerate();
    let mut openings: Vec<usize> =
        pairs.filter(|(_, pair)| is_opening(pair)).map(|(offset, _)| offset).collect();
    openings.push(template.len());
    let tag = |ends: &[usize]| {
        let text = &template[ends[0]..ends[1]];
        let closing = ["}}", "%}"].into_iter().filter_map(|closing| text.rfind(closing)).max();
        text[..closing.unwrap_or(text.len())].to_owned()
    };
    openings.windows(2).map(tag).collect::<Vec<_>>().join(" ")
}

/// An output buffer that cannot grow beyond [`MAX_TEXT`](super::MAX_TEXT).
struct BoundedOutput(Vec<u8>);

impl Write for BoundedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        guard::check_text_len(self.0.len() + bytes.len()).map_err(io::Error::other)?;
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Builds an error that names the undefined value, at the location of `failure`.
fn with_diagnosis(failure: &Error, diagnosis: Diagnosis) -> Error {
    let error = Error::invalid("template.eval", diagnosis.message).with_hint(diagnosis.hint);
    match failure.place() {
        Some(location) => error.at(location),
        None => error,
    }
}

fn convert_error(error: &minijinja::Error) -> Error {
    let detail = error.detail().map_or_else(|| error.kind().to_string(), str::to_owned);
    let mut converted = Error::invalid("template.eval", detail);
    if error.kind() == minijinja::ErrorKind::UndefinedError {
        converted = converted
            .with_hint("connect or set every name that the template uses, or use the filter `default`");
    }

    match error.line() {
        Some(line) => converted.at(format!("template line {line}")),
        None => converted,
    }
}

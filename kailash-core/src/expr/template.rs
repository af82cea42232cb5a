//! Jinja2 templates, with a bound on their work.

use std::{
    fmt,
    io::{self, Write},
    sync::{Arc, LazyLock},
};

use minijinja::{Environment, UndefinedBehavior};

use super::{
    Absent, absent_name, budget, check_operators, confine, guard, nesting, program::Program, rewrite,
    to_jinja,
};
use crate::{Error, ErrorKind, Map, Result, Retry, Value};

/// The longest template, in bytes.
const MAX_SOURCE: usize = 1 << 20;
/// How many operators the tags of a template may have together.
const MAX_OPERATORS: usize = 3000;
/// Instructions that filling a template once may take.
const FUEL: u64 = 1_000_000;
/// The name of the one template in its environment.
const NAME: &str = "template";

/// The environment that each template starts with a copy of. The copies share the filters.
static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::empty();
    environment.set_fuel(Some(FUEL));
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    confine(&mut environment);
    environment
});

/// A compiled template. It escapes nothing, and a name that is absent is an error.
pub struct Template(Program<Environment<'static>>);

impl Template {
    /// Compiles `source`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `template.syntax`; kind `Limit`, code `template.length`, `expression.operators` or
    /// `expression.nesting`.
    pub fn compile(source: &str) -> Result<Self> {
        if source.len() > MAX_SOURCE {
            let message = format!("the template has {} bytes, {MAX_SOURCE} are allowed", source.len());
            return Err(Error::new(ErrorKind::Limit, "template.length", message).with_retry(Retry::Never));
        }
        check_operators(&tags(source), MAX_OPERATORS)?;
        nesting::check(source, false)?;
        let program = rewrite::template(source).and_then(|source| Program::new(source, environment_with));
        let program = program.map_err(|error| {
            let detail = error.detail().unwrap_or("not a template");
            let message = match error.line() {
                Some(line) => format!("line {line}: {detail}"),
                None => detail.to_owned(),
            };
            Error::invalid("template.syntax", message)
        })?;
        Ok(Self(program))
    }

    /// The text of the template where the names of `variables` are known.
    ///
    /// # Errors
    /// Kind `Limit`, code `template.fuel`, `template.steps`, `template.memory`, `template.text` or `value.depth`; kind
    /// `Invalid`, code `template.eval`, for an unknown name or operands that do not fit.
    pub fn render(&self, variables: impl Into<Arc<Map>>) -> Result<String> {
        let names = variables.into();
        let variables = Value::Map(Arc::clone(&names));
        let environment = self.0.compiled().map_err(|error| failure(&error))?;
        let template = environment.get_template(NAME).map_err(|error| failure(&error))?;
        budget::evaluate(
            "template",
            || "the template".to_owned(),
            variables.clone(),
            || {
                let mut text = Bounded(Vec::new());
                template.render_captured_to(to_jinja(&variables), &mut text).map_err(|error| {
                    let absent =
                        || absent_name(template.undeclared_variables(false), template.source(), &*names);
                    match is_undefined(&error).then(absent).flatten() {
                        Some(absent) => named(&failure(&error), &absent),
                        None => failure(&error),
                    }
                })?;
                String::from_utf8(text.0).map_err(|_| Error::internal("a template gave no text"))
            },
        )
    }
}

impl fmt::Debug for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Template").finish_non_exhaustive()
    }
}

fn environment_with(template: String) -> Result<Environment<'static>, minijinja::Error> {
    let mut environment = ENVIRONMENT.clone();
    environment.add_template_owned(NAME, template)?;
    Ok(environment)
}

/// What stands in the tags of a template, `{{ this }}` and `{% this %}`: from each opening to the last closing before
/// the next.
fn tags(template: &str) -> String {
    let opened = |pair: &[u8]| pair == b"{{" || pair == b"{%";
    let pairs = template.as_bytes().windows(2).enumerate();
    let mut openings: Vec<usize> = pairs.filter(|(_, pair)| opened(pair)).map(|(at, _)| at).collect();
    openings.push(template.len());
    let tag = |ends: &[usize]| {
        let text = &template[ends[0]..ends[1]];
        let closing = ["}}", "%}"].into_iter().filter_map(|closing| text.rfind(closing)).max();
        text[..closing.unwrap_or(text.len())].to_owned()
    };
    openings.windows(2).map(tag).collect::<Vec<_>>().join(" ")
}

/// Text that may not grow beyond [`MAX_TEXT`](super::MAX_TEXT).
struct Bounded(Vec<u8>);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        guard::within(self.0.len() + bytes.len()).map_err(io::Error::other)?;
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether something that has no value was used.
fn is_undefined(error: &minijinja::Error) -> bool {
    error.kind() == minijinja::ErrorKind::UndefinedError
        || error.detail().is_some_and(|detail| detail.contains("undefined"))
}

/// `failure` with the name that has no value.
fn named(failure: &Error, absent: &Absent) -> Error {
    let message = format!("there is no `{}`", absent.name);
    let named = Error::invalid("template.eval", message).with_hint(absent.hint());
    match failure.place() {
        Some(place) => named.at(place),
        None => named,
    }
}

fn failure(error: &minijinja::Error) -> Error {
    let described = if error.kind() == minijinja::ErrorKind::OutOfFuel {
        Error::new(ErrorKind::Limit, "template.fuel", format!("the template takes more than {FUEL} steps"))
            .with_retry(Retry::Never)
    } else {
        let detail = error.detail().map_or_else(|| error.kind().to_string(), str::to_owned);
        let described = Error::invalid("template.eval", detail);
        match error.kind() {
            minijinja::ErrorKind::UndefinedError => {
                described.with_hint("connect or give every name of the template, or use the filter `default`")
            }
            _ => described,
        }
    };
    match error.line() {
        Some(line) => described.at(format!("template line {line}")),
        None => described,
    }
}

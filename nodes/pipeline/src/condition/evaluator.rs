//! Evaluates the syntax tree of a condition.

use kailash_core::{Map, Text, Value};

use super::{
    budget::{EvalResult, WorkBudget, exceeded, raise},
    builtins::{self, CallArguments},
    format::format_value,
    methods,
    object::{Operand, dict, items},
    operators,
    syntax::{ArgumentTerms, CollectionKind, ForClause, Term},
};
use crate::template::python::type_name;

/// The maximum depth of the recursion. Chains of operators make a tree deeper than its brackets.
const MAX_RECURSION: usize = 128;

/// The state of the evaluations of one stage.
pub(super) struct TermEvaluator<'a> {
    variables: &'a Map,
    has_builtins: bool,
    /// The current item, followed by the variables of comprehensions.
    locals: Vec<(Text, Value)>,
    depth: usize,
    budget: WorkBudget,
}

/// The items of a comprehension so far.
struct ComprehensionItems {
    values: Vec<Value>,
    /// `any` and `all` stop at the first item of this truth, so that later items cannot fail.
    stop_at: Option<bool>,
    has_stopped: bool,
}

impl<'a> TermEvaluator<'a> {
    pub(super) fn new(variables: &'a Map, has_builtins: bool) -> Self {
        Self { variables, has_builtins, locals: Vec::new(), depth: 0, budget: WorkBudget::default() }
    }

    /// Starts the evaluation for the next item. A variable called `item` hides it.
    pub(super) fn start_item(&mut self, item: &Value) {
        self.budget.release();
        self.locals.clear();
        if !self.variables.contains_key("item") {
            self.locals.push(("item".into(), item.clone()));
        }
    }

    pub(super) fn value(&mut self, term: &Term) -> EvalResult<Value> {
        self.operand(term).map(Operand::into_value)
    }

    fn operand(&mut self, term: &Term) -> EvalResult<Operand> {
        self.nested(|this| this.dispatch(term))
    }

    fn nested<T>(&mut self, work: impl FnOnce(&mut Self) -> EvalResult<T>) -> EvalResult<T> {
        self.budget.spend(1)?;
        if self.depth >= MAX_RECURSION {
            return Err(exceeded(format!("nests more than {MAX_RECURSION} operations")).into());
        }
        self.depth += 1;
        let result = work(self);
        self.depth -= 1;
        result
    }

    fn dispatch(&mut self, term: &Term) -> EvalResult<Operand> {
        match term {
            Term::Literal(value) => Ok(value.clone().into()),
            Term::Name(name) => self.lookup(name),
            Term::Display(kind, terms) => self.display(*kind, terms),
            Term::Comprehension(kind, item, clauses) => self.comprehension(*kind, item, clauses, None),
            Term::Unary("not", term) => {
                self.operand(term).map(|operand| (!operand.is_truthy_in_python()).into())
            }
            Term::Unary(symbol, term) => operators::unary(symbol, &self.value(term)?).map(Operand::Data),
            Term::Binary(symbol, terms) => self.binary(symbol, terms),
            Term::Compare(first, chain) => self.compare(first, chain),
            Term::Conditional(terms) => {
                let branch = if self.operand(&terms[0])?.is_truthy_in_python() { 1 } else { 2 };
                self.operand(&terms[branch])
            }
            Term::Index(terms) => self.subscript(terms.as_slice()),
            Term::Slice(terms) => self.subscript(terms.as_slice()),
            Term::Attribute(term, name) => methods::no_attribute(type_name(&self.value(term)?), name),
            Term::Call(name, arguments) => self.call(name, arguments),
            Term::Method(receiver, name, arguments) => self.method(receiver, name, arguments),
            Term::Format(parts) => self.format(parts),
        }
    }

    fn lookup(&self, name: &str) -> EvalResult<Operand> {
        let local = self.locals.iter().rev().find(|(key, _)| key.as_str() == name).map(|(_, value)| value);
        match local.or_else(|| self.variables.get(name)) {
            Some(value) => Ok(value.clone().into()),
            None => match builtins::find(name).filter(|_| self.has_builtins) {
                Some(function) => Ok(Operand::Builtin(function)),
                None => raise(format!("name '{name}' is not defined")),
            },
        }
    }

    fn values(&mut self, terms: &[Term]) -> EvalResult<Vec<Value>> {
        terms.iter().map(|term| self.value(term)).collect()
    }

    fn display(&mut self, kind: CollectionKind, terms: &[Term]) -> EvalResult<Operand> {
        let values = self.values(terms)?;
        self.collection(kind, values)
    }

    fn collection(&mut self, kind: CollectionKind, values: Vec<Value>) -> EvalResult<Operand> {
        let value = match kind {
            CollectionKind::Set => return Operand::set(&values, &mut self.budget),
            CollectionKind::Dict => Value::from(dict(&values, &mut self.budget)?),
            CollectionKind::List | CollectionKind::Generator => Value::list(values),
        };
        self.budget.container(value).map(Operand::Data)
    }

    fn comprehension(
        &mut self,
        kind: CollectionKind,
        item: &Term,
        clauses: &[ForClause],
        stop_at: Option<bool>,
    ) -> EvalResult<Operand> {
        let mut found = ComprehensionItems { values: Vec::new(), stop_at, has_stopped: false };
        self.iterate(item, clauses, &mut found)?;
        self.collection(kind, found.values)
    }

    fn iterate(
        &mut self,
        item: &Term,
        clauses: &[ForClause],
        found: &mut ComprehensionItems,
    ) -> EvalResult<()> {
        let Some((clause, inner)) = clauses.split_first() else {
            let value = self.value(item)?;
            self.budget.reserve_items(1)?;
            found.has_stopped = found.stop_at == Some(value.is_truthy_in_python());
            found.values.push(value);
            return Ok(());
        };
        let source = self.value(&clause.source)?;
        let outer = self.locals.len();
        for value in items(&source, &mut self.budget)?.iter() {
            self.bind(&clause.names, value)?;
            if self.all_hold(&clause.tests)? {
                self.nested(|this| this.iterate(item, inner, found))?;
            }
            self.locals.truncate(outer);
            if found.has_stopped {
                break;
            }
        }
        Ok(())
    }

    fn bind(&mut self, names: &[Text], value: &Value) -> EvalResult<()> {
        if let [name] = names {
            self.locals.push((name.clone(), value.clone()));
            return Ok(());
        }
        let parts = items(value, &mut self.budget)?;
        let expected = names.len();
        let count = parts.len();
        if count > expected {
            return raise(format!("too many values to unpack (expected {expected})"));
        }
        if count < expected {
            return raise(format!("not enough values to unpack (expected {expected}, got {count})"));
        }
        self.locals.extend(names.iter().cloned().zip(parts.iter().cloned()));
        Ok(())
    }

    fn all_hold(&mut self, tests: &[Term]) -> EvalResult<bool> {
        for test in tests {
            if !self.operand(test)?.is_truthy_in_python() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn binary(&mut self, symbol: &str, [left, right]: &[Term; 2]) -> EvalResult<Operand> {
        let left = self.operand(left)?;
        if matches!(symbol, "and" | "or") {
            return if left.is_truthy_in_python() == (symbol == "or") {
                Ok(left)
            } else {
                self.operand(right)
            };
        }
        let right = self.operand(right)?;
        operators::binary(symbol, left, right, &mut self.budget)
    }

    fn compare(&mut self, first: &Term, chain: &[(&'static str, Term)]) -> EvalResult<Operand> {
        let mut left = self.operand(first)?;
        for (symbol, term) in chain {
            let right = self.operand(term)?;
            if !operators::compare(symbol, left, right.clone(), &mut self.budget)? {
                return Ok(false.into());
            }
            left = right;
        }
        Ok(true.into())
    }

    /// Evaluates a container with an index, or with the three bounds of a slice.
    fn subscript(&mut self, terms: &[Term]) -> EvalResult<Operand> {
        let values = self.values(terms)?;
        let result = match values.as_slice() {
            [sequence, start, stop, step] => {
                operators::slice(sequence, [start, stop, step], &mut self.budget)
            }
            _ => operators::index(&values[0], &values[1], &mut self.budget),
        };
        result.map(Operand::Data)
    }

    fn call(&mut self, name: &str, terms: &ArgumentTerms) -> EvalResult<Operand> {
        let function = match self.lookup(name)? {
            Operand::Builtin(function) => function,
            other => return raise(format!("'{}' object is not callable", type_name(&other.into_value()))),
        };
        let arguments = match (function, terms.positional.as_slice()) {
            ("any" | "all", [Term::Comprehension(kind @ CollectionKind::Generator, item, clauses)]) => {
                let items = self.comprehension(*kind, item, clauses, Some(function == "any"))?;
                CallArguments { positional: vec![items], named: Vec::new() }
            }
            _ => self.arguments(terms)?,
        };
        builtins::call(function, arguments, &mut self.budget)
    }

    fn method(&mut self, receiver: &Term, name: &str, terms: &ArgumentTerms) -> EvalResult<Operand> {
        let receiver = self.operand(receiver)?;
        let arguments = self.arguments(terms)?;
        methods::call(receiver, name, &arguments, &mut self.budget)
    }

    fn arguments(&mut self, terms: &ArgumentTerms) -> EvalResult<CallArguments> {
        let mut arguments = CallArguments::default();
        for term in &terms.positional {
            arguments.positional.push(self.operand(term)?);
        }
        for (name, term) in &terms.named {
            arguments.named.push((name.clone(), self.operand(term)?));
        }
        Ok(arguments)
    }

    fn format(&mut self, parts: &[(Term, String)]) -> EvalResult<Operand> {
        let mut text = String::new();
        for (term, spec) in parts {
            let value = self.value(term)?;
            text.push_str(&format_value(&value, spec, &mut self.budget)?);
        }
        self.budget.text(text).map(Operand::Data)
    }
}

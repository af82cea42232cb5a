//! Finds the free variables and the called names in the syntax tree of an expression or template.
//!
//! The engine passes an undefined value along until an operation rejects it: `x + 1` fails, but `[x]|length` and
//! `x is none` do not. A variable is therefore required only if every evaluation hands it to such an operation. In case
//! of doubt it is optional, because a run is rejected for a required one.

use std::collections::BTreeSet;

use super::{
    catalog::{self, CallKind},
    clock::TIME_FUNCTIONS,
    syntax::tree::{self, BinOpKind, Call, CallArg, Expr, Stmt, StmtKind},
};
use crate::{Text, validate::Issue};

/// The engine's built-in global names.
pub(super) const GLOBALS: [&str; 3] = ["dict", "namespace", "range"];

/// The filters that fail if their operand or one of its items is undefined.
pub(super) const ITEM_FILTERS: [&str; 6] = ["join", "max", "min", "sort", "sum", "unique"];

/// The other filters that fail if their operand is undefined.
#[rustfmt::skip]
pub(super) const STRICT_FILTERS: [&str; 36] = [
    "abs", "attr", "batch", "bool", "capitalize", "count", "dictsort", "first", "float", "format", "groupby", "indent",
    "int", "items", "last", "length", "lines", "list", "lower", "map", "reject", "rejectattr", "replace", "round",
    "safe", "select", "selectattr", "slice", "split", "string", "title", "tojson", "trim", "upper",
    "urlencode", "urlpart",
];

/// A name that an expression, a template or a node reads from its inputs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Variable {
    /// The name.
    pub name: Text,
    /// Whether every evaluation fails if the variable is undefined.
    pub required: bool,
}

impl Variable {
    /// Creates a variable without which every evaluation fails.
    #[must_use]
    pub fn required(name: impl Into<Text>) -> Self {
        Self { name: name.into(), required: true }
    }

    /// Creates a variable that some evaluations do without.
    #[must_use]
    pub fn optional(name: impl Into<Text>) -> Self {
        Self { name: name.into(), required: false }
    }
}

/// The names in a source.
pub(super) struct NameUsage {
    /// Sorted by name.
    pub(super) variables: Box<[Variable]>,
    pub(super) macros: Vec<String>,
    pub(super) warnings: Box<[Issue]>,
    /// Whether it calls one of the [`TIME_FUNCTIONS`].
    pub(super) reads_time: bool,
}

pub(super) fn of_expression(root: &Expr<'_>) -> NameUsage {
    let mut collector = VariableCollector::default();
    collector.expr(root, Demand::Data);
    collector.finish()
}

pub(super) fn of_template(statements: &[Stmt<'_>]) -> NameUsage {
    let mut collector = VariableCollector::default();
    collector.statements(statements);
    collector.finish()
}

/// How much of a value its consumer needs to be defined.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Demand {
    Nothing,
    Value,
    /// The value and its items.
    Items,
    /// Everything in the value, because it is the result.
    Data,
}

#[derive(Default)]
struct VariableCollector<'s> {
    /// Each use of a free name, and whether it is required.
    uses: Vec<(&'s str, bool)>,
    /// The names that the template may have assigned at this point.
    locals: BTreeSet<&'s str>,
    /// The same names in the order of assignment, so that the end of a scope can remove its own.
    assigned: Vec<&'s str>,
    /// Whether some evaluations do not reach this point.
    is_conditional: bool,
    calls: BTreeSet<(CallKind, String)>,
    macros: Vec<String>,
}

impl<'s> VariableCollector<'s> {
    fn finish(mut self) -> NameUsage {
        self.uses.sort_unstable_by_key(|(name, required)| (*name, !required));
        self.uses.dedup_by_key(|(name, _)| *name);
        let variables =
            self.uses.into_iter().map(|(name, required)| Variable { name: name.into(), required }).collect();
        // A macro may call one that is defined later.
        for name in &self.macros {
            self.calls.remove(&(CallKind::Function, name.clone()));
        }
        let reads_time = self.calls.iter().any(|(_, name)| TIME_FUNCTIONS.contains(&name.as_str()));
        NameUsage { variables, macros: self.macros, warnings: catalog::warnings(&self.calls), reads_time }
    }

    fn conditionally(&mut self, visit: impl FnOnce(&mut Self)) {
        let outside = std::mem::replace(&mut self.is_conditional, true);
        visit(self);
        self.is_conditional = outside;
    }

    fn in_scope(&mut self, visit: impl FnOnce(&mut Self)) {
        let outside = self.assigned.len();
        visit(self);
        for name in self.assigned.drain(outside..) {
            self.locals.remove(name);
        }
    }

    fn expr(&mut self, expr: &Expr<'s>, demand: Demand) {
        match expr {
            Expr::Var(var) if self.locals.contains(var.id) || GLOBALS.contains(&var.id) => {}
            Expr::Var(var) => self.uses.push((var.id, demand != Demand::Nothing && !self.is_conditional)),
            Expr::Const(_) => {}
            Expr::UnaryOp(op) => self.expr(&op.expr, Demand::Value),
            Expr::BinOp(op) => {
                self.expr(&op.left, Demand::Value);
                match op.op {
                    BinOpKind::And | BinOpKind::Or => self.branches([&op.right]),
                    _ => self.expr(&op.right, Demand::Value),
                }
            }
            Expr::Compare(chain) => {
                // A chain ends at its first false comparison.
                let mut operands = chain.ops.iter().map(|op| &op.expr);
                self.expr(&chain.expr, Demand::Value);
                self.each(operands.next(), Demand::Value);
                self.branches(operands);
            }
            Expr::Choice(choice) => {
                self.expr(&choice.test_expr, Demand::Value);
                self.branches([&choice.true_expr].into_iter().chain(&choice.false_expr));
            }
            Expr::Filter(filter) => {
                self.calls.insert((CallKind::Filter, filter.name.to_owned()));
                self.calls.extend(indirect_call(filter));
                self.each(&filter.expr, filter_demand(filter.name));
                self.arguments(&filter.args);
            }
            Expr::Test(test) => {
                self.calls.insert((CallKind::Test, test.name.to_owned()));
                self.expr(&test.expr, Demand::Nothing);
                self.arguments(&test.args);
            }
            Expr::GetAttr(attribute) => self.expr(&attribute.expr, Demand::Value),
            Expr::GetItem(item) => {
                self.expr(&item.expr, Demand::Value);
                self.expr(&item.subscript_expr, Demand::Nothing);
            }
            Expr::Slice(slice) => {
                self.expr(&slice.expr, Demand::Value);
                self.each([&slice.start, &slice.stop, &slice.step].into_iter().flatten(), Demand::Nothing);
            }
            Expr::Call(call) => self.call(call),
            Expr::List(items) | Expr::Tuple(items) => self.each(items, item_demand(demand)),
            Expr::Map(map) => {
                let keeps_all = demand == Demand::Data && has_distinct_keys(map);
                self.each(&map.keys, Demand::Nothing);
                self.each(&map.values, if keeps_all { Demand::Data } else { Demand::Nothing });
            }
        }
    }

    fn each<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr<'s>>, demand: Demand)
    where
        's: 'e,
    {
        for expr in exprs {
            self.expr(expr, demand);
        }
    }

    fn branches<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr<'s>>)
    where
        's: 'e,
    {
        self.conditionally(|this| this.each(exprs, Demand::Nothing));
    }

    fn call(&mut self, call: &Call<'s>) {
        self.calls.extend(match &call.expr {
            Expr::Var(var) if !self.locals.contains(var.id) => Some((CallKind::Function, var.id.to_owned())),
            Expr::GetAttr(method) => Some((CallKind::Method, method.name.to_owned())),
            _ => None,
        });
        // No input is callable, so the name of a function is not a variable.
        if !matches!(call.expr, Expr::Var(_)) {
            self.expr(&call.expr, Demand::Nothing);
        }
        self.arguments(&call.args);
    }

    fn arguments(&mut self, arguments: &[CallArg<'s>]) {
        for argument in arguments {
            let (CallArg::Pos(expr)
            | CallArg::Kwarg(_, expr)
            | CallArg::PosSplat(expr)
            | CallArg::KwargSplat(expr)) = argument;
            self.expr(expr, Demand::Nothing);
        }
    }

    fn statements(&mut self, statements: &[Stmt<'s>]) {
        for statement in statements {
            self.statement(statement);
        }
    }

    fn statement(&mut self, statement: &Stmt<'s>) {
        match &statement.kind {
            StmtKind::Output(expr) => self.expr(expr, Demand::Value),
            StmtKind::Text(_) | StmtKind::Continue | StmtKind::Break => {}
            StmtKind::For(for_loop) => {
                self.expr(&for_loop.iter, Demand::Value);
                self.conditionally(|this| {
                    this.in_scope(|this| {
                        this.assign_name("loop");
                        this.assign(&for_loop.target);
                        this.each(&for_loop.filter_expr, Demand::Value);
                        this.statements(&for_loop.body);
                    });
                    this.statements(&for_loop.else_body);
                });
            }
            StmtKind::If(block) => {
                self.expr(&block.first.condition, Demand::Value);
                self.conditionally(|this| {
                    this.statements(&block.first.body);
                    for branch in &block.elifs {
                        this.expr(&branch.condition, Demand::Value);
                        this.statements(&branch.body);
                    }
                    this.statements(&block.else_body);
                });
            }
            StmtKind::With(with) => self.in_scope(|this| {
                for set in &with.assignments {
                    this.expr(&set.expr, Demand::Nothing);
                    this.assign(&set.target);
                }
                this.statements(&with.body);
            }),
            StmtKind::Set(set) => {
                self.expr(&set.expr, Demand::Nothing);
                self.assign(&set.target);
            }
            StmtKind::SetBlock(set) => {
                self.statements(&set.body);
                self.each(&set.filter, Demand::Nothing);
                self.assign(&set.target);
            }
            StmtKind::AutoEscape(escape) => {
                self.expr(&escape.enabled, Demand::Nothing);
                self.statements(&escape.body);
            }
            StmtKind::FilterBlock(block) => {
                self.statements(&block.body);
                self.expr(&block.filter, Demand::Nothing);
            }
            StmtKind::Do(call) => self.call(call),
            StmtKind::Macro(definition) => {
                self.assign_name(definition.name);
                self.macros.push(definition.name.to_owned());
                self.macro_body(definition);
            }
            StmtKind::CallBlock(block) => {
                self.call(&block.call);
                self.macro_body(&block.caller);
            }
        }
    }

    fn macro_body(&mut self, definition: &tree::Macro<'s>) {
        self.in_scope(|this| {
            this.assign_name("caller");
            for parameter in &definition.parameters {
                this.assign(&parameter.name);
            }
            this.branches(definition.parameters.iter().filter_map(|parameter| parameter.default.as_ref()));
            this.conditionally(|this| this.statements(&definition.body));
        });
    }

    fn assign(&mut self, target: &Expr<'s>) {
        match target {
            Expr::Var(var) => self.assign_name(var.id),
            Expr::List(items) => items.iter().for_each(|item| self.assign(item)),
            attribute => self.branches([attribute]),
        }
    }

    fn assign_name(&mut self, name: &'s str) {
        if self.locals.insert(name) {
            self.assigned.push(name);
        }
    }
}

/// Returns the filter or test that `filter` names in an argument, as in `map('upper')`.
fn indirect_call(filter: &tree::Filter<'_>) -> Option<(CallKind, String)> {
    let (kind, position) = match filter.name {
        "map" => (CallKind::Filter, 0),
        "select" | "reject" => (CallKind::Test, 0),
        "selectattr" | "rejectattr" => (CallKind::Test, 1),
        _ => return None,
    };
    let CallArg::Pos(Expr::Const(name)) = filter.args.get(position)? else { return None };
    Some((kind, name.as_str()?.to_owned()))
}

fn filter_demand(name: &str) -> Demand {
    if ITEM_FILTERS.contains(&name) {
        Demand::Items
    } else if STRICT_FILTERS.contains(&name) {
        Demand::Value
    } else {
        Demand::Nothing
    }
}

fn item_demand(list_demand: Demand) -> Demand {
    match list_demand {
        Demand::Data => Demand::Data,
        Demand::Items => Demand::Value,
        Demand::Value | Demand::Nothing => Demand::Nothing,
    }
}

/// Whether no entry of a map literal can replace another.
fn has_distinct_keys(map: &tree::Map<'_>) -> bool {
    let mut seen = BTreeSet::new();
    map.keys.iter().all(|key| match key {
        Expr::Const(constant) => constant.as_str().is_some_and(|text| seen.insert(text)),
        _ => false,
    })
}

//! The syntax tree. A node has its `line` if the rewritten source must keep it there, for the places of errors.

use minijinja::{Value, value::ValueKind};

pub(in crate::expr) enum Expr<'s> {
    Var(Var<'s>),
    Const(Value),
    List(Vec<Self>),
    Tuple(Vec<Self>),
    Map(Box<Map<'s>>),
    UnaryOp(Box<UnaryOp<'s>>),
    BinOp(Box<BinOp<'s>>),
    Compare(Box<Compare<'s>>),
    Choice(Box<Choice<'s>>),
    Filter(Box<Filter<'s>>),
    Test(Box<Test<'s>>),
    GetAttr(Box<GetAttr<'s>>),
    GetItem(Box<GetItem<'s>>),
    Slice(Box<Slice<'s>>),
    Call(Box<Call<'s>>),
}

pub(in crate::expr) struct Var<'s> {
    pub id: &'s str,
    pub line: usize,
}

pub(in crate::expr) struct Map<'s> {
    pub keys: Vec<Expr<'s>>,
    pub values: Vec<Expr<'s>>,
}

pub(in crate::expr) struct UnaryOp<'s> {
    pub op: UnaryOpKind,
    pub expr: Expr<'s>,
}

#[derive(Clone, Copy)]
pub(in crate::expr) enum UnaryOpKind {
    Not,
    Neg,
}

pub(in crate::expr) struct BinOp<'s> {
    pub op: BinOpKind,
    pub left: Expr<'s>,
    pub right: Expr<'s>,
}

impl BinOp<'_> {
    /// Whether this is `x or 'unknown'`, which supplies a default and is no condition: the right side is a literal other
    /// than a boolean, or a joined text.
    pub(in crate::expr) fn is_default(&self) -> bool {
        let is_literal = match &self.right {
            Expr::Const(constant) => constant.kind() != ValueKind::Bool,
            Expr::List(_) | Expr::Tuple(_) | Expr::Map(_) => true,
            Expr::UnaryOp(sign) => matches!((sign.op, &sign.expr), (UnaryOpKind::Neg, Expr::Const(_))),
            Expr::BinOp(other) => matches!(other.op, BinOpKind::Concat),
            _ => false,
        };
        is_literal && matches!(self.op, BinOpKind::Or)
    }
}

#[derive(Clone, Copy)]
pub(in crate::expr) enum BinOpKind {
    Eq,
    Ne,
    Lt,
    Lte,
    Gt,
    Gte,
    In,
    And,
    Or,
    Add,
    Sub,
    Mul,
    Div,
    FloorDiv,
    Rem,
    Pow,
    Concat,
}

/// A chain of two or more comparisons, such as `0 < x <= 10`. A single one is a [`BinOp`].
pub(in crate::expr) struct Compare<'s> {
    pub expr: Expr<'s>,
    pub ops: Vec<CompareOp<'s>>,
}

pub(in crate::expr) struct CompareOp<'s> {
    pub op: CompareOpKind,
    pub expr: Expr<'s>,
}

#[derive(Clone, Copy)]
pub(in crate::expr) enum CompareOpKind {
    Eq,
    Ne,
    Lt,
    Lte,
    Gt,
    Gte,
    In,
    NotIn,
}

/// `true_expr if test_expr else false_expr`
pub(in crate::expr) struct Choice<'s> {
    pub test_expr: Expr<'s>,
    pub true_expr: Expr<'s>,
    pub false_expr: Option<Expr<'s>>,
}

pub(in crate::expr) struct Filter<'s> {
    pub name: &'s str,
    /// The operand. The first filter of a block has none, because it gets the block's output.
    pub expr: Option<Expr<'s>>,
    pub args: Vec<CallArg<'s>>,
    pub line: usize,
}

/// `expr is name(args)`
pub(in crate::expr) struct Test<'s> {
    pub name: &'s str,
    pub expr: Expr<'s>,
    pub args: Vec<CallArg<'s>>,
}

/// `expr.name`
pub(in crate::expr) struct GetAttr<'s> {
    pub expr: Expr<'s>,
    pub name: &'s str,
}

/// `expr[subscript_expr]`
pub(in crate::expr) struct GetItem<'s> {
    pub expr: Expr<'s>,
    pub subscript_expr: Expr<'s>,
}

/// `expr[start:stop:step]`
pub(in crate::expr) struct Slice<'s> {
    pub expr: Expr<'s>,
    pub start: Option<Expr<'s>>,
    pub stop: Option<Expr<'s>>,
    pub step: Option<Expr<'s>>,
}

pub(in crate::expr) struct Call<'s> {
    pub expr: Expr<'s>,
    pub args: Vec<CallArg<'s>>,
}

pub(in crate::expr) enum CallArg<'s> {
    Pos(Expr<'s>),
    Kwarg(&'s str, Expr<'s>),
    /// `*list`
    PosSplat(Expr<'s>),
    /// `**map`
    KwargSplat(Expr<'s>),
}

pub(in crate::expr) struct Stmt<'s> {
    pub kind: StmtKind<'s>,
    pub line: usize,
}

pub(in crate::expr) enum StmtKind<'s> {
    Text(&'s str),
    /// `{{ expr }}`
    Output(Expr<'s>),
    For(Box<ForLoop<'s>>),
    If(Box<IfBlock<'s>>),
    With(Box<WithBlock<'s>>),
    Set(Box<Set<'s>>),
    SetBlock(Box<SetBlock<'s>>),
    AutoEscape(Box<AutoEscape<'s>>),
    FilterBlock(Box<FilterBlock<'s>>),
    Macro(Box<Macro<'s>>),
    CallBlock(Box<CallBlock<'s>>),
    Do(Box<Call<'s>>),
    Continue,
    Break,
}

/// The `target` of a loop or an assignment is a name, an attribute of a namespace, or a list of targets.
pub(in crate::expr) struct ForLoop<'s> {
    pub target: Expr<'s>,
    pub iter: Expr<'s>,
    pub filter_expr: Option<Expr<'s>>,
    pub recursive: bool,
    pub body: Vec<Stmt<'s>>,
    pub else_body: Vec<Stmt<'s>>,
}

pub(in crate::expr) struct IfBlock<'s> {
    pub first: Branch<'s>,
    pub elifs: Vec<Branch<'s>>,
    pub else_body: Vec<Stmt<'s>>,
}

impl<'s> IfBlock<'s> {
    /// Returns the body of each branch, in the order of the source.
    pub(in crate::expr) fn bodies(&self) -> impl DoubleEndedIterator<Item = &Vec<Stmt<'s>>> {
        let elifs = self.elifs.iter().map(|branch| &branch.body);
        [&self.first.body].into_iter().chain(elifs).chain([&self.else_body])
    }
}

pub(in crate::expr) struct Branch<'s> {
    pub condition: Expr<'s>,
    pub body: Vec<Stmt<'s>>,
    pub line: usize,
}

pub(in crate::expr) struct WithBlock<'s> {
    pub assignments: Vec<Set<'s>>,
    pub body: Vec<Stmt<'s>>,
}

pub(in crate::expr) struct Set<'s> {
    pub target: Expr<'s>,
    pub expr: Expr<'s>,
}

pub(in crate::expr) struct SetBlock<'s> {
    pub target: Expr<'s>,
    pub filter: Option<Expr<'s>>,
    pub body: Vec<Stmt<'s>>,
}

pub(in crate::expr) struct AutoEscape<'s> {
    pub enabled: Expr<'s>,
    pub body: Vec<Stmt<'s>>,
}

pub(in crate::expr) struct FilterBlock<'s> {
    pub filter: Expr<'s>,
    pub body: Vec<Stmt<'s>>,
}

pub(in crate::expr) struct Macro<'s> {
    pub name: &'s str,
    pub parameters: Vec<Parameter<'s>>,
    pub body: Vec<Stmt<'s>>,
}

pub(in crate::expr) struct Parameter<'s> {
    pub name: Expr<'s>,
    pub default: Option<Expr<'s>>,
}

/// `{% call(parameters) call %}body{% endcall %}`, which passes the body as the macro `caller`.
pub(in crate::expr) struct CallBlock<'s> {
    pub call: Box<Call<'s>>,
    pub caller: Macro<'s>,
}

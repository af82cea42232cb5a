//! The grammar of expressions, from the loosest operator to the tightest.
//!
//! ```text
//! if else    or    and    not    == != < <= > >= in    + -    ~    * / // %    **    | is    -x    . [] ()
//! ```
//! Unlike in Python, `**` groups from the left, and binds less tightly than a sign.

use minijinja::Value;

use super::{
    Parser, Result,
    Token::{self, Name, Symbol},
    literals,
    tree::{
        BinOp, BinOpKind, Call, CallArg, Choice, Compare, CompareOp, CompareOpKind, Expr, Filter, GetAttr,
        GetItem, Map, Slice, Test, UnaryOp, UnaryOpKind, Var,
    },
};

/// The engine's limit for the arguments of one call.
const MAX_ARGUMENTS: usize = 2000;

impl<'s> Parser<'s> {
    pub(super) fn expression(&mut self) -> Result<Expr<'s>> {
        self.nested(Self::choice)
    }

    fn choice(&mut self) -> Result<Expr<'s>> {
        let mut expr = self.disjunction()?;
        while self.accept(Name("if"))? {
            let test_expr = self.disjunction()?;
            let false_expr = if self.accept(Name("else"))? { Some(self.choice()?) } else { None };
            expr = Expr::Choice(Box::new(Choice { test_expr, true_expr: expr, false_expr }));
        }
        Ok(expr)
    }

    /// Parses an expression that ends before an `if`.
    pub(super) fn disjunction(&mut self) -> Result<Expr<'s>> {
        let mut expr = self.conjunction()?;
        while self.accept(Name("or"))? {
            expr = binary(BinOpKind::Or, expr, self.conjunction()?);
        }
        Ok(expr)
    }

    fn conjunction(&mut self) -> Result<Expr<'s>> {
        let mut expr = self.negation()?;
        while self.accept(Name("and"))? {
            expr = binary(BinOpKind::And, expr, self.negation()?);
        }
        Ok(expr)
    }

    fn negation(&mut self) -> Result<Expr<'s>> {
        if self.accept(Name("not"))? {
            return Ok(unary(UnaryOpKind::Not, self.negation()?));
        }
        self.comparison()
    }

    fn comparison(&mut self) -> Result<Expr<'s>> {
        let expr = self.arithmetic(0)?;

        let mut ops = Vec::new();
        while let Some(op) = comparison_operator(self.peek()?) {
            if self.take()? == Name("not") {
                self.expect_as(Name("in"), "in")?;
            }
            ops.push(CompareOp { op, expr: self.arithmetic(0)? });
        }

        if ops.len() > 1 {
            return Ok(Expr::Compare(Box::new(Compare { expr, ops })));
        }
        Ok(match ops.pop() {
            Some(only) => single_comparison(only.op, expr, only.expr),
            None => expr,
        })
    }

    /// Parses a chain of the arithmetic operators that have at least `min_precedence`.
    fn arithmetic(&mut self, min_precedence: u8) -> Result<Expr<'s>> {
        let mut expr = self.filtered()?;
        while let Some((op, precedence)) = arithmetic_operator(self.peek()?)
            && precedence >= min_precedence
        {
            self.take()?;
            expr = binary(op, expr, self.arithmetic(precedence + 1)?);
        }
        Ok(expr)
    }

    fn filtered(&mut self) -> Result<Expr<'s>> {
        let mut expr = self.signed()?;
        loop {
            if self.accept(Symbol("|"))? {
                expr = self.filter(Some(expr))?;
            } else if self.accept(Name("is"))? {
                expr = self.test(expr)?;
            } else {
                return Ok(expr);
            }
        }
    }

    /// Continues after `expr|`.
    pub(super) fn filter(&mut self, expr: Option<Expr<'s>>) -> Result<Expr<'s>> {
        let (name, line) = self.dotted_name()?;
        let args = if self.accept(Symbol("("))? { self.arguments()? } else { Vec::new() };
        Ok(Expr::Filter(Box::new(Filter { name, expr, args, line })))
    }

    /// Continues after `expr is`. One argument needs no parentheses, as in `n is divisibleby 3`.
    fn test(&mut self, expr: Expr<'s>) -> Result<Expr<'s>> {
        let is_negated = self.accept(Name("not"))?;
        let (name, _) = self.dotted_name()?;

        let args = match self.peek()? {
            Symbol("(") => {
                self.take()?;
                self.arguments()?
            }
            Name("and" | "or" | "else" | "is") => Vec::new(),
            Name(_)
            | Token::Quoted(_)
            | Token::Integer(_)
            | Token::Float(_)
            | Symbol("+" | "-" | "[" | "{") => {
                vec![CallArg::Pos(self.signed()?)]
            }
            _ => Vec::new(),
        };

        let test = Expr::Test(Box::new(Test { name, expr, args }));
        Ok(if is_negated { unary(UnaryOpKind::Not, test) } else { test })
    }

    fn signed(&mut self) -> Result<Expr<'s>> {
        if self.accept(Symbol("-"))? {
            return Ok(unary(UnaryOpKind::Neg, self.signed()?));
        }
        self.postfix()
    }

    fn postfix(&mut self) -> Result<Expr<'s>> {
        let mut expr = self.nested(Self::primary)?;
        loop {
            if self.accept(Symbol("."))? {
                expr = self.attribute(expr)?;
            } else if self.accept(Symbol("["))? {
                expr = self.subscript(expr)?;
            } else if self.accept(Symbol("("))? {
                expr = Expr::Call(Box::new(Call { expr, args: self.arguments()? }));
            } else {
                return Ok(expr);
            }
        }
    }

    /// Continues after `expr.`.
    fn attribute(&mut self, expr: Expr<'s>) -> Result<Expr<'s>> {
        match self.take()? {
            Name(name) => Ok(Expr::GetAttr(Box::new(GetAttr { expr, name }))),
            Token::Integer(index) => Ok(item(expr, integer(index))),
            other => Err(self.unexpected(other, "identifier or integer")),
        }
    }

    /// Continues after `expr[`.
    fn subscript(&mut self, expr: Expr<'s>) -> Result<Expr<'s>> {
        let mut start = None;
        if !self.accept(Symbol(":"))? {
            let first = self.expression()?;
            if !self.accept(Symbol(":"))? {
                self.expect(Symbol("]"))?;
                return Ok(item(expr, first));
            }
            start = Some(first);
        }

        let mut slice = Slice { expr, start, stop: None, step: None };
        if !matches!(self.peek()?, Symbol(":" | "]")) {
            slice.stop = Some(self.expression()?);
        }
        if self.accept(Symbol(":"))? && !self.is_at(Symbol("]"))? {
            slice.step = Some(self.expression()?);
        }

        self.expect(Symbol("]"))?;
        Ok(Expr::Slice(Box::new(slice)))
    }

    /// Continues after the `(` of a call.
    fn arguments(&mut self) -> Result<Vec<CallArg<'s>>> {
        let mut arguments = Vec::new();
        let mut has_names = false;

        while self.has_item(")", arguments.is_empty())? {
            let argument = self.argument()?;
            match argument {
                CallArg::Pos(_) if has_names => return Err(self.error("non-keyword arg after keyword arg")),
                CallArg::Pos(_) | CallArg::PosSplat(_) => {}
                CallArg::Kwarg(..) | CallArg::KwargSplat(_) => has_names = true,
            }

            if arguments.len() == MAX_ARGUMENTS {
                return Err(self.error("Too many arguments in function call"));
            }
            arguments.push(argument);
        }
        Ok(arguments)
    }

    fn argument(&mut self) -> Result<CallArg<'s>> {
        if self.accept(Symbol("**"))? {
            return Ok(CallArg::KwargSplat(self.expression()?));
        }
        if self.accept(Symbol("*"))? {
            return Ok(CallArg::PosSplat(self.expression()?));
        }

        let expr = self.expression()?;
        if let Expr::Var(name) = &expr
            && self.accept(Symbol("="))?
        {
            return Ok(CallArg::Kwarg(name.id, self.expression()?));
        }
        Ok(CallArg::Pos(expr))
    }

    fn primary(&mut self) -> Result<Expr<'s>> {
        match self.take()? {
            Name("true" | "True") => Ok(Expr::Const(true.into())),
            Name("false" | "False") => Ok(Expr::Const(false.into())),
            Name("none" | "None") => Ok(Expr::Const(().into())),
            Name(id) => Ok(Expr::Var(Var { id, line: self.line() })),
            Token::Quoted(first) => self.string(first),
            Token::Integer(number) => Ok(integer(number)),
            Token::Float(number) => Ok(Expr::Const(number.into())),
            Symbol("(") => self.parenthesized(),
            Symbol("[") => Ok(Expr::List(self.items("]", Vec::new())?)),
            Symbol("{") => self.map(),
            Token::End => Err(self.unexpected(Token::End, "expression")),
            other => Err(self.error(format!("unexpected {other}"))),
        }
    }

    /// Joins the string `quoted` with those that directly follow it.
    fn string(&mut self, mut quoted: &'s str) -> Result<Expr<'s>> {
        let mut text = String::new();
        loop {
            if literals::unescape_into(&mut text, quoted).is_none() {
                return Err(self.error("bad string escape"));
            }

            let Token::Quoted(next) = self.peek()? else {
                return Ok(Expr::Const(text.into()));
            };
            self.take()?;
            quoted = next;
        }
    }

    /// Continues after a `(` that is no call.
    fn parenthesized(&mut self) -> Result<Expr<'s>> {
        if self.accept(Symbol(")"))? {
            return Ok(Expr::Tuple(Vec::new()));
        }

        let first = self.expression()?;
        if self.is_at(Symbol(","))? {
            return Ok(Expr::Tuple(self.items(")", vec![first])?));
        }

        self.expect(Symbol(")"))?;
        Ok(first)
    }

    /// Adds the expressions before the closing `bracket` to `items`.
    fn items(&mut self, bracket: &'static str, mut items: Vec<Expr<'s>>) -> Result<Vec<Expr<'s>>> {
        while self.has_item(bracket, items.is_empty())? {
            items.push(self.expression()?);
        }
        Ok(items)
    }

    /// Continues after `{`.
    fn map(&mut self) -> Result<Expr<'s>> {
        let mut map = Map { keys: Vec::new(), values: Vec::new() };
        while self.has_item("}", map.keys.is_empty())? {
            map.keys.push(self.expression()?);
            self.expect(Symbol(":"))?;
            map.values.push(self.expression()?);
        }
        Ok(Expr::Map(Box::new(map)))
    }
}

fn comparison_operator(token: Token<'_>) -> Option<CompareOpKind> {
    Some(match token {
        Symbol("==") => CompareOpKind::Eq,
        Symbol("!=") => CompareOpKind::Ne,
        Symbol("<") => CompareOpKind::Lt,
        Symbol("<=") => CompareOpKind::Lte,
        Symbol(">") => CompareOpKind::Gt,
        Symbol(">=") => CompareOpKind::Gte,
        Name("in") => CompareOpKind::In,
        Name("not") => CompareOpKind::NotIn,
        _ => return None,
    })
}

/// Returns the operator of `token`, with its precedence.
fn arithmetic_operator(token: Token<'_>) -> Option<(BinOpKind, u8)> {
    Some(match token {
        Symbol("+") => (BinOpKind::Add, 0),
        Symbol("-") => (BinOpKind::Sub, 0),
        Symbol("~") => (BinOpKind::Concat, 1),
        Symbol("*") => (BinOpKind::Mul, 2),
        Symbol("/") => (BinOpKind::Div, 2),
        Symbol("//") => (BinOpKind::FloorDiv, 2),
        Symbol("%") => (BinOpKind::Rem, 2),
        Symbol("**") => (BinOpKind::Pow, 3),
        _ => return None,
    })
}

fn single_comparison<'s>(op: CompareOpKind, left: Expr<'s>, right: Expr<'s>) -> Expr<'s> {
    let op = match op {
        CompareOpKind::Eq => BinOpKind::Eq,
        CompareOpKind::Ne => BinOpKind::Ne,
        CompareOpKind::Lt => BinOpKind::Lt,
        CompareOpKind::Lte => BinOpKind::Lte,
        CompareOpKind::Gt => BinOpKind::Gt,
        CompareOpKind::Gte => BinOpKind::Gte,
        CompareOpKind::In => BinOpKind::In,
        CompareOpKind::NotIn => return unary(UnaryOpKind::Not, binary(BinOpKind::In, left, right)),
    };
    binary(op, left, right)
}

fn unary(op: UnaryOpKind, expr: Expr<'_>) -> Expr<'_> {
    Expr::UnaryOp(Box::new(UnaryOp { op, expr }))
}

fn binary<'s>(op: BinOpKind, left: Expr<'s>, right: Expr<'s>) -> Expr<'s> {
    Expr::BinOp(Box::new(BinOp { op, left, right }))
}

fn item<'s>(expr: Expr<'s>, subscript_expr: Expr<'s>) -> Expr<'s> {
    Expr::GetItem(Box::new(GetItem { expr, subscript_expr }))
}

fn integer(number: u128) -> Expr<'static> {
    Expr::Const(match u64::try_from(number) {
        Ok(small) => Value::from(small),
        Err(_) => Value::from(number),
    })
}

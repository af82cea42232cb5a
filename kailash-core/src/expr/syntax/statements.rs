//! The grammar of templates: text, `{{ output }}` and `{% statements %}`.
//!
//! The function of a statement starts after its keyword, and stops before its last `%}`.

use super::{
    Parser, Result, SyntaxError,
    Token::{self, BlockEnd, Name, Symbol},
    tree::{
        AutoEscape, Branch, Call, CallBlock, Expr, FilterBlock, ForLoop, GetAttr, IfBlock, Macro, Parameter,
        Set, SetBlock, Stmt, StmtKind, Var, WithBlock,
    },
};

const RESERVED_NAMES: [&str; 8] = ["true", "True", "false", "False", "none", "None", "loop", "self"];

/// Where a statement stands, which decides whether it may be `break` or `continue`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Loop,
    NoLoop,
}

/// What an assignment may change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Targets {
    Names,
    NamesAndAttributes,
}

pub(super) fn template<'s>(parser: &mut Parser<'s>) -> Result<Vec<Stmt<'s>>> {
    statements_until(parser, &[], Scope::NoLoop)
}

/// Parses statements until the source ends, or the next token is one of the `keywords` in a tag.
fn statements_until<'s>(parser: &mut Parser<'s>, keywords: &[&str], scope: Scope) -> Result<Vec<Stmt<'s>>> {
    let mut statements = Vec::new();
    loop {
        match parser.take()? {
            Token::Text(text) => statements.push(Stmt { kind: StmtKind::Text(text), line: parser.line() }),
            Token::OutputStart => {
                let line = parser.line();
                statements.push(Stmt { kind: StmtKind::Output(parser.expression()?), line });
                parser.expect(Token::OutputEnd)?;
            }
            Token::BlockStart => match parser.peek()? {
                Name(keyword) if keywords.contains(&keyword) => return Ok(statements),
                Token::End => return Err(parser.unexpected(Token::End, "keyword")),
                _ => {
                    statements.push(parser.nested(|parser| statement(parser, scope))?);
                    parser.expect(BlockEnd)?;
                }
            },
            _ => return Ok(statements),
        }
    }
}

/// Parses the `%}` of an opening tag, and the statements before one of the `keywords`.
fn section<'s>(parser: &mut Parser<'s>, keywords: &[&str], scope: Scope) -> Result<Vec<Stmt<'s>>> {
    parser.expect(BlockEnd)?;
    statements_until(parser, keywords, scope)
}

/// Parses the last section of a block, with its closing `keyword`.
fn body<'s>(parser: &mut Parser<'s>, keyword: &str, scope: Scope) -> Result<Vec<Stmt<'s>>> {
    let statements = section(parser, &[keyword], scope)?;
    parser.take()?;
    Ok(statements)
}

/// Parses the `else` of a block if it has one, and its closing `keyword`.
fn else_body<'s>(parser: &mut Parser<'s>, keyword: &str, scope: Scope) -> Result<Vec<Stmt<'s>>> {
    match parser.take()? {
        Name("else") => body(parser, keyword, scope),
        _ => Ok(Vec::new()),
    }
}

fn statement<'s>(parser: &mut Parser<'s>, scope: Scope) -> Result<Stmt<'s>> {
    let keyword = match parser.take()? {
        Name(keyword) => keyword,
        other => return Err(parser.error(format!("unknown {other}, expected statement"))),
    };
    let line = parser.line();

    let kind = match keyword {
        "for" => for_loop(parser),
        "if" => if_block(parser, scope),
        "with" => with_block(parser, scope),
        "set" => set(parser, scope),
        "autoescape" => auto_escape(parser, scope),
        "filter" => filter_block(parser, scope),
        "macro" => macro_definition(parser),
        "call" => call_block(parser),
        "do" => call(parser).map(StmtKind::Do),
        "continue" | "break" if scope == Scope::NoLoop => {
            Err(parser.error(format!("'{keyword}' must be placed inside a loop")))
        }
        "continue" => Ok(StmtKind::Continue),
        "break" => Ok(StmtKind::Break),
        "block" | "extends" | "include" | "import" | "from" => {
            let message = "`block`, `extends`, `include` and `import` are not supported: use a macro";
            Err(SyntaxError { message: message.to_owned(), line: None })
        }
        _ => Err(parser.error(format!("unknown statement {keyword}"))),
    };
    Ok(Stmt { kind: kind?, line })
}

fn for_loop<'s>(parser: &mut Parser<'s>) -> Result<StmtKind<'s>> {
    let target = target(parser, Targets::Names)?;
    parser.expect_as(Name("in"), "in")?;
    let iter = parser.disjunction()?;
    let filter_expr = if parser.accept(Name("if"))? { Some(parser.expression()?) } else { None };
    let recursive = parser.accept(Name("recursive"))?;

    let body = section(parser, &["else", "endfor"], Scope::Loop)?;
    let else_body = else_body(parser, "endfor", Scope::Loop)?;
    Ok(StmtKind::For(Box::new(ForLoop { target, iter, filter_expr, recursive, body, else_body })))
}

fn if_block<'s>(parser: &mut Parser<'s>, scope: Scope) -> Result<StmtKind<'s>> {
    let first = branch(parser, scope)?;

    let mut elifs = Vec::new();
    while parser.accept(Name("elif"))? {
        elifs.push(branch(parser, scope)?);
    }

    let else_body = else_body(parser, "endif", scope)?;
    Ok(StmtKind::If(Box::new(IfBlock { first, elifs, else_body })))
}

fn branch<'s>(parser: &mut Parser<'s>, scope: Scope) -> Result<Branch<'s>> {
    let line = parser.line();
    let condition = parser.disjunction()?;
    let body = section(parser, &["elif", "else", "endif"], scope)?;
    Ok(Branch { condition, body, line })
}

fn with_block<'s>(parser: &mut Parser<'s>, scope: Scope) -> Result<StmtKind<'s>> {
    let mut assignments = Vec::new();
    while !parser.is_at(BlockEnd)? {
        if !assignments.is_empty() {
            parser.expect_as(Symbol(","), "comma")?;
        }
        let target = single_target(parser, Targets::Names)?;
        parser.expect_as(Symbol("="), "assignment operator")?;
        assignments.push(Set { target, expr: parser.expression()? });
    }

    let body = body(parser, "endwith", scope)?;
    Ok(StmtKind::With(Box::new(WithBlock { assignments, body })))
}

fn set<'s>(parser: &mut Parser<'s>, scope: Scope) -> Result<StmtKind<'s>> {
    let target = target(parser, Targets::NamesAndAttributes)?;

    if matches!(parser.peek()?, BlockEnd | Symbol("|")) {
        let filter = if parser.accept(Symbol("|"))? { Some(filter_chain(parser)?) } else { None };
        let body = body(parser, "endset", scope)?;
        return Ok(StmtKind::SetBlock(Box::new(SetBlock { target, filter, body })));
    }

    parser.expect_as(Symbol("="), "assignment operator")?;
    Ok(StmtKind::Set(Box::new(Set { target, expr: assigned_value(parser)? })))
}

/// Parses the right side of `set`, where a tuple needs no parentheses.
fn assigned_value<'s>(parser: &mut Parser<'s>) -> Result<Expr<'s>> {
    let first = parser.expression()?;
    if !parser.is_at(Symbol(","))? {
        return Ok(first);
    }

    let mut items = vec![first];
    while parser.accept(Symbol(","))? && !parser.is_at(BlockEnd)? {
        items.push(parser.expression()?);
    }
    Ok(Expr::Tuple(items))
}

fn auto_escape<'s>(parser: &mut Parser<'s>, scope: Scope) -> Result<StmtKind<'s>> {
    let enabled = parser.expression()?;
    let body = body(parser, "endautoescape", scope)?;
    Ok(StmtKind::AutoEscape(Box::new(AutoEscape { enabled, body })))
}

fn filter_block<'s>(parser: &mut Parser<'s>, scope: Scope) -> Result<StmtKind<'s>> {
    let filter = filter_chain(parser)?;
    let body = body(parser, "endfilter", scope)?;
    Ok(StmtKind::FilterBlock(Box::new(FilterBlock { filter, body })))
}

fn filter_chain<'s>(parser: &mut Parser<'s>) -> Result<Expr<'s>> {
    if parser.is_at(BlockEnd)? {
        return Err(parser.error("expected a filter"));
    }

    let mut chain = parser.filter(None)?;
    while !parser.is_at(BlockEnd)? {
        parser.expect(Symbol("|"))?;
        chain = parser.filter(Some(chain))?;
    }
    Ok(chain)
}

fn macro_definition<'s>(parser: &mut Parser<'s>) -> Result<StmtKind<'s>> {
    let name = parser.name()?;
    parser.expect(Symbol("("))?;
    let parameters = parameters(parser)?;

    let body = body(parser, "endmacro", Scope::NoLoop)?;
    Ok(StmtKind::Macro(Box::new(Macro { name, parameters, body })))
}

fn call_block<'s>(parser: &mut Parser<'s>) -> Result<StmtKind<'s>> {
    let parameters = if parser.accept(Symbol("("))? { parameters(parser)? } else { Vec::new() };
    let call = call(parser)?;

    let body = body(parser, "endcall", Scope::NoLoop)?;
    Ok(StmtKind::CallBlock(Box::new(CallBlock { call, caller: Macro { name: "caller", parameters, body } })))
}

/// Continues after the `(` of a macro. Once a parameter has a default, all later ones need one.
fn parameters<'s>(parser: &mut Parser<'s>) -> Result<Vec<Parameter<'s>>> {
    let mut parameters = Vec::new();
    let mut has_defaults = false;

    while parser.has_item(")", parameters.is_empty())? {
        let name = assigned_name(parser)?;
        has_defaults |= parser.is_at(Symbol("="))?;

        let mut default = None;
        if has_defaults {
            parser.expect(Symbol("="))?;
            default = Some(parser.expression()?);
        }
        parameters.push(Parameter { name, default });
    }
    Ok(parameters)
}

fn call<'s>(parser: &mut Parser<'s>) -> Result<Box<Call<'s>>> {
    let found = match parser.expression()? {
        Expr::Call(call) => return Ok(call),
        Expr::Var(_) => "variable",
        Expr::Const(_) => "constant",
        Expr::List(_) => "list literal",
        Expr::Tuple(_) => "tuple literal",
        Expr::Map(_) => "map literal",
        Expr::Test(_) => "test expression",
        Expr::Filter(_) => "filter expression",
        _ => "expression",
    };
    Err(parser.error(format!("expected call expression in call block, got {found}")))
}

/// Parses one target, or several with commas.
fn target<'s>(parser: &mut Parser<'s>, targets: Targets) -> Result<Expr<'s>> {
    let mut items = Vec::new();
    while !matches!(parser.peek()?, Symbol(")") | Token::OutputEnd | BlockEnd | Name("in")) {
        let item = single_target(parser, targets)?;
        let has_comma = parser.accept(Symbol(","))?;
        if items.is_empty() && !has_comma {
            return Ok(item);
        }

        items.push(item);
        if !has_comma {
            break;
        }
    }
    Ok(Expr::List(items))
}

fn single_target<'s>(parser: &mut Parser<'s>, targets: Targets) -> Result<Expr<'s>> {
    if parser.accept(Symbol("("))? {
        let inner = target(parser, targets)?;
        parser.expect(Symbol(")"))?;
        return Ok(inner);
    }

    let mut expr = assigned_name(parser)?;
    while targets == Targets::NamesAndAttributes && parser.accept(Symbol("."))? {
        expr = Expr::GetAttr(Box::new(GetAttr { expr, name: parser.name()? }));
    }
    Ok(expr)
}

fn assigned_name<'s>(parser: &mut Parser<'s>) -> Result<Expr<'s>> {
    let id = parser.name()?;
    if RESERVED_NAMES.contains(&id) {
        return Err(parser.error(format!("cannot assign to reserved variable name {id}")));
    }
    Ok(Expr::Var(Var { id, line: parser.line() }))
}

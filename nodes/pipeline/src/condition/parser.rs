//! Parses the expressions of Python by precedence climbing, with a bounded depth.

use kailash_core::{Text, Value};

use super::{
    budget::{EvalFailure, EvalResult, exceeded, raise},
    format::{FormatPiece, split_format},
    lexer::{Lexeme, refused, syntax_error, tokenize},
    syntax::{ArgumentTerms, CollectionKind, ForClause, Term},
};

/// The maximum number of brackets and chained operators around a term.
const MAX_NESTING: usize = 100;

const OR: u8 = 1;
const NOT: u8 = 3;
const COMPARISON: u8 = 4;
const SIGN: u8 = 11;

/// Returns how tightly a binary operator binds.
fn precedence(symbol: &str) -> Option<u8> {
    Some(match symbol {
        "or" => OR,
        "and" => 2,
        "<" | "<=" | ">" | ">=" | "==" | "!=" | "in" | "not" | "is" => COMPARISON,
        "|" => 5,
        "^" => 6,
        "&" => 7,
        "<<" | ">>" => 8,
        "+" | "-" => 9,
        "*" | "/" | "//" | "%" => 10,
        "**" => 12,
        _ => return None,
    })
}

/// Parses `source`, and adds the names of the functions that it calls to `calls`.
pub(super) fn parse(source: &str, depth: usize, calls: &mut Vec<Text>) -> EvalResult<Term> {
    let mut parser = TermParser { source, tokens: tokenize(source)?, position: 0, depth, calls };
    let mut term = parser.term()?;
    if parser.peek() == Some(",") {
        let mut items = vec![term];
        while parser.eat(",") && parser.position < parser.tokens.len() {
            items.push(parser.term()?);
        }
        term = Term::list(items);
    }
    if parser.position < parser.tokens.len() { Err(parser.unexpected()) } else { Ok(term) }
}

struct TermParser<'a> {
    source: &'a str,
    tokens: Vec<(usize, Lexeme)>,
    position: usize,
    depth: usize,
    calls: &'a mut Vec<Text>,
}

impl TermParser<'_> {
    fn token(&self, ahead: usize) -> Option<&Lexeme> {
        self.tokens.get(self.position + ahead).map(|(_, token)| token)
    }

    fn peek(&self) -> Option<&'static str> {
        if let Some(&Lexeme::Symbol(symbol)) = self.token(0) { Some(symbol) } else { None }
    }

    fn eat(&mut self, symbol: &str) -> bool {
        let is_next = self.peek() == Some(symbol);
        self.position += usize::from(is_next);
        is_next
    }

    fn require(&mut self, symbol: &str) -> EvalResult<()> {
        if self.eat(symbol) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn unexpected(&self) -> EvalFailure {
        if let Some((offset, _)) = self.tokens.get(self.position) {
            return syntax_error(self.source, *offset, "invalid syntax");
        }
        let mut open = Vec::new();
        for (offset, token) in &self.tokens {
            match token {
                Lexeme::Symbol(bracket @ ("(" | "[" | "{")) => open.push((*offset, *bracket)),
                Lexeme::Symbol(")" | "]" | "}") => open.truncate(open.len().saturating_sub(1)),
                _ => {}
            }
        }
        match open.last() {
            Some((offset, bracket)) => {
                syntax_error(self.source, *offset, &format!("'{bracket}' was never closed"))
            }
            None => syntax_error(self.source, self.source.len(), "invalid syntax"),
        }
    }

    fn deepen(&mut self) -> EvalResult<()> {
        self.depth += 1;
        if self.depth > MAX_NESTING {
            return Err(exceeded(format!("nests more than {MAX_NESTING} brackets and operators")).into());
        }
        Ok(())
    }

    fn name(&mut self) -> EvalResult<Text> {
        let Some(Lexeme::Name(name)) = self.token(0).cloned() else { return Err(self.unexpected()) };
        self.position += 1;
        Ok(name)
    }

    fn term(&mut self) -> EvalResult<Term> {
        let value = self.operation(OR)?;
        if !self.eat("if") {
            return Ok(value);
        }
        let test = self.operation(OR)?;
        self.require("else")?;
        self.deepen()?;
        let other = self.term()?;
        self.depth -= 1;
        Ok(Term::Conditional(Box::new([test, value, other])))
    }

    /// Parses the operators that bind at least as tightly as `min`.
    fn operation(&mut self, min: u8) -> EvalResult<Term> {
        let depth = self.depth;
        self.deepen()?;
        let mut left = match self.peek() {
            Some(symbol @ ("-" | "+" | "~" | "not")) if symbol != "not" || min <= NOT => {
                self.position += 1;
                Term::Unary(symbol, Box::new(self.operation(if symbol == "not" { NOT } else { SIGN })?))
            }
            _ => {
                let atom = self.atom()?;
                self.postfixes(atom)?
            }
        };
        self.depth = depth + 1;
        while let Some(symbol) = self.peek()
            && let Some(level) = precedence(symbol).filter(|&level| level >= min)
        {
            self.deepen()?;
            left = if level == COMPARISON {
                Term::Compare(Box::new(left), self.comparisons()?)
            } else {
                self.position += 1;
                let right = self.operation(if symbol == "**" { SIGN } else { level + 1 })?;
                Term::Binary(symbol, Box::new([left, right]))
            };
        }
        self.depth = depth;
        Ok(left)
    }

    fn comparisons(&mut self) -> EvalResult<Vec<(&'static str, Term)>> {
        let mut chain = Vec::new();
        while let Some(symbol) = self.peek().filter(|symbol| precedence(symbol) == Some(COMPARISON)) {
            self.position += 1;
            let operator = match symbol {
                "not" => self.require("in").map(|()| "not in")?,
                "is" if self.eat("not") => "is not",
                _ => symbol,
            };
            chain.push((operator, self.operation(COMPARISON + 1)?));
        }
        Ok(chain)
    }

    fn atom(&mut self) -> EvalResult<Term> {
        let token = self.token(0).cloned().ok_or_else(|| self.unexpected())?;
        self.position += 1;
        match token {
            Lexeme::Literal(value) => Ok(Term::Literal(value)),
            Lexeme::Format(text) => self.format(&text),
            Lexeme::Name(name) if self.eat("(") => self.call(name),
            Lexeme::Name(name) => Ok(Term::Name(name)),
            Lexeme::Symbol("(") => self.collection(CollectionKind::Generator, ")"),
            Lexeme::Symbol("[") => self.collection(CollectionKind::List, "]"),
            Lexeme::Symbol("{") => self.collection(CollectionKind::Dict, "}"),
            Lexeme::Symbol("lambda") => raise("Security violation: Unsupported AST node type: Lambda"),
            Lexeme::Symbol(_) => {
                self.position -= 1;
                Err(self.unexpected())
            }
        }
    }

    fn call(&mut self, name: Text) -> EvalResult<Term> {
        self.calls.push(name.clone());
        let arguments = self.arguments()?;
        if let Some(Term::Literal(Value::Str(attribute))) = arguments.positional.get(1)
            && name.as_str() == "getattr"
            && attribute.starts_with('_')
        {
            return Err(refused(attribute).into());
        }
        Ok(Term::Call(name, arguments))
    }

    fn postfixes(&mut self, mut term: Term) -> EvalResult<Term> {
        loop {
            term = if self.eat(".") {
                let name = self.name()?;
                if self.eat("(") {
                    Term::Method(Box::new(term), name, self.arguments()?)
                } else {
                    Term::Attribute(Box::new(term), name)
                }
            } else if self.eat("[") {
                self.subscript(term)?
            } else {
                return Ok(term);
            };
            self.deepen()?;
        }
    }

    fn subscript(&mut self, container: Term) -> EvalResult<Term> {
        let start = if self.peek() == Some(":") { Term::Literal(Value::Null) } else { self.term()? };
        if self.eat("]") {
            return Ok(Term::Index(Box::new([container, start])));
        }
        let stop = self.slice_bound()?;
        let step = self.slice_bound()?;
        self.require("]")?;
        Ok(Term::Slice(Box::new([container, start, stop, step])))
    }

    fn slice_bound(&mut self) -> EvalResult<Term> {
        let is_present = self.eat(":") && !matches!(self.peek(), Some(":" | "]"));
        if is_present { self.term() } else { Ok(Term::Literal(Value::Null)) }
    }

    fn arguments(&mut self) -> EvalResult<ArgumentTerms> {
        let mut arguments = ArgumentTerms::default();
        while !self.eat(")") {
            if self.token(1) == Some(&Lexeme::Symbol("=")) {
                let name = self.name()?;
                self.position += 1;
                arguments.named.push((name, self.term()?));
            } else {
                let mut term = self.term()?;
                if self.peek() == Some("for") {
                    term = Term::Comprehension(CollectionKind::Generator, Box::new(term), self.clauses()?);
                }
                arguments.positional.push(term);
            }
            if self.peek() != Some(")") {
                self.require(",")?;
            }
        }
        Ok(arguments)
    }

    /// Parses what follows an opening bracket. Braces without a colon hold a set.
    fn collection(&mut self, mut kind: CollectionKind, close: &str) -> EvalResult<Term> {
        let mut items = Vec::new();
        while !self.eat(close) {
            let mut item = self.term()?;
            if items.is_empty() && kind == CollectionKind::Dict && self.peek() != Some(":") {
                kind = CollectionKind::Set;
            }
            if kind == CollectionKind::Dict {
                self.require(":")?;
                item = Term::list(vec![item, self.term()?]);
            }
            if items.is_empty() && self.peek() == Some("for") {
                let clauses = self.clauses()?;
                return self.require(close).map(|()| Term::Comprehension(kind, Box::new(item), clauses));
            }
            if items.is_empty() && kind == CollectionKind::Generator && self.eat(close) {
                return Ok(item);
            }
            items.push(item);
            if self.peek() != Some(close) {
                self.require(",")?;
            }
        }
        Ok(match kind {
            CollectionKind::List | CollectionKind::Generator => Term::list(items),
            CollectionKind::Set | CollectionKind::Dict => Term::Display(kind, items),
        })
    }

    fn clauses(&mut self) -> EvalResult<Vec<ForClause>> {
        let depth = self.depth;
        let mut clauses = Vec::new();
        while self.eat("for") {
            self.deepen()?;
            let has_parentheses = self.eat("(");
            let mut names = vec![self.name()?];
            while self.eat(",") {
                self.deepen()?;
                names.push(self.name()?);
            }
            if has_parentheses {
                self.require(")")?;
            }
            self.require("in")?;
            let source = self.operation(OR)?;
            let mut tests = Vec::new();
            while self.eat("if") {
                tests.push(self.operation(OR)?);
            }
            clauses.push(ForClause { names, source, tests });
        }
        self.depth = depth;
        Ok(clauses)
    }

    fn format(&mut self, text: &str) -> EvalResult<Term> {
        let parts = split_format(text)?.into_iter().map(|piece| match piece {
            FormatPiece::Literal(text) => Ok((Term::Literal(text.into()), String::new())),
            FormatPiece::Field { source, spec } => {
                Ok((parse(source, self.depth, self.calls)?, spec.to_owned()))
            }
        });
        parts.collect::<EvalResult<_>>().map(Term::Format)
    }
}

//! Rewrites the expressions of a template, statement by statement.

use minijinja::machinery::{
    ast::{Expr, Macro, Stmt},
    parse,
};

use super::{
    SourcePrinter, bounded,
    origin::{OperandOrigin, OriginCache, merge_branches},
    precedence,
};
use crate::expr::variables;

/// Rewrites the template `source` to follow the comparison rule for text and numbers. Line numbers are preserved.
///
/// # Errors
/// Fails if `source` is not a valid template.
pub fn template(source: &str) -> Result<String, minijinja::Error> {
    parsed_template(&parse_template(source)?)
}

pub(in crate::expr) fn parse_template(source: &str) -> Result<Stmt<'_>, minijinja::Error> {
    parse(source, "template", minijinja::syntax::SyntaxConfig::default())
}

/// As [`template`], for a template that is already parsed.
pub(in crate::expr) fn parsed_template(parsed: &Stmt<'_>) -> Result<String, minijinja::Error> {
    let macros = variables::of_template(parsed).macros;
    let mut printer =
        SourcePrinter { macros, origins: OriginCache::for_template(), ..SourcePrinter::default() };
    printer.statement(parsed);
    if let Some(message) = printer.unsupported {
        return Err(minijinja::Error::new(minijinja::ErrorKind::SyntaxError, message));
    }
    // The engine strips one trailing newline on every parse, and has already stripped one here.
    match printer.out.as_bytes().last() {
        Some(b'\n') => printer.push("\n"),
        Some(b'\r') => printer.push("\r\n"),
        _ => {}
    }
    Ok(printer.out)
}

impl SourcePrinter {
    fn statements(&mut self, statements: &[Stmt<'_>]) {
        for statement in statements {
            self.statement(statement);
        }
    }

    /// Writes the body of a block whose output is captured in memory.
    fn captured(&mut self, statements: &[Stmt<'_>]) {
        self.captures += 1;
        self.statements(statements);
        self.captures -= 1;
    }

    fn statement(&mut self, statement: &Stmt<'_>) {
        let outside = self.may_leave_loop;
        // The engine would jump out of any other block without closing it.
        self.may_leave_loop &= matches!(statement, Stmt::IfCond(_) | Stmt::Continue(_) | Stmt::Break(_));
        self.write_statement(statement);
        self.may_leave_loop = outside;
    }

    fn write_statement(&mut self, statement: &Stmt<'_>) {
        match statement {
            Stmt::Template(template) => self.statements(&template.children),
            Stmt::EmitExpr(emit) => {
                self.push("{{ ");
                self.advance_to_line(emit.span().start_line);
                self.expr(&emit.expr, precedence::IF);
                self.push(" }}");
            }
            Stmt::EmitRaw(raw) => self.raw(raw.raw),
            Stmt::ForLoop(for_loop) => {
                let outside = self.origins.names();
                self.open_tag("for ", for_loop.span().start_line);
                self.target(&for_loop.target);
                self.push(" in ");
                self.expr(&for_loop.iter, precedence::OR);
                if let Some(filter) = &for_loop.filter_expr {
                    self.push(" if ");
                    self.expr(filter, precedence::IF);
                }
                self.push(if for_loop.recursive { " recursive %}" } else { " %}" });
                // `loop(..)` in an expression captures the output of the inner loop.
                self.captures += usize::from(for_loop.recursive);
                self.may_leave_loop = true;
                self.statements(&for_loop.body);
                self.may_leave_loop = false;
                if !for_loop.else_body.is_empty() {
                    self.push("{% else %}");
                    self.statements(&for_loop.else_body);
                }
                self.captures -= usize::from(for_loop.recursive);
                self.push("{% endfor %}");
                self.origins.replace_names(outside);
            }
            Stmt::IfCond(condition) => {
                let mut condition = condition;
                let before = self.origins.names();
                let mut branches = Vec::new();
                self.open_tag("if ", condition.span().start_line);
                loop {
                    self.expr(&condition.expr, precedence::OR);
                    self.push(" %}");
                    self.statements(&condition.true_body);
                    branches.push(self.origins.replace_names(before.clone()));
                    match &condition.false_body[..] {
                        [] => break,
                        [Stmt::IfCond(next)] => {
                            self.open_tag("elif ", next.span().start_line);
                            condition = next;
                        }
                        other => {
                            self.push("{% else %}");
                            self.statements(other);
                            break;
                        }
                    }
                }
                self.push("{% endif %}");
                let last = self.origins.names();
                self.origins.replace_names(
                    branches.iter().fold(last, |merged_names, branch| merge_branches(&merged_names, branch)),
                );
            }
            Stmt::WithBlock(with) => {
                let outside = self.origins.names();
                self.open_tag("with ", with.span().start_line);
                for (index, (target, value)) in with.assignments.iter().enumerate() {
                    self.push(if index == 0 { "" } else { ", " });
                    self.target(target);
                    self.push(" = ");
                    self.expr(value, precedence::IF);
                }
                self.push(" %}");
                self.statements(&with.body);
                self.push("{% endwith %}");
                self.origins.replace_names(outside);
            }
            Stmt::Set(set) => {
                self.open_tag("set ", set.span().start_line);
                match &set.target {
                    // The expression may refer to the old value.
                    name @ Expr::Var(_) => self.expr(name, precedence::IF),
                    other => self.target(other),
                }
                self.push(" = ");
                if bounded::is_attribute(&set.target) {
                    self.filter_call("", &set.expr, "_stored()");
                } else {
                    self.expr(&set.expr, precedence::IF);
                }
                if let Expr::Var(name) = &set.target {
                    let origin = self.origins.of(&set.expr);
                    self.origins.assign(name.id, origin);
                }
                self.push(" %}");
            }
            Stmt::SetBlock(set) => {
                self.open_tag("set ", set.span().start_line);
                self.target(&set.target);
                if let Some(filter) = &set.filter {
                    self.push(" | ");
                    self.expr(filter, precedence::IF);
                    self.push(if bounded::is_attribute(&set.target) { "|_stored()" } else { "" });
                }
                self.push(" %}");
                self.captured(&set.body);
                self.push("{% endset %}");
            }
            Stmt::AutoEscape(escape) => {
                self.open_tag("autoescape ", escape.span().start_line);
                self.expr(&escape.enabled, precedence::IF);
                self.push(" %}");
                self.statements(&escape.body);
                self.push("{% endautoescape %}");
            }
            Stmt::FilterBlock(block) => {
                self.open_tag("filter ", block.span().start_line);
                self.expr(&block.filter, precedence::IF);
                self.push(" %}");
                self.captured(&block.body);
                self.push("{% endfilter %}");
            }
            Stmt::Do(call) => {
                self.open_tag("do ", call.span().start_line);
                self.invocation(&call.call);
                self.push(" %}");
            }
            Stmt::Macro(definition) => {
                let outside = self.origins.names();
                self.open_tag("macro ", definition.span().start_line);
                self.push(definition.name);
                self.parameters(definition);
                self.push(" %}");
                self.captured(&definition.body);
                self.push("{% endmacro %}");
                self.origins.replace_names(outside);
            }
            Stmt::CallBlock(block) => {
                let outside = self.origins.names();
                self.open_tag("call", block.span().start_line);
                self.parameters(&block.macro_decl);
                self.push(" ");
                self.invocation(&block.call);
                self.push(" %}");
                self.captured(&block.macro_decl.body);
                self.push("{% endcall %}");
                self.origins.replace_names(outside);
            }
            Stmt::Block(_) | Stmt::Extends(_) | Stmt::Include(_) | Stmt::Import(_) | Stmt::FromImport(_) => {
                self.unsupported =
                    Some("`block`, `extends`, `include` and `import` are not supported: use a macro");
            }
            Stmt::Continue(_) | Stmt::Break(_) if !self.may_leave_loop => {
                self.unsupported = Some("only `if` may stand between a loop and its `break` or `continue`");
            }
            Stmt::Continue(_) => self.push("{% continue %}"),
            Stmt::Break(_) => self.push("{% break %}"),
        }
    }

    fn parameters(&mut self, definition: &Macro<'_>) {
        let required = definition.args.len() - definition.defaults.len();
        self.push("(");
        for (index, name) in definition.args.iter().enumerate() {
            self.push(if index == 0 { "" } else { ", " });
            self.target(name);
            if let Some(position) = index.checked_sub(required) {
                self.push("=");
                self.expr(&definition.defaults[position], precedence::IF);
            }
        }
        self.push(")");
    }

    fn open_tag(&mut self, keyword: &str, line: u16) {
        self.push("{% ");
        self.advance_to_line(line);
        self.push(keyword);
    }

    /// Writes an assignment target: a name, an attribute of a namespace, or several in parentheses.
    fn target(&mut self, target: &Expr<'_>) {
        match target {
            Expr::List(list) => {
                for (index, item) in list.items.iter().enumerate() {
                    self.push(if index == 0 { "" } else { ", " });
                    let nested = matches!(item, Expr::List(_));
                    self.push(if nested { "(" } else { "" });
                    self.target(item);
                    self.push(if nested { ")" } else { "" });
                }
                // One name with a comma is a list of one.
                self.push(if list.items.len() == 1 { "," } else { "" });
            }
            other => {
                if let Expr::Var(name) = other {
                    self.origins.assign(name.id, OperandOrigin::Data);
                }
                self.plain_lookup(other);
            }
        }
    }

    /// Writes text between tags, escaped if it could be parsed as a tag.
    fn raw(&mut self, text: &str) {
        self.charge_text(text);
        self.line += text.matches('\n').count();
        let is_plain =
            !text.contains("{{") && !text.contains("{%") && !text.contains("{#") && !text.ends_with('{');
        if is_plain {
            return self.push(text);
        }
        self.push("{% raw %}");
        self.push(text);
        self.push("{% endraw %}");
    }
}

#[cfg(test)]
mod tests {
    use super::template;

    #[test]
    fn statements_round_trip_unchanged() {
        for source in [
            "a\n{{ x }}\n\n{% if a %}1{% elif b %}2{% else %}3{% endif %}",
            "{% for k, v in xs if v recursive %}{{ loop(v) }}{% else %}-{% endfor %}",
            "{% set a = 1 %}{% set b = a %}{% set c %}x{% endset %}{% with d = 2, e = 3 %}{{ d }}{% endwith %}",
            "{% filter upper() %}x{% endfilter %}{% raw %}{{ x }}{% endraw %}",
        ] {
            assert_eq!(template(source).unwrap(), source);
        }
    }

    #[test]
    fn line_numbers_are_preserved() {
        let lines = |source: &str| template(source).unwrap();
        assert_eq!(lines("{#\n\n#}{{ x }}"), "{{ \n\nx }}");
        assert_eq!(lines("a\n\n"), "a\n\n");
        assert_eq!(lines("a\n"), "a");
        assert_eq!(lines("{% if a -%}\n\n b {%- endif %}{{\n c }}"), "{% if a %}b{% endif %}{{ \n\n\nc }}");
    }
}

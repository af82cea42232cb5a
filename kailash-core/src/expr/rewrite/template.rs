//! Rewrites the expressions of a template, statement by statement.

use super::{
    SourcePrinter, bounded,
    origin::{OperandOrigin, OriginCache, merge_branches},
    precedence,
};
use crate::expr::syntax::{
    SyntaxError,
    tree::{Branch, Expr, ForLoop, IfBlock, Parameter, Stmt, StmtKind},
};

/// Returns the source of a template that defines `macros`, rewritten to follow the comparison rule for text and numbers.
/// Line numbers are preserved.
pub(in crate::expr) fn template(statements: &[Stmt<'_>], macros: &[String]) -> Result<String, SyntaxError> {
    let origins = OriginCache::for_template();
    let mut printer = SourcePrinter { macros: macros.to_vec(), origins, ..SourcePrinter::default() };
    printer.statements(statements);
    if let Some(message) = printer.unsupported {
        return Err(SyntaxError { message: message.to_owned(), line: None });
    }

    // The engine strips one trailing newline, although the lexer has already stripped one.
    match printer.out.as_bytes().last() {
        Some(b'\n') => printer.push("\n"),
        Some(b'\r') => printer.push("\r\n"),
        _ => {}
    }
    Ok(printer.out)
}

impl SourcePrinter {
    pub(super) fn statements(&mut self, statements: &[Stmt<'_>]) {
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
        self.may_leave_loop &=
            matches!(statement.kind, StmtKind::If(_) | StmtKind::Continue | StmtKind::Break);
        // The target of `set` counts instead.
        if !matches!(statement.kind, StmtKind::Set(_)) {
            self.fuel.count_instruction();
        }
        self.write_statement(statement);
        self.may_leave_loop = outside;
    }

    fn write_statement(&mut self, statement: &Stmt<'_>) {
        match &statement.kind {
            StmtKind::Output(expr) => {
                self.push("{{ ");
                self.advance_to_line(statement.line);
                self.expr(expr, precedence::IF);
                self.push(" }}");
            }
            StmtKind::Text(text) => self.raw(text),
            StmtKind::For(for_loop) => self.for_loop(for_loop, statement.line),
            StmtKind::If(block) => self.if_block(block),
            StmtKind::With(with) => {
                let outside = self.origins.names();
                self.open_tag("with ", statement.line);
                for (index, set) in with.assignments.iter().enumerate() {
                    self.push(if index == 0 { "" } else { ", " });
                    self.single_target(&set.target);
                    self.push(" = ");
                    self.expr(&set.expr, precedence::IF);
                }
                self.push(" %}");
                self.statements(&with.body);
                self.push("{% endwith %}");
                self.origins.replace_names(outside);
            }
            StmtKind::Set(set) => {
                self.open_tag("set ", statement.line);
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
            StmtKind::SetBlock(set) => {
                self.open_tag("set ", statement.line);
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
            StmtKind::AutoEscape(escape) => {
                self.open_tag("autoescape ", statement.line);
                self.expr(&escape.enabled, precedence::IF);
                self.push(" %}");
                self.statements(&escape.body);
                self.push("{% endautoescape %}");
            }
            StmtKind::FilterBlock(block) => {
                self.open_tag("filter ", statement.line);
                self.expr(&block.filter, precedence::IF);
                self.push(" %}");
                self.captured(&block.body);
                self.push("{% endfilter %}");
            }
            StmtKind::Do(call) => {
                self.open_tag("do ", statement.line);
                self.invocation(call);
                self.push(" %}");
            }
            StmtKind::Macro(definition) => {
                let outside = self.origins.names();
                self.open_tag("macro ", statement.line);
                self.push(definition.name);
                let entry = self.measured(|printer| printer.parameters(&definition.parameters));
                self.push(" %}");
                self.macro_body(entry, &definition.body);
                self.push("{% endmacro %}");
                self.origins.replace_names(outside);
            }
            StmtKind::CallBlock(block) => {
                let outside = self.origins.names();
                self.open_tag("call", statement.line);
                let entry = self.measured(|printer| printer.parameters(&block.caller.parameters));
                self.push(" ");
                self.invocation(&block.call);
                self.push(" %}");
                self.macro_body(entry, &block.caller.body);
                self.push("{% endcall %}");
                self.origins.replace_names(outside);
            }
            StmtKind::Continue | StmtKind::Break if !self.may_leave_loop => {
                self.unsupported = Some("only `if` may stand between a loop and its `break` or `continue`");
            }
            StmtKind::Continue => {
                self.charge_pass();
                self.push("{% continue %}");
            }
            StmtKind::Break => {
                self.charge_pass();
                self.push("{% break %}");
            }
        }
    }

    fn for_loop(&mut self, for_loop: &ForLoop<'_>, line: usize) {
        let outside = self.origins.names();
        self.open_tag("for ", line);
        let entry = self.measured(|printer| printer.target(&for_loop.target));
        self.push(" in ");
        self.expr(&for_loop.iter, precedence::OR);
        if let Some(condition) = &for_loop.filter_expr {
            self.push(" if ");
            self.loop_condition(entry, condition);
        }
        self.push(if for_loop.recursive { " recursive %}" } else { " %}" });

        // `loop(..)` in an expression captures the output of the inner loop.
        self.captures += usize::from(for_loop.recursive);
        self.may_leave_loop = true;
        self.repeated_body(entry, &for_loop.body);
        self.may_leave_loop = false;
        self.else_branch(&for_loop.else_body);
        self.captures -= usize::from(for_loop.recursive);

        self.push("{% endfor %}");
        self.origins.replace_names(outside);
    }

    fn if_block(&mut self, block: &IfBlock<'_>) {
        let before = self.origins.names();
        self.open_tag("if ", block.first.line);
        self.condition(&block.first.condition, precedence::OR);
        self.push(" %}");
        self.branch(&block.first.body);
        let mut names = self.origins.replace_names(before.clone());

        for Branch { condition, body, line } in &block.elifs {
            self.open_tag("elif ", *line);
            self.skippable(|printer| printer.condition(condition, precedence::OR));
            self.push(" %}");
            self.branch(body);
            names = merge_branches(&names, &self.origins.replace_names(before.clone()));
        }

        self.else_branch(&block.else_body);
        self.push("{% endif %}");
        self.origins.replace_names(merge_branches(&names, &self.origins.names()));
    }

    fn else_branch(&mut self, body: &[Stmt<'_>]) {
        if !body.is_empty() {
            self.push("{% else %}");
            self.branch(body);
        }
    }

    fn parameters(&mut self, parameters: &[Parameter<'_>]) {
        self.push("(");
        for (index, parameter) in parameters.iter().enumerate() {
            self.push(if index == 0 { "" } else { ", " });
            self.target(&parameter.name);
            if let Some(default) = &parameter.default {
                self.push("=");
                self.skippable(|printer| printer.expr(default, precedence::IF));
            }
        }
        self.push(")");
    }

    fn open_tag(&mut self, keyword: &str, line: usize) {
        self.push("{% ");
        self.advance_to_line(line);
        self.push(keyword);
    }

    /// Writes an assignment target: a name, an attribute of a namespace, or several in parentheses.
    fn target(&mut self, target: &Expr<'_>) {
        match target {
            Expr::List(items) => {
                self.fuel.count_instruction();
                for (index, item) in items.iter().enumerate() {
                    self.push(if index == 0 { "" } else { ", " });
                    self.single_target(item);
                }
                // One name with a comma is a list of one.
                self.push(if items.len() == 1 { "," } else { "" });
            }
            other => {
                if let Expr::Var(name) = other {
                    self.origins.assign(name.id, OperandOrigin::Data);
                }
                self.plain_lookup(other);
            }
        }
    }

    /// Writes a target beside others, where a list needs parentheses.
    fn single_target(&mut self, target: &Expr<'_>) {
        let is_list = matches!(target, Expr::List(_));
        self.push(if is_list { "(" } else { "" });
        self.target(target);
        self.push(if is_list { ")" } else { "" });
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
    use crate::expr::syntax::parse_template;

    fn template(source: &str) -> String {
        super::template(&parse_template(source).unwrap(), &[]).unwrap()
    }

    #[test]
    fn statements_round_trip_unchanged() {
        for source in [
            "a\n{{ x }}\n\n{% if a is none() %}1{% elif b is none() %}2{% else %}3{% endif %}",
            "{% set a = 1 %}{% set b = a %}{% set c %}x{% endset %}{% with d = 2, e = 3 %}{{ d }}{% endwith %}",
            "{% filter upper() %}x{% endfilter %}{% raw %}{{ x }}{% endraw %}",
        ] {
            assert_eq!(template(source), source);
        }
    }

    #[test]
    fn loop_charges_its_condition_and_each_pass() {
        assert_eq!(
            template("{% for x in xs if x recursive %}{{ x }}{% else %}-{% endfor %}"),
            "{% for x in xs if x|_truth()|_ran(3) recursive %}{{ x }}{% if 0|_ran(4) %}{% endif %}{% else %}-{% endfor %}"
        );
    }

    #[test]
    fn line_numbers_are_preserved() {
        assert_eq!(template("{#\n\n#}{{ x }}"), "{{ \n\nx }}");
        assert_eq!(template("a\n\n"), "a\n\n");
        assert_eq!(template("a\n"), "a");
        assert_eq!(
            template("{% if a -%}\n\n b {%- endif %}{{\n c }}"),
            "{% if a|_truth() %}b{% endif %}{{ \n\n\nc }}"
        );
    }
}

//! The `Reject` node: fails a run because of the caller's input.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Text,
    data_warnings::reporting,
    expr::{Expr, Template, Variable},
    node::{Body, BuildContext, Inputs, NodeType, Outputs, Role, Setup, Spec, StreamAdapter},
    ports,
    validate::Issue,
};
use kailash_nodes_kit::variables;
use schemars::JsonSchema;
use serde::Deserialize;

/// A message may quote an input of any size, and logs, journals and responses all repeat it.
const MAX_MESSAGE_CHARS: usize = 1000;

/// Passes `item` on, unless a condition holds.
///
/// Then it fails with the code `input.rejected`, which states that the caller's input was at fault. The node is not
/// retried, and a host responds with 422.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reject {
    /// The condition under which the input is rejected, as an expression: `item.quantity < 1`. Each input is a variable
    /// of the same name.
    #[schemars(transform = Role::Expression)]
    when: String,
    /// The message for the caller, as text or as a Jinja2 template with the same variables. It is cut after 1000
    /// characters.
    #[schemars(transform = Role::Template)]
    message: String,
    #[serde(skip)]
    compiled: Option<Arc<RejectionRule>>,
}

struct RejectionRule {
    when: Expr,
    message: Template,
    variables: Vec<Variable>,
}

impl Reject {
    fn compile(&self) -> Result<Arc<RejectionRule>> {
        let when = Expr::compile(&self.when).map_err(|error| error.at("when"))?;
        let message = Template::compile(&self.message).map_err(|error| error.at("message"))?;
        // A run that passes the check never renders the message.
        let of_message = message.variables().iter().map(|variable| Variable::optional(variable.name.clone()));
        let mut variables: Vec<Variable> = when.variables().iter().cloned().chain(of_message).collect();
        variables.sort_by(|a, b| a.name.as_str().cmp(b.name.as_str()));
        variables.dedup_by(|later, first| later.name == first.name);
        Ok(Arc::new(RejectionRule { when, message, variables }))
    }
}

ports! {
    inputs In {
        ITEM as Data: optional(Kind::Any, "The value to check and pass on.").streaming(),
    }
    outputs Out {
        RESULT: new(Kind::Any, "The unchanged `item`; null without one.").streaming(),
    }
}

impl NodeType for Reject {
    fn spec() -> Spec {
        Spec::new("Reject", "logic", "Passes a value on, or rejects the caller's input if a condition holds.")
            .ports(In)
            .open_inputs()
            .ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let rule = self.compile()?;
        setup
            .issues
            .extend(rule.when.warnings("when").chain(rule.message.warnings("message")).map(Issue::in_config));
        self.compiled = Some(rule);
        Ok(())
    }

    fn variables(&self) -> &[Variable] {
        self.compiled.as_deref().map_or(&[], |rule| &rule.variables)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let rule = self.compiled.clone().map_or_else(|| self.compile(), Ok)?;
        let names: Arc<[Text]> = cx.inputs.into();
        let body = Body::compute(move |mut inputs: Inputs, cx| {
            let variables = Arc::new(variables::from_inputs(&names, &inputs));
            if reporting(cx, || rule.when.holds(Arc::clone(&variables)))? {
                return Err(Error::reject(shorten(rule.message.render(variables)?)));
            }
            Ok(Outputs::one(inputs.take(In::ITEM).unwrap_or_default()).into())
        });
        Ok(body.bounded().with_stream_adapter(StreamAdapter::PerItem))
    }
}

fn shorten(mut message: String) -> String {
    if let Some((end, _)) = message.char_indices().nth(MAX_MESSAGE_CHARS) {
        message.replace_range(end.., "...");
    }
    message
}

#[cfg(test)]
mod tests {
    use kailash_core::{ErrorKind, Registry, Retry, Services, Value, testing::NodeTest, value};

    use super::*;

    async fn check(when: &str, message: &str, inputs: Value) -> Result<Value> {
        let mut registry = Registry::new();
        registry.register::<Reject>()?;
        let config = value!({"when": when, "message": message});
        let node = NodeTest::from_registry(&registry, "Reject", config, &Services::default(), &["limit"])?;
        Ok(node.run(inputs).await?.remove("result").unwrap())
    }

    #[tokio::test]
    async fn item_passes_unless_the_condition_holds() {
        let when = "item > limit";
        let message = "{{ item }} exceeds {{ limit }}";
        assert_eq!(check(when, message, value!({"item": 2, "limit": 3})).await.unwrap(), value!(2));
        let error = check(when, message, value!({"item": 4, "limit": 3})).await.unwrap_err();
        assert_eq!((error.code(), error.message()), ("input.rejected", "4 exceeds 3"));
        assert_eq!((error.kind(), error.retry()), (ErrorKind::Invalid, Retry::Never));
    }

    #[tokio::test]
    async fn result_without_an_item_is_null() {
        assert_eq!(check("limit < 0", "negative", value!({"limit": 3})).await.unwrap(), Value::Null);
    }

    #[test]
    fn only_variables_of_the_condition_are_required() {
        let node = Reject { when: "b < 1".into(), message: "{{ a }} {{ b }}".into(), compiled: None };
        assert_eq!(node.compile().unwrap().variables, [Variable::optional("a"), Variable::required("b")]);
    }

    #[tokio::test]
    async fn long_message_is_cut_between_characters() {
        let error = check("true", "{{ item }}", value!({"item": ("ä".repeat(5000))})).await.unwrap_err();
        assert_eq!(error.message(), "ä".repeat(MAX_MESSAGE_CHARS) + "...");
    }

    #[tokio::test]
    async fn mistake_of_the_author_is_not_a_rejection() {
        let error = check("item.missing.deeper > 1", "no", value!({"item": {}})).await.unwrap_err();
        assert_eq!(error.code(), "expression.eval");
        for (when, message, code) in
            [("item <", "no", "expression.syntax"), ("true", "{% if", "template.syntax")]
        {
            let error = check(when, message, value!({})).await.unwrap_err();
            assert!(error.message().contains(code), "{error}");
        }
    }
}

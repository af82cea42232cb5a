//! The `Expression` node: evaluates an expression over its inputs.

use std::sync::Arc;

use kailash_core::{
    Kind, Result, Text,
    data_warnings::reporting,
    expr::{Expr, Variable},
    node::{Body, BuildContext, Inputs, NodeType, Outputs, Role, Setup, Spec, StreamAdapter},
    ports,
};
use kailash_nodes_kit::variables;
use schemars::JsonSchema;
use serde::Deserialize;

/// Evaluates a Python-like expression over the node's inputs.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Expression {
    /// The expression, in Jinja2 syntax: `price * count + 1`, `rows|length > 3 and ok`. Each input is a variable of the
    /// same name; using an absent one is an error.
    #[schemars(transform = Role::Expression)]
    expression: String,
    #[serde(skip)]
    compiled: Option<Arc<Expr>>,
}

ports! {
    inputs In {
        ITEM as Data: optional(Kind::Any, "The value that the expression sees as `item`.").streaming(),
    }
    outputs Out {
        RESULT: new(Kind::Any, "The value of the expression.").streaming(),
    }
}

impl NodeType for Expression {
    fn spec() -> Spec {
        Spec::new("Expression", "logic", "Evaluates a Python-like expression over its inputs.")
            .ports(In)
            .open_inputs()
            .ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.compiled = Some(Arc::new(setup.expression("expression", &self.expression)?));
        Ok(())
    }

    fn variables(&self) -> &[Variable] {
        self.compiled.as_deref().map_or(&[], Expr::variables)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let expression = match &self.compiled {
            Some(compiled) => Arc::clone(compiled),
            None => Arc::new(Expr::compile(&self.expression)?),
        };
        let names: Arc<[Text]> = cx.inputs.into();
        let body = Body::compute(move |inputs: Inputs, cx| {
            Ok(Outputs::one(reporting(cx, || expression.eval(variables::from_inputs(&names, &inputs)))?)
                .into())
        });
        Ok(body.bounded().with_stream_adapter(StreamAdapter::PerItem))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Registry, Services, Value, testing::NodeTest, value};

    use super::*;

    async fn eval(expression: &str, inputs: Value) -> Result<Value> {
        let mut registry = Registry::new();
        registry.register::<Expression>()?;
        let names: Vec<String> = inputs.as_map().unwrap().keys().map(ToString::to_string).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).filter(|name| *name != "item").collect();
        let config = value!({"expression": expression});
        let node = NodeTest::from_registry(&registry, "Expression", config, &Services::default(), &names)?;
        Ok(node.run(inputs).await?.remove("result").unwrap())
    }

    #[tokio::test]
    async fn inputs_are_variables() {
        let inputs = value!({"item": {"price": 2.5}, "count": 4});
        assert_eq!(eval("item.price * count", inputs).await.unwrap(), value!(10.0));
    }

    #[tokio::test]
    async fn syntax_error_is_reported_at_validation() {
        let error = eval("a <", value!({})).await.unwrap_err();
        assert!(error.message().contains("expression.syntax"), "{error}");
    }

    #[tokio::test]
    async fn an_absent_name_is_an_error() {
        assert_eq!(eval("a > 1", value!({})).await.unwrap_err().code(), "expression.eval");
    }
}

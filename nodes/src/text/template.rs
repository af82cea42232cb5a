//! `Template`: renders a Jinja2 template with the node's inputs.

use std::sync::Arc;

use kailash_core::{
    Kind, Result, Text,
    data_warnings::reporting,
    expr::{self, Variable},
    node::{Body, BuildContext, Inputs, NodeType, Outputs, Role, Setup, Spec, StreamAdapter},
    ports,
    validate::Issue,
};
use kailash_nodes_kit::variables;
use schemars::JsonSchema;
use serde::Deserialize;

/// Renders a Jinja2 template with the node's inputs.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Template {
    /// The template, in Jinja2 syntax: `{{ name }}`, `{% for row in rows %}`. Each input is a variable of the same
    /// name. An undefined variable is an error. Nothing is escaped.
    #[schemars(transform = Role::Template)]
    template: String,
    #[serde(skip)]
    compiled: Option<Arc<expr::Template>>,
}

impl Template {
    fn compile(&self) -> Result<expr::Template> {
        expr::Template::compile(&self.template).map_err(|error| error.at("template"))
    }
}

ports! {
    inputs In {
        ITEM as Data: optional(Kind::Any, "The value of the template variable `item`.").streaming(),
    }
    outputs Out {
        TEXT: new(Kind::Text, "The rendered text.").streaming(),
    }
}

impl NodeType for Template {
    fn spec() -> Spec {
        Spec::new("Template", "text", "Renders a Jinja2 template with the values of its inputs.")
            .ports(In)
            .open_inputs()
            .ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let template = self.compile()?;
        setup.issues.extend(template.warnings("template").map(Issue::in_config));
        self.compiled = Some(Arc::new(template));
        Ok(())
    }

    fn variables(&self) -> &[Variable] {
        self.compiled.as_deref().map_or(&[], expr::Template::variables)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let template = match &self.compiled {
            Some(compiled) => Arc::clone(compiled),
            None => Arc::new(self.compile()?),
        };
        let names: Arc<[Text]> = cx.inputs.into();
        let body = Body::compute(move |inputs: Inputs, cx| {
            Ok(Outputs::one(reporting(cx, || template.render(variables::from_inputs(&names, &inputs)))?)
                .into())
        });
        Ok(body.bounded().with_stream_adapter(StreamAdapter::PerItem))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{ErrorKind, Registry, Services, Value, testing::NodeTest, value};

    use super::*;

    async fn render(template: &str, inputs: Value) -> Result<Value> {
        let mut registry = Registry::new();
        registry.register::<Template>()?;
        let names: Vec<String> = inputs.as_map().unwrap().keys().map(ToString::to_string).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let config = value!({"template": template});
        let node = NodeTest::from_registry(&registry, "Template", config, &Services::default(), &names)?;
        Ok(node.run(inputs).await?.remove("text").unwrap())
    }

    #[tokio::test]
    async fn inputs_are_variables_and_nothing_is_escaped() {
        let template = "{{ user.name }}:{% for x in xs %} {{ x }}{% endfor %}";
        let text = render(template, value!({"user": {"name": "<a&b>"}, "xs": [1, 2.5]})).await;
        assert_eq!(text.unwrap(), value!("<a&b>: 1 2.5"));
    }

    #[tokio::test]
    async fn undefined_variable_is_an_error_with_its_line() {
        let error = render("a\n{{ nothing }}", value!({})).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("template.eval", Some("template line 2")));
        assert_eq!(error.message(), "there is no `nothing`");
        let error = render("{{ pirce * 2 }}", value!({"price": 1})).await.unwrap_err();
        assert!(error.hint().unwrap().starts_with("did you mean `price`? available variables: price;"));
        assert_eq!(render("{{ nothing|default('-') }}", value!({})).await.unwrap(), value!("-"));
    }

    #[tokio::test]
    async fn numeric_text_is_treated_as_a_number() {
        let rows = value!([{"n": "rope", "qty": "100"}, {"n": "saw", "qty": "9"}]);
        let template = "{% for r in rows|sort(attribute='qty') if r.qty < 50 or r.qty > 90 %}{{ r.n }} {{ r.qty * 2 }}\n{% endfor %}";
        assert_eq!(render(template, value!({"rows": rows})).await.unwrap(), value!("saw 18\nrope 200\n"));
        let message = "{\"text\": {{ msg|tojson }}}";
        let text = render(message, value!({"msg": "say \"hi\"\n"})).await.unwrap();
        assert_eq!(Value::from_json(text.as_str().unwrap()).unwrap(), value!({"text": "say \"hi\"\n"}));
    }

    #[tokio::test]
    async fn syntax_error_is_reported_at_build_time() {
        let error = render("{% if %}", value!({})).await.unwrap_err();
        assert!(error.message().contains("template.syntax"), "{error}");
    }

    #[tokio::test]
    async fn long_loop_runs_out_of_fuel() {
        let template = "{% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}";
        let error = render(template, value!({})).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "template.fuel"));
    }
}

//! The Studio component `http_request`. A status of 4xx or 5xx is a result, not a failure.

use std::{sync::Arc, time::Duration};

use kailash_core::{Map, Result, Services, Text, Value, node::Effect, value};
use kailash_nodes_net::http::{
    HttpClient,
    exchange::{ExchangeRequest, exchange},
};

use super::Fields;
use crate::component::{Component, ComponentType, ComponentWork, PipelineDialect, StageSetup};

const METHODS: &[&str] = &["GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"];

/// `verify_ssl` is not among the settings, because certificates are always verified.
pub(super) const TYPE: ComponentType = ComponentType {
    names: &["http_request"],
    dialect: PipelineDialect::Studio,
    settings: &["url", "method", "headers", "body", "params", "timeout", "follow_redirects"],
    timeout_ms: Some(60_000),
    counterpart: Some("HTTPRequest"),
    prepare,
};

struct HttpStage(Effect);

fn prepare(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    // A template is none of the methods, so it counts as one with side effects.
    let effect = match Fields::new(setup.written).choice("method", METHODS) {
        Ok("POST" | "PATCH") | Err(_) => Effect::Effectful,
        Ok(_) => Effect::Idempotent,
    };
    Ok(Arc::new(HttpStage(effect)))
}

impl Component for HttpStage {
    fn effect(&self) -> Effect {
        self.0
    }

    fn work(self: Arc<Self>, services: &Services) -> Result<ComponentWork> {
        let client = HttpClient::from_services(services);
        Ok(ComponentWork::Future(Box::new(move |call, cx| {
            let client = client.clone();
            Box::pin(async move {
                let request = request(Fields::new(&call.settings))?;
                let response = exchange(&client, request, call.secrets.spellings(), &cx).await?;
                Ok(value!({
                    "status_code": (response.status),
                    "headers": (response.headers),
                    "body": (response.body),
                    "elapsed_ms": (u64::try_from(response.elapsed.as_millis()).unwrap_or(u64::MAX)),
                    "success": ((200..300).contains(&response.status)),
                    "url": (response.url),
                }))
            })
        })))
    }
}

fn request(fields: Fields<'_>) -> Result<ExchangeRequest> {
    let texts = |name: &str| -> Result<Option<Map>> {
        let entries: Option<Vec<(Text, Text)>> = fields.optional(name)?;
        Ok(entries.map(|entries| entries.into_iter().map(|(name, text)| (name, Value::from(text))).collect()))
    };
    Ok(ExchangeRequest {
        method: fields.choice("method", METHODS)?,
        url: fields.required("url")?,
        query: texts("params")?,
        headers: texts("headers")?.unwrap_or_default(),
        json: fields.dict("body")?.filter(|body| !body.is_empty()).map(Value::from),
        timeout: Duration::from_secs(fields.within("timeout", 30_i64, 1..=300)?.unsigned_abs()),
        follow_redirects: fields.or("follow_redirects", true)?,
    })
}

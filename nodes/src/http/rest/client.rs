//! Speaks to a REST service: resources below a base address, answers page by page.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{
    Error, Kind, Map, Result, Value,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Outputs, Setup, Source, Spec,
    },
    validate::Issue,
};
use reqwest::{
    Method, Url,
    header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue},
};

use super::{
    pages::{RestPages, metadata},
    pagination::Pagination,
    path,
    sdk_metadata::sdk_metadata,
    turn::Turner,
};
use crate::{
    http::{
        ResponseFormat,
        config::request_config,
        exchange::Exchange,
        input_auth::InputAuth,
        message::Message,
        origin::Origins,
        pages::{Measure, PageSource, collect},
        parts::{add_params, encode, header_map, method},
        sdk_config::{as_python, pages, sdk_request},
        status_check::StatusCheck,
    },
    sdk::OutputForm,
};

const RESOURCE: usize = 0;
const METHOD: usize = 1;
const PATH_PARAMS: usize = 2;
const QUERY_PARAMS: usize = 3;
const HEADERS: usize = 4;
const DATA: usize = 5;
/// The input that says the base address where the config does not.
const BASE_URL: &str = "base_url";

request_config! {
    /// Speaks to a REST service.
    ///
    /// No value that comes with a run leads out of the base address, and no redirect and no link out of its origin,
    /// unless `pagination.allowed_origins` names it. As its method may come with a run, the node counts as effectful;
    /// with `pagination` it only reads, by GET.
    pub struct RestClient {
        /// The address that all resources are below, http or https. With `outputs` sdk it may be left out: then it is an
        /// input, and what proves who sends a request goes wherever a run says.
        #[serde(default)]
        #[schemars(required)]
        base_url: Option<String>,
        /// Headers of every request, by name; those that come as input replace them. Not for secrets, which `auth` is
        /// for.
        #[serde(default)]
        default_headers: BTreeMap<String, String>,
        /// What the content of an answer becomes.
        #[serde(default)]
        response_format: ResponseFormat,
        /// Whether a status other than 2xx fails the node. Of several pages, and of a stream, it always does.
        #[serde(default)]
        raise_for_status: bool,
        #[serde(skip)]
        status_check: StatusCheck,
        /// How answers that come page by page are read; without it there is one answer.
        #[serde(default)]
        pagination: Option<Pagination>,
        /// The version of the service, such as `v1`: the first part of the path below `base_url`.
        #[serde(default)]
        version: Option<String>,
        /// Which form `data` and `metadata` have: `own`, or `sdk` as the Kailash SDK for Python gives them, which also
        /// asks for JSON and takes text for JSON.
        #[serde(default)]
        outputs: OutputForm,
    }
}

impl NodeType for RestClient {
    fn spec() -> Spec {
        Spec::new("RESTClient", "http", "Speaks to a REST service, also page by page.")
            .inputs([
                Input::with_default(
                    "resource",
                    Kind::Text,
                    "",
                    "The path below the base address, with `{name}` for path parameters.",
                ),
                Input::with_default(
                    "method",
                    Kind::Text,
                    "GET",
                    "GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS",
                ),
                Input::optional("path_params", Kind::Map, "The values of `{name}` in the resource, by name."),
                Input::optional(
                    "query_params",
                    Kind::Map,
                    "Query parameters by name; a list repeats the parameter.",
                ),
                Input::optional(
                    "headers",
                    Kind::Map,
                    "Headers by name; not for secrets, which `auth` is for.",
                ),
                Input::optional(
                    "data",
                    Kind::Any,
                    "The content: text, bytes, or a map, list or other value sent as JSON.",
                ),
            ])
            .outputs([
                Output::new(
                    "data",
                    Kind::Any,
                    "The content of the answer; with pagination, the items of all pages.",
                )
                .streaming(),
                Output::new("status_code", Kind::Int, "The status of the last answer."),
                Output::new("success", Kind::Bool, "Whether that is 2xx."),
                Output::new(
                    "metadata",
                    Kind::Map,
                    "Of the last answer: url, method, response_time_ms, headers, rate_limit (headers \
                     about that); with pagination or over a stream also pages, items and truncated.",
                ),
            ])
            .effect(Effect::Effectful)
    }

    fn sdk(_: &str) -> SdkNode {
        sdk_request().set("outputs", "sdk").rewrite(pages)
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("headers", &["default_headers"])]
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.honours_key = self.idempotent;
        self.status_check = StatusCheck::of(self.raise_for_status, setup);
        self.how().check(setup);
        if self.base_url.is_none() && self.outputs.is_sdk() {
            let input = Input::required(BASE_URL, Kind::Text, "The address that all resources are below.");
            setup.ports.inputs = setup.ports.inputs.iter().cloned().chain([input]).collect();
        }
        self.home = crate::http::config::bind(setup, self.auth.as_ref(), BASE_URL, path::base);
        let mut wrong = |error: Error, place: &str| {
            setup.issues.push(Issue::from_error(&error.at(place)).in_config());
        };
        if let Some(Err(error)) = self.origins(self.base_url.as_deref()).transpose() {
            let place = if error.code() == "http.origin" { "pagination.allowed_origins" } else { "base_url" };
            wrong(error, place);
        }
        if let Err(error) = self.headers() {
            wrong(error, "default_headers");
        }
        let given = setup.config.get("method").and_then(Value::as_str).map(method);
        match given {
            Some(Err(error)) => wrong(error, "method"),
            Some(Ok(method)) if self.pagination.is_some() && method != Method::GET => {
                wrong(only_get(), "method");
            }
            _ => {}
        }
        if let Some(pagination) = &self.pagination {
            setup.effect = Effect::Idempotent;
            setup.issues.extend(pagination.issues());
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let mut exchange = self.how().exchange(cx.services)?;
        let known = self.origins(self.base_url.as_deref())?;
        let base = known.map(|(base, origins)| {
            exchange.sending.within = Some(origins);
            base
        });
        let service = Arc::new(Service {
            exchange: Arc::new(exchange),
            base,
            late: cx.inputs.iter().position(|input| input == BASE_URL).map(|at| (at, self.clone())),
            headers: self.headers()?,
            format: self.response_format,
            raise: self.status_check,
            idempotent: self.idempotent,
            pagination: self.pagination.clone(),
            auth: self.how().input_auth(Self::spec().ports.inputs.len())?,
            form: self.outputs,
        });
        let streamed = Arc::clone(&service);
        let whole = move |inputs: Inputs, cx: Context| {
            let service = Arc::clone(&service);
            async move { service.at_base(&inputs)?.whole(inputs, &cx).await.map(Into::into) }
        };
        let source = move |inputs: Inputs, cx: &Context| {
            let streamed = streamed.at_base(&inputs)?;
            let message = streamed.message(inputs)?.keyed(streamed.idempotent, cx);
            Ok(Box::new(PageSource(streamed.pages(message, None))) as Box<dyn Source>)
        };
        Ok(Body::future(whole).with_source(source))
    }
}

impl RestClient {
    /// The address that resources are below and where requests may go; none if a run says it.
    fn origins(&self, base_url: Option<&str>) -> Result<Option<(Url, Origins)>> {
        let Some(base_url) = base_url else {
            return if self.outputs.is_sdk() {
                Ok(None)
            } else {
                Err(Error::missing("config.invalid", "missing field `base_url`")
                    .with_hint("give `base_url` in the node's config"))
            };
        };
        let base = match self.version.as_deref().filter(|version| !version.is_empty()) {
            Some(version) => path::base(&format!("{}/{version}", base_url.trim_end_matches('/')))?,
            None => path::base(base_url)?,
        };
        let allowed = self.pagination.as_ref().map_or(&[][..], |pagination| &pagination.allowed_origins);
        let origins = Origins::new(&base, allowed)?;
        Ok(Some((base, origins)))
    }

    fn headers(&self) -> Result<HeaderMap> {
        let given: Map = self
            .default_headers
            .iter()
            .map(|(name, value)| (name.as_str().into(), value.as_str().into()))
            .collect();
        header_map(&given)
    }
}

fn only_get() -> Error {
    Error::invalid("http.pagination", "pages are read by GET")
        .with_hint("leave `pagination` out, or read with a node of its own")
}

/// The service that a node speaks to.
#[derive(Clone)]
struct Service {
    exchange: Arc<Exchange>,
    /// The address that resources are below, once it is known.
    base: Option<Url>,
    /// The input that says it, with the config that it completes.
    late: Option<(usize, RestClient)>,
    headers: HeaderMap,
    format: ResponseFormat,
    raise: StatusCheck,
    idempotent: bool,
    pagination: Option<Pagination>,
    /// Who sends requests, if inputs say it.
    auth: Option<InputAuth>,
    form: OutputForm,
}

impl Service {
    /// The service at the address that a run gives, if the config has none.
    fn at_base(self: &Arc<Self>, inputs: &Inputs) -> Result<Arc<Self>> {
        let Some((at, config)) = &self.late else { return Ok(Arc::clone(self)) };
        let mut service = Self::clone(self);
        if let Some((base, origins)) = config.origins(inputs.get(*at).and_then(Value::as_str))? {
            let mut exchange = Exchange::clone(&self.exchange);
            exchange.sending.within = Some(origins);
            service.exchange = Arc::new(exchange);
            service.base = Some(base);
        }
        Ok(Arc::new(service))
    }

    fn message(&self, mut inputs: Inputs) -> Result<Message> {
        if self.form.is_sdk() {
            as_python(&mut inputs, QUERY_PARAMS);
        }
        let resource = inputs.text(RESOURCE)?;
        let method = method(&inputs.text(METHOD)?)?;
        if self.pagination.is_some() && method != Method::GET {
            return Err(only_get());
        }
        let nothing = Map::new();
        let map = |at| inputs.get(at).and_then(Value::as_map).unwrap_or(&nothing);
        let base = self.base.as_ref();
        let base = base.ok_or_else(|| Error::missing("http.url", "there is no base address").at(BASE_URL))?;
        let mut url = path::join(base, &resource, map(PATH_PARAMS))?;
        add_params(&mut url, map(QUERY_PARAMS))?;
        let mut headers = self.headers.clone();
        let given = header_map(map(HEADERS))?;
        for name in given.keys() {
            headers.remove(name);
        }
        headers.extend(given);
        let content = inputs.take(DATA).filter(|data| !data.is_null()).map(encode).transpose()?;
        if self.form.is_sdk() {
            let json = HeaderValue::from_static("application/json");
            headers.entry(ACCEPT).or_insert(json.clone());
            if content.is_some() && [Method::POST, Method::PUT, Method::PATCH].contains(&method) {
                headers.entry(CONTENT_TYPE).or_insert(json);
            }
        }
        let mut message = Message::new(method, url, headers, content);
        message.secret = self.auth.as_ref().map(|auth| auth.secret(&mut inputs)).transpose()?;
        Ok(message)
    }

    fn pages(&self, message: Message, bytes_left: Option<u64>) -> RestPages {
        let mut turner = self.pagination.clone().map(|how| Turner::new(how, message.url.clone()));
        let next = turner.as_mut().map_or_else(|| message.url.clone(), Turner::first);
        let measure = match &self.pagination {
            Some(how) => Measure::new(how.max_pages, how.max_items, bytes_left),
            None => Measure::new(1, u64::MAX, None),
        };
        let exchange = Arc::clone(&self.exchange);
        let (format, form) = (self.format, self.form);
        RestPages {
            exchange,
            format,
            form,
            message,
            turner,
            next: Some(next),
            measure,
            metadata: None,
            last: None,
        }
    }

    async fn whole(&self, inputs: Inputs, cx: &Context) -> Result<Outputs> {
        let message = self.message(inputs)?.keyed(self.idempotent, cx);
        if let Some(how) = &self.pagination {
            return collect(self.pages(message, Some(how.max_total_bytes)), cx).await;
        }
        let answer = self.exchange.send(message.clone(), cx).await?;
        let status = answer.status;
        if !status.is_success() && self.raise.fails(&["status_code", "success"], cx) {
            return Err(answer.failure(message.harmless, cx));
        }
        let data = answer.content_as(self.format, self.form)?;
        let metadata = match self.form {
            OutputForm::Own => metadata(&answer, &message),
            OutputForm::Sdk => sdk_metadata(&answer, &message, &data),
        };
        let outputs = [data, status.as_u16().into(), status.is_success().into(), metadata.into()];
        Ok(outputs.into_iter().map(Some).collect())
    }
}

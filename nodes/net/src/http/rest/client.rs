//! `RESTClient`: requests resources below a base URL, with optional pagination.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{
    Error, Kind, Map, Result, Value,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Outputs, Role, Setup, Source, Spec,
    },
    ports,
    validate::Issue,
};
use kailash_nodes_kit::output_form::OutputForm;
use reqwest::{
    Method, Url,
    header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue},
};

use super::{
    pages::{RestPages, TRUNCATED, metadata},
    pagination::Pagination,
    paginator::Paginator,
    path,
    sdk_metadata::sdk_metadata,
};
use crate::http::{
    ResponseFormat,
    config::request_config,
    executor::RequestExecutor,
    input_auth::InputAuth,
    origin::AllowedOrigins,
    pages::{PageBudget, PageSource, collect},
    parts::{add_params, encode_body, header_map, parse_method},
    prepared_request::PreparedRequest,
    sdk_config::{format_bools_as_python, rewrite_pagination, sdk_request},
};

/// The input that supplies the base URL if the config has none.
const BASE_URL: &str = "base_url";

request_config! {
    /// Sends requests to a REST service.
    ///
    /// No value from a run can lead outside the base URL. Redirects and links cannot leave its origin, unless
    /// `pagination.allowed_origins` lists the target. A run can supply the method, so the node counts as having side
    /// effects. With `pagination` it only reads, using GET.
    pub struct RestClient {
        /// The base URL of all resources, http or https. It is optional if `outputs` is `sdk`. It then becomes an
        /// input, and credentials are sent to any URL that a run supplies.
        #[serde(default)]
        #[schemars(required)]
        #[schemars(transform = Role::Url)]
        base_url: Option<String>,
        /// Headers for every request, by name. The `headers` input overrides them. Use `auth` for secrets.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        default_headers: BTreeMap<String, String>,
        /// The format in which a response body is decoded.
        #[serde(default)]
        response_format: ResponseFormat,
        /// Whether a status other than 2xx fails the node. If omitted, it does unless the workflow reads the status.
        /// With pagination or over a stream, it always does.
        #[serde(default)]
        raise_for_status: Option<bool>,
        /// The pagination of the service. Without it, the node sends a single request.
        #[serde(default)]
        pagination: Option<Pagination>,
        /// The version of the service, such as `v1`. It becomes the first path segment after `base_url`.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        version: Option<String>,
        /// The form of `data` and `metadata`: `own`, or `sdk` to match the Kailash SDK for Python. With `sdk`, the node
        /// also requests JSON and labels a text body as JSON.
        #[serde(default)]
        outputs: OutputForm,
    }
}

ports! {
    inputs In {
        RESOURCE as UrlPath: with_default(
            Kind::Text,
            "",
            "The path below the base URL, with `{name}` for path parameters.",
        ),
        METHOD as Selector: with_default(Kind::Text, "GET", "GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS"),
        PATH_PARAMS as Selector: optional(Kind::Map, "The values of `{name}` in the resource, by name."),
        QUERY_PARAMS as Selector: optional(Kind::Map, "Query parameters by name; a list repeats the parameter."),
        HEADERS as Selector: optional(Kind::Map, "Headers by name. Use `auth` for secrets."),
        DATA as Data: optional(
            Kind::Any,
            "The request body: text, bytes, or a map, list or other value that is sent as JSON.",
        ),
    }
    pub(super) outputs Out {
        DATA: new(Kind::Any, "The response body; with pagination, the items of all pages.").streaming(),
        STATUS_CODE: new(Kind::Int, "The status of the last response."),
        SUCCESS: new(Kind::Bool, "Whether the status is 2xx."),
        METADATA: new(
            Kind::Map,
            "The url, method, response_time_ms, headers and rate_limit (the rate limit headers) of the last \
             response; with pagination or over a stream also pages, items and truncated.",
        ),
    }
}

impl NodeType for RestClient {
    fn spec() -> Spec {
        Spec::new("RESTClient", "http", "Sends requests to a REST service, with optional pagination.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .reports_in(&["status_code", "success", TRUNCATED])
            .effect(Effect::Effectful)
    }

    fn sdk(_: &str) -> SdkNode {
        sdk_request().set("outputs", "sdk").rewrite(rewrite_pagination)
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("headers", &["default_headers"])]
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.idempotent |= self.read_only;
        setup.honours_key = self.idempotent;
        self.send_options().validate(setup);
        if self.base_url.is_none() && self.outputs.is_sdk() {
            let input = Input::required(BASE_URL, Kind::Text, "The base URL of all resources.");
            setup.ports.inputs = setup.ports.inputs.iter().cloned().chain([input]).collect();
        }
        self.bound_url =
            crate::http::config::bind_auth(setup, self.auth.as_ref(), BASE_URL, path::parse_base);
        let mut report = |error: Error, field: &str| {
            setup.issues.push(Issue::from_error(&error.at(field)).in_config());
        };
        if let Some(Err(error)) = self.origins(self.base_url.as_deref()).transpose() {
            let field = if error.code() == "http.origin" { "pagination.allowed_origins" } else { "base_url" };
            report(error, field);
        }
        if let Err(error) = self.headers() {
            report(error, "default_headers");
        }
        let configured = setup.config.get("method").and_then(Value::as_str).map(parse_method);
        match configured {
            Some(Err(error)) => report(error, "method"),
            Some(Ok(method)) if self.pagination.is_some() && method != Method::GET => {
                report(get_required_error(), "method");
            }
            _ => {}
        }
        if let Some(pagination) = &self.pagination {
            setup.effect = Effect::Idempotent;
            setup.issues.extend(pagination.issues());
        }
        Ok(())
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        self.read_only
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let mut executor = self.send_options().executor(cx.services)?;
        let resolved = self.origins(self.base_url.as_deref())?;
        let base = resolved.map(|(base, origins)| {
            executor.sender.allowed_origins = Some(origins);
            base
        });
        let service = Arc::new(RestService {
            executor: Arc::new(executor),
            base,
            base_url_input: cx
                .inputs
                .iter()
                .position(|input| input == BASE_URL)
                .map(|index| (index, self.clone())),
            headers: self.headers()?,
            format: self.response_format,
            raise_for_status: self.raise_for_status,
            idempotent: self.idempotent,
            pagination: self.pagination.clone(),
            auth: self.send_options().input_auth(Self::spec().ports.inputs.len())?,
            form: self.outputs,
        });
        let source_service = Arc::clone(&service);
        let run_once = move |inputs: Inputs, cx: Context| {
            let service = Arc::clone(&service);
            async move { service.resolve_base(&inputs)?.fetch_all(inputs, &cx).await.map(Into::into) }
        };
        let source = move |inputs: Inputs, cx: &Context| {
            let service = source_service.resolve_base(&inputs)?;
            let request = service.build_request(inputs)?.with_idempotency_key(service.idempotent, cx);
            Ok(Box::new(PageSource(service.pages(request, None))) as Box<dyn Source>)
        };
        Ok(Body::future(run_once).with_source(source))
    }
}

impl RestClient {
    /// Returns the base URL and the allowed origins, or `None` if a run must supply the base URL.
    fn origins(&self, base_url: Option<&str>) -> Result<Option<(Url, AllowedOrigins)>> {
        let Some(base_url) = base_url else {
            return if self.outputs.is_sdk() {
                Ok(None)
            } else {
                Err(Error::missing("config.invalid", "missing field `base_url`")
                    .with_hint("set `base_url` in the node's config"))
            };
        };
        let base = match self.version.as_deref().filter(|version| !version.is_empty()) {
            Some(version) => path::parse_base(&format!("{}/{version}", base_url.trim_end_matches('/')))?,
            None => path::parse_base(base_url)?,
        };
        let allowed = self.pagination.as_ref().map_or(&[][..], |pagination| &pagination.allowed_origins);
        let origins = AllowedOrigins::new(&base, allowed)?;
        Ok(Some((base, origins)))
    }

    fn headers(&self) -> Result<HeaderMap> {
        let defaults: Map = self
            .default_headers
            .iter()
            .map(|(name, value)| (name.as_str().into(), value.as_str().into()))
            .collect();
        header_map(&defaults)
    }
}

fn get_required_error() -> Error {
    Error::invalid("http.pagination", "pagination requires the method GET")
        .with_hint("remove `pagination`, or read the pages with a separate node")
}

/// The base URL and request settings of a `RESTClient` node.
#[derive(Clone)]
struct RestService {
    executor: Arc<RequestExecutor>,
    /// The base URL, once it is known.
    base: Option<Url>,
    /// The index of the input that supplies the base URL, and the config that it completes.
    base_url_input: Option<(usize, RestClient)>,
    headers: HeaderMap,
    format: ResponseFormat,
    raise_for_status: Option<bool>,
    idempotent: bool,
    pagination: Option<Pagination>,
    /// The authentication that reads its secrets from inputs, if any.
    auth: Option<InputAuth>,
    form: OutputForm,
}

impl RestService {
    /// Returns the service with the base URL from `inputs`, if the config has none.
    fn resolve_base(self: &Arc<Self>, inputs: &Inputs) -> Result<Arc<Self>> {
        let Some((index, config)) = &self.base_url_input else { return Ok(Arc::clone(self)) };
        let mut service = Self::clone(self);
        if let Some((base, origins)) = config.origins(inputs.get(*index).and_then(Value::as_str))? {
            let mut executor = RequestExecutor::clone(&self.executor);
            executor.sender.allowed_origins = Some(origins);
            service.executor = Arc::new(executor);
            service.base = Some(base);
        }
        Ok(Arc::new(service))
    }

    fn build_request(&self, mut inputs: Inputs) -> Result<PreparedRequest> {
        if self.form.is_sdk() {
            format_bools_as_python(&mut inputs, In::QUERY_PARAMS);
        }
        let resource = inputs.text(In::RESOURCE)?;
        let method = parse_method(&inputs.text(In::METHOD)?)?;
        if self.pagination.is_some() && method != Method::GET {
            return Err(get_required_error());
        }
        let empty = Map::new();
        let map = |index| inputs.get(index).and_then(Value::as_map).unwrap_or(&empty);
        let base = self.base.as_ref();
        let base = base.ok_or_else(|| Error::missing("http.url", "no base URL is set").at(BASE_URL))?;
        let mut url = path::join(base, &resource, map(In::PATH_PARAMS))?;
        add_params(&mut url, map(In::QUERY_PARAMS))?;
        let mut headers = self.headers.clone();
        let overrides = header_map(map(In::HEADERS))?;
        for name in overrides.keys() {
            headers.remove(name);
        }
        headers.extend(overrides);
        let content = inputs.take(In::DATA).filter(|data| !data.is_null()).map(encode_body).transpose()?;
        if self.form.is_sdk() {
            let json = HeaderValue::from_static("application/json");
            headers.entry(ACCEPT).or_insert(json.clone());
            if content.is_some() && [Method::POST, Method::PUT, Method::PATCH].contains(&method) {
                headers.entry(CONTENT_TYPE).or_insert(json);
            }
        }
        let mut request = PreparedRequest::new(method, url, headers, content);
        request.secret = self.auth.as_ref().map(|auth| auth.auth_header(&mut inputs)).transpose()?;
        Ok(request)
    }

    fn pages(&self, request: PreparedRequest, bytes_left: Option<u64>) -> RestPages {
        let mut paginator =
            self.pagination.clone().map(|pagination| Paginator::new(pagination, request.url.clone()));
        let next = paginator.as_mut().map_or_else(|| request.url.clone(), Paginator::first_url);
        let budget = match &self.pagination {
            Some(pagination) => PageBudget::new(pagination.max_pages, pagination.max_items, bytes_left),
            None => PageBudget::new(Some(1), Some(u64::MAX), None),
        };
        let executor = Arc::clone(&self.executor);
        let format = self.format;
        let form = self.form;
        RestPages {
            executor,
            format,
            form,
            request,
            paginator,
            next: Some(next),
            budget,
            metadata: None,
            last_response: None,
        }
    }

    async fn fetch_all(&self, inputs: Inputs, cx: &Context) -> Result<Outputs> {
        let request = self.build_request(inputs)?.with_idempotency_key(self.idempotent, cx);
        if let Some(pagination) = &self.pagination {
            return collect(self.pages(request, Some(pagination.max_total_bytes)), cx).await;
        }
        let response = self.executor.send(request.clone(), cx).await?;
        let status = response.status;
        let is_unread = || cx.is_unread("status_code") && cx.is_unread("success");
        if !status.is_success() && self.raise_for_status.unwrap_or_else(is_unread) {
            return Err(response.status_error(request.idempotent, cx));
        }
        response.warn_of_unparsed_json(self.format, cx);
        let data = response.content_as(self.format, self.form)?;
        let metadata = match self.form {
            OutputForm::Own => metadata(&response, &request),
            OutputForm::Sdk => sdk_metadata(&response, &request, &data),
        };
        let outputs = [
            (Out::DATA, data),
            (Out::STATUS_CODE, status.as_u16().into()),
            (Out::SUCCESS, status.is_success().into()),
            (Out::METADATA, metadata.into()),
        ];
        Ok(Outputs::of(outputs))
    }
}

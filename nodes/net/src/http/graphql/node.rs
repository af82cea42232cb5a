//! `GraphQL`: sends a query or a mutation to a GraphQL service.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Source, Spec},
    ports,
    validate::Issue,
};
use reqwest::{
    Method, Url,
    header::{ACCEPT, HeaderMap, HeaderValue},
};

use super::{
    connection::{ConnectionPages, ConnectionReader, TRUNCATED},
    document::{OperationType, parse_operations, select_operation},
    reply::GraphQlReply,
};
use crate::http::{
    config::request_config,
    executor::{AuthHeader, RequestExecutor},
    input_auth::InputAuth,
    pages::{PageSource, collect, single_page},
    parts::{encode_json, header_map, parse_url},
    prepared_request::PreparedRequest,
    sdk_config::remove_empty_auth,
};

request_config! {
    /// Sends a query or a mutation to a GraphQL service over HTTP.
    ///
    /// If the config has a read-only query or pagination, the node is idempotent and rejects a mutation that a run
    /// supplies instead. Otherwise it has side effects. Mutations carry an `Idempotency-Key` that is the same for every
    /// attempt.
    pub struct GraphQl {
        /// The URL of the service, http or https.
        #[schemars(transform = Role::Url)]
        endpoint: String,
        /// Whether errors in a response fail the node. With pagination or over a stream, they always do.
        #[serde(default = "crate::http::config::default_true")]
        raise_for_errors: bool,
        /// The pagination of a connection. Without it, the node sends a single request.
        #[serde(default)]
        pagination: Option<ConnectionPages>,
        /// Whether to replace data that has a single field with the value of that field. Ignored with pagination.
        #[serde(default)]
        flatten_response: bool,
        #[serde(skip)]
        rejects_mutations: bool,
    }
}

ports! {
    inputs In {
        // Values belong in `variables`, where they cannot change the query.
        QUERY as Statement: required(Kind::Text, "The GraphQL document: a query or a mutation."),
        VARIABLES as Data: optional(Kind::Map, "The values of the query's variables, by name."),
        OPERATION_NAME as Selector: optional(Kind::Text, "The operation to execute, if the query has several."),
        HEADERS as Selector: optional(Kind::Map, "Headers by name. Use `auth` for secrets."),
    }
    pub(super) outputs Out {
        DATA: new(Kind::Any, "The data; with pagination, the items of the connection.").streaming(),
        ERRORS: new(Kind::List, "The errors that the service reports: maps of message, path and so on."),
        EXTENSIONS: new(Kind::Any, "The `extensions` of the response, or null."),
        SUCCESS: new(Kind::Bool, "Whether there is no error."),
        PAGE_INFO: new(
            Kind::Map,
            "With pagination: pages, items, truncated, and end_cursor of the last page.",
        ),
        METADATA: new(
            Kind::Map,
            "Without pagination: endpoint, operation_name, status_code and response_time_ms.",
        ),
    }
}

impl NodeType for GraphQl {
    fn spec() -> Spec {
        Spec::new(
            "GraphQL",
            "http",
            "Sends a query or a mutation to a GraphQL service, with optional pagination.",
        )
        .aliases(&["GraphQLClient"])
        .ports(In)
        .ports(Out)
        .reports_in(&[TRUNCATED])
        .effect(Effect::Effectful)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(remove_empty_auth)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.idempotent |= self.read_only;
        setup.honours_key = self.idempotent;
        self.send_options().validate(setup);
        self.bound_url = crate::http::config::bind_auth(setup, self.auth.as_ref(), "endpoint", parse_url);
        if let Err(error) = parse_url(&self.endpoint) {
            setup.issues.push(Issue::from_error(&error.at("endpoint")).in_config());
        }
        let query = setup.config.get("query").and_then(Value::as_str);
        self.rejects_mutations = self.read_only || self.pagination.is_some();
        if let Some(query) = query {
            match self.check_query(query) {
                Ok(has_only_queries) => self.rejects_mutations |= has_only_queries,
                Err(error) => setup.issues.push(Issue::from_error(&error).in_config()),
            }
        }
        if self.rejects_mutations {
            setup.effect = Effect::Idempotent;
        }
        setup.issues.extend(self.pagination.iter().flat_map(ConnectionPages::issues));
        Ok(())
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        self.read_only
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let service = Arc::new(GraphQlService {
            executor: self.send_options().executor(cx.services)?,
            endpoint: parse_url(&self.endpoint)?,
            raise_for_errors: self.raise_for_errors,
            idempotent: self.idempotent,
            rejects_mutations: self.rejects_mutations,
            flatten: self.flatten_response,
            auth: self.send_options().input_auth(Self::spec().ports.inputs.len())?,
        });
        let source_service = Arc::clone(&service);
        let pagination = self.pagination.clone();
        let run_once = {
            let pagination = pagination.clone();
            move |inputs: Inputs, cx: Context| {
                let service = Arc::clone(&service);
                let pagination = pagination.clone();
                async move { fetch_all(service, pagination, inputs, &cx).await.map(Into::into) }
            }
        };
        let source = move |inputs: Inputs, _: &Context| {
            let request = source_service.build_request(inputs)?;
            let service = Arc::clone(&source_service);
            let Some(config) = pagination.clone() else {
                let fetch =
                    move |cx: Context| async move { service.fetch_outputs(&request, true, &cx).await };
                return Ok(Box::new(PageSource(single_page(fetch))) as Box<dyn Source>);
            };
            config.check_query(&request.query)?;
            Ok(Box::new(PageSource(ConnectionReader::new(service, config, request, None))) as Box<dyn Source>)
        };
        Ok(Body::future(run_once).with_source(source))
    }
}

impl GraphQl {
    /// Validates the configured query. Returns whether all its operations are read-only.
    fn check_query(&self, query: &str) -> Result<bool> {
        let operations = parse_operations(query)?;
        if let Some(pagination) = &self.pagination {
            pagination.check_query(query)?;
        }
        Ok(operations.iter().all(|operation| operation.kind == OperationType::Query))
    }
}

async fn fetch_all(
    service: Arc<GraphQlService>,
    pagination: Option<ConnectionPages>,
    inputs: Inputs,
    cx: &Context,
) -> Result<Outputs> {
    let request = service.build_request(inputs)?;
    let Some(config) = pagination else {
        return service.fetch_outputs(&request, service.raise_for_errors, cx).await;
    };
    config.check_query(&request.query)?;
    let max_bytes = config.max_total_bytes;
    collect(ConnectionReader::new(service, config, request, Some(max_bytes)), cx).await
}

/// The request that the inputs of a run describe.
pub(super) struct GraphQlRequest {
    pub(super) query: Text,
    pub(super) variables: Map,
    operation_name: Option<Text>,
    headers: HeaderMap,
    secret: Option<AuthHeader>,
    is_query: bool,
}

/// The endpoint and request settings of a `GraphQL` node.
pub(super) struct GraphQlService {
    executor: RequestExecutor,
    endpoint: Url,
    raise_for_errors: bool,
    idempotent: bool,
    rejects_mutations: bool,
    flatten: bool,
    /// The authentication that reads its secrets from inputs, if any.
    auth: Option<InputAuth>,
}

impl GraphQlService {
    fn build_request(&self, mut inputs: Inputs) -> Result<GraphQlRequest> {
        let secret = self.auth.as_ref().map(|auth| auth.auth_header(&mut inputs)).transpose()?;
        let query = inputs.text(In::QUERY)?;
        let operation_name = match inputs.take(In::OPERATION_NAME) {
            Some(Value::Str(name)) if !name.is_empty() => Some(name),
            _ => None,
        };
        let kind = select_operation(&parse_operations(&query)?, operation_name.as_deref())?.kind;
        match kind {
            OperationType::Subscription => {
                let message =
                    "subscriptions are not supported, because an HTTP request has only one response";
                return Err(Error::invalid("graphql.subscription", message).at("query"));
            }
            OperationType::Mutation if self.rejects_mutations => {
                let message = "the node is configured as read-only and cannot execute a mutation";
                return Err(Error::invalid("graphql.mutation", message)
                    .with_hint("remove `query`, `pagination` and `read_only` from the config if runs supply mutations")
                    .at("query"));
            }
            OperationType::Mutation | OperationType::Query => {}
        }
        let map =
            |inputs: &Inputs, index| inputs.get(index).and_then(Value::as_map).cloned().unwrap_or_default();
        let mut headers = header_map(&map(&inputs, In::HEADERS))?;
        let accept = HeaderValue::from_static("application/graphql-response+json, application/json;q=0.9");
        headers.entry(ACCEPT).or_insert(accept);
        Ok(GraphQlRequest {
            query,
            variables: map(&inputs, In::VARIABLES),
            operation_name,
            headers,
            secret,
            is_query: kind == OperationType::Query,
        })
    }

    /// Sends `request` with `variables`. Returns the reply and its size in bytes.
    pub(super) async fn send(
        &self,
        request: &GraphQlRequest,
        variables: Map,
        cx: &Context,
    ) -> Result<(GraphQlReply, usize)> {
        let mut body = Map::with_capacity(3);
        body.insert("query", request.query.clone());
        body.insert("variables", variables);
        if let Some(name) = &request.operation_name {
            body.insert("operationName", name.clone());
        }
        let content = encode_json(&body.into())?;
        let mut prepared =
            PreparedRequest::new(Method::POST, self.endpoint.clone(), request.headers.clone(), Some(content));
        prepared.idempotent = request.is_query;
        prepared.secret = request.secret.clone();
        let prepared = prepared.with_idempotency_key(self.idempotent, cx);
        let idempotent = prepared.idempotent;
        let response = self.executor.send(prepared, cx).await?;
        Ok((GraphQlReply::parse(&response, idempotent, cx)?, response.body.len()))
    }

    /// Sends `request` once and returns the outputs.
    async fn fetch_outputs(
        &self,
        request: &GraphQlRequest,
        raise_for_errors: bool,
        cx: &Context,
    ) -> Result<Outputs> {
        let (mut reply, _) = self.send(request, request.variables.clone(), cx).await?;
        if let Some(error) = reply.to_error(request.is_query || self.idempotent).filter(|_| raise_for_errors)
        {
            return Err(error);
        }
        if self.flatten
            && let Some((_, only)) =
                reply.data.as_map().filter(|data| data.len() == 1).and_then(|data| data.entry_at(0))
        {
            reply.data = only.clone();
        }
        let mut metadata = Map::with_capacity(4);
        metadata.insert("endpoint", kailash_core::secrets::mask_urls(self.endpoint.to_string()));
        metadata.insert("operation_name", request.operation_name.clone());
        metadata.insert("status_code", reply.status);
        metadata.insert("response_time_ms", reply.elapsed.as_secs_f64() * 1e3);
        let mut outputs = reply.into_outputs();
        outputs.set(Out::METADATA, metadata);
        Ok(outputs)
    }
}

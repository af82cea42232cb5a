//! `InfluxDBWriter`: writes items as points, in batches.

mod line;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, NodeType, Role, Setup, Spec},
    ports,
};
use reqwest::{Method, Url, header::HeaderMap};

use self::line::{ERROR_CODE, PointLayout};
use super::{
    config::{bind_auth, request_config},
    executor::RequestExecutor,
    parts::parse_url,
    prepared_request::PreparedRequest,
    response::BufferedResponse,
};
use crate::messaging::{MessagePublisher, RejectedMessage, publishing_body};

/// The batch size that InfluxDB recommends.
const MAX_POINTS: usize = 5000;
const MAX_REASON_CHARS: usize = 300;

request_config! {
    /// Writes each item as a point to InfluxDB 1, 2 or 3, or to another server that takes its line protocol.
    ///
    /// A point that the server refuses fails alone. Writing a point again changes nothing, because it has its own time.
    pub(super) struct InfluxDbWriter {
        /// The server, such as `http://127.0.0.1:8086`. Give a token as `auth: {bearer: env:NAME}`.
        #[schemars(transform = Role::Url)]
        url: String,
        /// The database of InfluxDB 1, with an optional `/RETENTION_POLICY`.
        #[schemars(transform = Role::Data)]
        database: Option<String>,
        /// In place of `database`, the bucket of InfluxDB 2 or the database of InfluxDB 3.
        #[schemars(transform = Role::Data)]
        bucket: Option<String>,
        /// The organisation of `bucket` in InfluxDB 2.
        #[schemars(transform = Role::Data)]
        org: Option<String>,
        /// The measurement of all points.
        #[schemars(transform = Role::Data)]
        measurement: String,
        /// The fields of an item that become tags. The last part of a dot path is the name. Points with the same tags
        /// and time replace each other [default: `name`, which tells readings apart].
        #[schemars(transform = Role::Data)]
        tags: Option<Vec<String>>,
        /// The fields of an item that become fields, by name or dot path [default: all others].
        #[schemars(transform = Role::Data)]
        fields: Option<Vec<String>>,
        /// The names of the fields that are integers. Other numbers are floats, so that 20 and 20.5 have one type.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        integers: Vec<String>,
        /// The field with the time of an item: RFC 3339, or a number since 1970. Text without an offset is UTC
        /// [default: time].
        #[schemars(transform = Role::Data)]
        time: Option<String>,
    }
}

impl InfluxDbWriter {
    fn layout(&self) -> Result<PointLayout> {
        let time = self.time.as_deref().unwrap_or("time");
        let tags = self.tags.clone().unwrap_or_else(|| vec!["name".to_owned()]);
        PointLayout::new(&self.measurement, &tags, self.fields.as_deref(), &self.integers, time)
    }

    fn write_url(&self) -> Result<Url> {
        let (path, query) = match (self.database.as_deref(), self.bucket.as_deref()) {
            (Some(database), None) => match database.split_once('/') {
                Some((database, policy)) => ("write", [("db", Some(database)), ("rp", Some(policy))]),
                None => ("write", [("db", Some(database)), ("rp", None)]),
            },
            (None, Some(bucket)) => {
                ("api/v2/write", [("bucket", Some(bucket)), ("org", self.org.as_deref())])
            }
            _ => return Err(Error::invalid("config.invalid", "set either `database` or `bucket`")),
        };
        let mut url = parse_url(&self.url).map_err(|error| error.at("url"))?;
        url.set_path(&format!("{}/{path}", url.path().trim_end_matches('/')));
        url.query_pairs_mut()
            .extend_pairs(query.into_iter().filter_map(|(name, value)| Some((name, value?))));
        Ok(url)
    }
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items: maps, each with a time.").streaming(),
    }
    outputs Out {
        WRITTEN: new(Kind::Int, "The number of points that the server has stored."),
    }
}

impl NodeType for InfluxDbWriter {
    fn spec() -> Spec {
        Spec::new("InfluxDBWriter", "http", "Writes items to InfluxDB.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Idempotent)
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.auth_type.is_some() {
            return Err(
                Error::invalid("http.auth", "this node takes its credentials from `auth`").at("auth_type")
            );
        }
        if self.idempotent {
            return Err(
                Error::invalid("http.request", "a point may always be written again").at("idempotent")
            );
        }
        self.send_options().validate(setup);
        self.bound_url = bind_auth(setup, self.auth.as_ref(), "url", parse_url);
        self.layout()?;
        self.write_url().map(drop)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let writer =
            PointWriter { executor: self.send_options().executor(cx.services)?, url: self.write_url()? };
        Ok(publishing_body(Arc::new(writer), self.layout()?))
    }
}

struct PointWriter {
    executor: RequestExecutor,
    url: Url,
}

#[async_trait]
impl MessagePublisher for PointWriter {
    type Defaults = PointLayout;
    type Message = String;

    const ERROR_CODE: &str = ERROR_CODE;

    fn from_value(layout: &PointLayout, item: &Value) -> Result<String> {
        layout.encode(item)
    }

    /// A server does not say reliably which points of a batch it has refused, so such a batch is halved until it shows.
    async fn publish(&self, lines: &[String], cx: &Context) -> Result<Vec<RejectedMessage>> {
        let starts = (0..lines.len()).step_by(MAX_POINTS).rev();
        let mut batches: Vec<_> = starts.map(|start| start..lines.len().min(start + MAX_POINTS)).collect();
        let mut rejected = Vec::new();
        while let Some(batch) = batches.pop() {
            let body = ("text/plain; charset=utf-8", lines[batch.clone()].concat().into());
            let mut request =
                PreparedRequest::new(Method::POST, self.url.clone(), HeaderMap::new(), Some(body));
            request.idempotent = true;
            let Some(refusal) = refusal_of(&self.executor.send(request, cx).await?, cx)? else { continue };
            if batch.len() == 1 {
                rejected.push((batch.start, refusal));
            } else {
                let middle = batch.start.midpoint(batch.end);
                batches.extend([middle..batch.end, batch.start..middle]);
            }
        }
        Ok(rejected)
    }

    /// Every version of the server has the route `/ping`. Any answer but a server error shows that it is there.
    async fn check_peer(&self, cx: &Context) -> Result<()> {
        let mut url = self.url.clone();
        let base = url.path().trim_end_matches("/write").trim_end_matches("/api/v2").to_owned();
        url.set_path(&format!("{base}/ping"));
        url.set_query(None);

        let response =
            self.executor.send(PreparedRequest::new(Method::GET, url, HeaderMap::new(), None), cx).await?;
        if response.status.is_server_error() {
            return Err(unavailable(format!("InfluxDB returned {}", response.status)));
        }
        Ok(())
    }
}

/// Returns why the server has refused some of the points, if it has.
///
/// # Errors
/// A failure that concerns all points.
fn refusal_of(response: &BufferedResponse, cx: &Context) -> Result<Option<Error>> {
    let body = Value::detect_json(&response.body).unwrap_or_default();
    let reason = ["error", "message"].into_iter().find_map(|key| body.get(key)?.as_str()).unwrap_or_default();
    let reason: String = reason.chars().take(MAX_REASON_CHARS).collect();
    let message = format!("InfluxDB returned {}: {reason}", response.status);
    let is_about_points = ["partial write", "conflict", "pars"].iter().any(|word| reason.contains(word));
    match response.status.as_u16() {
        // The login page of a proxy, or the server's own page at a wrong path.
        200 if body.is_null() && response.body.contains(&b'<') => {
            Err(unavailable("the server returned a web page; check `url`".to_owned()))
        }
        200..=299 => Ok(None),
        413 | 422 => Ok(Some(Error::invalid(ERROR_CODE, message))),
        // Some releases report a partial write as their own fault.
        400 | 500 if is_about_points => Ok(Some(Error::invalid(ERROR_CODE, message))),
        // A flow keeps its items until the token or the database is there.
        400 | 401 | 403 | 404 | 500 => {
            Err(unavailable(message).with_hint("check `auth`, and that the database or bucket exists"))
        }
        _ => Err(response.status_error(true, cx)),
    }
}

fn unavailable(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "influx.write", message)
}

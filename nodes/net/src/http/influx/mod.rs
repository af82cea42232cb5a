//! `InfluxDBWriter`: writes items as points, in batches.

mod line;
mod refusal;
#[cfg(test)]
mod tests;
mod writer;

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result,
    node::{Body, BuildContext, Effect, NodeType, Role, Setup, Spec},
    ports,
};
use reqwest::Url;

use self::{
    line::{LayoutSettings, PointLayout},
    writer::PointWriter,
};
use super::{
    config::{bind_auth, request_config},
    parts::parse_url,
};
use crate::messaging::publishing_body;

request_config! {
    /// Writes each item as a point to InfluxDB 1, 2 or 3, or to another server that takes its line protocol.
    ///
    /// A point that the server refuses fails alone. Writing a point again changes nothing, because it has its own time.
    pub(super) struct InfluxDbWriter {
        /// The server, such as `http://127.0.0.1:8086`. Give a token as `auth: {bearer: env:NAME}`. It is sent under
        /// the scheme `Bearer` or `Token`, whichever the server takes.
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
        /// The measurement of the points.
        #[schemars(transform = Role::Data)]
        measurement: Option<String>,
        /// The field of an item that names its measurement, by name or dot path. An item without it gets `measurement`.
        #[schemars(transform = Role::Data)]
        measurement_field: Option<String>,
        /// The fields of an item that become tags. The last part of a dot path is the name. Points with the same tags
        /// and time replace each other [default: `name`, which tells readings apart].
        #[schemars(transform = Role::Data)]
        tags: Option<Vec<String>>,
        /// The fields of an item that become fields, by name or dot path [default: all others]. A field or tag named
        /// `time` is stored as `item_time`.
        #[schemars(transform = Role::Data)]
        fields: Option<Vec<String>>,
        /// The names of the fields that are integers. Other numbers are floats, so that 20 and 20.5 have one type.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        integers: Vec<String>,
        /// The names of the fields whose type differs between items. Their numbers are stored under that name, booleans as
        /// `NAME_bool` and texts as `NAME_text` [default: `value`].
        #[schemars(transform = Role::Data)]
        mixed: Option<Vec<String>>,
        /// The field with the time of an item: RFC 3339, or a number since 1970. Text without an offset is UTC
        /// [default: time].
        #[schemars(transform = Role::Data)]
        time: Option<String>,
    }
}

impl InfluxDbWriter {
    fn layout(&self) -> Result<PointLayout> {
        let default_tags = ["name".to_owned()];
        let default_mixed = ["value".to_owned()];
        PointLayout::new(&LayoutSettings {
            measurement: self.measurement.as_deref(),
            measurement_field: self.measurement_field.as_deref(),
            tags: self.tags.as_deref().unwrap_or(&default_tags),
            fields: self.fields.as_deref(),
            integers: &self.integers,
            mixed: self.mixed.as_deref().unwrap_or(&default_mixed),
            time: self.time.as_deref().unwrap_or("time"),
        })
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
        if self.read_only {
            return Err(Error::invalid("http.request", "this node writes points").at("read_only"));
        }
        self.send_options().validate(setup);
        self.bound_url = bind_auth(setup, self.auth.as_ref(), "url", parse_url);
        self.layout()?;
        self.write_url().map(drop)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let writer = PointWriter::new(self.send_options().executor(cx.services)?, self.write_url()?);
        Ok(publishing_body(Arc::new(writer), self.layout()?))
    }
}

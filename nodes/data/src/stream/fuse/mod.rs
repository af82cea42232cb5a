//! `Fuse`: joins items of several streams [by their timestamps](by_timestamp), or [by a key](by_key) within a time.

mod by_key;
mod by_timestamp;

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Text,
    expr::Expr,
    node::{
        Body, BuildContext, Context, Input, Inputs, NodeType, Output, Ports, Role, Setup, Spec, Stage,
        StateSetting, StateSpec,
    },
    ports,
};
use kailash_nodes_kit::seconds::{check_seconds, seconds};
use schemars::JsonSchema;
use serde::Deserialize;

use self::{by_key::KeyedFuse, by_timestamp::FuseStage};
use crate::keyed::{self, Clocks, EventTime, KeyConfig, KeyReader, KeyedSettings, Seconds, TimeBase};

/// Joins items of several streams that were created at about the same time.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Fuse {
    /// The names of the inputs, one per stream; 2 to 8 names.
    #[schemars(transform = Role::Data)]
    streams: Vec<Text>,
    /// Maximum time between the items of a group, in seconds.
    #[serde(default = "default_slop")]
    slop: f64,
    /// Maximum number of queued items per stream and key; beyond it, the oldest is unmatched.
    #[serde(default = "default_max_waiting")]
    max_waiting: usize,
    /// An expression for the key that the items of a group share, or a map with one for each stream. Each item joins
    /// one group. It needs `within`.
    #[serde(default)]
    key: Option<KeyConfig>,
    /// Instead of `slop`, the maximum time between the items of a group, such as `10m`. After it, an item leaves by the
    /// output `unmatched`, in a map under the name of its stream.
    #[serde(default)]
    within: Option<Seconds>,
    /// With `within`, an expression for the time of an item, or a map with one for each stream. If omitted, it is the time
    /// at which the node takes the item.
    #[serde(default)]
    time: Option<KeyConfig>,
    /// With `time`, how much longer an item waits for partners that are out of order.
    #[serde(default)]
    lateness: Seconds,
    /// The maximum number of keys with waiting items. An item with a further key fails.
    #[serde(default = "keyed::default_max_keys")]
    max_keys: usize,
}

fn default_slop() -> f64 {
    0.1
}

fn default_max_waiting() -> usize {
    1000
}

ports! {
    outputs Out {
        GROUPS: new(Kind::List, "Maps with one item from each stream, keyed by input name.").streaming(),
        ALONE: new(Kind::Int, "The number of unmatched items, if there is no `within`."),
    }
}

impl NodeType for Fuse {
    fn spec() -> Spec {
        let summary = "Joins items of several streams that are close in time, with or without a common key.";
        // Each stream may have a key of its own, so the state cannot be divided by one `partition_by`.
        let state = StateSpec::new(&["key/", "item/"])
            .shaped_by(["streams", "key"].map(StateSetting::Fixed))
            .shaped_by(["within", "time"].map(StateSetting::Mode));
        Spec::new("Fuse", "stream", summary).config_ports().ports(Out).state(state).seconds(&["slop"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_seconds(setup, "slop", self.slop);
        let is_invalid =
            |(index, name): (usize, &Text)| self.streams[..index].contains(name) || name.is_empty();
        if !(2..=8).contains(&self.streams.len()) || self.streams.iter().enumerate().any(is_invalid) {
            let error = Error::invalid("fuse.streams", "`streams` must be 2 to 8 distinct names");
            return Err(error.at("streams").with_hint("streams: [camera, lidar]"));
        }
        if self.max_waiting == 0 {
            return Err(Error::invalid("fuse.waiting", "`max_waiting` must be at least 1").at("max_waiting"));
        }
        let input = |name: &Text| Input::required(name, Kind::List, "Items of one stream.").streaming();
        let inputs = self.streams.iter().map(input).collect();
        setup.ports = Ports { inputs, ..setup.ports.clone() };
        if let Some((settings, _)) = self.by_key()? {
            settings.warn(setup);
            let unmatched =
                Output::new("unmatched", Kind::List, "The items that found no partner in time.").streaming();
            setup.ports.outputs = setup.ports.outputs.iter().cloned().chain([unmatched]).collect();
        }
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        if let Some((settings, logic)) = self.by_key()? {
            return Ok(settings.body(logic, by_key::UNMATCHED + 1));
        }
        let fuse = self.clone();
        let slop = seconds(self.slop)?;
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            Ok(Box::new(FuseStage::new(fuse.streams.clone(), slop, fuse.max_waiting)) as Box<dyn Stage>)
        }))
    }
}

impl Fuse {
    /// Returns the settings of a node with `within`.
    fn by_key(&self) -> Result<Option<(KeyedSettings, KeyedFuse)>> {
        let within = match self.within {
            Some(within) => within.positive("within")?,
            None if self.key.is_none() && self.time.is_none() => return Ok(None),
            None => return Err(Error::invalid("fuse.key", "`key` and `time` need `within`")),
        };
        // A null key matches nothing, so streams without a key share a constant one.
        let shared_key = KeyConfig::One("0".to_owned());
        let key = self.key.as_ref().unwrap_or(&shared_key);

        let mut settings = KeyedSettings::new(None, None, None, None, self.max_keys)?;
        let keys = self.for_each_stream(key, "key")?.into_iter().map(|key| {
            KeyReader::new(Some(&key)).map(|mut reader| {
                reader.is_matched = true;
                reader
            })
        });
        settings.keys = keys.collect::<Result<_>>()?;
        if let Some(time) = &self.time {
            let expressions = self.for_each_stream(time, "time")?.into_iter().map(|time| match time {
                KeyConfig::One(source) => Expr::compile(&source).map(Arc::new),
                _ => Err(Error::invalid("fuse.key", "a stream has one time")),
            });
            let expressions = expressions.collect::<Result<_>>().map_err(|error| error.at("time"))?;
            settings.time = TimeBase::Event(EventTime {
                expressions,
                lateness: Some(self.lateness.0),
                idle: None,
                clocks: Clocks::Shared,
                waits_for_end: false,
            });
        }
        Ok(Some((
            settings,
            KeyedFuse { streams: self.streams.clone(), within, max_waiting: self.max_waiting },
        )))
    }

    /// Returns the value of `parameter` for each stream.
    fn for_each_stream(&self, config: &KeyConfig, parameter: &'static str) -> Result<Vec<KeyConfig>> {
        let KeyConfig::Named(by_stream) = config else { return Ok(vec![config.clone(); self.streams.len()]) };
        let of_stream = |stream: &Text| {
            let missing = || {
                Error::invalid(
                    "fuse.key",
                    format!("`{parameter}` has no expression for the stream `{stream}`"),
                )
            };
            by_stream.get(stream).and_then(keyed::decode).ok_or_else(|| missing().at(parameter))
        };
        self.streams.iter().map(of_stream).collect()
    }
}

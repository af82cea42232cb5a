//! State and time by key: what `Alarm`, `Changes`, `Window` and their relatives share.
//!
//! ```text
//! item ──> its key and time ──> timers that are due fire ──> KeyedLogic::on_item(state of the key) ──> items
//! ```
//! A node type only decides, in a [`KeyedLogic`]. The stage owns the states, their timers and their limit, and hands
//! each changed key to the `StageState` as one entry. The rules for time are in `timeline/`, and hold for every type.

mod added_fields;
mod gaps;
mod inspection;
mod listing;
mod logic;
mod merge;
mod recovery;
mod settings;
mod stage;
mod table;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod time;
mod timeline;
mod wakes;
mod whole_list;

use kailash_core::node::{StateSetting, StateSpec};
pub(crate) use kailash_nodes_kit::key::{Key, KeyConfig, KeyReader};

pub(crate) use self::{
    added_fields::{AddedFields, field_is_taken},
    gaps::{
        count_gap, eval_unless_absent, eval_unless_gap, finds_gap, is_spoiled, meets_gap, reading_around,
    },
    listing::{Listing, Wording},
    logic::{
        Emitted, Event, KeyedLogic, OldItems, StateConverter, an_item_of, check_state_size, decode, encode,
        value_bytes, with_fields,
    },
    settings::KeyedSettings,
    time::{Micros, Seconds, seconds_value, time_value},
    timeline::{Clocks, EventTime, TimeBase},
    whole_list::collect_outputs,
};

/// Declares a config struct that ends with the parameters of every keyed node. Serde cannot flatten them in, because
/// configs refuse unknown fields.
macro_rules! keyed_config {
    ($(#[$meta:meta])* $visibility:vis struct $name:ident { $($fields:tt)* }) => {
        keyed_config! {
            $(#[$meta])* $visibility struct $name { $($fields)* }
            max_keys = "crate::keyed::default_max_keys"
        }
    };
    ($(#[$meta:meta])* $visibility:vis struct $name:ident { $($fields:tt)* } max_keys = $max_keys:tt) => {
        $(#[$meta])*
        #[derive(Clone, Debug, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        $visibility struct $name {
            $($fields)*
            /// What has a state of its own: an expression such as `topic`, a list of them, or a map of them by name. If
            /// omitted, all items share one state.
            #[serde(default)]
            key: Option<$crate::keyed::KeyConfig>,
            /// An expression for the time of an item: text such as RFC 3339, or a number since 1970. If omitted, it is
            /// the time at which the node takes the item.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::Expression)]
            time: Option<String>,
            /// The time zone of times without an offset, and of those that the node adds. Defaults to UTC.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::Data)]
            timezone: Option<String>,
            /// The time without an item after which a key is forgotten. If omitted, keys stay.
            #[serde(default)]
            expire: Option<$crate::keyed::Seconds>,
            /// The maximum number of keys. An item with a further key fails.
            #[serde(default = $max_keys)]
            max_keys: usize,
        }

        impl $name {
            fn keyed_settings(&self) -> kailash_core::Result<$crate::keyed::KeyedSettings> {
                $crate::keyed::KeyedSettings::new(
                    self.key.as_ref(),
                    self.time.as_deref(),
                    self.timezone.as_deref(),
                    self.expire,
                    self.max_keys,
                )
            }
        }
    };
}
pub(crate) use keyed_config;

/// Declares the state of a keyed node, which these `settings` shape beside those of all keyed nodes.
pub(crate) fn state_spec(settings: impl IntoIterator<Item = StateSetting>) -> StateSpec {
    let state = StateSpec::new(&[table::KEY_PREFIX, table::SNAPSHOT_PREFIX]).by_key("key");
    state.shaped_by([StateSetting::Mode("time")]).shaped_by(settings)
}

/// Like [`state_spec`], for a node whose logic has [`KeyedLogic::ORDERS_SOURCES`].
pub(crate) fn ordered_state_spec(settings: impl IntoIterator<Item = StateSetting>) -> StateSpec {
    let mut state = state_spec(settings);
    state.entries = &[table::KEY_PREFIX, merge::WAITING_PREFIX];
    state
}

pub(crate) fn default_max_keys() -> usize {
    1_000_000
}

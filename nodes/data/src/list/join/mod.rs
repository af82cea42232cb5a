//! `Join`: combines the rows of two tables that have the same key.

mod columns;
mod joiner;
mod key;
mod stage;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Value,
    node::{
        Body, BuildContext, Context, Inputs, NodeType, Outcome, Outputs, Role, Setup, Spec, Stage,
        StateSetting, StateSpec,
    },
    ports,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::{
    columns::{NamingRules, SameNames},
    joiner::JoinPlan,
    stage::JoinStage,
};
use super::field::Field;

/// Joins the rows of two tables by key columns.
///
/// A number matches the text that is its plain spelling. A key that is missing, null or empty text matches nothing. The
/// result has each key column once, under its name in `left`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct JoinNode {
    /// The join type. `inner`: only matching rows. `left`: also unmatched rows of `left`, with null in the columns of
    /// `right`. `full`: also unmatched rows of `right`, at the end. `anti`: only unmatched rows of `left`, without
    /// columns of `right`.
    #[serde(default)]
    how: JoinType,
    /// The key column of both sides, or a list of key columns. Dot paths are allowed. A number matches its
    /// plain spelling, and a missing, null or empty key matches nothing. The node warns of its keys only if
    /// none has matched at the end.
    #[serde(default)]
    on: KeyColumns,
    /// The key columns of `left`, if their names differ from those of `right`.
    #[serde(default)]
    left_on: KeyColumns,
    /// The key columns of `right`, in the order of `left_on`.
    #[serde(default)]
    right_on: KeyColumns,
    /// How to handle a non-key column that both sides have. `both`: keep both, and add `suffix` to the name of the
    /// right one. `left`: keep the left one. `right`: use the right one where rows match. `refuse`: fail.
    #[serde(default)]
    same_names: SameNames,
    /// The suffix for the name of a right column that the left side also has.
    #[serde(default = "default_suffix")]
    #[schemars(transform = Role::Data)]
    suffix: String,
    /// The prefix for the names of all right columns except the keys.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    prefix: String,
    /// The maximum number of rows in `right`, which is held in memory.
    #[serde(default = "default_max_right_rows")]
    max_right_rows: usize,
    /// The maximum number of result rows in a list. There is no limit over a stream connection.
    #[serde(default = "default_max_rows")]
    max_rows: usize,
}

fn default_suffix() -> String {
    "_right".to_owned()
}

fn default_max_right_rows() -> usize {
    1_000_000
}

fn default_max_rows() -> usize {
    5_000_000
}

/// The join type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum JoinType {
    #[default]
    Inner,
    Left,
    Full,
    Anti,
}

/// The name of a column, or a list of names.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(transform = Role::Data)]
enum KeyColumns {
    One(String),
    Several(Vec<String>),
}

impl Default for KeyColumns {
    fn default() -> Self {
        Self::Several(Vec::new())
    }
}

impl KeyColumns {
    fn names(&self) -> &[String] {
        match self {
            Self::One(name) => std::slice::from_ref(name),
            Self::Several(names) => names,
        }
    }

    fn fields(&self) -> Vec<Field> {
        self.names().iter().map(|name| Field::new(name)).collect()
    }
}

ports! {
    inputs In {
        LEFT as Data: required(
            Kind::List,
            "The left rows, as maps. The result follows their order.",
        ).streaming(),
        RIGHT as Data: required(
            Kind::List,
            "The lookup table, as maps. A row of `left` yields one result row for each match.",
        ),
    }
    outputs Out {
        JOINED_DATA: new(Kind::List, "The joined rows.").streaming(),
        UNMATCHED: new(Kind::Int, "The number of rows of `left` without a match."),
    }
}

impl NodeType for JoinNode {
    fn spec() -> Spec {
        Spec::new("Join", "data", "Joins the rows of two tables that have the same key.")
            .ports(In)
            .ports(Out)
            .state(
                StateSpec::new(&["matched/"])
                    .shaped_by(["right", "on", "left_on", "right_on"].map(StateSetting::Fixed)),
            )
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        let invalid = |location: &str, message: String| Err(Error::invalid("join.key", message).at(location));
        let [on, left, right] = [&self.on, &self.left_on, &self.right_on].map(KeyColumns::names);
        let is_split = !left.is_empty() || !right.is_empty();
        if on.is_empty() && !is_split {
            return invalid("on", "no key column is set".to_owned())
                .map_err(|error| error.with_hint("set `on`, or `left_on` and `right_on`"));
        }
        if !on.is_empty() && is_split {
            return invalid("on", "`on` cannot be combined with `left_on` and `right_on`".to_owned());
        }
        if left.len() != right.len() {
            let message = format!("`left_on` has {} columns and `right_on` has {}", left.len(), right.len());
            return invalid("right_on", message);
        }
        for names in [on, left, right] {
            if names.iter().enumerate().any(|(index, name)| name.is_empty() || names[..index].contains(name))
            {
                return invalid("on", "a key column name is empty or duplicated".to_owned());
            }
        }
        if self.same_names == SameNames::Both && self.suffix.is_empty() {
            return Err(Error::invalid("join.columns", "`suffix` is empty").at("suffix").with_hint(
                "set `same_names` to left, right or refuse if only one of the two columns is needed",
            ));
        }
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let plan = Arc::new(self.plan());
        let stage_plan = Arc::clone(&plan);
        let join_lists = move |mut inputs: Inputs, cx: &Context| {
            let left = inputs.list(In::LEFT)?;
            let right = inputs.list(In::RIGHT)?;
            let (rows, unmatched) = joiner::join(&plan, left, right, cx)?;
            Ok(Outcome::Done(Outputs::of([(Out::JOINED_DATA, rows), (Out::UNMATCHED, unmatched.into())])))
        };
        let stage = move |mut inputs: Inputs, _: &Context| {
            let stage = JoinStage::new(Arc::clone(&stage_plan), inputs.list(In::RIGHT)?);
            Ok(Box::new(stage) as Box<dyn Stage>)
        };
        Ok(Body::compute(join_lists).with_stage(stage))
    }
}

impl JoinNode {
    fn plan(&self) -> JoinPlan {
        let (left, right) = match self.on.names() {
            [] => (&self.left_on, &self.right_on),
            _ => (&self.on, &self.on),
        };
        JoinPlan {
            join_type: self.how,
            left: left.fields(),
            right: right.fields(),
            names: NamingRules {
                same: self.same_names,
                prefix: self.prefix.clone(),
                suffix: self.suffix.clone(),
            },
            max_right_rows: self.max_right_rows,
            max_rows: self.max_rows,
        }
    }
}

/// Builds the error for a row that is not a map.
fn row_error(row: &Value, side: &str) -> Error {
    Error::invalid("join.row", format!("a row of `{side}` is {}, not a map of columns", row.kind()))
        .with_hint("table readers emit maps if the table has a header")
}

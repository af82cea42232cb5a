//! Nodes that filter, map, sort, join, aggregate and window lists and streams.

mod aggregate;
mod filter;
mod group;
mod item_expr;
mod join;
mod map;
mod metric;
mod numeric_bound;
#[cfg(test)]
mod restarts;
mod sort;
mod total_rows;
mod window;

use kailash_nodes_kit::field;

pub(super) use aggregate::AggregateNode;
pub(super) use filter::FilterNode;
pub(super) use join::JoinNode;
pub(super) use map::MapNode;
pub(super) use sort::SortNode;
pub(super) use window::WindowNode;

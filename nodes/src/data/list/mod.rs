//! Lists: filtered, mapped, sorted, joined, aggregated and cut into windows.

mod aggregate;
mod filter;
mod group;
mod item_expr;
mod join;
mod map;
mod metric;
#[cfg(test)]
mod restarts;
mod sort;
mod window;

pub(super) use aggregate::Aggregate;
pub(super) use filter::Filter;
pub(super) use join::Join;
pub(super) use map::MapItems;
pub(super) use sort::Sort;
pub(super) use window::Window;

use super::field;

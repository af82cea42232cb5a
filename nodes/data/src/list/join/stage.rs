//! The streaming join: looks up each row of the left stream in the right table.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value,
    node::{Context, Emit, Item, Outputs, Stage, StageState},
};

use super::Out;
use super::{
    JoinType,
    columns::ColumnSet,
    joiner::{HashJoiner, JoinPlan},
    key::{KeyCheck, unknown_key_error},
    row_error,
};

/// Number of result rows at which a batch is emitted. One row may have many matches.
const MAX_BATCH_ROWS: usize = 1024;
/// Number of rows after which a missing key column is logged.
const MISSING_KEY_WARN_ROWS: u64 = 1000;

/// Joins a stream with a table.
pub(super) struct JoinStage {
    plan: Arc<JoinPlan>,
    /// The rows of the right side, held until the first left rows arrive.
    right: Vec<Value>,
    joiner: Option<HashJoiner>,
    /// The first left row, for warnings.
    example: Option<Value>,
    check: KeyCheck,
    rows: u64,
    /// The right rows that have matched, and the first left row, once checkpoints save them for a full join.
    state: StageState,
    is_saved: bool,
}

/// The state keys: the number of right rows, the first left row, and the prefix of a matched right row's position.
const RIGHT_KEY: &str = "right";
const EXAMPLE_KEY: &str = "example";
const MATCHED_PREFIX: &str = "matched/";

impl JoinStage {
    pub(super) fn new(plan: Arc<JoinPlan>, right: Vec<Value>) -> Self {
        let check = KeyCheck::new(&plan.left);
        Self {
            plan,
            right,
            joiner: None,
            example: None,
            check,
            rows: 0,
            state: StageState::default(),
            is_saved: false,
        }
    }

    /// Creates the joiner. The rows in `first` determine the column names of the result.
    async fn open(&mut self, first: &[Item], cx: &Context) -> Result<HashJoiner> {
        self.example = self.state.get(EXAMPLE_KEY).or(first.first().map(|item| &item.value)).cloned();
        if let Some(example) = self.example.as_ref().filter(|_| self.is_saved) {
            self.state.set(EXAMPLE_KEY, example.clone());
        }
        let mut left = ColumnSet::default();
        let rows = self.example.iter().chain(first.iter().map(|item| &item.value));
        rows.filter_map(Value::as_map).for_each(|row| left.add(row));
        let plan = Arc::clone(&self.plan);
        let right = std::mem::take(&mut self.right);
        let task_cx = cx.clone();
        let mut joiner =
            cx.blocking(move || HashJoiner::new(&plan, plan.build_table(right, &task_cx)?, left)).await?;
        joiner.mark_matched(
            self.state.iter().filter_map(|(key, _)| key.strip_prefix(MATCHED_PREFIX)?.parse().ok()),
        );
        Ok(joiner)
    }

    /// Logs one warning for a key column that no row has had so far.
    fn warn_missing_key(&mut self, joiner: &HashJoiner, cx: &Context) {
        if self.rows == MISSING_KEY_WARN_ROWS
            && let Some(field) = self.check.unseen(&self.plan.left)
        {
            cx.warn("join.key", 1, || unknown_key_error(field, "left", joiner.left.names()));
        }
    }
}

#[async_trait]
impl Stage for JoinStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let mut joiner = match self.joiner.take() {
            Some(joiner) => joiner,
            None => self.open(&items, cx).await?,
        };
        let mut joined = Vec::with_capacity(items.len());
        for item in items {
            let checked = match item.value.as_map() {
                Some(row) => joiner.naming.check_late_row(&mut joiner.left, row),
                None => Err(row_error(&item.value, "left")),
            };
            if let Err(error) = checked {
                out.leave_out(item, error).await?;
                continue;
            }
            self.check.add(&self.plan.left, &item.value);
            self.rows += 1;
            self.warn_missing_key(&joiner, cx);
            let positions = joiner.find(&self.plan, &item.value);
            for position in positions.iter().filter(|_| self.is_saved) {
                self.state.set(format!("{MATCHED_PREFIX}{position}"), true);
            }
            for positions in positions.chunks(MAX_BATCH_ROWS).chain(positions.is_empty().then_some(&[][..])) {
                joiner.rows(self.plan.join_type, item.value.clone(), positions, |row| {
                    joined.push(item.with_value(row));
                });
                if joined.len() >= MAX_BATCH_ROWS {
                    out.emit(Out::JOINED_DATA, std::mem::take(&mut joined)).await?;
                }
            }
        }
        self.joiner = Some(joiner);
        if joined.is_empty() { Ok(()) } else { out.emit(Out::JOINED_DATA, joined).await }
    }

    fn keeps_state(&self) -> bool {
        self.plan.join_type == JoinType::Full
    }

    fn state(&mut self) -> Option<&mut StageState> {
        self.keeps_state().then_some(&mut self.state)
    }

    async fn resume(&mut self, _: &Context) -> Result<()> {
        let count = Value::from(self.right.len());
        if self.state.get(RIGHT_KEY).is_some_and(|stored| *stored != count) {
            let error = Error::invalid("flow.state", "the stored matches belong to another table at `right`");
            return Err(
                error.with_hint("finish the flow with its previous settings, or remove it to start again")
            );
        }
        self.state.set(RIGHT_KEY, count);
        if self.state.get(EXAMPLE_KEY).is_some() {
            // The rows before the restart may have had the key columns.
            self.check = KeyCheck::new(&[]);
        }
        self.is_saved = true;
        Ok(())
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        let joiner = match self.joiner.take() {
            Some(joiner) => joiner,
            None => self.open(&[], cx).await?,
        };
        self.check.finish(&self.plan.left, "left", joiner.left.names())?;
        if self.rows > 0 && joiner.unmatched == self.rows {
            joiner.warn_no_match(&self.plan, self.example.as_ref(), cx);
        }
        let mut rest = joiner.unmatched_right_rows(&self.plan).peekable();
        while rest.peek().is_some() {
            out.emit(Out::JOINED_DATA, Item::all(rest.by_ref().take(MAX_BATCH_ROWS))).await?;
        }
        let mut outputs = Outputs::none(Out::LEN);
        outputs.set(Out::UNMATCHED, joiner.unmatched);
        Ok(outputs)
    }
}

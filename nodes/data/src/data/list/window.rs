//! `Window`: splits a list or a stream into tumbling or sliding windows with a fixed item count.
//!
//! ```text
//! size 3, step 3:  [a b c] [d e f] [g]        size 3, step 2:  [a b c] [c d e] [e f g]
//! ```

mod durable;

use std::collections::VecDeque;

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Value,
    node::{
        Body, BuildContext, Context, Emit, Input, Inputs, Item, NodeType, Outcome, Output, Outputs, Setup,
        Spec, Stage,
    },
    value,
};
use kailash_nodes_kit::field::CANCEL_CHECK_ITEMS;
use schemars::JsonSchema;
use serde::Deserialize;

use self::durable::DurableWindow;

/// Splits items into windows.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::data) struct WindowNode {
    /// The number of items in a window.
    size: usize,
    /// The number of items between the starts of two consecutive windows. Defaults to `size`.
    #[serde(default)]
    step: Option<usize>,
    /// Whether trailing items that are in no full window form a shorter last window.
    #[serde(default = "default_partial")]
    partial: bool,
}

fn default_partial() -> bool {
    true
}

const MAX_WINDOW_SIZE: usize = 1_000_000;

impl NodeType for WindowNode {
    fn spec() -> Spec {
        Spec::new("Window", "data", "Splits a list into windows with a fixed number of items.")
            .inputs([Input::required("data", Kind::List, "The items.").streaming()])
            .outputs([Output::new(
                "windows",
                Kind::List,
                "The windows: maps of `index` (from 0) and `items`.",
            )
            .streaming()])
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        if !(1..=MAX_WINDOW_SIZE).contains(&self.size) {
            let message = format!("`size` must be between 1 and {MAX_WINDOW_SIZE}");
            return Err(Error::invalid("window.size", message).at("size"));
        }
        if self.step == Some(0) {
            return Err(Error::invalid("window.step", "`step` must be at least 1").at("step"));
        }
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let this = *self;
        let split_list = move |mut inputs: Inputs, cx: &Context| {
            let mut buffer = WindowBuffer::new(this);
            let mut windows = Vec::new();
            for (index, item) in inputs.list(0)?.into_iter().enumerate() {
                if index % CANCEL_CHECK_ITEMS == 0 {
                    cx.check()?;
                }
                windows.extend(buffer.push(item));
                buffer.check_size(windows.len(), cx)?;
            }
            windows.extend(buffer.partial_window());
            Ok(Outcome::Done(Outputs::one(windows)))
        };
        let stage = move |_: Inputs, cx: &Context| -> Result<Box<dyn Stage>> {
            let buffer = WindowBuffer::new(this);
            Ok(if cx.is_behind_durable_link() {
                Box::new(DurableWindow::new(buffer))
            } else {
                Box::new(buffer)
            })
        };
        Ok(Body::compute(split_list).with_stage(stage))
    }
}

/// Buffers the items that later windows need.
struct WindowBuffer {
    size: usize,
    step: usize,
    partial: bool,
    buffered: VecDeque<Value>,
    /// The number of items to skip before the next window starts.
    skip: usize,
    /// The number of buffered items that were already part of a full window.
    seen: usize,
    index: u64,
}

impl WindowBuffer {
    fn new(window: WindowNode) -> Self {
        let WindowNode { size, step, partial } = window;
        let buffered = VecDeque::new();
        Self { size, step: step.unwrap_or(size), partial, buffered, skip: 0, seen: 0, index: 0 }
    }

    fn push(&mut self, item: Value) -> Option<Value> {
        if self.skip > 0 {
            self.skip -= 1;
            return None;
        }
        self.buffered.push_back(item);
        if self.buffered.len() < self.size {
            return None;
        }
        let window = self.next_window();
        let evicted = self.step.min(self.size);
        self.buffered.drain(..evicted);
        self.skip = self.step - evicted;
        self.seen = self.buffered.len();
        Some(window)
    }

    /// Fails if `count` windows exceed the memory limit. With overlap, each item appears in many windows.
    fn check_size(&self, count: usize, cx: &Context) -> Result<()> {
        cx.check_value_bytes(
            "the windows",
            (count as u64).saturating_mul((self.size * size_of::<Value>()) as u64),
        )
    }

    fn partial_window(&mut self) -> Option<Value> {
        (self.partial && self.buffered.len() > self.seen).then(|| self.next_window())
    }

    fn next_window(&mut self) -> Value {
        let items: Value = self.buffered.iter().cloned().collect();
        self.index += 1;
        value!({"index": (self.index - 1), "items": items})
    }
}

#[async_trait]
impl Stage for WindowBuffer {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let mut windows = Vec::new();
        for item in items {
            windows.extend(self.push(item.value).map(Item::from));
            self.check_size(windows.len(), cx)?;
        }
        if windows.is_empty() { Ok(()) } else { out.emit(0, windows).await }
    }

    async fn finish(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        if let Some(window) = self.partial_window() {
            out.emit(0, vec![window.into()]).await?;
        }
        Ok(Outputs::default())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest};
    use proptest::prelude::*;

    use super::*;

    fn node(config: Value) -> Result<NodeTest> {
        NodeTest::new::<WindowNode>(config, &Services::default())
    }

    async fn windows(config: Value, count: i64) -> Vec<Vec<i64>> {
        let data: Value = (0..count).map(Value::from).collect();
        let outputs = node(config).unwrap().run(value!({"data": data})).await.unwrap();
        let windows = outputs.get("windows").and_then(Value::as_list).unwrap().iter().enumerate();
        let items = |(i, window): (usize, &Value)| {
            assert_eq!(window.get("index"), Some(&value!(i)));
            let items = window.get("items").and_then(Value::as_list).unwrap();
            items.iter().map(|item| item.as_i64().unwrap()).collect()
        };
        windows.map(items).collect()
    }

    #[tokio::test]
    async fn windows_tumble_overlap_or_leave_gaps() {
        assert_eq!(windows(value!({"size": 2}), 5).await, [vec![0, 1], vec![2, 3], vec![4]]);
        assert_eq!(windows(value!({"size": 2, "partial": false}), 3).await, [[0, 1]]);
        assert_eq!(windows(value!({"size": 3, "step": 1}), 5).await, [[0, 1, 2], [1, 2, 3], [2, 3, 4]]);
        assert_eq!(windows(value!({"size": 2, "step": 3}), 7).await, [vec![0, 1], vec![3, 4], vec![6]]);
        assert!(windows(value!({"size": 2}), 0).await.is_empty());
    }

    #[test]
    fn zero_size_and_step_are_rejected() {
        let message = |config| node(config).err().unwrap().message().to_owned();
        assert!(message(value!({"size": 0})).contains("window.size"));
        assert!(message(value!({"size": 1, "step": 0})).contains("window.step"));
    }

    proptest! {
        #[test]
        fn stream_and_list_have_the_same_result(
            count in 0_i64..60, size in 1_usize..8, step in 1_usize..10, batch in 1_usize..9,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                let node = node(value!({"size": size, "step": step})).unwrap();
                let items: Vec<Value> = (0..count).map(Value::from).collect();
                let listed = node.run(value!({"data": (items.clone())})).await.unwrap();
                let batches = items.chunks(batch).map(<[Value]>::to_vec).collect();
                let streamed = node.stream(value!({}), batches).await.unwrap();
                assert_eq!(Some(&Value::list(streamed.items[0].clone())), listed.get("windows"));
            });
        }
    }
}

//! The function bodies that the cases name.

use std::time::Duration;

use kailash::{
    Error, Result, Value, async_trait,
    functions::{CallContext, EdgeFunction, FunctionBody, FunctionSpec},
};
use tokio::time::sleep;

use crate::functions::world::text;

pub(crate) struct NamedBody {
    pub(crate) name: String,
    /// How long it waits before its work.
    pub(crate) delay: Duration,
}

#[async_trait]
impl FunctionBody for NamedBody {
    async fn call(&self, input: Value, call: &CallContext<'_>) -> Result<Value> {
        if !self.delay.is_zero() {
            sleep(self.delay).await;
        }
        let argument =
            |index, name| input.as_list().map_or(input.get(name), |list: &[Value]| list.get(index));
        let number = |index: usize, name| {
            let number = argument(index, name).and_then(Value::as_f64);
            number.ok_or_else(|| Error::reject(format!("`{name}` is not a number")))
        };
        let string = |name| argument(0, name).and_then(Value::as_str).unwrap_or_default();
        Ok(match self.name.as_str() {
            "add" => (number(0, "a")? + number(1, "b")?).into(),
            "mul" => (number(0, "a")? * number(1, "b")?).into(),
            "to_fahrenheit" => (number(0, "celsius")? * 9.0 / 5.0 + 32.0).into(),
            "fail" => return Err(Error::reject(string("message"))),
            "sleep_ms" => {
                let millis = if argument(0, "ms").is_some() { number(0, "ms")? } else { 1000.0 };
                sleep(Duration::from_millis(millis as u64)).await;
                millis.into()
            }
            "allocate_mb" => {
                let bytes = (number(0, "mb")? as usize) << 20;
                call.reserve_memory(bytes as u64)?;
                (std::hint::black_box(vec![1_u8; bytes]).len() >> 20).into()
            }
            // Native code is interrupted where it waits. The sandbox's tests interrupt a loop that never waits.
            "loop_forever" => std::future::pending().await,
            "read_env" => call.env(string("name")).into(),
            other => panic!("unknown body {other}"),
        })
    }
}

pub(crate) fn named(id: &str, body: &str) -> EdgeFunction {
    EdgeFunction::new(FunctionSpec::new(id), NamedBody { name: body.into(), delay: Duration::ZERO })
}

/// Builds the `function` of an operation.
pub(crate) fn function(op: &serde_json::Value) -> EdgeFunction {
    let mut fields = op["function"].clone();
    let body = NamedBody { name: text(&fields, "body").into(), delay: Duration::ZERO };
    fields.as_object_mut().unwrap().remove("body");
    EdgeFunction::new(serde_json::from_value(fields).unwrap(), body)
}

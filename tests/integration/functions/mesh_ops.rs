//! The operations of asynchronous calls.

use std::{collections::BTreeMap, time::Duration};

use kailash::{
    RunId,
    functions::{EdgeFunction, EdgeMesh, FunctionSpec},
};
use serde_json::{Value, json};
use tokio::{runtime::Handle, time::Instant};

use crate::functions::{
    bodies::{NamedBody, named},
    world::{World, failure, input, optional, outcome, text},
};

#[derive(Default)]
pub(crate) struct MeshOps {
    mesh: Option<EdgeMesh>,
    tasks: BTreeMap<String, RunId>,
}

impl MeshOps {
    pub(crate) async fn run(&mut self, world: &World, op: &Value) -> Option<Value> {
        Some(match text(op, "op") {
            "add_peer" => {
                self.mesh(world).add_peer(text(op, "node"));
                Value::Null
            }
            "dispatch" => self.dispatch(world, op),
            "retrieve" => {
                let task = self.tasks.get(text(op, "task")).copied().unwrap_or_else(RunId::generate);
                outcome(self.mesh(world).retrieve_result(task).await)
            }
            "gather" => {
                outcome(self.mesh(world).gather(op["payloads"].as_array().unwrap().iter().map(call)).await)
            }
            "kept_results" => json!(self.mesh(world).kept_results()),
            _ => return None,
        })
    }

    fn mesh(&mut self, world: &World) -> &EdgeMesh {
        self.mesh.get_or_insert_with(|| EdgeMesh::with_clock(world.clock.clone()))
    }

    fn dispatch(&mut self, world: &World, op: &Value) -> Value {
        let name = text(op, "body");
        let delay = Duration::from_millis(optional(op, "after_ms").unwrap_or(0));
        let function = if op["blocking"] == true {
            assert_eq!(name, "sleep_ms");
            blocking_sleep(Instant::now() + delay)
        } else {
            EdgeFunction::new(FunctionSpec::new(name), NamedBody { name: name.into(), delay })
        };
        let mut last = Value::Null;
        for _ in 0..op["times"].as_u64().unwrap_or(1) {
            last = match self.mesh(world).dispatch(&function, input(op)) {
                Ok(task) => {
                    self.tasks.insert(text(op, "task").to_owned(), task.id);
                    json!({"node": task.node})
                }
                Err(error) => failure(&error),
            };
        }
        last
    }
}

/// Holds its thread until the clock of the case has passed its argument, counted from `start`.
fn blocking_sleep(start: Instant) -> EdgeFunction {
    EdgeFunction::native_blocking(FunctionSpec::new("sleep_ms"), move |input, _| {
        let millis = input.as_list().unwrap()[0].as_u64().unwrap();
        Handle::current().block_on(tokio::time::sleep_until(start + Duration::from_millis(millis)));
        Ok(millis.into())
    })
}

/// Converts `[body, ...args]`.
fn call(payload: &Value) -> (EdgeFunction, kailash::Value) {
    let (body, args) = payload.as_array().unwrap().split_first().unwrap();
    let body = body.as_str().unwrap();
    (named(body, body), json!(args).into())
}

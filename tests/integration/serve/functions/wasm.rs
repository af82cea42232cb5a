//! Functions in WebAssembly.

mod scheduled;

use super::check_quick_start;

const CONVERT: &str = include_str!("../../../../host/api/src/tests/serve/functions/to_fahrenheit.wat");

#[tokio::test(flavor = "multi_thread")]
async fn webassembly_function_is_served_by_three_hosts() {
    check_quick_start("convert.wat", CONVERT).await;
}

//! Functions in Python, which every build has.

use super::check_quick_start;

const CONVERT: &str = "def handler(celsius):\n    return celsius * 9 / 5 + 32\n";

#[tokio::test(flavor = "multi_thread")]
async fn python_function_is_served_by_three_hosts() {
    check_quick_start("convert.py", CONVERT).await;
}

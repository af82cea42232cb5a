//! Documents without a name, in one folder.

use std::process::Stdio;

use kailash_test_support::{process::ChildProcess, wait::Wait};
use serde_json::json;

use super::{send, written};
use crate::cli::support::Folder;

const COPY: &str = r#"
format: "2.0"
nodes:
  read: {type: JSONLinesReader, config: {file_path: in.jsonl, follow: true}}
  write: {type: JSONLinesWriter, from: read, config: {file_path: NAME.jsonl, append: true}}
"#;

#[test]
fn each_keeps_its_own_position() {
    let folder = Folder::new();
    for name in ["billing", "audit"] {
        folder.write(&format!("{name}.yaml"), COPY.replace("NAME", name));
    }

    for (last, name) in (0..).zip(["billing", "audit", "billing", "audit"]) {
        send(&folder, [json!(last)]);
        let file = format!("{name}.yaml");
        let flow = ChildProcess::start(folder.command(&["flow", "run", &file]).stdout(Stdio::null()));

        let items = || written(&folder, &format!("{name}.jsonl"));
        Wait::new("the last item")
            .logs(|| flow.log())
            .blocking(|| items().contains(&json!(last)).then_some(()));
        assert_eq!(items(), (0..=last).map(|n| json!(n)).collect::<Vec<_>>(), "{name}");
    }
}

//! Declared outputs and `http.failed_run_status` on the command line.

use crate::cli::support::Folder;

const QUOTE: &str = r#"format: "1.1"
name: quote
inputs:
  quantity: { type: integer, required: true, to: check.item }
outputs:
  total: price.result
nodes:
  check: { type: Reject, config: { when: "item < 1", message: "cannot order {{ item }} pieces" } }
  price: { type: Expression, config: { expression: "item * 12" } }
connections:
  - { from: check.result, to: price.item }
"#;

#[test]
fn misspelt_source_is_reported_with_its_line_and_a_suggestion() {
    let folder = Folder::with("quote.yaml", QUOTE.replace("total: price.result", "total: price.resutl"));
    let output = folder.kailash(&["validate", "quote.yaml"]);
    let text = format!("{}{}", output.out, output.err);
    assert_eq!(output.code, 2, "{output:?}");
    for part in ["output.source.unknown", "quote.yaml:6:", "did you mean `price.result`?"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn rejected_input_fails_the_run_with_the_message_of_the_document() {
    let folder = Folder::with("quote.yaml", QUOTE);
    let accepted = folder.kailash(&["run", "quote.yaml", "--param", "quantity=3", "--json"]);
    assert_eq!(accepted.code, 0, "{accepted:?}");
    let rejected = folder.kailash(&["run", "quote.yaml", "--param", "quantity=0", "--json"]);
    assert_ne!(rejected.code, 0, "{rejected:?}");
    assert_eq!(rejected.codes(), ["input.rejected"]);
    assert!(rejected.out.contains("cannot order 0 pieces"), "{rejected:?}");
}

#[test]
fn failed_run_status_is_set_by_the_environment_and_checked() {
    let folder = Folder::new();
    let check = folder.command(&["serve", "--check"]).env("KAILASH_HTTP__FAILED_RUN_STATUS", "500").output();
    let printed = String::from_utf8(check.unwrap().stdout).unwrap();
    assert!(printed.contains("failed_run_status = 500\n"), "{printed}");
    let wrong = folder.kailash(&["serve", "--check", "--set", "http.failed_run_status=502"]);
    assert!(wrong.code != 0 && wrong.err.contains("\"by_kind\" or 500"), "{wrong:?}");
}

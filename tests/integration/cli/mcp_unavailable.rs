//! `kailash mcp` in a build without the feature `mcp`.

use crate::cli::support::Folder;

#[test]
fn command_says_how_to_get_the_server() {
    let refused = Folder::new().kailash(&["mcp"]);
    assert_eq!((refused.code, refused.out.as_str()), (2, ""));
    assert!(refused.err.contains("--features mcp"), "{refused:?}");
}

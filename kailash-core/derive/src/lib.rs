//! The attribute `#[kailash::data]`. Use it through the crate `kailash`.

use proc_macro::TokenStream;

const DERIVES: &str = r#"
    #[derive(::kailash::serde::Serialize, ::kailash::serde::Deserialize, ::kailash::schemars::JsonSchema)]
    #[serde(crate = "::kailash::serde")]
    #[schemars(crate = "::kailash::schemars")]
"#;

/// Derives `Serialize`, `Deserialize` and `JsonSchema` from the crates that `kailash` re-exports, so that a project
/// needs no other dependency. The attributes of serde and schemars may follow it.
#[proc_macro_attribute]
pub fn data(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let prefix = if arguments.is_empty() {
        DERIVES
    } else {
        r#"compile_error!("`#[kailash::data]` takes no arguments");"#
    };
    let mut tokens: TokenStream = prefix.parse().unwrap_or_default();
    tokens.extend(item);
    tokens
}

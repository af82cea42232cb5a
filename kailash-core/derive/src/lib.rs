//! The attribute `#[kailash::data]` and the derive `EdgeModel`. Use them through the crate `kailash`.

mod edge_model;
mod model_attributes;

use proc_macro::TokenStream;

const DERIVES: &str = r#"
    #[derive(::kailash::serde::Serialize, ::kailash::serde::Deserialize, ::kailash::schemars::JsonSchema)]
    #[serde(crate = "::kailash::serde")]
    #[schemars(crate = "::kailash::schemars")]
"#;

/// Derives `Serialize`, `Deserialize` and `JsonSchema` from the crates that `kailash` re-exports, so that a project
/// needs no other dependency, and lets a program pass the type to a run. The attributes of serde and schemars may follow it.
#[proc_macro_attribute]
pub fn data(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let prefix = if arguments.is_empty() {
        DERIVES
    } else {
        r#"compile_error!("`#[kailash::data]` takes no arguments");"#
    };
    let mut tokens: TokenStream = prefix.parse().unwrap_or_default();
    tokens.extend(item.clone());

    // The derives report an item that is not a type.
    if let Ok(syn::DeriveInput { ident, generics, .. }) = syn::parse(item) {
        let (parameters, arguments, bounds) = generics.split_for_impl();
        let owned = quote::quote!(impl #parameters ::kailash::OwnedData for #ident #arguments #bounds {});
        tokens.extend(TokenStream::from(owned));
    }
    tokens
}

/// Makes a struct an edge model, and declares a constant for each field, such as `Product::PRICE`.
///
/// `#[edge_model(..)]` on the struct takes `name = ".."`, `version = N`, `edge_enabled`, `edge_strategy = "geographic"`,
/// `replication_factor = N`, `near = [LATITUDE, LONGITUDE]`, `zones = [".."]` and `regions = [".."]`. On a field it takes
/// `key`, `index`, `default`, `default = VALUE`, `renamed_from = ".."` and `json`. One field must be the key.
#[proc_macro_derive(EdgeModel, attributes(edge_model))]
pub fn derive_edge_model(item: TokenStream) -> TokenStream {
    syn::parse(item)
        .and_then(|input| edge_model::expand(&input))
        .unwrap_or_else(syn::Error::into_compile_error)
        .into()
}

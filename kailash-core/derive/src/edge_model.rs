//! Generates the code of `#[derive(EdgeModel)]`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::{DeriveInput, Result, ext::IdentExt, spanned::Spanned};

use crate::model_attributes::{FieldDefault, ModelField, ModelStruct};

pub(crate) fn expand(input: &DeriveInput) -> Result<TokenStream> {
    let ModelStruct { name, settings, fields, key } = ModelStruct::parse(input)?;
    let model = &input.ident;
    let key = &fields[key];
    let key_name = &key.name;
    let key_type = &key.ty;
    let idents: Vec<_> = fields.iter().map(|field| &field.ident).collect();
    let names: Vec<_> = fields.iter().map(|field| &field.name).collect();
    let codecs: Vec<_> = fields.iter().map(codec).collect();
    let schemas = fields.iter().map(field_schema);
    let constants = fields.iter().map(constant);
    Ok(quote! {
        #[automatically_derived]
        impl ::kailash::model::EdgeModel for #model {
            type Key = #key_type;

            fn schema() -> ::kailash::Result<::kailash::model::ModelSchema> {
                let mut schema = ::kailash::model::ModelSchema::new(#name, #key_name, ::std::vec![#(#schemas),*]);
                #(schema.#settings;)*
                ::core::result::Result::Ok(schema)
            }

            fn to_record(&self) -> ::kailash::Result<::kailash::Map> {
                let mut record = ::kailash::Map::new();
                #(record.insert(#names, #codecs::encode(&self.#idents).map_err(|error| error.at(#names))?);)*
                ::core::result::Result::Ok(record)
            }

            fn from_record(record: &::kailash::Map) -> ::kailash::Result<Self> {
                ::core::result::Result::Ok(Self {
                    #(#idents: #codecs::decode(record.get(#names).unwrap_or(&::kailash::Value::Null))
                        .map_err(|error| error.at(#names))?,)*
                })
            }
        }

        #[allow(dead_code, reason = "a program queries only some fields")]
        impl #model {
            #(#constants)*
        }
    })
}

/// Returns the type that converts the field, with the span of the field's own type for the compiler's errors.
fn codec_type(ModelField { ty, is_json, .. }: &ModelField) -> TokenStream {
    if *is_json { quote_spanned!(ty.span()=> ::kailash::model::JsonField<#ty>) } else { quote!(#ty) }
}

fn codec(field: &ModelField) -> TokenStream {
    let codec = codec_type(field);
    quote_spanned!(field.ty.span()=> <#codec as ::kailash::model::FieldCodec>)
}

fn field_schema(field: &ModelField) -> TokenStream {
    let ModelField { name, ty, index, .. } = field;
    let codec = codec(field);
    let codec_type = codec_type(field);
    let optional =
        if field.is_json && field.is_option() { quote!(true) } else { quote!(#codec::IS_OPTIONAL) };
    let default = field.default.iter().map(|default| match default {
        FieldDefault::OfType => {
            quote_spanned!(ty.span()=> #codec::encode(&::core::default::Default::default())?)
        }
        FieldDefault::Value(value) if field.is_json => quote!(#codec::encode(&#value)?),
        FieldDefault::Value(value) => quote!(<#codec_type as ::kailash::model::Comparable>::operand(#value)),
    });
    let renamed_from = field.renamed_from.iter();
    quote!({
        let mut field = ::kailash::model::FieldSchema::new(#name, #codec::TYPE);
        field.optional = #optional;
        field.index = #index;
        #(field.default = #default;)*
        #(field.renamed_from = ::core::option::Option::Some(#renamed_from.into());)*
        field
    })
}

fn constant(field: &ModelField) -> TokenStream {
    let ModelField { name, visibility, .. } = field;
    let codec = codec_type(field);
    let ident = format_ident!("{}", field.ident.unraw().to_string().to_uppercase());
    let doc = format!("The field `{name}`, for filters and orders.");
    quote! {
        #[doc = #doc]
        #visibility const #ident: ::kailash::model::Field<Self, #codec> = ::kailash::model::Field::new(#name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_reported_with_the_way_out() {
        let key = "#[edge_model(key)] id: i64";
        for (source, expected) in [
            ("enum A { B }".to_owned(), "a struct with named fields"),
            (format!("struct A<T> {{ {key}, b: T }}"), "generic"),
            ("struct A { b: i64 }".to_owned(), "mark one field with `#[edge_model(key)]`"),
            (format!("struct A {{ {key}, #[edge_model(key)] b: i64 }}"), "only one key"),
            ("struct A { #[edge_model(key, default)] b: i64 }".to_owned(), "the key cannot"),
            (
                format!("#[edge_model(edge_strategy = \"random\")] struct A {{ {key} }}"),
                "`random`; use \"geographic\"",
            ),
            (format!("#[edge_model(edge)] struct A {{ {key} }}"), "use one of: name, version"),
            (
                format!("#[edge_model(version = 1, version = 2)] struct A {{ {key} }}"),
                "`version` is set twice",
            ),
            (format!("#[edge_model(name = \"a; b\")] struct A {{ {key} }}"), "`a; b` is not a name"),
            (
                format!("#[edge_model(zones = [\"gdpr\"])] struct A {{ {key} }}"),
                "`zones` needs `edge_enabled`",
            ),
            (format!("struct A {{ {key}, #[edge_model(unique)] b: i64 }}"), "use one of: key, index"),
        ] {
            let message = expand(&syn::parse_str(&source).unwrap()).unwrap_err().to_string();
            assert!(message.contains(expected), "{source}: {message}");
        }
    }

    #[test]
    fn model_name_defaults_to_the_struct_in_snake_case() {
        for (ident, name) in [("StockItem", "stock_item"), ("HTTPProbe2", "http_probe2")] {
            let input = syn::parse_str(&format!("struct {ident} {{ #[edge_model(key)] id: i64 }}")).unwrap();
            assert_eq!(ModelStruct::parse(&input).unwrap().name, name);
        }
    }
}

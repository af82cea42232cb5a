//! Parses and checks a struct with `#[edge_model(..)]` attributes.

use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::{
    Attribute, Data, DeriveInput, Error, Expr, Fields, Ident, LitBool, LitInt, LitStr, Result, Token, Type,
    Visibility, ext::IdentExt, meta::ParseNestedMeta, parse::Parse, punctuated::Punctuated,
};

const MODEL_OPTIONS: &str =
    "name, version, edge_enabled, edge_strategy, replication_factor, near, zones, regions";
const FIELD_OPTIONS: &str = "key, index, default, renamed_from, json";
const MAX_NAME_BYTES: usize = 48;

pub(crate) struct ModelStruct {
    pub(crate) name: String,
    /// Assignments to the fields of the schema.
    pub(crate) settings: Vec<TokenStream>,
    pub(crate) fields: Vec<ModelField>,
    /// The position of the key among the fields.
    pub(crate) key: usize,
}

pub(crate) struct ModelField {
    pub(crate) ident: Ident,
    pub(crate) name: String,
    pub(crate) visibility: Visibility,
    pub(crate) ty: Type,
    is_key: bool,
    pub(crate) is_json: bool,
    pub(crate) index: bool,
    pub(crate) default: Option<FieldDefault>,
    pub(crate) renamed_from: Option<String>,
}

pub(crate) enum FieldDefault {
    /// `Default::default()`.
    OfType,
    Value(Box<Expr>),
}

impl ModelStruct {
    pub(crate) fn parse(input: &DeriveInput) -> Result<Self> {
        let refuse = |message: &str| Err(Error::new(input.ident.span(), message));
        let named = match &input.data {
            Data::Struct(data) if matches!(data.fields, Fields::Named(_)) => &data.fields,
            _ => return refuse("an edge model must be a struct with named fields"),
        };
        if !input.generics.params.is_empty() {
            return Err(Error::new_spanned(
                &input.generics,
                "an edge model has one schema, so it cannot be generic",
            ));
        }
        let fields: Vec<_> = named.iter().map(ModelField::parse).collect::<Result<_>>()?;
        let mut keys = fields.iter().enumerate().filter(|(_, field)| field.is_key);
        let key = match (keys.next(), keys.next()) {
            (Some((position, _)), None) => position,
            (None, _) => {
                return refuse("an edge model needs a key: mark one field with `#[edge_model(key)]`");
            }
            (_, Some((_, second))) => {
                return Err(Error::new(second.ident.span(), "an edge model has only one key"));
            }
        };
        let (name, settings) = parse_settings(&input.attrs)?;
        let name = match name {
            Some(name) => name,
            None => checked_name(snake_case(&input.ident.unraw().to_string()), input.ident.span())?,
        };
        Ok(Self { name, settings, fields, key })
    }
}

fn parse_settings(attributes: &[Attribute]) -> Result<(Option<String>, Vec<TokenStream>)> {
    let mut name = None;
    let mut settings = Vec::new();
    let mut is_enabled = false;
    let mut needs_edge = None;
    for_each_option(attributes, |option, meta| {
        let setting = &meta.path;
        if matches!(option, "near" | "zones" | "regions") {
            needs_edge = Some(meta.error(format!("`{option}` needs `edge_enabled`")));
        }
        match option {
            "name" => name = Some(name_literal(meta)?),
            "edge_enabled" => is_enabled = flag(meta)?,
            "version" | "replication_factor" => {
                let number: u32 = meta.value()?.parse::<LitInt>()?.base10_parse()?;
                settings.push(quote!(#setting = #number));
            }
            "edge_strategy" => {
                let strategy: LitStr = meta.value()?.parse()?;
                if strategy.value() != "geographic" {
                    let message = format!("unknown strategy `{}`; use \"geographic\"", strategy.value());
                    return Err(Error::new(strategy.span(), message));
                }
                settings.push(quote!(#setting = ::kailash::model::EdgeStrategy::Geographic));
            }
            "zones" | "regions" => {
                let names = list::<LitStr>(meta)?;
                settings.push(quote!(#setting = ::std::vec![#(#names.into()),*]));
            }
            "near" => {
                let Ok([latitude, longitude]) = <[Expr; 2]>::try_from(list(meta)?) else {
                    return Err(meta.error("write the position as `near = [LATITUDE, LONGITUDE]`"));
                };
                settings.push(
                    quote!(#setting = ::core::option::Option::Some(::kailash::workflow::Coordinates {
                        latitude: ::core::convert::From::from(#latitude),
                        longitude: ::core::convert::From::from(#longitude),
                    })),
                );
            }
            _ => return Err(meta.error(format!("unknown option of a model; use one of: {MODEL_OPTIONS}"))),
        }
        Ok(())
    })?;
    settings.push(quote!(edge_enabled = #is_enabled));
    needs_edge.filter(|_| !is_enabled).map_or(Ok((name, settings)), Err)
}

impl ModelField {
    fn parse(source: &syn::Field) -> Result<Self> {
        let ident =
            source.ident.clone().ok_or_else(|| Error::new_spanned(&source.ty, "a field needs a name"))?;
        let mut field = Self {
            name: checked_name(ident.unraw().to_string(), ident.span())?,
            ident,
            visibility: source.vis.clone(),
            ty: source.ty.clone(),
            is_key: false,
            is_json: false,
            index: false,
            default: None,
            renamed_from: None,
        };
        for_each_option(&source.attrs, |option, meta| {
            match option {
                "key" => field.is_key = flag(meta)?,
                "json" => field.is_json = flag(meta)?,
                "index" => field.index = flag(meta)?,
                "default" if meta.input.peek(Token![=]) => {
                    field.default = Some(FieldDefault::Value(Box::new(meta.value()?.parse()?)));
                }
                "default" => field.default = Some(FieldDefault::OfType),
                "renamed_from" => field.renamed_from = Some(name_literal(meta)?),
                _ => {
                    return Err(meta.error(format!("unknown option of a field; use one of: {FIELD_OPTIONS}")));
                }
            }
            Ok(())
        })?;
        if field.is_key && (field.is_json || field.default.is_some()) {
            return Err(Error::new(field.ident.span(), "the key cannot be `json` or have a `default`"));
        }
        if field.is_json && field.index {
            return Err(Error::new(field.ident.span(), "a `json` field cannot have an `index`"));
        }
        Ok(field)
    }

    /// Returns whether the type is written as `Option<..>`.
    pub(crate) fn is_option(&self) -> bool {
        let mut ty = &self.ty;
        // A type that a macro has passed on is in an invisible group.
        while let Type::Group(group) = ty {
            ty = &group.elem;
        }
        matches!(ty, Type::Path(ty) if ty.path.segments.last().is_some_and(|segment| segment.ident == "Option"))
    }
}

fn for_each_option(
    attributes: &[Attribute],
    mut parse: impl FnMut(&str, &ParseNestedMeta<'_>) -> Result<()>,
) -> Result<()> {
    let mut seen = Vec::new();
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("edge_model")) {
        attribute.parse_nested_meta(|meta| {
            let option = meta.path.get_ident().map(Ident::to_string).unwrap_or_default();
            if seen.contains(&option) {
                return Err(meta.error(format!("`{option}` is set twice")));
            }
            parse(&option, &meta).map(|()| seen.push(option))
        })?;
    }
    Ok(())
}

/// Parses nothing, `= true` or `= false`.
fn flag(meta: &ParseNestedMeta<'_>) -> Result<bool> {
    if meta.input.peek(Token![=]) { Ok(meta.value()?.parse::<LitBool>()?.value) } else { Ok(true) }
}

/// Parses `= [a, b]`.
fn list<T: Parse>(meta: &ParseNestedMeta<'_>) -> Result<Vec<T>> {
    let (value, items);
    value = meta.value()?;
    syn::bracketed!(items in value);
    Ok(Punctuated::<T, Token![,]>::parse_terminated(&items)?.into_iter().collect())
}

fn name_literal(meta: &ParseNestedMeta<'_>) -> Result<String> {
    let literal: LitStr = meta.value()?.parse()?;
    checked_name(literal.value(), literal.span())
}

/// Checks the form of a name. The few reserved names are refused when the model is opened.
fn checked_name(name: String, span: Span) -> Result<String> {
    let is_plain = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if is_plain && name.len() <= MAX_NAME_BYTES && name.starts_with(|c: char| c.is_ascii_lowercase()) {
        return Ok(name);
    }
    let rule =
        format!("use up to {MAX_NAME_BYTES} lower-case letters, digits and `_`, and start with a letter");
    Err(Error::new(span, format!("`{name}` is not a name for a model or a field; {rule}")))
}

fn snake_case(name: &str) -> String {
    let chars: Vec<_> = name.chars().collect();
    let mut snake = String::new();
    for (position, c) in chars.iter().enumerate() {
        let ends_acronym = chars.get(position + 1).is_some_and(|next| next.is_lowercase());
        if position > 0 && c.is_uppercase() && (!chars[position - 1].is_uppercase() || ends_acronym) {
            snake.push('_');
        }
        snake.extend(c.to_lowercase());
    }
    snake
}

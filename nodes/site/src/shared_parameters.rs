//! Gives the node types of one protocol the same parameters.

/// Declares a struct of parameters, and a macro that declares config structs which begin with them. Serde cannot
/// flatten them in, because configs refuse unknown fields.
///
/// ```
/// kailash_nodes_site::shared_parameters! {
///     macro scale_config;
///     struct ScaleParameters {
///         /// The address of the scale.
///         address: String,
///     }
/// }
///
/// scale_config! {
///     /// Reads a scale.
///     struct ScaleRead {
///         /// Whether to subtract the weight of the container.
///         net: bool,
///     }
/// }
/// # fn main() {}
/// ```
///
/// `ScaleRead` has both fields, and its method `parameters` returns the `ScaleParameters`. The module that uses the
/// new macro must import that struct. The types of the fields are resolved there too, so write their full paths.
#[macro_export]
macro_rules! shared_parameters {
    (macro $($declaration:tt)*) => {
        // A macro can only write the variables of another one with a dollar sign that it has been given.
        $crate::shared_parameters! { @declare ($) $($declaration)* }
    };
    (
        @declare ($dollar:tt) $config_macro:ident;
        $(#[$meta:meta])*
        $visibility:vis struct $parameters:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty,)* }
    ) => {
        $(#[$meta])*
        #[allow(unused_qualifications, reason = "other modules resolve the types too")]
        $visibility struct $parameters {
            $($visibility $field: $type,)*
        }

        macro_rules! $config_macro {
            (
                $dollar(#[$dollar own_meta:meta])*
                $dollar own_visibility:vis struct $dollar name:ident { $dollar($dollar own_fields:tt)* }
            ) => {
                $dollar(#[$dollar own_meta])*
                #[derive(Clone, Debug, serde::Deserialize, schemars::JsonSchema)]
                #[serde(deny_unknown_fields)]
                $dollar own_visibility struct $dollar name {
                    $($(#[$field_meta])* $field: $type,)*
                    $dollar($dollar own_fields)*
                }

                impl $dollar name {
                    fn parameters(&self) -> $parameters {
                        $parameters { $($field: Clone::clone(&self.$field),)* }
                    }
                }
            };
        }

        $visibility use $config_macro;
    };
}

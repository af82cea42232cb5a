//! The macro with which a node type declares its ports once, and gets a name for the position of each.

use super::Spec;

/// The position of the first input or output, for code that several node types share. They have their items there.
pub const MAIN_PORT: usize = 0;

/// The inputs or the outputs that [`ports!`](crate::ports) has declared.
pub trait PortList {
    /// Returns `spec` with these ports and their roles.
    fn add_to(self, spec: Spec) -> Spec;
}

/// Declares the ports of a node type.
///
/// Each list becomes a type for [`Spec::ports`], with a constant for the position of each port, and with their number as
/// `LEN`. The name of a port is that of its constant in lower case. After `as` follows the [`Role`](crate::node::Role) of
/// an input, and after the colon a constructor of [`Input`](crate::node::Input) or [`Output`](crate::node::Output)
/// without its first argument.
///
/// ```
/// use kailash_core::{Kind, node::Spec, ports};
///
/// ports! {
///     inputs In {
///         FILE_PATH as ReadFile: required(Kind::Text, "The file."),
///         LIMIT: with_default(Kind::Int, 10, "The number of lines."),
///     }
///     outputs Out {
///         LINES: new(Kind::List, "The first lines.").streaming(),
///     }
/// }
///
/// let spec = Spec::new("Head", "data", "Reads the start of a file.").ports(In).ports(Out);
/// assert_eq!(spec.ports.input("limit"), Some(In::LIMIT));
/// ```
#[macro_export]
macro_rules! ports {
    (@port inputs) => { $crate::node::Input };
    (@port outputs) => { $crate::node::Output };
    ($(
        $(#[$attribute:meta])*
        $visibility:vis $side:ident $list:ident {$(
            $name:ident $(as $role:ident $({ $($setting:tt)* })?)?:
                $constructor:ident($($argument:expr),* $(,)?) $(.$option:ident())*
        ),* $(,)?}
    )+) => {$(
        $(#[$attribute])*
        $visibility struct $list;

        const _: () = {
            #[allow(non_camel_case_types, clippy::upper_case_acronyms)]
            enum Position { $($name,)* LEN }

            #[allow(dead_code)]
            impl $list {
                $($visibility const $name: usize = Position::$name as usize;)*
                $visibility const LEN: usize = Position::LEN as usize;
            }

            impl $crate::node::PortList for $list {
                fn add_to(self, spec: $crate::node::Spec) -> $crate::node::Spec {
                    type Port = $crate::ports!(@port $side);
                    spec.$side([$(
                        Port::$constructor(&stringify!($name).to_ascii_lowercase(), $($argument),*) $(.$option())*
                    ),*])
                    $($(
                        .role(&stringify!($name).to_ascii_lowercase(), $crate::node::Role::$role $({ $($setting)* })?)
                    )?)*
                }
            }
        };
    )+};
}

//! The macro that declares an enum together with the names of its variants.

/// Declares a `Copy` enum whose variants have names, as in `Done = "done"`.
///
/// The enum gets `ALL`, `name` and `from_name`. A variant is displayed, and encoded as a metric's label, by its name.
#[macro_export]
macro_rules! named_enum {
    ($(#[$meta:meta])* $vis:vis enum $enum:ident { $($(#[$doc:meta])* $variant:ident = $name:literal,)+ }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        $(#[$meta])*
        $vis enum $enum { $($(#[$doc])* $variant,)+ }

        #[allow(dead_code, reason = "few enums need all three")]
        impl $enum {
            /// All variants, in the order of their declaration.
            $vis const ALL: [Self; [$($name),+].len()] = [$(Self::$variant),+];

            /// The name of the variant.
            #[must_use]
            $vis const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// The variant with this name.
            #[must_use]
            $vis fn from_name(name: &str) -> Option<Self> {
                Self::ALL.into_iter().find(|variant| variant.name() == name)
            }
        }

        impl ::std::fmt::Display for $enum {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                f.write_str(self.name())
            }
        }

        impl $crate::encoding::EncodeLabelValue for $enum {
            fn encode(&self, encoder: &mut $crate::encoding::LabelValueEncoder<'_>) -> ::std::fmt::Result {
                ::std::fmt::Write::write_str(encoder, self.name())
            }
        }
    };
}

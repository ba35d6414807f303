//! Settings that a tenant can override. A group of them is declared once; its overrides and keys follow from that.
//! Owns: the macro that declares groups, and what is known of a key.
//! Does not own: the groups, and the comparison of a file's keys with the known ones, which is up to its reader.

use serde::{Deserialize, Deserializer};

/// A key of the overrides.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The key in an overrides file.
    pub name: &'static str,
    /// The type of its value, as in Rust. Empty for a group.
    pub value: &'static str,
    /// The description of the key.
    pub meaning: &'static str,
    /// The keys of a group.
    pub keys: &'static [Self],
}

impl Key {
    /// The last one: the name in a file is the field's, unless it has another.
    pub(crate) const fn last(names: &[&'static str]) -> &'static str {
        names[names.len() - 1]
    }

    /// A group of keys.
    pub(crate) const fn group(name: &'static str, keys: &'static [Self]) -> Self {
        Self { name, value: "", meaning: "", keys }
    }
}

/// Reads a group that may have no keys, for example because all of them are comments.
pub(crate) fn or_default<'de, T, D>(group: D) -> Result<T, D::Error>
where
    T: Deserialize<'de> + Default,
    D: Deserializer<'de>,
{
    Option::deserialize(group).map(Option::unwrap_or_default)
}

/// Declares settings and the overrides of them: the same fields, each optional. `field as "key"` has another name in
/// files. Groups are settings themselves. The last block has what can be overridden, but is no part of the settings.
///
/// Overrides ignore unknown keys: who reads a file compares them with `KEYS`, and can say which key was meant. Settings
/// refuse them, as only another version can have stored them.
macro_rules! overridable {
    (
        $(#[$attribute:meta])* $settings:ident, $overrides:ident
        { $(
            $(#[doc = $doc:literal])+ $(#[serde($($serde:tt)+)])?
            $field:ident $(as $key:literal)?: $type:ty = $default:expr,
        )* }
        { $(
            $(#[doc = $group_doc:literal])+
            $group:ident: $group_settings:ident, $group_overrides:ident,
        )* }
        { $(
            $(#[doc = $only_doc:literal])+
            $only:ident: $only_type:ty,
        )* }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, ::serde::Serialize, ::serde::Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub struct $settings {
            $(
                $(#[doc = $doc])+ $(#[serde($($serde)+)])? $(#[serde(rename = $key)])?
                pub $field: $type,
            )*
            $($(#[doc = $group_doc])+ pub $group: $group_settings,)*
        }

        impl Default for $settings {
            fn default() -> Self {
                Self { $($field: $default,)* $($group: $group_settings::default(),)* }
            }
        }

        impl $settings {
            /// These settings with the overrides applied.
            pub(crate) fn overridden(&self, by: &$overrides) -> Self {
                Self {
                    $($field: by.$field.clone().unwrap_or_else(|| self.$field.clone()),)*
                    $($group: self.$group.overridden(&by.$group),)*
                }
            }
        }

        #[doc = concat!("Overrides of [`", stringify!($settings), "`].")]
        #[derive(Clone, Debug, Default, PartialEq, ::serde::Deserialize)]
        #[serde(default)]
        pub struct $overrides {
            $(
                $(#[doc = $doc])+ $(#[serde($($serde)+)])? $(#[serde(rename = $key)])?
                pub $field: Option<$type>,
            )*
            $(
                $(#[doc = $group_doc])+ #[serde(deserialize_with = "crate::overridable::or_default")]
                pub $group: $group_overrides,
            )*
            $($(#[doc = $only_doc])+ pub $only: Option<$only_type>,)*
        }

        impl $overrides {
            /// The keys in a file.
            pub const KEYS: &'static [$crate::overridable::Key] = &[
                $($crate::overridable::Key {
                    name: $crate::overridable::Key::last(&[stringify!($field) $(, $key)?]),
                    value: stringify!($type),
                    meaning: concat!($($doc),+),
                    keys: &[],
                },)*
                $($crate::overridable::Key::group(stringify!($group), $group_overrides::KEYS),)*
                $($crate::overridable::Key {
                    name: stringify!($only),
                    value: stringify!($only_type),
                    meaning: concat!($($only_doc),+),
                    keys: &[],
                },)*
            ];
        }
    };
}

pub(crate) use overridable;

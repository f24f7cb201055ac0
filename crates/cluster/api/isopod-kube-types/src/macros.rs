//! The macros that define the types. Other crates use them for kinds that are not built in.

/// Defines a struct with a JSON form.
///
/// Each field names its JSON member with `always` or `omit_empty`. A final `..other` keeps unknown
/// members. `is` makes the struct a [`Kind`](crate::Kind), and needs the field `metadata`.
///
/// ```
/// use isopod_kube_types::{Json, message, meta::ObjectMeta};
///
/// message! {
///     struct Widget is "example.org/v1" "Widget" {
///         metadata: ObjectMeta = always("metadata"),
///         spare_parts: Vec<String> = omit_empty("spareParts"),
///         ..other
///     }
/// }
///
/// assert_eq!(Widget::default().to_json()["kind"], "Widget");
/// ```
#[macro_export]
macro_rules! message {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident $(is $api_version:literal $kind:literal)? {
            $($field:ident: $type:ty = $presence:ident($json:literal),)*
            $(..$other:ident)?
        }
        $(status: $status:ty)?
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
        $visibility struct $name {
            $(
                #[doc = concat!("`", $json, "`")]
                $visibility $field: $type,
            )*
            $(
                /// The members that have no field here.
                $visibility $other: $crate::OtherFields,
            )?
        }

        impl $crate::private::Message for $name {
            fn slot(&mut self, name: &str) -> Option<&mut dyn $crate::private::Slot> {
                match name {
                    $($json => Some(&mut self.$field),)*
                    _ => None,
                }
            }

            $(fn other(&mut self) -> Option<&mut $crate::OtherFields> {
                Some(&mut self.$other)
            })?

            $(
                #[doc = $kind]
                fn is_kind(&self) -> bool {
                    true
                }
            )?
        }

        impl $crate::Json for $name {
            fn from_json(value: &$crate::private::Value) -> Result<Self, $crate::DecodeError> {
                let mut message = Self::default();
                $crate::private::decode_message(&mut message, value)?;
                Ok(message)
            }

            fn to_json(&self) -> $crate::private::Value {
                let mut encoder = $crate::private::Encoder::default();
                $(encoder.other(&self.$other);)?
                $(encoder.kind($api_version, $kind);)?
                $(encoder.$presence($json, &self.$field);)*
                encoder.finish()
            }
        }

        $crate::serde_through_json!($name);

        $(
            impl $crate::Meta for $name {
                fn meta(&self) -> &$crate::meta::ObjectMeta {
                    &self.metadata
                }
            }

            impl $crate::Kind for $name {
                const API_VERSION: &'static str = $api_version;
                const KIND: &'static str = $kind;

                fn meta_mut(&mut self) -> &mut $crate::meta::ObjectMeta {
                    &mut self.metadata
                }
            }
        )?

        $(impl $crate::HasStatus for $name {
            type Status = $status;

            fn status(&self) -> &$status {
                &self.status
            }
        })?
    };
}

/// Defines an enum for a closed set of strings. It keeps any further value in the variant `Other`.
#[macro_export]
macro_rules! string_enum {
    (
        $(#[$attribute:meta])*
        $visibility:vis enum $name:ident { $($variant:ident = $text:literal,)* }
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        $visibility enum $name {
            $(
                #[doc = concat!("`\"", $text, "\"`")]
                $variant,
            )*
            /// A value that this version does not know.
            Other(Box<str>),
        }

        impl $name {
            /// Returns the value as the API spells it.
            $visibility fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)*
                    Self::Other(text) => text,
                }
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                match text {
                    $($text => Self::$variant,)*
                    _ => Self::Other(text.into()),
                }
            }
        }

        impl ::std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                formatter.pad(self.as_str())
            }
        }

        impl $crate::Json for $name {
            fn from_json(value: &$crate::private::Value) -> Result<Self, $crate::DecodeError> {
                $crate::private::text(value).map(Self::from)
            }

            fn to_json(&self) -> $crate::private::Value {
                self.as_str().into()
            }
        }

        $crate::serde_through_json!($name);
    };
}

/// Implements serde's traits for a [`Json`](crate::Json) type. They cost nothing until used.
#[macro_export]
macro_rules! serde_through_json {
    ($name:ty) => {
        impl $crate::private::serde::Serialize for $name {
            fn serialize<S>(&self, target: S) -> Result<S::Ok, S::Error>
            where
                S: $crate::private::serde::Serializer,
            {
                $crate::private::serde::Serialize::serialize(&$crate::Json::to_json(self), target)
            }
        }

        impl<'de> $crate::private::serde::Deserialize<'de> for $name {
            fn deserialize<D>(source: D) -> Result<Self, D::Error>
            where
                D: $crate::private::serde::Deserializer<'de>,
            {
                $crate::private::deserialize(source)
            }
        }
    };
}

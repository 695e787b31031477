//! Values of a YAML document with their places: the building blocks of `raw.rs`.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::Location;
use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

/// A value with its place.
#[derive(Debug)]
pub(super) struct Spanned<T> {
    pub(super) value: T,
    pub(super) at: Location,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Spanned<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let read = serde_saphyr::Spanned::<T>::deserialize(deserializer)?;
        Ok(Self { value: read.value, at: read.referenced })
    }
}

/// A map that keeps its order.
#[derive(Debug)]
pub(super) struct Ordered<V>(pub(super) Vec<(Spanned<String>, V)>);

impl<V> Default for Ordered<V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Ordered<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Pairs<V>(PhantomData<V>);

        impl<'de, V: Deserialize<'de>> Visitor<'de> for Pairs<V> {
            type Value = Ordered<V>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map of names and values")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Ordered<V>, A::Error> {
                let mut out = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    out.push(entry);
                }
                Ok(Ordered(out))
            }

            fn visit_unit<E: serde::de::Error>(self) -> Result<Ordered<V>, E> {
                Ok(Ordered::default())
            }
        }

        deserializer.deserialize_map(Pairs(PhantomData))
    }
}

/// Names and values as written.
pub(super) type Pairs = Ordered<Spanned<Option<String>>>;

/// One attribute set, or a list of them.
#[derive(Debug, Default)]
pub(super) struct Blocks(pub(super) Vec<Pairs>);

impl<'de> Deserialize<'de> for Blocks {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::default())
    }
}

impl<'de> Visitor<'de> for Blocks {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map of names and values, or a list of such maps")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self, A::Error> {
        let pairs = Pairs::deserialize(MapAccessDeserializer::new(map))?;
        Ok(if pairs.0.is_empty() { self } else { Self(vec![pairs]) })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Self, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Self)
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_none<E: serde::de::Error>(self) -> Result<Self, E> {
        Ok(self)
    }
}

macro_rules! schema {
    ($name:ident $(<$inner:ident>)?, $generator:ident => $schema:expr) => {
        impl $(<$inner: JsonSchema>)? JsonSchema for $name $(<$inner>)? {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                std::any::type_name::<Self>().into()
            }

            fn json_schema($generator: &mut SchemaGenerator) -> Schema {
                $schema
            }
        }
    };
}

schema!(Spanned<T>, all => all.subschema_for::<T>());
schema!(Ordered<T>, all => json_schema!({"type": ["object", "null"], "additionalProperties": all.subschema_for::<T>()}));
schema!(Blocks, all => json_schema!({"anyOf": [all.subschema_for::<Pairs>(), all.subschema_for::<Vec<Pairs>>()]}));

//! Reads a snapshot into a type of the program. Values are text, so the type decides what is a number or a boolean.

mod error;
mod scalar;
#[cfg(test)]
mod tests;

pub use error::DeserializeError;

use super::snapshot::Snapshot;
use crate::names;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde::de::{IntoDeserializer, value::StrDeserializer};
use std::collections::BTreeMap;

/// Limits the depth, because a recursive type would otherwise overflow the stack on a deep key.
const DEPTH_MAX: usize = 128;

type Result<T> = std::result::Result<T, DeserializeError>;

impl Snapshot {
    /// Reads the cached directory into a struct or a map, as `dtkv import` stores a file.
    ///
    /// | type | is read from |
    /// |---|---|
    /// | struct, map | a directory; names are [unescaped](crate::names) |
    /// | list, tuple | a directory with the children `0`, `1` and so on |
    /// | number | text like `8080`, `1_000`, `0x1F` or `1.5e3` |
    /// | `bool` | `true`, `yes`, `on` or `1`, and `false`, `no`, `off` or `0`, in any case |
    /// | `Option` | `None` if the key is missing or its value is empty |
    /// | enum | a value that names a variant, or a directory whose only child does |
    ///
    /// Below `#[serde(flatten)]` and in untagged enums, serde does not ask for a type, so every value is a string there.
    ///
    /// ```no_run
    /// # async fn example(config: dtkv_client::Group) -> Result<(), Box<dyn std::error::Error>> {
    /// #[derive(serde::Deserialize)]
    /// struct Settings {
    ///     port: u16,
    ///     hosts: Vec<String>,
    /// }
    ///
    /// let settings: Settings = config.cache("app").await?.snapshot().deserialize()?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If a key is missing or does not fit its type. The error names the key.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Result<T> {
        let mut entries: Vec<Entry<'_>> =
            self.nodes.iter().map(|(key, value)| Entry::new(key, value.as_deref())).collect();
        entries.sort_unstable_by(|one, other| one.segments.cmp(&other.segments));
        let root = Tree::of(&self.root, &entries);
        root.read(std::marker::PhantomData)
    }
}

fn segments(key: &[u8]) -> Vec<&[u8]> {
    if key.is_empty() { Vec::new() } else { key.split(|byte| *byte == b'.').collect() }
}

struct Entry<'a> {
    key: &'a [u8],
    segments: Vec<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> Entry<'a> {
    fn new(key: &'a [u8], value: Option<&'a [u8]>) -> Entry<'a> {
        Entry { key, segments: segments(key), value }
    }
}

/// A node with everything below it.
#[derive(Clone, Copy)]
struct Tree<'a> {
    key: &'a [u8],
    /// The number of segments of the key.
    depth: usize,
    /// `None` for a directory.
    value: Option<&'a [u8]>,
    /// Sorted by their segments.
    below: &'a [Entry<'a>],
}

impl<'a> Tree<'a> {
    /// Builds a tree from the entries at or below `key`. A directory may have no entry of its own.
    fn of(key: &'a [u8], entries: &'a [Entry<'a>]) -> Tree<'a> {
        let depth = segments(key).len();
        match entries {
            [own, below @ ..] if own.key == key => Tree { key, depth, value: own.value, below },
            below => Tree { key, depth, value: None, below },
        }
    }

    /// Runs a seed on this node, and adds the key to its error.
    fn read<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self).map_err(|error| error.at(self.key))
    }

    /// The direct children, with their names. An empty value, which `null` is imported as, has none.
    fn children(self) -> Result<Vec<(&'a [u8], Tree<'a>)>> {
        if self.value.is_some_and(|value| !value.is_empty()) {
            return Err(DeserializeError::custom("it is a value, but must be a directory"));
        }
        if self.depth >= DEPTH_MAX {
            return Err(DeserializeError::custom(format!("it is more than {DEPTH_MAX} levels deep")));
        }
        let prefix_len = if self.key.is_empty() { 0 } else { self.key.len() + 1 };
        let subtrees =
            self.below.chunk_by(|one, other| one.segments[self.depth] == other.segments[self.depth]);
        let child = |entries: &'a [Entry<'a>]| {
            let name = entries[0].segments[self.depth];
            (name, Tree::of(&entries[0].key[..prefix_len + name.len()], entries))
        };
        Ok(subtrees.map(child).collect())
    }

    /// The children in numeric order, if they are named 0 to n.
    fn items(self) -> Result<Vec<Tree<'a>>> {
        let mut children: BTreeMap<&[u8], Tree<'a>> = self.children()?.into_iter().collect();
        let count = children.len();
        let missing = |index| {
            DeserializeError::custom(format!("the list has {count} children, but none is named {index}"))
        };
        let item = |index: usize| children.remove(index.to_string().as_bytes()).ok_or_else(|| missing(index));
        (0..count).map(item).collect()
    }

    fn bytes(self) -> Result<&'a [u8]> {
        self.value.ok_or_else(|| DeserializeError::custom("it is a directory, but must be a value"))
    }

    fn text(self) -> Result<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| DeserializeError::custom("the value is not UTF-8"))
    }

    /// Parses the value. The error omits it, because it may be a secret under the wrong key.
    fn parse<T>(self, parse: impl FnOnce(&str) -> Option<T>, expected: &str) -> Result<T> {
        let text = self.text()?.trim_start_matches('\u{feff}').trim();
        parse(text).ok_or_else(|| DeserializeError::custom(format!("the value must be {expected}")))
    }
}

macro_rules! integers {
    ($($deserialize:ident $visit:ident $type:ty,)*) => {$(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            let expected = format!("an integer from {} to {}", <$type>::MIN, <$type>::MAX);
            visitor.$visit(self.parse(|text| scalar::integer(text, <$type>::from_str_radix), &expected)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Tree<'_> {
    type Error = DeserializeError;

    integers! {
        deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64,
        deserialize_i128 visit_i128 i128,
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
        deserialize_u128 visit_u128 u128,
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Some(value) if str::from_utf8(value).is_ok() => self.deserialize_str(visitor),
            Some(value) => visitor.visit_bytes(value),
            None if !self.below.is_empty() && self.items().is_ok() => self.deserialize_seq(visitor),
            None => self.deserialize_map(visitor),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.parse(scalar::boolean, "true or false")?)
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_f64(visitor)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_f64(self.parse(scalar::float, "a number")?)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bytes(self.bytes()?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Some([]) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let mut items = Items(self.items()?.into_iter());
        let list = visitor.visit_seq(&mut items)?;
        match items.0.next() {
            Some(extra) => Err(DeserializeError::custom("the list must end before it").at(extra.key)),
            None => Ok(list),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_map(Fields::new(self.children()?))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        if self.value.is_some() {
            let variant: StrDeserializer<'_, DeserializeError> = self.text()?.trim().into_deserializer();
            return visitor.visit_enum(variant);
        }
        let children = self.children()?;
        if children.len() != 1 {
            return Err(DeserializeError::custom("it must have exactly one child, which names the variant"));
        }
        visitor.visit_enum(MapAccessDeserializer::new(Fields::new(children)))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }
}

struct Items<'a>(std::vec::IntoIter<Tree<'a>>);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = DeserializeError;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.0.next().map(|item| item.read(seed)).transpose()
    }
}

struct Fields<'a> {
    children: std::vec::IntoIter<(&'a [u8], Tree<'a>)>,
    /// The child whose name was read last.
    current: Option<Tree<'a>>,
}

impl<'a> Fields<'a> {
    fn new(children: Vec<(&'a [u8], Tree<'a>)>) -> Fields<'a> {
        Fields { children: children.into_iter(), current: None }
    }
}

impl<'de> MapAccess<'de> for Fields<'_> {
    type Error = DeserializeError;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some((name, child)) = self.children.next() else { return Ok(None) };
        self.current = Some(child);
        // A name is read like a value, so that a map can have numbers or enums as its keys.
        let name = names::unescape(name);
        Tree { value: Some(&name), below: &[], ..child }.read(seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let child = self
            .current
            .take()
            .ok_or_else(|| DeserializeError::custom("a value was read before its name"))?;
        child.read(seed)
    }
}

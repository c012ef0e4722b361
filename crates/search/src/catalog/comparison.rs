//! Compares and merges catalogs, for copies between servers. Definitions are compared by their meaning, because an RDB
//! file of Redis does not keep the words of FT.CREATE.

use std::fmt;
use std::sync::Arc;

use super::Catalog;
use crate::analysis::StopWords;
use crate::definition::{Definition, Field, FieldKind};

impl Catalog {
    /// The name of the index with this name or alias.
    pub fn resolve(&self, name: &[u8]) -> Option<&[u8]> {
        self.get(name).ok().map(|definition| &definition.name[..])
    }

    /// Removes an alias, or an index with its aliases and synonyms.
    pub fn forget(&mut self, name: &[u8]) {
        Arc::make_mut(&mut self.synonyms).remove(name);
        Arc::make_mut(&mut self.definitions).remove(name);
        Arc::make_mut(&mut self.unscanned).remove(name);
        Arc::make_mut(&mut self.aliases).retain(|alias, index| alias != name && index != name);
    }

    /// Removes what `earlier` has, and `later` lacks or defines differently.
    pub fn forget_changes(&mut self, earlier: &Self, later: &Self) {
        earlier.differences(later).for_each(|name| self.forget(name));
        self.dictionaries = self.dictionaries.without(&earlier.dictionaries.without(&later.dictionaries)).into();
        self.dialect.take_if(|_| earlier.dialect.is_some() && earlier.dialect != later.dialect);
    }

    /// The indexes and aliases that `other` lacks, or defines differently.
    pub fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a [u8]> {
        let indexes = self.definitions.iter().filter(|(name, definition)| {
            other.definitions.get(*name).is_none_or(|other| !is_equivalent(definition, other))
                || self.synonyms.get(*name) != other.synonyms.get(*name)
        });
        let aliases = self.aliases.iter().filter(|(alias, index)| other.aliases.get(*alias) != Some(index));
        indexes.map(|(name, _)| &name[..]).chain(aliases.map(|(alias, _)| &alias[..]))
    }

    /// The indexes and aliases that `other` defines differently.
    pub fn conflicts<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a [u8]> {
        self.differences(other).filter(|name| other.resolve(name).is_some())
    }

    /// Whether `other` sets another default dialect than this catalog has. An empty catalog has no conflict.
    pub fn has_dialect_conflict(&self, other: &Self) -> bool {
        !self.is_empty() && other.dialect.is_some() && other.dialect != self.dialect
    }

    /// This catalog with the indexes and aliases of `other`, which wins conflicts. A replaced index keeps its aliases.
    /// Dictionaries get the words of both.
    #[must_use]
    pub fn with(&self, other: &Self) -> Self {
        let mut all = self.clone();
        for name in other.differences(self) {
            if let Some(definition) = other.definitions.get(name) {
                Arc::make_mut(&mut all.aliases).remove(name);
                Arc::make_mut(&mut all.unscanned).remove(name);
                Arc::make_mut(&mut all.definitions).insert(name.to_vec(), Arc::clone(definition));
                let synonyms = Arc::make_mut(&mut all.synonyms);
                synonyms.remove(name);
                synonyms.extend(other.synonyms.get(name).map(|own| (name.to_vec(), Arc::clone(own))));
            } else {
                all.forget(name);
                Arc::make_mut(&mut all.aliases).insert(name.to_vec(), other.aliases[name].clone());
            }
        }
        other.dictionaries.iter().for_each(|(name, words)| Arc::make_mut(&mut all.dictionaries).add(name, words));
        all.dialect = other.dialect.or(self.dialect);
        all
    }

    /// Like [`Self::with`], but this catalog wins conflicts. The aliases of an index that loses are not added.
    #[must_use]
    pub fn with_new(&self, other: &Self) -> Self {
        let mut new = other.clone();
        self.conflicts(other).for_each(|name| new.forget(name));
        new.dialect.take_if(|_| self.has_dialect_conflict(other));
        self.with(&new)
    }
}

impl PartialEq for Catalog {
    fn eq(&self, other: &Self) -> bool {
        self.differences(other).chain(other.differences(self)).next().is_none()
            && self.dictionaries == other.dictionaries
            && self.dialect == other.dialect
    }
}

impl Eq for Catalog {}

impl fmt::Debug for Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.commands().iter().map(|raw| String::from_utf8_lossy(raw))).finish()
    }
}

fn is_equivalent(one: &Definition, other: &Definition) -> bool {
    rules(one) == rules(other) && one.fields.iter().map(meaning).eq(other.fields.iter().map(meaning))
}

fn rules(of: &Definition) -> impl PartialEq {
    let stop_words = if let StopWords::Listed(words) = &of.stop_words { Some(words) } else { None };
    let locations = [&of.language_field, &of.score_field, &of.payload_field].map(|at| at.as_ref().map(|at| &at.text));
    let filter = of.filter.as_ref().map(|filter| &filter.text);
    (
        of.key_type,
        &of.prefixes,
        filter,
        of.language,
        of.score,
        locations,
        stop_words,
        of.indexes_all,
        of.idle_seconds_max,
        of.options.contains(&"NOFREQS"),
    )
}

fn meaning(of: &Field) -> impl PartialEq {
    let options = match of.kind {
        FieldKind::Text { weight, .. } => (Some(weight), None, None, None),
        FieldKind::Tag { separator } => (None, separator, None, None),
        FieldKind::Vector { space, graph } => (None, None, Some((space, graph)), None),
        FieldKind::Shape(coordinates) => (None, None, None, Some(coordinates)),
        FieldKind::Numeric | FieldKind::Geo => (None, None, None, None),
    };
    let storage = [of.is_sortable, of.is_unnormalized, of.is_indexed, of.has_suffix_trie, of.is_vamana];
    let matching = [of.is_case_sensitive, of.is_stemmed, of.is_phonetic, of.indexes_empty, of.indexes_missing];
    (&of.name, &of.location.text, of.kind.name(), options, storage, matching)
}

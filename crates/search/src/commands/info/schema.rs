//! The definition of an index in FT.INFO. Clients read the words of an attribute by position.

use super::{Item, Pairs};
use crate::analysis::Language;
use crate::definition::{Definition, Field, FieldKind, Location};

pub(super) fn describe(definition: &Definition, skips_scan: bool) -> Pairs {
    let location = |location: &Option<Location>| location.as_ref().map(|location| Item::word(&location.text));
    let language = (definition.language != Language::default()).then(|| Item::word(definition.language.name()));
    let rules = [
        ("key_type", Some(Item::word(definition.key_type.name()))),
        ("prefixes", Some(Item::List(definition.prefixes.iter().map(Item::word).collect()))),
        ("filter", definition.filter.as_ref().map(|filter| Item::word(&filter.text))),
        ("default_language", language),
        ("language_field", location(&definition.language_field)),
        ("default_score", (definition.score != 0.0).then_some(Item::Number(definition.score))),
        ("score_field", location(&definition.score_field)),
        ("payload_field", location(&definition.payload_field)),
        ("indexes_all", Some(Item::word(definition.indexes_all.to_string()))),
    ];
    let options = definition.options.iter().copied().chain(skips_scan.then_some("SKIPINITIALSCAN"));
    vec![
        ("index_name", Item::word(&definition.name)),
        ("index_options", Item::List(options.map(Item::word).collect())),
        ("index_definition", Item::Map(rules.into_iter().filter_map(|(name, item)| Some((name, item?))).collect())),
        ("attributes", Item::List(definition.fields.iter().map(attribute).collect())),
    ]
}

fn attribute(field: &Field) -> Item {
    let mut pairs = vec![
        ("identifier", Item::word(&field.location.text)),
        ("attribute", Item::word(&field.name)),
        ("type", Item::word(field.kind.name())),
    ];
    match field.kind {
        FieldKind::Text { weight, .. } => pairs.push(("WEIGHT", Item::Number(weight))),
        FieldKind::Tag { separator } => pairs.push(("SEPARATOR", Item::word(separator.as_slice()))),
        FieldKind::Numeric | FieldKind::Geo => (),
        FieldKind::Shape(coordinates) => pairs.push(("coord_system", Item::word(coordinates.name()))),
        FieldKind::Vector { space, graph } => {
            let algorithm = if graph.is_some() { "HNSW" } else { "FLAT" };
            pairs.extend([
                ("algorithm", Item::word(if field.is_vamana { "SVS-VAMANA" } else { algorithm })),
                ("data_type", Item::word(space.element_type.name())),
                ("dim", Item::Count(space.dimensions)),
                ("distance_metric", Item::word(space.metric.name())),
            ]);
            let options = graph.iter().flat_map(|graph| match field.is_vamana {
                true => [("graph_max_degree", 2 * graph.m), ("construction_window_size", graph.ef_construction)],
                false => [("M", graph.m), ("ef_construction", graph.ef_construction)],
            });
            pairs.extend(options.map(|(name, count)| (name, Item::Count(count))));
            if field.is_vamana {
                pairs.extend([("compression", Item::word("NO_COMPRESSION")), ("served_by", Item::word(algorithm))]);
            }
        }
    }
    let flags = [
        ("CASESENSITIVE", field.is_case_sensitive),
        ("SORTABLE", field.is_sortable),
        ("UNF", field.is_unnormalized),
        ("NOSTEM", !field.is_stemmed),
        ("NOINDEX", !field.is_indexed),
        ("WITHSUFFIXTRIE", field.has_suffix_trie),
        ("INDEXEMPTY", field.indexes_empty),
        ("INDEXMISSING", field.indexes_missing),
    ];
    Item::Flagged(pairs, flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name).collect())
}

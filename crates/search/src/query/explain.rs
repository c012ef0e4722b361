//! Prints a query for FT.EXPLAIN, in the notation of Redis.

use super::{Clause, Expanders, Node, NumericRange, Pattern, PatternKind, Query, VectorQuery};
use crate::definition::{Definition, FieldMask};
use crate::index::text::shown_term;

/// The lines that describe a query.
pub(crate) fn explain(query: &Query, definition: &Definition, expanders: Expanders<'_>) -> Vec<String> {
    let mut printer = Printer { definition, expanders, lines: Vec::new(), depth: 0 };
    match &query.nearest {
        None => printer.node(&query.filter),
        Some((count, vectors)) => {
            let nearest = format!("K={count} nearest vectors to {}", printer.vectors(vectors));
            if let Clause::All = query.filter.clause {
                printer.line(&format!("VECTOR {{{nearest}}}"));
            } else {
                printer.block("VECTOR {", |printer| printer.node(&query.filter));
                printer.append(&format!(" => {{{nearest}}}"));
            }
        }
    }
    printer.lines
}

struct Printer<'a> {
    definition: &'a Definition,
    expanders: Expanders<'a>,
    lines: Vec<String>,
    depth: usize,
}

impl Printer<'_> {
    fn line(&mut self, text: &str) {
        self.lines.push("  ".repeat(self.depth) + text);
    }

    fn append(&mut self, text: &str) {
        self.lines.last_mut().expect("every node has a line").push_str(text);
    }

    fn block(&mut self, head: &str, content: impl FnOnce(&mut Self)) {
        self.line(head);
        self.depth += 1;
        content(self);
        self.depth -= 1;
        self.line("}");
    }

    fn node(&mut self, node: &Node) {
        let definition = self.definition;
        let name = |field: &usize| &definition.fields[*field].name;
        let children = |printer: &mut Self| node.children().iter().for_each(|child| printer.node(child));
        match &node.clause {
            Clause::Nothing => self.line("<empty>"),
            Clause::All => self.line("<WILDCARD>"),
            Clause::Word(word, fields) => self.word(word, *fields, node.phonetic),
            Clause::Pattern(found, fields) => self.line(&(self.modifier(*fields) + &pattern(found))),
            Clause::Phrase(phrase, fields) => {
                let modifier = self.modifier(*fields);
                self.block(&format!("{modifier}EXACT {{"), |printer| {
                    phrase.terms.iter().for_each(|word| printer.line(&format!("{modifier}{}", text(word))));
                });
            }
            Clause::And(_) => self.block("INTERSECT {", children),
            Clause::Or(_) => self.block("UNION {", children),
            Clause::Not(_) => self.block("NOT{", children),
            Clause::Optional(_) => self.block("OPTIONAL{", children),
            Clause::Tags(field, tags) => self.block(&format!("TAG:@{} {{", name(field)), |printer| {
                tags.iter().for_each(|tag| printer.line(&pattern(tag)));
            }),
            Clause::Numeric(field, NumericRange { min, max }) => {
                let [after, before] = [min, max].map(|bound| if bound.is_excluded { "<" } else { "<=" });
                self.line(&format!(
                    "NUMERIC {{{:.6} {after} @{} {before} {:.6}}}",
                    min.number,
                    name(field),
                    max.number
                ));
            }
            Clause::Geo(field, circle) => {
                let (centre, radius, unit) = (circle.centre, circle.radius, circle.unit.0);
                let centre = format!("{:.6},{:.6}", centre.longitude, centre.latitude);
                self.line(&format!("GEO {}:{{{centre} --> {radius:.6} {unit}}}", name(field)));
            }
            Clause::Shape(field, relation, _) => {
                self.line(&format!("GEOSHAPE{{@{} {}}}", name(field), relation.name()))
            }
            Clause::Missing(field) => self.line(&format!("ISMISSING{{{}}}", name(field))),
            Clause::VectorRange(radius, query) => {
                let vectors = self.vectors(query);
                self.line(&format!("VECTOR {{Vectors that are within {radius} distance radius from {vectors}}}"));
            }
            Clause::Keys(keys) => {
                self.line(&format!("IDS {{{}}}", keys.iter().map(|key| text(key) + ",").collect::<String>()));
            }
        }
        if !node.is_plain() {
            let weight = (node.weight != 1.0).then(|| format!(" $weight: {};", node.weight));
            let slop = node.proximity.slop.map(|slop| format!(" $slop: {};", slop.cast_signed()));
            let order = node.proximity.is_in_order.map(|is_in_order| format!(" $inorder: {is_in_order};"));
            self.append(&format!(" => {{{} }}", [weight, slop, order].into_iter().flatten().collect::<String>()));
        }
    }

    fn word(&mut self, word: &[u8], fields: FieldMask, phonetic: Option<bool>) {
        let modifier = self.modifier(fields);
        let terms = self.expanders.terms(self.definition, word, fields, phonetic);
        if terms.is_empty() {
            return self.line(&format!("{modifier}{}", text(word)));
        }
        self.block(&format!("{modifier}UNION {{"), |printer| {
            printer.line(&format!("{modifier}{}", text(word)));
            terms.iter().for_each(|term| printer.line(&format!("{modifier}{}(expanded)", shown_term(term))));
        });
    }

    fn modifier(&self, fields: FieldMask) -> String {
        let named = self.definition.fields.iter().filter(|field| field.mask() & fields != 0);
        match fields {
            FieldMask::MAX => String::new(),
            0 => "@NULL:".to_owned(),
            _ => format!("@{}:", named.map(|field| field.name.as_str()).collect::<Vec<_>>().join("|")),
        }
    }

    fn vectors(&self, query: &VectorQuery) -> String {
        let field = &self.definition.fields[query.field].name;
        let parts = [
            Some(format!("`${}` in vector index associated with field @{field}", query.parameter)),
            query.ef_runtime.map(|ef| format!("EF_RUNTIME = {ef}")),
            query.epsilon.map(|epsilon| format!("EPSILON = {epsilon}")),
            query.alias.as_ref().map(|alias| format!("yields distance as `{alias}`")),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

fn pattern(pattern: &Pattern) -> String {
    let text = text(&pattern.text);
    match pattern.kind {
        PatternKind::Exact => text,
        PatternKind::Prefix => format!("PREFIX{{{text}*}}"),
        PatternKind::Suffix => format!("SUFFIX{{*{text}}}"),
        PatternKind::Infix => format!("INFIX{{*{text}*}}"),
        PatternKind::Wildcard => format!("WILDCARD{{{text}}}"),
        PatternKind::Fuzzy(_) => format!("FUZZY{{{text}}}"),
    }
}

fn text(word: &[u8]) -> String {
    if word.is_empty() { "\"\"".to_owned() } else { String::from_utf8_lossy(word).into_owned() }
}

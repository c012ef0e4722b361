//! Random queries, and what they mean for one hash.

use std::collections::BTreeMap;
use std::fmt;

use keyspace::{Position, Random};

pub(crate) const WORDS: [&str; 10] = ["dog", "Dogs", "run", "running", "cat", "cart", "the", "état", "red", "rod"];
pub(crate) const TAGS: [&str; 5] = ["a", "B", "a b", "ab", "x-y"];

pub(crate) struct Document {
    pub(crate) key: String,
    pub(crate) fields: BTreeMap<String, String>,
}

impl Document {
    pub(crate) fn number(&self) -> Option<f64> {
        self.fields.get("n").map(|number| number.parse().unwrap())
    }

    /// The squared distance from the vector `ee`.
    pub(crate) fn distance(&self) -> Option<f64> {
        Some(self.fields.get("v")?.bytes().map(|byte| (f64::from(byte) - f64::from(b'e')).powi(2)).sum())
    }

    /// The words in the order of their positions, each with its field.
    fn words(&self) -> Vec<(&'static str, String)> {
        let of = |field| {
            self.fields
                .get(field)
                .into_iter()
                .flat_map(|text| text.split(", "))
                .map(move |word| (field, word.to_lowercase()))
        };
        of("t").chain([("gap", String::new())]).chain(of("u")).filter(|(_, word)| word != "the").collect()
    }
}

/// A text clause has the field to which it is limited.
pub(crate) enum Filter {
    Word(Option<&'static str>, String),
    Prefix(Option<&'static str>, String),
    Infix(Option<&'static str>, String),
    Fuzzy(Option<&'static str>, String),
    /// Two words in order, with at most this many between them.
    Near(Option<&'static str>, [String; 2], usize),
    Tags([String; 2]),
    TagPrefix,
    Missing,
    /// The lower bound is excluded.
    Range(f64, f64),
    Circle(f64),
    VectorRange(f64),
    And(Box<[Self; 2]>),
    Or(Box<[Self; 2]>),
    Not(Box<Self>),
    Optional(Box<Self>),
}

fn stem(word: &str) -> &str {
    match word {
        "dogs" => "dog",
        "running" => "run",
        word => word,
    }
}

fn is_one_edit_away(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|word| word.chars().collect::<Vec<_>>());
    let without = |word: &[char], at: usize| [&word[..at], word.get(at + 1..).unwrap_or_default()].concat();
    (0..=one.len().min(other.len()))
        .any(|at| without(&one, at) == without(&other, at) || without(&one, at) == other || one == without(&other, at))
}

impl Filter {
    pub(crate) fn random(random: &mut Random, depth: usize) -> Self {
        let word = |random: &mut Random| WORDS[random.below(WORDS.len())].to_lowercase().replace("the", "none");
        let field = [None, Some("t"), Some("u")][random.below(3)];
        let (kind, number) = (random.below(if depth == 0 { 11 } else { 24 }), random.below(12) as f64);
        let mut child = || Self::random(random, depth - 1);
        match kind {
            0 => Self::Word(field, word(random)),
            1 => Self::Prefix(field, word(random).chars().take(2).collect()),
            2 => Self::Infix(field, word(random).chars().skip(1).take(2).collect()),
            3 => Self::Fuzzy(field, word(random)),
            4 => Self::Near(field, [word(random), word(random)], random.below(3)),
            5 => Self::Tags([(); 2].map(|()| TAGS[random.below(TAGS.len())].to_lowercase())),
            6 => Self::TagPrefix,
            7 => Self::Missing,
            8 => Self::Range(number - 4.0, number - 4.0 + random.below(8) as f64),
            9 => Self::Circle(1.0 + 30.0 * number),
            10 => Self::VectorRange(number),
            11..16 => Self::And([child(), child()].into()),
            16..20 => Self::Or([child(), child()].into()),
            20..23 => Self::Not(child().into()),
            _ => Self::Optional(child().into()),
        }
    }

    pub(crate) fn matches(&self, document: &Document) -> bool {
        let words = document.words();
        let positions = |wanted: &Option<&str>, test: &dyn Fn(&str, &str) -> bool| -> Vec<usize> {
            let passes = |at: &usize| {
                words[*at].0 != "gap"
                    && wanted.is_none_or(|wanted| wanted == words[*at].0)
                    && test(words[*at].0, &words[*at].1)
            };
            (0..words.len()).filter(passes).collect()
        };
        let has = |field, test: &dyn Fn(&str, &str) -> bool| !positions(field, test).is_empty();
        let mut tags = document.fields.get("g").into_iter().flat_map(|tags| tags.split(" ,")).map(str::to_lowercase);
        match self {
            Self::Word(Some("u"), word) => has(&Some("u"), &|_, other| other == word),
            Self::Word(field, word) => has(field, &|field, other| {
                other == word || stem(word) == if field == "t" { stem(other) } else { other }
            }),
            Self::Prefix(field, start) => has(field, &|_, word| word.starts_with(start)),
            Self::Infix(field, middle) => has(field, &|_, word| word.contains(middle)),
            Self::Fuzzy(field, word) => has(field, &|_, other| is_one_edit_away(word, other)),
            Self::Near(field, pair, slop) => {
                let [first, second] = pair.each_ref().map(|wanted| positions(field, &|_, word| word == wanted));
                first.iter().any(|at| second.iter().any(|later| (at + 1..=at + 1 + slop).contains(later)))
            }
            Self::Tags(wanted) => tags.any(|tag| wanted.contains(&tag)),
            Self::TagPrefix => tags.any(|tag| tag.starts_with('a')),
            Self::Missing => tags.next().is_none(),
            Self::Range(min, max) => document.number().is_some_and(|number| *min < number && number <= *max),
            Self::Circle(km) => document.fields.get("p").and_then(|text| text.split_once(',')).is_some_and(|(x, y)| {
                let position = Position::new(x.parse().unwrap(), y.parse().unwrap()).unwrap();
                position.distance_m(Position::new(2.0, 1.0).unwrap()) <= km * 1000.0
            }),
            Self::VectorRange(radius) => document.distance().is_some_and(|distance| distance <= *radius),
            Self::And(both) => both.iter().all(|child| child.matches(document)),
            Self::Or(both) => both.iter().any(|child| child.matches(document)),
            Self::Not(child) => !child.matches(document),
            Self::Optional(_) => true,
        }
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = |field: &Option<&str>| field.map(|field| format!("@{field}:")).unwrap_or_default();
        match self {
            Self::Word(field, word) => write!(f, "{}{word}", at(field)),
            Self::Prefix(field, start) => write!(f, "{}{start}*", at(field)),
            Self::Infix(field, middle) => write!(f, "{}w'*{middle}*'", at(field)),
            Self::Fuzzy(field, word) => write!(f, "{}%{word}%", at(field)),
            Self::Near(field, [one, other], 0) => write!(f, "{}\"{one} {other}\"", at(field)),
            Self::Near(field, [one, other], slop) => {
                write!(f, "{}(\"{one}\" \"{other}\")=>{{$slop: {slop}; $inorder: true}}", at(field))
            }
            Self::Tags([one, other]) => write!(f, "@g:{{{} | \"{other}\"}}", one.replace('-', "\\-")),
            Self::TagPrefix => f.write_str("@g:{A*}"),
            Self::Missing => f.write_str("ismissing(@g)"),
            Self::Range(min, max) => write!(f, "@n:[({min} {max}]"),
            Self::Circle(km) => write!(f, "@p:[2 1 {km} km]"),
            Self::VectorRange(radius) => write!(f, "@v:[VECTOR_RANGE {radius} $q]"),
            Self::And(both) => write!(f, "({} {})", both[0], both[1]),
            Self::Or(both) => write!(f, "({} | {})", both[0], both[1]),
            Self::Not(child) => write!(f, "-{child}"),
            Self::Optional(child) => write!(f, "~{child}"),
        }
    }
}

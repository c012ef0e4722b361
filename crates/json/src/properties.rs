//! Seeded property tests: a document behaves as a plain model does, whatever its layout.

use keyspace::Random;

use crate::parse::parse;
use crate::print::compact;
use crate::value::{Kind, Node, Number, Step, Value};

fn node(text: &str) -> Node {
    parse(text, None).unwrap()
}

fn text(node: &Node) -> String {
    String::from_utf8(compact(node.value())).unwrap()
}

/// The text of a value: mostly a short one, sometimes one that is too large for a run.
fn random_text(random: &mut Random) -> String {
    match random.below(40) {
        0 => format!("\"{}\"", "x".repeat(1000 + random.below(50))),
        1 => format!("[{}0]", "1000000,".repeat(random.below(400))),
        2..10 => format!(r#"{{"a":{},"b":[true,null]}}"#, random.bits()),
        10..20 => format!("\"{}\"", "é".repeat(random.below(100))),
        _ => (random.bits().cast_signed() >> random.below(64)).to_string(),
    }
}

/// Checks a container against the keys and texts of its items, and against a copy that has another layout.
fn check(kind: Kind, root: &Node, model: &[(String, String)]) {
    let item =
        |(key, text): &(String, String)| if kind == Kind::Array { text.clone() } else { format!("\"{key}\":{text}") };
    let items = model.iter().map(item).collect::<Vec<_>>().join(",");
    let expected = if kind == Kind::Array { format!("[{items}]") } else { format!("{{{items}}}") };
    assert!(text(root) == expected);
    let reloaded = node(&expected);
    assert_eq!(root.value().size(), reloaded.value().size());
    let index_bytes = if kind == Kind::Object { 8 * model.len() } else { 0 };
    assert!(root.value().allocated_bytes() < 2 * (root.value().size() + index_bytes) + 2000, "the runs are too short");
    for items in [root, &reloaded].map(|node| node.value().items().unwrap()) {
        assert_eq!((items.len(), items.at(model.len()).is_none()), (model.len(), true));
        for (position, (key, expected)) in model.iter().enumerate() {
            assert_eq!(compact(items.at(position).unwrap()), expected.as_bytes());
            assert!(kind == Kind::Array || items.find(key.as_bytes()).unwrap().0 == position);
        }
    }
}

/// Applies one random change to a container and to its model.
fn change(kind: Kind, root: &mut Node, model: &mut Vec<(String, String)>, grows: bool, random: &mut Random) {
    let (new, at) = (random_text(random), random.below(model.len() + 1));
    let removes = random.below(10) < if grows { 1 } else { 8 };
    match (kind, model.get(at).map(|(key, _)| key.clone())) {
        (Kind::Array, Some(_)) if removes && random.below(200) == 0 => {
            let kept = random.below(at + 1).min(3)..model.len() - random.below(model.len() - at) / 2;
            root.edit_items(|array| array.retain(kept.clone()));
            *model = model[kept].to_vec();
        }
        (Kind::Array, Some(_)) if removes => {
            root.edit_items(|array| array.remove(at));
            model.remove(at);
        }
        (Kind::Object, Some(key)) if removes => {
            assert!(
                root.edit_items(|object| object.remove_member(key.as_bytes()) && !object.remove_member(key.as_bytes()))
            );
            model.swap_remove(at);
        }
        (_, Some(key)) if random.below(4) == 0 => {
            let step = if kind == Kind::Array { Step::Index(at) } else { Step::Key(key.as_bytes()) };
            root.edit(&[step], |child| Ok(std::mem::replace(child, node(&new)))).unwrap().unwrap();
            model[at].1 = new;
        }
        (Kind::Array, _) => {
            root.edit_items(|array| array.insert(at, &node(&new)));
            model.insert(at, (String::new(), new));
        }
        (Kind::Object, _) => {
            let key = format!("key{}", random.bits());
            root.edit_items(|object| object.set_member(key.as_bytes(), &node(&new)));
            model.push((key, new));
        }
    }
}

#[test]
fn containers_behave_as_vectors_and_clones_keep_their_content() {
    for (seed, kind) in (0..4).zip([Kind::Array, Kind::Object].into_iter().cycle()) {
        let (mut random, mut root, mut model) = (Random::new(seed), Node::empty(kind), Vec::new());
        for round in 0..24 {
            let earlier = (root.clone(), model.clone());
            for _ in 0..(10 << round.min(6)) {
                change(kind, &mut root, &mut model, round < 12, &mut random);
            }
            check(kind, &root, &model);
            check(kind, &earlier.0, &earlier.1);
        }
    }
}

/// A replica that loads a snapshot parses the text, so the text must keep every bit.
#[test]
fn floats_survive_their_text() {
    let mut random = Random::new(1);
    let floats = (0..50_000).map(|_| f64::from_bits(random.bits())).chain([-0.0, 1.0, 1e21, f64::MAX, 5e-324]);
    for float in floats.filter(|float| float.is_finite()) {
        let printed = text(&Node::of(Value::Number(Number::Float(float))));
        assert!(
            matches!(node(&printed).value(), Value::Number(Number::Float(read)) if read.to_bits() == float.to_bits())
        );
    }
}

#[test]
fn a_repeated_key_of_a_large_object_keeps_its_place_and_gets_its_last_value() {
    let members: Vec<String> = (0..3000).map(|at| format!(r#""{}":{at}"#, at % 2000)).collect();
    let model = (0..2000).map(|at| (at.to_string(), (if at < 1000 { at + 2000 } else { at }).to_string()));
    check(Kind::Object, &node(&format!("{{{}}}", members.join(","))), &model.collect::<Vec<_>>());
}

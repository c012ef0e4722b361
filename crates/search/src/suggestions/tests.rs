use std::collections::BTreeSet;

use keyspace::Random;

use super::*;

fn distance(one: &[char], other: &[char]) -> usize {
    match (one.split_first(), other.split_first()) {
        (Some((a, rest)), Some((b, others))) if a == b => distance(rest, others),
        (Some((_, rest)), Some((_, others))) => {
            1 + distance(rest, others).min(distance(rest, other)).min(distance(one, others))
        }
        _ => one.len() + other.len(),
    }
}

#[test]
fn completions_are_those_of_a_plain_model() {
    let mut random = Random::new(1);
    let mut word = |length_max| {
        let letters = ['a', 'A', 'b', 'é', 'É', char::MAX];
        (0..random.below(length_max)).map(|_| letters[random.below(letters.len())]).collect::<String>()
    };
    let (mut all, mut model) = (Suggestions::default(), BTreeSet::new());
    for round in 0..300 {
        let (added, removed, prefix) = (word(6), word(4), word(5).to_lowercase());
        all.insert(added.as_bytes(), Entry { score: 1.0, payload: Some(removed.as_bytes().into()) });
        model.insert(added);
        all.remove(removed.as_bytes());
        model.remove(&removed);
        let (letters, distance_max, mut found) = (Vec::from_iter(prefix.chars()), round % 2, BTreeSet::new());
        all.complete(&prefix, distance_max, || Ok(()), |one| assert!(found.insert((one.text, one.distance)))).unwrap();
        let least = |text: &String| {
            let text = Vec::from_iter(text.to_lowercase().chars());
            (0..=text.len()).map(|length| distance(&letters, &text[..length])).min().unwrap()
        };
        let expected = model.iter().map(|text| (text.as_bytes(), least(text))).filter(|one| one.1 <= distance_max);
        assert_eq!(found, expected.collect(), "{prefix}");
    }
    model.iter().for_each(|text| all.remove(text.as_bytes()));
    assert_eq!((all.len(), all.text_bytes), (0, 0));
}

#[test]
fn all_versions_of_redis_load() {
    let text = |text: &'static str| Field::Bytes(text.as_bytes().into());
    let newest = [Field::Integer(1), text("Word\0"), Field::Double(2.5), text("note\0"), Field::Integer(0)];
    for (version, payload) in [(0, "\0"), (1, "note\0"), (2, "note\0")] {
        let (value, mut saved) = (load(version, &newest[..3 + usize::from(version)]).unwrap(), Vec::new());
        value.save(&mut |field| saved.push(field.into_owned()));
        assert_eq!(saved, [&newest[..3], &[text(payload)]].concat());
    }
    assert!(load(1, &newest).is_err() && load(2, &newest[..4]).is_err());
}

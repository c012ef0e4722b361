use keyspace::Random;

use super::Coordinates::{Flat, Spherical};
use super::*;

fn relations(one: &str, other: &str, coordinates: Coordinates) -> Vec<&'static str> {
    let [one, other] = [one, other].map(|text| Shape::parse(text.as_bytes(), coordinates).unwrap());
    let holding = Relation::ALL.into_iter().filter(|relation| one.is(*relation, &other).unwrap());
    let names: Vec<_> = holding.map(Relation::name).collect();
    assert!(names == ["DISJOINT"] || one.bounds.overlaps(&other.bounds));
    names
}

#[test]
fn boundaries_and_holes_count_alike_in_both_coordinates() {
    let frame = "POLYGON((0 0, 0 10, 10 10, 10 0, 0 0), (4 4, 4 6, 6 6, 6 4, 4 4))";
    for (shape, expected) in [
        ("POINT(2 2)", &["WITHIN", "INTERSECTS"][..]),
        ("POINT(5 5)", &["DISJOINT"]),
        ("POINT(0 3.3)", &["INTERSECTS"]),
        ("POINT(7.7 0)", &["INTERSECTS"]),
        ("point (10 10)", &["INTERSECTS"]),
        ("POLYGON((0 0, 0 3, 3 0))", &["WITHIN", "INTERSECTS"]),
        ("POLYGON((10 1, 10 3, 12 2, 10 1))", &["INTERSECTS"]),
        ("POLYGON((-1 -1, 20 -1, 20 20, -1 20, -1 -1))", &["CONTAINS", "INTERSECTS"]),
        (frame, &["CONTAINS", "WITHIN", "INTERSECTS"]),
    ] {
        assert_eq!(relations(shape, frame, Flat), expected, "{shape}");
        assert_eq!(relations(shape, frame, Spherical), expected, "{shape}");
    }
}

#[test]
fn spherical_edges_are_great_circles() {
    let north = "POLYGON((-60 40, 60 40, 60 60, -60 60, -60 40))";
    let pacific = "POLYGON((170 -5, -170 -5, -170 5, 170 5, 170 -5))";
    let arctic = "POLYGON((0 80, 120 80, -120 80, 0 80))";
    for (point, polygon, is_within) in [
        ("POINT(0 45)", north, false),
        ("POINT(0 65)", north, true),
        ("POINT(180 0)", pacific, true),
        ("POINT(-179 0)", pacific, true),
        ("POINT(0 0)", pacific, false),
        ("POINT(33 90)", arctic, true),
    ] {
        assert_eq!(relations(point, polygon, Spherical).contains(&"WITHIN"), is_within, "{point}");
    }
    assert_eq!(relations("POINT(180 1)", "POINT(-180 1)", Spherical), ["INTERSECTS"]);
}

#[test]
fn invalid_shapes_are_refused_with_their_reason() {
    for (text, reason) in [
        ("LINESTRING(0 0, 1 1)", "unknown geometry type"),
        ("POINT(1 2) x", "parentheses"),
        ("POINT(1 2", "parentheses"),
        ("POINT(1 91)", "no longitude and latitude"),
        ("POINT(1e200 0)", "beyond"),
        ("POLYGON((0 0, 1 1, 0 0))", "fewer than three"),
        ("POLYGON((0 0, 2 2, 2 0, 0 2, 0 0))", "cross"),
        ("POLYGON((0 0, 0 9, 9 0, 0 0), (20 20, 20 21, 21 20, 20 20))", "hole"),
        ("POLYGON((0 0, 120 0, -120 0, 0 0))", "hemisphere"),
    ] {
        let why = Shape::parse(text.as_bytes(), Spherical).err().unwrap();
        assert!(why.contains(reason), "{text}: {why}");
    }
    for text in ["POINT()", "POINT(1)", "POINT(1 2 3)", "POINT(a b)", "POLYGON(())", "POLYGON()", "POINT EMPTY", ""] {
        assert!(Shape::parse(text.as_bytes(), Flat).is_err(), "{text}");
    }
}

/// The shapes lie on a small grid, so most of them share vertices or edges.
#[test]
fn the_relations_of_random_shapes_are_consistent() {
    let mut random = Random::new(1);
    for coordinates in [Flat, Spherical] {
        let mut valid = std::iter::repeat_with(|| {
            let count = 3 + random.below(4);
            let vertices: Vec<_> = (0..count).map(|_| format!("{} {}", random.below(4), random.below(4))).collect();
            format!("POLYGON(({}))", vertices.join(","))
        })
        .filter(|text| Shape::parse(text.as_bytes(), coordinates).is_ok());
        for _ in 0..1000 {
            let (one, other) = (valid.next().unwrap(), valid.next().unwrap());
            let (forth, back) = (relations(&one, &other, coordinates), relations(&other, &one, coordinates));
            assert_eq!(forth.contains(&"WITHIN"), back.contains(&"CONTAINS"), "{one} {other}");
            assert_eq!(forth == ["DISJOINT"], !back.contains(&"INTERSECTS"), "{one} {other}");
            assert_eq!(relations(&one, &one, coordinates), ["CONTAINS", "WITHIN", "INTERSECTS"], "{one}");
        }
    }
}

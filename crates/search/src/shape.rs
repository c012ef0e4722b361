//! The points and polygons of GEOSHAPE fields, and their relations.
//!
//! An edge is a straight line in FLAT coordinates, and an arc of a great circle in SPHERICAL ones. Two spherical shapes
//! are compared in a projection in which these arcs are straight (`shape/sphere.rs`).

mod sphere;
#[cfg(test)]
mod tests;
mod validity;

use std::borrow::Cow;
use std::str::FromStr as _;

use geo::{Coord, CoordsIter as _, Geometry, Intersects as _, Relate as _, RemoveRepeatedPoints as _};
use module_api::Outcome;
use wkt::Wkt;

use self::sphere::Cap;

const VERTICES_MAX: usize = 100_000;
/// Products of such coordinates do not overflow.
const COORDINATE_MAX: f64 = 1e100;

/// The option of a GEOSHAPE field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coordinates {
    Flat,
    /// A longitude and a latitude, in degrees.
    Spherical,
}

impl Coordinates {
    pub(crate) fn name(self) -> &'static str {
        ["FLAT", "SPHERICAL"][self as usize]
    }
}

/// What the shape of a document must be to the shape of a query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    Contains,
    Within,
    Disjoint,
    Intersects,
}

impl Relation {
    pub(crate) const ALL: [Self; 4] = [Self::Contains, Self::Within, Self::Disjoint, Self::Intersects];

    pub(crate) fn name(self) -> &'static str {
        ["CONTAINS", "WITHIN", "DISJOINT", "INTERSECTS"][self as usize]
    }
}

/// The least and the greatest value on each axis. A spherical shape lies on the unit sphere, and so has three.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Bounds(pub(crate) [(f64, f64); 3]);

impl Bounds {
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).all(|(one, other)| one.0 <= other.1 && other.0 <= one.1)
    }

    fn of_plane(geometry: &Geometry) -> Self {
        let extent = |axis: fn(Coord) -> f64| {
            let values = geometry.coords_iter().map(axis);
            values.fold((f64::MAX, f64::MIN), |(min, max), value| (min.min(value), max.max(value)))
        };
        Self([extent(|at| at.y), extent(|at| at.x), (0.0, 0.0)])
    }
}

/// A point, or a valid polygon.
#[derive(Clone, PartialEq)]
pub(crate) struct Shape {
    geometry: Geometry,
    pub(crate) bounds: Bounds,
    /// Set for a spherical shape.
    cap: Option<Cap>,
}

impl Shape {
    /// Parses well-known text. The error says why it is no valid shape.
    pub(crate) fn parse(text: &[u8], coordinates: Coordinates) -> Result<Self, Cow<'static, str>> {
        let geometry = geometry_of(text)?;
        let cap = (coordinates == Coordinates::Spherical).then(|| Cap::around(&geometry)).transpose()?;
        let plane = cap.map_or(Cow::Borrowed(&geometry), |cap| Cow::Owned(cap.project(&geometry)));
        if let Geometry::Polygon(polygon) = &*plane {
            validity::check(polygon).map_err(|why| format!("invalid geometry: {why}"))?;
        }
        let bounds = cap.map_or_else(|| Bounds::of_plane(&geometry), Cap::bounds);
        Ok(Self { geometry, bounds, cap })
    }

    pub(crate) fn vertex_count(&self) -> usize {
        self.geometry.coords_count()
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        size_of::<Self>() + self.vertex_count() * size_of::<Coord>()
    }

    /// Whether this shape has a relation to another one in the same coordinates. As in Redis, a point contains nothing,
    /// and a point on the boundary of a polygon is not within it.
    pub(crate) fn is(&self, relation: Relation, other: &Self) -> Outcome<bool> {
        let (own, others) = match (self.cap, other.cap) {
            (Some(one), Some(next)) if !one.overlaps(next) => return Ok(relation == Relation::Disjoint),
            (Some(one), Some(next)) => {
                let [own, others] = one.union(next)?.project_both([&self.geometry, &other.geometry]);
                (Cow::Owned(own), Cow::Owned(others))
            }
            _ => (Cow::Borrowed(&self.geometry), Cow::Borrowed(&other.geometry)),
        };
        Ok(match relation {
            Relation::Contains => contains(&own, &others),
            Relation::Within => contains(&others, &own),
            Relation::Disjoint => !intersect(&own, &others),
            Relation::Intersects => intersect(&own, &others),
        })
    }
}

fn contains(outer: &Geometry, inner: &Geometry) -> bool {
    match (outer, inner) {
        (Geometry::Polygon(outer), Geometry::Point(point)) => geo::Contains::contains(outer, point),
        (Geometry::Polygon(outer), Geometry::Polygon(inner)) => outer.relate(inner).is_contains(),
        _ => false,
    }
}

fn intersect(one: &Geometry, other: &Geometry) -> bool {
    match (one, other) {
        // `intersects` compares each edge with each other one.
        (Geometry::Polygon(one), Geometry::Polygon(other)) => one.relate(other).is_intersects(),
        (Geometry::Polygon(polygon), Geometry::Point(point)) | (Geometry::Point(point), Geometry::Polygon(polygon)) => {
            polygon.intersects(point)
        }
        _ => one == other,
    }
}

fn geometry_of(text: &[u8]) -> Result<Geometry, Cow<'static, str>> {
    let text = str::from_utf8(text).map_err(|_| "the text is not UTF-8")?.trim();
    let (name, body) = text.split_once('(').unwrap_or((text, ""));
    // This check also keeps nested collections from the parser, which is recursive.
    if !["POINT", "POLYGON"].iter().any(|known| name.trim_end().eq_ignore_ascii_case(known)) {
        return Err("unknown geometry type: only POINT and POLYGON in two dimensions are supported".into());
    }
    if body.bytes().filter(|byte| *byte == b',').count() >= VERTICES_MAX {
        return Err(format!("a polygon is limited to {VERTICES_MAX} vertices").into());
    }
    // The parser ignores what follows the last parenthesis.
    let mut depth = 1_i64;
    let end = body.bytes().position(|byte| {
        depth += i64::from(byte == b'(') - i64::from(byte == b')');
        depth == 0
    });
    if end.is_none_or(|end| end + 1 != body.len()) {
        return Err("the parentheses do not match".into());
    }
    let geometry = Geometry::try_from(Wkt::<f64>::from_str(text).map_err(|why| why.to_string())?)
        .map_err(|why| why.to_string())?;
    let is_usual = |at: Coord| at.x.abs() <= COORDINATE_MAX && at.y.abs() <= COORDINATE_MAX;
    match &geometry {
        _ if !geometry.coords_iter().all(is_usual) => Err("a coordinate is beyond 1e100".into()),
        Geometry::Point(_) => Ok(geometry),
        Geometry::Polygon(polygon) if geometry.coords_count() > 0 => Ok(polygon.remove_repeated_points().into()),
        _ => Err("the shape is empty".into()),
    }
}

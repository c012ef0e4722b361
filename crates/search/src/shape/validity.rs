//! Decides whether a polygon is valid. Apply does that, so the work has a bound, which the check of `geo` lacks.

use geo::coordinate_position::{CoordPos, coord_pos_relative_to_ring};
use geo::line_intersection::{LineIntersection, line_intersection};
use geo::{Area as _, Coord, Line, LineString, Polygon};

/// How many pairs of edges may be compared. Only edges that overlap on the x axis are.
const COMPARISONS_MAX: usize = 20_000_000;

const TOO_COMPLEX: &str = "the polygon is too complex: simplify it";

/// Rings may touch each other and themselves in points.
pub(super) fn check(polygon: &Polygon) -> Result<(), &'static str> {
    let rings = || [polygon.exterior()].into_iter().chain(polygon.interiors());
    if rings().any(|ring| ring.0.len() < 4) {
        return Err("a ring has fewer than three vertices");
    }
    let mut edges: Vec<Line> = rings().flat_map(LineString::lines).collect();
    let mut comparisons = polygon.interiors().len() * edges.len();
    let left = |edge: &Line| edge.start.x.min(edge.end.x);
    edges.sort_by(|one, other| left(one).total_cmp(&left(other)));
    for (at, edge) in edges.iter().enumerate() {
        let right = edge.start.x.max(edge.end.x);
        for other in edges[at + 1..].iter().take_while(|other| left(other) <= right) {
            comparisons += 1;
            if comparisons > COMPARISONS_MAX {
                return Err(TOO_COMPLEX);
            }
            match line_intersection(*edge, *other) {
                Some(LineIntersection::SinglePoint { is_proper: true, .. }) => return Err("two edges cross"),
                Some(LineIntersection::Collinear { intersection }) if intersection.start != intersection.end => {
                    return Err("two edges overlap");
                }
                _ => (),
            }
        }
    }
    for (number, hole) in polygon.interiors().iter().enumerate() {
        let middle: Coord = (hole.0[0] + hole.0[1]) / 2.0;
        let mut others = polygon.interiors().iter().enumerate().filter(|(other, _)| *other != number);
        if coord_pos_relative_to_ring(middle, polygon.exterior()) == CoordPos::Outside
            || others.any(|(_, other)| coord_pos_relative_to_ring(middle, other) == CoordPos::Inside)
        {
            return Err("a hole is outside the polygon");
        }
    }
    if polygon.unsigned_area() > 0.0 { Ok(()) } else { Err("the polygon has no area") }
}

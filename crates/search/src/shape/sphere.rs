//! Shapes on a sphere. The gnomonic projection maps a hemisphere onto a plane, and its great circles onto straight lines.

use std::f64::consts::PI;

use geo::{Coord, CoordsIter as _, Geometry, Line, LineString, MapCoords as _, Polygon};
use module_api::Outcome;

use super::Bounds;
use crate::error::bad_query;

/// The greatest angle between the centre of a projection and a vertex.
const RADIUS_MAX: f64 = 89.0 * PI / 180.0;
/// More than the rounding errors of an angle: six centimetres on the earth.
const MARGIN: f64 = 1e-8;
/// A vertex that is this near to an edge in a projection lies on it: six micrometres on the earth.
const SNAP_DISTANCE: f64 = 1e-12;

type Direction = [f64; 3];

/// A circle on the sphere that contains a shape.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Cap {
    centre: Direction,
    /// An angle.
    radius: f64,
}

impl Cap {
    pub(super) fn around(geometry: &Geometry) -> Result<Self, &'static str> {
        if geometry.coords_iter().any(|at| at.x.abs() > 360.0 || at.y.abs() > 90.0) {
            return Err("a SPHERICAL coordinate is no longitude and latitude: use FLAT for other numbers");
        }
        let directions: Vec<Direction> = geometry.coords_iter().map(direction).collect();
        let middle = |axis: usize| {
            let values = || directions.iter().map(|direction| direction[axis]);
            values().fold(f64::MAX, f64::min) + values().fold(f64::MIN, f64::max)
        };
        let around = |centre: Direction| {
            let radius = directions.iter().map(|one| angle(centre, *one)).max_by(f64::total_cmp)?;
            (radius.abs() <= RADIUS_MAX).then_some(Self { centre, radius: radius + MARGIN })
        };
        let mean = [0, 1, 2].map(|axis| directions.iter().skip(1).map(|direction| direction[axis]).sum());
        let caps = [[0, 1, 2].map(middle), mean].into_iter().filter_map(|centre| around(unit(centre)));
        caps.min_by(|one, other| one.radius.total_cmp(&other.radius))
            .ok_or("a SPHERICAL polygon must lie well within one hemisphere")
    }

    /// The first axis points north.
    pub(super) fn bounds(self) -> Bounds {
        Bounds(self.centre.map(|value| (value - self.radius, value + self.radius)))
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        angle(self.centre, other.centre) <= self.radius + other.radius
    }

    /// The least cap around both.
    pub(super) fn union(self, other: Self) -> Outcome<Self> {
        let (small, large) = if self.radius < other.radius { (self, other) } else { (other, self) };
        let apart = angle(small.centre, large.centre);
        if apart + small.radius <= large.radius + MARGIN {
            return Ok(large);
        }
        let radius = (apart + small.radius + large.radius) / 2.0;
        if radius > RADIUS_MAX {
            return Err(bad_query("The shapes of the query and of a document cover more than a hemisphere together"));
        }
        let shift = radius - large.radius;
        let weights = [libm::sin(apart - shift), libm::sin(shift)];
        let centre = unit([0, 1, 2].map(|axis| weights[0] * large.centre[axis] + weights[1] * small.centre[axis]));
        Ok(Self { centre, radius })
    }

    /// Projects a shape within the cap onto the plane that touches the sphere in the cap's centre.
    pub(super) fn project(self, geometry: &Geometry) -> Geometry {
        let helper = if self.centre[0].abs() < 0.5 { [1.0, 0.0, 0.0] } else { [0.0, 1.0, 0.0] };
        let across = unit(cross(helper, self.centre));
        let along = cross(self.centre, across);
        let project = |at: Coord| {
            let (at, height) = (direction(at), dot(direction(at), self.centre));
            Coord { x: dot(at, across) / height, y: dot(at, along) / height }
        };
        match geometry {
            Geometry::Polygon(polygon) => polygon.map_coords(project).into(),
            Geometry::Point(point) => point.map_coords(project).into(),
            _ => unreachable!("a shape is a point or a polygon"),
        }
    }

    /// Projects two shapes. A vertex on an edge of the other shape, such as on a meridian, becomes a vertex of that edge
    /// too. Otherwise rounding would move it to either side.
    pub(super) fn project_both(self, shapes: [&Geometry; 2]) -> [Geometry; 2] {
        let [one, other] = shapes.map(|shape| self.project(shape));
        [with_vertices_of(&one, &other), with_vertices_of(&other, &one)]
    }
}

fn with_vertices_of(shape: &Geometry, other: &Geometry) -> Geometry {
    let Geometry::Polygon(polygon) = shape else { return shape.clone() };
    let mut vertices: Vec<Coord> = other.coords_iter().collect();
    vertices.sort_by(|one, next| one.x.total_cmp(&next.x));
    let split = |ring: &LineString| {
        let mut all = Vec::with_capacity(ring.0.len());
        for edge in ring.lines() {
            let (left, right) = (edge.start.x.min(edge.end.x), edge.start.x.max(edge.end.x));
            let near = &vertices[vertices.partition_point(|at| at.x < left - SNAP_DISTANCE)..];
            let near = near.iter().take_while(|at| at.x <= right + SNAP_DISTANCE);
            let mut on_edge: Vec<_> = near.filter_map(|at| Some((place_on(edge, *at)?, *at))).collect();
            on_edge.sort_by(|one, next| one.0.total_cmp(&next.0));
            all.push(edge.start);
            all.extend(on_edge.into_iter().map(|(_, at)| at));
        }
        all.dedup();
        LineString(all)
    };
    Polygon::new(split(polygon.exterior()), polygon.interiors().iter().map(split).collect()).into()
}

/// How far a point is along an edge, if it lies on the edge and is none of its ends.
fn place_on(edge: Line, point: Coord) -> Option<f64> {
    let (step, offset) = (edge.delta(), point - edge.start);
    let length = (step.x * step.x + step.y * step.y).sqrt();
    let along = (step.x * offset.x + step.y * offset.y) / length;
    let aside = (step.x * offset.y - step.y * offset.x) / length;
    (aside.abs() <= SNAP_DISTANCE && along > 0.0 && along < length && point != edge.end).then_some(along)
}

/// Every spelling of a place, such as 180 and -180, or any longitude at a pole, gives the same direction.
fn direction(at: Coord) -> Direction {
    let longitude = if at.x > 180.0 || at.x <= -180.0 { at.x - 360_f64.copysign(at.x) } else { at.x }.to_radians();
    let ring = if at.y.abs() == 90.0 { 0.0 } else { libm::cos(at.y.to_radians()) };
    [libm::sin(at.y.to_radians()), ring * libm::cos(longitude), ring * libm::sin(longitude)]
}

fn dot(one: Direction, other: Direction) -> f64 {
    one[0] * other[0] + one[1] * other[1] + one[2] * other[2]
}

fn cross(one: Direction, other: Direction) -> Direction {
    [(1, 2), (2, 0), (0, 1)].map(|(first, second)| one[first] * other[second] - one[second] * other[first])
}

fn unit(vector: Direction) -> Direction {
    vector.map(|value| value / dot(vector, vector).sqrt())
}

fn angle(one: Direction, other: Direction) -> f64 {
    let normal = cross(one, other);
    libm::atan2(dot(normal, normal).sqrt(), dot(one, other))
}

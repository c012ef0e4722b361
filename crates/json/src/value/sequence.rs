//! A copy-on-write B-tree of the items of one container, addressed by position.
//!
//! Each subtree knows its item count, so a position is found in O(log n). Neighbouring runs are merged while they fit
//! into [`packed::BYTES_MAX`]. Branches split when they are full and vanish when they are empty; they do not merge.

use std::slice;
use std::sync::Arc;

use super::{Kind, Node, Value, packed};

const FANOUT: usize = 32;
/// The memory of a subtree beyond its packed bytes: its place in its parent, the head of its `Arc`, and on average the
/// allocator's rounding.
const OVERHEAD_BYTES: usize = size_of::<Tree>() + 16 + 48;

/// The sums over a subtree.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) count: usize,
    /// The packed length of the items.
    pub(super) size: usize,
    pub(super) allocated_bytes: usize,
}

impl Totals {
    fn of(trees: &[Tree]) -> Self {
        trees.iter().fold(Self::default(), |sum, Tree { totals, .. }| Self {
            count: sum.count + totals.count,
            size: sum.size + totals.size,
            allocated_bytes: sum.allocated_bytes + totals.allocated_bytes,
        })
    }
}

/// A subtree with at least one item.
#[derive(Clone)]
pub(crate) struct Tree {
    totals: Totals,
    shape: Shape,
}

#[derive(Clone)]
enum Shape {
    Run(Arc<[u8]>),
    /// The key and the value of one item that is too large for a run.
    Single(Arc<(Box<[u8]>, Node)>),
    Branch(Arc<Vec<Tree>>),
}

impl Tree {
    /// A leaf with `count` packed items.
    pub(crate) fn run(bytes: &[u8], count: usize) -> Self {
        let totals = Totals { count, size: bytes.len(), allocated_bytes: bytes.len() + OVERHEAD_BYTES };
        Self { totals, shape: Shape::Run(bytes.into()) }
    }

    /// A leaf with one item.
    pub(crate) fn item(kind: Kind, key: &[u8], node: &Node) -> Self {
        let value = node.value();
        let key_bytes = if kind == Kind::Object { Value::String(key).size() } else { 0 };
        match node {
            Node::Packed(bytes) if bytes.len() <= packed::BYTES_MAX => {
                let mut run = Vec::with_capacity(key_bytes + bytes.len());
                if kind == Kind::Object {
                    packed::write(&mut run, Value::String(key));
                }
                run.extend_from_slice(bytes);
                Self::run(&run, 1)
            }
            _ => {
                let allocated_bytes = key_bytes + value.allocated_bytes() + 2 * OVERHEAD_BYTES;
                let totals = Totals { count: 1, size: key_bytes + value.size(), allocated_bytes };
                Self { totals, shape: Shape::Single(Arc::new((key.into(), node.clone()))) }
            }
        }
    }

    fn branch(children: Vec<Self>) -> Self {
        let mut totals = Totals::of(&children);
        totals.allocated_bytes += OVERHEAD_BYTES;
        Self { totals, shape: Shape::Branch(Arc::new(children)) }
    }
}

/// Puts trees below as few branches as possible, of about equal length.
fn group(trees: Vec<Tree>) -> Vec<Tree> {
    let count = trees.len().div_ceil(FANOUT);
    let mut trees = trees.into_iter();
    let next = |left: usize| {
        let length = trees.len().div_ceil(left);
        Tree::branch(trees.by_ref().take(length).collect())
    };
    (1..=count).rev().map(next).collect()
}

/// The root of the B-tree.
#[derive(Clone)]
pub(super) struct Sequence {
    pub(super) kind: Kind,
    pub(super) totals: Totals,
    children: Vec<Tree>,
}

impl Sequence {
    pub(super) fn new(kind: Kind, mut children: Vec<Tree>) -> Self {
        while children.len() > FANOUT {
            children = group(children);
        }
        while let [Tree { shape: Shape::Branch(only), .. }] = &children[..] {
            children = only.to_vec();
        }
        children.shrink_to_fit();
        Self { kind, totals: Totals::of(&children), children }
    }

    /// The bytes of all items, if they are in at most one run.
    pub(super) fn as_run(&self) -> Option<&[u8]> {
        match &self.children[..] {
            [] => Some(&[]),
            [Tree { shape: Shape::Run(run), .. }] => Some(run),
            _ => None,
        }
    }

    pub(super) fn iter(&self) -> Iter<'_> {
        Iter { kind: self.kind, run: &[], branches: vec![self.children.iter()] }
    }

    /// The key and the value at a position.
    pub(super) fn at(&self, mut position: usize) -> Option<(&[u8], Value<'_>)> {
        let mut children = (position < self.totals.count).then_some(&self.children)?;
        loop {
            let index;
            (index, position) = locate(children, position);
            match &children[index].shape {
                Shape::Branch(below) => children = below,
                Shape::Single(item) => return Some((&item.0, item.1.value())),
                Shape::Run(run) => {
                    return Iter::of_run(self.kind, &run[packed::offset_of(self.kind, run, position)..]).next();
                }
            }
        }
    }

    /// Removes the item at `position` if `removes` is set, and inserts the leaf `new` at that position.
    pub(super) fn splice(&mut self, position: usize, removes: bool, new: Option<Tree>) {
        assert!(position + usize::from(removes) <= self.totals.count, "the caller has checked the position");
        let mut children = std::mem::take(&mut self.children);
        splice(self.kind, &mut children, position, removes, new);
        *self = Self::new(self.kind, children);
    }
}

/// The child that has `position`, and the position within it. The end belongs to the last child.
fn locate(children: &[Tree], mut position: usize) -> (usize, usize) {
    let mut index = 0;
    while index + 1 < children.len() && position >= children[index].totals.count {
        (index, position) = (index + 1, position - children[index].totals.count);
    }
    (index, position)
}

fn splice(kind: Kind, children: &mut Vec<Tree>, position: usize, removes: bool, new: Option<Tree>) {
    if children.is_empty() {
        return children.extend(new);
    }
    let (index, position) = locate(children, position);
    let old = children.remove(index);
    let pieces: Vec<Tree> = match old.shape {
        Shape::Branch(below) => {
            let mut below = Arc::unwrap_or_clone(below);
            splice(kind, &mut below, position, removes, new);
            group(below)
        }
        Shape::Run(run) => {
            let (before, rest) = run.split_at(packed::offset_of(kind, &run, position));
            let after = &rest[packed::offset_of(kind, rest, removes.into())..];
            let leaf = |bytes: &[u8], count| (count > 0).then(|| Tree::run(bytes, count));
            let after_count = old.totals.count - position - usize::from(removes);
            [leaf(before, position), new, leaf(after, after_count)].into_iter().flatten().collect()
        }
        Shape::Single(_) if removes => new.into_iter().collect(),
        Shape::Single(_) if position == 0 => new.into_iter().chain([old]).collect(),
        Shape::Single(_) => [old].into_iter().chain(new).collect(),
    };
    children.splice(index..index, pieces);
    children.dedup_by(|next, previous| merge(previous, next));
}

/// Appends the run `next` to the run `previous`, if they are runs and fit together.
fn merge(previous: &mut Tree, next: &Tree) -> bool {
    let (Shape::Run(first), Shape::Run(second)) = (&previous.shape, &next.shape) else { return false };
    let fits = first.len() + second.len() <= packed::BYTES_MAX - packed::CONTAINER_HEAD_BYTES;
    if fits {
        *previous = Tree::run(&[&**first, second].concat(), previous.totals.count + next.totals.count);
    }
    fits
}

/// The keys and values of a container, in order.
pub(crate) struct Iter<'a> {
    kind: Kind,
    /// The rest of the current run.
    run: &'a [u8],
    /// The remaining children of each branch above the current leaf.
    branches: Vec<slice::Iter<'a, Tree>>,
}

impl<'a> Iter<'a> {
    pub(super) fn of_run(kind: Kind, run: &'a [u8]) -> Self {
        Self { kind, run, branches: Vec::new() }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a [u8], Value<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        while self.run.is_empty() {
            match self.branches.last_mut()?.next().map(|tree| &tree.shape) {
                None => drop(self.branches.pop()),
                Some(Shape::Branch(below)) => self.branches.push(below.iter()),
                Some(Shape::Single(item)) => return Some((&item.0, item.1.value())),
                Some(Shape::Run(run)) => self.run = run,
            }
        }
        let (key, rest) = packed::read_key(self.kind, self.run);
        let (value, rest) = packed::read(rest);
        self.run = rest;
        Some((key, value))
    }
}

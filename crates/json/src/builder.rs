//! Builds a value from the events of a parser, in one pass and without a tree of temporary values.

use crate::limits::{DEPTH_MAX, DOCUMENT_BYTES_MAX, TOO_DEEP, TOO_LARGE};
use crate::value::{Container, Kind, Node, Tree, Value, packed};

/// The text of the error reply.
pub(crate) type Built<T = ()> = Result<T, &'static str>;

/// Takes one value: a call of `scalar`, or `begin`, the items and `end`. Each member of an object begins with `key`.
pub(crate) struct Builder {
    /// For each open container: room for its head, and its items that are not in a leaf yet.
    buffer: Vec<u8>,
    open: Vec<Open>,
    /// The hashes of the keys of all open objects.
    hashes: Vec<u32>,
    /// The size of everything so far.
    size: usize,
    root: Option<Node>,
}

struct Open {
    kind: Kind,
    /// Where the pending run begins in the buffer, and how many complete items it has.
    run_start: usize,
    run_count: usize,
    /// Where the current item begins in the buffer.
    item_start: usize,
    hashes_start: usize,
    leaves: Vec<Tree>,
}

impl Open {
    /// Moves the complete items of the pending run into a leaf, and drops the rest.
    fn flush(&mut self, buffer: &mut Vec<u8>) {
        if self.run_count > 0 {
            self.leaves.push(Tree::run(&buffer[self.run_start..self.item_start], self.run_count));
        }
        buffer.truncate(self.run_start);
        (self.run_count, self.item_start) = (0, self.run_start);
    }
}

impl Builder {
    /// `input_bytes` is the length of the parser's input.
    pub(crate) fn new(input_bytes: usize) -> Self {
        let buffer = Vec::with_capacity((input_bytes + 16).min(4 * packed::BYTES_MAX));
        Self { buffer, open: Vec::new(), hashes: Vec::new(), size: 0, root: None }
    }

    pub(crate) fn scalar(&mut self, value: Value<'_>) -> Built {
        let size = value.size();
        self.grow(size)?;
        if size > packed::BYTES_MAX {
            self.add_node(Node::of(value));
        } else {
            packed::write(&mut self.buffer, value);
            self.add_packed();
        }
        Ok(())
    }

    pub(crate) fn key(&mut self, key: &[u8]) -> Built {
        self.grow(Value::String(key).size())?;
        packed::write(&mut self.buffer, Value::String(key));
        // FNV-1a. A collision costs only the slow path of `end`.
        self.hashes
            .push(key.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)));
        Ok(())
    }

    pub(crate) fn begin(&mut self, kind: Kind) -> Built {
        if self.open.len() == DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        self.grow(packed::CONTAINER_HEAD_BYTES)?;
        self.buffer.extend([0; packed::CONTAINER_HEAD_BYTES]);
        let (run_start, hashes_start) = (self.buffer.len(), self.hashes.len());
        self.open.push(Open { kind, run_start, run_count: 0, item_start: run_start, hashes_start, leaves: Vec::new() });
        Ok(())
    }

    pub(crate) fn end(&mut self) {
        let mut open = self.open.pop().expect("a container is open");
        let hashes = &mut self.hashes[open.hashes_start..];
        hashes.sort_unstable();
        let may_repeat_keys = hashes.windows(2).any(|pair| pair[0] == pair[1]);
        self.hashes.truncate(open.hashes_start);
        let head = open.run_start - packed::CONTAINER_HEAD_BYTES;
        if open.leaves.is_empty() && !may_repeat_keys && self.buffer.len() - head <= packed::BYTES_MAX {
            let filled = packed::container_head(open.kind, self.buffer.len() - open.run_start);
            self.buffer[head..open.run_start].copy_from_slice(&filled);
            return self.add_packed();
        }
        open.flush(&mut self.buffer);
        self.buffer.truncate(head);
        let container = Container::new(open.kind, open.leaves);
        self.add_node(if may_repeat_keys { without_repeated_keys(container) } else { container }.into_node());
    }

    pub(crate) fn finish(self) -> Node {
        self.root.unwrap_or_else(|| Node::Packed(self.buffer.into()))
    }

    fn grow(&mut self, size: usize) -> Built {
        self.size += size;
        if self.size > DOCUMENT_BYTES_MAX { Err(TOO_LARGE) } else { Ok(()) }
    }

    /// Completes an item whose value is at the end of the buffer.
    fn add_packed(&mut self) {
        let Some(open) = self.open.last_mut() else { return };
        (open.run_count, open.item_start) = (open.run_count + 1, self.buffer.len());
        if self.buffer.len() - open.run_start >= packed::BYTES_MAX {
            open.flush(&mut self.buffer);
        }
    }

    /// Completes an item with a value that is not in the buffer.
    fn add_node(&mut self, node: Node) {
        let Some(open) = self.open.last_mut() else { return self.root = Some(node) };
        let leaf = Tree::item(open.kind, packed::read_key(open.kind, &self.buffer[open.item_start..]).0, &node);
        open.flush(&mut self.buffer);
        open.leaves.push(leaf);
    }
}

/// As in Redis, a repeated key keeps its first position and gets its last value.
fn without_repeated_keys(object: Container) -> Container {
    let mut keys: Vec<&[u8]> = object.iter().map(|(key, _)| key).collect();
    keys.sort_unstable();
    if keys.windows(2).all(|pair| pair[0] != pair[1]) {
        return object;
    }
    let mut distinct = Container::new(Kind::Object, Vec::new());
    object.iter().for_each(|(key, value)| distinct.set_member(key, &Node::of(value)));
    distinct
}

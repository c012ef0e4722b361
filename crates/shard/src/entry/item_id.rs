//! The name of an item in a shard's log, as operators read and write it.

use std::fmt;
use std::str::FromStr;

/// An item of a shard's log. `57.3` is the third item of the entry with index 57.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ItemId {
    /// The log index of the entry.
    pub index: u64,
    /// Counts from 1. 0 stands for the entry's own work, such as the removal of expired keys.
    pub number: u32,
}

impl fmt::Display for ItemId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.index, self.number)
    }
}

impl FromStr for ItemId {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (index, number) = text.split_once('.').ok_or(())?;
        Ok(Self { index: index.parse().map_err(drop)?, number: number.parse().map_err(drop)? })
    }
}

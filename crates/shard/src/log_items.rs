//! Lists the items of a shard's log for an operator, without running them.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write as _;

use bytes::{Buf as _, Bytes};
use resp::{ArgumentRanges, Arguments};

use crate::entry::effects::Effect;
use crate::entry::item_id::ItemId;
use crate::entry::{EntryError, EntryKind, Header, Item, Reader, entry_time_ms};

/// An item shows this many commands, a command this many arguments, and an argument this many bytes.
const SHOWN_COMMANDS: usize = 4;
const SHOWN_ARGUMENTS: usize = 8;
const SHOWN_BYTES: usize = 100;

/// What an item is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ItemKind {
    /// A client's command.
    Command,
    /// A client's MULTI.
    Transaction {
        /// The client has watched keys.
        is_watching: bool,
    },
    /// The writes of a script, command or transaction that the leader has evaluated.
    Effects,
    /// A step of a transaction across shards.
    Step,
    /// Cairn's own work, or a command of an import. The text says which.
    Internal(&'static str),
}

/// One item of the log.
#[derive(Clone, Debug)]
pub struct LogItem {
    /// Where the item is.
    pub id: ItemId,
    /// The time of its entry, in ms since 1970.
    pub time_ms: u64,
    kind: ItemKind,
    /// The names of its commands, in upper case.
    names: BTreeSet<Vec<u8>>,
    command_count: usize,
    shown: Vec<String>,
}

impl LogItem {
    fn new(id: ItemId, time_ms: u64, kind: ItemKind) -> Self {
        Self { id, time_ms, kind, names: BTreeSet::new(), command_count: 0, shown: Vec::new() }
    }

    fn add(&mut self, database: u8, command: Arguments<'_>) {
        self.names.insert(command.name().to_ascii_uppercase());
        self.command_count += 1;
        if self.shown.len() < SHOWN_COMMANDS {
            self.shown.push(show_command(database, command));
        }
    }

    /// Whether one of the item's commands has this name.
    pub fn has_command(&self, name: &str) -> bool {
        self.names.iter().any(|known| known.eq_ignore_ascii_case(name.as_bytes()))
    }

    /// Whether the item holds a client's commands, and nothing that other shards rely on.
    pub fn can_be_skipped(&self) -> bool {
        !matches!(self.kind, ItemKind::Step | ItemKind::Internal(_))
    }

    /// Whether the log holds a result that the leader has computed from earlier items: writes, or the revisions of
    /// watched keys.
    pub fn depends_on_earlier_items(&self) -> bool {
        match self.kind {
            ItemKind::Effects => self.command_count > 0,
            ItemKind::Transaction { is_watching } => is_watching,
            ItemKind::Step => true,
            ItemKind::Command | ItemKind::Internal(_) => false,
        }
    }

    /// Describes the item in one line of bounded length.
    pub fn describe(&self) -> String {
        let mut commands = self.shown.join("; ");
        if self.command_count > self.shown.len() {
            let _ = write!(commands, "; and {} more", self.command_count - self.shown.len());
        }
        match self.kind {
            ItemKind::Command => commands,
            ItemKind::Transaction { is_watching: false } => format!("MULTI: {commands}"),
            ItemKind::Transaction { is_watching: true } => format!("MULTI after WATCH: {commands}"),
            ItemKind::Effects if commands.is_empty() => "evaluated, without writes".to_owned(),
            ItemKind::Effects => format!("evaluated: {commands}"),
            ItemKind::Step => "(a step of a transaction across shards)".to_owned(),
            ItemKind::Internal(what) => format!("({what}) {commands}").trim_end().to_owned(),
        }
    }
}

fn show_command(database: u8, command: Arguments<'_>) -> String {
    let show = |word: &[u8]| match word.len() {
        1..=SHOWN_BYTES if word.iter().all(|byte| byte.is_ascii_graphic() && !b"\"';\\".contains(byte)) => {
            word.escape_ascii().to_string()
        }
        0..=SHOWN_BYTES => format!("\"{}\"", word.escape_ascii()),
        length => format!("\"{}\"...({length} bytes)", word[..SHOWN_BYTES].escape_ascii()),
    };
    let mut words: Vec<String> = command.iter().take(SHOWN_ARGUMENTS).map(show).collect();
    if command.len() > SHOWN_ARGUMENTS {
        words.push(format!("...({} arguments)", command.len() - 1));
    }
    if database > 0 {
        words.insert(0, format!("[db {database}]"));
    }
    words.join(" ")
}

/// Reads the entries of one log, in order.
#[derive(Default)]
pub struct LogItems {
    /// The effects that wait for the last entry of their batch.
    parts: VecDeque<Bytes>,
}

impl LogItems {
    /// Lists the items of the next entry. Raft's own entries are empty.
    pub fn of_entry(&mut self, index: u64, payload: &Bytes) -> Vec<LogItem> {
        let mut items = Vec::new();
        if !payload.is_empty() && self.read(index, payload, &mut items).is_err() {
            let kind = ItemKind::Internal("an entry that this version cannot read");
            items.push(LogItem::new(ItemId { index, number: 0 }, entry_time_ms(payload).unwrap_or(0), kind));
        }
        items
    }

    fn read(&mut self, index: u64, payload: &Bytes, items: &mut Vec<LogItem>) -> Result<(), EntryError> {
        let mut ranges = ArgumentRanges::default();
        let (header, mut reader) = Reader::open(payload, &mut ranges)?;
        if let Some(what) = internal_work(&header) {
            items.push(LogItem::new(ItemId { index, number: 0 }, header.now_ms, ItemKind::Internal(what)));
            return Ok(());
        }
        if header.kind == EntryKind::Import {
            reader.array()?;
        } else if header.kind != EntryKind::Commands {
            let (earlier_parts, effects) = reader.take_part()?;
            self.parts.truncate(earlier_parts as usize);
            // Apply ignores an entry whose earlier parts are missing.
            if self.parts.len() < earlier_parts as usize {
                return Ok(());
            }
            self.parts.push_back(payload.slice_ref(effects));
        }
        let count = if header.kind == EntryKind::EffectsPart { 0 } else { header.items };
        for number in 1..=count {
            items.push(self.read_item(ItemId { index, number }, &header, &mut reader)?);
        }
        Ok(())
    }

    fn read_item(&mut self, id: ItemId, header: &Header, reader: &mut Reader<'_>) -> Result<LogItem, EntryError> {
        let head = reader.item()?;
        let kind = match &head {
            _ if header.kind == EntryKind::Import => ItemKind::Internal("import"),
            Item::Command => ItemKind::Command,
            Item::Transaction { preconditions, .. } => ItemKind::Transaction { is_watching: !preconditions.is_empty() },
            Item::Evaluated { .. } => ItemKind::Effects,
            Item::Step(_) => ItemKind::Step,
            Item::Close(_) => ItemKind::Internal("the end of a proxy's request"),
        };
        let mut item = LogItem::new(id, header.now_ms, kind);
        for _ in 0..head.commands() {
            let (head, command) = reader.command()?;
            item.add(head.database, command);
        }
        if let Item::Evaluated { effects, .. } = head {
            let mut ranges = ArgumentRanges::default();
            (0..effects).try_for_each(|_| self.read_effect(&mut item, &mut ranges))?;
        }
        Ok(item)
    }

    fn read_effect(&mut self, item: &mut LogItem, ranges: &mut ArgumentRanges) -> Result<(), EntryError> {
        let part = self.parts.front_mut().ok_or(EntryError::Malformed("its effects are cut off"))?;
        let mut reader = Reader::of_items(part, ranges);
        if let Effect::Command(command) = reader.effect()? {
            item.add(command.database, command.arguments);
        }
        let length = part.len() - reader.rest().len();
        part.advance(length);
        self.parts.pop_front_if(|part| part.is_empty());
        Ok(())
    }
}

/// What an entry without commands of clients does; `None` for any other entry.
fn internal_work(header: &Header) -> Option<&'static str> {
    Some(match header.kind {
        _ if header.is_eviction() => "eviction",
        EntryKind::Commands | EntryKind::Evaluated | EntryKind::EffectsPart | EntryKind::Import => return None,
        EntryKind::Settings => "settings",
        EntryKind::Fence => "slots",
        EntryKind::Functions => "functions, indexes and modules",
        EntryKind::SlotMigrations => "slot migration",
        EntryKind::Users => "users",
        EntryKind::Feed => "change feed",
        EntryKind::Check => "check",
    })
}

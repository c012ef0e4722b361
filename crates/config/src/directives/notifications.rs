//! The directives about keyspace notifications and client tracking.

use keyspace::EventClasses;

use crate::params::{DirectiveScope, Param, ParamKind};
use crate::table::integer;

pub(crate) const EVENTS: Param = Param::new(
    "notify-keyspace-events",
    DirectiveScope::Node,
    ParamKind::Words {
        usage: "letters",
        get: |s| vec![s.notify_keyspace_events.to_string()],
        set: |s, w| {
            let classes = EventClasses::parse(w.join(" ").as_bytes());
            s.notify_keyspace_events = classes.ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")?;
            Ok(())
        },
    },
    "",
    "Which keyspace notifications are published: K for keyspace events, E for keyevent events, S, T, I or V for the \
     fields of hashes, plus the event classes (A for most of them); empty for none.",
);

pub(crate) const TRACKED_KEYS: Param = Param::new(
    "tracking-table-max-keys",
    DirectiveScope::Node,
    integer(0, i64::MAX, |s| s.tracking_table_max_keys as i64, |s, v| s.tracking_table_max_keys = v as u64),
    "1000000",
    "Maximum number of keys in the CLIENT TRACKING table; 0 for no limit.",
);

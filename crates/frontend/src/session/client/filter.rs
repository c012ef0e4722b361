//! The filters of CLIENT LIST and CLIENT KILL, as in Valkey 9.1: pairs of an option and a value. The prefix NOT-
//! negates most of them.

use resp::{Arguments, ErrorLine};

use crate::client::registry::{Client, Summary};

/// All flag letters of Valkey's CLIENT LIST. Cairn's clients can have only some of them.
const FLAG_LETTERS: &[u8] = b"bcdeirtuxABEIMNOPRSTU";

/// A parsed filter that selects clients.
#[derive(Default)]
pub(crate) struct ClientFilter {
    required: Conditions,
    excluded: Conditions,
    /// The client connected at least this many seconds ago.
    age_seconds: Option<u64>,
    /// The client last sent something at least this many seconds ago.
    idle_seconds: Option<u64>,
    /// SKIPME: whether the client that asks is left out.
    skip_me: Option<bool>,
}

/// The kinds of clients that TYPE names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientType {
    /// Clients without subscriptions.
    Normal,
    /// Clients with subscriptions.
    Subscriber,
    /// Consumers of the change feed. The node's own replicas connect to another port, and are not listed.
    Replica,
    /// Matches no client: a master never connects to this node as a client.
    Master,
}

/// Conditions that clients must meet, or must not meet.
#[derive(Default)]
struct Conditions {
    ids: Option<Vec<u64>>,
    kind: Option<ClientType>,
    user: Option<Vec<u8>>,
    address: Option<Vec<u8>>,
    local_address: Option<Vec<u8>>,
    ip: Option<Vec<u8>>,
    name: Option<Vec<u8>>,
    lib_name: Option<Vec<u8>>,
    lib_version: Option<Vec<u8>>,
    flags: Option<Vec<u8>>,
    database: Option<usize>,
    capabilities: Option<Vec<u8>>,
}

impl ClientFilter {
    /// Parses the filter options that follow `CLIENT LIST` or `CLIENT KILL`.
    pub(crate) fn parse(arguments: Arguments<'_>, databases: u32) -> Result<Self, ErrorLine> {
        let mut filter = Self::default();
        let mut at = 2;
        while let Some(option) = arguments.get(at) {
            let Some(value) = arguments.get(at + 1) else { return Err(syntax()) };
            at += 2;
            let option = option.to_ascii_lowercase();
            match option.as_slice() {
                b"maxage" => filter.age_seconds = Some(positive("maxage", value)?),
                b"idle" => filter.idle_seconds = Some(positive("idle", value)?),
                b"skipme" if value.eq_ignore_ascii_case(b"yes") => filter.skip_me = Some(true),
                b"skipme" if value.eq_ignore_ascii_case(b"no") => filter.skip_me = Some(false),
                _ => {
                    let (conditions, bare) = match option.strip_prefix(b"not-") {
                        Some(bare) => (&mut filter.excluded, bare),
                        None => (&mut filter.required, option.as_slice()),
                    };
                    if bare == b"id" {
                        at = conditions.take_ids(arguments, at - 1)?;
                    } else {
                        conditions.take(bare, value, &option, databases)?;
                    }
                }
            }
        }
        Ok(filter)
    }

    /// Builds the filter for the form `CLIENT KILL address`.
    pub(crate) fn of_address(address: &[u8]) -> Self {
        let required = Conditions { address: Some(address.to_vec()), ..Conditions::default() };
        Self { required, skip_me: Some(false), ..Self::default() }
    }

    /// The users that the filter names.
    pub(crate) fn users(&self) -> impl Iterator<Item = &[u8]> {
        [&self.required, &self.excluded].into_iter().filter_map(|conditions| conditions.user.as_deref())
    }

    /// Makes SKIPME default to yes, so that the calling client is left out.
    pub(crate) fn without_me(mut self) -> Self {
        self.skip_me.get_or_insert(true);
        self
    }

    /// Whether the filter selects `client`. `asks` is the id of the calling client.
    pub(crate) fn accepts(&self, client: &Client, asks: u64, now_ms: u64) -> bool {
        let summary = client.summary.lock();
        let is_past = |since_ms: u64, seconds: u64| now_ms.saturating_sub(since_ms) / 1000 >= seconds;
        !(self.skip_me == Some(true) && client.id == asks)
            && self.age_seconds.is_none_or(|seconds| is_past(client.connected_ms, seconds))
            && self.idle_seconds.is_none_or(|seconds| is_past(summary.last_active_ms, seconds))
            && self.required.compare(client, &summary).all(|holds| holds)
            && !self.excluded.compare(client, &summary).any(|holds| holds)
    }
}

impl Conditions {
    /// Parses one or more client ids, starting at argument `at`. Returns the index of the first argument after them.
    fn take_ids(&mut self, arguments: Arguments<'_>, mut at: usize) -> Result<usize, ErrorLine> {
        let start = at;
        let mut ids = Vec::new();
        while let Some(id) = arguments.get(at).and_then(keyspace::parse_integer) {
            let id = u64::try_from(id).ok().filter(|&id| id > 0);
            ids.push(id.ok_or("ERR client-id should be greater than 0")?);
            at += 1;
        }
        self.ids.get_or_insert_default().extend(ids);
        if at > start { Ok(at) } else { Err(syntax()) }
    }

    fn take(&mut self, bare: &[u8], value: &[u8], option: &[u8], databases: u32) -> Result<(), ErrorLine> {
        let text = match bare {
            b"type" => {
                self.kind = Some(parse_kind(value)?);
                return Ok(());
            }
            b"db" => {
                self.database = Some(parse_database(value, option, databases)?);
                return Ok(());
            }
            b"flags" => {
                if !value.iter().all(|letter| FLAG_LETTERS.contains(letter)) {
                    return Err(unknown_letters("flags", option, value));
                }
                &mut self.flags
            }
            b"capa" => {
                if !value.iter().all(|&letter| letter == b'r') {
                    return Err(unknown_letters("capa", option, value));
                }
                &mut self.capabilities
            }
            b"user" => &mut self.user,
            b"addr" => &mut self.address,
            b"laddr" => &mut self.local_address,
            b"ip" => &mut self.ip,
            b"name" => &mut self.name,
            b"lib-name" => &mut self.lib_name,
            b"lib-ver" => &mut self.lib_version,
            _ => return Err(syntax()),
        };
        *text = Some(value.to_vec());
        Ok(())
    }

    /// For each condition that is set: whether the client meets it.
    fn compare(&self, client: &Client, summary: &Summary) -> impl Iterator<Item = bool> {
        let is =
            |required: &Option<Vec<u8>>, found: &str| required.as_ref().map(|required| required == found.as_bytes());
        // A name that the client has not set matches no text, not even an empty one.
        let is_set_to =
            |required: &Option<Vec<u8>>, found: &str| is(required, found).map(|holds| holds && !found.is_empty());
        let ip = hostport::host(&client.address);
        let flags = summary.flags(client.is_unix());
        [
            self.ids.as_ref().map(|ids| ids.contains(&client.id)),
            self.kind.map(|kind| kind == kind_of(summary)),
            self.user.as_ref().map(|required| *required == summary.user_name()),
            is(&self.address, &client.address),
            is(&self.local_address, &client.local_address),
            is(&self.ip, ip),
            is_set_to(&self.name, &summary.name),
            is_set_to(&self.lib_name, &summary.lib_name),
            is_set_to(&self.lib_version, &summary.lib_version),
            self.flags.as_ref().map(|required| contains_all(&flags, required)),
            self.database.map(|database| database == summary.database),
            self.capabilities.as_ref().map(|required| contains_all(summary.capabilities(), required)),
        ]
        .into_iter()
        .flatten()
    }
}

fn kind_of(summary: &Summary) -> ClientType {
    match (summary.reads_feed, summary.is_subscribed()) {
        (true, _) => ClientType::Replica,
        (false, true) => ClientType::Subscriber,
        (false, false) => ClientType::Normal,
    }
}

fn contains_all(letters: &str, required: &[u8]) -> bool {
    required.iter().all(|letter| letters.as_bytes().contains(letter))
}

fn syntax() -> ErrorLine {
    "ERR syntax error".into()
}

fn unknown_letters(of: &str, option: &[u8], value: &[u8]) -> ErrorLine {
    let filter = match option.starts_with(b"not-") {
        true => format!("{} filter", String::from_utf8_lossy(option).to_ascii_uppercase()),
        false => "provided filter".to_owned(),
    };
    ErrorLine::err(format!("Unknown {of} found in the {filter}: {}", String::from_utf8_lossy(value)))
}

fn positive(name: &str, value: &[u8]) -> Result<u64, ErrorLine> {
    let number = keyspace::parse_integer(value)
        .ok_or_else(|| ErrorLine::err(format!("{name} is not an integer or out of range")))?;
    u64::try_from(number)
        .ok()
        .filter(|&number| number > 0)
        .ok_or_else(|| ErrorLine::err(format!("{name} should be greater than 0")))
}

fn parse_kind(value: &[u8]) -> Result<ClientType, ErrorLine> {
    match value.to_ascii_lowercase().as_slice() {
        b"normal" => Ok(ClientType::Normal),
        b"pubsub" => Ok(ClientType::Subscriber),
        b"master" | b"primary" => Ok(ClientType::Master),
        b"replica" | b"slave" => Ok(ClientType::Replica),
        _ => Err(ErrorLine::err(format!("Unknown client type '{}'", String::from_utf8_lossy(value)))),
    }
}

fn parse_database(value: &[u8], option: &[u8], databases: u32) -> Result<usize, ErrorLine> {
    let option = String::from_utf8_lossy(option).to_ascii_uppercase();
    let number = keyspace::parse_integer(value)
        .ok_or_else(|| ErrorLine::err(format!("{option} is not an integer or out of range")))?;
    let last = databases.saturating_sub(1);
    let inside = usize::try_from(number).ok().filter(|&number| number <= last as usize);
    inside.ok_or_else(|| ErrorLine::err(format!("{option} number should be between 0 and {last}")))
}

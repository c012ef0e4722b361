//! The table of the `FT.*` commands. A command that reads is a [`Query`]: each shard sends one record, its *part*.

mod aggregate;
mod config;
mod highlight;
mod hybrid;
mod info;
mod inspect;
mod options;
mod part;
mod profile;
mod rows;
mod search;
mod spell_check;
mod view;

use module_api::{Command, Handler, Keys, Query};

use crate::suggestions::commands as suggestions;

const fn row(
    name: &'static str,
    arity: i8,
    handler: Handler,
    since: &'static str,
    syntax: &'static str,
    summary: &'static str,
) -> Command {
    Command::new(name, arity, handler, since, syntax, summary).with_keys(Keys::None)
}

const fn query(
    name: &'static str,
    arity: i8,
    query: &'static Query,
    since: &'static str,
    syntax: &'static str,
    summary: &'static str,
) -> Command {
    row(name, arity, Handler::Query(query), since, syntax, summary)
}

pub(crate) const COMMANDS: &[Command] = &[
    query("FT._LIST", -1, &inspect::LIST, "2.0.0", "", "Lists the indexes."),
    query(
        "FT.AGGREGATE",
        -3,
        &aggregate::AGGREGATE,
        "1.1.0",
        "index query [step...]",
        "Searches an index, and groups, transforms and sorts the results.",
    ),
    row("FT.ALIASADD", 3, Handler::IndexChange, "1.0.0", "alias index", "Adds an alias to an index."),
    row("FT.ALIASDEL", 2, Handler::IndexChange, "1.0.0", "alias", "Deletes an alias."),
    query("FT.ALIASLIST", -2, &inspect::ALIASES, "8.10.0", "index", "Lists the aliases of an index."),
    row(
        "FT.ALIASUPDATE",
        3,
        Handler::IndexChange,
        "1.0.0",
        "alias index",
        "Adds an alias, or moves it to another index.",
    ),
    row("FT.ALTER", -5, Handler::IndexChange, "1.0.0", "index SCHEMA ADD field...", "Adds fields to an index."),
    row("FT.CONFIG", -2, Handler::Container, "1.0.0", "", "Reads or changes the settings of search."),
    row("FT.CONFIG|GET", 3, Handler::Read(config::get), "1.0.0", "option", "Returns settings of search."),
    row(
        "FT.CONFIG|SET",
        4,
        Handler::IndexSetting(config::set),
        "1.0.0",
        "option value",
        "Sets the default dialect of queries.",
    ),
    row(
        "FT.CREATE",
        -5,
        Handler::IndexChange,
        "1.0.0",
        "index [ON data-type=(HASH|JSON)] [PREFIX prefixes=(count:integer prefix...)] [FILTER filter] \
         [LANGUAGE language] [LANGUAGE_FIELD language-field] [SCORE score:double] [SCORE_FIELD score-field] \
         [TEMPORARY seconds:integer] [SKIPINITIALSCAN] [STOPWORDS stop-words=(count:integer [word...])] SCHEMA field...",
        "Creates an index over hashes or JSON documents.",
    ),
    row(
        "FT.CURSOR",
        -4,
        Handler::Cursor,
        "1.1.0",
        "action=(READ|DEL) index cursor:integer [COUNT count:integer]",
        "Reads or deletes a cursor of FT.AGGREGATE.",
    ),
    row("FT.DICTADD", -3, Handler::IndexChange, "1.4.0", "dict term...", "Adds words to a dictionary."),
    row("FT.DICTDEL", -3, Handler::IndexChange, "1.4.0", "dict term...", "Deletes words from a dictionary."),
    query("FT.DICTDUMP", -2, &inspect::DICTIONARY, "1.4.0", "dict", "Returns the words of a dictionary."),
    row("FT.DROP", -2, Handler::IndexChange, "1.0.0", "index [KEEPDOCS]", "Deletes an index and its documents.")
        .dangerous(),
    row(
        "FT.DROPINDEX",
        -2,
        Handler::IndexChange,
        "2.0.0",
        "index [DD]",
        "Deletes an index, and with DD its documents.",
    )
    .dangerous(),
    query(
        "FT.EXPLAIN",
        -3,
        &inspect::EXPLAIN,
        "1.0.0",
        "index query [DIALECT dialect:integer]",
        "Shows how a query is parsed.",
    ),
    query(
        "FT.EXPLAINCLI",
        -3,
        &inspect::EXPLAIN_CLI,
        "1.0.0",
        "index query [DIALECT dialect:integer]",
        "Shows how a query is parsed, line by line.",
    ),
    query(
        "FT.HYBRID",
        -7,
        &hybrid::HYBRID,
        "8.4.0",
        "index SEARCH query VSIM vectors=(field vector) [option...]",
        "Searches by text and by vector, and fuses both rankings.",
    ),
    query("FT.INFO", -2, &info::INFO, "1.0.0", "index", "Returns the definition and the statistics of an index."),
    query(
        "FT.PROFILE",
        -5,
        &profile::PROFILE,
        "2.2.0",
        "index type=(SEARCH|AGGREGATE) [LIMITED] QUERY query [option...]",
        "Runs a query, and returns the time and the matches of each clause.",
    ),
    query(
        "FT.SEARCH",
        -3,
        &search::SEARCH,
        "1.0.0",
        "index query [NOCONTENT] [VERBATIM] [WITHSCORES] [RETURN fields=(count:integer field...)] \
         [SORTBY sorting=(field [order=(ASC|DESC)])] [LIMIT page=(offset:integer count:integer)] \
         [PARAMS parameters=(count:integer pairs=(name value)...)] [TIMEOUT timeout:integer] [DIALECT dialect:integer]",
        "Searches an index.",
    ),
    query(
        "FT.SPELLCHECK",
        -3,
        &spell_check::SPELL_CHECK,
        "1.4.0",
        "index query [DISTANCE distance:integer] [TERMS terms=(use=(INCLUDE|EXCLUDE) dict)] [DIALECT dialect:integer]",
        "Suggests words for those of a query that no document has.",
    ),
    Command::new(
        "FT.SUGADD",
        -4,
        Handler::Grow(suggestions::add),
        "1.0.0",
        "key string score:double [INCR] [PAYLOAD payload]",
        "Adds a suggestion for auto-completion.",
    ),
    Command::new("FT.SUGDEL", 3, Handler::Write(suggestions::delete), "1.0.0", "key string", "Deletes a suggestion."),
    Command::new(
        "FT.SUGGET",
        -3,
        Handler::Read(suggestions::get),
        "1.0.0",
        "key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [MAX count:integer]",
        "Returns the best suggestions for a prefix.",
    ),
    Command::new("FT.SUGLEN", 2, Handler::Read(suggestions::len), "1.0.0", "key", "Counts suggestions.").fast(),
    query("FT.SYNDUMP", -2, &inspect::SYNONYMS, "1.2.0", "index", "Returns the synonyms of an index."),
    row(
        "FT.SYNUPDATE",
        -4,
        Handler::IndexChange,
        "1.2.0",
        "index group [SKIPINITIALSCAN] term...",
        "Adds words to a group of synonyms.",
    ),
    query("FT.TAGVALS", -3, &inspect::TAG_VALUES, "1.0.0", "index field", "Returns the distinct tags of a field."),
];

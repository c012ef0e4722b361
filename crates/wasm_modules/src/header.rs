//! Assembles `redismodule.h` from the files in `include/`.

use std::collections::BTreeSet;

/// In the order of their dependencies.
const PARTS: [&str; 15] = [
    include_str!("../include/api.h"),
    include_str!("../include/host.h"),
    include_str!("../include/memory.h"),
    include_str!("../include/strings.h"),
    include_str!("../include/call_replies.h"),
    include_str!("../include/replies.h"),
    include_str!("../include/serialization.h"),
    include_str!("../include/open_values.h"),
    include_str!("../include/call.h"),
    include_str!("../include/keys.h"),
    include_str!("../include/lists.h"),
    include_str!("../include/hashes.h"),
    include_str!("../include/sorted_sets.h"),
    include_str!("../include/system.h"),
    include_str!("../include/entry.h"),
];

/// The guards are those of the headers of Redis and Valkey, so a copy of either beside the source has no effect.
const BEGIN: &str = "\
/* The module API of Cairn: redismodule.h and valkeymodule.h. It needs clang, with --target=wasm32-wasi. */
#ifndef REDISMODULE_H
#define REDISMODULE_H
#define VALKEYMODULE_H
#pragma clang diagnostic push
#pragma clang diagnostic ignored \"-Weverything\"
";
const END: &str = "#pragma clang diagnostic pop\n#endif\n";

/// The header file of the module API, with its implementation. Every name also has its Valkey spelling.
pub fn header() -> String {
    let body = PARTS.join("\n");
    let names: BTreeSet<&str> = body.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').collect();
    let alias = |name: &str| {
        let spellings = [("RedisModule", "ValkeyModule"), ("REDISMODULE", "VALKEYMODULE")];
        spellings
            .iter()
            .find_map(|(redis, valkey)| Some(format!("#define {valkey}{} {name}\n", name.strip_prefix(redis)?)))
    };
    let aliases: String = names.into_iter().filter_map(alias).collect();
    [BEGIN, &body, &aliases, END].join("\n")
}

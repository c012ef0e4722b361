/* The values that a command changes through pointers: those of the module's own types, and strings from StringDMA.
 *
 * Such a value is a copy in the module's memory. If it has changed, it is written back at the end of the command, and
 * before any call that may use its key. After that call the copy is stale: it is used again only if the key still has
 * the same bytes. Otherwise the copy is detached, and a later change to it fails the command. */

enum { CAIRN_VALUE_BUCKETS = 512 };

typedef struct cairn_value {
    struct cairn_value *next, *next_in_bucket;
    RedisModuleString *key;
    int database;
    /* NULL for a string. */
    RedisModuleType *type;
    /* NULL if the key has no such value. */
    void *pointer;
    /* The bytes that the key has. NULL if the value replaces the key. */
    char *stored;
    size_t stored_length;
    int may_change;
    int is_stale;
    /* The key has an expiry in the past: see `cairn_set_expiry`. */
    int has_expired;
    /* How many calls may have used the key. */
    unsigned call_count;
} cairn_value;

CAIRN_PRIVATE cairn_value **cairn_bucket(cairn_slice key) {
    size_t hash = key.length, step = key.length / 64 + 1;
    for (size_t at = 0; at < key.length; at += step) hash = hash * 31 + (unsigned char)key.bytes[key.length - 1 - at];
    return cairn_state.value_buckets + hash % CAIRN_VALUE_BUCKETS;
}

CAIRN_PRIVATE cairn_value *cairn_find_value(int database, cairn_slice key) {
    cairn_value *value = cairn_state.values ? *cairn_bucket(key) : NULL;
    while (value && !(value->database == database && cairn_equals(cairn_of(value->key), key))) value = value->next_in_bucket;
    return value;
}

CAIRN_PRIVATE cairn_value *cairn_find_or_add_value(int database, cairn_slice key) {
    cairn_value *value = cairn_find_value(database, key);
    if (value) return value;
    if (!cairn_state.values) cairn_state.value_buckets = RedisModule_Calloc(CAIRN_VALUE_BUCKETS, sizeof value);
    cairn_value **bucket = cairn_bucket(key);
    value = RedisModule_Alloc(sizeof *value);
    *value = (cairn_value){cairn_state.values, *bucket, cairn_string(key), database, NULL, NULL, NULL, 0, 0, 1};
    return cairn_state.values = *bucket = value;
}

CAIRN_PRIVATE void cairn_set_stored(cairn_value *value, char *bytes, size_t length) {
    free(value->stored);
    value->stored = bytes, value->stored_length = length;
}

CAIRN_PRIVATE int cairn_is_stored(const cairn_value *value, cairn_slice bytes) {
    return value->stored && cairn_equals(cairn_bytes(value->stored, value->stored_length), bytes);
}

CAIRN_PRIVATE void *cairn_deserialize(const cairn_value *value) {
    uint16_t encver;
    if (!value->type) return cairn_copy(cairn_bytes(value->stored, value->stored_length));
    RedisModuleIO io = {value->stored, value->stored_length, 0, CAIRN_VALUE_HEAD_BYTES, 0, value->key, value->database};
    memcpy(&encver, value->stored + CAIRN_TYPE_NAME_BYTES, 2);
    void *pointer = value->type->rdb_load(&io, encver);
    if (!pointer || io.has_failed) cairn_abort("its rdb_load has refused the value of a key");
    if (io.position != io.length) cairn_abort("its rdb_load reads fewer fields than the value has");
    return pointer;
}

/* The caller owns the bytes. */
CAIRN_PRIVATE cairn_slice cairn_serialize(const cairn_value *value, void *pointer) {
    if (!value->type) return cairn_bytes(cairn_copy(cairn_bytes(pointer, value->stored_length)), value->stored_length);
    RedisModuleIO io = {.key = value->key, .database = value->database};
    char *head = cairn_extend(&io, CAIRN_VALUE_HEAD_BYTES);
    memcpy(head, value->type->name, CAIRN_TYPE_NAME_BYTES);
    memcpy(head + CAIRN_TYPE_NAME_BYTES, &value->type->encver, 2);
    value->type->rdb_save(&io, pointer);
    return cairn_bytes(io.bytes, io.length);
}

/* Whether a value, which is saved as `bytes` now, must be written. Even an unchanged value may be saved as other bytes than
 * it was loaded from, for instance with a new encver. That must not turn a read into a write. */
CAIRN_PRIVATE int cairn_has_changed(const cairn_value *value, cairn_slice bytes) {
    if (cairn_is_stored(value, bytes)) return 0;
    return cairn_state.is_write || !value->stored || !cairn_equals(bytes, cairn_serialize(value, cairn_deserialize(value)));
}

/* Writes a value to its key if it has changed. */
CAIRN_API void cairn_write_back(cairn_value *value) {
    if (!value->pointer || !value->may_change) return;
    cairn_slice bytes = cairn_serialize(value, value->pointer);
    if (!cairn_has_changed(value, bytes)) return free((char *)bytes.bytes);
    cairn_slice words[] = {cairn_text(value->type ? "MODULE-SETVALUE" : "SET"), cairn_of(value->key), bytes, cairn_text("KEEPTTL")};
    cairn_select(value->database);
    RedisModuleCallReply *reply = cairn_exchange(words, value->stored ? 4 : 3, 2);
    if (reply->kind == '-') cairn_fail(reply->text.bytes, reply->text.length);
    RedisModule_FreeCallReply(reply);
    cairn_set_stored(value, (char *)bytes.bytes, bytes.length);
}

/* Keeps a copy whose key has changed, because the module may still have its pointer. */
CAIRN_PRIVATE void cairn_detach(cairn_value *value) {
    cairn_value *detached = RedisModule_Alloc(sizeof *detached);
    *detached = *value;
    detached->next = cairn_state.detached_values, cairn_state.detached_values = detached;
    value->stored = NULL;
}

/* Makes sure that `value` is a current copy of its key, which holds a string or, with `type`, a value of that type. */
CAIRN_API void cairn_refresh(cairn_value *value, RedisModuleType *type) {
    if (!value->is_stale && value->type == type) return;
    cairn_slice words[] = {cairn_text(type ? "MODULE-GETVALUE" : "GET"), cairn_of(value->key)};
    cairn_select(value->database);
    RedisModuleCallReply *reply = cairn_exchange(words, 2, 2);
    int exists = reply->kind == '$' && (!type || memcmp(reply->text.bytes, type->name, CAIRN_TYPE_NAME_BYTES) == 0);
    if (!exists || value->type != type || !cairn_is_stored(value, reply->text)) {
        if (value->pointer && value->may_change) cairn_detach(value);
        value->type = type, value->pointer = NULL, value->may_change = 0;
        cairn_set_stored(value, exists ? cairn_copy(reply->text) : NULL, reply->text.length);
    }
    RedisModule_FreeCallReply(reply);
    value->is_stale = 0;
    if (exists && !value->pointer) value->pointer = cairn_deserialize(value);
}

/* Writes a value back, unless a call has replaced or deleted its key. */
CAIRN_API void cairn_flush(cairn_value *value) {
    if (value->pointer && value->may_change) cairn_refresh(value, value->type);
    cairn_write_back(value);
    value->is_stale = 1, value->call_count++;
}

CAIRN_PRIVATE void cairn_flush_all(void) {
    for (cairn_value *value = cairn_state.values; value; value = value->next) cairn_flush(value);
}

CAIRN_PRIVATE int cairn_is_command(cairn_slice name, const char *lower_case) {
    size_t at = 0;
    while (at < name.length && (name.bytes[at] | 32) == lower_case[at]) at++;
    return at == name.length && !lower_case[at];
}

/* Whether a command may use keys that it does not name. A command with a dot belongs to a module. */
CAIRN_PRIVATE int cairn_uses_any_key(cairn_slice name) {
    static const char *const names[] = {"dbsize", "flushall", "flushdb", "keys", "randomkey", "scan", "sort", "sort_ro", "swapdb"};
    for (size_t index = 0; index < CAIRN_COUNT(names); index++) {
        if (cairn_is_command(name, names[index])) return 1;
    }
    return memchr(name.bytes, '.', name.length) != NULL;
}

/* Runs a command in a database, after writing back the values that the command may use. */
CAIRN_API RedisModuleCallReply *cairn_run_command(int database, const cairn_slice *words, size_t count, int protocol) {
    if (cairn_state.values && cairn_uses_any_key(words[0])) {
        cairn_flush_all();
    } else if (cairn_state.values) {
        for (size_t index = 1; index < count; index++) {
            for (cairn_value *value = *cairn_bucket(words[index]); value; value = value->next_in_bucket) {
                if (cairn_equals(cairn_of(value->key), words[index])) cairn_flush(value);
            }
        }
    }
    cairn_select(database);
    return cairn_exchange(words, count, protocol);
}

/* Open keys: their type, expiry and strings, and the values of the module's own types. Each function runs commands. */

struct RedisModuleKey {
    RedisModuleString *name;
    int database;
    int mode;
    /* The key's type, as it was at `change_count`. */
    int is_type_known;
    unsigned change_count;
    int type;
    RedisModuleType *own_type;
    /* The iterator of sorted_sets.h. */
    struct {
        long long first_rank, last_rank, rank, page_rank;
        RedisModuleCallReply *page;
        RedisModuleString *min, *max;
        /* The counts of the key's calls and of all changes, when the page was read. */
        unsigned call_count, change_count;
        int is_lex, is_open, has_ended, is_outdated;
    } range;
};

/* Run `command key arguments...`. The arguments are slices. */
#define CAIRN_WORDS(...) (cairn_slice[]){__VA_ARGS__}, CAIRN_COUNT(((cairn_slice[]){__VA_ARGS__}))
#define CAIRN_ASK(key, command) cairn_run_command((key)->database, CAIRN_WORDS(cairn_text(command), cairn_of((key)->name)), 2)
#define CAIRN_READ(key, command, ...) \
    cairn_run_command((key)->database, CAIRN_WORDS(cairn_text(command), cairn_of((key)->name), __VA_ARGS__), 2)
#define CAIRN_CHANGE(key, command) (cairn_state.change_count++, CAIRN_ASK(key, command))
#define CAIRN_WRITE(key, command, ...) (cairn_state.change_count++, CAIRN_READ(key, command, __VA_ARGS__))

CAIRN_PRIVATE int cairn_is_writable(const RedisModuleKey *key) { return key->mode & REDISMODULE_WRITE; }
CAIRN_PRIVATE int cairn_status(int is_success) { return is_success ? REDISMODULE_OK : REDISMODULE_ERR; }

CAIRN_API int RedisModule_KeyType(RedisModuleKey *key) {
    /* In the order of the REDISMODULE_KEYTYPE constants. */
    static const char *const names[] = {"none", "string", "list", "hash", "set", "zset", "", "stream"};
    if (!key) return REDISMODULE_KEYTYPE_EMPTY;
    if (key->is_type_known && key->change_count == cairn_state.change_count) return key->type;
    cairn_value *value = cairn_find_value(key->database, cairn_of(key->name));
    key->type = REDISMODULE_KEYTYPE_MODULE;
    key->own_type = value && !value->is_stale && value->pointer ? value->type : NULL;
    if (!key->own_type) {
        RedisModuleCallReply *reply = CAIRN_ASK(key, "TYPE");
        for (size_t index = 0; index < CAIRN_COUNT(names); index++) {
            if (reply->text.bytes[0] == names[index][0] && cairn_equals(reply->text, cairn_text(names[index]))) key->type = (int)index;
        }
        for (RedisModuleType *type = cairn_state.types; type; type = type->next) {
            if (cairn_equals(reply->text, cairn_bytes(type->name, CAIRN_TYPE_NAME_BYTES))) key->own_type = type;
        }
        RedisModule_FreeCallReply(reply);
    }
    key->is_type_known = 1, key->change_count = cairn_state.change_count;
    return key->type;
}

/* Removes a key that has an expiry in the past, unless a write has replaced that expiry. */
CAIRN_PRIVATE void cairn_maybe_expire(cairn_value *value) {
    if (!value || !value->has_expired) return;
    RedisModuleKey key = {value->key, value->database};
    value->has_expired = 0;
    if (cairn_take_integer(CAIRN_ASK(&key, "PTTL")) == 1) RedisModule_FreeCallReply(CAIRN_WRITE(&key, "PEXPIRE", cairn_text("0")));
}

/* Runs at the end of a command. */
CAIRN_API void cairn_close_values(void) {
    cairn_flush_all();
    for (cairn_value *value = cairn_state.values; value; value = value->next) cairn_maybe_expire(value);
    for (cairn_value *value = cairn_state.detached_values; value; value = value->next) {
        if (cairn_has_changed(value, cairn_serialize(value, value->pointer))) cairn_abort("it changes a value through an old pointer, after a call has changed its key");
    }
}

void RedisModule_ZsetRangeStop(RedisModuleKey *key);

CAIRN_API void RedisModule_CloseKey(RedisModuleKey *key) {
    if (!key) return;
    cairn_maybe_expire(cairn_find_value(key->database, cairn_of(key->name)));
    if (key->range.min) RedisModule_ZsetRangeStop(key);
    RedisModule_FreeString(NULL, key->name);
    cairn_delete(key);
}

CAIRN_API RedisModuleKey *RedisModule_OpenKey(RedisModuleCtx *ctx, RedisModuleString *name, int mode) {
    RedisModuleKey *key = cairn_new(sizeof *key);
    *key = (RedisModuleKey){.name = RedisModule_HoldString(ctx, name), .database = cairn_state.database, .mode = mode};
    if (cairn_is_writable(key) || RedisModule_KeyType(key) != REDISMODULE_KEYTYPE_EMPTY) return key;
    RedisModule_CloseKey(key);
    return NULL;
}

CAIRN_API const RedisModuleString *RedisModule_GetKeyNameFromModuleKey(RedisModuleKey *key) { return key ? key->name : NULL; }
CAIRN_API int RedisModule_GetDbIdFromModuleKey(RedisModuleKey *key) { return key ? key->database : -1; }

CAIRN_API size_t RedisModule_ValueLength(RedisModuleKey *key) {
    static const char *const commands[] = {NULL, "STRLEN", "LLEN", "HLEN", "SCARD", "ZCARD", NULL, "XLEN"};
    const char *command = commands[RedisModule_KeyType(key)];
    return command ? (size_t)cairn_take_integer(CAIRN_ASK(key, command)) : 0;
}

/* Forgets the copy of a key that is about to be deleted. The module may have freed parts of that copy. */
CAIRN_PRIVATE void cairn_discard_value(RedisModuleKey *key) {
    cairn_value *value = cairn_find_value(key->database, cairn_of(key->name));
    if (value) value->pointer = NULL, value->is_stale = 1;
}

CAIRN_API int RedisModule_DeleteKey(RedisModuleKey *key) {
    if (!cairn_is_writable(key)) return REDISMODULE_ERR;
    cairn_discard_value(key);
    return cairn_status(cairn_take_success(CAIRN_CHANGE(key, "DEL")));
}

CAIRN_API int RedisModule_UnlinkKey(RedisModuleKey *key) { return RedisModule_DeleteKey(key); }

CAIRN_PRIVATE mstime_t cairn_expiry(RedisModuleKey *key, const char *command) {
    mstime_t time = cairn_take_integer(CAIRN_ASK(key, command));
    return time < 0 ? REDISMODULE_NO_EXPIRE : time;
}

mstime_t RedisModule_Milliseconds(void);

/* redis: a key does not expire while it is open. So a time that is not after `now` becomes a TTL of 1 ms, which outlasts the
 * command, and the key is removed when it is closed. */
CAIRN_PRIVATE int cairn_set_expiry(RedisModuleKey *key, const char *command, mstime_t time, mstime_t now) {
    char buffer[CAIRN_NUMBER_BYTES];
    if (!cairn_is_writable(key) || time < REDISMODULE_NO_EXPIRE) return REDISMODULE_ERR;
    int is_past = time >= 0 && time <= now;
    cairn_value *value = (is_past ? cairn_find_or_add_value : cairn_find_value)(key->database, cairn_of(key->name));
    if (value) value->has_expired = is_past;
    if (is_past) command = "PEXPIRE", time = 1;
    if (time >= 0) return cairn_status(cairn_take_integer(CAIRN_WRITE(key, command, cairn_integer(buffer, time))) == 1);
    return cairn_status(RedisModule_KeyType(key) != REDISMODULE_KEYTYPE_EMPTY && cairn_take_success(CAIRN_CHANGE(key, "PERSIST")));
}

CAIRN_API mstime_t RedisModule_GetExpire(RedisModuleKey *key) { return cairn_expiry(key, "PTTL"); }
CAIRN_API mstime_t RedisModule_GetAbsExpire(RedisModuleKey *key) { return cairn_expiry(key, "PEXPIRETIME"); }
CAIRN_API int RedisModule_SetExpire(RedisModuleKey *key, mstime_t time) { return cairn_set_expiry(key, "PEXPIRE", time, 0); }
CAIRN_API int RedisModule_SetAbsExpire(RedisModuleKey *key, mstime_t time) { return cairn_set_expiry(key, "PEXPIREAT", time, RedisModule_Milliseconds()); }

CAIRN_API int RedisModule_StringSet(RedisModuleKey *key, RedisModuleString *string) {
    if (!cairn_is_writable(key)) return REDISMODULE_ERR;
    cairn_discard_value(key);
    return cairn_status(cairn_take_success(CAIRN_WRITE(key, "SET", cairn_of(string))));
}

CAIRN_API char *RedisModule_StringDMA(RedisModuleKey *key, size_t *length, int mode) {
    static char empty[1];
    int type = RedisModule_KeyType(key);
    *length = 0;
    if (type != REDISMODULE_KEYTYPE_STRING) return type == REDISMODULE_KEYTYPE_EMPTY ? empty : NULL;
    cairn_value *value = cairn_find_or_add_value(key->database, cairn_of(key->name));
    cairn_refresh(value, NULL);
    value->may_change |= (mode & REDISMODULE_WRITE) || !cairn_state.is_read_only;
    *length = value->stored_length;
    return value->pointer;
}

CAIRN_API int RedisModule_StringTruncate(RedisModuleKey *key, size_t length) {
    int type = RedisModule_KeyType(key);
    if (!cairn_is_writable(key) || type > REDISMODULE_KEYTYPE_STRING || length > 512 << 20) return REDISMODULE_ERR;
    if (type == REDISMODULE_KEYTYPE_EMPTY && length == 0) return REDISMODULE_OK;
    RedisModuleCallReply *old = CAIRN_ASK(key, "GET");
    char *bytes = RedisModule_Calloc(length, 1);
    if (old->kind == '$') memcpy(bytes, old->text.bytes, old->text.length < length ? old->text.length : length);
    RedisModule_FreeCallReply(old);
    int is_success = cairn_take_success(CAIRN_WRITE(key, "SET", cairn_bytes(bytes, length), cairn_text("KEEPTTL")));
    free(bytes);
    return cairn_status(is_success);
}

CAIRN_API RedisModuleType *RedisModule_ModuleTypeGetType(RedisModuleKey *key) {
    return RedisModule_KeyType(key) == REDISMODULE_KEYTYPE_MODULE ? key->own_type : NULL;
}

CAIRN_PRIVATE cairn_value *cairn_own_value(RedisModuleKey *key) {
    RedisModuleType *type = RedisModule_ModuleTypeGetType(key);
    if (!type) return NULL;
    cairn_value *value = cairn_find_or_add_value(key->database, cairn_of(key->name));
    cairn_refresh(value, type);
    value->may_change |= cairn_is_writable(key) || !cairn_state.is_read_only;
    return value;
}

CAIRN_API void *RedisModule_ModuleTypeGetValue(RedisModuleKey *key) {
    cairn_value *value = cairn_own_value(key);
    return value ? value->pointer : NULL;
}

CAIRN_API int RedisModule_ModuleTypeSetValue(RedisModuleKey *key, RedisModuleType *type, void *pointer) {
    if (!cairn_is_writable(key)) return REDISMODULE_ERR;
    if (!type || !pointer) cairn_abort("it passes a null pointer to RedisModule_ModuleTypeSetValue");
    cairn_value *value = cairn_find_or_add_value(key->database, cairn_of(key->name));
    cairn_set_stored(value, NULL, 0);
    value->type = type, value->pointer = pointer, value->may_change = 1, value->is_stale = 0;
    cairn_state.change_count++;
    return REDISMODULE_OK;
}

CAIRN_API int RedisModule_ModuleTypeReplaceValue(RedisModuleKey *key, RedisModuleType *type, void *pointer, void **old) {
    if (!cairn_is_writable(key) || !type || RedisModule_ModuleTypeGetType(key) != type) return REDISMODULE_ERR;
    if (!pointer) cairn_abort("it passes a null pointer to RedisModule_ModuleTypeReplaceValue");
    cairn_value *value = cairn_own_value(key);
    if (old) *old = value->pointer;
    value->pointer = pointer, value->may_change = 1;
    return REDISMODULE_OK;
}

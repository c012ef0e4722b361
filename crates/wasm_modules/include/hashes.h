/* Hashes. */

CAIRN_PRIVATE cairn_slice cairn_field(int flags, void *field) { return flags & REDISMODULE_HASH_CFIELDS ? cairn_text(field) : cairn_of(field); }

CAIRN_PRIVATE int cairn_may_be_hash(RedisModuleKey *key) {
    return RedisModule_KeyType(key) == REDISMODULE_KEYTYPE_HASH || RedisModule_KeyType(key) == REDISMODULE_KEYTYPE_EMPTY;
}

/* Returns how many fields existed and were changed. REDISMODULE_HASH_COUNT_ALL counts new fields too. */
CAIRN_API int RedisModule_HashSet(RedisModuleKey *key, int flags, ...) {
    int count = 0, conditions = REDISMODULE_HASH_NX | REDISMODULE_HASH_XX;
    if (!key || flags & ~(conditions | REDISMODULE_HASH_CFIELDS | REDISMODULE_HASH_COUNT_ALL)) return errno = EINVAL, 0;
    if (!cairn_may_be_hash(key)) return errno = ENOTSUP, 0;
    if (!cairn_is_writable(key)) return errno = EBADF, 0;
    va_list arguments;
    va_start(arguments, flags);
    for (void *next; (next = va_arg(arguments, void *));) {
        cairn_slice field = cairn_field(flags, next);
        RedisModuleString *value = va_arg(arguments, RedisModuleString *);
        if (flags & conditions) {
            int exists = cairn_take_integer(CAIRN_READ(key, "HEXISTS", field)) == 1;
            if (flags & (exists ? REDISMODULE_HASH_NX : REDISMODULE_HASH_XX)) continue;
        }
        if (value == REDISMODULE_HASH_DELETE) {
            count += cairn_take_integer(CAIRN_WRITE(key, "HDEL", field)) == 1;
        } else {
            int is_new = cairn_take_integer(CAIRN_WRITE(key, "HSET", field, cairn_of(value))) == 1;
            count += !is_new || flags & REDISMODULE_HASH_COUNT_ALL;
        }
    }
    va_end(arguments);
    if (count == 0) errno = ENOENT;
    return count;
}

CAIRN_API int RedisModule_HashGet(RedisModuleKey *key, int flags, ...) {
    if (!cairn_may_be_hash(key)) return REDISMODULE_ERR;
    va_list arguments;
    va_start(arguments, flags);
    for (void *next; (next = va_arg(arguments, void *));) {
        cairn_slice field = cairn_field(flags, next);
        if (flags & REDISMODULE_HASH_EXISTS) *va_arg(arguments, int *) = cairn_take_integer(CAIRN_READ(key, "HEXISTS", field)) == 1;
        else *va_arg(arguments, RedisModuleString **) = cairn_take_string(CAIRN_READ(key, "HGET", field));
    }
    va_end(arguments);
    return REDISMODULE_OK;
}

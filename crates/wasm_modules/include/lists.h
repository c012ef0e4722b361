/* Lists. */

CAIRN_PRIVATE int cairn_check_list(RedisModuleKey *key, int writes) {
    if (!key) return cairn_error(EINVAL);
    if (RedisModule_KeyType(key) != REDISMODULE_KEYTYPE_LIST) return cairn_error(ENOTSUP);
    return writes && !cairn_is_writable(key) ? cairn_error(EBADF) : REDISMODULE_OK;
}

CAIRN_API int RedisModule_ListPush(RedisModuleKey *key, int end, RedisModuleString *element) {
    if (!key || !element) return cairn_error(EINVAL);
    if (!cairn_is_writable(key)) return cairn_error(EBADF);
    RedisModuleCallReply *reply = end == REDISMODULE_LIST_HEAD ? CAIRN_WRITE(key, "LPUSH", cairn_of(element)) : CAIRN_WRITE(key, "RPUSH", cairn_of(element));
    if (!cairn_take_success(reply)) return cairn_error(ENOTSUP);
    key->type = REDISMODULE_KEYTYPE_LIST, key->is_type_known = 1, key->change_count = cairn_state.change_count;
    return REDISMODULE_OK;
}

CAIRN_API RedisModuleString *RedisModule_ListPop(RedisModuleKey *key, int end) {
    if (!key || !cairn_is_writable(key)) return cairn_check_list(key, 1), NULL;
    RedisModuleString *element = cairn_take_string(CAIRN_CHANGE(key, end == REDISMODULE_LIST_HEAD ? "LPOP" : "RPOP"));
    if (!element) errno = ENOTSUP;
    return element;
}

CAIRN_API RedisModuleString *RedisModule_ListGet(RedisModuleKey *key, long index) {
    char buffer[CAIRN_NUMBER_BYTES];
    if (cairn_check_list(key, 0)) return NULL;
    RedisModuleString *element = cairn_take_string(CAIRN_READ(key, "LINDEX", cairn_integer(buffer, index)));
    if (!element) errno = EDOM;
    return element;
}

CAIRN_PRIVATE int cairn_list_set(RedisModuleKey *key, long index, cairn_slice element) {
    char buffer[CAIRN_NUMBER_BYTES];
    if (cairn_check_list(key, 1)) return REDISMODULE_ERR;
    return cairn_take_success(CAIRN_WRITE(key, "LSET", cairn_integer(buffer, index), element)) ? REDISMODULE_OK : cairn_error(EDOM);
}

CAIRN_API int RedisModule_ListSet(RedisModuleKey *key, long index, RedisModuleString *element) {
    return element ? cairn_list_set(key, index, cairn_of(element)) : cairn_error(EINVAL);
}

/* No command inserts or deletes by index. So the element at the index is first replaced by a marker that the list lacks. */
CAIRN_PRIVATE cairn_slice cairn_list_marker(RedisModuleKey *key, char *buffer) {
    for (unsigned long long number = cairn_seed();; number++) {
        cairn_slice marker = cairn_digits(buffer, number, 1);
        if (cairn_take_integer(CAIRN_READ(key, "LPOS", marker)) < 0) return marker;
    }
}

CAIRN_API int RedisModule_ListDelete(RedisModuleKey *key, long index) {
    char buffer[CAIRN_NUMBER_BYTES];
    if (cairn_check_list(key, 1)) return REDISMODULE_ERR;
    cairn_slice marker = cairn_list_marker(key, buffer);
    if (cairn_list_set(key, index, marker)) return REDISMODULE_ERR;
    return cairn_status(cairn_take_success(CAIRN_WRITE(key, "LREM", cairn_text("1"), marker)));
}

/* The new element gets the index `index`, also if that is negative. */
CAIRN_API int RedisModule_ListInsert(RedisModuleKey *key, long index, RedisModuleString *element) {
    char buffer[CAIRN_NUMBER_BYTES];
    if (!key || !element) return cairn_error(EINVAL);
    long length = (long)RedisModule_ValueLength(key), position = index < 0 ? length + 1 + index : index;
    if (position == 0) return RedisModule_ListPush(key, REDISMODULE_LIST_HEAD, element);
    if (position == length) return RedisModule_ListPush(key, REDISMODULE_LIST_TAIL, element);
    if (cairn_check_list(key, 1)) return REDISMODULE_ERR;
    RedisModuleString *next = position < 0 ? NULL : RedisModule_ListGet(key, position);
    if (!next) return cairn_error(EDOM);
    cairn_slice marker = cairn_list_marker(key, buffer);
    cairn_list_set(key, position, marker);
    RedisModule_FreeCallReply(CAIRN_WRITE(key, "LINSERT", cairn_text("AFTER"), marker, cairn_of(next)));
    RedisModule_FreeString(NULL, next);
    return cairn_list_set(key, position, cairn_of(element));
}

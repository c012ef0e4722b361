/* Sorted sets. An iterator finds the ranks of its range, and reads the members a page at a time. A change of the set
 * can shift those ranks, so it fails the command at the next member. */

enum { CAIRN_PAGE_MEMBERS = 32 };

CAIRN_PRIVATE int cairn_take_score(RedisModuleCallReply *reply, double *score) {
    int is_score = reply->kind == '$' && cairn_parse_double(reply->text.bytes, reply->text.length, score);
    RedisModule_FreeCallReply(reply);
    return is_score;
}

CAIRN_API int RedisModule_ZsetScore(RedisModuleKey *key, RedisModuleString *member, double *score) {
    return cairn_status(cairn_take_score(CAIRN_READ(key, "ZSCORE", cairn_of(member)), score));
}

/* Sets a score, or with `is_increment` adds to it. `*flags` has the conditions, and gets the outcome. */
CAIRN_PRIVATE int cairn_set_score(RedisModuleKey *key, double score, int is_increment, RedisModuleString *member, int *flags, double *result) {
    char buffer[CAIRN_NUMBER_BYTES];
    double old = 0;
    int conditions = flags ? *flags : 0, outcome = 0;
    if (flags) *flags = 0;
    if (!cairn_is_writable(key)) return REDISMODULE_ERR;
    RedisModuleCallReply *found = CAIRN_READ(key, "ZSCORE", cairn_of(member));
    int is_sorted_set = found->kind != '-', exists = cairn_take_score(found, &old);
    if (is_increment) score += old;
    if (!is_sorted_set || __builtin_isnan(score)) return REDISMODULE_ERR;
    int is_refused = exists ? conditions & REDISMODULE_ZADD_NX || (conditions & REDISMODULE_ZADD_GT && score <= old) || (conditions & REDISMODULE_ZADD_LT && score >= old)
                            : conditions & REDISMODULE_ZADD_XX;
    if (is_refused) {
        outcome = REDISMODULE_ZADD_NOP;
    } else if (!exists || score != old) {
        RedisModule_FreeCallReply(CAIRN_WRITE(key, "ZADD", cairn_double(buffer, score), cairn_of(member)));
        key->range.is_outdated = 1;
        outcome = exists ? REDISMODULE_ZADD_UPDATED : REDISMODULE_ZADD_ADDED;
    }
    if (result && !is_refused) *result = score;
    if (flags) *flags = outcome;
    return REDISMODULE_OK;
}

CAIRN_API int RedisModule_ZsetAdd(RedisModuleKey *key, double score, RedisModuleString *member, int *flags) {
    return cairn_set_score(key, score, 0, member, flags, NULL);
}

CAIRN_API int RedisModule_ZsetIncrby(RedisModuleKey *key, double increment, RedisModuleString *member, int *flags, double *score) {
    return cairn_set_score(key, increment, 1, member, flags, score);
}

CAIRN_API int RedisModule_ZsetRem(RedisModuleKey *key, RedisModuleString *member, int *is_deleted) {
    long long count = cairn_is_writable(key) ? cairn_take_integer(CAIRN_WRITE(key, "ZREM", cairn_of(member))) : -1;
    key->range.is_outdated |= count > 0;
    if (is_deleted && count >= 0) *is_deleted = count > 0;
    return cairn_status(count >= 0);
}

CAIRN_API void RedisModule_ZsetRangeStop(RedisModuleKey *key) {
    RedisModule_FreeCallReply(key->range.page);
    if (key->range.min) RedisModule_FreeString(NULL, key->range.min), RedisModule_FreeString(NULL, key->range.max);
    memset(&key->range, 0, sizeof key->range);
}

CAIRN_PRIVATE unsigned cairn_call_count(RedisModuleKey *key) { return cairn_find_or_add_value(key->database, cairn_of(key->name))->call_count; }

CAIRN_PRIVATE long long cairn_count_range(RedisModuleKey *key) {
    return cairn_take_integer(CAIRN_READ(key, key->range.is_lex ? "ZLEXCOUNT" : "ZCOUNT", cairn_of(key->range.min), cairn_of(key->range.max)));
}

/* Reads the page of the current member. Returns the previous page. */
CAIRN_PRIVATE RedisModuleCallReply *cairn_read_page(RedisModuleKey *key) {
    char from[CAIRN_NUMBER_BYTES], to[CAIRN_NUMBER_BYTES];
    RedisModuleCallReply *previous = key->range.page;
    long long rank = key->range.page_rank = key->range.rank - key->range.rank % CAIRN_PAGE_MEMBERS;
    key->range.page = CAIRN_READ(key, "ZRANGE", cairn_integer(from, rank), cairn_integer(to, rank + CAIRN_PAGE_MEMBERS - 1), cairn_text("WITHSCORES"));
    key->range.call_count = cairn_call_count(key), key->range.change_count = cairn_state.change_count;
    return previous;
}

/* Detects a change through RedisModule_Call or another handle of the key. */
CAIRN_PRIVATE void cairn_check_range(RedisModuleKey *key) {
    if (key->range.change_count == cairn_state.change_count || key->range.call_count == cairn_call_count(key)) return;
    int is_same = cairn_count_range(key) == key->range.last_rank - key->range.first_rank + 1;
    RedisModuleCallReply *previous = cairn_read_page(key), *page = key->range.page;
    is_same &= previous->element_count == page->element_count;
    for (size_t at = 0; is_same && at < page->element_count; at++) is_same = cairn_equals(previous->elements[at].text, page->elements[at].text);
    RedisModule_FreeCallReply(previous);
    key->range.is_outdated |= !is_same;
}

CAIRN_PRIVATE int cairn_open_range(RedisModuleKey *key, int is_lex, cairn_slice min, cairn_slice max, int is_from_last) {
    if (RedisModule_KeyType(key) != REDISMODULE_KEYTYPE_ZSET) return REDISMODULE_ERR;
    RedisModule_ZsetRangeStop(key);
    key->range.is_lex = is_lex, key->range.min = cairn_string(min), key->range.max = cairn_string(max);
    long long count = cairn_count_range(key);
    if (count <= 0) return cairn_status(count == 0);
    RedisModuleCallReply *first = CAIRN_READ(key, "ZRANGE", min, max, cairn_text(is_lex ? "BYLEX" : "BYSCORE"), cairn_text("LIMIT"), cairn_text("0"), cairn_text("1"));
    if (first->element_count > 0) {
        key->range.first_rank = cairn_take_integer(CAIRN_READ(key, "ZRANK", first->elements->text));
        key->range.last_rank = key->range.first_rank + count - 1;
        key->range.rank = is_from_last ? key->range.last_rank : key->range.first_rank;
        key->range.is_open = 1;
        cairn_read_page(key);
    }
    RedisModule_FreeCallReply(first);
    return REDISMODULE_OK;
}

CAIRN_PRIVATE cairn_slice cairn_bound(char *buffer, double score, int is_exclusive) {
    size_t start = is_exclusive ? 0 : 1;
    buffer[0] = '(';
    return cairn_bytes(buffer + start, 1 + cairn_format_double(score, buffer + 1) - start);
}

CAIRN_PRIVATE int cairn_open_score_range(RedisModuleKey *key, double min, double max, int excludes_min, int excludes_max, int is_from_last) {
    char low[CAIRN_NUMBER_BYTES + 1], high[CAIRN_NUMBER_BYTES + 1];
    return cairn_open_range(key, 0, cairn_bound(low, min, excludes_min), cairn_bound(high, max, excludes_max), is_from_last);
}

CAIRN_API int RedisModule_ZsetFirstInScoreRange(RedisModuleKey *key, double min, double max, int excludes_min, int excludes_max) {
    return cairn_open_score_range(key, min, max, excludes_min, excludes_max, 0);
}

CAIRN_API int RedisModule_ZsetLastInScoreRange(RedisModuleKey *key, double min, double max, int excludes_min, int excludes_max) {
    return cairn_open_score_range(key, min, max, excludes_min, excludes_max, 1);
}

CAIRN_API int RedisModule_ZsetFirstInLexRange(RedisModuleKey *key, RedisModuleString *min, RedisModuleString *max) {
    return cairn_open_range(key, 1, cairn_of(min), cairn_of(max), 0);
}

CAIRN_API int RedisModule_ZsetLastInLexRange(RedisModuleKey *key, RedisModuleString *min, RedisModuleString *max) {
    return cairn_open_range(key, 1, cairn_of(min), cairn_of(max), 1);
}

CAIRN_API int RedisModule_ZsetRangeEndReached(RedisModuleKey *key) { return !key->range.is_open || key->range.has_ended; }

CAIRN_API RedisModuleString *RedisModule_ZsetRangeCurrentElement(RedisModuleKey *key, double *score) {
    if (!key->range.is_open) return NULL;
    cairn_check_range(key);
    size_t index = 2 * (size_t)(key->range.rank - key->range.page_rank);
    if (key->range.is_outdated || index >= key->range.page->element_count) cairn_abort("it changes a sorted set while it iterates over it");
    RedisModuleCallReply *pair = key->range.page->elements + index;
    if (score) cairn_parse_double(pair[1].text.bytes, pair[1].text.length, score);
    return cairn_string(pair->text);
}

CAIRN_PRIVATE int cairn_step(RedisModuleKey *key, int step) {
    long long rank = key->range.rank + step;
    if (!key->range.is_open || rank < key->range.first_rank || rank > key->range.last_rank) {
        key->range.has_ended = 1;
        return 0;
    }
    cairn_check_range(key);
    key->range.rank = rank;
    if (rank - rank % CAIRN_PAGE_MEMBERS != key->range.page_rank) RedisModule_FreeCallReply(cairn_read_page(key));
    return 1;
}

CAIRN_API int RedisModule_ZsetRangeNext(RedisModuleKey *key) { return cairn_step(key, 1); }
CAIRN_API int RedisModule_ZsetRangePrev(RedisModuleKey *key) { return cairn_step(key, -1); }

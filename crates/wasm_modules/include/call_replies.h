/* Sends a command to the host, and parses its reply into a RedisModuleCallReply. */

struct RedisModuleCallReply {
    /* The first byte of the RESP form; `_` for every null. */
    char kind;
    /* The reply is followed by its RESP form, in the same allocation. */
    char is_root;
    cairn_slice encoded;
    cairn_slice text;
    /* Only for integers and aggregates. */
    long long number;
    /* A map has two for each pair. */
    size_t element_count;
    RedisModuleCallReply *elements;
    RedisModuleCallReply *attribute;
};

const char *cairn_parse_reply(RedisModuleCallReply *reply, const char *start);

/* Parses the elements of an aggregate, which begin at `at`, and returns their end. */
CAIRN_API const char *cairn_parse_elements(RedisModuleCallReply *reply, const char *at) {
    reply->element_count = (size_t)reply->number << (reply->kind == '%' || reply->kind == '|');
    reply->elements = RedisModule_Calloc(reply->element_count, sizeof *reply);
    for (size_t index = 0; index < reply->element_count; index++) at = cairn_parse_reply(reply->elements + index, at);
    if (reply->kind != '|') return at;
    RedisModuleCallReply *attribute = RedisModule_Alloc(sizeof *attribute);
    *attribute = *reply;
    at = cairn_parse_reply(reply, at);
    reply->attribute = attribute;
    return at;
}

/* Parses the value at `start`, and returns its end. The host sends only valid RESP. */
CAIRN_API __attribute__((no_sanitize("null"))) const char *cairn_parse_reply(RedisModuleCallReply *reply, const char *start) {
    int is_negative = start[1] == '-';
    const char kind = *start, *at = start + 1 + is_negative;
    unsigned long long magnitude = 0;
    for (; *at != '\r'; at++) magnitude = magnitude * 10 + (*at & 15);
    *reply = (RedisModuleCallReply){.kind = kind, .text = {start + 1, (size_t)(at - start - 1)}, .number = is_negative ? 0 - magnitude : magnitude};
    at += 2;
    switch (kind) {
    case '$': case '=':
        if (is_negative) reply->kind = '_';
        else reply->text = cairn_bytes(at, (size_t)magnitude), at += magnitude + 2;
        break;
    case '*': case '~': case '%': case '|':
        if (is_negative) reply->kind = '_';
        else at = cairn_parse_elements(reply, at);
    }
    reply->encoded = cairn_bytes(start, (size_t)(at - start));
    return at;
}

CAIRN_API void cairn_free_elements(RedisModuleCallReply *reply) {
    for (size_t index = 0; index < reply->element_count; index++) cairn_free_elements(reply->elements + index);
    if (reply->elements) free(reply->elements);
    if (reply->attribute) cairn_free_elements(reply->attribute), free(reply->attribute);
}

CAIRN_API void RedisModule_FreeCallReply(RedisModuleCallReply *reply) {
    if (!reply || !reply->is_root) return;
    if (reply->elements || reply->attribute) cairn_free_elements(reply);
    cairn_delete(reply);
}

CAIRN_PRIVATE RedisModuleCallReply *cairn_exchange(const cairn_slice *words, size_t count, int protocol) {
    RedisModuleCallReply *reply = cairn_new(sizeof *reply + cairn_call(words, count, protocol));
    cairn_read((char *)(reply + 1));
    cairn_parse_reply(reply, (char *)(reply + 1));
    reply->is_root = 1;
    return reply;
}

/* Frees a reply, and returns whether it was no error. */
CAIRN_PRIVATE int cairn_take_success(RedisModuleCallReply *reply) {
    int is_success = reply->kind != '-';
    RedisModule_FreeCallReply(reply);
    return is_success;
}

/* Frees a reply, and returns its integer; -1 for any other reply. */
CAIRN_PRIVATE long long cairn_take_integer(RedisModuleCallReply *reply) {
    long long number = reply->kind == ':' ? reply->number : -1;
    RedisModule_FreeCallReply(reply);
    return number;
}

/* Frees a reply, and returns its bulk string; NULL for any other reply. */
CAIRN_PRIVATE RedisModuleString *cairn_take_string(RedisModuleCallReply *reply) {
    RedisModuleString *string = reply->kind == '$' ? cairn_string(reply->text) : NULL;
    RedisModule_FreeCallReply(reply);
    return string;
}

/* Makes the host run the next calls in this database. Returns whether the database exists. */
CAIRN_PRIVATE int cairn_select(int database) {
    if (database == cairn_state.host_database) return 1;
    char buffer[CAIRN_NUMBER_BYTES];
    cairn_slice words[] = {cairn_text("SELECT"), cairn_integer(buffer, database)};
    if (!cairn_take_success(cairn_exchange(words, 2, 2))) return 0;
    cairn_state.host_database = database;
    return 1;
}

CAIRN_API int RedisModule_CallReplyType(RedisModuleCallReply *reply) {
    switch (reply ? reply->kind : 0) {
    case '+': case '$': return REDISMODULE_REPLY_STRING;
    case '-': return REDISMODULE_REPLY_ERROR;
    case ':': return REDISMODULE_REPLY_INTEGER;
    case '*': return REDISMODULE_REPLY_ARRAY;
    case '_': return REDISMODULE_REPLY_NULL;
    case '%': return REDISMODULE_REPLY_MAP;
    case '~': return REDISMODULE_REPLY_SET;
    case '#': return REDISMODULE_REPLY_BOOL;
    case ',': return REDISMODULE_REPLY_DOUBLE;
    case '(': return REDISMODULE_REPLY_BIG_NUMBER;
    case '=': return REDISMODULE_REPLY_VERBATIM_STRING;
    case '|': return REDISMODULE_REPLY_ATTRIBUTE;
    default: return REDISMODULE_REPLY_UNKNOWN;
    }
}

CAIRN_PRIVATE int cairn_is_text(const RedisModuleCallReply *reply) { return reply->kind == '$' || reply->kind == '+' || reply->kind == '-'; }

CAIRN_PRIVATE const char *cairn_give(cairn_slice slice, size_t *length) {
    if (length) *length = slice.length;
    return slice.bytes;
}

CAIRN_API size_t RedisModule_CallReplyLength(RedisModuleCallReply *reply) {
    return cairn_is_text(reply) ? reply->text.length : reply->elements ? (size_t)reply->number : 0;
}

CAIRN_API long long RedisModule_CallReplyInteger(RedisModuleCallReply *reply) { return reply->kind == ':' ? reply->number : LLONG_MIN; }
CAIRN_API int RedisModule_CallReplyBool(RedisModuleCallReply *reply) { return reply->kind == '#' ? reply->text.bytes[0] == 't' : INT_MIN; }
CAIRN_API const char *RedisModule_CallReplyProto(RedisModuleCallReply *reply, size_t *length) { return cairn_give(reply->encoded, length); }
CAIRN_API RedisModuleCallReply *RedisModule_CallReplyAttribute(RedisModuleCallReply *reply) { return reply->attribute; }

CAIRN_API double RedisModule_CallReplyDouble(RedisModuleCallReply *reply) {
    double number;
    if (reply->kind != ',') return (double)LLONG_MIN;
    return cairn_parse_double(reply->text.bytes, reply->text.length, &number) ? number : __builtin_nan("");
}

CAIRN_API const char *RedisModule_CallReplyStringPtr(RedisModuleCallReply *reply, size_t *length) {
    return cairn_is_text(reply) ? cairn_give(reply->text, length) : NULL;
}

CAIRN_API const char *RedisModule_CallReplyBigNumber(RedisModuleCallReply *reply, size_t *length) {
    return reply->kind == '(' ? cairn_give(reply->text, length) : NULL;
}

CAIRN_API const char *RedisModule_CallReplyVerbatim(RedisModuleCallReply *reply, size_t *length, const char **format) {
    if (reply->kind != '=') return NULL;
    if (format) *format = reply->text.bytes;
    return cairn_give(cairn_bytes(reply->text.bytes + 4, reply->text.length - 4), length);
}

CAIRN_API RedisModuleCallReply *RedisModule_CallReplyArrayElement(RedisModuleCallReply *reply, size_t index) {
    return reply->kind == '*' && index < reply->element_count ? reply->elements + index : NULL;
}

CAIRN_API RedisModuleCallReply *RedisModule_CallReplySetElement(RedisModuleCallReply *reply, size_t index) {
    return reply->kind == '~' && index < reply->element_count ? reply->elements + index : NULL;
}

CAIRN_PRIVATE int cairn_pair(RedisModuleCallReply *reply, size_t index, RedisModuleCallReply **key, RedisModuleCallReply **value) {
    if (index >= reply->element_count / 2) return REDISMODULE_ERR;
    if (key) *key = reply->elements + 2 * index;
    if (value) *value = reply->elements + 2 * index + 1;
    return REDISMODULE_OK;
}

CAIRN_API int RedisModule_CallReplyMapElement(RedisModuleCallReply *reply, size_t index, RedisModuleCallReply **key, RedisModuleCallReply **value) {
    return reply->kind == '%' ? cairn_pair(reply, index, key, value) : REDISMODULE_ERR;
}

CAIRN_API int RedisModule_CallReplyAttributeElement(RedisModuleCallReply *reply, size_t index, RedisModuleCallReply **key, RedisModuleCallReply **value) {
    return reply->kind == '|' ? cairn_pair(reply, index, key, value) : REDISMODULE_ERR;
}

CAIRN_API RedisModuleString *RedisModule_CreateStringFromCallReply(RedisModuleCallReply *reply) {
    return cairn_is_text(reply) || reply->kind == ':' ? cairn_string(reply->text) : NULL;
}

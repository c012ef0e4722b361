/* The reply to the client. The host encodes it, so a module never learns the client's protocol, which is not in the log. */

CAIRN_PRIVATE int cairn_reply_number(int kind, long long number) {
    cairn_reply(kind, number, NULL, 0);
    return REDISMODULE_OK;
}

CAIRN_PRIVATE int cairn_reply_bytes(int kind, cairn_slice slice) {
    cairn_reply(kind, 0, slice.bytes, slice.length);
    return REDISMODULE_OK;
}

CAIRN_API int RedisModule_ReplyWithLongLong(RedisModuleCtx *ctx, long long number) { return cairn_reply_number(CAIRN_INTEGER, number); }
CAIRN_API int RedisModule_ReplyWithBool(RedisModuleCtx *ctx, int is_true) { return cairn_reply_number(CAIRN_BOOLEAN, is_true); }
CAIRN_API int RedisModule_ReplyWithNull(RedisModuleCtx *ctx) { return cairn_reply_number(CAIRN_NULL, 0); }
CAIRN_API int RedisModule_ReplyWithNullArray(RedisModuleCtx *ctx) { return cairn_reply_number(CAIRN_NULL_ARRAY, 0); }
CAIRN_API int RedisModule_ReplyWithEmptyArray(RedisModuleCtx *ctx) { return cairn_reply_number(CAIRN_ARRAY, 0); }
CAIRN_API int RedisModule_ReplyWithArray(RedisModuleCtx *ctx, long length) { return cairn_reply_number(CAIRN_ARRAY, length); }
CAIRN_API int RedisModule_ReplyWithMap(RedisModuleCtx *ctx, long length) { return cairn_reply_number(CAIRN_MAP, length); }
CAIRN_API int RedisModule_ReplyWithSet(RedisModuleCtx *ctx, long length) { return cairn_reply_number(CAIRN_SET, length); }
CAIRN_API int RedisModule_ReplyWithAttribute(RedisModuleCtx *ctx, long length) { return cairn_reply_number(CAIRN_ATTRIBUTE, length); }
CAIRN_API void RedisModule_ReplySetArrayLength(RedisModuleCtx *ctx, long length) { cairn_reply_number(CAIRN_POSTPONED_LENGTH, length); }
CAIRN_API void RedisModule_ReplySetMapLength(RedisModuleCtx *ctx, long length) { cairn_reply_number(CAIRN_POSTPONED_LENGTH, length); }
CAIRN_API void RedisModule_ReplySetSetLength(RedisModuleCtx *ctx, long length) { cairn_reply_number(CAIRN_POSTPONED_LENGTH, length); }
CAIRN_API void RedisModule_ReplySetAttributeLength(RedisModuleCtx *ctx, long length) { cairn_reply_number(CAIRN_POSTPONED_LENGTH, length); }
CAIRN_API int RedisModule_ReplyWithSimpleString(RedisModuleCtx *ctx, const char *text) { return cairn_reply_bytes(CAIRN_SIMPLE, cairn_text(text)); }
CAIRN_API int RedisModule_ReplyWithError(RedisModuleCtx *ctx, const char *text) { return cairn_reply_bytes(CAIRN_ERROR, cairn_text(text)); }
CAIRN_API int RedisModule_ReplyWithCString(RedisModuleCtx *ctx, const char *text) { return cairn_reply_bytes(CAIRN_BULK, cairn_text(text)); }
CAIRN_API int RedisModule_ReplyWithEmptyString(RedisModuleCtx *ctx) { return cairn_reply_number(CAIRN_BULK, 0); }
CAIRN_API int RedisModule_ReplyWithString(RedisModuleCtx *ctx, RedisModuleString *string) { return cairn_reply_bytes(CAIRN_BULK, cairn_of(string)); }

CAIRN_API int RedisModule_ReplyWithStringBuffer(RedisModuleCtx *ctx, const char *bytes, size_t length) {
    return cairn_reply_bytes(CAIRN_BULK, cairn_bytes(bytes, length));
}

CAIRN_API int RedisModule_ReplyWithBigNumber(RedisModuleCtx *ctx, const char *digits, size_t length) {
    return cairn_reply_bytes(CAIRN_BIG_NUMBER, cairn_bytes(digits, length));
}

CAIRN_API int RedisModule_ReplyWithDouble(RedisModuleCtx *ctx, double number) {
    char buffer[CAIRN_NUMBER_BYTES];
    return cairn_reply_bytes(CAIRN_DOUBLE, cairn_double(buffer, number));
}

CAIRN_API int RedisModule_ReplyWithVerbatimStringType(RedisModuleCtx *ctx, const char *bytes, size_t length, const char *format) {
    long long letters = 0;
    memcpy(&letters, format, 3);
    cairn_reply(CAIRN_VERBATIM, letters, bytes, length);
    return REDISMODULE_OK;
}

CAIRN_API int RedisModule_ReplyWithVerbatimString(RedisModuleCtx *ctx, const char *bytes, size_t length) {
    return RedisModule_ReplyWithVerbatimStringType(ctx, bytes, length, "txt");
}

CAIRN_PRIVATE int cairn_reply_and_free(int kind, RedisModuleString *string) {
    cairn_reply_bytes(kind, cairn_of(string));
    RedisModule_FreeString(NULL, string);
    return REDISMODULE_OK;
}

CAIRN_API int RedisModule_ReplyWithLongDouble(RedisModuleCtx *ctx, long double number) {
    return cairn_reply_and_free(CAIRN_DOUBLE, RedisModule_CreateStringFromLongDouble(ctx, number, 1));
}

CAIRN_API CAIRN_PRINTF(2) int RedisModule_ReplyWithErrorFormat(RedisModuleCtx *ctx, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    RedisModuleString *line = cairn_format(format, arguments);
    va_end(arguments);
    return cairn_reply_and_free(CAIRN_ERROR, line);
}

CAIRN_API int RedisModule_WrongArity(RedisModuleCtx *ctx) {
    RedisModuleString *line = cairn_string(cairn_text("ERR wrong number of arguments for '"));
    RedisModule_StringAppendBuffer(ctx, line, cairn_state.command_name, strlen(cairn_state.command_name));
    RedisModule_StringAppendBuffer(ctx, line, "' command", 9);
    return cairn_reply_and_free(CAIRN_ERROR, line);
}

CAIRN_API int RedisModule_ReplyWithCallReply(RedisModuleCtx *ctx, RedisModuleCallReply *reply) {
    if (reply->attribute) RedisModule_ReplyWithCallReply(ctx, reply->attribute);
    switch (reply->kind) {
    case ':': return cairn_reply_number(CAIRN_INTEGER, reply->number);
    case '$': return cairn_reply_bytes(CAIRN_BULK, reply->text);
    case '+': return cairn_reply_bytes(CAIRN_SIMPLE, reply->text);
    case '-': return cairn_reply_bytes(CAIRN_ERROR, reply->text);
    case ',': return cairn_reply_bytes(CAIRN_DOUBLE, reply->text);
    case '(': return cairn_reply_bytes(CAIRN_BIG_NUMBER, reply->text);
    case '#': return cairn_reply_number(CAIRN_BOOLEAN, reply->text.bytes[0] == 't');
    case '_': return cairn_reply_number(reply->encoded.bytes[0] == '*' ? CAIRN_NULL_ARRAY : CAIRN_NULL, 0);
    case '=': return RedisModule_ReplyWithVerbatimStringType(ctx, reply->text.bytes + 4, reply->text.length - 4, reply->text.bytes);
    case '%': cairn_reply_number(CAIRN_MAP, reply->number); break;
    case '~': cairn_reply_number(CAIRN_SET, reply->number); break;
    case '|': cairn_reply_number(CAIRN_ATTRIBUTE, reply->number); break;
    default: cairn_reply_number(CAIRN_ARRAY, reply->number);
    }
    for (size_t index = 0; index < reply->element_count; index++) RedisModule_ReplyWithCallReply(ctx, reply->elements + index);
    return REDISMODULE_OK;
}

/* RedisModule_Call, databases, and replication. */

CAIRN_PRIVATE int cairn_is_error(const RedisModuleCallReply *reply, const char *start) {
    return reply->kind == '-' && strncmp(reply->text.bytes, start, strlen(start)) == 0;
}

/* Widens every argument to 64 bits, as the registers of a 64-bit machine do. Modules pass `long` and `size_t` for the
 * format letter l, and both have 32 bits here. */
#define RedisModule_Call(ctx, name, ...) __extension__({ \
    _Pragma("clang diagnostic push") _Pragma("clang diagnostic ignored \"-Weverything\"") \
    long long cairn_arguments[] = {((void)(ctx), (name)), __VA_ARGS__}; \
    _Pragma("clang diagnostic pop") \
    cairn_call_inline(cairn_arguments, CAIRN_COUNT(cairn_arguments)); \
})

CAIRN_PRIVATE void *cairn_pointer(long long argument) { return (void *)(uintptr_t)argument; }

/* Runs the command of RedisModule_Call. */
CAIRN_API RedisModuleCallReply *cairn_call_words(const cairn_slice *words, size_t count, int protocol, int wants_errors) {
    RedisModuleCallReply *reply = cairn_run_command(cairn_state.database, words, count, protocol);
    if (count == 2 && reply->kind == '+' && cairn_is_command(words[0], "select")) cairn_state.host_database = -1;
    cairn_state.change_count++;
    errno = cairn_is_error(reply, "ERR Unknown command called") ? ENOENT : cairn_is_error(reply, "ERR Wrong number of args calling") ? EINVAL : 0;
    if (errno == 0 || wants_errors) return reply;
    RedisModule_FreeCallReply(reply);
    return NULL;
}

/* Counts the words of a call. */
CAIRN_PRIVATE size_t cairn_count_words(const char *format, const long long *arguments, size_t argument_count) {
    size_t count = 1, used = 0;
    for (; *format; format++) {
        size_t takes = *format == 'b' || *format == 'v' ? 2 : *format == 's' || *format == 'c' || *format == 'l';
        if ((used += takes) > argument_count) cairn_abort("it passes fewer arguments to RedisModule_Call than the format names");
        count += *format == 'v' ? (size_t)arguments[used - 1] : takes > 0;
    }
    return count;
}

/* `arguments` begins with the name of the command and the format. */
CAIRN_API RedisModuleCallReply *cairn_call_format(const long long *arguments, size_t argument_count) {
    const char *name = cairn_pointer(arguments[0]), *format = cairn_pointer(arguments[1]);
    const long long *next = arguments + 2;
    size_t count = cairn_count_words(format, next, argument_count - 2);
    cairn_slice few[16], *words = count <= CAIRN_COUNT(few) ? few : RedisModule_Calloc(count, sizeof *words), *word = words;
    char numbers[argument_count][CAIRN_NUMBER_BYTES];
    int protocol = 2, wants_errors = 0;
    *word++ = cairn_text(name);
    for (size_t at = 0; format[at]; at++) {
        switch (format[at]) {
        case 's': *word++ = cairn_of(cairn_pointer(*next++)); break;
        case 'c': *word++ = cairn_text(cairn_pointer(*next++)); break;
        case 'l': *word++ = cairn_integer(numbers[next - arguments], *next), next++; break;
        case 'b': *word++ = cairn_bytes(cairn_pointer(next[0]), (size_t)next[1]), next += 2; break;
        case 'v': {
            RedisModuleString **strings = cairn_pointer(*next++);
            for (size_t left = (size_t)*next++; left > 0; left--) *word++ = cairn_of(*strings++);
            break;
        }
        case '3': protocol = 3; break;
        case 'E': wants_errors = 1; break;
        /* Every write is replicated. */
        case '!': case 'A': case 'R': break;
        default: {
            char cause[] = "RedisModule_Call does not offer the format letter ?";
            cause[sizeof cause - 2] = format[at];
            cairn_abort(cause);
        }
        }
    }
    RedisModuleCallReply *reply = cairn_call_words(words, count, protocol, wants_errors);
    if (words != few) free(words);
    return reply;
}

/* Most formats are literals that name only a few strings. The compiler then decides this test, and no format is parsed. */
CAIRN_PRIVATE __attribute__((always_inline)) RedisModuleCallReply *cairn_call_inline(const long long *arguments, size_t argument_count) {
    const char *format = cairn_pointer(arguments[1]);
    size_t count = argument_count - 2;
    int has_only_strings = count <= 4 && strcmp(format + (*format == '!'), "ssss" + 4 - count) == 0;
    if (!__builtin_constant_p(has_only_strings) || !has_only_strings) return cairn_call_format(arguments, argument_count);
    cairn_slice words[5];
    words[0] = cairn_text(cairn_pointer(arguments[0]));
    for (size_t index = 0; index < count; index++) words[1 + index] = cairn_of(cairn_pointer(arguments[2 + index]));
    return cairn_call_words(words, 1 + count, 2, 0);
}

/* Every replica runs the command itself, and the change feed carries its effects. */
CAIRN_API int RedisModule_ReplicateVerbatim(RedisModuleCtx *ctx) { return REDISMODULE_OK; }
CAIRN_API int RedisModule_Replicate(RedisModuleCtx *ctx, const char *name, const char *format, ...) { return REDISMODULE_OK; }
CAIRN_API int RedisModule_SignalModifiedKey(RedisModuleCtx *ctx, RedisModuleString *key) { return REDISMODULE_OK; }

CAIRN_API int RedisModule_GetSelectedDb(RedisModuleCtx *ctx) { return cairn_state.database; }

CAIRN_API int RedisModule_SelectDb(RedisModuleCtx *ctx, int database) {
    if (database < 0 || !cairn_select(database)) return REDISMODULE_ERR;
    cairn_state.database = database;
    return REDISMODULE_OK;
}

CAIRN_API int RedisModule_KeyExists(RedisModuleCtx *ctx, RedisModuleString *key) {
    return cairn_take_integer(RedisModule_Call(ctx, "EXISTS", "s", key)) > 0;
}

CAIRN_API unsigned long long RedisModule_DbSize(RedisModuleCtx *ctx) { return (unsigned long long)cairn_take_integer(RedisModule_Call(ctx, "DBSIZE", "")); }
CAIRN_API RedisModuleString *RedisModule_RandomKey(RedisModuleCtx *ctx) { return cairn_take_string(RedisModule_Call(ctx, "RANDOMKEY", "")); }

CAIRN_API int RedisModule_PublishMessage(RedisModuleCtx *ctx, RedisModuleString *channel, RedisModuleString *message) {
    return (int)cairn_take_integer(RedisModule_Call(ctx, "PUBLISH", "ss", channel, message));
}

CAIRN_API int RedisModule_PublishMessageShard(RedisModuleCtx *ctx, RedisModuleString *channel, RedisModuleString *message) {
    return (int)cairn_take_integer(RedisModule_Call(ctx, "SPUBLISH", "ss", channel, message));
}

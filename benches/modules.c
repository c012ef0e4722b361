/* The commands of modules.py, which has each of them in Lua too. */

#include "redismodule.h"

/* BENCH.HELD key token: whether a lock has this token. */
static int held(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    RedisModule_AutoMemory(ctx);
    RedisModuleString *token = RedisModule_CreateStringFromCallReply(RedisModule_Call(ctx, "GET", "s", argv[1]));
    return RedisModule_ReplyWithLongLong(ctx, token && RedisModule_StringCompare(token, argv[2]) == 0);
}

/* BENCH.COUNT key limit: increments a counter that is below the limit. */
static int count(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    long long now = 0, limit = 0;
    RedisModule_AutoMemory(ctx);
    RedisModuleString *text = RedisModule_CreateStringFromCallReply(RedisModule_Call(ctx, "GET", "s", argv[1]));
    if (text) RedisModule_StringToLongLong(text, &now);
    RedisModule_StringToLongLong(argv[2], &limit);
    if (now >= limit) return RedisModule_ReplyWithNull(ctx);
    return RedisModule_ReplyWithCallReply(ctx, RedisModule_Call(ctx, "INCR", "!s", argv[1]));
}

/* BENCH.SUM key text: a checksum of the text. */
static int sum(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    size_t length;
    const char *text = RedisModule_StringPtrLen(argv[2], &length);
    unsigned total = 0;
    for (size_t at = 0; at < length; at++) total = (total * 31 + (unsigned char)text[at]) % 65521;
    return RedisModule_ReplyWithLongLong(ctx, total);
}

int RedisModule_OnLoad(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    return RedisModule_Init(ctx, "bench", 1, REDISMODULE_APIVER_1) || RedisModule_CreateCommand(ctx, "bench.held", held, "readonly", 1, 1, 1) ||
           RedisModule_CreateCommand(ctx, "bench.count", count, "write", 1, 1, 1) || RedisModule_CreateCommand(ctx, "bench.sum", sum, "readonly", 1, 1, 1);
}

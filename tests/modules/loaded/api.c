/* Exposes the module API as commands, so that a test can compare it with that of Redis. */

#include "redismodule.h"

#define IS(name) (strcmp(RedisModule_StringPtrLen(argv[0], NULL), name) == 0)
#define INTEGER(value) RedisModule_ReplyWithLongLong(ctx, value)

typedef struct {
    long long count;
    double sum;
    float half;
    RedisModuleString *last;
} Tally;

static RedisModuleType *tally_type;
static RedisModuleString *greeting;

static void tally_save(RedisModuleIO *io, void *value) {
    Tally *tally = value;
    RedisModule_SaveSigned(io, tally->count);
    RedisModule_SaveDouble(io, tally->sum);
    RedisModule_SaveFloat(io, tally->half);
    RedisModule_SaveString(io, tally->last);
    RedisModule_SaveLongDouble(io, 0.25);
}

static void *tally_load(RedisModuleIO *io, int encver) {
    Tally *tally = RedisModule_Alloc(sizeof *tally);
    tally->count = RedisModule_LoadSigned(io);
    tally->sum = RedisModule_LoadDouble(io);
    tally->half = RedisModule_LoadFloat(io);
    tally->last = RedisModule_LoadString(io);
    return RedisModule_LoadLongDouble(io) == 0.25 ? tally : NULL;
}

static double number(RedisModuleString *text) { return strtod(RedisModule_StringPtrLen(text, NULL), NULL); }

static int string_or_null(RedisModuleCtx *ctx, RedisModuleString *text) {
    return text ? RedisModule_ReplyWithString(ctx, text) : RedisModule_ReplyWithNull(ctx);
}

static int show_tally(RedisModuleCtx *ctx, RedisModuleKey *key) {
    if (RedisModule_ModuleTypeGetType(key) != tally_type) return RedisModule_ReplyWithError(ctx, REDISMODULE_ERRORMSG_WRONGTYPE);
    Tally *tally = RedisModule_ModuleTypeGetValue(key);
    const char *last = RedisModule_StringPtrLen(tally->last, NULL);
    return string_or_null(ctx, RedisModule_CreateStringPrintf(ctx, "%lld %g %g %s", -tally->count, tally->sum, tally->half, last));
}

static int add_to_tally(RedisModuleCtx *ctx, RedisModuleKey *key, RedisModuleString *text) {
    if (RedisModule_KeyType(key) == REDISMODULE_KEYTYPE_EMPTY) RedisModule_ModuleTypeSetValue(key, tally_type, RedisModule_Calloc(1, sizeof(Tally)));
    if (RedisModule_ModuleTypeGetType(key) == tally_type) {
        Tally *tally = RedisModule_ModuleTypeGetValue(key);
        *tally = (Tally){tally->count - 1, tally->sum + number(text), number(text) / 2, RedisModule_CreateStringFromString(NULL, text)};
    }
    return show_tally(ctx, key);
}

static int show_range(RedisModuleCtx *ctx, RedisModuleKey *key, int status, int (*step)(RedisModuleKey *)) {
    long count = 0;
    if (status != REDISMODULE_OK) return INTEGER(status);
    RedisModule_ReplyWithMap(ctx, REDISMODULE_POSTPONED_LEN);
    for (double score; !RedisModule_ZsetRangeEndReached(key); step(key), count++) {
        string_or_null(ctx, RedisModule_ZsetRangeCurrentElement(key, &score));
        RedisModule_ReplyWithDouble(ctx, score);
    }
    RedisModule_ZsetRangeStop(key);
    RedisModule_ReplySetMapLength(ctx, count);
    return REDISMODULE_OK;
}

static int on_sorted_set(RedisModuleCtx *ctx, RedisModuleKey *key, RedisModuleString **argv, long at) {
    static const int conditions[] = {0, REDISMODULE_ZADD_NX, REDISMODULE_ZADD_XX, REDISMODULE_ZADD_GT, REDISMODULE_ZADD_LT};
    /* With XX, Redis would leave an empty sorted set in an empty key. */
    int flags = RedisModule_KeyType(key) ? conditions[labs(at) % 5] : 0, status = -1;
    double score = 0;
    if (IS("zup")) return show_range(ctx, key, RedisModule_ZsetFirstInScoreRange(key, at, at + 40, at & 1, 0), RedisModule_ZsetRangeNext);
    if (IS("zdown")) return show_range(ctx, key, RedisModule_ZsetLastInScoreRange(key, REDISMODULE_NEGATIVE_INFINITE, at, 0, 1), RedisModule_ZsetRangePrev);
    if (IS("zadd")) status = RedisModule_ZsetAdd(key, at, argv[2], &flags);
    if (IS("zincr")) status = RedisModule_ZsetIncrby(key, at / 2.0, argv[2], &flags, &score);
    if (IS("zrem")) status = RedisModule_ZsetRem(key, argv[2], &flags);
    if (IS("zscore")) status = RedisModule_ZsetScore(key, argv[2], &score);
    return string_or_null(ctx, RedisModule_CreateStringPrintf(ctx, "%d %d %g", status, status ? 0 : flags, score));
}

/* Runs `operation number text` on an open key. */
static int on_key(RedisModuleCtx *ctx, RedisModuleKey *key, RedisModuleString **argv) {
    RedisModuleString *text = argv[2], *found = NULL;
    long at = number(argv[1]);
    size_t length;
    if (IS("type")) return INTEGER(RedisModule_KeyType(key) * 1000 + RedisModule_ValueLength(key));
    if (IS("delete")) return INTEGER(RedisModule_DeleteKey(key));
    if (IS("expire")) return INTEGER(RedisModule_SetAbsExpire(key, at < 0 ? REDISMODULE_NO_EXPIRE : 9000000000000 + at));
    /* Redis crashes if the key is empty. */
    if (IS("expiry")) return INTEGER(RedisModule_KeyType(key) ? RedisModule_GetAbsExpire(key) : 0);
    if (IS("expire-and-push")) return INTEGER(RedisModule_SetAbsExpire(key, 1) + RedisModule_ListPush(key, 0, text));
    if (IS("set")) return INTEGER(RedisModule_StringSet(key, text));
    if (IS("truncate")) return INTEGER(RedisModule_StringTruncate(key, labs(at)));
    if (IS("dma")) {
        char *bytes = RedisModule_StringDMA(key, &length, REDISMODULE_WRITE);
        if (bytes && length > 0) bytes[labs(at) % length] ^= 1;
        return bytes ? RedisModule_ReplyWithStringBuffer(ctx, bytes, length) : RedisModule_ReplyWithNullArray(ctx);
    }
    if (IS("show")) return show_tally(ctx, key);
    if (IS("push")) return INTEGER(RedisModule_ListPush(key, at & 1, text));
    if (IS("pop")) return string_or_null(ctx, RedisModule_ListPop(key, at & 1));
    if (IS("lget")) return string_or_null(ctx, RedisModule_ListGet(key, at));
    if (IS("lset")) return INTEGER(RedisModule_ListSet(key, at, text));
    /* Redis crashes at another index than 0 or -1 if the key is no list. */
    if (IS("linsert") && RedisModule_KeyType(key) & ~REDISMODULE_KEYTYPE_LIST) return INTEGER(-1);
    if (IS("linsert")) return INTEGER(RedisModule_ListInsert(key, RedisModule_KeyType(key) ? at : -(at & 1), text));
    if (IS("ldelete")) return INTEGER(RedisModule_ListDelete(key, at));
    if (IS("hset")) return INTEGER(RedisModule_HashSet(key, labs(at) % 3 | (at < 0 ? REDISMODULE_HASH_COUNT_ALL : 0), text, argv[1], NULL));
    if (IS("hdel")) return INTEGER(RedisModule_HashSet(key, REDISMODULE_HASH_CFIELDS, RedisModule_StringPtrLen(text, NULL), REDISMODULE_HASH_DELETE, NULL));
    if (IS("hget")) return RedisModule_HashGet(key, 0, text, &found, NULL) ? INTEGER(-1) : string_or_null(ctx, found);
    if (IS("keep-pointer")) {
        Tally *tally = RedisModule_ModuleTypeGetValue(key);
        RedisModule_Call(ctx, "API.ADD", "ss", text, RedisModule_GetKeyNameFromModuleKey(key));
        return INTEGER(tally->count -= at);
    }
    if (IS("tally")) return add_to_tally(ctx, key, text);
    return on_sorted_set(ctx, key, argv, at);
}

/* API.KEY key [operation number text] ... */
static int key_command(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    if (argc % 3 != 2) return RedisModule_WrongArity(ctx);
    RedisModule_AutoMemory(ctx);
    RedisModule_ReplicateVerbatim(ctx);
    RedisModule_ReplyWithArray(ctx, argc / 3);
    for (int at = 2; at < argc; at += 3) {
        RedisModuleKey *key = RedisModule_OpenKey(ctx, argv[1], REDISMODULE_READ | REDISMODULE_WRITE);
        on_key(ctx, key, argv + at);
        RedisModule_CloseKey(key);
    }
    return REDISMODULE_OK;
}

/* API.ADD number key [key ...]: adds to each tally. */
static int add_command(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    RedisModule_AutoMemory(ctx);
    RedisModule_ReplicateVerbatim(ctx);
    RedisModule_ReplyWithArray(ctx, argc - 2);
    for (int at = 2; at < argc; at++) add_to_tally(ctx, RedisModule_OpenKey(ctx, argv[at], REDISMODULE_WRITE), argv[1]);
    return REDISMODULE_OK;
}

/* API.GET key */
static int get_command(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    RedisModule_AutoMemory(ctx);
    return argc == 2 ? show_tally(ctx, RedisModule_OpenKey(ctx, argv[1], REDISMODULE_READ)) : RedisModule_WrongArity(ctx);
}

/* API.CALL format command [argument ...] */
static int call_command(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    RedisModule_AutoMemory(ctx);
    const char *format = RedisModule_StringPtrLen(argv[1], NULL), *name = RedisModule_StringPtrLen(argv[2], NULL);
    RedisModuleCallReply *reply = RedisModule_Call(ctx, name, format, argv + 3, (size_t)argc - 3, (long)-argc, "bytes", (size_t)4, "text");
    if (!reply) return RedisModule_ReplyWithSimpleString(ctx, errno == ENOENT ? "ENOENT" : errno == EINVAL ? "EINVAL" : "other");
    RedisModule_ReplyWithArray(ctx, 4);
    INTEGER(RedisModule_CallReplyType(reply));
    INTEGER(RedisModule_CallReplyLength(reply));
    string_or_null(ctx, RedisModule_CreateStringFromCallReply(reply));
    return RedisModule_ReplyWithCallReply(ctx, reply);
}

/* GREET text: converts the text, and uses the other kinds of replies. */
static int greet_command(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    long long integer = 0;
    unsigned long long natural = 0;
    double real = 0;
    RedisModule_ReplyWithSet(ctx, 9);
    string_or_null(ctx, greeting);
    RedisModule_ReplyWithBool(ctx, RedisModule_StringToLongLong(argv[1], &integer));
    INTEGER(integer);
    INTEGER(RedisModule_StringToULongLong(argv[1], &natural) ? -1 : natural);
    RedisModule_StringToDouble(argv[1], &real) ? RedisModule_ReplyWithEmptyArray(ctx) : RedisModule_ReplyWithDouble(ctx, real);
    RedisModule_ReplyWithLongDouble(ctx, integer % 100 / 4.0L);
    RedisModule_ReplyWithBigNumber(ctx, "-123456789012345678901234567890", 31);
    RedisModule_ReplyWithVerbatimStringType(ctx, "# title", 7, "mkd");
    return RedisModule_ReplyWithErrorFormat(ctx, "OOPS %d\r\nlines", argc);
}

/* The arguments are the version and the greeting. */
int RedisModule_OnLoad(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    RedisModule_Init(ctx, "api", argc > 0 ? number(argv[0]) : 1, REDISMODULE_APIVER_1);
    RedisModuleTypeMethods methods = {.version = 1, .rdb_load = tally_load, .rdb_save = tally_save, .free = RedisModule_Free};
    tally_type = RedisModule_CreateDataType(ctx, "api-tally", 3, &methods);
    greeting = argc > 1 ? RedisModule_CreateStringFromString(NULL, argv[1]) : NULL;
    return RedisModule_CreateCommand(ctx, "api.key", key_command, "write", 1, 1, 1) |
           RedisModule_CreateCommand(ctx, "api.read", key_command, "readonly", 1, 1, 1) |
           RedisModule_CreateCommand(ctx, "api.add", add_command, "write deny-oom", 2, -1, 1) |
           RedisModule_CreateCommand(ctx, "api.get", get_command, "readonly fast", 1, 1, 1) |
           RedisModule_CreateCommand(ctx, "api.call", call_command, "", 0, 0, 0) |
           RedisModule_CreateCommand(ctx, "greet", greet_command, "readonly", 0, 0, 0);
}

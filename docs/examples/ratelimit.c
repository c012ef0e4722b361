/* A rate limiter: each key holds a token bucket.
 *
 * RATELIMIT.TAKE key capacity period-ms    takes a token. Replies with the tokens that are left, or -1 if there was none.
 * RATELIMIT.DENIED key                     replies with the number of calls that got no token.
 *
 * An empty bucket refills within period-ms. The same source builds for Redis and Valkey. */

#include "redismodule.h"

typedef struct {
    double tokens;
    long long updated_ms;
    long long denied;
} Bucket;

/* Set in RedisModule_OnLoad, so every command sees it. */
static RedisModuleType *bucket_type;

static void bucket_save(RedisModuleIO *io, void *value) {
    Bucket *bucket = value;
    RedisModule_SaveDouble(io, bucket->tokens);
    RedisModule_SaveSigned(io, bucket->updated_ms);
    RedisModule_SaveSigned(io, bucket->denied);
}

static void *bucket_load(RedisModuleIO *io, int encver) {
    if (encver != 0) return NULL;
    Bucket *bucket = RedisModule_Alloc(sizeof *bucket);
    bucket->tokens = RedisModule_LoadDouble(io);
    bucket->updated_ms = RedisModule_LoadSigned(io);
    bucket->denied = RedisModule_LoadSigned(io);
    return bucket;
}

static int is_positive(RedisModuleString *text, long long *number) {
    return RedisModule_StringToLongLong(text, number) == REDISMODULE_OK && *number > 0;
}

static int take(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    long long capacity, period_ms, now_ms = RedisModule_Milliseconds();
    if (argc != 4) return RedisModule_WrongArity(ctx);
    if (!is_positive(argv[2], &capacity) || !is_positive(argv[3], &period_ms)) {
        return RedisModule_ReplyWithError(ctx, "ERR the capacity and the period must be positive integers");
    }
    RedisModule_AutoMemory(ctx);
    RedisModuleKey *key = RedisModule_OpenKey(ctx, argv[1], REDISMODULE_READ | REDISMODULE_WRITE);
    if (RedisModule_KeyType(key) == REDISMODULE_KEYTYPE_EMPTY) {
        Bucket *full = RedisModule_Alloc(sizeof *full);
        *full = (Bucket){capacity, now_ms, 0};
        RedisModule_ModuleTypeSetValue(key, bucket_type, full);
    }
    if (RedisModule_ModuleTypeGetType(key) != bucket_type) return RedisModule_ReplyWithError(ctx, REDISMODULE_ERRORMSG_WRONGTYPE);

    Bucket *bucket = RedisModule_ModuleTypeGetValue(key);
    if (now_ms > bucket->updated_ms) {
        bucket->tokens += (double)(now_ms - bucket->updated_ms) * capacity / period_ms;
        bucket->updated_ms = now_ms;
    }
    if (bucket->tokens > capacity) bucket->tokens = capacity;
    int has_token = bucket->tokens >= 1;
    bucket->tokens -= has_token;
    bucket->denied += !has_token;
    RedisModule_SetExpire(key, period_ms);
    RedisModule_ReplicateVerbatim(ctx);
    return RedisModule_ReplyWithLongLong(ctx, has_token ? (long long)bucket->tokens : -1);
}

static int denied(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    if (argc != 2) return RedisModule_WrongArity(ctx);
    RedisModule_AutoMemory(ctx);
    RedisModuleKey *key = RedisModule_OpenKey(ctx, argv[1], REDISMODULE_READ);
    if (RedisModule_KeyType(key) == REDISMODULE_KEYTYPE_EMPTY) return RedisModule_ReplyWithLongLong(ctx, 0);
    if (RedisModule_ModuleTypeGetType(key) != bucket_type) return RedisModule_ReplyWithError(ctx, REDISMODULE_ERRORMSG_WRONGTYPE);
    return RedisModule_ReplyWithLongLong(ctx, ((Bucket *)RedisModule_ModuleTypeGetValue(key))->denied);
}

int RedisModule_OnLoad(RedisModuleCtx *ctx, RedisModuleString **argv, int argc) {
    if (RedisModule_Init(ctx, "ratelimit", 1, REDISMODULE_APIVER_1) == REDISMODULE_ERR) return REDISMODULE_ERR;
    RedisModuleTypeMethods methods = {
        .version = REDISMODULE_TYPE_METHOD_VERSION, .rdb_load = bucket_load, .rdb_save = bucket_save, .free = RedisModule_Free};
    bucket_type = RedisModule_CreateDataType(ctx, "ratelimit", 0, &methods);
    if (!bucket_type) return REDISMODULE_ERR;
    if (RedisModule_CreateCommand(ctx, "ratelimit.take", take, "write deny-oom fast", 1, 1, 1) == REDISMODULE_ERR) return REDISMODULE_ERR;
    return RedisModule_CreateCommand(ctx, "ratelimit.denied", denied, "readonly fast", 1, 1, 1);
}

/* The types and constants of the module API. */

#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/types.h>

/* Sources for Linux take this macro of glibc for granted. */
#define __STRING(x) #x

#define REDISMODULE_OK 0
#define REDISMODULE_ERR 1
#define REDISMODULE_APIVER_1 1
#define REDISMODULE_NOT_USED(name) ((void)(name))
#define REDISMODULE_ERRORMSG_WRONGTYPE "WRONGTYPE Operation against a key holding the wrong kind of value"

#define REDISMODULE_READ 1
#define REDISMODULE_WRITE 2

#define REDISMODULE_KEYTYPE_EMPTY 0
#define REDISMODULE_KEYTYPE_STRING 1
#define REDISMODULE_KEYTYPE_LIST 2
#define REDISMODULE_KEYTYPE_HASH 3
#define REDISMODULE_KEYTYPE_SET 4
#define REDISMODULE_KEYTYPE_ZSET 5
#define REDISMODULE_KEYTYPE_MODULE 6
#define REDISMODULE_KEYTYPE_STREAM 7

#define REDISMODULE_REPLY_UNKNOWN (-1)
#define REDISMODULE_REPLY_STRING 0
#define REDISMODULE_REPLY_ERROR 1
#define REDISMODULE_REPLY_INTEGER 2
#define REDISMODULE_REPLY_ARRAY 3
#define REDISMODULE_REPLY_NULL 4
#define REDISMODULE_REPLY_MAP 5
#define REDISMODULE_REPLY_SET 6
#define REDISMODULE_REPLY_BOOL 7
#define REDISMODULE_REPLY_DOUBLE 8
#define REDISMODULE_REPLY_BIG_NUMBER 9
#define REDISMODULE_REPLY_VERBATIM_STRING 10
#define REDISMODULE_REPLY_ATTRIBUTE 11

#define REDISMODULE_POSTPONED_LEN (-1)
#define REDISMODULE_POSTPONED_ARRAY_LEN (-1)
#define REDISMODULE_NO_EXPIRE (-1)

#define REDISMODULE_LIST_HEAD 0
#define REDISMODULE_LIST_TAIL 1

#define REDISMODULE_HASH_NONE 0
#define REDISMODULE_HASH_NX 1
#define REDISMODULE_HASH_XX 2
#define REDISMODULE_HASH_CFIELDS 4
#define REDISMODULE_HASH_EXISTS 8
#define REDISMODULE_HASH_COUNT_ALL 16
#define REDISMODULE_HASH_DELETE ((RedisModuleString *)1)

#define REDISMODULE_ZADD_XX 1
#define REDISMODULE_ZADD_NX 2
#define REDISMODULE_ZADD_ADDED 4
#define REDISMODULE_ZADD_UPDATED 8
#define REDISMODULE_ZADD_NOP 16
#define REDISMODULE_ZADD_GT 32
#define REDISMODULE_ZADD_LT 64
#define REDISMODULE_POSITIVE_INFINITE (__builtin_inf())
#define REDISMODULE_NEGATIVE_INFINITE (-__builtin_inf())

#define REDISMODULE_LOGLEVEL_DEBUG "debug"
#define REDISMODULE_LOGLEVEL_VERBOSE "verbose"
#define REDISMODULE_LOGLEVEL_NOTICE "notice"
#define REDISMODULE_LOGLEVEL_WARNING "warning"

#define REDISMODULE_TYPE_METHOD_VERSION 5
#define REDISMODULE_OPTIONS_HANDLE_IO_ERRORS 1
#define REDISMODULE_OPTIONS_HANDLE_REPL_ASYNC_LOAD 4

typedef long long mstime_t;
typedef long long ustime_t;

typedef struct RedisModuleCtx RedisModuleCtx;
typedef struct RedisModuleString RedisModuleString;
typedef struct RedisModuleCallReply RedisModuleCallReply;
typedef struct RedisModuleKey RedisModuleKey;
typedef struct RedisModuleType RedisModuleType;
typedef struct RedisModuleIO RedisModuleIO;
typedef struct RedisModuleDigest RedisModuleDigest;
typedef struct RedisModuleDefragCtx RedisModuleDefragCtx;
typedef struct RedisModuleKeyOptCtx RedisModuleKeyOptCtx;

typedef int (*RedisModuleCmdFunc)(RedisModuleCtx *ctx, RedisModuleString **argv, int argc);
typedef void *(*RedisModuleTypeLoadFunc)(RedisModuleIO *io, int encver);
typedef void (*RedisModuleTypeSaveFunc)(RedisModuleIO *io, void *value);
typedef void (*RedisModuleTypeRewriteFunc)(RedisModuleIO *io, RedisModuleString *key, void *value);
typedef size_t (*RedisModuleTypeMemUsageFunc)(const void *value);
typedef void (*RedisModuleTypeDigestFunc)(RedisModuleDigest *digest, void *value);
typedef void (*RedisModuleTypeFreeFunc)(void *value);

/* Only rdb_load and rdb_save are called. The server sizes, copies, digests and frees the bytes that rdb_save writes. */
typedef struct RedisModuleTypeMethods {
    uint64_t version;
    RedisModuleTypeLoadFunc rdb_load;
    RedisModuleTypeSaveFunc rdb_save;
    RedisModuleTypeRewriteFunc aof_rewrite;
    RedisModuleTypeMemUsageFunc mem_usage;
    RedisModuleTypeDigestFunc digest;
    RedisModuleTypeFreeFunc free;
    size_t (*free_effort)(RedisModuleString *key, const void *value);
    void (*unlink)(RedisModuleString *key, const void *value);
    void *(*copy)(RedisModuleString *from, RedisModuleString *to, const void *value);
    int (*defrag)(RedisModuleDefragCtx *ctx, RedisModuleString *key, void **value);
    size_t (*mem_usage2)(RedisModuleKeyOptCtx *ctx, const void *value, size_t sample_size);
    size_t (*free_effort2)(RedisModuleKeyOptCtx *ctx, const void *value);
    void (*unlink2)(RedisModuleKeyOptCtx *ctx, const void *value);
    void *(*copy2)(RedisModuleKeyOptCtx *ctx, const void *value);
} RedisModuleTypeMethods;

int RedisModule_OnLoad(RedisModuleCtx *ctx, RedisModuleString **argv, int argc);

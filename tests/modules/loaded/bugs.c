/* BUGS.RUN key bug: appends to a list what could differ between replicas, and then has the bug. */

#include "valkeymodule.h"
#include <time.h>

#define IS(name) (strcmp(ValkeyModule_StringPtrLen(argv[2], NULL), name) == 0)

static volatile int calls, zero;

static int recurse(int depth) { return zero ? 0 : recurse(depth + 1) ^ zero; }

static int recurse_with_buffer(volatile char *outer) {
    volatile char buffer[1000];
    buffer[0] = *outer;
    return zero ? 0 : recurse_with_buffer(buffer) ^ zero;
}

/* Runs a command on each member of a sorted set, while it iterates over that set. */
static void iterate(ValkeyModuleCtx *ctx, const char *command) {
    for (long long member = 0; member < 100; member++) ValkeyModule_Call(ctx, "ZADD", "cll", "sorted", member, member);
    ValkeyModuleKey *key = ValkeyModule_OpenKey(ctx, ValkeyModule_CreateString(ctx, "sorted", 6), VALKEYMODULE_READ);
    ValkeyModule_ZsetFirstInScoreRange(key, 0, 40, 0, 0);
    do {
        ValkeyModule_Call(ctx, command, "cs", "sorted", ValkeyModule_ZsetRangeCurrentElement(key, NULL));
    } while (ValkeyModule_ZsetRangeNext(key));
}

static int run(ValkeyModuleCtx *ctx, ValkeyModuleString **argv, int argc) {
    ValkeyModule_Call(ctx, "RPUSH", "sllll", argv[1], ++calls, rand(), time(NULL), (size_t)malloc(100));
    if (IS("divide")) calls /= zero;
    if (IS("null")) calls = *(int *)(size_t)zero;
    if (IS("pointer")) *(volatile int *)0x7fff0000 = 1;
    if (IS("function")) ((void (*)(void))(size_t)(zero + 9999))();
    if (IS("recurse")) recurse(0);
    if (IS("stack")) recurse_with_buffer("");
    if (IS("memory")) calls = *(volatile char *)ValkeyModule_Alloc(257 << 20);
    if (IS("exit")) exit(1);
    if (IS("assert")) ValkeyModule_Assert(argc == 0);
    if (IS("silent")) return VALKEYMODULE_OK;
    if (IS("twice")) ValkeyModule_ReplyWithNull(ctx);
    if (IS("short")) ValkeyModule_ReplyWithArray(ctx, 2);
    for (int depth = 0; IS("nested") && depth < 33; depth++) ValkeyModule_ReplyWithArray(ctx, 1);
    if (IS("itself")) ValkeyModule_Call(ctx, "BUGS.RUN", "ss", argv[1], argv[2]);
    if (IS("shutdown")) ValkeyModule_Call(ctx, "SHUTDOWN", "");
    if (IS("local")) ValkeyModule_Call(ctx, "MEMORY", "cs", "USAGE", argv[1]);
    if (IS("iterator") || IS("none")) iterate(ctx, IS("none") ? "ZSCORE" : "ZREM");
    if (IS("reply")) ValkeyModule_ReplyWithArray(ctx, 1000);
    for (char *block = IS("reply") ? calloc(1, 1 << 20) : NULL; block;) ValkeyModule_ReplyWithStringBuffer(ctx, block, 1 << 20);
    for (int line = 0; IS("log") && line < 200; line++) ValkeyModule_Log(ctx, "warning", "chatter %d", line);
    /* Bytes cost steps, so this loop reaches the limit sooner than an empty one. */
    for (char *block = IS("loop") ? calloc(1, 1 << 20) : NULL; block;) {
        ValkeyModule_FreeCallReply(ValkeyModule_Call(ctx, "ECHO", "b", block, 1 << 20));
    }
    return ValkeyModule_ReplyWithLongLong(ctx, calls);
}

/* With an argument, the module has that name. With a second one, it takes too much `memory` or too many `steps`, or
 * declares `commands` or `types` without end. */
int ValkeyModule_OnLoad(ValkeyModuleCtx *ctx, ValkeyModuleString **argv, int argc) {
    ValkeyModule_Init(ctx, argc > 0 ? ValkeyModule_StringPtrLen(argv[0], NULL) : "bugs", 1, VALKEYMODULE_APIVER_1);
    char greed = argc > 1 ? *ValkeyModule_StringPtrLen(argv[1], NULL) : 0;
    if (greed == 'm') return *(volatile char *)ValkeyModule_Calloc(1, 16 << 20);
    while (greed == 's') calls++;
    for (int number = 10000; greed; number++) {
        const char *name = ValkeyModule_StringPtrLen(ValkeyModule_CreateStringPrintf(ctx, "name%d", number), NULL);
        ValkeyModuleTypeMethods methods = {.rdb_load = (void *)run, .rdb_save = (void *)run};
        if (greed == 't') ValkeyModule_CreateDataType(ctx, name, 0, &methods);
        else ValkeyModule_CreateCommand(ctx, name, run, "", 0, 0, 0);
    }
    if (argc > 0) return VALKEYMODULE_OK;
    return ValkeyModule_CreateCommand(ctx, "bugs.run", run, "write", 1, 1, 1) | ValkeyModule_CreateCommand(ctx, "bugs.read", run, "readonly", 1, 1, 1);
}

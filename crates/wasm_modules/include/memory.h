/* Memory. The end of a command frees all that the command has allocated, so pools and automatic memory need no lists. */

CAIRN_PRIVATE void *cairn_allocated(void *pointer) {
    if (!pointer) cairn_abort("it needs more memory than a module may use");
    return pointer;
}

/* The first strings, replies and keys of a command come from this arena, which takes far fewer steps than malloc. */
CAIRN_API __attribute__((aligned(8))) char cairn_arena[2048];

CAIRN_PRIVATE void *cairn_new(size_t size) {
    if (size >= cairn_state.arena_left) return cairn_allocated(malloc(size + !size));
    return cairn_arena + (cairn_state.arena_left = (cairn_state.arena_left - size) & ~(size_t)7);
}

CAIRN_PRIVATE void cairn_delete(void *pointer) {
    if ((uintptr_t)pointer - (uintptr_t)cairn_arena >= sizeof cairn_arena) free(pointer);
}

CAIRN_API void *RedisModule_Alloc(size_t size) { return cairn_allocated(malloc(size ? size : 1)); }
CAIRN_API void *RedisModule_Calloc(size_t count, size_t size) { return cairn_allocated(calloc(count ? count : 1, size ? size : 1)); }
CAIRN_API void *RedisModule_Realloc(void *pointer, size_t size) { return cairn_allocated(realloc(pointer, size ? size : 1)); }
CAIRN_API void *RedisModule_TryAlloc(size_t size) { return malloc(size); }
CAIRN_API void *RedisModule_TryCalloc(size_t count, size_t size) { return calloc(count, size); }
CAIRN_API void *RedisModule_TryRealloc(void *pointer, size_t size) { return realloc(pointer, size); }
CAIRN_API void RedisModule_Free(void *pointer) { cairn_delete(pointer); }
CAIRN_API void RedisModule_AutoMemory(RedisModuleCtx *ctx) {}
CAIRN_API void *RedisModule_PoolAlloc(RedisModuleCtx *ctx, size_t size) { return size ? RedisModule_Alloc(size) : NULL; }

/* Copies bytes, and adds a zero byte. */
CAIRN_PRIVATE char *cairn_copy(cairn_slice slice) {
    char *copy = RedisModule_Alloc(slice.length + 1);
    memcpy(copy, slice.bytes, slice.length);
    copy[slice.length] = 0;
    return copy;
}

CAIRN_API char *RedisModule_Strdup(const char *text) { return cairn_copy(cairn_text(text)); }

/* Makes `*bytes` at least `needed` bytes long. */
CAIRN_PRIVATE void cairn_reserve(char **bytes, size_t *capacity, size_t needed) {
    if (needed <= *capacity) return;
    *capacity = needed + needed / 2 + 32;
    *bytes = RedisModule_Realloc(*bytes, *capacity);
}

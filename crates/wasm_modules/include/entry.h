/* What a module declares in RedisModule_OnLoad, and the two functions that the host calls. */

/* The heap that every command finds. A command that needs more grows the memory, which is slower to reset. */
enum { CAIRN_HEAP_BYTES = 12 << 10 };

/* Declarations are calls too: see `src/declarations.rs`. */
#define CAIRN_DECLARE(...) (cairn_state.is_loading && cairn_take_success(cairn_exchange(CAIRN_WORDS(__VA_ARGS__), 2)))

CAIRN_API int RedisModule_Init(RedisModuleCtx *ctx, const char *name, int version, int api_version) {
    char buffer[CAIRN_NUMBER_BYTES];
    return cairn_status(CAIRN_DECLARE(cairn_text("DECLARE-MODULE"), cairn_text(name), cairn_integer(buffer, version)));
}

CAIRN_API void RedisModule_SetModuleOptions(RedisModuleCtx *ctx, int options) { cairn_state.options = options; }

CAIRN_API int RedisModule_CreateCommand(RedisModuleCtx *ctx, const char *name, RedisModuleCmdFunc function, const char *flags, int first_key, int last_key, int key_step) {
    char first[CAIRN_NUMBER_BYTES], last[CAIRN_NUMBER_BYTES], step[CAIRN_NUMBER_BYTES];
    if (!CAIRN_DECLARE(cairn_text("DECLARE-COMMAND"), cairn_text(name), cairn_text(flags ? flags : ""), cairn_integer(first, first_key),
                       cairn_integer(last, last_key), cairn_integer(step, key_step))) {
        return REDISMODULE_ERR;
    }
    cairn_state.commands = RedisModule_Realloc(cairn_state.commands, (cairn_state.command_count + 1) * sizeof(cairn_command));
    cairn_state.commands[cairn_state.command_count++] = (cairn_command){function, RedisModule_Strdup(name)};
    return REDISMODULE_OK;
}

CAIRN_API RedisModuleType *RedisModule_CreateDataType(RedisModuleCtx *ctx, const char *name, int encver, RedisModuleTypeMethods *methods) {
    char buffer[CAIRN_NUMBER_BYTES];
    if (!methods->rdb_load || !methods->rdb_save) cairn_abort("a data type needs rdb_load and rdb_save");
    if (!CAIRN_DECLARE(cairn_text("DECLARE-TYPE"), cairn_text(name), cairn_integer(buffer, encver))) return NULL;
    RedisModuleType *type = RedisModule_Alloc(sizeof *type);
    *type = (RedisModuleType){"", (uint16_t)encver, methods->rdb_load, methods->rdb_save, cairn_state.types};
    memcpy(type->name, name, CAIRN_TYPE_NAME_BYTES);
    return cairn_state.types = type;
}

/* Reads the arguments. The host sends a length of four bytes for each, and then the bytes of each with a zero byte. */
CAIRN_PRIVATE __attribute__((no_sanitize("null"))) RedisModuleString **cairn_read_arguments(size_t count, size_t input_bytes) {
    RedisModuleString **arguments = cairn_new(count * (sizeof *arguments + sizeof **arguments) + input_bytes);
    RedisModuleString *strings = (RedisModuleString *)(arguments + count);
    size_t *lengths = (size_t *)(strings + count);
    char *bytes = (char *)(lengths + count);
    cairn_read((char *)lengths);
    for (size_t index = 0; index < count; index++) {
        /* With so many references, RedisModule_FreeString never frees a part of this allocation. */
        strings[index] = (RedisModuleString){bytes, lengths[index], 0, INT_MAX / 2};
        arguments[index] = strings + index;
        bytes += lengths[index] + 1;
    }
    return arguments;
}

CAIRN_API __attribute__((export_name("cairn_load"))) int cairn_load(size_t count, size_t input_bytes) {
    cairn_state.is_loading = 1;
    int status = RedisModule_OnLoad(&cairn_state, cairn_read_arguments(count, input_bytes), (int)count);
    cairn_state.is_loading = cairn_state.is_seeded = 0;
    void *volatile heap = RedisModule_Alloc(CAIRN_HEAP_BYTES);
    free(heap);
    return status;
}

/* `access` is 1 for a command with the flag `write`, and 2 with `readonly`. */
CAIRN_API __attribute__((export_name("cairn_run"))) int cairn_run(size_t count, size_t input_bytes, size_t index, int access, int database) {
    cairn_state.arena_left = sizeof cairn_arena;
    RedisModuleString **arguments = cairn_read_arguments(count, input_bytes);
    cairn_state.command_name = cairn_state.commands[index].name;
    cairn_state.is_write = access == 1, cairn_state.is_read_only = access == 2;
    cairn_state.database = cairn_state.host_database = database;
    cairn_state.commands[index].function(&cairn_state, arguments, (int)count);
    if (cairn_state.values) cairn_close_values();
    return REDISMODULE_OK;
}

/* Early modules define RedisModule_OnLoad with only its first parameter. */
#define CAIRN_FIRST_THREE(first, second, third, ...) (first, second, third)
#define RedisModule_OnLoad(...) RedisModule_OnLoad CAIRN_FIRST_THREE(__VA_ARGS__, RedisModuleString **cairn_argv, int cairn_argc, )

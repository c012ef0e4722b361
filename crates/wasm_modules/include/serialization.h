/* What rdb_save and rdb_load work with. The format of a value is drawn in `keyspace/values/loaded.rs`. */

enum { CAIRN_TYPE_NAME_BYTES = 9, CAIRN_VALUE_HEAD_BYTES = 11 };
enum { CAIRN_FIELD_INTEGER = 2, CAIRN_FIELD_FLOAT, CAIRN_FIELD_DOUBLE, CAIRN_FIELD_STRING };

struct RedisModuleType {
    char name[CAIRN_TYPE_NAME_BYTES];
    uint16_t encver;
    RedisModuleTypeLoadFunc rdb_load;
    RedisModuleTypeSaveFunc rdb_save;
    RedisModuleType *next;
};

struct RedisModuleIO {
    char *bytes;
    size_t length;
    size_t capacity;
    /* Where rdb_load reads next. */
    size_t position;
    int has_failed;
    RedisModuleString *key;
    int database;
};

CAIRN_PRIVATE char *cairn_extend(RedisModuleIO *io, size_t length) {
    cairn_reserve(&io->bytes, &io->capacity, io->length + length);
    io->length += length;
    return io->bytes + io->length - length;
}

CAIRN_PRIVATE void cairn_save(RedisModuleIO *io, char tag, const void *bytes, size_t length) {
    char *field = cairn_extend(io, 1 + length);
    *field = tag;
    memcpy(field + 1, bytes, length);
}

/* Reads the next field, which must have this tag. Leaves `into` as it is otherwise. */
CAIRN_PRIVATE void cairn_load_field(RedisModuleIO *io, char tag, void *into, size_t length) {
    io->has_failed |= io->position == io->length || io->bytes[io->position] != tag;
    if (!io->has_failed) {
        memcpy(into, io->bytes + io->position + 1, length);
        io->position += 1 + length;
    } else if (!(cairn_state.options & REDISMODULE_OPTIONS_HANDLE_IO_ERRORS)) {
        cairn_abort("its rdb_load reads other fields than the value has");
    }
}

CAIRN_API void RedisModule_SaveUnsigned(RedisModuleIO *io, uint64_t number) { cairn_save(io, CAIRN_FIELD_INTEGER, &number, 8); }
CAIRN_API void RedisModule_SaveSigned(RedisModuleIO *io, int64_t number) { cairn_save(io, CAIRN_FIELD_INTEGER, &number, 8); }
CAIRN_API void RedisModule_SaveFloat(RedisModuleIO *io, float number) { cairn_save(io, CAIRN_FIELD_FLOAT, &number, 4); }
CAIRN_API void RedisModule_SaveDouble(RedisModuleIO *io, double number) { cairn_save(io, CAIRN_FIELD_DOUBLE, &number, 8); }

CAIRN_API void RedisModule_SaveStringBuffer(RedisModuleIO *io, const char *bytes, size_t length) {
    cairn_save(io, CAIRN_FIELD_STRING, &length, 4);
    memcpy(cairn_extend(io, length), bytes, length);
}

CAIRN_API void RedisModule_SaveString(RedisModuleIO *io, RedisModuleString *string) {
    RedisModule_SaveStringBuffer(io, string->bytes, string->length);
}

/* redis: a long double is saved as hexadecimal text. */
CAIRN_API void RedisModule_SaveLongDouble(RedisModuleIO *io, long double number) {
    char text[64];
    RedisModule_SaveStringBuffer(io, text, (size_t)snprintf(text, sizeof text, "%La", number));
}

CAIRN_API uint64_t RedisModule_LoadUnsigned(RedisModuleIO *io) {
    uint64_t number = 0;
    cairn_load_field(io, CAIRN_FIELD_INTEGER, &number, 8);
    return number;
}

CAIRN_API int64_t RedisModule_LoadSigned(RedisModuleIO *io) { return (int64_t)RedisModule_LoadUnsigned(io); }

CAIRN_API float RedisModule_LoadFloat(RedisModuleIO *io) {
    float number = 0;
    cairn_load_field(io, CAIRN_FIELD_FLOAT, &number, 4);
    return number;
}

CAIRN_API double RedisModule_LoadDouble(RedisModuleIO *io) {
    double number = 0;
    cairn_load_field(io, CAIRN_FIELD_DOUBLE, &number, 8);
    return number;
}

CAIRN_PRIVATE cairn_slice cairn_load_slice(RedisModuleIO *io) {
    size_t length = 0;
    cairn_load_field(io, CAIRN_FIELD_STRING, &length, 4);
    io->position += length;
    return cairn_bytes(io->bytes + io->position - length, length);
}

CAIRN_API RedisModuleString *RedisModule_LoadString(RedisModuleIO *io) {
    cairn_slice slice = cairn_load_slice(io);
    return io->has_failed ? NULL : cairn_string(slice);
}

CAIRN_API char *RedisModule_LoadStringBuffer(RedisModuleIO *io, size_t *length) {
    cairn_slice slice = cairn_load_slice(io);
    if (length) *length = slice.length;
    return io->has_failed ? NULL : cairn_copy(slice);
}

CAIRN_API long double RedisModule_LoadLongDouble(RedisModuleIO *io) {
    char *text = RedisModule_LoadStringBuffer(io, NULL);
    long double number = text ? strtold(text, NULL) : 0;
    free(text);
    return number;
}

CAIRN_API int RedisModule_IsIOError(RedisModuleIO *io) { return io->has_failed; }
CAIRN_API RedisModuleCtx *RedisModule_GetContextFromIO(RedisModuleIO *io) { return &cairn_state; }
CAIRN_API const RedisModuleString *RedisModule_GetKeyNameFromIO(RedisModuleIO *io) { return io->key; }
CAIRN_API int RedisModule_GetDbIdFromIO(RedisModuleIO *io) { return io->database; }

/* These four serve aof_rewrite and digest, which are never called. */
CAIRN_API void RedisModule_EmitAOF(RedisModuleIO *io, const char *command, const char *format, ...) {}
CAIRN_API void RedisModule_DigestAddStringBuffer(RedisModuleDigest *digest, const void *bytes, size_t length) {}
CAIRN_API void RedisModule_DigestAddLongLong(RedisModuleDigest *digest, long long number) {}
CAIRN_API void RedisModule_DigestEndSequence(RedisModuleDigest *digest) {}

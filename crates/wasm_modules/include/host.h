/* The host interface, and the state of the running command. `src/imports.rs` has the other side. */

/* Every source file of a module includes these definitions, and the linker keeps one of each. */
#define CAIRN_API __attribute__((weak))
#define CAIRN_PRIVATE static inline __attribute__((unused))
#define CAIRN_IMPORT(name) __attribute__((import_module("cairn1"), import_name(name)))
#define CAIRN_PRINTF(position) __attribute__((__format__(printf, position, position + 1)))
#define CAIRN_COUNT(array) (sizeof(array) / sizeof *(array))

typedef struct {
    const char *bytes;
    size_t length;
} cairn_slice;

enum cairn_reply_kind {
    CAIRN_INTEGER,
    CAIRN_SIMPLE,
    CAIRN_ERROR,
    CAIRN_BULK,
    CAIRN_NULL,
    CAIRN_NULL_ARRAY,
    CAIRN_BOOLEAN,
    CAIRN_DOUBLE,
    CAIRN_BIG_NUMBER,
    CAIRN_VERBATIM,
    CAIRN_ARRAY,
    CAIRN_MAP,
    CAIRN_SET,
    CAIRN_ATTRIBUTE,
    CAIRN_POSTPONED_LENGTH
};

enum { CAIRN_NUMBER_BYTES = 32 };

CAIRN_IMPORT("read") void cairn_read(char *into);
CAIRN_IMPORT("call") size_t cairn_call(const cairn_slice *words, size_t count, int protocol);
CAIRN_IMPORT("reply") void cairn_reply(int kind, long long number, const char *bytes, size_t length);
CAIRN_IMPORT("log") void cairn_log(int level, const char *bytes, size_t length);
CAIRN_IMPORT("fail") __attribute__((noreturn)) void cairn_fail(const char *bytes, size_t length);
CAIRN_IMPORT("seed") uint64_t cairn_seed(void);
CAIRN_IMPORT("format_double") size_t cairn_format_double(double number, char *into);
CAIRN_IMPORT("parse_double") int cairn_parse_double(const char *bytes, size_t length, double *into);

typedef struct {
    RedisModuleCmdFunc function;
    const char *name;
} cairn_command;

struct RedisModuleCtx {
    cairn_command *commands;
    size_t command_count;
    RedisModuleType *types;
    int options;
    int is_loading;

    /* The rest belongs to one command. */
    const char *command_name;
    int is_write;
    int is_read_only;
    /* The database of RedisModule_SelectDb, and the one in which the host runs the next call. */
    int database;
    int host_database;
    /* Counts the calls that may have changed a key. */
    unsigned change_count;
    int is_seeded;
    uint64_t random_state;
    /* See memory.h. */
    size_t arena_left;
    /* See open_values.h. */
    struct cairn_value *values, *detached_values;
    struct cairn_value **value_buckets;
};

CAIRN_API RedisModuleCtx cairn_state;

CAIRN_PRIVATE cairn_slice cairn_bytes(const char *bytes, size_t length) {
    cairn_slice slice = {bytes, length};
    return slice;
}

CAIRN_PRIVATE cairn_slice cairn_text(const char *text) { return cairn_bytes(text, strlen(text)); }

CAIRN_PRIVATE int cairn_equals(cairn_slice left, cairn_slice right) {
    return left.length == right.length && memcmp(left.bytes, right.bytes, left.length) == 0;
}

/* Ends the command with an error, and undoes it. */
CAIRN_PRIVATE __attribute__((noreturn)) void cairn_abort(const char *cause) { cairn_fail(cause, strlen(cause)); }

/* Sets errno for a function that fails. */
CAIRN_PRIVATE int cairn_error(int number) {
    errno = number;
    return REDISMODULE_ERR;
}

/* Writes the digits at the end of `buffer`, which has CAIRN_NUMBER_BYTES. */
CAIRN_PRIVATE cairn_slice cairn_digits(char *buffer, unsigned long long magnitude, int is_negative) {
    char *end = buffer + CAIRN_NUMBER_BYTES, *start = end;
    do {
        *--start = (char)('0' + magnitude % 10);
        magnitude /= 10;
    } while (magnitude > 0);
    if (is_negative) *--start = '-';
    return cairn_bytes(start, (size_t)(end - start));
}

CAIRN_PRIVATE cairn_slice cairn_integer(char *buffer, long long number) {
    return cairn_digits(buffer, number < 0 ? 0 - (unsigned long long)number : (unsigned long long)number, number < 0);
}

CAIRN_PRIVATE cairn_slice cairn_double(char *buffer, double number) {
    return cairn_bytes(buffer, cairn_format_double(number, buffer));
}

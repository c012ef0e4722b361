/* A Redis module that Cairn lacks. `FOREIGN.SET key` stores a value of the type `foreign00`, and is replicated.
 * It needs no header: it asks the server for each function by name. */
#include <stddef.h>
#include <stdint.h>

static int (*get_api)(const char *name, void *function);
static void *type;

static void *api(const char *name) {
    void *function = NULL;
    get_api(name, &function);
    return function;
}

#define CALL(result, name, ...) ((result (*)(__VA_ARGS__))api("RedisModule_" #name))

static void *load(void *rdb, int version) {
    CALL(uint64_t, LoadUnsigned, void *)(rdb);
    return &type;
}

static void save(void *rdb, void *value) { CALL(void, SaveUnsigned, void *, uint64_t)(rdb, 7); }

static void release(void *value) {}

static int set(void *context, void **arguments, int count) {
    const int for_writing = 2;
    void *key = CALL(void *, OpenKey, void *, void *, int)(context, arguments[count - 1], for_writing);
    CALL(int, ModuleTypeSetValue, void *, void *, void *)(key, type, &type);
    CALL(void, CloseKey, void *)(key);
    CALL(int, ReplicateVerbatim, void *)(context);
    return CALL(int, ReplyWithSimpleString, void *, const char *)(context, "OK");
}

int RedisModule_OnLoad(void **context, void **arguments, int count) {
    struct {
        uint64_t version;
        void *load, *save, *rewrite, *usage, *digest, *release;
    } methods = {.version = 1, .load = load, .save = save, .release = release};
    get_api = context[0];
    CALL(void, SetModuleAttribs, void *, const char *, int, int)(context, "foreign", 1, 1);
    type = CALL(void *, CreateDataType, void *, const char *, int, void *)(context, "foreign00", 0, &methods);
    return CALL(int, CreateCommand, void *, const char *, void *, const char *, int, int, int)(
        context, "foreign.set", set, "write", 1, 1, 1);
}

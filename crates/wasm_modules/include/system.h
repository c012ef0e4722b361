/* Logging, time and random numbers, also for the C library. Time and seed come from the log entry. */

enum { CAIRN_LOG_DEBUG, CAIRN_LOG_VERBOSE, CAIRN_LOG_NOTICE, CAIRN_LOG_WARNING };

CAIRN_PRIVATE void cairn_log_format(const char *level, const char *format, va_list arguments) {
    RedisModuleString *line = cairn_format(format, arguments);
    char letter = level[0] | 32;
    cairn_log(letter == 'd' ? CAIRN_LOG_DEBUG : letter == 'n' ? CAIRN_LOG_NOTICE : letter == 'w' ? CAIRN_LOG_WARNING : CAIRN_LOG_VERBOSE, line->bytes, line->length);
    RedisModule_FreeString(NULL, line);
}

CAIRN_API CAIRN_PRINTF(3) void RedisModule_Log(RedisModuleCtx *ctx, const char *level, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    cairn_log_format(level, format, arguments);
    va_end(arguments);
}

CAIRN_API CAIRN_PRINTF(3) void RedisModule_LogIOError(RedisModuleIO *io, const char *level, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    cairn_log_format(level, format, arguments);
    va_end(arguments);
}

CAIRN_API __attribute__((noreturn)) void __assert_fail(const char *condition, const char *file, int line, const char *function) {
    cairn_abort(RedisModule_CreateStringPrintf(NULL, "the assertion %s at %s:%d is false", condition, file, line)->bytes);
}

#define RedisModule_Assert(condition) ((condition) ? (void)0 : __assert_fail(#condition, __FILE__, __LINE__, __func__))

CAIRN_API ustime_t RedisModule_Microseconds(void) {
    long long seconds = 0, microseconds = 0;
    RedisModuleCallReply *now = cairn_exchange(CAIRN_WORDS(cairn_text("TIME")), 2);
    cairn_parse_integer(now->elements[0].text, &seconds);
    cairn_parse_integer(now->elements[1].text, &microseconds);
    RedisModule_FreeCallReply(now);
    return seconds * 1000000 + microseconds;
}

CAIRN_API mstime_t RedisModule_Milliseconds(void) { return RedisModule_Microseconds() / 1000; }
CAIRN_API ustime_t RedisModule_CachedMicroseconds(void) { return RedisModule_Microseconds(); }
CAIRN_API uint64_t RedisModule_MonotonicMicroseconds(void) { return (uint64_t)RedisModule_Microseconds(); }

/* SplitMix64. Each command seeds it anew: the generators of the C library would repeat, because memory is reset. */
CAIRN_PRIVATE uint64_t cairn_random(void) {
    if (!cairn_state.is_seeded) cairn_state.random_state = cairn_seed(), cairn_state.is_seeded = 1;
    uint64_t mixed = cairn_state.random_state += 0x9e3779b97f4a7c15;
    mixed = (mixed ^ mixed >> 30) * 0xbf58476d1ce4e5b9;
    mixed = (mixed ^ mixed >> 27) * 0x94d049bb133111eb;
    return mixed ^ mixed >> 31;
}

CAIRN_API void srand(unsigned seed) { cairn_state.random_state = seed, cairn_state.is_seeded = 1; }
CAIRN_API void srandom(unsigned seed) { srand(seed); }
CAIRN_API void srand48(long seed) { srand((unsigned)seed); }
CAIRN_API int rand(void) { return (int)(cairn_random() >> 33); }
CAIRN_API long random(void) { return rand(); }
CAIRN_API long lrand48(void) { return rand(); }
CAIRN_API long mrand48(void) { return (long)cairn_random(); }
CAIRN_API double drand48(void) { return (double)(cairn_random() >> 11) / 9007199254740992.0; }

CAIRN_API void RedisModule_GetRandomBytes(unsigned char *into, size_t length) {
    while (length-- > 0) *into++ = (unsigned char)cairn_random();
}

CAIRN_API void RedisModule_GetRandomHexChars(char *into, size_t length) {
    while (length-- > 0) *into++ = "0123456789abcdef"[cairn_random() & 15];
}

/* The system calls behind printf, time and exit. The C library imports any other one, and the module is then refused. */
#define CAIRN_SYSTEM_CALL(name) __imported_wasi_snapshot_preview1_##name

CAIRN_API int CAIRN_SYSTEM_CALL(fd_write)(int file, const cairn_slice *parts, size_t count, size_t *written) {
    if (file != 1 && file != 2) return EBADF;
    RedisModuleString *line = cairn_string(cairn_text(""));
    for (size_t index = 0; index < count; index++) RedisModule_StringAppendBuffer(NULL, line, parts[index].bytes, parts[index].length);
    *written = line->length;
    if (line->length > 0) cairn_log(CAIRN_LOG_NOTICE, line->bytes, line->length);
    RedisModule_FreeString(NULL, line);
    return 0;
}

/* Describes a terminal, so that the C library writes each line at once. */
CAIRN_API int CAIRN_SYSTEM_CALL(fd_fdstat_get)(int file, unsigned char *status) {
    enum { CHARACTER_DEVICE = 2, STATUS_BYTES = 24 };
    memset(status, 0, STATUS_BYTES);
    *status = CHARACTER_DEVICE;
    return 0;
}

CAIRN_API int CAIRN_SYSTEM_CALL(fd_seek)(int file, int64_t offset, int whence, uint64_t *position) { return ESPIPE; }
CAIRN_API int CAIRN_SYSTEM_CALL(fd_close)(int file) { return EBADF; }
CAIRN_API void CAIRN_SYSTEM_CALL(proc_exit)(int status) { cairn_abort("it calls exit"); }

CAIRN_API int CAIRN_SYSTEM_CALL(clock_time_get)(int clock, int64_t precision, uint64_t *nanoseconds) {
    *nanoseconds = (uint64_t)RedisModule_Microseconds() * 1000;
    return 0;
}

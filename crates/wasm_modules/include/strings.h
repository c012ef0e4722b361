/* RedisModuleString, and its conversions from and to numbers. */

struct RedisModuleString {
    /* Followed by a zero byte. */
    char *bytes;
    size_t length;
    /* 0 while the bytes are part of another allocation. */
    size_t capacity;
    size_t references;
};

CAIRN_PRIVATE cairn_slice cairn_of(const RedisModuleString *string) { return cairn_bytes(string->bytes, string->length); }

CAIRN_API RedisModuleString *RedisModule_CreateString(RedisModuleCtx *ctx, const char *bytes, size_t length) {
    RedisModuleString *string = length < INT_MAX ? cairn_new(sizeof *string + length + 1) : cairn_allocated(NULL);
    *string = (RedisModuleString){(char *)(string + 1), length, 0, 1};
    if (bytes) memcpy(string->bytes, bytes, length);
    else memset(string->bytes, 0, length);
    string->bytes[length] = 0;
    return string;
}

CAIRN_PRIVATE RedisModuleString *cairn_string(cairn_slice slice) { return RedisModule_CreateString(NULL, slice.bytes, slice.length); }

CAIRN_API void RedisModule_FreeString(RedisModuleCtx *ctx, RedisModuleString *string) {
    if (--string->references > 0) return;
    if (string->capacity > 0) free(string->bytes);
    cairn_delete(string);
}

CAIRN_API void RedisModule_RetainString(RedisModuleCtx *ctx, RedisModuleString *string) { string->references++; }

CAIRN_API RedisModuleString *RedisModule_HoldString(RedisModuleCtx *ctx, RedisModuleString *string) {
    string->references++;
    return string;
}

CAIRN_API void RedisModule_TrimStringAllocation(RedisModuleString *string) {}

CAIRN_API RedisModuleString *RedisModule_CreateStringFromString(RedisModuleCtx *ctx, const RedisModuleString *string) {
    return cairn_string(cairn_of(string));
}

CAIRN_API RedisModuleString *RedisModule_CreateStringFromLongLong(RedisModuleCtx *ctx, long long number) {
    char buffer[CAIRN_NUMBER_BYTES];
    return cairn_string(cairn_integer(buffer, number));
}

CAIRN_API RedisModuleString *RedisModule_CreateStringFromULongLong(RedisModuleCtx *ctx, unsigned long long number) {
    char buffer[CAIRN_NUMBER_BYTES];
    return cairn_string(cairn_digits(buffer, number, 0));
}

CAIRN_API RedisModuleString *RedisModule_CreateStringFromDouble(RedisModuleCtx *ctx, double number) {
    char buffer[CAIRN_NUMBER_BYTES];
    return cairn_string(cairn_double(buffer, number));
}

CAIRN_PRIVATE RedisModuleString *cairn_format(const char *format, va_list arguments) {
    va_list again;
    va_copy(again, arguments);
    int length = vsnprintf(NULL, 0, format, arguments);
    if (length < 0) cairn_abort("it has an invalid format string");
    RedisModuleString *string = RedisModule_CreateString(NULL, NULL, (size_t)length);
    vsnprintf(string->bytes, string->length + 1, format, again);
    va_end(again);
    return string;
}

CAIRN_API CAIRN_PRINTF(2) RedisModuleString *RedisModule_CreateStringPrintf(RedisModuleCtx *ctx, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    RedisModuleString *string = cairn_format(format, arguments);
    va_end(arguments);
    return string;
}

CAIRN_API RedisModuleString *RedisModule_CreateStringFromLongDouble(RedisModuleCtx *ctx, long double number, int is_for_people) {
    RedisModuleString *string = RedisModule_CreateStringPrintf(ctx, is_for_people ? "%.17Lf" : "%.17Lg", number);
    if (!is_for_people || !strchr(string->bytes, '.')) return string;
    while (string->bytes[string->length - 1] == '0') string->length--;
    if (string->bytes[string->length - 1] == '.') string->length--;
    if (cairn_equals(cairn_of(string), cairn_text("-0"))) string->bytes[0] = '0', string->length = 1;
    string->bytes[string->length] = 0;
    return string;
}

CAIRN_API const char *RedisModule_StringPtrLen(const RedisModuleString *string, size_t *length) {
    if (length) *length = string->length;
    return string->bytes;
}

CAIRN_API int RedisModule_StringAppendBuffer(RedisModuleCtx *ctx, RedisModuleString *string, const char *bytes, size_t length) {
    if (string->references != 1) return REDISMODULE_ERR;
    if (string->capacity == 0) {
        string->bytes = cairn_copy(cairn_of(string));
        string->capacity = string->length + 1;
    }
    cairn_reserve(&string->bytes, &string->capacity, string->length + length + 1);
    memcpy(string->bytes + string->length, bytes, length);
    string->length += length;
    string->bytes[string->length] = 0;
    return REDISMODULE_OK;
}

CAIRN_API int RedisModule_StringCompare(const RedisModuleString *left, const RedisModuleString *right) {
    int order = memcmp(left->bytes, right->bytes, left->length < right->length ? left->length : right->length);
    return order ? order : (int)left->length - (int)right->length;
}

/* Parses digits without a sign or leading zeros. Returns whether they are a number of 64 bits. */
CAIRN_PRIVATE int cairn_parse_digits(const char *digits, size_t length, unsigned long long *number) {
    unsigned long long sum = 0;
    if (length == 0 || (digits[0] == '0' && length > 1)) return 0;
    for (size_t at = 0; at < length; at++) {
        unsigned digit = (unsigned char)digits[at] - (unsigned)'0';
        if (digit > 9 || (at > 18 && (sum > ULLONG_MAX / 10 || sum * 10 > ULLONG_MAX - digit))) return 0;
        sum = sum * 10 + digit;
    }
    *number = sum;
    return 1;
}

CAIRN_PRIVATE int cairn_parse_integer(cairn_slice text, long long *number) {
    size_t is_negative = text.length > 0 && text.bytes[0] == '-';
    unsigned long long magnitude;
    if (!cairn_parse_digits(text.bytes + is_negative, text.length - is_negative, &magnitude)) return 0;
    if (magnitude > (unsigned long long)LLONG_MAX + is_negative || (is_negative && magnitude == 0)) return 0;
    *number = (long long)(is_negative ? 0 - magnitude : magnitude);
    return 1;
}

CAIRN_API int RedisModule_StringToLongLong(const RedisModuleString *string, long long *number) {
    return cairn_parse_integer(cairn_of(string), number) ? REDISMODULE_OK : REDISMODULE_ERR;
}

/* redis: this function accepts whatever strtoull does, except a negative long long. */
CAIRN_API int RedisModule_StringToULongLong(const RedisModuleString *string, unsigned long long *number) {
    char *end;
    long long integer;
    if (cairn_parse_integer(cairn_of(string), &integer)) return integer < 0 ? REDISMODULE_ERR : (*number = integer, REDISMODULE_OK);
    errno = 0;
    *number = strtoull(string->bytes, &end, 10);
    return errno == 0 && end > string->bytes && !*end ? REDISMODULE_OK : REDISMODULE_ERR;
}

CAIRN_API int RedisModule_StringToDouble(const RedisModuleString *string, double *number) {
    return cairn_parse_double(string->bytes, string->length, number) ? REDISMODULE_OK : REDISMODULE_ERR;
}

CAIRN_API int RedisModule_StringToLongDouble(const RedisModuleString *string, long double *number) {
    char *end;
    errno = 0;
    long double parsed = strtold(string->bytes, &end);
    int is_whole = (unsigned char)string->bytes[0] > ' ' && end == string->bytes + string->length;
    if (!is_whole || errno == ERANGE || __builtin_isnan(parsed)) return REDISMODULE_ERR;
    *number = parsed;
    return REDISMODULE_OK;
}

//! The errors of operations on keys and values.

/// Why a read or a change was refused. Nothing was changed. The `commands` crate maps these errors to Redis's error
/// texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataError {
    /// The key has a value of another type.
    WrongType,
    /// The value, or the argument, is not a decimal 64-bit integer.
    NotInteger,
    /// The value, or the argument, is not a finite decimal number.
    NotFloat,
    /// The value of a field is not a decimal 64-bit integer.
    FieldNotInteger,
    /// The value of a field is not a finite decimal number.
    FieldNotFloat,
    /// The sum does not fit into 64 bits.
    Overflow,
    /// The sum would be infinite or not a number.
    NotFinite,
    /// The string would be longer than [`crate::STRING_BYTES_MAX`].
    StringTooLong,
    /// The string is not a HyperLogLog.
    NotHyperLogLog,
    /// The string begins like a HyperLogLog, but its registers are invalid.
    CorruptHyperLogLog,
    /// There is no such key.
    NoSuchKey,
    /// The index is outside the list.
    IndexOutOfRange,
    /// In a cluster, the key would be linked with a key of another slot.
    LinkAcrossSlots,
    /// The command needs more than [`crate::Context::working_bytes_max`].
    NoMemory,
    /// The command needs more than [`crate::Context::steps_max`].
    TooSlow,
}

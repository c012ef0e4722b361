//! Replies that several modules have.

use resp::Reply;

/// Writes a map of counts, as the INFO commands of modules have it. A count of `None` is a null.
pub fn write_fields(fields: &[(&str, impl Into<Option<u64>> + Copy)], reply: &mut Reply) {
    reply.map(fields.len());
    for (name, count) in fields {
        reply.simple(name);
        match (*count).into() {
            Some(count) => reply.integer(count.cast_signed()),
            None => reply.null(),
        }
    }
}

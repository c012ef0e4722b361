//! Encodes and decodes RESP2 and RESP3, the protocol of Redis clients. The crate only works on bytes in memory.
//!
//! [`RequestDecoder`] finds commands in a connection's read buffer and returns each as [`Arguments`], which borrow the
//! buffer; [`parse_stored`] does the same for a command in a log entry. Replies are written with [`Reply`], an encoder
//! with a growable buffer. Neither requests nor replies are built as trees. Only tests, tools and simulated clients
//! read replies into a [`Value`].
//!
//! The crate uses no socket, knows no commands and formats no floating-point numbers. [`Limits`] has the limits of
//! requests. Where Redis 7 and Valkey 9 differ, the stricter one is followed: every line and every argument must end
//! with CR LF (Valkey), and a closing quote of an inline command ends its argument (Redis). The limits do not depend on
//! how the bytes were split into reads. In one case this crate accepts more: a NUL byte in an inline command is an
//! ordinary byte, while Redis and Valkey stop reading there.
//!
//! Invariant: the bytes of a decoded command, [`Arguments::raw`], are one complete array of bulk strings in the
//! canonical encoding, exactly as [`write_command`] writes the same arguments. They are written to the log unchanged.
#![warn(clippy::cast_possible_truncation)]

mod arguments;
mod decoder;
mod error;
mod error_line;
mod inline;
mod number;
mod reply;
mod skip;
mod value;

pub use arguments::{ArgumentRanges, Arguments, MalformedCommand, parse_stored, write_command};
pub use decoder::{Decoded, Limits, RequestDecoder};
pub use error::ProtocolError;
pub use error_line::ErrorLine;
pub use number::Decimal;
pub use reply::{BufferMemory, Deferred, Mark, Protocol, Reply};
pub use skip::{ReplyEnds, skip_value};
pub use value::{MalformedReply, Value, parse_reply};

#[cfg(test)]
mod properties;

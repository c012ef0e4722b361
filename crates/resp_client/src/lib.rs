//! The client with which Cairn talks to other servers.
//!
//! [`Input`] cuts received bytes into replies, and does no I/O. [`Client`] adds an asynchronous stream and its limits.
//! The jobs of `cairn-admin` block, so they fill an [`Input`] themselves.

mod client;
mod error;
mod input;

pub use client::{Client, Limits, Stream};
pub use error::Error;
pub use input::Input;

/// The words of AUTH. A server before Redis 6 knows only the form without a user.
pub fn auth_command<'a>(user: &'a str, password: &'a [u8]) -> Vec<&'a [u8]> {
    if user.is_empty() { vec![b"AUTH", password] } else { vec![b"AUTH", user.as_bytes(), password] }
}

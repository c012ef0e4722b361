//! Reads RDB files and append-only files, and turns them into commands.

pub(crate) mod absolute;
pub(crate) mod discovery;
mod inexact;
pub(crate) mod key;
pub(crate) mod log;
pub(crate) mod manifest;
pub(crate) mod normal;
pub(crate) mod reader;
pub(crate) mod replay;
pub(crate) mod source;
pub(crate) mod unsupported;

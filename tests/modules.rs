//! The data types and commands that modules add.

mod every_type;
mod json;

//! The checkers: pure functions that find anomalies in a history.

pub(crate) mod linear;

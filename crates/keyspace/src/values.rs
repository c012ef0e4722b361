//! The value types, one module each, and the trait that all collections implement.

pub(crate) mod big_string;
pub(crate) mod bits;
pub(crate) mod collection;
pub(crate) mod geo;
pub(crate) mod hash;
pub(crate) mod hyperloglog;
pub(crate) mod list;
pub(crate) mod loaded;
pub(crate) mod module;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(crate) mod stream;
pub(crate) mod strings;

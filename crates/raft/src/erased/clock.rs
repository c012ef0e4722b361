//! A clock as a trait object.

use std::sync::Arc;

use crate::clock::Clock;

/// Any [`Clock`]. Cheap to clone.
#[derive(Clone)]
pub struct DynClock(Arc<dyn Object>);

impl DynClock {
    /// Erases the type of `clock`.
    pub fn new(clock: impl Clock) -> Self {
        Self(Arc::new(Erased(clock)))
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default method would hide that of the wrapped clock")]
impl Clock for DynClock {
    #[inline]
    fn monotonic_ns(&self) -> u64 {
        self.0.monotonic_ns()
    }

    #[inline]
    fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    fn wall_us(&self) -> u64 {
        self.0.wall_us()
    }

    fn rate_ppm(&self) -> i32 {
        self.0.rate_ppm()
    }
}

/// The dyn-compatible form of [`Clock`].
trait Object: Send + Sync {
    fn monotonic_ns(&self) -> u64;
    fn wall_ms(&self) -> u64;
    fn wall_us(&self) -> u64;
    fn rate_ppm(&self) -> i32;
}

struct Erased<C>(C);

impl<C: Clock> Object for Erased<C> {
    fn monotonic_ns(&self) -> u64 {
        self.0.monotonic_ns()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    fn wall_us(&self) -> u64 {
        self.0.wall_us()
    }

    fn rate_ppm(&self) -> i32 {
        self.0.rate_ppm()
    }
}

//! The runtime for openraft: tokio, with a seed and a clock rate for each task.
//!
//! A task inherits its seed and its clock rate from the task that spawns it. In production the seed comes from the
//! operating system and the rate is 1. In `sim` many nodes share one current-thread runtime with a paused clock: the
//! seeds make a run repeatable, and the rates let the nodes' clocks drift apart. This is the only file of the crate
//! that spawns tasks.
//!
//! A task's local time runs at its clock rate, starting when [`TaskState::new`] was called (`base`):
//!
//! ```text
//! local = base + (tokio - base) * (1_000_000 + rate_ppm) / 1_000_000
//! ```

use std::cell::Cell;
use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use numbers::splitmix::mix;
use openraft::AsyncRuntime;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::task::futures::TaskLocalFuture;
use tokio::time;

type Tokio = openraft::impls::TokioRuntime;

const MILLION: u128 = 1_000_000;

/// Sleeps shorter than this are not rounded up to the next shared timer tick. openraft sleeps for 1 us to collect
/// completed appends, and that must not be delayed.
const NEAR: Duration = Duration::from_micros(100);

tokio::task_local! {
    static LOCAL: TaskState;
}

/// The state that a task inherits from the task that spawned it.
pub(crate) struct TaskState {
    seed: Cell<u64>,
    rate_ppm: i32,
    base: time::Instant,
    tick_schedule: TickSchedule,
}

impl TaskState {
    /// Creates the state of a group's first task. The group's tasks draw random numbers from `seed`, and their clocks
    /// run fast by `rate_ppm` parts per million.
    pub(crate) fn new(seed: u64, rate_ppm: i32, tick_schedule: TickSchedule) -> Self {
        assert!(rate_ppm > -500_000 && rate_ppm < 500_000, "the clock rate must be off by less than 50 %");
        Self { seed: Cell::new(seed), rate_ppm, base: time::Instant::now(), tick_schedule }
    }

    fn child(&self) -> Self {
        Self {
            seed: Cell::new(mix(self.draw())),
            rate_ppm: self.rate_ppm,
            base: self.base,
            tick_schedule: self.tick_schedule,
        }
    }

    /// Draws the next random number of this task.
    fn draw(&self) -> u64 {
        let seed = self.seed.get();
        self.seed.set(seed.wrapping_add(0xa076_1d64_78bd_642f));
        mix(seed)
    }

    fn factor(&self) -> u128 {
        u128::try_from(1_000_000 + i64::from(self.rate_ppm)).expect("the rate is above -50 %")
    }

    fn to_local(&self, real: time::Instant) -> time::Instant {
        match self.rate_ppm {
            0 => real,
            _ => self.base + scale(real.saturating_duration_since(self.base), self.factor(), MILLION),
        }
    }

    fn to_real(&self, local: time::Instant) -> time::Instant {
        match self.rate_ppm {
            0 => local,
            _ => self.base + self.real_duration(local.saturating_duration_since(self.base)),
        }
    }

    fn real_duration(&self, local: Duration) -> Duration {
        match self.rate_ppm {
            0 => local,
            _ => scale(local, MILLION, self.factor()),
        }
    }
}

/// The ticks at which all groups of a node check their timers, so that an idle node wakes once for all of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TickSchedule {
    /// The instant of any one tick. The other ticks follow at multiples of `period`.
    pub(crate) origin: time::Instant,
    /// The time between two ticks.
    pub(crate) period: Duration,
}

impl TickSchedule {
    /// Sleeps until the first tick after now.
    pub(crate) fn next(&self) -> time::Sleep {
        time::sleep_until(self.at_or_after(time::Instant::now() + NEAR))
    }

    /// Rounds `moment` up to the next tick.
    pub(crate) fn at_or_after(&self, moment: time::Instant) -> time::Instant {
        let period = self.period.as_nanos().max(1);
        let since = moment.saturating_duration_since(self.origin).as_nanos();
        self.origin + Duration::from_nanos(u64::try_from(since.div_ceil(period) * period).unwrap_or(u64::MAX))
    }
}

/// Computes `duration * numerator / denominator`. Rounds up, so that a timer never fires early.
fn scale(duration: Duration, numerator: u128, denominator: u128) -> Duration {
    let nanos = (duration.as_nanos() * numerator).div_ceil(denominator);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Runs a future with `local` as the state of its task.
pub(crate) fn scope<F: Future>(local: TaskState, future: F) -> TaskLocalFuture<TaskState, F> {
    LOCAL.scope(local, future)
}

/// Draws the next random number of the current task. Returns 0 if the task does not belong to a Raft group.
pub(crate) fn draw() -> u64 {
    LOCAL.try_with(TaskState::draw).unwrap_or(0)
}

#[expect(clippy::disallowed_methods, reason = "the crate's one spawn site: openraft's tasks and the group's own")]
fn spawn_movable<T: Send + 'static>(task: BoxFuture<'static, T>) -> JoinHandle<T> {
    let (sender, mut output) = oneshot::channel();
    let task = Box::pin(task.map(|output| drop(sender.send(output))));
    tokio::spawn(crate::inline::movable(task).map(move |()| output.try_recv().expect("the task has ended")))
}

/// The async runtime for openraft: tokio, with a random seed and a clock rate for each task.
#[derive(Debug)]
pub(crate) struct SeededRuntime(Tokio);

/// A moment in the task's local time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LocalInstant(time::Instant);

impl openraft::Instant for LocalInstant {
    fn now() -> Self {
        let real = time::Instant::now();
        Self(LOCAL.try_with(|local| local.to_local(real)).unwrap_or(real))
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for LocalInstant {
    type Output = Self;
    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}
impl AddAssign<Duration> for LocalInstant {
    fn add_assign(&mut self, duration: Duration) {
        self.0 += duration;
    }
}
impl Sub<Duration> for LocalInstant {
    type Output = Self;
    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration)
    }
}
impl Sub for LocalInstant {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_duration_since(earlier.0)
    }
}
impl SubAssign<Duration> for LocalInstant {
    fn sub_assign(&mut self, duration: Duration) {
        self.0 -= duration;
    }
}

impl AsyncRuntime for SeededRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: Send + 'static> = JoinHandle<T>;
    type Sleep = time::Sleep;
    type Instant = LocalInstant;
    type TimeoutError = time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = time::Timeout<T>;
    type ThreadLocalRng = SmallRng;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Watch = super::watch::Watch;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        // tokio's code for a task is compiled once for each type of future.
        let task: BoxFuture<'static, T::Output> = Box::pin(future);
        spawn_movable(match LOCAL.try_with(TaskState::child) {
            Ok(child) => Box::pin(scope(child, task)),
            Err(_) => task,
        })
    }

    fn sleep(duration: Duration) -> time::Sleep {
        time::sleep(LOCAL.try_with(|local| local.real_duration(duration)).unwrap_or(duration))
    }

    /// Sleeps until the node's first shared tick at or after `deadline`, so that all groups wake together. Deadlines
    /// nearer than [`NEAR`] are not rounded.
    fn sleep_until(deadline: LocalInstant) -> time::Sleep {
        let on_the_beat = |local: &TaskState| {
            let real = local.to_real(deadline.0);
            let is_near = real.saturating_duration_since(time::Instant::now()) < NEAR;
            if is_near { real } else { local.tick_schedule.at_or_after(real) }
        };
        time::sleep_until(LOCAL.try_with(on_the_beat).unwrap_or(deadline.0))
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> time::Timeout<F> {
        time::timeout(LOCAL.try_with(|local| local.real_duration(duration)).unwrap_or(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: LocalInstant, future: F) -> time::Timeout<F> {
        time::timeout_at(LOCAL.try_with(|local| local.to_real(deadline.0)).unwrap_or(deadline.0), future)
    }

    fn is_panic(error: &tokio::task::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> SmallRng {
        SmallRng::seed_from_u64(draw())
    }

    fn new(threads: usize) -> Self {
        Self(Tokio::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two groups of a node start at different moments but wake together, once per tick.
    #[tokio::test(start_paused = true)]
    async fn sleepers_wake_together_on_the_beat() {
        let origin = time::Instant::now();
        let tick_schedule = TickSchedule { origin, period: Duration::from_millis(25) };
        let ticks = async |first_ms: u64| {
            let mut at = LocalInstant(origin + Duration::from_millis(first_ms));
            let mut woken = Vec::new();
            for _ in 0..4 {
                SeededRuntime::sleep_until(at).await;
                woken.push(origin.elapsed().as_millis());
                at += Duration::from_millis(19);
            }
            woken
        };
        let (one, other) = (
            scope(TaskState::new(1, 0, tick_schedule), ticks(3)),
            scope(TaskState::new(2, 0, tick_schedule), ticks(17)),
        );
        let (one, other) = tokio::join!(one, other);
        assert_eq!(one, [25, 25, 50, 75]);
        assert_eq!(other, [25, 50, 75, 75]);
    }

    /// The short sleep that collects completed appends is not delayed until the next tick.
    #[tokio::test(start_paused = true)]
    async fn a_short_sleep_does_not_wait_for_the_beat() {
        let origin = time::Instant::now();
        let tick_schedule = TickSchedule { origin, period: Duration::from_millis(25) };
        let wait = async {
            SeededRuntime::sleep_until(LocalInstant(origin + Duration::from_micros(1))).await;
            origin.elapsed()
        };
        assert!(scope(TaskState::new(1, 0, tick_schedule), wait).await <= Duration::from_millis(1));
    }
}

//! Which commands may add data, wait or are refused.

use super::Evictable::{Keys, Never, Nothing};
use super::*;

const MIB: u64 = 1 << 20;

fn record(gauge: &MemoryGauge, used_mib: u64, limit_mib: u64, evictable: Evictable) {
    gauge.record((used_mib * MIB).saturating_sub(EMPTY_BYTES), limit_mib * MIB, evictable, || 5);
}

/// Creates the gauge of a shard that has grown to `used_mib` while the limit was already set.
fn gauge(used_mib: u64, limit_mib: u64, evictable: Evictable) -> MemoryGauge {
    let gauge = MemoryGauge::default();
    record(&gauge, 0, limit_mib, evictable);
    record(&gauge, used_mib, limit_mib, evictable);
    gauge
}

#[test]
fn without_eviction_commands_are_refused_above_the_limit() {
    assert_eq!(gauge(9, 0, Never).ask(MIB, false), Admission::Yes, "no limit");
    let full = gauge(100, 100, Never);
    assert_eq!(full.ask(50 * MIB, false), Admission::Yes, "the limit is not exceeded yet");
    assert_eq!(full.ask(1, false), Admission::Soon, "it would be, by what is on its way");
    full.record(100 * MIB, 100 * MIB, Never, || 5);
    assert_eq!([full.ask(1, false), full.ask(1, true)], [Admission::No, Admission::No]);
    let tiny = MemoryGauge::default();
    tiny.record(0, 1, Never, || 5);
    assert_eq!(tiny.ask(1, false), Admission::No, "as in Redis, a limit of one byte refuses everything");
    let huge = MemoryGauge::default();
    huge.record(0, u64::MAX, Never, || 5);
    assert_eq!(huge.ask(1, false), Admission::Yes, "the highest limit");
}

#[test]
fn commands_wait_as_long_as_keys_can_be_evicted() {
    assert_eq!(gauge(103, 100, Keys).ask(100, false), Admission::Yes);
    let gauge = gauge(150, 100, Keys);
    for used_mib in [150, 150, 120, 104] {
        record(&gauge, used_mib, 100, Keys);
        assert_eq!([gauge.ask(100, false), gauge.ask(100, true)], [Admission::Soon, Admission::Soon]);
    }
    gauge.record_victims(false);
    assert_eq!(gauge.ask(100, false), Admission::No);
    record(&gauge, 104, 100, Nothing);
    assert_eq!(gauge.ask(100, false), Admission::No);
    record(&gauge, 104, 100, Keys);
    assert_eq!(gauge.ask(100, false), Admission::Soon, "a key has got a TTL");
    record(&gauge, 103, 100, Keys);
    assert_eq!(gauge.ask(100, false), Admission::Yes);
}

#[test]
fn memory_is_freed_for_a_long_command_and_left_to_it() {
    let gauge = gauge(90, 100, Keys);
    assert_eq!((gauge.ask(20 * MIB, false), gauge.wants_eviction()), (Admission::Soon, false));
    let claim = gauge.claim(20 * MIB).expect("it is the first");
    assert!(gauge.claim(1).is_none());
    assert_eq!(gauge.excess_bytes(), 10 * MIB);
    record(&gauge, 85, 100, Keys);
    assert_eq!([gauge.ask(100, false), gauge.ask(20 * MIB, true)], [Admission::Soon, Admission::Yes]);
    drop(claim);
    assert_eq!((gauge.excess_bytes(), gauge.is_claimed()), (0, false));
}

#[test]
fn at_most_half_of_the_limit_is_evicted_for_one_command() {
    let gauge = gauge(100, 100, Keys);
    let _claim = gauge.claim(500 * MIB);
    assert_eq!((gauge.excess_bytes(), gauge.ask(500 * MIB, true)), (50 * MIB, Admission::Soon));
    record(&gauge, 50, 100, Keys);
    assert_eq!([gauge.ask(500 * MIB, true), gauge.ask(1, false)], [Admission::Yes, Admission::Soon]);
}

#[test]
fn under_a_lowered_limit_commands_continue_while_memory_falls() {
    let gauge = gauge(900, 1000, Keys);
    record(&gauge, 900, 100, Keys);
    assert_eq!(gauge.ask(100, false), Admission::Soon, "nothing was evicted yet");
    record(&gauge, 800, 100, Keys);
    assert_eq!(gauge.ask(100, false), Admission::Yes);
    record(&gauge, 804, 100, Keys);
    assert_eq!(gauge.ask(100, false), Admission::Soon, "writes have outrun eviction");
}

#[test]
fn the_time_above_the_limit_is_counted() {
    let gauge = gauge(200, 100, Never);
    assert_eq!(gauge.exceeded_ms(7_000_005), (7, 7));
    gauge.record(0, 100 * MIB, Never, || 9_000_005);
    assert_eq!(gauge.exceeded_ms(20_000_000), (9, 0));
}

#[test]
fn a_batch_grows_until_it_has_crossed_the_limit() {
    use Admission::{No, Soon, Yes};
    let admitted = |gauge: MemoryGauge| [10, 11, 14].map(|grown_mib| gauge.admits_more(grown_mib * MIB));
    assert_eq!(admitted(gauge(90, 0, Never)), [Yes, Yes, Yes]);
    assert_eq!(admitted(gauge(90, 100, Never)), [Yes, No, No]);
    assert_eq!(admitted(gauge(90, 100, Keys)), [Yes, Yes, Soon]);
    assert_eq!(admitted(gauge(90, 100, Nothing)), [Yes, Soon, Soon]);
    assert_eq!(admitted(gauge(101, 100, Nothing)), [No, No, No]);
}

#[test]
fn growth_is_reserved_only_while_it_fits() {
    for gauge in [gauge(990, 1000, Never), gauge(1, 640, Never)] {
        assert_eq!([6, 6, 4].map(|mib| gauge.reserve_if_ample(mib * MIB)), [true, false, true]);
    }
}

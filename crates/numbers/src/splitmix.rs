//! The generator SplitMix64. It is not for secrets.

/// Advances the state, and returns the next number.
#[inline]
pub const fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let bits = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// Turns similar seeds into unrelated numbers.
#[inline]
pub const fn mix(mut seed: u64) -> u64 {
    next(&mut seed)
}

#[cfg(test)]
mod tests {
    #[test]
    fn it_gives_the_published_sequence() {
        let mut state = 0;
        assert_eq!([(); 2].map(|()| super::next(&mut state)), [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]);
    }
}

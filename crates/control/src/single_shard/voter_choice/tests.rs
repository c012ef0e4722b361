use super::*;

const SERVER: MemberState = MemberState { is_learner: false, ..MemberState::applicant(ReplicaId(0), false) };

/// Returns the voters chosen among the members in `text`. `a`, `b`, ... are servers, `x`, `y`, ... are vote-only
/// members, and the first member leads. Suffixes: `-` lost, `?` not a voter, `0` priority 0, `~` silent.
fn votes(text: &str) -> String {
    let mut seen: Vec<MemberState> = Vec::new();
    for letter in text.bytes() {
        match letter {
            b'-' => seen.last_mut().unwrap().is_lost = true,
            b'~' => seen.last_mut().unwrap().is_silent = true,
            b'0' => seen.last_mut().unwrap().is_never_promoted = true,
            b'?' => seen.last_mut().unwrap().is_learner = true,
            _ => seen.push(MemberState {
                is_vote_only: letter >= b'v',
                is_follower: !seen.is_empty(),
                replica: ReplicaId(letter.into()),
                ..SERVER
            }),
        }
    }
    voters(&seen).into_iter().map(|id| char::from(u8::try_from(id.0).unwrap())).collect()
}

#[test]
fn two_have_one_vote_and_three_have_three() {
    for (seen, expected) in [
        ("a", "a"),
        ("ab?", "a"),
        ("ab?c?", "abc"),
        ("abcd?", "abc"),
        ("abcd?e?f?", "abcde"),
        // A Sentinel votes only if the number of servers is even.
        ("ax?", "a"),
        ("ab?x?y?", "abx"),
        ("abxy?", "abx"),
        ("abcx", "abc"),
        ("abcd?x?", "abcdx"),
        // After a promotion, the new leader stays a voter.
        ("ba", "b"),
        ("dabc", "abd"),
        // Servers that can be promoted get votes first.
        ("ab0cd?", "acd"),
        ("ab0?x?", "abx"),
    ] {
        assert_eq!(votes(seen), expected, "{seen}");
    }
}

#[test]
fn who_is_lost_is_replaced_if_somebody_can() {
    for (seen, expected) in [
        // The other Sentinel takes over.
        ("abx-", "abx"),
        ("abx-y?", "aby"),
        // The remaining server and the Sentinel are two of three voters.
        ("ba-x", "abx"),
        ("ab~x", "abx"),
        // A new server takes the vote of the silent server, until the silent server answers again.
        ("ab~xc?", "acx"),
        ("acxb~?", "acx"),
        ("acxb?", "abc"),
        ("bca-", "abc"),
        ("bca-x?", "bcx"),
        // The lost member never voted, so it cannot make an even number of voters odd.
        ("ab-?", "a"),
        ("ab-?c?", "a"),
    ] {
        assert_eq!(votes(seen), expected, "{seen}");
    }
}

//! Estimates from the bytes of a log whether it once had far more keys than at its end. A backup counts the keys only
//! there, but can restore any earlier moment too.

/// What the commands in some log entries may have removed.
#[derive(Default)]
pub(super) struct Removals {
    has_commands: bool,
    /// The keys that DEL and UNLINK name. A flush counts as all.
    key_count: u64,
}

impl Removals {
    /// Looks at the RESP arrays in an entry. A value that looks like one counts too, which at worst retains a backup.
    pub(super) fn add(&mut self, payload: &[u8]) {
        let mut before: [&[u8]; 2] = [b"", b""];
        for line in payload.split(|byte| *byte == b'\n') {
            if let Some(word_count) = before[1].starts_with(b"$").then(|| array_length(before[0])).flatten() {
                let is = |names: [&[u8]; 2]| names.iter().any(|name| line.eq_ignore_ascii_case(name));
                let removed = match () {
                    () if is([b"FLUSHALL\r", b"FLUSHDB\r"]) => u64::MAX,
                    () if is([b"DEL\r", b"UNLINK\r"]) => word_count.saturating_sub(1),
                    () => 0,
                };
                self.has_commands = true;
                self.key_count = self.key_count.saturating_add(removed);
            }
            before = [before[1], line];
        }
    }

    /// Whether there may have been more than twice as many keys as at the end. A log with commands that ends
    /// without keys always counts, because expiry and pops remove keys too.
    pub(super) fn may_hide_loss(&self, final_key_count: u64) -> bool {
        self.key_count > final_key_count || self.has_commands && final_key_count == 0
    }
}

/// The number in a line that ends with the header of an array.
fn array_length(line: &[u8]) -> Option<u64> {
    let line = line.strip_suffix(b"\r")?;
    let digit_count = line.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    let (head, digits) = line.split_at(line.len() - digit_count);
    str::from_utf8(digits).ok()?.parse().ok().filter(|_| head.ends_with(b"*"))
}

//! LCS: the longest common subsequence of two strings.

use keyspace::{Context, Keyspace, STRING_BYTES_MAX, StringRef};
use module_api::GrowthRule;
use resp::Reply;

use crate::args::Args;
use crate::error::{CommandError, CommandResult, StringError};

/// LCS stores nothing, but needs its table and a copy of both strings while it runs.
pub(super) const GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    let length = |at| Some(keyspace.string(context, arguments.get(at)?).ok()?.map_or(0, StringRef::len));
    let (left, right) = (length(1)?, length(2)?);
    Some(left + right + cell_count(left, right)? / 8)
});

/// The cells of the table for strings of these lengths. `None` if Redis refuses them: its table has 4 bytes in a cell.
fn cell_count(left: usize, right: usize) -> Option<usize> {
    (left + 1).checked_mul(right + 1).filter(|&cells| cells <= STRING_BYTES_MAX / size_of::<u32>())
}

/// The options of LCS.
#[derive(Default)]
struct LcsOptions {
    length_only: bool,
    matches: bool,
    match_length_min: usize,
    with_match_length: bool,
}

impl LcsOptions {
    fn parse(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        while !args.is_empty() {
            if args.keyword("LEN") {
                options.length_only = true;
            } else if args.keyword("IDX") {
                options.matches = true;
            } else if args.keyword("WITHMATCHLEN") {
                options.with_match_length = true;
            } else if args.keyword("MINMATCHLEN") {
                options.match_length_min = usize::try_from(args.integer()?).unwrap_or(0);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        if options.length_only && options.matches {
            return Err(StringError::LcsLenAndIdx.into());
        }
        Ok(options)
    }
}

/// The dynamic programming table of LCS. It keeps only the bit of each cell that backtracking needs, so it takes at most
/// 16 MiB.
struct Table<'a> {
    left: &'a [u8],
    right: &'a [u8],
    /// For each pair of prefixes: whether backtracking drops the last byte of the left one, if their last bytes differ.
    drops_left: Vec<u64>,
    /// The length of the longest common subsequence.
    total: usize,
}

impl<'a> Table<'a> {
    /// Computes the table. Returns `None` if it would be too large.
    fn new(left: &'a [u8], right: &'a [u8]) -> Option<Self> {
        let mut drops_left = vec![0u64; cell_count(left.len(), right.len())?.div_ceil(64)];
        let is_left_outer = left.len() >= right.len();
        let (outer, inner) = if is_left_outer { (left, right) } else { (right, left) };
        // The lengths of one line of the table. It runs along the shorter string.
        let mut line = vec![0u32; inner.len()];
        let mut cell = 0;
        for byte in outer {
            let (mut without_both, mut without_inner) = (0, 0);
            for (length, other) in line.iter_mut().zip(inner) {
                let without_outer = *length;
                // redis: t_string.c lcsCommand drops a byte of the left string only if that gives a longer subsequence.
                let drops = if is_left_outer { without_outer > without_inner } else { without_inner > without_outer };
                drops_left[cell / 64] |= u64::from(drops) << (cell % 64);
                *length = if byte == other { without_both + 1 } else { without_outer.max(without_inner) };
                (without_both, without_inner) = (without_outer, *length);
                cell += 1;
            }
        }
        Some(Self { left, right, drops_left, total: line.last().map_or(0, |&length| length as usize) })
    }

    /// The bit of the prefixes that end with the bytes at these positions.
    fn drops_left(&self, row: usize, column: usize) -> bool {
        let (rows, columns) = (self.left.len(), self.right.len());
        let cell = if rows >= columns { row * columns + column } else { column * rows + row };
        (self.drops_left[cell / 64] >> (cell % 64)) & 1 == 1
    }

    /// Backtracks through the table. Yields the position in both strings of each byte of the subsequence, from last to
    /// first.
    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> {
        let (mut row, mut column) = (self.left.len(), self.right.len());
        std::iter::from_fn(move || {
            while row > 0 && column > 0 {
                if self.left[row - 1] == self.right[column - 1] {
                    (row, column) = (row - 1, column - 1);
                    return Some((row, column));
                }
                if self.drops_left(row - 1, column - 1) {
                    row -= 1;
                } else {
                    column -= 1;
                }
            }
            None
        })
    }

    /// Merges adjacent matching bytes into ranges. Each is (position in the left string, position in the right string,
    /// length), and they are ordered from last to first.
    fn runs(&self) -> Vec<(usize, usize, usize)> {
        let mut runs: Vec<(usize, usize, usize)> = Vec::new();
        for (row, column) in self.pairs() {
            match runs.last_mut() {
                Some(run) if run.0 == row + 1 && run.1 == column + 1 => *run = (row, column, run.2 + 1),
                _ => runs.push((row, column, 1)),
            }
        }
        runs
    }
}

pub(super) fn lcs(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (left, right) = (args.bytes()?, args.bytes()?);
    let string = |key| {
        let found = keyspace.string(context, key).map_err(|_| StringError::LcsNotStrings)?;
        context.allocate(found.map_or(0, StringRef::len))?;
        Ok::<_, CommandError>(found.map(StringRef::to_bytes).unwrap_or_default())
    };
    // redis: t_string.c lcsCommand reads the keys before the options.
    let (left, right) = (string(left)?, string(right)?);
    let options = LcsOptions::parse(args)?;
    context.check_steps(left.len().saturating_mul(right.len()) / 32)?;
    context.allocate(cell_count(left.len(), right.len()).unwrap_or(0) / 8)?;
    let table = Table::new(&left, &right).ok_or(StringError::LcsTooLong)?;
    if options.matches {
        write_matches(&table, &options, reply);
    } else if options.length_only {
        reply.count(table.total);
    } else {
        let mut common: Vec<u8> = table.pairs().map(|(row, _)| left[row]).collect();
        common.reverse();
        reply.bulk(common);
    }
    Ok(())
}

fn write_matches(table: &Table<'_>, options: &LcsOptions, reply: &mut Reply) {
    let runs = table.runs();
    let shown = || runs.iter().filter(|run| run.2 >= options.match_length_min);
    reply.map(2);
    reply.bulk("matches");
    reply.array(shown().count());
    for &(row, column, length) in shown() {
        reply.array(2 + usize::from(options.with_match_length));
        for start in [row, column] {
            reply.array(2);
            reply.count(start);
            reply.count(start + length - 1);
        }
        if options.with_match_length {
            reply.count(length);
        }
    }
    reply.bulk("len");
    reply.count(table.total);
}

#[cfg(test)]
mod tests {
    use keyspace::Random;

    use super::Table;

    /// Backtracks through a table of all lengths.
    fn model_pairs(left: &[u8], right: &[u8]) -> Vec<(usize, usize)> {
        let mut lengths = vec![vec![0; right.len() + 1]; left.len() + 1];
        for (row, byte) in left.iter().enumerate() {
            for (column, other) in right.iter().enumerate() {
                let longest = lengths[row][column + 1].max(lengths[row + 1][column]);
                lengths[row + 1][column + 1] = if byte == other { lengths[row][column] + 1 } else { longest };
            }
        }
        let (mut row, mut column, mut pairs) = (left.len(), right.len(), Vec::new());
        while row > 0 && column > 0 {
            if left[row - 1] == right[column - 1] {
                (row, column) = (row - 1, column - 1);
                pairs.push((row, column));
            } else if lengths[row - 1][column] > lengths[row][column - 1] {
                row -= 1;
            } else {
                column -= 1;
            }
        }
        pairs
    }

    #[test]
    fn a_table_of_bits_finds_the_same_subsequence_as_a_table_of_lengths() {
        let mut random = Random::new(1);
        for _ in 0..2000 {
            let mut string = || (0..random.below(24)).map(|_| b"abc"[random.below(3)]).collect::<Vec<_>>();
            let (left, right) = (string(), string());
            let (table, expected) = (Table::new(&left, &right).unwrap(), model_pairs(&left, &right));
            assert_eq!((table.total, table.pairs().collect()), (expected.len(), expected), "{left:?} {right:?}");
        }
    }
}

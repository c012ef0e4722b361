//! LOLWUT: a drawing, and below it the version.
//!
//! The drawing is a Julia set: for each point z of the plane, z = z * z + c is iterated. The sooner the point escapes,
//! the lighter its shade. If the client asks for a Redis version with another drawing, only the version line is
//! written.

use keyspace::{Context, Keyspace, Random};
use resp::Reply;

use crate::args::Args;
use crate::error::{CommandError, CommandResult};
use crate::spec::{Arity::*, Keys, Spec};

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::read("LOLWUT", AtLeast(1), Keys::None, lolwut, "Draws something, and tells the version of Redis that is spoken.").fast(),
];

/// The version in the text. A script in an old log entry may have stored that text, so it never changes.
const REDIS_VERSION: &str = "7.2.4";
/// The Redis version for which LOLWUT draws the picture.
const DRAWN_VERSION: i64 = 9;
const COLUMNS_MAX: usize = 160;
const ROWS_MAX: usize = 80;
/// Half the width of the part of the plane that is drawn.
const HALF_WIDTH: f64 = 1.7;
const HALF_HEIGHT: f64 = 1.25;
/// The shades, from points that escape at once to points that never escape.
const SHADES: &[u8] = b" .:-=+ox%#@";
/// A point that has not escaped after this many steps counts as one that never does.
const STEPS_MAX: usize = 60;
/// The choices for the constant c, in hundredths. Their Julia sets are neither scattered dust nor a plain disc.
const NUMBERS: [(i16, i16); 8] =
    [(-80, 16), (28, 1), (-40, 60), (36, 36), (-73, 19), (-84, -23), (-10, 65), (-12, -75)];

/// The size of the drawing, and the real and imaginary parts of the Julia set's constant c.
struct Drawing {
    columns: usize,
    rows: usize,
    real: f64,
    imaginary: f64,
}

fn lolwut(_: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let is_chosen = args.remaining() > 1 && args.keyword("VERSION");
    if is_chosen && args.integer()? != DRAWN_VERSION {
        let _ignored = args.take_rest();
        reply.verbatim(b"txt", format!("Redis ver.{REDIS_VERSION}\n"));
        return Ok(());
    }
    let drawing = Drawing::parse(args, context.seed)?;
    args.end()?;
    let mut text = drawing.to_lines();
    text.push_str(&format!("Julia set of {:.2} + {:.2}i\n", drawing.real, drawing.imaginary));
    text.push_str(&format!("Have fun! Redis ver. {REDIS_VERSION}\n"));
    reply.verbatim(b"txt", text);
    Ok(())
}

impl Drawing {
    fn parse(args: &mut Args<'_>, seed: u64) -> Result<Self, CommandError> {
        let given = args.remaining();
        if ![0, 2, 4].contains(&given) {
            return Err(CommandError::Drawing);
        }
        let (real, imaginary) = NUMBERS[Random::new(seed).below(NUMBERS.len())];
        let mut drawing =
            Self { columns: 80, rows: 40, real: f64::from(real) / 100.0, imaginary: f64::from(imaginary) / 100.0 };
        if given >= 2 {
            let bounded = |number: i64, most| usize::try_from(number).unwrap_or(0).clamp(1, most);
            drawing.columns = bounded(args.integer()?, COLUMNS_MAX);
            drawing.rows = bounded(args.integer()?, ROWS_MAX);
        }
        if given == 4 {
            (drawing.real, drawing.imaginary) = (args.double()?, args.double()?);
        }
        Ok(drawing)
    }

    fn to_lines(&self) -> String {
        let mut lines = String::with_capacity((self.columns + 1) * self.rows);
        for row in 0..self.rows {
            let y = HALF_HEIGHT - along(row, self.rows) * 2.0 * HALF_HEIGHT;
            for column in 0..self.columns {
                let x = along(column, self.columns) * 2.0 * HALF_WIDTH - HALF_WIDTH;
                let shade = (self.steps_of(x, y) * (SHADES.len() - 1)).div_ceil(STEPS_MAX);
                lines.push(char::from(SHADES[shade]));
            }
            lines.push('\n');
        }
        lines
    }

    /// Counts the iterations until a point escapes.
    fn steps_of(&self, mut x: f64, mut y: f64) -> usize {
        for step in 0..STEPS_MAX {
            // A value that has become NaN counts as escaped.
            let is_near = x * x + y * y <= 4.0;
            if !is_near {
                return step;
            }
            (x, y) = (x * x - y * y + self.real, 2.0 * x * y + self.imaginary);
        }
        STEPS_MAX
    }
}

/// Divides a line into `positions` equal cells, and returns the centre of cell `position` as a fraction of the line's
/// length.
#[expect(clippy::cast_precision_loss, reason = "a drawing has few places")]
fn along(position: usize, positions: usize) -> f64 {
    (position as f64 + 0.5) / positions as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disc_is_symmetric_and_points_that_escape_leave_blanks() {
        let disc = Drawing { columns: 9, rows: 5, real: 0.0, imaginary: 0.0 }.to_lines();
        let lines: Vec<&str> = disc.lines().collect();
        assert_eq!(lines.len(), 5);
        assert_eq!(&lines[2][2..7], "@@@@@", "{disc}");
        for line in &lines {
            assert_eq!(line.chars().rev().collect::<String>(), *line, "the same from both sides");
        }
        let nothing = Drawing { columns: 3, rows: 1, real: f64::INFINITY, imaginary: 0.0 }.to_lines();
        assert!(nothing.chars().all(|shade| " .\n".contains(shade)), "{nothing}");
    }
}

//! Estimates the memory that compiling a source takes.
//!
//! The translator and Luau's compiler allocate outside of the VM, and cannot fail for lack of memory. So a source is
//! refused before they start. Their memory grows with the number of tokens, and is at most a few copies of the text.

use crate::tokens::{Token, Tokens};

/// The syntax tree, the compiler's tables and the bytecode for one token.
const TOKEN_BYTES: usize = 384;
/// How often a byte of a string or a name is copied.
const TEXT_COPIES: usize = 12;
/// The same for comments and white space.
const BLANK_COPIES: usize = 4;
/// The compiler folds a concatenation or an interpolation of constants into a string of up to this length.
const FOLDED_BYTES: usize = 4096;

/// An upper bound for the memory that translating or compiling this source takes.
pub(crate) fn estimate(source: &[u8]) -> usize {
    let mut tokens = Tokens::new(source);
    let mut bytes = source.len().saturating_mul(TEXT_COPIES);
    loop {
        let end = tokens.at;
        tokens.skip_blanks();
        bytes -= (tokens.at - end) * (TEXT_COPIES - BLANK_COPIES);
        let Some(token) = tokens.next() else { return bytes };
        bytes = bytes.saturating_add(match token {
            Token::Concat => FOLDED_BYTES,
            // `Tokens` does not know Luau's interpolated strings, so each further byte may be a token.
            Token::Symbol(b'`') => {
                return source[tokens.at..].iter().map(byte_as_token).fold(bytes, usize::saturating_add);
            }
            _ => TOKEN_BYTES,
        });
    }
}

const fn byte_as_token(byte: &u8) -> usize {
    match byte {
        b'`' | b'.' => FOLDED_BYTES / 2,
        _ => TOKEN_BYTES,
    }
}

//! Emulates the table `arg`, which Lua 5.1 gives to functions with `...` and Luau does not. Only dialect V1 uses this
//! module.
//!
//! Where a function with `...` uses the name `arg`, a declaration is inserted after the parameters, on the same line:
//!
//! ```text
//! function f(...) return arg[1] end
//! function f(...) local arg={n=select('#',...),...} return arg[1] end
//! ```
//!
//! The source is tokenized for this, so that strings and comments are ignored. A source that is not valid Lua gets an
//! error from the compiler, whatever is inserted here.

use crate::tokens::{Token, Tokens};
use std::borrow::Cow;

const DECLARATION: &[u8] = b" local arg={n=select('#',...),...} ";

/// Inserts a declaration of `arg` into each function that needs one. Most sources need none, and are returned as they
/// are.
pub(crate) fn declare_arg(source: &[u8]) -> Cow<'_, [u8]> {
    if !contains(source, b"arg") || !contains(source, b"...") {
        return Cow::Borrowed(source);
    }
    let body_starts = body_starts(source);
    if body_starts.is_empty() {
        return Cow::Borrowed(source);
    }
    let mut result = Vec::with_capacity(source.len() + body_starts.len() * DECLARATION.len());
    let mut from = 0;
    for position in body_starts {
        result.extend_from_slice(&source[from..position]);
        result.extend_from_slice(DECLARATION);
        from = position;
    }
    result.extend_from_slice(&source[from..]);
    Cow::Owned(result)
}

fn contains(source: &[u8], word: &[u8]) -> bool {
    source.windows(word.len()).any(|window| window == word)
}

/// A block that `end` or `until` closes.
enum Block {
    Function { body: usize, has_dots: bool, uses_arg: bool },
    Other,
}

/// Finds the start offsets of the function bodies that need a declaration of `arg`, in order.
fn body_starts(source: &[u8]) -> Vec<usize> {
    let mut tokens = Tokens::new(source);
    let (mut blocks, mut body_starts, mut is_field) = (Vec::new(), Vec::new(), false);
    while let Some(token) = tokens.next() {
        match token {
            Token::Word(b"function") => {
                let has_dots = tokens.skip_parameters();
                blocks.push(Block::Function { body: tokens.at, has_dots, uses_arg: false });
            }
            Token::Word(b"do" | b"if" | b"repeat") => blocks.push(Block::Other),
            Token::Word(b"end" | b"until") => {
                if let Some(Block::Function { body, uses_arg: true, .. }) = blocks.pop() {
                    body_starts.push(body);
                }
            }
            Token::Word(b"arg") if !is_field => {
                let innermost = blocks.iter_mut().rev().find_map(|block| match block {
                    Block::Function { has_dots: true, uses_arg, .. } => Some(uses_arg),
                    _ => None,
                });
                if let Some(uses_arg) = innermost {
                    *uses_arg = true;
                }
            }
            _ => {}
        }
        is_field = matches!(token, Token::Symbol(b'.' | b':'));
    }
    body_starts.sort_unstable();
    body_starts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(source: &str) -> String {
        let result = String::from_utf8(declare_arg(source.as_bytes()).into_owned()).unwrap();
        result.replace(std::str::from_utf8(DECLARATION).unwrap(), "@")
    }

    #[test]
    fn a_function_gets_arg_if_it_uses_it() {
        assert_eq!(declared("function f(a, ...) return arg.n end"), "function f(a, ...)@ return arg.n end");
        let nested = "local f = function(...) for i=1,2 do if x then g(function(y) return arg[y] end) end end end";
        assert_eq!(declared(nested), nested.replacen("(...)", "(...)@", 1));
        let two = "function a(...) return arg end function b(...) return function(...) return arg end end";
        assert_eq!(
            declared(two),
            "function a(...)@ return arg end function b(...) return function(...)@ return arg end end"
        );
        let after = "function f(...) repeat local x until x while y do end return arg end return arg";
        assert_eq!(declared(after), after.replacen("(...)", "(...)@", 1));
    }

    #[test]
    fn other_uses_of_the_word_change_nothing() {
        for source in [
            "return arg",
            "function f(...) return t.arg end",
            "function f(...) return t:arg() end",
            "function f(...) return 'arg' .. \"\\\"arg\" end",
            "function f(...) --[[ arg ]] --[==[ arg ]] ]==] return [=[ arg ]=] end -- arg",
            "function f(...) return argument end",
            "function f(arg) return arg end return ...",
            "function f(...",
            "function f(...) arg = '",
            "[[ arg ...",
        ] {
            assert_eq!(declared(source), source);
        }
        assert_eq!(declared("function f(...) return a..arg end"), "function f(...)@ return a..arg end");
    }
}

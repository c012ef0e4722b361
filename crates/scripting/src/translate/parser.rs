//! The state of a translation, and how it moves through the tokens. The grammar is in `statements.rs`,
//! `assignments.rs` and `expressions.rs`.

use super::lexer::{Lexer, Token};
use super::output::Output;
use super::scopes::{LOCALS_MAX, Scopes};
use super::{Dialect, Metamethods, Origin, SyntaxError};

/// How deep blocks and expressions may nest, as in Lua.
pub(super) const DEPTH_MAX: usize = 200;

/// The maximum number of inline type tests for one source. Later operands get a function call instead, whose code is
/// many times shorter.
const INLINE_TESTS_MAX: usize = 2000;

pub(super) type Parsed<T = ()> = Result<T, SyntaxError>;

pub(super) struct Parser<'a> {
    lexer: Lexer<'a>,
    /// The next token. It is not written yet.
    pub(super) token: Token<'a>,
    /// The line on which the previous token ends.
    pub(super) previous_line: usize,
    pub(super) depth: usize,
    pub(super) scopes: Scopes<'a>,
    pub(super) out: Output,
    pub(super) origin: Origin,
    pub(super) dialect: Dialect,
    pub(super) metamethods: Metamethods,
    pub(super) inline_tests_left: usize,
    /// The output position of the table constructor that the current `return` returns as the script's reply.
    pub(super) reply_start: Option<usize>,
    /// Whether the output may report a list with holes (nil elements) to the code in `bridge/`.
    pub(super) tracks_holes: bool,
}

impl<'a> Parser<'a> {
    pub(super) fn new(source: &'a [u8], origin: Origin, dialect: Dialect, metamethods: Metamethods) -> Parsed<Self> {
        let mut lexer = Lexer::new(source);
        Ok(Self {
            token: lexer.next()?,
            lexer,
            previous_line: 1,
            depth: 0,
            scopes: Scopes::new(),
            out: Output::new(),
            origin,
            dialect,
            metamethods,
            inline_tests_left: INLINE_TESTS_MAX,
            reply_start: None,
            tracks_holes: false,
        })
    }

    /// The line of the next token.
    pub(super) const fn line(&self) -> usize {
        self.lexer.line
    }

    /// The next token if it is a keyword or a symbol; otherwise an empty text.
    pub(super) const fn word(&self) -> &'static str {
        if let Token::Word(word) = self.token { word } else { "" }
    }

    /// The token after the next one.
    pub(super) fn peek(&self) -> Parsed<Token<'a>> {
        self.lexer.clone().next()
    }

    /// Moves the output to the line of the next token, and returns where that token will go.
    pub(super) fn mark(&mut self) -> usize {
        self.out.go_to_line(self.lexer.line);
        self.out.position()
    }

    /// Takes the next token without writing it.
    pub(super) fn skip(&mut self) -> Parsed<Token<'a>> {
        self.mark();
        self.previous_line = self.lexer.line;
        Ok(std::mem::replace(&mut self.token, self.lexer.next()?))
    }

    /// Takes and writes the next token, a keyword or a symbol.
    pub(super) fn copy(&mut self) -> Parsed {
        let word = self.word();
        self.skip()?;
        self.out.push(word);
        Ok(())
    }

    /// Takes and writes the next token if it is `word`. Returns whether it was.
    pub(super) fn accept(&mut self, word: &str) -> Parsed<bool> {
        let is_next = self.word() == word;
        if is_next {
            self.copy()?;
        }
        Ok(is_next)
    }

    pub(super) fn expect(&mut self, word: &str) -> Parsed {
        if self.accept(word)? { Ok(()) } else { Err(self.error(&format!("'{word}' expected"))) }
    }

    /// Expects the token that closes what `opening` began on `line`.
    pub(super) fn close(&mut self, word: &str, opening: &str, line: usize) -> Parsed {
        if self.word() != word && line != self.line() {
            return Err(self.error(&format!("'{word}' expected (to close '{opening}' at line {line})")));
        }
        self.expect(word)
    }

    /// Takes a name without writing it.
    pub(super) fn name(&mut self) -> Parsed<&'a [u8]> {
        let Token::Name(name) = self.token else { return Err(self.error("'<name>' expected")) };
        self.skip()?;
        Ok(name)
    }

    /// Takes and writes the name of a variable, and records the use of that variable.
    pub(super) fn variable(&mut self) -> Parsed<&'a [u8]> {
        let name = self.name()?;
        self.scopes.record_use(name);
        self.out.push_variable(name);
        Ok(name)
    }

    /// Takes and writes the name of a new local variable. `pending` is the number of earlier names in the same
    /// statement that are not declared yet.
    pub(super) fn new_variable(&mut self, pending: usize) -> Parsed<&'a [u8]> {
        let name = self.name()?;
        if self.scopes.locals_count() + pending >= LOCALS_MAX {
            return Err(self.limit_error(LOCALS_MAX, "local variables"));
        }
        self.out.push_variable(name);
        Ok(name)
    }

    /// Takes `.name` or `:name`, and writes it as one token.
    pub(super) fn field(&mut self) -> Parsed<&'a [u8]> {
        let symbol = self.word();
        self.skip()?;
        let name = self.name()?;
        self.out.push([symbol.as_bytes(), name].concat());
        Ok(name)
    }

    /// Increments the nesting depth, and fails above the limit. The caller restores `depth`.
    pub(super) fn descend(&mut self) -> Parsed {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(SyntaxError { line: self.line(), message: "chunk has too many syntax levels".to_owned() });
        }
        Ok(())
    }

    /// Builds a syntax error that names the next token.
    pub(super) fn error(&self, message: &str) -> SyntaxError {
        // Lua's message names no token if the token is a zero byte.
        if self.token == Token::Stray(0) {
            return SyntaxError { line: self.line(), message: message.to_owned() };
        }
        self.lexer.error(message, &self.token.spelling())
    }

    /// Builds the error for the innermost function exceeding a limit, such as that of local variables.
    pub(super) fn limit_error(&mut self, limit: usize, what: &str) -> SyntaxError {
        let message = match self.scopes.function().line {
            0 => format!("main function has more than {limit} {what}"),
            line => format!("function at line {line} has more than {limit} {what}"),
        };
        SyntaxError { line: self.line(), message }
    }
}

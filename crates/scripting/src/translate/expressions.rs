//! Translates expressions.

use super::lexer::Token;
use super::parser::{Parsed, Parser};

/// How tightly operators bind (reference manual, section 2.5.6).
const COMPARISON: u8 = 3;
const CONCATENATION: u8 = 4;
const UNARY: u8 = 7;
const POWER: u8 = 8;

/// The maximum length of an operand that the output repeats in an inline type test.
const INLINE_BYTES_MAX: usize = 48;

/// Lua stores the positional items of a table constructor in batches of this size. It stores each batch after the keyed
/// items that appear among its items.
const BATCH: usize = 50;

/// What the translation knows about the value of an expression.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Nil,
    /// A number literal, with or without a minus.
    Number(f64),
    /// A string literal.
    Text,
    /// The result of `#`.
    Length,
    Arithmetic,
    Concatenation,
    /// Any other value that is not nil.
    Present,
    /// A variable, or a field of a variable with a simple key.
    Path {
        has_fields: bool,
    },
    /// A call or `...`: any number of values.
    Multiple,
    Unknown,
}

/// A name or an expression in parentheses, with the fields, indexes and calls that follow it.
pub(super) struct Suffixed<'a> {
    /// The expression's start and end positions in the output.
    pub(super) start: usize,
    pub(super) end: usize,
    /// The variable that the expression begins with.
    pub(super) root: Option<&'a [u8]>,
    /// Whether the expression is a variable followed only by field accesses, such as `a.b[1][k]`. Each index must be
    /// a number literal, a string literal or another such path.
    pub(super) is_path: bool,
    pub(super) last: Last<'a>,
    kind: Kind,
}

/// The last part of a [`Suffixed`], with positions in the output.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Last<'a> {
    Name,
    Parentheses,
    Field { name: &'a [u8], start: usize },
    Index { open: usize, close: usize, key: Key },
    Call,
}

/// What the translation knows about an index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    /// A number or a string.
    Plain,
    Variable,
    Other,
}

/// What the translator knows about the items of a table constructor so far.
#[derive(Default)]
struct Items {
    positional: usize,
    keyed: usize,
    /// Whether a key is a literal number.
    has_numbered_keys: bool,
    /// Whether a computed key follows positional items.
    has_late_keys: bool,
    /// Whether a positional item may be nil.
    may_have_nil: bool,
    /// The output position of the last item, if that item is positional and can yield any number of values (a call or
    /// `...`).
    open_end: Option<usize>,
}

impl Kind {
    /// Whether the value is a small integer, which Lua and Luau format with the same digits and add to without
    /// rounding.
    pub(super) fn is_small_integer(self) -> bool {
        matches!(self, Self::Number(number) if number.fract() == 0.0 && number.abs() < 1e14) || self == Self::Length
    }

    const fn as_key(self) -> Key {
        match self {
            Self::Number(_) | Self::Text | Self::Length | Self::Arithmetic | Self::Concatenation => Key::Plain,
            Self::Path { has_fields: false } => Key::Variable,
            _ => Key::Other,
        }
    }

    const fn may_be_nil(self) -> bool {
        matches!(self, Self::Nil | Self::Path { .. } | Self::Multiple | Self::Unknown)
    }
}

impl<'a> Parser<'a> {
    pub(super) fn expression(&mut self) -> Parsed<Kind> {
        self.operation(0)
    }

    /// Translates a comma-separated list of expressions.
    pub(super) fn expressions(&mut self) -> Parsed<Vec<Kind>> {
        let mut kinds = vec![self.expression()?];
        while self.accept(",")? {
            kinds.push(self.expression()?);
        }
        Ok(kinds)
    }

    pub(super) fn suffixed(&mut self) -> Parsed<Suffixed<'a>> {
        let (start, line) = (self.mark(), self.line());
        let (root, mut last, mut kind) = if matches!(self.token, Token::Name(_)) {
            (Some(self.variable()?), Last::Name, Kind::Path { has_fields: false })
        } else if self.accept("(")? {
            let kind = self.expression()?;
            self.close(")", "(", line)?;
            (None, Last::Parentheses, if kind == Kind::Multiple { Kind::Unknown } else { kind })
        } else {
            return Err(self.error("unexpected symbol"));
        };
        let mut is_path = root.is_some();
        loop {
            last = match self.word() {
                "." => Last::Field { start: self.mark(), name: self.field()? },
                "[" => {
                    let open = self.mark();
                    self.copy()?;
                    let key = self.expression()?;
                    is_path &= matches!(key, Kind::Number(_) | Kind::Text | Kind::Path { .. });
                    let close = self.mark();
                    self.expect("]")?;
                    Last::Index { open, close, key: key.as_key() }
                }
                ":" => self.field().and_then(|_| self.arguments())?,
                "(" | "{" => self.arguments()?,
                _ if matches!(self.token, Token::Text(..)) => self.arguments()?,
                _ => return Ok(Suffixed { start, end: self.out.position(), root, is_path, last, kind }),
            };
            is_path &= last != Last::Call;
            kind = match last {
                Last::Call => Kind::Multiple,
                _ if is_path => Kind::Path { has_fields: true },
                _ => Kind::Unknown,
            };
        }
    }

    fn arguments(&mut self) -> Parsed<Last<'a>> {
        let line = self.line();
        if self.word() == "(" {
            if line != self.previous_line {
                return Err(self.error("ambiguous syntax (function call x new statement)"));
            }
            self.copy()?;
            if self.word() != ")" {
                self.expressions()?;
            }
            self.close(")", "(", line)?;
        } else if self.word() == "{" || matches!(self.token, Token::Text(..)) {
            self.out.push("(");
            self.operand()?;
            self.out.push(")");
        } else {
            return Err(self.error("function arguments expected"));
        }
        Ok(Last::Call)
    }

    /// Translates an expression whose binary operators bind more tightly than `limit`.
    fn operation(&mut self, limit: u8) -> Parsed<Kind> {
        self.descend()?;
        let start = self.mark();
        let mut kind = match self.word() {
            "#" => self.length()?,
            word @ ("not" | "-") => {
                self.copy()?;
                match (word, self.operation(UNARY)?) {
                    ("-", Kind::Number(number)) => Kind::Number(-number),
                    ("-", _) => Kind::Arithmetic,
                    _ => Kind::Present,
                }
            }
            _ => self.operand()?,
        };
        while let Some(priority) = priority(self.word()).filter(|priority| *priority > limit) {
            kind = match priority {
                CONCATENATION => self.concatenation(start, kind)?,
                POWER => self.power(kind)?,
                _ if self.metamethods.equality && matches!(self.word(), "==" | "~=") => self.equality(start)?,
                _ => {
                    let word = self.word();
                    self.copy()?;
                    match (word, self.operation(priority)?) {
                        ("or", right) if right.may_be_nil() => Kind::Unknown,
                        ("and", _) => Kind::Unknown,
                        _ if priority > CONCATENATION => Kind::Arithmetic,
                        _ => Kind::Present,
                    }
                }
            };
        }
        self.depth -= 1;
        Ok(kind)
    }

    fn operand(&mut self) -> Parsed<Kind> {
        match self.token {
            Token::Number(number, _) => {
                self.skip()?;
                self.out.push_number(number);
                Ok(Kind::Number(number))
            }
            Token::Text(_, delimiter) => {
                let text = self.skip()?.spelling();
                self.out.push_string(&text[delimiter..text.len() - delimiter]);
                Ok(Kind::Text)
            }
            Token::Word("nil") => self.copy().map(|()| Kind::Nil),
            Token::Word("true" | "false") => self.copy().map(|()| Kind::Present),
            Token::Word("...") => {
                if !self.scopes.function().is_vararg {
                    return Err(self.error("cannot use '...' outside a vararg function"));
                }
                self.scopes.function().uses_dots = true;
                self.copy().map(|()| Kind::Multiple)
            }
            Token::Word("{") => self.constructor().map(|()| Kind::Present),
            Token::Word("function") => {
                self.copy()?;
                self.function_body(self.line(), false).map(|()| Kind::Present)
            }
            _ => Ok(self.suffixed()?.kind),
        }
    }

    /// Removes the operand at `start` from the output and returns its text, if it is safe to evaluate several times in
    /// an inline type test.
    fn take_repeatable(&mut self, start: usize, kind: Kind) -> Option<String> {
        let Kind::Path { has_fields } = kind else { return None };
        let text = self.out.text(start..self.out.position());
        let is_short = text.len() <= INLINE_BYTES_MAX && !text.contains(&b'\n');
        if !is_short || has_fields && self.metamethods.index || self.inline_tests_left == 0 {
            return None;
        }
        let text = String::from_utf8(text.to_vec()).ok()?;
        self.inline_tests_left -= 1;
        self.out.truncate(start);
        Some(text)
    }

    fn length(&mut self) -> Parsed<Kind> {
        self.skip()?;
        let start = self.mark();
        let kind = self.operation(UNARY)?;
        match if self.metamethods.operators { None } else { self.take_repeatable(start, kind) } {
            Some(x) => self.out.push(format!("(if _L_layouts[{x}]then _L_length({x})else#{x})")),
            None => self.out.wrap(start, "_L_length(", ")"),
        }
        Ok(Kind::Length)
    }

    /// Translates the rest of `a .. b .. c`, whose first operand was written at `start`.
    fn concatenation(&mut self, start: usize, first: Kind) -> Parsed<Kind> {
        let (depth, mut operand) = (self.depth, (start, first));
        // A `__concat` metamethod must receive numbers unconverted. So if the script may have one, a function in
        // `bridge/` joins the operands.
        let has_metamethod = self.metamethods.operators;
        loop {
            if !has_metamethod {
                self.convert_to_text(operand.0, operand.1);
            }
            if self.word() != ".." {
                break;
            }
            self.skip()?;
            self.out.push(if has_metamethod { "," } else { ".." });
            operand = (self.mark(), self.operation(CONCATENATION)?);
            self.descend()?;
        }
        self.depth = depth;
        if has_metamethod {
            self.out.wrap(operand.0, "(", ")");
            self.out.wrap(start, "_L_concat(", ")");
        }
        Ok(Kind::Concatenation)
    }

    fn convert_to_text(&mut self, start: usize, kind: Kind) {
        if matches!(kind, Kind::Text | Kind::Concatenation) || kind.is_small_integer() {
            return;
        }
        let Some(x) = self.take_repeatable(start, kind) else { return self.out.wrap(start, "_L_text(", ")") };
        self.out.push(format!("(if _L_type({x})=='number'and({x}%1~=0 or {x}*{x}>=1e28)then _L_text({x})else\t{x})"));
    }

    /// Translates the rest of `a == b` or `a ~= b` into a call, because Luau would call `__eq` even to compare a table
    /// with itself.
    fn equality(&mut self, start: usize) -> Parsed<Kind> {
        let before = if self.skip()? == Token::Word("==") { "(_L_equal(" } else { "(not _L_equal(" };
        self.out.push(",");
        self.operation(COMPARISON)?;
        self.out.wrap(start, before, "))");
        Ok(Kind::Present)
    }

    fn power(&mut self, base: Kind) -> Parsed<Kind> {
        self.copy()?;
        let start = self.mark();
        let exponent = self.operation(POWER - 1)?;
        if !matches!((base, exponent), (Kind::Number(_), Kind::Number(_))) {
            self.out.wrap(start, "(_L_nil or ", ")");
        }
        Ok(Kind::Arithmetic)
    }

    fn constructor(&mut self) -> Parsed {
        let (start, line) = (self.mark(), self.line());
        let is_reply = self.reply_start == Some(start);
        self.copy()?;
        let mut items = Items::default();
        while self.word() != "}" {
            let end = self.item(&mut items)?;
            let has_separator = self.accept(",")? || self.accept(";")?;
            if let Some(open_end) = items.open_end.filter(|_| self.word() == "}") {
                self.out.insert(open_end, "_L_count(");
                self.out.insert(end, ")");
            }
            if !has_separator {
                break;
            }
        }
        self.close("}", "{", line)?;
        // A single element cannot make a hole. Holes also do not matter in a table that is returned as the reply,
        // because nothing takes its length.
        let may_have_holes = items.may_have_nil && !is_reply && (items.positional > 1 || items.open_end.is_some());
        if may_have_holes || items.has_numbered_keys || items.has_late_keys {
            self.tracks_holes = true;
            let is_open = items.open_end.is_some();
            let count = items.positional - usize::from(is_open);
            // Lua rounds the hash part of a table up to a power of two; compute how many of its slots stay free.
            let spare = if items.keyed == 0 { 0 } else { items.keyed.next_power_of_two() - items.keyed };
            self.out.wrap(start, "_L_list(", &format!(",{count},{spare},{is_open},{})", items.has_numbered_keys));
        }
        Ok(())
    }

    /// Translates one item of a table constructor. Returns where the item ends in the output.
    fn item(&mut self, items: &mut Items) -> Parsed<usize> {
        items.open_end = None;
        if self.accept("[")? {
            let start = self.mark();
            let key = self.expression()?;
            let pending = items.positional.checked_sub(1).map(|last| last - last % BATCH + 1);
            if let Some(first) = pending.filter(|_| key != Kind::Text) {
                self.out.wrap(start, "_L_key(", &format!(",{first},{})", items.positional));
                items.has_late_keys = true;
            }
            items.has_numbered_keys |= matches!(key, Kind::Number(_));
            self.expect("]")?;
        } else if matches!(self.token, Token::Name(_)) && self.peek()? == Token::Word("=") {
            let name = self.name()?;
            self.out.push(name);
        } else {
            let start = self.mark();
            let kind = self.expression()?;
            items.positional += 1;
            items.may_have_nil |= kind.may_be_nil();
            items.open_end = (kind == Kind::Multiple).then_some(start);
            return Ok(self.out.position());
        }
        items.keyed += 1;
        self.expect("=")?;
        self.expression()?;
        Ok(self.out.position())
    }
}

fn priority(operator: &str) -> Option<u8> {
    Some(match operator {
        "or" => 1,
        "and" => 2,
        "<" | ">" | "<=" | ">=" | "~=" | "==" => COMPARISON,
        ".." => CONCATENATION,
        "+" | "-" => 5,
        "*" | "/" | "%" => 6,
        "^" => POWER,
        _ => return None,
    })
}

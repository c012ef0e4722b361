//! Splits a source in Lua or Luau into rough tokens. It accepts any input, and leaves errors to the compiler.

pub(crate) enum Token<'a> {
    Word(&'a [u8]),
    Dots,
    Concat,
    Symbol(u8),
    /// A string or a number.
    Constant,
}

pub(crate) struct Tokens<'a> {
    source: &'a [u8],
    /// The offset at which the last token ends.
    pub(crate) at: usize,
}

impl<'a> Tokens<'a> {
    pub(crate) const fn new(source: &'a [u8]) -> Self {
        Self { source, at: 0 }
    }

    pub(crate) fn next(&mut self) -> Option<Token<'a>> {
        self.skip_blanks();
        let start = self.at;
        let first = *self.source.get(start)?;
        self.at += 1;
        Some(match first {
            b'a'..=b'z' | b'A'..=b'Z' | b'_' => {
                self.skip_while(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
                Token::Word(&self.source[start..self.at])
            }
            b'0'..=b'9' => {
                self.skip_while(|byte| byte.is_ascii_alphanumeric() || byte == b'.');
                Token::Constant
            }
            b'"' | b'\'' => {
                self.skip_quoted(first);
                Token::Constant
            }
            b'[' if self.skip_long() => Token::Constant,
            b'.' if self.source[self.at..].starts_with(b"..") => {
                self.at += 2;
                Token::Dots
            }
            b'.' if self.source[self.at..].starts_with(b".") => {
                self.at += 1;
                Token::Concat
            }
            symbol => Token::Symbol(symbol),
        })
    }

    /// Skips the name and the parameters of a function. Returns whether `...` is among them.
    pub(crate) fn skip_parameters(&mut self) -> bool {
        let mut has_dots = false;
        while let Some(token) = self.next() {
            match token {
                Token::Dots => has_dots = true,
                Token::Symbol(b')') => break,
                _ => {}
            }
        }
        has_dots
    }

    fn skip_while(&mut self, belongs: impl Fn(u8) -> bool) {
        self.at += self.source[self.at..].iter().take_while(|&&byte| belongs(byte)).count();
    }

    /// Skips white space and comments.
    pub(crate) fn skip_blanks(&mut self) {
        loop {
            self.skip_while(|byte| byte.is_ascii_whitespace() || byte == 0x0B);
            if !self.source[self.at..].starts_with(b"--") {
                return;
            }
            self.at += 2;
            if self.source.get(self.at) == Some(&b'[') {
                self.at += 1;
                if self.skip_long() {
                    continue;
                }
            }
            self.skip_while(|byte| byte != b'\n');
        }
    }

    fn skip_quoted(&mut self, quote: u8) {
        while let Some(&byte) = self.source.get(self.at) {
            self.at += if byte == b'\\' { 2 } else { 1 };
            if byte == quote || byte == b'\n' {
                break;
            }
        }
        self.at = self.at.min(self.source.len());
    }

    /// After a `[`, skips the rest of `[[ ]]` or `[==[ ]==]`. Returns whether there was such a long bracket.
    fn skip_long(&mut self) -> bool {
        let rest = &self.source[self.at..];
        let level = rest.iter().take_while(|&&byte| byte == b'=').count();
        if rest.get(level) != Some(&b'[') {
            return false;
        }
        let close = [b"]", &vec![b'='; level][..], b"]"].concat();
        let end = rest.windows(close.len()).position(|window| window == close);
        self.at = end.map_or(self.source.len(), |end| self.at + end + close.len());
        true
    }
}

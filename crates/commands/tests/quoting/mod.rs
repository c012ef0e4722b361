//! Parses the command lines of golden files.

/// Splits a line as redis-cli does: blanks separate, double quotes allow escapes, single quotes do not.
pub(crate) fn words(line: &str) -> Vec<Vec<u8>> {
    let (mut words, mut bytes) = (Vec::new(), line.bytes().peekable());
    loop {
        while bytes.next_if(u8::is_ascii_whitespace).is_some() {}
        let Some(first) = bytes.next() else { return words };
        let mut word = Vec::new();
        match first {
            b'"' => loop {
                match bytes.next().expect("closed quotes") {
                    b'"' => break,
                    b'\\' => match bytes.next().expect("an escape") {
                        b'n' => word.push(b'\n'),
                        b'r' => word.push(b'\r'),
                        b't' => word.push(b'\t'),
                        b'a' => word.push(7),
                        b'b' => word.push(8),
                        b'x' => {
                            let digits: String = bytes.by_ref().take(2).map(char::from).collect();
                            word.push(u8::from_str_radix(&digits, 16).expect("two hexadecimal digits follow"));
                        }
                        other => word.push(other),
                    },
                    other => word.push(other),
                }
            },
            b'\'' => word.extend(std::iter::from_fn(|| bytes.next().filter(|&byte| byte != b'\''))),
            other => {
                word.push(other);
                word.extend(std::iter::from_fn(|| bytes.next_if(|byte| !byte.is_ascii_whitespace())));
            }
        }
        words.push(word);
    }
}

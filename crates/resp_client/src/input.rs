//! The bytes that a client has received and not used yet.

use resp::{MalformedReply, Value};

/// A buffer from which replies, lines or plain bytes are taken. Each `take_` method leaves it as it is if more bytes are
/// needed.
#[derive(Default)]
pub struct Input {
    bytes: Vec<u8>,
    taken: usize,
}

impl Input {
    /// The bytes that were not taken.
    pub fn unread(&self) -> &[u8] {
        &self.bytes[self.taken..]
    }

    /// The unread bytes, so that the caller can add to them.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        self.bytes.drain(..std::mem::take(&mut self.taken));
        &mut self.bytes
    }

    /// Takes the next reply.
    ///
    /// # Errors
    /// If the bytes are not RESP.
    pub fn take_reply(&mut self) -> Result<Option<Value>, MalformedReply> {
        let Some((value, length)) = resp::parse_reply(self.unread())? else { return Ok(None) };
        self.taken += length;
        Ok(Some(value))
    }

    /// Takes the next line that has text. A master sends empty lines while it prepares an RDB file; those are dropped.
    pub fn take_line(&mut self) -> Option<String> {
        self.taken += self.unread().iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        let length = self.unread().iter().position(|byte| *byte == b'\n')? + 1;
        Some(String::from_utf8_lossy(self.take_bytes(length as u64)?.trim_ascii()).into_owned())
    }

    /// Takes the unread bytes, up to `count_max`.
    pub fn take_bytes(&mut self, count_max: u64) -> Option<Vec<u8>> {
        let unread = Some(self.unread()).filter(|unread| !unread.is_empty())?;
        let bytes = unread[..usize::try_from(count_max).unwrap_or(usize::MAX).min(unread.len())].to_vec();
        self.taken += bytes.len();
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pieces_in_which_bytes_arrive_do_not_matter() {
        let sent = b"$2\r\nab\r\n\n\n+FULLRESYNC id 7\r\n\nfile";
        for size in 1..=sent.len() {
            let mut input = Input::default();
            let (mut reply, mut line, mut rest) = (None, None, Vec::new());
            for piece in sent.chunks(size) {
                input.buffer().extend_from_slice(piece);
                reply = reply.or_else(|| input.take_reply().unwrap());
                line = line.or_else(|| reply.as_ref().and_then(|_| input.take_line()));
                rest.extend(line.as_ref().and_then(|_| input.take_bytes(u64::MAX)).unwrap_or_default());
            }
            assert_eq!(reply, Some(Value::Bulk(b"ab".to_vec())));
            assert_eq!(line.as_deref(), Some("+FULLRESYNC id 7"));
            assert_eq!(rest, b"\nfile");
        }
    }
}

//! The wire format of a batch of Pub/Sub messages for another node.
//!
//! ```text
//! u8 1 if the channel is sharded, or 0 | u32 length | channel | u32 length | message        (integers big-endian)
//! ```

use bytes::Bytes;
use shard::PubSubMessage;

/// A batch takes no further messages once it has this size.
pub(crate) const BATCH_BYTES: usize = 256 << 10;

/// Pub/Sub messages from another node, in the order in which they were published. Iteration stops at malformed bytes.
#[derive(Clone, Debug)]
pub struct PackedMessages(pub(crate) Bytes);

impl PackedMessages {
    /// The encoded size in bytes.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Appends the encoding of a message to `out`.
    pub(crate) fn put(publication: &PubSubMessage, out: &mut Vec<u8>) {
        out.push(u8::from(publication.is_sharded));
        for text in [publication.channel(), publication.message()] {
            out.extend_from_slice(&u32::try_from(text.len()).expect("an argument is below 4 GiB").to_be_bytes());
            out.extend_from_slice(text);
        }
    }

    fn text(&mut self) -> Option<Bytes> {
        let length = usize::try_from(u32::from_be_bytes(*self.0.first_chunk()?)).ok()?;
        let end = length.checked_add(4).filter(|&end| end <= self.0.len())?;
        Some(self.0.split_to(end).slice(4..))
    }
}

impl Iterator for PackedMessages {
    type Item = PubSubMessage;

    fn next(&mut self) -> Option<PubSubMessage> {
        let is_sharded = *self.0.first()? == 1;
        self.0 = self.0.slice(1..);
        let (channel, message) = (self.text()?, self.text()?);
        Some(PubSubMessage::new(&channel, &message, is_sharded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_packed_comes_out_in_order() {
        let sent = [PubSubMessage::new(b"news", b"one", false), PubSubMessage::new(b"", b"", true)];
        let mut bytes = Vec::new();
        sent.iter().for_each(|publication| PackedMessages::put(publication, &mut bytes));
        assert_eq!(PackedMessages(bytes.clone().into()).collect::<Vec<_>>(), sent);
        // A truncated message is skipped.
        bytes.pop();
        assert_eq!(PackedMessages(bytes.into()).collect::<Vec<_>>(), sent[..1]);
        assert_eq!(PackedMessages(vec![0, 255, 255, 255, 255].into()).count(), 0);
    }
}

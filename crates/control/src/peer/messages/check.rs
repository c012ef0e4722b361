//! Encodes and decodes the questions of a check, and their replies.

use shard::{CheckProgress, CheckQuery, CheckReply, KeyDigest};

use super::fields::{Reader, Writer};

impl Writer {
    fn counted<T>(&mut self, items: &[T], mut write: impl FnMut(&mut Self, &T)) {
        self.u64(items.len() as u64);
        items.iter().for_each(|item| write(self, item));
    }

    pub(super) fn check_query(&mut self, query: &CheckQuery) {
        match query {
            CheckQuery::Digest => self.u8(0),
            CheckQuery::Buckets => self.u8(1),
            CheckQuery::Keys(buckets) => {
                self.u8(2);
                self.counted(buckets, |out, bucket| out.u16(*bucket));
            }
        }
    }

    /// Writes a whole answer.
    pub(super) fn check_reply(&mut self, reply: &CheckReply) {
        self.u8(17);
        match reply {
            CheckReply::Running(CheckProgress { done_keys, total_keys, steps }) => {
                self.u8(0);
                [done_keys, total_keys, steps].into_iter().for_each(|number| self.u64(*number));
            }
            CheckReply::Abandoned(why) => {
                self.u8(1);
                self.text(why);
            }
            CheckReply::Digest(digest, damage) => {
                self.u8(2);
                self.u64(*digest);
                self.optional(damage.as_deref(), Self::text);
            }
            CheckReply::Buckets(buckets) => {
                self.u8(3);
                self.counted(buckets, |out, digest| out.u64(*digest));
            }
            CheckReply::Keys(keys) => {
                self.u8(4);
                self.counted(keys, |out, KeyDigest { database, name, digest }| {
                    out.u8(*database);
                    out.u64(name.len() as u64);
                    out.bytes(name);
                    out.u64(*digest);
                });
            }
        }
    }
}

impl Reader<'_> {
    fn counted<T>(&mut self, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.u64()?).map(|_| read(self)).collect()
    }

    pub(super) fn check_query(&mut self) -> Option<CheckQuery> {
        Some(match self.u8()? {
            0 => CheckQuery::Digest,
            1 => CheckQuery::Buckets,
            2 => CheckQuery::Keys(self.counted(Self::u16)?),
            _ => return None,
        })
    }

    pub(super) fn check_reply(&mut self) -> Option<CheckReply> {
        Some(match self.u8()? {
            0 => CheckReply::Running(CheckProgress {
                done_keys: self.u64()?,
                total_keys: self.u64()?,
                steps: self.u64()?,
            }),
            1 => CheckReply::Abandoned(self.text()?),
            2 => CheckReply::Digest(self.u64()?, self.optional(Self::text)?),
            3 => CheckReply::Buckets(self.counted(Self::u64)?.into()),
            4 => CheckReply::Keys(self.counted(|read| {
                Some(KeyDigest { database: read.u8()?, name: read.sized_bytes()?.to_vec(), digest: read.u64()? })
            })?),
            _ => return None,
        })
    }
}

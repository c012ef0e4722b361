//! The lines that a master sends before its data.

/// The length of the mark that ends a diskless transfer.
pub const MARK_BYTES: usize = 40;

/// The reply to PSYNC.
#[derive(Debug, PartialEq, Eq)]
pub enum PsyncReply {
    /// `+FULLRESYNC`: an RDB file follows, and then the replication stream.
    Full {
        /// The replication id.
        id: String,
        /// Where the stream begins.
        offset: u64,
    },
    /// `+CONTINUE`: only the replication stream follows.
    Partial {
        /// The replication id from now on, for a replica with `capa psync2`.
        id: Option<String>,
    },
}

impl PsyncReply {
    /// Parses a line; `None` if it is a refusal or anything else.
    pub fn parse(line: &str) -> Option<Self> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["+FULLRESYNC", id, offset] => {
                // An offset of Redis is signed, which leaves room to add the length of the stream.
                Some(Self::Full { id: id.to_owned(), offset: offset.parse::<i64>().ok()?.try_into().ok()? })
            }
            ["+CONTINUE", id] => Some(Self::Partial { id: Some(id.to_owned()) }),
            ["+CONTINUE"] => Some(Self::Partial { id: None }),
            _ => None,
        }
    }

    /// Encodes the line, with its end.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Full { id, offset } => format!("+FULLRESYNC {id} {offset}\r\n").into(),
            Self::Partial { id: Some(id) } => format!("+CONTINUE {id}\r\n").into(),
            Self::Partial { id: None } => b"+CONTINUE\r\n".into(),
        }
    }
}

/// How a master delimits the RDB file of a full sync.
pub enum Delimiter {
    /// The file has this many bytes.
    Length(u64),
    /// A diskless transfer: this mark follows the file.
    Mark(Vec<u8>),
}

impl Delimiter {
    /// Parses the line that precedes the file: `$LENGTH` or `$EOF:MARK`.
    pub fn parse(line: &str) -> Option<Self> {
        let rest = line.strip_prefix('$')?;
        match rest.strip_prefix("EOF:") {
            Some(mark) => (mark.len() == MARK_BYTES).then(|| Self::Mark(mark.into())),
            None => rest.parse().ok().map(Self::Length),
        }
    }

    /// Encodes the line, with its end.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Length(bytes) => format!("${bytes}\r\n").into(),
            Self::Mark(mark) => [b"$EOF:", &mark[..], b"\r\n"].concat(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_to_psync_are_read_and_written_alike() {
        for line in ["+FULLRESYNC abc 9223372036854775807", "+CONTINUE abc", "+CONTINUE"] {
            assert_eq!(PsyncReply::parse(line).unwrap().encode(), format!("{line}\r\n").as_bytes());
        }
        for line in ["+FULLRESYNC abc 9223372036854775808", "+FULLRESYNC abc -1", "+FULLRESYNC", "-NOMASTERLINK"] {
            assert_eq!(PsyncReply::parse(line), None, "{line}");
        }
    }
}

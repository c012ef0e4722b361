//! The requests about shared settings, and their answers. All were added in message format 5.
//!
//! ```text
//! call      cluster | u8 step | u8 command | values              in Request::Configure
//! answer    u8 0 | text error                                    in Answer::Configured
//!           u8 1 | u64 version | u16 count, shards
//! values    u16 count | text name | text value | u64 version
//! ```

use bytes::Bytes;
use config::SharedValue;
use raft::GroupId;

use crate::not_done::NotDone;
use crate::peer::messages::{Answer, Reader, Writer};

const VERSION: u8 = 1;

/// A subcommand of CONFIG that applies to all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigCommand {
    /// CONFIG SET.
    Set,
    /// CONFIG RESETSTAT.
    ResetStat,
    /// CONFIG REWRITE.
    Rewrite,
}

/// What the receiver of a [`Call`] does with the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Carry it to all members, for a proxy-only node.
    Coordinate,
    /// Check it, and change nothing.
    Check,
    /// Apply it, and answer once it has taken effect.
    Apply,
    /// Take over the values that are newer than yours.
    CatchUp,
}

/// A request to a member of this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) cluster: GroupId,
    pub(super) step: Step,
    pub(super) command: ConfigCommand,
    pub(super) values: Vec<SharedValue>,
}

/// The answer of a member that has taken a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Done {
    /// The highest version of the member's values.
    pub(super) version: u64,
    /// The shards that the member leads. After [`Step::Apply`], their logs have the settings.
    pub(super) shards: Vec<GroupId>,
}

impl Call {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Writer::versioned(VERSION);
        out.group(self.cluster);
        out.u8(self.step as u8);
        out.u8(self.command as u8);
        write_values(&mut out, &self.values);
        out.into_bytes().into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut read = Reader::versioned(bytes, VERSION)?;
        let cluster = read.group()?;
        let step = *[Step::Coordinate, Step::Check, Step::Apply, Step::CatchUp].get(usize::from(read.u8()?))?;
        let commands = [ConfigCommand::Set, ConfigCommand::ResetStat, ConfigCommand::Rewrite];
        let command = *commands.get(usize::from(read.u8()?))?;
        let values = read_values(&mut read)?;
        read.is_at_end().then_some(Self { cluster, step, command, values })
    }
}

/// Encodes the outcome of a step.
pub(super) fn answer(outcome: &Result<Done, NotDone>) -> Answer {
    let mut out = Writer::versioned(VERSION);
    out.u8(u8::from(outcome.is_ok()));
    match outcome {
        Ok(done) => {
            out.u64(done.version);
            out.u16(u16::try_from(done.shards.len()).expect("a node leads few shards"));
            done.shards.iter().for_each(|shard| out.group(*shard));
        }
        Err(why) => out.text(&why.to_string()),
    }
    Answer::Configured(out.into_bytes().into())
}

/// Reads what [`answer`] has encoded.
pub(super) fn outcome(bytes: &[u8]) -> Option<Result<Done, NotDone>> {
    let mut read = Reader::versioned(bytes, VERSION)?;
    Some(match read.flag()? {
        true => Ok(Done { version: read.u64()?, shards: read.list(Reader::group)? }),
        false => Err(read.text()?.into()),
    })
}

pub(crate) fn write_values(out: &mut Writer, values: &[SharedValue]) {
    out.u16(u16::try_from(values.len()).expect("there are few directives"));
    for SharedValue { name, value, version } in values {
        out.text(name);
        out.text(value);
        out.u64(*version);
    }
}

pub(crate) fn read_values(read: &mut Reader<'_>) -> Option<Vec<SharedValue>> {
    read.list(|read| Some(SharedValue { name: read.text()?, value: read.text()?, version: read.u64()? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_and_answers_survive_encoding_and_truncation_is_detected() {
        let values = vec![SharedValue { name: "timeout".to_owned(), value: "5".to_owned(), version: 7 }];
        let call = Call { cluster: GroupId(2), step: Step::CatchUp, command: ConfigCommand::Rewrite, values };
        let bytes = call.encode();
        assert_eq!(Call::decode(&bytes), Some(call));
        assert!((0..bytes.len()).all(|cut| Call::decode(&bytes[..cut]).is_none()));
        for sent in [Ok(Done { version: 7, shards: vec![GroupId(3)] }), Err("no".into())] {
            let Some(Answer::Configured(bytes)) = Answer::decode(&answer(&sent).encode()) else { panic!() };
            assert_eq!(outcome(&bytes), Some(sent));
        }
    }
}
